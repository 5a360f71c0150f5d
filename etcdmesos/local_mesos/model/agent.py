"""An agent's daemon finds its executors again, and tells the master of whatever became of them.

It registers, answers pings and hears its executors.  One object is one life of the daemon.  How
executors begin and end is in `executors`.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

from etcdmesos.local_mesos.calls import Refused, valid_uuid
from etcdmesos.local_mesos.model import messages
from etcdmesos.local_mesos.model.executors import Executors
from etcdmesos.local_mesos.model.messages import ExecutorToFramework, Updates
from etcdmesos.local_mesos.model.process import (
    AgentSettings,
    Clock,
    Daemon,
    Json,
    Like,
    Stream,
    Timer,
)
from etcdmesos.local_mesos.model.resources import volume_of
from etcdmesos.local_mesos.model.tasks import AgentDisk, Ending, Executor, Machine


class Agent(Daemon):
    """One life of one agent daemon."""

    def __init__(
        self,
        clock: Clock,
        random: Random,
        settings: AgentSettings,
        disk: AgentDisk,
        machine: Machine,
    ) -> None:
        super().__init__(clock)
        self.settings = settings
        self.disk = disk
        self.recovering = False
        self.master: Stream | None = None
        """To the master at which it is registered."""
        retry = (settings.update_retry, settings.update_retry_max)
        self.updates = Updates(self, self.tell, disk.updates, *retry)
        self.executors = Executors(self, disk, machine)
        self.calls = ExecutorCalls(self)
        self._random = random
        self._machine = machine
        self._asked: Stream | None = None
        self._next_attempt: Timer | None = None
        self._attempts = 0
        self.last_ping = self._patience = 0.0
        self._ping_watch: Timer | None = None
        self._sweep: list[Executor] = []
        self._handlers: dict[type, Callable[[Any], None]] = {
            messages.SlaveRegistered: self._registered,
            messages.PingSlave: self._pinged,
            messages.Shutdown: lambda _said: self.leave(),
            messages.UpdateFramework: self._framework_updated,
            messages.ApplyOperation: self._convert,
            messages.RunTask: self.executors.run_task,
            messages.KillTask: self.executors.kill_task,
            messages.ShutdownExecutor: self.executors.shutdown_executor,
            messages.ShutdownFramework: self.executors.shutdown_framework,
            messages.FrameworkToExecutor: self.executors.message,
            messages.StatusUpdateAcknowledgement: self.executors.acknowledged,
        }
        disk.lives += 1

    # Its life

    def begin(self, delay: float = 0.0) -> None:
        """Recover what a life before left on disk; then register, after `delay` at the earliest."""
        if self.disk.executors:
            self.recovering = True
            waiting = self.executors.recover()
            wait = self.settings.reregistration_timeout if waiting else 0.0
            self.after(wait, self._recovered, delay)
        else:
            self.register(delay)

    def _recovered(self, delay: float) -> None:
        self.recovering = False
        for executor in self.disk.executors.values():
            if executor.phase == "registering":
                self._sweep.append(executor)
            elif executor.phase == "running":
                self.executors.deliver(executor)
        self.register(delay)

    def kill(self) -> None:
        """SIGKILL of the daemon: connections end, containers live on."""
        if not self.running:
            return
        self.end()
        if self._asked is not None:
            self._asked.close()
        for executor in self.disk.executors.values():
            if executor.stream is not None:
                executor.stream.close()
            executor.stream = None
            executor.ending = Ending()
            if executor.phase in ("running", "terminating"):
                # That it was to end is forgotten; what its process does is another matter.
                executor.phase = "registering"

    def abort(self) -> None:
        """It dies of its own."""
        self.kill()

    def leave(self) -> None:
        """It is no agent any more: end all executors, and the daemon."""
        self.disk.agent_id = ""
        for executor in list(self.disk.executors.values()):
            executor.silent = True
            self.executors.destroy(executor)
        self.disk.updates.clear()
        self.kill()

    def unregister(self) -> None:
        """SIGUSR1: good-bye to the master; all executors end, and the daemon."""
        self.tell(messages.UnregisterSlave())
        asked, self._asked = self._asked, None
        self.leave()
        if asked is not None:
            asked.close()

    # The master

    def register(self, delay: float = 0.0) -> None:
        """(Re-)register until the master answers; the first attempt comes after `delay`."""
        if self._next_attempt is None and not self.recovering:
            self._attempts = 0
            backoff = self.settings.registration_backoff * self._random.random()
            self._next_attempt = self.after(delay + backoff, self._register)

    def hold_off(self, delay: float) -> None:
        """Try again after `delay`, however many attempts there were."""
        if self.master is None and self._next_attempt is not None:
            self._next_attempt.cancel()
            self._next_attempt = None
            self.register(delay)

    def _register(self) -> None:
        stream = self._machine.connect()
        if stream is not None:
            if self._asked is not None:
                self._asked.close()
            self._asked = stream
            stream.on_end = lambda: self.do(self._lost, stream)
            stream.send(self._registration())
        most = self.settings.registration_backoff_max
        pause = min(most, self.settings.registration_backoff * 2.0**self._attempts)
        self._attempts += 1
        self._next_attempt = self.after(pause, self._register)

    def _registration(self) -> messages.RegisterSlave:
        disk = self.disk
        known = [one for one in disk.executors.values() if not one.silent]
        launched = [task.reported() for one in known for task in one.launched.values()]
        queued = [task.reported() for one in known for task in one.queued.values()]
        kind = messages.ReregisterSlave if disk.agent_id else messages.RegisterSlave
        return kind(
            info=disk.agent_info(),
            pid=disk.pid,
            life=disk.lives,
            total=disk.total,
            tasks=(*launched, *queued),
            executors=tuple(
                (one.key, one.info, one.role)
                for one in disk.executors.values()
                if one.alive and not one.command
            ),
            frameworks=tuple(disk.frameworks().values()),
        )

    def _registered(self, said: messages.SlaveRegistered) -> None:
        self.disk.agent_id = said.agent_id
        if self._next_attempt is not None:
            self._next_attempt.cancel()
            self._next_attempt = None
        if self.master is None:
            self.master = self._asked
            self.last_ping, self._patience = self.clock.now, said.total_ping_timeout
            if self._ping_watch is not None:
                self._ping_watch.cancel()
            self._ping_watch = self.after(self._patience, self._watch_pings)
            self.updates.resume()
            self._sweep_now()

    def _sweep_now(self) -> None:
        """End the executors that did not come back; after the registration, as Mesos does."""
        sweep, self._sweep = self._sweep, []
        for executor in sweep:
            if executor.phase == "registering":
                self.executors.give_up_returning(executor)

    def _watch_pings(self) -> None:
        if self.master is None:
            return
        due = self.last_ping + self._patience
        if self.clock.now < due:
            self._ping_watch = self.after(due - self.clock.now, self._watch_pings)
        else:
            self.master_is_silent()

    def master_is_silent(self) -> None:
        """No ping came for too long: there is no master."""
        self.disconnect()

    def _lost(self, stream: Stream) -> None:
        if self._asked is stream and self.master is not None:
            self.disconnect()

    def disconnect(self) -> None:
        """There is no master: what is to be said waits, and registering begins."""
        if self._asked is not None:
            self._asked.close()
            self._asked = None
        self.master = None
        self.updates.paused = True
        self.register()

    def tell(self, message: object) -> None:
        """Send a message to the master; without one it is lost."""
        if self.master is not None:
            self.master.send(message)

    # What the master sends

    def hear(self, message: object) -> None:
        """A message of the master."""
        self._handlers[type(message)](message)

    def _pinged(self, said: messages.PingSlave) -> None:
        self.last_ping = self.clock.now
        self.tell(messages.PongSlave())
        if not said.connected and self.master is not None:
            self.disconnect()

    def _framework_updated(self, said: messages.UpdateFramework) -> None:
        """Its new scheduler is told what was not acknowledged."""
        for executor in self.disk.executors.values():
            if executor.framework_id == said.framework_info["id"]["value"]:
                executor.framework_info = said.framework_info
        if self.master is not None:
            self.updates.resume()

    def _convert(self, said: messages.ApplyOperation) -> None:
        """What a framework reserved, created, destroyed or gave back."""
        self.disk.total = self.disk.total - said.before + said.after
        for kind in said.before.scalars:
            if volume_of(kind) and volume_of(kind) not in said.after.volumes():
                self._machine.delete_volume(kind)


RECOVERING = "Agent has not finished recovery"


class ExecutorCalls:
    """Answers the executors of one life of an agent."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent

    def caller(self, call: Like) -> Executor:
        """Who calls.  Raises Refused if it can't."""
        subscribes = call["type"] == "SUBSCRIBE"
        if self._agent.recovering and not subscribes:
            raise Refused(503, RECOVERING)
        disk, framework_id = self._agent.disk, call["framework_id"]["value"]
        if framework_id not in disk.frameworks():
            raise Refused(400, "Framework cannot be found")
        executor = disk.executors.get((framework_id, call["executor_id"]["value"]))
        if executor is None or not executor.alive:
            raise Refused(400, "Executor cannot be found")
        if executor.stream is None and not subscribes:
            raise Refused(403, "Executor is not subscribed")
        return executor

    def take(self, executor: Executor, call: Like) -> None:
        """UPDATE or MESSAGE."""
        if call["type"] == "UPDATE":
            self._update(executor, call["update"]["status"])
        elif call["type"] == "MESSAGE":
            self._agent.tell(ExecutorToFramework(*executor.key, call["message"]["data"]))

    def subscribe(self, executor: Executor, subscribe: Like, stream: Stream) -> None:
        """SUBSCRIBE: events go down the stream from now on."""
        updates = [one["status"] for one in subscribe.get("unacknowledged_updates", ())]
        updates = [status for status in updates if "uuid" in status]
        if not all(valid_uuid(status["uuid"]) for status in updates):
            # Mesos does not validate these and takes the UUID for granted.
            self._agent.abort()
            return
        if executor.stream is not None:
            executor.stream.close()
        executor.stream = stream
        stream.on_end = lambda: self._agent.do(self._ended, executor, stream)
        if executor.phase == "terminating":
            stream.send({"type": "SHUTDOWN"})
            return
        executor.phase = "running"
        named = (*subscribe.get("unacknowledged_tasks", ()), *updates)
        if self._agent.executors.drop_unnamed(executor, {one["task_id"]["value"] for one in named}):
            return
        subscribed = {
            "executor_info": executor.info,
            "framework_info": executor.framework_info,
            "agent_info": self._agent.disk.agent_info(),
            "container_id": {"value": executor.container_id},
        }
        stream.send({"type": "SUBSCRIBED", "subscribed": subscribed})
        for status in updates:
            self._update(executor, status)
        if stream.closed:
            # It hung up, or died, while its call was on the way.
            self._ended(executor, stream)
        elif not self._agent.recovering:
            self._agent.executors.deliver(executor)

    def _ended(self, executor: Executor, stream: Stream) -> None:
        # It may come back; only the end of its process ends it.
        if executor.stream is stream:
            executor.stream = None

    def _update(self, executor: Executor, given: Like) -> None:
        agent_id = self._agent.disk.agent_id
        if given.get("agent_id", {}).get("value", agent_id) != agent_id:
            return
        status = {**given, "agent_id": {"value": agent_id}}
        status.setdefault("timestamp", self._agent.clock.now)
        task = executor.launched.get(status["task_id"]["value"])
        if status["uuid"] in executor.seen:
            self._acknowledge(executor, status)
        elif task is None or task.terminal:
            # Mesos forwards it, but does not own it: no container_status, no ACKNOWLEDGED.
            self._agent.updates.add(executor.framework_id, status)
        else:
            executor.seen[status["uuid"]] = None
            status["container_status"] = self._container_status(executor, given)
            task.state = task.update_state = status["state"]
            task.update_uuid = status["uuid"]
            task.record({**status, "timestamp": given.get("timestamp", 0.0)})
            self._agent.updates.add(executor.framework_id, status)
            self._acknowledge(executor, status)

    def _container_status(self, executor: Executor, given: Like) -> Json:
        """What the agent adds to a status; network_infos of the executor are kept."""
        here = {"ip_addresses": [{"ip_address": self._agent.disk.info["hostname"]}]}
        filled = []
        for network in given.get("container_status", {}).get("network_infos") or [here]:
            pairs = [{"protocol": "IPv4", **one} for one in network.get("ip_addresses", [])]
            filled.append({**network, "ip_addresses": pairs})
        status: Json = {"container_id": {"value": executor.container_id}, "network_infos": filled}
        pid = getattr(executor.process, "pid", None)
        return status if pid is None else {**status, "executor_pid": pid}

    def _acknowledge(self, executor: Executor, status: Like) -> None:
        if executor.stream is not None:
            body = {"task_id": status["task_id"], "uuid": status["uuid"]}
            executor.stream.send({"type": "ACKNOWLEDGED", "acknowledged": body})

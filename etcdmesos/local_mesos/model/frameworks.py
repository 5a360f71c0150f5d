"""A framework has one scheduler at a time, and none for its failover timeout at most.

Frameworks subscribe, fail over and end here, and see to their tasks after the launch.
"""

from __future__ import annotations

from typing import Any

from etcdmesos.local_mesos.model import tasks, validation
from etcdmesos.local_mesos.model.books import AgentRecord, Books, Framework
from etcdmesos.local_mesos.model.messages import (
    ExecutorToFramework,
    ExitedExecutor,
    FrameworkToExecutor,
    KillTask,
    ShutdownExecutor,
    ShutdownFramework,
    StatusUpdate,
    StatusUpdateAcknowledgement,
    UpdateFramework,
)
from etcdmesos.local_mesos.model.offers import Offers
from etcdmesos.local_mesos.model.operations import Announce
from etcdmesos.local_mesos.model.process import Clock, Daemon, Json, Like, Stream
from etcdmesos.local_mesos.model.tasks import Task

# Whatever a framework says of these when it subscribes again, the first word counts.
_UNCHANGEABLE = ("user", "checkpoint")


class Frameworks:
    """The frameworks of one master."""

    def __init__(
        self, daemon: Daemon, books: Books, offers: Offers, heartbeat: float, announce: Announce
    ) -> None:
        self._daemon = daemon
        self._books = books
        self._offers = offers
        self._heartbeat = heartbeat
        self._announce = announce

    def subscribe(self, subscribe: Like, stream: Stream, stream_id: str, master_info: Json) -> None:
        """SUBSCRIBE: what comes of it goes down the stream; one that is refused gets an ERROR."""
        info = dict(subscribe["framework_info"])
        framework_id = info.get("id", {}).get("value", "")
        error = self._error(framework_id, subscribe)
        if error:
            stream.send({"type": "ERROR", "error": {"message": error}})
            stream.close()
            return
        known = framework_id in self._books.frameworks
        framework = self._enter(framework_id, info)
        framework.stream, framework.stream_id = stream, stream_id
        framework.recovered = False
        framework.suppressed = set(subscribe.get("suppressed_roles", ()))
        stream.on_end = lambda: self._daemon.do(self._ended, stream)
        subscribed = {
            "framework_id": {"value": framework.id},
            "heartbeat_interval_seconds": self._heartbeat,
            "master_info": master_info,
        }
        framework.send("SUBSCRIBED", subscribed)
        self._beat(framework, stream)
        for agent in self._books.agents.values() if known else ():
            # Its new scheduler is told again what was not acknowledged.
            agent.stream.send(UpdateFramework(framework.info))
        self._offers.soon()
        if stream.closed:
            # The scheduler hung up while its call was on the way.
            self._ended(stream)

    def _error(self, framework_id: str, subscribe: Like) -> str:
        if framework_id in self._books.completed_frameworks:
            return "Framework has been removed"
        info = subscribe["framework_info"]
        error = validation.framework_error(info, subscribe.get("suppressed_roles", ()))
        known = self._books.frameworks.get(framework_id)
        if known is not None and known.info.get("principal") != info.get("principal"):
            return error or "Changing framework's principal is not allowed."
        return error or ""

    def _enter(self, framework_id: str, info: Json) -> Framework:
        books, now = self._books, self._daemon.clock.now
        framework = books.frameworks.get(framework_id)
        if framework is None:
            framework = Framework(framework_id or books.new_id(""), {}, now)
            books.frameworks[framework.id] = framework
            kind = "FRAMEWORK_ADDED"
        else:
            framework.reregistered_time = now
            kind = "FRAMEWORK_UPDATED"
            info |= {name: framework.info[name] for name in _UNCHANGEABLE}
            self._take_over(framework)
        framework.describe({**info, "id": {"value": framework.id}})
        self._announce(kind, {"framework": framework.for_operator()})
        return framework

    def _take_over(self, framework: Framework) -> None:
        """A second scheduler of a framework: the first one is told and cut off."""
        self._take_offers_back(framework)
        if framework.stream is not None:
            framework.send("ERROR", {"message": "Framework failed over"})
            self._close_stream(framework)
        if framework.failover is not None:
            framework.failover.cancel()
            framework.failover = None

    def _take_offers_back(self, framework: Framework) -> None:
        for offer in self._books.offers_of(framework_id=framework.id):
            self._offers.take_back(offer, rescind=False)

    def _close_stream(self, framework: Framework) -> None:
        stream, framework.stream = framework.stream, None
        if stream is not None:
            stream.close()

    def _beat(self, framework: Framework, stream: Stream) -> None:
        if framework.stream is stream:
            framework.send("HEARTBEAT")
            self._daemon.after(self._heartbeat, self._beat, framework, stream)

    def _ended(self, stream: Stream) -> None:
        for framework in list(self._books.frameworks.values()):
            if framework.stream is stream:
                self._disconnect(framework)

    def _disconnect(self, framework: Framework) -> None:
        """The scheduler is gone; it may come back within its failover timeout."""
        self._close_stream(framework)
        self._take_offers_back(framework)
        framework.filters.clear()  # its next scheduler may want what this one has declined
        self.expect_back(framework)
        self._offers.soon()

    def expect_back(self, framework: Framework) -> None:
        """Remove the framework unless its scheduler subscribes in time."""
        timeout = max(0.0, framework.info["failover_timeout"])
        framework.failover = self._daemon.after(timeout, self._timed_out, framework)

    def _timed_out(self, framework: Framework) -> None:
        if not framework.connected:
            self.remove(framework)

    def remove(self, framework: Framework) -> None:
        """TEARDOWN, or nobody came back: its executors are shut down, it is never heard again."""
        books = self._books
        if books.frameworks.get(framework.id) is not framework:
            return
        self._close_stream(framework)
        if framework.failover is not None:
            framework.failover.cancel()
        self._take_offers_back(framework)
        for agent in books.agents.values():
            agent.stream.send(ShutdownFramework(framework.id))
            for key in [key for key in agent.tasks if key[0] == framework.id]:
                task = agent.tasks.pop(key)
                if not task.terminal:
                    task.state = "TASK_KILLED"
                framework.complete(task)
            for key in [key for key in agent.executors if key[0] == framework.id]:
                del agent.executors[key]
            agent.free = None
        framework.unregistered_time = self._daemon.clock.now
        books.retire(framework)
        self._announce("FRAMEWORK_REMOVED", {"framework_info": framework.info})
        self._offers.soon()


def _id(body: Like, name: str) -> str:
    """The id of that name; "" if there is none."""
    return str(body.get(name, {}).get("value", ""))


class TaskCalls:
    """What one master does with tasks that were launched."""

    def __init__(self, clock: Clock, books: Books, offers: Offers, announce: Announce) -> None:
        self._clock = clock
        self._books = books
        self._offers = offers
        self._announce = announce

    # Said by agents

    def status_update(self, agent: AgentRecord, said: StatusUpdate) -> None:
        """An update on its way to the scheduler."""
        framework = self._books.frameworks.get(said.framework_id)
        if framework is None:
            return
        status = said.status
        task = agent.tasks.get((framework.id, status["task_id"]["value"]))
        if task is not None:
            task.update_state, task.update_uuid = status["state"], status["uuid"]
            if not task.terminal:
                self._take(agent, task, said)
        framework.send("UPDATE", {"status": status})

    def _take(self, agent: AgentRecord, task: Task, said: StatusUpdate) -> None:
        task.record(said.status)
        # What the scheduler has to acknowledge comes later; resources are freed now.
        task.state = said.latest_state
        framework_id = {"value": task.framework_id}
        updated = {"framework_id": framework_id, "status": said.status, "state": task.state}
        self._announce("TASK_UPDATED", updated)
        if task.terminal:
            agent.free = None
            self._offers.soon()

    def executor_said(self, agent: AgentRecord, said: ExecutorToFramework) -> None:
        """A framework message from an executor."""
        framework = self._books.frameworks.get(said.framework_id)
        if framework is not None:
            executor_id, agent_id = {"value": said.executor_id}, {"value": agent.id}
            message = {"agent_id": agent_id, "executor_id": executor_id, "data": said.data}
            framework.send("MESSAGE", message)

    def executor_exited(self, agent: AgentRecord, said: ExitedExecutor) -> None:
        """An executor's process ended."""
        known = agent.executors.pop((said.framework_id, said.executor_id), None)
        agent.free = None
        self._offers.soon()
        framework = self._books.frameworks.get(said.framework_id)
        if known is not None and framework is not None:
            executor_id, agent_id = {"value": said.executor_id}, {"value": agent.id}
            failure = {"agent_id": agent_id, "executor_id": executor_id, "status": said.status}
            framework.send("FAILURE", failure)

    # Asked by schedulers

    def _connected(self, agent_id: str) -> AgentRecord | None:
        """The agent, if it can be told anything; what it is not told is lost."""
        agent = self._books.agents.get(agent_id)
        return agent if agent is not None and agent.connected else None

    def acknowledge(self, framework: Framework, body: Like) -> None:
        """The scheduler took an update: the agent may send the next."""
        agent = self._connected(_id(body, "agent_id"))
        if agent is None:
            return
        task_id, uuid = _id(body, "task_id"), body["uuid"]
        task = agent.tasks.get((framework.id, task_id))
        if task is not None and task.update_uuid == uuid and tasks.terminal(task.update_state):
            framework.complete(agent.tasks.pop((framework.id, task_id)))
            agent.free = None
        agent.stream.send(StatusUpdateAcknowledgement(framework.id, task_id, uuid))

    def kill(self, framework: Framework, body: Like) -> None:
        """KILL; for a task that is not known the answer of a reconciliation."""
        task_id, named = _id(body, "task_id"), _id(body, "agent_id")
        found = self._books.find_task(framework.id, task_id)
        if found is None:
            self._reconcile(framework, task_id, named)
            return
        agent, _ = found
        if named not in ("", agent.id):
            return
        if agent.connected:
            agent.stream.send(KillTask(framework.id, task_id, body.get("kill_policy")))
        else:
            agent.kill_when_back.append((framework.id, task_id))

    def shutdown(self, framework: Framework, body: Like) -> None:
        """SHUTDOWN of an executor."""
        agent = self._connected(_id(body, "agent_id"))
        if agent is not None:
            agent.stream.send(ShutdownExecutor(framework.id, _id(body, "executor_id")))

    def message(self, framework: Framework, body: Like) -> None:
        """MESSAGE to an executor."""
        agent = self._connected(_id(body, "agent_id"))
        if agent is not None:
            executor_id = _id(body, "executor_id")
            agent.stream.send(FrameworkToExecutor(framework.id, executor_id, body["data"]))

    def reconcile(self, framework: Framework, body: Like) -> None:
        """RECONCILE: of the tasks named, or of all tasks when none is named.

        All tasks are those that agents have: a master says nothing of the unreachable ones then.
        """
        named = body.get("tasks", ())
        for one in named:
            self._reconcile(framework, _id(one, "task_id"), _id(one, "agent_id"))
        if not named:
            for agent, task in list(self._books.tasks_of(framework.id)):
                self._tell_latest(framework, agent, task)

    def _reconcile(self, framework: Framework, task_id: str, agent_id: str) -> None:
        books, registry = self._books, self._books.registry
        found = books.find_task(framework.id, task_id)
        if found is not None:
            self._tell_latest(framework, *found)
        elif agent_id in books.agents:
            text = "Task is unknown to the agent"
            self._tell(framework, task_id, agent_id, "TASK_GONE", text)
        elif agent_id in books.recovered or (not agent_id and books.recovered):
            return  # the agent may still come back and know the task
        elif agent_id in registry.unreachable:
            since = {"nanoseconds": int(registry.unreachable[agent_id].since * 1e9)}
            state, text = "TASK_UNREACHABLE", "Task is unreachable"
            self._tell(framework, task_id, agent_id, state, text, unreachable_time=since)
        elif agent_id in registry.gone:
            state, text = "TASK_GONE_BY_OPERATOR", "Task is gone by operator"
            self._tell(framework, task_id, agent_id, state, text)
        else:
            self._tell(framework, task_id, agent_id, "TASK_UNKNOWN", "Task is unknown")

    def _tell_latest(self, framework: Framework, agent: AgentRecord, task: Task) -> None:
        state, text = task.update_state or task.state, "Latest task state"
        self._tell(framework, task.id, agent.id, state, text, **task.last_said())

    def _tell(
        self,
        framework: Framework,
        task_id: str,
        agent_id: str,
        state: str,
        text: str,
        **more: Any,
    ) -> None:
        status = tasks.status(
            task_id,
            tasks.legible(state, framework.info),
            message=f"Reconciliation: {text}",
            reason="REASON_RECONCILIATION",
            agent_id=agent_id or None,
            timestamp=self._clock.now,
            **more,
        )
        framework.send("UPDATE", {"status": status})

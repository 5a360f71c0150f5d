"""The agent process: it recovers executors, registers, answers pings and serves executors' calls.

The `executors` module launches and terminates executors.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from etcdmesos.local_mesos.calls import Refused, is_valid_uuid
from etcdmesos.local_mesos.model import messages, tasks
from etcdmesos.local_mesos.model.executors import Executors
from etcdmesos.local_mesos.model.messages import ExecutorToFramework, StatusUpdateManager
from etcdmesos.local_mesos.model.process import (
    AgentSettings,
    Clock,
    Daemon,
    Json,
    JsonView,
    Stream,
    Timer,
)
from etcdmesos.local_mesos.model.resources import summary, volume_id_of
from etcdmesos.local_mesos.model.tasks import AgentDisk, Executor, Machine, Termination


class Agent(Daemon):
    """One run of an agent process."""

    def __init__(
        self,
        clock: Clock,
        random: Random,
        settings: AgentSettings,
        disk: AgentDisk,
        machine: Machine,
    ) -> None:
        """`disk` is the state that survives restarts, and `machine` does the agent's I/O."""
        super().__init__(clock)
        self.settings = settings
        self.disk = disk
        self.recovering = False
        self.master: Stream | None = None
        """The connection to the master.  It is None unless the agent is registered."""
        retry = (settings.update_retry, settings.update_retry_max)
        self.updates = StatusUpdateManager(self, self.send_to_master, disk.updates, *retry)
        self._operations = StatusUpdateManager(self, self._send_result, disk.operations, *retry)
        self.executors = Executors(self, disk, machine)
        self.calls = ExecutorCalls(self)
        self._random = random
        self._machine = machine
        self._connection: Stream | None = None
        self._next_attempt: Timer | None = None
        self._attempts = 0
        self.last_ping = self._ping_timeout = 0.0
        self._ping_timer: Timer | None = None
        self._missing_executors: list[Executor] = []
        self._handlers: dict[type, Callable[[Any], None]] = {
            messages.SlaveRegistered: self._on_registered,
            messages.PingSlave: self._on_ping,
            messages.Shutdown: lambda _message: self.leave_cluster(),
            messages.DrainSlave: lambda _message: self.executors.drain(),
            messages.UpdateFramework: self._on_framework_updated,
            messages.ApplyOperation: self._apply_operation,
            messages.AcknowledgeOperationStatus: self._on_result_acknowledged,
            messages.ReconcileOperations: self._report_dropped_operations,
            messages.RunTask: self.executors.run_task,
            messages.KillTask: self.executors.kill_task,
            messages.ShutdownExecutor: self.executors.shutdown_executor,
            messages.ShutdownFramework: self.executors.shutdown_framework,
            messages.FrameworkToExecutor: self.executors.forward_message,
            messages.StatusUpdateAcknowledgement: self.executors.on_acknowledgement,
        }
        disk.run_count += 1

    # Life cycle

    def recover_and_register(self) -> None:
        """Recover the checkpointed executors, then register."""
        if self.disk.executors:
            self.recovering = True
            has_running_executors = self.executors.recover()
            timeout = self.settings.reregistration_timeout if has_running_executors else 0.0
            self.dispatch_after(timeout, self._finish_recovery)
        else:
            self.register()

    def _finish_recovery(self) -> None:
        """End the agent's recovery, and register with the master.

        Executors that resubscribed get their queued tasks.  The others are destroyed after
        registration.
        """
        self.recovering = False
        for executor in self.disk.executors.values():
            if executor.phase == "registering":
                self._missing_executors.append(executor)
            elif executor.phase == "running":
                self.executors.deliver_queued_tasks(executor)
        self.register()

    def kill(self) -> None:
        """Act on SIGKILL: close all connections, but leave the containers running."""
        if not self.running:
            return
        self.terminate()
        if self._connection is not None:
            self._connection.close()
        for executor in self.disk.executors.values():
            if executor.stream is not None:
                executor.stream.close()
            executor.stream = None
            executor.termination = Termination()
            if executor.phase in ("running", "terminating"):
                # A pending shutdown is not checkpointed.  The executor may still exit by itself.
                executor.phase = "registering"

    def leave_cluster(self) -> None:
        """Give up the agent ID, destroy all executors without reporting their tasks, and exit."""
        self.disk.agent_id = ""
        for executor in list(self.disk.executors.values()):
            executor.updates_suppressed = True
            self.executors.destroy(executor)
        self.disk.updates.clear()
        self.disk.operations.clear()
        self.kill()

    def unregister(self) -> None:
        """Act on SIGUSR1: unregister from the master, destroy all executors, and exit."""
        self.send_to_master(messages.UnregisterSlave())
        connection, self._connection = self._connection, None
        self.leave_cluster()
        if connection is not None:
            connection.close()

    # The master

    def register(self, delay: float = 0.0) -> None:
        """(Re-)register until the master answers; the first attempt comes after `delay`."""
        if self._next_attempt is None and not self.recovering:
            self._attempts = 0
            backoff = self.settings.registration_backoff * self._random.random()
            self._next_attempt = self.dispatch_after(delay + backoff, self._attempt_registration)

    def reschedule_registration(self, delay: float) -> None:
        """Restart a registration in progress after `delay` seconds, with its backoff reset."""
        if self.master is None and self._next_attempt is not None:
            self._next_attempt.cancel()
            self._next_attempt = None
            self.register(delay)

    def _attempt_registration(self) -> None:
        """Send a registration with the agent's present state, and schedule a retry with backoff."""
        if self.master is not None:
            return  # the answer arrived while the process was paused
        stream = self._connection
        if stream is None or stream.closed:
            stream = self._connection = self._machine.connect()
        max_pause = self.settings.registration_backoff_max
        pause = min(max_pause, self.settings.registration_backoff * 2.0**self._attempts)
        if stream is not None:
            stream.on_end = lambda: self.dispatch(self._on_connection_lost, stream)
            stream.send(self._registration_message())
            # A generator of its own leaves the other random choices of a simulation unchanged.
            pause = Random(self.clock.now).uniform(0.0, min(max_pause, 2 * pause))  # noqa: S311
        self._attempts += 1
        self._next_attempt = self.dispatch_after(pause, self._attempt_registration)

    def _registration_message(self) -> messages.RegisterSlave:
        """Return the message that registers this agent, or reregisters it if it has an ID."""
        disk = self.disk
        reported = [
            executor for executor in disk.executors.values() if not executor.updates_suppressed
        ]
        launched = [
            task.copy_for_master() for executor in reported for task in executor.launched.values()
        ]
        queued = [
            task.copy_for_master() for executor in reported for task in executor.queued.values()
        ]
        message_type = messages.ReregisterSlave if disk.agent_id else messages.RegisterSlave
        return message_type(
            info=disk.agent_info(),
            pid=disk.pid,
            run_number=disk.run_count,
            total=disk.total,
            tasks=(*launched, *queued),
            executors=tuple(
                (executor.key, executor.info, executor.role)
                for executor in disk.executors.values()
                if executor.alive and not executor.is_command_executor
            ),
            frameworks=tuple(disk.frameworks().values()),
        )

    def _on_registered(self, message: messages.SlaveRegistered) -> None:
        """Store the agent's ID.  Unless this is a duplicate, expect pings and resume updates."""
        self.disk.agent_id = message.agent_id
        if self._next_attempt is not None:
            self._next_attempt.cancel()
            self._next_attempt = None
        if self.master is None:
            self.master = self._connection
            self.last_ping = self.clock.now
            self._ping_timeout = message.total_ping_timeout
            if self._ping_timer is not None:
                self._ping_timer.cancel()
            self._ping_timer = self.dispatch_after(self._ping_timeout, self._watch_pings)
            if results := {key: each.pending[0] for key, each in self.disk.operations.items()}:
                self.send_to_master(messages.UpdateSlave(results))
            self.updates.resume()
            self._operations.resume()
            self._destroy_missing_executors()

    def _destroy_missing_executors(self) -> None:
        """Destroy the executors that did not resubscribe.  Mesos does so after it registers."""
        missing, self._missing_executors = self._missing_executors, []
        for executor in missing:
            if executor.phase == "registering":
                self.executors.on_reregistration_timeout(executor)

    def _watch_pings(self) -> None:
        """Call `on_ping_timeout` if the master's ping is overdue, or check again when it is due."""
        if self.master is None:
            return
        due = self.last_ping + self._ping_timeout
        if self.clock.now < due:
            self._ping_timer = self.dispatch_after(due - self.clock.now, self._watch_pings)
        else:
            self.on_ping_timeout()

    def on_ping_timeout(self) -> None:
        """Treat the master as lost, because it has not pinged for too long."""
        self.disconnect()

    def _on_connection_lost(self, stream: Stream) -> None:
        if self._connection is stream and self.master is not None:
            self.disconnect()

    def disconnect(self) -> None:
        """Drop any connection to the master, with its undelivered messages, and register again."""
        if self._connection is not None:
            self._connection.close()
            self.reregister()

    def reregister(self) -> None:
        """Pause status updates and register again, as after each election of a master."""
        self.master = None
        self.updates.paused = self._operations.paused = True
        self.register()

    def send_to_master(self, message: object) -> None:
        """Send a message to the master; without one it is lost."""
        if self.master is not None:
            self.master.send(message)

    # Messages from the master

    def on_master_message(self, message: object) -> None:
        """Pass the message to the handler for its type."""
        self._handlers[type(message)](message)

    def _on_ping(self, message: messages.PingSlave) -> None:
        """Answer the master's ping, and register again if it counts this agent as disconnected."""
        self.last_ping = self.clock.now
        self.send_to_master(messages.PongSlave())
        if not message.connected and self.master is not None:
            self.disconnect()

    def _on_framework_updated(self, message: messages.UpdateFramework) -> None:
        """Store the new FrameworkInfo, and resend unacknowledged updates for the new scheduler."""
        for executor in self.disk.executors.values():
            if executor.framework_id == message.framework_info["id"]["value"]:
                executor.framework_info = message.framework_info
        if self.master is not None:
            self.updates.resume()

    # Operations on resources

    def _apply_operation(self, message: messages.ApplyOperation) -> None:
        """Apply a reservation or volume operation, and delete the data of destroyed volumes."""
        if not self.disk.total.contains(message.before):
            self.abort(f"the agent lacks what an operation converts: {summary(message.before)}")
            return
        self.disk.total = self.disk.total - message.before + message.after
        for resource_key in message.before.scalars:
            if (
                volume_id_of(resource_key)
                and volume_id_of(resource_key) not in message.after.volume_ids()
            ):
                self._machine.delete_volume(resource_key)
        if message.key is not None:
            framework_id, operation_id = message.key
            status = tasks.operation_status(operation_id, "OPERATION_FINISHED", self.disk.agent_id)
            status["uuid"] = {"value": self._machine.new_uuid()}
            self._operations.add(framework_id, status)

    def _send_result(self, update: messages.StatusUpdate) -> None:
        self.send_to_master(messages.UpdateOperationStatus(update.framework_id, update.status))

    def _on_result_acknowledged(self, message: messages.AcknowledgeOperationStatus) -> None:
        self._operations.acknowledge(*message.key, message.uuid)

    def _report_dropped_operations(self, message: messages.ReconcileOperations) -> None:
        for framework_id, name in message.keys:
            if (framework_id, name) not in self.disk.operations:
                status = tasks.operation_status(name, "OPERATION_DROPPED", self.disk.agent_id)
                self.send_to_master(messages.UpdateOperationStatus(framework_id, status))


RECOVERING = "Agent has not finished recovery"


class ExecutorCalls:
    """Handles the executor API calls for one run of an agent."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent

    def calling_executor(self, call: JsonView) -> Executor:
        """Return the executor that made the call.  Raises Refused if the call is not allowed."""
        subscribes = call["type"] == "SUBSCRIBE"
        if self._agent.recovering and not subscribes:
            raise Refused(503, RECOVERING)
        disk = self._agent.disk
        framework_id = call["framework_id"]["value"]
        if framework_id not in disk.frameworks():
            raise Refused(400, "Framework cannot be found")
        executor = disk.executors.get((framework_id, call["executor_id"]["value"]))
        if executor is None or not executor.alive:
            raise Refused(400, "Executor cannot be found")
        if executor.stream is None and not subscribes:
            raise Refused(403, "Executor is not subscribed")
        return executor

    def handle_call(self, executor: Executor, call: JsonView) -> None:
        """Handle an executor's UPDATE or MESSAGE call."""
        if call["type"] == "UPDATE":
            self._handle_update(executor, call["update"]["status"])
        elif call["type"] == "MESSAGE":
            self._agent.send_to_master(ExecutorToFramework(*executor.key, call["message"]["data"]))

    def subscribe(self, executor: Executor, subscribe: JsonView, stream: Stream) -> None:
        """Handle SUBSCRIBE: attach the stream, take over pending updates and deliver tasks."""
        updates = [update["status"] for update in subscribe.get("unacknowledged_updates", ())]
        updates = [status for status in updates if "uuid" in status]
        if not all(is_valid_uuid(status["uuid"]) for status in updates):
            # Mesos does not validate these updates, and crashes on an invalid UUID.
            self._agent.abort("Try::get() but state == ERROR: Not a valid UUID")
            return
        if executor.stream is not None:
            executor.stream.close()
        executor.stream = stream
        stream.on_end = lambda: self._agent.dispatch(self._on_stream_closed, executor, stream)
        if executor.phase == "terminating":
            stream.send({"type": "SHUTDOWN"})
            return
        executor.phase = "running"
        unacknowledged = (*subscribe.get("unacknowledged_tasks", ()), *updates)
        known_task_ids = {item["task_id"]["value"] for item in unacknowledged}
        # True means that the executor was left without tasks, and has been shut down.
        if self._agent.executors.drop_undelivered_tasks(executor, known_task_ids):
            return
        subscribed = {
            "executor_info": executor.info,
            "framework_info": executor.framework_info,
            "agent_info": self._agent.disk.agent_info(),
            "container_id": {"value": executor.container_id},
        }
        stream.send({"type": "SUBSCRIBED", "subscribed": subscribed})
        for status in updates:
            self._handle_update(executor, status)
        if stream.closed:
            # The executor disconnected or died while its call was in transit.
            self._on_stream_closed(executor, stream)
        elif not self._agent.recovering:
            self._agent.executors.deliver_queued_tasks(executor)

    def _on_stream_closed(self, executor: Executor, stream: Stream) -> None:
        # The executor may subscribe again.  It is terminated only when its process exits.
        if executor.stream is stream:
            executor.stream = None

    def _handle_update(self, executor: Executor, received: JsonView) -> None:
        """Record, forward and acknowledge a status update.  A duplicate is only acknowledged."""
        agent_id = self._agent.disk.agent_id
        if received.get("agent_id", {}).get("value", agent_id) != agent_id:
            return
        status = {**received, "agent_id": {"value": agent_id}}
        status.setdefault("timestamp", self._agent.clock.now)
        task = executor.launched.get(status["task_id"]["value"])
        if status["uuid"] in executor.seen_update_uuids:
            self._acknowledge(executor, status)
        elif task is None or task.terminal:
            # Mesos forwards such an update, but adds no container_status and sends no ACKNOWLEDGED.
            self._agent.updates.add(executor.framework_id, status)
        else:
            executor.seen_update_uuids[status["uuid"]] = None
            status["container_status"] = self._container_status(executor, received)
            task.state = task.update_state = status["state"]
            task.update_uuid = status["uuid"]
            task.record_status({**status, "timestamp": received.get("timestamp", 0.0)})
            self._agent.updates.add(executor.framework_id, status)
            self._acknowledge(executor, status)

    def _container_status(self, executor: Executor, received: JsonView) -> Json:
        """Return the ContainerStatus for an update, keeping the executor's `network_infos`."""
        host_network = {"ip_addresses": [{"ip_address": self._agent.disk.info["hostname"]}]}
        networks = []
        for network in received.get("container_status", {}).get("network_infos") or [host_network]:
            addresses = [
                {"protocol": "IPv4", **address} for address in network.get("ip_addresses", [])
            ]
            networks.append({**network, "ip_addresses": addresses})
        status: Json = {"container_id": {"value": executor.container_id}, "network_infos": networks}
        pid = getattr(executor.process, "pid", None)
        return status if pid is None else {**status, "executor_pid": pid}

    def _acknowledge(self, executor: Executor, status: JsonView) -> None:
        if executor.stream is not None:
            body = {"task_id": status["task_id"], "uuid": status["uuid"]}
            executor.stream.send({"type": "ACKNOWLEDGED", "acknowledged": body})

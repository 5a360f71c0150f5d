"""The master's handling of frameworks (subscription, failover, removal) and of launched tasks.

A framework has one scheduler at a time.  It is removed if it has none for its failover timeout.
"""

from typing import Any

from etcdmesos.local_mesos.model import tasks, validation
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
from etcdmesos.local_mesos.model.offers import Allocator
from etcdmesos.local_mesos.model.operations import CallHandler, PublishOperatorEvent
from etcdmesos.local_mesos.model.process import Daemon, Json, JsonView, Stream
from etcdmesos.local_mesos.model.records import AgentRecord, Framework, MasterRecords
from etcdmesos.local_mesos.model.tasks import Task

# These FrameworkInfo fields keep their first values when a framework subscribes again.
_UNCHANGEABLE = ("user", "checkpoint")


class Frameworks:
    """The frameworks of one master."""

    def __init__(
        self,
        daemon: Daemon,
        records: MasterRecords,
        allocator: Allocator,
        heartbeat: float,
        publish: PublishOperatorEvent,
    ) -> None:
        """`daemon` runs the master's timers.  `publish` sends an operator API event."""
        self._daemon = daemon
        self._records = records
        self._allocator = allocator
        self._heartbeat_interval = heartbeat
        self._publish = publish

    def subscribe(
        self, subscribe: JsonView, stream: Stream, stream_id: str, master_info: Json
    ) -> None:
        """Handle SUBSCRIBE: send SUBSCRIBED on the stream, or send ERROR and close it."""
        info = dict(subscribe["framework_info"])
        framework_id = info.get("id", {}).get("value", "")
        error = self._subscribe_error(framework_id, subscribe)
        if error:
            stream.send({"type": "ERROR", "error": {"message": error}})
            stream.close()
            return
        resubscribes = framework_id in self._records.frameworks
        framework = self._add_or_update(framework_id, info)
        framework.stream, framework.stream_id = stream, stream_id
        framework.recovered = False
        framework.suppressed = set(subscribe.get("suppressed_roles", ()))
        stream.on_end = lambda: self._daemon.dispatch(self._on_stream_closed, stream)
        subscribed = {
            "framework_id": {"value": framework.id},
            "heartbeat_interval_seconds": self._heartbeat_interval,
            "master_info": master_info,
        }
        framework.send("SUBSCRIBED", subscribed)
        self._send_heartbeats(framework, stream)
        if resubscribes:
            # This makes the agents resend unacknowledged updates to the new scheduler.
            for agent in self._records.agents.values():
                agent.stream.send(UpdateFramework(framework.info))
        self._allocator.request_allocation()
        if stream.closed:
            # The scheduler closed the connection while its call was in transit.
            self._on_stream_closed(stream)

    def _subscribe_error(self, framework_id: str, subscribe: JsonView) -> str:
        """Return why the master rejects the subscription, or "" if it is valid."""
        if framework_id in self._records.completed_frameworks:
            return "Framework has been removed"
        info = subscribe["framework_info"]
        error = validation.framework_error(info, subscribe.get("suppressed_roles", ()))
        existing = self._records.frameworks.get(framework_id)
        if existing is not None and existing.info.get("principal") != info.get("principal"):
            return error or "Changing framework's principal is not allowed."
        return error or ""

    def _add_or_update(self, framework_id: str, info: Json) -> Framework:
        """Add a subscribing framework, or fail a known one over to its new scheduler."""
        records = self._records
        now = self._daemon.clock.now
        framework = records.frameworks.get(framework_id)
        if framework is None:
            framework = Framework(framework_id or records.new_id(""), {}, now)
            records.frameworks[framework.id] = framework
            kind = "FRAMEWORK_ADDED"
        else:
            framework.reregistered_time = now
            kind = "FRAMEWORK_UPDATED"
            info |= {name: framework.info[name] for name in _UNCHANGEABLE}
            self._fail_over(framework)
        framework.update_info({**info, "id": {"value": framework.id}})
        self._publish(kind, {"framework": framework.to_operator_json()})
        return framework

    def _fail_over(self, framework: Framework) -> None:
        """Prepare for a new scheduler: disconnect the old one, and cancel the failover timer."""
        self._remove_offers(framework)
        if framework.stream is not None:
            framework.send("ERROR", {"message": "Framework failed over"})
            self._close_stream(framework)
        if framework.failover_timer is not None:
            framework.failover_timer.cancel()
            framework.failover_timer = None

    def _remove_offers(self, framework: Framework) -> None:
        for offer in self._records.offers_of(framework_id=framework.id):
            self._allocator.remove_offer(offer, rescind=False)

    def _close_stream(self, framework: Framework) -> None:
        stream, framework.stream = framework.stream, None
        if stream is not None:
            stream.close()

    def _send_heartbeats(self, framework: Framework, stream: Stream) -> None:
        if framework.stream is stream:
            framework.send("HEARTBEAT")
            self._daemon.dispatch_after(
                self._heartbeat_interval, self._send_heartbeats, framework, stream
            )

    def _on_stream_closed(self, stream: Stream) -> None:
        for framework in list(self._records.frameworks.values()):
            if framework.stream is stream:
                self._disconnect(framework)

    def _disconnect(self, framework: Framework) -> None:
        """Disconnect the framework.  A scheduler may subscribe within the failover timeout."""
        self._close_stream(framework)
        self._remove_offers(framework)
        framework.filters.clear()  # its next scheduler may want what this one has declined
        self.start_failover_timer(framework)
        self._allocator.request_allocation()

    def start_failover_timer(self, framework: Framework) -> None:
        """Remove the framework unless its scheduler subscribes in time."""
        timeout = max(0.0, framework.info["failover_timeout"])
        framework.failover_timer = self._daemon.dispatch_after(
            timeout, self._on_failover_timeout, framework
        )

    def _on_failover_timeout(self, framework: Framework) -> None:
        if not framework.connected:
            self.remove(framework)

    def remove(self, framework: Framework) -> None:
        """Remove the framework for good, and shut down its executors.

        This follows TEARDOWN or the expiry of the failover timeout.
        """
        records = self._records
        if records.frameworks.get(framework.id) is not framework:
            return
        self._close_stream(framework)
        if framework.failover_timer is not None:
            framework.failover_timer.cancel()
        self._remove_offers(framework)
        for agent in records.agents.values():
            agent.stream.send(ShutdownFramework(framework.id))
            for key in tasks.keys_of_framework(agent.tasks, framework.id):
                task = agent.tasks.pop(key)
                if not task.terminal:
                    task.state = "TASK_KILLED"
                framework.add_completed_task(task)
            for key in tasks.keys_of_framework(agent.executors, framework.id):
                del agent.executors[key]
            agent.cached_available = None
        framework.unregistered_time = self._daemon.clock.now
        records.complete_framework(framework)
        self._publish("FRAMEWORK_REMOVED", {"framework_info": framework.info})
        self._allocator.request_allocation()


def _id(body: JsonView, name: str) -> str:
    """Return the value of the ID field `name` in a call, or "" if it is absent."""
    return str(body.get(name, {}).get("value", ""))


class TaskCalls(CallHandler):
    """Handles the calls and messages about launched tasks and their executors."""

    # Messages from agents

    def on_status_update(self, agent: AgentRecord, update: StatusUpdate) -> None:
        """Record a status update, and forward it to the scheduler."""
        framework = self._records.frameworks.get(update.framework_id)
        if framework is None:
            return
        status = update.status
        task = agent.tasks.get((framework.id, status["task_id"]["value"]))
        if task is not None:
            task.update_state, task.update_uuid = status["state"], status["uuid"]
            if not task.terminal:
                self._apply_update(agent, task, update)
        framework.send("UPDATE", {"status": status})

    def _apply_update(self, agent: AgentRecord, task: Task, update: StatusUpdate) -> None:
        """Update and publish the task's state, and free its resources if it has ended."""
        task.record_status(update.status)
        # Use the latest state, so that a terminal task frees its resources even while the scheduler
        # still has earlier updates to acknowledge.
        task.state = update.latest_state
        framework_id = {"value": task.framework_id}
        updated = {"framework_id": framework_id, "status": update.status, "state": task.state}
        self._publish("TASK_UPDATED", updated)
        if task.terminal:
            agent.cached_available = None
            self._allocator.request_allocation()

    def on_executor_message(self, agent: AgentRecord, received: ExecutorToFramework) -> None:
        """Forward an executor's framework message to the scheduler."""
        framework = self._records.frameworks.get(received.framework_id)
        if framework is not None:
            executor_id, agent_id = {"value": received.executor_id}, {"value": agent.id}
            message = {"agent_id": agent_id, "executor_id": executor_id, "data": received.data}
            framework.send("MESSAGE", message)

    def on_executor_exited(self, agent: AgentRecord, exited: ExitedExecutor) -> None:
        """Free the executor's resources, and send FAILURE to its scheduler."""
        executor = agent.executors.pop((exited.framework_id, exited.executor_id), None)
        agent.cached_available = None
        self._allocator.request_allocation()
        framework = self._records.frameworks.get(exited.framework_id)
        if executor is not None and framework is not None:
            executor_id, agent_id = {"value": exited.executor_id}, {"value": agent.id}
            failure = {"agent_id": agent_id, "executor_id": executor_id, "status": exited.status}
            framework.send("FAILURE", failure)

    # Calls from schedulers

    def _connected_agent(self, agent_id: str) -> AgentRecord | None:
        """Return the agent if it is connected.  Otherwise callers drop their message to it."""
        agent = self._records.agents.get(agent_id)
        return agent if agent is not None and agent.connected else None

    def acknowledge(self, framework: Framework, body: JsonView) -> None:
        """Forward ACKNOWLEDGE to the agent, and complete the task if the update was terminal."""
        agent = self._connected_agent(_id(body, "agent_id"))
        if agent is None:
            return
        task_id = _id(body, "task_id")
        uuid = body["uuid"]
        task = agent.tasks.get((framework.id, task_id))
        if task is not None and task.update_uuid == uuid and tasks.is_terminal(task.update_state):
            framework.add_completed_task(agent.tasks.pop((framework.id, task_id)))
            agent.cached_available = None
        agent.stream.send(StatusUpdateAcknowledgement(framework.id, task_id, uuid))

    def kill(self, framework: Framework, body: JsonView) -> None:
        """Forward KILL to the task's agent.  If the task is unknown, reconcile it instead."""
        task_id, agent_id = _id(body, "task_id"), _id(body, "agent_id")
        agent_and_task = self._records.find_task(framework.id, task_id)
        if agent_and_task is None:
            self._reconcile_task(framework, task_id, agent_id)
            return
        agent, _ = agent_and_task
        # Ignore a call that names the wrong agent.
        if agent_id not in ("", agent.id):
            return
        if agent.connected:
            agent.stream.send(KillTask(framework.id, task_id, body.get("kill_policy")))
        else:
            agent.pending_kills.append((framework.id, task_id))

    def shutdown(self, framework: Framework, body: JsonView) -> None:
        """Forward SHUTDOWN to the executor's agent."""
        agent = self._connected_agent(_id(body, "agent_id"))
        if agent is not None:
            agent.stream.send(ShutdownExecutor(framework.id, _id(body, "executor_id")))

    def message(self, framework: Framework, body: JsonView) -> None:
        """Forward MESSAGE to the executor's agent."""
        agent = self._connected_agent(_id(body, "agent_id"))
        if agent is not None:
            executor_id = _id(body, "executor_id")
            agent.stream.send(FrameworkToExecutor(framework.id, executor_id, body["data"]))

    def reconcile(self, framework: Framework, body: JsonView) -> None:
        """Handle RECONCILE for the listed tasks, or for all tasks if the list is empty.

        Implicit reconciliation covers only tasks on registered agents, not unreachable tasks.
        """
        requested = body.get("tasks", ())
        for entry in requested:
            self._reconcile_task(framework, _id(entry, "task_id"), _id(entry, "agent_id"))
        if not requested:
            for agent, task in list(self._records.tasks_of(framework.id)):
                self._send_latest_state(framework, agent, task)

    def _reconcile_task(self, framework: Framework, task_id: str, agent_id: str) -> None:
        """Send the task's latest state.  For an unknown task, derive it from the agent's state."""
        records = self._records
        registry = self._records.registry
        agent_and_task = records.find_task(framework.id, task_id)
        if agent_and_task is not None:
            self._send_latest_state(framework, *agent_and_task)
        elif agent_id in records.agents:
            text = "Task is unknown to the agent"
            self._send_reconciliation(framework, task_id, agent_id, "TASK_GONE", text)
        elif agent_id in records.recovered or (not agent_id and records.recovered):
            return  # the agent may still come back and know the task
        elif agent_id in registry.unreachable:
            since = {"nanoseconds": int(registry.unreachable[agent_id].since * 1e9)}
            state, text = "TASK_UNREACHABLE", "Task is unreachable"
            self._send_reconciliation(
                framework, task_id, agent_id, state, text, unreachable_time=since
            )
        elif agent_id in registry.gone:
            state, text = "TASK_GONE_BY_OPERATOR", "Task is gone by operator"
            self._send_reconciliation(framework, task_id, agent_id, state, text)
        else:
            self._send_reconciliation(
                framework, task_id, agent_id, "TASK_UNKNOWN", "Task is unknown"
            )

    def _send_latest_state(self, framework: Framework, agent: AgentRecord, task: Task) -> None:
        """Answer reconciliation with the state of the last forwarded update, if there is one."""
        state = task.update_state or task.state
        text = "Latest task state"
        self._send_reconciliation(
            framework, task.id, agent.id, state, text, **task.reconciliation_fields()
        )

    def _send_reconciliation(
        self,
        framework: Framework,
        task_id: str,
        agent_id: str,
        state: str,
        text: str,
        **extra_fields: Any,
    ) -> None:
        """Send the framework a status update that answers its reconciliation of one task."""
        status = tasks.status(
            task_id,
            tasks.state_for_framework(state, framework.info),
            message=f"Reconciliation: {text}",
            reason="REASON_RECONCILIATION",
            agent_id=agent_id or None,
            timestamp=self._clock.now,
            **extra_fields,
        )
        framework.send("UPDATE", {"status": status})

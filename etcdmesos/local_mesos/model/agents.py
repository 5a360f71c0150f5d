"""The master's handling of agents: registration, disconnection, health checks and removal."""

from typing import Any

from etcdmesos.local_mesos.model import tasks
from etcdmesos.local_mesos.model.frameworks import Frameworks
from etcdmesos.local_mesos.model.messages import (
    DrainSlave,
    KillTask,
    PingSlave,
    PongSlave,
    ReconcileOperations,
    RegisterSlave,
    Shutdown,
    ShutdownFramework,
    SlaveRegistered,
    UnregisterSlave,
)
from etcdmesos.local_mesos.model.offers import Allocator
from etcdmesos.local_mesos.model.operations import PublishOperatorEvent
from etcdmesos.local_mesos.model.process import Daemon, MasterSettings, Stream
from etcdmesos.local_mesos.model.records import AgentRecord, Framework, MasterRecords, RegistryEntry
from etcdmesos.local_mesos.model.tasks import Key, Task

REASON_AGENT_REMOVED = "REASON_AGENT_REMOVED"


class Agents:
    """The agents of one master."""

    def __init__(
        self,
        daemon: Daemon,
        records: MasterRecords,
        allocator: Allocator,
        frameworks: Frameworks,
        publish: PublishOperatorEvent,
        settings: MasterSettings,
    ) -> None:
        """`daemon` runs the master's timers.  `publish` sends an operator API event."""
        self._daemon = daemon
        self._records = records
        self._allocator = allocator
        self._frameworks = frameworks
        self._publish = publish
        self._settings = settings

    # Registering

    def register(self, stream: Stream, request: RegisterSlave) -> None:
        """Register or reregister an agent.  If it was marked gone, tell it to shut down."""
        agent_id = request.info.get("id", {}).get("value", "")
        if agent_id in self._records.registry.gone:
            stream.send(Shutdown())
            return
        stream.on_end = lambda: self._daemon.dispatch(self._on_stream_closed, stream)
        if agent_id:
            self._reregister(agent_id, stream, request)
        else:
            self._register_new(stream, request)
        self._allocator.request_allocation()
        if stream.closed:
            # The agent closed the connection while its request was in transit.
            self._on_stream_closed(stream)

    def _register_new(self, stream: Stream, request: RegisterSlave) -> None:
        """Register an agent that has no ID yet.  It replaces any older agent on the same host."""
        records = self._records
        same_host = [
            other for other in records.agents.values() if other.hostname == request.info["hostname"]
        ]
        for agent in same_host:
            if agent.run_number == request.run_number:
                # The same process repeated its request before the confirmation reached it.
                if agent.stream is not stream:
                    agent.stream.close()
                    # Messages on the old connection are lost, including launches.
                    self._reconcile_tasks(agent, request, was_unreachable=False)
                    self._rescind_offers(agent)
                    self._reconnect(agent, stream, request)
                self._confirm_registration(agent)
                return
        for agent in same_host:
            text = f"Agent {agent.hostname} removed: a new agent registered at the same address"
            self._remove(agent, "TASK_LOST", text, REASON_AGENT_REMOVED)
        agent = self._admit(records.new_id("S"), stream, request)
        self._confirm_registration(agent)

    def _confirm_registration(self, agent: AgentRecord) -> None:
        total_ping_timeout = self._settings.ping_timeout * self._settings.ping_timeouts_max
        agent.stream.send(SlaveRegistered(agent.id, total_ping_timeout))
        if agent.operations:
            agent.stream.send(ReconcileOperations(tuple(agent.operations)))

    def _admit(self, agent_id: str, stream: Stream, request: RegisterSlave) -> AgentRecord:
        """Add the agent to the master's records and to the registry, and start pinging it."""
        now = self._daemon.clock.now
        info = {**request.info, "id": {"value": agent_id}}
        agent = AgentRecord(
            agent_id, info, request.pid, request.run_number, request.total, stream, now
        )
        self._records.agents[agent_id] = agent
        self._records.registry.admitted[agent_id] = RegistryEntry(info, request.pid, now)
        self._publish("AGENT_ADDED", agent.to_operator_json(self._records.registry))
        self._daemon.dispatch_after(self._settings.ping_timeout, self._ping, agent)
        return agent

    def _reconnect(self, agent: AgentRecord, stream: Stream, request: RegisterSlave) -> None:
        """Update the master's record of an agent that has registered again on `stream`."""
        agent.stream = stream
        agent.run_number = request.run_number
        agent.pid = request.pid
        agent.connected = True
        agent.unanswered_pings = 0
        # This undoes the operations that have not reached the agent, but rescinds no offer.
        agent.total = request.total
        agent.cached_available = None

    def _reregister(self, agent_id: str, stream: Stream, request: RegisterSlave) -> None:
        """Reregister an agent that got its ID from this master or from an earlier one."""
        records = self._records
        registry = self._records.registry
        was_unreachable = registry.unreachable.pop(agent_id, None) is not None
        records.recovered.pop(agent_id, None)
        agent = records.agents.get(agent_id)
        same_connection = agent is not None and agent.stream is stream
        if agent is None:
            agent = self._admit(agent_id, stream, request)
        else:
            agent.info = request.info
            if not same_connection:
                agent.stream.close()
        agent.reregistered_time = self._daemon.clock.now
        self._reconnect(agent, stream, request)
        self._recover_frameworks(agent, request)
        if same_connection:  # launches that the agent does not list are still on their way
            agent.executors = {key: (info, role) for key, info, role in request.executors}
        else:
            self._reconcile_tasks(agent, request, was_unreachable)
        self._confirm_registration(agent)
        for framework_id, task_id in agent.pending_kills:
            stream.send(KillTask(framework_id, task_id))
        agent.pending_kills.clear()
        if agent_id in registry.drained:
            stream.send(DrainSlave())

    def _recover_frameworks(self, agent: AgentRecord, request: RegisterSlave) -> None:
        """Add the agent's frameworks that are new to this master, and shut down removed ones."""
        records = self._records
        for info in request.frameworks:
            framework_id = info["id"]["value"]
            if framework_id in records.completed_frameworks:
                agent.stream.send(ShutdownFramework(framework_id))
            elif framework_id not in records.frameworks:
                now = self._daemon.clock.now
                framework = Framework(framework_id, info, now, recovered=True)
                records.frameworks[framework_id] = framework
                self._frameworks.start_failover_timer(framework)

    def _reconcile_tasks(
        self, agent: AgentRecord, request: RegisterSlave, was_unreachable: bool
    ) -> None:
        """Bring the master's view of the agent's tasks and executors in line with its request."""
        agent.executors = {key: (info, role) for key, info, role in request.executors}
        agent.cached_available = None
        reported: set[Key] = set()
        for agent_task in request.tasks:
            key = (agent_task.framework_id, agent_task.id)
            reported.add(key)
            framework = self._records.frameworks.get(agent_task.framework_id)
            if framework is None:
                continue
            task = (
                framework.unreachable.pop(agent_task.id, None) or agent.tasks.get(key) or agent_task
            )
            agent.tasks[key] = task
            if was_unreachable:
                self._report_reachable_again(framework, agent, task, agent_task.state)
            elif not task.terminal:
                task.state = agent_task.state
        if was_unreachable:
            self._forget_unreachable_tasks(agent.id)
        for key in [key for key in agent.tasks if key not in reported]:
            self._remove_unreported_task(agent, key)

    def _forget_unreachable_tasks(self, agent_id: str) -> None:
        """Forget the agent's remaining unreachable tasks: it reregistered without them."""
        for framework in self._records.frameworks.values():
            for task_id, task in list(framework.unreachable.items()):
                if task.agent_id == agent_id:
                    del framework.unreachable[task_id]

    def _report_reachable_again(
        self, framework: Framework, agent: AgentRecord, task: Task, state: str
    ) -> None:
        text, reason = "Unreachable agent re-reregistered", "REASON_AGENT_REREGISTERED"
        self._update_task(
            framework, task, state, text, reason, agent.id, **task.reconciliation_fields()
        )

    def _remove_unreported_task(self, agent: AgentRecord, key: Key) -> None:
        """Remove a task that the agent never received or forgot.  Report it gone if it was live."""
        task = agent.tasks.pop(key)
        framework_id, _ = key
        framework = self._records.frameworks.get(framework_id)
        if framework is not None and not task.terminal:
            text = "Task is unknown to the agent"
            self._update_task(framework, task, "TASK_GONE", text, "REASON_RECONCILIATION", agent.id)
            framework.add_completed_task(task)

    def _update_task(
        self,
        framework: Framework,
        task: Task,
        state: str,
        text: str,
        reason: str,
        agent_id: str,
        **extra_fields: Any,
    ) -> None:
        """Set the task's state, and send a master-generated update to scheduler and operators."""
        state = tasks.state_for_framework(state, framework.info)
        status = tasks.status(
            task.id,
            state,
            message=text,
            reason=reason,
            agent_id=agent_id,
            timestamp=self._daemon.clock.now,
            **extra_fields,
        )
        task.state = state
        task.record_status(status)
        updated = {"framework_id": {"value": framework.id}, "status": status, "state": state}
        self._publish("TASK_UPDATED", updated)
        framework.send("UPDATE", {"status": status})

    # Draining

    def drain(self, agent_id: str) -> None:
        """Handle DRAIN_AGENT: kill the agent's tasks, and deactivate it, even across reboots."""
        self._records.registry.drained.add(agent_id)
        if (agent := self._records.agents.get(agent_id)) is not None:
            self._rescind_offers(agent)
            agent.stream.send(DrainSlave())

    def reactivate(self, agent_id: str) -> None:
        """Handle REACTIVATE_AGENT: offer the agent's resources again."""
        self._records.registry.drained.discard(agent_id)
        self._allocator.request_allocation()

    # Leaving

    def _on_stream_closed(self, stream: Stream) -> None:
        """Mark the stream's agent disconnected.  It stays registered until its pings time out."""
        for agent in self._records.agents.values():
            if agent.stream is stream and agent.connected:
                agent.connected = False
                self._rescind_offers(agent)
                self._lose_uncheckpointed_tasks(agent)

    def _rescind_offers(self, agent: AgentRecord) -> None:
        for offer in self._records.offers_of(agent_id=agent.id):
            self._allocator.remove_offer(offer, rescind=True)

    def _lose_uncheckpointed_tasks(self, agent: AgentRecord) -> None:
        """Drop the agent's tasks and executors of frameworks that do not use checkpointing."""
        frameworks = self._records.frameworks
        uncheckpointed = [
            candidate for candidate in frameworks.values() if not candidate.info.get("checkpoint")
        ]
        for framework in uncheckpointed:
            text, reason = f"Agent {agent.hostname} disconnected", "REASON_AGENT_DISCONNECTED"
            for key in tasks.keys_of_framework(agent.tasks, framework.id):
                task = agent.tasks.pop(key)
                if not task.terminal:
                    extra_fields = {"executor_id": task.executor_id or None}
                    self._update_task(
                        framework, task, "TASK_LOST", text, reason, agent.id, **extra_fields
                    )
                    framework.add_completed_task(task)
            for key in tasks.keys_of_framework(agent.executors, framework.id):
                del agent.executors[key]
            agent.cached_available = None

    def _ping(self, agent: AgentRecord) -> None:
        """Ping the agent periodically, and mark it unreachable after too many missed pings."""
        # Stop if the agent was removed.  If it was admitted again, it has another timer.
        if self._records.agents.get(agent.id) is not agent:
            return
        if agent.unanswered_pings >= self._settings.ping_timeouts_max:
            self._mark_unreachable(agent)
            return
        agent.unanswered_pings += 1
        agent.stream.send(PingSlave(agent.connected))
        self._daemon.dispatch_after(self._settings.ping_timeout, self._ping, agent)

    def on_pong(self, agent: AgentRecord, _message: PongSlave) -> None:
        agent.unanswered_pings = 0

    def _mark_unreachable(self, agent: AgentRecord) -> None:
        entry = RegistryEntry(agent.info, agent.pid, self._daemon.clock.now)
        self._records.registry.unreachable[agent.id] = entry
        self._report_operations(agent, "OPERATION_UNREACHABLE", "Agent was marked unreachable")
        self._remove(agent, "TASK_UNREACHABLE", "health check timed out", REASON_AGENT_REMOVED)

    def _report_operations(self, agent: AgentRecord, state: str, text: str) -> None:
        for framework_id, name in agent.operations:
            if framework := self._records.frameworks.get(framework_id):
                framework.report_operation(tasks.operation_status(name, state, agent.id, text))

    def unregister(self, agent: AgentRecord, _message: UnregisterSlave) -> None:
        """Remove an agent that leaves the cluster after SIGUSR1."""
        text = f"Agent {agent.hostname} removed: the agent unregistered"
        self._remove(agent, "TASK_LOST", text, REASON_AGENT_REMOVED)

    def mark_gone(self, agent_id: str) -> None:
        """Handle MARK_AGENT_GONE, by which the operator confirms that the agent never returns."""
        registry = self._records.registry
        entry = registry.admitted.pop(agent_id, None) or registry.unreachable.pop(agent_id, None)
        if entry is None:
            return
        # Mesos does not remove the agent from `recovered`, so it stays until the next failover.
        registry.gone[agent_id] = entry
        text, reason = "Agent has been marked gone", "REASON_AGENT_REMOVED_BY_OPERATOR"
        agent = self._records.agents.get(agent_id)
        if agent is not None:
            agent.stream.send(Shutdown())
            self._report_operations(agent, "OPERATION_GONE_BY_OPERATOR", text)
            self._remove(agent, "TASK_GONE_BY_OPERATOR", text, reason)
            return
        # The agent is not registered now, so only its unreachable tasks are left to end.
        for framework in self._records.frameworks.values():
            for task in [t for t in framework.unreachable.values() if t.agent_id == agent_id]:
                del framework.unreachable[task.id]
                self._update_task(framework, task, "TASK_GONE_BY_OPERATOR", text, reason, agent_id)

    def _remove(self, agent: AgentRecord, state: str, text: str, reason: str) -> None:
        """Remove the agent, move its live tasks to `state`, and send FAILURE to all frameworks."""
        records = self._records
        del records.agents[agent.id]
        self._rescind_offers(agent)
        records.registry.admitted.pop(agent.id, None)
        extra_fields = {}
        if state == "TASK_UNREACHABLE":
            extra_fields = {"unreachable_time": {"nanoseconds": int(self._daemon.clock.now * 1e9)}}
        for (framework_id, task_id), task in agent.tasks.items():
            framework = records.frameworks.get(framework_id)
            if framework is None:
                continue
            if task.terminal and state != "TASK_UNREACHABLE":
                framework.add_completed_task(task)
                continue
            # An exited task is reported as unreachable too, but is listed with its final state.
            final_state = task.state if task.terminal else ""
            self._update_task(framework, task, state, text, reason, agent.id, **extra_fields)
            task.state = final_state or task.state
            if state == "TASK_UNREACHABLE":
                framework.unreachable[task_id] = task
            else:
                framework.add_completed_task(task)
        event = {"agent_id": {"value": agent.id}}
        for framework in records.frameworks.values():
            framework.send("FAILURE", event)
        self._publish("AGENT_REMOVED", event)
        self._allocator.request_allocation()

    def mark_recovered_unreachable(self) -> None:
        """Mark the registry's agents unreachable if they did not reregister after a failover."""
        registry = self._records.registry
        now = self._daemon.clock.now
        for agent_id, entry in list(self._records.recovered.items()):
            if agent_id in registry.gone:
                continue
            registry.admitted.pop(agent_id, None)
            registry.unreachable[agent_id] = RegistryEntry(entry.info, entry.pid, now)
            del self._records.recovered[agent_id]

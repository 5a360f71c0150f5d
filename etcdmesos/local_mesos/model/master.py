"""The leading master, which routes schedulers' calls and agents' messages to its components."""

from collections.abc import Callable
from random import Random
from typing import Any

from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.model import messages
from etcdmesos.local_mesos.model.agents import Agents
from etcdmesos.local_mesos.model.frameworks import Frameworks, TaskCalls
from etcdmesos.local_mesos.model.offers import Allocator
from etcdmesos.local_mesos.model.operations import AcceptHandler, OperationCalls
from etcdmesos.local_mesos.model.process import (
    Clock,
    Daemon,
    Json,
    JsonView,
    MasterSettings,
    Stream,
)
from etcdmesos.local_mesos.model.records import AgentRecord, Framework, MasterRecords, Registry


class Master(Daemon):
    """One master, for as long as it leads.  Its successor inherits only the registry."""

    def __init__(
        self,
        clock: Clock,
        random: Random,
        settings: MasterSettings,
        master_id: str,
        registry: Registry,
    ) -> None:
        super().__init__(clock)
        self.settings = settings
        self.recovering = False
        """Whether the master is still reading its registry, and so refuses schedulers."""
        self.operator_subscribers: list[Stream] = []
        """The event streams of the operator API's subscribers."""
        records = self.records = MasterRecords(master_id, registry, clock.now)
        offers = self.offers = Allocator(
            self, records, random, settings.allocation_interval, settings.region
        )
        self.frameworks = Frameworks(
            self, records, offers, settings.heartbeat_interval, self.publish_operator_event
        )
        self.agents = Agents(
            self, records, offers, self.frameworks, self.publish_operator_event, settings
        )
        self.accept_handler = AcceptHandler(self, records, offers, self.publish_operator_event)
        tasks = TaskCalls(self, records, offers, self.publish_operator_event)
        operations = OperationCalls(self, records, offers, self.publish_operator_event)
        self._call_handlers: dict[str, Callable[[Framework, JsonView], None]] = {
            "TEARDOWN": lambda framework, _body: self.frameworks.remove(framework),
            "ACCEPT": self.accept_handler.accept,
            "DECLINE": offers.decline,
            "REVIVE": offers.revive,
            "SUPPRESS": offers.suppress,
            "KILL": tasks.kill,
            "SHUTDOWN": tasks.shutdown,
            "ACKNOWLEDGE": tasks.acknowledge,
            "RECONCILE": tasks.reconcile,
            "MESSAGE": tasks.message,
            "ACKNOWLEDGE_OPERATION_STATUS": operations.acknowledge,
            "RECONCILE_OPERATIONS": operations.reconcile,
        }
        self._message_handlers: dict[type, Callable[[AgentRecord, Any], None]] = {
            messages.StatusUpdate: tasks.on_status_update,
            messages.ExitedExecutor: tasks.on_executor_exited,
            messages.ExecutorToFramework: tasks.on_executor_message,
            messages.UpdateOperationStatus: operations.on_status,
            messages.UpdateSlave: operations.on_agent_update,
            messages.PongSlave: self.agents.on_pong,
            messages.UnregisterSlave: self.agents.unregister,
        }

    def start(self, recovery: float = 0.0) -> None:
        """Start allocating.  If the registry has agents, recover for `recovery` seconds."""
        if self.records.recovered:
            self.recovering = recovery > 0
            self.dispatch_after(recovery, self._finish_recovery)
            self.dispatch_after(
                self.settings.reregister_timeout, self.agents.mark_recovered_unreachable
            )
        self.offers.start()

    def _finish_recovery(self) -> None:
        self.recovering = False

    # Schedulers

    def calling_framework(self, framework_id: str, stream_id: str | None) -> Framework:
        """Return the framework that made a call.

        Raises Refused unless it is subscribed with this stream ID.
        """
        framework = self.records.frameworks.get(framework_id)
        if framework is None:
            raise Refused(400, "Framework cannot be found")
        if not framework.connected:
            raise Refused(403, "Framework is not subscribed")
        if stream_id is None:
            text = "All non-subscribe calls should include the 'Mesos-Stream-Id' header"
            raise Refused(400, text)
        if stream_id != framework.stream_id:
            text = (
                f"The stream ID '{stream_id}' included in this request didn't match the stream "
                f"ID currently associated with framework ID {framework_id}"
            )
            raise Refused(400, text)
        return framework

    def handle_scheduler_call(self, framework: Framework, call: JsonView) -> None:
        """Handle any call but SUBSCRIBE.  Calls that the model does not support are ignored."""
        kind = call["type"]
        if kind in self._call_handlers:
            self._call_handlers[kind](framework, call.get(kind.lower()) or {})

    # Agents

    def on_agent_message(self, stream: Stream, message: Any) -> None:
        """Handle an agent's message.  From an unregistered agent, accept only a registration."""
        if isinstance(message, messages.RegisterSlave):
            self.agents.register(stream, message)
            return
        for agent in self.records.agents.values():
            if agent.stream is stream:
                self.handle_registered_agent_message(agent, message)
                return

    def handle_registered_agent_message(self, agent: AgentRecord, message: Any) -> None:
        """Pass the message to the handler for its type."""
        self._message_handlers[type(message)](agent, message)

    # Operators

    def publish_operator_event(self, kind: str, body: Json) -> None:
        """Send an event to the subscribers of the operator API."""
        if self.operator_subscribers:
            self.operator_subscribers = [
                stream for stream in self.operator_subscribers if not stream.closed
            ]
            for subscriber in self.operator_subscribers:
                subscriber.send({"type": kind, kind.lower(): body})

"""The leading master, which routes schedulers' calls and agents' messages to its components."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.model import messages
from etcdmesos.local_mesos.model.agents import Agents
from etcdmesos.local_mesos.model.books import AgentRecord, Books, Framework, Registry
from etcdmesos.local_mesos.model.frameworks import Frameworks, TaskCalls
from etcdmesos.local_mesos.model.offers import Offers
from etcdmesos.local_mesos.model.operations import Accepting
from etcdmesos.local_mesos.model.process import Clock, Daemon, Json, Like, MasterSettings, Stream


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
        self.observers: list[Stream] = []
        """The event streams of the operator API's subscribers."""
        records = self.books = Books(master_id, registry, clock.now)
        offers = self.offers = Offers(
            self, records, random, settings.allocation_interval, settings.region
        )
        self.frameworks = Frameworks(
            self, records, offers, settings.heartbeat_interval, self.announce
        )
        self.agents = Agents(self, records, offers, self.frameworks, self.announce, settings)
        self.accepting = Accepting(clock, records, offers, self.announce)
        tasks = TaskCalls(clock, records, offers, self.announce)
        self._call_handlers: dict[str, Callable[[Framework, Like], None]] = {
            "TEARDOWN": lambda framework, _body: self.frameworks.remove(framework),
            "ACCEPT": self.accepting.accept,
            "DECLINE": offers.decline,
            "REVIVE": offers.revive,
            "SUPPRESS": offers.suppress,
            "KILL": tasks.kill,
            "SHUTDOWN": tasks.shutdown,
            "ACKNOWLEDGE": tasks.acknowledge,
            "RECONCILE": tasks.reconcile,
            "MESSAGE": tasks.message,
        }
        self._message_handlers: dict[type, Callable[[AgentRecord, Any], None]] = {
            messages.StatusUpdate: tasks.status_update,
            messages.ExitedExecutor: tasks.executor_exited,
            messages.ExecutorToFramework: tasks.executor_said,
            messages.PongSlave: self.agents.pong,
            messages.UnregisterSlave: self.agents.unregister,
        }

    def start(self, recovery: float = 0.0) -> None:
        """Start allocating.  If the registry has agents, recover for `recovery` seconds."""
        if self.books.recovered:
            self.recovering = recovery > 0
            self.after(recovery, self._finish_recovery)
            self.after(self.settings.reregister_timeout, self.agents.give_up_recovered)
        self.offers.start()

    def _finish_recovery(self) -> None:
        self.recovering = False

    # Schedulers

    def caller(self, framework_id: str, stream_id: str | None) -> Framework:
        """Return the framework that made a call.

        Raises Refused unless it is subscribed with this stream ID.
        """
        framework = self.books.frameworks.get(framework_id)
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

    def carry_out(self, framework: Framework, call: Like) -> None:
        """Handle any call but SUBSCRIBE.  Calls that the model does not support are ignored."""
        kind = call["type"]
        if kind in self._call_handlers:
            self._call_handlers[kind](framework, call.get(kind.lower()) or {})

    # Agents

    def hear(self, stream: Stream, message: Any) -> None:
        """Handle an agent's message.  From an unregistered agent, accept only a registration."""
        if isinstance(message, messages.RegisterSlave):
            self.agents.register(stream, message)
            return
        for agent in self.books.agents.values():
            if agent.stream is stream:
                self.take(agent, message)
                return

    def take(self, agent: AgentRecord, message: Any) -> None:
        """Pass the message to the handler for its type."""
        self._message_handlers[type(message)](agent, message)

    # Operators

    def announce(self, kind: str, body: Json) -> None:
        """Send an event to the subscribers of the operator API."""
        if self.observers:
            self.observers = [stream for stream in self.observers if not stream.closed]
            for subscriber in self.observers:
                subscriber.send({"type": kind, kind.lower(): body})

"""One leading master: takes schedulers' calls and agents' messages, and hands them to its parts.

One object is one leadership; the next one begins with the registry only.
"""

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
    """One leadership."""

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
        """Whether it still reads its registry, and refuses schedulers."""
        self.observers: list[Stream] = []
        """Who is subscribed to the operator API."""
        books = self.books = Books(master_id, registry, clock.now)
        offers = self.offers = Offers(
            self, books, random, settings.allocation_interval, settings.region
        )
        self.frameworks = Frameworks(
            self, books, offers, settings.heartbeat_interval, self.announce
        )
        self.agents = Agents(self, books, offers, self.frameworks, self.announce, settings)
        self.accepting = Accepting(clock, books, offers, self.announce)
        tasks = TaskCalls(clock, books, offers, self.announce)
        self._calls: dict[str, Callable[[Framework, Like], None]] = {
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
        self._messages: dict[type, Callable[[AgentRecord, Any], None]] = {
            messages.StatusUpdate: tasks.status_update,
            messages.ExitedExecutor: tasks.executor_exited,
            messages.ExecutorToFramework: tasks.executor_said,
            messages.PongSlave: self.agents.pong,
            messages.UnregisterSlave: self.agents.unregister,
        }

    def start(self, recovery: float = 0.0) -> None:
        """Begin to offer; schedulers are refused for `recovery` seconds."""
        if self.books.recovered:
            self.recovering = recovery > 0
            self.after(recovery, self._recovered)
            self.after(self.settings.reregister_timeout, self.agents.give_up_recovered)
        self.offers.start()

    def _recovered(self) -> None:
        self.recovering = False

    # Schedulers

    def caller(self, framework_id: str, stream_id: str | None) -> Framework:
        """The framework that calls.  Raises Refused if it can't."""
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
        """Any call but SUBSCRIBE; some mean nothing here."""
        kind = call["type"]
        if kind in self._calls:
            self._calls[kind](framework, call.get(kind.lower()) or {})

    # Agents

    def hear(self, stream: Stream, message: Any) -> None:
        """A message of an agent.  Of one that is not registered only that it wants to be counts."""
        if isinstance(message, messages.RegisterSlave):
            self.agents.register(stream, message)
            return
        for agent in self.books.agents.values():
            if agent.stream is stream:
                self.take(agent, message)
                return

    def take(self, agent: AgentRecord, message: Any) -> None:
        """A message of a registered agent."""
        self._messages[type(message)](agent, message)

    # Operators

    def announce(self, kind: str, body: Json) -> None:
        """Tell the subscribers of the operator API."""
        if self.observers:
            self.observers = [one for one in self.observers if not one.closed]
            for observer in self.observers:
                observer.send({"type": kind, kind.lower(): body})

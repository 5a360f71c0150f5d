"""The master's process in the simulation: what reaches it over the virtual network."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any

from attrs import frozen

from etcdmesos.cluster.state import commands
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.embedded.state_endpoint import slave_full
from etcdmesos.local_mesos.model import books, master
from etcdmesos.local_mesos.model.books import AgentRecord, Framework
from etcdmesos.local_mesos.model.messages import ExecutorToFramework, RegisterSlave
from etcdmesos.local_mesos.model.process import Json, Like, Stream
from etcdmesos.local_mesos.model.tasks import Task
from etcdmesos.mesos.master_state import ListedFramework, ListedTask, MasterState
from etcdmesos.mesos.offers import MachineWindow
from etcdmesos.mesos.possible_offers import only_volumes, possible_offer
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.simulation.engine.channel import End
from etcdmesos.simulation.engine.network import Exchange, Network
from etcdmesos.simulation.simulated.mesos.calls import call_of
from etcdmesos.simulation.simulated.mesos.options import MesosOptions

__all__ = ["MASTER", "Call", "Master", "ReadState", "Registry", "SubscribeCall", "Wire", "listed"]


class Wire:
    """Our end.  At the other one, `take` is called with each message that is sent."""

    __slots__ = ("_end", "_take")

    def __init__(self, end: End, take: Callable[[Any], object]) -> None:
        self._end = end
        self._take = take

    @property
    def on_end(self) -> Callable[[], None] | None:
        return self._end.on_end

    @on_end.setter
    def on_end(self, function: Callable[[], None] | None) -> None:
        self._end.on_end = function

    @property
    def closed(self) -> bool:
        return self._end.closed

    def send(self, message: Any) -> None:
        self._end.send(self._take, message)

    def close(self) -> None:
        self._end.close()


MASTER = ("master", 5050)


@frozen
class SubscribeCall:
    """SUBSCRIBE: the head of the answer and then events go down `stream`."""

    info: Json
    """FrameworkInfo."""
    stream: End
    head: Callable[[str], None]
    """Takes the Mesos-Stream-Id."""
    take: Callable[[Json], None]


@frozen
class Call:
    """Any other scheduler call."""

    framework_id: str
    stream_id: str
    command: commands.Command


@frozen
class ReadState:
    """GET /state; the frameworks of this name."""

    framework_name: str


@dataclass(eq=False)
class Registry(books.Registry):
    """With what is done to this Mesos alone."""

    masters: int = 0
    message_fate: Callable[[], Sequence[float]] | None = None
    """After how many more seconds a framework message arrives, each time that it does; None: once,
    at once."""
    frameworks_hidden: bool = False
    """Whether access control lists hide all frameworks in the state."""


class Master(master.Master):
    """One life of the leading master."""

    def __init__(
        self,
        network: Network,
        random: Random,
        options: MesosOptions,
        registry: Registry,
        on_call: Callable[[Call], None],
    ) -> None:
        """`on_call` is told of every call that is carried out."""
        registry.masters += 1
        super().__init__(network.clock, random, options, f"m{registry.masters}", registry)
        self._network = network
        self._registry = registry
        self._on_call = on_call
        self._ends: list[End] = []
        self._streams = 0

    # Life

    def start(self, recovery: float = 0.0) -> None:
        """Listen, and begin to offer."""
        self._network.listen(*MASTER, self)
        super().start(recovery)

    def kill(self) -> None:
        """SIGKILL: every connection ends."""
        if not self.running:
            return
        self.end()
        self._network.unlisten(*MASTER, self)
        for end in self._ends:
            end.close()

    def _accept(self, end: End) -> None:
        """A connection ends with this process."""
        self._ends = [one for one in self._ends if not one.closed]
        self._ends.append(end)

    # Schedulers

    def receive(self, request: Any, exchange: Exchange) -> None:
        """A call over HTTP."""
        self.do(self._answer, request, exchange)

    def _answer(self, request: Any, exchange: Exchange) -> None:
        if isinstance(request, ReadState):
            exchange.reply(self.state(request.framework_name))
        elif self.recovering:
            exchange.reply(Refused(503, "Master has not finished recovery"))
        elif isinstance(request, SubscribeCall):
            self._accept(request.stream)
            exchange.reply(None)
            self._subscribe(request)
        else:
            try:
                framework = self.caller(request.framework_id, request.stream_id)
            except Refused as refusal:
                exchange.reply(refusal)
                return
            exchange.reply(None)
            self._on_call(request)
            self.carry_out(framework, call_of(request.command, framework.id))

    def _subscribe(self, request: SubscribeCall) -> None:
        self._streams += 1
        stream_id = f"{self.books.master_id}-{self._streams}"
        stream = _Answer(request.stream, request.take, request.head, stream_id)
        subscribe = {"framework_info": request.info}
        self.frameworks.subscribe(subscribe, stream, stream_id, {"hostname": MASTER[0]})

    def carry_out(self, framework: Framework, call: Like) -> None:
        """Of framework messages Mesos promises nothing."""
        if call["type"] == "MESSAGE":
            for seconds in self._arrivals():
                self.clock.call_after(seconds, super().carry_out, framework, call)
        else:
            super().carry_out(framework, call)

    def _arrivals(self) -> Sequence[float]:
        fate = self._registry.message_fate
        return (0.0,) if fate is None else fate()

    # Agents

    def from_agent(self, end: End, stream: Stream, message: Any) -> None:
        """What an agent says over its connection."""
        if isinstance(message, RegisterSlave):
            self._accept(end)
        self.hear(stream, message)

    def take(self, agent: AgentRecord, message: Any) -> None:
        """The same of what executors say to schedulers."""
        if isinstance(message, ExecutorToFramework):
            for seconds in self._arrivals():
                self.clock.call_after(seconds, super().take, agent, message)
        else:
            super().take(agent, message)

    # The state

    def state(self, framework_name: str) -> MasterState:
        """`/state`, as far as decisions read it; one that still recovers shows nothing at all."""
        known = self.books
        if self.recovering:
            return MasterState(
                registered_agents=frozenset(),
                outstanding_agents=0,
                unreachable_agents=0,
                frameworks=(),
            )
        return MasterState(
            registered_agents=frozenset(a.id for a in known.agents.values() if a.connected),
            outstanding_agents=len(known.recovered),
            unreachable_agents=len(known.registry.unreachable),
            frameworks=tuple(
                self._listed(framework)
                for framework in known.frameworks.values()
                if framework.info["name"] == framework_name and not self._registry.frameworks_hidden
            ),
            idle_volumes=only_volumes(
                possible_offer(slave_full(known, agent), role)
                for agent in known.agents.values()
                if agent.connected
                for role in agent.total.reserved
            ),
            unrelated_frameworks=frozenset(known.completed_frameworks),
        )

    def schedule(self) -> tuple[MachineWindow, ...]:
        """`/maintenance/schedule`."""
        scheduled = self.books.registry.maintenance
        return tuple(MachineWindow(hostname=host, window=scheduled[host]) for host in scheduled)

    def _listed(self, framework: Framework) -> ListedFramework:
        known = [task for _, task in self.books.tasks_of(framework.id)]
        return ListedFramework(
            id=framework.id,
            name=framework.info["name"],
            active=framework.connected,
            connected=framework.connected,
            webui_url=framework.info.get("webui_url", ""),
            tasks=tuple(listed(task) for task in (*known, *framework.unreachable.values())),
            completed=tuple(map(listed, framework.completed)),
        )


class _Answer(Wire):
    """The answer to SUBSCRIBE: its head comes before the first event of who was not refused."""

    __slots__ = ("_head",)

    def __init__(
        self, end: End, take: Callable[[Json], None], head: Callable[[str], None], stream_id: str
    ) -> None:
        super().__init__(end, take)
        self._head = (head, stream_id)

    def send(self, message: Json) -> None:
        if message["type"] == "SUBSCRIBED":
            self._end.send(*self._head)
        if message["type"] == "HEARTBEAT" and self._end.given_up:
            # The other side confirmed nothing for so long that the kernel ends the connection.
            self._end.reset()
        else:
            super().send(message)


def listed(task: Task) -> ListedTask:
    """As `/state` shows it."""
    labels = task.info["labels"]["labels"]
    return ListedTask(
        id=task.id,
        agent_id=task.agent_id,
        executor_id=task.executor_id,
        state=TaskState(task.state),
        labels={one["key"]: one["value"] for one in reversed(labels)},
    )

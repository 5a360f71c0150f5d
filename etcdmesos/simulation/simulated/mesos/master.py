"""The simulated master process, which serves schedulers and agents over the virtual network."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any

from attrs import asdict, frozen

from etcdmesos.cluster.state import commands
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.events import AgentsRead
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.embedded.state_endpoint import slave_full
from etcdmesos.local_mesos.model import master, records
from etcdmesos.local_mesos.model.messages import ExecutorToFramework
from etcdmesos.local_mesos.model.process import Json, JsonView
from etcdmesos.local_mesos.model.records import AgentRecord, Framework
from etcdmesos.local_mesos.model.tasks import Task
from etcdmesos.mesos.machines import parse_agent
from etcdmesos.mesos.master_state import ListedFramework, ListedTask, MasterState
from etcdmesos.mesos.offers import MachineWindow
from etcdmesos.mesos.possible_offers import only_volumes, possible_offer
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.simulation.engine.channel import ChannelEnd
from etcdmesos.simulation.engine.network import Exchange, Network
from etcdmesos.simulation.simulated.mesos.calls import to_api_call
from etcdmesos.simulation.simulated.mesos.options import MesosOptions


class ChannelStream:
    """The model's Stream over a channel.  `on_message` receives each message at the remote end."""

    __slots__ = ("_end", "_on_message")

    def __init__(self, end: ChannelEnd, on_message: Callable[[Any], object]) -> None:
        self._end = end
        self._on_message = on_message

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
        """Send `message` over the channel.  On arrival it is passed to the peer's handler."""
        self._end.send(self._on_message, message)

    def close(self) -> None:
        self._end.close()


MASTER = ("master", 5050)


@frozen
class SubscribeCall:
    """A SUBSCRIBE call.  The response header and then the events are sent on `stream`."""

    body: Json
    """The FrameworkInfo, and any roles in which offers are suppressed."""
    stream: ChannelEnd
    on_stream_id: Callable[[str], None]
    """The callback that receives the Mesos-Stream-Id header."""
    on_event: Callable[[Json], None]


@frozen
class Call:
    """Any scheduler call other than SUBSCRIBE."""

    framework_id: str
    stream_id: str
    command: commands.Command


@frozen
class ReadState:
    """A GET /state request, limited to the frameworks with this name."""

    framework_name: str


@dataclass(eq=False)
class Registry(records.Registry):
    """The model's registry, with the faults that only the simulation injects."""

    master_count: int = 0
    message_delays: Callable[[], Sequence[float]] | None = None
    """A function that returns one delay in seconds per delivery of a framework message.

    None means that each message is delivered once, without delay.
    """
    frameworks_hidden: bool = False
    """Whether access control lists hide all frameworks in the state."""


class Master(master.Master):
    """One run of the leading master."""

    def __init__(
        self,
        network: Network,
        random: Random,
        options: MesosOptions,
        registry: Registry,
        on_call: Callable[[Call], None],
    ) -> None:
        """Create a master.  It passes each accepted call other than SUBSCRIBE to `on_call`."""
        registry.master_count += 1
        super().__init__(network.clock, random, options, f"m{registry.master_count}", registry)
        self._network = network
        self._registry = registry
        self._on_call = on_call
        self._connections: list[ChannelEnd] = []
        self._stream_count = 0

    # Life cycle

    def start(self, recovery: float = 0.0) -> None:
        """Listen and start making offers.  After a failover, recover for `recovery` seconds."""
        self._network.listen(*MASTER, self)
        super().start(recovery)

    def kill(self) -> None:
        """Act on SIGKILL: stop listening, and close every connection."""
        if not self.running:
            return
        self.terminate()
        self._network.unlisten(*MASTER, self)
        for end in self._connections:
            end.close()

    def track_connection(self, end: ChannelEnd) -> None:
        """Remember a connection, so that `kill` can close it."""
        self._connections = [other for other in self._connections if not other.closed]
        self._connections.append(end)

    # Schedulers

    def receive(self, request: Any, exchange: Exchange) -> None:
        """Handle an HTTP request, or defer it while the process is paused."""
        self.dispatch(self._handle_request, request, exchange)

    def _handle_request(self, request: Any, exchange: Exchange) -> None:
        """Serve /state, SUBSCRIBE or another scheduler call.  A reply of None means accepted."""
        if isinstance(request, ReadState):
            exchange.reply(self.state(request.framework_name))
        elif isinstance(request, commands.ReadAgents):
            exchange.reply(self._read_agents(request))
        elif self.recovering:
            exchange.reply(Refused(503, "Master has not finished recovery"))
        elif isinstance(request, SubscribeCall):
            self.track_connection(request.stream)
            exchange.reply(None)
            self._subscribe(request)
        else:
            try:
                framework = self.calling_framework(request.framework_id, request.stream_id)
            except Refused as refusal:
                exchange.reply(refusal)
                return
            exchange.reply(None)
            offers = {offer.id for offer in self.records.offers_of(framework_id=framework.id)}
            # The master drops a launch whose offers it has rescinded.
            if not isinstance(request.command, Launch) or offers >= set(request.command.offer_ids):
                self._on_call(request)
            self.handle_scheduler_call(framework, to_api_call(request.command, framework.id))

    def _subscribe(self, request: SubscribeCall) -> None:
        self._stream_count += 1
        stream_id = f"{self.records.master_id}-{self._stream_count}"
        stream = _SubscribeResponse(
            request.stream, request.on_event, request.on_stream_id, stream_id
        )
        self.frameworks.subscribe(request.body, stream, stream_id, {"hostname": MASTER[0]})

    def handle_scheduler_call(self, framework: Framework, call: JsonView) -> None:
        """Handle a call.  Framework messages may be lost, delayed or duplicated, as in Mesos."""
        if call["type"] == "MESSAGE":
            for seconds in self._delivery_delays():
                self.clock.call_after(seconds, super().handle_scheduler_call, framework, call)
        else:
            super().handle_scheduler_call(framework, call)

    def _delivery_delays(self) -> Sequence[float]:
        """Return one delay in seconds for each time that the next framework message arrives."""
        draw_delays = self._registry.message_delays
        return (0.0,) if draw_delays is None else draw_delays()

    # Agents

    def handle_registered_agent_message(self, agent: AgentRecord, message: Any) -> None:
        """Handle an agent's message.  Framework messages may be lost, delayed or duplicated."""
        if isinstance(message, ExecutorToFramework):
            for seconds in self._delivery_delays():
                self.clock.call_after(
                    seconds, super().handle_registered_agent_message, agent, message
                )
        else:
            super().handle_registered_agent_message(agent, message)

    # The state

    def state(self, framework_name: str) -> MasterState:
        """Return the part of /state that the scheduler reads.  It is empty during recovery."""
        master_records = self.records
        if self.recovering:
            return MasterState(
                registered_agents=frozenset(),
                outstanding_agents=0,
                unreachable_agents=0,
                frameworks=(),
            )
        # /state does not show whether a deactivated agent is connected.
        deactivated = sorted(self._registry.drained & master_records.agents.keys())
        return MasterState(
            registered_agents=frozenset(
                a.id for a in master_records.agents.values() if a.connected or a.id in deactivated
            ),
            outstanding_agents=len(master_records.recovered),
            unreachable_agents=len(master_records.registry.unreachable),
            frameworks=self.listed_frameworks(framework_name),
            withheld=dict.fromkeys(deactivated, "deactivation"),
            idle_volumes=only_volumes(
                possible_offer(slave_full(master_records, agent), role)
                for agent in master_records.agents.values()
                if agent.connected
                for role in agent.total.reserved
            ),
            unrelated_frameworks=frozenset(
                framework.id
                for framework in master_records.completed_frameworks.values()
                if framework.info["name"] != framework_name
            ),
            related_frameworks=frozenset(
                framework.id
                for framework in master_records.completed_frameworks.values()
                if framework.info["name"] == framework_name
            ),
            agents_due_at=master_records.start_time + self.settings.reregister_timeout,
        ).without_overdue_agents(self.clock.now)

    def _read_agents(self, command: commands.ReadAgents) -> AgentsRead:
        known = (agent for agent in self.records.agents.values() if agent.id in command.agent_ids)
        listed = (parse_agent(slave_full(self.records, a), is_registered=True) for a in known)
        agents = tuple(agent for agent in listed if agent.connected)
        return AgentsRead(**asdict(command), agents=agents, master_time=self.clock.now // 1)

    def listed_frameworks(self, name: str) -> tuple[ListedFramework, ...]:
        """Return the frameworks with this name that /state lists."""
        if self.recovering or self._registry.frameworks_hidden:
            return ()
        named = (f for f in self.records.frameworks.values() if f.info["name"] == name)
        return tuple(map(self._to_listed_framework, named))

    def maintenance_schedule(self) -> tuple[MachineWindow, ...]:
        """Return the contents of /maintenance/schedule."""
        scheduled = self.records.registry.maintenance
        return tuple(MachineWindow(hostname=host, window=scheduled[host]) for host in scheduled)

    def _to_listed_framework(self, framework: Framework) -> ListedFramework:
        reachable = [task for _, task in self.records.tasks_of(framework.id)]
        return ListedFramework(
            id=framework.id,
            name=framework.info["name"],
            active=framework.connected,
            connected=framework.connected,
            webui_url=framework.info.get("webui_url", ""),
            tasks=tuple(
                to_listed_task(task) for task in (*reachable, *framework.unreachable.values())
            ),
            completed=tuple(map(to_listed_task, framework.completed)),
        )


class _SubscribeResponse(ChannelStream):
    """The response stream of SUBSCRIBE.  It sends the stream ID just before SUBSCRIBED."""

    __slots__ = ("_header_delivery",)

    def __init__(
        self,
        end: ChannelEnd,
        on_event: Callable[[Json], None],
        on_stream_id: Callable[[str], None],
        stream_id: str,
    ) -> None:
        super().__init__(end, on_event)
        self._header_delivery = (on_stream_id, stream_id)

    def send(self, message: Json) -> None:
        """Send an event to the scheduler.  The Mesos-Stream-Id header goes before SUBSCRIBED."""
        if message["type"] == "SUBSCRIBED":
            self._end.send(*self._header_delivery)
        if message["type"] == "HEARTBEAT" and self._end.timed_out:
            # The peer has acknowledged nothing for so long that the kernel resets the connection.
            self._end.reset()
        else:
            super().send(message)


def to_listed_task(task: Task) -> ListedTask:
    """Return the task as /state lists it."""
    labels = task.info["labels"]["labels"]
    return ListedTask(
        id=task.id,
        agent_id=task.agent_id,
        executor_id=task.executor_id,
        state=TaskState(task.state),
        # Reversed, so that the first value wins if a key occurs twice.
        labels={label["key"]: label["value"] for label in reversed(labels)},
    )

"""Story directives for agents' registrations, and for operations on their reservations."""

from collections import defaultdict
from collections.abc import Iterable

from attrs import asdict, define, field

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Model
from etcdmesos.mesos.machines import ListedAgent
from etcdmesos.mesos.operations import OperationStatus, ResourceOperation
from etcdmesos.mesos.resources import Resource, claim_of, volume_id, without_volume
from etcdmesos.statemachine.step import Command, Event


@define
class Master:
    """The master's and the agents' own lists of reservations, by agent."""

    shown: bool = False
    clock: float | None = 5_000_000.0
    """The master's time at the start of the story.  It is far from the scheduler's."""
    reregistered_at: dict[str, float] = field(factory=dict)
    away: set[str] = field(factory=set)
    draining: set[str] = field(factory=set)
    hides_reservations: bool = False
    books: dict[str, list[Resource]] = field(factory=lambda: defaultdict(list))
    on_agent: dict[str, list[Resource]] = field(factory=lambda: defaultdict(list))
    in_transit: dict[str, list[ResourceOperation]] = field(factory=lambda: defaultdict(list))

    def listed(self, agent: str) -> ListedAgent:
        answers = agent in self.reregistered_at and not self.hides_reservations
        return ListedAgent(
            id=agent,
            hostname=f"host-{agent}",
            ip="",
            connected=True,
            draining=agent in self.draining,
            reserved=() if self.hides_reservations else tuple(self.books[agent]),
            own_reserved=tuple(self.on_agent[agent]) if answers else None,
            reregistered_at=self.reregistered_at.get(agent, 0.0),
        )


def _apply(operation: ResourceOperation, reserved: list[Resource]) -> None:
    def kind(resource: Resource) -> object:
        return resource.name, resource.amount, claim_of(resource), volume_id(resource)

    for resource in operation.resources:
        plain = [without_volume(resource)] if volume_id(resource) else []
        creates = operation.kind in ("RESERVE", "CREATE")
        before, after = (plain, [resource]) if creates else ([resource], plain)
        for used in before:
            if match := [each for each in reserved if kind(each) == kind(used)]:
                reserved.remove(match[0])
        reserved += after


class AgentDirectives:
    """A mixin that adds the directives for agents and their operations to Stage."""

    model: Model | None
    now: float
    master: Master

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def answer_for_agents(self, commands: Iterable[Command]) -> None:
        """Answer the reads of agents, and send the operations on their way."""
        assert self.model is not None
        master = self.master
        agent_of = {each.id: each.agent_id for each in self.model.record.operations}
        for command in commands:
            if isinstance(command, c.ReadAgents):
                agents = tuple(master.listed(a) for a in command.agent_ids if a not in master.away)
                time = 0.0 if master.clock is None else master.clock + self.now
                read = e.AgentsRead(**asdict(command), agents=agents, master_time=time)
                self.feed(read, " ".join(command.agent_ids), quiet=True)
            for operation in getattr(command, "operations", ()):
                if isinstance(operation, ResourceOperation):
                    _apply(operation, master.books[agent_of[operation.id]])
                    master.in_transit[agent_of[operation.id]].append(operation)
        if not master.shown:
            self.do_applies(*master.in_transit)

    def do_operations_wait(self, *options: str) -> None:
        """`operations-wait [OPTION ...]`: Show reads of agents, and let operations wait.

        By default, each agent applies its operations at once.

        - `no-date`: The master's responses lack its time.
        - `hidden`: ACLs hide the reservations.
        """
        self.master.shown = True
        self.master.hides_reservations = "hidden" in options
        if "no-date" in options:
            self.master.clock = None

    def do_registers(self, *agents: str) -> None:
        """`registers AGENT ...`: Let each agent register again, which resets the master's list."""
        for agent in agents:
            self.master.away.discard(agent)
            self.master.reregistered_at[agent] = (self.master.clock or 1.0) + self.now
            self.master.books[agent] = list(self.master.on_agent[agent])

    def do_agent_drains(self, agent: str) -> None:
        """`agent-drains AGENT`: Let the master list the agent as DRAINING."""
        self.master.draining.add(agent)

    def do_unlisted(self, agent: str) -> None:
        """`unlisted AGENT`: Let the master lose the agent, until it registers again."""
        self.master.away.add(agent)

    def do_applies(self, *agents: str) -> None:
        """`applies AGENT ...`: Let each agent apply its waiting operations, and report that."""
        for agent in agents:
            while self.master.in_transit[agent]:
                operation = self.master.in_transit[agent].pop(0)
                _apply(operation, self.master.on_agent[agent])
                self._report(operation.id, "finished", agent, uuid="u")

    def do_operations(self, state: str, agent: str) -> None:
        """`operations STATE AGENT`: Let the master report the state of the waiting operations.

        STATE is in lower case, without `OPERATION_`: `dropped`, `unknown`, `pending` and so on.
        """
        for operation in list(self.master.in_transit[agent]):
            if state in ("dropped", "error", "unknown"):
                self.master.in_transit[agent].remove(operation)
            self._report(operation.id, state, agent)

    def _report(self, operation_id: str, state: str, agent: str, uuid: str = "") -> None:
        name = f"OPERATION_{state.upper()}"
        status = OperationStatus(id=operation_id, state=name, agent_id=agent, uuid=uuid)
        label = f"{operation_id} {state}"
        self.feed(e.OperationUpdated(status=status), label, quiet=not self.master.shown)

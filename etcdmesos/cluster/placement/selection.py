"""This module selects agents for new members, within the constraints and spread over zones.

Greedy selection is not enough: with two constraints, the agent that looks best can leave no agent
for the last member.  So all ways to place up to seven members are tried, within limits
that only very large and unusual clusters reach.  `places.py` works out how many members fit on
each agent.

The module also tracks recent failures on agents, which make them less preferred.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

from attrs import define, field, frozen

from etcdmesos.cluster.state.constraints import Agent, Constraint, Operator
from etcdmesos.cluster.state.placement import AgentFailures, Failure
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.statemachine.asking import exponential_backoff

MAX_SEARCH_STEPS = 2000
"""After this many steps, the search stops and returns its best result."""
MAX_RANKED_AGENTS = 100_000
"""Each step ranks all agents, so the search also stops when it has ranked this many in total."""

ConstraintValues = tuple[str | None, ...]
"""These are an agent's values for the fields of the constraints, in order.  None means unset."""


class Placed(Agent, Protocol):
    """This is a member that already has an agent."""

    @property
    def agent_id(self) -> str: ...


@frozen(kw_only=True)
class Candidate:
    """A candidate is an agent that may take up to `room` new members."""

    agent_id: str
    zone: tuple[str, str]
    """This is (region, zone), because zones of different regions may have the same name."""
    room: int
    values: ConstraintValues
    backed_off: bool
    """Something failed on the agent recently, so others in the same zone are preferred."""
    avoided: bool
    """The agent seems broken, so all others are preferred."""
    leaving: bool = False
    """The agent is scheduled for maintenance, so others are preferred, in any zone."""
    spare: int = 0
    """This many members would fit on the agent by its resources alone."""


def select(
    candidates: Sequence[Candidate],
    count: int,
    constraints: Sequence[Constraint],
    placed: Sequence[Placed] = (),
) -> tuple[Candidate, ...]:
    """Return an agent for each of `count` new members, or fewer if not all can be placed.

    Each agent satisfies the constraints, given the `placed` members and the agents before it.

    For each member, agents are preferred in this order: not avoided, not going down for
    maintenance, in the zone with the fewest members, with the fewest members themselves, without
    recent failures, with the most room to spare, with the lowest ID.
    """
    used_values = [[constraint.value_of(member) for member in placed] for constraint in constraints]
    eligible = [
        candidate
        for candidate in candidates
        if candidate.room > 0 and _may_be_admitted(candidate, constraints, used_values)
    ]
    search = _Search(
        constraints=constraints,
        candidates=eligible,
        kinds=_agent_kinds(eligible, constraints, used_values),
        used_values=used_values,
        members_per_zone=Counter((member.region, member.zone) for member in placed),
        members_per_agent=Counter(member.agent_id for member in placed),
    )
    return search.run(min(count, _max_placeable(eligible, constraints, used_values)))


def _may_be_admitted(
    candidate: Candidate,
    constraints: Sequence[Constraint],
    used_values: Sequence[Sequence[str | None]],
) -> bool:
    """Return whether the constraints admit an agent now, or may once more members are placed.

    `used_values` has, for each constraint, the existing members' values, such as their racks.
    """
    for constraint, value, used in zip(constraints, candidate.values, used_values, strict=True):
        # GROUP_BY may admit the agent later, so it is checked as if there were no members yet.
        if not constraint.admits(value, used if constraint.rejection_is_final else ()):
            return False
    return True


@define(kw_only=True)
class _Search:
    """This depth-first search tries preferred agents first, so its first result is the best."""

    constraints: Sequence[Constraint]
    candidates: Sequence[Candidate]
    kinds: dict[str, ConstraintValues]
    """This maps each agent ID to its kind.  Agents of the same kind are interchangeable."""
    used_values: list[list[str | None]]
    """Each constraint has a list of the values of all members placed so far."""
    members_per_zone: Counter[tuple[str, str]]
    """This counts the existing and the chosen members in each zone."""
    members_per_agent: Counter[str]
    """This counts the existing and the chosen members on each agent."""
    chosen: list[Candidate] = field(factory=list)
    best: tuple[Candidate, ...] = ()
    chosen_per_agent: Counter[str] = field(factory=Counter)
    """This counts only the chosen members on each agent."""
    dead_ends: set[frozenset[tuple[ConstraintValues, int]]] = field(factory=set)
    """The search cannot complete these choices.  Each is a number of agents of each kind."""
    steps_left: int = 0

    def run(self, goal: int) -> tuple[Candidate, ...]:
        """Return `goal` agents, or as many as the search finds within its limits."""
        self.candidates = self._best_of_each_kind_and_zone(goal)
        affordable_steps = MAX_RANKED_AGENTS // max(1, len(self.candidates))
        # Even without backtracking, the search takes one step for each member.
        self.steps_left = max(goal, min(MAX_SEARCH_STEPS, affordable_steps))
        self._extend_to(goal)
        return self.best

    def _best_of_each_kind_and_zone(self, count: int) -> list[Candidate]:
        """Return the `count` best agents of each kind in each zone.

        A search for `count` members never gets to the others, of which there may be thousands.
        """
        groups: dict[tuple[ConstraintValues, tuple[str, str]], list[Candidate]] = {}
        for candidate in sorted(self.candidates, key=self._rank):
            kind = self.kinds[candidate.agent_id]
            groups.setdefault((kind, candidate.zone), []).append(candidate)
        return [candidate for group in groups.values() for candidate in group[:count]]

    def _extend_to(self, goal: int) -> bool:
        """Choose agents by backtracking until `chosen` has `goal` of them; return whether it does.

        `best` keeps the longest list of agents that was reached.
        """
        if len(self.chosen) > len(self.best):
            self.best = tuple(self.chosen)
        if len(self.chosen) >= goal:
            return True
        kind_counts = frozenset(Counter(self.kinds[c.agent_id] for c in self.chosen).items())
        # Agents of one kind are alike to the constraints, so the same counts would fail again.
        if kind_counts in self.dead_ends or not self.steps_left:
            return False
        self.steps_left -= 1
        for candidate in self._next_candidates():
            self._push(candidate)
            if self._extend_to(goal):
                return True
            self._pop()
            if not self.steps_left:
                break
        self.dead_ends.add(kind_counts)
        return False

    def _next_candidates(self) -> Iterator[Candidate]:
        """Yield the agents that may take the next member, best first.

        Agents of one kind are alike to the constraints, so only the best of each kind is tried.
        """
        with_room = [c for c in self.candidates if self.chosen_per_agent[c.agent_id] < c.room]
        tried_kinds: set[ConstraintValues] = set()
        for candidate in sorted(with_room, key=self._rank):
            kind = self.kinds[candidate.agent_id]
            if kind not in tried_kinds:
                tried_kinds.add(kind)
                if self._meets_constraints(candidate):
                    yield candidate

    def _rank(self, candidate: Candidate) -> tuple[bool, bool, int, int, bool, int, str]:
        """Return the sort key of an agent for the next member.  The lowest key is preferred.

        In order: not seemingly broken, no maintenance planned, fewest members in its zone, fewest
        on itself, no recent failure, and most spare room.
        """
        return (
            candidate.avoided,
            candidate.leaving,
            self.members_per_zone[candidate.zone],
            self.members_per_agent[candidate.agent_id],
            candidate.backed_off,
            -candidate.spare,
            candidate.agent_id,
        )

    def _meets_constraints(self, candidate: Candidate) -> bool:
        """Return whether every constraint allows another member on `candidate`."""
        checks = zip(self.constraints, candidate.values, self.used_values, strict=True)
        return all(constraint.admits(value, values) for constraint, value, values in checks)

    def _push(self, candidate: Candidate) -> None:
        """Tentatively place the next member on the agent `candidate`, and update the counts."""
        self.chosen.append(candidate)
        # Each constraint looks at one value of the agent, such as its rack.
        for value, values in zip(candidate.values, self.used_values, strict=True):
            values.append(value)
        for counter in (self.members_per_agent, self.chosen_per_agent):
            counter[candidate.agent_id] += 1
        self.members_per_zone[candidate.zone] += 1

    def _pop(self) -> None:
        """Take back the last tentative placement of a member on an agent, which undoes `_push`."""
        candidate = self.chosen.pop()
        for values in self.used_values:
            values.pop()
        for counter in (self.members_per_agent, self.chosen_per_agent):
            counter[candidate.agent_id] -= 1
        self.members_per_zone[candidate.zone] -= 1


def _agent_kinds(
    candidates: Sequence[Candidate],
    constraints: Sequence[Constraint],
    used_values: Sequence[Sequence[str | None]],
) -> dict[str, ConstraintValues]:
    """Return each agent's kind, which is the tuple of its values for the constraints' fields.

    A value that limits nothing is replaced by None.  An example is a hostname that must be unique,
    if only one member fits on that host anyway.  Otherwise every agent would be of its own kind,
    and the search would try all agents in every order.
    """
    limiting_values = []
    for index, constraint in enumerate(constraints):
        room = _capacity_by_value(candidates, index)
        limiting_values.append(
            {v for v in room if not _never_limits(constraint, v, room[v], used_values[index])}
        )
    return {
        candidate.agent_id: tuple(
            value if value in limiting_values[index] else None
            for index, value in enumerate(candidate.values)
        )
        for candidate in candidates
    }


def _never_limits(
    constraint: Constraint, value: str | None, room: int, used_values: Sequence[str | None]
) -> bool:
    """Return whether `constraint` lets all agents with `value` (such as one rack) be filled up.

    `room` members fit on those agents, and `used_values` are the values of the placed members.
    """
    if constraint.operator in (Operator.UNIQUE, Operator.MAX_PER):
        return room <= constraint.number - used_values.count(value)
    # These test each agent by itself, however many members it has.
    return constraint.operator in (Operator.LIKE, Operator.UNLIKE)


def _max_placeable(
    candidates: Sequence[Candidate],
    constraints: Sequence[Constraint],
    used_values: Sequence[Sequence[str | None]],
) -> int:
    """Return an upper bound for the number of members that fit on the agents `candidates`.

    `used_values` has, for each constraint, the existing members' values, such as their racks.
    """
    bound = sum(candidate.room for candidate in candidates)
    for index, constraint in enumerate(constraints):
        room = _capacity_by_value(candidates, index)
        if constraint.operator in (Operator.UNIQUE, Operator.MAX_PER):
            allowed = {v: constraint.number - used_values[index].count(v) for v in room}
            bound = min(bound, sum(min(room[v], allowed[v]) for v in room))
        elif constraint.operator is Operator.CLUSTER:
            bound = min(bound, max(room.values(), default=0))
        elif constraint.operator is Operator.GROUP_BY:
            used = set(used_values[index])
            if len(room.keys() | used) < constraint.number:
                # With too few values, such as racks, none of them may get a second member.
                bound = min(bound, len(room.keys() - used))
    return bound


def _capacity_by_value(candidates: Sequence[Candidate], index: int) -> Counter[str | None]:
    """Count how many members fit per value of the constraint at `index`, for example per rack."""
    room: Counter[str | None] = Counter()
    for candidate in candidates:
        room[candidate.values[index]] += candidate.room
    return room


def back_off_from(
    agent_failures: Mapping[str, AgentFailures],
    failed: Mapping[str, frozenset[int]],
    failure: Failure,
    settings: Settings,
    now: float,
) -> dict[str, AgentFailures]:
    """Return `agent_failures` with a new `failure` on each agent in `failed`.

    `failed` maps agent IDs to the ports of the members that failed there.  The backoff doubles with
    each failure in a row, and old failures are dropped.
    """
    max_backoff = settings.agent_backoff_max
    recent = {
        agent: history
        for agent, history in agent_failures.items()
        if now < history.until + max_backoff
    }
    for agent, ports in failed.items():
        previous = recent.get(agent, _NO_FAILURES)
        # If etcd did not add the member, no task was launched, so the agent is not to blame.
        agent_may_be_at_fault = failure is not Failure.ADDITION
        failures = previous.failures + 1 if agent_may_be_at_fault else previous.failures
        seconds = exponential_backoff(settings.agent_backoff, max_backoff, max(1, failures))
        recent[agent] = AgentFailures(
            failures=failures, until=now + seconds, last=failure, ports=previous.ports | ports
        )
    return recent


_NO_FAILURES = AgentFailures(failures=0, until=0.0, last=Failure.ADDITION)


def backed_off_at(agent_failures: Mapping[str, AgentFailures], now: float) -> frozenset[str]:
    """Return the IDs of the agents that are still in their backoff after a member failed there."""
    return frozenset(agent for agent, history in agent_failures.items() if now < history.until)


def avoided_at(agent_failures: Mapping[str, AgentFailures], now: float) -> frozenset[str]:
    """Return the agents to avoid for new members, as recent failures make them seem broken."""
    return frozenset(
        agent
        for agent, history in agent_failures.items()
        if now < history.until and history.should_avoid
    )


def ports_of_failures(agent_failures: Mapping[str, AgentFailures]) -> dict[str, frozenset[int]]:
    """Return, by agent ID, the ports of failed members, which are used only as a last resort."""
    return {agent: history.ports for agent, history in agent_failures.items()}

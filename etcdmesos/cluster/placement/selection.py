"""Selects the agents for new members: no constraint is broken, and members are spread over zones.

Greedy selection is not enough: with two constraints, the agent that looks best can leave no place
for the last member.  So all ways to place up to seven members are tried, within a limit
(`STEPS_MOST`) that only very large and unusual clusters reach.  `places.py` works out what fits
where.  Pure.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

from attrs import define, field, frozen

from etcdmesos.cluster.state.constraints import Agent, Constraint, Operator
from etcdmesos.cluster.state.placement import AgentFailures, Failure
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.statemachine.asking import doubling

STEPS_MOST = 2000
"""Steps after which the search ends with the best it has found."""

Values = tuple[str | None, ...]
"""An agent's value for the field of each constraint, in their order; None if it has none."""


class Placed(Agent, Protocol):
    """A member with its agent."""

    @property
    def agent_id(self) -> str: ...


@frozen(kw_only=True)
class Candidate:
    """An agent with room for up to `room` new members."""

    agent_id: str
    zone: tuple[str, str]
    """Region and zone: zones of different regions may have the same name."""
    room: int
    values: Values
    backed_off: bool
    """Something failed here: others in the same zone are preferred."""
    avoided: bool
    """Nothing works here: all others are preferred."""
    leaving: bool = False
    """It will be down for maintenance: others are preferred, in any zone."""
    spare: int = 0
    """How many members would fit by resources alone."""


def select(
    candidates: Sequence[Candidate],
    count: int,
    constraints: Sequence[Constraint],
    placed: Sequence[Placed] = (),
) -> tuple[Candidate, ...]:
    """Agents for `count` new members besides those `placed`, one for each, in an order in which the
    constraints admit them; fewer if there is no room for all.

    For each member, agents are preferred in this order: not avoided, not going down for
    maintenance, in the zone with the fewest members, with the fewest members themselves, without
    recent failures, with the most room to spare, with the lowest id.
    """
    taken = [[constraint.value_of(member) for member in placed] for constraint in constraints]
    possible = [
        candidate
        for candidate in candidates
        if candidate.room > 0
        and all(
            constraint.admits(value, values if constraint.lasting else ())
            for constraint, value, values in zip(constraints, candidate.values, taken, strict=True)
        )
    ]
    search = _Search(
        constraints=constraints,
        candidates=possible,
        kinds=_kinds(possible, constraints, taken),
        taken=taken,
        zones=Counter((member.region, member.zone) for member in placed),
        members=Counter(member.agent_id for member in placed),
    )
    search.reach(min(count, _most(possible, constraints, taken)))
    return search.best


@define(kw_only=True)
class _Search:
    """A depth-first search that tries preferred agents first, so its first result is the best."""

    constraints: Sequence[Constraint]
    candidates: Sequence[Candidate]
    kinds: dict[str, Values]
    """By agent: agents of the same kind are interchangeable."""
    taken: list[list[str | None]]
    """Per constraint, the values of all members placed so far."""
    zones: Counter[tuple[str, str]]
    members: Counter[str]
    """By agent."""
    chosen: list[Candidate] = field(factory=list)
    best: tuple[Candidate, ...] = ()
    used: Counter[str] = field(factory=Counter)
    """Members chosen so far, by agent."""
    hopeless: set[frozenset[tuple[Values, int]]] = field(factory=set)
    """Choices, as numbers of agents of each kind, that can't be completed."""
    steps: int = 0

    def reach(self, goal: int) -> bool:
        """Choose agents until there are `goal`; False if that is not possible from here."""
        if len(self.chosen) > len(self.best):
            self.best = tuple(self.chosen)
        if len(self.chosen) >= goal:
            return True
        here = frozenset(Counter(self.kinds[c.agent_id] for c in self.chosen).items())
        if here in self.hopeless or self.steps >= STEPS_MOST:
            return False
        self.steps += 1
        for candidate in self._preferred():
            self._take(candidate)
            if self.reach(goal):
                return True
            self._give_back()
        self.hopeless.add(here)
        return False

    def _preferred(self) -> Iterator[Candidate]:
        """The agents that may be next, the best of each kind, best first."""
        open_here = [c for c in self.candidates if self.used[c.agent_id] < c.room]
        tried: set[Values] = set()
        for candidate in sorted(open_here, key=self._rank):
            kind = self.kinds[candidate.agent_id]
            if kind not in tried:
                tried.add(kind)
                if self._admitted(candidate):
                    yield candidate

    def _rank(self, candidate: Candidate) -> tuple[bool, bool, int, int, bool, int, str]:
        return (
            candidate.avoided,
            candidate.leaving,
            self.zones[candidate.zone],
            self.members[candidate.agent_id],
            candidate.backed_off,
            -candidate.spare,
            candidate.agent_id,
        )

    def _admitted(self, candidate: Candidate) -> bool:
        together = zip(self.constraints, candidate.values, self.taken, strict=True)
        return all(constraint.admits(value, values) for constraint, value, values in together)

    def _take(self, candidate: Candidate) -> None:
        self.chosen.append(candidate)
        for value, values in zip(candidate.values, self.taken, strict=True):
            values.append(value)
        for counted in (self.members, self.used):
            counted[candidate.agent_id] += 1
        self.zones[candidate.zone] += 1

    def _give_back(self) -> None:
        candidate = self.chosen.pop()
        for values in self.taken:
            values.pop()
        for counted in (self.members, self.used):
            counted[candidate.agent_id] -= 1
        self.zones[candidate.zone] -= 1


def _kinds(
    candidates: Sequence[Candidate],
    constraints: Sequence[Constraint],
    taken: Sequence[Sequence[str | None]],
) -> dict[str, Values]:
    """By agent, the values that can still make a difference; None for the others.

    A hostname that must be unique makes no difference while only one member fits on that host.
    Without this, every agent would be of its own kind, and the search would try all of them in
    every order.
    """
    differing = []
    for index, constraint in enumerate(constraints):
        room = _room_by_value(candidates, index)
        differing.append({v for v in room if not _free(constraint, v, room[v], taken[index])})
    return {
        candidate.agent_id: tuple(
            value if value in differing[index] else None
            for index, value in enumerate(candidate.values)
        )
        for candidate in candidates
    }


def _free(
    constraint: Constraint, value: str | None, room: int, taken: Sequence[str | None]
) -> bool:
    """Whether the constraint admits as many members with `value` as there is room for."""
    if constraint.operator in (Operator.UNIQUE, Operator.MAX_PER):
        return room <= constraint.number - taken.count(value)
    return constraint.operator in (Operator.LIKE, Operator.UNLIKE)


def _most(
    candidates: Sequence[Candidate],
    constraints: Sequence[Constraint],
    taken: Sequence[Sequence[str | None]],
) -> int:
    """An upper limit for the number of members that can be placed."""
    most = sum(candidate.room for candidate in candidates)
    for index, constraint in enumerate(constraints):
        room = _room_by_value(candidates, index)
        if constraint.operator in (Operator.UNIQUE, Operator.MAX_PER):
            left = {v: constraint.number - taken[index].count(v) for v in room}
            most = min(most, sum(min(room[v], left[v]) for v in room))
        elif constraint.operator is Operator.CLUSTER:
            most = min(most, max(room.values(), default=0))
    return most


def _room_by_value(candidates: Sequence[Candidate], index: int) -> Counter[str | None]:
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
    """`agent_failures` after another failure, without old ones.

    `failed` maps agents to the ports of what failed there.
    """
    most = settings.agent_backoff_max
    recent = {agent: one for agent, one in agent_failures.items() if now < one.until + most}
    for agent, ports in failed.items():
        before = recent.get(agent, _NEVER)
        failures = before.failures + (failure is not Failure.ADDITION)
        seconds = doubling(settings.agent_backoff, most, max(1, failures))
        recent[agent] = AgentFailures(
            failures=failures, until=now + seconds, last=failure, ports=before.ports | ports
        )
    return recent


_NEVER = AgentFailures(failures=0, until=0.0, last=Failure.ADDITION)


def backed_off_at(agent_failures: Mapping[str, AgentFailures], now: float) -> frozenset[str]:
    """The agents where something failed lately at `now`, avoided or not."""
    return frozenset(agent for agent, one in agent_failures.items() if now < one.until)


def avoided_at(agent_failures: Mapping[str, AgentFailures], now: float) -> frozenset[str]:
    """The agents that are avoided at `now`."""
    return frozenset(
        agent for agent, one in agent_failures.items() if now < one.until and one.avoided
    )


def ports_of_failures(agent_failures: Mapping[str, AgentFailures]) -> dict[str, frozenset[int]]:
    """By agent, the ports to use only if there are no others."""
    return {agent: one.ports for agent, one in agent_failures.items()}

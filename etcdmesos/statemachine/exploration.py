"""Exhaustive testing of a small controller: a breadth-first search over all that can happen."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from copy import copy, deepcopy
from typing import Any, ClassVar, Self

from attrs import evolve, frozen

from etcdmesos.errors import StoreError
from etcdmesos.statemachine.checks import AnyController, Broken
from etcdmesos.statemachine.environment import Environment
from etcdmesos.statemachine.numbering import Numbering
from etcdmesos.statemachine.step import Command, Event, Step
from etcdmesos.statemachine.transcript import Transcript
from etcdmesos.statemachine.virtual_process import Answers, VirtualProcess


@frozen(kw_only=True)
class Counterexample:
    """The steps that lead to an error."""

    steps: tuple[str, ...]
    error: Exception

    def __str__(self) -> str:
        return "\n".join((*self.steps, f"{type(self.error).__name__}: {self.error}"))


@frozen(kw_only=True, repr=False)
class Exploration:
    """The result of `explore`.  It is true if the search was complete and found no error."""

    counterexample: Counterexample | None
    complete: bool
    """Whether every state within `faults` and `seconds` was checked."""
    states: int
    faults: int
    seconds: float
    unreached: tuple[str, ...]
    """The states of the chart in which no step started or ended within the bounds."""

    def __bool__(self) -> bool:
        return self.complete and self.counterexample is None

    def __repr__(self) -> str:
        if self.counterexample is not None:
            return f"Counterexample, found after {self.states:,} states:\n{self.counterexample}"
        bounds = f"at most {self.faults} fault{'s' * (self.faults != 1)}"
        if self.seconds < math.inf:
            bounds += f", in the first {self.seconds:g} s"
        said = f"no error in {self.states:,} states ({bounds})."
        if self.unreached:
            said += f"  Never reached: {', '.join(self.unreached)}."
        if self.complete:
            return f"Complete: {said}"
        return f"Incomplete: {said}  Lower `seconds` or `faults`, or raise `max_states`."


def explore(
    controller: AnyController,
    start: Callable[[Any, float], Any],
    events: Sequence[Event] = (),
    settled: Callable[[Any], bool] = lambda _: True,
    answers: Answers | None = None,
    *,
    environment: Callable[[], Environment] | None = None,
    faults: int = 1,
    crashes: bool = True,
    seconds: float = math.inf,
    max_states: int = 20_000,
) -> Exploration:
    """Try every order of events, outcomes, timers and faults.

    The counterexample is the shortest of those with the fewest faults.

    Each of `events` occurs at most once in a run.  A run has at most `faults` faults: failed or
    lost commands, failed saves and, with `crashes`, crashes.  Timers after `seconds` are not
    explored.  The other arguments are those of `faulty_world`.

    Time advances only when the timer fires, so nothing happens between two timers.
    """
    if faults < 0:
        raise ValueError(f"faults must be 0 or more, not {faults}")
    for event in events:
        if not issubclass(type(event), Event):
            raise TypeError(f"events must be instances of Event, not {event!r}")

    class Process(_Process):
        pass

    Process.configure(controller, start, settled, answers, environment)
    # A search with fewer faults is much smaller, and its counterexamples are easier to understand.
    for allowed in range(faults + 1):
        Process.reached = set()
        search = _Search(Process(tuple(events), allowed), crashes, seconds, max_states)
        counterexample = search.first_error()
        reached = set(Process.reached)  # settling goes beyond the bounds, in one order only
        if counterexample := counterexample or search.first_unsettled():
            break
    return Exploration(
        counterexample=counterexample,
        complete=counterexample is None and search.exhausted,
        states=len({node.identity for node in search.nodes}),
        faults=faults,
        seconds=seconds,
        unreached=tuple(s for s in controller.chart.definition.states if s not in reached),
    )


@frozen
class _Move:
    """One step: a call of a method of the process."""

    method: Callable[..., None]
    arguments: tuple[Any, ...] = ()
    faults: int = 0
    saves: tuple[str, ...] = ()
    """What happens to the step's first saves: "succeeds", "fails" or "crashes"."""


class _Process(VirtualProcess):
    """A VirtualProcess that can be copied and compared, and that lists its possible moves."""

    reached: ClassVar[set[str]]

    def __init__(self, events: tuple[Event, ...], faults: int) -> None:
        super().__init__()
        self.events_left, self.faults_left = events, faults
        self.saves = 0
        """How many the last move attempted."""
        self._planned: Iterator[str] = iter(())

    def fork(self) -> Self:
        """An independent copy with an empty transcript."""
        other = copy(self)
        for name, value in vars(self).items():
            if isinstance(value, list | dict):
                setattr(other, name, value.copy())
        other._environment, other._transcript = deepcopy(self._environment), Transcript()
        if hasattr(self, "loop"):
            other.loop = other._new_loop(self.loop.model)
            other.loop.wake_at, other.loop.store = self.loop.wake_at, copy(self.loop.store)
        return other

    def identity(self, number: Numbering) -> int:
        """Equal for two processes with the same future, given the same number of faults."""
        sent = zip(self.under_way, self.asked_while, strict=True)
        unordered = (sent, self._responses, self._delayed, self.failed, self.events_left)
        return number(
            (
                *(self.loop.model, self.loop.wake_at, self.record, self.unsaved),
                *(self.now, self.wakes_at_once, self._environment, self._happenings),
                *(sorted(map(number, values)) for values in unordered),
            )
        )

    def moves(self, crashes: bool, seconds: float) -> Iterator[_Move]:
        """All that can happen next."""
        for command in self.under_way:
            yield _Move(_Process.end, (command, "done"))
        yield from (_Move(_Process._happen, (name,)) for name in self._possible_happenings())
        yield from (_Move(_Process._send, (n,)) for n in range(len(self.events_left)))
        wake_at = self._next_timer
        if wake_at is not None and wake_at <= seconds:
            yield _Move(_Process.wake, (wake_at,))
        for command in filter(self._can_respond_late, self.under_way):
            yield _Move(_Process._take_effect, (command,))
        yield from (_Move(_Process._take_effect_late, (n,)) for n in range(len(self._delayed)))
        if self.faults_left > 0:
            for command in self.under_way:
                if self._response(command) is None:
                    yield _Move(_Process.end, (command, "failed"), faults=1)
                if not self._is_local(command):
                    yield _Move(_Process.end, (command, "lost"), faults=1)
                elif crashes:
                    yield _Move(_Process._crash_after, (command,), faults=1)
            if crashes:
                yield _Move(_Process._crash, faults=1)

    def make(self, move: _Move) -> None:
        """Raises whatever a check raises."""
        self.faults_left -= move.faults
        self.saves, self._planned = 0, iter(move.saves)
        move.method(self, *move.arguments)

    def _send(self, which: int) -> None:
        events = self.events_left
        self.events_left = events[:which] + events[which + 1 :]
        self.hear(events[which])

    def _crash_after(self, command: Command) -> None:
        """A local command cannot outlive the process, but its effect can."""
        self._transcript.step(self.now, command, "takes effect")
        self.answer(command)
        self._crash()

    def _save_record(self, record: Any) -> StoreError | None:
        self.saves += 1
        fate = next(self._planned, "succeeds")
        self.save_fails, self.dies_after_save = fate == "fails", fate == "crashes"
        return super()._save_record(record)

    def check(self, event: Event, before: Any, step: Step[Any, Any]) -> None:
        self.reached.update((before.phase, step.model.phase))
        super().check(event, before, step)


@frozen
class _Node:
    """A state, and the shortest way to it."""

    process: _Process
    identity: int
    path: tuple[_Move, ...]


class _Search:
    """Breadth-first, so the first error that it finds has the fewest steps."""

    def __init__(self, root: _Process, crashes: bool, seconds: float, max_states: int) -> None:
        self.nodes: list[_Node] = []
        self.exhausted = True
        self._root = root
        self._crashes, self._seconds, self._max_states = crashes, seconds, max_states
        self._number = Numbering()
        self._faults_left: dict[int, int] = {}
        """By identity.  A second visit matters only if more faults can follow it."""

    def first_error(self) -> Counterexample | None:
        """Visit every state."""
        if found := self._try(self._root, (), _Move(_Process._start)):
            return found
        for node in self.nodes:  # it grows
            for move in node.process.moves(self._crashes, self._seconds):
                if found := self._try(node.process, node.path, move):
                    return found
            if node.process.identity(self._number) != node.identity:
                said = "the next step changes the model in place: use `context.update`"
                return self._replay(node.path, Broken(said))
            if not self.exhausted:
                break
        return None

    def _try(self, before: _Process, path: tuple[_Move, ...], move: _Move) -> Counterexample | None:
        """Make the move, and then make it again with a fault at each of its saves."""
        after = before.fork()
        try:
            after.make(move)
        except Exception as error:
            return self._replay((*path, move), error)
        self._add(_Node(after, after.identity(self._number), (*path, move)))
        for succeeding in range(after.saves - len(move.saves) if after.faults_left > 0 else 0):
            for fate in ("crashes", "fails") if self._crashes else ("fails",):
                saves = (*move.saves, *["succeeds"] * succeeding, fate)
                faulty = evolve(move, saves=saves, faults=move.faults + 1)
                if found := self._try(before, path, faulty):
                    return found
        return None

    def _add(self, node: _Node) -> None:
        if self._faults_left.get(node.identity, -math.inf) >= node.process.faults_left:
            return
        if len(self.nodes) >= self._max_states:
            self.exhausted = False
            return
        self._faults_left[node.identity] = node.process.faults_left
        self.nodes.append(node)

    def first_unsettled(self) -> Counterexample | None:
        """Check that the controller settles if faults stop in any of the states."""
        settling: set[int] = set()
        for node in self.nodes:
            try:
                if node.identity not in settling:
                    settling |= self._settle(node.process.fork(), settling)
            except Exception as error:
                return self._replay((*node.path, _Move(_Process._settle)), error)
        return None

    def _settle(self, process: _Process, settling: set[int]) -> set[int]:
        """Returns the states on the way."""
        passed = set()

        def known() -> bool:
            passed.add(identity := process.identity(self._number))
            return identity in settling

        process._settle(known)
        return passed

    def _replay(self, path: tuple[_Move, ...], error: Exception) -> Counterexample:
        process = self._root.fork()
        with suppress(Exception):  # the same error
            for move in path:
                process.make(move)
        return Counterexample(steps=process._transcript.steps, error=error)

"""Exhaustive testing of a small controller: a breadth-first search over all that can happen."""

import heapq
import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from copy import copy, deepcopy
from itertools import count
from typing import Any, Self

from attrs import evolve, field, frozen

from etcdmesos.statemachine.checks import AnyController, Broken
from etcdmesos.statemachine.coverage import Coverage
from etcdmesos.statemachine.environment import Environment
from etcdmesos.statemachine.faults import (
    CRASHES_BEFORE,
    FAILS,
    QUICK_RESTART,
    SAVE_FAULTS,
    CallFault,
)
from etcdmesos.statemachine.numbering import Numbering
from etcdmesos.statemachine.step import Command, CommandFailed, Event
from etcdmesos.statemachine.transcript import Transcript
from etcdmesos.statemachine.triggers import outcome_trigger
from etcdmesos.statemachine.virtual_process import Answers, VirtualProcess

QUICK_SEARCH_STATES = 500
"""The states in each round of the quick search, which runs if more than that need no fault."""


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
    coverage: Coverage = field(factory=Coverage, eq=False)

    def __bool__(self) -> bool:
        return self.complete and self.counterexample is None

    def __repr__(self) -> str:
        """Return the counterexample, or else the search's bounds and what it did not reach."""
        if self.counterexample is not None:
            return f"Counterexample, found after {self.states:,} states:\n{self.counterexample}"
        bounds = f"at most {self.faults} fault{'s' * (self.faults != 1)}"
        if self.seconds < math.inf:
            bounds += f", in the first {self.seconds:.10g} s"
        summary = f"no error in {self.states:,} states ({bounds})."
        if self.unreached:
            summary += f"  Never reached: {', '.join(self.unreached)}."
        if not self.complete:
            if self.seconds == math.inf:
                summary += "  Set `seconds` if a timer repeats, lower `faults`,"
            else:
                summary += "  Lower `seconds` or `faults`,"
            summary += " or raise `max_states`."
        verdict = "Complete" if self.complete else "Incomplete"
        return f"{verdict}: {summary}\n{self.coverage}".rstrip()


def explore(
    controller: AnyController,
    start: Callable[[Any, float], Any],
    events: Sequence[Event] = (),
    settled: Callable[[Any], bool] = lambda _: True,
    answers: Answers | None = None,
    *,
    environment: Callable[[], Environment] | None = None,
    faults: int | None = None,
    crashes: bool = True,
    seconds: float = math.inf,
    max_states: int = 20_000,
) -> Exploration:
    """Try every order of events, outcomes, timers and faults.

    The counterexample is the shortest of those with the fewest faults, among the states searched.

    Each of `events` occurs at most once in a run.  A run has at most `faults` faults, which include
    crashes if `crashes` is true.  The default is one fault.  If that fault loses a command's
    response, the next command may also fail.  Time after `seconds` is not explored.  The other
    arguments are those of `faulty_world`.

    Time advances only to the next timer or restart, so nothing happens between two timers.
    """
    if faults is not None and faults < 0:
        raise ValueError(f"faults must be 0 or more, not {faults}")
    for event in events:
        if not issubclass(type(event), Event):
            raise TypeError(f"events must be instances of Event, not {event!r}")

    class Process(_Process):
        pass  # `configure` sets class attributes, so each search needs a class of its own

    Process.configure(controller, start, settled, answers, environment)
    bounds = _Bounds(
        max_faults=1 if faults is None else faults,
        allow_failed_retry=faults is None,
        crashes=crashes,
        seconds=seconds,
    )
    root = Process(tuple(events), bounds)
    search = _Search(root, max_states)
    coverage = root._coverage
    if (counterexample := search.run()) is None:
        coverage.log("explore")
    return Exploration(
        counterexample=counterexample,
        complete=counterexample is None and search.exhausted,
        # `max_states` limits each round (the paths with equal fault counts and downtime)
        # separately, so report the number of states in the largest.
        states=search.largest_round,
        faults=bounds.max_faults,
        seconds=seconds,
        unreached=tuple(coverage.states),  # a Coverage lists what was not tested
        coverage=coverage,
    )


@frozen
class _Bounds:
    """The limits of a search, from the arguments of `explore`."""

    max_faults: int
    allow_failed_retry: bool
    """Whether the command after a lost response may fail in addition to `max_faults`."""
    crashes: bool
    seconds: float

    @property
    def shortest_downtime(self) -> float:
        """Return the shortest downtime after a crash that the search tries.

        If `seconds` is limited, even a quick restart could use up the remaining time.  Only then
        does the search also try a restart with no downtime.
        """
        return QUICK_RESTART if self.seconds == math.inf else 0.0


@frozen
class _Move:
    """One step: a call of a method of the process."""

    method: Callable[..., None]
    arguments: tuple[Any, ...] = ()
    fault: CallFault | None = None
    save_faults: tuple[CallFault | None, ...] = ()
    """The faults of the step's first saves."""

    @property
    def faults(self) -> tuple[CallFault, ...]:
        """Return all faults that this move injects."""
        return tuple(filter(None, (self.fault, *self.save_faults)))


class _Process(VirtualProcess):
    """A VirtualProcess that can be copied and compared, and that lists its possible moves."""

    def __init__(self, events: tuple[Event, ...], bounds: _Bounds) -> None:
        """`events` are outside events that may each occur once.  `bounds` limits the search."""
        super().__init__()
        self.events_left = events
        self.bounds = bounds
        self.faults: tuple[CallFault, ...] = ()
        self.retry_may_fail = False
        """Whether the next command may fail without counting against the limit of faults."""
        self.save_count = 0
        """The number of saves that the last move attempted."""
        self._planned_save_faults: Iterator[CallFault | None] = iter(())

    def fork(self) -> Self:
        """Return an independent copy with an empty transcript."""
        other = copy(self)
        for name, value in vars(self).items():
            if isinstance(value, list | dict):
                setattr(other, name, value.copy())
        other._environment = deepcopy(self._environment)
        other._transcript = Transcript()
        if hasattr(self, "loop"):  # there is none until the process has started
            other.loop = other._new_loop(self.loop.model)
            other.loop.wake_at = self.loop.wake_at
            other.loop.store = copy(self.loop.store)
        return other

    def state_id(self, intern: Numbering) -> int:
        """Return a number that is equal for equal process states, to detect visited ones.

        Two processes with the same state ID and the same number of faults have the same future.
        """
        # Each command in progress, with the chart state that requested it.
        commands_with_state = zip(self.under_way, self.asked_while, strict=True)
        # The search tries the items of these lists in every order, so their order does not count.
        unordered = (
            commands_with_state,
            self._held_responses,
            self._lost_commands,
            self.failed,
            self.events_left,
        )
        process_state = (self.loop.model, self.loop.wake_at, self.record, self.unsaved)
        record_is_confirmed = bool(self.loop.store.confirmed)
        world_state = (
            self.now,
            self.zero_delay_wakeups,
            self._environment,
            self._environment_calls_left,  # how many more times each outside event may happen
        )
        sorted_item_ids = (sorted(map(intern, values)) for values in unordered)
        return intern((*process_state, record_is_confirmed, *world_state, *sorted_item_ids))

    def possible_moves(self) -> Iterator[_Move]:
        """Yield all that can happen next: a command's result, an event, the timer, or a fault."""
        for command in self.under_way:
            yield _Move(_Process.end, (command, "done"))
        for name in self._enabled_environment_events():
            yield _Move(_Process._fire_environment_event, (name,))
        for index in range(len(self.events_left)):
            yield _Move(_Process._deliver_outside_event, (index,))
        wake_at = self._next_timer
        if wake_at is not None and wake_at <= self.bounds.seconds:
            yield _Move(_Process.wake, (wake_at,))
        for command in filter(self._can_respond_late, self.under_way):
            yield _Move(_Process._apply_without_response, (command,))
        for index in range(len(self._lost_commands)):
            yield _Move(_Process._apply_lost_command, (index,))
        # The failure of a retry may be exempt from the limit of faults.
        if self.retry_may_fail or len(self.faults) < self.bounds.max_faults:
            yield from self._faulty_moves()

    def _faulty_moves(self) -> Iterator[_Move]:
        """Yield the moves that inject a fault into a command, or crash the process."""
        for command in self.under_way:
            for fault in self._possible_faults(command):
                # The retry after a lost response may fail even if the limit of faults is reached.
                is_failed_retry = (
                    fault == FAILS and self.retry_may_fail and self._handles_failure(command)
                )
                if is_failed_retry or (self.allows_fault(fault) and fault not in CRASHES_BEFORE):
                    yield _Move(_Process._inject_fault, (command, fault), fault)
        # A crash before any command takes effect is the same for all of them, so try it only once.
        for fault in filter(self.allows_fault, CRASHES_BEFORE):
            yield _Move(_Process._crash, (fault.downtime,), fault)

    def _handles_failure(self, command: Command) -> bool:
        """Return whether the chart has an event for a failure of `command`.

        If it has none, a failure only delays the next attempt.
        """
        chart = self.controller.chart.definition
        return outcome_trigger(chart, command, CommandFailed) in chart.events

    def allows_fault(self, fault: CallFault) -> bool:
        """Return whether the limits of `explore` allow `fault` to be injected now."""
        bounds = self.bounds
        if len(self.faults) >= bounds.max_faults:
            return False
        if fault.result != "crash":
            return True
        seconds_left = bounds.seconds - self.now
        return bounds.crashes and bounds.shortest_downtime <= fault.downtime <= seconds_left

    def apply(self, move: _Move) -> None:
        """Make `move` happen, with its faults.  The error of any failed check propagates."""
        # An outage that loses a response often fails the retry, too.  So after such a fault, one
        # failure is allowed beyond the limit, until a command succeeds.
        command_succeeds = move.method is _Process.end  # the search calls it only with "done"
        if move.fault and self.bounds.allow_failed_retry:
            retries_during_outage = move.fault.downtime <= self.bounds.shortest_downtime
            self.retry_may_fail = move.fault.takes_effect and retries_during_outage
        elif command_succeeds:
            self.retry_may_fail = False
        self.faults += move.faults  # `move.fault`, and the faults in its saves of the record
        self.save_count = 0
        self._planned_save_faults = iter(move.save_faults)
        move.method(self, *move.arguments)

    def _deliver_outside_event(self, index: int) -> None:
        """Deliver one of the remaining outside events.  Each occurs only once in a run."""
        events = self.events_left
        self.events_left = events[:index] + events[index + 1 :]
        self.hear(events[index])

    def _next_save_fault(self) -> CallFault | None:
        """Count a save, and return the fault that the current move has planned for it, if any."""
        self.save_count += 1
        return next(self._planned_save_faults, None)


@frozen(eq=False, repr=False)
class _Path:
    """The moves since the start, as a linked list.

    A repeating timer makes paths of thousands of moves, whose copies would take gigabytes.
    """

    last_move: _Move
    earlier: _Path | None = None
    length: int = 1

    def with_move(self, move: _Move) -> _Path:
        """Return this path with one more move."""
        return _Path(move, self, self.length + 1)

    def moves(self) -> list[_Move]:
        """Return the moves from the first to the last."""
        moves = []
        path: _Path | None = self
        while path is not None:
            moves.append(path.last_move)
            path = path.earlier
        return moves[::-1]


class _Search:
    """Searches breadth-first: all paths without a fault, then all with one fault, and so on.

    The first error therefore has the fewest faults, and a state needs no second visit.
    """

    def __init__(self, root: _Process, max_states: int) -> None:
        """Search from `root`, in one round per number of faults and total downtime.

        A round stops at `max_states`.  `exhausted` stays true unless that cuts a round short.
        """
        self.exhausted = True
        self.largest_round = 0
        self._root = root
        self._max_states = max_states
        self._interner = Numbering()
        self._rounds: dict[tuple[int, float], list[tuple[int, int, _Process, _Path]]] = {}
        """The moves that remain to be tried, by (number of faults, total downtime).  Each heap
        entry has the path's length, a tie breaker, the process before the last move, and the
        path."""
        self._tie_breaker = count()
        self._visited: dict[int, bool] = {}
        """The ID of each visited state, and whether it was visited with `retry_may_fail`."""
        self._known_to_settle: set[int] = set()

    def run(self) -> Counterexample | None:
        """Visit every reachable state, and return the first error with its steps, or None.

        A round holds the paths with the same number of faults and downtime after crashes.  The
        round with the fewest faults is searched first, so that the reported error is the simplest.
        Searching one round adds paths with more faults to later rounds.
        """
        self._enqueue(self._root, _Path(_Move(_Process._start)))
        while self._rounds:
            faults_and_downtime = min(self._rounds)
            if counterexample := self._search_round(self._rounds[faults_and_downtime]):
                return counterexample
            del self._rounds[faults_and_downtime]
        return None

    def _enqueue(self, before: _Process, path: _Path) -> None:
        """Queue `path` with the other paths that have the same number of faults and downtime.

        `before` is the process before the path's last move.
        """
        faults = (*before.faults, *path.last_move.faults)
        faults_and_downtime = (len(faults), sum(fault.downtime for fault in faults))
        entry = (path.length, next(self._tie_breaker), before, path)
        heapq.heappush(self._rounds.setdefault(faults_and_downtime, []), entry)

    def _search_round(self, heap: list[tuple[int, int, _Process, _Path]]) -> Counterexample | None:
        """Try the paths in `heap`, which have equally many faults, and return the first error.

        Shorter paths come first.  Each new state adds its possible moves to the search.
        """
        states: dict[int, tuple[_Process, _Path]] = {}
        while heap:
            _, _, before, path = heapq.heappop(heap)
            after = before.fork()
            try:
                after.apply(path.last_move)
            except Exception as error:
                return self._replay(path, error)
            self._enqueue_save_faults(before, after, path)
            state_id = after.state_id(self._interner)
            if not self._needs_visit(state_id, after):
                continue
            if len(states) >= self._max_states:
                self.exhausted = False
                break
            if len(states) == QUICK_SEARCH_STATES and not after.faults:
                # With a repeating timer, the paths without faults never end, and would hold up
                # those with faults.  Run a small, separate search now, to find shallow bugs early.
                counterexample = _Search(self._root, QUICK_SEARCH_STATES).run()
                if counterexample is not None:
                    return counterexample
            # A state gets a second visit if a retry may fail then, but could not the first time.
            self._visited[state_id] = after.retry_may_fail
            states.setdefault(state_id, (after, path))
            self.largest_round = max(self.largest_round, len(states))
            for move in after.possible_moves():
                self._enqueue(after, path.with_move(move))
        return self._check_states(states)

    def _needs_visit(self, state_id: int, process: _Process) -> bool:
        """Return whether the state is new, or has a new move now: the failure of a retry."""
        if state_id not in self._visited:
            return True
        visited_with_failing_retry = self._visited[state_id]
        return not visited_with_failing_retry and process.retry_may_fail

    def _enqueue_save_faults(self, before: _Process, after: _Process, path: _Path) -> None:
        """Queue copies of `path` in which a save of the record fails or crashes in the last move.

        `before` and `after` are the process before and after that move.
        """
        move = path.last_move
        # `save_faults` has the planned fault of each of the move's first saves (None: success).
        unplanned_saves = after.save_count - len(move.save_faults)
        for successful_saves in range(unplanned_saves):
            for fault in filter(after.allows_fault, SAVE_FAULTS):
                saves = (*move.save_faults, *[None] * successful_saves, fault)
                self._enqueue(before, evolve(path, last_move=evolve(move, save_faults=saves)))

    def _check_states(self, states: dict[int, tuple[_Process, _Path]]) -> Counterexample | None:
        """Check that no state was mutated, and that the controller can finish its job from each."""
        for state_id, (process, path) in states.items():
            # Forks share the model.  If the state ID differs now, a fork has changed that model.
            if process.state_id(self._interner) != state_id:
                message = "a later step changes the model in place: use `context.update`"
                return self._replay(path, Broken(message))
            try:
                if state_id not in self._known_to_settle:
                    self._settle(process.fork())
            except Exception as error:
                return self._replay(path.with_move(_Move(_Process._settle)), error)
        return None

    def _settle(self, process: _Process) -> None:
        """Run `process` without faults until its job is done.  Raises Broken if it never is.

        The states on the way are remembered, so that a later run can stop when it reaches one.
        """
        visited = set()

        def visit_and_check() -> bool:
            visited.add(state_id := process.state_id(self._interner))
            return state_id in self._known_to_settle

        # This run ignores the search's limits and tries only one order, so discard its coverage.
        process._coverage = Coverage()
        process._settle(visit_and_check)
        self._known_to_settle |= visited

    def _replay(self, path: _Path, error: Exception) -> Counterexample:
        """Run `path` again from the start, to get a transcript of the steps that cause `error`."""
        process = self._root.fork()
        with suppress(Exception):  # the same error
            for move in path.moves():
                process.apply(move)
        return Counterexample(steps=process._transcript.steps, error=error)

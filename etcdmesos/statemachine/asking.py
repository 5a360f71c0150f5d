"""Tracks the commands that `StepContext.ask` has requested, and computes retry delays.

A state requests its commands again after every event.  The model therefore remembers each request,
so that a command is not sent again while it is in progress, and a failed command waits longer
before each retry.  All functions here are pure.
"""

import hashlib
from collections.abc import Iterable
from functools import cache
from typing import Any

from attrs import evolve, fields_dict, frozen

from etcdmesos.statemachine.step import Command, CommandFailed, CommandUnknown, Event


@frozen(kw_only=True)
class Asked:
    """A requested command that is in progress, or has completed and may be sent again."""

    command: Command
    under_way: bool = True
    """Whether the command is in progress: it was requested, and its outcome has not arrived."""
    every: float | None = None
    """The seconds between a success and the next round, or None if the command is not repeated."""
    ended_at: float = float("-inf")
    failures: int = 0
    """The number of consecutive attempts that failed or had an unknown outcome."""
    reason: str = ""
    """The reason for the last failure."""

    def due_at(self, every: float | None) -> float:
        """Return when the command may be sent again, after its last attempt has completed.

        `every` is the interval of a repeated command, or None if the command is not repeated.
        """
        command = self.command
        backoff = exponential_backoff(command.first_pause, command.longest_pause, self.failures)
        if every is None:
            delay = backoff
        elif self.failures:
            delay = min(backoff, every)  # a retry must not wait longer than the interval
        else:
            delay = every
        return self.ended_at + delay


def find_request(asked: Iterable[Asked], command: Command) -> Asked | None:
    """Return the entry in `asked` that tracks `command`, or None if it was not requested."""
    return next((request for request in asked if request.command == command), None)


def commands_to_save(asked: Iterable[Asked]) -> tuple[Command, ...]:
    """Return the commands in progress that must be saved in the record.

    A command that is repeated with `every` is left out.  Otherwise the record would change, and be
    saved, each time that command is sent or completes.
    """
    return tuple(
        request.command for request in asked if request.under_way and request.every is None
    )


def interrupted_requests(commands: Iterable[Command]) -> tuple[Asked, ...]:
    """Return the entries for the commands that were in progress when the last process exited.

    Their outcome is unknown, so each is sent again as soon as a state requests it.
    """
    reason = "the process exited before the outcome was known"
    return tuple(Asked(command=command, under_way=False, reason=reason) for command in commands)


def with_request_started(
    asked: tuple[Asked, ...], command: Command, every: float | None = None
) -> tuple[Asked, ...]:
    """Return the tracked requests, `asked`, with `command` marked as in progress.

    It keeps its count of failures.  `every` is its interval in seconds, or None if not periodic.
    """
    previous = find_request(asked, command)
    others = tuple(request for request in asked if request is not previous)
    if previous is None:
        return (*others, Asked(command=command, every=every))
    return (*others, evolve(previous, under_way=True, every=every))


def request_completed_by(asked: Iterable[Asked], event: Event) -> Asked | None:
    """Return the entry of the command in progress that `event` completes, or None.

    An outcome, such as CommandDone, has its command in a field.  Any other event names only a class
    of command, in `ends`.  If several commands of that class are in progress, fields with the same
    name decide: `Probed(host="a")` completes `Probe(host="a")`.
    """
    command = getattr(event, "command", None)
    in_progress = [request for request in asked if request.under_way]
    if isinstance(command, Command):
        return find_request(in_progress, command)
    candidates = [request for request in in_progress if isinstance(request.command, event.ends)]
    # With an `order_key`, compare the fields even for a single candidate.  Completing a command by
    # mistake would release its key while the command can still take effect.
    any_is_ordered = any(request.command.order_key is not None for request in candidates)
    if len(candidates) > 1 or any_is_ordered:
        candidates = [request for request in candidates if _could_be_completed_by(request, event)]
    return candidates[0] if candidates else None


def _could_be_completed_by(request: Asked, event: Event) -> bool:
    """Return whether `event` can be the result of the request's command.

    `event.ends` must name the command's class, and fields with the same name must be equal.
    """
    command = request.command
    if not isinstance(command, event.ends):
        return False
    classes: tuple[Any, Any] = (type(command), type(event))  # mypy takes classes for unhashable
    return all(getattr(command, name) == getattr(event, name) for name in _shared_fields(classes))


@cache
def _shared_fields(classes: tuple[Any, Any]) -> frozenset[str]:
    """Return the names of the fields that both attrs classes have."""
    first, second = map(fields_dict, classes)
    return frozenset(first.keys() & second.keys())


def with_request_completed(
    asked: tuple[Asked, ...], known: Asked, event: Event, now: float
) -> tuple[Asked, ...]:
    """Return `asked`, the list of requested commands, after `event` completes its entry `known`.

    A failed request is kept, for its retry delay.  A successful one is dropped, unless it is
    periodic.  Stale requests are dropped too.

    The exception is a success that matches several requests.  It is unknown whose result it is, so
    all are kept as completed, and may be sent again.  The right one could otherwise wait forever.
    """
    others = tuple(
        request for request in asked if request is not known and not _is_stale(request, now)
    )
    completed = _mark_completed(known, _delay_start(known, event, now))
    if isinstance(event, CommandFailed | CommandUnknown):
        return (*others, evolve(completed, failures=known.failures + 1, reason=event.reason))
    also_matching = [
        request
        for request in others
        if request.under_way and _could_be_completed_by(request, event)
    ]
    if also_matching:
        others = tuple(
            _mark_completed(request, now) if request in also_matching else request
            for request in others
        )
        return (*others, completed)
    is_periodic = known.every is not None
    return (*others, completed) if is_periodic else others


def _delay_start(request: Asked, event: Event, now: float) -> float:
    """Return when the delay before the next attempt starts, if `event` completes `request` now."""
    is_periodic = request.every is not None
    has_order_key = request.command.order_key is not None
    if is_periodic and has_order_key and isinstance(event, CommandUnknown):
        # Commands with the same `order_key` run one at a time.  One that timed out may still take
        # effect for `longest_delay` seconds, and blocks the others that long.  Start its retry
        # delay only afterwards, or a poll that keeps timing out would block them forever.
        return now + request.command.longest_delay
    return now


def _mark_completed(request: Asked, now: float) -> Asked:
    """Return `request` as completed at `now`, with no failures."""
    return Asked(command=request.command, every=request.every, under_way=False, ended_at=now)


def _is_stale(request: Asked, now: float) -> bool:
    """Return whether the entry of a completed command is so old that it can be dropped.

    A state that still wanted it would have sent it again after `longest_wait`; allow twice that.
    """
    longest_wait = max(request.every or 0.0, request.command.longest_pause)
    return not request.under_way and now > request.ended_at + 2 * longest_wait


# Retry delays


MAX_DOUBLINGS = 64
"""The highest exponent of a backoff.  It exceeds any real delay, and keeps a float from
overflowing."""


def exponential_backoff(first: float, most: float, failures: int) -> float:
    """Return the exponential backoff after `failures` consecutive failures.

    It is 0 without a failure and `first` after one.  It then doubles each time, up to `most`.
    """
    if failures < 1:
        return 0.0
    return min(most, first * 2.0 ** min(failures - 1, MAX_DOUBLINGS))


def with_jitter(seconds: float, random: float, shares: tuple[float, float] = (0.5, 1.5)) -> float:
    """Return a share of `seconds` between the two `shares`, chosen by `random` from 0 to 1."""
    return seconds * (shares[0] + (shares[1] - shares[0]) * random)


def deterministic_jitter(most: float, *names: object) -> float:
    """Return a pseudo-random delay between 0 and `most` that depends only on `names`.

    Callers with different names get different delays, so those that failed together do not retry
    together.
    """
    digest = hashlib.sha256(repr(names).encode()).digest()
    first_48_bits = int.from_bytes(digest[:6], "big")
    return most * first_48_bits / 2**48

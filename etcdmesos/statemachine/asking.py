"""Commands that are asked for once, however often a state says that it wants them; and how long to
wait before what has failed is tried again.

`StepContext.ask` keeps in the model what is under way, so it is not asked for again; what has
failed waits, each time longer.  Pure.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from attrs import evolve, fields, frozen

from etcdmesos.statemachine.step import Command, CommandFailed, CommandUnknown, Event


@frozen(kw_only=True)
class Asked:
    """A command that was asked for, and is under way or to be asked for again."""

    command: Command
    under_way: bool = True
    every: float | None = None
    """Seconds until it is wanted again after it was carried out; None: it is not."""
    ended_at: float = float("-inf")
    failures: int = 0
    """In a row, with or without an answer."""
    reason: str = ""
    """Of the last failure."""

    def due_at(self, every: float | None) -> float:
        """When to ask for it again, given that it has ended."""
        kind = self.command
        pause = doubling(kind.first_pause, kind.longest_pause, self.failures)
        if every is not None:
            pause = min(pause, every) if self.failures else every
        return self.ended_at + pause


def find(asked: Iterable[Asked], command: Command) -> Asked | None:
    """What is known of `command`, if it was asked for."""
    return next((one for one in asked if one.command == command), None)


def under_way(asked: Iterable[Asked]) -> tuple[Command, ...]:
    """The commands of which nobody has heard yet how they ended, for the record.

    Without those that are asked for again and again: a save for each would be a save for nothing.
    """
    return tuple(one.command for one in asked if one.under_way and one.every is None)


def interrupted(commands: Iterable[Command]) -> tuple[Asked, ...]:
    """What was under way when the process died, for the model of the next one.

    Nobody knows whether it was carried out, so it is asked for again as soon as a state wants it.
    """
    reason = "the process exited before the outcome was known"
    return tuple(Asked(command=one, under_way=False, reason=reason) for one in commands)


def begun(
    asked: tuple[Asked, ...], command: Command, every: float | None = None
) -> tuple[Asked, ...]:
    """`asked` with `command` under way, which was not."""
    known = find(asked, command)
    others = tuple(one for one in asked if one is not known)
    return (*others, evolve(known or Asked(command=command), under_way=True, every=every))


def ended_by(asked: Iterable[Asked], event: Event) -> Asked | None:
    """The command that `event` brings to its end, if that was asked for.

    An observation says by its class which kind it ends.  Of several it is the one that agrees with
    it in all fields that both have.  A command with an `order_key` must always agree with it.
    """
    command = getattr(event, "command", None)
    alive = [one for one in asked if one.under_way]
    if isinstance(command, Command):
        return find(alive, command)
    of_kind = [one for one in alive if isinstance(one.command, event.ends)]
    if len(of_kind) > 1 or any(one.command.order_key is not None for one in of_kind):
        of_kind = [one for one in of_kind if _answers(one, event)]
    return of_kind[0] if of_kind else None


def _answers(one: Asked, event: Event) -> bool:
    """Whether `event` is an observation in which that command may have ended."""
    command = one.command
    if not isinstance(command, event.ends):
        return False
    shared = {one.name for one in fields(type(command))} & {one.name for one in fields(type(event))}
    return all(getattr(command, name) == getattr(event, name) for name in shared)


def ended(asked: tuple[Asked, ...], known: Asked, event: Event, now: float) -> tuple[Asked, ...]:
    """`asked` once `event` has said how `known` ended.

    What has ended is forgotten once nobody has asked for it again for a long time.  Where several
    may have ended in an observation, all may be asked for again: if the others waited for their own
    ends, one whose end was taken for that of another would be under way for ever.
    """
    others = tuple(one for one in asked if one is not known and not _stale(one, now))
    over = _over(known, now)
    ordered_poll = known.every is not None and known.command.order_key is not None
    if ordered_poll and isinstance(event, CommandUnknown):
        # Release the key before the next round, or a poll that keeps timing out holds it forever.
        over = _over(known, now + known.command.longest_delay)
    if isinstance(event, CommandFailed | CommandUnknown):
        return (*others, evolve(over, failures=known.failures + 1, reason=event.reason))
    alike = [one for one in others if one.under_way and _answers(one, event)]
    if alike:
        return (*(_over(one, now) if one in alike else one for one in others), over)
    return others if known.every is None else (*others, over)


def _over(one: Asked, now: float) -> Asked:
    return evolve(one, under_way=False, ended_at=now, failures=0, reason="")


def _stale(one: Asked, now: float) -> bool:
    longest = max(one.every or 0.0, one.command.longest_pause)
    return not one.under_way and now > one.ended_at + 2 * longest


# How long to wait before the next attempt at what has failed.  Pure.


MOST_DOUBLINGS = 64
"""Far beyond any wait that is ever set; a float holds no power of two that is much higher."""


def doubling(first: float, most: float, failures: int) -> float:
    """The wait after so many failures in a row, in the unit of `first`: nothing after none, `first`
    after one, and after each more twice as long, up to `most`."""
    if failures < 1:
        return 0.0
    return min(most, first * 2.0 ** min(failures - 1, MOST_DOUBLINGS))


def apart(most: float, *names: object) -> float:
    """A wait between nothing and `most` that follows from `names` alone, and looks drawn: who has
    others waits for another time, so that those who failed together do not try again together."""
    digest = hashlib.sha256(repr(names).encode()).digest()
    return most * int.from_bytes(digest[:6], "big") / 2**48

"""Sends commands that have the same `order_key` one at a time, in order.

The queue is part of the model, so the order holds for every runtime and every adapter.  Pure.
"""

from __future__ import annotations

import enum
import math
from collections.abc import Iterable

from attrs import evolve, frozen

from etcdmesos.statemachine.asking import Asked, ended_by
from etcdmesos.statemachine.step import Command, CommandUnknown, Event


class Stage(enum.Enum):
    WAITING = "waiting"
    SENT = "sent"
    IN_DOUBT = "in doubt"
    """The outcome was lost, so the command may still take effect."""


@frozen
class Queued:
    """A command that holds its key, or waits for it."""

    command: Command
    stage: Stage
    requested_in: str = ""
    """The state of the chart at that time."""
    until: float = math.inf
    """When a command in doubt releases its key.  `advanced` sets it."""


Queue = tuple[Queued, ...]


def in_doubt(commands: Iterable[Command]) -> Queue:
    """The queue of a process whose predecessor had these commands in progress."""
    return tuple(Queued(one, Stage.IN_DOUBT) for one in commands if one.order_key is not None)


def holders(queue: Queue) -> Iterable[Command]:
    """The commands that may still take effect."""
    return (one.command for one in queue if one.stage is not Stage.WAITING)


def blocks(queue: Iterable[Queued], command: Command) -> bool:
    """Whether `command` must wait.  A retry need not: it does not matter which copy is last."""
    return any(
        one.command.order_key == command.order_key
        and not (one.stage is Stage.IN_DOUBT and one.command == command)
        for one in queue
    )


def advanced(queue: Queue, event: Event, now: float) -> Queue:
    """The queue without the commands that can no longer take effect after `event`."""
    ended = ended_by((Asked(command=q.command) for q in queue if q.stage is Stage.SENT), event)
    left = []
    for one in queue:
        if ended is not None and one.stage is Stage.SENT and one.command == ended.command:
            if not isinstance(event, CommandUnknown):
                continue
            one = evolve(one, stage=Stage.IN_DOUBT)
        if one.stage is Stage.IN_DOUBT and one.until == math.inf:
            one = evolve(one, until=now + one.command.longest_delay)
        if now < one.until:
            left.append(one)
    return tuple(left)


def dispatched(
    queue: Queue, commands: tuple[Command, ...], state: str
) -> tuple[Queue, tuple[Command, ...]]:
    """Add a step's commands.  Returns the new queue, and the commands to send now."""
    added = (Queued(one, Stage.WAITING, state) for one in commands if one.order_key is not None)
    ahead: list[Queued] = []
    sent = []
    for one in (*queue, *added):
        if one.stage is Stage.WAITING and not blocks(ahead, one.command):
            one = evolve(one, stage=Stage.SENT)
            sent.append(one.command)
        ahead.append(one)
    return tuple(ahead), (*sent, *(one for one in commands if one.order_key is None))

"""Sends commands that have the same `order_key` one at a time, in order.

The queue is part of the model, so the order holds for every runtime and every adapter.  All
functions here are pure.
"""

import enum
import math
from collections.abc import Iterable

from attrs import evolve, frozen

from etcdmesos.statemachine.asking import Asked, request_completed_by
from etcdmesos.statemachine.step import Command, CommandUnknown, Event


class Stage(enum.Enum):
    """The progress of a command in the queue."""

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
    """The chart's state when the command was requested."""
    until: float = math.inf
    """When a command in doubt releases its key.  `advance_queue` sets it."""


Queue = tuple[Queued, ...]


def queue_after_restart(commands: Iterable[Command]) -> Queue:
    """Queue the ordered `commands` that were in progress at a crash: they may yet take effect."""
    return tuple(
        Queued(command, Stage.IN_DOUBT) for command in commands if command.order_key is not None
    )


def key_holders(queue: Queue) -> Iterable[Command]:
    """Return the sent commands that may still take effect, and so block their `order_key`."""
    return (entry.command for entry in queue if entry.stage is not Stage.WAITING)


def blocks(queue: Iterable[Queued], command: Command) -> bool:
    """Return whether `command` must wait for an entry in `queue` with the same `order_key`.

    A retry need not wait for an earlier attempt whose outcome was lost.  Both are the same command,
    so their order does not matter.
    """
    for entry in queue:
        if entry.command.order_key == command.order_key:
            is_own_lost_attempt = entry.stage is Stage.IN_DOUBT and entry.command == command
            if not is_own_lost_attempt:
                return True
    return False


def advance_queue(queue: Queue, event: Event, now: float) -> Queue:
    """Return the queue without the commands that can no longer take effect after `event`.

    A command with an unknown outcome (IN_DOUBT) stays for another `longest_delay` seconds.
    """
    sent = (Asked(command=entry.command) for entry in queue if entry.stage is Stage.SENT)
    completed = request_completed_by(sent, event)
    remaining = []
    for entry in queue:
        has_just_completed = (
            completed is not None
            and entry.stage is Stage.SENT
            and entry.command == completed.command
        )
        if has_just_completed:
            if not isinstance(event, CommandUnknown):
                continue  # its outcome is known, so it leaves the queue
            entry = evolve(entry, stage=Stage.IN_DOUBT)
        # An entry has no deadline yet if it has just timed out, or was loaded after a restart.
        if entry.stage is Stage.IN_DOUBT and entry.until == math.inf:
            entry = evolve(entry, until=now + entry.command.longest_delay)
        if now < entry.until:
            remaining.append(entry)
    return tuple(remaining)


def dispatch_in_order(
    queue: Queue, commands: tuple[Command, ...], state: str
) -> tuple[Queue, tuple[Command, ...]]:
    """Queue the `commands` that chart state `state` requested, to send one per `order_key`.

    Return the new queue, and the commands to send now.  Those without a key never wait.
    """
    added = (
        Queued(command, Stage.WAITING, requested_in=state)
        for command in commands
        if command.order_key is not None
    )
    ahead: list[Queued] = []
    sent = []
    for entry in (*queue, *added):
        if entry.stage is Stage.WAITING and not blocks(ahead, entry.command):
            entry = evolve(entry, stage=Stage.SENT)
            sent.append(entry.command)
        ahead.append(entry)
    unordered = (command for command in commands if command.order_key is None)
    return tuple(ahead), (*sent, *unordered)

"""Compares the commands in progress of a loaded record with those of a saved one."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from attrs import asdict

from etcdmesos.statemachine.step import Command

Entry = tuple[str, Any]
"""A stored command: its class name and its JSON data."""


class LoadedCommands(tuple[Command, ...]):
    """Commands from a format that omits those that it cannot write or parse."""

    skipped: list[Entry]
    """The entries that could not be parsed."""
    dump: Callable[[Iterable[Command]], Iterable[Entry]]
    """Returns the entries that the format writes for these commands."""


def same_commands(loaded: Sequence[Command], saved: Sequence[Command]) -> bool:
    """Return whether `loaded` is what comes back after `saved` is stored and read again.

    The record's format may drop a command that it cannot write or parse, unless the command has an
    `order_key`, for then the next process must make others wait for it.  It never adds a command.
    """
    missing = _difference(saved, loaded)
    if _difference(loaded, saved) or any(command.order_key is not None for command in missing):
        return False
    # Only a format that returns LoadedCommands may drop commands.
    if not isinstance(loaded, LoadedCommands):
        return not missing
    # `skipped` has the stored entries that could not be parsed.  They must be exactly those that
    # `saved` had already skipped, plus whatever the format writes for the missing commands.
    skipped_before = saved.skipped if isinstance(saved, LoadedCommands) else []
    entries_of_missing = loaded.dump(missing)
    return loaded.skipped == [*skipped_before, *entries_of_missing]


def _difference(commands: Sequence[Command], others: Sequence[Command]) -> list[Command]:
    """Return the commands that are not among `others`."""
    return [command for command in commands if not any(_equal(command, other) for other in others)]


def _equal(first: Command, second: Command) -> bool:
    """Return whether two commands are equal.  Unlike with `==`, NaN equals NaN."""
    # `asdict` adds the fields that a command hides from its `repr`.
    return first == second or repr((first, asdict(first))) == repr((second, asdict(second)))

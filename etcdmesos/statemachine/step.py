"""The contract between a pure core and the runtime that drives it.

A core is the part of a controller that makes decisions.  It is one function without I/O,
`step(model, event, now) -> Step`.  The scheduler and the executor each have one, and share the
types below.  This module makes no decisions.
"""

from collections.abc import Hashable
from typing import TYPE_CHECKING, ClassVar

from attrs import field, frozen


# With attrs' own pickling methods, a copy would lose the fields of a dataclass subclass.
@frozen(kw_only=True, getstate_setstate=False)
class Event:
    """Base class of a core's inputs.  An event is an observation, never a decision."""

    ends: ClassVar[type[Command] | tuple[type[Command], ...]] = ()
    """The class of command that this event completes, as in `ends = Fence`.  If several are in
    progress, the event completes the one that matches it in all shared fields."""


@frozen(kw_only=True, getstate_setstate=False)
class Command:
    """Base class of everything that a core can request.

    The commands of one step are sent together after the step is saved, and do not wait for each
    other unless they have the same `order_key`.  Every command completes with an event: an
    observation, or one of the outcomes below.
    """

    first_pause: ClassVar[float] = 1.0
    longest_pause: ClassVar[float] = 60.0
    """Seconds before a failed command is retried.  The delay starts at `first_pause` and doubles up
    to `longest_pause`.  Subclasses may override both."""

    if TYPE_CHECKING:  # lets a subclass use a constant, a field or a property

        @property
        def order_key(self) -> Hashable: ...

    else:
        order_key = None
        """Commands with equal keys, other than None, are sent one at a time, in order."""

    longest_delay: ClassVar[float] = 10.0
    """Seconds for which the command may still take effect after its outcome was lost, or after a
    crash.  Other commands with its `order_key` wait that long."""

    def __init_subclass__(cls, **options: object) -> None:
        """Raise TypeError if `ends` is set on the command instead of on its event.

        That mistake would leave the command in progress forever.
        """
        super().__init_subclass__(**options)
        event = cls.__dict__.get("ends")
        if isinstance(event, type) and issubclass(event, Event):
            advice = f"write `ends = {cls.__name__}` in {event.__name__}"
            raise TypeError(f"{advice}, not the other way round: an event ends a command")


class Paced(Command):
    """Base class of commands whose retries the model schedules itself."""

    first_pause = longest_pause = 0.0


@frozen(kw_only=True)
class Step[M, R]:
    """The result of one event."""

    model: M
    save: R | None = None
    """The record to save before `commands` are sent, or None if nothing changed."""
    commands: tuple[Command, ...] = ()
    wake_at: float | None = None
    """When to deliver TimerFired, unless another event arrives first.  None sets no timer."""


# Commands that the runtime executes itself


@frozen(kw_only=True)
class LoadRecord(Command):
    """Read the record.  Completes with RecordLoaded or RecordUnavailable."""


@frozen(kw_only=True)
class DeleteRecord(Command):
    """Delete the record permanently.  Sent only at the operator's request."""


@frozen(kw_only=True)
class PutRecordAside(Command):
    """Rename the stored record, which leaves no record.  Sent only at the operator's request.

    Completes with RecordPutAside or a failure.
    """


@frozen(kw_only=True)
class Exit(Command):
    """Exit the process with `status`.  `reason` is an optional one-line message."""

    status: int
    reason: str = ""


# Events from the clock


@frozen(kw_only=True)
class TimerFired(Event):
    """The time in `wake_at` was reached, or the runtime has just started."""


# Events from the record store


@frozen(kw_only=True)
class RecordLoaded[R](Event):
    """The store was read.  `record` is None if nothing was ever stored."""

    ends = LoadRecord
    record: R | None


@frozen(kw_only=True)
class RecordUnavailable(Event):
    """The record could not be read or parsed.  This must not be treated as a missing record."""

    ends = LoadRecord
    reason: str
    unreadable: bool
    """The store responded, but its data is not a valid record."""
    too_new: bool = False
    """A newer version wrote the record, so this version cannot read it."""
    forbidden: bool = False
    """The store denied this process read access."""


@frozen(kw_only=True)
class RecordPutAside(Event):
    """PutRecordAside has succeeded, and the former record is now stored under `name`."""

    ends = PutRecordAside
    name: str


@frozen(kw_only=True)
class SaveFailed(Event):
    """A save was not confirmed, so the stored record is unknown until it is read again.  The step's
    commands are dropped, and a CommandFailed for each follows this event."""

    reason: str
    conflict: bool
    """Another process has changed the record."""
    forbidden: bool = False
    """The store denied this process write access."""


# Outcomes of commands


@frozen(kw_only=True)
class CommandDone[C: Command = Command](Event):
    """The command succeeded."""

    command: C


@frozen(kw_only=True)
class CommandFailed[C: Command = Command](Event):
    """The command failed and did not take effect."""

    command: C
    reason: str
    error_type: type[Exception] = field(default=Exception, repr=False, eq=False)
    """The class of the exception that the port caught, so that no code has to parse `reason`."""


@frozen(kw_only=True)
class CommandUnknown[C: Command = Command](Event):
    """The response was lost, so the command may or may not have taken effect.  Check again."""

    command: C
    reason: str

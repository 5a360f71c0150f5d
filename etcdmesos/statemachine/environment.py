"""A model of the system that a controller manages.  All three testers accept the same one."""

from collections.abc import Callable, Iterable, Mapping
from inspect import getmembers, iscoroutinefunction, isgeneratorfunction
from typing import Any, ClassVar

from attrs import frozen

from etcdmesos.statemachine.step import Command, Event

Events = Event | Iterable[Event] | None


class Environment:
    """Subclass this, and keep the system's state in instance attributes of plain types.

    The methods must be deterministic.  `explore` copies and compares the attributes.
    """

    local: ClassVar[tuple[type[Command], ...]] = ()
    """Commands that run inside the process.  They can fail, but their outcome is never late or
    lost, and they do not outlive a crash."""
    instant: ClassVar[tuple[type[Command], ...]] = ()
    """Commands that complete at once, without a fault.  This makes a search smaller."""
    sent_unsaved: ClassVar[tuple[type[Command], ...]] = ()
    """Commands that the controller may send while a failed save waits for its retry."""

    def __init_subclass__(cls) -> None:
        """Raise TypeError for mistakes in a subclass that would let a wrong controller pass."""
        for name, value in vars(cls).items():
            if isinstance(value, list | dict | set) and not name.startswith("__"):
                raise TypeError(f"all runs would share {cls.__name__}.{name}: set it in __init__")
        # Calling a generator or a coroutine does not run its body, so nothing would be checked.
        for method in (cls.check, cls.settled):
            if isgeneratorfunction(method) or iscoroutinefunction(method):
                raise TypeError(f"{method.__qualname__} must not use `yield` or `async`")

    def carry_out(self, command: Command, /) -> Events:
        """Apply `command` to the modelled system.

        Return None for CommandDone, or else the outcome and any events that follow it.
        """

    def check(self, model: Any, /) -> None:
        """Assert what must always hold.  Called after each step, with the controller's model."""

    def settled(self, _model: Any, /) -> bool:
        """Return whether the controller has done its job.

        This must become true once faults stop.
        """
        return True

    def process_started(self) -> None:
        """Called whenever the controller's process starts.  Reset what does not survive it."""

    def record_saved(self, record: Any, /) -> None:
        """Called when the store has accepted `record`."""

    def save_failed(self) -> None:
        """Called when the store has rejected a record."""


@frozen
class Happening:
    """How often and when a method of an Environment may be called."""

    times: float
    when: Callable[[Any], object]


def happens[F: Callable[[Any], Events]](
    *, times: float = 1, when: Callable[[Any], object] = lambda _: True
) -> Callable[[F], F]:
    """Mark a method of an Environment as something that can happen at any moment.

    It happens at most `times` times, and only while `when(environment)` is true.  The method may
    change the environment, and may return events for the controller.
    """

    def mark(method: F) -> F:
        method.happening = Happening(times, when)  # type: ignore[attr-defined]
        return method

    return mark


def happenings(environment: Environment) -> dict[str, float]:
    """Return the names of the methods marked with `happens`, and how often each may be called."""
    marked = getmembers(type(environment), lambda member: hasattr(member, "happening"))
    return {name: method.happening.times for name, method in marked}


def allowed_happenings(environment: Environment, left: Mapping[str, float]) -> list[str]:
    """Return the names of the methods marked with `happens` that may be called now.

    `left` has the remaining number of calls for each method.
    """
    names = (name for name, times in left.items() if times > 0)
    return [name for name in names if getattr(environment, name).happening.when(environment)]


def as_events(events: Events) -> tuple[Event, ...]:
    """Return the result of an Environment's method as a tuple of events."""
    return (events,) if isinstance(events, Event) else tuple(events or ())


def check(environment: Environment, model: Any) -> None:
    """Call `environment.check`.  Raises TypeError if it returns a value instead of asserting."""
    method: Callable[[Any], object] = environment.check
    if method(model) is not None:
        raise TypeError(f"{type(environment).__name__}.check must use `assert`, not return a value")

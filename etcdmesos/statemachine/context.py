"""The context of one step.  Conditions read it, and actions return an updated copy."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from inspect import ismemberdescriptor
from typing import Any, ClassVar, Generic, Self, TypeVar

from attrs import field, fields, frozen

from etcdmesos.statemachine.asking import Asked, begun, find, interrupted, under_way
from etcdmesos.statemachine.ordering import Queue, blocks, holders, in_doubt
from etcdmesos.statemachine.step import Command, Event

Cmd = TypeVar("Cmd", bound=Command)

SOON = 0.001
"""Seconds until the next step after a save.  A step must not set a timer with no delay."""

_HOLDS_QUEUE = "etcdmesos.holds_queue"


@frozen(kw_only=True, slots=False)
class Stateful:
    """Base class of all models, with the state in the chart."""

    phase: str
    commands_asked: tuple[Asked, ...] = ()
    """The commands that `StepContext.ask` has requested and that have not succeeded yet."""
    command_queue: Queue = field(default=(), metadata={_HOLDS_QUEUE: True})
    """The commands that hold an `order_key`, or wait for one.  Read it with `queue_of`."""
    _spare_command_queue: Queue = field(default=(), repr=False, alias="_spare_command_queue")
    """Holds these commands instead if a subclass declares its own `command_queue`."""
    save_at: float | None = None
    """When to save the record again at the latest; None unless the last save failed."""

    def under_way(self, *kinds: type[Cmd]) -> Cmd | None:
        """The command of one of these classes that is in progress, or None."""
        alive = (one.command for one in self.commands_asked if one.under_way)
        return next((command for command in alive if isinstance(command, kinds)), None)


@frozen(kw_only=True)
class Saved:
    """The part of a model that survives a restart."""

    state: str
    fields: Mapping[str, Any]
    under_way: tuple[Command, ...] = ()


@frozen(kw_only=True, slots=False)
class Durable(Stateful):
    """A model that survives a restart.  The next process gets its state, the fields named in
    `on_record`, and the commands that were in progress."""

    on_record: ClassVar[tuple[str, ...]] = ()
    custom_format: ClassVar[bool] = False
    """True if the store does not use RecordText.  The testers then do not use it either."""

    @property
    def record(self) -> Saved:
        """The data to save before the step's commands are sent.  Raises TypeError."""
        known = {one.name for one in fields(type(self))}
        for name in self.on_record:
            if name not in known:
                kind = type(self).__name__
                raise TypeError(
                    f"on_record of {kind} names {name!r}, which is not one of its fields"
                )
        commands = under_way(self.commands_asked)
        for command in holders(queue_of(self)):
            if command not in commands:
                commands = (*commands, command)
        return Saved(
            state=self.phase,
            fields={name: getattr(self, name) for name in self.on_record},
            under_way=commands,
        )

    def resumed(self, record: Saved | None) -> Self:
        """Return this model updated from `record`, or unchanged if there is no record."""
        if record is None:
            return self
        commands = {
            "commands_asked": interrupted(record.under_way),
            queue_field(self): in_doubt(record.under_way),
        }
        return changed(self, {**record.fields, "phase": record.state, **commands})


M = TypeVar("M", bound=Stateful)
V = TypeVar("V")


def changed(value: V, changes: Mapping[str, object]) -> V:
    """A copy of `value`, a frozen attrs value, with these fields replaced.

    `attrs.evolve` does the same at ten times the cost for a model of thirty fields, which was a
    sixth of every step.  Raises TypeError when there is no such field.
    """
    kind: Any = type(value)
    slots, old = _slots(kind), vars(value)
    if slots:
        old = {**old, **{name: getattr(value, name) for name in slots}}
    new = {**old, **changes}
    if len(new) != len(old):
        unknown = sorted(set(changes) - set(old))
        said = f"{kind.__name__} has no field {', '.join(unknown)}"
        if all(hasattr(kind, name) for name in unknown):
            said += " that can be updated: decorate it with `@frozen(kw_only=True)`"
        raise TypeError(said)
    copy: V = object.__new__(kind)
    for name in slots:
        object.__setattr__(copy, name, new.pop(name))
    object.__setattr__(copy, "__dict__", new)
    return copy


@cache
def _slots(kind: Any) -> tuple[str, ...]:
    """The fields of an attrs class that are not in the `__dict__` of its instances."""
    names = (one.name for one in getattr(kind, "__attrs_attrs__", ()))
    return tuple(name for name in names if ismemberdescriptor(getattr(kind, name, None)))


def queue_of(model: object) -> Queue:
    """The model's commands that hold an `order_key`, or wait for one."""
    return getattr(model, queue_field(model), ())


def queue_field(model: Any) -> str:
    """The name of the field in which the library keeps the model's queue."""
    return _queue_field(model.__class__)


@cache
def _queue_field(kind: Any) -> str:
    declared = getattr(getattr(kind, "__attrs_attrs__", None), "command_queue", None)
    ours = declared is not None and _HOLDS_QUEUE in declared.metadata
    return "command_queue" if ours else "_spare_command_queue"


def _check_command(given: object) -> None:
    if isinstance(given, type):
        raise TypeError(f"expected a command, not its class: write {given.__name__}()")
    if not isinstance(given, Command):
        raise TypeError(f"{given!r} is not a Command")


@frozen(kw_only=True, slots=False)
class StepContext(Generic[M]):
    """A step in progress: the model and the commands so far."""

    model: M
    event: Event
    now: float
    ended: Command | None = None
    """The requested command that this event completed."""
    commands: tuple[Command, ...] = ()
    wake_at: float | None = None
    recheck: bool = False
    """A plan has recorded something that the state depends on."""
    deferred: tuple[Command, ...] | None = None
    """The commands that `ask` has not sent yet and that keep their place in the order of their key.
    None outside `reconcile` actions."""

    def update(self, **changes: Any) -> Self:
        """Return a copy with these fields of the model replaced."""
        return changed(self, {"model": changed(self.model, changes)})

    def emit(self, *commands: Command) -> Self:
        """Return a copy that sends `commands` after the step is saved."""
        for command in commands:
            _check_command(command)
        return changed(self, {"commands": (*self.commands, *commands)}) if commands else self

    def ask(self, *commands: Command, every: float | None = None) -> Self:
        """Return a copy that sends `commands`, except those in progress or waiting for a retry.

        Use this in `reconcile` actions, which run after every event.  A command that succeeded is
        sent again immediately unless the state has changed.  With `every`, it is repeated that many
        seconds after a success, and at most that many seconds after a failure.
        """
        context = self
        for command in commands:
            context = context._ask_one(command, every)
        return context

    def _ask_one(self, command: Command, every: float | None) -> Self:
        asked = self.model.commands_asked
        known = find(asked, command)
        if known is not None and known.under_way:
            return self
        if known is not None and self.now < known.due_at(every):
            # A repeated command gives up its place, or it would block its key forever.
            return (self._defer(command) if every is None else self).wake_by(known.due_at(every))
        if self._must_wait(command):
            return self._defer(command)
        return self.emit(command).update(commands_asked=begun(asked, command, every))

    def _must_wait(self, command: Command) -> bool:
        """`reconcile` does not queue commands: when the key is free, it may want another one."""
        key = getattr(command, "order_key", None)
        if key is None or self.deferred is None:
            return False
        earlier = any(one.order_key == key for one in (*self.commands, *self.deferred))
        return earlier or blocks(queue_of(self.model), command)

    def _defer(self, command: Command) -> Self:
        if command.order_key is None or self.deferred is None:
            return self
        return changed(self, {"deferred": (*self.deferred, command)})

    def wake_by(self, at: float) -> Self:
        """Return a copy whose timer fires no later than `at`."""
        if self.wake_at is not None and self.wake_at <= at:
            return self
        return changed(self, {"wake_at": at})

    def check_again(self) -> Self:
        """Return a copy that tries the automatic transitions again after reconciling."""
        return changed(self, {"recheck": True})

    def enter(self, state: str) -> Self:
        """Return a copy in another state."""
        return self.update(phase=state)


E = TypeVar("E", bound=Event)


def event_of(context: StepContext[Any], kind: type[E]) -> E:
    """The context's event, which by the chart is a `kind`."""
    assert isinstance(context.event, kind)
    return context.event

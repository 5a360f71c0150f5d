"""The context of one step.  Conditions read it, and actions return an updated copy."""

from collections.abc import Mapping
from functools import cache
from inspect import ismemberdescriptor
from typing import Any, ClassVar, Self

from attrs import fields, frozen

from etcdmesos.statemachine.asking import (
    Asked,
    commands_to_save,
    find_request,
    interrupted_requests,
    with_request_started,
)
from etcdmesos.statemachine.ordering import Queue, blocks, key_holders, queue_after_restart
from etcdmesos.statemachine.step import Command, Event

NEXT_STEP_DELAY = 0.001
"""Seconds until the next step after a save.  A step must not set a timer with no delay."""

_MISSING = object()


@frozen(kw_only=True, slots=False)
class Stateful:
    """Base class of all models.  `phase` is the model's current state in the chart."""

    phase: str
    commands_asked: tuple[Asked, ...] = ()
    """The commands that `StepContext.ask` has requested and that have not succeeded yet."""
    command_queue: Queue = ()
    """The commands that hold an `order_key`, or wait for one."""
    save_at: float | None = None
    """The deadline for saving the record again.  It is None unless the last save failed."""

    def under_way[Cmd: Command](self, *kinds: type[Cmd]) -> Cmd | None:
        """Return a command of one of these classes that is in progress, or None."""
        for request in self.commands_asked:
            if request.under_way and isinstance(request.command, kinds):
                return request.command
        return None


@frozen(kw_only=True)
class Saved:
    """The part of a model that survives a restart."""

    state: str
    fields: Mapping[str, Any]
    under_way: tuple[Command, ...] = ()
    """The commands that were in progress when the record was saved."""


@frozen(kw_only=True, slots=False)
class Durable(Stateful):
    """A model that survives a restart.  The next process gets its state, the fields named in
    `on_record`, and the commands that were in progress."""

    on_record: ClassVar[tuple[str, ...]] = ()
    """The names of the fields to save."""
    custom_format: ClassVar[bool] = False
    """True if the store does not use RecordText.  The testers then do not use it either."""

    @property
    def record(self) -> Saved:
        """Return the data to save before the step's commands are sent.

        Raises TypeError if `on_record` names a field that does not exist.
        """
        field_names = {attribute.name for attribute in fields(type(self))}
        for name in self.on_record:
            if name not in field_names:
                class_name = type(self).__name__
                raise TypeError(
                    f"on_record of {class_name} names {name!r}, which is not one of its fields"
                )
        commands = commands_to_save(self.commands_asked)
        # That omits periodic and timed-out commands.  But commands with the same `order_key` must
        # run one at a time, even across a crash, so add each such command that was sent and may
        # still take effect (a key holder).
        for command in key_holders(self.command_queue):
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
        # The commands that were in progress have unknown outcomes.  They become due again.  As
        # they may still take effect, those that must not overlap with others also block the queue.
        command_fields = {
            "commands_asked": interrupted_requests(record.under_way),
            "command_queue": queue_after_restart(record.under_way),
        }
        return with_fields(self, {**record.fields, "phase": record.state, **command_fields})


def with_fields[V](value: V, changes: Mapping[str, object]) -> V:
    """Return a copy of `value`, a frozen attrs instance, with these fields replaced.

    `attrs.evolve` does the same at ten times the cost for a model of thirty fields, which would be
    a sixth of every step.  Raises TypeError if there is no such field.
    """
    cls: Any = type(value)
    slots = _slot_fields(cls)
    old_fields = vars(value)
    if slots:
        old_fields = {**old_fields, **{name: getattr(value, name) for name in slots}}
    new_fields = {**old_fields, **changes}
    if len(new_fields) != len(old_fields):
        unknown = sorted(set(changes) - set(old_fields))
        raise TypeError(_unknown_fields_message(cls, unknown))
    # Bypass `__init__`, and the `__setattr__` that makes the class frozen.
    copy: V = object.__new__(cls)
    for name in slots:
        object.__setattr__(copy, name, new_fields.pop(name))
    object.__setattr__(copy, "__dict__", new_fields)
    return copy


def _unknown_fields_message(cls: type, unknown: list[str]) -> str:
    """Return the error message for an update of fields that `cls` does not have."""
    message = f"{cls.__name__} has no field {', '.join(unknown)}"
    # A class without the attrs decorator has its fields only as class attributes.
    if all(hasattr(cls, name) for name in unknown):
        message += " that can be updated: decorate it with `@frozen(kw_only=True)`"
    return message


@cache
def _slot_fields(cls: Any) -> tuple[str, ...]:
    """Return the fields of an attrs class that are in slots, not in the instance's `__dict__`."""
    names = (attribute.name for attribute in getattr(cls, "__attrs_attrs__", ()))
    return tuple(name for name in names if ismemberdescriptor(getattr(cls, name, None)))


def queue_of(model: object) -> Queue:
    """Return the model's queue, which sends commands with the same `order_key` one at a time."""
    return getattr(model, "command_queue", ())


def _check_command(value: object) -> None:
    """Raise TypeError unless `value` is an instance of Command."""
    if isinstance(value, type):
        raise TypeError(f"expected a command, not its class: write {value.__name__}()")
    if not isinstance(value, Command):
        raise TypeError(f"{value!r} is not a Command")


@frozen(kw_only=True, slots=False)
class StepContext[M: Stateful]:
    """A step in progress: the model and the commands so far."""

    model: M
    event: Event
    now: float
    ended: Command | None = None
    """The requested command that this event completed."""
    commands: tuple[Command, ...] = ()
    wake_at: float | None = None
    recheck: bool = False
    """Whether a `reconcile` action has changed something that an automatic transition tests."""
    deferred: tuple[Command, ...] | None = None
    """The commands that `ask` has not sent yet and that keep their place in the order of their key.
    None outside `reconcile` actions."""

    def update(self, **changes: Any) -> Self:
        """Return the context with these fields of the model replaced.

        If the model already has these very objects, it is kept, so memoised queries stay valid.
        """
        for name, value in changes.items():
            if getattr(self.model, name, _MISSING) is not value:
                return with_fields(self, {"model": with_fields(self.model, changes)})
        return self

    def emit(self, *commands: Command) -> Self:
        """Return a copy that sends `commands` after the step is saved."""
        for command in commands:
            _check_command(command)
        return with_fields(self, {"commands": (*self.commands, *commands)}) if commands else self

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
        """Send `command`, unless it is in progress, is not due yet, or must wait for its turn.

        Commands with the same `order_key` take turns.  `every` is a periodic command's interval.
        """
        requests = self.model.commands_asked
        previous = find_request(requests, command)
        if previous is not None and previous.under_way:
            return self
        if previous is not None and self.now < previous.due_at(every):
            # While a command waits for a retry, later commands with its `order_key` wait too.  A
            # periodic command is exempt: it is always due again, so it would block them forever.
            is_periodic = every is not None
            context = self if is_periodic else self._defer(command)
            return context.wake_by(previous.due_at(every))
        if self._must_wait(command):
            return self._defer(command)
        return self.emit(command).update(
            commands_asked=with_request_started(requests, command, every)
        )

    def _must_wait(self, command: Command) -> bool:
        """Return whether another command with the same `order_key` must finish before `command`.

        This applies only in `reconcile` actions, which run after every event.  They skip the
        command instead of queuing it: by the time its turn comes, the state may no longer want it.
        """
        key = getattr(command, "order_key", None)
        if key is None or self.deferred is None:  # `deferred` is None outside `reconcile` actions
            return False
        key_used_in_this_step = any(
            other.order_key == key for other in (*self.commands, *self.deferred)
        )
        return key_used_in_this_step or blocks(queue_of(self.model), command)

    def _defer(self, command: Command) -> Self:
        """Note that `command` is waiting, so no later command with its `order_key` overtakes it."""
        # `deferred` is None outside `reconcile` actions.
        if command.order_key is None or self.deferred is None:
            return self
        return with_fields(self, {"deferred": (*self.deferred, command)})

    def wake_by(self, at: float) -> Self:
        """Return a copy whose timer fires no later than `at`."""
        if self.wake_at is not None and self.wake_at <= at:
            return self
        return with_fields(self, {"wake_at": at})

    def check_again(self) -> Self:
        """Return a copy that retries the automatic transitions after the `reconcile` actions."""
        return with_fields(self, {"recheck": True})

    def enter(self, state: str) -> Self:
        """Return a copy in another state."""
        return self.update(phase=state)


def event_of[E: Event](context: StepContext[Any], kind: type[E]) -> E:
    """Return the context's event, which the chart guarantees to be an instance of `kind`."""
    assert isinstance(context.event, kind)
    return context.event

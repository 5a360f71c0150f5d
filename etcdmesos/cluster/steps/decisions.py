"""Runs the charts that the planners use, such as those of a member, a reseed and a restore.

A planner examines the whole model and makes a decision, which is an event of its chart.  The chart
says in which stages that event is allowed, which stage follows, and which actions record it.
"""

from collections.abc import Callable, Mapping
from typing import Any

from attrs import Factory, evolve, frozen

from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.chart import Chart, Fired
from etcdmesos.statemachine.definition import read
from etcdmesos.statemachine.step import Event
from etcdmesos.statemachine.triggers import event_name

NONE = "none"
"""A chart is in this stage while the record has no such operation."""


@frozen(kw_only=True)
class Decision(Event):
    """A planner's decision.  Such an event exists only within one step of the scheduler."""


@frozen
class NotYet:
    """There is nothing to decide before the time `until`, unless an event arrives.

    If `until` is None, only an event can change that.
    """

    until: float | None = None
    blocker: Reason | None = None
    """This is the gate's reason for waiting, if the planner can do something about it."""


@frozen
class Machine[ContextT]:
    """A chart in `statecharts/`, with its conditions and actions.  It is loaded on first use."""

    name: str
    conditions: Mapping[str, Callable[[ContextT], bool]] = {}
    actions: Mapping[str, Callable[[ContextT], ContextT]] = {}
    _chart: list[Chart[ContextT]] = Factory(list)
    """This list caches the loaded chart, because the class is frozen."""

    def fire(self, phase: str, event: str, context: ContextT) -> Fired[ContextT]:
        """Fire `event` in the state `phase`.  Raises IllegalEvent if the chart forbids that."""
        if not self._chart:
            self._chart.append(Chart(read(self.name), self.conditions, self.actions))
        return self._chart[0].fire(phase, event, context)


def decide(machine: Machine[Context], context: Context, decision: Decision) -> Context:
    """Fire `decision` in the machine's chart, and record the stage that results.

    The record's field with the machine's name, such as `Record.reseed`, holds the machine's state,
    including its stage.  That field is None in the stage NONE.
    """
    old_state = getattr(context.model.record, machine.name)
    stage = NONE if old_state is None else old_state.stage.value
    fired = machine.fire(stage, event_name(type(decision)), evolve(context, event=decision))
    new_context = evolve(fired.context, event=context.event)
    if fired.state == NONE:
        cleared: dict[str, Any] = {machine.name: None}
        return new_context.update_record(**cleared)
    new_state = getattr(new_context.model.record, machine.name)
    stage_enum = type(new_state.stage)
    new_state = evolve(new_state, stage=stage_enum(fired.state))
    return new_context.update_record(**{machine.name: new_state})

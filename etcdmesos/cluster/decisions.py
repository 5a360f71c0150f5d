"""Decisions that go through charts of their own: a member's, a reseed's, a restore's.

A plan looks at the whole model and makes a decision, which is an event of the chart.  The chart
says in which stages that is allowed, which stage follows, and which actions record it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Generic, TypeVar

from attrs import Factory, evolve, frozen

from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.chart import Chart, Fired
from etcdmesos.statemachine.definition import read
from etcdmesos.statemachine.step import Event
from etcdmesos.statemachine.triggers import event_name

D = TypeVar("D")

NONE = "none"
"""The stage while nothing is on record."""


@frozen(kw_only=True)
class Decision(Event):
    """What a plan has decided.  Such events only exist within a step."""


@frozen
class NotYet:
    """Nothing to decide before `until`, unless something happens; None if only an event matters."""

    until: float | None = None
    blocker: Reason | None = None
    """The gate's reason, if the plan can act on it."""


@frozen
class Machine(Generic[D]):
    """One of the charts in `statecharts/`, loaded when it is first used."""

    name: str
    conditions: Mapping[str, Callable[[D], bool]] = {}
    actions: Mapping[str, Callable[[D], D]] = {}
    _chart: list[Chart[D]] = Factory(list)
    """Empty before that."""

    def fire(self, phase: str, event: str, context: D) -> Fired[D]:
        """Take `event` in `phase`.  Raises IllegalEvent if it cannot happen there."""
        if not self._chart:
            self._chart.append(Chart(read(self.name), self.conditions, self.actions))
        return self._chart[0].fire(phase, event, context)


def decide(machine: Machine[Context], context: Context, decision: Decision) -> Context:
    """`context` after `decision`, by the machine's chart.

    The record has the state of a machine, with its stage, in the field of the machine's name.
    """
    before = getattr(context.model.record, machine.name)
    stage = NONE if before is None else before.stage.value
    fired = machine.fire(stage, event_name(type(decision)), evolve(context, event=decision))
    after = evolve(fired.context, event=context.event)
    if fired.state == NONE:
        over: dict[str, Any] = {machine.name: None}
        return after.update_record(**over)
    state = getattr(after.model.record, machine.name)
    state = evolve(state, stage=type(state.stage)(fired.state))
    return after.update_record(**{machine.name: state})


# The steps of a member's life, by `statecharts/member.yaml`.
#
# Nothing else changes the step of a member that is on record.


# When the cluster's chart refuses what an operator asks for, and why.

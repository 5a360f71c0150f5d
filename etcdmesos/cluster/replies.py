"""TODO."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache

from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.events import OperatorAsked
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.context import event_of
from etcdmesos.statemachine.definition import read
from etcdmesos.statemachine.triggers import event_name


def refuse(context: Context) -> Context:
    """Answer that this request is not possible in this phase."""
    request = event_of(context, e.OperatorAsked)
    return refused(
        context, request_blocker(context) or phase_blocker(context.model.phase, type(request))
    )


def another(context: Context, name: str) -> str:
    """Why nothing can be done here about cluster `name`; "" when it is ours."""
    ours = context.model.settings.cluster_name
    return "" if name == ours else f"this scheduler manages cluster {ours}, not {name}"


def request_blocker(context: Context) -> str:
    """Why no request can be recorded at the moment; "" when it can be."""
    model = context.model
    if model.in_charge:
        return ""
    return f"not now: {readiness_blocker(model)}"


def accepted(context: Context, text: str) -> Context:
    """Answer that the request is accepted, once the save is confirmed."""
    number = event_of(context, e.OperatorAsked).number
    return context.emit(AnswerOperator(number=number, accepted=True, text=text))


def refused(context: Context, text: Reason | str) -> Context:
    """Answer that the request is refused, and why."""
    number = event_of(context, e.OperatorAsked).number
    return context.emit(AnswerOperator(number=number, accepted=False, text=str(text)))


REFUSE = "refuse"
"""The action of transitions that refuse."""


def phase_blocker(phase: str, request: type[OperatorAsked], *conditions: str) -> str:
    """Why `request` is refused in `phase`, where these conditions of the chart hold; "" when the
    chart allows it."""
    why = _refusals(frozenset(conditions)).get((phase, event_name(request)))
    return f"not now: the phase is {phase}, and {why}" if why else ""


@cache
def _refusals(holding: frozenset[str]) -> Mapping[tuple[str, str], str]:
    """By state and trigger; of several transitions the first one counts."""
    found: dict[tuple[str, str], str] = {}
    for transition in read("cluster").transitions:
        if holding.issuperset(transition.conditions):
            for state in transition.source:
                why = transition.why if REFUSE in transition.before else ""
                found.setdefault((state, transition.trigger), why)
    return found

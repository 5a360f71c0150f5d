"""Answers to operators' requests, and the preconditions that many requests share."""

from collections.abc import Mapping
from functools import cache
from typing import Any

from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.events import OperatorAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.statemachine.context import event_of
from etcdmesos.statemachine.definition import read
from etcdmesos.statemachine.triggers import event_name

REFUSE = "refuse"
"""The name of the chart's action in the transitions that refuse a request."""


def reply_accepted(context: Context, text: str, *, changed: bool = True, **details: Any) -> Context:
    """Answer that the request is accepted.  The answer is sent after the record is saved.

    `changed` is False if what the request asks for is already done or in progress.
    """
    number, details = event_of(context, OperatorAsked).number, {"changed": changed, **details}
    return context.emit(AnswerOperator(number=number, accepted=True, text=text, details=details))


def reply_refused(context: Context, blocker: Reason) -> Context:
    """Answer that the request is refused because of `blocker`."""
    number = event_of(context, OperatorAsked).number
    return context.emit(AnswerOperator(number=number, accepted=False, text=str(blocker)))


def refuse(context: Context) -> Context:
    """Refuse the operator's request, because the state chart forbids it in the current phase."""
    model = context.model
    request = event_of(context, OperatorAsked)
    blocker = request_blocker(model) or phase_blocker(model.phase, type(request))
    return reply_refused(context, blocker or refusal(f"not now: the phase is {model.phase}"))


def refused_dry_run(blocker: Reason, *lines: str) -> dict[str, Any]:
    """Return the dry run of a request that would be refused.  `lines` precede the refusal."""
    return {"refused": str(blocker), "lines": [*lines, f"nothing would be done: {blocker}"]}


def request_blocker(model: Model) -> Reason | None:
    """Return why this scheduler cannot save any request now, or None."""
    return None if model.may_change_record else refusal(f"not now: {readiness_blocker(model)}")


def member_blocker(model: Model, name: str) -> Reason | None:
    """Return a refusal that lists the members if none of them is called `name`, or else None."""
    error = model.record.unknown_member_blocker(name)
    return refusal(error) if error else None


def phase_blocker(phase: str, request: type[OperatorAsked], *conditions: str) -> Reason | None:
    """Return why the state chart refuses `request` in `phase`, or None.

    `conditions` names the chart's guards that hold for this request, such as "rollback_requested".
    """
    why = _chart_refusals(frozenset(conditions)).get((phase, event_name(request)))
    return refusal(f"not now: the phase is {phase}, and {why}") if why else None


@cache
def _chart_refusals(true_conditions: frozenset[str]) -> Mapping[tuple[str, str], str]:
    """Map each (phase, request name) to the chart's reason for refusing, or to "" if allowed.

    As in the chart itself, the first transition whose conditions are true counts.
    """
    refusals: dict[tuple[str, str], str] = {}
    for transition in read("cluster").transitions:
        if true_conditions.issuperset(transition.conditions):
            for state in transition.source:
                why = transition.why if REFUSE in transition.before else ""
                refusals.setdefault((state, transition.trigger), why)
    return refusals

"""An adoption stops when new members keep failing to join, until the operator resumes it.

Each attempt changes the member list of a cluster that serves.  Missing members are still added.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.migration import AdoptionView
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import BY_MOVE, Record

ATTEMPTS = 3


def _exchanges(record: Record) -> bool:
    """Whether a new member would take the place of an external one."""
    return any(member.leaving == BY_MOVE for member in external_members(record))


def count_failure(context: Context) -> Context:
    """A learner has failed.  Unlike `Model.attempts`, this also adds up failures that take long."""
    if not _exchanges(context.model.record):
        return context
    view = context.model.adoption
    return context.update(adoption=evolve(view, failed_learners=view.failed_learners + 1))


def forget_failures(context: Context) -> Context:
    """A learner has joined, or the operator wants more attempts."""
    if not context.model.adoption.failed_learners:
        return context
    return context.update(adoption=AdoptionView())


def stopped(model: Model) -> Reason | None:
    """Why no more learners are added for the adoption; None if they are."""
    failures, record = model.adoption.failed_learners, model.record
    if failures < ATTEMPTS or not _exchanges(record) or len(record.members) < record.target_size:
        return None
    return Reason(Code.ADOPTION_STOPPED, failures=failures, because=model.attempts.last_failure)

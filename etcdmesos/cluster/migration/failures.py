"""An adoption stops when new members keep failing to join, until the operator resumes it.

Each attempt changes the member list of a cluster that serves, so attempts must not go on for ever.
Members that are missing from the target size are still added.
"""

from attrs import evolve

from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.migration import AdoptionView
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import BY_MOVE, Record

MAX_FAILED_LEARNERS = 3


def _is_replacing_external_member(record: Record) -> bool:
    """Return whether a member that runs outside Mesos is marked for replacement by one on Mesos."""
    return any(member.replace_reason == BY_MOVE for member in external_members(record))


def count_failed_learner(context: Context) -> Context:
    """Count a learner that has failed to replace an external member.

    The adoption stops after MAX_FAILED_LEARNERS failures.  `Model.add_attempts` cannot serve for
    that, because its count starts over when the failures are far apart.
    """
    if not _is_replacing_external_member(context.model.record):
        return context
    view = context.model.adoption
    return context.update(adoption=evolve(view, failed_learners=view.failed_learners + 1))


def reset_failed_learners(context: Context) -> Context:
    """Forget the learners that failed to join an adopted cluster, so that more may be tried."""
    if not context.model.adoption.failed_learners:
        return context
    return context.update(adoption=AdoptionView())


def adoption_retry_blocker(model: Model) -> Reason | None:
    """Return a reason if too many learners have failed to join an adopted cluster, or else None."""
    failures = model.adoption.failed_learners
    record = model.record
    if failures < MAX_FAILED_LEARNERS or not _is_replacing_external_member(record):
        return None
    if len(record.members) < record.target_size:
        return None  # A missing member is still added.
    return Reason(Code.ADOPTION_STOPPED, failures=failures, because=model.add_attempts.last_failure)

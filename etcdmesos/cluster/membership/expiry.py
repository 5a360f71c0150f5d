"""This planner restarts members whose expired certificates cannot be renewed while etcd runs."""

from attrs import evolve

from etcdmesos.cluster.membership.planned_restart import stop_for_restart
from etcdmesos.cluster.queries.expiry import (
    answered_last_probe,
    certificate_expired_at,
    expired_voters,
)
from etcdmesos.cluster.queries.members import refuses_status
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.safety.expiry import expired_restart_blocker
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import BY_EXPIRY, BY_OPERATOR, Member
from etcdmesos.etcd.failures import FailureKind


def restart_expired_members(context: Context) -> Context:
    """Kill the task of the next voter with expired certificates, so that it restarts with new ones.

    `relaunch.py` then launches the new task.
    """
    model = context.model
    now = context.now
    context = _cancel_needless_restarts(context)
    for member in expired_voters(model, now):
        if model.is_being_killed(member):
            continue
        if gate.allows(model, StopTask.of(member.tasks[-1]), now):
            marked = evolve(member, restart_reason=member.restart_reason or BY_EXPIRY)
            return stop_for_restart(context.update_member(marked), marked)
    return context


def _cancel_needless_restarts(context: Context) -> Context:
    """Cancel the restart of each member that was marked as expired, but answers again.

    An earlier scheduler saved the restart, but this one could renew the certificate while etcd ran.
    """
    model = context.model
    marked_as_expired = (m for m in model.record.members if m.restart_reason == BY_EXPIRY)
    for member in marked_as_expired:
        if answered_last_probe(model, member) and not model.is_being_killed(member):
            context = context.update_member(evolve(member, restart_reason=""))
    return context


def save_restart_consent(context: Context, member: Member) -> Context:
    """Save the operator's consent to restart a member whose certificates have expired.

    Consent is needed if the cluster still serves clients without TLS, and would lose its quorum
    during the restart.  In any other case, nothing changes.
    """
    blocker = gate.blocker(context.model, StopTask.of(member.tasks[-1]), context.now)
    if blocker is None or blocker.code is not Code.RESTART_INTERRUPTS_CLIENTS:
        return context
    return context.update_member(evolve(member, restart_reason=BY_OPERATOR))


def certificate_blocker(model: Model, now: float) -> Reason | None:
    """Return a certificate problem that would block a restart or rollout forever, or None."""
    for member in voters(model.record):
        view = model.member_view(member.name)
        if certificate_expired_at(model, member, now) is not None:
            if (reason := expired_restart_blocker(model, member, now)) is not None:
                return reason
        elif refuses_status(model, member) and view.failure_kind is FailureKind.BAD_CERTIFICATE:
            return Reason(Code.MEMBER_DISTRUSTS, member=member.name, said=view.refusal)
    return None

"""This planner restarts members whose expired certificates cannot be renewed while etcd runs."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.membership.planned_restart import stop_for_restart
from etcdmesos.cluster.queries.expiry import answers, expired_at, expired_voters
from etcdmesos.cluster.queries.members import refuses_status
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.safety.expiry import recovery_blocker
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import BY_EXPIRY, BY_OPERATOR, Member
from etcdmesos.etcd.errors import is_certificate_error


def restart_expired_members(context: Context) -> Context:
    """Save the restart of the next expired voter, and kill its task.  `relaunch.py` restarts it."""
    model = context.model
    now = context.now
    for member in model.record.members:
        if (
            member.renewal == BY_EXPIRY
            and answers(model, member)
            and not model.is_being_killed(member)
        ):
            # An earlier scheduler saved the restart, and this one could renew the certificate.
            context = context.update_member(evolve(member, renewal=""))
    for member in expired_voters(model, now):
        if not model.is_being_killed(member) and gate.allows(
            model, StopTask.of(member.tasks[-1]), now
        ):
            marked = evolve(member, renewal=member.renewal or BY_EXPIRY)
            return stop_for_restart(context.update_member(marked), marked)
    return context


def allow_interruption(context: Context, member: Member) -> Context:
    """Save the operator's request to restart an expired member, if the gate waits only for that."""
    blocker = gate.blocker(context.model, StopTask.of(member.tasks[-1]), context.now)
    if blocker is None or blocker.code is not Code.RESTART_INTERRUPTS_CLIENTS:
        return context
    return context.update_member(evolve(member, renewal=BY_OPERATOR))


def certificate_blocker(model: Model, now: float) -> Reason | None:
    """Return the certificate problem for which a restart or rollout would wait forever, or None."""
    for member in voters(model.record):
        refusal = model.member_view(member.name).refusal
        if expired_at(model, member, now) is not None:
            if (reason := recovery_blocker(model, member, now)) is not None:
                return reason
        elif refuses_status(model, member) and is_certificate_error(refusal):
            return Reason(Code.MEMBER_DISTRUSTS, member=member.name, said=refusal)
    return None

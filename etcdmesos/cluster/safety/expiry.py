"""This rule of the gate covers members with expired certificates.  `gate.py` states it in prose."""

from etcdmesos.certificates.contents import CLOCK_SKEW_SECONDS
from etcdmesos.cluster.queries.expiry import (
    answered_last_probe,
    certificate_expired_at,
    certificate_report,
    certificate_view,
    expired_voters,
    expiry_blocks_clients,
    is_starting,
    may_serve_unobserved,
)
from etcdmesos.cluster.queries.own_data import has_usable_data, volume_role_blocker
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.restart_config import artifacts_without_quorum, last_etcd_version
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Granted, Verdict, Wait
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_OPERATOR, Member
from etcdmesos.units import iso


def may_stop_expired(model: Model, member: Member, now: float) -> Verdict:
    """Decide whether to kill the task of a voter whose certificates have expired.

    A restart is the last resort, after the member has rejected a new certificate.  Members restart
    one at a time, and not while clients may still depend on their votes.
    """
    if (reason := expired_restart_blocker(model, member, now)) is not None:
        return Wait(reason)
    for operation in (Operation.RESTORE, Operation.RESEED, Operation.PAUSE):
        if in_progress(model, operation, now):
            return Wait(Reason(Code.OPERATION_IN_PROGRESS, operation=operation.value))
    report = certificate_report(model, member)
    # The epoch identifies this scheduler.  Its certificate may be accepted even if an earlier
    # scheduler's was rejected.
    rejected_new_certificate = report is not None and report.rejected_epoch == model.record.epoch
    if not rejected_new_certificate:
        return Wait(Reason(Code.RENEWING_CERTIFICATE, member=member.name))
    for other in voters(model.record):
        if _is_still_restarting(model, other, now):
            return Wait(Reason(Code.RESTARTING_EXPIRED, member=other.name))
    if maybe_serving := _voters_that_may_need_expired_votes(model, now):
        # The outage is unconfirmed: these voters may still serve clients, with this member's vote.
        return Wait(Reason(Code.EXPIRY_UNCONFIRMED, members=maybe_serving))
    # Only a restart that the operator requested may interrupt clients that connect without TLS.
    if member.restart_reason != BY_OPERATOR and _interrupts_plain_clients(model, member, now):
        return Wait(Reason(Code.RESTART_INTERRUPTS_CLIENTS, member=member.name))
    return Granted()


def _voters_that_may_need_expired_votes(model: Model, now: float) -> tuple[str, ...]:
    """Return the voters that may serve unseen by this scheduler, or () if a quorum answers it.

    They may depend on a member with expired certificates, which still votes over its existing
    connections.
    """
    all_voters = voters(model.record)
    unseen = tuple(m.name for m in all_voters if may_serve_unobserved(model, m, now))
    if not unseen:
        return ()
    answering = sum(answered_last_probe(model, m) for m in all_voters)
    return () if has_quorum(answering, len(all_voters)) else unseen


def _interrupts_plain_clients(model: Model, member: Member, now: float) -> bool:
    """Return whether stopping `member` would cost the quorum that serves clients without TLS.

    With -tls-optional, such clients can still connect after the certificates have expired, and
    expired members still vote over their existing connections.
    """
    all_voters = voters(model.record)
    expired = expired_voters(model, now)
    voting = [m for m in all_voters if m in expired or answered_last_probe(model, m)]
    other_votes = sum(m != member for m in voting)
    serving = has_quorum(len(voting), len(all_voters)) and any(m.scheme == "http" for m in voting)
    return serving and not has_quorum(other_votes, len(all_voters))


def expired_restart_blocker(model: Model, member: Member, now: float) -> Reason | None:
    """Return why this scheduler could not restart a member with expired certificates, or None."""
    tls, view = model.settings.tls, certificate_view(model, member)
    if view is not None and abs(view.clock_offset) >= CLOCK_SKEW_SECONDS:
        return Reason(Code.CLOCKS_DIFFER, member=member.name, seconds=abs(view.clock_offset))
    if tls is not None and tls.until <= model.unix_time(now):
        return Reason(Code.AUTHORITY_EXPIRED, until=iso(tls.until))
    if not has_usable_data(model, member):
        return Reason(Code.DATA_GONE, members=(member.name,))
    if artifacts_without_quorum(model, member) is None:
        # Every available etcd version could change the member's data irreversibly.
        ran = (last_etcd_version(member),)
        configured = model.settings.artifacts.etcd_version
        return Reason(Code.ETCD_OF_THE_DATA, members=(member.name,), ran=ran, given=configured)
    return volume_role_blocker(model, [member])


def _is_still_restarting(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` is still restarting, so that the next restart has to wait.

    Mesos may delete a sandbox that has no task, so members restart one at a time.  If a member's
    agent fails during the restart, the others wait for -reseed-timeout.
    """
    timeout = model.settings.reseed_timeout
    restart = model.member_view(member.name).restart
    if model.is_being_killed(member) and not model.tasks[member.tasks[-1].id].unreachable:
        return True
    awaits_new_task = member.restart_reason and model.has_exited(member)
    if awaits_new_task:
        lost_at = model.member_view(member.name).lost_at
        return now < (model.mesos.subscribed_at if lost_at is None else lost_at) + timeout
    # `restart` is None unless this scheduler launched the new task.  For an earlier scheduler's
    # task, the timeout runs from the takeover.
    launched_at = model.mesos.subscribed_at if restart is None else restart.restarted_at
    has_new_task = restart or is_starting(model, member)
    if not has_new_task or now >= launched_at + timeout:
        return False
    return _awaits_restart_result(model, member, now)


def _awaits_restart_result(model: Model, member: Member, now: float) -> bool:
    """Return whether the new task of `member` has yet to show if the restart has helped."""
    if answered_last_probe(model, member) or certificate_expired_at(model, member, now) is not None:
        return False  # the restart has succeeded, or has not helped
    if certificate_report(model, member) is None:
        return True  # its new certificates are not known yet
    # Normally, wait until etcd answers.  If expired certificates have taken the cluster down, it
    # cannot answer before others restart too, so the report of a valid certificate must suffice.
    return not expiry_blocks_clients(model, now)

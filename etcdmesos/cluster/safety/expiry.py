"""This rule of the gate covers members with expired certificates.  `gate.py` states it in prose."""

from __future__ import annotations

from etcdmesos.certificates.contents import CLOCK_SKEW_SECONDS
from etcdmesos.cluster.queries.expiry import (
    answers,
    certificate_report,
    certificate_view,
    expired_at,
    expired_voters,
    is_starting,
    locked_out,
    may_serve_unseen,
)
from etcdmesos.cluster.queries.own_data import has_usable_data, volume_role_blocker
from etcdmesos.cluster.queries.protections import reseed_timeout
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.restart_config import artifacts_without_quorum, version_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Granted, Verdict, Wait
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_OPERATOR, Member
from etcdmesos.units import iso


def may_stop_expired(model: Model, member: Member, now: float) -> Verdict:
    """Decide whether to kill the task of a voter whose certificates have expired."""
    if (reason := recovery_blocker(model, member, now)) is not None:
        return Wait(reason)
    for operation in (Operation.RESTORE, Operation.RESEED, Operation.PAUSE):
        if in_progress(model, operation, now):
            return Wait(Reason(Code.OPERATION_IN_PROGRESS, operation=operation.value))
    report = certificate_report(model, member)
    if report is None or report.rejected_epoch != model.record.epoch:
        return Wait(Reason(Code.RENEWING_CERTIFICATE, member=member.name))
    config = voters(model.record)
    for other in config:
        if _restarting(model, other, now):
            return Wait(Reason(Code.RESTARTING_EXPIRED, member=other.name))
    # An expired member still votes over the connections that it already has.
    unseen = tuple(m.name for m in config if may_serve_unseen(model, m, now))
    if unseen and not has_quorum(sum(answers(model, m) for m in config), len(config)):
        return Wait(Reason(Code.EXPIRY_UNCONFIRMED, members=unseen))
    if member.renewal != BY_OPERATOR and _interrupts_plain_clients(model, member, now):
        return Wait(Reason(Code.RESTART_INTERRUPTS_CLIENTS, member=member.name))
    return Granted()


def _interrupts_plain_clients(model: Model, member: Member, now: float) -> bool:
    """Return whether clients of a member with -tls-optional need the vote of `member`."""
    config, expired = voters(model.record), expired_voters(model, now)
    voting = [m for m in config if m in expired or answers(model, m)]
    others = sum(m != member for m in voting)
    serving = has_quorum(len(voting), len(config)) and any(m.scheme == "http" for m in voting)
    return serving and not has_quorum(others, len(config))


def recovery_blocker(model: Model, member: Member, now: float) -> Reason | None:
    """Return why this scheduler could not start an expired member again, or None."""
    tls, view = model.settings.tls, certificate_view(model, member)
    if view is not None and abs(view.clock_offset) >= CLOCK_SKEW_SECONDS:
        return Reason(Code.CLOCKS_DIFFER, member=member.name, seconds=abs(view.clock_offset))
    if tls is not None and tls.until <= model.unix_time(now):
        return Reason(Code.AUTHORITY_EXPIRED, until=iso(tls.until))
    if not has_usable_data(model, member):
        return Reason(Code.DATA_GONE, members=(member.name,))
    if artifacts_without_quorum(model, member) is None:
        ran, configured = (version_of(member),), model.settings.artifacts.etcd_version
        return Reason(Code.ETCD_OF_THE_DATA, members=(member.name,), ran=ran, given=configured)
    return volume_role_blocker(model, [member])


def _restarting(model: Model, member: Member, now: float) -> bool:
    """Return whether the next restart has to wait for that of `member`.

    Only one sandbox at a time is left without a task.  A member whose agent fails during its
    restart delays the others by -reseed-timeout.
    """
    timeout, restart = reseed_timeout(model), model.restarts.get(member.name)
    if model.is_being_killed(member) and not model.tasks[member.tasks[-1].id].unreachable:
        return True
    if member.renewal and model.has_exited(member):
        return now < model.member_lost_at.get(member.name, model.mesos.subscribed_at) + timeout
    # An earlier scheduler may have launched it.
    since = model.mesos.subscribed_at if restart is None else restart.restarted_at
    if not (restart or is_starting(model, member)) or now >= since + timeout:
        return False
    if answers(model, member) or expired_at(model, member, now) is not None:
        return False
    # etcd answers only once it has a quorum, so during an outage a valid certificate must suffice.
    return certificate_report(model, member) is None or not locked_out(model, now)

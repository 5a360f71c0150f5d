"""These queries decide which members have expired certificates.

A failed handshake is no proof, because this scheduler may have the wrong CA or a wrong clock.  The
executor must confirm the expiry, from the certificates that etcd uses and by etcd's own clock.
"""

from etcdmesos.cluster.queries.members import statuses
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.state.model import EXECUTOR_RUNNING_STATES, Model
from etcdmesos.cluster.state.observations import CertificateView
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol.orders import CertificateReport


def certificate_view(model: Model, member: Member) -> CertificateView | None:
    """Return what is known about the member's certificates, or None without TLS or a live task.

    What was learned before the last takeover (in another epoch) is ignored.
    """
    has_certificate = member.scheme == "https" or member.has_optional_tls
    if not member.tasks or not has_certificate:
        return None
    status = model.tasks.get(member.tasks[-1].id)
    if status is None or status.dead:
        return None
    view = model.task_view(status.task_id).certificates
    current = view is not None and view.epoch == model.record.epoch
    return view if current else CertificateView(epoch=model.record.epoch)


def certificate_report(model: Model, member: Member) -> CertificateReport | None:
    """Return the last report about the member's certificates, or None."""
    view = certificate_view(model, member)
    return None if view is None else view.report


def loaded_other_ca(model: Model, member: Member) -> bool:
    """Return whether the member reports other CA certificates than those in -ca-cert-file."""
    report, tls = certificate_report(model, member), model.settings.tls
    return bool(report and tls and set(report.expiry.authorities) != set(tls.authorities))


def answered_last_probe(model: Model, member: Member) -> bool:
    """Return whether `member` answered its last probe, which used a new connection."""
    view = model.member_view(member.name)
    failed = view.refusal or view.failing_since is not None or model.has_exited(member)
    return view.latest is not None and not failed


def certificate_expired_at(model: Model, member: Member, now: float) -> float | None:
    """Return the Unix time at which the member's certificates expired, or None if they did not.

    The agent's clock, this scheduler's clock and a failed probe must all agree.
    """
    report = certificate_report(model, member)
    view = model.member_view(member.name)
    probe_failed = view.refusal or view.failing_since is not None
    if report is None or not probe_failed:
        return None
    expires_at = report.expiry.usable_until
    return expires_at if expires_at < min(report.clock, model.unix_time(now)) else None


def expired_voters(model: Model, now: float) -> tuple[Member, ...]:
    """Return the voters whose certificates have expired, and whose executors accept commands."""
    if not any(view.certificates for view in model.task_views.values()):
        return ()
    expired = (m for m in voters(model.record) if certificate_expired_at(model, m, now) is not None)
    return tuple(m for m in expired if model.tasks[m.tasks[-1].id].state in EXECUTOR_RUNNING_STATES)


def may_serve_unobserved(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` may accept clients although it does not answer this scheduler."""
    if (
        answered_last_probe(model, member)
        or model.has_exited(member)
        or certificate_expired_at(model, member, now) is not None
    ):
        return False
    if any(s.state is TaskState.RUNNING and s.healthy for s in statuses(model, member)):
        return True  # its executor sees it serve
    # Without a failed probe, nothing shows that a started member does not serve.
    probe_failed = model.member_view(member.name).failing_since is not None
    return not probe_failed and not is_starting(model, member)


def is_starting(model: Model, member: Member) -> bool:
    """Return whether the member has a new task, whose executor has not seen it serve yet."""
    status = model.tasks.get(member.tasks[-1].id) if member.tasks else None
    if status is None:
        # Mesos has not reported yet on a member that was just restarted.
        return model.member_view(member.name).restart is not None
    return status.state in (TaskState.STAGING, TaskState.STARTING)


def expiry_blocks_clients(model: Model, now: float) -> bool:
    """Return whether expired certificates leave no voter to which a client could connect."""
    expired = expired_voters(model, now)
    # A member whose scheme is http still accepts clients without TLS.
    if not expired or any(member.scheme == "http" for member in expired):
        return False
    return not any(
        answered_last_probe(model, m) or may_serve_unobserved(model, m, now)
        for m in voters(model.record)
    )

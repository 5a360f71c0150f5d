"""These functions ask executors when their certificates expire, and to renew overdue ones."""

from attrs import evolve

from etcdmesos.cluster.queries.expiry import certificate_view
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.queries.revocations import lacks_revocations
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.observations import CertificateView
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.steps.revocations import add_revocations
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.protocol.orders import CertificateReport, DescribeCertificates

MAX_POLL_SECONDS = 600.0
"""Requests to an executor are at most this far apart."""


def poll_certificate_expiry(context: Context) -> Context:
    """Poll each executor for its certificates' expiry, and have overdue ones renewed."""
    model = context.model
    now = context.now
    if model.settings.tls is None:
        return context
    for member in reachable_members(model):
        view = certificate_view(model, member)
        if view is None or model.is_being_killed(member):
            continue
        due_at = view.asked_at + _poll_interval(model, view, now)
        if now < due_at:
            context = context.wake_by(due_at)
        else:
            context = _ask_for_expiry(context, member, view)
    return context


def _ask_for_expiry(context: Context, member: Member, view: CertificateView) -> Context:
    """Ask the member's executor about its certificates, and to renew them if that may help."""
    model = context.model
    now = context.now
    renew = view.report is not None and _renewal_may_help(model, view.report, now)
    task_id = member.tasks[-1].id
    command = DescribeCertificates(task_id=task_id, epoch=model.record.epoch, renew=renew)
    view = evolve(view, asked_at=now)
    context = context.update_task_view(task_id, certificates=view)
    context = context.emit(executor_message(member, command))
    return context.wake_by(now + _poll_interval(model, view, now))


def _poll_interval(model: Model, view: CertificateView, now: float) -> float:
    """Return the seconds between two requests for the expiry of a member's certificates."""
    report = view.report
    min_interval = model.settings.order_again  # the delay before any command is repeated
    if report is None:
        return min_interval
    expired = report.expiry.usable_until < model.unix_time(now)
    return min_interval if expired or _renewal_may_help(model, report, now) else MAX_POLL_SECONDS


def _renewal_may_help(model: Model, report: CertificateReport, now: float) -> bool:
    """Return whether the member needs a new certificate or revocation list, and may accept it."""
    tls = model.settings.tls
    expiry = report.expiry
    unix_now = model.unix_time(now)
    if tls is None or tls.until <= unix_now:
        return False  # This scheduler has no CA, or its CA has expired.
    if report.rejected_epoch == model.record.epoch:
        return False  # The member has already rejected a certificate from this scheduler.
    certificate_expires_at, ca_expires_at = expiry.own_until, tls.until
    overdue = certificate_expires_at < min(ca_expires_at, unix_now + tls.lifetime / 2)
    # etcd judges by the agent's time (`report.clock`), which may be ahead of ours.  A certificate
    # is usable until it expires, or all the CAs that verify it do.
    expired_by_agent_clock = expiry.usable_until < report.clock
    return overdue or expired_by_agent_clock or lacks_revocations(model, report)


def handle_certificate_report(
    context: Context, member: Member, report: CertificateReport
) -> Context:
    """Keep an executor's report on its certificates, and how far its clock is ahead of ours."""
    view = certificate_view(context.model, member)
    if view is None:
        return context
    offset = report.clock - context.model.unix_time(context.now)
    view = evolve(view, report=report, clock_offset=offset)
    context = add_revocations(context, report.revoked)
    return context.update_task_view(member.tasks[-1].id, certificates=view)

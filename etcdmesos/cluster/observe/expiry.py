"""Asks executors when their certificates expire, and has them renew those that are overdue."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.queries.expiry import certificate_view
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.state.certificates import CertificateView
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.tasks.messages import message
from etcdmesos.protocol.orders import CertificateReport, DescribeCertificates
from etcdmesos.statemachine.asking import doubling

LONGEST_PAUSE = 600.0
"""Seconds between two requests to an executor.  Executors of earlier versions never answer."""


def ask_for_expiry(context: Context) -> Context:
    """Ask each executor now and then, and often while its certificates need attention."""
    model, now = context.model, context.now
    if model.settings.tls is None:
        return context
    for member in reachable_members(model):
        view = certificate_view(model, member)
        if view is None or model.ending(member):
            continue
        if now < (due := view.asked_at + _pause(model, view, now)):
            context = context.wake_by(due)
            continue
        renew = view.report is not None and _renewal_may_help(model, view.report, now)
        task_id, epoch = member.tasks[-1].id, model.record.epoch
        order = DescribeCertificates(task_id=task_id, epoch=epoch, renew=renew)
        view = evolve(view, asked_at=now, times_asked=view.times_asked + 1)
        context = _with_view(context, member, view).emit(message(member, order))
        context = context.wake_by(now + _pause(model, view, now))
    return context


def _pause(model: Model, view: CertificateView, now: float) -> float:
    report, shortest = view.report, model.settings.order_again
    if report is None:
        return doubling(shortest, LONGEST_PAUSE, view.times_asked)
    expired = report.expiry.usable_until < model.unix_time(now)
    return shortest if expired or _renewal_may_help(model, report, now) else LONGEST_PAUSE


def _renewal_may_help(model: Model, report: CertificateReport, now: float) -> bool:
    """Return whether the member needs a new certificate, and may accept one from this scheduler."""
    tls, expiry, unix_now = model.settings.tls, report.expiry, model.unix_time(now)
    if tls is None or tls.until <= unix_now or report.rejected_epoch == model.record.epoch:
        return False
    overdue = expiry.own_until < min(tls.until, unix_now + tls.lifetime / 2)
    return overdue or expiry.usable_until < report.clock


def take_expiry(context: Context, member: Member, report: CertificateReport) -> Context:
    """Keep the report of the member's executor."""
    view = certificate_view(context.model, member)
    if view is None:
        return context
    offset = report.clock - context.model.unix_time(context.now)
    return _with_view(context, member, evolve(view, report=report, clock_offset=offset))


def _with_view(context: Context, member: Member, view: CertificateView) -> Context:
    model = context.model
    kept = {task: other for task, other in model.certificates.items() if model.record.owner(task)}
    return context.update(certificates={**kept, member.tasks[-1].id: view})

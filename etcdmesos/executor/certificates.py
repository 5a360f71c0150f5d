"""The member's certificate: asked for, installed, and renewed while etcd runs.

The scheduler signs for the key that was made here, and says when to ask again.  Mesos may lose a
message, and there may be no scheduler for days: so it is asked again until it has answered.
"""

from __future__ import annotations

from etcdmesos.etcd.errors import distrusts
from etcdmesos.executor.commands import (
    InstallCertificate,
    MakeKey,
    Prepare,
    ReadExpiry,
    SendMessage,
)
from etcdmesos.executor.events import ExpiryRead, KeyMade
from etcdmesos.executor.model import Context, Model
from etcdmesos.protocol.orders import (
    CertificateReport,
    CertificateRequest,
    DescribeCertificates,
    NewCertificate,
    encode,
)
from etcdmesos.statemachine.context import event_of

FOLDER = "tls"
CERTIFICATE = f"{FOLDER}/member.crt"
AUTHORITIES = f"{FOLDER}/ca.crt"

ASK_AGAIN = 1.0
"""Seconds without an answer, while etcd waits for the first certificate."""
RENEW_AGAIN = 0.05
ASK_AGAIN_MOST = 60.0
"""Later on it is that part of the time until renewal, and at most so long."""


def wanted(model: Model) -> bool:
    """Whether the member speaks TLS."""
    return model.spec is not None and model.spec.secure


def lacking(model: Model) -> bool:
    """Whether etcd cannot be started for want of a certificate."""
    return wanted(model) and not model.certificate.installed


def take_key(context: Context) -> Context:
    """There is a key: have it signed."""
    made = event_of(context, KeyMade)
    return context.with_certificate(public_key=made.public_key, key_file=made.key_file)


def take_certificate(context: Context, order: NewCertificate) -> Context:
    """To be installed; the last one counts."""
    return context.with_certificate(order=order)


def take_expiry_request(context: Context, order: DescribeCertificates) -> Context:
    """Note that the scheduler wants a report, and perhaps an early renewal."""
    ask_at = context.now if order.renew else context.model.certificate.ask_at
    return context.with_certificate(report_due=True, ask_at=ask_at)


def report_expiry(context: Context) -> Context:
    """Tell the scheduler when the certificates expire."""
    model, read = context.model, event_of(context, ExpiryRead)
    if model.task is None or not model.link.subscribed:
        return context
    report = CertificateReport(
        task_id=model.task.id,
        expiry=read.expiry,
        clock=read.clock,
        rejected_epoch=model.certificate.rejected_epoch,
    )
    return context.emit(SendMessage(data=encode(report)))


def plan_certificate(context: Context) -> Context:
    """Make a key, have it signed, install what comes, and ask for another one in time."""
    model, known = context.model, context.model.certificate
    if not wanted(model) or model.under_way(InstallCertificate):
        return context
    assert model.task is not None
    assert model.spec is not None
    if known.order is not None:
        install = InstallCertificate(
            certificate=known.order.certificate,
            certificate_file=CERTIFICATE,
            authorities=known.order.authorities,
            authorities_file=AUTHORITIES,
            server_name=model.spec.members_name,
        )
        return context.ask(install)
    # A report also shows that this task has the data, so it waits until that has been moved here.
    if known.report_due and known.installed and not model.under_way(ReadExpiry, Prepare):
        context = context.with_certificate(report_due=False).ask(ReadExpiry())
    if context.now < known.ask_at:
        return context.wake_by(known.ask_at)
    if not known.public_key:
        return context.ask(MakeKey())
    if not model.link.subscribed:
        return context
    request = CertificateRequest(
        task_id=model.task.id, epoch=model.record.epoch, public_key=known.public_key
    )
    again = context.now + known.ask_again
    context = context.with_certificate(ask_at=again).wake_by(again)
    return context.emit(SendMessage(data=encode(request)))


def installed(context: Context, reason: str) -> Context:
    """It is in its place; with a `reason` it could not be put there, and another one is asked
    for."""
    known = context.model.certificate
    order = known.order
    rejected = order.epoch if order is not None and distrusts(reason) else 0
    context = context.with_certificate(order=None, rejected_epoch=rejected, report_due=True)
    if reason or order is None:
        # The previous certificate stays valid for a long time, unless the CA has expired.
        pause = ASK_AGAIN_MOST if known.installed else known.ask_again
        return context.with_certificate(ask_at=context.now + pause).update(
            remark=f"a certificate cannot be used: {reason}"
        )
    again = min(max(ASK_AGAIN, RENEW_AGAIN * order.renew_after), ASK_AGAIN_MOST)
    said = "renewed" if known.installed else "installed"
    return context.with_certificate(
        installed=True, ask_at=context.now + order.renew_after, ask_again=again
    ).update(remark=f"{said} the member's certificate")

"""Certificates for members: which executor gets one, and with which names.

An executor only sends its public key.  The names and addresses in the certificate are those on
record for the member whose task it runs, so that it can't get another member's.  Requests are not
remembered here: an executor without an answer asks again.
"""

from __future__ import annotations

from etcdmesos.certificates.contents import RENEWED_AFTER, RENEWED_EVERY, of_member
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import SignCertificate
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.tasks.messages import message
from etcdmesos.protocol.orders import (
    BadMessage,
    CertificateRequest,
    NewCertificate,
    decode,
)
from etcdmesos.statemachine.context import event_of
from etcdmesos.statemachine.step import Event


def take_certificate_request(context: Context) -> Context:
    """Have the key of a member's executor signed, for that member."""
    model, event = context.model, event_of(context, e.ExecutorSaid)
    request = _request(event)
    tls = model.settings.tls
    if (
        request is None
        or tls is None
        or not model.in_charge
        or certificate_request_blocker(event, model)
        or _being_signed(model, request)
    ):
        return context
    member = model.record.holder(request.task_id)
    assert member is not None
    contents = of_member(
        framework=model.record.framework_name,
        member=member.name,
        places=(member.address, member.hostname),
        now=model.unix_time(context.now),
        lifetime=tls.lifetime,
        domain=tls.domain,
    )
    return context.ask(
        SignCertificate(task_id=request.task_id, public_key=request.public_key, contents=contents)
    )


def _being_signed(model: Model, request: CertificateRequest) -> bool:
    """After this scheduler stood still, a minute of requests comes at once."""
    return any(
        one.under_way
        and isinstance(one.command, SignCertificate)
        and (one.command.task_id, one.command.public_key) == (request.task_id, request.public_key)
        for one in model.commands_asked
    )


def certificate_request_blocker(event: Event, model: Model) -> Reason | None:
    """Return why the certificate that `event` requests is refused, or None.

    The result is also None if `event` requests no certificate.
    """
    request = _request(event) if isinstance(event, e.ExecutorSaid) else None
    if request is None or not model.in_charge:
        return None
    assert isinstance(event, e.ExecutorSaid)
    member = model.record.holder(request.task_id)
    task = member.tasks[-1] if member is not None else None
    requested = f"{event.executor_id} requested a certificate for {request.task_id}"
    if task is None:
        return refusal(f"{requested}, which is not a member's task")
    if (task.id, task.executor_id) != (request.task_id, event.executor_id):
        return refusal(f"{requested}, which it does not run")
    return None


def take_signed(context: Context) -> Context:
    """Hand a certificate to the executor that asked for it."""
    signed, model = event_of(context, e.CertificateSigned), context.model
    context = context.update(uncertified="")
    if not (model.in_charge and model.mesos.subscribed):
        return context
    member = model.record.holder(signed.task_id)
    if member is None or member.tasks[-1].id != signed.task_id:
        return context
    left = max(0.0, signed.until - model.unix_time(context.now))
    order = NewCertificate(
        task_id=signed.task_id,
        epoch=model.record.epoch,
        certificate=signed.certificate,
        authorities=signed.authorities,
        renew_after=max(RENEWED_EVERY, left * RENEWED_AFTER),
    )
    return context.emit(message(member, order))


def _request(event: e.ExecutorSaid) -> CertificateRequest | None:
    if b"certificate_request" not in event.data:
        return None  # quicker than decoding every report
    try:
        request = decode(event.data)
    except BadMessage:
        return None
    return request if isinstance(request, CertificateRequest) else None

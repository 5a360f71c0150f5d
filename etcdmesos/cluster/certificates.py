"""These actions issue the members' certificates, at the request of their executors.

An executor must never get another member's certificate.  So it sends only its public key, and the
names and addresses are taken from the record of the member whose task it runs.  Requests are not
queued: an executor that gets no answer asks again.
"""

from etcdmesos.certificates.contents import (
    MIN_RENEWAL_INTERVAL_SECONDS,
    RENEW_AFTER_SHARE,
    member_contents,
)
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import SignCertificate
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.steps.revocations import add_revocations
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.protocol.orders import (
    BadMessage,
    CertificateRequest,
    NewCertificate,
    decode,
)
from etcdmesos.statemachine.context import event_of
from etcdmesos.statemachine.step import Event


def handle_certificate_request(context: Context) -> Context:
    """Have a certificate signed for a member, if its executor's message is a valid request."""
    model = context.model
    event = event_of(context, e.ExecutorSaid)
    request = _decode_request(event)
    tls = model.settings.tls
    if request is None or tls is None or not model.may_change_record:
        return context
    if certificate_request_blocker(event, model) or _signing_in_progress(model, request):
        return context
    member = model.record.member_or_leftover_of_task(request.task_id)
    assert member is not None
    contents = member_contents(
        framework=model.record.framework_name,
        member=member.name,
        hosts=(member.address, member.hostname),
        now=model.unix_time(context.now),
        lifetime=tls.lifetime,
        domain=tls.domain,
    )
    context = add_revocations(context, request.revoked)
    revoked = None if request.revoked is None else context.model.record.revoked
    task_id, key = request.task_id, request.public_key
    return context.ask(
        SignCertificate(task_id=task_id, public_key=key, contents=contents, revoked=revoked)
    )


def _signing_in_progress(model: Model, request: CertificateRequest) -> bool:
    """Return whether a certificate is already being signed for this task and key.

    Executors repeat their requests, so a scheduler that was stalled receives many copies at once.
    """
    return any(
        sent.under_way
        and isinstance(sent.command, SignCertificate)
        and (sent.command.task_id, sent.command.public_key) == (request.task_id, request.public_key)
        for sent in model.commands_asked
    )


def certificate_request_blocker(event: Event, model: Model) -> Reason | None:
    """Return why the certificate that `event` requests is refused, or None.

    The result is also None if `event` requests no certificate.
    """
    if not isinstance(event, e.ExecutorSaid):
        return None
    request = _decode_request(event)
    if request is None:
        return None
    if not model.may_change_record:
        return None  # The request is ignored rather than refused, and the executor asks again.
    member = model.record.member_or_leftover_of_task(request.task_id)
    requested = f"{event.executor_id} requested a certificate for {request.task_id}"
    if member is None:
        return refusal(f"{requested}, which is not a member's task")
    task = member.tasks[-1]
    if (task.id, task.executor_id) != (request.task_id, event.executor_id):
        return refusal(f"{requested}, which it does not run")
    return None


def handle_certificate_signed(context: Context) -> Context:
    """Send a signed certificate to its executor, with the time after which to renew it."""
    signed = event_of(context, e.CertificateSigned)
    model = context.model
    context = context.update(certificate_failure="")
    if not (model.may_change_record and model.mesos.subscribed):
        return context
    member = model.record.member_or_leftover_of_task(signed.task_id)
    if member is None or member.tasks[-1].id != signed.task_id:
        return context
    valid_seconds = max(0.0, signed.until - model.unix_time(context.now))
    command = NewCertificate(
        task_id=signed.task_id,
        epoch=model.record.epoch,
        certificate=signed.certificate,
        authorities=signed.authorities,
        renew_after=max(MIN_RENEWAL_INTERVAL_SECONDS, valid_seconds * RENEW_AFTER_SHARE),
        revoked=signed.revoked,
        revocation_list=signed.revocation_list,
    )
    return context.emit(executor_message(member, command))


def _decode_request(event: e.ExecutorSaid) -> CertificateRequest | None:
    """Return the certificate request in an executor's message, or None if it is something else."""
    if b"certificate_request" not in event.data:
        return None  # This test is faster than decoding every message.
    try:
        request = decode(event.data)
    except BadMessage:
        return None
    return request if isinstance(request, CertificateRequest) else None

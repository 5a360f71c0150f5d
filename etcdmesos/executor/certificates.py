"""Requests and installs the member's certificate, and renews it while etcd runs.

The key is generated on the agent.  The scheduler signs a certificate for it, and says when to renew
that.  Mesos may lose a message, and there may be no scheduler for days, so the executor repeats its
request until it gets an answer.
"""

from etcdmesos.etcd.failures import FailureKind, failure_kind
from etcdmesos.etcd.options import option_name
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

TLS_FOLDER = "tls"
CERTIFICATE_FILE = f"{TLS_FOLDER}/member.crt"
CA_FILE = f"{TLS_FOLDER}/ca.crt"
REVOCATION_FILE = f"{TLS_FOLDER}/clients.crl"
_REVOCATION_OPTION = "client-crl-file"

RENEWAL_RETRY_SHARE = 0.05
"""An unanswered renewal is repeated after this share of `renew_after`, within these limits."""
MIN_RETRY_SECONDS = 1.0
MAX_RETRY_SECONDS = 60.0


def uses_tls(model: Model) -> bool:
    """Return whether the member uses TLS, and therefore needs a certificate."""
    return model.spec is not None and model.spec.needs_certificate


def lacks_certificate(model: Model) -> bool:
    """Return whether etcd cannot start because it needs a certificate and has none yet."""
    return uses_tls(model) and not model.certificate.installed


def revocation_arguments(model: Model) -> tuple[str, ...]:
    """Return etcd's option for the revocation list, if installed.  A missing file rejects all."""
    has_list = model.certificate.revoked is not None
    return (f"--{_REVOCATION_OPTION}={REVOCATION_FILE}",) if has_list else ()


def handle_key_made(context: Context) -> Context:
    """Record the newly generated key, so that a certificate can be requested for it."""
    event = event_of(context, KeyMade)
    return context.with_certificate(public_key=event.public_key, key_file=event.key_file)


def handle_new_certificate(context: Context, command: NewCertificate) -> Context:
    """Queue a certificate from the scheduler for installation, in place of any queued one."""
    return context.with_certificate(to_install=command)


def handle_describe_certificates(context: Context, command: DescribeCertificates) -> Context:
    """Record that the scheduler wants a CertificateReport, and perhaps an immediate renewal."""
    request_at = context.now if command.renew else context.model.certificate.request_at
    return context.with_certificate(report_due=True, request_at=request_at)


def report_expiry(context: Context) -> Context:
    """Tell the scheduler when the certificates expire."""
    model = context.model
    event = event_of(context, ExpiryRead)
    if model.task is None or not model.link.subscribed:
        return context
    report = CertificateReport(
        task_id=model.task.id,
        expiry=event.expiry,
        clock=event.clock,
        rejected_epoch=model.certificate.rejected_epoch,
        revoked=model.certificate.revoked,
    )
    return context.emit(SendMessage(data=encode(report)))


def plan_certificate(context: Context) -> Context:
    """Take the next step: generate a key, or request, install or renew the certificate."""
    model = context.model
    state = model.certificate
    if not uses_tls(model) or model.under_way(InstallCertificate):
        return context
    assert model.task is not None
    assert model.spec is not None
    if state.to_install is not None:
        install = InstallCertificate(
            certificate=state.to_install.certificate,
            certificate_file=CERTIFICATE_FILE,
            authorities=state.to_install.authorities,
            authorities_file=CA_FILE,
            server_name=model.spec.members_name,
            revocation_list=state.to_install.revocation_list,
            revocation_file=REVOCATION_FILE,
        )
        return context.ask(install)
    # Reading the expiry leads to a CertificateReport.  The scheduler takes that report as proof
    # that this task has the member's data, so wait until Prepare has moved the data here.
    if state.report_due and state.installed and not model.under_way(ReadExpiry, Prepare):
        context = context.with_certificate(report_due=False).ask(ReadExpiry())
    return _request_certificate_when_due(context)


def _request_certificate_when_due(context: Context) -> Context:
    """Ask the scheduler for a certificate once it is time.  Generate the key first if necessary."""
    model = context.model
    state = model.certificate
    assert model.task is not None
    if context.now < state.request_at:
        return context.wake_by(state.request_at)
    if not state.public_key:
        return context.ask(MakeKey())
    if not model.link.subscribed:
        return context
    assert model.spec is not None
    has_operators_list = _REVOCATION_OPTION in map(option_name, model.spec.options)
    request = CertificateRequest(
        task_id=model.task.id,
        epoch=model.record.epoch,
        public_key=state.public_key,
        revoked=None if has_operators_list else state.revoked or (),
    )
    retry_at = context.now + state.retry_seconds
    context = context.with_certificate(request_at=retry_at).wake_by(retry_at)
    return context.emit(SendMessage(data=encode(request)))


def handle_install_result(context: Context, error: str) -> Context:
    """Schedule the new certificate's renewal.  If it could not be installed, request another."""
    state = context.model.certificate
    received = state.to_install
    # If etcd's CAs do not trust the certificate, report the epoch of the scheduler that sent it.
    rejected_epoch = 0  # none was rejected
    if received is not None and failure_kind(context.event) is FailureKind.BAD_CERTIFICATE:
        rejected_epoch = received.epoch
    context = context.with_certificate(
        to_install=None, rejected_epoch=rejected_epoch, report_due=True
    )
    if error or received is None:
        # Without any certificate etcd cannot start, so ask again soon.  A renewal can wait: the
        # previous certificate stays valid for a long time, unless the CA has expired.
        pause = MAX_RETRY_SECONDS if state.installed else state.retry_seconds
        return context.with_certificate(request_at=context.now + pause).update(
            log_message=f"a certificate cannot be used: {error}"
        )
    # Decide how often to repeat the renewal request if the scheduler does not answer it.
    retry_seconds = min(
        max(MIN_RETRY_SECONDS, RENEWAL_RETRY_SHARE * received.renew_after), MAX_RETRY_SECONDS
    )
    verb = "renewed" if state.installed else "installed"
    return context.with_certificate(
        installed=True,
        request_at=context.now + received.renew_after,
        retry_seconds=retry_seconds,
        revoked=received.revoked,
    ).update(log_message=f"{verb} the member's certificate")

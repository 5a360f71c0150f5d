"""The command `revoke`, after which members reject a client's certificate.

`observe/expiry.py` then has each executor fetch the new list, together with a certificate.
"""

from attrs import evolve

from etcdmesos.certificates.serials import MAX_REVOKED, parse_serial, revocable
from etcdmesos.cluster.queries.revocations import revocation_warning
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.state.events import RevokeAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.steps.revocations import add_revocations
from etcdmesos.statemachine.context import event_of


def revoke_blocker(model: Model, text: str) -> Reason | None:
    """Return why the certificate with the serial number `text` cannot be revoked, or None."""
    tls, serial, revoked = model.settings.tls, parse_serial(text), model.record.revoked
    if not serial:
        return refusal(f"'{text:.80}' is not a serial number: write it in hex, as openssl does")
    if tls is None:
        return refusal("this cluster has no TLS, so its clients need no certificate")
    if serial in tls.serials or not revocable([serial]):
        return refusal(
            f"{serial} belongs to the CA, a member or a scheduler: rotate the CA instead"
        )
    if serial not in revoked and len(revoked) >= MAX_REVOKED:
        return refusal(f"{MAX_REVOKED} certificates are revoked already: rotate the CA instead")
    return None


def handle_revoke(context: Context) -> Context:
    """Save the serial number, and have the next check of the backups store it in one."""
    model, text = context.model, event_of(context, RevokeAsked).serial
    if blocker := request_blocker(model) or revoke_blocker(model, text):
        return reply_refused(context, blocker)
    serial = parse_serial(text)
    if is_new := serial not in model.record.revoked:
        checks = evolve(model.checks, due_at=context.now, outdated=True)
        context = add_revocations(context, [serial]).update(checks=checks)
    answer = f"certificate {serial} is revoked; its open connections last until members restart"
    if warning := revocation_warning(context.model):
        answer += f"; warning: {warning}"
    return reply_accepted(context, answer, changed=is_new)

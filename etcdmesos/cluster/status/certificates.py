"""Warnings about certificates that expire, and the next step once they have expired."""

from collections.abc import Iterator

from etcdmesos.cluster.queries.expiry import (
    certificate_expired_at,
    certificate_view,
    expired_voters,
    loaded_other_ca,
)
from etcdmesos.cluster.queries.revocations import revocation_warning
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.settings import TlsSettings
from etcdmesos.units import iso

CA_WARNING_LIFETIMES = 2.0
"""The warning about a CA certificate begins this many certificate lifetimes before its expiry."""
MEMBER_WARNING_LIFETIMES = 1 / 3
"""The warning about a member's own certificate begins when this part of a lifetime is left."""


def certificate_warnings(model: Model, now: float) -> Iterator[Reason]:
    """Yield what is wrong with the scheduler's CA, and with the certificates that members use."""
    tls = model.settings.tls
    unix_now = model.unix_time(now)
    ca_expired = tls is not None and unix_now >= tls.until  # this has its own warning below
    if model.certificate_failure and not ca_expired:
        yield Reason(Code.CERTIFICATE_REFUSED, said=model.certificate_failure)
    if warning := revocation_warning(model):
        yield warning
    if tls is None:
        return
    if tls.until < unix_now + CA_WARNING_LIFETIMES * tls.lifetime:
        code = Code.AUTHORITY_EXPIRED if ca_expired else Code.AUTHORITY_EXPIRES
        yield Reason(code, until=iso(tls.until))
    yield from _member_certificate_warnings(model, tls, now)


def _member_certificate_warnings(model: Model, tls: TlsSettings, now: float) -> Iterator[Reason]:
    """Yield one warning per certificate problem, with its members and their earliest expiry."""
    expiries_by_code: dict[Code, dict[str, float]] = {}
    for member in model.record.members:
        for code, until in _member_expiries(model, member, tls, now):
            expiries_by_code.setdefault(code, {})[member.name] = until
    for code, expiry_by_member in expiries_by_code.items():
        until = min(expiry_by_member.values())
        yield Reason(code, members=tuple(expiry_by_member), until=iso(until))


def _member_expiries(
    model: Model, member: Member, tls: TlsSettings, now: float
) -> Iterator[tuple[Code, float]]:
    """Yield a code and an expiry time for each certificate of the member that needs a warning.

    The member may have loaded another CA that expires before the scheduler's CA.  Or its own
    certificate may not have been renewed.
    """
    view = certificate_view(model, member)
    unix_now = model.unix_time(now)
    if view is None or view.report is None:
        return
    if certificate_expired_at(model, member, now) is not None:
        return  # a certificate that has already expired is reported by `diagnose_member`
    expiry = view.report.expiry
    member_expiry, member_ca_expiry = expiry.own_until, expiry.chain_until
    scheduler_ca_expiry = tls.until
    # Warning periods are multiples of the lifetime of a member's certificate.
    warning_horizon = unix_now + CA_WARNING_LIFETIMES * tls.lifetime
    ca_expires_early = member_ca_expiry < min(scheduler_ca_expiry, warning_horizon)
    if ca_expires_early and loaded_other_ca(model, member):
        yield Code.LOADED_CA_EXPIRES, member_ca_expiry
    expires_soon = member_expiry < unix_now + MEMBER_WARNING_LIFETIMES * tls.lifetime
    # A renewal would not help if the CA expires no later than the member's own certificate.
    if expires_soon and member_expiry < member_ca_expiry:
        yield Code.CERTIFICATE_NOT_RENEWED, member_expiry


def expiry_recovery_reason(model: Model, now: float) -> Reason | None:
    """Describe the restart of the first voter whose certificate has expired, or what blocks it.

    Return None if no voter's certificate has expired.
    """
    for member in expired_voters(model, now):
        blocker = gate.blocker(model, StopTask.of(member.tasks[-1]), now)
        return blocker or Reason(Code.RESTARTING_EXPIRED, member=member.name)
    return None

"""Warnings about certificates that expire, and the next step once they have expired."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.queries.expiry import (
    certificate_view,
    expired_at,
    expired_voters,
    loaded_other_ca,
)
from etcdmesos.cluster.queries.launch_config import current_launch_config
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.state.model import QUESTIONS, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.settings import TlsSettings
from etcdmesos.units import iso

CA_NOTICE = 2.0
"""The warning about a CA certificate begins this many certificate lifetimes before its expiry."""
OWN_NOTICE = 1 / 3
"""The warning about a member's own certificate begins when this part of a lifetime is left."""


def certificate_warnings(model: Model, now: float) -> Iterator[Reason]:
    """Yield what is wrong with the scheduler's CA, and with the certificates that members use."""
    tls, unix_now = model.settings.tls, model.unix_time(now)
    if model.uncertified and (tls is None or unix_now < tls.until):
        yield Reason(Code.CERTIFICATE_REFUSED, said=model.uncertified)
    if tls is None:
        return
    if tls.until < unix_now + CA_NOTICE * tls.lifetime:
        code = Code.AUTHORITY_EXPIRES if unix_now < tls.until else Code.AUTHORITY_EXPIRED
        yield Reason(code, until=iso(tls.until))
    affected: dict[Code, dict[str, float]] = {}
    for member in model.record.members:
        for code, until in _of_member(model, member, tls, now):
            affected.setdefault(code, {})[member.name] = until
    for code, dates in affected.items():
        earliest = {} if code is Code.LOADED_CA_UNKNOWN else {"until": iso(min(dates.values()))}
        yield Reason(code, members=tuple(dates), **earliest)


def _of_member(
    model: Model, member: Member, tls: TlsSettings, now: float
) -> Iterator[tuple[Code, float]]:
    """Yield what expires for `member` before the scheduler's CA does, and when."""
    view, unix_now = certificate_view(model, member), model.unix_time(now)
    if view is None or expired_at(model, member, now) is not None:
        return
    if view.report is None:
        wanted = current_launch_config(model.record, model.settings)["authority"]
        if view.times_asked >= QUESTIONS and member.given.get("authority") != wanted:
            yield Code.LOADED_CA_UNKNOWN, 0.0
        return
    expiry = view.report.expiry
    soon = min(tls.until, unix_now + CA_NOTICE * tls.lifetime)
    if expiry.chain_until < soon and loaded_other_ca(model, member):
        yield Code.LOADED_CA_EXPIRES, expiry.chain_until
    if expiry.own_until < min(expiry.chain_until, unix_now + OWN_NOTICE * tls.lifetime):
        yield Code.CERTIFICATE_NOT_RENEWED, expiry.own_until


def expiry_recovery(model: Model, now: float) -> Reason | None:
    """Return what the recovery from expired certificates does or waits for, or None."""
    for member in expired_voters(model, now):
        blocker = gate.blocker(model, StopTask.of(member.tasks[-1]), now)
        return blocker or Reason(Code.RESTARTING_EXPIRED, member=member.name)
    return None

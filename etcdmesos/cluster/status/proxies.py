"""Lists the proxies that have asked this scheduler lately, and warns about their certificates.

Their reports are not authenticated.  They are not part of the model, so no decision can use them.
"""

import math
from collections.abc import Sequence
from typing import Any

from attrs import frozen

from etcdmesos.certificates.contents import CLIENT_WARNING_SECONDS
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.protocol.proxy_report import ProxyReport
from etcdmesos.units import iso

MAX_NAMED_HOSTS = 5


@frozen(kw_only=True)
class SeenProxy:
    """The latest report of one proxy."""

    report: ProxyReport
    address: str
    """The IP address from which the report came."""


def proxy_list(proxies: Sequence[SeenProxy], unix_now: float) -> list[dict[str, Any]]:
    """Return the field `proxies` of /v1/status, with the earliest expiry first."""
    return [_proxy_json(proxy, unix_now) for proxy in sorted(proxies, key=_expiry_sort_key)]


def proxy_certificate_warning(proxies: Sequence[SeenProxy], unix_now: float) -> Reason | None:
    """Return one warning for the proxies whose certificates have expired.

    If there are none, warn about those that expire soon.  Return None if there are none either.
    """
    codes = {"expired": Code.PROXY_CERTIFICATE_EXPIRED, "expiring": Code.PROXY_CERTIFICATE_EXPIRES}
    for state, code in codes.items():
        if affected := [proxy for proxy in proxies if _certificate_state(proxy, unix_now) == state]:
            first = min(affected, key=_expiry_sort_key)
            return Reason(
                code, count=len(affected), host=first.report.host, until=iso(_expiry(first))
            )
    return None


def lockout_of(proxies: Sequence[SeenProxy], unix_now: float) -> Reason:
    """Return the warning that a rollout will require TLS, with the proxies that this locks out."""
    affected = [p for p in proxies if _certificate_state(p, unix_now) in ("none", "expired")]
    hosts = sorted({proxy.report.host for proxy in affected})
    if len(hosts) > MAX_NAMED_HOSTS:
        hosts[MAX_NAMED_HOSTS:] = [f"and {len(hosts) - MAX_NAMED_HOSTS} more"]
    return Reason(Code.ROLLOUT_REQUIRES_TLS, count=len(affected), hosts=tuple(hosts))


def _proxy_json(proxy: SeenProxy, unix_now: float) -> dict[str, Any]:
    expiry = proxy.report.certificate_expiry
    return {
        "host": proxy.report.host,
        "address": proxy.address,
        "listen": proxy.report.listen,
        "version": proxy.report.version,
        "certificate": _certificate_state(proxy, unix_now),
        "certificate_expires_at": "" if expiry is None else iso(expiry),
    }


def _certificate_state(proxy: SeenProxy, unix_now: float) -> str:
    expiry = proxy.report.certificate_expiry
    if expiry is None:
        return "none"
    if expiry <= unix_now:
        return "expired"
    return "expiring" if expiry <= unix_now + CLIENT_WARNING_SECONDS else "valid"


def _expiry(proxy: SeenProxy) -> float:
    """Return when the proxy's certificate expires (Unix time), or infinity if it has none."""
    expiry = proxy.report.certificate_expiry
    return math.inf if expiry is None else expiry


def _expiry_sort_key(proxy: SeenProxy) -> tuple[float, str, str, str]:
    """Return a sort key: the earliest certificate expiry first, with ties in a fixed order."""
    return _expiry(proxy), proxy.report.host, proxy.address, proxy.report.listen

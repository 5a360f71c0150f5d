"""What a proxy reports about itself, in a header of each GET /stats.

Any client of the admin port can send this header, so `decode` accepts only short, plain values.
"""

import json
import re

from attrs import asdict, fields_dict, frozen

from etcdmesos.units import YEAR_10000

HEADER = "Etcd-Mesos-Proxy"
TLS_PROTOCOL = "etcd-mesos-proxy"
"""A proxy offers this beside HTTP, so that a busy scheduler can refuse it before the handshake."""
MAX_HEADER_LENGTH = 4096
MAX_WORD_LENGTH = 100
_NOT_VISIBLE_ASCII = re.compile(r"[^!-~]")


@frozen(kw_only=True)
class ProxyReport:
    """One proxy, as it describes itself."""

    framework: str
    """The name of the framework whose cluster the proxy serves."""
    host: str
    listen: str
    """The address that its clients connect to."""
    version: str
    certificate_expiry: float | None
    """A Unix time, or None if the proxy has no certificates."""


def sanitize_header_field(text: str) -> str:
    """Return `text` as one short word of visible ASCII, as a proxy's report header requires."""
    return _NOT_VISIBLE_ASCII.sub("?", text[:MAX_WORD_LENGTH]) or "?"


def encode(report: ProxyReport) -> str:
    """Return a proxy's `report` as the value of an HTTP header, which is JSON in ASCII."""
    return json.dumps(asdict(report))


def decode(header: str) -> ProxyReport | None:
    """Parse the HTTP header in which a proxy describes itself, or return None if it is malformed.

    Unknown fields are ignored.
    """
    if len(header) > MAX_HEADER_LENGTH:
        return None
    try:
        document = json.loads(header)
        report = ProxyReport(**{name: document[name] for name in fields_dict(ProxyReport)})
    except ValueError, KeyError, TypeError, RecursionError:
        return None
    return report if _has_valid_fields(report) else None


def _has_valid_fields(report: ProxyReport) -> bool:
    """Return whether a report that was parsed from JSON has the expected types and values."""
    words = (report.host, report.listen, report.version)
    words_valid = all(
        isinstance(word, str) and word == sanitize_header_field(word) for word in words
    )
    expiry = report.certificate_expiry
    expiry_valid = expiry is None or (type(expiry) in (int, float) and 0 <= expiry < YEAR_10000)
    return isinstance(report.framework, str) and words_valid and expiry_valid

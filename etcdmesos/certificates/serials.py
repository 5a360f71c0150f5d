"""Serial numbers, by which certificates are revoked.  They are hex, without leading zeros."""

import re
from collections.abc import Iterable, Mapping
from typing import Any

MAX_REVOKED = 500
"""The whole list must fit into a backup's manifest, and etcd reads it for each connection."""
OWN_PREFIX = "7e7cd3e505c0ffee"
"""The serial numbers of members and schedulers begin with this.  Others are random."""

_TYPED = re.compile(r"(?:serial=)?(?:0x)?0*([1-9a-f][0-9a-f]{0,39})")


def parse_serial(text: str) -> str:
    """Return the serial number in `text`, as openssl or a browser prints it, or else ""."""
    match = _TYPED.fullmatch(re.sub(r"[\s:]", "", text[:200].lower()))
    return match[1] if match else ""


def revocable(serials: Iterable[object]) -> set[str]:
    """Return those of `serials` that are valid, and belong to no member or scheduler."""
    valid = {text for text in serials if isinstance(text, str) and parse_serial(text) == text != ""}
    return {serial for serial in valid if not serial.startswith(OWN_PREFIX)}


def revoked_in(settings: Iterable[Mapping[str, Any]]) -> tuple[str, ...]:
    """Return the revoked serial numbers in the first of some backups that has settings."""
    listed = next(filter(None, settings), {}).get("revoked")
    return tuple(listed) if isinstance(listed, list) else ()

"""Finds the leading scheduler's address in a standby's answer."""

from __future__ import annotations

import re


def admin_of(holder: object) -> str:
    """The leader's admin host:port in `holder`, a field of a standby's /stats; "" if it has
    none."""
    found = re.search(r", admin (\S+)$", str(holder))
    return found[1] if found else ""

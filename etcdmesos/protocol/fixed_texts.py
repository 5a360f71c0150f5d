"""The texts that programs of other versions read.  Their wording must never change."""

import re

DAMAGED_LOG_MESSAGE = "the member's log is damaged"
"""An executor's error.  etcd might start on such a log, and would have forgotten its votes."""
ADMIN_SEPARATOR = ", admin "
"""Precedes the host:port at the end of `holder` in /stats.  The dashboard reads it, too."""


def leader_admin_address(holder: object) -> str:
    """Return the leading scheduler's admin host:port in a standby's `holder`, or ""."""
    match = re.search(rf"{ADMIN_SEPARATOR}(\S+)$", str(holder))
    return match[1] if match else ""

"""Finds the leading scheduler's address in a standby's answer."""

import re


def leader_admin_address(holder: object) -> str:
    """Return the leading scheduler's admin host:port, or "" if `holder` does not contain it.

    `holder` is the field of a standby's /stats that describes the leader, in the form
    "<host>, process <pid>, admin <host:port>".
    """
    match = re.search(r", admin (\S+)$", str(holder))
    return match[1] if match else ""

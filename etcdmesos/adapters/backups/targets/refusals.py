"""Why a target rejected a request, and whether a retry may help.

Only the error's code and message are shown, because S3 repeats signatures in the rest.  The
executor uses this module, so it imports only the standard library.
"""

from __future__ import annotations

import json

LONGEST = 300
PASSING_STATUSES = (408, 429, 500, 502, 503, 504)
PASSING_CODES = frozenset(
    {
        "BadDigest",
        "BandwidthLimitExceeded",
        "InternalError",
        "PriorRequestNotComplete",
        "RequestLimitExceeded",
        "RequestThrottled",
        "RequestTimeout",
        "RequestTimeoutException",
        "ServiceUnavailable",
        "SlowDown",
        "Throttling",
        "ThrottlingException",
        "TooManyRequestsException",
    }
)
"""Of S3, whatever the status: what botocore asks again after."""


def said(body: bytes) -> str:
    """What S3, or WebHDFS, says in the body of a refusal; "" when it is neither's."""
    return s3_error(body) or webhdfs_error(body)


def s3_error(body: bytes) -> str:
    """`SlowDown: Please reduce your request rate.`; "" when `body` is no error of S3's."""
    # Not at the top: executors start quicker without it.
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(body.strip())  # noqa: S314 - from the server that has our backups
    except (ElementTree.ParseError, ValueError):
        return ""
    if root.tag.rpartition("}")[2] != "Error":
        return ""
    return _line(*(root.findtext(f"{{*}}{part}") or "" for part in ("Code", "Message")))


def webhdfs_error(body: bytes) -> str:
    """`StandbyException: Operation category READ is not supported …`; "" when it is none."""
    try:
        told = json.loads(body)["RemoteException"]
        return _line(str(told["exception"]), str(told.get("message", "")))
    except (ValueError, KeyError, TypeError, AttributeError):
        return ""


def code_of(line: str) -> str:
    """The code alone."""
    return line.partition(":")[0]


def may_pass(status: int, line: str) -> bool:
    """Whether the same request may be taken another time, as `said` has put the refusal."""
    return status in PASSING_STATUSES or code_of(line) in PASSING_CODES


def _line(code: str, message: str) -> str:
    # A Java message may be followed by where it was thrown.
    words = " ".join(message.partition("\n")[0].split())
    line = f"{code.strip()}: {words}" if words else code.strip()
    printable = "".join(char if char.isprintable() else "?" for char in line)
    return printable if len(printable) <= LONGEST else printable[: LONGEST - 1] + "…"


def what_to_set(status: int) -> str:
    """For a server that refuses and says nothing more; "" where nothing is known to help."""
    return _TO_SET.get(status, "")


_TO_SET = {
    401: "put valid credentials into -backup-credentials-file or -restore-credentials-file",
    409: "a WebDAV server does not create missing folders: create the cluster's folder first",
}

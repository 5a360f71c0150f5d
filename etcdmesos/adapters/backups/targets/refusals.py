"""Explains why a target rejected a request, and whether a retry may help.

Only the error's code and message are shown, because S3 repeats signatures in the rest.  The
executor uses this module, so it imports only the standard library.
"""

import json
lazy from xml.etree import ElementTree

MAX_MESSAGE_CHARS = 300
RETRYABLE_STATUSES = (408, 429, 500, 502, 503, 504)
RETRYABLE_CODES = frozenset(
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
"""The S3 error codes that botocore retries, regardless of the HTTP status."""


def error_message(body: bytes) -> str:
    """Return `CODE: MESSAGE` from the body of an S3 or WebHDFS error, or "" for any other body."""
    return s3_error(body) or webhdfs_error(body)


def s3_error(body: bytes) -> str:
    """Return an S3 error as in `SlowDown: Please reduce your request rate.`, or else ""."""
    try:
        root = ElementTree.fromstring(body.strip())  # noqa: S314 - from the server that has our backups
    except ElementTree.ParseError, ValueError:
        return ""
    if root.tag.rpartition("}")[2] != "Error":
        return ""
    return _format_error(*(root.findtext(f"{{*}}{part}") or "" for part in ("Code", "Message")))


def webhdfs_error(body: bytes) -> str:
    """Return a WebHDFS error as in `StandbyException: Operation category READ …`, or else ""."""
    try:
        remote_error = json.loads(body)["RemoteException"]
        return _format_error(str(remote_error["exception"]), str(remote_error.get("message", "")))
    except ValueError, KeyError, TypeError, AttributeError:
        return ""


def error_code(line: str) -> str:
    """Return the code from a `CODE: MESSAGE` line."""
    return line.partition(":")[0]


def is_retryable(status: int, line: str) -> bool:
    """Return whether a retry may succeed, judging by the status and the `error_message` line."""
    return status in RETRYABLE_STATUSES or error_code(line) in RETRYABLE_CODES


def _format_error(code: str, message: str) -> str:
    """Return "code: message" as one printable line of limited length."""
    # A Java message may be followed by a stack trace.
    words = " ".join(message.partition("\n")[0].split())
    line = f"{code.strip()}: {words}" if words else code.strip()
    printable = "".join(char if char.isprintable() else "?" for char in line)
    return (
        printable
        if len(printable) <= MAX_MESSAGE_CHARS
        else printable[: MAX_MESSAGE_CHARS - 1] + "…"
    )


def advice_for_status(status: int) -> str:
    """Return advice for an HTTP error that came without a message, or "" if there is none."""
    return _ADVICE_BY_STATUS.get(status, "")


_ADVICE_BY_STATUS = {
    401: "put valid credentials into -backup-credentials-file or -restore-credentials-file",
    409: "a WebDAV server does not create missing folders: create the cluster's folder first",
}

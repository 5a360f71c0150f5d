"""Tells what a failed call to a member proves, from the type of its error."""

import enum
import re

from etcdmesos.errors import CallFailed, CertificateRejected, Starved, Unanswered
from etcdmesos.etcd.errors import is_access_denied
from etcdmesos.statemachine.step import Event


class FailureKind(enum.Enum):
    """Why a call has failed."""

    OTHER = enum.auto()
    """For example, the connection was refused, closed or reset, or could not be made in time."""
    UNANSWERED = enum.auto()
    STARVED = enum.auto()
    BAD_CERTIFICATE = enum.auto()
    ACCESS_DENIED = enum.auto()

    @property
    def needs_more_time(self) -> bool:
        """Whether the same call might succeed with a longer timeout."""
        return self in (FailureKind.UNANSWERED, FailureKind.STARVED)

    @property
    def is_refusal(self) -> bool:
        """Whether our user or a certificate was rejected, which shows that the member runs."""
        return self in (FailureKind.BAD_CERTIFICATE, FailureKind.ACCESS_DENIED)


_KINDS = {
    Unanswered: FailureKind.UNANSWERED,
    Starved: FailureKind.STARVED,
    CertificateRejected: FailureKind.BAD_CERTIFICATE,
}
_CERTIFICATE_TEXT = re.compile(
    r"certificate is not trusted|TLS: .*(?:certificate|unknown ca)|CERTIFICATE_VERIFY_FAILED"
)


def failure_kind(outcome: Event) -> FailureKind:
    """Return the kind of the failure that a command's `outcome` reports.

    The text counts only if it is etcd's own error, or if a user's adapter has given no type.
    """
    reason = getattr(outcome, "reason", "")
    error_type = getattr(outcome, "error_type", Exception)
    if is_access_denied(reason):
        return FailureKind.ACCESS_DENIED
    if issubclass(error_type, CallFailed):
        kinds = (kind for base, kind in _KINDS.items() if issubclass(error_type, base))
        return next(kinds, FailureKind.OTHER)
    if _CERTIFICATE_TEXT.search(reason):
        return FailureKind.BAD_CERTIFICATE
    return FailureKind.UNANSWERED if "no answer" in reason else FailureKind.OTHER

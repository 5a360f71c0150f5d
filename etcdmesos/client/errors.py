"""The errors of the client library.  Invalid arguments raise BadUsage instead."""

from collections.abc import Sequence

from etcdmesos.errors import EtcdMesosError


class _Uncertain(EtcdMesosError):
    """An error after which the cluster may have changed."""

    @property
    def certain(self) -> bool:
        """Return False: the failed request may still have changed the cluster."""
        return False


class NoAnswer(_Uncertain):
    """No scheduler gave a valid response.  The request may still have been accepted."""


class AnswerLost(NoAnswer):
    """The active scheduler was sent a request, but its answer did not arrive."""


class Refused(EtcdMesosError):
    """A scheduler rejected the request.  The message says why."""


class InvalidRequest(Refused):
    """A scheduler rejected a value in the request."""


class NotServing(EtcdMesosError):
    """No member serves clients."""


class OperationFailed(_Uncertain):
    """The operation failed, or was cancelled or abandoned."""


class WaitTimeout(_Uncertain):
    """A wait has timed out.  The scheduler continues its work."""


class NoBackup(EtcdMesosError):
    """The requested backup or moment cannot be used."""

    def __init__(self, text: str, last_revision: int | None = None) -> None:
        super().__init__(text)
        self.last_revision = last_revision
        """If the change log is damaged, the last revision before the damage."""


class BackupOverdue(EtcdMesosError):
    """The newest backup is usable, but newer ones should exist."""


class KeyRestoreFailed(_Uncertain):
    """Some or all of the keys could not be put back."""


class NoLostWrites(EtcdMesosError):
    """No former member is known to have writes that the cluster lacks."""

    def __init__(self, text: str, lines: Sequence[str] = ()) -> None:
        super().__init__(text)
        self.lines = tuple(lines)
        """The message, with one line for each former member."""

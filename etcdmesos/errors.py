"""The exceptions for all expected errors, grouped by who has to act on them."""


class EtcdMesosError(Exception):
    """Base class of the errors below.  The message is one line, written for the user."""

    @property
    def certain(self) -> bool:
        """Return whether it is certain that nothing was changed; False if a response was lost."""
        return True


class BadUsage(EtcdMesosError):
    """The user supplied an invalid flag, address or file.  Daemons exit with status 2."""

    def __init__(self, text: str) -> None:
        """Join `text` into one line, because it may quote several lines of user input."""
        super().__init__(" ".join(text.split()))


class Unavailable(EtcdMesosError):
    """A resource such as a name server, a route or disk space is temporarily unavailable.
    Daemons exit with status 1, so that their supervisor restarts them."""


class DaemonFailed(EtcdMesosError):
    """A running daemon had to stop, for example because another scheduler took over.  Its program
    exits with status 1."""


class BadChart(EtcdMesosError):
    """A state chart is invalid.  The message has a line for each mistake, with its place in the
    file.  Daemons exit with status 2."""


class IllegalEvent(EtcdMesosError):
    """The chart declares this event impossible in this phase, so the sender has a bug."""


class InvariantBroken(EtcdMesosError):
    """A step would have violated an invariant.  Nothing from that step was saved or sent."""


class CallFailed(EtcdMesosError):
    """A call to a member has failed.  A subclass says what that proves about the member."""


class Unanswered(CallFailed):
    """The member accepted the connection, but did not respond in time.  It may only be slow."""


class CertificateRejected(CallFailed):
    """One side has rejected the other's certificate, so the member is running."""


class Starved(CallFailed):
    """This process lacked the CPU time or a free thread for the call, which proves nothing."""


class StoreError(EtcdMesosError):
    """Base class of the errors that a record store raises."""


class StoreUnavailable(StoreError):
    """The store did not answer; nothing was read or written."""


class StoreForbidden(StoreUnavailable):
    """The store denied access to this process.  Another process may have access."""


class RecordUnreadable(StoreError):
    """The stored data is not a valid record.  This must not be treated as a missing record."""


class RecordTooNew(RecordUnreadable):
    """A newer version wrote the record.  It is valid, but this version cannot read it."""


class SaveConflict(StoreError):
    """Another process changed the record after it was last read.  Nothing was written."""


class SaveUnknown(StoreError):
    """The response to a save was lost.  Read the record again to see whether it was written."""

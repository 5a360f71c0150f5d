"""Receives the progress and the warnings of the client library."""

from etcdmesos.loggers import get_logger
from etcdmesos.untrusted_text import printable

log = get_logger("etcdmesos.client")


class Reporter:
    """Logs each message.  Override its methods to send the messages elsewhere."""

    def info(self, text: str) -> None:
        """Report progress, or a detail of the result."""
        log.info("%s", printable(text))

    def warning(self, text: str) -> None:
        """Report a problem that does not stop the call."""
        log.warning("%s", printable(text))

    def caveat(self, text: str) -> None:
        """Report how the restored data may differ from the requested moment."""
        self.warning(text)

    def busy(self, text: str) -> None:
        """Explain a delay to a person who is watching."""
        self.info(text)

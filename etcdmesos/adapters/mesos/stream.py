"""Reads the response to one SUBSCRIBE from its socket, and decodes it into events.

The `connection` module interprets the events, and owns the deadlines and threads.

Importing pymesos installs a SIGINT handler and a log handler for stderr.  This module removes both,
because they are the program's choice.  Import it on the main thread, the only thread that may set
signal handlers.
"""

import contextlib
import logging
import signal
import ssl
from collections.abc import Mapping
from typing import Any, Protocol

import pymesos
from pymesos import process
from pymesos.process import Connection

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import (
    BLOCK_BYTES,
    Cancellation,
    Limits,
    RequestFailed,
    one_line,
    open_connection,
    reason_of,
)
from etcdmesos.adapters.mesos.http import (
    MasterAddress,
    certificate_hint,
    credentials_hint,
    https_hint,
)
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.loggers import get_logger
from etcdmesos.mesos import json_text
from etcdmesos.mesos.json_text import RecordIoDecoder
from http_parser.http import HttpParser

logger = get_logger(__name__)


def _restore_sigint_handler() -> None:
    """Remove the SIGINT handler that importing pymesos has installed."""
    # The program may have imported pymesos earlier and then set its own handler.  Keep that one.
    if signal.getsignal(signal.SIGINT) is process._handle_sigint:
        previous = process._prev_handler
        signal.signal(signal.SIGINT, signal.SIG_DFL if previous is None else previous)


def _silence_pymesos_logging() -> None:
    logger = logging.getLogger("pymesos")  # noqa: TID251
    logger.removeHandler(pymesos.handler)
    # pymesos logs whole events, and tracebacks for ordinary disconnections.  The adapter logs one
    # line instead.
    logger.setLevel(logging.CRITICAL)


_restore_sigint_handler()
_silence_pymesos_logging()


_MAX_ERROR_BODY_BYTES = 4096
_CONNECT_LIMITS = Limits(total=5.0)
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class StreamEnded(EtcdMesosError):
    """The event stream has ended or could not be opened.  The message says why."""


class NotReady(StreamEnded):
    """The master responded with 503, because it is still being elected or recovering."""


class Redirected(EtcdMesosError):
    """The master is not the leader, and redirected to `address`."""

    def __init__(self, address: MasterAddress) -> None:
        super().__init__(f"redirected to {address}")
        self.address = address


class StreamReader(Protocol):
    """The consumer of an event stream.  pymesos calls it the connection's callback."""

    stream_id: str | None

    def gen_request(self) -> bytes: ...

    def process_event(self, event: object) -> None: ...

    def on_close(self) -> None: ...


class EventStream(Connection):  # type: ignore[misc]
    """One connection to one master: sends the SUBSCRIBE and reads what comes back.

    pymesos reads 4 KiB at a time and slices a growing buffer, which is quadratic in an event's
    size; it raises on answers other than 200.  Here `read` is linear, and every end of the stream
    is a StreamEnded with a reason, or a Redirected.
    """

    peer = "master"
    peer_is_master = True
    """Whether the peer is a master, which must send a Mesos-Stream-Id.  An agent sends none."""

    def __init__(
        self,
        address: MasterAddress,
        reader: StreamReader,
        tls_identity: IdentityProvider | None = None,
        cancellation: Cancellation | None = None,
    ) -> None:
        """Connect to `address`, using `tls_identity` for HTTPS.  Raises StreamEnded on failure.

        `reader` supplies the SUBSCRIBE request, and receives the events.
        """
        self._address = address
        self._callback = reader
        self._parser = HttpParser()
        self._decoder = RecordIoDecoder()
        self._error_body = b""
        self._stream_id: str | None = None
        self._request = reader.gen_request()
        self.record_count = 0
        self._exit_stack = contextlib.ExitStack()
        connection = open_connection(
            address.url,
            limits=_CONNECT_LIMITS,
            tls_identity=tls_identity,
            cancellation=cancellation,
        )
        try:
            self._sock = self._exit_stack.enter_context(connection)
        except RequestFailed as error:
            # The hint names a flag that executors do not have.
            hint = certificate_hint(str(error)) if self.peer_is_master else ""
            raise StreamEnded(f"could not connect to {address}: {error}{hint}") from error
        self._sock.setblocking(False)
        self.connected = True

    def write(self) -> None:
        """Send as much of the request as the socket accepts.  Raises StreamEnded."""
        try:
            sent = self._sock.send(self._request)
        except _WOULD_BLOCK:
            return
        except OSError as error:
            raise StreamEnded(
                f"the connection to {self._address} broke: {reason_of(error)}"
            ) from error
        self._request = self._request[sent:]

    def read(self) -> None:
        """Read one block from the socket, and dispatch the events that it completes.

        Raises StreamEnded or Redirected.  All earlier events have then been dispatched, except
        those in the same block as a malformed frame.  Mesos resends the ones that matter.
        """
        try:
            # A block holds a whole TLS record, so no data stays buffered where poll cannot see it.
            block = self._sock.recv(BLOCK_BYTES)
        except _WOULD_BLOCK:
            return
        except OSError as error:
            reason = f"the connection to {self._address} broke: {reason_of(error)}"
            raise StreamEnded(reason + self._https_hint(reason)) from error
        valid_http = not block or self._parser.execute(block, len(block)) == len(block)
        if self._parser.is_headers_complete():
            self._process_headers()
            self._process_body(at_end=not (block and valid_http))
        if self._parser.is_message_complete():
            raise StreamEnded(f"the {self.peer} at {self._address} ended the event stream")
        if not block:
            reason = f"the {self.peer} at {self._address} closed the connection"
            raise StreamEnded(reason + self._https_hint(reason))
        if not valid_http:
            reason = f"{self._address} sent something that is not an HTTP response"
            raise StreamEnded(reason + self._https_hint(reason))

    def _https_hint(self, error_text: str) -> str:
        """Return a hint to try HTTPS, if the peer is a master that has sent no HTTP headers."""
        applies = self.peer_is_master and not self._parser.is_headers_complete()
        return https_hint(self._address, error_text) if applies else ""

    def timeout_reason(self) -> str:
        """Describe where the subscription attempt is stuck, for a timeout message."""
        if not self._parser.is_headers_complete():
            return f"{self._address} accepted the connection but did not respond"
        if self._stream_id is None:
            return self._rejection_message()
        return f"{self._address} sent no SUBSCRIBED"

    def close(self) -> None:
        self._exit_stack.close()
        self.connected = False
        self._callback.on_close()

    def _process_headers(self) -> None:
        """Store the stream id if the response is an event stream.  Raises Redirected for a 307."""
        if self._stream_id is not None:
            return
        status = self._parser.get_status_code()
        headers = {name.upper(): value for name, value in self._parser.get_headers().items()}
        if status == 307:
            raise Redirected(self._redirect_target(headers))
        # `_process_body` reports any other response as an error, together with its body.
        if status != 200 or not self._parser.is_chunked():
            return
        self._stream_id = headers.get("MESOS-STREAM-ID", "")
        if self.peer_is_master and not self._stream_id:
            # The master needs the id to reject calls from a superseded subscription.
            raise StreamEnded(f"{self._address} sent no Mesos-Stream-Id: not a Mesos master?")
        self._callback.stream_id = self._stream_id

    def _redirect_target(self, headers: Mapping[str, str]) -> MasterAddress:
        try:
            return self._address.redirect_target(headers.get("LOCATION", ""))
        except BadUsage as error:
            raise StreamEnded(f"{self._address}: {error}") from error

    def _process_body(self, *, at_end: bool) -> None:
        """Dispatch the received events, or collect the body of an error response and then raise.

        `at_end` means that no more bytes will arrive.
        """
        body = self._parser.recv_body()
        if self._stream_id is None:
            # The headers announced no event stream, so this is an error response.
            self._error_body += body
            done = at_end or self._parser.is_message_complete()
            if done or len(self._error_body) > _MAX_ERROR_BODY_BYTES:
                not_ready = self._parser.get_status_code() == 503
                raise (NotReady if not_ready else StreamEnded)(self._rejection_message())
            return
        try:
            records = self._decoder.feed(body)
        except ValueError as error:
            raise StreamEnded(f"{self._address} sent no event stream: {error}") from error
        for record in records:
            self.record_count += 1
            self._process_record(record)

    def _process_record(self, record: bytes) -> None:
        """Parse one RecordIO record of the stream as JSON, and pass the event on."""
        try:
            event: Any = json_text.loads(record)
        except (ValueError, RecursionError) as error:
            logger.warning("skipped an event that is not JSON", extra={"reason": str(error)})
            return
        self._callback.process_event(event)

    def _rejection_message(self) -> str:
        """Describe a response to SUBSCRIBE that is not an event stream."""
        status = self._parser.get_status_code()
        detail = "" if status != 200 else ", but not as an event stream"
        text = one_line(self._error_body)
        message = f"{self._address} answered {status}{detail}" + (f": {text}" if text else "")
        return message + (credentials_hint(status) if self.peer_is_master else "")

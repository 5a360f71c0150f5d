"""The answer to one SUBSCRIBE, read off its socket: pymesos' Connection with a linear-time read.

It turns bytes into events, or into the reason why there are none (any more).  What an event means,
deadlines and threads are `connection`'s.

Importing pymesos installs a SIGINT handler, and a handler for its log on stderr.  Both belong to
the program, so they are taken back here.  Import this on the main thread, as signal handlers
demand.
"""

from __future__ import annotations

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
    connected,
    one_line,
    reason_of,
)
from etcdmesos.adapters.mesos.http import MasterAddress, perhaps_https, remedy, untrusted
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.loggers import get_logger
from etcdmesos.mesos import json_text
from etcdmesos.mesos.json_text import RecordIoDecoder
from http_parser.http import HttpParser

logger = get_logger(__name__)


def _give_back_sigint() -> None:
    # Whoever imported pymesos first: its handler is only replaced while it still is the one.
    if signal.getsignal(signal.SIGINT) is process._handle_sigint:
        before = process._prev_handler
        signal.signal(signal.SIGINT, signal.SIG_DFL if before is None else before)


def _give_back_logging() -> None:
    logger = logging.getLogger("pymesos")  # noqa: TID251
    logger.removeHandler(pymesos.handler)
    # It logs whole events and tracebacks of ordinary disconnections; ours say the same in a line.
    logger.setLevel(logging.CRITICAL)


_give_back_sigint()
_give_back_logging()


_REFUSAL_BYTES_MAX = 4096
_CONNECTING = Limits(total=5.0)
_NOT_NOW = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class StreamEnded(EtcdMesosError):
    """There is no event stream (any more); the text says why."""


class NotReady(StreamEnded):
    """A master that is about to lead, or to finish its recovery, takes nobody yet (503)."""


class Redirected(EtcdMesosError):
    """This master does not lead, `address` does."""

    def __init__(self, address: MasterAddress) -> None:
        super().__init__(f"redirected to {address}")
        self.address = address


class StreamReader(Protocol):
    """Whom an event stream serves; pymesos calls it the connection's callback."""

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
    fenced = True
    """Whether the answer must carry a Mesos-Stream-Id: a master's does, an agent's does not."""

    def __init__(
        self,
        address: MasterAddress,
        reader: StreamReader,
        tls_identity: IdentityProvider | None = None,
        cancellation: Cancellation | None = None,
    ) -> None:
        """Connect, over HTTPS as `tls_identity`.  Raises StreamEnded when that fails."""
        self._address = address
        self._callback = reader
        self._parser = HttpParser()
        self._decoder = RecordIoDecoder()
        self._refusal = b""
        self._stream_id: str | None = None
        self._request = reader.gen_request()
        self.records = 0
        self._opened = contextlib.ExitStack()
        opening = connected(
            address.url, limits=_CONNECTING, tls_identity=tls_identity, cancellation=cancellation
        )
        try:
            self._sock = self._opened.enter_context(opening)
        except RequestFailed as error:
            hint = untrusted(str(error)) if self.fenced else ""  # executors have no such flag
            raise StreamEnded(f"could not connect to {address}: {error}{hint}") from error
        self._sock.setblocking(False)
        self.connected = True

    def write(self) -> None:
        """Send what the socket takes.  Raises StreamEnded."""
        try:
            sent = self._sock.send(self._request)
        except _NOT_NOW:
            return
        except OSError as error:
            raise StreamEnded(
                f"the connection to {self._address} broke: {reason_of(error)}"
            ) from error
        self._request = self._request[sent:]

    def read(self) -> None:
        """Take in one block and hand over the events it completes.

        Raises StreamEnded or Redirected.  Events before that have been handed over, except those
        that share a block with a malformed frame; Mesos repeats what matters of them.
        """
        try:
            # Over TLS that is all of a record: nothing is left that poll could not see.
            block = self._sock.recv(BLOCK_BYTES)
        except _NOT_NOW:
            return
        except OSError as error:
            said = f"the connection to {self._address} broke: {reason_of(error)}"
            raise StreamEnded(said + self._perhaps_https(said)) from error
        accepted = not block or self._parser.execute(block, len(block)) == len(block)
        if self._parser.is_headers_complete():
            self._take_head()
            self._take_body(at_end=not (block and accepted))
        if self._parser.is_message_complete():
            raise StreamEnded(f"the {self.peer} at {self._address} ended the event stream")
        if not block:
            said = f"the {self.peer} at {self._address} closed the connection"
            raise StreamEnded(said + self._perhaps_https(said))
        if not accepted:
            said = f"{self._address} sent something that is not an HTTP response"
            raise StreamEnded(said + self._perhaps_https(said))

    def _perhaps_https(self, said: str) -> str:
        """The flag belongs to masters, and to those who have not answered yet."""
        master = self.fenced and not self._parser.is_headers_complete()
        return perhaps_https(self._address, said) if master else ""

    def state(self) -> str:
        """How far it has come, for the reason of a time-out."""
        if not self._parser.is_headers_complete():
            return f"{self._address} accepted the connection but did not respond"
        if self._stream_id is None:
            return self._refused()
        return f"{self._address} sent no SUBSCRIBED"

    def close(self) -> None:
        self._opened.close()
        self.connected = False
        self._callback.on_close()

    def _take_head(self) -> None:
        if self._stream_id is not None:
            return
        status = self._parser.get_status_code()
        headers = {name.upper(): value for name, value in self._parser.get_headers().items()}
        if status == 307:
            raise Redirected(self._redirect_target(headers))
        if status != 200 or not self._parser.is_chunked():
            return
        self._stream_id = headers.get("MESOS-STREAM-ID", "")
        if self.fenced and not self._stream_id:
            # Without it no call could be fenced against a newer subscription.
            raise StreamEnded(f"{self._address} sent no Mesos-Stream-Id: not a Mesos master?")
        self._callback.stream_id = self._stream_id

    def _redirect_target(self, headers: Mapping[str, str]) -> MasterAddress:
        try:
            return self._address.redirected(headers.get("LOCATION", ""))
        except BadUsage as error:
            raise StreamEnded(f"{self._address}: {error}") from error

    def _take_body(self, *, at_end: bool) -> None:
        body = self._parser.recv_body()
        if self._stream_id is None:
            self._refusal += body
            done = at_end or self._parser.is_message_complete()
            if done or len(self._refusal) > _REFUSAL_BYTES_MAX:
                not_ready = self._parser.get_status_code() == 503
                raise (NotReady if not_ready else StreamEnded)(self._refused())
            return
        try:
            records = self._decoder.feed(body)
        except ValueError as error:
            raise StreamEnded(f"{self._address} sent no event stream: {error}") from error
        for record in records:
            self.records += 1
            self._take_record(record)

    def _take_record(self, record: bytes) -> None:
        try:
            event: Any = json_text.loads(record)
        except (ValueError, RecursionError) as error:
            logger.warning("skipped an event that is not JSON", extra={"reason": str(error)})
            return
        self._callback.process_event(event)

    def _refused(self) -> str:
        status = self._parser.get_status_code()
        chunked = "" if status != 200 else ", but not as an event stream"
        text = one_line(self._refusal)
        said = f"{self._address} answered {status}{chunked}" + (f": {text}" if text else "")
        return said + (remedy(status) if self.fenced else "")

"""Receives a snapshot from an executor, and passes it on as it arrives.

    PUT http://HOST:PORT/backup/<key>

The key is random, is sent only in a framework message, and is good for one request.  Nothing is
stored here, and the executor is read only as fast as the receiver takes the blocks.
"""

import asyncio
import contextlib
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError, Future

from starlette.requests import ClientDisconnect, Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from etcdmesos.adapters.http.artifacts import Ticket
from etcdmesos.adapters.http.connection import LONG_REQUEST
from etcdmesos.errors import EtcdMesosError

IDLE_SECONDS = 60.0
"""How long an executor may send nothing.  It gives up by itself before that."""

Receiver = Callable[[Iterator[bytes], int | None], None]
"""A function that consumes a snapshot in its own thread, given the blocks and any known size.

The blocks may raise UploadInterrupted.  The function must raise nothing and report its own outcome,
because the executor learns only whether the whole body was read.
"""


class UploadInterrupted(EtcdMesosError):
    """The executor did not send the whole snapshot."""


class Intake:
    """Expects one snapshot at a time.  May be used from any thread."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._expected: Ticket[Receiver] | None = None

    @property
    def route(self) -> Route:
        return Route("/backup/{key}", self._handle_upload, methods=["PUT"])

    def expect_upload(self, receive: Receiver, *, seconds: float) -> str:
        """Return a secret path that accepts one upload within `seconds`.  Earlier paths expire."""
        ticket = Ticket(receive, seconds)
        with self._lock:
            self._expected = ticket
        return f"/backup/{ticket.key}"

    def _claim(self, request: Request) -> Receiver | None:
        """Use up the request's key, and return its receiver, or None if it is wrong or expired."""
        with self._lock:
            expected = self._expected
            if expected is None or not expected.admits(request):
                return None
            self._expected = None
        return expected.action

    async def _handle_upload(self, request: Request) -> Response:
        """Pass an executor's snapshot to the receiver that waits for the URL's secret key."""
        length = request.headers.get("content-length", "")
        size = int(length) if length.isdecimal() else None
        receive = self._claim(request)
        if receive is None:
            return PlainTextResponse("no such backup is expected\n", status_code=404)
        request.scope[LONG_REQUEST] = True
        body = _Body(request)
        threading.Thread(
            target=body.give_to, args=(receive, size), name="backup-intake", daemon=True
        ).start()
        return Response(status_code=204 if await asyncio.wrap_future(body.complete) else 400)


class _Body:
    """The body of a request, for a thread outside the server's loop."""

    def __init__(self, request: Request) -> None:
        self._loop = asyncio.get_running_loop()
        self._stream = request.stream()
        self.complete = Future[bool]()
        """Resolves to whether the whole body has arrived."""
        self.complete.set_running_or_notify_cancel()

    def give_to(self, receive: Receiver, size: int | None) -> None:
        """Pass the body to `receive`, and then discard whatever it has not read."""
        blocks = self._blocks()
        receive(blocks, size)
        # If the receiver has failed, its reason is more useful than a cut connection.
        with contextlib.suppress(UploadInterrupted):
            for _ in blocks:
                pass

    def _blocks(self) -> Iterator[bytes]:
        """Yield the request's body, and then report in `complete` whether all of it arrived."""
        complete = False
        try:
            while block := self._wait_for_block():
                yield block
            complete = True
        finally:
            self.complete.set_result(complete)

    def _wait_for_block(self) -> bytes:
        """Fetch the next block from the server's loop, or b"" at the end of the body."""
        reading = self._read_block()
        try:
            return asyncio.run_coroutine_threadsafe(reading, self._loop).result(IDLE_SECONDS)
        except TimeoutError:
            raise UploadInterrupted(f"the executor sent nothing for {IDLE_SECONDS:g} s") from None
        except ClientDisconnect, CancelledError:
            raise UploadInterrupted("the connection to the executor was lost") from None
        except RuntimeError:  # the event loop is closed
            reading.close()
            raise UploadInterrupted("the scheduler is stopping") from None

    async def _read_block(self) -> bytes:
        return await anext(self._stream, b"")

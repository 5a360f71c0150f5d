"""Request code for all targets that use HTTP: shared connections, retries, downloads and paging.

`open_response` and `call` make one attempt.  A target passes them to `with_retries` or `download`,
so that each attempt is signed again, or goes to the server that is active by then.  Error messages
start with the argument `action`, such as "reading FILE".
"""

import atexit
import contextlib
import itertools
import math
import random
import time
import zlib
from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from urllib.parse import urlsplit

from attrs import evolve

from etcdmesos.adapters.backups.target import (
    IDLE_SECONDS,
    SHORT_LIMITS,
    NotThere,
    TargetBusy,
    TargetFailed,
    Withheld,
)
from etcdmesos.adapters.backups.targets.refusals import (
    advice_for_status,
    error_message,
    is_retryable,
)
from etcdmesos.adapters.certificates.client_files import UNKNOWN_ISSUER
from etcdmesos.adapters.http.client import (
    BLOCK_BYTES,
    BadResponse,
    Limits,
    NotConnected,
    RequestFailed,
    Response,
    request,
)
from etcdmesos.adapters.http.pool import Pool
from etcdmesos.untrusted_text import printable

MAX_RESPONSE_BYTES = 16 * 1024 * 1024
"""The largest response that is read into memory, such as an index or a page of a listing."""
PAUSES = (0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0)
"""Seconds before each retry, give or take a fifth."""
RETRY_SECONDS = 10.0
"""No retry starts later than this after the first failure, so a timeout is retried only once."""
_CA_ADVICE = " (install its CA on schedulers and agents, or set SSL_CERT_FILE, not AWS_CA_BUNDLE)"
ALIVE_SECONDS = 10.0
"""An unreachable or silent server is retried only if it has answered this recently."""
MAX_PAGES = 5000
SLOWEST_BYTES_PER_SECOND = 256 * 1024
"""The time limit of a write allows for this speed."""
_STORED_BYTES_PER_SECOND = 8 * 1024 * 1024
"""A server that has received a file may be silent while it stores it at this speed."""

CONNECTIONS = Pool()
"""Shared by the whole process, because many commands open a target of their own."""
atexit.register(CONNECTIONS.close)
_answered_at: dict[str, float] = {}
"""The time of the last response from each host:port."""

Explain = Callable[[bytes], str]
"""A function that turns an error's body into one line without secrets, or into ""."""
Get = Callable[[Mapping[str, str], Limits], AbstractContextManager[Response]]
"""One attempt to read a file, with additional headers.  It must accept `CONTENT_STATUSES`."""
CONTENT_STATUSES = (200, 206)


# One attempt


@contextlib.contextmanager
def open_response(
    method: str,
    url: str,
    action: str,
    limits: Limits,
    *,
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    ok_statuses: Collection[int],
    explain: Explain = error_message,
    on_refusal: Callable[[Response, bytes], None] | None = None,
) -> Iterator[Response]:
    """Send one request, and yield the response if its status is in `ok_statuses`.

    Otherwise raises TargetFailed with a message that starts with `action`.  `on_refusal` first gets
    the error response with its body, and may raise a more specific error.
    """
    # Send the body in blocks, because each write must finish within the idle timeout.
    blocks = (body[at : at + BLOCK_BYTES] for at in range(0, len(body), BLOCK_BYTES))
    server = url.partition("://")[2].partition("/")[0]
    began = time.monotonic()
    try:
        with request(
            method,
            url,
            headers=headers,
            body=blocks,
            length=len(body),
            limits=limits,
            proxied=True,
            pool=CONNECTIONS,
        ) as response:
            _answered_at[server] = time.monotonic()
            if response.status in ok_statuses:
                yield response
                return
            error_body = response.body(MAX_RESPONSE_BYTES)
    except RequestFailed as error:
        error_type = TargetBusy if _is_worth_retrying(error, server, began) else TargetFailed
        advice = _CA_ADVICE if UNKNOWN_ISSUER.search(str(error)) else ""
        raise error_type(f"{action}: {error}{advice}") from error
    if on_refusal:
        on_refusal(response, error_body)
    raise _error_for_status(action, response, explain(error_body))


def _is_worth_retrying(error: RequestFailed, server: str, began: float) -> bool:
    """Return whether to repeat a request that was sent to `server` at `began`, and failed."""
    if isinstance(error, BadResponse):
        return False
    if isinstance(error, NotConnected) or isinstance(error.__cause__, TimeoutError):
        # A silent server is worth a retry only if it has answered recently.
        return _answered_at.get(server, -math.inf) >= began - ALIVE_SECONDS
    return True


def _error_for_status(action: str, response: Response, explanation: str) -> TargetFailed:
    """Return the exception for an error response.  `explanation` is from its body, or empty."""
    reason = explanation or _describe_redirect(response) or advice_for_status(response.status)
    message = f"{action}: refused with {response.status}" + (f" ({reason})" if reason else "")
    if is_retryable(response.status, reason):
        return TargetBusy(message)
    error_type = {403: Withheld, 404: NotThere}.get(response.status, TargetFailed)
    return error_type(message)


def call(
    method: str,
    url: str,
    action: str,
    limits: Limits,
    *,
    headers: Mapping[str, str],
    body: bytes = b"",
    ok_statuses: Collection[int] = (200, 201, 204),
) -> bytes:
    """Send one request, and return the response's body.  Raises TargetFailed."""
    with open_response(
        method, url, action, limits, headers=headers, body=body, ok_statuses=ok_statuses
    ) as response:
        return response.body(MAX_RESPONSE_BYTES)


def _describe_redirect(response: Response) -> str:
    """Return a message that names a redirect's destination, or "" if this is no redirect.

    The redirect is not followed, because that would send secrets to another server.
    """
    with contextlib.suppress(ValueError):
        location = urlsplit(response.headers.get("location", ""))
        if 300 <= response.status < 400 and location.scheme and location.hostname:
            return f"this address redirects to {location.scheme}://{printable(location.netloc.rpartition('@')[2])}"
    return ""


def write_limits(size: int) -> Limits:
    """Return the timeouts for writing a file of `size` bytes."""
    return Limits(
        idle=SHORT_LIMITS.idle + size // _STORED_BYTES_PER_SECOND,
        total=SHORT_LIMITS.total + size // SLOWEST_BYTES_PER_SECOND,
    )


# Retries


def with_retries[T](attempt: Callable[[Limits], T], limits: Limits = SHORT_LIMITS) -> T:
    """Repeat `attempt` while it raises TargetBusy.  All attempts together stay within `limits`."""
    backoff = _Backoff(limits)
    while True:
        try:
            return attempt(backoff.limits())
        except TargetBusy as error:
            backoff.pause_or_raise(error)


class _Backoff:
    """The time and the retries that are left for one request."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._deadline = time.monotonic() + limits.total
        # The time of each failure since data last arrived.
        self._failures: list[float] = []

    def limits(self) -> Limits:
        """Return the timeouts for the next attempt, which gets only the time that remains."""
        return evolve(
            self._limits, total=self._deadline - time.monotonic(), reported_total=self._limits.total
        )

    def note_progress(self) -> None:
        """Reset the retry count, because data has arrived."""
        self._failures.clear()

    def pause_or_raise(self, error: TargetBusy) -> None:
        """Sleep before the next retry, or raise `error` if the retries or the time are used up."""
        self._failures.append(now := time.monotonic())
        if len(self._failures) > len(PAUSES):
            raise error
        pause = PAUSES[len(self._failures) - 1] * random.SystemRandom().uniform(0.8, 1.2)
        if now + pause >= min(self._deadline, self._failures[0] + RETRY_SECONDS):
            raise error
        time.sleep(pause)


@contextlib.contextmanager
def download(get: Get, action: str, seconds: float) -> Iterator[Iterator[bytes]]:
    """Yield a file's blocks, as `Target.read` does.  An interrupted download is resumed."""
    idle = min(IDLE_SECONDS, max(SHORT_LIMITS.idle, seconds / 3))  # leaves time for a retry
    blocks = _Download(action).blocks(get, _Backoff(Limits(idle=idle, total=seconds)))
    with contextlib.closing(blocks):
        first = tuple(itertools.islice(blocks, 1))  # raises now if the file is missing
        yield itertools.chain(first, blocks)


class _Download:
    """Joins the responses of several attempts, but never those of two versions of the file."""

    def __init__(self, action: str) -> None:
        """`action`, such as "reading FILE", starts the error messages."""
        self._changed_message = f"{action}: the file changed while it was being read"
        self._size = self._checksum = 0
        """The size and the CRC of the bytes delivered so far."""
        self._etag = ""

    def blocks(self, get: Get, backoff: _Backoff) -> Generator[bytes]:
        """Yield the file's blocks.  Retries ask for a range if the server sent a strong ETag."""
        while True:
            # One byte is read again, because a range that starts at the end would be rejected.
            ranged = self._size and self._etag.startswith('"')
            headers = {"Range": f"bytes={self._size - 1}-"} if ranged else {}
            try:
                with get(headers, backoff.limits()) as response:
                    if ranged and response.status == 206:
                        remaining = self._resume_from_range(response)
                    else:
                        remaining = self._resume_from_start(response)
                    for block in filter(None, remaining):
                        self._size += len(block)
                        self._checksum = zlib.crc32(block, self._checksum)
                        backoff.note_progress()
                        yield block
                    return
            except TargetBusy as error:
                backoff.pause_or_raise(error)

    def _resume_from_range(self, response: Response) -> Iterator[bytes]:
        """Yield a range response without its first, repeated byte.  The ETag must be unchanged."""
        if response.headers.get("etag") != self._etag:
            raise TargetFailed(self._changed_message)
        blocks = response.blocks()
        yield next(blocks, b"")[1:]
        yield from blocks

    def _resume_from_start(self, response: Response) -> Iterator[bytes]:
        """Yield a repeated download, without the bytes already delivered, whose CRC must match."""
        blocks = response.blocks()
        skip = self._size
        checksum = 0
        rest = b""
        while skip and (block := next(blocks, b"")):
            old, rest = block[:skip], block[skip:]
            skip -= len(old)
            checksum = zlib.crc32(old, checksum)
        if skip or checksum != self._checksum:
            raise TargetFailed(self._changed_message)
        self._etag = response.headers.get("etag", "")
        yield rest
        yield from blocks


# Listings

Query = Mapping[str, str]


def all_pages[T](
    page: Callable[[Query], tuple[Sequence[T], Query | None]], query: Query, action: str
) -> tuple[T, ...]:
    """Return all entries of a paged listing.  Raises TargetFailed if the pages repeat or never end.

    `page` returns the entries for a query, and the query for the next page if there is one.
    """
    seen: dict[T, None] = {}
    for _ in range(MAX_PAGES):
        entries, next_query = page(query)
        repeated = bool(entries) and all(entry in seen for entry in entries)
        seen.update(dict.fromkeys(entries))
        if next_query is None:
            return tuple(seen)
        if repeated or next_query == query:
            break
        query = next_query
    raise TargetFailed(
        f"{action}: the server cut the list off after {len(seen)} names and does not send the "
        "rest: check the server and any proxy before it"
    )

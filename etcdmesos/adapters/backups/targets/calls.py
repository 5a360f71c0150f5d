"""The request path of all targets that speak HTTP: shared connections, retries, downloads, pages.

`answered` and `call` make one attempt.  A target passes them to `retried` or `download`, so that
each attempt is signed again, or goes to the server that is active by then.
"""

from __future__ import annotations

import atexit
import contextlib
import itertools
import math
import random
import time
import zlib
from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import TypeVar
from urllib.parse import urlsplit

from attrs import evolve

from etcdmesos.adapters.backups.target import (
    IDLE_SECONDS,
    SHORT,
    NotThere,
    TargetBusy,
    TargetFailed,
    Withheld,
)
from etcdmesos.adapters.backups.targets.refusals import (
    may_pass,
    said,
    what_to_set,
)
from etcdmesos.adapters.http.client import (
    BLOCK_BYTES,
    BadAnswer,
    Limits,
    NotConnected,
    RequestFailed,
    Response,
    request,
)
from etcdmesos.adapters.http.pool import Pool
from etcdmesos.untrusted_text import printable

T = TypeVar("T")

ANSWER_BYTES = 16 * 1024 * 1024
"""The largest response that is read into memory, such as an index or a page of a listing."""
PAUSES = (0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0)
"""Seconds before each retry, give or take a fifth."""
RETRY_SECONDS = 10.0
"""No retry starts later than this after the first failure, so a timeout is retried only once."""
ALIVE_SECONDS = 10.0
"""An unreachable or silent server is retried only if it has answered this recently."""
MOST_PAGES = 5000
SLOWEST_BYTES_PER_SECOND = 256 * 1024
"""The time limit of a write allows for this speed."""
_STORED_BYTES_PER_SECOND = 8 * 1024 * 1024
"""A server that has received a file may be silent while it stores it at this speed."""

CONNECTIONS = Pool()
"""Shared by the whole process, because many commands open a target of their own."""
atexit.register(CONNECTIONS.close)
_answered_at: dict[str, float] = {}
"""By host:port."""

Explain = Callable[[bytes], str]
"""What a refusal's body says, in a line without secrets; "" for nothing."""
Get = Callable[[Mapping[str, str], Limits], AbstractContextManager[Response]]
"""One attempt to read a file, with additional headers.  Must accept the statuses in `CONTENT`."""
CONTENT = (200, 206)


# One attempt


@contextlib.contextmanager
def answered(
    method: str,
    url: str,
    what: str,
    limits: Limits,
    *,
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    welcome: Collection[int],
    explain: Explain = said,
    on_refusal: Callable[[Response, bytes], None] | None = None,
) -> Iterator[Response]:
    """The response, if its status is `welcome`.  Raises TargetFailed, starting with `what`.

    `on_refusal` gets any other response with its body, and may raise a more specific error.
    """
    # In blocks, as each must be sent within the idle limit.
    blocks = (body[at : at + BLOCK_BYTES] for at in range(0, len(body), BLOCK_BYTES))
    server, began = url.partition("://")[2].partition("/")[0], time.monotonic()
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
        ) as answer:
            _answered_at[server] = time.monotonic()
            if answer.status in welcome:
                yield answer
                return
            refusal = answer.body(ANSWER_BYTES)
    except RequestFailed as error:
        silent = isinstance(error, NotConnected) or isinstance(error.__cause__, TimeoutError)
        dead = silent and _answered_at.get(server, -math.inf) < began - ALIVE_SECONDS
        final = dead or isinstance(error, BadAnswer)
        raise (TargetFailed if final else TargetBusy)(f"{what}: {error}") from error
    if on_refusal:
        on_refusal(answer, refusal)
    why = explain(refusal) or _moved_to(answer) or what_to_set(answer.status)
    line = f"{what}: refused with {answer.status}" + (f" ({why})" if why else "")
    kind = {403: Withheld, 404: NotThere}.get(answer.status, TargetFailed)
    raise (TargetBusy if may_pass(answer.status, why) else kind)(line)


def call(
    method: str,
    url: str,
    what: str,
    limits: Limits,
    *,
    headers: Mapping[str, str],
    body: bytes = b"",
    welcome: Collection[int] = (200, 201, 204),
) -> bytes:
    """The body of the response.  Raises TargetFailed."""
    with answered(method, url, what, limits, headers=headers, body=body, welcome=welcome) as answer:
        return answer.body(ANSWER_BYTES)


def _moved_to(answer: Response) -> str:
    """The server to which a redirect leads, for the operator: it is followed nowhere, as what we
    send there would be secrets."""
    with contextlib.suppress(ValueError):
        to = urlsplit(answer.headers.get("location", ""))
        if 300 <= answer.status < 400 and to.scheme and to.hostname:
            return (
                f"this address redirects to {to.scheme}://{printable(to.netloc.rpartition('@')[2])}"
            )
    return ""


def writing(size: int) -> Limits:
    """The limits of writing a file of `size` bytes."""
    return Limits(
        idle=SHORT.idle + size // _STORED_BYTES_PER_SECOND,
        total=SHORT.total + size // SLOWEST_BYTES_PER_SECOND,
    )


# Retries


def retried(attempt: Callable[[Limits], T], limits: Limits = SHORT) -> T:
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
        self._until = time.monotonic() + limits.total
        self._failures: list[float] = []

    def limits(self) -> Limits:
        return evolve(self._limits, total=self._until - time.monotonic(), whole=self._limits.total)

    def note_progress(self) -> None:
        self._failures.clear()

    def pause_or_raise(self, error: TargetBusy) -> None:
        self._failures.append(now := time.monotonic())
        if len(self._failures) > len(PAUSES):
            raise error
        pause = PAUSES[len(self._failures) - 1] * random.SystemRandom().uniform(0.8, 1.2)
        if now + pause >= min(self._until, self._failures[0] + RETRY_SECONDS):
            raise error
        time.sleep(pause)


@contextlib.contextmanager
def download(get: Get, what: str, seconds: float) -> Iterator[Iterator[bytes]]:
    """A file's blocks, as `Target.read` returns them.  A download that breaks is continued."""
    idle = min(IDLE_SECONDS, max(SHORT.idle, seconds / 3))  # leaves time for a retry
    blocks = _Download(what).blocks(get, _Backoff(Limits(idle=idle, total=seconds)))
    with contextlib.closing(blocks):
        first = tuple(itertools.islice(blocks, 1))  # raises now if the file is missing
        yield itertools.chain(first, blocks)


class _Download:
    """Joins the responses of several attempts, but never those of two versions of the file."""

    def __init__(self, what: str) -> None:
        self._changed = f"{what}: the file changed while it was being read"
        self._size = self._checksum = 0
        """Of the bytes delivered so far."""
        self._etag = ""

    def blocks(self, get: Get, backoff: _Backoff) -> Generator[bytes, None, None]:
        while True:
            # One byte is read again, because a range that starts at the end would be rejected.
            ranged = self._size and self._etag.startswith('"')
            headers = {"Range": f"bytes={self._size - 1}-"} if ranged else {}
            try:
                with get(headers, backoff.limits()) as answer:
                    rest = self._of_range if ranged and answer.status == 206 else self._of_whole
                    for block in filter(None, rest(answer)):
                        self._size += len(block)
                        self._checksum = zlib.crc32(block, self._checksum)
                        backoff.note_progress()
                        yield block
                    return
            except TargetBusy as error:
                backoff.pause_or_raise(error)

    def _of_range(self, answer: Response) -> Iterator[bytes]:
        if answer.headers.get("etag") != self._etag:
            raise TargetFailed(self._changed)
        blocks = answer.blocks()
        yield next(blocks, b"")[1:]
        yield from blocks

    def _of_whole(self, answer: Response) -> Iterator[bytes]:
        """Skip the bytes that were delivered, and check that they are the same."""
        blocks, skip, checksum, rest = answer.blocks(), self._size, 0, b""
        while skip and (block := next(blocks, b"")):
            old, rest = block[:skip], block[skip:]
            skip, checksum = skip - len(old), zlib.crc32(old, checksum)
        if skip or checksum != self._checksum:
            raise TargetFailed(self._changed)
        self._etag = answer.headers.get("etag", "")
        yield rest
        yield from blocks


# Listings

Query = Mapping[str, str]


def all_pages(
    page: Callable[[Query], tuple[Sequence[T], Query | None]], query: Query, what: str
) -> tuple[T, ...]:
    """All entries of a listing, or TargetFailed.  `page` returns the entries for a query, and the
    query for the next page if there is one."""
    found: dict[T, None] = {}
    for _ in range(MOST_PAGES):
        entries, following = page(query)
        repeated = bool(entries) and all(entry in found for entry in entries)
        found.update(dict.fromkeys(entries))
        if following is None:
            return tuple(found)
        if repeated or following == query:
            break
        query = following
    raise TargetFailed(
        f"{what}: the server cut the list off after {len(found)} names and does not send the rest: "
        "check the server and any proxy before it"
    )

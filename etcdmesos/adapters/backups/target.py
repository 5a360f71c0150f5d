"""What every target can do, the one error they raise, and the simplest of them: a folder."""

from __future__ import annotations

import contextlib
import copy
import errno
import json
import os
import re
import shutil
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Protocol, TypeVar
from urllib.parse import urlsplit

from etcdmesos.adapters.http.client import BLOCK_BYTES, Limits, RequestFailed, Response, request
from etcdmesos.errors import EtcdMesosError
from etcdmesos.foreign_text import printable
from etcdmesos.protocol.orders import Means, UploadTarget

T = TypeVar("T")

SMALL_BYTES = 1024 * 1024
"""The most that is read of an answer at once: manifests, listings of one page."""
SHORT = Limits(idle=10.0, total=30.0)
"""For everything that carries no snapshot."""
IDLE_SECONDS = 30.0
"""How long nothing of a snapshot may come when it is read back."""
SLOWEST_BYTES_PER_SECOND = 256 * 1024
"""The time limit of a write allows for this speed."""
_STORED_BYTES_PER_SECOND = 8 * 1024 * 1024
"""A server that has received a file may be silent while it stores it at this speed."""
_DELETERS = 8


class TargetFailed(EtcdMesosError):
    """The target refused, or did not answer.  One line; holds nothing that lets somebody in."""


class TargetBusy(TargetFailed):
    """It refused for now; another time it may not."""


class NotThere(TargetFailed):
    """It has no such file."""


class Withheld(TargetFailed):
    """It has the file, and does not give it to us: it is another user's, say, or was archived."""


class Target(Protocol):
    """Files of one cluster, by name.  Every call is bounded in time and raises TargetFailed.

    A snapshot that was not sent to its end may or may not be there; that is why it counts only
    once its manifest is.  `files`, `folders`, `read` and `below` may be called from several threads
    at once, the other methods from one at a time.
    """

    def way_in(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        """How somebody without credentials sends `file`, of about `size` bytes, within `seconds`.

        `size` is a guess; the way takes a good deal more.
        """
        ...

    def finish(self, file: str, way: UploadTarget, tags: tuple[str, ...]) -> None:
        """Everything was sent; `tags` is what the target answered to each part."""
        ...

    def abandon(self, file: str, way: UploadTarget) -> None:
        """Nobody will send anything more; nothing of it is to be left."""
        ...

    def files(self) -> tuple[str, ...]:
        """The names of all files, in no order, without subfolders and their files."""
        ...

    def folders(self) -> tuple[str, ...]:
        """The names of the subfolders, in no order.  Some may be empty.  Over HTTP, those that
        earlier versions created are missing."""
        ...

    def read(self, file: str, *, seconds: float) -> AbstractContextManager[Iterator[bytes]]:
        """The file's blocks.  Raises NotThere if it is missing.  The iterator raises TargetFailed
        when it is cut short."""
        ...

    def write(self, file: str, content: bytes) -> None:
        """Write or replace a file of any size.  It is listed only once it is complete."""
        ...

    def delete(self, file: str) -> None:
        """Remove a file; there being none is no failure."""
        ...

    def below(self, folder: str) -> Target:
        """A subfolder, without any I/O.  It has no files until `write` creates it."""
        ...

    def delete_folder(self, folder: str) -> None:
        """Remove a subfolder with all its files.  A missing one is no failure."""
        ...


def subfolder(name: str) -> str:
    """`name`, checked so that deleting it cannot delete anything else.  Raises ValueError."""
    if not re.fullmatch(r"\w[\w.-]*", name):
        raise ValueError(f"not the name of a subfolder: {name!r}")
    return name


def temporary_name(file: str) -> str:
    """The name of `file` while it is written.  Each writer gets a different one."""
    return f".{file}.{os.urandom(4).hex()}.tmp"


def is_temporary(name: str) -> bool:
    return name.startswith(".") and name.endswith(".tmp")


def delete_each(files: Sequence[str], delete: Callable[[str], None]) -> None:
    """Call `delete` for every file, from several threads.  Raises what `delete` raises."""

    def delete_share(first: int) -> None:
        for file in files[first::_DELETERS]:
            delete(file)

    shares = [_on_a_thread(partial(delete_share, n)) for n in range(min(_DELETERS, len(files)))]
    wait(shares)
    for share in shares:
        share.result()


# What the targets that speak HTTP share: one call, and what is wrong when it is refused.
#
# Of a refusal the error's own code and message are shown, and nothing else: S3 repeats signatures
# in it.  In the executor, so the standard library alone.


LONGEST = 300
PASSING_STATUSES = (429, 500, 502, 503, 504)
PASSING_CODES = frozenset(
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
"""Of S3, whatever the status: what botocore asks again after."""


def said(body: bytes) -> str:
    """What S3, or WebHDFS, says in the body of a refusal; "" when it is neither's."""
    return s3_error(body) or webhdfs_error(body)


def s3_error(body: bytes) -> str:
    """`SlowDown: Please reduce your request rate.`; "" when `body` is no error of S3's."""
    # Not at the top: executors start quicker without it.
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(body.strip())  # noqa: S314 - from the server that has our backups
    except (ElementTree.ParseError, ValueError):
        return ""
    if root.tag.rpartition("}")[2] != "Error":
        return ""
    return _line(*(root.findtext(f"{{*}}{part}") or "" for part in ("Code", "Message")))


def webhdfs_error(body: bytes) -> str:
    """`StandbyException: Operation category READ is not supported …`; "" when it is none."""
    try:
        told = json.loads(body)["RemoteException"]
        return _line(str(told["exception"]), str(told.get("message", "")))
    except (ValueError, KeyError, TypeError, AttributeError):
        return ""


def code_of(line: str) -> str:
    """The code alone."""
    return line.partition(":")[0]


def may_pass(status: int, line: str) -> bool:
    """Whether the same request may be taken another time, as `said` has put the refusal."""
    return status in PASSING_STATUSES or code_of(line) in PASSING_CODES


def _line(code: str, message: str) -> str:
    # A Java message may be followed by where it was thrown.
    words = " ".join(message.partition("\n")[0].split())
    line = f"{code.strip()}: {words}" if words else code.strip()
    printable = "".join(char if char.isprintable() else "?" for char in line)
    return printable if len(printable) <= LONGEST else printable[: LONGEST - 1] + "…"


Explain = Callable[[bytes], str]
"""What a refusal's body says, in a line without secrets; "" for nothing."""


@contextlib.contextmanager
def answered(
    method: str,
    url: str,
    what: str,
    *,
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    welcome: Collection[int] = (200, 201, 204),
    explain: Explain = said,
    limits: Limits = SHORT,
) -> Iterator[Response]:
    """The answer to a call, if its status is `welcome`.  Raises TargetFailed; `what` says in it
    what was to be done."""
    # In blocks, as each must be sent within the idle limit.
    blocks = (body[at : at + BLOCK_BYTES] for at in range(0, len(body), BLOCK_BYTES))
    try:
        with request(
            method, url, headers=headers, body=blocks, length=len(body), limits=limits, proxied=True
        ) as answer:
            if answer.status not in welcome:
                refusal = answer.body(SMALL_BYTES)
                why = explain(refusal) or _moved_to(answer) or what_to_set(answer.status)
                line = f"{what}: refused with {answer.status}" + (f" ({why})" if why else "")
                kind = {403: Withheld, 404: NotThere}.get(answer.status, TargetFailed)
                raise (TargetBusy if may_pass(answer.status, why) else kind)(line)
            yield answer
    except RequestFailed as error:
        raise TargetFailed(f"{what}: {error}") from error


def what_to_set(status: int) -> str:
    """For a server that refuses and says nothing more; "" where nothing is known to help."""
    return _TO_SET.get(status, "")


_TO_SET = {
    401: "put valid credentials into -backup-credentials-file or -restore-credentials-file",
    409: "a WebDAV server does not create missing folders: create the cluster's folder first",
}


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


def call(
    method: str,
    url: str,
    what: str,
    *,
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    welcome: Collection[int] = (200, 201, 204),
    explain: Explain = said,
    limits: Limits = SHORT,
) -> bytes:
    """The body of a small answer.  Raises TargetFailed."""
    with answered(
        method,
        url,
        what,
        headers=headers,
        body=body,
        welcome=welcome,
        explain=explain,
        limits=limits,
    ) as answer:
        return answer.body(SMALL_BYTES)


def reading(seconds: float) -> Limits:
    """The limits of reading a snapshot back."""
    return Limits(idle=min(IDLE_SECONDS, seconds), total=seconds)


def writing(size: int) -> Limits:
    """The limits of writing a file of `size` bytes."""
    return Limits(
        idle=SHORT.idle + size // _STORED_BYTES_PER_SECOND,
        total=SHORT.total + size // SLOWEST_BYTES_PER_SECOND,
    )


# file:// — a folder that the scheduler and the agents all see at the same path.


ANY_SIZE = 1 << 62
LISTING_SECONDS = 30.0
"""How long a folder may take to be listed."""


class DirectoryTarget:
    """A Target."""

    def __init__(self, folder: Path, members_user: str = "") -> None:
        """A folder that is made here is given to `members_user`, as far as that is possible."""
        self._folder = folder
        self._members_user = members_user
        self._top = folder
        """The cluster's folder, also in a subfolder."""
        self._listings: dict[Path, Future[dict[str, bool]]] = {}
        """Those that timed out, by folder.  Shared with subfolders."""

    def way_in(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        with _failures():
            self._make_folder()
            left = os.statvfs(self._folder)
        room = left.f_bavail * left.f_frsize
        if room < size:
            raise TargetFailed(f"the target has {room} bytes free, but {size} are needed")
        return UploadTarget(
            means=Means.FILE, parts=(str(self._folder / file),), part_bytes=ANY_SIZE
        )

    def finish(self, file: str, way: UploadTarget, tags: tuple[str, ...]) -> None:
        if not (self._folder / file).is_file():
            raise TargetFailed(
                "the snapshot is missing: do agents and this scheduler share this folder?"
            )

    def abandon(self, file: str, way: UploadTarget) -> None:
        self.delete(file)

    def files(self) -> tuple[str, ...]:
        """Also what an executor has only begun: it may have been killed."""
        entries = self._entries().items()
        names = {name for name, is_folder in entries if not (is_folder or is_temporary(name))}
        begun = {n[1:].removesuffix(".partial") for n in names if n.endswith(".db.partial")}
        return tuple(sorted(names | begun))

    def folders(self) -> tuple[str, ...]:
        return tuple(name for name, is_folder in self._entries().items() if is_folder)

    def _entries(self) -> dict[str, bool]:
        """For each name, whether it is a folder."""
        # The kernel waits for ever for a server (NFS) that is gone, and whoever asks it with it.
        listing = self._listings.pop(self._folder, None)
        if listing is None or listing.done():
            listing = _on_a_thread(self._scan)
        try:
            return listing.result(LISTING_SECONDS)
        except TimeoutError:
            self._listings[self._folder] = listing
            raise TargetFailed(
                f"{self._folder} did not answer within {LISTING_SECONDS:g} s: check its file server"
            ) from None

    def _scan(self) -> dict[str, bool]:
        with _failures():
            try:
                return {entry.name: entry.is_dir() for entry in os.scandir(self._folder)}
            except FileNotFoundError:
                return {}

    @contextlib.contextmanager
    def read(self, file: str, *, seconds: float) -> Iterator[Iterator[bytes]]:
        with _failures(missing=NotThere):
            stream = open(self._folder / file, "rb")  # noqa: SIM115
        with stream:
            yield self._blocks(stream.fileno())

    def _blocks(self, descriptor: int) -> Iterator[bytes]:
        with _failures():
            while block := os.read(descriptor, BLOCK_BYTES):
                yield block

    def write(self, file: str, content: bytes) -> None:
        temporary = self._folder / temporary_name(file)
        with _failures():
            self._make_folder()
            try:
                with temporary.open("xb") as stream:
                    stream.write(content)
                    stream.flush()
                    os.fsync(stream.fileno())
                temporary.replace(self._folder / file)
            except OSError:
                temporary.unlink(missing_ok=True)
                raise
            _make_durable(self._folder)

    def delete(self, file: str) -> None:
        with _failures():
            for left in (*self._folder.glob(f".{file}.*"), self._folder / file):
                left.unlink(missing_ok=True)

    def below(self, folder: str) -> Target:
        below = copy.copy(self)
        below._folder = self._folder / subfolder(folder)
        return below

    def delete_folder(self, folder: str) -> None:
        path = self._folder / subfolder(folder)
        with _failures():
            while path.exists():
                with contextlib.suppress(FileNotFoundError):  # another scheduler deletes it, too
                    shutil.rmtree(path)

    def _make_folder(self) -> None:
        """For nobody but who writes there, unless it was there: a snapshot holds everything that is
        in etcd.  Who may give folders away may write to those of others, too."""
        missing = [one for one in (self._folder, *self._folder.parents) if not one.exists()]
        for folder in reversed(missing):
            folder.mkdir(mode=0o700 if folder.is_relative_to(self._top) else 0o755, exist_ok=True)
            if self._members_user and os.geteuid() == 0:
                with contextlib.suppress(OSError, LookupError):  # members say whom they run as
                    shutil.chown(folder, self._members_user)
            if self._top in folder.parents:
                _make_durable(folder.parent)


def _on_a_thread(do: Callable[[], T]) -> Future[T]:
    """What `do` returns or raises, some day."""
    outcome = Future[T]()

    def run() -> None:
        try:
            outcome.set_result(do())
        except Exception as error:
            outcome.set_exception(error)

    threading.Thread(target=run, name="backups-folder", daemon=True).start()
    return outcome


def _make_durable(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # what SMB and others say to it, who do so by themselves
            raise
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def _failures(missing: type[TargetFailed] = TargetFailed) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        what = os.strerror(error.errno).lower() if error.errno else type(error).__name__
        where = f": {error.filename}" if error.filename else ""
        if isinstance(error, FileNotFoundError):
            raise missing(f"{what}{where}") from error
        withheld = isinstance(error, (PermissionError, IsADirectoryError))
        raise (Withheld if withheld else TargetFailed)(f"{what}{where}") from error

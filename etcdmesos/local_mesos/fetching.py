"""Brings one URI into a sandbox, as Mesos' fetcher does; a program of its own for a real agent.

An agent of Apache Mesos starts this file as `mesos-fetcher`, and the embedded one imports it.  It
is in the path of every repair: what only some URIs need is imported for those alone, and of ours
nothing at all.
"""

import contextlib
import json
import os
import sys
import time
import urllib.parse
from collections.abc import Callable
from typing import IO, TYPE_CHECKING, Any

if TYPE_CHECKING:
    from http.client import HTTPConnection as Connection
    from http.client import HTTPResponse as Answer

_BUFFER_BYTES = 1 << 20
_REDIRECTS_MAX = 10
_ANSWER_SECONDS = 60.0
_TAR_ENDINGS = (".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tbz2", ".tar.xz", ".txz")


class FetchError(Exception):
    """One URI could not be brought in; the text is for the sandbox's stderr."""


def main() -> None:
    """Fetch what the agent asks for in the environment."""
    info = json.loads(os.environ["MESOS_FETCHER_INFO"])
    sandbox = info["sandbox_directory"]
    for item in info["items"]:
        value = item["uri"]["value"]
        say(sys.stderr, f"Fetching URI '{value}'")
        try:
            target = _fetch(item, value, sandbox, info.get("cache_directory", ""))
        except (OSError, FetchError) as error:
            say(sys.stderr, f"EXIT with status 1: Failed to fetch '{value}': {error}", "E")
            sys.exit(1)
        say(sys.stderr, f"Fetched '{value}' to '{target}'")
    if (user := info.get("user")) and os.getuid() == 0:
        _give(sandbox, user)


def say(log: IO[str], text: str, level: str = "I") -> None:
    """One line, as Mesos' programs write it."""
    now = time.time()
    stamp = time.strftime("%Y%m%d %H:%M:%S", time.gmtime(now))
    log.write(f"{level}{stamp}.{int(now % 1 * 1e6):06d} {os.getpid():5d} fetcher] {text}\n")
    log.flush()


def _fetch(item: dict[str, Any], value: str, sandbox: str, cache: str) -> str:
    uri, action = item["uri"], item["action"]
    target = os.path.join(sandbox, uri.get("output_file") or base_name(value))
    os.makedirs(os.path.dirname(target), exist_ok=True)
    if action == "BYPASS_CACHE":
        bring(value, target)
    else:
        cached = os.path.join(cache, item["cache_filename"])
        if action == "DOWNLOAD_AND_CACHE":
            os.makedirs(cache, exist_ok=True)
            bring(value, cached)
        copy(cached, target)
    finish(uri, target, sandbox)
    return target


def finish(uri: dict[str, Any], target: str, sandbox: str) -> None:
    """What is to be done with a fetched file: let it be run, or unpack it."""
    if uri.get("executable"):
        os.chmod(target, 0o755)  # noqa: S103 - as Mesos does
    elif uri.get("extract", True):
        _extract(target, sandbox)


def base_name(value: str) -> str:
    """The name of the file that a URI becomes."""
    path = urllib.parse.urlsplit(value).path if "://" in value else value
    name = os.path.basename(urllib.parse.unquote(path).rstrip("/"))
    if not name:
        raise FetchError(f"Malformed URI (missing file name): {value}")
    return name


def bring(value: str, target: str, answer_seconds: float = _ANSWER_SECONDS) -> None:
    """Download or copy it.  Raises FetchError or OSError."""
    parts = urllib.parse.urlsplit(value)
    if parts.scheme in ("http", "https"):
        _download(value, target, answer_seconds)
    elif parts.scheme == "file":
        copy(urllib.parse.unquote(parts.path), target)
    elif not parts.scheme and value.startswith("/"):
        copy(value, target)
    else:
        raise FetchError("A relative path was passed for the resource but the frameworks home")


def copy(source: str, target: str) -> None:
    """By the kernel; a hard link would let an executor change the cache."""
    with open(source, "rb") as reading, open(target, "wb") as writing:
        while os.sendfile(writing.fileno(), reading.fileno(), None, _BUFFER_BYTES):
            pass


def _download(value: str, target: str, answer_seconds: float) -> None:
    import http.client

    try:
        connection, answer = request("GET", value, answer_seconds)
        with contextlib.closing(connection), open(target, "wb", buffering=0) as file:
            announced, received = answer.length, 0
            buffer = memoryview(bytearray(_BUFFER_BYTES))
            while count := answer.readinto(buffer):
                received += count
                file.write(buffer[:count])
    except (http.client.HTTPException, ValueError) as error:
        raise FetchError(f"Error downloading resource: {error!r}") from error
    if announced is not None and received != announced:
        raise FetchError(f"Error downloading resource: {received} of {announced} bytes")


def request(method: str, value: str, answer_seconds: float) -> "tuple[Connection, Answer]":
    """What a server answers in the end, redirects followed.  Raises FetchError unless it is 200."""
    import http.client

    for _ in range(_REDIRECTS_MAX):
        parts = urllib.parse.urlsplit(value)
        secure = parts.scheme == "https"
        kind = http.client.HTTPSConnection if secure else http.client.HTTPConnection
        connection = kind(parts.netloc, timeout=answer_seconds)
        path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        connection.putrequest(method, path, skip_accept_encoding=True)
        connection.putheader("Accept", "*/*")
        connection.endheaders()
        answer = connection.getresponse()
        if answer.status == 200:
            return connection, answer
        answer.close()
        connection.close()
        if answer.status not in (301, 302, 303, 307, 308) or not answer.headers["Location"]:
            text = f"Error downloading resource, received HTTP return code {answer.status}"
            raise FetchError(text)
        value = urllib.parse.urljoin(value, answer.headers["Location"])
    raise FetchError("Error downloading resource: too many redirects")


def _extract(archive: str, sandbox: str) -> None:
    """Unpack what its name says is an archive."""
    name = archive.lower()
    if name.endswith(_TAR_ENDINGS):
        unpack: Callable[[str, str], None] = _untar
    elif name.endswith(".zip"):
        unpack = _unzip
    elif name.endswith(".gz"):
        unpack = _gunzip
    else:
        return
    import tarfile
    import zipfile

    try:
        unpack(archive, sandbox)
    except (tarfile.TarError, zipfile.BadZipFile, EOFError) as error:
        raise FetchError(f"Failed to extract archive '{archive}': {error}") from error


def _untar(archive: str, sandbox: str) -> None:
    import tarfile

    with tarfile.open(archive) as tar:
        # Python before 3.11.4, such as Debian 12's, has no filters.
        tar.extraction_filter = getattr(tarfile, "tar_filter", None)
        tar.extractall(sandbox)  # noqa: S202 - into a sandbox, by whoever owns it


def _unzip(archive: str, sandbox: str) -> None:
    import zipfile

    with zipfile.ZipFile(archive) as opened:
        for member in opened.infolist():
            path = opened.extract(member, sandbox)
            mode = member.external_attr >> 16 & 0o777
            if mode and not os.path.islink(path):
                os.chmod(path, mode)


def _gunzip(archive: str, _sandbox: str) -> None:
    import gzip

    with gzip.open(archive) as packed, open(os.path.splitext(archive)[0], "wb") as plain:
        while piece := packed.read(_BUFFER_BYTES):
            plain.write(piece)
    os.unlink(archive)


def _give(sandbox: str, user: str) -> None:
    """Everything in the sandbox is the task's user's."""
    import pwd

    account = pwd.getpwnam(user)
    for folder, _, files in os.walk(sandbox):
        for path in (folder, *(os.path.join(folder, name) for name in files)):
            os.lchown(path, account.pw_uid, account.pw_gid)


if __name__ == "__main__":
    main()

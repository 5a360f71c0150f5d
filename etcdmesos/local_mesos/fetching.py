"""Fetches URIs into a sandbox, as Mesos' fetcher does.

An Apache Mesos agent runs this file as `mesos-fetcher`, and the embedded agent imports it.  Its
start-up time delays every repair, so it imports modules only when a URI needs them, and imports
nothing from etcdmesos.
"""

import contextlib
import json
import os
import sys
import time
import urllib.parse
from collections.abc import Callable
from typing import IO, Any
lazy import gzip
lazy import pwd
lazy import ssl
lazy import tarfile
lazy import zipfile
lazy from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection

_BUFFER_BYTES = 1 << 20
_REDIRECTS_MAX = 10
_TIMEOUT_SECONDS = 60.0
_TAR_ENDINGS = (".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tbz2", ".tar.xz", ".txz")


class FetchError(Exception):
    """A URI could not be fetched.  The message goes to the sandbox's stderr."""


def main() -> None:
    """Fetch the URIs that the agent lists in MESOS_FETCHER_INFO."""
    info = json.loads(os.environ["MESOS_FETCHER_INFO"])
    sandbox = info["sandbox_directory"]
    for item in info["items"]:
        url = item["uri"]["value"]
        write_log(sys.stderr, f"Fetching URI '{url}'")
        try:
            target = _fetch(item, url, sandbox, info.get("cache_directory", ""))
        except (OSError, FetchError) as error:
            write_log(sys.stderr, f"EXIT with status 1: Failed to fetch '{url}': {error}", "E")
            sys.exit(1)
        write_log(sys.stderr, f"Fetched '{url}' to '{target}'")
    if (user := info.get("user")) and os.getuid() == 0:
        _chown_recursively(sandbox, user)


def write_log(log: IO[str], text: str, level: str = "I") -> None:
    """Write one line in Mesos' log format."""
    now = time.time()
    stamp = time.strftime("%Y%m%d %H:%M:%S", time.gmtime(now))
    log.write(f"{level}{stamp}.{int(now % 1 * 1e6):06d} {os.getpid():5d} fetcher] {text}\n")
    log.flush()


def _fetch(item: dict[str, Any], url: str, sandbox: str, cache: str) -> str:
    """Fetch one URI into the sandbox, through the cache if the agent says so; return its path."""
    uri, action = item["uri"], item["action"]
    target = os.path.join(sandbox, uri.get("output_file") or base_name(url))
    os.makedirs(os.path.dirname(target), exist_ok=True)
    if action == "BYPASS_CACHE":
        download_or_copy(url, target)
    else:
        cached = os.path.join(cache, item["cache_filename"])
        if action == "DOWNLOAD_AND_CACHE":
            os.makedirs(cache, exist_ok=True)
            download_or_copy(url, cached)
        copy(cached, target)
    chmod_or_extract(uri, target, sandbox)
    return target


def chmod_or_extract(uri: dict[str, Any], target: str, sandbox: str) -> None:
    """Make a fetched file executable, or extract it, as the URI's options specify."""
    if uri.get("executable"):
        os.chmod(target, 0o755)  # noqa: S103 - as Mesos does
    elif uri.get("extract", True):
        _extract(target, sandbox)


def base_name(url: str) -> str:
    """Return the file name under which a URI is stored in the sandbox."""
    path = urllib.parse.urlsplit(url).path if "://" in url else url
    name = os.path.basename(urllib.parse.unquote(path).rstrip("/"))
    if not name:
        raise FetchError(f"Malformed URI (missing file name): {url}")
    return name


def download_or_copy(url: str, target: str, timeout_seconds: float = _TIMEOUT_SECONDS) -> None:
    """Fetch an HTTP URL, file URL or absolute path to `target`.  Raises FetchError or OSError."""
    parts = urllib.parse.urlsplit(url)
    if parts.scheme in ("http", "https"):
        _download(url, target, timeout_seconds)
    elif parts.scheme == "file":
        copy(urllib.parse.unquote(parts.path), target)
    elif not parts.scheme and url.startswith("/"):
        copy(url, target)
    else:
        # This is the start of Mesos' own error for a relative path.  Unknown schemes get it too.
        raise FetchError("A relative path was passed for the resource but the frameworks home")


def copy(source: str, target: str) -> None:
    """Copy a file with sendfile.  A hard link would let an executor change the cache."""
    with open(source, "rb") as reading, open(target, "wb") as writing:
        while os.sendfile(writing.fileno(), reading.fileno(), None, _BUFFER_BYTES):
            pass


def _download(url: str, target: str, timeout_seconds: float) -> None:
    try:
        connection, response = request("GET", url, timeout_seconds)
        with contextlib.closing(connection), open(target, "wb", buffering=0) as file:
            expected = response.length
            received = 0
            buffer = memoryview(bytearray(_BUFFER_BYTES))
            while count := response.readinto(buffer):
                received += count
                file.write(buffer[:count])
    except (HTTPException, ValueError) as error:
        raise FetchError(f"Error downloading resource: {error!r}") from error
    if expected is not None and received != expected:
        raise FetchError(f"Error downloading resource: {received} of {expected} bytes")


def _connection(url: urllib.parse.SplitResult, timeout_seconds: float) -> HTTPConnection:
    if url.scheme != "https":
        return HTTPConnection(url.netloc, timeout=timeout_seconds)
    context = ssl.create_default_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Mesos' fetcher accepts the CAs that curl does
    return HTTPSConnection(url.netloc, timeout=timeout_seconds, context=context)


def request(method: str, url: str, timeout_seconds: float) -> tuple[HTTPConnection, HTTPResponse]:
    """Send a request and follow redirects.  Raises FetchError unless the final status is 200."""
    for _ in range(_REDIRECTS_MAX):
        parts = urllib.parse.urlsplit(url)
        connection = _connection(parts, timeout_seconds)
        path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        connection.putrequest(method, path, skip_accept_encoding=True)
        connection.putheader("Accept", "*/*")
        connection.endheaders()
        response = connection.getresponse()
        if response.status == 200:
            return connection, response
        response.close()
        connection.close()
        if response.status not in (301, 302, 303, 307, 308) or not response.headers["Location"]:
            text = f"Error downloading resource, received HTTP return code {response.status}"
            raise FetchError(text)
        url = urllib.parse.urljoin(url, response.headers["Location"])
    raise FetchError("Error downloading resource: too many redirects")


def _extract(archive: str, sandbox: str) -> None:
    """Extract the file into the sandbox if it has the extension of an archive."""
    name = archive.lower()
    if name.endswith(_TAR_ENDINGS):
        unpack: Callable[[str, str], None] = _untar
    elif name.endswith(".zip"):
        unpack = _unzip
    elif name.endswith(".gz"):
        unpack = _gunzip
    else:
        return
    try:
        unpack(archive, sandbox)
    except (tarfile.TarError, zipfile.BadZipFile, EOFError) as error:
        raise FetchError(f"Failed to extract archive '{archive}': {error}") from error


def _untar(archive: str, sandbox: str) -> None:
    with tarfile.open(archive) as tar:
        tar.extractall(sandbox, filter="tar")


def _unzip(archive: str, sandbox: str) -> None:
    with zipfile.ZipFile(archive) as opened:
        for member in opened.infolist():
            path = opened.extract(member, sandbox)
            # zipfile does not restore permissions.  They are in the upper 16 bits of this field.
            mode = member.external_attr >> 16 & 0o777
            if mode and not os.path.islink(path):
                os.chmod(path, mode)


def _gunzip(archive: str, _sandbox: str) -> None:
    with gzip.open(archive) as packed, open(os.path.splitext(archive)[0], "wb") as plain:
        while piece := packed.read(_BUFFER_BYTES):
            plain.write(piece)
    os.unlink(archive)


def _chown_recursively(sandbox: str, user: str) -> None:
    """Make the task's user the owner of everything in the sandbox."""
    account = pwd.getpwnam(user)
    for folder, _, files in os.walk(sandbox):
        for path in (folder, *(os.path.join(folder, name) for name in files)):
            os.lchown(path, account.pw_uid, account.pw_gid)


if __name__ == "__main__":
    main()

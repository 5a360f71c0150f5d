"""The artifact server always serves the content that matches the hash in the URI."""

import hashlib
import http.client
import os
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, build_opener

import pytest

from etcdmesos.adapters.http.artifacts import ArtifactServer
from etcdmesos.errors import BadUsage, Unavailable

DIRECT = build_opener(ProxyHandler({}))
"""An opener that ignores proxy settings in the environment."""
BIG = os.urandom(1024 * 1024) * 25 + b"end"
SMALL = b"#!/bin/sh\necho hello\n"


@pytest.fixture
def files(tmp_path: Path) -> dict[str, Path]:
    files = {"etcd": tmp_path / "etcd", "etcd-mesos executor": tmp_path / "executor"}
    files["etcd"].write_bytes(BIG)
    files["etcd-mesos executor"].write_bytes(SMALL)
    for path in files.values():
        path.chmod(0o755)
    return files


@pytest.fixture
def server(files: dict[str, Path]) -> Iterator[ArtifactServer]:
    server = ArtifactServer(files, "127.0.0.1", 0)
    server.start()
    yield server
    server.close()


def fetch(uri: str, method: str = "GET") -> tuple[int, http.client.HTTPMessage, bytes]:
    parts = urlsplit(uri)
    with closing(http.client.HTTPConnection(parts.netloc, timeout=60)) as client:
        client.request(method, parts.path)
        response = client.getresponse()
        return response.status, response.headers, response.read()


def test_a_file_is_served_under_its_hash(server: ArtifactServer) -> None:
    """The fixture serves BIG as "etcd", and SMALL as "etcd-mesos executor"."""
    for name, content in (("etcd", BIG), ("etcd-mesos executor", SMALL)):
        sha256 = hashlib.sha256(content).hexdigest()
        assert server.sha256(name) == sha256
        uri = server.uri(name, "127.0.0.1")
        assert uri == f"http://127.0.0.1:{server.port}/{sha256}/{name.replace(' ', '%20')}"
        status, headers, body = fetch(uri)
        assert status == 200
        assert body == content
        assert headers["Content-Length"] == str(len(content))


def test_head_returns_the_length_and_no_body(server: ArtifactServer) -> None:
    """Mesos' fetcher sends HEAD before it makes room in its cache."""
    status, headers, body = fetch(server.uri("etcd", "127.0.0.1"), "HEAD")
    assert (status, headers["Content-Length"], body) == (200, str(len(BIG)), b"")


def test_a_path_that_names_no_artifact_gets_a_one_line_404(
    server: ArtifactServer, tmp_path: Path
) -> None:
    """The server lists no folder, allows no traversal, and serves no file under another hash."""
    etcd, other = server.sha256("etcd"), server.sha256("etcd-mesos executor")
    paths = [
        *("", "favicon.ico", "etcd", etcd, f"{etcd}/", f"{other}/etcd", f"{etcd}/etcd/more"),
        *(f"{etcd.upper()}/etcd", "../../etc/passwd", f"{etcd}/..%2f..%2fetc%2fpasswd", "%ff"),
    ]
    for path in paths:
        status, _, body = fetch(f"http://127.0.0.1:{server.port}/{path}")
        assert (status, body) == (404, b"no such artifact\n"), path
    assert fetch(server.uri("etcd", "127.0.0.1"), "POST")[0] == 405


@pytest.mark.parametrize("change", ["replaced", "overwritten", "truncated", "removed", "in place"])
def test_changing_the_file_on_disk_does_not_change_the_artifact(
    server: ArtifactServer, files: dict[str, Path], change: str
) -> None:
    """An upgrade may replace the file before or during a download.

    BIG is the file's original content, 25 MiB.
    """
    path = files["etcd"]
    with DIRECT.open(server.uri("etcd", "127.0.0.1"), timeout=60) as download:
        first_bytes = download.read(1000)
        if change == "replaced":
            (path.parent / "new").write_bytes(SMALL)
            (path.parent / "new").rename(path)
        elif change == "overwritten":
            path.write_bytes(SMALL)
        elif change == "truncated":
            os.truncate(path, 10)
        elif change == "removed":
            path.unlink()
        else:
            with open(path, "r+b") as file:
                file.seek(20 * 1024 * 1024)
                file.write(b"other")
        assert first_bytes + download.read() == BIG
    assert fetch(server.uri("etcd", "127.0.0.1"))[2] == BIG


def test_a_stalled_download_does_not_block_concurrent_downloads(server: ArtifactServer) -> None:
    """The first download is opened but never read, and BIG (25 MiB) exceeds the socket buffers."""
    uri = server.uri("etcd", "127.0.0.1")
    with DIRECT.open(uri, timeout=60), ThreadPoolExecutor(8) as agents:
        bodies = list(agents.map(lambda _: fetch(uri)[2], range(8)))
    assert all(body == BIG for body in bodies)


def test_memory_does_not_grow_with_the_downloads(server: ArtifactServer) -> None:
    """Ten downloads that stall at their beginning hold a few chunks each, not the file."""
    uri = server.uri("etcd", "127.0.0.1")
    before = resident_bytes()
    downloads = [DIRECT.open(uri, timeout=60) for _ in range(10)]
    fetch(server.uri("etcd-mesos executor", "127.0.0.1"))
    assert resident_bytes() - before < 60 * 1024 * 1024 < 10 * len(BIG)
    for download in downloads:
        download.close()


def resident_bytes() -> int:
    """Return this process's resident memory in bytes."""
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def test_close_aborts_a_download_in_progress(server: ArtifactServer) -> None:
    """The scheduler can always stop."""
    with DIRECT.open(server.uri("etcd", "127.0.0.1"), timeout=60) as download:
        download.read(1000)
        closing_thread = threading.Thread(target=server.close)
        closing_thread.start()
        closing_thread.join(30.0)
        assert not closing_thread.is_alive()
        with pytest.raises((OSError, http.client.IncompleteRead)):
            download.read()


def test_closing_the_artifact_server_leaks_no_file_descriptors(
    files: dict[str, Path], tmp_path: Path
) -> None:
    """The server holds an open temporary copy of each of the two files until it is closed."""
    before = open_files()
    server = ArtifactServer(files, "127.0.0.1", 0)
    assert len(open_files()) == len(before) + 2
    server.start()
    server.close()
    assert len(open_files()) <= len(before)


def open_files() -> list[str]:
    return [
        link for fd in os.listdir("/proc/self/fd") if (link := read_link(fd)).startswith("/tmp/")
    ]


def read_link(descriptor: str) -> str:
    try:
        return os.readlink(f"/proc/self/fd/{descriptor}")
    except OSError:
        return ""


def test_an_unusable_binary_is_a_usage_error_with_its_path(tmp_path: Path) -> None:
    """A missing, empty or non-executable file, a folder or a FIFO is refused before serving."""
    plain, empty, pipe = tmp_path / "plain", tmp_path / "empty", tmp_path / "pipe"
    plain.write_bytes(SMALL)
    plain.chmod(0o644)
    empty.touch(0o755)
    os.mkfifo(pipe, 0o755)
    cases = {
        tmp_path / "missing": "cannot read {}: no such file or directory",
        tmp_path: "cannot read {}: is a directory",
        pipe: "{} is not a file",
        empty: "{} is empty",
        plain: "{} is not executable",
    }
    for path, line in cases.items():
        with pytest.raises(BadUsage) as caught:
            ArtifactServer({"etcd": path}, "127.0.0.1", 0)
        assert str(caught.value) == line.format(path)


def test_failing_to_copy_an_artifact_to_the_temporary_folder_is_a_retryable_error(
    files: dict[str, Path], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A full temporary folder is not a usage error, so a supervisor should retry."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    with pytest.raises(Unavailable, match=f"to {tmp_path}/missing: no such file or directory"):
        ArtifactServer(files, "127.0.0.1", 0)


def test_without_a_writable_temporary_folder_the_error_suggests_tmpdir(
    files: dict[str, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The only candidate for a temporary folder is /proc, where no file can be created."""
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.setattr(tempfile, "_candidate_tempdir_list", lambda: ["/proc"])
    with pytest.raises(Unavailable, match=r"to a temporary folder: .*: set TMPDIR"):
        ArtifactServer(files, "127.0.0.1", 0)


def test_an_ipv6_host_is_bracketed_in_the_uri(server: ArtifactServer) -> None:
    assert server.uri("etcd", "fd00::1").startswith(f"http://[fd00::1]:{server.port}/")

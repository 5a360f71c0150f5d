"""Tests of fetching the restore tool from the scheduler, which may be failing over meanwhile."""

import hashlib
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest

from etcdmesos.adapters.processes.reseed_programs import Cancelled
from etcdmesos.adapters.sandbox.downloads import ensure_tool, prefetch_tool
from etcdmesos.adapters.sandbox.files import SandboxError
from etcdmesos.protocol.orders import Tool
from tests.support.free_ports import free_port
from tests.support.quiet_server import QuietServer
from tests.support.waiting import until

CONTENT = b"#!/bin/sh\n" + b"x" * 100_000


@contextmanager
def serve_tool(port: int, sent: int = len(CONTENT)) -> Iterator[threading.Event]:
    """Serve the tool's first `sent` bytes, and yield an event that is set after a request."""
    requested = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", str(len(CONTENT)))
            self.end_headers()
            self.wfile.write(CONTENT[:sent])
            requested.set()

        def log_request(self, *_: object) -> None:
            pass

    with QuietServer(("127.0.0.1", port), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield requested
        finally:
            server.shutdown()
            thread.join()


def tool_at(port: int, sha256: str = hashlib.sha256(CONTENT).hexdigest()) -> Tool:
    return Tool(name="etcdutl", url=f"http://127.0.0.1:{port}/etcdutl", sha256=sha256)


def fetch_tool(sandbox: Path, tool: Tool) -> Path:
    return ensure_tool(tool, sandbox, threading.Event())


@contextmanager
def fetch_in_background(
    sandbox: Path, tool: Tool, cancelled: threading.Event | None = None
) -> Iterator[list[Path | Exception]]:
    """Fetch the tool in a thread, and yield a list that receives the path or the error."""
    results: list[Path | Exception] = []

    def fetch() -> None:
        try:
            results.append(ensure_tool(tool, sandbox, cancelled or threading.Event()))
        except (SandboxError, Cancelled) as error:
            results.append(error)

    thread = threading.Thread(target=fetch)
    thread.start()
    try:
        yield results
    finally:
        thread.join(60)
        assert not thread.is_alive()


def test_a_prefetched_etcdutl_is_used_while_the_artifact_server_is_down(tmp_path: Path) -> None:
    port = free_port()
    with serve_tool(port):
        prefetch_tool(tool_at(port), tmp_path, threading.Event())
    prefetch_tool(tool_at(port), tmp_path, threading.Event())
    assert fetch_tool(tmp_path, tool_at(port)) == tmp_path / "etcdutl"


def test_etcdutl_is_downloaded_again_if_the_prefetched_file_differs(tmp_path: Path) -> None:
    """The prefetched file, perhaps of another version, is left unchanged."""
    (tmp_path / "etcdutl").write_bytes(b"older")
    port = free_port()
    with serve_tool(port):
        assert fetch_tool(tmp_path, tool_at(port)).read_bytes() == CONTENT
    assert (tmp_path / "etcdutl").read_bytes() == b"older"


def test_an_interrupted_download_is_retried_until_it_is_complete(tmp_path: Path) -> None:
    port = free_port()
    with fetch_in_background(tmp_path, tool_at(port)) as results:
        with serve_tool(port, sent=50_000) as requested:
            assert requested.wait(60)
        assert not results
        with serve_tool(port):
            until(lambda: results, "the tool is fetched")
    (path,) = results
    assert isinstance(path, Path)
    assert path.read_bytes() == CONTENT
    assert path.stat().st_mode & 0o777 == 0o700


def test_downloading_etcdutl_from_an_unreachable_server_can_be_cancelled(tmp_path: Path) -> None:
    cancelled = threading.Event()
    with fetch_in_background(tmp_path, tool_at(free_port()), cancelled) as results:
        cancelled.set()
    assert isinstance(results[0], Cancelled)


def test_an_etcdutl_download_with_the_wrong_checksum_fails_and_leaves_no_file(
    tmp_path: Path,
) -> None:
    port = free_port()
    with serve_tool(port), pytest.raises(SandboxError, match="has the wrong SHA-256"):
        fetch_tool(tmp_path, tool_at(port, "00"))
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]

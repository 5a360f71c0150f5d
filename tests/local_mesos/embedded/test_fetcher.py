"""The requests that the embedded Mesos' caching fetcher sends, and the files that it writes."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import wait
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.local_mesos.embedded.containerizer import Fetcher
from etcdmesos.local_mesos.fetching import FetchError
from tests.support.quiet_server import QuietServer
from tests.support.waiting import LIMIT

CONTENT = b"x" * 100_000


class FileServer:
    """Serves CONTENT under any path, and records the method of each request."""

    def __init__(self) -> None:
        self.methods: list[str] = []
        self.sends_content_length = True
        self.statuses: dict[str, int] = {}
        """The response status for each HTTP method.  The default is 200."""
        self.may_respond = threading.Event()
        """A GET is answered once this is set."""
        self.may_respond.set()
        outer = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                outer.methods.append(self.command)
                outer.may_respond.wait(60)
                self.send_response(outer.statuses.get(self.command, 200))
                if outer.sends_content_length:
                    self.send_header("Content-Length", str(len(CONTENT)))
                self.end_headers()
                if self.command == "GET":
                    self.wfile.write(CONTENT)

            def do_HEAD(self) -> None:
                self.do_GET()

            def log_message(self, *_: Any) -> None:
                """Suppress the request log."""

        self._server = QuietServer(("127.0.0.1", 0), Handler)
        self.uri = f"http://127.0.0.1:{self._server.server_address[1]}/etcd"
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()


@pytest.fixture
def server() -> Iterator[FileServer]:
    server = FileServer()
    yield server
    server.may_respond.set()
    server.close()


@pytest.fixture
def fetcher(tmp_path: Path) -> Iterator[Fetcher]:
    fetcher = Fetcher(tmp_path / "cache", timeout_seconds=LIMIT)
    yield fetcher
    fetcher.stop()


@pytest.fixture
def make_sandbox(tmp_path: Path) -> Callable[[str], Path]:
    def make(name: str) -> Path:
        (tmp_path / name).mkdir()
        return tmp_path / name

    return make


def cached_uris(server: FileServer) -> list[dict[str, Any]]:
    return [{"value": server.uri, "cache": True, "executable": True}]


def test_later_tasks_get_a_cached_copy_without_a_request(
    fetcher: Fetcher, server: FileServer, make_sandbox: Callable[[str], Path]
) -> None:
    """Each task has its own copy, so its changes do not affect the next task."""
    for name in ("first", "second", "third"):
        sandbox = make_sandbox(name)
        fetcher.fetch(cached_uris(server), sandbox).result(LIMIT)
        assert (sandbox / "etcd").read_bytes() == CONTENT
        assert (sandbox / "etcd").stat().st_mode & 0o777 == 0o755
        (sandbox / "etcd").write_bytes(b"spoilt")
    # Only the first fetch reaches the server: a HEAD for the size, and a GET.
    assert server.methods == ["HEAD", "GET"]


def test_concurrent_fetches_share_one_download(
    fetcher: Fetcher, server: FileServer, make_sandbox: Callable[[str], Path]
) -> None:
    """The server holds its responses back until all three fetches have started.

    One download is a HEAD for the size, and a GET.
    """
    server.may_respond.clear()
    sandboxes = [make_sandbox(str(number)) for number in range(3)]
    fetches = [fetcher.fetch(cached_uris(server), sandbox) for sandbox in sandboxes]
    server.may_respond.set()
    assert not wait(fetches, 10).not_done
    assert [(sandbox / "etcd").read_bytes() for sandbox in sandboxes] == [CONTENT] * 3
    assert server.methods == ["HEAD", "GET"]


@pytest.mark.parametrize("broken", ["no size", "no HEAD"])
def test_an_uncacheable_file_is_fetched_directly_into_each_sandbox(
    fetcher: Fetcher, server: FileServer, make_sandbox: Callable[[str], Path], broken: str
) -> None:
    """The cache needs the file's size from a HEAD request, so each fetch tries that first."""
    if broken == "no size":
        server.sends_content_length = False
    else:
        server.statuses["HEAD"] = 405
    for name in ("first", "second"):
        sandbox = make_sandbox(name)
        fetcher.fetch(cached_uris(server), sandbox).result(LIMIT)
        assert (sandbox / "etcd").read_bytes() == CONTENT
        assert "Reverting to fetching directly into the sandbox" in (sandbox / "stderr").read_text()
    assert server.methods == ["HEAD", "GET"] * 2


def test_a_missing_file_fails_the_fetch_and_the_failure_is_not_cached(
    fetcher: Fetcher, server: FileServer, make_sandbox: Callable[[str], Path]
) -> None:
    server.statuses = {"HEAD": 404, "GET": 404}
    with pytest.raises(FetchError, match="404"):
        fetcher.fetch(cached_uris(server), make_sandbox("first")).result(LIMIT)
    server.statuses = {}
    fetcher.fetch(cached_uris(server), make_sandbox("second")).result(LIMIT)
    assert server.methods == ["HEAD", "GET", "HEAD", "GET"]

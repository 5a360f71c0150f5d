"""The request path of S3, HTTP and HDFS: retries, reused connections and complete listings."""

import io
import itertools
import json
import os
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import parse_qsl, urlsplit

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.target import NotThere, TargetFailed
from etcdmesos.adapters.backups.targets import calls
from tests.adapters.backups.peers import TOKEN, USER, Handler, WebHdfsHandler, file_server
from tests.adapters.backups.places import access, read_file, s3_place, target_of
from tests.adapters.backups.s3_front import s3_front
from tests.support.free_ports import free_port

pytestmark = [pytest.mark.real, pytest.mark.usefixtures("quick_retries")]

DATA = os.urandom(300_000)
NAMES = tuple(f"{n}.db" for n in range(7))


class Unreliable:
    """A mixin for a handler.  Each request suffers the next fault in `server.next_faults`."""

    def setup(self):
        super().setup()
        self.server.clients.append(self.client_address)

    def parse_request(self):
        parsed = super().parse_request()
        self.fault = next(self.server.next_faults, "")
        if self.fault in ("429", "503"):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_error(int(self.fault))
            return False
        return parsed

    def handle_one_request(self):
        connection, self.wfile, self.fault = self.wfile, io.BytesIO(), ""
        super().handle_one_request()
        response, self.wfile = self.wfile.getvalue(), connection
        connection.write(response[: {"lost": 0, "cut": len(response) * 3 // 4}.get(self.fault)])
        self.close_connection |= bool(self.fault)


def make_unreliable(server):
    server.RequestHandlerClass = type("Handler", (Unreliable, server.RequestHandlerClass), {})
    server.next_faults, server.clients = iter(()), []
    return server


def hdfs_access(server):
    return access(f"hdfs://{USER}@{server.url.removeprefix('http://')}/etcd")


@pytest.fixture(params=["s3", "http", "hdfs"])
def store(request, tmp_path):
    if request.param == "s3":
        with s3_place(tmp_path) as place, s3_front(place.s3_endpoint) as front:
            yield evolve(place, s3_endpoint=front.endpoint), make_unreliable(front)
    elif request.param == "http":
        with file_server(tmp_path) as server:
            yield access(server.url, TOKEN), make_unreliable(server)
    else:
        with file_server(tmp_path, WebHdfsHandler) as server:
            yield hdfs_access(server), make_unreliable(server)


@pytest.mark.parametrize("fault", ["429", "503", "lost", "cut", "closed afterwards"])
def test_operations_survive_the_failure_of_any_single_request(store, fault):
    """Round N lets the first N requests pass, and applies the fault to the next one.

    "lost" sends no response, "cut" sends three quarters of it, and every fault closes the
    connection.
    """
    place, server = store
    target = target_of(place)
    for position in itertools.count():
        server.next_faults = iter([*[""] * position, fault])
        target.write("x.seg", DATA)
        assert target.files() == ("x.seg",)
        assert read_file(target, "x.seg") == DATA
        target.delete("x.seg")
        assert target.files() == ()
        # The fault was not used, so every request has had its turn.
        if list(server.next_faults):
            break


def test_a_storage_request_that_keeps_getting_503_fails_after_a_fixed_number_of_retries(store):
    """Each 503 closes its connection, so `clients` counts attempts.

    Each pause precedes a retry.
    """
    place, server = store
    server.next_faults = itertools.repeat("503")
    with pytest.raises(TargetFailed, match="refused with 503"):
        target_of(place).files()
    assert len(server.clients) == len(calls.PAUSES) + 1


def test_a_refused_connection_fails_at_once_without_a_retry(monkeypatch):
    monkeypatch.setattr(calls.time, "sleep", lambda _: pytest.fail("it was retried"))
    with pytest.raises(TargetFailed, match="connection refused"):
        target_of(access(f"http://127.0.0.1:{free_port()}")).files()


def test_connections_to_the_backup_storage_are_reused_across_clients_and_threads(store):
    """`server.clients` has one entry per TCP connection.  Each `target_of` creates a new client."""
    place, server = store
    for name in NAMES:
        target_of(place).write(name, name.encode())
        with pytest.raises(NotThere):
            read_file(target_of(place), "missing")
    assert len(server.clients) == 1
    target = target_of(place)
    with ThreadPoolExecutor(4) as pool:
        assert (
            tuple(pool.map(lambda name: read_file(target, name).decode(), NAMES * 8)) == NAMES * 8
        )
    assert len(server.clients) <= 4


def test_an_abandoned_download_does_not_disturb_the_next(store):
    target = target_of(store[0])
    target.write("x.db", DATA)
    with target.read("x.db", seconds=60.0) as blocks:
        next(blocks)
    assert read_file(target, "x.db") == DATA


def test_a_resumed_download_fails_if_the_file_has_changed(store):
    """The first response is cut off, and the file is replaced before the download resumes.

    With HDFS, the NameNode's redirect comes first and gets no fault.
    """
    place, server = store
    target = target_of(place)
    target.write("x.db", DATA)
    server.next_faults = iter(["", "cut"] if place.url.scheme == "hdfs" else ["cut"])
    with target.read("x.db", seconds=60.0) as blocks:
        target.write("x.db", DATA[::-1])
        with pytest.raises(TargetFailed, match="changed while it was being read"):
            b"".join(blocks)


@pytest.mark.parametrize("store", ["s3"], indirect=True)
def test_a_download_continues_where_it_broke(store, monkeypatch):
    """One retry is allowed, but progress resets that count, so four cut responses are survived."""
    place, server = store
    monkeypatch.setattr(calls, "PAUSES", (0.0,))
    target_of(place).write("x.db", DATA)
    server.next_faults = iter(["cut"] * 4)
    assert read_file(target_of(place), "x.db") == DATA


def list_s3_files(folder, page):
    """Return the files in a bucket whose listings come from `page(query)`."""

    class Bucket(Handler):
        def do_GET(self):  # noqa: N802
            self.respond(200, page(dict(parse_qsl(urlsplit(self.path).query))).encode())

    with file_server(folder, Bucket) as server:
        return target_of(access("s3://bucket", "key:secret", endpoint=server.url)).files()


def listing_page(names, truncated, token=""):
    keys = "".join(f"<Contents><Key>demo/{name}</Key></Contents>" for name in names)
    more = f"<IsTruncated>{json.dumps(truncated)}</IsTruncated>"
    more += f"<NextContinuationToken>{token}</NextContinuationToken>"
    return f"<ListBucketResult>{more}{keys}</ListBucketResult>"


def test_s3_without_continuation_tokens_is_paged_by_marker(tmp_path):
    def page(query):
        rest = [name for name in NAMES if f"demo/{name}" > query.get("marker", "")]
        return listing_page(rest[:3], len(rest) > 3)

    assert list_s3_files(tmp_path, page) == NAMES


def test_s3_listing_gets_past_an_empty_page_and_an_error_with_status_200(tmp_path):
    error = "<Error><Code>InternalError</Code></Error>"
    pages = iter([listing_page((), True, "next"), error, listing_page(NAMES, False)])
    assert list_s3_files(tmp_path, lambda _: next(pages)) == NAMES


@pytest.mark.parametrize(
    "page",
    [
        lambda _: listing_page(NAMES, True),
        lambda _: listing_page((), True),
        lambda _: listing_page((), True, "same"),
        lambda _: listing_page(NAMES, True, os.urandom(8).hex()),
    ],
)
def test_an_s3_listing_fails_if_pagination_makes_no_progress(tmp_path, page):
    """Every page says that more follows (True), but the next one has no new names."""
    with pytest.raises(TargetFailed, match="does not send the rest"):
        list_s3_files(tmp_path, page)


def test_hdfs_is_listed_in_pages(tmp_path):
    class Paged(WebHdfsHandler):
        def handle_get(self):
            rest = [name for name in NAMES if [name] > self.query.get("startAfter", [])]
            statuses = {"FileStatus": [{"pathSuffix": name} for name in rest[:3]]}
            page = {"partialListing": {"FileStatuses": statuses}, "remainingEntries": len(rest[3:])}
            self.respond(200, json.dumps({"DirectoryListing": page}).encode())

    with file_server(tmp_path, Paged) as server:
        assert target_of(hdfs_access(server)).files() == NAMES


def test_an_hdfs_listing_fails_on_an_error_response_even_if_its_status_is_200(tmp_path):
    class Failing(WebHdfsHandler):
        def handle_get(self):
            self.respond_with_exception(200, "IOException")

    with file_server(tmp_path, Failing) as server, pytest.raises(TargetFailed):
        target_of(hdfs_access(server)).files()

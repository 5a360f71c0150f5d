"""Measures the time and memory of a backup, compared with etcdctl and a plain upload.

    python bench/backup.py -mebibytes 256 -runs 3 ETCD …
    python bench/backup.py -s3 http://127.0.0.1:8080 bucket KEY:SECRET ETCD …
    PYTHONPATH=. python bench/backup.py -webhdfs ETCD …

The baseline ("floor") is `etcdctl snapshot save` followed by an HTTP PUT of the file, in blocks of
1 MiB.  "ours" is the executor's adapter, which streams to the same server.  The scheduler's adapter
then reads the backup back and verifies it.  Each step runs in its own process, and both adapters
report how much their memory grew (RSS, in MiB).

With -s3, the uploads use pre-signed URLs of that server, and the adapter uploads in parts.  With
-webhdfs, they go to the DataNode of the tests' WebHDFS server.  The default is a small HTTP server.
"""

import argparse
import base64
import http.client
import json
import multiprocessing
import os
import subprocess
import tempfile
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from stand import block_of_ports, etcd_version, print_table, start_bare_cluster

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets.plain_http import HttpTarget
from etcdmesos.adapters.backups.targets.s3 import S3Target, resolve_account
from etcdmesos.adapters.backups.targets.webhdfs import WebHdfsTarget
from etcdmesos.adapters.backups.upload import send
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot
from etcdmesos.adapters.http.client import Limits
from etcdmesos.protocol.orders import UploadTarget

WEBHDFS = "webhdfs"
LIMITS = Limits(idle=60.0, total=600.0)
BLOCK_BYTES = 1024 * 1024
BACKUP_NAME = "20261122T204500Z-0a0b0c0d-g1-e1"
_SPAWN = multiprocessing.get_context("spawn")


class FileHandler(BaseHTTPRequestHandler):
    """Stores uploaded files in a folder, and serves them."""

    protocol_version = "HTTP/1.1"
    folder = Path()

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""

    def do_PUT(self) -> None:
        """Store the body."""
        remaining = int(self.headers["Content-Length"])
        with (self.folder / self.path.replace("/", "_")).open("wb") as stream:
            while remaining:
                remaining -= stream.write(self.rfile.read(min(BLOCK_BYTES, remaining)))
        self.send_response(201)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def do_GET(self) -> None:
        """Send the stored file, or 404."""
        path = self.folder / self.path.replace("/", "_")
        if not path.exists():
            self.send_response(404)
            self.send_header("Content-Length", "0")
            self.end_headers()
            return
        self.send_response(200)
        self.send_header("Content-Length", str(path.stat().st_size))
        self.end_headers()
        with path.open("rb") as stream:
            while block := stream.read(BLOCK_BYTES):
                self.wfile.write(block)


def serve_files(folder: Path, pipe: Connection) -> None:
    """Run an HTTP file server, and send its port through `pipe`."""
    FileHandler.folder = folder
    server = ThreadingHTTPServer(("127.0.0.1", 0), FileHandler)
    pipe.send(server.server_address[1])
    server.serve_forever()


def serve_webhdfs(folder: Path, pipe: Connection) -> None:
    """Run the tests' NameNode and DataNode, and send their port through `pipe`."""
    from tests.adapters.backups.peers import FileServer, WebHdfsHandler

    server = FileServer(folder, WebHdfsHandler, certificate=None)
    pipe.send(server.server_address[1])
    server.serve_forever()


def rss_mebibytes() -> float:
    """Return the resident memory of this process."""
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / 2**20


def peak_rss_mebibytes() -> float:
    """Return the highest resident memory that this process has had."""
    status = Path("/proc/self/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) / 1024


def stream_snapshot(client_url: str, upload_target: UploadTarget) -> tuple[str, ...]:
    """Upload a live snapshot as an executor does, and return the ETag of each part."""
    with LiveSnapshot(client_url, idle_seconds=60.0, seconds=600.0) as snapshot:
        return send(iter(snapshot), snapshot.size, upload_target, LIMITS)


def create_target(target_spec: tuple[str, ...]) -> Target:
    """Create a backup target from (URL,), ("webhdfs", URL) or (ENDPOINT, BUCKET, KEY:SECRET)."""
    if target_spec[0] == WEBHDFS:
        namenode = target_spec[1].removeprefix("http://")
        return WebHdfsTarget(namenode, "/bench", user="etcd", delegation="")
    if len(target_spec) == 1:
        return HttpTarget(target_spec[0], authorization="", upload_authorization="")
    endpoint, bucket, secrets = target_spec
    key, _, secret = secrets.rpartition(":")
    return S3Target(resolve_account(endpoint, "", key, secret), bucket, "bench")


def read_back(*target_spec: str) -> None:
    """Download the backup and verify it, as a scheduler does."""
    repository = BackupRepository(create_target(target_spec), "bench", time.time)  # noqa: TID251
    repository.read_back(BACKUP_NAME, seconds=600.0)


def upload(path: str, url: str) -> None:
    """Upload a file with a plain PUT."""
    host, _, rest = url.removeprefix("http://").partition("/")
    connection = http.client.HTTPConnection(host)
    connection.blocksize = BLOCK_BYTES
    with open(path, "rb") as stream:
        headers = {"Content-Length": str(os.path.getsize(path))}
        connection.request("PUT", f"/{rest}", stream, headers)
        assert connection.getresponse().status in (200, 201)


def _measure_and_send(
    work: Callable[..., Any], arguments: tuple[Any, ...], pipe: Connection
) -> None:
    """Run `work`, and send its seconds, memory growth in MiB, and result through `pipe`."""
    rss_before = rss_mebibytes()
    began = time.monotonic()
    result = work(*arguments)
    pipe.send((time.monotonic() - began, max(0.0, peak_rss_mebibytes() - rss_before), result))


def measure_in_subprocess(work: Callable[..., Any], *arguments: Any) -> tuple[float, float, Any]:
    """Run `work` in a new process, and return its seconds, memory growth in MiB, and result.

    The start of the process is not measured.
    """
    parent_end, child_end = _SPAWN.Pipe()
    process = _SPAWN.Process(target=_measure_and_send, args=(work, arguments, child_end))
    process.start()
    figures: tuple[float, float, Any] = parent_end.recv()
    process.join()
    return figures


def fill(client_port: int, mebibytes: int) -> None:
    """Write `mebibytes` of incompressible data to etcd, in values of 1 MiB."""
    connection = http.client.HTTPConnection("127.0.0.1", client_port)
    for n in range(mebibytes):
        put: dict[str, Any] = {
            "key": base64.b64encode(b"key-%d" % n).decode(),
            "value": base64.b64encode(os.urandom(BLOCK_BYTES)).decode(),
        }
        connection.request("POST", "/v3/kv/put", json.dumps(put))
        response = connection.getresponse()
        assert response.status == 200, response.read()
        response.read()


def measure_once(
    etcdctl: Path, client_port: int, target_spec: tuple[str, ...], folder: Path, size: int
) -> tuple[float, ...]:
    """Time one backup with etcdctl and one with our streaming code, and return a table row."""
    client_url = f"http://127.0.0.1:{client_port}"
    file = folder / "saved.db"
    target = create_target(target_spec)
    # With size=1 the upload has one part, so the saved file can be sent to a single URL.
    plain_url = target.prepare_upload("plain.db", size=1, seconds=600.0).parts[0]
    upload_target = target.prepare_upload(f"{BACKUP_NAME}.db", size=size, seconds=600.0)
    began = time.monotonic()
    subprocess.run(
        [etcdctl, f"--endpoints={client_url}", "snapshot", "save", file],
        check=True,
        capture_output=True,
        env={"ETCDCTL_API": "3"},
    )
    save_seconds = time.monotonic() - began
    put_seconds, _, _ = measure_in_subprocess(upload, str(file), plain_url)
    file.unlink()
    stream_seconds, send_memory, etags = measure_in_subprocess(
        stream_snapshot, client_url, upload_target
    )
    target.finish(f"{BACKUP_NAME}.db", upload_target, etags)
    read_seconds, read_memory, _ = measure_in_subprocess(read_back, *target_spec)
    return (
        send_memory,
        read_memory,
        read_seconds,
        save_seconds,
        put_seconds,
        stream_seconds,
        save_seconds + put_seconds,
    )


def main() -> None:
    """Print a table for each etcd on the command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("-mebibytes", type=int, default=256)
    parser.add_argument("-runs", type=int, default=3)
    parser.add_argument("-s3", nargs=3, metavar=("ENDPOINT", "BUCKET", "KEY:SECRET"))
    parser.add_argument("-webhdfs", action="store_true")
    parser.add_argument("etcd", nargs="+", type=Path)
    options = parser.parse_args()
    # "ours" is the streamed backup.  "floor" is the baseline: etcdctl's "save" plus "upload".
    columns = ("MiB sending", "MiB reading", "read back", "save", "upload", "ours", "floor")
    for etcd in options.etcd:
        with tempfile.TemporaryDirectory() as name, block_of_ports() as first_port:
            folder = Path(name)
            parent_end, child_end = _SPAWN.Pipe()
            work = serve_webhdfs if options.webhdfs else serve_files
            server = _SPAWN.Process(target=work, args=(folder, child_end), daemon=True)
            server.start()
            address = f"http://127.0.0.1:{parent_end.recv()}"
            target_spec = (WEBHDFS, address) if options.webhdfs else tuple(options.s3 or [address])
            [member] = start_bare_cluster(etcd.resolve(), 1, folder, first_port)
            try:
                fill(member.client_port, options.mebibytes)
                etcdctl = etcd.resolve().parent / "etcdctl"
                size = options.mebibytes * BLOCK_BYTES
                rows = [
                    measure_once(etcdctl, member.client_port, target_spec, folder, size)
                    for _ in range(options.runs)
                ]
            finally:
                member.kill()
                server.kill()
                server.join()
        print_table(f"A backup of {options.mebibytes} MiB, {etcd_version(etcd)}", columns, rows, "")


if __name__ == "__main__":
    main()

"""Measures backups and restores of a real cluster, beside etcd's own tools.

    python bench/backup.py [-mebibytes 1024] [-mbit 100] [-random] ETCD
    python bench/backup.py -mebibytes 8192 -mbit 0 -members 2 -large ETCD

The values are groups of package descriptions from `apt-cache dumpavail`, or random bytes.  The
target is an HTTP server behind a link of `-mbit`.  A client writes through the proxy throughout.

The plain backup is `etcdctl snapshot save` and an upload.  The plain restore is a download,
`etcdutl snapshot restore` and etcd's start.  `-large` runs the other operations that move all data
instead.  "memory" is the peak anonymous memory of the scheduler with its child processes, and of
the largest executor without its etcd.
"""

import argparse
import base64
import http.client
import itertools
import json
import multiprocessing
import os
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import sizing
import stand

from etcdmesos.adapters.etcd.client import cluster_client

BLOCK_BYTES = 256 * 1024
LIMIT_SECONDS = 3600.0
DESCRIPTIONS_PER_VALUE = 6
BATCH_KEYS = 100


class SlowFiles(BaseHTTPRequestHandler):
    """Stores and serves the files of a folder, at no more than `rate` bytes a second."""

    protocol_version = "HTTP/1.1"
    folder, rate = Path(), 0.0

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""

    def do_PUT(self) -> None:
        with self._file().open("wb") as file:
            file.writelines(self._paced(self._body()))
        self._answer(201)

    def do_GET(self) -> None:
        if not self._file().is_file():
            self._answer(404)
            return
        with self._file().open("rb") as file, suppress(ConnectionError):
            self._answer(200, os.fstat(file.fileno()).st_size)
            self.wfile.writelines(self._paced(iter(partial(file.read, BLOCK_BYTES), b"")))

    def do_DELETE(self) -> None:
        self._file().unlink(missing_ok=True)
        self._answer(204)

    def _file(self) -> Path:
        return self.folder / self.path.replace("/", "_")

    def _body(self) -> Iterator[bytes]:
        if "Content-Length" in self.headers:
            for left in range(int(self.headers["Content-Length"]), 0, -BLOCK_BYTES):
                yield self.rfile.read(min(left, BLOCK_BYTES))
            return
        while chunk := self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2]:
            yield chunk

    def _paced(self, blocks: Iterator[bytes]) -> Iterator[bytes]:
        free_at = time.monotonic()
        for block in blocks:
            if self.rate:  # like a real link, it saves up only a little while it is idle
                free_at = max(free_at, time.monotonic() - 0.1) + len(block) / self.rate
                time.sleep(max(0.0, free_at - time.monotonic()))
            yield block

    def _answer(self, status: int, length: int = 0) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(length))
        self.end_headers()


def serve_files(folder: Path, mbit: float, port: int) -> None:
    SlowFiles.folder, SlowFiles.rate = folder, mbit * 1e6 / 8
    server = ThreadingHTTPServer(("127.0.0.1", port), SlowFiles)
    server.handle_error = lambda *_: None  # type: ignore[method-assign]
    server.serve_forever()


def values(is_random: bool) -> Iterator[bytes]:
    """Yield values of about 5 kB.  They repeat only far beyond the reach of zstd."""
    if is_random:
        yield from iter(partial(os.urandom, 5000), None)
    descriptions = subprocess.check_output(["apt-cache", "dumpavail"]).split(b"\n\n")
    if len(descriptions) < 10_000:
        raise SystemExit("bench: run `apt-get update` first")
    groups = itertools.batched(itertools.cycle(descriptions), DESCRIPTIONS_PER_VALUE, strict=False)
    yield from (b"\n\n".join(group)[:12_000] for group in groups)


def start_alone(etcd: Path, folder: Path, first_port: int, *options: str) -> stand.BareMember:
    """Start one etcd on the data in `folder`/m0, and wait until it accepts a write."""
    ports = stand.bare_ports(first_port, 0)
    flags = (f"--quota-backend-bytes={2**35}", *options)
    member = stand.start_bare_etcd(
        etcd, folder, "m0", ports, f"m0=http://127.0.0.1:{ports[0]}", options=flags
    )
    stand.wait_until(partial(stand.accepts_write, "127.0.0.1", ports[1]), "etcd", 0.05, 600)
    return member


def save_snapshot(etcd: Path, url: str, file: Path) -> None:
    command = [etcd.with_name("etcdctl"), f"--endpoints={url}", "snapshot", "save", file]
    subprocess.run(command, check=True, capture_output=True)


def make_snapshot(options: argparse.Namespace, folder: Path, first_port: int) -> Path:
    """Fill a plain etcd, and return its snapshot."""
    member = start_alone(options.etcd, folder, first_port, "--unsafe-no-fsync")
    url, keys = f"http://127.0.0.1:{member.client_port}", enumerate(values(options.random))
    try:
        with cluster_client([url], LIMIT_SECONDS) as client:
            while client.status().db_size < options.mebibytes << 20:
                batch = itertools.islice(keys, BATCH_KEYS)
                puts = [client.transactions.put(f"/objects/{n:09}", value) for n, value in batch]
                client.transaction([], puts, [])
        save_snapshot(options.etcd, url, folder / "source.db")
    finally:
        member.kill()
    shutil.rmtree(folder / "m0")
    return folder / "source.db"


class Writer:
    """Writes 20 times a second, and notes when each write ended, and whether it succeeded."""

    def __init__(self, port: int) -> None:
        self.results: list[tuple[float, bool]] = []
        threading.Thread(target=self._write, args=(port,), daemon=True).start()

    def _write(self, port: int) -> None:
        body = json.dumps({"key": base64.b64encode(b"writer").decode(), "value": ""})
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
        while True:
            try:
                connection.request("POST", "/v3/kv/put", body)
                succeeded = b'"header"' in connection.getresponse().read()
            except OSError, http.client.HTTPException:
                succeeded = False
                connection.close()
            self.results.append((time.monotonic(), succeeded))
            time.sleep(0.05)

    def await_write(self) -> None:
        """Wait until a write that begins after this call has succeeded."""
        start = len(self.results) + 1
        stand.wait_until(
            lambda: any(ok for _, ok in self.results[start:]), "a write", 0.05, LIMIT_SECONDS
        )

    def since(self, began: float) -> tuple[str, str]:
        """Return the failed writes and the longest gap between two others."""
        results = [(at, ok) for at, ok in self.results if at > began]
        times = [began, *(at for at, ok in results if ok)]
        gap = max(later - earlier for earlier, later in itertools.pairwise(times))
        return f"{sum(not ok for _, ok in results)} of {len(results)}", f"{gap:.1f} s"


class Run:
    """The operations on one running cluster."""

    def __init__(self, etcd: Path, folder: Path, first_port: int, writer: Writer) -> None:
        self.etcd, self.folder, self.first_port, self.writer = etcd, folder, first_port, writer
        self.admin_port = first_port + stand.ADMIN_OFFSET

    def measure(self, name: str, step: Callable[[], object]) -> None:
        """Print a row for `step`, which lasts until the cluster accepts a write again."""
        self.settle()
        pids = [stand.executor_pid(member["sandbox"]) for member in self.members()]
        scheduler, scratch = stand.scheduler_pid(self.admin_port), self.folder / "scratch"
        began, samples = time.monotonic(), [(0, 0)]
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(lambda: (step(), self.writer.await_write()))
            while wait([running], 0.25).not_done:
                samples.append((sizing.sample(scheduler, scratch)[0], max(map(anonymous, pids))))
            running.result()
        memory = ", ".join(str(max(column) >> 20) for column in zip(*samples, strict=True))
        seconds = f"{time.monotonic() - began:.1f} s"
        stand.print_row(name, seconds, *self.writer.since(began), f"{memory} MiB")

    def settle(self) -> None:
        """Wait until the cluster is whole and backed up, and delete the data that it has left."""

        def is_quiet() -> bool:
            status = stand.get_json(self.admin_port, "/v1/status")
            backups = status.get("backups") or {}
            is_backed_up = f"-g{status.get('generation')}-" in str(backups.get("newest"))
            return status.get("phase") == "healthy" and is_backed_up and not backups["under_way"]

        self.free_disk()
        stand.wait_until(is_quiet, "the cluster", 0.5, LIMIT_SECONDS)
        self.free_disk()

    def free_disk(self) -> None:
        in_use = {
            Path(member["sandbox"]).resolve() for member in self.members() if member["sandbox"]
        }
        for path in (self.folder / "mesos").glob("**/runs/*/*"):
            is_former = path.parent.resolve() not in in_use and path.name == "data"
            if (is_former or path.name in ("aside", "lost")) and self.is_healthy():
                shutil.rmtree(path, ignore_errors=True)

    def is_healthy(self) -> bool:
        return bool(stand.get_json(self.admin_port, "/stats").get("phase") == "healthy")

    def members(self) -> Any:
        stand.wait_until(lambda: stand.get_json(self.admin_port, "/stats"), "the scheduler")
        return stand.get_json(self.admin_port, "/stats").get("members") or self.members()

    def ctl(self, *arguments: str) -> None:
        if (result := stand.ctl(self.admin_port, self.folder, *arguments)).returncode:
            raise SystemExit(f"bench: {arguments[0]}: {result.stdout}{result.stderr}")

    def plain_backup(self, port: int) -> None:
        file = self.folder / "plain.db"
        save_snapshot(self.etcd, self.members()[-1]["clientURL"], file)
        connection = http.client.HTTPConnection("127.0.0.1", port, blocksize=BLOCK_BYTES)
        with file.open("rb") as content:
            connection.request(
                "PUT", "/plain", content, {"Content-Length": str(file.stat().st_size)}
            )
        connection.getresponse()

    def plain_restore(self, port: int) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", port)
        connection.request("GET", "/plain")
        with (self.folder / "plain.db").open("wb") as file:
            shutil.copyfileobj(connection.getresponse(), file, BLOCK_BYTES)
        peer = f"http://127.0.0.1:{stand.bare_ports(self.first_port, 0)[0]}"
        flags = "--name=m0", f"--initial-cluster=m0={peer}", f"--initial-advertise-peer-urls={peer}"
        command = [self.etcd.with_name("etcdutl"), "snapshot", "restore", "plain.db", *flags]
        subprocess.run(
            [*command, "--data-dir=m0"], cwd=self.folder, check=True, capture_output=True
        )
        start_alone(self.etcd, self.folder, self.first_port).kill()

    def lose_majority(self) -> None:
        stand.kill_and_remove_data(self.members()[1:])
        stand.wait_until(lambda: not self.is_healthy(), "the loss")
        time.sleep(1)

    def restore_lost_cluster(self) -> None:
        """Destroy all members, and restore the cluster as soon as that is accepted."""
        members = self.members()
        stand.kill_and_remove_data(members)
        for member in members:
            shutil.rmtree(Path(member["sandbox"]) / "lost", ignore_errors=True)
        restore = partial(stand.ctl, self.admin_port, self.folder, "restore")
        stand.wait_until(lambda: not restore().returncode, "the restore", 0.5, 600)


def anonymous(pid: int) -> int:
    with suppress(OSError, IndexError):
        return 1024 * int(
            re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]
        )
    return 0


def measure_all(run: Run, options: argparse.Namespace, target_port: int) -> None:
    stand.print_header("operation", "time", "failed writes", "longest gap", "memory")
    steps: dict[str, Callable[[], object]] = {"backup": partial(run.ctl, "backup", "now", "-wait")}
    if options.large:
        verify = ("backup", "verify", "-restore", f"-etcd-bin={options.etcd}")
        steps |= {
            "drill": partial(run.ctl, *verify, f"-work-dir={run.folder}/scratch"),
            "replacement": lambda: run.ctl("replace", run.members()[-1]["name"], "-wait"),
            "defragmentation": lambda: (run.ctl("defrag"), run.ctl("wait", "healthy")),
            "reseed": run.lose_majority,
        }
    else:
        steps["plain backup"] = partial(run.plain_backup, target_port)
        steps["plain restore"] = partial(run.plain_restore, target_port)
    steps["over-living"] = partial(run.ctl, "restore", "-over-living", "-wait")
    steps["restore"] = run.restore_lost_cluster
    for name in options.only.split(",") if options.only else steps:
        run.measure(name, steps[name])
    newest = min((run.folder / "target").glob("*.json"), key=lambda file: file.name)
    size, stored = json.loads(newest.read_text())["size"], newest.with_suffix(".db").stat().st_size
    print(f"a snapshot has {size >> 20} MiB, and is stored in {stored >> 20} MiB")


def main() -> None:
    """Print a row for each operation."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("-mebibytes", type=int, default=1024)
    parser.add_argument("-mbit", type=float, default=100, help="0 for no limit")
    parser.add_argument("-members", type=int, default=3)
    parser.add_argument("-random", action="store_true")
    parser.add_argument("-large", action="store_true")
    parser.add_argument("-only", default="", help="the rows to measure, separated by commas")
    parser.add_argument("etcd", type=lambda text: Path(text).resolve())
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, stand.block_of_ports() as first_port:
        folder, target_port = Path(name).resolve(), first_port + stand.PROXY_OFFSET + 1
        for subfolder in ("target", "scratch"):
            (folder / subfolder).mkdir()
        arguments = folder / "target", options.mbit, target_port
        multiprocessing.Process(target=serve_files, args=arguments, daemon=True).start()
        source, size = make_snapshot(options, folder, first_port), options.members
        disk = 6 * options.mebibytes + 4096
        flags = (
            stand.token_flag(folder),
            f"-restore-from=file://{source}",
            f"-backup-url=http://127.0.0.1:{target_port}",
            f"-scratch-dir={folder}/scratch",
            "-backup-drill-interval=0",
            f"-sandbox-disk-limit={disk}",
            f"-etcd-option=quota-backend-bytes={(options.mebibytes + 256) * 3 << 19}",
        )
        with (
            stand.mesos(folder, size + 1, first_port, disk=2 * disk) as mesos,
            stand.scheduler(mesos, options.etcd, size, folder, first_port, *flags) as admin_port,
        ):
            stand.wait_until(
                lambda: stand.get_json(admin_port, "/stats").get("phase") == "healthy",
                "the cluster",
                0.5,
                LIMIT_SECONDS,
            )
            source.unlink()
            proxy_port = first_port + stand.PROXY_OFFSET
            with stand.proxy(mesos.master, options.etcd, folder, proxy_port, "tcp"):
                run = Run(options.etcd, folder, first_port, Writer(proxy_port))
                measure_all(run, options, target_port)


if __name__ == "__main__":
    main()

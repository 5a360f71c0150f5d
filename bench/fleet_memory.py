"""Shows whether the scheduler's memory keeps growing over thousands of operations.

    .venv/bin/python bench/fleet_memory.py -rounds=16 .cache/etcd/3.5.30/etcd

The cluster comes from `init`, so it has TLS, encrypted backups and a change log.  Its record is in
ZooKeeper.  The scheduler runs from source in its own process, and measures itself after each round.
A leak shows as objects or heap bytes that still grow once the event log is full.
"""

import argparse
import ctypes
import gc
import http.client
import json
import os
import re
import ssl
import subprocess
import sys
import tempfile
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import stand

from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.errors import OperationFailed, Refused

AS_SCHEDULER = "scheduler"
"""With this first argument, the program is the scheduler that is measured."""
QUICK_CYCLES = 100
"""Each round has this many cycles of four quick operations and a read."""
READS = ("/stats", "/metrics", "/v1/status", "/v1/backups", "/v1/config", "/v1/record")
LIMIT_SECONDS = 180.0
MIB = 1024 * 1024

Census = dict[str, Any]


class _MallocInfo(ctypes.Structure):
    """glibc's `struct mallinfo2`."""

    _fields_ = tuple(
        (name, ctypes.c_size_t)
        for name in (
            *("arena", "ordblks", "smblks", "hblks", "hblkhd"),
            *("usmblks", "fsmblks", "uordblks", "fordblks", "keepcost"),
        )
    )


def take_census() -> Census:
    """Measure this process's memory, after a garbage collection."""
    gc.collect()
    mallinfo = ctypes.CDLL(None).mallinfo2
    mallinfo.restype = _MallocInfo
    heap = mallinfo()
    status = dict(re.findall(r"(\w+):\s+(\d+)", Path("/proc/self/status").read_text()))
    kinds = Counter(map(type, gc.get_objects()))
    return {
        "anonymous": int(status["RssAnon"]) * 1024,
        "heap_used": heap.uordblks + heap.hblkhd,
        "heap_free": heap.fordblks,
        "objects": sys.getallocatedblocks(),
        "threads": int(status["Threads"]),
        "files": len(os.listdir("/proc/self/fd")),
        "kinds": {f"{kind.__module__}.{kind.__qualname__}": n for kind, n in kinds.items()},
    }


def run_scheduler() -> None:
    """Run the scheduler, and answer each line of standard input with a census."""
    from etcdmesos.cli import scheduler

    def answer() -> None:
        for _ in sys.stdin:
            print(json.dumps(take_census()), flush=True)

    threading.Thread(target=answer, daemon=True).start()
    sys.argv.remove(AS_SCHEDULER)
    scheduler.main()


@contextmanager
def cluster(etcd: Path, folder: Path) -> Iterator[tuple[Client, Callable[[], Census]]]:
    """Start a cluster.  Yield its client, and a function that measures its scheduler."""
    sys.path.insert(0, str(stand.PROJECT))
    from tests.support.real_zookeeper import shared_servers

    config = folder / "config"
    (folder / "backups").mkdir()
    with stand.block_of_ports() as first_port, stand.mesos(folder, 3, first_port) as mesos:
        admin_port = first_port + stand.ADMIN_OFFSET
        init = (
            *(stand.PROJECT / "bin/etcd-mesos-ctl", "init", config, "-cluster-name=bench"),
            *(
                f"-master={mesos.master}",
                f"-zk-framework-persist={shared_servers(1).url('/bench')}",
            ),
            *("-mesos-user=root", "-service-user=root", f"-etcd-bin={etcd}"),
            f"-executor-bin={stand.PROJECT}/bin/etcd-mesos-executor",
            *(f"-backup-url=file://{folder}/backups", f"-scratch-dir={folder}"),
            f"-state-dir={folder}/state",
            *("-address=127.0.0.1", f"-admin-port={admin_port}"),
            f"-artifact-port={admin_port + 1}",
        )
        subprocess.run(init, check=True, stdout=subprocess.DEVNULL)
        command = (sys.executable, __file__, AS_SCHEDULER, f"-config={config}/scheduler.yaml")
        access = ClientConfig(
            admin=f"127.0.0.1:{admin_port}",
            admin_ca_file=f"{config}/ca.crt",
            token_file=f"{config}/token",
        )
        pipe = subprocess.PIPE
        with (
            (folder / "scheduler.log").open("wb") as log,
            subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True) as process,
            Client(access) as client,
        ):

            def measure() -> Census:
                print(file=process.stdin, flush=True)
                return json.loads(process.stdout.readline())

            try:
                client.wait_until_healthy(LIMIT_SECONDS)
                yield client, measure
            finally:
                process.terminate()


def run_quick_operations(access: ClientConfig, number: int) -> Iterator[str]:
    """Run the quick operations of round `number`, and yield each one's name and result.

    They share a connection, because TLS handshakes would take most of the time.
    """
    context = ssl.create_default_context(cafile=access.admin_ca_file)
    token = Path(access.token_file).read_text().strip()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    with closing(http.client.HTTPSConnection(access.admin, context=context)) as connection:

        def send(method: str, path: str, body: str = "") -> int:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            response.read()
            return response.status

        for cycle in range(number * QUICK_CYCLES, (number + 1) * QUICK_CYCLES):
            # The arguments never repeat, so a cache without a limit would grow.
            operations = {
                "pause": {"reason": f"cycle {cycle}"},
                "resume": {},
                "apply-config": {"settings": {"member-timeout": 60 + cycle}},
                "replace": {"member": f"etcd-{1000 + cycle}"},
            }
            for name, fields in operations.items():
                status = send("POST", f"/v1/operations/{name}", json.dumps(fields))
                yield name if status == http.client.ACCEPTED else f"{name} (refused)"
            send("GET", READS[cycle % len(READS)])


def run_slow_operations(client: Client, etcd: Path, folder: Path, number: int) -> Iterator[str]:
    """Run the slow operations of round `number`, and yield each one's name and result."""
    member = client.status().members[number % 3].name
    operations = [("backup", client.backup)] * 4 + [
        ("move-leader", client.move_leader),
        ("defrag", client.defrag) if number % 2 else ("restart", partial(client.restart, member)),
    ]
    for index, (name, start) in enumerate(operations):
        _write_key(client, etcd, folder, f"{number}-{index}")
        try:
            start().wait(LIMIT_SECONDS)
            yield name
        except Refused, OperationFailed:
            yield f"{name} (refused or failed)"
        client.wait_until_healthy(LIMIT_SECONDS)
    client.get("events")


def _write_key(client: Client, etcd: Path, folder: Path, value: str) -> None:
    """Change the data, so that the change log and the next backup have something to store."""
    config = folder / "config"
    tls = (f"--cacert={config}/ca.crt", f"--cert={config}/proxy.crt", f"--key={config}/proxy.key")
    endpoints = f"--endpoints={client.status().members[0].client_url}"
    command = (etcd.with_name("etcdctl"), endpoints, *tls, "put", "key", value)
    subprocess.run(command, check=False, capture_output=True)


def print_census(operation_count: int, census: Census) -> None:
    sizes = (f"{census[name] / MIB:.1f}" for name in ("anonymous", "heap_used", "heap_free"))
    counts = (f"{census[name]:,}" for name in ("objects", "threads", "files"))
    stand.print_row(f"{operation_count:,}", *sizes, *counts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("-rounds", type=int, default=16)
    parser.add_argument("etcd", type=Path)
    options = parser.parse_args()
    etcd = options.etcd.resolve()
    results: Counter[str] = Counter()
    with tempfile.TemporaryDirectory() as name, cluster(etcd, Path(name)) as (client, measure):
        stand.print_header(
            *("operations", "anonymous MiB", "heap in use, MiB", "free heap, MiB"),
            *("Python objects", "threads", "open files"),
        )
        censuses = [measure()]
        print_census(0, censuses[0])
        for number in range(options.rounds):
            results.update(run_quick_operations(client.config, number))
            results.update(run_slow_operations(client, etcd, Path(name), number))
            censuses.append(measure())
            print_census(results.total(), censuses[-1])
    print("\nOperations:", ", ".join(f"{count} {name}" for name, count in results.items()))
    growth = Counter(censuses[-1]["kinds"]) - Counter(censuses[-1 - options.rounds // 4]["kinds"])
    print("Types with more objects after the last quarter of the rounds:")
    for kind, count in growth.most_common(15):
        print(f"{count:8} {kind}")


if __name__ == "__main__":
    run_scheduler() if sys.argv[1:2] == [AS_SCHEDULER] else main()

"""Shared helpers of the benchmarks: they run etcd, Mesos and the daemons, and print tables.

There are no fixed targets.  Each figure is printed beside a baseline ("floor") from the same run.
A "bare" etcd is started directly, without Mesos or a scheduler.
"""

import argparse
import base64
import functools
import http.client
import json
import os
import random
import secrets
import signal
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from attrs import frozen

from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.local_mesos import apache as apache_mesos
from etcdmesos.local_mesos import embedded
from etcdmesos.local_mesos.apache.control import LocalMesos
from etcdmesos.local_mesos.embedded import EmbeddedMesos
from etcdmesos.mesos.json_text import RecordIoDecoder

PROJECT = Path(__file__).resolve().parent.parent
APACHE_MESOS = PROJECT / ".cache" / "mesos"
"""The folder into which `make mesos` downloads Apache Mesos."""
TIMEOUT_SECONDS = 60.0
"""The timeout of a measurement, in seconds."""
POLL_SECONDS = 0.01

# Offsets within a run's block of ports.
BARE_OFFSET = 900
ADMIN_OFFSET = 990
PROXY_OFFSET = 991


def run_benchmark(
    description: str,
    title: Callable[[int], str],
    columns: Iterable[str],
    measure_row: Callable[[Path, int, int], tuple[float, ...]],
    arguments: Sequence[str] | None = None,
    unit: str = "s",
) -> None:
    """Parse a benchmark's command line, and print a table for each etcd on it.

    `measure_row(etcd, size, first_port)` does one run.  `title(size)` returns the table's heading.
    """
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("-size", type=int, default=3)
    parser.add_argument("-runs", type=int, default=5)
    parser.add_argument("etcd", nargs="+", type=Path)
    options = parser.parse_args(arguments)
    for etcd in options.etcd:
        with block_of_ports() as first_port:
            rows = [
                measure_row(etcd.resolve(), options.size, first_port) for _ in range(options.runs)
            ]
        mesos_name = "Apache Mesos" if _has_apache_mesos() else "the embedded Mesos"
        print_table(
            f"{title(options.size)}, {etcd_version(etcd)}, {mesos_name}", columns, rows, unit
        )


def print_table(
    title: str, columns: Iterable[str], rows: list[tuple[float, ...]], unit: str = "s"
) -> None:
    """Print the minimum, median and maximum of each column.

    The last two values of a row are the measurement and its baseline.  Their ratio is added as a
    further column.
    """
    print(title)
    print(" " * 8 + "".join(f"{column:>12}" for column in (*columns, "ratio")))
    for name, statistic in (("min", min), ("median", statistics.median), ("max", max)):
        figures = [statistic(column) for column in zip(*rows, strict=True)]
        ratio = statistic([row[-2] / row[-1] for row in rows])
        cells = "".join(f"{figure:{12 - len(unit)}.3f}{unit}" for figure in figures)
        print(f"{name:8}{cells}{ratio:12.2f}")


def print_header(*columns: str) -> None:
    """Start a Markdown table."""
    print_row(*columns)
    print("|---" * len(columns) + "|", flush=True)


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |".replace("  ", " "), flush=True)


def etcd_version(etcd: Path) -> str:
    """Return the first line of `etcd --version`."""
    output = subprocess.run([etcd, "--version"], capture_output=True, text=True, check=True)
    return output.stdout.splitlines()[0]


def _has_apache_mesos() -> bool:
    return (APACHE_MESOS / "libmesos.so").exists()


@contextmanager
def mesos(
    folder: Path, agents: int, first_port: int, **options: Any
) -> Iterator[EmbeddedMesos | LocalMesos]:
    """Run Apache Mesos if it has been downloaded, and otherwise the embedded Mesos."""
    options |= {"master_port": 0, "agent_port": 0, "agents": agents, "first_port": first_port}
    running = (
        apache_mesos.running(APACHE_MESOS, folder / "mesos", **options)
        if _has_apache_mesos()
        else embedded.running(folder / "mesos", **options)
    )
    with running as instance:
        yield instance


@frozen
class BareMember:
    """An etcd process that runs without a scheduler."""

    name: str
    peer_port: int
    client_port: int
    process: subprocess.Popen[bytes]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def start_bare_etcd(
    etcd: Path,
    folder: Path,
    name: str,
    ports: tuple[int, int],
    cluster: str,
    state: str = "new",
    options: Sequence[str] = (),
) -> BareMember:
    """Start an etcd on 127.0.0.1, without Mesos.  `ports` are its peer port and client port."""
    peer, client = ports
    command = [
        str(etcd),
        f"--name={name}",
        f"--data-dir={folder}/{name}",
        f"--listen-peer-urls=http://127.0.0.1:{peer}",
        f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}",
        f"--listen-client-urls=http://127.0.0.1:{client}",
        f"--advertise-client-urls=http://127.0.0.1:{client}",
        f"--initial-cluster={cluster}",
        f"--initial-cluster-state={state}",
        *options,
    ]
    null = subprocess.DEVNULL
    return BareMember(name, peer, client, subprocess.Popen(command, stdout=null, stderr=null))


def start_bare_cluster(etcd: Path, size: int, folder: Path, first_port: int) -> list[BareMember]:
    """Start `size` new members, named m0, m1 and so on, and wait until all are healthy.

    Each starts as soon as the previous one answers its peers.  A new member queries every listening
    peer, for up to a second each, before it answers queries itself.  So members that start together
    would wait for each other, which randomly adds a second or two.
    """
    ports = [bare_ports(first_port, number) for number in range(size)]
    cluster = ",".join(f"m{i}=http://127.0.0.1:{peer}" for i, (peer, _) in enumerate(ports))
    members = []
    for number, pair in enumerate(ports):
        members.append(start_bare_etcd(etcd, folder, f"m{number}", pair, cluster))
        wait_until(functools.partial(_answers_peers, members[-1]), "bare etcd")
    for member in members:
        wait_until(functools.partial(_serves, member), "bare etcd")
    return members


def bare_ports(first_port: int, number: int) -> tuple[int, int]:
    """Return the peer port and the client port of member `number` of a cluster without Mesos."""
    return first_port + BARE_OFFSET + 2 * number, first_port + BARE_OFFSET + 2 * number + 1


def _answers_peers(member: BareMember) -> bool:
    return bool(get_json(member.peer_port, "/members"))


def _serves(member: BareMember) -> bool:
    return bool(get_json(member.client_port, "/health").get("health") == "true")


def time_trivial_task(mesos: EmbeddedMesos | LocalMesos) -> float:
    """Launch a `sleep` task, and return the seconds from its offer until TASK_RUNNING."""
    host, port = mesos.master.split(":")
    info = {"user": "root", "name": "bench", "checkpoint": True}
    connection = http.client.HTTPConnection(host, int(port), timeout=TIMEOUT_SECONDS)
    subscribe = {"type": "SUBSCRIBE", "subscribe": {"framework_info": info}}
    headers = {"Content-Type": "application/json", "Accept": "application/json"}
    connection.request("POST", "/api/v1/scheduler", json.dumps(subscribe), headers)
    response = connection.getresponse()
    headers["Mesos-Stream-Id"] = response.headers["Mesos-Stream-Id"]
    framework: dict[str, str] = {}
    began = 0.0
    for event in _read_events(response):
        if event["type"] == "SUBSCRIBED":
            framework = event["subscribed"]["framework_id"]
        elif event["type"] == "OFFERS" and not began:
            began = time.monotonic()
            _send_call(mesos, headers, _launch_call(framework, event["offers"]["offers"][0]))
        elif event["type"] == "UPDATE":
            status = event["update"]["status"]
            if status["state"] == "TASK_RUNNING":
                elapsed = time.monotonic() - began
                _send_call(mesos, headers, {"type": "TEARDOWN", "framework_id": framework})
                connection.close()
                return elapsed
            acknowledge = {k: status[k] for k in ("agent_id", "task_id", "uuid")}
            call = {"type": "ACKNOWLEDGE", "framework_id": framework, "acknowledge": acknowledge}
            _send_call(mesos, headers, call)
    raise SystemExit("bench: the trivial task did not run")


def _launch_call(framework: dict[str, str], offer: dict[str, Any]) -> dict[str, Any]:
    task = {
        "name": "trivial",
        "task_id": {"value": "trivial"},
        "agent_id": offer["agent_id"],
        "command": {"value": "exec sleep 60"},
        "resources": [
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}},
            {"name": "mem", "type": "SCALAR", "scalar": {"value": 32}},
        ],
    }
    operation = {"type": "LAUNCH", "launch": {"task_infos": [task]}}
    accept = {"offer_ids": [offer["id"]], "operations": [operation]}
    return {"type": "ACCEPT", "framework_id": framework, "accept": accept}


@contextmanager
def scheduler(
    mesos: EmbeddedMesos | LocalMesos,
    etcd: Path,
    size: int,
    folder: Path,
    first_port: int,
    *flags: str,
) -> Iterator[int]:
    """Run the scheduler, and yield its admin port without waiting for it to listen."""
    admin_port = first_port + ADMIN_OFFSET
    command = [
        str(PROJECT / "bin" / "etcd-mesos-scheduler"),
        f"-master={mesos.master}",
        f"-cluster-size={size}",
        "-cluster-name=bench",
        f"-executor-bin={PROJECT}/bin/etcd-mesos-executor",
        f"-etcd-bin={etcd}",
        f"-admin-port={admin_port}",
        "-artifact-port=0",
        f"-zk-framework-persist=file://{folder}/record",
        f"-state-dir={folder}/state",
        *flags,
    ]
    with (folder / "scheduler.log").open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output)
        try:
            yield admin_port
        finally:
            process.terminate()
            process.wait(20)


@contextmanager
def proxy(
    master: str, etcd: Path, folder: Path, port: int, front: str, *flags: str
) -> Iterator[str]:
    """Run the proxy, and yield its address once it serves."""
    command = [
        str(PROJECT / "bin" / "etcd-mesos-proxy"),
        f"-master={master}",
        "-cluster-name=bench",
        f"-etcd-bin={etcd}",
        f"-front={front}",
        f"-listen-client-urls=http://127.0.0.1:{port}",
        f"-data-dir={folder}/proxy-{port}",
        *flags,
    ]
    with (folder / f"proxy-{port}.log").open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output)
        try:
            wait_until(lambda: get_json(port, "/health").get("health") == "true", "the proxy")
            yield f"127.0.0.1:{port}"
        finally:
            process.terminate()
            process.wait(20)


def token_flag(folder: Path) -> str:
    """Create the admin token that `ctl` uses, and return the scheduler's flag for it."""
    token = folder / "token"
    token.touch(0o600)
    token.write_text(secrets.token_hex())
    return f"-admin-token-file={token}"


def ctl(admin_port: int, folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run etcd-mesos-ctl against the scheduler with this admin port."""
    flags = f"-admin=127.0.0.1:{admin_port}", f"-token-file={folder}/token"
    command = [str(PROJECT / "bin" / "etcd-mesos-ctl"), *flags, *arguments]
    environment = os.environ | {"ETCD_MESOS_YES": "true"}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def scheduler_cpu_seconds(admin_port: int) -> float:
    """Return the CPU seconds that the scheduler with this admin port has used."""
    return cpu_seconds(scheduler_pid(admin_port))


def cpu_seconds(pid: int) -> float:
    """Return the CPU seconds that a process has used, without its children."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    utime, stime = fields[11:13]
    return (int(utime) + int(stime)) / os.sysconf("SC_CLK_TCK")


def scheduler_pid(admin_port: int) -> int:
    """Return the process ID of the scheduler with this admin port."""
    for process in Path("/proc/self/task").glob("*/children"):
        for pid in process.read_text().split():
            if f"-admin-port={admin_port}\0" in Path(f"/proc/{pid}/cmdline").read_text():
                return int(pid)
    raise SystemExit("bench: the scheduler has exited")


def executor_pid(sandbox: str) -> int:
    """Return the process ID of the executor that runs in `sandbox`."""
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit():
            continue
        try:
            command = (entry / "cmdline").read_bytes()
            if os.readlink(entry / "cwd") == sandbox and b"-etcd-bin=./etcd" in command:
                return int(entry.name)
        except OSError:
            continue
    raise SystemExit(f"bench: no executor in {sandbox}")


def kill_and_remove_data(members: Iterable[dict[str, Any]]) -> None:
    """Kill the executors of `members`, which are entries of /stats.

    Their data folders are first renamed to "lost", so that they cannot restart with their data.
    """
    lost = [
        (executor_pid(member["sandbox"]), Path(member["sandbox"]) / "data") for member in members
    ]
    for _, data in lost:
        data.rename(data.with_name("lost"))
    for executor, _ in lost:
        os.kill(executor, signal.SIGKILL)


def healthy_members(admin_port: int) -> Any:
    """Wait until the cluster is healthy, and return its members."""
    wait_until(lambda: get_json(admin_port, "/stats").get("phase") == "healthy", "the scheduler")
    return get_json(admin_port, "/stats")["members"]


def accepts_write(host: str, port: int) -> bool:
    """Return whether the member acknowledges a write within a second."""
    encoded = base64.b64encode(b"key").decode()
    connection = http.client.HTTPConnection(host, port, timeout=1)
    try:
        body = json.dumps({"key": encoded, "value": encoded})
        connection.request("POST", "/v3/kv/put", body)
        response = connection.getresponse()
        return response.status == 200 and "header" in json.load(response)
    except OSError, http.client.HTTPException, ValueError:
        return False
    finally:
        connection.close()


def wait_until(
    condition: Callable[[], Any],
    what: str,
    pause: float = POLL_SECONDS,
    limit: float = TIMEOUT_SECONDS,
) -> None:
    """Poll `condition` every `pause` seconds until it is true.  Exit after `limit` seconds."""
    deadline = time.monotonic() + limit
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"bench: {what} did not come up within {limit:g} s")
        time.sleep(pause)


def retry_until_accepted(
    change: Callable[[], object], pause: float = POLL_SECONDS, limit: float = TIMEOUT_SECONDS
) -> None:
    """Retry a change while etcd refuses it: there may be no leader, or the learner is behind."""

    def accepted() -> bool:
        try:
            change()
        except GatewayError:
            return False
        return True

    wait_until(accepted, "the changed cluster", pause, limit)


def get_json(port: int, path: str) -> Any:
    """Return the JSON at `path` of the server on 127.0.0.1, or {} if the request fails."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=1)
    try:
        connection.request("GET", path)
        return json.load(connection.getresponse())
    except OSError, http.client.HTTPException, ValueError:
        return {}
    finally:
        connection.close()


def _read_events(response: http.client.HTTPResponse) -> Iterator[dict[str, Any]]:
    decoder = RecordIoDecoder()
    while block := response.read1(65536):
        for record in decoder.feed(block):
            yield json.loads(record)


def _send_call(
    mesos: EmbeddedMesos | LocalMesos, headers: dict[str, str], body: dict[str, Any]
) -> None:
    host, port = mesos.master.split(":")
    connection = http.client.HTTPConnection(host, int(port), timeout=TIMEOUT_SECONDS)
    connection.request("POST", "/api/v1/scheduler", json.dumps(body), headers)
    connection.getresponse().read()
    connection.close()


@contextmanager
def block_of_ports() -> Iterator[int]:
    """Reserve 1,000 ports below the kernel's ephemeral range, and yield the first.

    A block is reserved by binding its first port on an address that no agent has.  The end-to-end
    tests do the same, so both can run at once.  Each agent offers 100 of the ports below
    `BARE_OFFSET`.
    """
    for first in random.sample(range(20000, 32000, 1000), 12):
        with socket.socket() as reservation:
            try:
                reservation.bind(("127.0.0.10", first))
            except OSError:
                continue
            yield first
            return
    raise SystemExit("bench: no block of ports is free")

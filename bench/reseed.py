"""Measures the time from the loss of a majority and its data to the new cluster's first write.

    python bench/reseed.py [-size 3] [-runs 5] [-mebibytes 0,100,1024] ETCD [ETCD ...]

The baseline ("floor") is a script that reacts at once.  It takes a live snapshot of the survivor,
stops it, restores the snapshot under a new token, starts etcd on that, and writes.

The other columns show when the scheduler's reseed reached each step:

    noticed     the attempt was saved in the record
    measured    the survivor's snapshot was saved, and its etcd was about to be stopped
    held        etcd was stopped and its log read, and the survivor was chosen as the seed
    written     the seed accepted a write
    ours        the scheduler also announced the new cluster

A surviving leader claims to lead for up to 2 s more, and the reseed waits for that to end.  So
there is one table for a surviving follower, and one for a surviving leader.

Those tables are for an empty database.  For each other size in -mebibytes, a table gives the
CPU-seconds of the survivor's executor and of all that it runs, until the first write.  That floor
is `etcd --force-new-cluster` on the same data, which changes it in place and keeps the cluster ID.
"""

import argparse
import base64
import json
import os
import subprocess
import tempfile
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

import stand

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot

STAGES = ("measuring", "holding", "seeding")


def main() -> None:
    """Measure and print the tables.  The exit status is 1 if a measurement does not finish."""
    parser = argparse.ArgumentParser(add_help=False)
    parser.add_argument("-mebibytes", default="0,100,1024")
    options, arguments = parser.parse_known_args()
    description = "from the loss of a majority to the first write; -mebibytes=N,... sets the sizes"
    for mebibytes in map(int, options.mebibytes.split(",")):
        # With data, measure CPU time.  With an empty database, measure when each step is reached.
        # The module's docstring explains the columns.
        if mebibytes:
            title = f"CPU time with {mebibytes} MiB; all but one of {{}} members killed".format
            stand.run_benchmark(
                description, title, ("ours", "floor"), partial(_measure_cpu, mebibytes), arguments
            )
            continue
        for leader_survives in (False, True):
            columns = ("noticed", "measured", "held", "written", "ours", "floor")
            stand.run_benchmark(
                description,
                partial(_title, leader_survives),
                columns,
                partial(_measure, leader_survives),
                arguments,
            )


def _title(leader_survives: bool, size: int) -> str:
    role = "led" if leader_survives else "followed"
    return f"all but one of {size} members killed; the survivor {role}"


def _measure(leader_survives: bool, etcd: Path, size: int, first_port: int) -> tuple[float, ...]:
    """Time the recovery from a lost majority by hand and by the scheduler, and return a row."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        baseline = _time_bare_reseed(etcd, size, folder, first_port)
        with stand.mesos(folder, size, first_port) as mesos:
            with stand.scheduler(mesos, etcd, size, folder, first_port) as admin_port:
                record = folder / "record" / "etcd-bench" / "record.json"
                return *_time_managed_reseed(admin_port, record, leader_survives), baseline


def _measure_cpu(mebibytes: int, etcd: Path, size: int, first_port: int) -> tuple[float, float]:
    """Return the CPU seconds of a reseed of `mebibytes`, and of etcd --force-new-cluster."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        disk_flag = f"-sandbox-disk-limit={max(4096, 5 * mebibytes)}"
        with (
            stand.mesos(folder, size, first_port) as mesos,
            stand.scheduler(mesos, etcd, size, folder, first_port, disk_flag) as admin_port,
        ):
            survivor, *others = sorted(
                stand.healthy_members(admin_port), key=lambda member: member["leader"]
            )
            address = survivor["host"], survivor["clientPort"]
            _fill("http://{}:{}".format(*address), mebibytes)
            stand.healthy_members(admin_port)  # waits until the cluster is healthy
            executor = stand.executor_pid(survivor["sandbox"])
            before = _cpu_seconds(executor)
            stand.kill_and_remove_data(others)
            lost = [member["name"] for member in others]
            # Keep one killed member's data for the baseline.
            Path(others[-1]["sandbox"], "lost", lost[-1]).rename(folder / "m0")
            stand.wait_until(
                lambda: _is_announced(admin_port, lost) and stand.accepts_write(*address),
                "the seed",
                0.1,
            )
            reseed_cpu = _cpu_seconds(executor) - before
        # The baseline: plain etcd forces a new cluster on the data that was kept.
        peer, client = ports = stand.bare_ports(first_port, 0)
        cluster = f"m0=http://127.0.0.1:{peer}"
        forced = stand.start_bare_etcd(
            etcd, folder, "m0", ports, cluster, options=["--force-new-cluster"]
        )
        try:
            stand.wait_until(
                lambda: stand.accepts_write("127.0.0.1", client), "the forced cluster", 0.1
            )
            return reseed_cpu, _cpu_seconds(forced.process.pid)
        finally:
            forced.kill()


def _fill(url: str, mebibytes: int) -> None:
    """Write new keys of 1.7 kB, in transactions of 120, until the database has that size."""
    gateway = Gateway(url, stand.TIMEOUT_SECONDS)
    value = base64.b64encode(os.urandom(1700)).decode()
    while (status := gateway.status()).db_size < mebibytes << 20:
        keys = (base64.b64encode(b"/%07d/%03d" % (status.revision, n)) for n in range(120))
        puts = [{"request_put": {"key": key.decode(), "value": value}} for key in keys]
        gateway.call("/v3/kv/txn", {"success": puts})


def _cpu_seconds(pid: int) -> float:
    """Return the CPU seconds of a process and its children, including those that have exited."""
    ticks = 0
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            fields = path.read_text().rpartition(")")[2].split()
            # Field 1 is the parent's pid.  Fields 11 to 14 are utime, stime, cutime and cstime.
            if str(pid) in (path.parent.name, fields[1]):
                ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def _time_bare_reseed(etcd: Path, size: int, folder: Path, first_port: int) -> float:
    """Rebuild a cluster by hand from one survivor's snapshot, and return the seconds to a write."""
    members = stand.start_bare_cluster(etcd, size, folder, first_port)
    survivor, *others = members
    url = f"http://127.0.0.1:{survivor.client_port}"
    stand.wait_until(
        lambda: stand.accepts_write("127.0.0.1", survivor.client_port), "a write before"
    )
    began = time.monotonic()
    for member in others:
        member.kill()
    snapshot = folder / "snapshot.db"
    with LiveSnapshot(url, idle_seconds=5.0, seconds=30.0) as blocks, snapshot.open("wb") as file:
        file.writelines(blocks)
    survivor.process.terminate()
    survivor.process.wait()
    cluster = f"m0=http://127.0.0.1:{survivor.peer_port}"
    _restore(etcd, snapshot, folder / "m0-again", cluster)
    (folder / "m0").rename(folder / "m0-before")
    (folder / "m0-again").rename(folder / "m0")
    restored_member = stand.start_bare_etcd(
        etcd, folder, "m0", (survivor.peer_port, survivor.client_port), cluster
    )
    stand.wait_until(
        lambda: stand.accepts_write("127.0.0.1", survivor.client_port), "the bare seed"
    )
    elapsed = time.monotonic() - began
    restored_member.kill()
    return elapsed


def _restore(etcd: Path, snapshot: Path, data: Path, cluster: str) -> None:
    """Restore `snapshot` into `data` for the single member m0.  `cluster` is "m0=PEER_URL"."""
    tool = etcd.with_name("etcdutl")
    if not tool.exists():
        tool = etcd.with_name("etcdctl")
    subprocess.run(
        [
            *(str(tool), "snapshot", "restore", str(snapshot)),
            *("--name=m0", f"--data-dir={data}", f"--initial-cluster={cluster}"),
            "--initial-cluster-token=again",
            f"--initial-advertise-peer-urls={cluster.removeprefix('m0=')}",
        ],
        check=True,
        capture_output=True,
        env={**os.environ, "ETCDCTL_API": "3"},
    )


def _time_managed_reseed(admin_port: int, record: Path, leader_survives: bool) -> tuple[float, ...]:
    """Kill all members but one and remove their data.  Return the seconds until each step."""
    members = stand.healthy_members(admin_port)
    survivor = next(member for member in members if member["leader"] is leader_survives)
    others = [member for member in members if member is not survivor]
    stand.wait_until(
        lambda: stand.accepts_write(survivor["host"], survivor["clientPort"]), "a write before"
    )
    lost_names = [member["name"] for member in others]
    reached: dict[str, float] = {}
    began = time.monotonic()
    stand.kill_and_remove_data(others)
    while "announced" not in reached:
        now = time.monotonic() - began
        for step in _stages_reached(record):
            reached.setdefault(step, now)
        if "seeding" in reached and stand.accepts_write(survivor["host"], survivor["clientPort"]):
            reached.setdefault("written", time.monotonic() - began)
        if "written" in reached and _is_announced(admin_port, lost_names):
            reached.setdefault("announced", time.monotonic() - began)
        if now > stand.TIMEOUT_SECONDS:
            raise SystemExit(f"bench: no new cluster within {stand.TIMEOUT_SECONDS:g} s: {reached}")
        time.sleep(stand.POLL_SECONDS)
    return tuple(reached[step] for step in (*STAGES, "written", "announced"))


def _stages_reached(record: Path) -> tuple[str, ...]:
    """Return the stages that the reseed has reached so far, according to the record file."""
    with suppress(OSError, ValueError):
        stored = json.loads(record.read_text())["record"]
        if stored["reseeds"]:
            # The history has a finished reseed, which has passed all stages.
            return STAGES
        if stored["reseed"] is not None:
            return STAGES[: STAGES.index(stored["reseed"]["stage"]) + 1]
    return ()


def _is_announced(admin_port: int, lost_names: list[str]) -> bool:
    """Return whether /stats shows the new cluster, which has none of the lost members."""
    members = [member["name"] for member in stand.get_json(admin_port, "/stats").get("members", [])]
    return bool(members) and not set(lost_names) & set(members)


if __name__ == "__main__":
    main()

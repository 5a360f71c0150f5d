"""Time from the loss of a majority with its data to the first write to the new cluster, beside its
floor measured in the same run.

    python bench/reseed.py [-size 3] [-runs 5] [-mebibytes 0,100,1024] ETCD [ETCD ...]

The floor is the same done by a bare script that knows at once what happened and what to do: a live
snapshot of the survivor, its end, the restore under a new token, a start on that, a write.

Ours is counted to the first write taken by the member that /members announces as the new cluster.
The columns before it tell where the time goes: when the attempt was on record, when the survivor
was to be held (its snapshot saved), when it was to be the seed (etcd stopped, its log read), and
when a write was taken, whether announced or not.

A survivor that led says so for up to 2 s more, and nothing begins before that is over: there is a
table for one that did and one for one that did not.

Those tables are for an empty database.  For each other size in -mebibytes, a table gives the
CPU-seconds of the survivor's executor and of all that it runs, until the first write.  That floor
is `etcd --force-new-cluster` on the same data, which changes it in place and keeps the cluster ID.
"""

from __future__ import annotations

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
    """Measure and print the tables; exit status 1 when a measurement does not come to its end."""
    parser = argparse.ArgumentParser(add_help=False)
    parser.add_argument("-mebibytes", default="0,100,1024")
    options, others = parser.parse_known_args()
    about = "from the loss of a majority to the first write; -mebibytes=N,... sets the sizes"
    for mebibytes in map(int, options.mebibytes.split(",")):
        if mebibytes:
            title = f"CPU time with {mebibytes} MiB; all but one of {{}} members killed".format
            stand.measure(about, title, ("ours", "floor"), partial(_measure_cpu, mebibytes), others)
            continue
        for led in (False, True):
            columns = ("noticed", "measured", "held", "written", "ours", "floor")
            stand.measure(about, partial(_title, led), columns, partial(_measure, led), others)


def _title(led: bool, size: int) -> str:
    return f"all but one of {size} members killed; the survivor {'led' if led else 'followed'}"


def _measure(led: bool, etcd: Path, size: int, block: int) -> tuple[float, ...]:
    """Seconds of each column."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        floor = _bare(etcd, size, folder, block)
        with stand.mesos(folder, size, block) as mesos:
            with stand.scheduler(mesos, etcd, size, folder, block) as admin:
                record = folder / "record" / "etcd-bench" / "record.json"
                return *_reseeded(admin, record, led), floor


def _measure_cpu(mebibytes: int, etcd: Path, size: int, block: int) -> tuple[float, float]:
    """CPU-seconds of a reseed with that much data, and of its floor."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder, disk = Path(name), f"-sandbox-disk-limit={max(4096, 5 * mebibytes)}"
        with (
            stand.mesos(folder, size, block) as mesos,
            stand.scheduler(mesos, etcd, size, folder, block, disk) as admin,
        ):
            survivor, *others = sorted(
                stand.healthy_members(admin), key=lambda member: member["leader"]
            )
            address = survivor["host"], survivor["clientPort"]
            _fill("http://{}:{}".format(*address), mebibytes)
            stand.healthy_members(admin)
            executor = stand.executor_of(survivor["sandbox"])
            before = _cpu_seconds(executor)
            stand.lose(others)
            lost = [member["name"] for member in others]
            Path(others[-1]["sandbox"], "lost", lost[-1]).rename(folder / "m0")
            stand.until(
                lambda: _announced(admin, lost) and stand.accepts_write(*address), "the seed", 0.1
            )
            ours = _cpu_seconds(executor) - before
        peer, client = ports = stand.bare_ports(block, 0)
        cluster = f"m0=http://127.0.0.1:{peer}"
        forced = stand.start_bare(
            etcd, folder, "m0", ports, cluster, options=["--force-new-cluster"]
        )
        try:
            stand.until(lambda: stand.accepts_write("127.0.0.1", client), "the forced cluster", 0.1)
            return ours, _cpu_seconds(forced.process.pid)
        finally:
            forced.kill()


def _fill(url: str, mebibytes: int) -> None:
    """Write new keys of 1.7 kB, in transactions of 120, until the database has that size."""
    gateway, value = Gateway(url, stand.LIMIT), base64.b64encode(os.urandom(1700)).decode()
    while (status := gateway.status()).db_size < mebibytes << 20:
        keys = (base64.b64encode(b"/%07d/%03d" % (status.revision, n)) for n in range(120))
        puts = [{"request_put": {"key": key.decode(), "value": value}} for key in keys]
        gateway.call("/v3/kv/txn", {"success": puts})


def _cpu_seconds(pid: int) -> float:
    """Of a process and its children, including those that have exited."""
    ticks = 0
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            fields = path.read_text().rpartition(")")[2].split()
            if str(pid) in (path.parent.name, fields[1]):
                ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def _bare(etcd: Path, size: int, folder: Path, block: int) -> float:
    members = stand.start_bare_cluster(etcd, size, folder, block)
    survivor, *others = members
    url = f"http://127.0.0.1:{survivor.client}"
    stand.until(lambda: stand.accepts_write("127.0.0.1", survivor.client), "a write before")
    began = time.monotonic()
    for member in others:
        member.kill()
    snapshot = folder / "snapshot.db"
    with LiveSnapshot(url, idle_seconds=5.0, seconds=30.0) as blocks, snapshot.open("wb") as file:
        file.writelines(blocks)
    survivor.process.terminate()
    survivor.process.wait()
    cluster = f"m0=http://127.0.0.1:{survivor.peer}"
    _restore(etcd, snapshot, folder / "m0-again", cluster)
    (folder / "m0").rename(folder / "m0-before")
    (folder / "m0-again").rename(folder / "m0")
    seed = stand.start_bare(etcd, folder, "m0", (survivor.peer, survivor.client), cluster)
    stand.until(lambda: stand.accepts_write("127.0.0.1", survivor.client), "the bare seed")
    taken = time.monotonic() - began
    seed.kill()
    return taken


def _restore(etcd: Path, snapshot: Path, data: Path, cluster: str) -> None:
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


def _reseeded(admin: int, record: Path, led: bool) -> tuple[float, ...]:
    """Kill the executors of all members but one, the leader or another; seconds until each step."""
    members = stand.healthy_members(admin)
    survivor = next(member for member in members if member["leader"] is led)
    others = [member for member in members if member is not survivor]
    stand.until(
        lambda: stand.accepts_write(survivor["host"], survivor["clientPort"]), "a write before"
    )
    gone = [member["name"] for member in others]
    reached: dict[str, float] = {}
    began = time.monotonic()
    stand.lose(others)
    while "announced" not in reached:
        now = time.monotonic() - began
        for step in _steps(record):
            reached.setdefault(step, now)
        if "seeding" in reached and stand.accepts_write(survivor["host"], survivor["clientPort"]):
            reached.setdefault("written", time.monotonic() - began)
        if "written" in reached and _announced(admin, gone):
            reached.setdefault("announced", time.monotonic() - began)
        if now > stand.LIMIT:
            raise SystemExit(f"bench: no new cluster within {stand.LIMIT:g} s: {reached}")
        time.sleep(stand.POLL)
    return tuple(reached[step] for step in (*STAGES, "written", "announced"))


def _steps(record: Path) -> tuple[str, ...]:
    """The stages that the attempt on record has come to, or has passed."""
    with suppress(OSError, ValueError):
        stored = json.loads(record.read_text())["record"]
        if stored["reseeds"]:
            return STAGES
        if stored["reseed"] is not None:
            return STAGES[: STAGES.index(stored["reseed"]["stage"]) + 1]
    return ()


def _announced(admin: int, gone: list[str]) -> bool:
    """Whether /stats shows the new cluster, which nobody of the past belongs to."""
    members = [member["name"] for member in stand.get(admin, "/stats").get("members", [])]
    return bool(members) and not set(gone) & set(members)


if __name__ == "__main__":
    main()

"""Somebody has deleted keys of a living cluster, and they are wanted back."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.keys import Keys
from etcdmesos.backups.keys import Difference, Entry
from tests.end_to_end.commands import run
from tests.end_to_end.proxies import Proxy, proxy
from tests.end_to_end.stand import BIN, etcd_binary, local, stats, until
from tests.waiting import LIMIT

VERSION = "3.5.30"
COUNT, AT_ONCE = 10_000, 100
HALF = f"/orders/{COUNT // 2:05}"


def test_deleted_keys_come_back(tmp_path: Path) -> None:
    """First those below a prefix, while the cluster serves; then the whole cluster is set back, and
    back again.  A watch that was open all the time has seen what changed, or is told to start over,
    and clients of the proxy keep their address."""
    with (
        local(
            tmp_path,
            "-agents=3",
            "-cluster-size=3",
            f"-etcd-bin={etcd_binary(VERSION)}",
            f"-backup-url=file://{tmp_path}/backups",
            "-probe-interval-seconds=0.5",
        ) as mesos,
        proxy(
            mesos.wait_for("Mesos master: http://").split(" ")[0],
            VERSION,
            f"-data-dir={tmp_path}/proxy",
        ) as through,
    ):
        urls = mesos.wait_for("client endpoints:").split(",")
        admin = mesos.wait_for("dashboard: http://").split("/")[0]
        write(Keys([Gateway(url, LIMIT) for url in urls]))
        until(lambda: stats(admin)["backups"]["count"], "the first backup")
        said = ctl(tmp_path, admin, "backup", "now", "-wait")
        full = said.splitlines()[-1].split(" ")[0]
        through.put("begun", "yes")
        with watching(through, tmp_path / "watch") as seen:
            until(lambda: b"/orders/seen" in seen.read_bytes() or not put(through), "it watches")
            delete_half(through)
            [folder] = (tmp_path / "backups").iterdir()
            said = ctl(tmp_path, admin, "restore", f"file://{folder}/latest", "-prefix=/orders/0")
            assert f"put back: {COUNT // 2} keys that were deleted, 0 that were changed" in said
            assert count(through) == COUNT
            events = until(lambda: all_seen(seen), "the watch has seen all of them come back")
            assert events == (COUNT // 2, COUNT // 2)

            delete_half(through)
            ctl(tmp_path, admin, "restore", full, "-over-living", "-wait")
            until(lambda: count(through) == COUNT, "all keys are there")
            until(lambda: b"has been compacted" in seen.read_bytes(), "the watch is told")
        until(lambda: stats(admin)["phase"] == "healthy", "the others have joined")
        before = stats(admin)["restores"][-1]["before"]
        ctl(tmp_path, admin, "restore", before, "-over-living", "-wait")
        until(lambda: count(through) == COUNT // 2, "all is as it was before")


def write(keys: Keys) -> None:
    for first in range(0, COUNT, AT_ONCE):
        texts = [f"/orders/{n:05}".encode() for n in range(first, first + AT_ONCE)]
        wanted = [Difference(wanted=Entry(key=t, value=t), present=None) for t in texts]
        assert keys.put_back(wanted) == []


def put(through: Proxy) -> float:
    """A key outside of all that is counted, for a watch that may not have begun."""
    return through.put("/orders/seen", "yes")


def delete_half(through: Proxy) -> None:
    done = through.etcdctl("del", HALF, f"/orders/{COUNT:05}")
    assert done.stdout.strip() == str(COUNT // 2), done.stderr


def count(through: Proxy) -> int:
    """How many of the keys there are; -1 without an answer."""
    asked = ("get", "/orders/0", "/orders/:", "--count-only", "--write-out=fields")
    lines = through.etcdctl(*asked).stdout.splitlines()
    return next((int(line.split(" : ")[1]) for line in lines if line.startswith('"Count"')), -1)


def all_seen(seen: Path) -> tuple[int, int] | None:
    """How many of the keys were deleted, and how many came back; None while some are missing."""
    lines = seen.read_text().splitlines()
    of = [kind for kind, key in pairwise(lines) if key.startswith("/orders/0")]
    found = of.count("DELETE"), of.count("PUT")
    return found if sum(found) >= COUNT else None


@contextmanager
def watching(through: Proxy, log: Path) -> Iterator[Path]:
    """An `etcdctl watch` of all these keys, begun once; what it says."""
    with log.open("wb") as output:
        command = through.command("watch", "--prefix", "/orders/")
        environment = {**os.environ, "ETCDCTL_API": "3"}
        watcher = subprocess.Popen(command, stdout=output, stderr=output, env=environment)
        try:
            yield log
        finally:
            watcher.kill()
            watcher.wait()


def ctl(folder: Path, admin: str, *words: str) -> str:
    """What etcd-mesos-ctl prints; it must succeed."""
    command = [BIN / "etcd-mesos-ctl", f"-admin={admin}", f"-token-file={folder}/run/admin-token"]
    return run(*command, *words, seconds=2 * LIMIT)

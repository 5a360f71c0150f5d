"""Members that return after a reseed: what they have that the cluster lacks can be put back."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from attrs import define

from tests.end_to_end.commands import run
from tests.end_to_end.operators import token_file
from tests.end_to_end.reseeds import (
    QUICK_TO_LOSE,
    Cluster,
    cluster,
    etcd_of,
    executor_of,
    stopped,
)
from tests.end_to_end.schedulers import healthy
from tests.end_to_end.stand import BIN, etcd_binary, get, running, until
from tests.real_etcd import PATIENT
from tests.real_mesos import needed

pytestmark = needed

VERSION = "3.5.30"
AHEAD, BEHIND = ("etcd-1", "etcd-2"), "etcd-3"
LOST = {"cart": "delete", "order-1": "put", "order-2": "put", "price": "put"}
ROOT = "root:secret"


@define
class Operator:
    """Uses the cluster through etcd-mesos-ctl and etcdctl."""

    here: Cluster
    etcd_flags: tuple[str, ...] = ()
    ctl_flags: tuple[str, ...] = ()
    """For lost-writes."""

    def ctl(self, *arguments: str) -> str:
        admin, token = self.here.scheduler.admin, self.here.stand.folder / "token"
        return run(BIN / "etcd-mesos-ctl", f"-admin={admin}", f"-token-file={token}", *arguments)

    def etcdctl(self, *arguments: str, through: str = "") -> str:
        url = self.here.urls[through] if through else self.ctl("endpoints").strip()
        tool = etcd_binary(VERSION, "etcdctl")
        return run(tool, f"--endpoints={url}", *PATIENT, *self.etcd_flags, *arguments)

    def keys(self) -> dict[str, str]:
        words = self.etcdctl("get", "", "--prefix").split()
        return dict(zip(words[::2], words[1::2], strict=True))

    def lost_writes(self, *flags: str) -> Any:
        return json.loads(self.ctl("lost-writes", "-o=json", *self.ctl_flags, *flags))

    def lost(self) -> dict[str, str]:
        return {one["key"]: one["write"] for one in self.lost_writes()["writes"]}

    def await_leftovers(self, field: str) -> None:
        """Until both former members have a value in that field."""

        def known() -> bool:
            return sum(bool(one[field]) for one in self.here.stats()["leftovers"]) == len(AHEAD)

        until(known, f"the former members have their {field}")


@contextmanager
def operated(folder: Path, *flags: str) -> Iterator[Operator]:
    """A cluster of three on three agents, so that new members share them with former ones."""
    given = (f"-admin-token-file={token_file(folder)}", "-mesos-offer-refuse-seconds=1", *flags)
    with cluster(folder, 3, VERSION, *given, mesos=(*QUICK_TO_LOSE, "-agents=3")) as here:
        yield Operator(here)


@contextmanager
def one_member_behind(operator: Operator) -> Iterator[list[str]]:
    """The others take the writes of LOST; yields their agents.  After that it runs again."""
    here = operator.here
    for key in ("cart", "price", "same"):
        operator.etcdctl("put", key, "old", through=BEHIND)
    with stopped(executor_of(here, BEHIND)):
        etcd = etcd_of(here, BEHIND)
        os.kill(etcd, signal.SIGTERM)
        # It replicates for as long as it waits for open requests, such as a backup's snapshot.
        until(lambda: not running(etcd), f"the etcd of {BEHIND} has exited")
        for key, write in LOST.items():
            words = ("del", key) if write == "delete" else ("put", key, "lost")
            until(lambda: "etcd-3" not in leader(here), "another member leads")
            operator.etcdctl(*words, through=AHEAD[0])
        for name in AHEAD:
            operator.etcdctl("defrag", through=name)  # which writes all of the database to disk
        yield [here.members()[name]["hostname"] for name in AHEAD]


def leader(here: Cluster) -> str:
    return str(here.stats()["leader"] or BEHIND)


def cut_power_until_reseeded(operator: Operator) -> None:
    with one_member_behind(operator) as agents:
        for agent in agents:
            operator.here.tell("agent/gone", agent=agent)
    operator.here.reseeded()
    for agent in agents:
        operator.here.tell("agent/return", agent=agent)


def test_writes_are_recovered_after_a_power_cut(tmp_path: Path) -> None:
    """New tasks read the data in the old sandboxes, and send it to the backup target.  A key that
    the new cluster has changed is only overwritten on request.  A change log would leave nothing
    to recover."""
    (tmp_path / "backups").mkdir()
    flags = (f"-backup-url=file://{tmp_path}/backups", "-change-log-interval=0")
    with operated(tmp_path, *flags) as operator:
        cut_power_until_reseeded(operator)
        operator.etcdctl("put", "price", "new")
        operator.await_leftovers("backup")
        assert "etcd-2 had 4 writes that this cluster lacks" in operator.ctl("status")
        assert operator.lost() == LOST

        listed = json.loads(operator.ctl("backup", "list", "-o=json"))["backups"]
        latest = json.loads(operator.ctl("backup", "verify", "-o=json"))["name"]
        assert latest not in [one["name"] for one in listed if one["leftover"]]

        operator.lost_writes("-put-back", "-all", "-dry-run")
        operator.lost_writes("-put-back", "-key=order-2")
        assert operator.keys() == {"cart": "old", "order-2": "lost", "price": "new", "same": "old"}
        assert operator.lost_writes("-put-back", "-all")["changed_since"]["first"] == ["price"]
        assert operator.keys() == {
            "order-1": "lost",
            "order-2": "lost",
            "price": "new",
            "same": "old",
        }
        operator.lost_writes("-put-back", "-prefix=pr", "-overwrite")
        assert operator.lost() == {}


def test_writes_are_recovered_after_a_partition(tmp_path: Path) -> None:
    """The old members' etcds are stopped, and their tasks stay.  This cluster has TLS and users,
    no backup target, and another scheduler in the end."""
    ctl, files = BIN / "etcd-mesos-ctl", tmp_path
    authority = (f"-ca-cert-file={files}/ca.crt", f"-ca-key-file={files}/ca.key")
    run(ctl, "ca", "init", *authority)
    run(ctl, "client-cert", "app", *authority, f"-into={files}")
    (tmp_path / "user").touch(0o600)
    (tmp_path / "user").write_text(ROOT)
    user = f"-etcd-credentials-file={tmp_path}/user"
    with operated(tmp_path, *authority, user) as operator:
        here, cert, key = operator.here, files / "app.crt", files / "app.key"
        operator.etcd_flags = (f"--cacert={files}/ca.crt", f"--cert={cert}", f"--key={key}")
        operator.ctl_flags = (authority[0], f"-cert-file={cert}", f"-key-file={key}", user)
        operator.etcdctl("user", "add", ROOT)
        operator.etcdctl("auth", "enable")
        operator.etcd_flags += (f"--user={ROOT}",)
        etcds = [etcd_of(here, name) for name in AHEAD]
        executors = [executor_of(here, name) for name in AHEAD]
        with one_member_behind(operator) as agents:
            for agent, pid in zip(agents, etcds, strict=True):
                here.tell("agent/lose", agent=agent)
                os.kill(pid, signal.SIGSTOP)
        with stopped(*etcds):
            here.reseeded()
        for agent in agents:
            here.tell("agent/return", agent=agent)
        operator.await_leftovers("writes")
        assert not any(map(running, etcds))

        here.restart_scheduler()
        healthy(here.scheduler)
        assert all(map(running, executors))
        assert operator.lost() == LOST
        assert get(here.scheduler.admin, "/v1/leftovers/snapshot?member=etcd-2")[0] == 401
        operator.lost_writes("etcd-2", "-put-back", "-prefix=order-")
        assert operator.keys()["order-1"] == "lost"

        operator.ctl("release", *AHEAD)
        until(lambda: not any(map(running, executors)), "their tasks are killed")
        assert "leftovers" not in here.stand.record()


def test_volumes_that_take_the_room_are_read_and_then_released(tmp_path: Path) -> None:
    """Each agent has room for one volume, and there is no backup target."""
    with operated(
        tmp_path, "-mesos-role=etcd", "-volume-size=5000", "-sandbox-disk-limit=1024"
    ) as operator:
        here = operator.here
        cut_power_until_reseeded(operator)
        operator.await_leftovers("writes")
        until(lambda: here.about("data_takes_room") == list(AHEAD), "the status names them")
        until(lambda: len(list(tmp_path.glob("**/runs/latest/leftover.db"))) > 1, "it is readable")
        assert operator.lost() == LOST
        operator.ctl("release", *AHEAD)
        until(lambda: len(here.members()) > 1, "a new member has room")

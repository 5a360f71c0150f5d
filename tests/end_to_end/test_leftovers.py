"""Writes that a reseed lost can be recovered from former members that return."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

from tests.end_to_end.clusters import Cluster, cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.reseeds import QUICK_RESEED, SHORT_AGENT_TIMEOUT, stopped, wait_for_reseed
from tests.end_to_end.schedulers import SLOW_POLL_SECONDS
from tests.end_to_end.stand import get, running, until
from tests.support.real_mesos import needed

pytestmark = needed

AHEAD, BEHIND = ("etcd-1", "etcd-2"), "etcd-3"
LOST = {"cart": "delete", "order-1": "put", "order-2": "put", "price": "put"}


def all_keys(here: Cluster) -> dict[str, str]:
    words = here.etcdctl("get", "", "--prefix").split()
    return dict(zip(words[::2], words[1::2], strict=True))


def lost_writes(here: Cluster, *flags: str) -> Any:
    credentials = (*here.tls.client_flags, user_flag(here.folder)) if here.tls else ()
    return here.ctl_json("lost-writes", *credentials, *flags)


def lost(here: Cluster) -> dict[str, str]:
    return {write["key"]: write["write"] for write in lost_writes(here)["writes"]}


def await_leftovers(here: Cluster, field: str) -> None:
    """Wait until /stats has a value in `field` for both former members."""

    def known() -> bool:
        return sum(bool(member[field]) for member in here.stats()["leftovers"]) == len(AHEAD)

    until(known, f"the former members have their {field}", SLOW_POLL_SECONDS)


def on_three_agents(folder: Path, *flags: str, **options: Any) -> AbstractContextManager[Cluster]:
    """Return a cluster whose new members must share agents with former members."""
    flags = (QUICK_RESEED, "-mesos-offer-refuse-seconds=1", *flags)
    return cluster(folder, *flags, mesos=(*SHORT_AGENT_TIMEOUT, "-agents=3"), **options)


@contextmanager
def one_member_behind(here: Cluster) -> Iterator[list[str]]:
    """Stop BEHIND during the block, write LOST to the other members, and yield their agents."""
    for key in ("cart", "price", "same"):
        here.etcdctl("put", key, "old", through=[BEHIND])
    with stopped(here.executor(BEHIND)):
        etcd = here.etcd(BEHIND)
        os.kill(etcd, signal.SIGTERM)
        # It replicates for as long as it waits for open requests, such as a backup's snapshot.
        until(lambda: not running(etcd), f"the etcd of {BEHIND} has exited")
        for key, write in LOST.items():
            words = ("del", key) if write == "delete" else ("put", key, "lost")
            until(lambda: "etcd-3" not in leader(here), "another member leads")
            here.etcdctl(*words, through=[AHEAD[0]])
        for name in AHEAD:
            here.etcdctl("defrag", through=[name])  # flushes the whole database to disk
        yield [here.members()[name]["hostname"] for name in AHEAD]


def leader(here: Cluster) -> str:
    return str(here.stats()["leader"] or BEHIND)


def cut_power_until_reseeded(here: Cluster) -> None:
    with one_member_behind(here) as agents:
        for agent in agents:
            here.stand.inject("agent/gone", agent=agent)
    wait_for_reseed(here)
    for agent in agents:
        here.stand.inject("agent/return", agent=agent)


def test_writes_lost_in_a_reseed_after_a_power_cut_are_recovered_from_former_members(
    tmp_path: Path,
) -> None:
    """New tasks read the data in the old sandboxes, and send it to the backup target.  A key that
    the new cluster has changed is only overwritten on request.  A change log would leave nothing
    to recover."""
    (tmp_path / "backups").mkdir()
    flags = (f"-backup-url=file://{tmp_path}/backups", "-change-log-interval=0")
    with on_three_agents(tmp_path, *flags) as here:
        cut_power_until_reseeded(here)
        here.etcdctl("put", "price", "new")
        await_leftovers(here, "backup")
        assert "etcd-2 had 4 writes that this cluster lacks" in here.ctl("status")
        assert lost(here) == LOST

        listed = json.loads(here.ctl("backup", "list", "-o=json"))["backups"]
        latest = json.loads(here.ctl("backup", "verify", "-o=json"))["name"]
        assert latest not in [one["name"] for one in listed if one["leftover"]]

        lost_writes(here, "-put-back", "-all", "-dry-run")
        lost_writes(here, "-put-back", "-key=order-2")
        assert all_keys(here) == {"cart": "old", "order-2": "lost", "price": "new", "same": "old"}
        assert lost_writes(here, "-put-back", "-all")["changed_since"]["first"] == ["price"]
        assert all_keys(here) == {
            "order-1": "lost",
            "order-2": "lost",
            "price": "new",
            "same": "old",
        }
        lost_writes(here, "-put-back", "-prefix=pr", "-overwrite")
        assert lost(here) == {}


def test_writes_lost_in_a_reseed_after_a_partition_are_recovered_from_former_members(
    tmp_path: Path,
) -> None:
    """The old members' etcds are stopped, and their tasks stay.  This cluster has TLS and users,
    no backup target, and another scheduler in the end."""
    tls = Certificates.create(tmp_path / "tls")
    with on_three_agents(tmp_path, user_flag(tmp_path), CHEAP_LOGINS, tls=tls) as here:
        here.enable_users()
        etcds = [here.etcd(name) for name in AHEAD]
        executors = [here.executor(name) for name in AHEAD]
        with one_member_behind(here) as agents:
            for agent, pid in zip(agents, etcds, strict=True):
                here.stand.inject("agent/lose", agent=agent)
                os.kill(pid, signal.SIGSTOP)
        with stopped(*etcds):
            wait_for_reseed(here)
        for agent in agents:
            here.stand.inject("agent/return", agent=agent)
        await_leftovers(here, "writes")
        assert not any(map(running, etcds))

        here.restart_scheduler()
        here.healthy()
        assert all(map(running, executors))
        assert lost(here) == LOST
        assert get(here.scheduler.admin, "/v1/leftovers/snapshot?member=etcd-2")[0] == 401
        lost_writes(here, "etcd-2", "-put-back", "-prefix=order-")
        assert all_keys(here)["order-1"] == "lost"

        here.ctl("release", *AHEAD)
        until(lambda: not any(map(running, executors)), "their tasks are killed")
        assert "leftovers" not in here.stand.record()


def test_releasing_the_volumes_of_former_members_makes_room_for_new_members(
    tmp_path: Path,
) -> None:
    """Each agent has room for one volume, and there is no backup target."""
    with on_three_agents(
        tmp_path, "-mesos-role=etcd", "-volume-size=5000", "-sandbox-disk-limit=1024"
    ) as here:
        cut_power_until_reseeded(here)
        await_leftovers(here, "writes")
        until(lambda: here.about("data_takes_room") == list(AHEAD), "the status names them")
        until(lambda: len(list(tmp_path.glob("**/runs/latest/leftover.db"))) > 1, "it is readable")
        assert lost(here) == LOST
        here.ctl("release", *AHEAD)
        until(lambda: len(here.members()) > 1, "a new member has room")

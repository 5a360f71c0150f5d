"""Writes that a reseed lost can be recovered from former members that return."""

import json
import os
import signal
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

from tests.end_to_end.clusters import RealCluster, running_cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.reseeds import QUICK_RESEED, SHORT_AGENT_TIMEOUT, suspended, wait_for_reseed
from tests.end_to_end.schedulers import SLOW_POLL_SECONDS
from tests.end_to_end.stand import get, is_running, until
from tests.support.real_mesos import needed

pytestmark = needed

AHEAD, BEHIND = ("etcd-1", "etcd-2"), "etcd-3"
LOST_WRITES = {"cart": "delete", "order-1": "put", "order-2": "put", "price": "put"}


def all_keys(cluster: RealCluster) -> dict[str, str]:
    fields = cluster.etcdctl("get", "", "--prefix").split()
    return dict(zip(fields[::2], fields[1::2], strict=True))


def run_lost_writes(cluster: RealCluster, *flags: str) -> Any:
    credentials = (*cluster.tls.client_flags, user_flag(cluster.folder)) if cluster.tls else ()
    return cluster.ctl_json("lost-writes", *credentials, *flags)


def listed_lost_writes(cluster: RealCluster) -> dict[str, str]:
    return {write["key"]: write["write"] for write in run_lost_writes(cluster)["writes"]}


def wait_for_leftovers(cluster: RealCluster, field: str) -> None:
    """Wait until /stats has a value in `field` for both former members."""

    def have_field() -> bool:
        return sum(bool(member[field]) for member in cluster.stats()["leftovers"]) == len(AHEAD)

    until(have_field, f"the former members have their {field}", SLOW_POLL_SECONDS)


def cluster_on_three_agents(
    folder: Path, *flags: str, **options: Any
) -> AbstractContextManager[RealCluster]:
    """Return a cluster whose new members must share agents with former members."""
    flags = (QUICK_RESEED, "-mesos-offer-refuse-seconds=1", *flags)
    return running_cluster(folder, *flags, mesos=(*SHORT_AGENT_TIMEOUT, "-agents=3"), **options)


@contextmanager
def one_member_behind(cluster: RealCluster) -> Iterator[list[str]]:
    """Stop BEHIND during the block, apply LOST_WRITES to AHEAD, and yield the agents of AHEAD."""
    for key in ("cart", "price", "same"):
        cluster.etcdctl("put", key, "old", through=[BEHIND])
    with suspended(cluster.executor_pid(BEHIND)):
        etcd = cluster.etcd_pid(BEHIND)
        os.kill(etcd, signal.SIGTERM)
        # It replicates for as long as it waits for open requests, such as a backup's snapshot.
        until(lambda: not is_running(etcd), f"the etcd of {BEHIND} has exited")
        for key, write in LOST_WRITES.items():
            arguments = ("del", key) if write == "delete" else ("put", key, "lost")
            until(lambda: "etcd-3" not in leader_or_behind(cluster), "another member leads")
            cluster.etcdctl(*arguments, through=[AHEAD[0]])
        for name in AHEAD:
            cluster.etcdctl("defrag", through=[name])  # flushes the whole database to disk
        yield [cluster.members()[name]["hostname"] for name in AHEAD]


def leader_or_behind(cluster: RealCluster) -> str:
    return str(cluster.stats()["leader"] or BEHIND)


def reseed_when_advised(cluster: RealCluster) -> None:
    until(lambda: "ctl reseed" in cluster.stats()["why"], "a reseed is advised", SLOW_POLL_SECONDS)
    cluster.ctl("reseed", "-yes")
    wait_for_reseed(cluster)


def cut_power_until_reseeded(cluster: RealCluster) -> None:
    with one_member_behind(cluster) as agents:
        for agent in agents:
            cluster.stand.inject("agent/gone", agent=agent)
    reseed_when_advised(cluster)
    for agent in agents:
        cluster.stand.inject("agent/return", agent=agent)


def test_writes_lost_in_a_reseed_after_a_power_cut_are_recovered_from_former_members(
    tmp_path: Path,
) -> None:
    """etcd-1 and etcd-2 lose power with four writes that etcd-3 lacks, and return after the reseed.

    LOST_WRITES deletes `cart`, and sets `order-1`, `order-2` and `price` to "lost".  Before them,
    `cart`, `price` and `same` were "old".  A change log would leave nothing to recover.
    """
    (tmp_path / "backups").mkdir()
    flags = (f"-backup-url=file://{tmp_path}/backups", "-change-log-interval=0")
    with cluster_on_three_agents(tmp_path, *flags) as cluster:
        cut_power_until_reseeded(cluster)
        cluster.etcdctl("put", "price", "new")
        # New tasks read the data in the old sandboxes, and send it to the backup target.
        wait_for_leftovers(cluster, "backup")
        assert "etcd-2 had 4 writes that this cluster lacks" in cluster.ctl("status")
        assert listed_lost_writes(cluster) == LOST_WRITES

        listed = json.loads(cluster.ctl("backup", "list", "-o=json"))["backups"]
        latest = json.loads(cluster.ctl("backup", "verify", "-o=json"))["name"]
        assert latest not in [backup["name"] for backup in listed if backup["leftover"]]

        run_lost_writes(cluster, "-put-back", "-all", "-dry-run")
        run_lost_writes(cluster, "-put-back", "-key=order-2")
        assert all_keys(cluster) == {
            "cart": "old",
            "order-2": "lost",
            "price": "new",
            "same": "old",
        }
        # The new cluster has changed `price`, so only -overwrite replaces it.
        assert run_lost_writes(cluster, "-put-back", "-all")["changed_since"]["first"] == ["price"]
        assert all_keys(cluster) == {
            "order-1": "lost",
            "order-2": "lost",
            "price": "new",
            "same": "old",
        }
        run_lost_writes(cluster, "-put-back", "-prefix=pr", "-overwrite")
        assert listed_lost_writes(cluster) == {}


def test_writes_lost_in_a_reseed_after_a_partition_are_recovered_from_former_members(
    tmp_path: Path,
) -> None:
    """etcd-1 and etcd-2 (AHEAD) are cut off with LOST_WRITES, which etcd-3 lacks.

    When they return after the reseed, their etcds are stopped, but their tasks stay until
    `release`.  There is no backup target, so `lost-writes` reads the data from those tasks.
    """
    tls = Certificates.create(tmp_path / "tls")
    with cluster_on_three_agents(tmp_path, user_flag(tmp_path), CHEAP_LOGINS, tls=tls) as cluster:
        cluster.enable_users()
        etcd_pids = [cluster.etcd_pid(name) for name in AHEAD]
        executor_pids = [cluster.executor_pid(name) for name in AHEAD]
        with one_member_behind(cluster) as agents:
            for agent, pid in zip(agents, etcd_pids, strict=True):
                cluster.stand.inject("agent/lose", agent=agent)
                os.kill(pid, signal.SIGSTOP)
        with suspended(*etcd_pids):
            reseed_when_advised(cluster)
        for agent in agents:
            cluster.stand.inject("agent/return", agent=agent)
        wait_for_leftovers(cluster, "writes")
        assert not any(map(is_running, etcd_pids))

        cluster.restart_scheduler()
        cluster.wait_until_healthy()
        assert all(map(is_running, executor_pids))
        assert listed_lost_writes(cluster) == LOST_WRITES
        # A former member's snapshot requires the admin token.
        assert get(cluster.scheduler.admin, "/v1/leftovers/snapshot?member=etcd-2")[0] == 401
        run_lost_writes(cluster, "etcd-2", "-put-back", "-prefix=order-")
        assert all_keys(cluster)["order-1"] == "lost"

        cluster.ctl("release", *AHEAD)
        until(lambda: not any(map(is_running, executor_pids)), "their tasks are killed")
        assert cluster.stand.record()["leftovers"] == []


def test_releasing_the_volumes_of_former_members_makes_room_for_new_members(
    tmp_path: Path,
) -> None:
    """Each of the three agents has room for one volume, and there is no backup target.

    etcd-1 and etcd-2 (AHEAD) return after a reseed from etcd-3.  Their volumes hold the only copies
    of the lost writes, so they are kept until `release`.
    """
    with cluster_on_three_agents(
        tmp_path, "-mesos-role=etcd", "-volume-size=5000", "-sandbox-disk-limit=1024"
    ) as cluster:
        cut_power_until_reseeded(cluster)
        wait_for_leftovers(cluster, "writes")
        until(
            lambda: cluster.members_with_reason("data_takes_room") == list(AHEAD),
            "the status names them",
        )
        until(
            lambda: len(list(tmp_path.glob("**/runs/latest/leftover.db"))) > 1,
            "the former members' data is readable",
        )
        assert listed_lost_writes(cluster) == LOST_WRITES
        cluster.ctl("release", *AHEAD)
        until(lambda: len(cluster.members()) > 1, "a new member has room")

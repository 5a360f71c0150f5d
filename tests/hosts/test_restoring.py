"""Restores lose only the writes that the guide announces."""

import re
import time
from pathlib import Path

from tests.hosts import prometheus
from tests.hosts.layout import Role
from tests.hosts.ledger import PREFIX, UNLOGGED_SECONDS, call_etcd, encode
from tests.hosts.procedure import follow, following
from tests.hosts.shell import wait_for


def test_deleted_keys_are_restored_and_that_is_undone(cluster, bed):
    app = bed["app1"]
    orders = {"key": encode("/orders/"), "range_end": encode("/orders0")}
    call_etcd(app, "kv/deleterange", orders)
    for key in ("/orders/1", "/orders/2"):
        call_etcd(app, "kv/put", {"key": encode(key), "value": encode(key)})
    before = call_etcd(app, "kv/range", orders)["kvs"]
    revision = int(call_etcd(app, "kv/deleterange", orders)["header"]["revision"])
    changes = f"changes -prefix=/orders/ -since={revision}"
    wait_for(lambda: "/orders/2" in cluster.ctl(changes, on=bed["node1"]), "the log has the delete")

    with following(bed, "guide/restoring.md#undo-a-delete", {"4711": str(revision - 1)}) as steps:
        assert re.search(rf"{revision} +delete +/orders/1", steps.run_up_to("-at="))
        output = steps.run_up_to("-delete-newer")
        after = call_etcd(app, "kv/range", orders)["kvs"]
        assert [pair["value"] for pair in after] == [pair["value"] for pair in before]
        backup = re.findall(r"\d{8}T\d{6}Z-[\w-]+", output)[-1]
        steps.names["20261224T131000Z-0a0b0c0d-g1-e4"] = backup
    assert "kvs" not in call_etcd(app, "kv/range", orders)


def test_the_whole_cluster_is_restored_to_a_moment(cluster, bed):
    for link in (
        "guide/restoring.md#restore-over-a-running-cluster",
        "guide/restoring.md#locks-and-elections",
    ):
        cluster.ledger.wait_for_writes()
        moment = int(time.time())
        wait_for(lambda m=moment: time.time() > m + UNLOGGED_SECONDS, "the log has the moment")
        follow(bed, link, {"14:02:30": time.strftime("%H:%M:%S", time.gmtime(moment))})
        # A write that was sent just before the moment may have been committed after it.
        assert cluster.ledger.give_up(moment - 1, time.time())
        cluster.wait_until_healthy()


def test_a_majority_is_lost_with_writes_that_only_it_has(cluster, bed):
    members = cluster.serving_members()
    follower = next(name for name, agent in members.items() if agent is not cluster.etcd_leader())
    cut_off = [members.pop(follower), *bed.with_role(Role.SCHEDULER)]
    agents = list(members.values())
    bed.cut(agents, cut_off)
    cluster.ledger.wait_for_writes()
    bed.power_off(agents)
    bed.heal()
    prometheus.wait_for_alert(bed, "EtcdQuorumLost")

    follow(bed, "guide/runbooks.md#a-majority-is-lost")
    cluster.ledger.wait_for_writes()
    prometheus.wait_for_alert(bed, "EtcdDataMayBeMissing")
    assert "Data" in follow(bed, "guide/runbooks.md#etcddatamaybemissing")
    assert cluster.ledger.missing()

    bed.power_on(agents)
    wait_for(lambda: cluster.finding("lost_writes"), "the status reports the lost writes")
    wait_for(
        lambda: all(former["backup"] for former in cluster.status()["leftovers"]),
        "the former members' snapshots are uploaded",
    )
    own = {"order-": PREFIX, "etcd-1 etcd-2": " ".join(members)}
    follow(bed, "guide/restoring.md#recover-lost-writes", own)


def test_all_members_are_dead(cluster, bed):
    members = cluster.serving_members()
    bed.power_off(list(members.values()))
    lost_at = time.time()

    names = {"etcd-1 etcd-2 etcd-3": " ".join(members)}
    with following(bed, "guide/runbooks.md#all-members-are-dead", names) as steps:
        wait_for(lambda: steps.run_up_to("restore"), "the members are declared dead")

    cluster.ledger.give_up(lost_at - UNLOGGED_SECONDS, lost_at)
    bed.power_on(list(members.values()))
    cluster.wait_until_healthy()
    cluster.release_leftovers()


def test_all_databases_are_damaged(cluster, bed):
    members = cluster.serving_members()
    damaged_at, names = damage(cluster, "snap/db")

    follow(
        bed,
        "guide/runbooks.md#databases-are-damaged",
        names | {"etcd-1 etcd-2 etcd-3": " ".join(members)},
    )

    assert bed["node1"].path("/srv/etcd-1/member/snap/db").exists()
    cluster.ledger.give_up(damaged_at - UNLOGGED_SECONDS, damaged_at)


def test_a_database_is_restored_without_its_damaged_log(cluster, bed):
    damaged_at, names = damage(cluster, "wal/*.wal")

    follow(bed, "guide/runbooks.md#copy-a-members-data", names)
    follow(bed, "guide/runbooks.md#restore-a-database-without-its-log")

    cluster.ledger.give_up(damaged_at - 1, damaged_at)
    cluster.release_leftovers()


def damage(cluster, pattern: str) -> tuple[float, dict[str, str]]:
    """Overwrite the start of these files of all members.

    Returns the time, and the names with which the runbook copies one member's data.
    """
    bed, members = cluster.bed, cluster.serving_members()
    found = follow(bed, "guide/runbooks.md#find-data-on-the-agents-disks")
    folders = {name: re.findall(rf"(/\S+/{name})/member/snap/db", found)[-1] for name in members}
    for agent in members.values():
        agent.run("pkill -STOP -x etcd")
    damaged_at = time.time()
    for name, agent in members.items():
        for path in agent.path(f"{folders[name]}/member").glob(pattern):
            with Path(path).open("r+b") as file:
                file.write(b"damaged!" * 2048)
    for agent in members.values():
        agent.run("pkill -KILL -x etcd")
    wait_for(lambda: cluster.status()["phase"] == "lost", "the scheduler has given the data up")
    name, agent = min(members.items())
    return damaged_at, {"node7:DATA": f"{agent.name}:{folders[name]}"}

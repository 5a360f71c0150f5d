"""A reseed, after which ZooKeeper's old majority returns with the record from before it."""

import json

from tests.hosts import infrastructure, lost_record
from tests.hosts.layout import ZONES, Role
from tests.hosts.ledger import PREFIX
from tests.hosts.procedure import follow
from tests.hosts.shell import report, wait_for


def test_a_rebuild_keeps_the_reseeded_cluster_after_the_old_majority_returns(cluster, bed):
    ledger, node = cluster.ledger, bed["node1"]
    follow(bed, "guide/operating.md#change-settings")
    members = cluster.serving_members()
    (seed,) = (name for name, agent in members.items() if agent.zone == "a")
    former = " ".join(sorted(members.keys() - {seed}))
    # Without a spare agent and the store, no new member and no backup can tell of the reseed.
    lost = [m for m in bed.in_zone("a") if m.host.role is Role.AGENT and m is not members[seed]]
    lost += bed.in_zone("b", "c")
    bed.isolate([bed["store"]])
    bed.power_off(lost)

    with infrastructure.without_majority(bed["zk1"], bed["mesos1"]):
        infrastructure.wait_for_mesos(bed)
        before_reseed = ledger.acknowledged().keys()
        names = {"etcd-1 etcd-2": former}
        link = "guide/runbooks.md#members-that-mesos-has-lost-sight-of"
        wait_for(lambda: follow(bed, link, names), "the loss is accepted")
        # The scheduler may have reseeded by itself before the command arrives.
        reseed = f"reseed -member={seed}"
        wait_for(lambda: cluster.status()["reseeds"] or cluster.ctl(reseed, on=node), "a reseed")
        wait_for(lambda: cluster.status()["reseeds"], "the reseed is complete")
        ledger.wait_for_writes()
        cluster_id = cluster.status()["cluster_id"]
        bed.power_off([members[seed], node])  # a running scheduler would remember the reseed
    on_seed = ledger.acknowledged().keys() - before_reseed
    before_return = volumes(bed)

    # While the seed's machine is off, nothing shows that the old majority has been replaced.
    bed.power_on([*lost, node])
    ledger.wait_for_writes([bed["app1"]])
    bed.power_on([members[seed]])
    outdated = "the record is older than the cluster"
    wait_for(lambda: outdated in cluster.status()["why"], "the status asks for a rebuild")
    assert cluster.status()["verdict"]["state"] != "healthy"
    assert volumes(bed) >= before_return

    bed.heal()
    lost_record.rebuild_record(bed)
    cluster.wait_until_healthy()
    assert cluster.status()["cluster_id"] == cluster_id
    missing = set(ledger.missing())
    report(f"the seed acknowledged {len(on_seed)} writes; the old data alone has {len(missing)}")
    assert on_seed
    assert not on_seed & missing
    wait_for(lambda: missing <= lost_writes(cluster, node), "lost-writes lists the other writes")

    leftovers = " ".join(leftover["member"] for leftover in cluster.status()["leftovers"])
    names = {"order-": PREFIX, "etcd-1 etcd-2": leftovers}
    follow(bed, "guide/restoring.md#recover-lost-writes", names)
    wait_for(lambda: not cluster.status()["leftovers"], "the former members are deleted")
    assert cluster.member_zones() == list(ZONES)


def volumes(bed) -> set:
    """Return the folders of the persistent volumes on all agents."""
    pattern = "var/lib/mesos/agents/0/work/volumes/roles/*/*"
    folders = {
        path for agent in bed.with_role(Role.AGENT) for path in agent.path("/").glob(pattern)
    }
    assert folders
    return folders


def lost_writes(cluster, node) -> set[str]:
    listing = json.loads(cluster.ctl("lost-writes -o=json", on=node))
    return {write["key"] for write in listing["writes"]}

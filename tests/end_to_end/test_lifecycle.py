"""The real cluster of `make test`.  It runs on the Mesos and the etcd of `make run`."""

from pathlib import Path

from tests.end_to_end.reseeds import assert_reseed_guarantees, wait_for_reseed
from tests.end_to_end.restores import cluster_with_keys, wait_for_restore
from tests.end_to_end.writer import lost_revisions
from tests.support import real_etcd


def test_a_cluster_starts_heals_reseeds_and_is_restored(tmp_path: Path) -> None:
    """After each step, the cluster must have the writes that etcd acknowledged to a client."""
    with cluster_with_keys(tmp_path, version=real_etcd.make_run_version()) as cluster:
        initial = cluster.stats()
        assert len({member["slaveID"] for member in initial["members"]}) == 3

        survivor_pids = cluster.etcd_pids(without=["etcd-1"])
        with cluster.writing(name="healing") as writer:
            cluster.destroy("etcd-1")
            healed = cluster.wait_until_healthy(without=["etcd-1"])
            writer.wait_for(3)
        assert (healed["cluster_id"], len(healed["members"])) == (initial["cluster_id"], 3)
        assert cluster.stand.etcd_pids(*survivor_pids) == survivor_pids
        for url in cluster.urls.values():
            assert lost_revisions([writer], url) == []

        survivor, *majority = cluster.urls
        # A member has applied every write that it acknowledges, so none of these may be lost.
        with cluster.writing(survivor, name="reseeding"):
            cluster.destroy(*majority)
        report = wait_for_reseed(cluster)
        # `proven` means that no second cluster can be serving.
        assert (report["member"], report["proven"]) == (survivor, True)
        missing_revisions = assert_reseed_guarantees(cluster, report)
        assert missing_revisions == []
        regrown = cluster.wait_until_healthy(without=majority)
        assert regrown["cluster_id"] != initial["cluster_id"]
        assert len(regrown["members"]) == 3

        cluster.ctl("backup", "now", "-wait")
        cluster.destroy_all_members()
        cluster.ctl("restore", "-wait")
        wait_for_restore(cluster, regrown)
        assert lost_revisions(cluster.writers, *cluster.endpoints()) == []

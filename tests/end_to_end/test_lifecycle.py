"""The real cluster of `make test`.  It runs on the Mesos and the etcd of `make run`."""

from __future__ import annotations

from pathlib import Path

from tests.end_to_end.reseeds import check_reseed_guarantees, wait_for_reseed
from tests.end_to_end.restores import cluster_with_keys, wait_for_restore
from tests.end_to_end.writer import lost_revisions
from tests.support import real_etcd


def test_a_cluster_starts_heals_reseeds_and_is_restored(tmp_path: Path) -> None:
    """Each step is judged by the writes that etcd acknowledged to a client."""
    with cluster_with_keys(tmp_path, version=real_etcd.make_run_version()) as here:
        first = here.stats()
        assert len({member["slaveID"] for member in first["members"]}) == 3

        survivors = here.etcds(without=["etcd-1"])
        with here.writing(name="healing") as writer:
            here.destroy("etcd-1")
            healed = here.healthy(without=["etcd-1"])
            writer.wait_for(3)
        assert (healed["cluster_id"], len(healed["members"])) == (first["cluster_id"], 3)
        assert here.stand.etcds(*survivors) == survivors
        for url in here.urls.values():
            assert lost_revisions([writer], url) == []

        survivor, *majority = here.urls
        # A member has applied every write that it acknowledges, so none of these may be lost.
        with here.writing(survivor, name="reseeding"):
            here.destroy(*majority)
        report = wait_for_reseed(here)
        assert (report["member"], report["proven"]) == (survivor, True)
        assert check_reseed_guarantees(here, report) == []
        regrown = here.healthy(without=majority)
        assert regrown["cluster_id"] != first["cluster_id"]
        assert len(regrown["members"]) == 3

        here.ctl("backup", "now", "-wait")
        here.lose()
        here.ctl("restore", "-wait")
        wait_for_restore(here, regrown)
        assert lost_revisions(here.writers, *here.endpoints()) == []

"""The quota, the warning at start-up and the finding agree on what a disk has room for."""

import re

import pytest
from attrs import evolve

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.status.findings import FindingKind, findings
from etcdmesos.etcd.disk_budget import MEBIBYTE
from etcdmesos.etcd.member_disk import quota
from etcdmesos.executor.plans import raft_log_arguments
from tests.cluster.setups import ALL_SERVE, model_and_time_after


@pytest.mark.parametrize("disk", [600, 1024, 2048, 4096, 20_000])
def test_the_default_etcd_quota_causes_no_disk_size_warning(disk):
    """The arguments are the sandbox and the volume in MiB (0 for none), and the chosen quota."""
    assert quota(disk, 0, None).warnings() == quota(256, disk, None).warnings() == []


@pytest.mark.parametrize("options", [(), ("--max-wals=12",)])
def test_the_disk_warning_suggests_the_smallest_sufficient_sandbox_limit(options):
    """A sandbox of 1024 MiB, without a volume, is too small to reseed with a quota of 256 MB.

    The suggested size is enough, and 4 MiB less is not.
    """
    [warning] = quota(1024, 0, "256MB", options).warnings()
    enough = int(re.search(r"set -sandbox-disk-limit=(\d+)MB", warning)[1])
    assert not quota(enough, 0, "256MB", options).warnings()
    assert quota(enough - 4, 0, "256MB", options).warnings()


def test_etcd_keeps_fewer_wal_files_on_a_small_disk():
    """The arguments are the memory limit (0 for none), the disk size and etcd's version."""
    assert "--max-wals=2" in raft_log_arguments(0, 512 * MEBIBYTE, "3.5.30")
    assert "max-wals" not in str(raft_log_arguments(0, 1024 * MEBIBYTE, "3.5.30"))


def test_status_warns_once_a_members_disk_has_too_little_space_for_a_reseed():
    """The default sandbox of 4096 MiB has room to reseed a database of up to 1059 MiB."""
    model, now = model_and_time_after("given healthy")

    def warnings(mebibytes):
        view = model.member_view("etcd-2")
        view = evolve(view, latest=evolve(view.latest, db_size=mebibytes * MEBIBYTE))
        grown = evolve(model, member_views={**model.member_views, "etcd-2": view})
        all_findings = findings(grown, assess(grown, now), now)
        return [
            finding.text for finding in all_findings if finding.kind is FindingKind.RESEED_SPACE
        ]

    assert not warnings(1059)
    [warning] = warnings(1060)
    assert re.search(r"disk of etcd-2.*roll out -sandbox-disk-limit=4\d+MB", warning)


@pytest.mark.parametrize(("earlier", "kept"), [(1024 * MEBIBYTE, True), (512 * MEBIBYTE, False)])
def test_a_running_cluster_keeps_the_default_quota_of_an_earlier_version(earlier, kept):
    """The members have a quota of 1 GiB, and a scheduler with a tiny default takes over.

    `earlier` is the default that older versions derive from the same flags.  If it is not the
    members' quota, the disk size has changed too, and the members are outdated.
    """
    model, now = model_and_time_after(f"""\
        given healthy
        start quota_bytes=10000 earlier_quota_bytes={earlier}
        record stored
        subscribed fw-1
        state
        running etcd-1 etcd-2 etcd-3 reconciled
        {ALL_SERVE}
        tick 1""")
    kinds = [finding.kind for finding in findings(model, assess(model, now), now)]
    assert kinds == ([] if kept else [FindingKind.QUOTA])
    assert bool(outdated_voters(model)) is not kept

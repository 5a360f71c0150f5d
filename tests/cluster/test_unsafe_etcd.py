"""etcd 3.5.0 to 3.5.2 can lose writes.  No cluster gets them, but one that has them is managed."""

import pytest
from attrs import evolve

from etcdmesos.cluster.queries.launch_config import program_versions
from tests.cluster import make
from tests.cluster.stage import Stage

ALL_MEMBERS = "etcd-1 etcd-2 etcd-3"
REFUSAL = "can lose acknowledged writes"


def cluster_with(running: str, settings: str) -> Stage:
    """Return a healthy cluster of etcd `running`, after a scheduler with `settings` took over."""
    stage = Stage()
    stage.play("given healthy etcd=3.5.30")
    # Only an earlier release can start a cluster on any etcd, so its record is made here.
    programs = program_versions(make.artifacts(etcd_version=running))
    members = []
    for member in stage.stored.members:
        task = evolve(member.tasks[-1], launch_config={**member.launch_config, **programs})
        members.append(evolve(member, etcd_version=running, tasks=(task,)))
    stage.stored = evolve(stage.stored, members=tuple(members))
    stage.play(f"""\
        start {settings}
        record stored
        subscribed fw-1
        running {ALL_MEMBERS} reconciled
        state
        etcd {ALL_MEMBERS} runs={running} version={running[:3]}.0
        tick 20""")
    return stage


@pytest.mark.parametrize(
    ("version", "starts"), [("3.4.23", True), ("3.5.0", False), ("3.5.2", False), ("3.5.3", True)]
)
def test_no_empty_cluster_starts_on_them(version: str, starts: bool) -> None:
    output = Stage().play(
        f"start etcd={version}\nrecord none\nsubscribed fw-1\nstate\noffers a b c"
    )
    assert ("launch" in output) is starts
    assert (f"etcd_loses_writes(given={version})" in output) is not starts


@pytest.mark.parametrize("origin", ["backups=yes restore-from=latest", "adopt=http://old-1:2379"])
def test_no_cluster_is_restored_or_adopted_onto_them(origin: str) -> None:
    stage = Stage()
    output = stage.play(f"start etcd=3.5.1 {origin}\nrecord none\nsubscribed fw-1\nstate")
    if "backups" in origin:
        output = stage.play("catalogue\ntick 1")
    assert "etcd_loses_writes" in output.splitlines()[-1]
    assert stage.model.record.restore is None


@pytest.mark.parametrize("running", ["3.4.23", "3.5.1", "3.5.30"])
def test_no_rollout_goes_to_them(running: str) -> None:
    stage = cluster_with(running, "etcd=3.5.2")
    assert REFUSAL in stage.play("rollout start")
    assert stage.model.record.rollout is None


@pytest.mark.parametrize(
    ("running", "given", "repairs"),
    [("3.5.1", "3.5.1", True), ("3.5.1", "3.5.2", True), ("3.5.30", "3.5.1", False)],
)
def test_only_a_cluster_that_has_them_is_repaired_with_them(
    running: str, given: str, repairs: bool
) -> None:
    stage = cluster_with(running, f"etcd={given}")
    output = stage.play(f"""\
        failed etcd-2
        etcd etcd-1 etcd-3 runs={running} version=3.5.0
        tick 2
        outcome done remove etcd-2
        tick 10
        offers d""")
    assert ("etcd-4" in output) is repairs, output
    assert ("etcd_loses_writes" in output) is not repairs


def test_a_cluster_that_has_them_rolls_out_other_settings() -> None:
    stage = cluster_with("3.5.1", "etcd=3.5.1 memory=3072")
    stage.play("rollout start\ntick 1")
    assert not stage.model.record.rollout.stop_reason


def test_a_rollout_leaves_them_and_cannot_be_undone_once_a_member_has() -> None:
    stage = cluster_with("3.5.1", "etcd=3.5.30 kept=3.5.1")
    stage.play("rollout start\ntick 1")
    assert not stage.model.record.rollout.stop_reason
    stage.play("probed etcd-1 runs=3.5.30")
    assert REFUSAL in stage.play("rollout undo")
    assert not stage.model.record.rollout.undone

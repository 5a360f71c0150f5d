"""If the agent enforces disk limits, retained files are deleted to free space, snapshots first."""

import os

import pytest

from etcdmesos.adapters.sandbox.files import SandboxError, free_bytes
from etcdmesos.adapters.sandbox.own_data import attach_volume
from etcdmesos.adapters.sandbox.reseed import ContainerDisk
from etcdmesos.etcd.disk_budget import MARGIN_BYTES
from etcdmesos.executor.commands import Room
from etcdmesos.executor.events import KeptRemoved
from tests.adapters.mesos.executor_events import Posted
from tests.adapters.sandbox.disk_agent import ENFORCED_QUOTA_FLAGS
from tests.adapters.sandbox.disk_agent import agent as agent

MIB = 1024 * 1024
KEPT = ("reseed/1/snapshot.db", "reseed/2/snapshot.db", "aside/etcd-1-1")


@pytest.fixture
def sandbox(tmp_path):
    """Return a sandbox with 1 MiB of member data and three retained items of 1 MiB each."""
    for path in ("data/etcd-1/db", *KEPT[:2], f"{KEPT[2]}/db"):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_bytes(os.urandom(MIB))
    return tmp_path


def limit_of(mib):
    """Return a disk limit of `mib` MiB plus the margin, under which KEPT may be deleted."""
    return Room(limit=mib * MIB + MARGIN_BYTES, spare=KEPT[:2], set_aside=KEPT[2:])


def remaining_paths(sandbox):
    return [path for path in KEPT if (sandbox / path).exists()]


def test_freeing_disk_space_deletes_no_more_files_than_needed(agent, sandbox):
    """The sandbox has 1 MiB of live data, and KEPT: two snapshots and old data, of 1 MiB each.

    2 MiB more fit a limit of 7 MiB.  A limit of 4 costs both snapshots, and 3 also the old data.
    """
    agent.flags = ENFORCED_QUOTA_FLAGS
    posted = Posted()
    disk = ContainerDisk(posted, sandbox)
    disk.require_space(2 * MIB, limit_of(7))
    assert remaining_paths(sandbox) == [*KEPT]
    disk.require_space(2 * MIB, limit_of(4))
    assert remaining_paths(sandbox) == [KEPT[2]]
    assert posted.next(KeptRemoved).paths == KEPT[:2]
    disk.require_space(2 * MIB, limit_of(3))
    assert remaining_paths(sandbox) == []
    assert (sandbox / "data/etcd-1/db").exists()


def test_freeing_space_on_a_full_disk_never_deletes_a_former_data_directory(agent, sandbox):
    """That directory may be the only copy of acknowledged writes.

    Only the disk is short, not the limit.  Both snapshots are deleted, and KEPT[2], the directory,
    stays.
    """
    agent.flags = ENFORCED_QUOTA_FLAGS
    more_than_is_free = 2 * free_bytes(sandbox)
    ContainerDisk(Posted(), sandbox).free_space(
        more_than_is_free, limit_of(2 * more_than_is_free // MIB)
    )
    assert remaining_paths(sandbox) == [KEPT[2]]


def test_a_request_for_more_space_than_the_sandbox_limit_allows_is_refused(agent, sandbox):
    """The agent would kill the container, and the member with it.

    1 MiB of live data and 2 MiB more exceed the limit, which is 2 MiB plus a margin of 16 MiB.  The
    snapshots are deleted, but KEPT[2], a former data directory, stays.
    """
    agent.flags = ENFORCED_QUOTA_FLAGS
    with pytest.raises(
        SandboxError, match=r"the sandbox is limited to 18 MiB \(-sandbox-disk-limit\)"
    ):
        ContainerDisk(Posted(), sandbox).require_space(2 * MIB, limit_of(2))
    assert remaining_paths(sandbox) == [KEPT[2]], "deleting it would not have helped"


@pytest.mark.parametrize(
    "flags",
    [
        ENFORCED_QUOTA_FLAGS | {"enforce_container_disk_quota": "false"},
        ENFORCED_QUOTA_FLAGS | {"isolation": "posix/cpu"},
    ],
)
def test_nothing_is_deleted_if_the_limit_is_not_enforced(agent, sandbox, flags):
    """The sandbox already has 4 MiB, so an enforced limit of 2 MiB would delete files in KEPT."""
    agent.flags = flags
    ContainerDisk(Posted(), sandbox).require_space(2 * MIB, limit_of(2))
    assert remaining_paths(sandbox) == [*KEPT]


def test_freeing_space_deletes_only_snapshots_if_the_disk_limit_may_not_apply(agent, sandbox):
    """The agent's flags are not set, so it is unknown whether it enforces the limit of 3 MiB.

    The snapshots are deleted, but KEPT[2], a former data directory, stays.  Nothing is refused.
    """
    ContainerDisk(Posted(), sandbox).require_space(2 * MIB, limit_of(3))
    assert remaining_paths(sandbox) == [KEPT[2]]


def test_sandbox_files_do_not_count_against_the_size_of_a_persistent_volume(agent, tmp_path):
    """With a volume, a reseed writes only there, so 4 MiB in the sandbox do not matter.

    "data" links to the volume, whose limit is 3 MiB plus a margin of 16 MiB.
    """
    agent.flags = ENFORCED_QUOTA_FLAGS
    (tmp_path / "volume").mkdir()
    with attach_volume(tmp_path, tmp_path / "volume"):
        (tmp_path / "large.log").write_bytes(os.urandom(4 * MIB))
        disk = ContainerDisk(Posted(), tmp_path)
        disk.require_space(2 * MIB, limit_of(3))
        (tmp_path / "data" / "db").write_bytes(os.urandom(2 * MIB))
        with pytest.raises(SandboxError, match=r"the volume has 19 MiB \(-volume-size\)"):
            disk.require_space(2 * MIB, limit_of(3))

"""A volume on a MOUNT disk that may hold another owner's data is never destroyed."""

import base64
import json

import pytest
from attrs import evolve

from etcdmesos.cluster.state.commands import DestroyVolumes, Launch
from etcdmesos.cluster.state.events import OffersReceived, TaskUpdated
from etcdmesos.cluster.state.settings import VolumeSettings, VolumeType
from etcdmesos.cluster.storage.doubtful_volumes import with_volume_report, without_freed_disks
from etcdmesos.cluster.storage.unknown_data import unread_leftover
from etcdmesos.cluster.storage.volumes import abandoned_volume_warnings
from etcdmesos.mesos.resources import Resource, disk_root, volume_id, without_volume
from etcdmesos.mesos.tasks import TaskState
from tests.cluster import make
from tests.cluster.setups import ALL_SERVE
from tests.cluster.stage import Stage
from tests.cluster.volume_records import separate_disk

DISK = "/mnt/1"
WARNING = "volume_doubtful(member=etcd-2, disk=/mnt/1, hostname=host-b)"


def free_disk(root: str = DISK, kind: str = "mount") -> Resource:
    return separate_disk(kind, root)


def offer(stage: Stage, agent: str, *disks: Resource, agent_id: str = "") -> None:
    """Send an offer with the agent's usual resources and `disks`."""
    stage.id_counters[agent] += 1
    usual = make.offer(f"{agent}-{stage.id_counters[agent]}")
    allocated = {"allocation_info": {"role": "etcd"}}
    resources = tuple(evolve(r, tags={**r.tags, **allocated}) for r in (*usual.resources, *disks))
    with_disks = evolve(usual, agent_id=agent_id or agent, resources=resources)
    stage.feed(OffersReceived(offers=(with_disks,)))


def report(stage: Stage, task: str, state: TaskState, **data: str) -> None:
    """Send a status update from agent b, with `data` from the executor."""
    encoded = base64.b64encode(json.dumps(data).encode()).decode()
    stage.feed(TaskUpdated(status=make.status(task, state, "b", uuid="u", data=encoded)))


def created_volumes(stage: Stage) -> list[Resource]:
    """Return each volume that was created for etcd-2."""
    tasks = [task for c in stage.issued_commands if isinstance(c, Launch) for task in c.tasks]
    return [volume for task in tasks if task.id.startswith("etcd-2-") for volume in task.create]


def is_destroyed(stage: Stage) -> bool:
    commands = [c for c in stage.issued_commands if isinstance(c, DestroyVolumes)]
    return any(volume_id(volume) == "etcd-2.fw-1" for c in commands for volume in c.volumes)


def cluster_on_disks(kind: str = "mount", found: str = "empty") -> Stage:
    """Return a healthy cluster.  `found` is what the first task of etcd-2 found on its disk."""
    stage = Stage()
    volumes = VolumeSettings(size=512.0, role="etcd", type=VolumeType(kind))
    stage.settings = make.settings(role="etcd", volumes=volumes)
    stage.play("given connected")
    for agent in "abc":
        offer(stage, agent, free_disk(kind=kind))
    report(stage, "etcd-2-1", TaskState.STARTING, volume=found)
    stage.play(f"starting etcd-1 etcd-3\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1\n{ALL_SERVE}")
    assert "all_members_healthy" in stage.play("tick 1")
    return stage


def without_quorum(kind: str = "mount", found: str = "empty") -> Stage:
    stage = cluster_on_disks(kind, found)
    stage.play("etcd etcd-1 leader=none\ntick 3\nfailed etcd-2 etcd-3\ntick 1")
    return stage


def after_agent_forgot_the_volume(kind: str = "mount", found: str = "empty") -> Stage:
    """Return a cluster without a quorum, in which etcd-2 restarts on a volume that is new."""
    stage = without_quorum(kind, found)
    offer(stage, "b", free_disk(kind=kind))
    assert len(created_volumes(stage)) == 2
    return stage


def after_replacement(found: str) -> Stage:
    """Return a cluster with a quorum, from which the failed etcd-2 was removed."""
    stage = cluster_on_disks(found=found)
    stage.play("etcd etcd-1 etcd-3\nreplace etcd-2\nfailed etcd-2\ntick 3")
    stage.play("outcome done remove\ntick 1")
    return stage


def uninstall(stage: Stage) -> str:
    """Uninstall the cluster, offer the volume of etcd-2, and return the last status."""
    stage.play("operator uninstall")
    for task in (task for member in stage.model.record.members for task in member.tasks[-1:]):
        stage.play(f"killed {task.id}")
    offer(stage, "b", created_volumes(stage)[-1])
    return stage.play("")


@pytest.mark.parametrize(("found", "destroyed"), [("empty", True), ("files", False)])
def test_a_disk_that_had_files_before_its_member_is_not_emptied(
    found: str, destroyed: bool
) -> None:
    stage = cluster_on_disks(found=found)
    assert "volume_doubtful" not in stage.play("tick 1")
    assert (WARNING in uninstall(stage)) is not destroyed
    assert is_destroyed(stage) is destroyed


@pytest.mark.parametrize(("kind", "destroyed"), [("path", True), ("mount", False)])
def test_a_volume_that_was_created_again_is_doubtful_only_on_a_mount_disk(
    kind: str, destroyed: bool
) -> None:
    """No task has reported what the disk holds.  On a PATH disk, a volume has its own folder."""
    stage = after_agent_forgot_the_volume(kind)
    uninstall(stage)
    assert is_destroyed(stage) is destroyed


def test_a_restart_on_a_volume_that_mesos_remembers_raises_no_doubt() -> None:
    stage = without_quorum()
    offer(stage, "b", *created_volumes(stage))
    assert stage.model.record.member("etcd-2").tasks[-1].id == "etcd-2-2"
    uninstall(stage)
    assert is_destroyed(stage)


@pytest.mark.parametrize(
    ("task", "state", "data", "destroyed"),
    [
        ("etcd-2-2", TaskState.STARTING, {"volume": "files"}, True),
        ("etcd-2-2", TaskState.RUNNING, {}, True),
        ("etcd-2-2", TaskState.FAILED, {"volume": "empty"}, True),
        ("etcd-2-2", TaskState.FAILED, {"volume": "files"}, False),
        ("etcd-2-2", TaskState.FAILED, {}, False),
        ("etcd-2-2", TaskState.STAGING, {}, False),
        ("etcd-2-1", TaskState.FAILED, {"volume": "empty"}, False),
        ("etcd-2-7", TaskState.FAILED, {"volume": "empty"}, False),
    ],
)
def test_the_doubt_ends_when_the_newest_task_finds_its_own_data_or_an_empty_disk(
    task: str, state: TaskState, data: dict[str, str], destroyed: bool
) -> None:
    """A task that fails on a disk with files has found somebody else's."""
    stage = after_agent_forgot_the_volume()
    report(stage, task, state, **data)
    uninstall(stage)
    assert is_destroyed(stage) is destroyed


def test_a_late_report_of_an_earlier_restart_does_not_end_the_doubt() -> None:
    """The agent has lost its state while etcd-2-2 ran, and etcd-2-3 has reported nothing yet."""
    stage = after_agent_forgot_the_volume()
    stage.play("running etcd-2-2 sandbox=/1\nunreachable etcd-2-2\ntick 30")
    offer(stage, "b", free_disk(), agent_id="b2")
    assert len(created_volumes(stage)) == 3
    report(stage, "etcd-2-2", TaskState.FAILED, volume="empty")
    assert WARNING in uninstall(stage)


def test_a_disk_that_is_shared_stays_protected_although_its_member_restarts() -> None:
    """The disk had files before the member's first task, and the member finds its data there."""
    stage = after_agent_forgot_the_volume(found="files")
    stage.play("running etcd-2-2 sandbox=/1")
    assert uninstall(stage).count(WARNING) == 1
    assert not is_destroyed(stage)


def test_the_status_warns_of_a_doubtful_volume_whose_member_has_not_found_its_data() -> None:
    stage = after_agent_forgot_the_volume()
    assert WARNING not in stage.play("tick 1")
    report(stage, "etcd-2-2", TaskState.FAILED, volume="files", ended="for good")
    assert WARNING in stage.play("tick 1")


def test_the_doubt_ends_when_the_operator_has_destroyed_the_volume() -> None:
    """The disk is then offered with only its reservation, which the scheduler releases."""
    stage = after_replacement(found="files")
    offer(stage, "b", without_volume(*created_volumes(stage)))
    *_, release = (c for c in stage.issued_commands if isinstance(c, DestroyVolumes))
    assert (release.volumes, [disk_root(r) for r in release.reserved]) == ((), [DISK])
    assert WARNING not in stage.play("tick 1")


@pytest.mark.parametrize(
    ("agent", "disks"),
    [("d", [free_disk()]), ("b", [free_disk("/mnt/2")]), ("b", [])],
    ids=["another machine", "another disk", "no disk"],
)
def test_the_doubt_outlasts_offers_that_do_not_show_its_disk(
    agent: str, disks: list[Resource]
) -> None:
    """Machines often mount their disks in the same folders."""
    stage = after_replacement(found="files")
    offer(stage, agent, *disks)
    assert WARNING in stage.play("tick 1")
    assert WARNING in uninstall(stage)
    assert not is_destroyed(stage)


def test_the_doubt_about_a_members_volume_outlasts_an_offer_of_its_disk() -> None:
    """The agent has lost its state, so it offers the disk as free, with all its files."""
    stage = cluster_on_disks(found="files")
    offer(stage, "b", free_disk())
    uninstall(stage)
    assert not is_destroyed(stage)


def test_a_volume_is_created_again_only_on_the_disk_that_had_it() -> None:
    stage = without_quorum()
    offer(stage, "b", free_disk("/mnt/0"))
    assert "its volume on /mnt/1 is missing" in stage.play("tick 1")
    offer(stage, "b", free_disk())
    assert [disk_root(volume) for volume in created_volumes(stage)] == [DISK, DISK]


def test_the_doubt_outlasts_an_offer_of_the_volume_itself() -> None:
    stage = after_replacement(found="files")
    offer(stage, "b", *created_volumes(stage))
    assert WARNING in stage.play("tick 1")


def test_the_last_message_of_an_uninstall_does_not_call_a_doubtful_volume_abandoned() -> None:
    """The operator is told to destroy abandoned volumes, which would empty the disk."""
    record = after_replacement(found="files").model.record
    assert [volume.member for volume in record.former_volumes] == ["etcd-2"]
    assert not list(abandoned_volume_warnings(record))


def test_the_end_of_one_doubt_leaves_the_other_volumes_protected() -> None:
    stage = after_replacement(found="files")
    record = stage.model.record
    doubtful = evolve(record.doubtful_volumes[0], member="etcd-0", disk="/mnt/0")
    former = evolve(record.former_volumes[0], member="etcd-0")
    record = evolve(
        record,
        doubtful_volumes=(doubtful, *record.doubtful_volumes),
        former_volumes=(former, *record.former_volumes),
    )
    after = without_freed_disks(record, [evolve(make.offer("b-1"), resources=(free_disk(),))])
    assert (after.doubtful_volumes, after.former_volumes) == ((doubtful,), (former,))


def test_the_task_that_keeps_a_former_members_data_can_end_the_doubt() -> None:
    record = after_agent_forgot_the_volume().model.record
    leftover = unread_leftover(record.member("etcd-2"), record, make.UNIX_START)
    record = evolve(record, members=(), leftovers=(leftover,))
    running = make.status(leftover.task.id, TaskState.RUNNING, "b")
    assert record.doubtful_volumes
    assert not with_volume_report(record, running).doubtful_volumes


def test_a_member_on_other_ports_waits_for_its_volume_before_it_is_created_again() -> None:
    """Its own ports would show that Mesos has forgotten the volume, but other ports do not."""
    stage = without_quorum()
    member = stage.model.record.member("etcd-2")
    moved = evolve(member, tasks=(evolve(member.tasks[-1], new_ports=(31500, 31501)),))
    stage.model = evolve(stage.model, record=stage.model.record.with_member(moved))
    offer(stage, "b", free_disk())
    assert len(created_volumes(stage)) == 1
    stage.play("tick 125")
    offer(stage, "b", free_disk())
    assert len(created_volumes(stage)) == 2


def test_a_volume_is_not_created_again_while_a_quorum_serves() -> None:
    """A new member can copy the data instead, without any doubt about a disk."""
    stage = cluster_on_disks()
    stage.play("etcd etcd-1 etcd-3\nfailed etcd-2\ntick 2")
    offer(stage, "b", free_disk())
    assert len(created_volumes(stage)) == 1

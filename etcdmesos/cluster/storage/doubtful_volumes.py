"""These functions track the volumes that may hold another owner's data, which are never destroyed.

A volume on a MOUNT disk is the whole disk, and Mesos empties the disk when it destroys the volume.
An agent that has lost its state offers its disks as free, whatever is on them.  They may even be
mounted in another order.  Only an executor can see what a disk holds.
"""

from collections.abc import Iterable, Iterator

from attrs import evolve

from etcdmesos.cluster.queries.launch_config import VOLUME_DISK_KEY
from etcdmesos.cluster.queries.stale_record import member_name
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.record import DoubtfulVolume, Member, Record, task_number
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import disk_root, volume_id
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol.member_spec import VOLUME, VolumeContent, parse_update_data


def with_doubtful_volume(record: Record, member: Member, *, shared: bool = False) -> Record:
    """Return `record` with the volume of `member` protected from destruction."""
    if record.doubtful_volume(member.name) is not None:
        return record
    disk = member.launch_config.get(VOLUME_DISK_KEY, "")
    volume = DoubtfulVolume(member=member.name, hostname=member.hostname, disk=disk, shared=shared)
    return evolve(record, doubtful_volumes=(*record.doubtful_volumes, volume))


def with_volume_report(record: Record, status: TaskStatus) -> Record:
    """Return `record` updated with what a task's executor has found on its volume."""
    content = parse_update_data(status.data).get(VOLUME)
    member = record.member_of_task(status.task_id)
    if member is not None and task_number(status.task_id) == 1:
        # Files that precede a member's first task cannot be its own.
        had_files = content == VolumeContent.FILES
        return with_doubtful_volume(record, member, shared=True) if had_files else record
    volume = record.doubtful_volume(member_name(status.task_id))
    if volume is None or volume.shared or not _is_newest_task(record, status.task_id):
        return record
    # A later task starts only after it has found the member's data.
    found_data = status.state in (TaskState.STARTING, TaskState.RUNNING)
    if content == VolumeContent.EMPTY or found_data:
        return _without_doubt(record, volume)
    return record


def _is_newest_task(record: Record, task_id: str) -> bool:
    """Return whether this is the last task of a member, or of a former member with kept data."""
    member = record.member_of_task(task_id)
    if member is None:
        return record.leftover_of_task(task_id) is not None
    return member.tasks[-1].id == task_id


def without_freed_disks(record: Record, offers: Iterable[Offer]) -> Record:
    """Return `record` without the doubtful volumes whose disks are offered without them."""
    for offer in offers:
        for volume in record.doubtful_volumes:
            if record.member(volume.member) is None and _shows_freed_disk(record, offer, volume):
                former = tuple(v for v in record.former_volumes if v.member != volume.member)
                record = evolve(_without_doubt(record, volume), former_volumes=former)
    return record


def _shows_freed_disk(record: Record, offer: Offer, volume: DoubtfulVolume) -> bool:
    own_id = record.claim_of(volume.member).volume_id
    return offer.hostname == volume.hostname and any(
        disk.name == "disk" and disk_root(disk) == volume.disk and volume_id(disk) != own_id
        for disk in offer.resources
    )


def _without_doubt(record: Record, volume: DoubtfulVolume) -> Record:
    others = tuple(other for other in record.doubtful_volumes if other != volume)
    return evolve(record, doubtful_volumes=others)


def doubtful_volume_warnings(record: Record) -> Iterator[Reason]:
    """Yield a warning for each doubtful volume that no member can use."""
    for volume in record.doubtful_volumes:
        member = record.member(volume.member)
        if member is None or member.data_gone or record.uninstalling:
            yield Reason(
                Code.VOLUME_DOUBTFUL,
                member=volume.member,
                disk=volume.disk,
                hostname=volume.hostname,
            )

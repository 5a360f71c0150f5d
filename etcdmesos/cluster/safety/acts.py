"""What planners can propose to the gate, and what it answers."""

from __future__ import annotations

from typing import Self

from attrs import frozen

from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state.record import Leftover, LeftVolume, Member, RecordedTask
from etcdmesos.etcd.members import Alarm, ListedMember
from etcdmesos.etcd.raft_log import LogPosition
from etcdmesos.mesos.tasks import TaskStatus
from etcdmesos.protocol.orders import SavedSnapshot


@frozen
class Granted:
    """The act may be carried out now."""

    reason: Reason | None = None
    """Why, if the operator should know."""
    unproven: bool = False
    """Unreachable members could still serve as a second cluster."""


@frozen
class Wait:
    """The act must not be carried out now.  Status and dry runs print the reason."""

    reason: Reason
    until: float | None = None
    """When it is granted if nothing changes; None if time alone does not help."""


Verdict = Granted | Wait


@frozen
class Act:
    """Something that stops a member or discards a copy of the data."""


@frozen
class BootstrapEmpty(Act):
    """Launch a new cluster without data."""


@frozen
class StopTask(Act):
    """Kill a task.  Mesos then deletes its sandbox: within a minute if the disk is full."""

    task_id: str
    agent_id: str
    executor_id: str
    force: bool = False
    """Shut the executor down at once, as it does not obey."""

    @classmethod
    def of(cls, task: RecordedTask | TaskStatus, *, force: bool = False) -> Self:
        """For a task of the record, or one that only Mesos knows."""
        task_id = task.id if isinstance(task, RecordedTask) else task.task_id
        return cls(task_id, task.agent_id, task.executor_id or task_id, force)


@frozen
class RemoveFromCluster(Act):
    """Remove an entry from etcd's member list for good."""

    entry: ListedMember


@frozen
class DefragmentMember(Act):
    """Compact the history and defragment a member, which answers no client meanwhile."""


@frozen
class BeginClosing(Act):
    """Close the cluster, at the operator's request."""


@frozen
class RaiseClosingAlarm(Act):
    """Make every member reject writes."""


@frozen
class DisarmClosingAlarm(Act):
    """Allow writes again, which a cluster that was restored from this one will lack."""

    alarm: Alarm


@frozen
class DisarmEtcdAlarm(Act):
    """Allow writes again after NOSPACE or CORRUPT."""

    alarm: Alarm


@frozen
class BeginReseed(Act):
    """Stop all members in order to start a new cluster from the newest copy."""

    by_operator: bool = False


@frozen
class HoldMember(Act):
    """Stop a member's etcd for the reseed in progress.  Its executor keeps the data."""

    member: Member


@frozen
class StopOldCluster(Act):
    """Rely on the old cluster never serving again, so that a seed can start."""


@frozen
class ChooseSeed(Act):
    """Make this snapshot the new cluster, and abandon all other copies."""

    member: Member
    snapshot: SavedSnapshot
    """Extended by the change log, if that was done."""
    position: LogPosition


@frozen
class StartSeed(Act):
    """Have the chosen member set its data aside and restore the chosen snapshot."""

    member: Member


@frozen
class DiscardSeed(Act):
    """Abandon a seed that may have started, but was not verified."""

    seed: Member
    since: float
    """Since when this scheduler has waited for it."""


@frozen
class RestoreLost(Act):
    """Replace a lost cluster by its newest backup, without the operator's request."""


@frozen
class RestoreOverLiving(Act):
    """Stop a cluster that serves in order to restore a backup, at the operator's request."""


@frozen
class DeleteSetAside(Act):
    """Have an executor delete what reseeds before that generation left in its sandbox."""

    member: Member
    before: int


@frozen
class DestroyVolume(Act):
    """Destroy a former member's volume, with its data."""

    volume: LeftVolume


@frozen
class HoldLeftover(Act):
    """Stop the etcd of a former member that has returned.  Its executor keeps the data."""

    leftover: Leftover


@frozen
class EvictLeftover(Act):
    """Release a leftover's task and volume to make room for a new member."""

    leftover: Leftover


@frozen
class DropLeftover(Act):
    """Remove a leftover from the record, which releases its task and volume."""

    leftover: Leftover
    by_operator: bool = False


@frozen
class DeleteOldBackup(Act):
    """Delete a backup at the target."""

    name: str


@frozen
class TearDown(Act):
    """End the framework with all its tasks, and then delete the record."""

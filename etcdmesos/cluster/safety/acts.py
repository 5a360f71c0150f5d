"""Planners propose these acts to the gate, and the gate answers with a verdict."""

from typing import Self

from attrs import frozen

from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state.record import FormerMemberVolume, Leftover, Member, RecordedTask
from etcdmesos.etcd.members import Alarm, ListedMember
from etcdmesos.etcd.raft_log import LogPosition
from etcdmesos.mesos.tasks import TaskStatus
from etcdmesos.protocol.orders import SavedSnapshot


@frozen
class Granted:
    """The act may be carried out now."""

    reason: Reason | None = None
    """The reason is set if the operator should know why the act was granted."""
    unproven: bool = False
    """Unreachable members could still serve as a second cluster."""


@frozen
class Wait:
    """The act must not be carried out now.  Status and dry runs print the reason."""

    reason: Reason
    until: float | None = None
    """The gate grants the act at this time if nothing changes.

    None means that time is not enough.
    """


Verdict = Granted | Wait


@frozen
class Act:
    """An act is a proposal that can stop a member or discard a copy of the data."""


@frozen
class BootstrapEmpty(Act):
    """Launch a new cluster without data."""


@frozen
class UseOriginFlag(Act):
    """Start a new cluster with the data that -restore-from or -adopt names."""


@frozen
class StopTask(Act):
    """Kill a task.  Mesos then deletes its sandbox: within a minute if the disk is full."""

    task_id: str
    agent_id: str
    executor_id: str
    force: bool = False
    """Shut the executor down at once, because it ignores commands."""

    @classmethod
    def of(cls, task: RecordedTask | TaskStatus, *, force: bool = False) -> Self:
        """Return the act that stops `task`, which is in the record or known only to Mesos."""
        task_id = task.id if isinstance(task, RecordedTask) else task.task_id
        return cls(task_id, task.agent_id, task.executor_id or task_id, force)


@frozen
class RemoveFromCluster(Act):
    """Remove an entry from etcd's member list permanently."""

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
    """Allow writes again.  A cluster that was restored from this cluster will lack them."""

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
    """The snapshot includes any revisions that the change log has added."""
    position: LogPosition


@frozen
class StartSeed(Act):
    """Tell the chosen member to set its data aside and restore the chosen snapshot."""

    member: Member


@frozen
class DiscardSeed(Act):
    """Abandon a seed that may have started, but was not verified."""

    seed: Member
    since: float
    """This scheduler has waited for the seed since this time."""


@frozen
class RestoreLost(Act):
    """Replace a lost cluster by its newest backup, without the operator's request."""


@frozen
class RestoreOverRunning(Act):
    """Stop a cluster that serves in order to restore a backup, at the operator's request."""


@frozen
class DeleteReseedFiles(Act):
    """Delete what reseeds before the generation `before` left in the member's sandbox."""

    member: Member
    before: int


@frozen
class DestroyVolume(Act):
    """Destroy a former member's volume, with its data."""

    volume: FormerMemberVolume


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
    """Remove the framework with all its tasks, and then delete the record."""

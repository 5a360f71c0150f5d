"""The state of a reseed, which starts a new cluster from one surviving member: the seed.

The record stores the current attempt (`Reseed`) and the successful ones (`CompletedReseed`), with
Unix times.  `Continuation`, `LogSearch` and `UnreadBackup` are kept only in memory.
"""

import enum
from collections.abc import Mapping

from attrs import field, frozen

from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.restore import NO_DETAILS, RestoreDetails, RestorePoint
from etcdmesos.etcd.raft_log import LogPosition, Tail


class ReseedStage(enum.Enum):
    """An attempt passes through these stages.  Each is saved before its commands are sent."""

    MEASURING = "measuring"
    """Survivors that answer save a snapshot; nothing is changed."""
    HOLDING = "holding"
    """Every reachable member stops its etcd and keeps its data."""
    COPYING = "copying"
    """The best candidate has no snapshot yet: one is made from a copy of its data, or it fetches
    the backup.  A rollback does both, and keeps the first snapshot as its undo."""
    EXTENDING = "extending"
    """The best candidate adds the revisions that only the change log has to its snapshot."""
    SEEDING = "seeding"
    """The seed's snapshot is restored as a new cluster, which is watched until it serves."""
    RELEASING = "releasing"
    """The attempt was abandoned, and the members restart with their own data."""


@frozen(kw_only=True)
class SeedSnapshot:
    """The new cluster starts from this snapshot."""

    sha256: str
    revision: int
    commit_index: int
    """The snapshot has every entry up to this raft commit index."""
    bump: int
    """The restore raises the revision by this amount."""
    last_index: int = 0
    last_term: int = 0
    """The last entry of the member's raft log has this index and term."""
    tail: Tail | None = None
    """The tail is None if all of the snapshot's revisions are known to be committed."""

    @property
    def position(self) -> LogPosition:
        """Return how far the raft log of the snapshot's member reaches."""
        return LogPosition(
            commit_index=self.commit_index, last_index=self.last_index, last_term=self.last_term
        )


@frozen(kw_only=True)
class Reseed:
    """A reseed is an attempt to start a new cluster from one survivor."""

    generation: int
    """The generation is higher than any before.

    It increases with each further seed that is tried, and when the attempt is abandoned.
    """
    stage: ReseedStage
    began: float
    why: str
    """This text tells the operator why the attempt began."""
    by_operator: bool = False
    allow_unproven: bool = field(default=False, metadata={"stored_as": "unproven"})
    """Whether a seed may start although unreachable members could still serve."""
    requested_seed: str = field(default="", metadata={"stored_as": "member"})
    """The operator wants this member as the seed.  With "", the scheduler chooses."""
    failures: Mapping[str, str] = {}
    """Each entry says why the named member or backup cannot be the seed."""
    unconfirmed_members: tuple[str, ...] = field(default=(), metadata={"stored_as": "disobedient"})
    """The executors of these members did not confirm a command.

    After an unconfirmed hold, the member is killed.  After an unconfirmed release, it is ignored.
    """
    failed_seeds: tuple[str, ...] = ()
    """These members may still run as failed seeds, until they are held again or dead."""
    seed: str = ""
    """This member is being copied or restored."""
    seed_snapshot: SeedSnapshot | None = field(default=None, metadata={"stored_as": "chosen"})
    proven_stopped: bool = field(default=False, metadata={"stored_as": "proven"})
    """Whether it was certain, when the seed was chosen, that no second cluster could serve."""
    restore_point: RestorePoint | None = field(default=None, metadata={"stored_as": "point"})
    """The seed restores this backup instead of its own data.

    The backup is the target of a rollback, or is newer than every survivor.
    """
    undo_backup: str = field(default="", metadata={"stored_as": "before"})
    """This backup undoes the rollback.  The name is "" after a loss of quorum."""
    undo_pending: bool = False
    """The undo backup may still lack the last writes, so no member may fetch a backup yet."""
    restarted: bool = False
    """The seed's task ended, and another one was launched on its data."""
    survivor_revision: int = 0
    log_fault: str = ""
    """`CompletedReseed` describes these two fields."""
    details: RestoreDetails = NO_DETAILS
    """The details of a rollback, until it succeeds or is abandoned."""

    @property
    def cluster_was_serving(self) -> bool:
        """Return whether the cluster was still serving when this reseed began."""
        # Only a rollback of a running cluster takes an undo backup.
        return bool(self.undo_backup)

    @property
    def backup_to_fetch(self) -> RestorePoint | None:
        """Return the backup to fetch now for the new cluster, or None to use members' own data."""
        # A rollback fetches nothing until the backup that can undo it has the last writes.
        return None if self.undo_pending else self.restore_point

    @property
    def is_rollback(self) -> bool:
        """Return whether this reseed resets a running cluster to a backup, and is not abandoned."""
        abandoned = self.stage is ReseedStage.RELEASING
        return self.cluster_was_serving and not abandoned


@frozen(kw_only=True)
class CompletedReseed:
    """The record keeps these facts about a successful reseed for the operator."""

    generation: int
    at: float
    why: str
    member: str
    """This member was the seed."""
    revision: int
    """The seed had committed this revision.  Later acknowledged writes may be missing."""
    bump: int
    highest_revision: int
    """No higher revision was seen before the reseed."""
    proven_stopped: bool = field(metadata={"stored_as": "proven"})
    """No second cluster could serve."""
    by_operator: bool
    former_data_locations: tuple[str, ...] = field(metadata={"stored_as": "past"})
    """Each entry says where another member ran, and where its data is until Mesos deletes it."""
    backup: str = ""
    """If set, the seed restored this backup because it was newer than every survivor."""
    survivor_revision: int = 0
    """The best survivor had this revision before the change log added to it (0: nothing added)."""
    log_fault: str = ""
    """This text says why all or part of the change log could not be used."""
    unacknowledged: bool = False
    """The reseed may have lost writes, and no operator has acknowledged that yet."""

    @property
    def recovered_revisions(self) -> int:
        """Return how many revisions the change log recovered that no survivor had."""
        return self.revision - self.survivor_revision if self.survivor_revision else 0


@frozen(kw_only=True)
class Continuation:
    """How far the change log can extend a snapshot of revision `after`."""

    after: int
    last: int
    """The log has every revision up to this one.  It equals `after` if the log adds nothing."""
    end: int
    """The log's newest revision.  It exceeds `last` if there is a gap or a damaged segment."""
    size: int = 0
    """The approximate size of the revisions up to `last`, in bytes."""
    stored: bool = False
    """Whether the backup target was read, and not only the scheduler's memory."""
    damage: str = ""
    """The damaged segment that follows `last`, and what is wrong with it."""


@frozen(kw_only=True)
class LogSearch:
    """The result of searching the change log for writes that the best seed candidate lacks."""

    attempt: tuple[int, int]
    """The epoch and the generation in which the search was made."""
    member: str
    continuation: Continuation
    failure: str = ""
    """Why the backup target could not be read."""


@frozen(kw_only=True)
class UnreadBackup:
    """A backup that is newer than every survivor, and could not be read."""

    source: Source
    revision: int
    """The revision that the backup reaches together with its change log."""
    survivor: str
    """The name of the best survivor."""
    survivor_revision: int
    failure: str

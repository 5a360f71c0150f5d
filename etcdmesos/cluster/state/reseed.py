"""What the record contains about reseeding: the attempt under way, and the successful ones.

Values only; `reseed/` decides what follows from them.  Times are Unix times.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping

from attrs import frozen

from etcdmesos.cluster.state.restore import NO_DETAILS, RestoreDetails, RestorePoint
from etcdmesos.etcd.raft_log import LogPosition, Tail


class ReseedStage(enum.Enum):
    """The stages of an attempt; each is recorded before its orders are sent."""

    MEASURING = "measuring"
    """Survivors that answer save a snapshot; nothing is changed."""
    HOLDING = "holding"
    """Every member in reach stops its etcd and keeps its data."""
    COPYING = "copying"
    """The best candidate has no snapshot yet: one is made from a copy of its data, or it fetches
    the backup."""
    EXTENDING = "extending"
    """The best candidate adds the revisions that only the change log has to its snapshot."""
    SEEDING = "seeding"
    """The seed's snapshot is restored as a new cluster, which is watched until it serves."""
    RELEASING = "releasing"
    """The attempt was given up: members start on their own data again."""


@frozen(kw_only=True)
class Chosen:
    """The snapshot that the new cluster is made from."""

    sha256: str
    revision: int
    commit_index: int
    """raft's commit index: the snapshot has everything up to here."""
    bump: int
    """By how much revisions are raised when it is restored."""
    last_index: int = 0
    last_term: int = 0
    """Of the last entry in the member's log."""
    tail: Tail | None = None
    """None if all of its revisions are known to be committed."""

    @property
    def position(self) -> LogPosition:
        return LogPosition(
            commit_index=self.commit_index, last_index=self.last_index, last_term=self.last_term
        )


@frozen(kw_only=True)
class Reseed:
    """An attempt to start a new cluster from one survivor."""

    generation: int
    """Higher than any before; goes up by one with each further seed that is tried, and when the
    attempt is given up."""
    stage: ReseedStage
    began: float
    why: str
    """Why it was begun, in words."""
    by_operator: bool = False
    unproven: bool = False
    """Whether a seed may start although members out of reach could still serve."""
    member: str = ""
    """The member that the operator wants as the seed; "" for the best one."""
    failures: Mapping[str, str] = {}
    """By member or backup: why it can't be the seed."""
    disobedient: tuple[str, ...] = ()
    """Members whose executors did not confirm that etcd is stopped, and which are killed; or that
    did not confirm their release, and are left alone."""
    failed_seeds: tuple[str, ...] = ()
    """Members that may still run as a failed seed, until they are held again or dead."""
    seed: str = ""
    """The member that is copied or restored."""
    chosen: Chosen | None = None
    proven: bool = False
    """When the seed was chosen, no second cluster could serve."""
    point: RestorePoint | None = None
    """The backup that the seed restores instead of its own data: the one that a living cluster is
    set back to, or one that is newer than every survivor."""
    before: str = ""
    """The backup of the living cluster that undoes this; "" after a loss of quorum."""
    restarted: bool = False
    """The seed's task ended, and another one was launched on its data."""
    survivor_revision: int = 0
    log_fault: str = ""
    """As in `Reseeded`."""
    details: RestoreDetails = NO_DETAILS
    """The details of a rollback, until it succeeds or is abandoned."""

    @property
    def living(self) -> bool:
        """Whether the cluster served when this began."""
        return bool(self.before)

    @property
    def is_rollback(self) -> bool:
        """Whether a living cluster is being set back, and that was not given up."""
        return self.living and self.stage is not ReseedStage.RELEASING


@frozen(kw_only=True)
class Reseeded:
    """A successful reseed, with what an operator has to know about it."""

    generation: int
    at: float
    why: str
    member: str
    """The seed."""
    revision: int
    """The seed's last committed revision.  Acknowledged writes after it may be missing."""
    bump: int
    highest_revision: int
    """The highest revision ever seen before."""
    proven: bool
    """No second cluster could serve."""
    by_operator: bool
    past: tuple[str, ...]
    """The other members: where each was, and where its data is until Mesos deletes it."""
    backup: str = ""
    """The backup that the seed restored, as it was newer than every survivor; "" for none."""
    survivor_revision: int = 0
    """The revision of the best survivor's own data if the change log has added to it; else 0."""
    log_fault: str = ""
    """Why the change log, or a part of it, could not be used."""
    unacknowledged: bool = False
    """It may have lost writes, and no operator has acknowledged that yet."""

    @property
    def recovered(self) -> int:
        """How many revisions that no survivor had were recovered with the change log."""
        return self.revision - self.survivor_revision if self.survivor_revision else 0

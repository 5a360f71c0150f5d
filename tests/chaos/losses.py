"""Decides whether the faults justify a new cluster, and the writes that it lacks.

The evidence is what the driver did and what it read from the disks.  The record and the scheduler's
account of a reseed or a restore are never used.

A new cluster is justified in two cases:

- A fault took a majority of the voters, and the old cluster acknowledged no later write.  A voter
  is *taken* if the fault destroyed its data, or if the driver, as the operator, gave up its host.
  No outage does that, however long.  A write may then be missing only if no remaining copy held
  it, apart from copies on the hosts that were given up.
- The driver, as the operator, restored a backup over the running cluster.  A write may then be
  missing only if that backup does not hold it.
"""

from collections.abc import Iterator, Mapping, Sequence

from attrs import define, field, frozen


@frozen
class Copy:
    """A data directory, a snapshot or a backup, as the driver read it."""

    path: str
    host: str
    """The address of the copy's host.  It is empty for a backup, which is always reachable."""
    values: frozenset[str] = field(repr=False)


@frozen
class Survey:
    """The copies that remained when a fault destroyed data, or the operator gave up hosts."""

    at: float
    voters: Mapping[str, str]
    """The host of each voter, from etcd's member list."""
    destroyed: frozenset[str]
    """The members whose data the fault destroyed."""
    remaining: Sequence[Copy]
    given_up: frozenset[str] = frozenset()
    """The hosts without which the operator asked for a reseed."""


@frozen
class Rollback:
    """The operator restored this backup over the running cluster, and so accepted the loss."""

    at: float
    backup: Copy


@frozen
class Succession:
    """The replacement of one cluster by another, as the clients saw it."""

    cluster: int
    """The id of the new cluster."""
    old_since: float
    """When the old cluster first answered."""
    last_write: float
    """When the last write began that the old cluster acknowledged."""
    new_since: float
    """When the new cluster first answered."""
    revisions: Mapping[str, int]
    """The revision of each value that the old cluster had."""
    fork: int
    """The last revision that both clusters have."""
    missing: Sequence[int]
    """The revisions of the acknowledged writes that the new cluster lacks."""

    def __str__(self) -> str:
        return (
            f"cluster {self.cluster:x} continued from revision {self.fork}, "
            f"without {len(self.missing)} acknowledged writes"
        )

    def newest_in(self, copy: Copy) -> int:
        """Return the newest revision in `copy`.  It holds all earlier ones, perhaps compacted."""
        return max((self.revisions.get(value, 0) for value in copy.values), default=0)


@define(eq=False)
class FaultLog:
    """The data losses and rollbacks that the driver caused during a run."""

    surveys: list[Survey] = field(factory=list)
    rollbacks: list[Rollback] = field(factory=list)

    def violations(self, succession: Succession) -> Iterator[str]:
        """Yield a line if the faults do not justify the new cluster, or the writes it lacks."""
        new, missing = f"cluster {succession.cluster:x}", succession.missing
        causes = list(self._causes(succession))
        if not causes:
            yield (
                f"{new} replaced a cluster whose majority had intact disks; "
                f"{len(missing)} acknowledged writes are missing"
            )
            return
        newest = [
            max(((succession.newest_in(copy), copy.path) for copy in copies), default=(0, ""))
            for copies in causes
        ]
        # With several causes, use the one that justifies the greatest loss.
        revision, path = min(newest)
        if lost := [number for number in missing if number <= revision]:
            yield (
                f"{new} lacks {len(lost)} acknowledged writes, revisions {min(lost)} to "
                f"{max(lost)}, which {path} held"
            )

    def _causes(self, succession: Succession) -> Iterator[Sequence[Copy]]:
        """Yield, for each event that justifies the new cluster, the copies it could start from."""
        for rollback in self.rollbacks:
            if succession.old_since < rollback.at < succession.new_since:
                yield [rollback.backup]
        for survey in self.surveys:
            voters, given_up = survey.voters, survey.given_up
            taken = [
                name for name in voters if name in survey.destroyed or voters[name] in given_up
            ]
            quorum_left = len(voters) - len(taken) > len(voters) // 2
            if succession.last_write < survey.at < succession.new_since and not quorum_left:
                yield [copy for copy in survey.remaining if copy.host not in given_up]

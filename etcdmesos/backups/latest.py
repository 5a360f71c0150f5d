"""Decide which installation `latest` means, if one framework name has had several framework IDs.

Revisions of two installations cannot be compared, and the later installation may be a mistake.  So
an installation is ruled out only for one of the reasons below.  If several remain, `latest` is
ambiguous.
"""

from collections.abc import Sequence
from functools import partial

from attrs import frozen

from etcdmesos.backups.log import LogPoint
from etcdmesos.backups.manifest import Branch, generation_in, is_newer, origin_in
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.timelines import Ending, Timeline


@frozen(kw_only=True, eq=False)
class _Candidate:
    """An installation that `latest` may mean."""

    last_timeline: Timeline
    """Its newest timeline."""
    branch: Branch | None
    """The reseed or restore that its oldest timeline began with, if any."""
    end: LogPoint
    """The newest revision that it is known to have had, and when."""
    closed_to_writes: bool
    has_own_writes: bool
    """Whether a client may have written to it."""

    @property
    def uninstalled(self) -> bool:
        return self.last_timeline.ending is Ending.UNINSTALLED

    def was_restored_from(self, other: _Candidate) -> bool:
        """Return whether this framework ID's cluster was restored from a backup of `other`."""
        source_origin = origin_in(self.branch.backup) if self.branch else ""
        return other is not self and source_origin == other.last_timeline.origin


def origins_with_newest_data(repository: RepositoryView, origins: Sequence[str]) -> list[str]:
    """Narrow `origins` (hashes of framework IDs) to those whose backups may have the newest data.

    Drop empty clusters, then unused test copies, then clusters that a restored one replaced, and
    then uninstalled ones that another outlasted.  A step that would drop all of them is skipped.
    """
    if len(origins) < 2:
        return list(origins)
    remaining = everyone = [_make_candidate(repository, origin) for origin in origins]
    for is_ruled_out in (
        _is_ruled_out_as_empty,
        _is_unused_copy,
        _was_replaced_by_restore,
        partial(_was_uninstalled_earlier, everyone),
    ):
        passed = [candidate for candidate in remaining if not is_ruled_out(candidate, remaining)]
        if passed:
            remaining = passed
    return [candidate.last_timeline.origin for candidate in remaining]


def _make_candidate(repository: RepositoryView, origin: str) -> _Candidate:
    """Summarize how one framework ID's cluster began and ended, to choose the latest backup.

    `origin` is the hash of that ID.  It has one timeline per bootstrap, reseed or restore.
    """
    timelines = repository.timelines_of(origin)
    # The newest timeline is first.  The oldest has a `branch` if the cluster began as a restore.
    log = repository.log(timelines[0])
    branch = timelines[-1].branch
    end = log.end()
    first_revision = branch.first_revision if branch else 1  # an empty etcd is at revision 1
    was_reseeded_or_restored = len(timelines) > 1
    return _Candidate(
        last_timeline=timelines[0],
        branch=branch,
        end=end,
        closed_to_writes=log.is_closed_at(end.revision),
        has_own_writes=was_reseeded_or_restored or end.revision > first_revision,
    )


def _is_ruled_out_as_empty(candidate: _Candidate, candidates: Sequence[_Candidate]) -> bool:
    """Return whether to rule out `candidate` for a restore, because it never had a key.

    It is one of `candidates`, the clusters that may have the latest backup.  If all are empty, the
    one that ran last is kept.
    """

    def may_have_keys(cluster: _Candidate) -> bool:
        began_with_restore = cluster.branch is not None
        return cluster.has_own_writes or began_with_restore

    if any(may_have_keys(cluster) for cluster in candidates):
        return not may_have_keys(candidate)
    ran_last = max(candidates, key=lambda cluster: cluster.end.at)
    return candidate is not ran_last


def _is_unused_copy(candidate: _Candidate, candidates: Sequence[_Candidate]) -> bool:
    """Return whether the cluster `candidate` was restored from another, but never used.

    Such a test copy has no writes of its own, and none of the clusters `candidates` was restored
    from it.  Either it was uninstalled again, or its source kept running after the restore.
    """
    restore = candidate.branch
    if restore is None or candidate.has_own_writes:
        return False
    if any(other.was_restored_from(candidate) for other in candidates):
        return False
    sources = (other for other in candidates if candidate.was_restored_from(other))
    return any(candidate.uninstalled or source.end.at > restore.at for source in sources)


def _was_replaced_by_restore(candidate: _Candidate, candidates: Sequence[_Candidate]) -> bool:
    """Return whether the cluster `candidate` has stopped, and one restored from it took over."""
    return any(_took_over_from(other, candidate) for other in candidates)


def _took_over_from(successor: _Candidate, source: _Candidate) -> bool:
    """Return whether the cluster `successor` was restored from `source`, and has replaced it."""
    restore = successor.branch  # the restore that it began with, if any
    if restore is None or not successor.was_restored_from(source):
        return False
    stopped_before_restore = source.end.at <= restore.at
    if _restored_everything(restore, source):
        # A source that kept accepting writes was only copied, and may still be the one in use.
        return stopped_before_restore or source.closed_to_writes or source.uninstalled
    # The successor lacks some data, so it counts only if it is clearly in use instead.
    return stopped_before_restore and successor.has_own_writes and not successor.uninstalled


def _restored_everything(branch: Branch, source: _Candidate) -> bool:
    """Return whether the restore `branch` included all the data that `source` is known to have."""
    if not branch.revision:  # earlier versions stored only the backup's name
        return not is_newer(source.last_timeline.backups[0].name, branch.backup)
    restored_up_to = generation_in(branch.backup), branch.revision
    return restored_up_to >= (source.last_timeline.generation, source.end.revision)


def _was_uninstalled_earlier(
    everyone: Sequence[_Candidate], candidate: _Candidate, candidates: Sequence[_Candidate]
) -> bool:
    """Return whether the cluster `candidate` was uninstalled, and another one ran for longer.

    That other cluster must be the one that `candidate` was restored from, or else have writes and
    still be installed.  A new start among `everyone` counts even if a restore has replaced it.
    """
    new_starts = (
        other
        for other in everyone
        if other.branch is None and not (other.uninstalled or other.closed_to_writes)
    )
    ran_later = (other for other in (*candidates, *new_starts) if other.end.at > candidate.end.at)
    return candidate.uninstalled and any(
        candidate.was_restored_from(other) or (other.has_own_writes and not other.uninstalled)
        for other in ran_later
    )

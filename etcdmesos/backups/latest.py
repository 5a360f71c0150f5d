"""Which of an owner's installations does `latest` mean?

Revisions of two installations cannot be compared, and the later one may be a mistake.  So an
installation is left out only for one of the reasons below.  If several remain, it is ambiguous.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen

from etcdmesos.backups.log import Mark
from etcdmesos.backups.manifest import Branch, generation_in, is_newer, origin_in
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.timelines import Ending, Timeline


@frozen(kw_only=True, eq=False)
class _Candidate:
    last: Timeline
    branch: Branch | None
    """Of its first timeline."""
    end: Mark
    closed: bool
    written: bool
    """Whether a client may have written to it."""

    @property
    def uninstalled(self) -> bool:
        return self.last.ending is Ending.UNINSTALLED

    def comes_from(self, other: _Candidate) -> bool:
        source = origin_in(self.branch.backup) if self.branch else ""
        return other is not self and source == other.last.origin


def contenders(repository: RepositoryView, origins: Sequence[str]) -> list[str]:
    """The `origins` that may have the owner's newest data."""
    if len(origins) < 2:
        return list(origins)
    found = [_candidate(repository, origin) for origin in origins]
    for left_out in (_is_empty, _is_unused_copy, _was_continued, _was_outlived):
        found = [candidate for candidate in found if not left_out(candidate, found)] or found
    return [candidate.last.origin for candidate in found]


def _candidate(repository: RepositoryView, origin: str) -> _Candidate:
    timelines = repository.of_origin(origin)
    log, branch = repository.log(timelines[0]), timelines[-1].branch
    end, first_revision = log.end(), branch.first_revision if branch else 1
    return _Candidate(
        last=timelines[0],
        branch=branch,
        end=end,
        closed=log.closed_at(end.revision),
        written=len(timelines) > 1 or end.revision > first_revision,
    )


def _is_empty(candidate: _Candidate, among: Sequence[_Candidate]) -> bool:
    """It never had a key.  If none had, the last one remains."""
    best = max(among, key=lambda other: (other.written or bool(other.branch), other.end.at))
    return not (candidate.written or candidate.branch) and candidate is not best


def _is_unused_copy(candidate: _Candidate, among: Sequence[_Candidate]) -> bool:
    """It has no write of its own, and was removed again, or its source kept running."""
    branch = candidate.branch
    if branch is None or candidate.written or any(other.comes_from(candidate) for other in among):
        return False
    sources = filter(candidate.comes_from, among)
    return any(candidate.uninstalled or source.end.at > branch.at for source in sources)


def _was_continued(candidate: _Candidate, among: Sequence[_Candidate]) -> bool:
    """It has stopped, and one that was restored from it has all its data, or was put to use."""
    for other in among:
        if other.branch is not None and other.comes_from(candidate):
            stopped = candidate.end.at <= other.branch.at
            if _took_all(other.branch, candidate):
                if stopped or candidate.closed or candidate.uninstalled:
                    return True
            elif stopped and other.written and not other.uninstalled:
                return True
    return False


def _took_all(branch: Branch, source: _Candidate) -> bool:
    if not branch.revision:  # earlier versions stored only the backup's name
        return not is_newer(source.last.backups[0].name, branch.backup)
    taken = generation_in(branch.backup), branch.revision
    return taken >= (source.last.generation, source.end.revision)


def _was_outlived(candidate: _Candidate, among: Sequence[_Candidate]) -> bool:
    """It was uninstalled, and its source or an installation in use ran after that."""
    later = (other for other in among if other.end.at > candidate.end.at)
    return candidate.uninstalled and any(
        candidate.comes_from(other) or (other.written and not other.uninstalled) for other in later
    )

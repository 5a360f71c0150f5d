"""Turns a request into a restore plan, or into a refusal that lists the candidates.

This is the only place that chooses what to restore.  `adapters/backups/rebuild.py` carries a plan
out.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from attrs import evolve, field, frozen

from etcdmesos.backups import history
from etcdmesos.backups.changes import SEGMENT, Users
from etcdmesos.backups.latest import contenders
from etcdmesos.backups.log import Log, LogBroken, Mark
from etcdmesos.backups.manifest import Manifest, is_blank, is_newer, newest_first, origin_in
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.repository import NO_SEGMENTS, RepositoryView
from etcdmesos.backups.source import NO_WHOLE, NoSuchBackup, Source, Unsound
from etcdmesos.backups.timelines import Timeline
from etcdmesos.units import iso

SHOWN_BACKUPS = 48
"""A refusal lists the log of so many backups of a timeline."""
SHOWN_CANDIDATES = 5


@frozen(kw_only=True)
class Request:
    """What is to be restored, and for whom."""

    source: Source = field(factory=Source)
    """A backup that is named is used whoever owns it."""
    origin: str = ""
    """The installation that asks; "" if it has no cluster yet, or reads another repository."""
    owner: str = ""
    """The framework's name; "" if it is not known."""
    any_owner: bool = False
    """The operator has named the repository: if `owner` has nothing there, another will do."""
    refused: tuple[str, ...] = ()
    """Damaged backups to skip.  With a segment among them, the log ends before the first damage."""
    with_log: bool = True
    """False: without a moment, the newest backup is used as it is."""
    living: bool = False
    """Skip backups that were taken before a restore of some keys, if their cluster has others.
    Otherwise repeating that restore would restore the mistake."""


@frozen(kw_only=True)
class Plan:
    """How to get to a moment."""

    base: Manifest
    log: Log = field(eq=False, repr=False)
    revision: int = 0
    """The revision to move the snapshot to; 0 if it is used as it is."""
    exact: bool = False
    """Whether a newer snapshot is moved back to `revision`."""
    at: float
    """The Unix time at which the cluster had that revision; 0 if that is not known."""
    users: Users | None = None
    """The users at that time; None if they are not known."""
    closed: bool = False
    """Whether the cluster was stopped for good at that revision."""
    stepped: bool = False
    """Whether `at` is uncertain, because the scheduler's clock was stepped."""


def plan_restore(repository: RepositoryView, request: Request) -> Plan:
    """Raises NoSuchBackup, and Unsound if what is meant is known to be damaged."""
    name, at = request.source.name, request.source.at
    if at is not None and at != END:
        return _to_moment(repository, request, at)
    with_log = at == END or (request.with_log and not name)
    base = _named(repository, name) if name else _newest(repository, request, with_log)
    log = _log_after(repository, base)
    if not with_log:
        return Plan(base=base, log=log, at=base.taken_at)
    return _to_end(base, log, lenient=any(file.endswith(SEGMENT) for file in request.refused))


# Whose


def latest_origin(repository: RepositoryView, request: Request) -> str:
    """The origin that `latest` means; "" if there is none.  Raises NoSuchBackup if several may."""
    origins = _origins(repository, request)
    if len(origins) > 1:
        raise _ambiguous(repository, request, origins)
    return origins[0] if origins else ""


def _origins(repository: RepositoryView, request: Request) -> list[str]:
    if request.origin:
        return [request.origin]
    timelines = repository.timelines
    if not request.any_owner or any(line.owner == request.owner for line in timelines):
        timelines = tuple(line for line in timelines if line.may_belong_to(request.owner))
    origins = list(dict.fromkeys(timeline.origin for timeline in timelines))
    if len({timeline.owner for timeline in timelines} - {""}) > 1:
        raise _ambiguous(repository, request, origins)
    return contenders(repository, origins)


# A backup, and the end of its log


def _named(repository: RepositoryView, name: str) -> Manifest:
    if name in repository.catalogue.broken:
        raise Unsound(name, NO_WHOLE)
    for backup in repository.catalogue.backups:
        if backup.name == name:
            return backup
    raise NoSuchBackup(f"there is no backup {name}")


def _newest(repository: RepositoryView, request: Request, with_log: bool) -> Manifest:
    """A damaged backup is not skipped until it is refused: nobody would know what is missing."""
    origin = latest_origin(repository, request)
    base = _best(repository, request, origin, with_log)
    if base is None and not request.origin:
        earlier = (timeline.origin for timeline in repository.lineage(origin))
        base = next(filter(None, (_best(repository, request, o, with_log) for o in earlier)), None)
    others = {timeline.origin for timeline in repository.timelines} - {origin}
    for name in sorted(repository.catalogue.broken, reverse=True):
        ours = origin_in(name) == origin if request.origin else origin_in(name) not in others
        if ours and name not in request.refused and not (base and is_newer(base.name, name)):
            raise Unsound(name, NO_WHOLE)
    if base is None:
        raise _nothing(repository, request)
    if drill := repository.failed.get(base.name):
        raise Unsound(base.name, drill.result)
    return base


def _best(
    repository: RepositoryView, request: Request, origin: str, with_log: bool
) -> Manifest | None:
    ranked: dict[Manifest, Manifest] = {}
    for timeline in repository.of_origin(origin):
        backups = [backup for backup in timeline.backups if backup.name not in request.refused]
        if request.living and not with_log:
            backups = [backup for backup in backups if not backup.before_restore] or backups
        for backup in backups[:1]:
            # A backup without a write of its own ranks by the writes in its log.
            logged = with_log and is_blank(backup)
            last = repository.log(timeline).due(backup.revision) if logged else 0
            written = evolve(backup, revision=last, unchanged_from=0)
            ranked[written if last > backup.revision else backup] = backup
    return ranked[newest_first(ranked)[0]] if ranked else None


def _log_after(repository: RepositoryView, base: Manifest) -> Log:
    """A former member's backup has writes of its own, so no log continues it."""
    if base.leftover:
        return Log(base.cluster_id, (), (), NO_SEGMENTS)
    timelines = repository.of_origin(origin_in(base.name))
    return repository.log(next(line for line in timelines if line.cluster_id == base.cluster_id))


def _to_end(base: Manifest, log: Log, *, lenient: bool) -> Plan:
    last = log.due(base.revision)
    if lenient:
        try:
            for _ in log.revisions(base.revision, last):
                pass
        except LogBroken as broken:
            last = broken.last
    at = max((extent.until for extent, _ in log.ending_at(last)), default=base.taken_at)
    closed = log.closed_at(last)
    if last == base.revision and not closed:  # a closed one must have the last users, too
        return Plan(base=base, log=log, at=max(at, base.taken_at))
    users, stepped = log.users_at(Mark(last, at)), log.is_stepped(Mark(last, at))
    return Plan(
        base=base, log=log, revision=last, at=at, users=users, closed=closed, stepped=stepped
    )


# A moment


class _Past(NamedTuple):
    """A timeline that a moment may be in."""

    log: Log
    bases: Sequence[Manifest]
    """The backups that may be used, newest first."""
    until: float = math.inf
    """The Unix time after which it is another cluster's history."""


def _to_moment(repository: RepositoryView, request: Request, moment: Moment) -> Plan:
    if request.source.name:
        base = _named(repository, request.source.name)
        origins, pasts = [origin_in(base.name)], [_Past(_log_after(repository, base), [base])]
    else:
        origins = _origins(repository, request)
        pasts = _common_past(repository, origins, {*request.refused, *repository.failed})
    found = _by_revision(pasts, moment) if moment.revision else _by_time(pasts, moment)
    if found is not None:
        return found
    if len(origins) > 1:  # an installation that `latest` cannot mean may have that moment, too
        owned = (line.origin for line in repository.timelines if line.may_belong_to(request.owner))
        raise _ambiguous(repository, request, [*origins, *owned])
    if not pasts:
        raise _nothing(repository, request)
    refusal = str(not_covered(moment, [past.log for past in pasts], repository.failed))
    if not moment.revision:
        _require_no_gap(pasts, moment.time, refusal)
    searched = {past.log.cluster_id for past in pasts if past.until == math.inf}
    others = [line for line in repository.timelines if line.cluster_id not in searched]
    if candidates := _candidates(repository, others, moment):
        refusal += f"; to use another timeline, name its backup: {candidates}"
    raise NoSuchBackup(refusal)


def _common_past(repository: RepositoryView, origins: list[str], unusable: set[str]) -> list[_Past]:
    """What all of these installations descend from, the last timeline first."""
    lineages, pasts = [repository.lineage(origin) for origin in origins], []
    for timeline in lineages[0] if lineages else ():
        bases = [backup for backup in timeline.backups if backup.name not in unusable]
        if bases and all(timeline in lineage for lineage in lineages):
            until = min(lineage[timeline] for lineage in lineages)
            pasts.append(_Past(repository.log(timeline), bases, until))
    return pasts


def _by_time(pasts: Sequence[_Past], moment: Moment) -> Plan | None:
    """Two timelines have one time only if a clock has jumped; then the later one is meant."""
    for past in pasts:
        if moment.time <= past.until and (mark := past.log.revision_at(moment.time)):
            if past.log.is_ambiguous(moment.time, mark):
                raise NoSuchBackup(
                    f"{moment} cannot be restored: the scheduler's clock was changed, so that time "
                    "is ambiguous; specify a revision from `etcd-mesos-ctl changes`"
                )
            found = _base_for([past], mark.revision)
            return found and _exactly(found[1], past.log, mark, moment)
    return None


def _by_revision(pasts: Sequence[_Past], moment: Moment) -> Plan | None:
    found = _base_for(pasts, moment.revision)
    if found is None:
        return None
    past, base = found
    mark = Mark(moment.revision, moment.time or past.log.time_of(moment.revision))
    ours = (mark.at or base.taken_at) <= past.until
    return _exactly(base, past.log, mark, moment) if ours else None


def _base_for(pasts: Sequence[_Past], revision: int) -> tuple[_Past, Manifest] | None:
    """In the last timeline that had `revision`: the nearest backup whose log leads to it; else the
    nearest newer one, whose history may have it; else the older one, so that the gap is named."""
    later: list[tuple[_Past, Manifest]] = []
    for past in pasts:
        older = next((base for base in past.bases if base.revision <= revision), None)
        newer = (base for base in past.bases if base.revision > revision)
        nearest = min(newer, key=lambda base: base.revision, default=None)
        if older and past.log.reach(older.revision, revision) >= revision:
            return past, older
        if older and past.log.end().revision >= revision:
            return past, nearest or older
        if nearest:
            later.append((past, nearest))
    return min(later, key=lambda found: found[1].revision, default=None)


def _exactly(base: Manifest, log: Log, mark: Mark, moment: Moment) -> Plan:
    return Plan(
        base=base,
        log=log,
        revision=mark.revision,
        exact=True,
        at=mark.at,
        users=log.users_at(Mark(mark.revision, moment.time or mark.at)),
        stepped=log.is_stepped(mark),
    )


# Refusals


def not_covered(
    moment: Moment, logs: Sequence[Log], unusable: Collection[str] = ()
) -> NoSuchBackup:
    """The refusal of a moment that none of `logs` has; the last timeline's comes first."""
    windows = [window for log in reversed(logs) for window in log.windows(unusable, SHOWN_BACKUPS)]
    partial = any(len(log.backups) > SHOWN_BACKUPS for log in logs)
    more = "; `backup list` also shows the older part" if partial else ""
    return NoSuchBackup(
        f"{moment} cannot be restored: {history.described(windows)}{more}{moment.unix_time_hint}"
    )


def _require_no_gap(pasts: Sequence[_Past], at: float, refusal: str) -> None:
    """Raises LogBroken if it is a missing segment that keeps a time out of every window."""
    for log, bases, until in pasts:
        base = next((base for base in bases if base.taken_at <= at <= until), None)
        if base is not None:
            later = [extent for extent, _ in log.by_time(at, at).segments if extent.until >= at]
            resumes = max((extent.after for extent in later), default=0)
            if (last := log.reach(base.revision, resumes)) < resumes:
                raise log.gap_after(last, resumes, f"is missing, so {refusal}")
            return


def _ambiguous(
    repository: RepositoryView, request: Request, origins: Sequence[str]
) -> NoSuchBackup:
    timelines = [line for line in repository.timelines if line.origin in origins]
    at = request.source.at
    candidates = _candidates(repository, timelines, at) or _candidates(repository, timelines, None)
    return NoSuchBackup(f"latest is ambiguous; {_name_one(request)}: {candidates}")


def _nothing(repository: RepositoryView, request: Request) -> NoSuchBackup:
    if request.refused:
        return NoSuchBackup(f"there is no backup before {request.refused[-1]}")
    if candidates := _candidates(repository, repository.timelines, None):
        advice = f"to use another's, {_name_one(request)}"
        return NoSuchBackup(f"there is no usable backup of this framework; {advice}: {candidates}")
    return NoSuchBackup("there is no backup")


def _name_one(request: Request) -> str:
    logged = request.with_log and request.source.at is None
    how = ", with -at=end or -restore-at=end for its change log" if logged else ""
    return f"name one of these backups{how}"


def _candidates(
    repository: RepositoryView, timelines: Iterable[Timeline], at: Moment | None
) -> str:
    """For each installation, the last backup before that moment."""
    time, revision = (at and at.time) or math.inf, (at and at.revision) or math.inf
    found: dict[str, str] = {}
    for timeline in timelines:
        sound_first = sorted(timeline.backups, key=lambda b: b.name in repository.failed)
        before = (b for b in sound_first if b.taken_at <= time and b.revision <= revision)
        backup = next(before, None)
        if backup is None or timeline.origin in found:
            continue
        if len(found) == SHOWN_CANDIDATES:
            return ", ".join([*found.values(), "or another in `backup list`"])
        end = repository.log(timeline).end()
        facts = f"{timeline.summary()}, revision {end.revision} at {iso(end.at)}"
        found[timeline.origin] = f"{backup.name} ({facts})"
    return ", ".join(found.values())

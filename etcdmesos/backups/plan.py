"""Turn a restore request into a plan, or into a refusal that lists the candidates.

A restore must not silently use older data or another framework's data.  So a damaged backup or
segment is an error until the request says to skip it, and an ambiguous request is refused.  This is
the only place that chooses what to restore.  `adapters/backups/rebuild.py` carries out the plan.
"""

import math
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from attrs import evolve, field, frozen

from etcdmesos.backups import history
from etcdmesos.backups.changes import SEGMENT_SUFFIX, Users
from etcdmesos.backups.latest import origins_with_newest_data
from etcdmesos.backups.log import Log, LogBroken, LogPoint
from etcdmesos.backups.manifest import (
    Manifest,
    is_newer,
    newest_first,
    origin_in,
    precedes_first_write,
)
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.repository import NO_SEGMENTS, RepositoryView
from etcdmesos.backups.source import BROKEN_BACKUP_REASON, DamagedBackup, NoSuchBackup, Source
from etcdmesos.backups.timelines import Timeline
from etcdmesos.units import iso

MAX_BACKUPS_SHOWN = 48
"""A refusal lists the windows of at most this many backups per timeline."""
MAX_CANDIDATES_SHOWN = 5
"""A refusal suggests at most this many backups."""


@frozen(kw_only=True)
class Request:
    """What to restore, and for which framework."""

    source: Source = field(factory=Source)
    """A backup that is given by name is used regardless of its owner."""
    origin: str = ""
    """The requesting installation; "" if it has no cluster yet, or reads another repository."""
    owner: str = ""
    """The framework's name; "" if it is not known."""
    any_owner: bool = False
    """Whether another owner's backups may be used if `owner` has none.  It is set if the operator
    has named the repository."""
    refused: tuple[str, ...] = ()
    """Damaged files to skip.  If a segment is among them, the log is used up to its first
    damage."""
    with_log: bool = True
    """Whether the newest backup is extended with its log if the source gives no moment."""
    into_running_cluster: bool = False
    """Whether the restore goes into a running cluster.  Without the log, it then skips backups that
    were taken before a restore of some keys, if their cluster has others.  Otherwise repeating that
    restore would restore the mistake."""


@frozen(kw_only=True)
class Plan:
    """The backup to start from, and the revision to bring it to with the change log."""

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
    """Whether the cluster was closed at that revision, so that it had no later writes."""
    time_uncertain: bool = False
    """Whether `at` is uncertain, because the scheduler's clock jumped."""


def plan_restore(repository: RepositoryView, request: Request) -> Plan:
    """Choose the backup and the revision that `request` means.

    Raises NoSuchBackup if there is no such backup or the request is ambiguous, and DamagedBackup if
    the backup or its log is known to be damaged.
    """
    name = request.source.name
    moment = request.source.at
    if moment is not None and moment != END:
        return _plan_to_moment(repository, request, moment)
    # A backup that is given by name is restored as it is, unless the request asks for its log.
    with_log = moment == END or (request.with_log and not name)
    if name:
        base = _backup_by_name(repository, name)
    else:
        base = _newest_backup(repository, request, with_log)
    log = _log_after(repository, base)
    if not with_log:
        return Plan(base=base, log=log, at=base.taken_at)
    skips_damaged_segment = any(file.endswith(SEGMENT_SUFFIX) for file in request.refused)
    return _plan_to_log_end(base, log, stop_at_damage=skips_damaged_segment)


# Choosing the installation


def latest_origin(repository: RepositoryView, request: Request) -> str:
    """Return the hash of the framework ID to restore for `latest`, or "" if there is none.

    Raises NoSuchBackup if `latest` is ambiguous.
    """
    origins = _candidate_origins(repository, request)
    if len(origins) > 1:
        raise _ambiguous_error(repository, request, origins)
    return origins[0] if origins else ""


def _candidate_origins(repository: RepositoryView, request: Request) -> list[str]:
    """Return the origins (hashes of framework IDs) whose backups may have the newest data.

    A framework gets a new ID each time it is installed, so one framework name can have several.
    Raises NoSuchBackup if the eligible backups belong to frameworks with different names.
    """
    requester_origin = request.origin  # set if the requesting framework already has a cluster
    if requester_origin:
        return [requester_origin]  # it uses only its own backups
    # A timeline is one etcd cluster's series of backups.  An owner is a framework's name.
    framework_name = request.owner
    timelines = repository.timelines
    has_own_backups = any(timeline.owner == framework_name for timeline in timelines)
    # `any_owner` is set if the operator named this folder of backups explicitly.
    may_use_other_frameworks = request.any_owner and not has_own_backups
    if not may_use_other_frameworks:
        timelines = tuple(
            timeline for timeline in timelines if timeline.may_belong_to(framework_name)
        )
    origins = list(dict.fromkeys(timeline.origin for timeline in timelines))
    # The backups of earlier versions do not name their framework.
    framework_names = {timeline.owner for timeline in timelines if timeline.owner}
    if len(framework_names) > 1:
        raise _ambiguous_error(repository, request, origins)
    return origins_with_newest_data(repository, origins)


# Restoring a backup, or the end of its log


def _backup_by_name(repository: RepositoryView, name: str) -> Manifest:
    """Return the manifest of the backup `name`.  Raises DamagedBackup or NoSuchBackup."""
    if name in repository.catalogue.broken:
        raise DamagedBackup(name, BROKEN_BACKUP_REASON)
    for backup in repository.catalogue.backups:
        if backup.name == name:
            return backup
    raise NoSuchBackup(f"there is no backup {name}")


def _newest_backup(repository: RepositoryView, request: Request, with_log: bool) -> Manifest:
    """Return the newest backup that is not in `request.refused`, or raise NoSuchBackup.

    Raises DamagedBackup if that backup failed its trial restore (drill), or if a damaged one may be
    newer.  Skipping either would lose writes, so the request must refuse it explicitly.
    """
    origin = latest_origin(repository, request)  # the hash of the framework ID to restore
    base = _newest_backup_of_origin(repository, request, origin, with_log)
    limited_to_own_id = bool(request.origin)
    if base is None and not limited_to_own_id:
        # Fall back on the earlier framework IDs that this one was restored from.
        for timeline in repository.lineage(origin):
            base = _newest_backup_of_origin(repository, request, timeline.origin, with_log)
            if base is not None:
                break
    for name in _own_broken_backups(repository, request, origin):
        may_be_newest = base is None or not is_newer(base.name, name)
        if may_be_newest and name not in request.refused:
            raise DamagedBackup(name, BROKEN_BACKUP_REASON)
    if base is None:
        raise _no_backup_error(repository, request)
    if drill := repository.failed_drills.get(base.name):
        raise DamagedBackup(base.name, drill.result)
    return base


def _own_broken_backups(repository: RepositoryView, request: Request, origin: str) -> list[str]:
    """Name the damaged backups that may belong to the cluster that is to be restored.

    `origin` is the hash of the framework ID that was chosen for the restore.
    """
    broken = sorted(repository.catalogue.broken, reverse=True)
    limited_to_own_id = bool(request.origin)
    if limited_to_own_id:
        return [name for name in broken if origin_in(name) == origin]
    # A framework ID without any readable backup could not be chosen, but may have newer data.
    readable_origins = {timeline.origin for timeline in repository.timelines}
    unreadable_origins = {origin_in(name) for name in broken} - readable_origins
    possible_origins = {origin, *unreadable_origins}
    return [name for name in broken if origin_in(name) in possible_origins]


def _newest_backup_of_origin(
    repository: RepositoryView, request: Request, origin: str, with_log: bool
) -> Manifest | None:
    """Return the backup with the newest data among those of one framework ID, or None.

    `origin` is the hash of that ID.  Each reseed or restore began a new timeline of backups, so
    this compares the newest usable backup of each timeline.
    """
    backups_by_sort_key: dict[Manifest, Manifest] = {}
    for timeline in repository.timelines_of(origin):
        usable = _usable_backups(timeline, request, with_log)
        if not usable:
            continue
        backup = usable[0]
        # The sort key is a manifest too, adjusted so that the change log's writes count.
        sort_key = _with_log_end_revision(repository, timeline, backup) if with_log else backup
        backups_by_sort_key[sort_key] = backup
    if not backups_by_sort_key:
        return None
    newest_key = newest_first(backups_by_sort_key)[0]
    return backups_by_sort_key[newest_key]


def _usable_backups(timeline: Timeline, request: Request, with_log: bool) -> list[Manifest]:
    """Return one cluster's backups that a restore of `latest` may use, newest first."""
    not_skipped = [backup for backup in timeline.backups if backup.name not in request.refused]
    if request.into_running_cluster and not with_log:
        # A backup that was taken just before a restore of some keys has the mistake which that
        # restore repaired.  Use it only if there is no other.
        return [backup for backup in not_skipped if not backup.before_restore] or not_skipped
    return not_skipped


def _with_log_end_revision(
    repository: RepositoryView, timeline: Timeline, backup: Manifest
) -> Manifest:
    """Return a manifest for `newest_first` to rank in place of `backup`, counting its change log.

    A backup from before a new cluster's first write ranks only as high as the data that the cluster
    began with.  If its log has writes, return a copy with the log's last revision.
    """
    if not precedes_first_write(backup):
        return backup
    last_logged_revision = repository.log(timeline).last_revision_to_replay(backup.revision)
    if last_logged_revision > backup.revision:
        # A nonzero `unchanged_from` would still say that nothing was written since the reseed.
        return evolve(backup, revision=last_logged_revision, unchanged_from=0)
    return backup


def _log_after(repository: RepositoryView, base: Manifest) -> Log:
    """Return the change log that continues the backup `base`.

    It is empty for a former member's backup, which has writes that the cluster never had.
    """
    from_former_member = base.leftover
    if from_former_member:
        return Log(base.cluster_id, backups=(), orphans=(), segments=NO_SEGMENTS)
    timelines = repository.timelines_of(origin_in(base.name))
    return repository.log(
        next(timeline for timeline in timelines if timeline.cluster_id == base.cluster_id)
    )


def _plan_to_log_end(base: Manifest, log: Log, *, stop_at_damage: bool) -> Plan:
    """Plan a restore of the backup `base` up to the end of its change log.

    With `stop_at_damage`, the log is read now, and the plan ends before the first damaged or
    missing segment.
    """
    last_revision = log.last_revision_to_replay(base.revision)
    if stop_at_damage:
        last_revision = _last_intact_revision(log, base.revision, last_revision)
    else:
        log.require_folder_of(base)
    end_times = (extent.until for extent, _ in log.segments_ending_at(last_revision))
    end_time = max(end_times, default=base.taken_at)
    closed = log.is_closed_at(last_revision)
    # Without later writes, the snapshot is used as it is.  The exception is a cluster whose writes
    # were stopped for a move (`closed`): the plan must say so, and name its last users.
    if last_revision == base.revision and not closed:
        return Plan(base=base, log=log, at=max(end_time, base.taken_at))
    end = LogPoint(last_revision, end_time)
    return Plan(
        base=base,
        log=log,
        revision=last_revision,
        at=end_time,
        users=log.users_at(end),
        closed=closed,
        time_uncertain=log.is_time_uncertain(end),
    )


def _last_intact_revision(log: Log, after: int, until: int) -> int:
    """Read the revisions above `after`, up to `until`, and return the last before any damage."""
    try:
        for _ in log.revisions(after, until):
            pass
    except LogBroken as broken:
        return broken.last_good_revision
    return until


# Restoring a time or a revision


class _SearchScope(NamedTuple):
    """A timeline in which the requested moment may lie."""

    log: Log
    bases: Sequence[Manifest]
    """The backups that may be used, newest first."""
    until: float = math.inf
    """The Unix time after which the timeline is no longer the requested installation's history."""


def _plan_to_moment(repository: RepositoryView, request: Request, moment: Moment) -> Plan:
    """Plan a restore to a time or revision.

    Raises LogBroken if a lost segment prevents that.  Otherwise, if no change log has the moment,
    raises NoSuchBackup with the periods and backups that could be restored instead.
    """
    # Choose where to search.  An origin is the hash of a framework ID.  A scope has the change log
    # and the usable backups of one etcd cluster (a timeline).
    if request.source.name:
        base = _backup_by_name(repository, request.source.name)
        origins = [origin_in(base.name)]
        scopes = [_SearchScope(_log_after(repository, base), [base])]
    else:
        origins = _candidate_origins(repository, request)
        skipped_or_failed_drill = {*request.refused, *repository.failed_drills}
        scopes = _scopes_of_common_history(repository, origins, skipped_or_failed_drill)
    plan = _plan_to_revision(scopes, moment) if moment.revision else _plan_to_time(scopes, moment)
    if plan is not None:
        return plan
    if len(origins) > 1:
        # Only the past that these framework IDs share was searched.  Any ID of this framework name
        # may have the moment, so suggest a backup of each.
        origins_of_framework = (
            timeline.origin
            for timeline in repository.timelines
            if timeline.may_belong_to(request.owner)
        )
        raise _ambiguous_error(repository, request, [*origins, *origins_of_framework])
    if not scopes:
        raise _no_backup_error(repository, request)
    refusal = str(
        not_covered_error(moment, [scope.log for scope in scopes], repository.failed_drills)
    )
    if not moment.revision:
        _require_no_gap(scopes, moment.time, refusal)
    raise NoSuchBackup(refusal + _other_timelines_advice(repository, scopes, moment))


def _other_timelines_advice(
    repository: RepositoryView, searched: Sequence[_SearchScope], moment: Moment
) -> str:
    """Suggest backups of timelines that were not fully `searched`, to end an error message."""
    fully_searched = {scope.log.cluster_id for scope in searched if scope.until == math.inf}
    others = [
        timeline for timeline in repository.timelines if timeline.cluster_id not in fully_searched
    ]
    candidates = _suggest_backups(repository, others, moment)
    return f"; to use another timeline, name its backup: {candidates}" if candidates else ""


def _scopes_of_common_history(
    repository: RepositoryView, origins: list[str], unusable: set[str]
) -> list[_SearchScope]:
    """Return the change logs and backups of the past that some framework IDs share, newest first.

    `origins` are the hashes of those IDs.  For example, if B was restored from A at noon, they
    share A's history until noon, and a restore to that period is the same for both.  Backups named
    in `unusable` are left out.
    """
    if not origins:
        return []
    # A timeline is one etcd cluster.  An ID's lineage maps each timeline that its data came through
    # to the Unix time until which that timeline is part of its past.
    lineages = [repository.lineage(origin) for origin in origins]
    scopes: list[_SearchScope] = []
    for timeline in lineages[0]:
        usable_backups = [backup for backup in timeline.backups if backup.name not in unusable]
        if usable_backups and all(timeline in lineage for lineage in lineages):
            shared_until = min(lineage[timeline] for lineage in lineages)
            scopes.append(_SearchScope(repository.log(timeline), usable_backups, shared_until))
    return scopes


def _plan_to_time(scopes: Sequence[_SearchScope], moment: Moment) -> Plan | None:
    """Plan a restore to a time, or return None if no change log in `scopes` covers that time.

    Each scope has the log and backups of one etcd cluster.  Two overlap only if a clock has jumped,
    and then the newer one is used.  Raises NoSuchBackup if the time is ambiguous within one log.
    """
    for scope in scopes:
        within_scope = moment.time <= scope.until
        if within_scope and (point := scope.log.revision_at(moment.time)):
            if scope.log.is_ambiguous(moment.time, point):
                raise NoSuchBackup(
                    f"{moment} cannot be restored: the scheduler's clock was changed, so that time "
                    "is ambiguous; specify a revision from `etcd-mesos-ctl changes`"
                )
            match = _choose_base([scope], point.revision)
            if match is None:
                return None
            _, backup = match
            return _exact_plan(backup, scope.log, point, moment)
    return None


def _plan_to_revision(scopes: Sequence[_SearchScope], moment: Moment) -> Plan | None:
    """Plan a restore to a revision, or return None if no log or backup in `scopes` has it."""
    match = _choose_base(scopes, moment.revision)
    if match is None:
        return None
    scope, base = match
    point = LogPoint(moment.revision, moment.time or scope.log.time_of(moment.revision))
    # The time is 0 if the log lacks the revision.  The backup's date is then used instead.
    written_at = point.at or base.taken_at
    # `scope.until` is when the requested cluster was restored from this one.  This one may have
    # kept running, but the restored copy never had those later writes.
    written_before_copy = written_at <= scope.until
    return _exact_plan(base, scope.log, point, moment) if written_before_copy else None


def _choose_base(
    scopes: Sequence[_SearchScope], revision: int
) -> tuple[_SearchScope, Manifest] | None:
    """Choose the timeline and the backup from which to restore `revision`, or return None.

    Use the newest timeline that had the revision.  Prefer its nearest older backup, if the log
    leads from there to the revision.  If the log has a gap, use the nearest newer backup, whose
    history may still have the revision.  Without one, use the older backup, so that the restore
    fails and names the gap.

    If no timeline qualifies, choose the nearest newer backup of any timeline.
    """
    fallbacks: list[tuple[_SearchScope, Manifest]] = []
    for scope in scopes:
        older = next((base for base in scope.bases if base.revision <= revision), None)
        newer = (base for base in scope.bases if base.revision > revision)
        nearest_newer = min(newer, key=lambda base: base.revision, default=None)
        if older and scope.log.last_reachable_revision(older.revision, revision) >= revision:
            return scope, older
        if older and scope.log.end().revision >= revision:
            # The cluster had the revision, but the log has a gap before it.
            return scope, nearest_newer or older
        if nearest_newer:
            fallbacks.append((scope, nearest_newer))
    return min(fallbacks, key=lambda match: match[1].revision, default=None)


def _exact_plan(base: Manifest, log: Log, point: LogPoint, moment: Moment) -> Plan:
    """Return the plan that replays or rewinds the backup `base` to exactly `point.revision`.

    `moment` is what the operator asked for.  Its time, if any, selects the etcd users.
    """
    return Plan(
        base=base,
        log=log,
        revision=point.revision,
        exact=True,
        at=point.at,
        users=log.users_at(LogPoint(point.revision, moment.time or point.at)),
        time_uncertain=log.is_time_uncertain(point),
    )


# Refusals


def not_covered_error(
    moment: Moment, logs: Sequence[Log], unusable: Collection[str] = ()
) -> NoSuchBackup:
    """Return the error for a moment that none of `logs` has.  `logs` are newest first."""
    windows = [
        window for log in reversed(logs) for window in log.windows(unusable, MAX_BACKUPS_SHOWN)
    ]
    truncated = any(len(log.backups) > MAX_BACKUPS_SHOWN for log in logs)
    hint = "; `backup list` also shows the older part" if truncated else ""
    return NoSuchBackup(
        f"{moment} cannot be restored: {history.describe_windows(windows)}"
        f"{hint}{moment.unix_time_hint}"
    )


def _require_no_gap(scopes: Sequence[_SearchScope], at: float, refusal: str) -> None:
    """Raise LogBroken if the time `at` cannot be restored because a log segment is missing.

    Each scope has one etcd cluster's log and backups.  Only the first with a backup from before
    `at` is checked.  The error's message ends with `refusal`.
    """
    for log, backups, until in scopes:
        backup = next((backup for backup in backups if backup.taken_at <= at <= until), None)
        if backup is not None:
            _require_log_reaches(log, backup, at, refusal)
            return


def _require_log_reaches(log: Log, backup: Manifest, at: float, refusal: str) -> None:
    """Raise LogBroken, ending with `refusal`, at a gap between `backup` and the Unix time `at`."""
    nearby = log.list_by_time(since=at, until=at).segments  # includes the neighbouring segments
    # A segment continues from the revision `after`, and ends at the time `until`.  Without a gap, a
    # replay from the backup reaches the start of every segment that ends at `at` or later.
    start_revisions = [ref.extent.after for ref in nearby if ref.extent.until >= at]
    needed_revision = max(start_revisions, default=0)
    reachable_revision = log.last_reachable_revision(backup.revision, needed_revision)
    if reachable_revision < needed_revision:
        fault = f"is missing, so {refusal}"
        raise log.gap_error(reachable_revision, needed_revision, fault)


def _ambiguous_error(
    repository: RepositoryView, request: Request, origins: Sequence[str]
) -> NoSuchBackup:
    """Return the error that `latest` is ambiguous, which suggests a backup of each framework ID.

    `origins` are the hashes of those IDs.
    """
    timelines = [timeline for timeline in repository.timelines if timeline.origin in origins]
    candidates = _suggest_backups(repository, timelines, request.source.at)
    if not candidates:  # every backup is later than the requested moment
        candidates = _suggest_backups(repository, timelines, moment=None)
    return NoSuchBackup(f"latest is ambiguous; {_naming_advice(request)}: {candidates}")


def _no_backup_error(repository: RepositoryView, request: Request) -> NoSuchBackup:
    """Return the error that no backup is usable.  It may suggest other frameworks' backups."""
    if request.refused:
        return NoSuchBackup(f"there is no backup before {request.refused[-1]}")
    if candidates := _suggest_backups(repository, repository.timelines, moment=None):
        advice = f"to use another's, {_naming_advice(request)}"
        return NoSuchBackup(f"there is no usable backup of this framework; {advice}: {candidates}")
    return NoSuchBackup("there is no backup")


def _naming_advice(request: Request) -> str:
    """Return the advice in "latest is ambiguous; <advice>: <list of backups>"."""
    wants_log = request.with_log and request.source.at is None
    log_hint = ", with -at=end or -restore-at=end for its change log" if wants_log else ""
    return f"name one of these backups{log_hint}"


def _suggest_backups(
    repository: RepositoryView, timelines: Iterable[Timeline], moment: Moment | None
) -> str:
    """Suggest the last backup before `moment` of each framework ID, as text for an error message.

    Backups that failed their drill are suggested only if there is no other.
    """
    by_origin: dict[str, str] = {}
    for timeline in timelines:
        backup = _last_backup_before(repository, timeline, moment)
        if backup is None or timeline.origin in by_origin:
            continue
        if len(by_origin) == MAX_CANDIDATES_SHOWN:
            return ", ".join([*by_origin.values(), "or another in `backup list`"])
        end = repository.log(timeline).end()
        facts = f"{timeline.summary()}, revision {end.revision} at {iso(end.at)}"
        by_origin[timeline.origin] = f"{backup.name} ({facts})"
    return ", ".join(by_origin.values())


def _last_backup_before(
    repository: RepositoryView, timeline: Timeline, moment: Moment | None
) -> Manifest | None:
    """Return the timeline's newest backup up to `moment`, preferring one without a failed drill."""
    max_time = moment.time if moment and moment.time else math.inf
    max_revision = moment.revision if moment and moment.revision else math.inf
    # The sort is stable, so backups stay newest first within the good and the failed ones.
    failed_last = sorted(
        timeline.backups, key=lambda backup: backup.name in repository.failed_drills
    )
    for backup in failed_last:
        if backup.taken_at <= max_time and backup.revision <= max_revision:
            return backup
    return None

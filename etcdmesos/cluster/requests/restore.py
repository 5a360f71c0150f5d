"""The command `restore`, which replaces all data of the cluster with a backup.

Normally the cluster is lost: all its members are dead.  With `over_living` it is still running, and
the restore is called a rollback.  A rollback first takes an undo backup of the current data.
"""

from typing import Any

from attrs import evolve

from etcdmesos.backups.history import Window, describe_windows
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.source import (
    LATEST,
    SNAPSHOT_ONLY_NOTICE,
    DamagedBackup,
    NoSuchBackup,
    Source,
)
from etcdmesos.cluster.backups.change_log import restorable_windows
from etcdmesos.cluster.backups.member_choice import member_to_back_up
from etcdmesos.cluster.backups.undo import repeat_note, repeat_warning
from etcdmesos.cluster.lost_record.plan import has_no_data_to_rebuild_from, leave_rebuild
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.launch_config import program_versions
from etcdmesos.cluster.queries.own_data import only_doubtful_data_is_left
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.revisions import (
    highest_revision,
    newest_visible_revision,
    revision_of,
)
from etcdmesos.cluster.queries.stalls import bytes_in_use
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import (
    phase_blocker,
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.requests.order import (
    LOST_IN_FAILOVER,
    PendingRequest,
    Result,
    failed,
    succeeded,
)
from etcdmesos.cluster.reseed.last_writes import is_log_trusted
from etcdmesos.cluster.restore import rollback
from etcdmesos.cluster.restore.permission import (
    known_backup,
    moment_blocker,
    parse_backup_source,
    source_blocker,
)
from etcdmesos.cluster.restore.rollback import external_members_blocker
from etcdmesos.cluster.restore.starting import request_restore
from etcdmesos.cluster.restore.users import users_warning
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.events import RestoreAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Origin
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.status.restore import (
    data_left_behind_reasons,
    describe_restore,
    newer_data_warning,
)
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.context import event_of
from etcdmesos.units import iso

_LEASES_DROPPED_NOTE = (
    "leases and their keys are left out, so applications lose their locks and elect their leaders "
    "again"
)
_LOCK_WARNING = (
    "warning: a lock can have two holders at the same time, because its holder may not notice the "
    "loss for up to one TTL of its lease; to avoid that, stop the applications that use locks first"
)
_OUTAGE_SECONDS = 5.0
_LOADED_BYTES_PER_SECOND = 300 * 1024 * 1024
"""How fast etcd starts on a database with values of a few kB."""
_ROLLBACK_STEPS = (
    "1. the backup is checked, and one member restores it into a spare folder",
    "2. an undo backup is taken: the result shows the command that undoes this",
    "3. all members are stopped, and keep their data; clients cannot connect until step 5",
    "4. that member starts a new cluster on the backup, with raised revisions",
    "5. once it serves, the other members are replaced with new ones",
    "if the backup cannot be restored, all members restart with their data",
)


def _phase_blocker(model: Model, now: float) -> Reason | None:
    """Return why the chart refuses a restore without an undo backup, or None."""
    conditions = ["backup_may_replace_members"] if only_doubtful_data_is_left(model, now) else []
    conditions += ["rebuild_lacks_data"] if has_no_data_to_rebuild_from(model, now) else []
    return phase_blocker(model.phase, RestoreAsked, *conditions)


def restore_request_blocker(model: Model, now: float) -> Reason | None:
    """Return why the operator cannot restore a lost or new cluster now, or None."""
    if blocker := _phase_blocker(model, now):
        return blocker
    # `unended_backups` are those of an earlier cluster that was never uninstalled.
    expects_restore = model.record.origin is Origin.BACKUP or model.record.unended_backups
    if model.phase == "bootstrapping" and not expects_restore:
        advice = f"to start it from a backup, use -restore-from; {newer_data_warning(model)}"
        return refusal(f"not now: a new cluster is being started; {advice}")
    return restore_blocker(model)


def rollback_blocker(model: Model, now: float) -> Reason | None:
    """Return why a backup cannot be restored over the running cluster now, or None."""
    if blocker := (
        phase_blocker(model.phase, RestoreAsked, "rollback_requested")
        or restore_blocker(model)
        or external_members_blocker(model)
    ):
        return blocker
    if model.settings.backups is None:
        return refusal("an undo backup is required first: start the scheduler with -backup-url")
    if member_to_back_up(model, assess(model, now), now) is None:
        return refusal("an undo backup is required first, but no member can give a backup now")
    own_executor = program_versions(model.settings.artifacts)["executor"]
    if any(member.launch_config.get("executor") != own_executor for member in model.record.members):
        return refusal(
            "members run a different executor version, which may not support this restore: run "
            "etcd-mesos-ctl rollout start first"
        )
    return None


def handle_restore(context: Context) -> Context:
    """Begin to restore a lost cluster from the backup that the operator names."""
    model = context.model
    if blocker := request_blocker(model) or restore_request_blocker(model, context.now):
        return reply_refused(context, blocker)
    source = _requested_source(context)
    if isinstance(source, Reason):
        return reply_refused(context, source)
    allow_older = _allows_older_backup(context)
    if model.rebuilding:
        context = leave_rebuild(context)
    begun = request_restore(
        context, source, "the operator requested it", older=allow_older, by_operator=True
    )
    return reply_accepted(begun, f"restoring from {source}: see etcd-mesos-ctl status for progress")


def handle_rollback(context: Context) -> Context:
    """Begin to prepare the rollback of a running cluster to the backup that the operator names."""
    model = context.model
    if blocker := request_blocker(model) or rollback_blocker(model, context.now):
        return reply_refused(context, blocker)
    if (current := model.pending_rollback()) is not None:
        busy = refusal(f"{current.source.description} is already being restored")
        return reply_refused(context, busy)
    source = _requested_source(context)
    if isinstance(source, Reason):
        return reply_refused(context, source)
    if objection := event_of(context, RestoreAsked).lease_objection:
        return reply_refused(context, refusal(objection))
    answer = f"restoring {source.description}, after verifying it and taking an undo backup"
    if source.is_latest and source.at is None and model.settings.change_log_interval:
        # Without -at, a rollback restores only the snapshot, and ignores the change log.
        answer += f"; {SNAPSHOT_ONLY_NOTICE}"
    return reply_accepted(
        rollback.begin_rollback(context, source, older=_allows_older_backup(context)), answer
    )


def _requested_source(context: Context) -> Source | Reason:
    """Return the backup and point in time that the request names, or a reason to refuse them."""
    model = context.model
    event = event_of(context, RestoreAsked)
    try:
        source = parse_backup_source(model, event.source)
        source = evolve(source, at=event.at, without_leased=bool(event.without_leased))
    except BadUsage as error:
        return refusal(str(error))
    return source_blocker(model, source) or moment_blocker(model, source, context.now) or source


def _allows_older_backup(context: Context) -> bool:
    """Return whether an older backup may be restored if the newest one is damaged."""
    return event_of(context, RestoreAsked).older or context.model.settings.restore.older


def restore_result(order: PendingRequest, before: Model, after: Model, now: float) -> Result | None:
    """Return the result of `restore`, or None while the restore is pending or in progress."""
    record = after.record
    if order.recovery_has_completed(before, before.record.restores, record.restores):
        restored = record.restores[-1]
        return succeeded(describe_restore(restored) + repeat_note(record.restores, restored))
    preparing = after.pending_rollback() or after.restore_view.pending or record.deferred_restore
    if preparing or in_progress(after, Operation.RESTORE, now):
        return None
    return _failed_restore_result(order, before, after)


def _failed_restore_result(request: PendingRequest, before: Model, after: Model) -> Result:
    """Return the result of a `restore` that the step from `before` to `after` ended in failure.

    The restore of a lost cluster is in the record.  A restore over a living cluster (a rollback) is
    only in memory while it is prepared, and then continues as a reseed.
    """
    is_rollback = "over_living" in request.arguments
    if is_rollback and after.rollback is None and request.predates_failover(after):
        return LOST_IN_FAILOVER
    failed_in_memory = is_rollback or before.restore_view.pending is not None
    attempt = after.rollback if failed_in_memory and after.rollback else after.record.restore
    if attempt is not None and attempt.failure:
        return failed(f"the restore failed: {attempt.failure}")
    # A reseed that has given up ends by releasing the members that it stopped, and stores why.
    reseed = before.record.reseed
    if reseed is None and request.predates_failover(after) and not before.may_change_record:
        return LOST_IN_FAILOVER  # the earlier scheduler may have been reading the source
    why = f" ({reseed.why})" if reseed and reseed.stage is ReseedStage.RELEASING else ""
    return failed(f"the restore was abandoned{why}; the cluster is {after.phase}")


def dry_run_of_restore(
    model: Model,
    text: str = LATEST,
    *,
    over_living: bool = False,
    now: float = 0.0,
    at: Moment | None = None,
    without_leased: bool | None = None,
    older: bool = False,
) -> dict[str, Any]:
    """Describe what a restore would do now, without reading the backup target.

    `text` is the source as the operator typed it.  `over_living` allows a rollback of a running
    cluster.  `at` is the point in time to restore; END means the end of the change log.
    `older` allows skipping a damaged backup.
    """
    # It is a rollback only in a phase that refuses the plain restore of a lost cluster.
    is_rollback = over_living and _phase_blocker(model, now) is not None
    if is_rollback:
        blocker = rollback_blocker(model, now)
        steps = list(_ROLLBACK_STEPS)
    else:
        blocker = restore_request_blocker(model, now)
        steps = _restore_steps(model)
    if without_leased:
        steps += [_LEASES_DROPPED_NOTE, _LOCK_WARNING]
    try:
        source = evolve(parse_backup_source(model, text), at=at)
        backup = _expected_backup(model, source, is_rollback=is_rollback)
    except (BadUsage, NoSuchBackup, DamagedBackup) as error:
        skips_it = isinstance(error, DamagedBackup) and (older or model.settings.restore.older)
        if skips_it and source.is_latest and not blocker:
            lines = [f"{error}: an older backup is used", *steps]
            return {"refused": "", "lines": lines, "backup": None, "over_living": is_rollback}
        return {**refused_dry_run(blocker or refusal(str(error))), "backup": None}
    blocker = blocker or source_blocker(model, source) or moment_blocker(model, source, now)
    if warning := users_warning(model, source, backup):
        steps.append(warning)
    lines = _describe_source(model, source, backup, is_rollback=is_rollback)
    if is_rollback and not blocker:
        lines += [_describe_discarded(model, at), _describe_outage(model, backup)]
    result: dict[str, Any] = {"refused": "", "lines": [*lines, *steps]}
    if blocker:
        result = refused_dry_run(blocker, *lines)
    result.update(backup=backup.name if backup else None, over_living=is_rollback)
    if repeat := repeat_warning(model.record.restores, source, backup):
        result.update(lines=[*result["lines"], repeat], already_restored=repeat)
    return result


def _describe_discarded(model: Model, at: Moment | None) -> str:
    """Say which writes a restore over the running cluster discards, and how to avoid that."""
    return (
        f"all writes after {at or 'the backup'} are discarded, from every key, up to the present "
        f"revision {highest_revision(model)}; to put back only some keys, use etcd-mesos-ctl "
        "restore -key or -prefix"
    )


def _describe_outage(model: Model, backup: Manifest | None) -> str:
    """Estimate how long a restore over the running cluster stops it."""
    present = bytes_in_use(model)
    seconds = _OUTAGE_SECONDS + (backup.size if backup else present) / _LOADED_BYTES_PER_SECOND
    text = "the outage is estimated at {:.0f} s"
    if is_log_trusted(model) and len(voters(model.record)) > 1:
        return text.format(seconds)
    why = "plus an upload of the cluster's data if the change log lacks the last writes"
    return f"{text.format(seconds + 2 * present / _LOADED_BYTES_PER_SECOND)}, {why}"


def _expected_backup(model: Model, source: Source, *, is_rollback: bool) -> Manifest | None:
    """Return the backup that a restore from `source` would start from, or None if it is unknown."""
    is_point_in_time = source.at not in (None, END)
    if is_point_in_time and not source.name:
        return None  # finding the right backup would require reading the backup target
    # A rollback (a restore over a running cluster) avoids backups that hold a mistake which was
    # repaired later.  It need not if it replays the change log, which has the repair too.
    replays_change_log = source.at is not None
    return known_backup(model, source, is_rollback=is_rollback and not replays_change_log)


def _describe_source(
    model: Model, source: Source, backup: Manifest | None, *, is_rollback: bool
) -> list[str]:
    """Describe the data that a restore from `source` would yield.

    `backup` is the manifest of the chosen backup, if known.  `source.at` is a point in time, END
    for the end of the change log, or None if the operator gave no -at.
    """
    if source.path:
        return [f"{source.path}, on this scheduler's host, is checked when it is restored"]
    is_point_in_time = source.at not in (None, END)
    if source.folder or (backup is None and not is_point_in_time):
        return [f"{source} is checked when it is restored"]
    if is_point_in_time or backup is None:
        return [f"the moment is {source.at}; {describe_windows(restorable_windows(model))}"]
    return _describe_backup_and_log(model, source, backup, is_rollback=is_rollback)


def _describe_backup_and_log(
    model: Model, source: Source, backup: Manifest, *, is_rollback: bool
) -> list[str]:
    """Describe `backup`, and whether a restore from `source` would add the change log to it."""
    period = _window_continuing(model, backup)
    if period is None:
        return _describe_backup(model, backup, backup.revision)
    # Without -at=end, the log is used only to restore `latest` into a cluster that is not running.
    uses_log = source.at == END or (source.is_latest and not is_rollback)
    if uses_log:
        extended = f"the change log extends it to revision {period.last}, as of {iso(period.until)}"
        return _describe_backup(model, backup, period.last, extended)
    log_hint = (
        SNAPSHOT_ONLY_NOTICE
        if source.is_latest
        else f"-at=end would extend it to revision {period.last}"
    )
    return _describe_backup(model, backup, backup.revision, log_hint)


def _window_continuing(model: Model, backup: Manifest) -> Window | None:
    """Return the part of the change log that continues `backup`, or None."""
    for window in restorable_windows(model):
        if window.cluster_id == backup.cluster_id and window.first <= backup.revision < window.last:
            return window
    return None


def _describe_backup(
    model: Model, backup: Manifest, restored_revision: int, *change_log_lines: str
) -> list[str]:
    """Describe `backup`, and the writes that a restore to `restored_revision` would lose."""
    summary = (
        f"backup {backup.name} of {iso(backup.taken_at)}, revision {backup.revision}, "
        f"{backup.size} bytes, from {backup.member} with etcd {backup.etcd_version}"
        + (", taken without quorum" if backup.survivor else "")
        + (", encrypted: the scheduler needs its private key" if backup.encryption else "")
    )
    highest = highest_revision(model)
    if not highest:
        return [summary, *change_log_lines]
    loss = _describe_loss(model, backup, restored_revision)
    return [summary, *change_log_lines, f"the highest revision seen is {highest}: {loss}"]


def _describe_loss(model: Model, backup: Manifest, restored_revision: int) -> str:
    """Describe how many of the cluster's known revisions a restore of `backup` would lack."""
    if backup.cluster_id != model.record.cluster_id:
        return (
            "the backup is from another cluster, or from this one before a reseed or a restore; "
            "everything written since would be missing"
        )
    member_revisions = (revision_of(model, member) for member in model.record.members)
    missing = max([newest_visible_revision(model), *member_revisions]) - restored_revision
    if missing <= 0:
        return "no known write would be missing"
    return f"at least {missing} revisions would be missing"


def _restore_steps(model: Model) -> list[str]:
    """Describe the steps that restore a lost cluster."""
    return [
        "1. the backup is checked: its size, its SHA-256, and the hash that etcd wrote at its end",
        "2. one member is launched without data; it fetches the backup and checks all three again",
        "3. it restores the backup as a new cluster, with a new cluster ID and raised revisions",
        "4. the scheduler verifies that the new cluster commits writes",
        "5. the other members join it as learners",
        *map(str, data_left_behind_reasons(model.record)),
        str(newer_data_warning(model)),
    ]

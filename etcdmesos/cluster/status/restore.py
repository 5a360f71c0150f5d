"""Describes restores and rollbacks for the admin API and the history.

A rollback is a restore over a running cluster.  No code parses the texts.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from etcdmesos.backups.source import Source
from etcdmesos.cluster.backups.undo import repeat_note
from etcdmesos.cluster.lost_record.remains import find_mesos_inventory
from etcdmesos.cluster.placement.offered import excluded_agent_reasons
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed.seed import seed_verification_blocker
from etcdmesos.cluster.restore.preparation import is_prepared
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DiscardSeed, RestoreOverRunning
from etcdmesos.cluster.safety.origin import unlisted_target_blocker
from etcdmesos.cluster.state.codec import by_stored_key
from etcdmesos.cluster.state.constraints import describe_exclusions
from etcdmesos.cluster.state.model import Model, without
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
from etcdmesos.cluster.state.restore import (
    CLOSED,
    NOT_CLOSED,
    CompletedRestore,
    Restore,
    RestoreDetails,
    RestorePoint,
    RestoreStage,
)
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.cluster.steps.cutover import describe_data_locations
from etcdmesos.cluster.steps.snapshot_download import backup_command_in_progress
from etcdmesos.units import iso, iso_ms

_OPERATOR_FIELDS = {"why": "the operator requested it", "by_operator": True}


def restore_reasons(model: Model, now: float) -> tuple[Reason, ...]:
    """Return what the restore in progress is waiting for."""
    restore = model.restore_view.pending or model.record.restore
    assert restore is not None
    headline = Reason(Code.RESTORING, source=str(restore.source), said=restore.why)
    failed = Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=restore.failure)
    previous_failure = (failed,) if restore.failure else ()
    return (headline, *_REASONS_BY_STAGE[restore.stage](model, restore, now), *previous_failure)


def pending_restore_reasons(model: Model, now: float) -> tuple[Reason, ...]:
    """Return the progress of a restore that reads its source before it stops the members."""
    restore = model.restore_view.pending
    is_reading = restore is not None and restore.stage is RestoreStage.CHOOSING
    return restore_reasons(model, now) if is_reading else ()


def abandoned_restore_reason(model: Model) -> Reason | None:
    """Return why the restore was abandoned, or None if it was not."""
    restore = model.record.restore
    if restore is None or restore.stage is not RestoreStage.FAILED:
        return None
    return Reason(Code.RESTORE_GIVEN_UP, source=str(restore.source), said=restore.failure)


def _choosing_reasons(model: Model, restore: Restore, now: float) -> Iterator[Reason]:
    """Yield why no backup is chosen yet: a blocker, a retry delay, or a running check."""
    backoff_seconds = model.restore_view.retry_at - now
    if (reason := restore_blocker(model)) is not None:
        yield reason
    elif backoff_seconds > 0 and not backup_command_in_progress(model):
        yield Reason(Code.RESTORE_BACKOFF, left=backoff_seconds, attempt=restore.attempts + 1)
    else:
        yield Reason(Code.CHECKING_BACKUP)


def _chosen_point_fields(restore: Restore) -> dict[str, str | int]:
    """Return the backup and revision that the restore has chosen, or {} until then."""
    return {} if restore.point is None else restore_point_fields(restore.point)


def restore_point_fields(point: RestorePoint) -> dict[str, str | int]:
    """Return the backup and the revision of a restore point, as details for a `Reason`."""
    return {"backup": point.name, "revision": point.revision}


def pending_rollback_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield what the operator's request for a rollback waits for before the rollback begins."""
    request = model.pending_rollback()
    if request is None:
        return
    yield Reason(Code.SET_BACK_SOON, source=request.source.description)
    if request.point is None:
        yield Reason(Code.CHECKING_BACKUP)
    elif request.preparing and not is_prepared(model, request):
        fields = restore_point_fields(request.point)
        yield Reason(Code.WAITING_FOR_FETCH, member=request.preparing.member, said="", **fields)
    elif (blocker := gate.blocker(model, RestoreOverRunning(), now)) is not None:
        yield blocker


def _launching_reasons(model: Model, restore: Restore, now: float) -> Iterator[Reason]:
    """Yield that the backup is verified, and why no member is launched to restore it yet."""
    yield Reason(Code.BACKUP_SOUND, **_chosen_point_fields(restore))
    excluded_agents = describe_exclusions(excluded_agent_reasons(model, count=1, now=now))
    yield (
        restore_blocker(model)
        or new_cluster_blocker(model)
        or unlisted_target_blocker(model)
        or Reason(Code.WAITING_FOR_ROOM, excluded=excluded_agents)
    )


def _fetching_reasons(model: Model, restore: Restore, _now: float) -> Iterator[Reason]:
    """Yield that the new cluster's first member is fetching the backup, with any last failure."""
    failure = model.restore_view.failure
    yield Reason(
        Code.WAITING_FOR_FETCH,
        member=_seed_name(model),
        said=failure,
        **_chosen_point_fields(restore),
    )


def _seeding_reasons(model: Model, restore: Restore, now: float) -> Iterator[Reason]:
    """Yield that the restore waits for its new member to serve, and which check is still failing.

    If it would be unsafe to give that member up, yield the reason for that too.
    """
    yield Reason(
        Code.WAITING_FOR_RESTORED, member=_seed_name(model), **_chosen_point_fields(restore)
    )
    seed = model.record.members[0]  # a restore starts with a single member
    if (failed_check := seed_verification_blocker(model, seed)) is not None:
        yield failed_check
        if blocker := gate.blocker(model, DiscardSeed(seed, model.restore_view.since), now):
            yield blocker


def _ending_reasons(model: Model, _restore: Restore, _now: float) -> Iterator[Reason]:
    """Yield that the task of a failed restore attempt has yet to exit."""
    yield Reason(Code.WAITING_FOR_END, members=(_seed_name(model),))


def _seed_name(model: Model) -> str:
    """Return the name of the member that restores the backup, or "a member" if there is none."""
    return model.record.members[0].name if model.record.members else "a member"


_REASONS_BY_STAGE: Mapping[RestoreStage, Callable[[Model, Restore, float], Iterable[Reason]]] = {
    RestoreStage.CHOOSING: _choosing_reasons,
    RestoreStage.LAUNCHING: _launching_reasons,
    RestoreStage.FETCHING: _fetching_reasons,
    RestoreStage.SEEDING: _seeding_reasons,
    RestoreStage.ENDING: _ending_reasons,
    RestoreStage.FAILED: lambda *_: (),
}


def describe_restore(restore: CompletedRestore) -> str:
    """Describe a successful restore, and which writes are missing."""
    return (
        f"{iso(restore.at)}: {_describe_restore_action(restore)}.  "
        f"{_describe_restore_data(restore)}"
    )


def _describe_restore_action(restore: CompletedRestore) -> str:
    """Return a phrase such as "restored from BACKUP of TIME, at an operator's request"."""
    source_text = f"from {restore.source} of {iso(restore.taken_at)}"
    if restore.details.point_in_time:
        source_text = (
            f"to revision {restore.revision} as of {iso(restore.taken_at)}, from {restore.source}"
        )
    cause = "at an operator's request" if restore.by_operator else f"because {restore.why}"
    return f"restored {source_text}, {cause}"


def _describe_restore_data(restore: CompletedRestore) -> str:
    """Say which writes the restored cluster lacks, with warnings and how to undo it."""
    caveat = _describe_caveats(restore.details)
    skipped = _describe_skipped_backups(restore.details)
    sentences = []
    if restore.former_cluster_state == CLOSED:
        sentences.append(
            "It has every write of the old cluster, which was closed at revision "
            f"{restore.revision}."
        )
    else:
        sentences.append(f"Writes after revision {restore.revision} are missing.")
    if restore.former_cluster_state == NOT_CLOSED:
        sentences.append("The old cluster may still be taking writes: make sure that it is down.")
    if restore.highest_revision:
        sentences.append(f"The highest revision seen was {restore.highest_revision}.")
    if not restore.bump:
        # An earlier version did not raise the revision, so new writes reuse the missing numbers.
        sentences.append("Clients may see some revisions twice.")
    if restore.undo_backup:
        sentences.append(f"To undo this, run `restore {restore.undo_backup} -at=end -over-living`.")
    if caveat:
        sentences.append(f"Warning: {caveat}.")
    if skipped:
        sentences.append(f"Skipped: {skipped}.")
    return "  ".join(sentences)


def data_left_behind_reasons(record: Record) -> tuple[Reason, ...]:
    """Return a warning that says where the dead members' data is, or () if they have none.

    The operator must copy it soon.  The fuller an agent's disk, the sooner the agent deletes old
    sandboxes, possibly within a minute.
    """
    locations = "; ".join(describe_data_locations(record, record.members))
    return (Reason(Code.DATA_LEFT_BEHIND, places=locations),) if locations else ()


def newer_data_warning(model: Model) -> Reason:
    """Return that the agents' disks may have newer data than a backup, with all known hosts."""
    record = model.record
    members = [*record.members, *record.lost_members, *(copy.member for copy in record.leftovers)]
    if not record.served and not isinstance(found := find_mesos_inventory(model), Reason):
        members += [*found.volumes, *(labels.member() for _, labels in found.tasks)]
    hosts = tuple(sorted({member.hostname or member.host for member in members}))
    # A restore ends a rebuild, and with it the search for data on disks that are mounted late.
    can_search = record.leftovers and record.restore and not record.served
    return Reason(Code.DISKS_MAY_BE_NEWER, hosts=hosts, command="rebuild" if can_search else "")


def restore_stats(model: Model) -> dict[str, Any]:
    """Return the fields of /stats about restores."""
    record = model.record
    restore = record.restore or record.deferred_restore or model.restore_view.pending
    return {
        "restore": _rollback_json(model) if restore is None else _unfinished_restore_json(restore),
        "restores": [_restore_json(record, restored) for restored in record.restores],
    }


def _unfinished_restore_json(restore: Restore) -> dict[str, Any]:
    """Describe a restore that is in progress, deferred or abandoned, for /stats."""
    return {
        "source": str(restore.source),
        "stage": restore.stage.value,
        "began": iso(restore.began),
        "why": restore.why,
        "by_operator": restore.by_operator,
        "backup": restore.point.name if restore.point else "",
        "revision": restore.point.revision if restore.point else None,
        **_as_of_fields(restore.point),
        **_lease_fields(restore.source),
        "generation": restore.generation,
        "attempts": restore.attempts,
        "failure": restore.failure,
        "refused": dict(restore.refused),
    }


def _restore_json(record: Record, restore: CompletedRestore) -> dict[str, Any]:
    """Describe a successful restore for the API.  The field `details` is merged into `why`."""
    omitted = ("details",) if restore.former_cluster_state else ("details", "former")
    return {
        **without(by_stored_key(restore), *omitted),
        "at": iso(restore.at),
        "taken_at": iso(restore.taken_at),
        "why": detailed_reason(restore),
        "past": list(restore.former_data_locations),
        "text": describe_restore(restore) + repeat_note(record.restores, restore),
    }


def detailed_reason(operation: Reseed | CompletedRestore) -> str:
    """Return the reason for `operation`, followed by the details of what it restores."""
    text = operation.why
    details = operation.details
    if details.point_in_time:
        text += " (point in time)"
    if caveats := _describe_caveats(details):
        text += f"; warning: {caveats}"
    if details.skipped:
        text += f"; skipped: {_describe_skipped_backups(details)}"
    return text


def _describe_caveats(details: RestoreDetails) -> str:
    """Say how the restored data differs from the original, or return ""."""
    leases = "leases and their keys were left out" if details.without_leased else ""
    return "; ".join(filter(None, [details.caveat, leases]))


def _describe_skipped_backups(details: RestoreDetails) -> str:
    """List the backups that the restore skipped, each with the reason."""
    return "; ".join(f"{backup.name} {backup.reason}" for backup in details.skipped)


def _lease_fields(restored: Source | RestorePoint) -> dict[str, Any]:
    """Return the JSON field for a restore that omits keys with leases, or {} if it keeps them."""
    return {"without_leased": True} if restored.without_leased else {}


def _as_of_fields(point: RestorePoint | None) -> dict[str, str]:
    """Return JSON fields with the time of the data to restore and any warning, or {} if unknown."""
    return {} if point is None else {"as_of": iso_ms(point.taken_at), "caveat": point.caveat}


def _rollback_json(model: Model) -> dict[str, Any] | None:
    """Return the field `restore` of /stats for a rollback, or None if there is none.

    A rollback restores a backup over the running cluster, after saving the current data in an undo
    backup.  It begins as a request, which may fail, and then continues as a reseed.
    """
    reseed = model.record.reseed
    if reseed is not None and reseed.is_rollback:
        return _running_rollback_json(reseed)
    return _requested_rollback_json(model)


def _running_rollback_json(reseed: Reseed) -> dict[str, Any]:
    """Describe a reseed that restores a backup over the running cluster."""
    point = reseed.restore_point
    assert point is not None
    stage = "fetching" if reseed.stage is ReseedStage.COPYING else reseed.stage.value
    if reseed.undo_pending:
        # The current data is still being backed up, so that the rollback can be undone.  Nothing is
        # fetched yet, so keep showing the stage in which the members are held stopped.
        stage = ReseedStage.HOLDING.value
    point_fields = {
        "backup": point.name,
        "revision": point.revision,
        "generation": reseed.generation,
    }
    point_fields |= _as_of_fields(point) | _lease_fields(point)
    return {
        "source": point.name,
        "stage": stage,
        "began": iso(reseed.began),
        **_OPERATOR_FIELDS,  # "why" and "by_operator": only an operator starts a rollback
        **point_fields,
    }


def _requested_rollback_json(model: Model) -> dict[str, Any] | None:
    """Describe a pending or failed request to restore over the running cluster, or return None."""
    request = model.rollback
    if request is None:
        return None
    point = request.point
    # Once the backup to restore is chosen, the current data is saved as an undo backup.
    stage = "choosing" if point is None else "saving"
    point_fields: dict[str, Any] = (
        {"backup": point.name, "revision": point.revision, **_as_of_fields(point)} if point else {}
    )
    return {
        "source": str(request.source),
        "stage": "failed" if request.failure else stage,
        "began": iso(model.unix_time(request.since)),
        **_OPERATOR_FIELDS,
        **point_fields,
        **_lease_fields(request.source),
        "failure": request.failure,
        "refused": dict(request.refused),
    }


def restore_history_entry(restored: CompletedRestore) -> HistoryEntry:
    """Return the history entry for a successful restore."""
    about = {"repair": _describe_restore_action(restored), "data": _describe_restore_data(restored)}
    text = describe_restore(restored)
    # A restore is known to have every write only if the old cluster was first closed to writes.
    may_lack_writes = restored.former_cluster_state != CLOSED
    return HistoryEntry(kind=HistoryKind.RESTORE, text=text, warning=may_lack_writes, about=about)


def restore_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield the history entries about restores for one step."""
    for summary, cause in _restore_change_texts(before, after):
        text = summary + cause
        yield HistoryEntry(kind=HistoryKind.RESTORE, text=text, warning=True, topic=summary)
    if after.record.restores:
        latest = after.record.restores[-1]
        # Each restore has its own generation, so an unknown one has completed in this step.
        if all(known.generation != latest.generation for known in before.record.restores):
            yield restore_history_entry(latest)


def _restore_change_texts(before: Model, after: Model) -> Iterator[tuple[str, str]]:
    """Yield (summary, cause) if a restore fails, is dropped or advances, or rejects a backup."""
    # A rollback is a request to restore a backup over the running cluster.
    rollback = after.rollback
    old_rollback = before.rollback
    failure_already_reported = old_rollback is not None and old_rollback.failure
    if rollback is not None and rollback.failure and not failure_already_reported:
        yield f"the cluster was not restored from {rollback.source}", f": {rollback.failure}"
    if before.record is after.record:
        return
    old = before.record.restore
    new = after.record.restore
    # A deferred restore waits for one more search for the members' data.  It is dropped if a member
    # starts.
    deferred = before.record.deferred_restore
    no_restore_left = not new and not after.record.deferred_restore
    if deferred and no_restore_left and reachable_members(after):
        yield f"the cluster was not restored from {deferred.source}", ": a member's data is back"
    if new is not None:
        yield from _restore_progress_texts(old, new)


def _restore_progress_texts(old: Restore | None, new: Restore) -> Iterator[tuple[str, str]]:
    """Yield (summary, cause) for a new stage of the restore, and for each newly rejected backup."""
    if old is None or old.stage is not new.stage:
        attempt_failed = new.stage in (RestoreStage.ENDING, RestoreStage.FAILED)
        failure = f": {new.failure}" if attempt_failed else ""
        source = f"{new.source}"
        if new.point is not None and new.point.moment is not None:
            source += f" (revision {new.point.revision}, from {new.point.name})"
        yield f"{new.stage.value}, from {source}, because {new.why}", failure
    for name, reason in new.refused.items():
        if old is None or name not in old.refused:
            yield name, f" {reason}"

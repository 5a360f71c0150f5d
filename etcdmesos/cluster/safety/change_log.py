"""During a reseed, the gate treats the change log as a copy of the data.

The log is added to the best survivor's snapshot.  If that fails, it is added to a backup instead.
An unusable part is saved in the attempt's failures, under a segment's name or one of the keys
below.
"""

from etcdmesos.backups.changes import SEGMENT_SUFFIX
from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.seed_candidates import candidate_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import LogSearch, ReseedStage

SNAPSHOT_REPLAY_FAILED = "the change log"
"""This key means that the log could not be added to a survivor's snapshot."""
BACKUP_REPLAY_FAILED = "a backup with the change log"
"""This key means that a backup with the log did not help either."""


def may_extend_snapshot(model: Model, member: Member) -> bool:
    """Return whether a reseed may add the change log's writes to the snapshot of `member`.

    A corrupt member, or a cluster that has lost revisions, may count its revisions differently.
    """
    reseed = model.record.reseed
    seeds_from_member = reseed is not None and reseed.restore_point is None  # and not from a backup
    same_revisions = not (member.corrupt or model.record.lost_revision)
    return bool(model.settings.change_log_interval) and seeds_from_member and same_revisions


def was_kept_current(model: Model) -> bool:
    """Return whether this scheduler kept the change log up to date while the cluster served.

    If so, it knows the newest revision at the backup target without having to read the target.
    """
    return model.follower_caught_up_in == (model.record.epoch, model.record.cluster_id)


def last_search(model: Model) -> LogSearch | None:
    """Return the result of looking in the change log for writes that the survivors lack.

    Return None unless this scheduler has looked during the current reseed.
    """
    search, reseed = model.log_search, model.record.reseed
    if search is None or reseed is None:
        return None
    return search if search.attempt == (model.record.epoch, reseed.generation) else None


def failed_search(model: Model) -> LogSearch | None:
    """Return the last abandoned reseed's search of the change log if it failed, or else None."""
    search, record = model.log_search, model.record
    if search is None or not search.failure:
        return None
    # In the stage RELEASING, a reseed is already abandoned and only restarts the members.
    reseed_is_active = (
        record.reseed is not None and record.reseed.stage is not ReseedStage.RELEASING
    )
    if reseed_is_active or not record.reseed_failures:
        return None
    # A search is tagged with its scheduler's epoch and its generation.  Abandoning the reseed has
    # since increased the generation by one.
    abandoned_attempt = (record.epoch, record.attempted_generation - 1)
    return search if search.attempt == abandoned_attempt else None


def search_result_for(model: Model, member: Member) -> LogSearch | None:
    """Return how far the change log reaches past the member's snapshot, or None if not known."""
    search = last_search(model)
    candidate = candidate_of(model, member)
    # The last lookup counts only if it began at the revision of this member's snapshot.
    if search and candidate and search.continuation.after == candidate.own_revision:
        return search
    return None


def last_revision(model: Model) -> int:
    """Return the newest revision that the change log is known to have, or 0 without a log."""
    search = last_search(model)
    return max(
        copies.newest_logged_revision(model), search.continuation.end if search is not None else 0
    )


def is_complete(model: Model, search: LogSearch) -> bool:
    """Return whether `search`, a lookup of the writes after a snapshot, covered the whole log."""
    target_was_read = search.continuation.stored
    if target_was_read:
        return True
    # Only memory was searched.  That is enough if this scheduler kept the log up to date, and the
    # last revision found is the log's known end.
    return was_kept_current(model) and search.continuation.last >= last_revision(model)


def prefers_backup(model: Model, backup: Manifest, member: Member, revision: int) -> bool:
    """Return whether a reseed should use `backup` plus the change log, not the member's snapshot.

    `revision` is that of the snapshot, including any writes already added from the log.  The backup
    is not newer than that, but may be newer than what the member itself had.
    """
    reseed = model.record.reseed
    search = search_result_for(model, member)  # how far the log can extend the member's snapshot
    if reseed is None or search is None or BACKUP_REPLAY_FAILED in reseed.failures:
        return False
    if search.continuation.last > revision:
        # The log has newer writes.  Use the backup only if adding them to the snapshot has failed.
        return SNAPSHOT_REPLAY_FAILED in reseed.failures
    # The log omits changes to etcd's users, so the snapshot's users date from the member's own
    # revision.  A later backup may have newer ones.
    member_revision = search.continuation.after
    return backup.revision > member_revision and _users_may_differ(model, backup, member_revision)


def _users_may_differ(model: Model, backup: Manifest, revision: int) -> bool:
    """Return whether etcd's users may have changed between `revision` and `backup`.

    The change log does not contain such changes, but each change triggers a backup.  So `backup` is
    compared with the last backup before `revision` that was taken with a quorum.
    """
    backups = copies.backup_index(model).backups_of_cluster(backup.cluster_id)
    earlier_backup = next(
        (older for older in backups if older.revision < revision and not older.survivor), None
    )
    users_unknown = backup.users is not None and not backup.users.is_known
    return users_unknown or earlier_backup is None or earlier_backup.users != backup.users


def damaged_segments(model: Model) -> tuple[str, ...]:
    """Return the change log segments that the current reseed has found damaged or missing."""
    reseed = model.record.reseed
    if reseed is None:
        return ()
    return tuple(name for name in reseed.failures if name.endswith(SEGMENT_SUFFIX))


def describe_log_faults(model: Model, seed: Member) -> str:
    """Describe why the new cluster's first member may lack writes of the change log, or ""."""
    reseed, search = model.record.reseed, search_result_for(model, seed)
    assert reseed is not None
    faults = [f"{name} {reseed.failures[name]}" for name in damaged_segments(model)]
    if reseed.restore_point is not None:  # the seed restores a backup instead of its own data
        return "; ".join(filter(None, [*faults, reseed.restore_point.caveat]))
    # These keys mean that the log could not be added to a member's snapshot, or to a backup.
    for name in (SNAPSHOT_REPLAY_FAILED, BACKUP_REPLAY_FAILED):
        if name in reseed.failures:
            faults.append(f"{name} {reseed.failures[name]}")
    if search is not None and not is_complete(model, search):
        cause = search.failure or "it did not answer in time"
        faults.append(f"the change log at the backup target could not be read: {cause}")
    elif search is not None and search.continuation.damage:
        faults.append(search.continuation.damage)
    return "; ".join(dict.fromkeys(faults))

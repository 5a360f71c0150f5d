"""The gate allows the bootstrap of an empty cluster only if all of these conditions hold.

1. The record is new: no member has served, and none is launched.
2. Its origin is `empty`.  The origin is saved with the first write of the record: -restore-from
   makes it `backup`, and -adopt `adopted`.  The command `rebuild` makes it `rebuilt`, and the sight
   of another framework of this name with tasks `established`.  It never becomes `empty` again, so a
   scheduler that lacks the flag, or no longer sees those tasks, keeps waiting.
3. The master's state shows that no cluster of this name can be running: the master hides no
   frameworks, expects no agent to register again, and has no such framework with running tasks.
   No agent has the volumes of such a framework, even of a removed one, or may have them unseen.
4. The backup target has no timeline of this framework name that never ended, except those that the
   operator has abandoned.  The record lists them, so a scheduler that cannot see them waits too.
   A target that cannot be read may have such a timeline, so no timeout ends the wait for it.
5. No earlier cluster has left another trace: exited tasks, volumes that were seen before, or a note
   beside the record or in a state folder.  Only the operator ends this wait.

The third condition also applies to a new cluster that is restored or adopted.  So does the fourth,
for the timelines that have used the same flag: a flag that stays in the configuration must not
replace a cluster with the data that it once began with.  Without a timeline, the fifth condition
applies to -restore-from instead.  These flags name the data to use, so an
unreadable target delays them only for a limited time.
"""

from attrs import evolve

from etcdmesos.backups.manifest import Manifest, origin_in
from etcdmesos.cluster.queries.new_cluster import (
    awaits_origin,
    earlier_cluster_blocker,
    earlier_origins,
    empty_bootstrap_blocker,
    given_up_origins,
    is_new,
    name_conflict_blocker,
    new_cluster_blocker,
    origins_seen_in_mesos,
)
from etcdmesos.cluster.queries.versions import unsafe_etcd_blocker
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Granted, Verdict, Wait
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Origin, Record
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.state.settings import Settings

FAILING_TARGET_SECONDS, SLOW_TARGET_SECONDS = 60.0, 300.0
"""-restore-from and -adopt wait this many seconds for the list of backups.

The first value applies after a read has failed, and the second while the first read is in progress.
"""


def may_bootstrap_empty(model: Model, now: float) -> Verdict:
    """Decide whether to bootstrap an empty cluster.

    The record must be new, and must not expect data from elsewhere.  An empty cluster must not
    replace an earlier cluster with this name, so there must be no trace of one.
    """
    record = model.record
    if (reason := new_cluster_blocker(model)) is not None:
        return Wait(reason)
    if not awaits_origin(record, Origin.EMPTY):
        return Wait(empty_bootstrap_blocker(record))
    if (reason := earlier_backups_blocker(model) or earlier_cluster_blocker(model)) is not None:
        return Wait(reason)
    if (reason := unsafe_etcd_blocker(model)) is not None:
        return Wait(reason)
    return wait_for_backup_list(model, now) or Granted()


def may_use_origin_flag(model: Model, now: float) -> Verdict:
    """Decide whether to start a new cluster with -restore-from or -adopt.

    Mesos must show no earlier cluster with this name.  The backups must show no earlier cluster
    that used the same flag.  Otherwise a forgotten flag would reset a cluster to its initial data.
    """
    reason = new_cluster_blocker(model) or earlier_backups_blocker(model)
    if (reason := reason or unsafe_etcd_blocker(model)) is not None:
        return Wait(reason)
    return wait_for_backup_list(model, now) or _wait_for_unknown_cluster(model) or Granted()


def _wait_for_unknown_cluster(model: Model) -> Wait | None:
    """Return a Wait if an earlier cluster may have used this -restore-from, and left no backup."""
    source, catalogue = model.settings.restore.source, model.backups.catalogue
    listed = {origin_in(backup.name) for backup in catalogue.backups} if catalogue else set()
    if source is None or earlier_origins(model) <= listed:
        return None
    return Wait(Reason(Code.ORIGIN_FLAG_MAY_BE_OLD, source=str(source)))


def origin_flag_pending(model: Model) -> bool:
    """Return whether this scheduler has yet to act on its -restore-from or -adopt."""
    record, source = model.record, model.settings.restore.source
    if model.settings.adopt:
        return awaits_origin(record, Origin.ADOPTED)
    if source is None or not awaits_origin(record, Origin.BACKUP):
        return False
    restore = record.restore
    # A failed restore is tried again only if the flag now names another source.
    return restore is None or (restore.stage is RestoreStage.FAILED and restore.source != source)


def _restores_by_flag(record: Record) -> bool:
    """Return whether -restore-from has begun a restore that has no member yet."""
    restore = record.restore
    if restore is None or restore.by_operator:
        return False
    return is_new(record) and restore.stage is not RestoreStage.FAILED


def unlisted_target_blocker(model: Model) -> Reason | None:
    """Return a blocker if -restore-from would read the backup target before it has been listed.

    Only the list shows whether an earlier cluster has already used this flag.  A restore begins
    without the list if the target is down for too long.  When the target returns, the list must be
    read before the backup.
    """
    restore = model.record.restore
    if restore is None or restore.source.path or restore.source.folder:
        return None  # nothing is restored from this cluster's own target
    unlisted = model.settings.backups is not None and model.backups.catalogue is None
    return Reason(Code.BACKUPS_NOT_READ) if unlisted and _restores_by_flag(model.record) else None


def earlier_backups_blocker(model: Model) -> Reason | None:
    """Return a blocker if an earlier cluster's backups forbid a new cluster, or None.

    Such a cluster is "unended": it was never uninstalled or abandoned, so its data may be needed.
    """
    if not (names := unended_backups(model)):
        return None
    if model.record.origin is not Origin.EMPTY:
        # The new cluster would get its data by -restore-from or -adopt.  The earlier one started
        # with the same flag, so using it again would lose the writes made since.
        flag = model.record.origin_flag
        return Reason(Code.ORIGIN_FLAG_USED, backups=",".join(names), flag=flag)
    missing_flag = "-backup-url" if model.settings.backups is None else ""
    return Reason(Code.EARLIER_CLUSTER_HAS_BACKUPS, backups=",".join(names), flag=missing_flag)


def unended_backups(model: Model) -> tuple[str, ...]:
    """Return the newest backup of each earlier cluster that blocks a new one with this name.

    A cluster that was never uninstalled or abandoned blocks an empty bootstrap.  It blocks
    -restore-from or -adopt only if it has used the same flag.
    """
    record = model.record
    if not _is_about_to_start_cluster(model):
        return ()
    # `origin_in` extracts the hash of the framework's ID from a backup's name.
    catalogue = model.backups.catalogue
    listed_id_hashes = (
        {origin_in(backup.name) for backup in catalogue.backups} if catalogue else set()
    )
    # The record remembers the backups that blocked earlier.  Those that have vanished from the
    # listing still block, because their folder may not be mounted.
    names = {name for name in record.unended_backups if origin_in(name) not in listed_id_hashes}
    starts_empty = record.origin is Origin.EMPTY
    names.update(
        backup.name
        for backup in model.endings.unended  # from the current listing
        if starts_empty or _used_same_origin_flag(model, backup, listed_id_hashes)
    )
    return tuple(sorted(name for name in names if not is_abandoned(model, name)))


def _is_about_to_start_cluster(model: Model) -> bool:
    """Return whether a bootstrap, -restore-from or -adopt has yet to create the cluster."""
    record = model.record
    if record.origin in (Origin.ESTABLISHED, Origin.REBUILT):
        return False
    not_started = is_new(record) and (record.restore is None or _restores_by_flag(record))
    return not_started or origin_flag_pending(model)


def _used_same_origin_flag(model: Model, backup: Manifest, listed_id_hashes: set[str]) -> bool:
    """Return whether the cluster of `backup` used the -restore-from or -adopt that is given now.

    Those two are the "origin flags", which give a new cluster its data.  `listed_id_hashes`
    identifies the frameworks that have backups at this cluster's target.
    """
    if backup.origin_flags:
        current_flag = model.record.origin_flag
        return current_flag in backup.origin_flags
    # Earlier versions stored only the name of the restored backup, and no -restore-at (`at`).
    source = model.settings.restore.source
    if source is None or source.at is not None or not backup.restored_from:
        return False
    if source.is_latest:
        # `latest` names no particular backup, so guess: it is a match if both restores use another
        # backup target.  `origin_in` extracts the framework's ID hash from a backup's name.
        flag_names_other_target = not source.is_own_latest
        return flag_names_other_target and origin_in(backup.restored_from) not in listed_id_hashes
    return source.without_folder.name == backup.restored_from


def is_abandoned(model: Model, backup: str) -> bool:
    """Return whether an operator has given up the earlier cluster that took `backup`.

    The operator has uninstalled or forgotten that cluster, or the flags ask to start empty despite
    `backup`, which is its newest.
    """
    return backup in model.settings.start_empty or origin_in(backup) in model.endings.ended_origins


def wait_for_backup_list(model: Model, now: float) -> Wait | None:
    """Return a Wait while a new cluster must wait for the backups to be listed, or None.

    The list shows whether earlier clusters with this name have ended, which `model.endings` tracks.
    An empty cluster waits without a limit.  The reason quotes the last error (`said`).
    """
    view, since = model.backups, model.endings.reading_since
    if model.settings.backups is None or view.catalogue is not None:
        return None
    if model.record.origin is Origin.EMPTY:
        return Wait(Reason(Code.CHECKING_FOR_BACKUPS, said=view.failure, flag="-backup-url"))
    timeout = FAILING_TARGET_SECONDS if view.failures else SLOW_TARGET_SECONDS
    until = (now if since is None else since) + timeout
    reason = Reason(Code.CHECKING_FOR_BACKUPS, seconds=timeout, said=view.failure)
    return Wait(reason, until) if now < until else None


def with_origin(record: Record, settings: Settings) -> Record:
    """Return `record` with the source of its data: -adopt or -restore-from.

    Only a record that has no cluster yet is changed.  The saved source keeps a later scheduler
    without the flag from bootstrapping an empty cluster.
    """
    if not is_new(record) or record.awaits_rebuild:
        return record
    if settings.origin_flag not in ("", record.origin_flag):
        # -restore-from or -adopt (the origin flag) is new or has changed.  Backups of clusters that
        # used the previous flag (`unended_backups`) no longer block the start.  The flag is saved
        # only for comparison with backups, so it is not needed if they are off.
        flag = settings.origin_flag if settings.backups else ""
        record = evolve(record, unended_backups=(), origin_flag=flag)
    if record.restore is not None:
        return record
    if settings.adopt:
        return evolve(record, starts_from=Origin.ADOPTED)
    if settings.restore.source is not None:
        return evolve(record, starts_from=Origin.BACKUP)
    return record


def note_existing_cluster(context: Context) -> Context:
    """Save in a new record that Mesos shows an earlier cluster, to forbid an empty bootstrap.

    That cluster's data still exists when Mesos has forgotten its tasks, or has lost its agents.
    """
    model, record = context.model, context.model.record
    if not model.may_change_record:
        return context
    origins: set[str] = set()
    if awaits_origin(record, Origin.EMPTY):
        if name_conflict_blocker(model) is not None:
            return context.update_record(starts_from=Origin.ESTABLISHED)
        origins = {*record.earlier_origins, *origins_seen_in_mesos(model)} - given_up_origins(model)
    if origins == set(record.earlier_origins):
        return context
    return context.update_record(earlier_origins=tuple(sorted(origins)))

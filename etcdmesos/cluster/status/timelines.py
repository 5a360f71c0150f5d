"""Reports the backups of an earlier cluster that was never uninstalled.

A timeline is the series of backups of one cluster.  An uninstall marks it as ended.
"""

from collections.abc import Iterator

from etcdmesos.backups.manifest import Manifest, origin_in, origin_of
from etcdmesos.cluster.queries.known_backups import ancestor_backup
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.origin import (
    earlier_backups_blocker,
    is_abandoned,
    origin_flag_pending,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind


def earlier_cluster_warnings(model: Model) -> Iterator[Reason]:
    """Yield warnings about the backups of earlier clusters that were never uninstalled.

    Until this cluster has served clients, such backups block its bootstrap.  Afterwards, there is a
    warning for each earlier cluster that is unrelated to this one.
    """
    record = model.record
    if not record.served:
        if (blocker := earlier_backups_blocker(model)) is not None:
            yield blocker
        return
    # Only the scheduler that starts a cluster sets `reading_since`, when it checks for backups.
    started_cluster = model.endings.reading_since is not None
    started_empty = started_cluster and not model.settings.origin_flag  # -restore-from or -adopt
    for backup in model.endings.unended:  # the newest backup of each cluster never uninstalled
        related = _is_related(model, backup)
        # Old versions did not record uninstalls, so their backups would raise false alarms after an
        # upgrade.  They count only if this scheduler has itself started an empty cluster.
        from_old_version = not backup.framework
        relevant = not from_old_version or started_empty
        if relevant and not related and not is_abandoned(model, backup.name):
            yield Reason(Code.BESIDE_EARLIER_CLUSTER, backup=backup.name)


def _is_related(model: Model, backup: Manifest) -> bool:
    """Return whether `backup` is this cluster's, or either cluster was restored from the other."""
    # Frameworks are compared by the hash of their ID.
    own_framework = origin_of(model.record.installation_id)
    framework = origin_in(backup.name)
    is_own_or_descendant = own_framework in (framework, origin_in(backup.restored_from))
    return is_own_or_descendant or framework == origin_in(ancestor_backup(model.record))


def timeline_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield history entries when an earlier cluster causes a warning or is marked uninstalled."""
    for reason in _new_warnings(before, after):
        code = str(reason.code)
        yield HistoryEntry(kind=HistoryKind.BACKUP, text=str(reason), warning=True, reason=code)
    # An origin is the hash of a framework ID, which is part of each backup's name.
    newly_uninstalled = after.endings.marked_origins - before.endings.marked_origins
    # `unended` has the newest backup of each cluster that the last listing showed as installed.
    for backup in after.endings.unended:
        if origin_in(backup.name) in newly_uninstalled:
            text = f"marked the cluster of {backup.name} as uninstalled; its backups are kept"
            yield HistoryEntry(kind=HistoryKind.BACKUP, text=text)


def _new_warnings(before: Model, after: Model) -> Iterator[Reason]:
    """Yield the warnings about earlier clusters that first apply after this step.

    Also warn if a restore or adoption begins although the backup target could not be read.
    """
    if after.endings is before.endings and after.record is before.record:
        return
    old_warnings = tuple(earlier_cluster_warnings(before))
    yield from (reason for reason in earlier_cluster_warnings(after) if reason not in old_warnings)
    restore_or_adoption_began = origin_flag_pending(before) and not origin_flag_pending(after)
    tried_to_read_target = after.endings.reading_since is not None
    target_unread = tried_to_read_target and after.backups.catalogue is None
    if restore_or_adoption_began and target_unread:
        yield Reason(Code.TARGET_NOT_CHECKED, said=after.backups.failure)

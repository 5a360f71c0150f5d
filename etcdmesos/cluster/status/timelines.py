"""What is reported about the backups of an earlier cluster that was never uninstalled."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.backups.manifest import origin_in, origin_of
from etcdmesos.cluster.queries.known_backups import ancestor
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.origin import awaits_flag, blocking_timelines, is_abandoned
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind


def earlier_clusters(model: Model) -> Iterator[Reason]:
    """That a bootstrap waits because of their backups, or that this cluster runs beside them."""
    record = model.record
    if not record.served:
        yield from filter(None, [blocking_timelines(model)])
        return
    own = origin_of(record.framework_id)
    bootstrapped = model.endings.looking_since is not None and not model.settings.origin_flag
    for backup in model.endings.unended:
        origins = (origin_in(backup.name), origin_in(backup.restored_from))
        related = own in origins or origins[0] == origin_in(ancestor(record))
        # Earlier versions wrote neither owners nor endings, so an upgrade would raise false alarms.
        relevant = backup.framework or bootstrapped
        if relevant and not related and not is_abandoned(model, backup.name):
            yield Reason(Code.BESIDE_EARLIER_CLUSTER, backup=backup.name)


def timeline_news(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Warnings about earlier clusters, and the timelines that were ended."""
    for reason in _warnings(before, after):
        code = str(reason.code)
        yield HistoryEntry(kind=HistoryKind.BACKUP, text=str(reason), warning=True, reason=code)
    for backup in after.endings.unended:
        if origin_in(backup.name) in after.endings.marked - before.endings.marked:
            text = f"marked the cluster of {backup.name} as uninstalled; its backups are kept"
            yield HistoryEntry(kind=HistoryKind.BACKUP, text=text)


def _warnings(before: Model, after: Model) -> Iterator[Reason]:
    if after.endings is before.endings and after.record is before.record:
        return
    known = tuple(earlier_clusters(before))
    yield from (reason for reason in earlier_clusters(after) if reason not in known)
    launched = after.phase == "bootstrapping" and after.record.members and not before.record.members
    begun = launched or (awaits_flag(before) and not awaits_flag(after))
    if begun and after.endings.looking_since is not None and after.backups.catalogue is None:
        yield Reason(Code.TARGET_NOT_CHECKED, said=after.backups.failure)

"""Explains which flags have no effect on this cluster, or no effect yet."""

from collections.abc import Iterator

from etcdmesos.cluster.migration.decisions import with_adopted_cluster
from etcdmesos.cluster.queries.known_backups import other_target_warning
from etcdmesos.cluster.queries.new_cluster import is_new
from etcdmesos.cluster.queries.tls_mode import configured_tls_mode, launch_tls_mode
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.events import RecordLoaded
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.configuration import ignored_settings_warning
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.etcd.members import FoundCluster
from etcdmesos.statemachine.step import Event


def ignored_flag_history(event: Event, before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield the warnings about ignored flags in the step that loads the record."""
    if isinstance(event, RecordLoaded) and after.store.loaded and not before.store.loaded:
        kind = HistoryKind.RECORD if after.settings.adopt else HistoryKind.RESTORE
        for reason in ignored_origin_flags(after):
            yield HistoryEntry(kind=kind, text=str(reason), warning=True, reason=str(reason.code))
        for reason in filter(None, (other_target_warning(after), ignored_settings_warning(after))):
            text, code = str(reason), str(reason.code)
            yield HistoryEntry(kind=HistoryKind.RECORD, text=text, warning=True, reason=code)


def ignored_origin_flags(model: Model) -> Iterator[Reason]:
    """Yield a warning if -adopt or -restore-from is ignored.  They apply only to a new cluster."""
    record = model.record
    settings = model.settings
    if not (blocker := _bootstrap_blocker(model)):
        return
    moving_in = record.move is not None and not record.is_moving_out
    adoption_in_progress = moving_in and not record.uninstalling
    if settings.adopt and not adoption_in_progress:
        yield Reason(Code.FLAG_IGNORED, flag="-adopt", said=blocker)
    if settings.restore.source is not None:
        flag = f"-restore-from={settings.restore.source}"
        yield Reason(Code.FLAG_IGNORED, flag=flag, said=blocker)


def _bootstrap_blocker(model: Model) -> str:
    """Return why this scheduler will not start a new cluster, or "" if it will.

    The text ends a sentence about the existing cluster, to which "it" refers.
    """
    record = model.record
    if record.uninstalling:
        return f"it was uninstalled, so first run etcd-mesos-ctl forget {record.cluster_name}"
    if record.awaits_rebuild:
        return "its record is being rebuilt"
    if is_new(record):
        return ""
    if record.restores:
        return f"it was restored from {record.restores[-1].source}"
    return "it is not new"


def deferred_tls_warnings(model: Model) -> Iterator[Reason]:
    """Yield a warning if new members cannot require TLS, because adopted members do not use it."""
    record = model.record
    settings = model.settings
    if record.is_moving_out:
        return
    if launch_tls_mode(record, settings) != configured_tls_mode(settings):
        yield Reason(Code.TLS_NOT_ENFORCED)


def tls_warnings_after_adoption(model: Model, found: FoundCluster) -> Iterator[Reason]:
    """Yield the warnings about TLS that would apply once the cluster `found` is adopted."""
    adopted = with_adopted_cluster(model, found, now=0.0)  # the warnings do not depend on the time
    return deferred_tls_warnings(adopted)

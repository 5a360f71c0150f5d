"""Which flags have no effect on this cluster, or none yet, and why."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.migration.decisions import taken_in
from etcdmesos.cluster.queries.new_cluster import is_new
from etcdmesos.cluster.queries.tls_mode import configured_tls_mode, launch_tls_mode
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.events import RecordLoaded
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.settings import RunMode
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.etcd.members import FoundCluster
from etcdmesos.statemachine.step import Event


def flag_news(event: Event, before: Model, after: Model) -> Iterator[HistoryEntry]:
    """The warnings about ignored flags, once the record is loaded."""
    if isinstance(event, RecordLoaded) and after.store.loaded and not before.store.loaded:
        kind = HistoryKind.RECORD if after.settings.adopt else HistoryKind.RESTORE
        for reason in ignored_origins(after):
            yield HistoryEntry(kind=kind, text=str(reason), warning=True, reason=str(reason.code))


def ignored_origins(model: Model) -> Iterator[Reason]:
    """Why -adopt or -restore-from is ignored: they apply only to a new cluster."""
    record, settings = model.record, model.settings
    if not (said := _why_not_new(model)):
        return
    adopting = record.move is not None and not (record.moves_out or record.uninstalling)
    if settings.adopt and not adopting:
        yield Reason(Code.FLAG_IGNORED, flag="-adopt", said=said)
    if settings.restore.source is not None:
        flag = f"-restore-from={settings.restore.source}"
        yield Reason(Code.FLAG_IGNORED, flag=flag, said=said)


def _why_not_new(model: Model) -> str:
    """Why this scheduler starts no new cluster; "" if it starts one."""
    record, run_mode = model.record, model.settings.run_mode
    if run_mode is RunMode.UNINSTALL:
        return "-uninstall deletes it"
    if record.uninstalling:
        name = record.cluster_name
        return f"it was uninstalled, so first delete its record with -uninstall={name}"
    if is_new(record) and run_mode is RunMode.RUN:
        return ""
    last = record.restores[-1:]
    return f"it was restored from {last[0].source}" if last else "it is not new"


def deferred_tls(model: Model) -> Iterator[Reason]:
    """That new members cannot insist on TLS, as the members of an adopted cluster have none."""
    record, settings = model.record, model.settings
    if not record.moves_out and launch_tls_mode(record, settings) != configured_tls_mode(settings):
        yield Reason(Code.TLS_NOT_ENFORCED)


def deferred_by_adoption(model: Model, found: FoundCluster) -> Iterator[Reason]:
    """The same before the cluster that was found is adopted."""
    return deferred_tls(taken_in(model, found, 0.0))

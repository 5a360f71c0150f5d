"""These queries explain why this scheduler cannot act yet."""

from __future__ import annotations

from etcdmesos.cluster.queries.new_cluster import is_new, new_cluster_blocker
from etcdmesos.cluster.queries.stale_record import newer_than_record
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Leadership, Model


def readiness_blocker(model: Model) -> Reason | None:
    """Why this scheduler can't act yet: it lacks the leadership, the record, or a subscription to
    the master; None when it has them."""
    store, mesos, record = model.store, model.mesos, model.record
    if not model.leadership.held:
        return _standby_reason(model.leadership)
    if store.rebuilding:
        return Reason(Code.REBUILDING_RECORD)
    if not store.loaded:
        return Reason(Code.WAITING_FOR_RECORD, said=store.reason)
    if tasks := newer_than_record(model):
        return Reason(Code.RECORD_OUTDATED, tasks=tasks)
    if mesos.subscribed or model.framework_is_over:
        return None
    if mesos.removed:
        name, framework = model.settings.cluster_name, record.framework_id
        return Reason(Code.FRAMEWORK_REMOVED, cluster=name, framework=framework)
    # A new framework is not registered before it may begin a cluster.
    found = (
        new_cluster_blocker(model) if mesos.state is not None and not record.framework_id else None
    )
    return found or Reason(Code.WAITING_FOR_MASTER, said=mesos.reason)


def _standby_reason(leadership: Leadership) -> Reason:
    if leadership.epoch:
        return Reason(Code.LEADERSHIP_SUSPENDED, said=leadership.reason)
    if leadership.holder:
        return Reason(Code.STANDBY, holder=leadership.holder)
    return Reason(Code.WAITING_FOR_ELECTION, said=leadership.reason)


def reconciliation_blocker(model: Model) -> Reason | None:
    """What the master has yet to report before anything is decided; None for nothing.

    Its state is needed only for a new cluster, as another one of that name may exist.
    """
    mesos = model.mesos
    if mesos.unaccounted:
        return Reason(Code.WAITING_FOR_TASK_STATES, tasks=tuple(sorted(mesos.unaccounted)))
    if mesos.state is None and is_new(model.record):
        return Reason(Code.WAITING_FOR_MASTER_STATE)
    return None

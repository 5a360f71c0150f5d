"""These queries explain why this scheduler cannot act yet."""

from etcdmesos.cluster.queries.new_cluster import is_new, registration_blocker
from etcdmesos.cluster.queries.stale_record import newer_than_record
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Leadership, Model


def readiness_blocker(model: Model) -> Reason | None:
    """Return why this scheduler cannot act yet, or None.

    The scheduler needs the leadership, the latest record and a subscription to the master.
    """
    store, mesos, record = model.store, model.mesos, model.record
    if not model.leadership.held:
        return _standby_reason(model.leadership)
    if model.rebuilding and (store.loaded or not store.reason):
        return Reason(Code.REBUILDING_RECORD)
    if not store.loaded or model.operator_task.forget_requested:
        return Reason(Code.WAITING_FOR_RECORD, said=store.reason)
    if tasks := newer_than_record(model):
        return Reason(Code.RECORD_OUTDATED, tasks=tasks)
    if mesos.subscribed or model.framework_uninstalled:
        return None
    if mesos.framework_removed:
        name = model.settings.cluster_name
        framework = record.framework_id
        return Reason(Code.FRAMEWORK_REMOVED, cluster=name, framework=framework)
    return subscription_wait_reason(model)


def subscription_wait_reason(model: Model) -> Reason:
    """Explain why this scheduler has not subscribed to the master yet."""
    mesos = model.mesos
    blocker = None if mesos.master_state is None else registration_blocker(model)
    return blocker or Reason(Code.WAITING_FOR_MASTER, said=mesos.reason)


def knows_cluster(model: Model) -> bool:
    """Return whether clients can rely on the record to name the current cluster.

    An empty record proves nothing, because it may have been lost while the cluster serves.
    """
    has_record = model.store.loaded and not model.rebuilding and not is_new(model.record)
    return has_record and not newer_than_record(model)


def _standby_reason(leadership: Leadership) -> Reason:
    """Explain why this scheduler is not the active one."""
    has_led_before = bool(leadership.epoch)
    if has_led_before:
        return Reason(Code.LEADERSHIP_SUSPENDED, said=leadership.reason)
    if leadership.holder:
        return Reason(Code.STANDBY, holder=leadership.holder)
    return Reason(Code.WAITING_FOR_ELECTION, said=leadership.reason)


def reconciliation_blocker(model: Model) -> Reason | None:
    """Return what the master must still report before the scheduler decides anything, or None.

    Only a new cluster needs the master's state, because a cluster with its name may already exist.
    """
    mesos = model.mesos
    if mesos.unreconciled_tasks:
        return Reason(Code.WAITING_FOR_TASK_STATES, tasks=tuple(sorted(mesos.unreconciled_tasks)))
    if mesos.master_state is None and is_new(model.record):
        return Reason(Code.WAITING_FOR_MASTER_STATE)
    return None

"""When may an empty cluster be bootstrapped?  Only if all of this holds:

1. The record is new: no member has served, and none is launched.
2. Its origin is `empty`.  The origin is saved with the first write of the record: -restore-from
   makes it `backup`, -adopt `adopted`, and -rebuild-record `established`.  So does the sight of
   another framework of this name with tasks.  It never becomes `empty` again, so a scheduler that
   lacks the flag, or no longer sees those tasks, keeps waiting.  -uninstall deletes the record.
3. The master's state shows that no cluster of this name can be running: the master hides no
   frameworks, expects no agent to register again, and has no such framework with tasks.

The third also holds for a new cluster that is restored or adopted.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Granted, Verdict, Wait
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Origin, Record
from etcdmesos.cluster.state.settings import RunMode, Settings


def may_bootstrap_empty(model: Model) -> Verdict:
    """The gate's rule for `BootstrapEmpty`."""
    record = model.record
    if (reason := obstacle(model)) is not None:
        return Wait(reason)
    if is_new(record) and record.origin is Origin.EMPTY:
        return Granted()
    return Wait(_never_empty(record))


def is_new(record: Record) -> bool:
    """Whether the record has no cluster yet."""
    return not (record.served or record.members)


def awaits(record: Record, origin: Origin) -> bool:
    """Whether the record has no cluster yet, and is to get one of that origin."""
    return is_new(record) and record.origin is origin


def with_origin(record: Record, settings: Settings) -> Record:
    """`record` with the origin that the flags name, if it is new and they name one."""
    if not is_new(record) or record.restore is not None:
        return record
    if settings.run_mode is RunMode.REBUILD:
        return evolve(record, starts_from=Origin.ESTABLISHED)
    if settings.adopt:
        return evolve(record, starts_from=Origin.ADOPTED)
    if settings.restore.source is not None:
        return evolve(record, starts_from=Origin.BACKUP)
    return record


def note_existing_cluster(context: Context) -> Context:
    """Save that a cluster of this name exists: its tasks may end, but its data stays."""
    model = context.model
    if model.in_charge and awaits(model.record, Origin.EMPTY) and _namesake(model) is not None:
        return context.update_record(starts_from=Origin.ESTABLISHED)
    return context


def obstacle(model: Model) -> Reason | None:
    """Why a new record must not get a cluster from any source now; None if it may, or has one."""
    state, record = model.mesos.state, model.record
    if not is_new(record):
        return None
    if state is None:
        return Reason(Code.WAITING_FOR_MASTER_STATE)
    listed = {framework.id for framework in state.frameworks}
    if model.mesos.subscribed and record.framework_id not in listed:
        return Reason(Code.FRAMEWORKS_HIDDEN, framework=record.framework_id)
    if state.outstanding_agents:
        return Reason(Code.WAITING_FOR_AGENTS, count=state.outstanding_agents)
    if (namesake := _namesake(model)) is not None:
        return namesake
    return _never_empty(record) if record.origin is Origin.ESTABLISHED else None


def _namesake(model: Model) -> Reason | None:
    """That another framework of this name has tasks; None if the master shows none."""
    for framework in model.mesos.state.frameworks if model.mesos.state is not None else ():
        tasks = tuple(sorted(task.id for task in framework.tasks))
        if (tasks or framework.uses_agents) and framework.id != model.record.framework_id:
            return Reason(Code.FRAMEWORK_NAME_TAKEN, framework=framework.id, tasks=tasks)
    return None


def _never_empty(record: Record) -> Reason:
    flag = {Origin.BACKUP: "-restore-from", Origin.ADOPTED: "-adopt"}.get(record.origin)
    code = Code.CLUSTER_EXISTED if flag is None else Code.ORIGIN_FLAG_MISSING
    return Reason(code, cluster=record.cluster_name, flag=flag or "")

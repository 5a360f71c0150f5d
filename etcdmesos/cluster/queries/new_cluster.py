"""These queries decide whether a new record may get a cluster."""

from __future__ import annotations

from collections.abc import Iterable

from etcdmesos.backups.manifest import origin_in, origin_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Origin, Record
from etcdmesos.mesos.resources import Claim, Resource, claim_of


def is_new(record: Record) -> bool:
    """Return whether `record` has no cluster yet: it has no members, and none has ever served."""
    return not (record.served or record.members)


def awaits_origin(record: Record, origin: Origin) -> bool:
    """Return whether `record` has no cluster yet, and expects its data to come from `origin`."""
    return is_new(record) and record.origin is origin


def is_half_rebuilt(record: Record) -> bool:
    """Return whether the rebuild of a lost record has found data, but added no members yet."""
    # A rebuild first saves each data directory that it finds as a former member's (`leftovers`).
    return (
        bool(record.leftovers)
        and awaits_origin(record, Origin.ESTABLISHED)
        and not record.uninstalling
    )


def frameworks_with_volumes(model: Model) -> tuple[str, ...]:
    """Return the IDs of earlier frameworks that still have volumes of this cluster."""
    state = model.mesos.master_state
    if state is None or not state.idle_volumes:
        return ()
    volumes = (volume for agent in state.idle_volumes for volume in agent.resources)
    return tuple(sorted({claim.framework_id for claim in earlier_claims(model, volumes)}))


def earlier_claims(model: Model, volumes: Iterable[Resource]) -> list[Claim]:
    """Return the reservation labels of the `volumes` that belong to an earlier framework.

    Only volumes for this cluster's name count.  A framework is ignored if it was torn down, has
    another name, or the operator has abandoned its data.
    """
    state, settings = model.mesos.master_state, model.settings
    ignored_ids = {model.record.framework_id, *(state.unrelated_frameworks if state else ())}
    # An origin is the hash of a framework's ID, and is part of the name of each of its backups.
    abandoned_origins = {origin_in(backup_name) for backup_name in settings.start_empty}
    abandoned_origins.update(model.endings.ended_origins)  # uninstalled or forgotten clusters
    return [
        claim
        for claim in filter(None, map(claim_of, volumes))
        if claim.cluster == settings.cluster_name
        and claim.framework_id not in ignored_ids
        and origin_of(claim.framework_id) not in abandoned_origins
    ]


def new_cluster_blocker(model: Model) -> Reason | None:
    """Return why no cluster may be bootstrapped, restored or adopted for a new record, or None.

    The master's state must rule out that a cluster with this name already exists.
    """
    master_state, record = model.mesos.master_state, model.record
    if not is_new(record):
        return None
    if master_state is None:
        return Reason(Code.WAITING_FOR_MASTER_STATE)
    listed = {framework.id for framework in master_state.frameworks}
    # If the master hides even our own framework, it may also hide another one with this name.
    if model.mesos.subscribed and record.framework_id not in listed:
        return Reason(Code.FRAMEWORKS_HIDDEN, framework=record.framework_id)
    # An agent that has yet to register again may run the tasks of such a framework.
    if master_state.outstanding_agents:
        return Reason(Code.WAITING_FOR_AGENTS, count=master_state.outstanding_agents)
    if (name_conflict := name_conflict_blocker(model)) is not None:
        return name_conflict
    # Old volumes block only an empty start.  Otherwise the operator has chosen the data to use.
    if record.origin is Origin.EMPTY and (frameworks := frameworks_with_volumes(model)):
        return Reason(Code.EARLIER_CLUSTER_HAS_VOLUMES, frameworks=frameworks)
    # Even a new record notes this, after -rebuild-record or an earlier name conflict.
    cluster_existed = record.origin is Origin.ESTABLISHED
    return empty_bootstrap_blocker(record) if cluster_existed else None


def name_conflict_blocker(model: Model) -> Reason | None:
    """Return a blocker if another framework with this name has tasks, or None."""
    master_state = model.mesos.master_state
    if master_state is None:
        return None
    for framework in master_state.frameworks:  # only those with this name are listed
        tasks = tuple(sorted(task.id for task in framework.tasks))
        # ACLs may hide the tasks, but their use of resources still shows.
        has_tasks = tasks or framework.uses_agents
        if has_tasks and framework.id != model.record.framework_id:
            return Reason(Code.FRAMEWORK_NAME_TAKEN, framework=framework.id, tasks=tasks)
    return None


def empty_bootstrap_blocker(record: Record) -> Reason:
    """Explain why `record` forbids an empty cluster.

    Either the cluster has existed before, or the record expects -restore-from or -adopt and this
    scheduler lacks that flag.
    """
    flag = {Origin.BACKUP: "-restore-from", Origin.ADOPTED: "-adopt"}.get(record.origin)
    code = Code.CLUSTER_EXISTED if flag is None else Code.ORIGIN_FLAG_MISSING
    return Reason(code, cluster=record.cluster_name, flag=flag or "")

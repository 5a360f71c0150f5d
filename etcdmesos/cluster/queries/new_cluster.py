"""These queries decide whether a new record may get a cluster."""

from collections.abc import Iterable

from etcdmesos.backups.manifest import origin_in, origin_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Origin, Record
from etcdmesos.mesos.resources import Claim
from etcdmesos.mesos.roles import NO_VOLUMES


def is_new(record: Record) -> bool:
    """Return whether `record` has no cluster yet: it has no members, and none has ever served."""
    return not (record.served or record.members)


def awaits_origin(record: Record, origin: Origin) -> bool:
    """Return whether `record` has no cluster yet, and expects its data to come from `origin`."""
    return is_new(record) and record.origin is origin


def is_half_rebuilt(record: Record) -> bool:
    """Return whether the rebuild of a lost record has found data, but added no members yet."""
    # A rebuild first saves each data directory that it finds as a former member's (`leftovers`).
    return bool(record.leftovers) and record.awaits_rebuild


def frameworks_with_volumes(model: Model) -> tuple[str, ...]:
    """Return the IDs of earlier frameworks that still have volumes of this cluster."""
    state = model.mesos.master_state
    claims = earlier_claims(model, state.idle_claims if state else ())
    return tuple(sorted({claim.framework_id for claim in claims}))


def earlier_claims(model: Model, claims: Iterable[Claim]) -> list[Claim]:
    """Return those of the volumes' `claims` that belong to an earlier framework of this cluster."""
    return [claim for claim in claims if _is_earlier(model, claim)]


def _is_earlier(model: Model, claim: Claim) -> bool | None:
    """Return whether an earlier framework of this cluster owns a volume, or None if unknown.

    A framework is ignored if it has another name, or -start-empty gives it up.  Its removal by
    Mesos says nothing about its data.
    """
    state, origin = model.mesos.master_state, origin_of(claim.framework_id)
    is_unrelated = state is not None and claim.framework_id in state.unrelated_frameworks
    is_current = claim.framework_id == model.record.installation_id
    if is_unrelated or is_current or origin in given_up_origins(model):
        return False
    if claim.cluster:
        return claim.cluster == model.settings.cluster_name
    # Earlier versions stored no cluster name with a volume on an operator's reservation.
    is_related = state is not None and claim.framework_id in state.related_frameworks
    is_noted = origin in (*model.record.earlier_origins, *model.endings.served_origins)
    return True if is_related or is_noted else None


def unknown_owner_blocker(model: Model) -> Reason | None:
    """Return a blocker if some volumes may be this cluster's or another's, or None."""
    claims = model.mesos.master_state.idle_claims if model.mesos.master_state else ()
    ids = tuple(sorted({c.framework_id for c in claims if _is_earlier(model, c) is None}))
    origins = ",".join(sorted({*model.settings.start_empty, *map(origin_of, ids)}))
    return Reason(Code.VOLUME_OWNER_UNKNOWN, frameworks=ids, origins=origins) if ids else None


def hidden_volumes_blocker(model: Model) -> Reason | None:
    """Return a blocker if this cluster uses volumes, and ACLs may hide some of them, or None."""
    state, copies = model.mesos.master_state, model.record.leftovers
    uses_volumes = model.settings.volumes or any(copy.member.volume_size for copy in copies)
    # Only once the role has a framework can the master show that ACLs do not hide the role.
    is_hidden = model.mesos.subscribed and state is not None and state.may_hide_volumes
    instead = NO_VOLUMES if starts_with_volumes(model) and not copies else ""
    hidden = Reason(Code.DATA_HIDDEN, acls=("view_roles",), instead=instead)
    return hidden if uses_volumes and is_hidden else None


def starts_with_volumes(model: Model) -> bool:
    """Return whether a new cluster is to get volumes.  It can still do without them."""
    record = model.record
    is_planned = is_new(record) and not (record.awaits_rebuild or record.uninstalling)
    return is_planned and model.settings.volumes is not None


def given_up_origins(model: Model) -> set[str]:
    """Return the clusters that -start-empty names.  An origin is the hash of a framework's ID."""
    return {origin_in(name) or name for name in model.settings.start_empty}


def origins_seen_in_mesos(model: Model) -> set[str]:
    """Return the earlier clusters that have tasks, even exited ones, or volumes."""
    state = model.mesos.master_state
    with_tasks = (
        framework.id
        for framework in (state.frameworks if state else ())
        if (framework.tasks or framework.completed) and framework.id != model.record.framework_id
    )
    origins = set(map(origin_of, (*with_tasks, *frameworks_with_volumes(model))))
    return origins - given_up_origins(model)


def earlier_origins(model: Model) -> set[str]:
    """Return the earlier clusters that have left a trace other than backups, and never ended."""
    catalogue = model.backups.catalogue
    remembered = {*model.record.earlier_origins, *model.endings.served_origins}
    ended = {*model.endings.ended_origins, *(catalogue.uninstalled if catalogue else ())}
    return origins_seen_in_mesos(model) | (remembered - ended - given_up_origins(model))


def earlier_cluster_blocker(model: Model) -> Reason | None:
    """Return a blocker if the trace of an earlier cluster forbids an empty one, or None."""
    if not earlier_origins(model):
        return None
    return Reason(
        Code.CLUSTER_EXISTED, cluster=model.record.cluster_name, origins=_start_empty_value(model)
    )


def _start_empty_value(model: Model) -> str:
    """Return the -start-empty that gives up the earlier clusters, with those that it names now."""
    return ",".join(sorted({*model.settings.start_empty, *earlier_origins(model)}))


def registration_blocker(model: Model) -> Reason | None:
    """Return why a record without a framework may not register one yet, or None."""
    record = model.record
    if record.framework_id:
        return None
    if not record.first_framework_id:
        return new_cluster_blocker(model)
    if model.mesos.master_state is None:
        return Reason(Code.WAITING_FOR_MASTER_STATE)
    # Another framework may have taken the place of the removed one already.
    return name_conflict_blocker(model)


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
    if (name_conflict := name_conflict_blocker(model)) is not None:
        return name_conflict
    # Even a new record notes this, after `rebuild` or an earlier name conflict.
    if record.origin in (Origin.ESTABLISHED, Origin.REBUILT):
        return empty_bootstrap_blocker(record)
    if frameworks := frameworks_with_volumes(model):
        origins = _start_empty_value(model)
        return Reason(Code.EARLIER_CLUSTER_HAS_VOLUMES, frameworks=frameworks, origins=origins)
    if (doubt := unknown_owner_blocker(model) or hidden_volumes_blocker(model)) is not None:
        return doubt
    # Other traces block only an empty start: they remain long after the data is gone.
    trace = earlier_cluster_blocker(model) if record.origin is Origin.EMPTY else None
    if master_state.outstanding_agents:
        # An agent that has yet to register again may run an earlier cluster's tasks.  A known trace
        # comes first, because it needs the operator whether or not that agent returns.
        return trace or Reason(Code.WAITING_FOR_AGENTS, count=master_state.outstanding_agents)
    return trace if origins_seen_in_mesos(model) else None


def name_conflict_blocker(model: Model) -> Reason | None:
    """Return a blocker if another framework with this name has tasks that may run, or None."""
    master_state = model.mesos.master_state
    if master_state is None:
        return None
    for framework in master_state.frameworks:  # only those with this name are listed
        tasks = tuple(sorted(task.id for task in framework.live_tasks))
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
    name = record.cluster_name
    if flag is None:
        return Reason(Code.CLUSTER_EXISTED, cluster=name, uninstall=name)
    return Reason(Code.ORIGIN_FLAG_MISSING, cluster=name, flag=flag)

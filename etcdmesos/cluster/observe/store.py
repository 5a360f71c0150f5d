"""These actions apply the record store's responses to loading, saving and archiving the record.

A scheduler that becomes active claims the record by saving it with a higher epoch.  It exits when
it finds that another scheduler has done the same.
"""

from attrs import evolve

from etcdmesos.cluster.configuration import after_takeover, select_settings
from etcdmesos.cluster.queries.configured import own_settings
from etcdmesos.cluster.queries.members import share_an_agent
from etcdmesos.cluster.queries.new_cluster import is_new
from etcdmesos.cluster.queries.tls_mode import with_usable_tls
from etcdmesos.cluster.safety.origin import with_origin
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import (
    Context,
    MembershipView,
    OperatorTask,
    StoreLink,
    saved_final_statuses,
    without_obsolete_tasks,
)
from etcdmesos.cluster.state.record import BY_DRAIN, Member, Origin, Pause, Record
from etcdmesos.cluster.state.record import Step as MemberStep
from etcdmesos.cluster.state.settings import AUTO_COMPACTION, Settings
from etcdmesos.cluster.storage.volumes import save_unknown_volumes
from etcdmesos.statemachine.asking import exponential_backoff
from etcdmesos.statemachine.context import event_of

FIRST_SAVE_SEQUENCE = 1
"""The save that claims an epoch has this sequence number."""


def handle_record_loaded(context: Context) -> Context:
    """Put the loaded record into the model, apply the flags to it, and claim it with a new epoch.

    A standby only keeps the record for its status.  The scheduler exits if its flags do not fit the
    record, or if another scheduler has taken over.
    """
    loaded: Record | None = event_of(context, e.RecordLoaded).record
    settings = own_settings(context.model)
    leadership = context.model.leadership
    store = context.model.store
    own_epoch = leadership.epoch  # This is 0 until this scheduler has claimed the record.
    leadership_suspended = own_epoch and not leadership.held
    if store.read_is_stale or leadership_suspended:
        # A stale read is one that began before this scheduler became active.
        return context.update(store=evolve(store, read_is_stale=False))
    if loaded is None and leadership.held and context.model.rebuilding:
        context = begin_rebuild(context)  # The former record has been archived.
        loaded = context.model.record
    record = record_to_use(loaded, settings)
    if error := settings_error(record, settings):
        return context.emit(c.Exit(status=2, reason=error))
    if not leadership.held:
        standby_link = StoreLink(next_load_at=context.now + settings.standby_look)
        return context.update(record=record, store=standby_link)
    if own_epoch and record.epoch > own_epoch:
        reason = "another scheduler has taken over this cluster"
        return context.emit(c.Exit(status=1, reason=reason))
    record = with_usable_tls(with_origin(_claimed_record(context, record), settings), settings)
    record = after_takeover(context.model, record).record
    context = select_settings(_activate_record(context, record))
    return save_unknown_volumes(context, [held.offer for held in context.model.offers.values()])


def record_to_use(stored: Record | None, settings: Settings) -> Record:
    """Return the `stored` record, or a new one if there is none or this is a new installation.

    A scheduler with another CA than the uninstalled cluster's was never one of its schedulers.
    """
    own = set(settings.tls.authorities if settings.tls else ())
    former = stored.uninstalled_by if stored else None
    if stored and not (own and former is not None and own.isdisjoint(former)):
        return stored
    return Record(
        cluster_name=settings.cluster_name,
        framework_name=settings.framework_name,
        epoch=stored.epoch if stored else 0,
        target_size=settings.cluster_size,
        auto_compaction=AUTO_COMPACTION,
    )


def begin_rebuild(context: Context) -> Context:
    """Replace the record by one without a cluster, which `plan_rebuild` then fills."""
    model, record = context.model, context.model.record
    if not is_new(record) or model.operator_task.rebuild_requested:
        record = Record(
            cluster_name=record.cluster_name,
            framework_name=record.framework_name,
            framework_id=record.framework_id,
            first_framework_id=record.first_framework_id,
            role=record.role,
            epoch=record.epoch,
            sequence=record.sequence,
            target_size=record.target_size,
            generation=record.generation,
            doubtful_volumes=record.doubtful_volumes,
            operations=record.operations,
            auto_compaction=record.auto_compaction,
            config=record.config,
            revoked=record.revoked,
            backup_target=record.backup_target,
        )
    # What was read from the master and from etcd may be outdated too.  The master is read again a
    # moment later, when it has received the launches that are still on their way.
    mesos = evolve(model.mesos, master_state=None, read_state_at=context.now + 1.0)
    return context.update(
        record=evolve(record, starts_from=Origin.REBUILT, restore=None),
        mesos=evolve(mesos, framework_removed=False),
        membership=MembershipView(),
        operator_task=OperatorTask(),
    )


def _claimed_record(context: Context, record: Record) -> Record:
    """Return the loaded `record` with this scheduler's epoch and its unsaved observations."""
    model = context.model
    own_epoch = model.leadership.epoch  # This is 0 until this scheduler has claimed the record.
    if not own_epoch or record.epoch < own_epoch or model.store.epoch_claim_failed:
        # Claim an epoch above the stored one.  This is also needed if the first claim was not
        # confirmed, because another scheduler may have claimed the same epoch since.
        record = evolve(record, epoch=max(own_epoch, record.epoch + 1), sequence=0)
    if own_epoch:
        record = _merge_observed_facts(record, model.record)
    if record.pause is not None:
        pause = _correct_for_clock_skew(record.pause, model.unix_time(context.now))
        record = evolve(record, pause=pause)
    return record


def _activate_record(context: Context, record: Record) -> Context:
    """Put the loaded `record` into the model, and drop the tasks and kills that contradict it."""
    model = context.model
    # Forget dead tasks that the stored record does not have.  If a save failed, their launch was
    # never sent, and their IDs may now be used for real tasks.
    tasks = without_obsolete_tasks(model.tasks, record)
    is_first_load = not model.leadership.epoch
    return context.update_member_views(joining_since=None).update(
        record=record,
        tasks={**saved_final_statuses(record), **tasks},
        # Stop killing tasks that still belong to a member: the save that removed the member may
        # have failed.  The planners repeat any kill that is still needed.
        pending_kills={
            task_id: kill
            for task_id, kill in model.pending_kills.items()
            if record.member_of_task(task_id) is None
        },
        leadership=evolve(model.leadership, epoch=record.epoch),
        store=StoreLink(
            loaded=True,
            next_load_at=model.store.next_load_at,
            saves_failed=model.store.saves_failed,
        ),
        start_attempt_since=context.now,
        # Any members in the first record that we load were launched by an earlier scheduler.
        start_attempt_inherited=model.start_attempt_inherited or is_first_load,
    )


def _correct_for_clock_skew(pause: Pause, unix_now: float) -> Pause:
    """Return `pause`, shifted so that it does not begin after `unix_now`.

    If it begins in the future, the previous scheduler's clock was ahead.  The pause must not last
    longer because of that.
    """
    skew = max(0.0, pause.since - unix_now)
    until = pause.until - skew if pause.until else 0.0  # 0 means no time limit
    return evolve(pause, since=pause.since - skew, until=until)


def settings_error(record: Record, settings: Settings) -> str:
    """Return an error message if this scheduler's flags do not fit the stored record, or ""."""
    if record.cluster_name != settings.cluster_name:
        return (
            f"-cluster-name={settings.cluster_name}, but the record of framework "
            f"{record.framework_name} belongs to cluster {record.cluster_name}"
        )
    one_per_agent = record.config is None and settings.single_instance_per_agent
    if one_per_agent and share_an_agent(record.members):
        return "two members run on one agent: set -single-instance-per-slave=false"
    return "" if record.uninstalling else missing_ca_error(record, settings)


def missing_ca_error(record: Record, settings: Settings) -> str:
    """Return an error if the members need certificates that this scheduler lacks, or ""."""
    uses_tls = any(member.scheme == "https" for member in record.members)
    if settings.tls is None and uses_tls:
        return (
            "-ca-cert-file and -ca-key-file are missing: the existing members use TLS, and refuse "
            "connections without a certificate"
        )
    return ""


def handle_record_exposed(context: Context) -> Context:
    """Store why other ZooKeeper clients can change the record, or "" if they cannot.

    The reason is only displayed, because only ZooKeeper's administrator can fix it.
    """
    return context.update(record_exposure=event_of(context, e.RecordExposed).reason)


def handle_record_archived(context: Context) -> Context:
    """After the record is archived, exit if the operator asked to forget the cluster.

    Otherwise load again, which begins the rebuild.
    """
    name = event_of(context, e.RecordPutAside).name
    settings = context.model.settings
    if context.model.operator_task.forget_requested:
        reason = (
            f"the record of cluster {settings.cluster_name} was archived as {name}; the next "
            "scheduler to start will bootstrap a new cluster, unless agents have this one's volumes"
        )
        return context.emit(c.Exit(status=0, reason=reason))
    return context.update(store=StoreLink())


def _merge_observed_facts(stored: Record, in_memory: Record) -> Record:
    """Return the reloaded record `stored`, plus the observations that only `in_memory` has.

    Observations that could not be saved must be kept, because Mesos and executors report them only
    once.  Decisions that were not saved are dropped.
    """
    if in_memory.framework_id:
        stored = evolve(
            stored,
            framework_id=in_memory.framework_id,
            first_framework_id=in_memory.first_framework_id,
        )
    if in_memory.generation != stored.generation:
        # The observations are of another generation of the cluster, whose revisions may be higher.
        return stored
    return evolve(
        stored,
        served=stored.served or in_memory.served,
        cluster_id=stored.cluster_id or in_memory.cluster_id,
        highest_revision=max(stored.highest_revision, in_memory.highest_revision),
        members=tuple(_merge_member_facts(m, in_memory.member(m.name)) for m in stored.members),
    )


_OBSERVED_STEPS = (MemberStep.LAUNCHING, MemberStep.JOINING, MemberStep.VOTER)
"""A member passes through these steps in this order, by observation and not by decision."""


def _same_latest_tasks(stored: Member, in_memory: Member) -> bool:
    """Return whether two versions of a member, as stored and in memory, end with the same tasks.

    `in_memory` may have fewer, because earlier tasks are dropped once the newest one has the data.
    """
    task_ids = [task.id for task in in_memory.tasks]
    return task_ids == [task.id for task in stored.tasks[-len(task_ids) :]]


def _merge_member_facts(stored: Member, in_memory: Member | None) -> Member:
    """Return the reloaded member `stored`, plus the observations that only `in_memory` has.

    What Mesos, etcd or the executor has reported is kept.  Our own unsaved decisions are dropped.
    """
    if in_memory is None or not in_memory.tasks or not _same_latest_tasks(stored, in_memory):
        return stored
    if in_memory.generation != stored.generation:
        return stored  # The observations are of another generation of the cluster.
    # A replacement is our own decision, except for a drain, which is reported once.
    leaving = BY_DRAIN if in_memory.replace_reason == BY_DRAIN else stored.replace_reason
    stored = evolve(stored, tasks=in_memory.tasks, replace_reason=leaving)
    # Keep the progress from launching to joining to voter, which is observed and not decided.
    if stored.step not in _OBSERVED_STEPS or in_memory.step not in _OBSERVED_STEPS:
        return stored
    if _OBSERVED_STEPS.index(in_memory.step) < _OBSERVED_STEPS.index(stored.step):
        return stored
    # `in_memory` has come at least as far, so take all its fields, except for the decisions to
    # replace or restart the member.
    return evolve(
        in_memory, replace_reason=stored.replace_reason, restart_reason=stored.restart_reason
    )


def handle_record_unavailable(context: Context) -> Context:
    """Retry a failed read of the record later.  A damaged record needs the operator.

    The active scheduler exits if it is denied access, or if a newer version wrote the record.  A
    standby that can read the record may then take over.
    """
    event = event_of(context, e.RecordUnavailable)
    store = context.model.store
    if store.read_is_stale:
        # The read began before this scheduler became active, so ignore its result.
        return context.update(store=evolve(store, read_is_stale=False))
    reason = event.reason
    if event.forbidden and context.model.leadership.held:
        return context.emit(c.Exit(status=1, reason=reason))
    if event.unreadable and context.model.leadership.held:
        if event.too_new:
            return context.emit(c.Exit(status=1, reason=reason))
        reason += "; making no changes until you restore the record or run etcd-mesos-ctl rebuild"
    wait = context.model.settings.read_record_again
    return context.update(
        store=StoreLink(
            unreadable=event.unreadable,
            reason=reason,
            next_load_at=context.now + wait,
            epoch_claim_failed=store.epoch_claim_failed,
        )
    )


def handle_save_failed(context: Context) -> Context:
    """Reload the record after a failed save, because it is unknown which version is stored.

    Exit instead if another scheduler has written the record, or if this one may not write it.
    """
    event = event_of(context, e.SaveFailed)
    if event.conflict:
        return context.emit(
            c.Exit(status=1, reason="another scheduler has written this cluster's record")
        )
    if event.forbidden:
        # A standby with write access can take over only after this scheduler has exited.
        return context.emit(c.Exit(status=1, reason=event.reason))
    store = context.model.store
    settings = context.model.settings
    min_delay, max_delay = settings.save_again_first, settings.save_again_most
    last_reload_at = store.next_load_at  # That time has passed, as a save follows a load.
    # The backoff grows only while saves keep failing soon after each reload.
    soon_after_reload = context.now < last_reload_at + max_delay
    failures = store.saves_failed + 1 if soon_after_reload else 1
    wait = exponential_backoff(min_delay, max_delay, failures)
    return context.update(
        store=StoreLink(
            reason=event.reason,
            next_load_at=context.now + wait,
            # A new leader claims its epoch with its first save.
            epoch_claim_failed=context.model.record.sequence == FIRST_SAVE_SEQUENCE,
            saves_failed=failures,
        )
    )

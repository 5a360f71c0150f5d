"""What the record store says."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.membership.target_size import with_size_given
from etcdmesos.cluster.migration.members import uninstall_blocker
from etcdmesos.cluster.queries.new_cluster import awaits, reads_copies
from etcdmesos.cluster.queries.protections import with_protections
from etcdmesos.cluster.queries.tls_mode import with_usable_tls
from etcdmesos.cluster.safety.origin import with_origin
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model, StoreLink, ended_on_record, still_known
from etcdmesos.cluster.state.record import BY_DRAIN, Member, Origin, Pause, Record
from etcdmesos.cluster.state.record import Step as MemberStep
from etcdmesos.cluster.state.settings import AUTO_COMPACTION, RunMode, Settings
from etcdmesos.cluster.volumes import note_volumes, with_abandoned
from etcdmesos.statemachine.asking import doubling
from etcdmesos.statemachine.context import event_of

FIRST_SAVE = 1
"""The sequence number of the save that claims an epoch."""


def take_record(context: Context) -> Context:
    """Hold the stored record, and raise its epoch: from here on it is ours.

    A standby only keeps it to be shown.
    """
    loaded: Record | None = event_of(context, e.RecordLoaded).record
    settings, leadership, store = (
        context.model.settings,
        context.model.leadership,
        context.model.store,
    )
    ours = leadership.epoch
    if store.stale or (ours and not leadership.held):
        return context.update(store=evolve(store, stale=False))
    record = loaded or Record(
        cluster_name=settings.cluster_name,
        framework_name=settings.framework_name,
        target_size=settings.cluster_size,
        auto_compaction=AUTO_COMPACTION,
    )
    if mistake := _mistake(record, settings):
        return context.emit(c.Exit(status=2, reason=mistake))
    if not leadership.held:
        again = StoreLink(load_at=context.now + settings.standby_look)
        return context.update(record=record, store=again)
    if loaded is None and ours and context.model.record.uninstalling:
        return context.emit(c.Exit(status=0, reason=uninstalled(context.model)))
    if loaded is None and settings.run_mode in (RunMode.UNINSTALL, RunMode.FORGET):
        reason = f"there is no record of cluster {settings.cluster_name}"
        return context.emit(c.Exit(status=2, reason=reason))

    if ours and record.epoch > ours:
        return context.emit(
            c.Exit(status=1, reason="another scheduler has taken over this cluster")
        )
    if not ours or record.epoch < ours or store.doubtful:
        # Also when our first save never arrived: an epoch once claimed is not claimed again.
        record = evolve(record, epoch=max(ours, record.epoch + 1), sequence=0)
    if ours:
        record = _with_what_was_seen(record, context.model.record)
    if record.pause is not None:
        pause = _on_this_clock(record.pause, context.model.unix_time(context.now))
        record = evolve(record, pause=pause)
    if settings.run_mode is RunMode.UNINSTALL:
        record = evolve(record, uninstalling=True)
    elif settings.run_mode is not RunMode.FORGET:
        record = with_origin(with_size_given(record, settings), settings)
    if settings.auto_compaction:
        record = evolve(record, auto_compaction=settings.auto_compaction)
    record = with_protections(with_usable_tls(record, settings), context.model)

    # Of tasks that were never on record (their launch was not let out), nothing is remembered:
    # their names may be used now, for the first time.
    tasks = still_known(context.model.tasks, record)
    mesos = context.model.mesos
    context = context.emit(*[c.Acknowledge(status=one) for one in mesos.unacknowledged.values()])
    context = context.update(
        mesos=evolve(mesos, unacknowledged={}),
        record=record,
        tasks={**ended_on_record(record), **tasks},
        # Whom a write that did not arrive made one of the past is not: the plans ask again.
        kills={i: kill for i, kill in context.model.kills.items() if record.owner(i) is None},
        leadership=evolve(leadership, epoch=record.epoch),
        store=StoreLink(
            loaded=True,
            rebuilding=reads_copies(record)
            or (settings.run_mode is RunMode.REBUILD and awaits(record, Origin.ESTABLISHED)),
            load_at=store.load_at,
            saves_failed=store.saves_failed,
        ),
        attempt_since=context.now,
        attempt_taken_over=context.model.attempt_taken_over or not ours,
        joining_since={},
    )
    return note_volumes(context, [held.offer for held in context.model.offers.values()])


def _on_this_clock(pause: Pause, now: float) -> Pause:
    """`pause` by the clock of the scheduler that takes over at `now`.  If it began in the future,
    the former scheduler's clock was ahead; the pause must not last longer because of that."""
    ahead = max(0.0, pause.since - now)
    until = pause.until - ahead if pause.until else 0.0
    return evolve(pause, since=pause.since - ahead, until=until)


def _mistake(record: Record, settings: Settings) -> str:
    """Which setting does not fit the stored record, as an error; "" if all do."""
    if record.cluster_name != settings.cluster_name:
        return (
            f"-cluster-name={settings.cluster_name}, but the record of framework "
            f"{record.framework_name} belongs to cluster {record.cluster_name}"
        )
    if settings.run_mode in (RunMode.RUN, RunMode.REBUILD) and not record.uninstalling:
        return mistake_about_tls(record, settings)
    if settings.run_mode is RunMode.UNINSTALL and not record.uninstalling:
        return str(uninstall_blocker(record) or "")
    return ""


def mistake_about_tls(record: Record, settings: Settings) -> str:
    """Return an error if the members need certificates that this scheduler lacks, or ""."""
    secure = any(member.scheme == "https" for member in record.members)
    if settings.tls is None and secure:
        return (
            "-ca-cert-file and -ca-key-file are missing: the existing members use TLS, and refuse "
            "connections without a certificate"
        )
    return ""


def uninstalled(model: Model) -> str:
    """That a cluster is uninstalled, and which volumes could not be destroyed."""
    return with_abandoned(f"cluster {model.settings.cluster_name} is uninstalled", model.record)


def note_exposure(context: Context) -> Context:
    """Nothing is done about it: whoever runs ZooKeeper has to."""
    return context.update(exposure=event_of(context, e.RecordExposed).reason)


def take_put_aside(context: Context) -> Context:
    """What could not be used is out of the way: end if that was all, or begin anew."""
    name, settings = event_of(context, e.RecordPutAside).name, context.model.settings
    if settings.run_mode is RunMode.FORGET or context.model.operator_task.forgetting:
        reason = (
            f"the record of cluster {settings.cluster_name} was archived as {name}; the next "
            "scheduler to start will bootstrap a new cluster"
        )
        return context.emit(c.Exit(status=0, reason=reason))
    said = f"the unreadable record was archived as {name}"
    view = evolve(context.model.operator_task, failure=said)
    return context.update(operator_task=view, store=StoreLink())


def _with_what_was_seen(stored: Record, ours: Record) -> Record:
    """`stored` with the facts in `ours`, the record as this scheduler knew it before.

    Facts seen while no record was in hand are told only once; intents that were not saved are
    none.
    """
    stored = evolve(stored, framework_id=ours.framework_id or stored.framework_id)
    if ours.generation != stored.generation:
        return stored  # facts of another cluster: its revisions may be higher than ours
    return evolve(
        stored,
        served=stored.served or ours.served,
        cluster_id=stored.cluster_id or ours.cluster_id,
        highest_revision=max(stored.highest_revision, ours.highest_revision),
        members=tuple(_as_seen(m, ours.member(m.name)) for m in stored.members),
    )


_SEEN = (MemberStep.LAUNCHING, MemberStep.JOINING, MemberStep.VOTER)
"""Steps that tell what was seen of a member, in the order in which it happens."""


def _ends_with(stored: Member, ours: Member) -> bool:
    """Whether both have the same last tasks.  Those before that are forgotten once it has the
    data."""
    last = [task.id for task in ours.tasks]
    return last == [task.id for task in stored.tasks[-len(last) :]]


def _as_seen(stored: Member, ours: Member | None) -> Member:
    if ours is None or not ours.tasks or not _ends_with(stored, ours):
        return stored
    if ours.generation != stored.generation:
        return stored  # what was seen of it was another cluster's
    # That its agent is drained an executor says once.
    leaving = BY_DRAIN if ours.leaving == BY_DRAIN else stored.leaving
    stored = evolve(stored, tasks=ours.tasks, leaving=leaving)
    if stored.step not in _SEEN or ours.step not in _SEEN:
        return stored
    if _SEEN.index(ours.step) < _SEEN.index(stored.step):
        return stored
    # The two are intents.
    return evolve(ours, leaving=stored.leaving, renewal=stored.renewal)


def note_record_unavailable(context: Context) -> Context:
    """The record could not be read: try again later; a damaged one is for the operator.

    Who cannot read it because it is of a newer version, or for want of a user, ends: a standby that
    can may lead.
    """
    event, store = event_of(context, e.RecordUnavailable), context.model.store
    if store.stale:
        return context.update(store=evolve(store, stale=False))
    reason = event.reason
    if event.forbidden and context.model.leadership.held:
        return context.emit(c.Exit(status=1, reason=reason))
    if event.unreadable and context.model.leadership.held:
        if event.too_new:
            return context.emit(c.Exit(status=1, reason=reason))
        if context.model.settings.run_mode in (RunMode.REBUILD, RunMode.FORGET):
            return context.update(store=StoreLink(unreadable=True, reason=reason))
        reason += "; making no changes until you restore the record or use -rebuild-record"
    wait = context.model.settings.read_record_again
    return context.update(
        store=StoreLink(reason=reason, load_at=context.now + wait, doubtful=store.doubtful)
    )


def note_save_failed(context: Context) -> Context:
    """What is stored is not known: read it again before anything else; or it is not ours any
    more."""
    event = event_of(context, e.SaveFailed)
    if event.conflict:
        return context.emit(
            c.Exit(status=1, reason="another scheduler has written this cluster's record")
        )
    if event.forbidden:  # a standby that may write it can't lead before we have ended
        return context.emit(c.Exit(status=1, reason=event.reason))
    store, settings = context.model.store, context.model.settings
    in_a_row = context.now < store.load_at + settings.save_again_most
    failed = store.saves_failed + 1 if in_a_row else 1
    wait = doubling(settings.save_again_first, settings.save_again_most, failed)
    return context.update(
        store=StoreLink(
            reason=event.reason,
            load_at=context.now + wait,
            doubtful=context.model.record.sequence == FIRST_SAVE,
            saves_failed=failed,
        )
    )


# What the election says: whether this scheduler is the one that may act.

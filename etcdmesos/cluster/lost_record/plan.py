"""This planner takes the steps of -rebuild-record, and explains what they wait for."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.backups.listed import note_target
from etcdmesos.cluster.backups.schedule import plan_look
from etcdmesos.cluster.connections import read_state
from etcdmesos.cluster.lost_record.building import empty_record, rebuilt
from etcdmesos.cluster.lost_record.choice import stored_list
from etcdmesos.cluster.lost_record.reading import note_copies, note_progress, read_copies
from etcdmesos.cluster.lost_record.remains import Remains, find_remains, possible_copies
from etcdmesos.cluster.observe.store import mistake_about_tls
from etcdmesos.cluster.queries.new_cluster import reads_copies
from etcdmesos.cluster.queries.stale_record import newer_than_record
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Wait
from etcdmesos.cluster.state.commands import Exit, ListMembers
from etcdmesos.cluster.state.model import (
    Context,
    MembershipView,
    Model,
    OperatorTask,
    StoreLink,
    ended_on_record,
)
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import RunMode
from etcdmesos.mesos.tasks import ALIVE
from etcdmesos.statemachine.context import SOON
from etcdmesos.statemachine.step import RecordLoaded


def plan_rebuild(context: Context) -> Context:
    """Read the master's state, etcd's list and the copies until the record can be rebuilt."""
    context = _set_record_aside(context)
    model = context.model
    if not (model.store.rebuilding and model.leadership.held):
        return context
    reading = reads_copies(model.record)
    if reading and not (model.in_charge and model.mesos.subscribed):
        return context
    context = read_state(context)
    remains = find_remains(context.model)
    if isinstance(remains, Reason):
        return context
    if reading:
        context = note_progress(note_copies(note_target(context), remains))
    record = _new_record(context.model, remains, context.now)
    if isinstance(record, Record):
        return _switch_to(context, record)
    if reading:
        context = plan_look(read_copies(context))
    elif _no_quorum_confirms(context.model, remains, record.reason):
        context = _begin_reading(context, remains)
    context = _ask_for_list(context, remains)
    return context if record.until is None else context.wake_by(record.until)


def rebuild_blocker(model: Model, now: float) -> Reason:
    """Return why the record has not been rebuilt yet."""
    if reads_copies(model.record) and not (model.mesos.subscribed or model.mesos.removed):
        return Reason(Code.WAITING_FOR_MASTER, said=model.mesos.reason)
    remains = find_remains(model)
    if isinstance(remains, Reason):
        return remains
    record = _new_record(model, remains, now)
    return record.reason if isinstance(record, Wait) else Reason(Code.SAVING_RECORD)


def _set_record_aside(context: Context) -> Context:
    """Stop using a record that is empty or outdated, if the operator has allowed a rebuild."""
    model = context.model
    allowed = model.settings.run_mode is RunMode.REBUILD and model.in_charge
    if not allowed or reads_copies(model.record):
        return context
    if model.store.rebuilding:
        # The step that loaded the new record saves its origin; nothing else is saved in it.
        just_loaded = isinstance(context.event, RecordLoaded)
        return context if just_loaded else context.update(store=StoreLink(rebuilding=True))
    if not newer_than_record(model):
        return context
    # What was read from the master and from etcd may be outdated too.
    return context.update(
        store=StoreLink(rebuilding=True),
        mesos=evolve(model.mesos, state=None, read_state_at=context.now),
        membership=MembershipView(),
        operator_task=OperatorTask(),
    )


def _ask_for_list(context: Context, remains: Remains) -> Context:
    """Ask the running members in turn for a list that a quorum confirms."""
    model, view = context.model, context.model.membership
    if not remains.running or model.under_way(ListMembers):
        return context
    due = view.ask_at if view.listing is None else max(view.ask_at, view.look_at)
    if context.now < due:
        return context.wake_by(due)
    progress = model.operator_task
    member = remains.running[progress.tries % len(remains.running)][1].member()
    url = member.client_url if model.settings.tls is not None else member.advertised_url
    context = context.update(operator_task=evolve(progress, tries=progress.tries + 1))
    return context.ask(ListMembers(client_url=url))


def _new_record(model: Model, remains: Remains, now: float) -> Record | Wait:
    listing, tasks = model.membership.listing, tuple(task.id for task, _ in remains.running)
    if not tasks:
        wait = Wait(Reason(Code.NO_TASKS_TO_REBUILD_FROM, cluster=model.settings.cluster_name))
    elif listing is None:
        wait = Wait(
            Reason(Code.WAITING_FOR_MEMBER_LIST, tasks=tasks, said=model.membership.failure)
        )
    elif any(listing.at(x.peer_url) for task, x in remains.running if task.id in remains.newest):
        return rebuilt(model, remains, listing, now)
    else:
        wait = Wait(Reason(Code.TASKS_NOT_LISTED, tasks=tuple(sorted(remains.newest))))
    stored = stored_list(model, now) if reads_copies(model.record) else wait
    return stored if isinstance(stored, Wait) else rebuilt(model, remains, stored, now)


def _no_quorum_confirms(model: Model, remains: Remains, blocker: Reason) -> bool:
    """Return whether every running member has been asked for the list without success."""
    if blocker.code is Code.WAITING_FOR_MEMBER_LIST:
        all_asked = model.operator_task.tries >= len(remains.running)
        return all_asked and not model.under_way(ListMembers)
    return blocker.code in (Code.NO_TASKS_TO_REBUILD_FROM, Code.TASKS_NOT_LISTED)


def _begin_reading(context: Context, remains: Remains) -> Context:
    record = empty_record(context.model, remains)
    copies = possible_copies(context.model, remains, record, context.now)
    return _switch_to(context, record.with_leftovers(*copies.values())) if copies else context


def _switch_to(context: Context, record: Record) -> Context:
    model = context.model
    if mistake := mistake_about_tls(record, model.settings):
        return context.emit(Exit(status=2, reason=mistake))
    mesos = evolve(model.mesos, unaccounted=frozenset())  # those of an outdated record
    running = {i: status for i, status in model.tasks.items() if status.state in ALIVE}
    if mesos.subscribed:
        mesos = mesos.asking_for([task.id for m in record.members for task in m.tasks], context.now)
    return context.update(
        record=record,
        tasks={**ended_on_record(record), **running},
        kills={},
        unexpected=frozenset(),
        mesos=mesos,
        leadership=evolve(model.leadership, epoch=record.epoch),
        store=StoreLink(loaded=True, rebuilding=reads_copies(record)),
        # The outdated record may have counted on a backup of an earlier cluster.
        backups=evolve(model.backups, due_at=context.now),
        attempt_since=context.now,
    ).wake_by(context.now + SOON)

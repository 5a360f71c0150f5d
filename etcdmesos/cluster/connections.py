"""Plans that keep this scheduler connected: they load the record, subscribe to the Mesos master,
and find out the state of every recorded task.

They change nothing in the cluster, so they can run while too little is known for anything else.
"""

from __future__ import annotations

from collections.abc import Collection

from attrs import evolve

from etcdmesos.cluster.queries.launch_config import awaiting_launch_config
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker, reads_copies
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.commands import (
    DeleteRecord,
    LoadRecord,
    PutRecordAside,
    ReadMasterState,
    Reconcile,
    Subscribe,
    Teardown,
)
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.mesos.tasks import TaskState


def keep_links(context: Context) -> Context:
    """Load the record, then subscribe, then ask for the state of recorded tasks; each when due.

    A standby only loads the record, again and again, to show it.
    """
    store, mesos, leadership = context.model.store, context.model.mesos, context.model.leadership
    if not leadership.held and leadership.epoch:
        return context  # suspended: nothing is done before it is known whether we lead
    ending = context.model.under_way(Teardown, DeleteRecord, PutRecordAside)
    if ending or store.unreadable or (store.rebuilding and not reads_copies(context.model.record)):
        return context
    if not context.model.in_charge:
        if context.now < store.load_at:
            return context.wake_by(store.load_at)
        return context.ask(LoadRecord())
    if mesos.removed or context.model.framework_is_over:
        return context
    if mesos.subscribed:
        context = _reconcile_recorded(read_state(context))
        return _reconcile_everything(_reconcile_out_of_reach(context))
    if context.model.under_way(Subscribe):
        return context
    if context.now < mesos.subscribe_at:
        return context.wake_by(mesos.subscribe_at)
    found = None if context.model.record.framework_id else new_cluster_blocker(context.model)
    if found is not None:
        # A new framework that can't start a cluster yet need not be registered.
        if found.code in (
            Code.FRAMEWORK_NAME_TAKEN,
            Code.CLUSTER_EXISTED,
            Code.EARLIER_CLUSTER_HAS_VOLUMES,
        ):
            # By a scheduler that led meanwhile, perhaps: then the record is not ours any more.
            context = context.ask(LoadRecord(), every=context.model.settings.reconcile_most)
        return read_state(context)
    return context.ask(Subscribe(framework_id=context.model.record.framework_id))


def read_state(context: Context, *, needed: bool = False) -> Context:
    """Read the master's state, again and again, while a new cluster or the rebuilding of the record
    has to wait for something in it, or it is not known what members were launched with.

    Never without need, and with growing pauses: it may have hundreds of megabytes, and reading it
    may be forbidden.  A caller that waits for it for another reason sets `needed`.
    """
    mesos, settings = context.model.mesos, context.model.settings
    unread = awaiting_launch_config(context.model)
    urgent = (
        needed
        or context.model.store.rebuilding
        or new_cluster_blocker(context.model)
        or _registrations_matter(context.model)
        or any(context.model.ended(member) for member in unread)
    )
    reading = ReadMasterState(subscription=mesos.number)
    if context.model.under_way(ReadMasterState) == reading:
        return context
    if not urgent and not unread:
        return context.update(mesos=evolve(mesos, state_wait=0.0)) if mesos.state_wait else context
    longest = settings.reconcile_most if urgent else settings.reconcile_all
    due = mesos.read_state_at - max(0.0, mesos.state_wait - longest)
    if context.now < due:
        return context.wake_by(due)
    wait = min(mesos.state_wait * 2 or settings.reconcile_first, longest)
    asked = evolve(mesos, read_state_at=context.now + wait, state_wait=wait)
    return context.update(mesos=asked).ask(reading)


def _registrations_matter(model: Model) -> bool:
    """Whether quorum is lost, and the master's list of agents decides whether a member may
    serve."""
    return bool(model.record.quorum_lost_at) and any(
        (status := model.tasks.get(task.id)) is not None
        and status.state in (TaskState.LOST, TaskState.UNKNOWN)
        for member in model.record.members
        for task in member.tasks
    )


def _reconcile_recorded(context: Context) -> Context:
    """Ask for the state of recorded tasks that the master has not reported on yet, with growing
    pauses."""
    mesos = context.model.mesos
    if not mesos.unaccounted:
        return context
    if context.now < mesos.reconcile_at:
        return context.wake_by(mesos.reconcile_at)
    pairs = _recorded(context.model, mesos.unaccounted)
    if not pairs:
        # Restarts have replaced these tasks, so no answer will come.
        return context.update(mesos=evolve(mesos, unaccounted=frozenset())).check_again()
    wait = min(mesos.reconcile_wait * 2, context.model.settings.reconcile_most)
    asked = evolve(mesos, reconcile_at=context.now + mesos.reconcile_wait, reconcile_wait=wait)
    return context.update(mesos=asked).wake_by(asked.reconcile_at).emit(Reconcile(tasks=pairs))


def _reconcile_out_of_reach(context: Context) -> Context:
    """Ask for the state of recorded tasks out of reach, with growing pauses.

    If such a task has ended, the master does not report that by itself.
    """
    mesos, model = context.model.mesos, context.model
    if mesos.unaccounted or not model.out_of_reach:
        return context
    pairs = _recorded(model, model.out_of_reach)
    if not pairs:
        return context
    if context.now < mesos.reconcile_away_at:
        return context.wake_by(mesos.reconcile_away_at)
    again = context.now + mesos.reconcile_away_wait
    wait = min(mesos.reconcile_away_wait * 2, model.settings.reconcile_most)
    asked = evolve(mesos, reconcile_away_at=again, reconcile_away_wait=wait)
    return context.update(mesos=asked).wake_by(again).emit(Reconcile(tasks=pairs))


def _recorded(model: Model, ids: Collection[str]) -> tuple[tuple[str, str], ...]:
    """Those of `ids` that are on record, each with its agent's."""
    return tuple(
        (task.id, task.agent_id)
        for member in model.record.members
        for task in member.tasks
        if task.id in ids
    )


def _reconcile_everything(context: Context) -> Context:
    """After that, ask for the state of all tasks: some may not be on record."""
    mesos = context.model.mesos
    if mesos.unaccounted:
        return context
    if context.now < mesos.reconcile_all_at:
        return context.wake_by(mesos.reconcile_all_at)
    again = context.now + context.model.settings.reconcile_all
    asked = evolve(mesos, reconcile_all_at=again)
    return context.update(mesos=asked).wake_by(again).emit(Reconcile(tasks=()))

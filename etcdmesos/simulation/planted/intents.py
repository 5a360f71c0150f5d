"""Planted bugs in the order of things: saves, epochs, links, names."""

from __future__ import annotations

import math

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS, CONDITIONS
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import Kill, Launch, Subscribe
from etcdmesos.cluster.state.model import Context, Model, StoreLink
from etcdmesos.cluster.state.record import Record
from etcdmesos.mesos.master_state import ListedFramework, MasterState
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.planted.registry import ClusterStep, letting_out, planted, scheduler_with
from etcdmesos.statemachine.definition import RECONCILE, Definition
from etcdmesos.statemachine.step import DeleteRecord, Event, Exit, LoadRecord, Step

TOKEN = "etcd"  # noqa: S105 (etcd's word for the name of a cluster)


@planted("launches_are_on_record")
def launches_before_the_save() -> Cores:
    """A task is launched one step before the record is saved.  The original etcd-mesos saved a
    member only when its task was running."""

    def late(done: Step[Model, Record]) -> Step[Model, Record]:
        launches = any(isinstance(command, Launch) for command in done.commands)
        return evolve(done, save=None) if launches else done

    return letting_out(late)


@planted("launches_are_on_record")
def gang_members_disagree() -> Cores:
    """Tasks that are launched together get different cluster configurations (a known bug of the
    original etcd-mesos)."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_bootstrap"](context)
        commands = tuple(
            evolve(c, tasks=tuple(evolve(t, data=_short(t.data, n)) for t in c.tasks))
            if isinstance(c, Launch)
            else c
            for n, c in enumerate(done.commands)
        )
        return evolve(done, commands=commands)

    return scheduler_with(actions={"plan_bootstrap": plan})


def _short(data: bytes, known: int) -> bytes:
    """The member description as it looks to whoever knows only the first few members."""
    spec = MemberSpec.from_json(data)
    entries = [x for x in spec.initial_cluster.split(",") if x.partition("=")[0] != spec.name]
    own = f"{spec.name}={spec.peer_url}"
    return evolve(spec, initial_cluster=",".join([*entries[:known], own])).to_json()


@planted("launches_are_on_record", "the_deposed_are_not_obeyed")
def reuses_a_task_id() -> Cores:
    """The numbering of task IDs restarts with each bootstrap attempt."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_bootstrap"](context)
        if not any(isinstance(c, Launch) for c in done.commands):
            return done
        members = done.model.record.members
        ids = {m.tasks[0].id: f"etcd-{n}-1" for n, m in enumerate(members, 1)}
        renamed = tuple(
            evolve(m, tasks=tuple(evolve(t, id=ids[t.id], executor_id=ids[t.id]) for t in m.tasks))
            for m in members
        )
        commands = tuple(
            evolve(
                c,
                tasks=tuple(evolve(t, id=ids[t.id], executor_id=ids[t.id]) for t in c.tasks),
            )
            if isinstance(c, Launch)
            else c
            for c in done.commands
        )
        return evolve(done.update_record(members=renamed), commands=commands)

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("names_are_used_once")
def reuses_a_member_number() -> Cores:
    """The member numbers of an abandoned bootstrap are used again."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_bootstrap"](context)
        forgotten = context.model.record.members and not done.model.record.members
        return done.update_record(next_member=1) if forgotten else done

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("data_belongs_to_one_member", "nothing_grows_beside_written_data")
def one_token_for_all_generations() -> Cores:
    """The token depends only on the cluster's name, so old members can join a new attempt."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_bootstrap"](context)
        commands = tuple(
            evolve(
                c,
                tasks=tuple(
                    evolve(t, data=evolve(MemberSpec.from_json(t.data), token=TOKEN).to_json())
                    for t in c.tasks
                ),
            )
            if isinstance(c, Launch)
            else c
            for c in done.commands
        )
        return evolve(done, commands=commands)

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("epochs_have_one_holder", "subscribes_after_takeover")
def epoch_is_not_raised() -> Cores:
    """A new scheduler keeps the previous scheduler's epoch."""

    def take(context: Context) -> Context:
        done = ACTIONS["handle_record_loaded"](context)
        loaded = context.event.record if isinstance(context.event, e.RecordLoaded) else None
        if loaded is None or done.model.record.epoch == loaded.epoch:
            return done
        return done.update_record(epoch=loaded.epoch, sequence=loaded.sequence + 1)

    return scheduler_with(actions={"handle_record_loaded": take})


@planted("subscribes_after_takeover")
def subscribes_before_the_takeover() -> Cores:
    """Mesos and the record store are contacted at the same time."""

    def keep(context: Context) -> Context:
        mesos, leads = context.model.mesos, context.model.leadership.held
        if leads and not (context.model.store.loaded or mesos.subscribed):
            context = context.ask(Subscribe(framework_id=context.model.record.framework_id))
        return ACTIONS["plan_connections"](context)

    return scheduler_with(actions={"plan_connections": keep})


@planted("nothing_changes_without_links", "only_the_leader_acts", "kills_are_on_record")
def acts_while_recovering() -> Cores:
    """The scheduler replaces members and kills tasks in every phase, even before it knows their
    state."""

    def chart(definition: Definition) -> Definition:
        rows = tuple(
            evolve(row, before=(*row.before, "plan_membership", "plan_kills"))
            if row.trigger == RECONCILE and row.source == ("recovering",)
            else row
            for row in definition.transitions
        )
        return evolve(definition, transitions=rows)

    return scheduler_with(chart=chart)


@planted("nothing_changes_without_links", "only_the_hopeless_are_given_up")
def skips_the_reconciliation() -> Cores:
    """The scheduler acts as soon as it has subscribed, without reconciling its tasks."""

    def recovered(context: Context) -> bool:
        model = context.model
        quiet = evolve(model.mesos, unreconciled_tasks=frozenset())
        return CONDITIONS["ready_and_reconciled"](context.update(mesos=quiet))

    return scheduler_with(conditions={"ready_and_reconciled": recovered})


@planted("nothing_changes_without_links")
def does_not_look_around() -> Cores:
    """The scheduler does not wait for the master's state."""

    def recovered(context: Context) -> bool:
        mesos = context.model.mesos
        return context.model.store.loaded and mesos.subscribed and not mesos.unreconciled_tasks

    def keep(context: Context) -> Context:
        mesos = context.model.mesos
        if mesos.subscribed and mesos.master_state is None:
            ours = ListedFramework(
                id=context.model.record.framework_id,
                name="",
                active=True,
                connected=True,
                tasks=(),
            )
            state = MasterState(
                registered_agents=frozenset(),
                outstanding_agents=0,
                unreachable_agents=0,
                frameworks=(ours,),
            )
            context = context.update(mesos=evolve(mesos, master_state=state))
        return ACTIONS["plan_connections"](context)

    return scheduler_with(
        conditions={"ready_and_reconciled": recovered}, actions={"plan_connections": keep}
    )


@planted("kills_are_on_record", "nothing_changes_without_links")
def kills_members_as_strays() -> Cores:
    """A member that is not a voter yet is killed as a stray task.  The original etcd-mesos did this
    to members with an empty name."""

    def take(context: Context) -> Context:
        done = ACTIONS["handle_task_updated"](context)
        event = context.event
        assert isinstance(event, e.TaskUpdated)
        member = done.model.record.member_of_task(event.status.task_id)
        if member is None or member.id or event.status.dead:
            return done
        kill = Kill(task_id=event.status.task_id, agent_id=event.status.agent_id)
        return done.emit(kill) if done.model.phase != "recovering" else done

    return scheduler_with(actions={"handle_task_updated": take})


@planted(
    "it_ends_well",
    "the_core_takes_everything_in",
    "launches_are_on_record",
    "subscribes_after_takeover",
    "kills_are_on_record",
)
def ignores_a_failed_save() -> Cores:
    """A failed save is only logged, as in the original etcd-mesos."""

    def note(context: Context) -> Context:
        return context.update(store=StoreLink(loaded=True))

    return scheduler_with(actions={"handle_save_failed": note})


@planted("nothing_changes_without_links")
def writes_before_it_has_read() -> Cores:
    """Every scheduler writes a record before it reads one, as if it were the first."""

    def hasty(done: Step[Model, Record]) -> Step[Model, Record]:
        asked = any(isinstance(command, LoadRecord) for command in done.commands)
        return evolve(done, save=done.model.record) if asked else done

    return letting_out(hasty)


@planted("nothing_is_asked_at_the_end")
def ends_before_it_is_done() -> Cores:
    """The scheduler exits as soon as it has requested the deletion of the record."""

    def gone(done: Step[Model, Record]) -> Step[Model, Record]:
        over = any(isinstance(command, DeleteRecord) for command in done.commands)
        return evolve(done, commands=(*done.commands, Exit(status=0))) if over else done

    return letting_out(gone)


# Planted bugs that make it wait for ever, or not at all: hidden livelocks.


@planted("it_ends_well", "healthy_is_seen")
def never_asks_to_be_woken() -> Cores:
    """The scheduler never sets a timer."""

    return letting_out(lambda done: evolve(done, wake_at=None))


@planted("it_does_not_spin")
def wants_to_be_woken_at_once() -> Cores:
    """The scheduler sets a timer in the past, which causes a busy loop."""

    def around(step: ClusterStep) -> ClusterStep:
        def restless(model: Model, event: Event, now: float) -> Step[Model, Record]:
            done = step(model, event, now)
            return evolve(done, wake_at=now) if done.model.phase == "degraded" else done

        return restless

    return scheduler_with(around=around)


@planted("it_ends_well")
def never_subscribes_again() -> Cores:
    """The scheduler never subscribes again after it loses its subscription."""

    def note(context: Context) -> Context:
        done = ACTIONS["handle_disconnected"](context)
        return done.update(mesos=evolve(done.model.mesos, subscribe_at=math.inf))

    return scheduler_with(actions={"handle_disconnected": note})


@planted("it_ends_well", "no_stray_survives")
def never_loads_again() -> Cores:
    """The scheduler does not retry a failed read of the record."""

    def note(context: Context) -> Context:
        done = ACTIONS["handle_record_unavailable"](context)
        return done.update(store=evolve(done.model.store, next_load_at=math.inf))

    return scheduler_with(actions={"handle_record_unavailable": note})


@planted("it_ends_well")
def reconciles_once() -> Cores:
    """The scheduler does not retry a reconciliation, although Mesos answers at most once."""

    def keep(context: Context) -> Context:
        mesos = context.model.mesos
        if mesos.subscribed and mesos.reconcile_wait > context.model.settings.reconcile_first:
            context = context.update(mesos=evolve(mesos, reconcile_at=math.inf))
        return ACTIONS["plan_connections"](context)

    return scheduler_with(actions={"plan_connections": keep})


@planted("it_ends_well")
def an_unanswered_launch_is_waited_for() -> Cores:
    """A bootstrap has no timeout, so the scheduler waits for tasks that were never launched."""

    def plan(context: Context) -> Context:
        if context.model.record.members:
            context = context.update(start_attempt_since=context.now)
        return ACTIONS["plan_bootstrap"](context)

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("it_ends_well")
def waits_for_the_unreachable() -> Cores:
    """An abandoned bootstrap finishes only when all its tasks are proven dead (the original
    etcd-mesos waited forever for lost members)."""

    def plan(context: Context) -> Context:
        model = context.model
        leaving = [m for m in model.record.members if m.step.value == "removing"]
        if leaving and not all(model.has_exited(m) for m in leaving):
            return context
        return ACTIONS["plan_bootstrap"](context)

    return scheduler_with(actions={"plan_bootstrap": plan})

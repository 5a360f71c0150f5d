"""Planted bugs that act too early, reuse names or epochs, or never make progress."""

import math

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS, CONDITIONS
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import Kill, Launch, Subscribe, Teardown
from etcdmesos.cluster.state.model import Context, Model, StoreLink
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.mesos.master_state import ListedFramework, MasterState
from etcdmesos.mesos.tasks import Task
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation.options import Cores
from etcdmesos.statemachine.definition import RECONCILE, Definition
from etcdmesos.statemachine.step import Event, Exit, LoadRecord, Step
from tests.simulation.planted.registry import (
    ClusterStep,
    change_commands,
    planted,
    scheduler_with,
    with_changed_commands,
    with_changed_result,
    with_step_filter,
)

FIXED_CLUSTER_TOKEN = "etcd"


@planted("launches_are_on_record")
def launches_before_the_save() -> Cores:
    """Plant a bug: a task is launched before it is saved in the record instead of after, as in the
    original etcd-mesos."""

    def drop_save(result: Step[Model, Record]) -> Step[Model, Record]:
        launches = any(isinstance(command, Launch) for command in result.commands)
        return evolve(result, save=None) if launches else result

    return with_step_filter(drop_save)


@planted("launches_are_on_record")
def gang_members_disagree() -> Cores:
    """Plant a bug: the initial members get different --initial-cluster lists instead of the same
    one (a known bug of the original etcd-mesos)."""

    def falsify(_: Context, result: Context) -> Context:
        commands = tuple(
            evolve(
                command,
                tasks=tuple(
                    evolve(task, data=_with_fewer_peers(task.data, number))
                    for task in command.tasks
                ),
            )
            if isinstance(command, Launch)
            else command
            for number, command in enumerate(result.commands)
        )
        return evolve(result, commands=commands)

    return with_changed_result("plan_bootstrap", falsify)


def _with_fewer_peers(data: bytes, peer_count: int) -> bytes:
    """Return the member spec in `data`, with only `peer_count` peers in its initial cluster."""
    spec = MemberSpec.from_json(data)
    entries = [
        entry for entry in spec.initial_cluster.split(",") if entry.partition("=")[0] != spec.name
    ]
    own_entry = f"{spec.name}={spec.peer_url}"
    return evolve(spec, initial_cluster=",".join([*entries[:peer_count], own_entry])).to_json()


@planted("launches_are_on_record", "the_deposed_are_not_obeyed")
def reuses_a_task_id() -> Cores:
    """Plant a bug: each bootstrap attempt reuses the same task IDs, which must be unique."""

    def falsify(_: Context, result: Context) -> Context:
        if not any(isinstance(command, Launch) for command in result.commands):
            return result
        members = result.model.record.members
        reused_ids = {
            member.tasks[0].id: f"etcd-{number}-1" for number, member in enumerate(members, 1)
        }
        renamed = tuple(_with_task_ids(member, reused_ids) for member in members)
        result = result.update_record(members=renamed)
        return change_commands(result, Launch, lambda launch: _with_task_ids(launch, reused_ids))

    return with_changed_result("plan_bootstrap", falsify)


def _with_task_ids[T: (Member, Launch)](owner: T, new_ids: dict[str, str]) -> T:
    """Rename the tasks of a member or launch, and their executors.  `new_ids` maps old to new."""
    tasks = (
        evolve(task, id=new_ids[task.id], executor_id=new_ids[task.id]) for task in owner.tasks
    )
    return evolve(owner, tasks=tuple(tasks))


@planted("names_are_used_once")
def reuses_a_member_number() -> Cores:
    """Plant a bug: a bootstrap reuses the member names of an abandoned one, instead of new
    names."""

    def falsify(context: Context, result: Context) -> Context:
        abandoned = context.model.record.members and not result.model.record.members
        return result.update_record(next_member=1) if abandoned else result

    return with_changed_result("plan_bootstrap", falsify)


@planted("data_belongs_to_one_member", "nothing_grows_beside_written_data")
def one_token_for_all_generations() -> Cores:
    """Plant a bug: all bootstrap attempts share one cluster token instead of each having its own,
    so an abandoned attempt's members can join the next."""

    def with_fixed_token(task: Task) -> Task:
        spec = evolve(MemberSpec.from_json(task.data), token=FIXED_CLUSTER_TOKEN)
        return evolve(task, data=spec.to_json())

    def change(launch: Launch) -> Launch:
        return evolve(launch, tasks=tuple(map(with_fixed_token, launch.tasks)))

    return with_changed_commands("plan_bootstrap", Launch, change)


@planted("epochs_have_one_holder", "subscribes_after_takeover")
def epoch_is_not_raised() -> Cores:
    """Plant a bug: a new scheduler keeps its predecessor's epoch (the fencing number) instead of
    incrementing it."""

    def falsify(context: Context, result: Context) -> Context:
        loaded = context.event.record if isinstance(context.event, e.RecordLoaded) else None
        if loaded is None or result.model.record.epoch == loaded.epoch:
            return result
        return result.update_record(epoch=loaded.epoch, sequence=loaded.sequence + 1)

    return with_changed_result("handle_record_loaded", falsify)


@planted("subscribes_after_takeover")
def subscribes_before_the_takeover() -> Cores:
    """Plant a bug: a new scheduler subscribes to Mesos without first claiming the stored record."""

    def plan(context: Context) -> Context:
        mesos = context.model.mesos
        is_leader = context.model.leadership.held
        if is_leader and not (context.model.store.loaded or mesos.subscribed):
            context = context.ask(Subscribe(framework_id=context.model.record.framework_id))
        return ACTIONS["plan_connections"](context)

    return scheduler_with(actions={"plan_connections": plan})


@planted("nothing_changes_without_links", "only_the_leader_acts", "kills_are_on_record")
def acts_while_recovering() -> Cores:
    """Plant a bug: the scheduler replaces members and kills tasks while it is still recovering,
    instead of waiting until it knows their state."""

    def chart(definition: Definition) -> Definition:
        transitions = tuple(
            evolve(transition, before=(*transition.before, "plan_membership", "plan_kills"))
            if transition.trigger == RECONCILE and transition.source == ("recovering",)
            else transition
            for transition in definition.transitions
        )
        return evolve(definition, transitions=transitions)

    return scheduler_with(chart=chart)


@planted("nothing_changes_without_links", "only_the_hopeless_are_given_up")
def skips_the_reconciliation() -> Cores:
    """Plant a bug: the scheduler acts once it has subscribed, without first reconciling its
    tasks."""

    def is_ready(context: Context) -> bool:
        model = context.model
        reconciled = evolve(model.mesos, unreconciled_tasks=frozenset())
        return CONDITIONS["ready_and_reconciled"](context.update(mesos=reconciled))

    return scheduler_with(conditions={"ready_and_reconciled": is_ready})


@planted("nothing_changes_without_links")
def does_not_look_around() -> Cores:
    """Plant a bug: the scheduler assumes that Mesos has no other framework, instead of reading the
    master's state before it acts."""

    def is_ready(context: Context) -> bool:
        mesos = context.model.mesos
        return context.model.store.loaded and mesos.subscribed and not mesos.unreconciled_tasks

    def plan(context: Context) -> Context:
        mesos = context.model.mesos
        if mesos.subscribed and mesos.master_state is None:
            own_framework = ListedFramework(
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
                frameworks=(own_framework,),
            )
            context = context.update(mesos=evolve(mesos, master_state=state))
        return ACTIONS["plan_connections"](context)

    return scheduler_with(
        conditions={"ready_and_reconciled": is_ready}, actions={"plan_connections": plan}
    )


@planted("kills_are_on_record", "nothing_changes_without_links")
def kills_members_as_strays() -> Cores:
    """Plant a bug: a starting member whose etcd ID is not known yet is killed as a stray task, as
    the original etcd-mesos did to members with an empty name."""

    def falsify(context: Context, result: Context) -> Context:
        event = context.event
        assert isinstance(event, e.TaskUpdated)
        member = result.model.record.member_of_task(event.status.task_id)
        if member is None or member.id or event.status.dead:
            return result
        kill = Kill(task_id=event.status.task_id, agent_id=event.status.agent_id)
        return result.emit(kill) if result.model.phase != "recovering" else result

    return with_changed_result("handle_task_updated", falsify)


@planted(
    "it_ends_well",
    "the_core_takes_everything_in",
    "launches_are_on_record",
    "subscribes_after_takeover",
    "kills_are_on_record",
)
def ignores_a_failed_save() -> Cores:
    """Plant a bug: the scheduler carries on after a failed save, as the original etcd-mesos did,
    instead of reading the record again."""

    def handle(context: Context) -> Context:
        return context.update(store=StoreLink(loaded=True))

    return scheduler_with(actions={"handle_save_failed": handle})


@planted("nothing_changes_without_links")
def writes_before_it_has_read() -> Cores:
    """Plant a bug: a starting scheduler writes a record without first reading the stored one."""

    def save_early(result: Step[Model, Record]) -> Step[Model, Record]:
        loads = any(isinstance(command, LoadRecord) for command in result.commands)
        return evolve(result, save=result.model.record) if loads else result

    return with_step_filter(save_early)


@planted("nothing_is_asked_at_the_end")
def ends_before_it_is_done() -> Cores:
    """Plant a bug: the scheduler requests the teardown, and exits instead of awaiting it."""

    def exit_early(result: Step[Model, Record]) -> Step[Model, Record]:
        ends = any(isinstance(command, Teardown) for command in result.commands)
        return evolve(result, commands=(*result.commands, Exit(status=0))) if ends else result

    return with_step_filter(exit_early)


# Planted bugs that make the scheduler wait forever, or spin.


@planted("it_ends_well", "healthy_is_seen")
def never_asks_to_be_woken() -> Cores:
    """Plant a bug: the scheduler never sets the timer that its timeouts and retries need."""

    return with_step_filter(lambda result: evolve(result, wake_at=None))


@planted("it_does_not_spin")
def wants_to_be_woken_at_once() -> Cores:
    """Plant a bug: a degraded cluster's scheduler sets its timer to now, which causes a busy
    loop."""

    def around(step: ClusterStep) -> ClusterStep:
        def spinning_step(model: Model, event: Event, now: float) -> Step[Model, Record]:
            result = step(model, event, now)
            return evolve(result, wake_at=now) if result.model.phase == "degraded" else result

        return spinning_step

    return scheduler_with(around=around)


@planted("it_ends_well")
def never_subscribes_again() -> Cores:
    """Plant a bug: the scheduler never subscribes to Mesos again after it is disconnected."""

    def falsify(_: Context, result: Context) -> Context:
        return result.update(mesos=evolve(result.model.mesos, subscribe_at=math.inf))

    return with_changed_result("handle_disconnected", falsify)


@planted("it_ends_well", "no_stray_survives")
def never_loads_again() -> Cores:
    """Plant a bug: the scheduler does not retry a failed read of the record."""

    def falsify(_: Context, result: Context) -> Context:
        return result.update(store=evolve(result.model.store, next_load_at=math.inf))

    return with_changed_result("handle_record_unavailable", falsify)


@planted("it_ends_well")
def reconciles_once() -> Cores:
    """Plant a bug: the scheduler never retries a reconciliation, although the reply may be lost."""

    def plan(context: Context) -> Context:
        mesos = context.model.mesos
        # The wait doubles with each request, so a longer one means that the first was sent.
        if mesos.subscribed and mesos.reconcile_wait > context.model.settings.reconcile_first:
            context = context.update(mesos=evolve(mesos, reconcile_at=math.inf))
        return ACTIONS["plan_connections"](context)

    return scheduler_with(actions={"plan_connections": plan})


@planted("it_ends_well")
def an_unanswered_launch_is_waited_for() -> Cores:
    """Plant a bug: a bootstrap never times out, so the scheduler waits forever for a lost
    launch."""

    def plan(context: Context) -> Context:
        if context.model.record.members:
            context = context.update(start_attempt_since=context.now)
        return ACTIONS["plan_bootstrap"](context)

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("it_ends_well")
def waits_for_the_unreachable() -> Cores:
    """Plant a bug: an abandoned bootstrap waits until all its tasks are proven dead, instead of
    giving up on unreachable ones (the original etcd-mesos waited forever for lost members)."""

    def plan(context: Context) -> Context:
        model = context.model
        leaving = [member for member in model.record.members if member.step.value == "removing"]
        if leaving and not all(model.has_exited(member) for member in leaving):
            return context
        return ACTIONS["plan_bootstrap"](context)

    return scheduler_with(actions={"plan_bootstrap": plan})

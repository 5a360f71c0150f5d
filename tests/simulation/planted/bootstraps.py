"""Planted bugs in bootstrapping a cluster, and in the failover between schedulers."""

from collections.abc import Callable

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS, CONDITIONS
from etcdmesos.cluster.invariants.step import MEMBERSHIP_COMMANDS
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import Exit, Launch, Subscribe
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Record, Role, Step
from etcdmesos.mesos.master_state import ListedFramework, MasterState
from etcdmesos.simulation.options import Cores
from etcdmesos.statemachine.step import CommandFailed, Event, SaveFailed
from etcdmesos.statemachine.step import Step as CoreStep
from tests.simulation.planted.registry import (
    ClusterStep,
    planted,
    scheduler_with,
    with_changed_result,
)

SHORT_TIMEOUT_SECONDS = 15.0


@planted("only_the_hopeless_are_given_up", "served_is_for_ever", "members_leave_the_list_first")
def bootstraps_again_when_all_are_dead() -> Cores:
    """Plant a bug: the scheduler bootstraps an empty cluster whenever no member is running, as the
    original etcd-mesos did, instead of recovering the data."""

    def never_served(context: Context) -> bool:
        """Send a scheduler that starts up and finds all members dead to "bootstrapping"."""
        return CONDITIONS["never_served"](context) or CONDITIONS["all_members_lost"](context)

    def plan(context: Context) -> Context:
        if CONDITIONS["all_members_lost"](context):
            return context.update_record(members=(), served=False, cluster_id="")
        return ACTIONS["plan_bootstrap"](context)

    def all_members_lost(context: Context) -> bool:
        """Enter "lost" only from a serving phase, so that it cannot cut the bootstrap short."""
        was_serving = context.model.phase in ("healthy", "degraded")
        return was_serving and CONDITIONS["all_members_lost"](context)

    def served_but_incomplete(context: Context) -> bool:
        """Keep a dead cluster from leaving "bootstrapping" for "degraded"."""
        incomplete = CONDITIONS["served_but_incomplete"](context)
        return incomplete and not CONDITIONS["all_members_lost"](context)

    return scheduler_with(
        conditions={
            "never_served": never_served,
            "served_but_incomplete": served_but_incomplete,
            "all_members_lost": all_members_lost,
        },
        actions={"plan_bootstrap": plan},
    )


@planted("served_is_for_ever")
def forgets_that_it_served() -> Cores:
    """Plant a bug: a new scheduler loads the members, but forgets that the cluster has served
    clients and so must never be bootstrapped again."""

    def handle(context: Context) -> Context:
        return ACTIONS["handle_record_loaded"](context).update_record(served=False)

    return scheduler_with(actions={"handle_record_loaded": handle})


@planted("serving_is_noted")
def does_not_note_that_it_serves() -> Cores:
    """Plant a bug: the scheduler sees a member serving, but fails to set `served` in its record."""

    def falsify(context: Context, result: Context) -> Context:
        return result.update_record(served=context.model.record.served)

    return with_changed_result("handle_member_probed", falsify)


@planted("no_bootstrap_beside_backups")
def bootstraps_beside_its_backups() -> Cores:
    """Plant a bug: a scheduler without a record bootstraps an empty cluster, although the backups
    of a lost cluster with the same name should block that."""
    return scheduler_with(actions={"find_unended_timelines": lambda context: context})


@planted("looks_around_before_a_bootstrap")
def bootstraps_beside_a_namesake() -> Cores:
    """Plant a bug: the scheduler ignores the tasks of another framework with the same name, which
    should block a bootstrap."""

    def falsify(state: MasterState, framework_id: str) -> MasterState:
        return evolve(state, frameworks=tuple(f for f in state.frameworks if f.id == framework_id))

    return _with_false_master_state(falsify)


@planted("looks_around_before_a_bootstrap")
def what_is_shown_is_all_there_is() -> Cores:
    """Plant a bug: when the master's ACLs hide all frameworks, the scheduler concludes that no
    other cluster has its name, instead of noticing that even its own framework is missing."""

    def falsify(state: MasterState, framework_id: str) -> MasterState:
        if any(framework.id == framework_id for framework in state.frameworks):
            return state
        own = ListedFramework(id=framework_id, name="", active=True, connected=True, tasks=())
        return evolve(state, frameworks=(*state.frameworks, own))

    return _with_false_master_state(falsify)


@planted("looks_around_before_a_bootstrap")
def does_not_wait_for_agents() -> Cores:
    """Plant a bug: a bootstrap does not wait for agents that the master still expects to return,
    although they may run an earlier cluster."""
    return _with_false_master_state(lambda state, _: evolve(state, outstanding_agents=0))


def _with_false_master_state(falsify: Callable[[MasterState, str], MasterState]) -> Cores:
    """Return controllers that see `falsify(state, framework ID)` as the master's state."""

    def handle(context: Context) -> Context:
        event = context.event
        assert isinstance(event, e.MasterStateRead)
        event = evolve(event, state=falsify(event.state, context.model.record.framework_id))
        return ACTIONS["handle_master_state_read"](evolve(context, event=event))

    return scheduler_with(actions={"handle_master_state_read": handle})


@planted("only_the_hopeless_are_given_up")
def gives_up_a_quorum() -> Cores:
    """Plant a bug: a slow bootstrap is abandoned even if a quorum has started and may hold data."""

    def plan(context: Context) -> Context:
        model = context.model
        members = model.record.members
        timed_out = context.now - model.start_attempt_since > SHORT_TIMEOUT_SECONDS
        if members and timed_out and not any(member.step is Step.REMOVING for member in members):
            leaving = tuple(evolve(member, step=Step.REMOVING) for member in members)
            return context.update_record(members=leaving)
        return ACTIONS["plan_bootstrap"](context)

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("only_the_hopeless_are_given_up", "kills_are_on_record")
def one_dead_member_ends_the_attempt() -> Cores:
    """Plant a bug: one dead member aborts the bootstrap, although a running quorum must be kept."""

    def plan(context: Context) -> Context:
        model = context.model
        members = model.record.members
        if (
            any(model.has_exited(member) for member in members)
            and members[0].step is not Step.REMOVING
        ):
            leaving = tuple(evolve(member, step=Step.REMOVING) for member in members)
            return context.update_record(members=leaving)
        return ACTIONS["plan_bootstrap"](context)

    return scheduler_with(actions={"plan_bootstrap": plan})


# Planted bugs in the election and the fencing of schedulers.


NOT_SAVED_REASON = "the record was not saved"
"""The reason in CommandFailed when the command's step could not be saved."""


@planted("only_the_leader_acts")
def acts_after_suspension() -> Cores:
    """Plant a bug: the scheduler acts instead of pausing while its ZooKeeper session is
    suspended."""
    return scheduler_with(actions={"handle_leadership_suspended": lambda context: context})


@planted("only_the_leader_acts")
def goes_on_without_its_session() -> Cores:
    """Plant a bug: the active scheduler does not step down when it loses its ZooKeeper session."""

    def ignore(context: Context) -> Context:
        return context

    return scheduler_with(
        actions={"handle_leadership_suspended": ignore, "handle_leadership_lost": ignore}
    )


@planted("only_the_leader_acts")
def a_standby_takes_the_record_over() -> Cores:
    """Plant a bug: a standby that reads the record claims the next epoch (the schedulers' fencing
    number), which only the elected scheduler may do."""

    def handle(context: Context) -> Context:
        leadership = evolve(context.model.leadership, held=True)
        return ACTIONS["handle_record_loaded"](context.update(leadership=leadership))

    return scheduler_with(actions={"handle_record_loaded": handle})


@planted("the_failed_over_stay_away", "the_core_takes_everything_in")
def kicks_the_other_off() -> Cores:
    """Plant a bug: on "Framework failed over" the scheduler subscribes again instead of exiting,
    which disconnects its successor."""

    def falsify(context: Context, result: Context) -> Context:
        exits = any(isinstance(command, Exit) for command in result.commands)
        return context if exits else result

    return with_changed_result("handle_framework_refused", falsify)


@planted("epochs_have_one_holder", "subscribes_after_takeover")
def takes_an_unknown_epoch_for_its_own() -> Cores:
    """Plant a bug: after an unconfirmed first save, the scheduler assumes that it wrote any record
    with its epoch, although a rival may have claimed that epoch (the simulation found this)."""

    def handle(context: Context) -> Context:
        store = evolve(context.model.store, epoch_claim_failed=False)
        return ACTIONS["handle_record_loaded"](context.update(store=store))

    return scheduler_with(actions={"handle_record_loaded": handle})


@planted("changes_follow_a_write")
def asks_again_without_a_fence() -> Cores:
    """Plant a bug: the scheduler retries a membership change without saving the record again, which
    is how it would notice that another scheduler has taken over."""

    def around(step: ClusterStep) -> ClusterStep:
        def unfenced(model: Model, event: Event, now: float) -> CoreStep[Model, Record]:
            result = step(model, event, now)
            changes_membership = any(
                isinstance(command, MEMBERSHIP_COMMANDS) for command in result.commands
            )
            if not changes_membership or result.save is None:
                return result
            sequence = model.record.sequence
            # Skip only a save that changes nothing but the sequence number.
            if evolve(result.save, sequence=sequence) != model.record:
                return result
            return evolve(result, save=None, model=evolve(result.model, record=model.record))

        return unfenced

    return scheduler_with(around=around)


@planted("launches_are_on_record", "changes_are_on_record", "subscribes_after_takeover")
def takes_an_unknown_write_for_done() -> Cores:
    """Plant a bug: after an unanswered save, the scheduler sends the commands that depend on it
    instead of reading the record again."""

    def handle_save_failed(context: Context) -> Context:
        event = context.event
        assert isinstance(event, SaveFailed)
        return ACTIONS["handle_save_failed"](context) if event.conflict else context

    def handle_command_result(context: Context) -> Context:
        event = context.event
        if isinstance(event, CommandFailed) and event.reason == NOT_SAVED_REASON:
            needs_saved_record = isinstance(
                event.command, (Subscribe, Launch, *MEMBERSHIP_COMMANDS)
            )
            return context.emit(event.command) if needs_saved_record else context
        return ACTIONS["handle_command_result"](context)

    return scheduler_with(
        actions={
            "handle_save_failed": handle_save_failed,
            "handle_command_result": handle_command_result,
        }
    )


@planted("nothing_grows_beside_written_data", "it_ends_well")
def replacements_found_a_cluster() -> Cores:
    """Plant a bug: a replacement starts with cluster state "new" instead of "existing"."""

    def falsify(context: Context, result: Context) -> Context:
        existing_names = {member.name for member in context.model.record.members}
        for member in result.model.record.members:
            if member.name not in existing_names and member.role is Role.LEARNER:
                result = result.update_member(evolve(member, initial_state="new"))
        return result

    return with_changed_result("plan_membership", falsify)

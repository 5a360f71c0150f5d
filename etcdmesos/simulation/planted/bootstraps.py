"""Planted bugs about what is bootstrapped, when, and beside what."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS, CONDITIONS
from etcdmesos.cluster.invariants.step import MEMBERSHIP_COMMANDS
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import Exit, Launch, Subscribe
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Record, Role, Step
from etcdmesos.mesos.master_state import ListedFramework
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.planted.registry import ClusterStep, planned_by, planted, scheduler_with
from etcdmesos.statemachine.step import CommandFailed, Event, SaveFailed
from etcdmesos.statemachine.step import Step as CoreStep

IMPATIENT = 15.0
"""Seconds."""


@planted("only_the_hopeless_are_given_up", "served_is_for_ever", "members_leave_the_list_first")
def bootstraps_again_when_all_are_dead() -> Cores:
    """The scheduler bootstraps whenever no member is running, as the original etcd-mesos did.  An
    empty cluster replaces one that had data."""

    def never_served(context: Context) -> bool:
        return CONDITIONS["never_served"](context) or CONDITIONS["all_members_lost"](context)

    def plan(context: Context) -> Context:
        if CONDITIONS["all_members_lost"](context):
            return context.update_record(members=(), served=False, cluster_id="")
        return ACTIONS["plan_bootstrap"](context)

    def all_gone(context: Context) -> bool:
        watching = context.model.phase in ("healthy", "degraded")
        return watching and CONDITIONS["all_members_lost"](context)

    def late_to_join(context: Context) -> bool:
        return CONDITIONS["served_but_incomplete"](context) and not CONDITIONS["all_members_lost"](
            context
        )

    return scheduler_with(
        conditions={
            "never_served": never_served,
            "served_but_incomplete": late_to_join,
            "all_members_lost": all_gone,
        },
        actions={"plan_bootstrap": plan},
    )


@planted("served_is_for_ever")
def forgets_that_it_served() -> Cores:
    """A new scheduler loads the members, but forgets that the cluster has served."""

    def take(context: Context) -> Context:
        return ACTIONS["handle_record_loaded"](context).update_record(served=False)

    return scheduler_with(actions={"handle_record_loaded": take})


@planted("serving_is_noted")
def does_not_note_that_it_serves() -> Cores:
    """The scheduler does not record that it has seen a member serving."""

    def take(context: Context) -> Context:
        done = ACTIONS["handle_member_probed"](context)
        return done.update_record(served=context.model.record.served)

    return scheduler_with(actions={"handle_member_probed": take})


@planted("no_bootstrap_beside_backups")
def bootstraps_beside_its_backups() -> Cores:
    """A scheduler without a record ignores the backups of the cluster that was lost."""
    return scheduler_with(actions={"find_unended_timelines": lambda context: context})


@planted("looks_around_before_a_bootstrap")
def bootstraps_beside_a_namesake() -> Cores:
    """The scheduler ignores the tasks of another framework with the same name."""

    def take(context: Context) -> Context:
        event = context.event
        assert isinstance(event, e.MasterStateRead)
        ours = context.model.record.framework_id
        only = tuple(one for one in event.state.frameworks if one.id == ours)
        alone = evolve(event, state=evolve(event.state, frameworks=only))
        return ACTIONS["handle_master_state_read"](evolve(context, event=alone))

    return scheduler_with(actions={"handle_master_state_read": take})


@planted("looks_around_before_a_bootstrap")
def what_is_shown_is_all_there_is() -> Cores:
    """The master's ACLs hide all frameworks, and the scheduler concludes that no other cluster has
    its name."""

    def take(context: Context) -> Context:
        event, ours = context.event, context.model.record.framework_id
        assert isinstance(event, e.MasterStateRead)
        own = ListedFramework(id=ours, name="", active=True, connected=True, tasks=())
        if ours not in {framework.id for framework in event.state.frameworks}:
            shown = (*event.state.frameworks, own)
            event = evolve(event, state=evolve(event.state, frameworks=shown))
        return ACTIONS["handle_master_state_read"](evolve(context, event=event))

    return scheduler_with(actions={"handle_master_state_read": take})


@planted("looks_around_before_a_bootstrap")
def does_not_wait_for_agents() -> Cores:
    """The scheduler does not wait for agents that the master still expects to return."""

    def take(context: Context) -> Context:
        event = context.event
        assert isinstance(event, e.MasterStateRead)
        complete = evolve(event, state=evolve(event.state, outstanding_agents=0))
        return ACTIONS["handle_master_state_read"](evolve(context, event=complete))

    return scheduler_with(actions={"handle_master_state_read": take})


@planted("only_the_hopeless_are_given_up")
def gives_up_a_quorum() -> Cores:
    """A slow bootstrap is abandoned, no matter how many members have started."""

    def plan(context: Context) -> Context:
        model = context.model
        members = model.record.members
        late = context.now - model.start_attempt_since > IMPATIENT
        if members and late and not any(m.step is Step.REMOVING for m in members):
            leaving = tuple(evolve(m, step=Step.REMOVING) for m in members)
            return context.update_record(members=leaving)
        return ACTIONS["plan_bootstrap"](context)

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("only_the_hopeless_are_given_up", "kills_are_on_record")
def one_dead_member_ends_the_attempt() -> Cores:
    """One dead member fails the bootstrap, even if a quorum is running."""

    def plan(context: Context) -> Context:
        model = context.model
        members = model.record.members
        if any(model.has_exited(m) for m in members) and members[0].step is not Step.REMOVING:
            leaving = tuple(evolve(m, step=Step.REMOVING) for m in members)
            return context.update_record(members=leaving)
        return ACTIONS["plan_bootstrap"](context)

    return scheduler_with(actions={"plan_bootstrap": plan})


# Planted bugs of several schedulers: who acts when, and what is fenced by what.


NOT_SAVED = "the record was not saved"
"""Why a command failed whose step was not saved."""


@planted("only_the_leader_acts")
def acts_after_suspension() -> Cores:
    """The scheduler keeps acting while its ZooKeeper session is suspended."""
    return scheduler_with(actions={"handle_leadership_suspended": lambda context: context})


@planted("only_the_leader_acts")
def goes_on_without_its_session() -> Cores:
    """An elected scheduler stays active even after it loses its session."""

    def nothing(context: Context) -> Context:
        return context

    return scheduler_with(
        actions={"handle_leadership_suspended": nothing, "handle_leadership_lost": nothing}
    )


@planted("only_the_leader_acts")
def a_standby_takes_the_record_over() -> Cores:
    """Every scheduler that reads the record claims the next epoch, even a standby."""

    def take(context: Context) -> Context:
        leads = evolve(context.model.leadership, held=True)
        return ACTIONS["handle_record_loaded"](context.update(leadership=leads))

    return scheduler_with(actions={"handle_record_loaded": take})


@planted("the_failed_over_stay_away", "the_core_takes_everything_in")
def kicks_the_other_off() -> Cores:
    """The scheduler treats "Framework failed over" as a broken connection, and subscribes again."""

    def give_up(context: Context) -> Context:
        done = ACTIONS["handle_framework_refused"](context)
        ends = any(isinstance(command, Exit) for command in done.commands)
        return context if ends else done

    return scheduler_with(actions={"handle_framework_refused": give_up})


@planted("epochs_have_one_holder", "subscribes_after_takeover")
def takes_an_unknown_epoch_for_its_own() -> Cores:
    """The scheduler assumes that it wrote any record with its epoch, even if its first save was
    never confirmed (a bug that the simulation found)."""

    def take(context: Context) -> Context:
        store = evolve(context.model.store, epoch_claim_failed=False)
        return ACTIONS["handle_record_loaded"](context.update(store=store))

    return scheduler_with(actions={"handle_record_loaded": take})


@planted("changes_follow_a_write")
def asks_again_without_a_fence() -> Cores:
    """The scheduler retries a saved membership change without writing the record again."""

    def around(step: ClusterStep) -> ClusterStep:
        def unfenced(model: Model, event: Event, now: float) -> CoreStep[Model, Record]:
            done = step(model, event, now)
            asks = any(isinstance(command, MEMBERSHIP_COMMANDS) for command in done.commands)
            if not asks or done.save is None:
                return done
            sequence = model.record.sequence
            if evolve(done.save, sequence=sequence) != model.record:
                return done
            return evolve(done, save=None, model=evolve(done.model, record=model.record))

        return unfenced

    return scheduler_with(around=around)


@planted("launches_are_on_record", "changes_are_on_record", "subscribes_after_takeover")
def takes_an_unknown_write_for_done() -> Cores:
    """The scheduler assumes that an unanswered save succeeded, and sends the step's commands."""

    def note(context: Context) -> Context:
        event = context.event
        assert isinstance(event, SaveFailed)
        return ACTIONS["handle_save_failed"](context) if event.conflict else context

    def take(context: Context) -> Context:
        event = context.event
        if isinstance(event, CommandFailed) and event.reason == NOT_SAVED:
            matters = isinstance(event.command, (Subscribe, Launch, *MEMBERSHIP_COMMANDS))
            return context.emit(event.command) if matters else context
        return ACTIONS["handle_command_result"](context)

    return scheduler_with(actions={"handle_save_failed": note, "handle_command_result": take})


@planted("nothing_grows_beside_written_data", "it_ends_well")
def replacements_found_a_cluster() -> Cores:
    """A replacement is launched like an initial member, as if there were no cluster to join."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_membership"](context)
        known = {member.name for member in context.model.record.members}
        for member in done.model.record.members:
            if member.name not in known and member.role is Role.LEARNER:
                done = done.update_member(evolve(member, initial_state="new"))
        return done

    return planned_by(plan)

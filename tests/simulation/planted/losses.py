"""Planted bugs that discard the newest copy of the data, or block its recovery."""

from functools import partial

from attrs import evolve

from etcdmesos.cluster.lost_record.building import SKIPPED_GENERATIONS
from etcdmesos.cluster.queries import copies, stale_record
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed import undo
from etcdmesos.cluster.reseed.decisions import UndoSaved
from etcdmesos.cluster.safety import acts, gate, leftovers, recovery, seed_choice
from etcdmesos.cluster.safety.acts import Granted, Verdict, Wait
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Origin, Record
from etcdmesos.executor.holding import handle_log_read
from etcdmesos.executor.model import Context as ExecutorContext
from etcdmesos.simulation.options import Cores
from etcdmesos.statemachine.step import Step
from tests.simulation.planted.registry import (
    executor_with,
    planted,
    real_safety_rule,
    with_patched_module,
    with_safety_rules,
    with_step_filter,
)

WRITES_ORACLE = "acknowledged_writes_are_kept"
MAJORITY_ORACLE = "intact_majorities_are_kept"
NEVER_SECONDS = 1e9


@planted(WRITES_ORACLE, "last_copies_are_kept")
def trusts_an_old_record() -> Cores:
    """Plant a bug: tasks that are newer than the record are killed as strays instead of spared, so
    restoring ZooKeeper from a backup kills serving members."""
    real_rule = real_safety_rule(acts.StopTask)

    def may_stop(model: Model, act: acts.StopTask, now: float) -> Verdict:
        is_stray = model.record.member_of_task(act.task_id) is None
        return Granted() if is_stray else real_rule(model, act, now)

    return with_patched_module(
        with_safety_rules({acts.StopTask: may_stop}),
        stale_record,
        is_newer_than_record=lambda *_: False,
    )


@planted(WRITES_ORACLE, "last_copies_are_kept")
def discards_a_seed_that_serves() -> Cores:
    """Plant a bug: the first member of a reseeded cluster times out while no scheduler can observe
    it, and is discarded although it has accepted writes."""
    # The timeout normally restarts after a disconnection (`reset_stage_timers`), and after a pause
    # longer than `watch_gap`.  Disable both, and the safety rule that would refuse the discard.
    cores = with_safety_rules(
        {acts.DiscardSeed: lambda *_: Granted()}, reset_stage_timers=lambda context: context
    )
    # The executor would keep the seed, unless the command says that the operator has given it up.
    giving_up_writes = partial(gate.hold_command, gives_up_writes=True)
    cores = with_patched_module(cores, gate, hold_command=giving_up_writes)
    # The discarded seed's note would make the scheduler distrust its record, and stop.
    cores = with_patched_module(cores, stale_record, disproves_record=lambda *_: False)
    return evolve(
        cores, start=lambda settings: cores.start(evolve(settings, watch_gap=NEVER_SECONDS))
    )


@planted(WRITES_ORACLE, MAJORITY_ORACLE)
def forgets_where_the_data_is() -> Cores:
    """Plant a bug: a record that was rebuilt after its loss omits the members' sandboxes, so after
    a power cut an older backup is restored although their data exists."""

    def forget(step: Step[Model, Record]) -> Step[Model, Record]:
        record = step.model.record
        # Only a rebuilt record has a generation above SKIPPED_GENERATIONS.
        was_rebuilt = record.generation > SKIPPED_GENERATIONS
        if not was_rebuilt or not any(member.sandbox for member in record.members):
            return step
        record = evolve(
            record, members=tuple(evolve(member, sandbox="") for member in record.members)
        )
        return evolve(step, model=evolve(step.model, record=record), save=step.save and record)

    return with_step_filter(forget)


@planted(WRITES_ORACLE)
def overlooks_a_newer_backup() -> Cores:
    """Plant a bug: a reseed uses a survivor's data, although a backup is newer than all
    survivors."""
    return with_patched_module(with_safety_rules({}), copies, newest_backup=lambda *_, **__: None)


@planted(WRITES_ORACLE)
def cuts_the_log_at_the_commit_index() -> Cores:
    """Plant a bug: a reseed cuts the survivor's Raft log at its stored commit index, although later
    entries may have been acknowledged too."""

    def truncate_log(context: ExecutorContext) -> ExecutorContext:
        end = handle_log_read(context).model.reseed.log_end
        assert end is not None
        return handle_log_read(context).with_reseed(
            log_end=evolve(end, last_index=end.commit_index)
        )

    return executor_with({"handle_log_read": truncate_log})


@planted(WRITES_ORACLE)
def trusts_the_tail() -> Cores:
    """Plant a bug: a reseed counts all of a member's Raft log as committed, although a later leader
    may have replaced its tail."""
    return with_patched_module(
        with_safety_rules({}), seed_choice, shared_revision=lambda revision, *_: revision
    )


@planted(MAJORITY_ORACLE)
def reseeds_members_that_hang() -> Cores:
    """Plant a bug: a majority that hangs causes a reseed, although a restart would cure it."""
    return with_patched_module(with_safety_rules({}), recovery, _majority_to_restart=lambda _: ())


@planted(WRITES_ORACLE)
def a_reseed_request_accepts_every_loss() -> Cores:
    """Plant a bug: a reseed that the operator requests skips the check for a newer backup."""
    real_rule = real_safety_rule(acts.ChooseSeed)

    def may_choose(model: Model, act: acts.ChooseSeed, now: float) -> Verdict:
        by_operator = model.record.reseed is not None and model.record.reseed.by_operator
        return Granted() if by_operator else real_rule(model, act, now)

    return with_safety_rules({acts.ChooseSeed: may_choose})


@planted(WRITES_ORACLE)
def takes_the_undo_before_the_stop() -> Cores:
    """Plant a bug: the backup for undoing a rollback dates from before the members stop instead of
    after, so it lacks the last acknowledged writes."""
    return with_patched_module(
        with_safety_rules({}),
        undo,
        choose_undo_source=lambda _, reseed, **__: UndoSaved(backup=reseed.undo_backup),
    )


@planted("last_copies_are_kept")
def lost_writes_expire() -> Cores:
    """Plant a bug: a former member's data is deleted a day after its return, instead of being kept
    until a backup has its writes."""

    def may_drop(model: Model, act: acts.DropLeftover, now: float) -> Verdict:
        expired = act.leftover.returned and model.unix_time(now) >= act.leftover.keep_until
        return Granted() if expired else leftovers.may_drop(model, act, now)

    return with_safety_rules({acts.DropLeftover: may_drop})


@planted("it_ends_well")
def keeps_empty_volumes() -> Cores:
    """Plant a bug: a restore destroys no volume, not even an empty one whose space it needs."""
    real_rule = real_safety_rule(acts.DestroyVolume)

    def may_destroy(model: Model, act: acts.DestroyVolume, now: float) -> Verdict:
        if model.record.restore is not None:
            return Wait(Reason(Code.VOLUME_MAY_BE_NEEDED, member=act.volume.member))
        return real_rule(model, act, now)

    return with_safety_rules({acts.DestroyVolume: may_destroy})


@planted("awaited_clusters_are_not_replaced")
def forgets_what_it_waited_for() -> Cores:
    """Plant a bug: the record omits that an existing cluster is to be adopted, so a later scheduler
    without -adopt bootstraps an empty one instead of waiting."""

    def forget(step: Step[Model, Record]) -> Step[Model, Record]:
        if step.save is None:
            return step
        return evolve(step, save=evolve(step.save, starts_from=Origin.EMPTY))

    return with_step_filter(forget)


@planted("losses_are_shown")
def hides_its_losses() -> Cores:
    """Plant a bug: a reseed counts as acknowledged at once, so the status shows no data loss."""

    def acknowledge(step: Step[Model, Record]) -> Step[Model, Record]:
        if step.save is None or not any(reseed.unacknowledged for reseed in step.save.reseeds):
            return step
        reseeds = tuple(evolve(reseed, unacknowledged=False) for reseed in step.save.reseeds)
        record = evolve(step.save, reseeds=reseeds)
        return evolve(step, model=evolve(step.model, record=record), save=record)

    return with_step_filter(acknowledge)

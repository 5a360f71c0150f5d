"""Planted bugs in detecting and replacing a corrupt member."""

from collections.abc import Mapping

from attrs import evolve

from etcdmesos.cluster.backups import schedule
from etcdmesos.cluster.corruption import alarm, comparing
from etcdmesos.cluster.membership import next_change, removal
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.state.commands import DisarmAlarm
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.etcd.hashes import Comparison, DataHash, compare
from etcdmesos.simulation.options import Cores
from etcdmesos.statemachine.step import Step
from tests.simulation.planted.registry import (
    planted,
    scheduler_with,
    with_patched_module,
    with_step_filter,
)

MARKING_ORACLE = "only_the_damaged_are_marked"


@planted(MARKING_ORACLE)
def trusts_the_first_hash() -> Cores:
    """Plant a bug: the first member's hash is trusted instead of the majority's, so the sound
    members are replaced when the first one is damaged."""

    def trust_first(hashes: Mapping[str, DataHash], *_: object) -> Comparison:
        return compare(hashes, majority=1)

    return with_patched_module(scheduler_with(), comparing, compare=trust_first)


@planted("damaged_members_leave")
def compares_only_hashes() -> Cores:
    """Plant a bug: the corruption check compares hashes but not revisions, so it misses an idle
    member that has lost its last write."""
    return with_patched_module(
        scheduler_with(), comparing, compare=lambda hashes, majority, _: compare(hashes, majority)
    )


@planted(MARKING_ORACLE)
def trusts_the_name_in_the_alarm() -> Cores:
    """Plant a bug: the member that etcd's CORRUPT alarm names is marked as corrupt at once, instead
    of after a comparison of the members' hashes."""

    def plan(context: Context) -> Context:
        alarms = alarm._corrupt_alarms(context.model, context.now)
        return alarm.plan_corrupt_alarm(alarm._mark_alarmed_members_corrupt(context, alarms))

    return scheduler_with({"plan_corrupt_alarm": plan})


@planted("alarms_outlast_the_damage")
def disarms_at_once() -> Cores:
    """Plant a bug: the CORRUPT alarm is disarmed as soon as a member is marked as corrupt, instead
    of after that member's removal."""

    def plan(context: Context) -> Context:
        model = context.model
        now = context.now
        serving = [
            member for member in voters(model.record) if member.name in assess(model, now).agreeing
        ]
        if serving and any(member.corrupt for member in model.record.members):
            for raised in alarm._corrupt_alarms(model, now)[:1]:
                disarm = DisarmAlarm(
                    member=serving[0].name, alarm=raised, **serving[0].connection_args
                )
                context = context.ask(disarm, every=alarm.DISARM_RETRY_SECONDS)
        return alarm.plan_corrupt_alarm(context)

    return scheduler_with({"plan_corrupt_alarm": plan})


@planted("disagreements_are_not_outvoted")
def adds_beside_a_disagreement() -> Cores:
    """Plant a bug: a dead member is replaced although the two others' data differs, so the new one
    gets the damaged leader's snapshot and helps to outvote the sound member."""
    return with_patched_module(scheduler_with(), next_change, members_disagree=lambda _: False)


@planted("damaged_members_leave")
def never_confirms_a_difference() -> Cores:
    """Plant a bug: a member whose data differs is checked forever instead of marked as corrupt."""
    return with_patched_module(scheduler_with(), comparing, mark_corrupt=lambda context, _: context)


@planted("moments_are_exact")
def trusts_the_log_of_a_corrupt_leader() -> Cores:
    """Plant a bug: the change log that was read from a corrupt leader is not marked as suspect."""
    return with_patched_module(
        scheduler_with(), comparing, distrust_log_read_from=lambda context, _: context
    )


@planted("damage_is_not_backed_up")
def backs_up_without_comparing() -> Cores:
    """Plant a bug: a backup does not wait for a comparison of the members' hashes, so it may
    contain corrupt data."""
    return with_patched_module(
        scheduler_with(), schedule, wait_for_comparison=lambda context, _: (context, False)
    )


@planted("the_marked_are_no_seeds")
def forgets_the_marks_without_a_quorum() -> Cores:
    """Plant a bug: the members' `corrupt` flags are cleared when quorum is lost, so a reseed can
    rebuild the cluster from corrupt data."""

    def clear_marks(step: Step[Model, Record]) -> Step[Model, Record]:
        record = step.model.record
        quorum_lost = step.model.quorum_watch is not None
        if not quorum_lost or not any(member.corrupt for member in record.members):
            return step
        record = evolve(
            record, members=tuple(evolve(member, corrupt=False) for member in record.members)
        )
        record_to_save = None if step.save is None else record
        return evolve(step, model=evolve(step.model, record=record), save=record_to_save)

    return with_step_filter(clear_marks)


@planted("damaged_data_is_kept")
def discards_corrupt_data() -> Cores:
    """Plant a bug: a removed corrupt member's data is deleted instead of kept for inspection."""
    return with_patched_module(scheduler_with(), removal, leftovers_after_corruption=lambda *_: ())

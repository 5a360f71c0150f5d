"""Planted bugs in detecting and replacing a corrupt member."""

from __future__ import annotations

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
from etcdmesos.simulation.planted.registry import (
    planted,
    replacing,
    scheduler_with,
    with_step_filter,
)
from etcdmesos.statemachine.step import Step

MARKING_ORACLE = "only_the_damaged_are_marked"


@planted(MARKING_ORACLE)
def trusts_the_first_hash() -> Cores:
    """The first member's hash counts as the right one, so the majority is replaced when that member
    is the damaged one."""

    def trust_first(hashes: Mapping[str, DataHash], *_: object) -> Comparison:
        return compare(hashes, majority=1)

    return replacing(scheduler_with(), comparing, compare=trust_first)


@planted("damaged_members_leave")
def compares_only_hashes() -> Cores:
    """Revisions are not compared, so an idle member that has lost its last write stays."""
    return replacing(
        scheduler_with(), comparing, compare=lambda hashes, majority, _: compare(hashes, majority)
    )


@planted(MARKING_ORACLE)
def trusts_the_name_in_the_alarm() -> Cores:
    """The member that etcd's alarm names is marked as corrupt without a comparison."""

    def plan(context: Context) -> Context:
        alarms = alarm._corrupt_alarms(context.model, context.now)
        return alarm.plan_corrupt_alarm(alarm._mark_accused_members(context, alarms))

    return scheduler_with({"plan_corrupt_alarm": plan})


@planted("alarms_outlast_the_damage")
def disarms_at_once() -> Cores:
    """CORRUPT is disarmed as soon as a member is marked, while that member still votes."""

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
    """A dead member is replaced although the two others differ.  The new one gets the damaged
    leader's snapshot, and the two outvote the sound member."""
    return replacing(scheduler_with(), next_change, members_disagree=lambda _: False)


@planted("damaged_members_leave")
def never_confirms_a_difference() -> Cores:
    """A difference is checked again and again, and no member is ever marked."""
    return replacing(scheduler_with(), comparing, mark_corrupt=lambda context, _: context)


@planted("moments_are_exact")
def trusts_the_log_of_a_corrupt_leader() -> Cores:
    """The leader is replaced, but the history that was read from it stays in the change log."""
    return replacing(scheduler_with(), comparing, suspect_log_from=lambda context, _: context)


@planted("damage_is_not_backed_up")
def backs_up_without_comparing() -> Cores:
    """A backup does not wait for a comparison, so it includes any damage since the last one."""
    return replacing(
        scheduler_with(), schedule, wait_for_comparison=lambda context, _: (context, False)
    )


@planted("the_marked_are_no_seeds")
def forgets_the_marks_without_a_quorum() -> Cores:
    """The marks are dropped when quorum is lost, so the corrupt member can become the seed."""

    def clear_marks(step: Step[Model, Record]) -> Step[Model, Record]:
        record = step.model.record
        if step.model.quorum_watch is None or not any(member.corrupt for member in record.members):
            return step
        record = evolve(
            record, members=tuple(evolve(member, corrupt=False) for member in record.members)
        )
        return evolve(step, model=evolve(step.model, record=record), save=step.save and record)

    return with_step_filter(clear_marks)


@planted("damaged_data_is_kept")
def discards_corrupt_data() -> Cores:
    """A corrupt member is removed like a dead one: its task is killed, and its data is deleted."""
    return replacing(scheduler_with(), removal, leftovers_after_corruption=lambda *_: ())

"""Describes the operation in progress as a list of steps, and says which of them are done.

The steps are derived from the record and the phase.  Nothing is decided here, and no code parses
the texts.
"""

from collections.abc import Callable, Mapping
from typing import Any

from attrs import frozen

from etcdmesos.cluster.defrag.running import current_defrag_member
from etcdmesos.cluster.health.availability import (
    availability,
    is_absent_as_planned,
    is_starting_after_restart,
    leader_transfer_settling,
)
from etcdmesos.cluster.lifecycle.uninstall import tasks_to_stop
from etcdmesos.cluster.membership.departure import member_in_planned_removal
from etcdmesos.cluster.membership.planned_restart import in_restart_order
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.leaving_order import in_leaving_order
from etcdmesos.cluster.queries.members import external_members, lost_tasks
from etcdmesos.cluster.queries.quorum import learner, voters
from etcdmesos.cluster.queries.recovery_attempt import active_restore
from etcdmesos.cluster.restore.preparation import is_prepared
from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.safety.origin import origin_flag_pending
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.phases import UNHEALTHY_PHASES, Phase
from etcdmesos.cluster.state.record import ChangeKind, Member, Record, Rollout, Step
from etcdmesos.cluster.state.reseed import CompletedReseed, ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.status.entry import describe_current_step
from etcdmesos.cluster.status.restore import abandoned_restore_reason, pending_restore_reasons

ROLLOUT = "rollout"
_VERDICT_DELAY_SECONDS = 10.0
"""A test write shows within this time that a new cluster serves."""


@frozen
class Progress:
    """The steps of an operation, and how far it has got."""

    operation: str
    """The name of the operation, such as "replacing a member"."""
    steps: tuple[str, ...]
    steps_done: int
    """The number of steps that are done."""

    def __str__(self) -> str:
        return describe_current_step(self.to_json())

    def to_json(self) -> dict[str, Any]:
        """Return the field `under_way` of /v1/status, with each step marked done, now or next."""
        steps = [
            {"text": text, "state": self._state_of_step(index)}
            for index, text in enumerate(self.steps)
        ]
        return {"what": self.operation, "steps": steps}

    def _state_of_step(self, index: int) -> str:
        """Return "done", "now" or "next" for the step `index`, which counts from 0."""
        if index < self.steps_done:
            return "done"
        return "now" if index == self.steps_done else "next"


def progress_of(model: Model, now: float) -> Progress | None:
    """Return the progress of the current operation, or None if there is none."""
    is_unhealthy = model.phase == "lost" or model.phase in UNHEALTHY_PHASES
    if is_unhealthy and pending_restore_reasons(model, now):
        return _restore_progress(model, now)
    describe = _PROGRESS_BY_PHASE.get(model.phase)
    return None if describe is None else describe(model, now)


def describe_planned_work(model: Model, now: float) -> str:
    """Describe the planned work that makes the phase "degraded" without a failure, or return ""."""
    if model.phase != "degraded" or availability(model, now).state is not State.HEALTHY:
        return ""
    if (progress := progress_of(model, now)) is not None:
        return f"planned work: {progress}"
    return "planned work: moving the leadership" if leader_transfer_settling(model, now) else ""


def _bootstrap_progress(model: Model, _now: float) -> Progress | None:
    """Return the progress of a bootstrap, or None if no empty cluster is going to start."""
    if model.record.unended_backups:  # of a cluster that was never uninstalled
        return None
    if origin_flag_pending(model) or abandoned_restore_reason(model) is not None:
        return None
    members = model.record.members
    size = model.record.target_size
    if any(member.step is Step.REMOVING for member in members):
        return Progress(
            "abandoning an attempt to start the cluster", ("stop its tasks",), steps_done=0
        )
    launched = not any(member.step is Step.LAUNCHING for member in members)
    steps = (
        f"find agents for {size} members",
        "launch the members",
        "wait until they agree on a leader",
    )
    if not members:
        steps_done = 0
    elif not launched:
        steps_done = 1
    else:
        steps_done = 2
    return Progress("starting a new cluster", steps, steps_done)


def _running_cluster_progress(model: Model, now: float) -> Progress | None:
    """Return the progress of a membership change, or else of other work on a running cluster."""
    record = model.record
    change = record.change
    joining = learner(record)
    if change is not None and change.kind is ChangeKind.REMOVE and not change.member:
        return Progress("removing an unknown member", (f"remove {change.id}",), steps_done=0)
    if (planned := _planned_change_progress(model, now)) is not None:
        return planned
    needs_member = len(record.members) < record.target_size and assess(model, now).serving
    if _name_being_removed(record) or joining is not None or needs_member:
        return _new_member_progress(model, joining, now)
    return _defrag_progress(model) or _rollback_progress(model) or _rollout_progress(model, now)


def _new_member_progress(model: Model, joining: Member | None, now: float) -> Progress:
    """Return the progress of adding a member, to replace a failed one or to grow the cluster.

    `joining` is the new member, or None if it is not in the record yet.
    """
    record = model.record
    add_steps = _add_member_steps(joining.name if joining is not None else "a new member")
    if being_removed := _name_being_removed(record):
        return Progress("replacing a member", (f"remove {being_removed}", *add_steps), steps_done=0)
    done = 0 if joining is None else _add_steps_done(model, joining)
    for recovery in record.recoveries[-1:]:
        # The cluster has not been complete since that reseed or restore.
        verdict = availability(model, now)
        is_since_then = model.unix_time(verdict.since) <= recovery.at + _VERDICT_DELAY_SECONDS
        if is_since_then and verdict.state is not State.HEALTHY:
            name = "reseeding" if isinstance(recovery, CompletedReseed) else "restoring a backup"
            return Progress(name, ("start a new cluster", *add_steps), 1 + done)
    # Members are numbered from 1, so one has left if more numbers were used than members exist.
    has_lost_member = record.next_member > len(record.members) + 1
    if has_lost_member and availability(model, now).state is not State.HEALTHY:
        return Progress("replacing a member", ("remove the failed member", *add_steps), 1 + done)
    return Progress("adding a member", add_steps, done)


def _planned_change_progress(model: Model, now: float) -> Progress | None:
    """Return the progress of replacing a healthy member or of shrinking the cluster, or None.

    A planned replacement adds the new member before it removes the old one.
    """
    record = model.record
    joining = learner(model.record)
    if _awaits_external_member(model, now):
        return None
    to_replace = _name_to_replace(model, now)
    staying = [m for m in record.members if m.name != member_in_planned_removal(record)]
    if any(model.has_exited(member) for member in staying):
        return None  # the caller describes the repair of that failure instead
    if not record.served:
        return None  # the cluster is still starting
    has_extra_voter = len(voters(record)) > record.target_size
    removing_as_planned = record.change is not None and record.change.planned
    if removing_as_planned or (has_extra_voter and joining is None):
        return _last_removal_progress(record, to_replace)
    if not to_replace:
        return None
    name = joining.name if joining is not None else "a new member"
    steps = (*_add_member_steps(name), f"remove {to_replace}")
    done = 0 if joining is None else _add_steps_done(model, joining)
    return Progress(f"replacing {to_replace}", steps, done)


def _awaits_external_member(model: Model, now: float) -> bool:
    """Return whether a move out of Mesos waits for the operator to start the next member."""
    return (
        model.record.is_moving_out
        and not in_progress(model, Operation.MEMBERSHIP, now)
        # A member that is to be replaced for a reason other than the move is dealt with first.
        and not any(m.leaves_individually for m in model.record.members)
    )


def _name_to_replace(model: Model, now: float) -> str:
    """Return the name of the member whose turn it is to be replaced as planned, or ""."""
    being_removed = _name_being_removed(model.record)
    in_order = in_leaving_order(model.record.members, assess(model, now))
    leaving = [member.name for member in in_order if member.replace_reason]
    if being_removed:
        return being_removed if being_removed in leaving else ""
    return leaving[0] if leaving else ""


def _last_removal_progress(record: Record, to_replace: str) -> Progress:
    """Return the progress of a planned change in which only the removal is left.

    `to_replace` is the name of the member being replaced, or "" if the cluster is shrinking.
    """
    if not to_replace:
        name = _name_being_removed(record) or "a member"
        return Progress("shrinking the cluster", (f"remove {name}",), steps_done=0)
    # The replacement is the member that was added last.  In a move out, it is external.
    external = external_members(record) if record.is_moving_out else ()
    newcomer = external[-1] if external else max(record.members, key=lambda member: member.number)
    add_steps = _add_member_steps(newcomer.name)
    return Progress(f"replacing {to_replace}", (*add_steps, f"remove {to_replace}"), len(add_steps))


def _name_being_removed(record: Record) -> str:
    """Return the name of the member that is being removed, or "" if there is none."""
    return next((m.name for m in record.members if m.step is Step.REMOVING), "")


def _add_member_steps(name: str) -> tuple[str, ...]:
    """Return the steps that add the member `name`."""
    return (
        "find an agent",
        f"add {name} as a learner",
        "start it",
        "wait for it to catch up",
        "promote it to voter",
    )


def _add_steps_done(model: Model, joining: Member) -> int:
    """Return how many of the `_add_member_steps` are done for the learner `joining`."""
    change = model.record.change
    if change is not None and change.kind is ChangeKind.PROMOTE:
        return 4  # it has caught up
    if joining.step is Step.ADDING:
        return 1  # it has an agent
    if joining.step is Step.LAUNCHING:
        return 2  # etcd lists it as a learner
    return 3  # it has started


def _defrag_progress(model: Model) -> Progress | None:
    """Return the progress of the defragmentation, or None if none is running."""
    run = model.defrag
    if run is None or not run.in_progress:
        return None
    # The member that is being defragmented comes first, and the leader last.
    remaining = sorted(run.remaining, key=lambda name: name != current_defrag_member(model))
    names = (*(result.member for result in run.done), *remaining)
    # An early run began before the quota was reached, so there is no alarm.
    disarm_step = () if run.early else ("disarm the alarm",)
    steps = (*(f"defragment {name}" for name in names), *disarm_step)
    return Progress("freeing space in etcd", steps, len(run.done))


def restarting_members(model: Model, now: float) -> list[Member]:
    """Return the voters that are marked for a planned restart or are not back from one.

    A member that is already out of service comes first.  The others follow in restart order.
    """
    members = [
        m
        for m in voters(model.record)
        if m.restart_reason or is_starting_after_restart(model, m, now)
    ]
    ordered = in_restart_order(members, assess(model, now))
    return sorted(ordered, key=lambda member: not is_absent_as_planned(model, member, now))


def _rollout_progress(model: Model, now: float) -> Progress | None:
    """Return the progress of a rollout, also between its steps, or of a single restart."""
    rollout = model.record.rollout
    restarting = restarting_members(model, now)
    if rollout is None or rollout.stop_reason:
        return _restart_progress(restarting[0]) if restarting else None
    outdated_names = outdated_voters(model)
    waiting = [m for m in voters(model.record) if m.name in outdated_names and m not in restarting]
    if not restarting and (rollout.paused or not waiting):
        return None
    remaining = [*restarting, *in_restart_order(waiting, assess(model, now))]
    done = [m for m in _relaunched_voters(rollout, model.record) if m not in remaining]
    return Progress(ROLLOUT, tuple(f"update {m.name}" for m in (*done, *remaining)), len(done))


def _restart_progress(member: Member) -> Progress:
    """Return the progress of a member's planned restart."""
    steps = ("stop it", "start it with its data")
    still_marked_for_restart = bool(member.restart_reason)
    return Progress(
        f"restarting {member.name}", steps, steps_done=0 if still_marked_for_restart else 1
    )


def _relaunched_voters(rollout: Rollout, record: Record) -> list[Member]:
    """Return the voters whose current task was launched after the rollout began."""
    return [m for m in voters(record) if m.tasks and m.tasks[-1].launched_at >= rollout.began]


def _reseed_progress(model: Model, _now: float) -> Progress | None:
    """Return the progress of the reseed, or None if there is none."""
    reseed = model.record.reseed
    if reseed is None:
        return None
    if reseed.stage is ReseedStage.RELEASING:
        return Progress(
            "abandoning a reseed", ("restart the members with their data",), steps_done=0
        )
    seed = reseed.seed or "the best survivor"
    steps = (
        "compare the survivors' data",
        "stop the survivors",
        f"prepare a snapshot on {seed}",
        f"start a new cluster from {seed}",
        "add the other members",
    )
    steps_done = {
        ReseedStage.MEASURING: 0,
        ReseedStage.HOLDING: 1,
        ReseedStage.COPYING: 2,
        ReseedStage.EXTENDING: 2,
        ReseedStage.SEEDING: 3,
    }
    return Progress("reseeding", steps, steps_done[reseed.stage])


def _restore_progress(model: Model, now: float) -> Progress | None:
    """Return the progress of the restore or rollback, or None if there is none."""
    restore = active_restore(model)
    if pending_restore_reasons(model, now):
        restore = model.restore_view.pending
    if restore is None:
        return _rollback_progress(model)  # a restore over a running cluster is tracked separately
    if restore.stage is RestoreStage.ENDING:
        return Progress("abandoning a restore attempt", ("stop its task",), steps_done=0)
    stages = {
        RestoreStage.CHOOSING: "check the backup",
        RestoreStage.LAUNCHING: "find an agent",
        RestoreStage.FETCHING: "fetch the backup there",
        RestoreStage.SEEDING: "start a new cluster from it",
    }
    steps = (*stages.values(), "add the other members")
    return Progress("restoring a backup", steps, list(stages).index(restore.stage))


def _rollback_progress(model: Model) -> Progress | None:
    """Return the progress of a restore over a running cluster, or None if there is none.

    Such a restore is called a rollback.  During the first three steps, it is a pending request.
    Then it is saved as a reseed.  The "undo backup" preserves the data that the rollback replaces.
    """
    request = model.pending_rollback()
    reseed = model.record.reseed
    steps = (
        "check the backup",
        "fetch the backup on one member",
        "take an undo backup",
        "stop the members, and keep their data",
        "start a new cluster from the backup",
        "add the other members",
    )
    if reseed is not None and reseed.is_rollback:
        return Progress("restoring a backup", steps, 3 if reseed.undo_pending else 4)
    if request is None:
        return None
    steps_done = (request.point is not None) + is_prepared(model, request)
    return Progress("restoring a backup", steps, steps_done)


def _uninstall_progress(model: Model, _now: float) -> Progress:
    """Return the steps of the uninstall for `status`, and how many of them are done."""
    lost = ", ".join(lost_tasks(model).values())
    remedy = f" (bring agents {lost} back, or mark them gone in Mesos)" if lost else ""
    steps = [f"stop the tasks{remedy}", "remove the framework from Mesos"]
    if model.framework_uninstalled:
        done = 2
    elif lost or tasks_to_stop(model):
        done = 0
    else:
        done = 1
    return Progress("uninstalling", tuple(steps), done)


_PROGRESS_BY_PHASE: Mapping[Phase, Callable[[Model, float], Progress | None]] = {
    "bootstrapping": _bootstrap_progress,
    "healthy": _running_cluster_progress,
    "degraded": _running_cluster_progress,
    "reconfiguring": _running_cluster_progress,
    "reseeding": _reseed_progress,
    "restoring": _restore_progress,
    "uninstalling": _uninstall_progress,
}

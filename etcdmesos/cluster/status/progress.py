"""How far an operation is: its steps, and what a rollout or freeing space would do.

Worked out from the record and the phase; nothing is decided here, and nothing parses the texts.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from attrs import frozen

from etcdmesos.cluster.defrag.running import member_asked
from etcdmesos.cluster.health.availability import (
    availability,
    moving_leader,
    planned_absence,
    returning,
)
from etcdmesos.cluster.membership.departure import departing
from etcdmesos.cluster.membership.planned_restart import in_turn
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.leaving_order import in_leaving_order
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.queries.quorum import learner, voters
from etcdmesos.cluster.queries.recovery_attempt import active_restore as restore_under_way
from etcdmesos.cluster.rollout.running import outdated
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import ChangeKind, Member, Record, Rollout, Step
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.state.settings import RunMode
from etcdmesos.cluster.status.entry import step_in_words
from etcdmesos.cluster.uninstall import tasks_left

ROLLOUT = "rollout"


@frozen
class Progress:
    """An operation of several steps."""

    what: str
    steps: tuple[str, ...]
    at: int
    """The number of steps that are done."""

    def __str__(self) -> str:
        return step_in_words(self.to_json())

    def to_json(self) -> dict[str, Any]:
        states = ("done", "now", "next")
        steps = [
            {"text": text, "state": states[(n >= self.at) + (n > self.at)]}
            for n, text in enumerate(self.steps)
        ]
        return {"what": self.what, "steps": steps}


def progress_of(model: Model, now: float) -> Progress | None:
    """The operation under way at `now`; None when there is none."""
    steps_of = _PHASES.get(model.phase)
    return None if steps_of is None else steps_of(model, now)


def planned_work(model: Model, now: float) -> str:
    """Why the phase is "degraded" although nothing has failed; "" if that is not the case."""
    if model.phase != "degraded" or availability(model, now).state is not State.HEALTHY:
        return ""
    if (progress := progress_of(model, now)) is not None:
        return f"planned work: {progress}"
    return "planned work: moving the leadership" if moving_leader(model, now) else ""


def _bootstrap(model: Model, _now: float) -> Progress | None:
    if model.record.unended_backups:
        return None
    members, size = model.record.members, model.record.target_size
    if any(member.step is Step.REMOVING for member in members):
        return Progress("abandoning an attempt to start the cluster", ("stop its tasks",), 0)
    launched = not any(member.step is Step.LAUNCHING for member in members)
    steps = (
        f"find agents for {size} members",
        "launch the members",
        "wait until they agree on a leader",
    )
    return Progress("starting a new cluster", steps, 1 + launched if members else 0)


def _membership(model: Model, now: float) -> Progress | None:
    record = model.record
    change, joining = record.change, learner(record)
    if change is not None and change.kind is ChangeKind.REMOVE and not change.member:
        return Progress("removing an unknown member", (f"remove {change.id}",), 0)
    if (planned := _planned(model, now)) is not None:
        return planned
    leaving = next((m.name for m in record.members if m.step is Step.REMOVING), "")
    missing = len(record.members) < record.target_size and assess(model, now).serving
    if leaving or joining is not None or missing:
        name = joining.name if joining is not None else "a new member"
        if leaving:
            return Progress("replacing a member", (f"remove {leaving}", *_adding(name)), 0)
        done = 0 if joining is None else _done_for(model, joining)
        has_lost_one = record.next_member > len(record.members) + 1
        if has_lost_one and availability(model, now).state is not State.HEALTHY:
            steps = ("remove the failed member", *_adding(name))
            return Progress("replacing a member", steps, 1 + done)
        return Progress("adding a member", _adding(name), done)
    return _defrag(model) or _rollback(model) or _updating(model, now)


def _planned(model: Model, now: float) -> Progress | None:
    """A healthy member is being replaced, or the cluster resized."""
    record, joining = model.record, learner(model.record)
    if (
        record.moves_out
        and not in_progress(model, Operation.MEMBERSHIP, now)
        and not any(m.leaves_alone for m in record.members)
    ):
        return None  # the operator starts the next one
    going = next((m.name for m in record.members if m.step is Step.REMOVING), "")
    order = in_leaving_order(record.members, assess(model, now))
    away = next((m.name for m in order if m.leaving and going in ("", m.name)), "")
    stays = [member for member in record.members if member.name != departing(record)]
    well = not any(model.ended(member) for member in stays)
    if not well or not record.served:
        return None
    spare = len(voters(record)) > record.target_size
    if (record.change is not None and record.change.planned) or (spare and joining is None):
        if not away:
            return Progress("shrinking the cluster", (f"remove {going or 'a member'}",), 0)
        external = external_members(record) if record.moves_out else ()
        came = external[-1] if external else max(record.members, key=lambda member: member.number)
        adding = _adding(came.name)
        return Progress(f"replacing {away}", (*adding, f"remove {away}"), len(adding))
    if not away:
        return None
    name = joining.name if joining is not None else "a new member"
    steps = (*_adding(name), f"remove {away}")
    done = 0 if joining is None else _done_for(model, joining)
    return Progress(f"replacing {away}", steps, done)


def _adding(name: str) -> tuple[str, ...]:
    return (
        "find an agent",
        f"add {name} as a learner",
        "start it",
        "wait for it to catch up",
        "promote it to voter",
    )


def _done_for(model: Model, joining: Member) -> int:
    """How many of these steps are done for the learner."""
    change = model.record.change
    if change is not None and change.kind is ChangeKind.PROMOTE:
        return 4
    return {Step.ADDING: 1, Step.LAUNCHING: 2}.get(joining.step, 3)


def _defrag(model: Model) -> Progress | None:
    run = model.defrag
    if run is None or not run.under_way:
        return None
    # The one being defragmented now comes first, and the leader last.
    left = sorted(run.left, key=lambda name: name != member_asked(model))
    names = (*(one.member for one in run.done), *left)
    last = () if run.early else ("disarm the alarm",)
    steps = (*(f"defragment {name}" for name in names), *last)
    return Progress("freeing space in etcd", steps, len(run.done))


def updating_now(model: Model, now: float) -> list[Member]:
    """The members that are marked for a planned restart or are not back from it, in their order."""
    members = [m for m in voters(model.record) if m.renewal or returning(model, m, now)]
    ordered = in_turn(members, assess(model, now))
    return sorted(ordered, key=lambda member: not planned_absence(model, member, now))


def _updating(model: Model, now: float) -> Progress | None:
    """A rollout, including the pauses between its steps, or the restart of one member."""
    rollout, active = model.record.rollout, updating_now(model, now)
    if rollout is None or rollout.stopped:
        return _restart(active[0]) if active else None
    left = outdated(model)
    waiting = [m for m in voters(model.record) if m.name in left and m not in active]
    if not active and (rollout.paused or not waiting):
        return None
    turns = [*active, *in_turn(waiting, assess(model, now))]
    done = [m for m in _launched_by(rollout, model.record) if m not in turns]
    return Progress(ROLLOUT, tuple(f"update {m.name}" for m in (*done, *turns)), len(done))


def _restart(member: Member) -> Progress:
    steps = ("stop it", "start it with its data")
    return Progress(f"restarting {member.name}", steps, int(not member.renewal))


def _launched_by(rollout: Rollout, record: Record) -> list[Member]:
    return [m for m in voters(record) if m.tasks and m.tasks[-1].launched_at >= rollout.began]


def _reseed(model: Model, _now: float) -> Progress | None:
    reseed = model.record.reseed
    if reseed is None:
        return None
    if reseed.stage is ReseedStage.RELEASING:
        return Progress("abandoning a reseed", ("restart the members with their data",), 0)
    seed = reseed.seed or "the best survivor"
    steps = (
        "compare the survivors' data",
        "stop the survivors",
        f"prepare a snapshot on {seed}",
        f"start a new cluster from {seed}",
        "add the other members",
    )
    done = {ReseedStage.MEASURING: 0, ReseedStage.HOLDING: 1, ReseedStage.SEEDING: 3}
    return Progress("reseeding", steps, done.get(reseed.stage, 2))


def _restore(model: Model, _now: float) -> Progress | None:
    restore = restore_under_way(model)
    if restore is None:
        return _rollback(model)
    if restore.stage is RestoreStage.ENDING:
        return Progress("abandoning a restore attempt", ("stop its task",), 0)
    stages = {
        RestoreStage.CHOOSING: "check the backup",
        RestoreStage.LAUNCHING: "find an agent",
        RestoreStage.FETCHING: "fetch the backup there",
        RestoreStage.SEEDING: "start a new cluster from it",
    }
    steps = (*stages.values(), "add the other members")
    return Progress("restoring a backup", steps, list(stages).index(restore.stage))


def _rollback(model: Model) -> Progress | None:
    """A living cluster is set back to a backup; first that is prepared."""
    order, reseed = model.restore_prepared(), model.record.reseed
    if order is None and not (reseed is not None and reseed.is_rollback):
        return None
    steps = (
        "check the backup",
        "take an undo backup",
        "stop the members, and keep their data",
        "fetch the backup on one of them",
        "start a new cluster from it",
        "add the other members",
    )
    if reseed is None or not reseed.is_rollback:
        return Progress(
            "restoring a backup", steps, int(order is not None and order.point is not None)
        )
    stages = (ReseedStage.HOLDING, ReseedStage.COPYING, ReseedStage.SEEDING)
    stage = ReseedStage.HOLDING if reseed.undo_pending else reseed.stage
    return Progress("restoring a backup", steps, 2 + stages.index(stage))


def _uninstall(model: Model, _now: float) -> Progress:
    steps = ["stop the tasks", "remove the framework from Mesos"]
    if model.settings.run_mode is RunMode.UNINSTALL:
        steps.append("delete the record")
    done = 2 if model.framework_is_over else 0 if tasks_left(model) else 1
    return Progress("uninstalling", tuple(steps), done)


_PHASES: Mapping[str, Callable[[Model, float], Progress | None]] = {
    "bootstrapping": _bootstrap,
    "healthy": _membership,
    "degraded": _membership,
    "reconfiguring": _membership,
    "reseeding": _reseed,
    "restoring": _restore,
    "uninstalling": _uninstall,
}


# Freeing space in etcd, as it is shown to people and their tools.


# A rollout for people: how far it is, and what it would change.

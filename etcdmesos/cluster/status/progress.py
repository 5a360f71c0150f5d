"""How far an operation is: its steps, and what a rollout or freeing space would do.

Worked out from the record and the phase; nothing is decided here, and nothing parses the texts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from attrs import frozen

from etcdmesos.cluster.decisions import refused_in
from etcdmesos.cluster.defrag.running import doing, member_asked, objection_to_defrag
from etcdmesos.cluster.health.assessment import NOSPACE, assess, learner, voters
from etcdmesos.cluster.membership.departure import departing
from etcdmesos.cluster.membership.relaunch import in_turn
from etcdmesos.cluster.operator_tasks import tasks_left
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.reseed.record import ReseedStage
from etcdmesos.cluster.restore.permission import under_way as restore_under_way
from etcdmesos.cluster.restore.record import RestoreStage
from etcdmesos.cluster.rollout.running import (
    UNDONE,
    missing_backup,
    objection_to_rollout,
    outdated,
)
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.events import RolloutAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import ChangeKind, Member, Record, Rollout, Step
from etcdmesos.cluster.state.settings import RunMode
from etcdmesos.cluster.state.views import Defragmented
from etcdmesos.units import iso


@frozen
class Progress:
    """An operation of several steps."""

    what: str
    steps: tuple[str, ...]
    at: int
    """The number of steps that are done."""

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


def _bootstrap(model: Model, _now: float) -> Progress:
    members, size = model.record.members, model.record.target_size
    if any(member.step is Step.REMOVING for member in members):
        return Progress("giving up an attempt to start the cluster", ("end its tasks",), 0)
    launched = not any(member.step is Step.LAUNCHING for member in members)
    steps = (f"find agents for {size}", "launch them all", "wait until they agree on a leader")
    return Progress("starting a new cluster", steps, 1 + launched if members else 0)


def _membership(model: Model, now: float) -> Progress | None:
    record = model.record
    change, joining = record.change, learner(record)
    if change is not None and change.kind is ChangeKind.REMOVE and not change.member:
        return Progress("removing a member that is not ours", (f"remove {change.id}",), 0)
    if (planned := _planned(model, now)) is not None:
        return planned
    leaving = next((m.name for m in record.members if m.step is Step.REMOVING), "")
    missing = len(record.members) < record.target_size and assess(model, now).serving
    if leaving or joining is not None or missing:
        name = joining.name if joining is not None else "a new member"
        if leaving:
            return Progress("replacing a member", (f"remove {leaving}", *_adding(name)), 0)
        done = 0 if joining is None else _done_for(model, joining)
        return Progress("adding a member", _adding(name), done)
    return _defrag(model) or _set_back(model) or _updating(model, now)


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
    away = next((m.name for m in record.members if m.leaving and going in ("", m.name)), "")
    stays = [member for member in record.members if member.name != departing(record)]
    well = not any(model.ended(member) for member in stays)
    if not well or not record.served:
        return None
    spare = len(voters(record)) > record.target_size
    if (record.change is not None and record.change.planned) or (spare and joining is None):
        if not away:
            return Progress("making the cluster smaller", (f"remove {going or 'a member'}",), 0)
        came = max(record.members, key=lambda member: member.number)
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
        "let it catch up",
        "make it a voter",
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
    last = () if run.early else ("let clients write again",)
    steps = (*(f"defragment {name}" for name in names), *last)
    return Progress("freeing space in etcd", steps, len(run.done))


def _updating(model: Model, now: float) -> Progress | None:
    """Members restart on their data, also while the next one has yet to wait for its turn."""
    rollout = model.record.rollout
    rolling = rollout is not None and not (rollout.stopped or rollout.paused)
    coming = outdated(model) if rolling else {}
    members = [m for m in voters(model.record) if m.renewal or m.name in coming]
    turns = sorted(in_turn(members, assess(model, now)), key=lambda member: not member.renewal)
    done = [m for m in _launched_by(rollout, model.record) if m not in members]
    steps = tuple(f"update {member.name}" for member in (*done, *turns))
    return Progress("updating members", steps, len(done)) if turns else None


def _launched_by(rollout: Rollout | None, record: Record) -> list[Member]:
    if rollout is None or rollout.stopped:
        return []
    return [m for m in voters(record) if m.tasks and m.tasks[-1].launched_at >= rollout.began]


def _reseed(model: Model, _now: float) -> Progress | None:
    reseed = model.record.reseed
    if reseed is None:
        return None
    if reseed.stage is ReseedStage.RELEASING:
        return Progress("giving up a reseed", ("start the members on their own data again",), 0)
    stages = {
        ReseedStage.MEASURING: "find out what each survivor has",
        ReseedStage.HOLDING: "stop them, and keep their data",
        ReseedStage.COPYING: f"take a snapshot of a copy of {reseed.seed}'s data",
        ReseedStage.EXTENDING: f"add the change log to the snapshot of {reseed.seed}",
        ReseedStage.SEEDING: f"start a new cluster from {reseed.seed or 'the best of them'}",
    }
    for optional in {ReseedStage.COPYING, ReseedStage.EXTENDING} - {reseed.stage}:
        del stages[optional]
    steps = (*stages.values(), "add the other members")
    return Progress("reseeding", steps, list(stages).index(reseed.stage))


def _restore(model: Model, _now: float) -> Progress | None:
    restore = restore_under_way(model)
    if restore is None:
        return _set_back(model)
    if restore.stage is RestoreStage.ENDING:
        return Progress("giving up an attempt to restore", ("end its task",), 0)
    stages = {
        RestoreStage.CHOOSING: "check the backup",
        RestoreStage.LAUNCHING: "find an agent",
        RestoreStage.FETCHING: "fetch the backup there",
        RestoreStage.SEEDING: "start a new cluster from it",
    }
    steps = (*stages.values(), "add the other members")
    return Progress("restoring a backup", steps, list(stages).index(restore.stage))


def _set_back(model: Model) -> Progress | None:
    """A living cluster is set back to a backup; first that is prepared."""
    order, reseed = model.restore_prepared(), model.record.reseed
    if order is None and not (reseed is not None and reseed.sets_back):
        return None
    steps = (
        "check the backup",
        "back up the cluster as it is",
        "stop the members, and keep their data",
        "have one of them fetch the backup",
        "start a new cluster from it",
        "add the other members",
    )
    if reseed is None or not reseed.sets_back:
        return Progress(
            "setting the cluster back", steps, int(order is not None and order.point is not None)
        )
    stages = (ReseedStage.HOLDING, ReseedStage.COPYING, ReseedStage.SEEDING)
    return Progress("setting the cluster back", steps, 2 + stages.index(reseed.stage))


def _uninstall(model: Model, _now: float) -> Progress:
    steps = ["end the tasks", "remove the framework from Mesos"]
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


def remedy(model: Model) -> Reason:
    """What is done, or to be done, about NOSPACE."""
    run = model.defrag
    failed = (run.outcome,) if run is not None and run.outcome is not None and run.failed else ()
    return doing(model) or Reason(Code.DEFRAG_ADVISED, because=failed)


def dry_run_of_defrag(model: Model, now: float) -> dict[str, Any]:
    """What freeing space would do now; nothing is changed by asking."""
    refused, state = objection_to_defrag(model, now), assess(model, now)
    members = sorted(voters(model.record), key=lambda member: member.id == state.leader)
    lines = [
        "all history would be compacted: only the present value of each key stays",
        "members would be defragmented one by one, and each would not answer meanwhile:",
    ]
    for member in members:
        latest = model.view(member.name).latest
        if latest is not None:
            unused = mebibytes(latest.db_size - latest.db_size_in_use)
            last = " (the leader, so it comes last)" if member.id == state.leader else ""
            size = mebibytes(latest.db_size)
            lines.append(f"{member.name}{last} has {size}, of which {unused} are already unused")
    if any(alarm.kind == NOSPACE for alarm in state.alarms):
        lines.append("then the alarm NOSPACE would be disarmed, if that made enough room")
    if refused:
        lines = [f"nothing would be done: {refused}"]
    return {"refused": refused, "lines": lines}


def defrag_stats(model: Model) -> dict[str, Any] | None:
    """The `defrag` of /stats: the last run; None when there was none."""
    run = model.defrag
    if run is None:
        return None
    return {
        "began": iso(model.unix_time(run.began)),
        "under_way": run.under_way,
        "member": member_asked(model),
        "left": list(run.left),
        "done": [_told(one) for one in run.done],
        "outcome": str(run.outcome or ""),
        "failed": run.failed,
    }


def _told(one: Defragmented) -> dict[str, Any]:
    sizes = {"before": one.before, "after": one.after}
    return {"member": one.member, **sizes, "text": str(_freed(one))}


def _freed(one: Defragmented) -> Reason:
    sizes = {"before": mebibytes(one.before), "after": mebibytes(one.after)}
    freed = mebibytes(one.before - one.after)
    return Reason(Code.MEMBER_DEFRAGMENTED, member=one.member, freed=freed, **sizes)


def defrag_news(before: Model, after: Model) -> Iterator[tuple[Reason, bool]]:
    """What a step changed, and whether somebody should look."""
    was, run = before.defrag, after.defrag
    if run is None or run is was:
        return
    if was is None or was.began != run.began:
        code = Code.DEFRAG_BEGUN_EARLY if run.early else Code.DEFRAG_BEGUN
        yield Reason(code, members=run.left), False
    known = was.done if was is not None and was.began == run.began else ()
    for one in run.done[len(known) :]:
        yield _freed(one), False
    if run.outcome is not None and (was is None or was.under_way):
        yield run.outcome, run.failed


# A rollout for people: how far it is, and what it would change.


def of_the_rollout(model: Model, now: float) -> Iterator[Reason]:
    """What the rollout is waiting for, or why it has stopped."""
    rollout = model.record.rollout
    if rollout is None or rollout.stopped == UNDONE:
        return
    if rollout.stopped:
        yield Reason(Code.ROLLOUT_STOPPED, said=rollout.stopped)
    elif rollout.paused:
        yield Reason(Code.ROLLOUT_PAUSED)
    elif left := tuple(outdated(model)):
        yield Reason(Code.ROLLING, members=left)
        if (missing := missing_backup(model, now)) is not None:
            yield missing


def dry_run_of_rollout(model: Model, now: float) -> dict[str, Any]:
    """Which members differ from the present flags, and how; nothing is changed by asking."""
    under_way = model.record.rollout is not None and not model.record.rollout.stopped
    lines = [f"{name}: {', '.join(changes)}" for name, changes in outdated(model).items()]
    lines += [str(reason) for reason in of_the_rollout(model, now)]
    refused = refused_in(model.phase, RolloutAsked) or objection_to_rollout(model)
    refused = "a rollout is already under way" if under_way else refused
    if refused and not under_way:
        lines.append(f"nothing would be done: {refused}")
    return {"refused": refused, "lines": lines}

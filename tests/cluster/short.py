"""Format the controller's commands and records as the short lines that the scripts expect."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from etcdmesos.change_log.model import DiscardChanges, StoreSegment
from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.record import Leftover, Member, MembershipChange, Origin, Record
from etcdmesos.cluster.state.reseed import Reseed
from etcdmesos.cluster.state.restore import Restore
from etcdmesos.protocol.orders import (
    Backup,
    CancelBackup,
    CheckLog,
    DescribeCertificates,
    DescribeCopy,
    Discard,
    ReseedOrder,
    Seed,
    command_type_name,
    decode,
)
from etcdmesos.statemachine.step import Command


def command(issued: Command) -> str:
    """Format a command as one line."""
    formatter = _FORMATTERS.get(type(issued))
    return formatter(issued) if formatter is not None else type(issued).__name__.lower()


def record(saved: Record) -> str:
    """Format a saved record as one line: its version, then the fields that scripts check."""
    parts = [f"save {saved.epoch}.{saved.sequence}"]
    if saved.framework_id:
        parts.append(saved.framework_id)
    parts.append(f"gen {saved.generation}")
    if saved.failed_attempts:
        parts.append(f"failed {saved.failed_attempts}")
    if saved.served:
        parts.append(f"served as {saved.cluster_id}")
    if saved.starts_from is not Origin.EMPTY:
        parts.append(f"origin {saved.starts_from.value}")
    if saved.unended_backups:
        parts.append(f"blocked by {' '.join(saved.unended_backups)}")
    parts.append(" ".join(map(member, saved.members)) or "no members")
    if saved.change is not None:
        parts.append(change(saved.change))
    if saved.reseed is not None:
        parts.append(reseed(saved.reseed))
    if saved.quorum_lost_at and saved.reseed is None:
        parts.append("quorum is gone")
    if saved.reseeds:
        last = saved.reseeds[-1]
        parts.append(f"reseeded from {last.member} at {last.revision} of {last.highest_revision}")
    if saved.restore is not None:
        parts.append(restore(saved.restore))
    if saved.restores:
        done = saved.restores[-1]
        parts.append(f"restored from {done.source} at {done.revision} of {done.highest_revision}")
    if saved.leftovers:
        parts.append(f"leftovers: {' '.join(map(leftover, saved.leftovers))}")
    if saved.pause is not None:
        parts.append(f"paused: {saved.pause.reason}")
    if saved.closure is not None:
        parts.append(f"closure: {saved.closure.stage.value} at {saved.closure.revision}")
    if saved.move is not None:
        invited = saved.move.invited
        parts.append(f"moving {saved.move.stage.value}" + (f" {invited.name}" if invited else ""))
    if saved.removed_external_members:
        parts.append(
            f"left: {' '.join(external.name for external in saved.removed_external_members)}"
        )
    if saved.rollout is not None:
        stopped = saved.rollout.stop_reason
        parts.append(f"rolling stopped: {stopped}" if stopped else "rolling")
    if saved.uninstalling:
        parts.append("uninstalling")
    return ", ".join(parts)


def member(recorded: Member) -> str:
    ends = {
        task.final_state.removeprefix("TASK_").lower()
        for task in recorded.tasks
        if task.final_state
    }
    ended = f"({', '.join(sorted(ends))})" if ends else ""
    leaving = (
        "(leaving)"
        if recorded.replace_reason
        else "(to restart)"
        if recorded.restart_reason
        else ""
    )
    leaving += "(corrupt)" * recorded.corrupt
    where = "outside" if recorded.external_urls is not None else recorded.agent_id
    return f"{recorded.name}={recorded.step.value}@{where}{ended}{leaving}"


def leftover(recorded: Leftover) -> str:
    """Format a leftover member as its task ID and its state."""
    state = (
        f"at {recorded.revision}" if recorded.revision else ("awaited", "back")[recorded.returned]
    )
    flags = ("uploaded" * bool(recorded.backup), "released" * recorded.released, recorded.failure)
    return f"{recorded.task.id}({', '.join(filter(None, (state, *flags)))})"


def change(recorded: MembershipChange) -> str:
    """Format a membership change.  A member without a known name is shown by its etcd ID."""
    return f"to {recorded.kind.value} {recorded.member or recorded.id}"


def reseed(recorded: Reseed) -> str:
    """Format a reseed: its stage, the chosen seed, and the members that failed."""
    parts = [f"{recorded.stage.value} in gen {recorded.generation}"]
    if recorded.seed:
        parts.append(recorded.seed)
    if recorded.seed_snapshot is not None:
        parts.append(f"at {recorded.seed_snapshot.commit_index}")
        parts.append("proven" if recorded.proven_stopped else "unproven")
    if recorded.failures:
        parts.append(f"without {' '.join(recorded.failures)}")
    return " ".join(parts)


def restore(recorded: Restore) -> str:
    """Format a restore: its stage, its source, and its failures so far."""
    parts = [f"{recorded.stage.value} from {recorded.source}"]
    if recorded.generation:
        parts.append(f"in gen {recorded.generation}")
    if recorded.point is not None:
        parts.append(f"at {recorded.point.revision}")
    if recorded.refused:
        parts.append(f"without {' '.join(recorded.refused)}")
    if recorded.attempts:
        parts.append(f"after {recorded.attempts} attempts")
    return " ".join(parts)


def _executor_command(message: c.SendMessage) -> str:
    order = decode(message.data)
    if isinstance(order, Backup | CancelBackup | CheckLog | DescribeCertificates | DescribeCopy):
        name = command_type_name(type(order))
        return f"order {order.epoch} {name} {order.task_id}@{message.agent_id}"
    if isinstance(order, Discard):
        before = f" before {order.before}" if order.before else ""
        return f"order {order.epoch} discard{before} {order.task_id}@{message.agent_id}"
    assert isinstance(order, ReseedOrder)
    suffix = f" {order.snapshot_sha256} as {order.token}" if isinstance(order, Seed) else ""
    task = f"{order.task_id}@{message.agent_id}"
    return f"order {order.epoch}.{order.generation} {command_type_name(type(order))} {task}{suffix}"


def _launch(launch: c.Launch) -> str:
    tasks = " ".join(
        f"{task.id}@{task.agent_id}:{'+'.join(str(port.number) for port in task.ports)}"
        for task in launch.tasks
    )
    return f"launch {tasks} from {' '.join(launch.offer_ids)}"


def _reconcile(reconcile: c.Reconcile) -> str:
    return f"reconcile {' '.join(task for task, _ in reconcile.tasks) or 'everything'}"


_FORMATTERS: dict[type[Command], Callable[[Any], str]] = {
    c.Subscribe: lambda a: f"subscribe as {a.framework_id or 'a new framework'}",
    c.SendMessage: _executor_command,
    c.ReadMasterState: lambda a: f"read the master's {'agents' if a.agents_only else 'state'}",
    c.ListSandbox: lambda a: f"list {a.path} on {a.agent_id}",
    c.ReadLastWords: lambda a: f"read the last words of {a.status.task_id}",
    c.LoadRecord: lambda _: "load the record",
    c.DeleteRecord: lambda _: "delete the record",
    c.PutRecordAside: lambda _: "put the record aside",
    c.Teardown: lambda _: "tear the framework down",
    c.Launch: _launch,
    c.AcceptInverseOffers: lambda a: f"leave {' '.join(a.offer_ids)}",
    c.Decline: lambda a: f"decline {' '.join(a.offer_ids)} for {a.refuse_seconds:g} s",
    c.Acknowledge: lambda a: f"acknowledge {a.status.uuid}",
    c.Reconcile: _reconcile,
    c.Kill: lambda a: f"kill {a.task_id}@{a.agent_id}",
    c.Shutdown: lambda a: f"shutdown {a.executor_id}@{a.agent_id}",
    c.FindOutsiders: lambda a: f"find {' '.join(a.client_urls)}",
    c.ProbeMember: lambda a: f"probe {a.member}",
    c.ProbeProgress: lambda a: f"probe progress by {a.member}",
    c.CheckBackup: lambda a: (
        f"check {a.source} of {a.origin or 'anybody'}"
        + ("" if a.trial is c.Trial.NONE else f", trial {a.trial.value}")
    ),
    c.PublishSnapshot: lambda a: f"lend {a.point.name}",
    c.FindChanges: lambda a: f"find the changes after {a.after} in memory",
    c.FindStoredChanges: lambda a: f"find the changes after {a.after} at the target",
    c.PublishChanges: lambda a: f"publish the changes after {a.after} up to {a.last}",
    c.UnpublishSnapshot: lambda _: "end the loan",
    c.ListMembers: lambda _: "list etcd's members",
    c.AddLearner: lambda a: f"add learner {a.member} at {a.peer_url}",
    c.PromoteLearner: lambda a: f"promote {a.member} ({a.id})",
    c.RemoveMember: lambda a: f"remove {a.member or 'one unknown'} ({a.id})",
    c.MoveLeader: lambda a: f"transfer leadership to {a.member}",
    c.Defragment: lambda a: (
        f"defragment {a.member}, "
        + (f"without history before {a.revision}" if a.revision else "keeping its history")
    ),
    c.DisarmAlarm: lambda a: f"disarm {a.alarm.kind} of {a.alarm.member_id}",
    c.StopWrites: lambda a: f"stop writes with alarm {a.alarm.member_id} through {a.member}",
    c.AllowWrites: lambda a: f"allow writes: disarm {a.alarm.member_id} through {a.member}",
    StoreSegment: lambda a: f"store a segment{', closed' if a.closed else ''}",
    c.ReadCatalogue: lambda _: "read what is backed up",
    c.PrepareUpload: lambda a: f"open a backup of {a.size} bytes",
    c.VerifyBackup: lambda a: f"count the backup of {a.manifest.member} at {a.manifest.revision}",
    c.DrillBackup: lambda a: f"drill {a.manifest.name}",
    c.SaveHash: lambda a: f"store the hash of revision {a.majority_hash.revision}",
    c.MarkSuspectLog: lambda a: f"mark the log after {a.suspect.after} as suspect",
    DiscardChanges: lambda _: "discard the changes in memory",
    c.MarkUninstalled: lambda a: f"mark {a.origin} as uninstalled",
    c.SaveDrill: lambda a: f"store the result of {a.drill.backup}",
    c.AbandonBackup: lambda _: "abandon the backup",
    c.DeleteBackup: lambda a: f"delete backup {a.name}",
    c.AnswerOperator: lambda a: f"answer {'accepted' if a.accepted else 'refused'}: {a.text}",
    c.Exit: lambda a: f"exit {a.status}" + (f": {a.reason}" if a.reason else ""),
}


def reason(why: Reason) -> str:
    """Format a reason's code and details: `member_dead(member=etcd-4, state=TASK_FAILED)`."""
    known = {name: value for name, value in why.about.items() if value or value == 0}
    about = ", ".join(f"{name}={_detail(value)}" for name, value in known.items())
    return f"{why.code}({about})" if about else str(why.code)


def _detail(value: Any) -> str:
    if isinstance(value, Reason):
        return reason(value)
    if isinstance(value, tuple):
        return "+".join(map(_detail, value))
    return f"{value:g}" if isinstance(value, float) else " ".join(str(value).split())

"""Format the controller's commands and records as the short lines that the stories expect."""

from collections.abc import Callable
from typing import Any

from etcdmesos.change_log.model import DiscardChanges, StoreSegment
from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.record import Leftover, Member, MembershipChange, Origin, Record
from etcdmesos.cluster.state.reseed import Reseed
from etcdmesos.cluster.state.restore import Restore
from etcdmesos.mesos.resources import volume_id
from etcdmesos.protocol.orders import (
    Backup,
    CancelBackup,
    CheckLog,
    DescribeCertificates,
    DescribeCopy,
    Discard,
    Hold,
    PrepareSeed,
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
    """Format a saved record as one line: its version, then the fields that stories check."""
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
        latest = saved.restores[-1]
        parts.append(
            f"restored from {latest.source} at {latest.revision} of {latest.highest_revision}"
        )
    if saved.leftovers:
        parts.append(f"leftovers: {' '.join(map(leftover, saved.leftovers))}")
    if operations := saved.operations:
        states = ("!" if o.forgotten else "" if o.applied else "?" for o in operations)
        parts.append(
            "open: " + " ".join(o.id + state for o, state in zip(operations, states, strict=True))
        )
    if saved.pause is not None:
        parts.append(f"paused: {saved.pause.reason}")
    if saved.closure is not None:
        then = ", then uninstall" * saved.closure.then_uninstall
        parts.append(f"closure: {saved.closure.stage.value} at {saved.closure.revision}{then}")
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
        parts.append("uninstalling" if saved.uninstalled_by is None else "uninstalled")
    return ", ".join(parts)


def member(recorded: Member) -> str:
    """Format a member as `NAME=STEP@AGENT`, then how its tasks ended and what is planned."""
    final_states = {
        task.final_state.removeprefix("TASK_").lower()
        for task in recorded.tasks
        if task.final_state
    }
    ended = f"({', '.join(sorted(final_states))})" if final_states else ""
    leaving = (
        "(leaving)"
        if recorded.replace_reason
        else "(to restart)"
        if recorded.restart_reason
        else ""
    )
    leaving += "(corrupt)" * recorded.corrupt
    location = "outside" if recorded.external_urls is not None else recorded.agent_id
    return f"{recorded.name}={recorded.step.value}@{location}{ended}{leaving}"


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
    decoded = decode(message.data)
    if isinstance(decoded, Backup | CancelBackup | CheckLog | DescribeCertificates | DescribeCopy):
        name = command_type_name(type(decoded))
        note = " with note" if isinstance(decoded, DescribeCopy) and decoded.with_seed_note else ""
        return f"order {decoded.epoch} {name} {decoded.task_id}@{message.agent_id}{note}"
    if isinstance(decoded, PrepareSeed):
        return (
            f"order {decoded.epoch} prepare {decoded.task_id}@{message.agent_id} as {decoded.token}"
        )
    if isinstance(decoded, Discard):
        before = f" before {decoded.before}" if decoded.before else ""
        return f"order {decoded.epoch} discard{before} {decoded.task_id}@{message.agent_id}"
    assert isinstance(decoded, ReseedOrder)
    suffix = f" {decoded.snapshot_sha256} as {decoded.token}" if isinstance(decoded, Seed) else ""
    if isinstance(decoded, Hold) and decoded.gives_up_writes:
        suffix = ", giving up writes"
    task = f"{decoded.task_id}@{message.agent_id}"
    name = command_type_name(type(decoded))
    return f"order {decoded.epoch}.{decoded.generation} {name} {task}{suffix}"


def _launch(launch: c.Launch) -> str:
    tasks = " ".join(
        f"{task.id}@{task.agent_id}:{'+'.join(str(port.number) for port in task.ports)}"
        for task in launch.tasks
    )
    return f"launch {tasks} from {' '.join(launch.offer_ids)}"


def _reconcile(reconcile: c.Reconcile) -> str:
    return f"reconcile {' '.join(task for task, _ in reconcile.tasks) or 'everything'}"


_FORMATTERS: dict[type[Command], Callable[[Any], str]] = {
    c.Subscribe: lambda cmd: f"subscribe as {cmd.framework_id or 'a new framework'}",
    c.SendMessage: _executor_command,
    c.ReadMasterState: lambda cmd: f"read the master's {'agents' if cmd.agents_only else 'state'}",
    c.ReadAgents: lambda cmd: f"read agent {' '.join(cmd.agent_ids)}",
    c.AcknowledgeOperation: lambda cmd: f"acknowledge {cmd.status.id}",
    c.ReconcileOperations: lambda cmd: f"ask about {' '.join(id_ for id_, _ in cmd.operations)}",
    c.ListSandbox: lambda cmd: f"list {cmd.path} on {cmd.agent_id}",
    c.ReadLastWords: lambda cmd: f"read the last words of {cmd.status.task_id}",
    c.LoadRecord: lambda _: "load the record",
    c.PutRecordAside: lambda _: "put the record aside",
    c.Teardown: lambda _: "tear the framework down",
    c.Launch: _launch,
    c.DestroyVolumes: lambda cmd: " ".join(["destroyvolumes", *map(volume_id, cmd.volumes)]),
    c.AcceptInverseOffers: lambda cmd: f"leave {' '.join(cmd.offer_ids)}",
    c.Decline: lambda cmd: f"decline {' '.join(cmd.offer_ids)} for {cmd.refuse_seconds:g} s",
    c.Acknowledge: lambda cmd: f"acknowledge {cmd.status.uuid}",
    c.Reconcile: _reconcile,
    c.Kill: lambda cmd: f"kill {cmd.task_id}@{cmd.agent_id}",
    c.Shutdown: lambda cmd: f"shutdown {cmd.executor_id}@{cmd.agent_id}",
    c.FindOutsiders: lambda cmd: f"find {' '.join(cmd.client_urls)}",
    c.ProbeMember: lambda cmd: f"probe {cmd.member}",
    c.ProbeProgress: lambda cmd: f"probe progress by {cmd.member}",
    c.CheckBackup: lambda cmd: (
        f"check {cmd.source} of {cmd.origin or 'anybody'}"
        + ("" if cmd.trial is c.Trial.NONE else f", trial {cmd.trial.value}")
    ),
    c.PublishSnapshot: lambda cmd: f"lend {cmd.point.name}",
    c.FindChanges: lambda cmd: f"find the changes after {cmd.after} in memory",
    c.FindStoredChanges: lambda cmd: f"find the changes after {cmd.after} at the target",
    c.PublishChanges: lambda cmd: f"publish the changes after {cmd.after} up to {cmd.last}",
    c.UnpublishSnapshot: lambda _: "end the loan",
    c.ListMembers: lambda _: "list etcd's members",
    c.AddLearner: lambda cmd: f"add learner {cmd.member} at {cmd.peer_url}",
    c.PromoteLearner: lambda cmd: f"promote {cmd.member} ({cmd.id})",
    c.RemoveMember: lambda cmd: f"remove {cmd.member or 'one unknown'} ({cmd.id})",
    c.MoveLeader: lambda cmd: f"transfer leadership to {cmd.member}",
    c.Defragment: lambda cmd: (
        f"defragment {cmd.member}, "
        + (f"without history before {cmd.revision}" if cmd.revision else "keeping its history")
    ),
    c.DisarmAlarm: lambda cmd: f"disarm {cmd.alarm.kind} of {cmd.alarm.member_id}",
    c.StopWrites: lambda cmd: f"stop writes with alarm {cmd.alarm.member_id} through {cmd.member}",
    c.AllowWrites: lambda cmd: f"allow writes: disarm {cmd.alarm.member_id} through {cmd.member}",
    StoreSegment: lambda cmd: f"store a segment{', closed' if cmd.closed else ''}",
    c.ReadCatalogue: lambda _: "read what is backed up",
    c.PrepareUpload: lambda cmd: f"open a backup of {cmd.size} bytes",
    c.VerifyBackup: lambda cmd: (
        f"count the backup of {cmd.manifest.member} at {cmd.manifest.revision}"
    ),
    c.DrillBackup: lambda cmd: f"drill {cmd.manifest.name}",
    c.SaveHash: lambda cmd: f"store the hash of revision {cmd.majority_hash.revision}",
    c.MarkSuspectLog: lambda cmd: f"mark the log after {cmd.suspect.after} as suspect",
    DiscardChanges: lambda _: "discard the changes in memory",
    c.MarkUninstalled: lambda cmd: f"mark {cmd.origin} as uninstalled",
    c.SaveDrill: lambda cmd: f"store the result of {cmd.drill.backup}",
    c.AbandonBackup: lambda _: "abandon the backup",
    c.DeleteBackup: lambda cmd: f"delete backup {cmd.name}",
    c.AnswerOperator: lambda cmd: f"answer {'accepted' if cmd.accepted else 'refused'}: {cmd.text}",
    c.Exit: lambda cmd: f"exit {cmd.status}" + (f": {cmd.reason}" if cmd.reason else ""),
}


def reason(cause: Reason) -> str:
    """Format a reason's code and details: `member_dead(member=etcd-4, state=TASK_FAILED)`."""
    details = {name: value for name, value in cause.about.items() if value or value == 0}
    about = ", ".join(f"{name}={_detail(value)}" for name, value in details.items())
    return f"{cause.code}({about})" if about else str(cause.code)


def _detail(value: Any) -> str:
    if isinstance(value, Reason):
        return reason(value)
    if isinstance(value, tuple):
        return "+".join(map(_detail, value))
    return f"{value:g}" if isinstance(value, float) else " ".join(str(value).split())

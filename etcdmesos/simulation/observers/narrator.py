"""Describes the scheduler's events, saves and commands in the trace, one line each.

Routine probes and timers are left out, but the changes that they cause are not.
"""

from etcdmesos.change_log.model import ReadChanges
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.reseed import Reseed
from etcdmesos.cluster.state.restore import Restore
from etcdmesos.cluster.status.why import why
from etcdmesos.mesos.resources import volume_id
from etcdmesos.protocol import orders
from etcdmesos.simulation.engine.virtual_world import Trace
from etcdmesos.statemachine.step import Command, Event, Step

QUIET_EVENTS = (
    e.TimerFired,
    e.MemberProbed,
    e.ProgressMade,
    e.MaintenanceRead,
    e.CommandDone,
    e.ChangesRead,
    e.SegmentStored,
    e.RestorableChecked,
)
QUIET_COMMANDS = (c.ProbeMember, c.ProbeProgress, c.ReadMaintenance, c.CheckRestorable, ReadChanges)


class Narrator:
    """Writes a scheduler's steps to a trace."""

    def __init__(self, trace: Trace) -> None:
        self._trace = trace

    def trace_step(
        self, process: int, event: Event, before: Model, step: Step[Model, Record], now: float
    ) -> None:
        """Trace one step: its event, its save, its commands and any change of phase."""
        actor = f"scheduler {process}"
        if not isinstance(event, QUIET_EVENTS) and not _is_quiet_command_result(event):
            self._trace.say(actor, f"hears {_describe_event(event)}")
        if step.save is not None:
            self._trace.say(actor, f"saves {_describe_record_changes(before.record, step.save)}")
        for command in step.commands:
            if not isinstance(command, QUIET_COMMANDS):
                self._trace.say(actor, f"asks  {_describe_command(command)}")
        # The follower copies etcd's writes to the change log.  It has phases of its own.
        if step.model.follower.phase != before.follower.phase:
            self._trace.say(
                actor, f"follower {before.follower.phase} -> {step.model.follower.phase}"
            )
        if step.model.phase != before.phase:
            sentence = why(step.model, now)
            self._trace.say(actor, f"{before.phase} -> {step.model.phase}: {sentence}")


def _is_quiet_command_result(event: Event) -> bool:
    """Return whether `event` is the outcome of a routine command that the trace omits."""
    return isinstance(getattr(event, "command", None), QUIET_COMMANDS)


def _describe_event(event: Event) -> str:
    name = type(event).__name__
    if isinstance(event, e.TaskUpdated):
        status = event.status
        reconciled = "" if status.uuid else " (reconciled)"
        detail = status.message or status.reason
        return f"{status.task_id} {status.state.value}{reconciled}{': ' if detail else ''}{detail}"
    if isinstance(event, e.OffersReceived):
        return "offers " + ", ".join(f"{o.id} of {o.hostname}" for o in event.offers)
    if isinstance(event, e.OfferRescinded):
        return f"{event.offer_id} rescinded"
    if isinstance(event, e.CommandFailed | e.CommandUnknown):
        kind = "failed" if isinstance(event, e.CommandFailed) else "unknown"
        return f"{_describe_command(event.command)} {kind}: {event.reason}"
    if isinstance(event, e.RecordLoaded):
        record = event.record
        return "no record" if record is None else f"record of epoch {record.epoch}"
    if isinstance(event, e.MasterStateRead):
        return f"master's state: {event.state.outstanding_agents} agents outstanding"
    if isinstance(event, e.CatalogueRead):
        catalogue = event.catalogue
        return f"{len(catalogue.backups)} backups, {len(catalogue.unfinished)} unfinished ones"
    if isinstance(event, e.UploadPrepared):
        return f"upload of {event.name} is prepared"
    if isinstance(event, e.BackupVerified):
        return f"{event.manifest.name} is verified"
    if isinstance(event, e.BackupChecked):
        moment = f" at {event.point.moment}" if event.point.moment is not None else ""
        return f"{event.point.name}{moment} is intact"
    if isinstance(event, e.BackupDamaged):
        return f"{event.name} {event.reason}".strip()
    if isinstance(event, e.MembersHashed):
        hashes = {name: f"{data_hash.value:08x}" for name, data_hash in event.hashes.items()}
        return "hashes " + ", ".join(f"{n}: {x}" for n, x in {**hashes, **event.failures}.items())
    if isinstance(event, e.ExecutorSaid):
        return _describe_message(event.data)
    reason = getattr(event, "reason", "") or getattr(event, "agent_id", "")
    return f"{name}{': ' if reason else ''}{reason}"


def _describe_command(command: Command) -> str:
    name = type(command).__name__
    if isinstance(command, c.Launch):
        return f"{name} {', '.join(f'{t.id} on {t.agent_id}' for t in command.tasks)}"
    if isinstance(command, c.Acknowledge):
        return f"{name} {command.status.task_id} {command.status.state.value}"
    if isinstance(command, c.Kill):
        return f"{name} {command.task_id}"
    if isinstance(command, c.Shutdown):
        return f"{name} {command.executor_id}"
    if isinstance(command, c.DestroyVolumes):
        names = ", ".join(volume_id(volume) for volume in command.volumes)
        return f"{name} {names or 'none'}, unreserves {len(command.reserved)}"
    if isinstance(command, c.Decline):
        return f"{name} {', '.join(command.offer_ids)}"
    if isinstance(command, c.Reconcile):
        return f"{name} {', '.join(task for task, _ in command.tasks) or 'everything'}"
    if isinstance(command, c.SendMessage):
        return _describe_message(command.data)
    if isinstance(command, c.AbandonBackup | c.DeleteBackup):
        return f"{name} {command.name}"
    if isinstance(command, c.Exit):
        return f"{name} {command.status} {command.reason}"
    return name


def _describe_message(data: bytes) -> str:
    """Describe a command to an executor, or a report from one."""
    message = orders.decode(data)
    name = type(message).__name__
    task = message.task_id
    if isinstance(message, orders.Report):
        failed = f", {message.failed} failed: {message.reason}" if message.failed else ""
        saved = f", snapshot of {message.snapshot.revision}" if message.snapshot else ""
        at = f"{message.epoch}, generation {message.generation}"
        return f"{task} is {message.standing.value}, epoch {at}{saved}{failed}"
    if isinstance(message, orders.Backup | orders.CancelBackup):
        return f"{name} {task}, {message.name}"
    if isinstance(message, orders.BackupReport):
        failed = f": {message.reason}" if message.reason else ""
        return f"{task} says {message.name} is {message.sending.value}{failed}"
    generation = getattr(message, "generation", 0)
    return f"{name} {task}, generation {generation}"


def _describe_record_changes(before: Record, after: Record) -> str:
    """Return "EPOCH.SEQUENCE: " and the main changes, or "details" if there are only others."""
    changes = []
    for name in ("epoch", "generation", "served", "cluster_id", "framework_id", "failed_attempts"):
        old, new = getattr(before, name), getattr(after, name)
        if old != new:
            changes.append(f"{name}={new}")
    old_members = {m.name: m for m in before.members}
    for member in after.members:
        previous = old_members.pop(member.name, None)
        if previous is None:
            changes.append(f"{member.name} {member.step.value} on {member.agent_id}")
        elif previous.step is not member.step:
            changes.append(f"{member.name} {member.step.value}")
        elif member.corrupt and not previous.corrupt:
            changes.append(f"{member.name} corrupt")
    changes += [f"without {name}" for name in old_members]
    if before.reseed != after.reseed:
        changes.append(_describe_reseed(after.reseed))
    if before.restore != after.restore:
        changes.append(_describe_restore(after.restore))
    return f"{after.epoch}.{after.sequence}: {', '.join(changes) or 'details'}"


def _describe_restore(restore: Restore | None) -> str:
    if restore is None:
        return "no restore"
    point = f" {restore.point.name}" if restore.point is not None else ""
    failed = f" (before: {restore.failure})" if restore.failure else ""
    return f"restore {restore.generation} {restore.stage.value}{point}{failed}"


def _describe_reseed(reseed: Reseed | None) -> str:
    if reseed is None:
        return "no reseed"
    seed = f" from {reseed.seed}" if reseed.seed else ""
    return f"reseed {reseed.generation} {reseed.stage.value}{seed}"

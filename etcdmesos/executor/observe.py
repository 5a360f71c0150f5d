"""Actions that take an event into the model.  None of them asks for anything."""

from __future__ import annotations

import json

from attrs import evolve

from etcdmesos.etcd.errors import refuses
from etcdmesos.executor.agent import pause_before_subscribing
from etcdmesos.executor.backups import backup_not_sent
from etcdmesos.executor.certificates import installed
from etcdmesos.executor.commands import (
    FetchSnapshot,
    FetchTool,
    InstallCertificate,
    ProbeMember,
    PutBack,
    ReadLog,
    RemoveKept,
    RestoreSeed,
    RunCopy,
    SaveSnapshot,
    SendBackup,
    SendUpdate,
    SignalEtcd,
    StartEtcd,
    Subscribe,
    WriteExtended,
)
from etcdmesos.executor.crashes import how_it_ended, no_process
from etcdmesos.executor.events import (
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Disconnected,
    EtcdExited,
    EtcdPrepared,
    EtcdStarted,
    MemberProbed,
    TaskLaunched,
    UpdateAcknowledged,
    UpdateRefused,
)
from etcdmesos.executor.holding import data_put_back, kept_removed, log_unread, not_put_back
from etcdmesos.executor.model import Context, Held, LogEnd, Model, Process, Task
from etcdmesos.executor.settings import (
    LONG_UNWELL,
    PROBE_PACE_LONG_UNWELL,
    PROBE_PACE_UNWELL,
    PROBE_PACES,
    STAYS_UP,
    TOOL_AFTER,
    TOOL_AGAIN,
    UPDATE_RETRY_AFTER,
)
from etcdmesos.executor.snapshots import (
    copy_failed,
    extension_failed,
    fetch_failed,
    snapshot_failed,
)
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.statemachine.context import event_of
from etcdmesos.statemachine.step import Command

# The agent


def take_subscription(context: Context) -> Context:
    """We are subscribed; the updates we named have reached the agent, the others are due."""
    asked = context.ended
    named = [one.uuid for one in asked.updates] if isinstance(asked, Subscribe) else []
    updates = tuple(
        evolve(update, taken_at=context.now)
        if update.uuid in named
        else evolve(update, again_at=0.0)
        for update in context.model.updates
    )
    return context.with_link(
        subscribed=True, ever=True, reason="", rejected=False, attempts=0
    ).update(updates=updates)


def note_disconnected(context: Context) -> Context:
    """Try again, first soon and then more slowly; say why once, as it may last for days."""
    event = event_of(context, Disconnected)
    link, reason = context.model.link, event.reason
    pause = pause_before_subscribing(context.model.settings, link.attempts + 1)
    return context.with_link(
        subscribed=False,
        reason=reason,
        rejected=event.rejected,
        down_since=context.now if link.subscribed else link.down_since,
        attempts=link.attempts + 1,
        again_at=context.now + pause,
    ).update(remark=f"not subscribed: {reason}" if reason != link.reason else "")


def take_acknowledgement(context: Context) -> Context:
    """The agent has stored an update: it need not be kept here any more."""
    event, task = event_of(context, UpdateAcknowledged), context.model.task
    if task is not None and task.id == event.task_id:
        task = evolve(task, acknowledged=True)
    return context.update(
        task=task,
        updates=tuple(u for u in context.model.updates if u.uuid != event.uuid),
    )


def drop_refused(context: Context) -> Context:
    """Give up an update that the agent will never take: later ones wait for it."""
    event, updates = event_of(context, UpdateRefused), context.model.updates
    states = [update.state for update in updates if update.uuid == event.uuid]
    return context.update(
        updates=tuple(update for update in updates if update.uuid != event.uuid),
        remark=f"gave up reporting {', '.join(states)}: {event.reason}",
    )


def take_task(context: Context) -> Context:
    """Take the task on, and keep its epoch."""
    event = event_of(context, TaskLaunched)
    spec = MemberSpec.from_json(event.data)
    record = evolve(
        context.model.record,
        epoch=max(spec.epoch, context.model.record.epoch),
        task_id=event.task_id,
    )
    context = context.update(
        task=Task(id=event.task_id, info=event.task_info, disk_bytes=_disk_bytes(event.task_info)),
        spec=spec,
        record=record,
        remark=f"task {event.task_id} will run member {spec.name}",
    )
    return _held_to_restore(context, spec) if spec.restores else context


def _disk_bytes(task_info: str) -> int:
    """What may be written where the member's data is, by its TaskInfo (JSON): on its volume or, if
    it has none, in the sandbox, which has the task's disk and the executor's.  0 when that is not
    said."""
    try:
        info = json.loads(task_info)
        resources = [*info["resources"], *info["executor"]["resources"]]
        disks = [r for r in resources if r["name"] == "disk"]
        volumes = [r for r in disks if "persistence" in r.get("disk", {})]
        return int(sum(r["scalar"]["value"] for r in volumes or disks) * 1024 * 1024)
    except (ValueError, KeyError, TypeError):
        return 0


def _held_to_restore(context: Context, spec: MemberSpec) -> Context:
    """Held from the start, to restore a backup or to read a former member's data.  Only the latter
    has a log."""
    held = Held(epoch=spec.epoch, generation=spec.generation)
    end = None if spec.data_from else LogEnd()
    return context.with_record(generation=spec.generation, held=held).with_reseed(log_end=end)


# etcd


def take_preparation(context: Context) -> Context:
    """etcd can be started."""
    prepared, spec = event_of(context, EtcdPrepared), context.model.spec
    assert spec is not None
    return context.update(
        spec=evolve(spec, listens_on=prepared.listens_on),
        etcd_version=prepared.version,
        memory=prepared.memory,
        had_data=spec.data_from != "",
        remark=f"prepared to run etcd {prepared.version}",
    ).with_reseed(kept=prepared.kept)


def note_started(context: Context) -> Context:
    """The process is there."""
    event = event_of(context, EtcdStarted)
    context = context.with_etcd(
        process=Process.ALIVE, pid=event.pid, started_at=context.now, probe_at=context.now
    )
    return context.with_reseed(seed_ran=context.model.record.seeded != 0).update(
        remark=f"etcd is running as process {event.pid}"
    )


def note_exit(context: Context) -> Context:
    """The process is gone; what it said about itself says nothing any more."""
    exited = event_of(context, EtcdExited)
    said = how_it_ended(exited.wait_status, exited.log_tail)
    return no_process(context).update(remark=f"etcd {said}")


def note_serving(context: Context) -> Context:
    """It is a voter that knows a leader."""
    health = context.model.etcd.health
    leader = health.leader if health else ""
    first = not context.model.served and context.model.settings.tool is not None
    return context.update(
        served=True,
        tool_at=context.now + TOOL_AFTER if first else context.model.tool_at,
        remark=f"serving as a voter; the leader is {leader}",
    )


def take_health(context: Context) -> Context:
    """What our etcd says of itself; an earlier process' word is dropped."""
    event, etcd = event_of(context, MemberProbed), context.model.etcd
    if event.run != etcd.run or etcd.process is not Process.ALIVE:
        return context
    health = event.health
    context = context.update(
        cluster_id=health.cluster_id, member_id=health.member_id, had_data=True, outage=None
    )
    if health.serving_voter:
        since = context.now if etcd.serving_since is None else etcd.serving_since
        context = context.with_etcd(serving_since=since, unwell_since=None).update(
            served_at=context.now
        )
    else:
        context = unwell(context)
    return probed(context.with_etcd(health=health))


def unwell(context: Context) -> Context:
    """It is no serving voter, or does not say so."""
    etcd = context.model.etcd
    since = context.now if etcd.unwell_since is None else etcd.unwell_since
    return context.with_etcd(serving_since=None, unwell_since=since)


def probed(context: Context) -> Context:
    """A probe has ended; when the next one is due."""
    pace = _probe_pace(context.model, context.now)
    return context.with_etcd(probe_at=context.now + pace)


def _probe_pace(model: Model, now: float) -> float:
    """A serving member is watched calmly, one that others wait for is not."""
    etcd = model.etcd
    if etcd.serving_since is not None:
        return model.settings.probe_interval
    if etcd.unwell_since is not None and now - etcd.unwell_since >= LONG_UNWELL:
        return PROBE_PACE_LONG_UNWELL
    age = now - etcd.started_at
    return next((pace for until, pace in PROBE_PACES if age < until), PROBE_PACE_UNWELL)


# Commands that have ended without an event of their own

OUTCOMES = (CommandDone, CommandFailed, CommandUnknown)


def start_failed(context: Context) -> bool:
    """What failed is the start of etcd."""
    event, etcd = context.event, context.model.etcd
    return (
        isinstance(event, CommandFailed)
        and isinstance(event.command, StartEtcd)
        and event.command.run == etcd.run
        and etcd.process is Process.ASKED
    )


def take_outcome(context: Context) -> Context:
    """A command under way has ended, with or without what it was for."""
    event, etcd = context.event, context.model.etcd
    assert isinstance(event, OUTCOMES)
    match event.command:
        case SendUpdate(update=update):
            return _sent(context, update.uuid, done=isinstance(event, CommandDone))
        case ProbeMember(run=run) if run == etcd.run:
            # Refused, it lives, and says no more than that.
            refused = refuses(getattr(event, "reason", ""))
            if etcd.process is Process.ALIVE and context.now >= etcd.started_at + STAYS_UP:
                context = context.update(outage=None)
            return probed(context if refused else unwell(context))
        case Subscribe():
            # Dropped, as the record could not be saved: not at once again.
            return context.with_link(again_at=context.now + UPDATE_RETRY_AFTER)
        case SignalEtcd(run=run) if run == etcd.run and isinstance(event, CommandFailed):
            return context.with_etcd(signalled=0)
        case SignalEtcd(run=run) if run == etcd.run and etcd.process is Process.ALIVE:
            return context.with_etcd(stopping=True)
        case StartEtcd() if start_failed(context):
            return no_process(context)
        case SaveSnapshot() | ReadLog() | RunCopy() | FetchSnapshot() | RestoreSeed() | PutBack():
            return _worked(context, event.command, event)
        case WriteExtended(order=order):
            return extension_failed(context, order, getattr(event, "reason", ""))
        case RemoveKept() as command:
            return kept_removed(context, command, getattr(event, "reason", ""))
        case InstallCertificate():
            return installed(context, getattr(event, "reason", ""))
        case FetchTool() if not isinstance(event, CommandDone):
            return context.update(tool_at=context.now + TOOL_AGAIN)
        case SendBackup(name=name):
            reason = getattr(event, "reason", "")
            return backup_not_sent(context, name, reason)
        case _:
            return context


def _worked(
    context: Context, command: Command, event: CommandDone | CommandFailed | CommandUnknown
) -> Context:
    reason = "" if isinstance(event, CommandDone) else event.reason
    if isinstance(command, SaveSnapshot):
        return snapshot_failed(context, command.generation, reason)
    match command:
        case ReadLog():
            return log_unread(context, reason)
        case RunCopy():
            return copy_failed(context, reason)
        case FetchSnapshot(url=url):
            return fetch_failed(context, url, reason)
        case PutBack() if isinstance(event, CommandDone):
            return data_put_back(context, command)
        case PutBack():
            return not_put_back(context, reason)
        case _:
            return context


def _sent(context: Context, uuid: str, *, done: bool) -> Context:
    model: Model = context.model
    updates = tuple(
        update
        if update.uuid != uuid
        else evolve(update, taken_at=context.now)
        if done
        else evolve(update, again_at=context.now + UPDATE_RETRY_AFTER)
        for update in model.updates
    )
    return context.update(updates=updates)


def save_failed(context: Context) -> Context:
    """What is not durable was not ordered: the record stands as it was, and so does etcd."""
    before, record = context.model.record_before, context.model.record
    # How far orders have come still counts for as long as this process lives.
    stands = evolve(before, epoch=record.epoch, generation=record.generation)
    context = context.update(record=stands, remark="the record could not be saved")
    if record.held is None or before.held is not None:
        return context
    return context.with_reseed(failed="hold", reason="the record could not be saved")

"""Actions that apply events and command results to the model.  They send no commands."""

import json

from attrs import evolve

from etcdmesos.etcd.failures import failure_kind
from etcdmesos.executor import commands as c
from etcdmesos.executor import events as e
from etcdmesos.executor.agent import subscribe_retry_delay
from etcdmesos.executor.backups import handle_upload_failure
from etcdmesos.executor.certificates import handle_install_result
from etcdmesos.executor.crashes import describe_exit, mark_etcd_exited
from etcdmesos.executor.holding import (
    handle_deletion_result,
    handle_seed_undone,
    handle_undo_failure,
    handle_unreadable_log,
)
from etcdmesos.executor.model import NOT_SEEDED, Context, Held, LogEnd, Model, Process, Task
from etcdmesos.executor.preparation import handle_preparation_result
from etcdmesos.executor.settings import (
    LONG_OUTAGE_PROBE_INTERVAL,
    LONG_OUTAGE_SECONDS,
    NOT_SERVING_PROBE_INTERVAL,
    STABLE_UPTIME_SECONDS,
    STARTUP_PROBE_INTERVALS,
    TOOL_FETCH_DELAY,
    TOOL_RETRY_SECONDS,
    UPDATE_RETRY_SECONDS,
)
from etcdmesos.executor.snapshots import (
    handle_copy_failure,
    handle_extend_failure,
    handle_fetch_failure,
    handle_snapshot_failure,
)
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.statemachine.context import event_of
from etcdmesos.statemachine.step import Command

# The agent


def handle_subscribed(context: Context) -> Context:
    """Record that the agent has accepted the subscription.

    The status updates that the SUBSCRIBE call listed count as accepted, too.  All other queued
    updates may be sent immediately.
    """
    command = context.ended  # the command whose result this event is
    listed_uuids = (
        [update.uuid for update in command.updates] if isinstance(command, c.Subscribe) else []
    )
    updates = tuple(
        evolve(update, accepted_at=context.now)
        if update.uuid in listed_uuids
        else evolve(update, retry_at=0.0)
        for update in context.model.updates
    )
    return context.with_link(
        subscribed=True, ever_subscribed=True, reason="", rejected=False, failed_attempts=0
    ).update(updates=updates)


def handle_disconnected(context: Context) -> Context:
    """Schedule the next attempt to subscribe, with a backoff.

    The agent may be down for days, so the reason is logged only when it changes.
    """
    event = event_of(context, e.Disconnected)
    link = context.model.link
    reason = event.reason
    pause = subscribe_retry_delay(context.model.settings, link.failed_attempts + 1)
    # The scheduler takes "not subscribed" in stderr as a sign of wrong TLS settings.
    state = "lost the agent" if link.ever_subscribed else "not subscribed"
    return context.with_link(
        subscribed=False,
        reason=reason,
        rejected=event.rejected,
        down_since=context.now if link.subscribed else link.down_since,
        failed_attempts=link.failed_attempts + 1,
        retry_at=context.now + pause,
    ).update(log_message=f"{state}: {reason}" if reason != link.reason else "")


def handle_update_acknowledged(context: Context) -> Context:
    """Forget a status update that the agent has stored."""
    event = event_of(context, e.UpdateAcknowledged)
    task = context.model.task
    if task is not None and task.id == event.task_id:
        task = evolve(task, acknowledged=True)
    return context.update(
        task=task,
        updates=tuple(update for update in context.model.updates if update.uuid != event.uuid),
    )


def drop_refused_update(context: Context) -> Context:
    """Drop a status update that the agent will never accept, so that it blocks no later ones."""
    event = event_of(context, e.UpdateRefused)
    updates = context.model.updates
    states = [update.state for update in updates if update.uuid == event.uuid]
    return context.update(
        updates=tuple(update for update in updates if update.uuid != event.uuid),
        log_message=f"gave up reporting {', '.join(states)}: {event.reason}",
    )


def accept_task(context: Context) -> Context:
    """Accept the launched task, and record the epoch of the scheduler that launched it."""
    event = event_of(context, e.TaskLaunched)
    spec = MemberSpec.from_json(event.data)
    record = evolve(
        context.model.record,
        epoch=max(spec.epoch, context.model.record.epoch),
        task_id=event.task_id,
    )
    context = context.update(
        task=Task(
            id=event.task_id, info=event.task_info, disk_bytes=_disk_limit_bytes(event.task_info)
        ),
        spec=spec,
        record=record,
        log_message=f"task {event.task_id} will run member {spec.name}",
    )
    # A task that restores data must not start etcd until the scheduler says so.
    return _hold_from_launch(context, spec) if spec.restores else context


def _disk_limit_bytes(task_info: str) -> int:
    """Return the disk limit for the member's data from its TaskInfo (JSON), or 0 if it has none.

    The limit is the size of the persistent volume.  Without a volume, the data is in the sandbox,
    which has the disk of the task plus that of the executor.
    """
    try:
        info = json.loads(task_info)
        resources = [*info["resources"], *info["executor"]["resources"]]
        disks = [resource for resource in resources if resource["name"] == "disk"]
        volumes = [disk for disk in disks if "persistence" in disk.get("disk", {})]
        mebibytes = sum(disk["scalar"]["value"] for disk in volumes or disks)
        return int(mebibytes * 1024 * 1024)
    except ValueError, KeyError, TypeError:
        return 0


def _hold_from_launch(context: Context, spec: MemberSpec) -> Context:
    """Keep etcd from starting in a task that restores a backup or reads a former member's data."""
    held = Held(epoch=spec.epoch, generation=spec.generation)
    # A former member's data has a raft log, and None means that the log must still be read.  A task
    # that restores a backup has no data yet, so its log counts as read and empty.
    log_end = None if spec.data_from else LogEnd()
    return context.with_record(generation=spec.generation, held=held).with_reseed(log_end=log_end)


# etcd


def handle_etcd_prepared(context: Context) -> Context:
    """Record etcd's version, listen address and memory limit, and any files of old reseeds."""
    prepared = event_of(context, e.EtcdPrepared)
    spec = context.model.spec
    assert spec is not None
    return context.update(
        spec=evolve(spec, listens_on=prepared.listens_on),
        etcd_version=prepared.version,
        memory=prepared.memory,
        # `data_from` is the sandbox of an earlier task, whose data this one takes over.
        had_data=spec.data_from != "",
        log_message=f"prepared to run etcd {prepared.version}",
    ).with_reseed(kept=prepared.kept)


def handle_etcd_started(context: Context) -> Context:
    """Record that the etcd process has started, and probe it immediately."""
    event = event_of(context, e.EtcdStarted)
    context = context.with_etcd(
        process=Process.ALIVE, pid=event.pid, started_at=context.now, probe_at=context.now
    )
    # The seed is the snapshot that a reseed has restored in place of the member's data.
    runs_on_seed = context.model.record.seeded != NOT_SEEDED
    return context.with_reseed(etcd_ran_on_seed=runs_on_seed).update(
        log_message=f"etcd is running as process {event.pid}"
    )


def handle_requested_exit(context: Context) -> Context:
    """Record that etcd has exited as requested, and forget its last status."""
    exited = event_of(context, e.EtcdExited)
    description = describe_exit(exited.wait_status, exited.log_tail)
    return mark_etcd_exited(context).update(log_message=f"etcd {description}")


def mark_serving(context: Context) -> Context:
    """Record that etcd serves as a voter.  The first time, schedule the restore tool's download."""
    health = context.model.etcd.health
    leader = health.leader if health else ""
    first_time = not context.model.has_ever_served
    needs_tool = first_time and context.model.settings.tool is not None
    return context.update(
        has_ever_served=True,
        fetch_tool_at=context.now + TOOL_FETCH_DELAY if needs_tool else context.model.fetch_tool_at,
        log_message=f"serving as a voter; the leader is {leader}",
    )


def handle_member_probed(context: Context) -> Context:
    """Record the status that etcd reported, unless it comes from an earlier process."""
    event = event_of(context, e.MemberProbed)
    etcd = context.model.etcd
    if event.run != etcd.run or etcd.process is not Process.ALIVE:
        return context
    health = event.health
    # An etcd that responds has data and is not down, whether or not it serves.
    context = context.update(
        cluster_id=health.cluster_id, member_id=health.member_id, had_data=True, outage=None
    )
    if health.is_serving_voter:
        since = context.now if etcd.serving_since is None else etcd.serving_since
        context = context.with_etcd(serving_since=since, not_serving_since=None).update(
            served_at=context.now
        )
    else:
        context = _mark_not_serving(context)
    return _schedule_next_probe(context.with_etcd(health=health))


def _mark_not_serving(context: Context) -> Context:
    """Record that etcd is not a serving voter, or did not respond to a probe."""
    etcd = context.model.etcd
    since = context.now if etcd.not_serving_since is None else etcd.not_serving_since
    return context.with_etcd(serving_since=None, not_serving_since=since)


def _schedule_next_probe(context: Context) -> Context:
    interval = _probe_interval(context.model, context.now)
    return context.with_etcd(probe_at=context.now + interval)


def _probe_interval(model: Model, now: float) -> float:
    """Return the seconds until the next probe: long while etcd serves, short while it starts."""
    etcd = model.etcd
    if etcd.serving_since is not None:
        return model.settings.probe_interval
    if etcd.not_serving_since is not None and now - etcd.not_serving_since >= LONG_OUTAGE_SECONDS:
        return LONG_OUTAGE_PROBE_INTERVAL
    age = now - etcd.started_at
    for max_age, interval in STARTUP_PROBE_INTERVALS:
        if age < max_age:
            return interval
    return NOT_SERVING_PROBE_INTERVAL


# Command results that have no event of their own

OUTCOMES = (e.CommandDone, e.CommandFailed, e.CommandUnknown)


def start_failed(context: Context) -> bool:
    """Return whether the event reports that the current attempt to start etcd has failed."""
    event = context.event
    etcd = context.model.etcd
    return (
        isinstance(event, e.CommandFailed)
        and isinstance(event.command, c.StartEtcd)
        and event.command.run == etcd.run
        and etcd.process is Process.ASKED
    )


def handle_command_result(context: Context) -> Context:
    """Apply a command's generic result: done, failed or unknown.

    Many commands report their success with an event of their own, so only their failures get here.
    """
    event = context.event
    etcd = context.model.etcd
    assert isinstance(event, OUTCOMES)
    error = getattr(event, "reason", "")  # empty after a success
    match event.command:
        case c.SendUpdate(update=update):
            return _handle_update_result(
                context, update.uuid, accepted=isinstance(event, e.CommandDone)
            )
        case c.ProbeMember(run=run) if run == etcd.run:
            return _handle_probe_failure(context)
        case c.Subscribe():
            # The command was dropped because the record could not be saved.  Retry after a pause.
            return context.with_link(retry_at=context.now + UPDATE_RETRY_SECONDS)
        case c.SignalEtcd(run=run) if run == etcd.run and isinstance(event, e.CommandFailed):
            return context.with_etcd(last_signal=0)  # forget the signal, so that it is sent again
        case c.SignalEtcd(run=run) if run == etcd.run and etcd.process is Process.ALIVE:
            return context.with_etcd(stopping=True)
        case c.StartEtcd() if start_failed(context):
            return mark_etcd_exited(context)
        case (
            c.SaveSnapshot()
            | c.ReadLog()
            | c.RunCopy()
            | c.FetchSnapshot()
            | c.RestoreSeed()
            | c.PutBack()
        ):
            return _handle_reseed_result(context, event.command, event)
        case c.WriteExtended(order=extend):
            return handle_extend_failure(context, extend, error)
        case c.PrepareSeed() as command:
            return handle_preparation_result(context, command, error)
        case c.RemoveKept() as command:
            return handle_deletion_result(context, command, error)
        case c.InstallCertificate():
            return handle_install_result(context, error)
        case c.FetchTool() if not isinstance(event, e.CommandDone):
            return context.update(fetch_tool_at=context.now + TOOL_RETRY_SECONDS)
        case c.SendBackup(name=name):
            return handle_upload_failure(context, name, error)
        case _:
            return context


def _handle_probe_failure(context: Context) -> Context:
    """Record that a request for etcd's status failed, and schedule the next one."""
    etcd = context.model.etcd
    # `outage` means that the process does not stay up, whereas "not serving" is about clients.
    # A stable process ends the outage even if it does not answer: without a quorum, etcd before 3.6
    # does not open its client port.
    if etcd.process is Process.ALIVE and context.now >= etcd.started_at + STABLE_UPTIME_SECONDS:
        context = context.update(outage=None)
    # A rejected login or certificate does not show whether etcd serves, so do not count it.
    if not failure_kind(context.event).is_refusal:
        context = _mark_not_serving(context)
    return _schedule_next_probe(context)


def _handle_reseed_result(
    context: Context, command: Command, event: e.CommandDone | e.CommandFailed | e.CommandUnknown
) -> Context:
    """Apply the failure of a reseed operation, or the success of a reseed's rollback (PutBack).

    The other operations report their success with an event of their own.
    """
    reason = "" if isinstance(event, e.CommandDone) else event.reason
    match command:
        case c.SaveSnapshot():
            return handle_snapshot_failure(context, command.generation, reason)
        case c.ReadLog():
            return handle_unreadable_log(context, reason)
        case c.RunCopy():
            return handle_copy_failure(context, reason)
        case c.FetchSnapshot(url=url):
            return handle_fetch_failure(context, url, reason)
        case c.PutBack() if isinstance(event, e.CommandDone):
            return handle_seed_undone(context, command)
        case c.PutBack():
            return handle_undo_failure(context, reason)
        case _:
            return context


def _handle_update_result(context: Context, uuid: str, *, accepted: bool) -> Context:
    """Record that the agent accepted the status update `uuid`, or else schedule a retry."""
    updates = []
    for update in context.model.updates:
        if update.uuid != uuid:
            updates.append(update)
        elif accepted:
            updates.append(evolve(update, accepted_at=context.now))
        else:
            updates.append(evolve(update, retry_at=context.now + UPDATE_RETRY_SECONDS))
    return context.update(updates=tuple(updates))


def roll_back_record(context: Context) -> Context:
    """Go back to the executor's last saved state (its record) after a failed save.

    A request to keep etcd stopped for a reseed (a hold) fails if it could not be saved.
    """
    saved = context.model.record_before
    unsaved = context.model.record
    # Keep the epoch and the generation in memory, so that old commands are still rejected.
    record = evolve(saved, epoch=unsaved.epoch, generation=unsaved.generation)
    context = context.update(record=record, log_message="the record could not be saved")
    hold_was_lost = unsaved.held is not None and saved.held is None
    if not hold_was_lost:
        return context
    return context.with_reseed(failed="hold", reason="the record could not be saved")

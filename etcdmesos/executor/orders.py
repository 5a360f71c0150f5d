"""Validates the scheduler's commands, applies them to the model, and reports the result.

A command only records what the scheduler wants.  The chart's automatic transitions and the plans
in `holding.py` and `snapshots.py` carry it out.  Commands may arrive late, twice and in any order,
so the effect of each depends on the record's generation and on what was already done in it.
"""

from attrs import evolve

from etcdmesos.executor.backups import handle_backup_command
from etcdmesos.executor.certificates import handle_describe_certificates, handle_new_certificate
from etcdmesos.executor.commands import SearchLog, SendMessage
from etcdmesos.executor.events import LogSearched, MessageReceived
from etcdmesos.executor.holding import handle_discard, original_data_path
from etcdmesos.executor.model import NOT_SEEDED, Context, Held, LogEnd, Model, Process, Reseed
from etcdmesos.executor.preparation import handle_prepare_seed
from etcdmesos.protocol.orders import (
    Backup,
    BadMessage,
    CancelBackup,
    CheckLog,
    CheckV2Store,
    DescribeCertificates,
    DescribeCopy,
    Discard,
    ExecutorState,
    ExtendSnapshot,
    FetchBackup,
    Hold,
    LogReport,
    MeasureCopy,
    NewCertificate,
    Order,
    PrepareSeed,
    Release,
    Report,
    ReseedOrder,
    Seed,
    TakeSnapshot,
    command_type_name,
    decode,
    encode,
)
from etcdmesos.statemachine.context import event_of

# Checks whether a newer etcd could start on the data.  The scheduler asks again if it misses the
# answer, or if the answer is no.


def _request_log_check(context: Context, *, v2_store: bool = False) -> Context:
    """Record that the scheduler asks whether the next minor version of etcd could start here.

    The check searches the write-ahead log, or with `v2_store` looks for keys of etcd's v2 API.
    """
    check = evolve(context.model.log_check, requested=True, v2_store=v2_store)
    return context.update(log_check=check)


def handle_log_searched(context: Context) -> Context:
    """Record why a newer etcd could not start on this data, or "" if it could, for the report."""
    blocker = event_of(context, LogSearched).obstacle
    return context.update(log_check=evolve(context.model.log_check, blocker=blocker))


def plan_log_check(context: Context) -> Context:
    """Check on request whether a newer etcd could start on the data, and report the result."""
    model = context.model
    check = model.log_check
    # None means that there is no result.  "" is a result: nothing blocks the upgrade.
    if check.blocker is not None and model.link.subscribed:
        assert model.task is not None
        report = LogReport(task_id=model.task.id, obstacle=check.blocker)
        context = context.emit(SendMessage(data=encode(report)))
        check = evolve(check, blocker=None)
    if check.requested:
        search = SearchLog(data_directory=model.data_directory, v2_store=check.v2_store)
        context = context.emit(search)
        check = evolve(check, requested=False)
    return context if check == model.log_check else context.update(log_check=check)


# Commands from the scheduler


def handle_message(context: Context) -> Context:
    """Apply a scheduler's command, unless it is for another task or from a replaced scheduler."""
    try:
        command = decode(event_of(context, MessageReceived).data)
    except BadMessage as error:
        return context.update(log_message=f"ignored a message: {error}")
    if not isinstance(command, Order):
        return context.update(log_message="ignored a message that is not a command")
    model = context.model
    record = model.record
    if model.task is None or command.task_id != model.task.id:
        return context.update(log_message=f"ignored a command for another task, {command.task_id}")
    # These two do not touch the data, so they are answered whatever their epoch is.
    if isinstance(command, DescribeCopy):
        return context.update(
            copy_report_due=True,
            members_requested=command.with_members,
            incoming_requested=command.with_incoming,
        )
    if isinstance(command, DescribeCertificates):
        return handle_describe_certificates(context, command)
    if command.epoch < record.epoch:
        message = (
            f"rejected a command from epoch {command.epoch}: the highest seen is {record.epoch}"
        )
        return context.with_reseed(report_due=True).update(log_message=message)
    if command.epoch > record.epoch:
        # A new scheduler has taken over.  ExtendSnapshot downloads the change log from the
        # scheduler, so it may have failed only because the previous one exited.
        context = _clear_failure(context, ExtendSnapshot)
    context = context.with_record(epoch=command.epoch)
    if model.final_status is not None:
        return context.update(log_message="ignored a command: the task is stopping")
    return _dispatch_command(context, command)


def _dispatch_command(context: Context, command: Order) -> Context:
    """Pass a command from the current scheduler to the handler for its type."""
    if isinstance(command, ReseedOrder):
        return _handle_reseed_command(context, command)
    if isinstance(command, Backup | CancelBackup):
        return handle_backup_command(context, command)
    if isinstance(command, NewCertificate):
        return handle_new_certificate(context, command)
    if isinstance(command, PrepareSeed):
        return handle_prepare_seed(context, command)
    if isinstance(command, Discard):
        return handle_discard(context, command)
    if isinstance(command, CheckLog):
        return _request_log_check(context, v2_store=isinstance(command, CheckV2Store))
    return context.update(
        log_message=f"ignored an unknown command: {command_type_name(type(command))}"
    )


def _handle_reseed_command(context: Context, command: ReseedOrder) -> Context:
    """Apply a reseed command, unless it is outdated.  Either way, answer it with a report.

    Each reseed attempt has a number, its generation.  A higher one supersedes the earlier attempts.
    """
    # Clearing `undo_failed` retries a failed attempt to undo an abandoned reseed.
    context = context.with_reseed(report_due=True, undo_failed=False)
    generation = context.model.record.generation
    kind = command_type_name(type(command))
    if command.generation < generation:
        message = f"ignored {kind} of generation {command.generation}: superseded by {generation}"
        return context.update(log_message=message)
    if command.generation > generation:
        context = _begin_reseed_attempt(context, command.generation)
    context = context.update(
        log_message=f"received command {kind}, generation {command.generation}"
    )
    if context.model.reseed.released and not isinstance(command, Release):
        return context  # delayed: Release is the last command of a generation
    match command:
        case TakeSnapshot():
            return _handle_take_snapshot(context, command)
        case Hold():
            return _handle_hold(context, command)
        case MeasureCopy():
            return _handle_measure_copy(context)
        case FetchBackup():
            return _handle_fetch_backup(context, command)
        case ExtendSnapshot():
            return _handle_extend_snapshot(context, command)
        case Seed():
            return _handle_seed(context, command)
        case Release():
            return _handle_release(context, command)
        case _:
            return context


def _begin_reseed_attempt(context: Context, generation: int) -> Context:
    """Switch to the reseed numbered `generation`, and forget the results of the previous one.

    A member that is still held (kept stopped) keeps its snapshot, because its data has not changed.
    Commands that are in progress are not cancelled here.
    """
    held = context.model.record.held is not None
    reseed = context.model.reseed
    return context.with_record(generation=generation).with_reseed(
        released=False,
        snapshot=reseed.snapshot if held else None,
        extend=None,
        extended=None,
        failed="",
        reason="",
    )


def fail_command(context: Context, kind: type[Order], reason: str) -> Context:
    """Record that a scheduler's command of this kind failed, so that the next report says why."""
    name = command_type_name(kind)
    return context.with_reseed(failed=name, reason=reason).update(
        log_message=f"{name} failed: {reason}"
    )


def _handle_take_snapshot(context: Context, command: TakeSnapshot) -> Context:
    """Request a snapshot of the running etcd for a reseed, unless there is one already.

    Commands can arrive out of order.  This one is ignored after the later steps: stopping etcd
    (Hold), or starting the new cluster (Seed).
    """
    model = context.model
    arrived_late = model.record.held is not None or _seed_was_accepted(model)
    if arrived_late or model.reseed.snapshot is not None:
        return context
    if model.etcd.process is not Process.ALIVE:
        return fail_command(context, TakeSnapshot, "etcd is not running")
    context = _clear_failure(context, TakeSnapshot)
    return context.with_reseed(snapshot_wanted=True, user_token=command.user_token)


def _seed_was_accepted(model: Model) -> bool:
    """Return whether the current reseed has already told this member to start the new cluster."""
    return model.reseed.accepted_seed_generation == model.record.generation


def _handle_hold(context: Context, command: Hold) -> Context:
    """Record that etcd must be stopped for a reseed, and stay stopped.

    Each reseed attempt has a number, its `generation`.  `in_force` is the current cluster's.
    """
    if context.model.reseed.accepted_seed_generation == command.generation:
        return context  # late: this member was already told to start the new cluster
    # Keep or roll back the data of an earlier reseed, depending on whether that succeeded.
    context = _confirm_or_undo_seed(context, cluster_generation=command.in_force)
    if command.gives_up_writes:
        context = context.with_reseed(gives_up_writes=True)
    context = context.with_reseed(at_once=command.at_once)  # whether to skip the grace period
    return context.with_record(held=Held(epoch=command.epoch, generation=command.generation))


def _handle_measure_copy(context: Context) -> Context:
    """Request a snapshot from a copy of the data directory, unless a complete one exists.

    The scheduler compares ("measures") members by these.  etcd must be held, which means stopped.
    """
    model = context.model
    reseed = model.reseed
    if _seed_was_accepted(model):
        return context  # late: this member was already told to start the new cluster
    if model.record.held is None:
        return fail_command(context, MeasureCopy, "not held")
    already_in_progress = reseed.making_snapshot
    if already_in_progress or _has_complete_snapshot(reseed):
        return context
    return _clear_failure(context, MeasureCopy).with_reseed(making_snapshot=True, extend=None)


def _handle_fetch_backup(context: Context, command: FetchBackup) -> Context:
    """Request the download of a backup.  etcd must be held, which means stopped for a reseed."""
    model = context.model
    reseed = model.reseed
    if _seed_was_accepted(model):
        return context  # late: this member was already told to start the new cluster
    if model.record.held is None:
        return fail_command(context, FetchBackup, "not held")
    if reseed.snapshot is not None and reseed.snapshot.sha256 == command.sha256:
        return context  # already downloaded
    if reseed.fetch is not None and reseed.fetch.url == command.url:
        return context  # in progress
    # `making_snapshot` covers any work that produces the member's snapshot, including a download.
    return _clear_failure(context, FetchBackup).with_reseed(
        making_snapshot=True, fetch=command, extend=None
    )


def _handle_extend_snapshot(context: Context, command: ExtendSnapshot) -> Context:
    """Request that revisions from the change log are added to the stopped member's snapshot."""
    model = context.model
    reseed = model.reseed
    if _seed_was_accepted(model):
        return context  # late: this member was already told to start the new cluster
    if model.record.held is None:
        return fail_command(context, ExtendSnapshot, "not held")
    snapshot_is_being_replaced = reseed.making_snapshot
    data_is_set_aside = reseed.original is not None  # by an earlier reseed
    if reseed.snapshot is None or snapshot_is_being_replaced or data_is_set_aside:
        return fail_command(context, ExtendSnapshot, "there is no snapshot to extend")
    newest_snapshot = reseed.extended or reseed.snapshot
    if newest_snapshot.committed_revision >= command.revision:
        return context  # the snapshot already has these revisions
    if reseed.extend is not None and reseed.extend.url == command.url:
        return context  # in progress
    return _clear_failure(context, ExtendSnapshot).with_reseed(extend=command)


def _has_complete_snapshot(reseed: Reseed) -> bool:
    """Return whether the member has a snapshot that contains every entry of its raft log.

    Until the end of the log has been read, any snapshot counts as complete.
    """
    snapshot = reseed.snapshot
    log_end = reseed.log_end
    if snapshot is None:
        return False
    return log_end is None or snapshot.covers_index(max(log_end.commit_index, log_end.last_index))


def _handle_seed(context: Context, command: Seed) -> Context:
    """Accept the command to start a new cluster from the chosen snapshot, once per reseed.

    etcd must be held (kept stopped), with the member's original data in place.
    """
    model = context.model
    reseed = model.reseed
    if reseed.accepted_seed_generation == command.generation:
        return context  # a repetition; one cluster token must never create two clusters
    if model.record.held is None:
        return fail_command(context, Seed, "not held")
    if reseed.original is not None:
        return fail_command(context, Seed, "an earlier seed is being undone")
    if (path := original_data_path(model, command.generation)) in reseed.kept:
        # A lost record has used this generation.  An undo would bring that older data back.
        return fail_command(context, Seed, f"{path} already exists")
    if reseed.making_snapshot:
        return fail_command(context, Seed, "a new snapshot is being made from a copy")
    if reseed.find_snapshot(command.snapshot_sha256) is None:
        return fail_command(context, Seed, "the chosen snapshot is missing")
    return _clear_failure(context, Seed).with_reseed(
        seed=command,
        accepted_seed_generation=command.generation,
        extend=None,
        gives_up_writes=False,
    )


def _handle_release(context: Context, command: Release) -> Context:
    """End this member's part in a reseed, and let its stopped etcd start again.

    If an abandoned reseed has replaced the member's data, the original is moved back first.
    """
    context = _confirm_or_undo_seed(context, cluster_generation=command.in_force)
    return context.with_record(held=None).with_reseed(released=True, extend=None, extended=None)


def _confirm_or_undo_seed(context: Context, cluster_generation: int) -> Context:
    """Keep the seed if its reseed has succeeded, and undo it if the reseed was abandoned.

    A seed is a snapshot that was restored in place of the member's data.  Its reseed has succeeded
    if the cluster has reached the seed's generation.  Otherwise the original data must be moved
    back, which `PutBack` refuses if clients have written to the seed.  In both cases, a pending
    Seed command is dropped.
    """
    seed_generation = context.model.record.seeded
    if seed_generation != NOT_SEEDED and seed_generation <= cluster_generation:
        return context.with_record(seeded=NOT_SEEDED).with_reseed(original=None, seed=None)
    data_is_set_aside = context.model.reseed.original is not None
    return context.with_reseed(seed=None, must_undo_seed=data_is_set_aside)


def _clear_failure(context: Context, kind: type[Order]) -> Context:
    """Forget the last failure, if the command that failed was of this kind."""
    reseed: Reseed = context.model.reseed
    if reseed.failed != command_type_name(kind):
        return context
    return context.update(reseed=evolve(reseed, failed="", reason=""))


# The report to the scheduler, which depends only on the model

_STATE_BY_PHASE = {
    "holding": ExecutorState.HOLDING,
    "held": ExecutorState.HELD,
    "measuring": ExecutorState.MEASURING,
    "seeding": ExecutorState.SEEDING,
}
"""The reported state for each phase of the chart that has one of its own."""


def plan_reseed_report(context: Context) -> Context:
    """Report the reseed state if a command is unanswered, or if the state has changed."""
    model = context.model
    reseed = model.reseed
    if model.task is None or not model.link.subscribed:
        return context
    if not reseed.report_due and reseed.last_report is None:
        return context  # no scheduler has ever asked
    report = _build_report(model)
    if not reseed.report_due and report == reseed.last_report:
        return context
    return context.with_reseed(report_due=False, last_report=report).emit(
        SendMessage(data=encode(report))
    )


def _build_report(model: Model) -> Report:
    """Return the report that describes the member's current state in a reseed."""
    record = model.record
    reseed = model.reseed
    assert model.task is not None
    log_end = reseed.log_end or LogEnd()
    return Report(
        task_id=model.task.id,
        epoch=record.epoch,
        generation=record.generation,
        standing=_executor_state(model),
        cluster_id=model.cluster_id,
        member_id=model.member_id,
        term=log_end.term,
        commit_index=log_end.commit_index,
        last_index=log_end.last_index,
        last_term=log_end.last_term,
        snapshot=reseed.snapshot,
        extended=reseed.extended,
        failed=reseed.failed,
        reason=reseed.reason,
        kept=reseed.kept,
        preparation=reseed.preparation,
    )


def _executor_state(model: Model) -> ExecutorState:
    """Return this member's stage in a reseed, for the scheduler.

    Holding means stopping etcd, and seeding means restoring the new cluster's snapshot here.
    """
    if model.phase in _STATE_BY_PHASE:
        return _STATE_BY_PHASE[model.phase]
    if model.record.held is not None or model.reseed.must_undo_seed:
        return ExecutorState.HOLDING
    if model.record.seeded:
        # Seeding is complete once etcd has started on the restored data, even if it crashes.
        return ExecutorState.SEEDED if model.reseed.etcd_ran_on_seed else ExecutorState.SEEDING
    return ExecutorState.UNHELD

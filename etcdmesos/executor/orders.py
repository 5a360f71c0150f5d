"""The scheduler's orders: which are obeyed, what each makes known, and what it is told of them.

An order only says what is wanted; the chart's reviews and the plans in `holding.py` and
`snapshots.py` make it so.  Orders come late, twice and in any order, so what each is taken for
follows from the record's generation and from what was done in it.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.executor.backups import take_backup_order
from etcdmesos.executor.certificates import take_certificate, take_expiry_request
from etcdmesos.executor.commands import SearchLog, SendMessage
from etcdmesos.executor.events import LogSearched, MessageReceived
from etcdmesos.executor.holding import take_discard
from etcdmesos.executor.model import Context, Held, LogEnd, Model, Process, Reseed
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
    Release,
    Report,
    ReseedOrder,
    Seed,
    TakeSnapshot,
    decode,
    encode,
    name_of,
)
from etcdmesos.statemachine.context import event_of

# Could etcd 3.7 go on from the log of our etcd?  Looked at when the scheduler asks, and told.
#
# It asks again when it misses the answer, or when that is no.


def take_log_order(context: Context, *, v2_store: bool = False) -> Context:
    """The scheduler asks for a check of the log, or of the v2 store."""
    check = evolve(context.model.log_check, ordered=True, v2_store=v2_store)
    return context.update(log_check=check)


def take_log_search(context: Context) -> Context:
    """What was found."""
    found = event_of(context, LogSearched).obstacle
    return context.update(log_check=evolve(context.model.log_check, obstacle=found))


def plan_log_check(context: Context) -> Context:
    """Have the log searched, and report what was found."""
    model, check = context.model, context.model.log_check
    if check.obstacle is not None and model.link.subscribed:
        assert model.task is not None
        report = LogReport(task_id=model.task.id, obstacle=check.obstacle)
        context = context.emit(SendMessage(data=encode(report)))
        check = evolve(check, obstacle=None)
    if check.ordered:
        search = SearchLog(data_directory=model.data_directory, v2_store=check.v2_store)
        context = context.emit(search)
        check = evolve(check, ordered=False)
    return context if check == model.log_check else context.update(log_check=check)


def take_message(context: Context) -> Context:
    """Take an order in, unless it is not for us, or of a scheduler that was replaced."""
    try:
        order = decode(event_of(context, MessageReceived).data)
    except BadMessage as error:
        return context.update(remark=f"ignored a message: {error}")
    if not isinstance(order, Order):
        return context.update(remark="ignored a message that is not a command")
    model, record = context.model, context.model.record
    if model.task is None or order.task_id != model.task.id:
        return context.update(remark=f"ignored a command for another task, {order.task_id}")
    if isinstance(order, DescribeCopy):
        return context.update(copy_asked=True, members_asked=order.with_members)
    if isinstance(order, DescribeCertificates):
        return take_expiry_request(context, order)
    if order.epoch < record.epoch:
        said = f"rejected a command from epoch {order.epoch}: the highest seen is {record.epoch}"
        return context.with_reseed(answer_due=True).update(remark=said)
    if order.epoch > record.epoch:
        # It may have failed only because the scheduler that served the revisions has ended.
        context = _cleared(context, ExtendSnapshot)
    context = context.with_record(epoch=order.epoch)
    if model.ending is not None:
        return context.update(remark="ignored a command: the task is stopping")
    if isinstance(order, ReseedOrder):
        return _take_reseed_order(context, order)
    if isinstance(order, Backup | CancelBackup):
        return take_backup_order(context, order)
    if isinstance(order, NewCertificate):
        return take_certificate(context, order)
    if isinstance(order, Discard):
        return take_discard(context, order)
    if isinstance(order, CheckLog):
        return take_log_order(context, v2_store=isinstance(order, CheckV2Store))
    return context.update(remark=f"ignored an unknown command: {name_of(type(order))}")


def _take_reseed_order(context: Context, order: ReseedOrder) -> Context:
    context = context.with_reseed(answer_due=True, undo_failed=False)
    generation = context.model.record.generation
    kind = name_of(type(order))
    if order.generation < generation:
        said = f"ignored {kind} of generation {order.generation}: superseded by {generation}"
        return context.update(remark=said)
    if order.generation > generation:
        context = _begin_attempt(context, order.generation)
    context = context.update(remark=f"received command {kind}, generation {order.generation}")
    if context.model.reseed.released and not isinstance(order, Release):
        return context
    match order:
        case TakeSnapshot():
            return _take_snapshot(context, order)
        case Hold():
            return _take_hold(context, order)
        case MeasureCopy():
            return _take_measure(context)
        case FetchBackup():
            return _take_fetch(context, order)
        case ExtendSnapshot():
            return _take_extend(context, order)
        case Seed():
            return _take_seed(context, order)
        case Release():
            return _take_release(context, order)
        case _:
            return context


def _begin_attempt(context: Context, generation: int) -> Context:
    """Forget what the attempt before came to; what is under way goes on to its end."""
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


def refused(context: Context, kind: type[Order], reason: str) -> Context:
    """An order came to nothing; the report says why."""
    name = name_of(kind)
    return context.with_reseed(failed=name, reason=reason).update(remark=f"{name} failed: {reason}")


def _take_snapshot(context: Context, order: TakeSnapshot) -> Context:
    model = context.model
    late = model.record.held is not None or model.reseed.seed_taken == model.record.generation
    if late or model.reseed.snapshot is not None:
        return context
    if model.etcd.process is not Process.ALIVE:
        return refused(context, TakeSnapshot, "etcd is not running")
    context = _cleared(context, TakeSnapshot)
    return context.with_reseed(snapshot_wanted=True, user_token=order.user_token)


def _take_hold(context: Context, order: Hold) -> Context:
    if context.model.reseed.seed_taken == order.generation:
        return context  # late: the seed came after it
    context = _seed_judged(context, order.in_force).with_reseed(at_once=order.at_once)
    return context.with_record(held=Held(epoch=order.epoch, generation=order.generation))


def _take_measure(context: Context) -> Context:
    model, reseed = context.model, context.model.reseed
    if reseed.seed_taken == model.record.generation:
        return context  # late: the seed came after it
    if model.record.held is None:
        return refused(context, MeasureCopy, "not held")
    if reseed.measuring or _measured(reseed):
        return context  # being done, or done
    return _cleared(context, MeasureCopy).with_reseed(measuring=True, extend=None)


def _take_fetch(context: Context, order: FetchBackup) -> Context:
    model, reseed = context.model, context.model.reseed
    if reseed.seed_taken == model.record.generation:
        return context  # late: the seed came after it
    if model.record.held is None:
        return refused(context, FetchBackup, "not held")
    if reseed.snapshot is not None and reseed.snapshot.sha256 == order.sha256:
        return context  # done
    if reseed.fetch is not None and reseed.fetch.url == order.url:
        return context  # being done
    return _cleared(context, FetchBackup).with_reseed(measuring=True, fetch=order, extend=None)


def _take_extend(context: Context, order: ExtendSnapshot) -> Context:
    model, reseed = context.model, context.model.reseed
    if reseed.seed_taken == model.record.generation:
        return context  # late: the seed came after it
    if model.record.held is None:
        return refused(context, ExtendSnapshot, "not held")
    if reseed.snapshot is None or reseed.measuring or reseed.own is not None:
        return refused(context, ExtendSnapshot, "there is no snapshot to extend")
    if (reseed.extended or reseed.snapshot).committed >= order.revision:
        return context  # done
    if reseed.extend is not None and reseed.extend.url == order.url:
        return context  # in progress
    return _cleared(context, ExtendSnapshot).with_reseed(extend=order)


def _measured(reseed: Reseed) -> bool:
    """Whether the snapshot holds everything that the stopped member's log does, as far as that is
    known."""
    taken, end = reseed.snapshot, reseed.log_end
    if taken is None:
        return False
    return end is None or taken.reaches(max(end.commit_index, end.last_index))


def _take_seed(context: Context, order: Seed) -> Context:
    model, reseed = context.model, context.model.reseed
    if reseed.seed_taken == order.generation:
        return context
    if model.record.held is None:
        return refused(context, Seed, "not held")
    if reseed.own is not None:
        return refused(context, Seed, "an earlier seed is being undone")
    if reseed.measuring:
        return refused(context, Seed, "a new snapshot is being made from a copy")
    if reseed.snapshot_of(order.snapshot_sha256) is None:
        return refused(context, Seed, "the chosen snapshot is missing")
    return _cleared(context, Seed).with_reseed(seed=order, seed_taken=order.generation, extend=None)


def _take_release(context: Context, order: Release) -> Context:
    context = _seed_judged(context, order.in_force)
    return context.with_record(held=None).with_reseed(released=True, extend=None, extended=None)


def _seed_judged(context: Context, in_force: int) -> Context:
    """What was seeded for the cluster in force is the member's own by now; what was seeded for a
    later one is to be undone, and what was to be seeded is not."""
    record = context.model.record
    if record.seeded and record.seeded <= in_force:
        return context.with_record(seeded=0).with_reseed(own=None, seed=None)
    return context.with_reseed(seed=None, undo=context.model.reseed.own is not None)


def _cleared(context: Context, kind: type[Order]) -> Context:
    """An earlier failure of the same order counts no longer."""
    reseed: Reseed = context.model.reseed
    if reseed.failed != name_of(kind):
        return context
    return context.update(reseed=evolve(reseed, failed="", reason=""))


# What the scheduler is told: one report, worked out from the model alone

_STANDINGS = {
    "holding": ExecutorState.HOLDING,
    "held": ExecutorState.HELD,
    "measuring": ExecutorState.MEASURING,
    "seeding": ExecutorState.SEEDING,
}
"""Of the phases that have one of their own."""


def plan_answer(context: Context) -> Context:
    """Report if an order waits for it, or if there is news since the last report."""
    model, reseed = context.model, context.model.reseed
    if model.task is None or not model.link.subscribed:
        return context
    if not reseed.answer_due and (reseed.told is None or _report(model) == reseed.told):
        return context
    report = _report(model)
    return context.with_reseed(answer_due=False, told=report).emit(SendMessage(data=encode(report)))


def _report(model: Model) -> Report:
    record, reseed, task = model.record, model.reseed, model.task
    assert task is not None
    end = reseed.log_end or LogEnd()
    return Report(
        task_id=task.id,
        epoch=record.epoch,
        generation=record.generation,
        standing=_standing(model),
        cluster_id=model.cluster_id,
        member_id=model.member_id,
        term=end.term,
        commit_index=end.commit_index,
        last_index=end.last_index,
        last_term=end.last_term,
        snapshot=reseed.snapshot,
        extended=reseed.extended,
        failed=reseed.failed,
        reason=reseed.reason,
        kept=reseed.kept,
    )


def _standing(model: Model) -> ExecutorState:
    if model.phase in _STANDINGS:
        return _STANDINGS[model.phase]
    if model.record.held is not None or model.reseed.undo:
        return ExecutorState.HOLDING
    if model.record.seeded:
        # Its first process is about to start; after that it is the seed, whatever becomes of it.
        return ExecutorState.SEEDED if model.reseed.seed_ran else ExecutorState.SEEDING
    return ExecutorState.UNHELD

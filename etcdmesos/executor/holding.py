"""Holding a member: etcd stopped, its own data in its place, the end of its log known.

The record says so before etcd is stopped.  The same room undoes a seeding, since both end with a
member that does not run on data of its own.
"""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.executor.commands import WORK, CancelWork, PutBack, ReadLog, RemoveKept, Room
from etcdmesos.executor.events import KeptRemoved, LogRead
from etcdmesos.executor.model import Context, Crashes, LogEnd, Model, Process
from etcdmesos.executor.plans import plan_stop
from etcdmesos.executor.settings import FAILED_SEEDS_KEPT, ROOM_LOOK_EVERY
from etcdmesos.protocol.member_spec import generation_of, oldest_to_keep
from etcdmesos.protocol.orders import BackupKept, Discard
from etcdmesos.statemachine.context import event_of

FOLDER = "reseed"
ASIDE = "aside"


def aside_path(model: Model, generation: int) -> str:
    """Where the member's own data is while the seed of that generation is in its place."""
    assert model.spec is not None
    return f"{ASIDE}/{model.spec.name}-{generation}"


# What is known


def to_be_stopped(model: Model) -> bool:
    """Whether etcd must not run on what is there, or on nothing where a backup is to be."""
    empty = model.spec is not None and model.spec.restores
    return model.record.held is not None or model.reseed.undo or empty


def begin_holding(context: Context) -> Context:
    """etcd is killed where its snapshot is here or none is needed, or what it runs on is given up;
    otherwise it gets its grace to end.

    Without quorum a graceful end waits up to 7 s for proposals that cannot be committed.  A kill
    loses the commit index that etcd buffers until its next synced write (server/storage/wal:
    `MustSync`), which proves that the last writes are committed.  A snapshot proves that, too.
    """
    model, reseed = context.model, context.model.reseed
    assert model.spec is not None
    said = str(model.record.held) if model.record.held else "the seed is being undone"
    at_once = reseed.snapshot is not None or reseed.undo or reseed.at_once
    grace = 0.0 if at_once else model.spec.grace_seconds
    return context.with_reseed(snapshot_wanted=False).update(
        kill_at=context.now + grace, remark=f"stopping etcd: {said}"
    )


def take_log(context: Context) -> Context:
    """Where the log of the stopped member ends."""
    end = event_of(context, LogRead).end
    said = f"the member's log ends at commit index {end.commit_index}, term {end.term}"
    context = context.update(
        cluster_id=end.cluster_id or context.model.cluster_id,
        member_id=end.member_id or context.model.member_id,
        remark=said,
    )
    return context.with_reseed(log_end=end)


def log_unread(context: Context, reason: str) -> Context:
    """It is held all the same; nothing can be said of how far its data goes."""
    said = f"the member's log cannot be read: {reason}"
    return context.with_reseed(log_end=LogEnd(), failed="hold", reason=said).update(remark=said)


def data_put_back(context: Context, command: PutBack) -> Context:
    """The member's own data is in its place again."""
    reseed = context.model.reseed
    gone = {command.aside, command.failed, *command.remove}
    kept = [path for path in reseed.kept if path not in gone]
    if reseed.seed_ran:
        kept.append(command.failed)
    if reseed.own is not None:
        context = context.update(
            spec=reseed.own.spec,
            cluster_id=reseed.own.cluster_id,
            member_id=reseed.own.member_id,
            outage=reseed.own.outage,
        ).with_reseed(snapshot=reseed.own.snapshot)
    return (
        context.with_record(seeded=0)
        .with_reseed(own=None, undo=False, seed_ran=False, kept=tuple(kept))
        .update(remark="moved the member's original data back")
    )


def not_put_back(context: Context, reason: str) -> Context:
    """No etcd runs, on whichever data; tried again at the next order."""
    said = f"the data cannot be moved back: {reason}"
    return context.with_reseed(undo_failed=True, failed="hold", reason=said).update(remark=said)


def let_run(context: Context) -> Context:
    """Nothing keeps etcd from running on the data that is there."""
    reseed, outage = context.model.reseed, context.model.outage
    return context.with_reseed(
        snapshot=None if reseed.released else reseed.snapshot,
        log_end=None,
        measuring=False,
        extend=None,
        seed=None,
    ).update(
        crashes=Crashes(),
        outage=outage if outage and outage.final else None,
        remark="no longer held",
    )


# What is asked for


def plan_hold(context: Context) -> Context:
    """Stop etcd, then put the member's own data back, then read its log: each once."""
    model, reseed = context.model, context.model.reseed
    assert model.spec is not None
    if model.etcd.process is not Process.NONE:
        return plan_stop(context)
    if model.under_way(*WORK):
        return context
    if reseed.undo:
        return context if reseed.undo_failed else context.ask(_undoing(model))
    if model.record.held is not None and reseed.log_end is None:
        return context.ask(ReadLog(data_directory=model.data_directory))
    return context


def plan_cancel(context: Context) -> Context:
    """End what is under way on the disk, if that can be ended early."""
    return context.ask(CancelWork(), every=1.0) if context.model.under_way(*WORK) else context


def _undoing(model: Model) -> PutBack:
    reseed = model.reseed
    assert reseed.own is not None
    earlier = [path for path in reseed.kept if path.startswith(f"{ASIDE}/failed-")]
    return PutBack(
        data_directory=model.data_directory,
        aside=aside_path(model, reseed.own.generation),
        failed=f"{ASIDE}/failed-{reseed.own.generation}",
        remove=tuple(earlier[: max(0, len(earlier) + 1 - FAILED_SEEDS_KEPT)]),
    )


# What is kept in the sandbox, and what of it goes.  A snapshot of data that are in their place is
# no more than a measurement: the newest are enough.  What was set aside may be all that is left of
# acknowledged writes; it goes when the scheduler says so, or if the agent would otherwise kill the
# container for its size.  A full disk is no reason.  What could still be put back never goes.


def take_discard(context: Context, order: Discard) -> Context:
    """Let go of what is old, while the member serves and no seed of it waits for its verdict."""
    model, record = context.model, context.model.record
    context = context.with_reseed(answer_due=True)
    if model.phase != "running" or record.held is not None or record.seeded > order.in_force:
        return context
    # What was seeded for the cluster in force is the member's own by now.
    judged = context.with_record(seeded=0).with_reseed(own=None)
    return _to_remove(judged, _free(judged.model, order.before, model.reseed.kept))


def old_snapshots(context: Context) -> Context:
    """Let go of snapshots that newer ones replace."""
    model = context.model
    snapshots = [path for path in model.reseed.kept if path.startswith(f"{FOLDER}/")]
    return _to_remove(context, _free(model, oldest_to_keep(snapshots), snapshots))


def _free(model: Model, before: int, paths: Iterable[str]) -> tuple[str, ...]:
    """Those of `paths` of generations below `before` that nothing is to be made of."""
    reseed = model.reseed
    own = reseed.own.snapshot if reseed.own is not None else None
    needed = {snapshot.path for snapshot in (reseed.snapshot, reseed.extended, own) if snapshot}
    return tuple(p for p in paths if 0 < generation_of(p) < before and p not in needed)


def _to_remove(context: Context, paths: tuple[str, ...]) -> Context:
    old = context.model.reseed.old
    return context.with_reseed(old=(*old, *(path for path in paths if path not in old)))


def room_of(model: Model) -> Room:
    """What the container's disk may hold, and what may go for it: the oldest first."""
    assert model.task is not None
    reseed, order = model.reseed, model.backing_up.order
    needed = {order.kept.path} if isinstance(order, BackupKept) else set()
    if reseed.own is not None:
        needed.add(aside_path(model, reseed.own.generation))
    spare = [
        path
        for path in _free(model, model.record.generation + 1, reseed.kept)
        if path not in needed
    ]
    spare.sort(key=generation_of)
    return Room(
        limit=model.task.disk_bytes,
        spare=tuple(path for path in spare if path.startswith(f"{FOLDER}/")),
        set_aside=tuple(path for path in spare if path.startswith(f"{ASIDE}/")),
    )


def plan_removal(context: Context) -> Context:
    """Remove what is old, and look now and then whether the rest has room beside a database that
    grows; once nothing else is done on the disk."""
    reseed = context.model.reseed
    if context.model.under_way(RemoveKept, *WORK):
        return context
    room = room_of(context.model)
    if not reseed.old:
        if not room.limit or not (room.spare or room.set_aside):
            return context
        if context.now < reseed.look_at:
            return context.wake_by(reseed.look_at)
    return context.with_reseed(look_at=context.now + ROOM_LOOK_EVERY).ask(
        RemoveKept(paths=reseed.old, room=room)
    )


def take_removed(context: Context) -> Context:
    """The container's disk had no room for it."""
    paths, own = event_of(context, KeptRemoved).paths, context.model.reseed.own
    if own is not None and own.snapshot is not None and own.snapshot.path in paths:
        # The seed is restored from the extended snapshot.
        context = context.with_reseed(own=evolve(own, snapshot=None))
    return _without(context, paths, "deleted to free space")


def _without(context: Context, paths: tuple[str, ...], how: str) -> Context:
    kept = tuple(path for path in context.model.reseed.kept if path not in paths)
    return context.with_reseed(kept=kept).update(remark=f"{how}: {', '.join(paths)}")


def kept_removed(context: Context, command: RemoveKept, reason: str) -> Context:
    """It is gone; or, with a reason, it stays until it is found to be old again."""
    reseed = context.model.reseed
    old = tuple(path for path in reseed.old if path not in command.paths)
    context = context.with_reseed(old=old)
    if reason:
        return context.update(remark=f"old snapshots and data cannot be deleted: {reason}")
    return _without(context, command.paths, "removed") if command.paths else context

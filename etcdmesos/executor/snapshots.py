"""Snapshots: made to measure the member, or restored in its place.

A member is measured by a snapshot of its running etcd, or of what a copy of its data shows; where
there is no data it is the snapshot of a backup.  The change log can extend it into a second one.
Seeding sets the member's data aside, and restores the chosen snapshot where it was.  What is
started on it afterwards is a member of a new cluster, alone, under the same name and peer URL.
Undoing that is `holding.py`'s.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.etcd.raft_log import Tail
from etcdmesos.executor.certificates import lacking
from etcdmesos.executor.commands import (
    WORK,
    FetchSnapshot,
    RestoreSeed,
    RunCopy,
    SaveSnapshot,
    WriteExtended,
)
from etcdmesos.executor.events import CommandFailed, SeedRestored, SnapshotExtended, SnapshotSaved
from etcdmesos.executor.holding import FOLDER, aside_path, old_snapshots, plan_cancel, room_of
from etcdmesos.executor.model import Context, Crashes, LogEnd, Own, Process
from etcdmesos.executor.orders import refused
from etcdmesos.executor.plans import tls_arguments
from etcdmesos.protocol.orders import (
    ExtendSnapshot,
    FetchBackup,
    MeasureCopy,
    SavedSnapshot,
    TakeSnapshot,
)
from etcdmesos.statemachine.context import event_of


def take_saved(context: Context) -> Context:
    """A snapshot is there, and stands for the member's data unless that has gone on since."""
    event, model, reseed = event_of(context, SnapshotSaved), context.model, context.model.reseed
    snapshot = event.snapshot
    if isinstance(context.ended, RunCopy):
        snapshot = evolve(snapshot, tail=context.ended.tail)
    kept = (*(path for path in reseed.kept if path != snapshot.path), snapshot.path)
    said = f"saved a snapshot of revision {snapshot.revision}, {snapshot.size} bytes"
    context = context.with_reseed(kept=kept).update(remark=said)
    if event.of_copy and not reseed.measuring:
        return context
    if event.of_copy:
        context = context.with_reseed(measuring=False, fetch=None)
    earlier = event.generation != model.record.generation and model.record.held is None
    if reseed.released or earlier or (reseed.snapshot is not None and not event.of_copy):
        return context
    context = context.with_reseed(snapshot=snapshot, snapshot_wanted=False, extended=None)
    return old_snapshots(context)


def take_extended(context: Context) -> Context:
    """The extended snapshot is there.  It counts only if it is still wanted."""
    snapshot, reseed = event_of(context, SnapshotExtended).snapshot, context.model.reseed
    kept = (*(path for path in reseed.kept if path != snapshot.path), snapshot.path)
    said = f"extended the snapshot to revision {snapshot.revision}, {snapshot.size} bytes"
    context = context.with_reseed(kept=kept).update(remark=said)
    command = context.ended
    if not isinstance(command, WriteExtended) or command.order != reseed.extend:
        return context
    tail = command.snapshot.tail
    tail = tail and evolve(tail, after_revision=command.order.revision)
    return context.with_reseed(extend=None, extended=evolve(snapshot, tail=tail))


def extension_failed(context: Context, order: ExtendSnapshot, reason: str) -> Context:
    """The failure is reported only to the scheduler that gave the order."""
    if context.model.reseed.extend != order:
        return context
    context = context.with_reseed(extend=None)
    ours = order.epoch == context.model.record.epoch
    return refused(context, ExtendSnapshot, reason) if ours else context


def snapshot_failed(context: Context, generation: int, reason: str) -> Context:
    """There is no snapshot of the running etcd."""
    if generation != context.model.record.generation:
        return context
    return refused(context.with_reseed(snapshot_wanted=False), TakeSnapshot, reason)


def copy_failed(context: Context, reason: str) -> Context:
    """There is no snapshot of the stopped member's data; the data is as it was."""
    return refused(context.with_reseed(measuring=False), MeasureCopy, reason)


def fetch_failed(context: Context, url: str, reason: str) -> Context:
    """There is no backup here; or none from an address that is not wanted any more."""
    wanted = context.model.reseed.fetch
    if wanted is None or wanted.url != url:
        return context
    return refused(context.with_reseed(measuring=False, fetch=None), FetchBackup, reason)


def plan_snapshot(context: Context) -> Context:
    """Save a snapshot of the running etcd if one was ordered."""
    model, reseed = context.model, context.model.reseed
    assert model.spec is not None
    saving = model.under_way(SaveSnapshot)
    if saving or not reseed.snapshot_wanted or model.etcd.process is not Process.ALIVE:
        return context
    return context.with_reseed(snapshot_wanted=False).ask(
        SaveSnapshot(
            generation=model.record.generation,
            client_url=model.spec.client_url,
            path=f"{FOLDER}/{model.record.generation}/snapshot.db",
            data_directory=model.data_directory,
            room=room_of(model),
            user_token=reseed.user_token,
        )
    )


def plan_copy(context: Context) -> Context:
    """Run a copy of the held data once, fetch a backup, or extend the snapshot; end that if it is
    no longer wanted."""
    model, reseed = context.model, context.model.reseed
    assert model.spec is not None
    working = model.under_way(*WORK)
    if model.record.held is None and working:
        return plan_cancel(context)
    if isinstance(working, WriteExtended):
        return context if working.order == reseed.extend else plan_cancel(context)
    if reseed.extend is not None:
        return context if working else _extend(context, reseed.extend)
    if reseed.fetch is not None:
        return _plan_fetch(context, reseed.fetch)
    if working or lacking(model):
        return context
    generation, end = model.record.generation, reseed.log_end or LogEnd()
    return context.ask(
        RunCopy(
            generation=generation,
            data_directory=model.data_directory,
            copy_directory=f"{FOLDER}/{generation}/copy",
            name=model.spec.name,
            applied_index=max(end.commit_index, end.last_index),
            tail=_tail(end, reseed.snapshot),
            path=f"{FOLDER}/{generation}/copy.db",
            ports=(model.spec.client_port, model.spec.peer_port),
            tls=tls_arguments(model.spec, model.certificate.key_file, model.etcd_version),
            room=room_of(model),
        )
    )


def _tail(end: LogEnd, live: SavedSnapshot | None) -> Tail | None:
    """What a copy gets from the log without proof that it is committed.  etcd applies only
    committed entries, so its database and its own snapshot are such proof."""
    index = max(end.commit_index, live.applied_index if live else 0)
    revision = max(1, end.revision, live.revision if live else 0)
    tail = Tail(after_index=index, after_revision=revision, term=end.last_term)
    return tail if end.last_index > index else None


def _extend(context: Context, order: ExtendSnapshot) -> Context:
    """A second extension gets another file, as the first one may still become the seed."""
    model, reseed = context.model, context.model.reseed
    assert reseed.snapshot is not None
    assert model.spec is not None
    path = f"{FOLDER}/{order.generation}/extended.db"
    if reseed.extended is not None and reseed.extended.path == path:
        path = f"{FOLDER}/{order.generation}/extended-again.db"
    writing = WriteExtended(
        order=order,
        snapshot=reseed.snapshot,
        path=path,
        quota=model.spec.quota_bytes,
        room=room_of(model),
    )
    return context.ask(writing)


def _plan_fetch(context: Context, order: FetchBackup) -> Context:
    """Fetch it; first end what comes from another address: its scheduler may be gone."""
    generation, working = context.model.record.generation, context.model.under_way(*WORK)
    if working:
        ours = isinstance(working, FetchSnapshot) and working.url == order.url
        return context if ours else plan_cancel(context)
    return context.ask(
        FetchSnapshot(
            generation=generation,
            url=order.url,
            size=order.size,
            sha256=order.sha256,
            revision=order.revision,
            path=f"{FOLDER}/{generation}/backup.db",
            seconds=order.seconds,
            idle_seconds=order.idle_seconds,
            room=room_of(context.model),
        )
    )


def take_seed(context: Context) -> Context:
    """From here on the member is the seed: etcd may run, as another cluster's only member."""
    seed, spec = context.model.reseed.seed, context.model.spec
    assert seed is not None
    assert spec is not None
    return (
        context.with_record(held=None)
        .with_reseed(seed=None, log_end=None, snapshot=None, extended=None)
        .update(
            spec=evolve(
                spec,
                generation=seed.generation,
                token=seed.token,
                initial_cluster=f"{spec.name}={spec.peer_url}",
                initial_cluster_state="new",
                restores=False,
            ),
            cluster_id="",
            member_id="",
            had_data=True,
            crashes=Crashes(),
            outage=None,
            remark=f"restored the chosen snapshot as the seed of generation {seed.generation}",
        )
    )


def note_restored(context: Context) -> Context:
    """Restored too late: what it is to be used for is over."""
    generation = event_of(context, SeedRestored).generation
    return context.update(remark=f"the seed of generation {generation} is no longer needed")


def fail_seed(context: Context) -> Context:
    """Whatever was done is undone."""
    reason = event_of(context, CommandFailed).reason
    return context.with_reseed(seed=None, undo=True, failed="seed", reason=reason).update(
        remark=f"seeding failed: {reason}"
    )


def plan_restore(context: Context) -> Context:
    """Set the data aside and restore the snapshot, once; end that if it is no longer wanted."""
    model, reseed, spec = context.model, context.model.reseed, context.model.spec
    if model.under_way(*WORK):
        return plan_cancel(context) if reseed.seed is None else context
    seed = reseed.seed
    assert seed is not None
    assert spec is not None
    chosen, room = reseed.snapshot_of(seed.snapshot_sha256), room_of(model)
    assert chosen is not None
    if reseed.snapshot is not None and chosen != reseed.snapshot:
        room = evolve(room, spare=(*room.spare, reseed.snapshot.path))
    own = Own(
        generation=seed.generation,
        spec=spec,
        cluster_id=model.cluster_id,
        member_id=model.member_id,
        snapshot=reseed.snapshot,
        outage=model.outage,
    )
    aside = aside_path(model, seed.generation)
    return (
        context.with_record(seeded=seed.generation)
        .with_reseed(seed_ran=False, own=own, kept=(*reseed.kept, aside))
        .ask(
            RestoreSeed(
                generation=seed.generation,
                tool=seed.tool,
                snapshot=chosen.path,
                sha256=seed.snapshot_sha256,
                data_directory=model.data_directory,
                aside=aside,
                name=spec.name,
                peer_url=spec.peer_url,
                token=seed.token,
                bump_revision=seed.bump_revision,
                room=room,
            )
        )
    )

"""Saves the snapshots by which the scheduler compares members, and restores one as a seed.

A member's snapshot comes from its running etcd, from a copy of its data ("measuring" the copy), or
from a backup if there is no data.  The change log can extend it into a second snapshot.  Seeding
sets the member's data aside, and restores the chosen snapshot in its place.  etcd then starts as
the only member of a new cluster, with the same name and peer URL.  `holding.py` undoes a seed.
"""

from attrs import evolve

from etcdmesos.etcd.raft_log import Tail
from etcdmesos.executor import commands as c
from etcdmesos.executor.certificates import lacks_certificate
from etcdmesos.executor.events import CommandFailed, SeedRestored, SnapshotExtended, SnapshotSaved
from etcdmesos.executor.holding import (
    SNAPSHOT_FOLDER,
    cancel_data_operation,
    discard_old_snapshots,
    original_data_path,
    reclaimable_space,
)
from etcdmesos.executor.model import Context, Crashes, LogEnd, OriginalMember, Process
from etcdmesos.executor.orders import fail_command
from etcdmesos.executor.plans import tls_arguments
from etcdmesos.protocol.orders import (
    ExtendSnapshot,
    FetchBackup,
    MeasureCopy,
    SavedSnapshot,
    TakeSnapshot,
)
from etcdmesos.statemachine.context import event_of


def handle_snapshot_saved(context: Context) -> Context:
    """Record a new snapshot's file, and use it for the reseed if it is still wanted.

    `snapshot_wanted` requests a snapshot of the running etcd.  `making_snapshot` requests one from
    a copy of the data or from a backup (`fetch`), and its event has `of_copy` set.
    """
    event = event_of(context, SnapshotSaved)
    model = context.model
    reseed = model.reseed
    snapshot = event.snapshot
    finished_work = context.ended  # the command that this event completes
    if isinstance(finished_work, c.RunCopy):
        # The snapshot is from an etcd that ran on a copy of the data.  That etcd has also applied
        # the tail: the last log entries, which are not known to be committed.
        snapshot = evolve(snapshot, tail=finished_work.tail)
    kept_paths = (*(path for path in reseed.kept if path != snapshot.path), snapshot.path)
    message = f"saved a snapshot of revision {snapshot.revision}, {snapshot.size} bytes"
    context = context.with_reseed(kept=kept_paths).update(log_message=message)
    if event.of_copy:
        if not reseed.making_snapshot:
            return context  # the request was cancelled
        context = context.with_reseed(making_snapshot=False, fetch=None)
    # A snapshot for an earlier reseed attempt is valid only while etcd is kept stopped.
    outdated = event.generation != model.record.generation and model.record.held is None
    redundant = reseed.snapshot is not None and not event.of_copy
    reseed_is_over = reseed.released
    if reseed_is_over or outdated or redundant:
        return context
    # `extended` was the previous snapshot plus the change log, so it is obsolete.
    context = context.with_reseed(snapshot=snapshot, snapshot_wanted=False, extended=None)
    return discard_old_snapshots(context)


def handle_snapshot_extended(context: Context) -> Context:
    """Record a snapshot onto which the change log was replayed, and use it if still wanted."""
    snapshot = event_of(context, SnapshotExtended).snapshot
    reseed = context.model.reseed
    kept_paths = (*(path for path in reseed.kept if path != snapshot.path), snapshot.path)
    message = f"extended the snapshot to revision {snapshot.revision}, {snapshot.size} bytes"
    context = context.with_reseed(kept=kept_paths).update(log_message=message)
    finished_work = context.ended  # the command that this event completes
    pending_order = reseed.extend  # the scheduler's current order to extend the snapshot
    if not isinstance(finished_work, c.WriteExtended) or finished_work.order != pending_order:
        return context  # the order was cancelled, or replaced by another
    tail = finished_work.snapshot.tail
    if tail is not None:
        # The tail is the part of a snapshot that is not known to be committed.  The change log has
        # only committed revisions, so the tail now starts after them.
        tail = evolve(tail, after_revision=finished_work.order.revision)
    return context.with_reseed(extend=None, extended=evolve(snapshot, tail=tail))


def handle_extend_failure(context: Context, command: ExtendSnapshot, reason: str) -> Context:
    """Record that adding the change log's revisions to the snapshot failed.

    The revisions are downloaded from the scheduler that sent the command.  If another scheduler has
    taken over since, the failover may be the cause, so the failure is not reported.
    """
    if context.model.reseed.extend != command:
        return context  # the request was cancelled, or replaced by another
    context = context.with_reseed(extend=None)
    same_scheduler = command.epoch == context.model.record.epoch
    return fail_command(context, ExtendSnapshot, reason) if same_scheduler else context


def handle_snapshot_failure(context: Context, generation: int, reason: str) -> Context:
    """Report that a snapshot of the running etcd failed, unless it was for an earlier reseed."""
    if generation != context.model.record.generation:
        return context
    return fail_command(context.with_reseed(snapshot_wanted=False), TakeSnapshot, reason)


def handle_copy_failure(context: Context, reason: str) -> Context:
    """Report that a snapshot of the stopped member's data failed.  The data is unchanged."""
    return fail_command(context.with_reseed(making_snapshot=False), MeasureCopy, reason)


def handle_fetch_failure(context: Context, url: str, reason: str) -> Context:
    """Report that downloading a backup failed, unless `url` is no longer the requested one."""
    requested = context.model.reseed.fetch
    if requested is None or requested.url != url:
        return context
    return fail_command(context.with_reseed(making_snapshot=False, fetch=None), FetchBackup, reason)


def plan_snapshot(context: Context) -> Context:
    """Save a snapshot of the running etcd if the scheduler has requested one."""
    model = context.model
    reseed = model.reseed
    assert model.spec is not None
    saving = model.under_way(c.SaveSnapshot)
    if saving or not reseed.snapshot_wanted or model.etcd.process is not Process.ALIVE:
        return context
    return context.with_reseed(snapshot_wanted=False).ask(
        c.SaveSnapshot(
            generation=model.record.generation,
            client_url=model.spec.client_url,
            path=f"{SNAPSHOT_FOLDER}/{model.record.generation}/snapshot.db",
            data_directory=model.data_directory,
            room=reclaimable_space(model),
            user_token=reseed.user_token,
        )
    )


def plan_snapshot_work(context: Context) -> Context:
    """Produce the requested snapshot while etcd is stopped for a reseed, and cancel unwanted work.

    There are three ways: add the change log to the existing snapshot, download a backup, or run
    etcd on a copy of the data.
    """
    model = context.model
    reseed = model.reseed
    assert model.spec is not None
    operation = model.under_way(*c.DATA_OPERATIONS)
    if model.record.held is None and operation:
        return cancel_data_operation(context)  # the reseed is over, and etcd must restart
    if isinstance(operation, c.WriteExtended):
        still_wanted = operation.order == reseed.extend
        return context if still_wanted else cancel_data_operation(context)
    if reseed.extend is not None:
        return context if operation else _start_log_replay(context, reseed.extend)
    if reseed.fetch is not None:
        return _plan_fetch(context, reseed.fetch)
    # Otherwise, run etcd on a copy of the data.  That etcd needs the member's certificate, too.
    if operation or lacks_certificate(model):
        return context
    return _start_etcd_on_copy(context)


def _start_etcd_on_copy(context: Context) -> Context:
    """Run etcd on a copy of the stopped member's data, to take a snapshot of it."""
    model = context.model
    reseed = model.reseed
    assert model.spec is not None
    generation = model.record.generation
    log_end = reseed.log_end or LogEnd()
    return context.ask(
        c.RunCopy(
            generation=generation,
            data_directory=model.data_directory,
            copy_directory=f"{SNAPSHOT_FOLDER}/{generation}/copy",
            name=model.spec.name,
            # The copy applies its whole log, even the tail that is not known to be committed.
            applied_index=max(log_end.commit_index, log_end.last_index),
            tail=_unconfirmed_tail(log_end, reseed.snapshot),
            path=f"{SNAPSHOT_FOLDER}/{generation}/copy.db",
            ports=(model.spec.client_port, model.spec.peer_port),
            tls=tls_arguments(model.spec, model.certificate.key_file, model.etcd_version),
            room=reclaimable_space(model),  # old files to delete if the copy does not fit
        )
    )


def _unconfirmed_tail(log_end: LogEnd, live_snapshot: SavedSnapshot | None) -> Tail | None:
    """Return the last log entries that are not known to be committed, or None if there are none.

    etcd applies only committed entries, so whatever is in its database or in a snapshot of the
    running etcd is committed.
    """
    committed_index = log_end.commit_index
    committed_revision = max(1, log_end.revision)  # an empty etcd is at revision 1
    if live_snapshot is not None:
        committed_index = max(committed_index, live_snapshot.applied_index)
        committed_revision = max(committed_revision, live_snapshot.revision)
    if log_end.last_index <= committed_index:
        return None
    return Tail(
        after_index=committed_index, after_revision=committed_revision, term=log_end.last_term
    )


def _start_log_replay(context: Context, command: ExtendSnapshot) -> Context:
    """Start to replay the change log onto a copy of the snapshot, to recover newer writes."""
    model = context.model
    reseed = model.reseed
    assert reseed.snapshot is not None
    assert model.spec is not None
    path = f"{SNAPSHOT_FOLDER}/{command.generation}/extended.db"
    # Do not overwrite the previous result, which the scheduler may still choose.
    if reseed.extended is not None and reseed.extended.path == path:
        path = f"{SNAPSHOT_FOLDER}/{command.generation}/extended-again.db"
    write = c.WriteExtended(
        order=command,
        snapshot=reseed.snapshot,
        path=path,
        quota=model.spec.quota_bytes,
        room=reclaimable_space(model),
    )
    return context.ask(write)


def _plan_fetch(context: Context, command: FetchBackup) -> Context:
    """Download the backup from the scheduler, after cancelling any other work on the data.

    A download from another URL is cancelled too, because its scheduler may have exited.
    """
    generation = context.model.record.generation
    operation = context.model.under_way(*c.DATA_OPERATIONS)
    if operation:
        same_download = isinstance(operation, c.FetchSnapshot) and operation.url == command.url
        return context if same_download else cancel_data_operation(context)
    return context.ask(
        c.FetchSnapshot(
            generation=generation,
            url=command.url,
            size=command.size,
            sha256=command.sha256,
            revision=command.revision,
            path=f"{SNAPSHOT_FOLDER}/{generation}/backup.db",
            seconds=command.seconds,
            idle_seconds=command.idle_seconds,
            room=reclaimable_space(context.model),
        )
    )


def become_seed(context: Context) -> Context:
    """Let etcd start a new one-member cluster, now that the chosen snapshot has been restored."""
    seed = context.model.reseed.seed
    spec = context.model.spec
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
            # The new cluster has new ids, which the next probe reports.
            cluster_id="",
            member_id="",
            had_data=True,
            crashes=Crashes(),
            outage=None,
            log_message=f"restored the chosen snapshot as the seed of generation {seed.generation}",
        )
    )


def log_unneeded_seed(context: Context) -> Context:
    """Log that a restored snapshot is not needed: its reseed was abandoned, or the task ends."""
    generation = event_of(context, SeedRestored).generation
    return context.update(log_message=f"the seed of generation {generation} is no longer needed")


def fail_seed(context: Context) -> Context:
    """Record that restoring the new cluster's snapshot failed, and request a rollback."""
    reason = event_of(context, CommandFailed).reason
    return context.with_reseed(seed=None, must_undo_seed=True, failed="seed", reason=reason).update(
        log_message=f"seeding failed: {reason}"
    )


def plan_restore(context: Context) -> Context:
    """Move the member's data away, and restore the snapshot for the new cluster in its place.

    `reseed.seed` is the scheduler's order to do so.  If it was cancelled, stop the work.
    """
    model = context.model
    reseed = model.reseed
    spec = model.spec
    # Only one operation may work on the data at a time.
    if model.under_way(*c.DATA_OPERATIONS):
        order_was_cancelled = reseed.seed is None
        return cancel_data_operation(context) if order_was_cancelled else context
    order = reseed.seed
    assert order is not None
    assert spec is not None
    chosen = reseed.find_snapshot(order.snapshot_sha256)
    space = reclaimable_space(model)
    assert chosen is not None
    if reseed.snapshot is not None and chosen != reseed.snapshot:
        # The order chose an extended snapshot or a prepared backup.  So the plain snapshot is
        # spare: it may be deleted if the disk is too full.
        space = evolve(space, spare=(*space.spare, reseed.snapshot.path))
    # Remember the member as it is now, so that the reseed can be rolled back.
    original = OriginalMember(
        generation=order.generation,
        spec=spec,
        cluster_id=model.cluster_id,
        member_id=model.member_id,
        snapshot=reseed.snapshot,
        outage=model.outage,
    )
    original_path = original_data_path(model, order.generation)
    # `seeded` records which attempt replaced the data.  `kept` lists the files to clean up later.
    return (
        context.with_record(seeded=order.generation)
        .with_reseed(etcd_ran_on_seed=False, original=original, kept=(*reseed.kept, original_path))
        .ask(
            c.RestoreSeed(
                generation=order.generation,
                tool=order.tool,
                snapshot=chosen.path,
                sha256=order.snapshot_sha256,
                data_directory=model.data_directory,
                aside=original_path,
                name=spec.name,
                peer_url=spec.peer_url,
                token=order.token,
                bump_revision=order.bump_revision,
                room=space,
                lost_cluster_id=model.settings.lost_cluster_id,
            )
        )
    )

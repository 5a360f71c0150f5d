"""Prepares the seed of a rollback while the member serves, which keeps the outage short."""

from etcdmesos.executor import commands as c
from etcdmesos.executor.holding import etcd_must_not_run, reclaimable_space
from etcdmesos.executor.model import Context, Model
from etcdmesos.protocol.orders import Preparation, PrepareSeed, SavedSnapshot

KEEP_SECONDS = 60.0
"""A prepared seed is deleted this long after the scheduler's last command to prepare it."""


def handle_prepare_seed(context: Context, order: PrepareSeed) -> Context:
    """Keep the seed that `order` asks for, or replace another one with it."""
    previous = context.model.reseed.prepare
    if etcd_must_not_run(context.model):
        return context  # late: a reseed has begun, and may be using the previous one
    if previous is None or previous.id != order.id:
        context = context if previous is None else _drop(context)
        context = context.with_reseed(prepare=order, preparation=Preparation(id=order.id))
    return context.with_reseed(prepare_until=context.now + KEEP_SECONDS, report_due=True)


def plan_seed_preparation(context: Context) -> Context:
    """Prepare the seed that the scheduler has asked for, and delete it once it is not wanted."""
    model, reseed = context.model, context.model.reseed
    if reseed.prepare is None or reseed.preparation is None:
        return context
    if etcd_must_not_run(model):
        return context if reseed.prepared else _drop(context)  # a reseed needs the disk now
    if context.now >= reseed.prepare_until:
        return _drop(context)
    context = context.wake_by(reseed.prepare_until)
    if reseed.prepared or reseed.preparation.failure or model.under_way(c.PrepareSeed):
        return context
    return context.ask(_command_for(model, reseed.prepare))


def handle_preparation_result(context: Context, command: c.PrepareSeed, error: str) -> Context:
    """Record that the seed is prepared, or why it is not, unless it is no longer wanted."""
    order, fetch = context.model.reseed.prepare, command.fetch
    if order is None or order.url != fetch.url:
        return context
    saved = SavedSnapshot(
        sha256=fetch.sha256,
        size=fetch.size,
        revision=fetch.revision,
        applied_index=0,
        path=fetch.path,
    )
    result = Preparation(id=order.id, snapshot=None if error else saved, failure=error)
    message = f"preparing a seed failed: {error}" if error else "prepared a seed"
    return context.with_reseed(preparation=result).update(log_message=message)


def _drop(context: Context) -> Context:
    return context.with_reseed(prepare=None, preparation=None).emit(c.DropPrepared())


def _command_for(model: Model, order: PrepareSeed) -> c.PrepareSeed:
    assert model.spec is not None
    path = f"{c.PREPARED_FOLDER}/backup.db"
    fetch = c.FetchSnapshot(
        generation=0,
        url=order.url,
        size=order.size,
        sha256=order.sha256,
        revision=order.revision,
        path=path,
        seconds=order.seconds,
        idle_seconds=order.idle_seconds,
        room=reclaimable_space(model),
    )
    restore = c.RestoreSeed(
        generation=0,
        tool=order.tool,
        snapshot=path,
        sha256=order.sha256,
        data_directory=c.PREPARED_FOLDER,
        aside="",
        name=model.spec.name,
        peer_url=model.spec.peer_url,
        token=order.token,
        bump_revision=0,
    )
    return c.PrepareSeed(fetch=fetch, restore=restore)

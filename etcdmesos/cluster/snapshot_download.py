"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.queries.quota import quota_of
from etcdmesos.cluster.state.commands import CheckBackup, PublishSnapshot, UnpublishSnapshot
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.restore import RestorePoint


def room(model: Model) -> int:
    """The size up to which a snapshot keeps the change log's history: members must still write."""
    quotas = (quota_of(member, model.settings) for member in model.record.members)
    return int(0.8 * min([model.settings.quota_bytes, *quotas]))


def awaits_answer(model: Model) -> bool:
    """Whether an answer about a backup is awaited."""
    return model.under_way(CheckBackup, PublishSnapshot) is not None


def lend(context: Context, point: RestorePoint, ends_at: float) -> Context:
    """Create an address; those of earlier schedulers have ended with them."""
    view = context.model.restoring
    if awaits_answer(context.model) or view.url:
        return context
    if context.now < view.again_at:
        return context.wake_by(view.again_at)
    lending = PublishSnapshot(point=point, seconds=ends_at - context.now, room=room(context.model))
    return context.ask(lending)


def end_loan(context: Context) -> Context:
    """Make the address invalid, if there is one."""
    if not context.model.restoring.url:
        return context
    return context.update(restoring=evolve(context.model.restoring, url="")).emit(
        UnpublishSnapshot()
    )

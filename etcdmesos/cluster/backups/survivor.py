"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.backups.schedule import NAMES_APART, begin_backup
from etcdmesos.cluster.state.backups import Survivor
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.protocol.orders import Kept, SavedSnapshot


def send_survivor(context: Context, member: Member, taken: SavedSnapshot, term: int) -> Context:
    """Have the snapshot that a new cluster starts from sent as a backup, as soon as possible.
    Nothing waits for that: the file stays, and the new cluster is backed up at once anyway."""
    model, view = context.model, context.model.backups
    if model.settings.backups is None or _has(model, taken.sha256):
        return context
    return context.update(backups=evolve(view, survivor=_survivor(model, member, taken, term)))


def send_undo(
    context: Context, member: Member, taken: SavedSnapshot, term: int, *, committed: bool
) -> Context:
    """Start to upload the snapshot of a member that was stopped for a rollback."""
    model = context.model
    view = model.backups
    if model.settings.backups is None or view.run is not None:
        return context
    if view.opened_at is not None and context.now < view.opened_at + NAMES_APART:
        return context.wake_by(view.opened_at + NAMES_APART)
    stopped = evolve(_survivor(model, member, taken, term), leftover=not committed, undo=True)
    return begin_backup(context, stopped, model.settings.backups)


def _survivor(model: Model, member: Member, taken: SavedSnapshot, term: int) -> Survivor:
    return Survivor(
        member=member.name,
        task_id=member.tasks[-1].id,
        kept=Kept(path=taken.path, sha256=taken.sha256, revision=taken.revision, term=term),
        size=taken.size,
        cluster_id=model.record.cluster_id,
        generation=model.record.generation,
    )


def _has(model: Model, sha256: str) -> bool:
    """Whether that snapshot has been sent, or is being sent."""
    view = model.backups
    under_way = view.run.survivor if view.run is not None else None
    counted = view.last is not None and view.last.sha256 == sha256
    return counted or (under_way is not None and under_way.kept.sha256 == sha256)

"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups import purpose
from etcdmesos.cluster.backups.member_choice import chosen
from etcdmesos.cluster.queries.copies import current_backups
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member

FRESH = 600.0
"""Seconds.  A removal or a rollout step needs no new backup if the newest is at most this old."""


PATIENCE = 60.0
"""Seconds that a removal waits for a backup (etcd-operator: one minute)."""


def wait_for_backup(
    context: Context, member: Member, state: Assessment, reason: str = purpose.BEFORE_REMOVAL
) -> tuple[Context, bool]:
    """Whether the removal of `member`, which may be alive, has to wait for a backup; if so, one is
    requested."""
    model, view = context.model, context.model.backups
    if not _to_be_had(model, state, context.now) or _is_fresh(model, context.now):
        return context, False
    if view.preceding is None or view.preceding[0] != member.name:
        view = evolve(view, preceding=(member.name, context.now), asked=True, reason=reason)
        context = context.update(backups=view)
    assert view.preceding is not None
    until = view.preceding[1] + PATIENCE
    return (context, False) if context.now >= until else (context.wake_by(until), True)


def backed_up(model: Model, now: float) -> bool:
    """Whether a healthy member may be stopped: there is a recent backup, or none are taken."""
    view = model.backups
    if model.settings.backups is None or _is_fresh(model, now):
        return True
    # One that took longer than FRESH counts from its end, or a rollout would wait for ever.
    ours = view.last is not None and view.last.cluster_id == model.record.cluster_id
    return ours and view.last_ended is not None and now - view.last_ended <= FRESH


def ask_for_backup(context: Context, reason: str) -> Context:
    """Have one taken soon; after a failure that happens by itself."""
    view = context.model.backups
    if view.asked or view.failures or (view.run is not None and not view.run.of_leftover):
        return context
    return context.update(backups=evolve(view, asked=True, reason=reason))


def backup_awaited(model: Model, now: float) -> Reason | None:
    """The reason that says that a removal waits for a backup; None if none does."""
    waiting = model.backups.preceding
    if waiting is None or now >= waiting[1] + PATIENCE:
        return None
    return Reason(Code.WAITING_FOR_BACKUP, member=waiting[0])


def wait_no_more(context: Context) -> Context:
    """Note that no removal is due, so that the next one waits again."""
    view = context.model.backups
    return (
        context if view.preceding is None else context.update(backups=evolve(view, preceding=None))
    )


def _to_be_had(model: Model, state: Assessment, now: float) -> bool:
    """Whether a backup can be expected: the target answers, the last one did not fail, and a member
    can give one."""
    view = model.backups
    answers = model.settings.backups is not None and view.catalogue is not None
    return answers and not view.failures and chosen(model, state, now) is not None


def _is_fresh(model: Model, now: float) -> bool:
    """Whether there is a recent backup of this cluster."""
    view, cluster_id = model.backups, model.record.cluster_id
    begun = view.last_begun
    if view.last is not None and view.last.cluster_id == cluster_id and begun is not None:
        return now - begun <= FRESH
    made = next(iter(current_backups(model)), None)
    # Its time is from another host's clock: one far in the future is not trusted.
    return made is not None and abs(model.unix_time(now) - made.taken_at) <= FRESH

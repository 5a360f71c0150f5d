"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.purpose import MANUAL
from etcdmesos.cluster.replies import accepted, refused, request_blocker
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.context import event_of


def take_backup_asked(context: Context) -> Context:
    """Take a backup now."""
    return _back_up(context, before_restore=False)


def take_restore_keys(context: Context) -> Context:
    """Take the backup that undoes a restore of some keys.  Every request appears in the history."""
    event = event_of(context, e.RestoreKeysAsked)
    if event.result:
        return accepted(context, "the restore has ended")
    if event.without_backup:
        return accepted(context, "the restore begins without a backup")
    return _back_up(context, before_restore=True)


def _back_up(context: Context, *, before_restore: bool) -> Context:
    settings, view = context.model.settings.backups, context.model.backups
    if settings is None:
        return refused(context, "this scheduler takes no backups: start it with -backup-url")
    if refusal := request_blocker(context):
        return refused(context, refusal)
    look_at = min(view.look_at, context.now)
    asked = evolve(view, asked=True, reason=MANUAL, before_restore=before_restore, look_at=look_at)
    asked = evolve(asked, requests=view.requests | {event_of(context, e.OperatorAsked).number})
    when = "as soon as a member is available"
    if view.run is not None and not view.run.of_leftover:
        when = f"after the backup of {view.run.member} that is in progress"
    if context.model.phase == "recovering":
        when = "once Mesos has reported on all members (see etcd-mesos-ctl explain)"
    return accepted(context.update(backups=asked), f"a backup will start {when}")

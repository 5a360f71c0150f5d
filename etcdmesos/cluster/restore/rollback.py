"""Setting a living cluster back to a backup: what comes before any member is stopped.

A scratch etcd is started on the backup.  Then another backup is taken, which undoes the restore.
Meanwhile the cluster serves, and nothing is on record.  So the order ends with this scheduler, as
nobody wants it carried out hours later.

Then a reseed begins: all members are held, the undo gets their last writes (`../reseed/undo.py`),
and one of them restores the backup.  If that fails, they restart with their own data.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.source import Source
from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.queries.launch_blockers import backup_blocker
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.queries.quota import quota_of
from etcdmesos.cluster.reason import Code, Reason, refusal
from etcdmesos.cluster.reseed.decisions import RESEED, Begun
from etcdmesos.cluster.restore.permission import expected_backup, failure_of, origin_wanted
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import RestoreOverLiving
from etcdmesos.cluster.snapshot_download import awaits_answer, room
from etcdmesos.cluster.state.commands import CheckBackup, Trial
from etcdmesos.cluster.state.events import BackupDamaged
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.restore import RestoreDetails, RestorePoint, Rollback
from etcdmesos.statemachine.context import SOON


def external_members_blocker(model: Model) -> Reason | None:
    """Return why the scheduler cannot stop every member, or None."""
    names = ", ".join(member.name for member in external_members(model.record))
    if not names:
        return None
    return refusal(
        f"the scheduler cannot stop external members ({names}): first run etcd-mesos-ctl move-in"
    )


def begin(context: Context, source: Source, *, older: bool) -> Context:
    """Prepare to set the cluster back to what `source` means."""
    order = Rollback(source=source, older=older, since=context.now, seen_at=context.now)
    return context.update(rollback=order).wake_by(context.now + SOON)


def give_up(context: Context, why: str) -> Context:
    """The cluster stays as it is."""
    order = context.model.rollback
    assert order is not None
    return context.update(rollback=evolve(order, failure=why))


def plan_rollback(context: Context) -> Context:
    """Have the backup checked, then the cluster backed up, and then begin."""
    model, now = context.model, context.now
    order = model.restore_prepared()
    if order is None:
        return context
    if model.quorum_watch is not None or now - order.seen_at > model.settings.watch_gap:
        return give_up(context, "more urgent work interrupted it")
    if unstoppable := external_members_blocker(model):
        return give_up(context, str(unstoppable))
    order = evolve(order, seen_at=now)
    context = context.update(rollback=order).wake_by(now + model.settings.watch_gap / 2)
    if order.point is None:
        return _check(context, order)
    waits = gate.blocker(context.model, RestoreOverLiving(), now)
    if waits is None:
        assert model.backups.last is not None
        return stop_members(context, order.point, model.backups.last.name)
    if waits.code is not Code.BACKING_UP_FIRST:
        # That may take long, and the backup that undoes the restore is to have all that is written
        # until the members are stopped.
        return context.update(rollback=evolve(order, saving_since=None))
    if order.saving_since is None:
        return _save(context, order)
    if model.backups.failed > order.failed_before:
        return give_up(context, f"the undo backup failed: {model.backups.failure}")
    return context


def _check(context: Context, order: Rollback) -> Context:
    if awaits_answer(context.model):
        return context
    return context.ask(backup_check(context.model, order.source, tuple(order.refused)))


def backup_check(model: Model, source: Source, refused: tuple[str, ...] = ()) -> CheckBackup:
    """The command that finds and checks `source` for a restore over a running cluster."""
    return CheckBackup(
        source=source,
        origin=origin_wanted(model, source),
        expected=expected_backup(model, source),
        owner=model.record.framework_name,
        refused=refused,
        suspect_logs=model.record.suspect_logs,
        seconds=model.settings.restore.check_limit,
        room=room(model),
        trial=Trial.REQUIRED,
        with_log=source.at is not None,
        living=True,
    )


def _save(context: Context, order: Rollback) -> Context:
    """Ask for a backup of the cluster as it is; `plan_backups` takes it."""
    view = context.model.backups
    order = evolve(order, saving_since=context.now, failed_before=view.failed)
    return context.update(rollback=order, backups=evolve(view, asked=True))


def stop_members(context: Context, point: RestorePoint, before: str) -> Context:
    """Begin to make the cluster anew out of `point`; the backup `before` leads back."""
    order = context.model.rollback
    moment = f" at {point.moment}" if point.moment is not None else ""
    begun = Begun(
        why=f"the operator requested a rollback to {point.name}{moment}",
        unproven=False,
        by_operator=True,
        point=point,
        before=before,
        details=RestoreDetails.of(point, order.refused if order is not None else {}),
    )
    context = decide(RESEED, context.update(rollback=None), begun)
    return context.wake_by(context.now + SOON).check_again()


# What is heard of the backup


def take_point(context: Context, point: RestorePoint) -> Context:
    """The backup was read back, and is sound."""
    order = context.model.restore_prepared()
    assert order is not None
    model = context.model
    unfit = backup_blocker(model, point.name, point.size, point.etcd_version)
    if why := str(unfit or _outgrown(model, point)):
        return give_up(context, why)
    return context.update(rollback=evolve(order, point=point))


def _outgrown(model: Model, point: RestorePoint) -> str:
    """Why members can't restore the backup, although new ones could: they go on with the quota and
    the etcd that they have.  "" when they can."""
    for member in model.record.members:
        settings = evolve(
            model.settings,
            artifacts=evolve(model.settings.artifacts, etcd_version=member.etcd_version),
            quota_bytes=quota_of(member, model.settings),
        )
        as_it_is = evolve(model, settings=settings)
        if backup_blocker(as_it_is, point.name, point.size, point.etcd_version) is not None:
            return (
                f"{member.name} has a smaller quota or an older etcd than {point.name} needs: run "
                "etcd-mesos-ctl rollout start first"
            )
    return ""


def take_damage(context: Context, damage: BackupDamaged) -> Context:
    """The backup or segment is damaged for good, or there is none."""
    order = context.model.restore_prepared()
    assert order is not None
    if damage.name and order.source.newest and order.older:
        refused = {**order.refused, damage.name: damage.reason}
        return context.update(rollback=evolve(order, refused=refused))
    failure = failure_of(damage, living=True)
    skipped = "; ".join(f"{name} {reason}" for name, reason in order.refused.items())
    return give_up(context, f"{failure}; skipped: {skipped}" if skipped else failure)

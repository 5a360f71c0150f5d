"""The gate: may this be stopped or destroyed now?

The first promise is to keep the newest copy of the data.  Planners only propose acts (`acts.py`).
`permit` answers, and no other module creates the commands that carry them out, or removes a
leftover from the record; `make check` enforces that.  Nothing is granted unless this scheduler
leads and the record is the latest one.

What may stop a member?

- An uninstall that the operator asked for.
- A restart that the operator or a rollout asked for, a defragmentation, or the removal of a voter
  that serves: only while all voters serve (`budget.py`) and no more urgent operation is in progress
  (`operations.py`).  Such a voter is removed only if more serve than are wanted.
- The removal of a failed or corrupt voter, if the voters that serve are a quorum of those that
  remain.
- An etcd that keeps failing, in order to restart or replace it: while a quorum serves, if a new
  task would have other flags, or if its data is gone or a reseed could not use it.  Never because
  its disk is full.
- An abandoned bootstrap or restore, whose members have no acknowledged writes.
- A reseed, or a restore over a living cluster.  It stops etcd and keeps the data.  It kills only an
  executor that does not confirm that; if that one may have the newest copy, the attempt is given
  up, and the member is restarted on its data.

When is a copy discarded?

- A task that is no member any more is killed, which releases its sandbox.  Without a quorum it is
  asked first, and it stays if it has the newest copy.
- A reseed begins only after quorum is lost (`recovery.py`), and not by itself while the missing
  voters have readable data on reachable agents.  A majority that has its data is restarted first.
- The seed is the newest reachable copy with its log's tail, or the newest backup if that is newer,
  plus all that the change log adds to it (`seed_choice.py`).  Only the operator can choose an older
  copy, or a corrupt member.  A copy that is known to be newer is waited for without a deadline.
  For one that only may be newer, -reseed-policy decides how long to wait.
- A seed that has taken writes is never discarded.  If its task ended, it is restarted on its data.
  If it is unreachable, -reseed-policy decides how long to wait.
- A backup is restored by itself only if no reachable agent has the data of a member.  It is
  restored over a living cluster only after a new backup that undoes the restore.
- A former member's volume is destroyed only while a quorum serves, and a day after a reseed or
  restore at the earliest.  That does not apply to an empty one, or during an uninstall.
- A former member that may be newer than the new cluster (a leftover) is kept without a deadline
  (`leftovers.py`).  When it returns, its etcd is stopped; its task is killed if it does not confirm
  that.  It is released if it has nothing that the cluster lacks.  Once the backup target has its
  snapshot, it is released a day after its return, or when a new member needs the room.
- The data of a member that was removed as corrupt is kept for a day.
- `etcd-mesos-ctl release` accepts the loss of a leftover or of a former member's volume.
- What reseeds set aside in a sandbox is deleted after the cluster has been healthy for a day.
- A backup is deleted only if -backup-keep does not keep it, and no reseed or restore is in
  progress.  The last one before each reseed or restore stays, and the last one that passed a drill.

When are writes stopped?

- When the operator closes a cluster that has a quorum, and no other operation is in progress.  Then
  no member is stopped or removed, and nothing is reseeded or restored.  Writes are allowed again
  only after the closed mark is removed from the backup target, or with `reopen -force`.
- When etcd raises CORRUPT.  That is disarmed only after a corrupt member has been removed, and all
  voters agree.

`origin.py` says when an empty cluster may be bootstrapped.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import Catalogue, origin_in, origin_of
from etcdmesos.backups.retention import expired
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.agreement import all_voters_agree
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.closing_alarm import closing_alarm, is_closing
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_config import current_launch_config, differences
from etcdmesos.cluster.queries.leftovers import ignores_hold
from etcdmesos.cluster.queries.members import down_reason, statuses
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.own_data import MAX_RESTARTS
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.queries.recovery_attempt import active_restore, command_fields, seed_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import acts, leftovers, origin, recovery, seed_choice
from etcdmesos.cluster.safety.acts import Act, Granted, Verdict, Wait
from etcdmesos.cluster.safety.budget import disruption_blocker, serves_without, serving_ids
from etcdmesos.cluster.safety.operations import Operation, closed, in_progress, operation_blocker
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.model import Context, KillAsked, Model, with_leftovers
from etcdmesos.cluster.state.record import LeftVolume, Member, Step
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.state.settings import BackupSettings
from etcdmesos.etcd.members import Alarm, ListedMember
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Claim, Resource, claim_of, volume_id, without_volume
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import Down


def permit(model: Model, act: Act, now: float) -> Verdict:
    """Whether `act` may be carried out at `now`."""
    if (missing := readiness_blocker(model)) is not None:
        return Wait(missing)
    if closed(model) and isinstance(act, _NOT_WHILE_CLOSED):
        return Wait(Reason(Code.OPERATION_IN_PROGRESS, operation=Operation.CLOSURE.value))
    return _RULES[type(act)](model, act, now)


def allows(model: Model, act: Act, now: float) -> bool:
    """The same without the reason."""
    return isinstance(permit(model, act, now), Granted)


def blocker(model: Model, act: Act, now: float) -> Reason | None:
    """Why `act` has to wait; None if it does not."""
    verdict = permit(model, act, now)
    return verdict.reason if isinstance(verdict, Wait) else None


# The rules

_NOT_WHILE_CLOSED = (
    acts.RemoveFromCluster,
    acts.BeginReseed,
    acts.RestoreLost,
    acts.RestoreOverLiving,
    acts.DisarmClosingAlarm,
)


def _grant_unless(reason: Reason | None) -> Verdict:
    return Granted() if reason is None else Wait(reason)


def _grant_if(saved: bool) -> Verdict:
    """For an act that only carries out a decision which the gate has granted before."""
    return Granted() if saved else Wait(Reason(Code.NOT_DECIDED))


def _may_stop_task(model: Model, act: acts.StopTask, now: float) -> Verdict:
    record, member = model.record, model.record.owner(act.task_id)
    if record.uninstalling:
        return Granted()
    if (leftover := record.leftover_of(act.task_id)) is not None:
        return _grant_if(ignores_hold(model, leftover) or act.task_id in model.kills)
    if member is None:
        return _may_stop_stray(model, act.task_id, now)
    reseed, restore = record.reseed, record.restore
    unconfirmed = (
        reseed is not None
        and reseed.stage is not ReseedStage.RELEASING
        and member.name in reseed.disobedient
    )
    abandoned = member.step is Step.REMOVING and (
        not record.served or (restore is not None and restore.stage is RestoreStage.ENDING)
    )
    if unconfirmed or abandoned or act.task_id in model.kills:
        return Granted()
    if (failure := down_reason(model, member)) is not None:
        return _may_stop_failing(model, member, failure, now)
    size = len(voters(record))
    if not member.renewal or not has_quorum(size - 1, size):
        return _grant_if(False)
    return _grant_unless(
        operation_blocker(model, Operation.RESTART, now) or disruption_blocker(model, now)
    )


def _may_stop_failing(model: Model, member: Member, failure: Down, now: float) -> Verdict:
    """A new task may cure an etcd that keeps failing; a full disk is only cured by room."""
    attempt = model.record.reseed or active_restore(model)
    if failure is Down.DISK_FULL or attempt or model.pause(now) is not None or closed(model):
        return _grant_if(False)
    if member.corrupt and failure is not Down.DATA_GONE:
        return _grant_if(False)  # its executor keeps the data
    if failure is Down.DATA_GONE or serves_without(model, member, now):
        return Granted()
    if failure is Down.CRASHING and model.record.reseed_failures:
        return Granted()  # etcd could not run on a copy of the data either
    return _grant_if(failure is Down.CRASHING and _other_flags_may_help(model, member))


def _other_flags_may_help(model: Model, member: Member) -> bool:
    """Whether a new task is known to get other flags.  Without a quorum every sandbox is needed, so
    only one at a time is left without a task."""
    restarts, wanted = (
        model.restarts.get(member.name),
        current_launch_config(model.record, model.settings),
    )
    if not member.given or (restarts is not None and restarts.tries >= MAX_RESTARTS):
        return False
    killed = (s.state is TaskState.KILLED for m in model.record.members for s in statuses(model, m))
    between_tasks = any(killed) or any(map(model.ending, model.record.members))
    return not between_tasks and bool(differences(model, member, wanted))


def _may_stop_stray(model: Model, task_id: str, now: float) -> Verdict:
    restore = active_restore(model)
    replaced = restore is not None and (restore.by_operator or bool(model.record.members))
    if replaced or not model.record.served or assess(model, now).serving:
        return Granted()
    if model.awaits_description(task_id, now):
        return Wait(Reason(Code.ASKING_FOR_COPY, task=task_id))
    for copy in copies.of_strays(model):
        if copy.holder == task_id and copy.revision > copies.newest_kept_revision(model):
            code = Code.STRAY_HAS_NEWEST_COPY
            return Wait(Reason(code, task=task_id, revision=copy.revision, path=copy.path))
    return Granted()


def _may_remove(model: Model, act: acts.RemoveFromCluster, now: float) -> Verdict:
    entry, listing = act.entry, model.membership.listing
    if entry.learner or not entry.name:
        return Granted()  # it never voted
    serving = serving_ids(model, now)
    rest = [e for e in listing.members if not e.learner and e != entry] if listing else []
    # A corrupt member still votes.  It is removed next, if a sound one is left.
    agreeing = assess(model, now).agreeing
    voting = serving | {m.id for m in model.record.members if m.corrupt and m.name in agreeing}
    sound = any(e.id in serving for e in rest)
    if not (sound and has_quorum(sum(e.id in voting for e in rest), len(rest))):
        return Wait(Reason(Code.REMOVAL_UNSAFE, members=(entry.name,)))
    if entry.id not in serving:
        return Granted()
    if len(voters(model.record)) <= model.record.target_size:
        return Wait(Reason(Code.WAITING_FOR_OTHERS, members=(entry.name,)))
    return _grant_unless(disruption_blocker(model, now))


def _may_defragment(model: Model, _act: acts.DefragmentMember, now: float) -> Verdict:
    listing = model.membership.listing
    if (other := operation_blocker(model, Operation.DEFRAGMENT, now)) is not None:
        return Wait(other)
    if not assess(model, now).healthy:
        return Wait(Reason(Code.NOT_ALL_HEALTHY, size=model.record.target_size))
    if listing is not None and listing.refusal:
        return Wait(Reason(Code.ETCD_ACCESS_DENIED, said=listing.refusal))
    return _grant_unless(disruption_blocker(model, now))


def _may_begin_closing(model: Model, _act: acts.BeginClosing, now: float) -> Verdict:
    for operation in Operation:
        if in_progress(model, operation, now):
            return Wait(Reason(Code.OPERATION_IN_PROGRESS, operation=operation.value))
    return _grant_unless(None if assess(model, now).serving else Reason(Code.CLOSING_NEEDS_QUORUM))


def _may_raise_closing_alarm(model: Model, _act: acts.RaiseClosingAlarm, _now: float) -> Verdict:
    return _grant_if(model.record.closure is not None and not model.record.closure.reopening)


def _may_disarm_closing_alarm(model: Model, act: acts.DisarmClosingAlarm, _now: float) -> Verdict:
    inherited = act.alarm != closing_alarm(model.record.cluster_id)
    return _grant_if(is_closing(act.alarm) and (inherited or model.record.closure is not None))


def _may_disarm_etcd_alarm(model: Model, act: acts.DisarmEtcdAlarm, _now: float) -> Verdict:
    if act.alarm.kind != CORRUPT:
        return Granted()  # etcd raises NOSPACE again if it has to
    record = model.record
    removed = bool(record.corrupt_removed) and not any(m.corrupt for m in record.members)
    return _grant_if(removed and all_voters_agree(model) and not is_closing(act.alarm))


def _may_begin_reseed(model: Model, act: acts.BeginReseed, now: float) -> Verdict:
    rule = recovery.may_reseed_for_operator if act.by_operator else recovery.may_reseed
    return rule(model, now)


def _may_hold(model: Model, act: acts.HoldMember, _now: float) -> Verdict:
    reseed = model.record.reseed
    idle = reseed is None or reseed.stage in (ReseedStage.MEASURING, ReseedStage.RELEASING)
    return _grant_if(not idle and act.member != seed_of(model.record))


def _may_delete_set_aside(model: Model, act: acts.DeleteSetAside, now: float) -> Verdict:
    rested = model.phase == "healthy" and now - model.phase_since >= model.settings.keep_for
    return _grant_if(model.record.reseed is None and (rested or not act.before))


def _may_destroy_volume(model: Model, act: acts.DestroyVolume, now: float) -> Verdict:
    volume, record, unix = act.volume, model.record, model.unix_time(now)
    if record.uninstalling:
        return Granted()
    if any(m.name == volume.member and m.volume for m in (*record.members, *record.lost_members)):
        return _grant_if(False)
    if (leftover := record.leftover(volume.member)) is not None and not leftover.released:
        return Wait(Reason(Code.VOLUME_KEPT, member=volume.member))
    if unix < volume.until:
        return Wait(Reason(Code.VOLUME_KEPT, member=volume.member), now + volume.until - unix)
    if volume.disposable or not record.served or assess(model, now).serving:
        return Granted()
    return Wait(Reason(Code.VOLUME_MAY_BE_NEEDED, member=volume.member))


def _may_delete_backup(model: Model, act: acts.DeleteOldBackup, now: float) -> Verdict:
    recovering = (Operation.RESTORE, Operation.RESEED, Operation.PREPARE_RESTORE)
    for operation in recovering:
        if in_progress(model, operation, now):
            return Wait(Reason(Code.OPERATION_IN_PROGRESS, operation=operation.value))
    return _grant_if(act.name in expired_backups(model))


def expired_backups(model: Model) -> tuple[str, ...]:
    """The backups that nothing keeps any more, oldest first."""
    settings, catalogue = model.settings.backups, model.backups.catalogue
    if settings is None or catalogue is None:
        return ()
    needed = {restored.before for restored in model.record.restores}
    needed |= {leftover.backup for leftover in model.record.leftovers}
    if (drilled := model.under_way(c.DrillBackup)) is not None:
        needed.add(drilled.manifest.name)
    if model.settings.change_log:
        needed |= copies.log_holders(model)
    ours = origin_of(model.record.framework_id)
    return _expired(catalogue, settings, ours, needed)


@memoised
def _expired(
    catalogue: Catalogue, settings: BackupSettings, ours: str, needed: set[str]
) -> tuple[str, ...]:
    size = next((backup.size for backup in catalogue.backups if origin_in(backup.name) == ours), 0)
    apart = 2 * (settings.interval + settings.limit_of(size))
    old = expired(catalogue, settings.keep, ours, apart, settings.interval)
    return tuple(name for name in old if name not in needed)


_RULES: Mapping[type[Act], Callable[[Model, Any, float], Verdict]] = {
    acts.BootstrapEmpty: lambda model, _, now: origin.may_bootstrap_empty(model, now),
    acts.StopTask: _may_stop_task,
    acts.RemoveFromCluster: _may_remove,
    acts.DefragmentMember: _may_defragment,
    acts.BeginClosing: _may_begin_closing,
    acts.RaiseClosingAlarm: _may_raise_closing_alarm,
    acts.DisarmClosingAlarm: _may_disarm_closing_alarm,
    acts.DisarmEtcdAlarm: _may_disarm_etcd_alarm,
    acts.BeginReseed: _may_begin_reseed,
    acts.HoldMember: _may_hold,
    acts.StopOldCluster: lambda model, *_: recovery.may_stop_old_cluster(model),
    acts.ChooseSeed: seed_choice.may_choose_seed,
    acts.StartSeed: lambda model, act, _: _grant_if(act.member == seed_of(model.record)),
    acts.DiscardSeed: recovery.may_discard_seed,
    acts.RestoreLost: lambda model, _, now: recovery.may_restore_lost(model, now),
    acts.RestoreOverLiving: lambda model, _, now: recovery.may_restore_over_living(model, now),
    acts.DeleteSetAside: _may_delete_set_aside,
    acts.DestroyVolume: _may_destroy_volume,
    acts.HoldLeftover: lambda model, act, _: _grant_if(act.leftover in model.record.leftovers),
    acts.EvictLeftover: leftovers.may_evict,
    acts.DropLeftover: leftovers.may_drop,
    acts.DeleteOldBackup: _may_delete_backup,
    acts.TearDown: lambda model, *_: _grant_if(model.record.uninstalling),
}


# The commands.  Each function does nothing unless its act is granted.


def stop_task(context: Context, act: acts.StopTask) -> Context:
    """Send a KILL.  Mesos does not enforce it, so soon after the grace period it is repeated with a
    SHUTDOWN of the executor, which the agent does enforce."""
    model, now, asked = context.model, context.now, context.model.kills.get(act.task_id)
    if asked is not None and now < asked.again_at:
        return context.wake_by(asked.again_at)
    if not allows(model, act, now):
        return context
    again = now + model.settings.grace + model.settings.kill_again
    noted = KillAsked(agent_id=act.agent_id, executor_id=act.executor_id, again_at=again)
    context = context.update(kills={**model.kills, act.task_id: noted}).wake_by(again)
    grace = model.settings.grace
    context = context.emit(c.Kill(task_id=act.task_id, agent_id=act.agent_id, grace_seconds=grace))
    if asked is None and not act.force:
        return context
    return context.emit(c.Shutdown(executor_id=act.executor_id, agent_id=act.agent_id))


def remove_member(context: Context, entry: ListedMember, name: str, through: Member) -> Context:
    """Ask `through` to remove `entry`, which is the member `name` or ("") none of ours."""
    if not allows(context.model, acts.RemoveFromCluster(entry), context.now):
        return context
    return context.ask(c.RemoveMember(member=name, id=entry.id, **through.reached))


def defragment(context: Context, member: Member, revision: int) -> Context:
    """Compact the history before `revision`, and defragment `member`."""
    if not allows(context.model, acts.DefragmentMember(), context.now):
        return context
    return context.ask(c.Defragment(member=member.name, revision=revision, **member.reached))


ALARM_RETRY_SECONDS = 5.0
"""Seconds until a request about the closing alarm is repeated; the members' next answers show
whether it still holds."""


def stop_writes(context: Context, through: Member) -> Context:
    """Ask `through` to raise the closing alarm, and for its revision."""
    if not allows(context.model, acts.RaiseClosingAlarm(), context.now):
        return context
    alarm = closing_alarm(context.model.record.cluster_id)
    command = c.StopWrites(member=through.name, alarm=alarm, **through.reached)
    return context.ask(command, every=ALARM_RETRY_SECONDS)


def allow_writes(context: Context, alarm: Alarm, through: Member) -> Context:
    """Ask `through` to disarm a closing alarm."""
    if not allows(context.model, acts.DisarmClosingAlarm(alarm), context.now):
        return context
    command = c.AllowWrites(member=through.name, alarm=alarm, **through.reached)
    return context.ask(command, every=ALARM_RETRY_SECONDS)


def disarm(context: Context, alarm: Alarm, through: Member, every: float | None = None) -> Context:
    """Ask `through` to disarm an alarm that etcd has raised, at most once in `every` seconds."""
    if not allows(context.model, acts.DisarmEtcdAlarm(alarm), context.now):
        return context
    command = c.DisarmAlarm(member=through.name, alarm=alarm, **through.reached)
    return context.ask(command, every=every)


def drop_leftover(context: Context, act: acts.DropLeftover) -> Context:
    """Remove a leftover from the record.  Its task becomes a stray."""
    if not allows(context.model, act, context.now):
        return context
    kept = (one for one in context.model.record.leftovers if one.name != act.leftover.name)
    return context.update_record(leftovers=tuple(kept))


def evict_leftover(context: Context, act: acts.EvictLeftover) -> Context:
    """Keep only the backup of a leftover.  Its task becomes a stray."""
    if not allows(context.model, act, context.now):
        return context
    return with_leftovers(context, evolve(act.leftover, released=True))


def hold_order(model: Model, member: Member, now: float) -> orders.Order | None:
    """The order that stops the etcd of `member`."""
    reseed = model.record.reseed
    if reseed is None or not allows(model, acts.HoldMember(member), now):
        return None
    in_force = model.record.generation
    return orders.Hold(**command_fields(model, member), in_force=in_force, at_once=reseed.living)


def leftover_hold_order(model: Model, act: acts.HoldLeftover, now: float) -> orders.Order | None:
    """The order that stops the etcd of a leftover."""
    if not allows(model, act, now):
        return None
    task, epoch, generation = act.leftover.task, model.record.epoch, model.record.generation
    return orders.Hold(task_id=task.id, epoch=epoch, generation=generation, in_force=generation)


def seed_order(
    model: Model, member: Member, sha256: str, bump: int, now: float
) -> orders.Order | None:
    """The order to restore the snapshot of that hash as a new cluster."""
    restorer = model.settings.artifacts.restorer
    # If a scheduler without the tool took over, the stage ends by its time limit.
    if restorer is None or not allows(model, acts.StartSeed(member), now):
        return None
    to = command_fields(model, member)
    token = model.record.token_of(to["generation"])
    return orders.Seed(
        **to, token=token, tool=restorer.tool, snapshot_sha256=sha256, bump_revision=bump
    )


def discard_order(model: Model, act: acts.DeleteSetAside, now: float) -> orders.Order | None:
    """The order to list what is set aside, and to delete what is old."""
    if not allows(model, act, now):
        return None
    record, task = model.record, act.member.tasks[-1]
    return orders.Discard(
        task_id=task.id, epoch=record.epoch, before=act.before, in_force=record.generation
    )


def release_resources(context: Context, offer: Offer) -> Context | None:
    """Destroy the volumes of former members in `offer`, and release what was reserved with them;
    None if there is nothing to release.  While a volume is kept, the rest is released all the same,
    as another member may need it."""
    model, unix = context.model, context.model.unix_time(context.now)
    if readiness_blocker(model) is not None:
        return None
    record, released = model.record, []
    left: list[LeftVolume] = []
    for volume in record.volumes_left:
        claim = evolve(record.claim_of(volume.member), framework_id=volume.framework_id)
        granted = allows(model, acts.DestroyVolume(volume), context.now)
        found = [r for r in offer.resources if _belongs_to(r, claim, with_data=granted)]
        left.append(evolve(volume, asked=unix) if found and granted else volume)
        released += found
    if not released:
        return None
    plain = (without_volume(one) if volume_id(one) else one for one in released)
    return context.update_record(volumes_left=tuple(left)).emit(
        c.DestroyVolumes(
            offer_ids=(offer.id,),
            volumes=tuple(one for one in released if volume_id(one)),
            reserved=tuple(one for one in plain if claim_of(one) is not None),
        )
    )


def _belongs_to(resource: Resource, claim: Claim, *, with_data: bool) -> bool:
    if volume_id(resource):
        return with_data and volume_id(resource) == claim.volume_id
    return claim_of(resource) == claim


def delete_backup(context: Context, name: str) -> Context:
    """Delete the backup of that name."""
    if not allows(context.model, acts.DeleteOldBackup(name), context.now):
        return context
    return context.ask(c.DeleteBackup(name=name))


def tear_down(context: Context) -> Context:
    """End the framework or, once that is over, delete the record."""
    if not allows(context.model, acts.TearDown(), context.now):
        return context
    return context.ask(c.DeleteRecord() if context.model.framework_is_over else c.Teardown())

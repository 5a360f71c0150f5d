"""The gate decides whether a member may be stopped or a copy of the data destroyed.

The first promise is to keep the newest copy of the data.  Planners only propose acts (`acts.py`).
`permit` answers, and no other module creates the commands that carry them out, or removes a
leftover from the record; `make check` enforces that.  Nothing is granted unless this scheduler
leads and the record is the latest one.

What may stop a member?

- An uninstall that the operator asked for.  Its teardown waits for the tasks on lost agents.
- A restart that the operator or a rollout asked for, a defragmentation, or the removal of a voter
  that serves: only while all voters serve (`budget.py`) and no more urgent operation is in progress
  (`operations.py`).  Such a voter is removed only if more serve than are wanted.
- One such restart of a first leader that the scheduler has never reached, to end its leadership.
- The removal of a failed or corrupt voter, if the voters that serve are a quorum of those that
  remain.
- An etcd that keeps failing, in order to restart or replace it: while a quorum serves, if the
  operator asked for a restart or a new task would have other flags, or if its data is gone or a
  reseed could not use it.  Never because its disk is full.
- A restore, if no member with usable data is left (`queries/damage.py`).  The data is kept.
- Certificates that have expired by the clocks of both the agent and the scheduler, if the member
  does not answer and has rejected a new one (`expiry.py`).  The scheduler's CA must be valid.  One
  member at a time restarts with its data, also in a closed cluster, and none whose vote may be
  needed by a member that serves out of this scheduler's sight.  If clients without TLS need its
  vote, the operator must request the restart.
- A rebuild of the record, whose task has only read the data.  The member then restarts with it.
- An abandoned bootstrap or restore, whose members have no acknowledged writes.
- A reseed, or a restore over a running cluster.  It stops etcd and keeps the data.  It kills only
  an executor that does not confirm the stop.  If that member may have the newest copy, the attempt
  is abandoned, and the member restarts with its data.

When is a copy discarded?

- An exited task's sandbox is kept while its member or leftover may need it, unless its agent is
  draining: the task's end is not acknowledged (`connections.py`).
- A task that is no longer a member is killed, which releases its sandbox.  Without a quorum it is
  asked first, and it stays if it has the newest copy.  One that this scheduler did not expect is
  always asked, and becomes a leftover if it has another cluster's data.
- A reseed begins only after quorum is lost (`recovery.py`), and not automatically while the missing
  voters have readable data on reachable agents.  A majority that has its data is restarted first.
- The seed is the newest reachable copy with its log's tail, or the newest backup if that is newer,
  plus all that the change log adds to it (`seed_choice.py`).  Only the operator can choose an older
  copy, or a corrupt member.  A copy that is known to be newer is waited for without a deadline.
  For one that only may be newer, -reseed-policy decides how long to wait.
- A seed that has taken writes is never discarded.  If its task ended, it is restarted on its data.
  If it is unreachable, -reseed-policy decides how long to wait.  Its executor does not undo it then
  either, unless the operator has abandoned it.
- A backup is restored automatically only if no reachable agent has the data of a member.  It is
  restored over a running cluster only after a new backup that undoes the restore.  The stopped
  members then add the last writes to that undo, unless their data cannot be copied.
- A former member's volume is destroyed only if a quorum has committed since its offer and no
  members disagree, and a day after a reseed, a restore or the removal of an unreported member at
  the earliest.  That does not apply to an empty one, or during an uninstall.
- A former member that may be newer than the new cluster (a leftover) is kept without a deadline
  (`leftovers.py`).  When it returns, its etcd is stopped; its task is killed if it does not confirm
  that.  If its agent has a new ID, the task that takes its sandbox's data over stops it.  It is
  released if a quorum serves with all its writes, and does not list it.  Once the backup target has
  its snapshot, it is released a day after its return, or when a new member needs the room.  If the
  new cluster has neither a survivor nor a backup, a reseed uses the leftovers.
- A volume whose disk may hold another owner's data is never destroyed (`doubtful_volumes.py`).
- A volume that the record does not know becomes a leftover, so it is read first.  So does a removed
  voter that this scheduler never saw in the cluster.
- Data that was not found is looked for again before a seed is chosen or a backup is restored
  automatically (`missing_data.py`).  A restore gets the room of its volume only from `release`.
  After a reseed or restore, it is looked for as a leftover for a day.  If one member's data turns
  up, an automatic reseed waits -reseed-timeout for the others.
- The data of a member that was removed as corrupt is kept for a day.
- `etcd-mesos-ctl release` accepts the loss of a leftover or of a former member's volume.
- What reseeds set aside in a sandbox is deleted after the cluster has been healthy for a day.
- A backup is deleted only if -backup-keep does not keep it, and no reseed or restore is in
  progress.  The last one before each reseed or restore stays, and the last one that passed a drill.
- A target that lacks the newest known backup counts as unreadable, and nothing is deleted there.

When are writes stopped?

- When the operator closes a cluster that has a quorum, and no other operation is in progress.  Then
  no member is stopped or removed, and nothing is reseeded or restored.  Writes are allowed again
  only after the closed mark is removed from the backup target, or with `reopen -force`.
- When etcd raises CORRUPT.  That is disarmed only after a corrupt member has been removed, and all
  voters agree.

`origin.py` says when a new cluster may be bootstrapped, restored or adopted.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import Catalogue, origin_in, origin_of
from etcdmesos.backups.retention import expired_backup_names
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.agreement import all_voters_agree, members_disagree
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.closing_alarm import closing_alarm, is_closing_alarm
from etcdmesos.cluster.queries.damage import has_damaged_data, is_given_up, keeps_last_copy_aside
from etcdmesos.cluster.queries.expiry import expired_voters
from etcdmesos.cluster.queries.health import assess, serves_every_write
from etcdmesos.cluster.queries.known_backups import describe_missing_backup, has_other_target
from etcdmesos.cluster.queries.launch_config import (
    READS_ONLY_KEY,
    config_differences,
    current_launch_config,
    memory_of,
)
from etcdmesos.cluster.queries.leftovers import stop_is_overdue
from etcdmesos.cluster.queries.members import down_reason, lost_tasks, statuses
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.own_data import MAX_RESTARTS
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.queries.recovery_attempt import active_restore, command_fields, seed_of
from etcdmesos.cluster.queries.restart_config import restart_requested, with_restart_options
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import acts, expiry, leftovers, origin, recovery, seed_choice
from etcdmesos.cluster.safety.acts import Act, Granted, Verdict, Wait
from etcdmesos.cluster.safety.budget import disruption_blocker, quorum_serves_without, serving_ids
from etcdmesos.cluster.safety.operations import (
    Operation,
    in_progress,
    is_closed_to_writes,
    operation_blocker,
)
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.model import Context, Model, PendingKill, with_leftovers
from etcdmesos.cluster.state.record import Member, Step
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.state.settings import BackupSettings
from etcdmesos.etcd.members import Alarm, ListedMember
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Resource, claim_of, claims_in, volume_id, without_volume
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import Down


def permit(model: Model, act: Act, now: float) -> Verdict:
    """Decide whether `act`, such as killing a task or deleting data, is safe at `now`."""
    if (reason := readiness_blocker(model)) is not None:
        return Wait(reason)
    # A closed cluster is read-only while it moves to another data centre.
    if is_closed_to_writes(model) and isinstance(act, _NOT_WHILE_CLOSED):
        return Wait(Reason(Code.OPERATION_IN_PROGRESS, operation=Operation.CLOSURE.value))
    return _RULES[type(act)](model, act, now)


def allows(model: Model, act: Act, now: float) -> bool:
    """Return whether the safety rules allow `act`, such as killing a task, at `now`."""
    return isinstance(permit(model, act, now), Granted)


def blocker(model: Model, act: Act, now: float) -> Reason | None:
    """Return why the safety rules make `act` wait, or None if they allow it."""
    verdict = permit(model, act, now)
    return verdict.reason if isinstance(verdict, Wait) else None


# The rules

_NOT_WHILE_CLOSED = (
    acts.RemoveFromCluster,
    acts.BeginReseed,
    acts.RestoreLost,
    acts.RestoreOverRunning,
    acts.DisarmClosingAlarm,
)


def _grant_unless(reason: Reason | None) -> Verdict:
    """Grant an act, unless there is a `reason` to wait."""
    return Granted() if reason is None else Wait(reason)


def _grant_if(condition: bool) -> Verdict:
    """Grant an act if its precondition holds, or else wait with a generic reason."""
    return Granted() if condition else Wait(Reason(Code.NOT_DECIDED))


def _deny() -> Verdict:
    """Deny an act that no rule allows, without a more specific reason."""
    return _grant_if(condition=False)


def _may_stop_task(model: Model, act: acts.StopTask, now: float) -> Verdict:
    """Decide whether to kill a task, whether it belongs to a member, a former member or neither."""
    record = model.record
    member = model.record.member_of_task(act.task_id)
    if record.uninstalling:
        return Granted()
    if (leftover := record.leftover_of_task(act.task_id)) is not None:
        # The task keeps a former member's data.  Kill it only if its etcd cannot be stopped
        # otherwise, or to repeat an earlier kill.
        return _grant_if(stop_is_overdue(model, leftover) or act.task_id in model.pending_kills)
    if member is None:
        return _may_stop_stray(model, act.task_id, now)
    if model.phase == "paused" and act.task_id in model.pending_kills:
        return _deny()  # the kill is repeated after the pause
    if (
        _ignores_reseed_stop(model, member)
        or _start_was_abandoned(model, member)  # it has no acknowledged writes
        or (is_given_up(member) and model.phase == "lost")  # a restore waits for its exit
        or READS_ONLY_KEY in member.launch_config  # the task runs no etcd
        or act.task_id in model.pending_kills  # an earlier kill is repeated
    ):
        return Granted()
    if (failure := down_reason(model, member)) is not None:
        return _may_stop_failing(model, member, failure, now)
    if member in expired_voters(model, now):
        return expiry.may_stop_expired(model, member, now)
    return _may_stop_for_restart(model, member, now)


def _ignores_reseed_stop(model: Model, member: Member) -> bool:
    """Return whether the executor of `member` did not confirm an active reseed's order to stop."""
    reseed = model.record.reseed
    return (
        reseed is not None
        and reseed.stage is not ReseedStage.RELEASING
        and member.name in reseed.unconfirmed_members
    )


def _start_was_abandoned(model: Model, member: Member) -> bool:
    """Return whether `member` belongs to a bootstrap or a restore attempt that was abandoned."""
    restore = model.record.restore
    is_bootstrap = not model.record.served
    restore_is_ending = restore is not None and restore.stage is RestoreStage.ENDING
    return member.step is Step.REMOVING and (is_bootstrap or restore_is_ending)


def _may_stop_for_restart(model: Model, member: Member, now: float) -> Verdict:
    """Grant killing a working member only for a planned restart, and if the rest are a quorum."""
    size = len(voters(model.record))
    if not member.restart_reason or not has_quorum(size - 1, size):
        return _deny()
    return _grant_unless(
        operation_blocker(model, Operation.RESTART, now)
        or disruption_blocker(model, now, member.name)
    )


def _may_stop_failing(model: Model, member: Member, failure: Down, now: float) -> Verdict:
    """Decide whether to kill a task whose etcd keeps failing.

    A new task may fix a crash, but it cannot fix a full disk.  The kill puts the member's data at
    risk, because Mesos may delete a sandbox that has no task.
    """
    recovering = model.record.reseed or active_restore(model)
    if (
        failure is Down.DISK_FULL
        or recovering
        or model.active_pause(now) is not None
        or is_closed_to_writes(model)  # read-only for a move to another site
    ):
        return _deny()
    if failure is Down.DATA_GONE and not keeps_last_copy_aside(model, member):
        return Granted()
    if member.corrupt:
        return _deny()  # its executor keeps the corrupt data
    if quorum_serves_without(model, member, now):
        return Granted()
    # The others are not known to serve, so the cluster may need this member's data.
    if has_damaged_data(model, member):
        return _deny()  # a new task would not help
    if failure is Down.CRASHING and model.record.reseed_failures:
        # The task was kept so that a reseed could use its data, but that was tried and has failed.
        return Granted()
    return _grant_if(failure is Down.CRASHING and _new_task_may_help(model, member))


def _new_task_may_help(model: Model, member: Member) -> bool:
    """Return whether to relaunch a crashing `member`: on request, or if its new task would differ.

    Without a quorum every member's data is needed.  Mesos may delete a sandbox that has no task, so
    no task is killed while another member is between two tasks.
    """
    if _any_member_between_tasks(model):
        return False
    if restart_requested(member):
        return True
    if not member.launch_config or model.member_view(member.name).restart_count >= MAX_RESTARTS:
        return False
    settings = with_restart_options(model, member, model.settings)
    return bool(config_differences(model, member, current_launch_config(model.record, settings)))


def _any_member_between_tasks(model: Model) -> bool:
    """Return whether the task of any member has been killed, or is being killed."""
    members = model.record.members
    states = (status.state for member in members for status in statuses(model, member))
    return TaskState.KILLED in states or any(model.is_being_killed(member) for member in members)


def _may_stop_stray(model: Model, task_id: str, now: float) -> Verdict:
    """Decide whether to kill a task that is no longer a member, which releases its sandbox.

    Without a quorum, that sandbox may have the newest copy of the data.  The executor is then asked
    for its revision first, and the task stays if no other copy is as new.
    """
    restore = active_restore(model)
    # The operator has chosen a backup over any other data, or the restore has launched its member.
    backup_replaces_data = restore is not None and (
        restore.by_operator or bool(model.record.members)
    )
    never_served_clients = not model.record.served
    # A quorum that serves has every write that its own cluster has acknowledged.
    is_spare = serves_every_write(model, now)
    is_known = not model.task_view(task_id).appeared
    if backup_replaces_data or never_served_clients or (is_spare and is_known):
        return Granted()
    if model.awaits_copy_report(task_id, now):
        return Wait(Reason(Code.ASKING_FOR_COPY, task=task_id))
    for copy in () if is_spare else copies.copies_of_strays(model):
        if copy.holder == task_id and copy.revision > copies.newest_kept_revision(model):
            code = Code.STRAY_HAS_NEWEST_COPY
            return Wait(Reason(code, task=task_id, revision=copy.revision, path=copy.path))
    return Granted()


def _may_remove(model: Model, act: acts.RemoveFromCluster, now: float) -> Verdict:
    """Grant a removal if the remaining voters keep a quorum.

    A serving voter is removed only if the cluster is above its target size and all voters serve.
    """
    entry = act.entry
    if entry.learner or not entry.name:
        return Granted()  # it never voted: etcd lists a member without a name until it has started
    if model.record.lost_revision:
        return _deny()  # this voter may have the writes that the others have lost
    serving = serving_ids(model, now)
    if not _quorum_survives_removal(model, entry, serving, now):
        return Wait(Reason(Code.REMOVAL_UNSAFE, members=(entry.name,)))
    if entry.id not in serving:
        return Granted()
    if len(voters(model.record)) <= model.record.target_size:
        return Wait(Reason(Code.WAITING_FOR_OTHERS, members=(entry.name,)))
    return _grant_unless(disruption_blocker(model, now, entry.name))


def _quorum_survives_removal(
    model: Model, entry: ListedMember, serving: frozenset[str], now: float
) -> bool:
    """Return whether the voters other than `entry` keep a quorum.  `serving` has member IDs."""
    listing = model.membership.member_list
    remaining = [e for e in listing.members if not e.learner and e != entry] if listing else []
    # A corrupt member still votes, so it counts towards the quorum.  But it is removed next, so at
    # least one intact voter must remain.
    agreeing = assess(model, now).agreeing
    voting = serving | {m.id for m in model.record.members if m.corrupt and m.name in agreeing}
    any_intact = any(e.id in serving for e in remaining)
    keeps_quorum = has_quorum(sum(e.id in voting for e in remaining), len(remaining))
    return any_intact and keeps_quorum


def _may_defragment(model: Model, _act: acts.DefragmentMember, now: float) -> Verdict:
    """Grant a defragmentation while the cluster is healthy and no other operation runs."""
    listing = model.membership.member_list
    if (other := operation_blocker(model, Operation.DEFRAGMENT, now)) is not None:
        return Wait(other)
    if not assess(model, now).healthy:
        return Wait(Reason(Code.NOT_ALL_HEALTHY, size=model.record.target_size))
    if listing is not None and listing.refusal:
        return Wait(Reason(Code.ETCD_ACCESS_DENIED, said=listing.refusal))
    return _grant_unless(disruption_blocker(model, now))


def _may_begin_closing(model: Model, _act: acts.BeginClosing, now: float) -> Verdict:
    """Grant making the cluster read-only for a move if it serves and no operation is running."""
    for operation in Operation:
        if in_progress(model, operation, now):
            return Wait(Reason(Code.OPERATION_IN_PROGRESS, operation=operation.value))
    return Granted() if assess(model, now).serving else Wait(Reason(Code.CLOSING_NEEDS_QUORUM))


def _may_raise_closing_alarm(model: Model, _act: acts.RaiseClosingAlarm, _now: float) -> Verdict:
    """Allow the alarm that makes etcd read-only, between the operator's `close` and `reopen`."""
    return _grant_if(model.record.closure is not None and not model.record.closure.reopening)


def _may_disarm_closing_alarm(model: Model, act: acts.DisarmClosingAlarm, _now: float) -> Verdict:
    """Grant disarming the alarm that made a cluster read-only for a move.

    For this cluster's own alarm, the record must have the operator's `close`.  Another cluster's
    alarm needs no such entry: a restored cluster has only inherited it with the snapshot.
    """
    of_other_cluster = act.alarm != closing_alarm(model.record.cluster_id)
    return _grant_if(
        is_closing_alarm(act.alarm) and (of_other_cluster or model.record.closure is not None)
    )


def _may_disarm_etcd_alarm(model: Model, act: acts.DisarmEtcdAlarm, _now: float) -> Verdict:
    """Decide whether to disarm an etcd alarm.  NOSPACE may always be disarmed.

    CORRUPT must wait until the corrupt member is removed, and all voters have the same data.
    """
    if act.alarm.kind != CORRUPT:
        return Granted()  # etcd raises NOSPACE again if it has to
    record = model.record
    corrupt_all_removed = bool(record.corrupt_removed) and not any(
        m.corrupt for m in record.members
    )
    # The scheduler itself raises a "closing" alarm to keep a cluster read-only for a move.
    return _grant_if(
        corrupt_all_removed and all_voters_agree(model) and not is_closing_alarm(act.alarm)
    )


def _may_begin_reseed(model: Model, act: acts.BeginReseed, now: float) -> Verdict:
    """Decide whether to begin a reseed, automatically or at the operator's request."""
    rule = recovery.may_reseed_for_operator if act.by_operator else recovery.may_reseed
    return rule(model, now)


def _may_hold(model: Model, act: acts.HoldMember, _now: float) -> Verdict:
    """Grant stopping a member's etcd for a reseed, unless that member starts the new cluster."""
    reseed = model.record.reseed
    # etcd runs while the first snapshots are taken, and after the reseed is abandoned.
    stages_without_hold = [ReseedStage.MEASURING]
    if not act.member.is_recalled:  # a replaced cluster never runs again
        stages_without_hold.append(ReseedStage.RELEASING)
    members_must_stop = reseed is not None and reseed.stage not in stages_without_hold
    return _grant_if(members_must_stop and act.member != seed_of(model.record))


def _may_delete_reseed_files(model: Model, act: acts.DeleteReseedFiles, now: float) -> Verdict:
    """Grant deleting the old data that reseeds left, after the cluster has long been healthy."""
    healthy_long_enough = (
        model.phase == "healthy" and now - model.phase_since >= model.settings.keep_for
    )
    only_lists_files = not act.before  # the act deletes the generations below `before`
    return _grant_if(model.record.reseed is None and (healthy_long_enough or only_lists_files))


def _may_destroy_volume(model: Model, act: acts.DestroyVolume, now: float) -> Verdict:
    """Decide whether a former member's volume is no longer needed."""
    volume = act.volume
    record = model.record
    unix_now = model.unix_time(now)
    if record.doubtful_volume(volume.member) is not None:
        return _deny()
    if record.uninstalling:
        return Granted()
    if any(
        m.name == volume.member and m.volume_size for m in (*record.members, *record.lost_members)
    ):
        return _deny()  # the record still has a member with this volume
    if (leftover := record.leftover(volume.member)) is not None and not leftover.released:
        return Wait(Reason(Code.VOLUME_KEPT, member=volume.member))  # its data is still kept
    if unix_now < volume.keep_until:
        kept_until = now + volume.keep_until - unix_now
        return Wait(Reason(Code.VOLUME_KEPT, member=volume.member), kept_until)
    # If the cluster has served clients and has no quorum now, the volume may have the last copy.
    # If the members' data differs, it may have the last correct one.
    is_spare = serves_every_write(model, now) and not members_disagree(model)
    if volume.disposable or not record.served or is_spare:
        return Granted()
    return Wait(Reason(Code.VOLUME_MAY_BE_NEEDED, member=volume.member))


def _may_tear_down(model: Model, _act: acts.TearDown, _now: float) -> Verdict:
    """Grant a teardown unless an agent may return with our executor, which aborts the master."""
    sees_all_tasks = model.mesos.master_state is not None and not lost_tasks(model)
    return _grant_if(model.record.uninstalling and sees_all_tasks)


def _may_delete_backup(model: Model, act: acts.DeleteOldBackup, now: float) -> Verdict:
    """Grant deleting an expired backup unless a reseed or restore is in progress."""
    recovering = (Operation.RESTORE, Operation.RESEED, Operation.PREPARE_RESTORE)
    for operation in recovering:
        if in_progress(model, operation, now):
            return Wait(Reason(Code.OPERATION_IN_PROGRESS, operation=operation.value))
    return _grant_if(act.name in expired_backups(model))


def expired_backups(model: Model) -> tuple[str, ...]:
    """Return the backups that are past their retention and no longer needed, oldest first."""
    settings = model.settings.backups
    catalogue = model.backups.catalogue
    if settings is None or catalogue is None:
        return ()
    if has_other_target(model) or describe_missing_backup(model):
        return ()
    # Keep the backups that undo a restore, hold a former member's data, are being
    # test-restored, or have the newest part of the change log.
    needed = {restored.undo_backup for restored in model.record.restores}
    needed |= {leftover.backup for leftover in model.record.leftovers}
    if (drilled := model.under_way(c.DrillBackup)) is not None:
        needed.add(drilled.manifest.name)
    if model.settings.change_log_interval:
        needed |= copies.backups_holding_newest_log(model)
    expired = _past_retention(catalogue, settings, origin_of(model.record.installation_id))
    return tuple(name for name in expired if name not in needed)


@memoised
def _past_retention(catalogue: Catalogue, settings: BackupSettings, origin: str) -> tuple[str, ...]:
    """Return the backups of the framework `origin` that -backup-keep does not keep."""
    size = next((b.size for b in catalogue.backups if origin_in(b.name) == origin), 0)
    # A longer gap between two backups means that a clock jumped, or that none were taken.
    max_gap = 2 * (settings.interval + settings.timeout_for_size(size))
    return expired_backup_names(catalogue, settings.keep, origin, max_gap, settings.interval)


_RULES: Mapping[type[Act], Callable[[Model, Any, float], Verdict]] = {
    acts.BootstrapEmpty: lambda model, _, now: origin.may_bootstrap_empty(model, now),
    acts.UseOriginFlag: lambda model, _, now: origin.may_use_origin_flag(model, now),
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
    acts.RestoreOverRunning: lambda model, _, now: recovery.may_restore_over_running(model, now),
    acts.DeleteReseedFiles: _may_delete_reseed_files,
    acts.DestroyVolume: _may_destroy_volume,
    acts.HoldLeftover: lambda model, act, _: _grant_if(act.leftover in model.record.leftovers),
    acts.EvictLeftover: leftovers.may_evict,
    acts.DropLeftover: leftovers.may_drop,
    acts.DeleteOldBackup: _may_delete_backup,
    acts.TearDown: _may_tear_down,
}


# The commands.  Each function does nothing unless its act is granted.


def stop_task(context: Context, act: acts.StopTask) -> Context:
    """Send a KILL for the task, if the safety rules allow it.

    Mesos does not enforce a KILL.  So `kill_again` seconds after the grace period, the KILL is
    repeated together with a SHUTDOWN of the executor, which the agent does enforce.  With
    `act.force`, the SHUTDOWN is sent at once.
    """
    model, now = context.model, context.now
    previous = model.pending_kills.get(act.task_id)
    if previous is not None and now < previous.retry_at:
        return context.wake_by(previous.retry_at)
    if not allows(model, act, now):
        return context
    retry_at = now + model.settings.grace + model.settings.kill_again
    kill = PendingKill(agent_id=act.agent_id, executor_id=act.executor_id, retry_at=retry_at)
    context = context.update(pending_kills={**model.pending_kills, act.task_id: kill})
    context = context.wake_by(retry_at)
    grace = model.settings.grace
    context = context.emit(c.Kill(task_id=act.task_id, agent_id=act.agent_id, grace_seconds=grace))
    if previous is None and not act.force:
        return context
    return context.emit(c.Shutdown(executor_id=act.executor_id, agent_id=act.agent_id))


def remove_member(context: Context, entry: ListedMember, name: str, via_member: Member) -> Context:
    """Ask `via_member` to remove `entry` from etcd.  `name` is "" if the record lacks the entry."""
    if not allows(context.model, acts.RemoveFromCluster(entry), context.now):
        return context
    return context.ask(c.RemoveMember(member=name, id=entry.id, **via_member.connection_args))


def defragment(context: Context, member: Member, revision: int) -> Context:
    """Compact the history before `revision`, and defragment `member`."""
    if not allows(context.model, acts.DefragmentMember(), context.now):
        return context
    memory = memory_of(member)
    return context.ask(
        c.Defragment(member=member.name, revision=revision, memory=memory, **member.connection_args)
    )


ALARM_RETRY_SECONDS = 5.0
"""A request about the closing alarm is repeated after this time, unless probes show its effect."""


def stop_writes(context: Context, via_member: Member) -> Context:
    """Raise the etcd alarm that makes the cluster read-only while it is moved elsewhere.

    The request goes to `via_member`, which also reports its revision.
    """
    if not allows(context.model, acts.RaiseClosingAlarm(), context.now):
        return context
    alarm = closing_alarm(context.model.record.cluster_id)
    command = c.StopWrites(member=via_member.name, alarm=alarm, **via_member.connection_args)
    return context.ask(command, every=ALARM_RETRY_SECONDS)


def allow_writes(context: Context, alarm: Alarm, via_member: Member) -> Context:
    """Disarm the etcd alarm that made a cluster read-only for a move.

    The request goes to `via_member`, and takes effect on all members.
    """
    if not allows(context.model, acts.DisarmClosingAlarm(alarm), context.now):
        return context
    command = c.AllowWrites(member=via_member.name, alarm=alarm, **via_member.connection_args)
    return context.ask(command, every=ALARM_RETRY_SECONDS)


def disarm(
    context: Context, alarm: Alarm, via_member: Member, every: float | None = None
) -> Context:
    """Ask `via_member` to disarm NOSPACE or CORRUPT, at most once in `every` seconds."""
    if not allows(context.model, acts.DisarmEtcdAlarm(alarm), context.now):
        return context
    command = c.DisarmAlarm(member=via_member.name, alarm=alarm, **via_member.connection_args)
    return context.ask(command, every=every)


def drop_leftover(context: Context, act: acts.DropLeftover) -> Context:
    """Remove a former member's kept data from the record.

    Its task then belongs to nothing in the record, and is killed like any other such task.
    """
    if not allows(context.model, act, context.now):
        return context
    kept = (other for other in context.model.record.leftovers if other.name != act.leftover.name)
    return context.update_record(leftovers=tuple(kept))


def recall_leftovers(context: Context, act: acts.BeginReseed, members: Sequence[Member]) -> Context:
    """Make former members the record's `members` again, so that a reseed can use their data."""
    if not allows(context.model, act, context.now):
        return context
    record, names = context.model.record, {member.name for member in members}
    return context.update_record(
        members=tuple(members),
        leftovers=tuple(leftover for leftover in record.leftovers if leftover.name not in names),
        former_volumes=tuple(v for v in record.former_volumes if v.member not in names),
    )


def evict_leftover(context: Context, act: acts.EvictLeftover) -> Context:
    """Free the task and the volume of a former member, and keep only the backup of its data.

    The task then belongs to nothing in the record, and is killed like any other such task.
    """
    if not allows(context.model, act, context.now):
        return context
    return with_leftovers(context, evolve(act.leftover, released=True))


def hold_command(
    model: Model, member: Member, now: float, *, gives_up_writes: bool = False
) -> orders.Order | None:
    """Return the command that keeps the member's etcd stopped for a reseed, or None if unsafe."""
    reseed = model.record.reseed
    if reseed is None or not allows(model, acts.HoldMember(member), now):
        return None
    return orders.Hold(
        **command_fields(model, member),
        in_force=model.record.generation,
        at_once=reseed.cluster_was_serving,  # a rollback kills etcd without a grace period
        gives_up_writes=gives_up_writes,
    )


def leftover_hold_command(model: Model, act: acts.HoldLeftover, now: float) -> orders.Order | None:
    """Return the command that stops the etcd of a former member, or None if it is not granted."""
    if not allows(model, act, now):
        return None
    task = act.leftover.task
    epoch = model.record.epoch
    generation = model.record.generation
    # `generation` is normally that of a reseed attempt, and `in_force` that of the current cluster.
    # This command belongs to no attempt, so they are equal.
    return orders.Hold(task_id=task.id, epoch=epoch, generation=generation, in_force=generation)


def seed_command(
    model: Model, member: Member, sha256: str, bump: int, now: float
) -> orders.Order | None:
    """Return the command that starts a new cluster from the snapshot `sha256`, or None if unsafe.

    `bump` is added to the snapshot's revision, so that clients never see revisions go back.
    """
    restorer = model.settings.artifacts.restorer
    # A scheduler without a restore tool may have taken over.  It sends nothing, and the seeding
    # stage then times out.
    if restorer is None or not allows(model, acts.StartSeed(member), now):
        return None
    fields = command_fields(model, member)
    token = model.record.cluster_token_for(fields["generation"])
    return orders.Seed(
        **fields, token=token, tool=restorer.tool, snapshot_sha256=sha256, bump_revision=bump
    )


def discard_command(model: Model, act: acts.DeleteReseedFiles, now: float) -> orders.Order | None:
    """Return the command to delete old data that reseeds left in a sandbox, or None if unsafe.

    It deletes the data of the generations below `act.before`, and lists what remains.
    """
    if not allows(model, act, now):
        return None
    record, task = model.record, act.member.tasks[-1]
    return orders.Discard(
        task_id=task.id, epoch=record.epoch, before=act.before, in_force=record.generation
    )


def release_resources(model: Model, offer: Offer, now: float) -> c.DestroyVolumes | None:
    """Return the command that destroys former members' volumes and reservations in `offer`.

    If a volume must be kept, the member's other reservations are still released, because a new
    member may need them.  The result is None if there is nothing to release.
    """
    if readiness_blocker(model) is not None or awaits_test_write(model, offer, now):
        return None
    released = []
    for volume in model.record.former_volumes:
        claim = evolve(model.record.claim_of(volume.member), framework_id=volume.framework_id)
        may_destroy = allows(model, acts.DestroyVolume(volume), now)
        released += [
            r for r in offer.resources if claim_of(r) == claim and (may_destroy or not volume_id(r))
        ]
    return _release_command(offer, released) if released else None


def awaits_test_write(model: Model, offer: Offer, now: float) -> bool:
    """Return whether destroying a volume in `offer` lacks only a write committed since then."""
    if not offer.claims:
        return False
    record, held = model.record, model.offers.get(offer.id)
    # Probes stay valid for some seconds, in which the cluster may have died.
    is_stale = held is not None and (model.write_probe.committed_at or 0.0) < held.since
    if not is_stale or not record.served or record.uninstalling:
        return False
    owners = {claim.member for claim in claims_in(filter(volume_id, offer.resources))}
    volumes = (v for v in record.former_volumes if v.member in owners and not v.disposable)
    return any(allows(model, acts.DestroyVolume(v), now) for v in volumes)


def _release_command(offer: Offer, resources: list[Resource]) -> c.DestroyVolumes:
    """Build the command that destroys the volumes in `resources` and releases the reservations."""
    # A destroyed volume leaves reserved disk space, which is released too if it has our labels.
    reservations = (
        without_volume(resource) if volume_id(resource) else resource for resource in resources
    )
    return c.DestroyVolumes(
        offer_ids=(offer.id,),
        volumes=tuple(resource for resource in resources if volume_id(resource)),
        reserved=tuple(resource for resource in reservations if claim_of(resource) is not None),
    )


def delete_backup(context: Context, name: str) -> Context:
    """Delete the backup `name` from the backup target, if the safety rules allow that."""
    if not allows(context.model, acts.DeleteOldBackup(name), context.now):
        return context
    return context.ask(c.DeleteBackup(name=name))


def tear_down(context: Context) -> Context:
    """Remove the framework from Mesos."""
    if not allows(context.model, acts.TearDown(), context.now):
        return context
    return context.ask(c.Teardown())

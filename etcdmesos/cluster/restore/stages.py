"""Runs a restore stage by stage.

Each stage is saved before its commands are sent.  Every step examines the whole model, so another
scheduler can resume the restore at any point.  The decisions made here are the events of
`statecharts/restore.yaml`.
"""

from collections.abc import Callable, Iterable, Mapping

from attrs import evolve

from etcdmesos.cluster.membership.bootstrap import all_tasks_dead_or_unreachable
from etcdmesos.cluster.membership.restartable import has_untried_restart
from etcdmesos.cluster.placement.offered import placements_for, usable_offers
from etcdmesos.cluster.queries.agents import all_settled_at
from etcdmesos.cluster.queries.damage import is_given_up
from etcdmesos.cluster.queries.kept_data import names_blocking_placement, names_with_returned_data
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.queries.missing_data import data_search_of
from etcdmesos.cluster.queries.new_cluster import earlier_claims, new_cluster_blocker
from etcdmesos.cluster.queries.recovery_attempt import (
    command_failure,
    recovery_report,
    seed_started,
)
from etcdmesos.cluster.reseed.seed import SeedFailure, check_seed, plan_verification
from etcdmesos.cluster.reseed.stages import plan_reseed
from etcdmesos.cluster.restore import decisions as d
from etcdmesos.cluster.restore.decisions import RESTORE
from etcdmesos.cluster.restore.orders import has_fetched_backup, send_executor_command
from etcdmesos.cluster.restore.permission import (
    expected_backup,
    required_origin,
)
from etcdmesos.cluster.safety.origin import earlier_backups_blocker, unlisted_target_blocker
from etcdmesos.cluster.state.commands import CheckBackup, Trial
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Origin
from etcdmesos.cluster.state.restore import Restore, RestoreStage, RestoreView
from etcdmesos.cluster.steps.decisions import Decision, NotYet, decide
from etcdmesos.cluster.steps.snapshot_download import (
    backup_command_in_progress,
    max_snapshot_bytes,
    publish_snapshot,
    revoke_download_url,
)
from etcdmesos.cluster.storage.agent_operations import check_agents
from etcdmesos.cluster.storage.missing_data import search_pause
from etcdmesos.mesos.resources import claims_in, volume_id
from etcdmesos.protocol import orders
from etcdmesos.statemachine.context import NEXT_STEP_DELAY


def plan_restore(context: Context) -> Context:
    """Advance the current restore, unless it has failed, is blocked, or would lose newer writes."""
    reseed = context.model.record.reseed
    if reseed is not None and reseed.is_rollback:
        return plan_reseed(context)  # a restore over a running cluster is carried out as a reseed
    context = _update_stage_timer(context)
    restore = context.model.record.restore
    if restore is None or restore.stage is RestoreStage.FAILED:
        return context
    if (
        restore.stage in _STAGES_BEFORE_LAUNCH
        and restore_blocker(context.model)
        and not _data_returned(context)
    ):
        return _search_while_blocked(context, restore)
    if restore.stage in _STAGES_BEFORE_LAUNCH and earlier_backups_blocker(context.model):
        # The list of backups has arrived late.  It shows that an earlier cluster was started with
        # this -restore-from, and has newer backups.  Restoring again would lose its writes.
        context = decide(RESTORE, context, d.DataReturned())  # also means "newer data exists"
        # The restore is cancelled.  Keep requiring a backup, so that no empty cluster starts.
        return context.update_record(starts_from=Origin.BACKUP).check_again()
    return _advance_restore(context, restore)


def _search_while_blocked(context: Context, restore: Restore) -> Context:
    """Keep the restore for another scheduler, but let an automatic one give way to searches."""
    missing = [m for m in context.model.record.lost_members if m.data_gone and not is_given_up(m)]
    if restore.by_operator or restore.stage is not RestoreStage.LAUNCHING or not missing:
        return context
    if context.now < (search_at := _next_search_at(context.model, missing)):
        return context.wake_by(search_at)
    return decide(RESTORE, context, d.DataSearchNeeded()).check_again()


def _next_search_at(model: Model, members: Iterable[Member]) -> float:
    """Return when a waiting restore is interrupted, to look for the members' data again."""
    since = model.restore_view.since
    return since + search_pause(since - max(data_search_of(model, m).since for m in members))


def _advance_restore(context: Context, restore: Restore) -> Context:
    """Apply the next decision about the restore, or else send the commands of its current stage."""
    decision: Decision | NotYet
    if _data_returned(context):
        decision = d.DataReturned()
    else:
        decision = _DECIDE_BY_STAGE[restore.stage](context, restore)
    if isinstance(decision, d.PlacementFound):
        context, must_wait = check_agents(context, decision.places)
        decision = NotYet() if must_wait else decision
    if isinstance(decision, NotYet):
        context = context if decision.until is None else context.wake_by(decision.until)
        return _send_stage_commands(context, restore)
    context = decide(RESTORE, context, decision)
    if isinstance(decision, d.MemberFailed) and all_tasks_dead_or_unreachable(context.model):
        # There is no task to wait for, so end the attempt in the same step.
        context = decide(RESTORE, context, d.MemberGone(why=decision.why))
    return context.wake_by(context.now + NEXT_STEP_DELAY).check_again()


_STAGES_BEFORE_LAUNCH = (RestoreStage.CHOOSING, RestoreStage.LAUNCHING)


def _data_returned(context: Context) -> bool:
    """Return whether an automatic restore must stop because a lost member's data may be back.

    The signs are an unknown running task, or a lost member whose restart is possible and has not
    been tried.  Such data may be newer than any backup.  A restore that the operator requested
    continues, and so does one that has launched its member.
    """
    model = context.model
    restore = context.model.record.restore
    if restore is None or restore.by_operator or restore.stage not in _STAGES_BEFORE_LAUNCH:
        return False
    if model.record.served and model.stray_tasks():
        return True  # the data of these unknown tasks is examined before the next restore
    # Check whether a member could be restarted if the restore were reverted.
    model_without_restore = evolve(d.revert_restore(context).model, phase="lost")
    return has_untried_restart(model_without_restore, context.now)


def _update_stage_timer(context: Context) -> Context:
    """Reset the stage's timer and progress if the stage has changed, or was not watched.

    A long gap between calls means that the scheduler was suspended or busy, which must not count
    towards the stage's timeout.
    """
    model = context.model
    now = context.now
    restore = context.model.record.restore
    stage = None if restore is None else (restore.attempts, restore.generation, restore.stage)
    view = model.restore_view
    if view.stage != stage or now - view.seen_at > model.settings.watch_gap:
        context = revoke_download_url(context)  # otherwise the reset would leak a valid URL
        # Keep `retry_at`, so that the next attempt still waits for its backoff.
        view = RestoreView(stage=stage, since=now, retry_at=view.retry_at)
    context = context.update(restore_view=evolve(view, seen_at=now))
    return context.wake_by(now + model.settings.watch_gap / 2)


# The next decision in each stage


def _decide_in_choosing(context: Context, _: Restore) -> Decision | NotYet:
    """Wait until the backup has been verified, or until it is time to retry the verification.

    This always returns NotYet.  `backup_choice.py` decides when the result arrives.
    """
    busy = backup_command_in_progress(context.model)
    retry_at = context.model.restore_view.retry_at
    return NotYet() if busy or context.now >= retry_at else NotYet(retry_at)


def _decide_in_launching(context: Context, restore: Restore) -> Decision | NotYet:
    """Launch the member that will restore the backup, as soon as an offer has room for it."""
    model = context.model
    now = context.now
    launch_at = model.restore_view.retry_at
    if model.record.served:
        # The lost cluster may still have a task that is newer than the record.  Mesos gives no sign
        # when it has reported all tasks, so allow it some time after the subscription.
        launch_at = max(launch_at, model.mesos.subscribed_at + model.settings.reconcile_first)
    if now < launch_at:
        return NotYet(launch_at)
    blocker = new_cluster_blocker(model) or unlisted_target_blocker(model)
    if not blocker:
        places = placements_for(model, usable_offers(model, now), count=1, now=now)
        if places and not restore.by_operator and _disks_may_be_mounted_by_now(model, now):
            return d.DataSearchNeeded()
        if places:
            return d.PlacementFound(places=places)
    return _decide_without_placement(model, restore, now)


def _disks_may_be_mounted_by_now(model: Model, now: float) -> bool:
    """Return whether data was missing, and the restore has since waited for an agent to settle."""
    since, agents = model.restore_view.since, model.mesos.agents.values()
    is_missing = any(member.data_gone for member in model.record.lost_members)
    return is_missing and any(since < agent.settled_at <= now for agent in agents)


def _decide_without_placement(model: Model, restore: Restore, now: float) -> Decision | NotYet:
    """Wait for an offer, or interrupt the restore if the lost members' volumes leave it no room.

    Only the operator can release those volumes.  Their data was missing, but a disk may be mounted
    at any time.  So the restore gives way to that data, and now and then to a search for it.
    """
    # A reservation without its volume has nothing to search, so only the operator can release it.
    members_in_the_way = (
        set(names_blocking_placement(model, now)) - model.offer_search.missing_volumes
    )
    may_return = (member for member in model.record.lost_members if not is_given_up(member))
    missing = [member for member in may_return if member.name in members_in_the_way]
    if not missing:
        return NotYet()
    # Mesos withholds a declined offer for `refuse` seconds.  Wait until it has repeated all such
    # offers, before concluding that no agent has room.
    view = model.restore_view
    waiting_since = max(view.since, view.retry_at, all_settled_at(model))
    all_offers_seen_at = waiting_since + 2 * model.settings.refuse
    if now < all_offers_seen_at:
        return NotYet(all_offers_seen_at)
    if names_with_returned_data(model, now):
        # A lost member's data is back.  That ends an automatic restore, but not an operator's.
        return NotYet() if restore.by_operator else d.DataReturned()
    search_at = _next_search_at(model, missing)
    return NotYet(search_at) if now < search_at else d.DataSearchNeeded()


def _decide_in_fetching(context: Context, restore: Restore) -> Decision | NotYet:
    """Wait until the member has fetched the snapshot, or decide that it has failed."""
    model = context.model
    member = context.model.record.members[0]
    if model.has_exited(member):
        return d.MemberFailed(why=_describe_exit(model, member))
    if why := command_failure(recovery_report(model, member), orders.FetchBackup):
        return d.MemberFailed(why=f"{member.name} on {member.hostname}: {why}")
    if not restore.by_operator and model.member_returned_at > model.restore_view.since:
        return d.MemberFailed(why="the machine of a lost member is back, maybe with newer data")
    if has_fetched_backup(model, member, restore):
        return d.Fetched()
    if member not in reachable_members(model):
        start_timeout = model.settings.bootstrap_limit
        start_deadline = model.restore_view.since + start_timeout
        if context.now < start_deadline:
            return NotYet(start_deadline)
        return d.MemberFailed(why=f"{member.name} did not start within {start_timeout:g} s")
    deadline = _stage_deadline(model, restore)
    if context.now < deadline:
        return NotYet(deadline)
    detail = f": {model.restore_view.failure}" if model.restore_view.failure else ""
    return d.MemberFailed(why=f"{member.name} did not fetch the backup in time{detail}")


def _decide_in_seeding(context: Context, restore: Restore) -> Decision | NotYet:
    """Finish the restore once the member that restored the backup serves, or give it up."""
    model = context.model
    seed = context.model.record.members[0]
    outcome = check_seed(
        model, seed, model.restore_view.since, _stage_timeout(model, restore), context.now
    )
    if isinstance(outcome, SeedFailure):
        return d.MemberFailed(why=f"{seed.name} on {seed.hostname} {outcome.why}")
    # None means that the member has passed all checks.
    return outcome or d.SeedVerified()


def _decide_in_ending(context: Context, restore: Restore) -> Decision | NotYet:
    """Wait until the member that failed to restore the backup has exited or is unreachable."""
    if all_tasks_dead_or_unreachable(context.model):
        return d.MemberGone(why=restore.failure)
    return NotYet()


_DECIDE_BY_STAGE: Mapping[RestoreStage, Callable[[Context, Restore], Decision | NotYet]] = {
    RestoreStage.CHOOSING: _decide_in_choosing,
    RestoreStage.LAUNCHING: _decide_in_launching,
    RestoreStage.FETCHING: _decide_in_fetching,
    RestoreStage.SEEDING: _decide_in_seeding,
    RestoreStage.ENDING: _decide_in_ending,
}


def _stage_timeout(model: Model, restore: Restore) -> float:
    """Return how many seconds the member may take to fetch the backup, or to restore it."""
    settings = model.settings.restore
    assert restore.point is not None
    min_bytes_per_second = settings.slowest
    return settings.limit + restore.point.size / min_bytes_per_second


def _stage_deadline(model: Model, restore: Restore) -> float:
    return model.restore_view.since + _stage_timeout(model, restore)


def _describe_exit(model: Model, member: Member) -> str:
    status = model.tasks[member.tasks[-1].id]
    return f"{member.name} on {member.hostname} exited: {status.summary}"


# The commands of each stage


def _send_stage_commands(context: Context, restore: Restore) -> Context:
    """Send the commands of the current stage to the adapters and to the member's executor.

    The stages are: choose a backup, launch a member, let it fetch the backup, and let it start
    (seed) the new cluster.  The last two need commands to the executor.
    """
    if restore.stage is RestoreStage.CHOOSING:
        return request_backup_check(context, restore)
    if restore.stage is RestoreStage.LAUNCHING and not context.model.record.served:
        # No command is due.  But this record is new and may replace a lost one, so note any offered
        # volumes from which the operator could rebuild that instead.
        return _remember_earlier_volumes(context)
    if restore.stage not in (RestoreStage.FETCHING, RestoreStage.SEEDING):
        return context
    member = context.model.record.members[0]  # the only member, which restores the backup
    deadline = _stage_deadline(context.model, restore)
    if restore.stage is RestoreStage.SEEDING and seed_started(context.model, member):
        return plan_verification(context, member)
    if restore.stage is RestoreStage.FETCHING:
        if member not in reachable_members(context.model):
            return context
        assert restore.point is not None
        context = publish_snapshot(context, restore.point, deadline)
    return send_executor_command(context, member, restore, deadline)


def _remember_earlier_volumes(context: Context) -> Context:
    """If offers contain volumes from before the record was lost, remember their members' names.

    The record could be rebuilt from those volumes, as an alternative to the restore.
    """
    model = context.model
    view = context.model.restore_view
    volumes = (r for held in model.offers.values() for r in held.offer.resources if volume_id(r))
    names = {claim.member for claim in earlier_claims(model, claims_in(volumes))}
    return context.update(restore_view=evolve(view, earlier_members=view.earlier_members | names))


def request_backup_check(context: Context, restore: Restore) -> Context:
    """Ask the adapter to find and verify the backup, unless it is busy or a retry is not due."""
    view = context.model.restore_view
    if backup_command_in_progress(context.model) or context.now < view.retry_at:
        return context
    may_use_older_backup = restore.allow_older and restore.source.is_latest
    return context.ask(
        CheckBackup(
            source=restore.source,
            origin=required_origin(context.model, restore.source),  # whose backups qualify
            expected=expected_backup(context.model, restore.source),  # fail if this one is missing
            owner=context.model.record.framework_name,
            refused=tuple(restore.refused),  # damaged backups to skip
            suspect_logs=context.model.record.suspect_logs,
            seconds=context.model.settings.restore.check_limit,  # the timeout
            room=max_snapshot_bytes(context.model),  # drop the history if it exceeds this size
            # A trial starts a scratch etcd on the backup, which doubles the time to recover.  That
            # is worthwhile only if an older backup could be used instead.
            trial=Trial.IF_POSSIBLE if may_use_older_backup else Trial.NONE,
        )
    )

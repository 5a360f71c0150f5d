"""This planner runs the change log's follower, which reads etcd's changes and stores them.

The follower is a state machine of its own, in `etcdmesos/change_log/`.  This file tells it about
the cluster, and passes on its commands and their outcomes.
"""

from attrs import evolve

from etcdmesos.backups.history import Window
from etcdmesos.backups.purpose import FOR_CHANGE_LOG
from etcdmesos.change_log.controller import controller
from etcdmesos.change_log.model import ClusterFacts, MemberToWatch, RequestBackup
from etcdmesos.cluster.backups.before_changes import ask_for_backup
from etcdmesos.cluster.backups.schedule import plan_catalogue_read
from etcdmesos.cluster.corruption.comparing import may_be_corrupt
from etcdmesos.cluster.corruption.suspect_log import plan_marking_suspect_log
from etcdmesos.cluster.queries.copies import (
    backups_with_quorum,
    older_log_coverage,
    open_log_ranges,
)
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.state.commands import SaveHash
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.statemachine.context import with_fields
from etcdmesos.statemachine.step import Command, CommandDone, Event, TimerFired


def plan_change_log(context: Context) -> Context:
    """Run the follower, the state machine that reads etcd's changes and stores them as a log.

    This continues without ZooKeeper and Mesos, because it does no harm if two schedulers store
    segments.
    """
    model = context.model
    cluster_known = model.store.loaded or model.follower.cluster_id
    if not model.settings.change_log_interval:
        return _plan_follower(context) if model.follower.cluster_id else context  # to stop it
    if not cluster_known:
        return context
    cluster_may_have_data = model.record.served
    if model.phase == "recovering" and cluster_may_have_data:
        # Segments go into the newest backup's folder, so list the backups even during recovery.
        context = plan_catalogue_read(context)
    context = _plan_follower(context)
    # Store the members' hash of their keys beside the log, for trial restores to compare with.
    context = _plan_saving_hash(context)
    # Mark the stored segments that may come from a corrupt member, so that restores skip them.
    return plan_marking_suspect_log(context)


def _plan_follower(context: Context) -> Context:
    """Step the change log's state machine if the cluster has changed, or if its timer is due."""
    model = context.model
    cluster_facts = _cluster_facts_for_follower(model, context.now)
    wake_at = model.follower_wakes_at
    if cluster_facts != model.follower.cluster:
        context = context.update(follower=with_fields(model.follower, {"cluster": cluster_facts}))
    elif wake_at is None:
        return context
    elif context.now < wake_at:
        return context.wake_by(wake_at)
    # A timer event also makes the state machine (`follower`) act on the new facts.
    return _step_follower(context, TimerFired())


def _plan_saving_hash(context: Context) -> Context:
    """Store the majority's last data hash with the change log, for test restores to compare with.

    The hash of a single member is not stored, because it could not prove that the log is wrong.
    """
    model = context.model
    comparison = model.comparison
    backup = model.follower.base  # the backup whose folder receives the change log
    several_agree = len(comparison.last_result.agreeing) > 1
    agreed = comparison.last_result.majority_hash if several_agree else None
    if backup is None or agreed is None or not model.may_change_record:
        return context
    if agreed == comparison.stored_hash:
        return context
    after_backup = backup.cluster_id == comparison.cluster_id and agreed.revision > backup.revision
    if not after_backup or model.follower.store_failure or model.under_way(SaveHash):
        return context
    return context.ask(SaveHash(backup=backup.name, agreed=agreed))


def handle_save_hash_outcome(context: Context, command: Command) -> Context:
    """Remember that a hash was stored in the change log, if the command succeeded."""
    assert isinstance(command, SaveHash)
    if not isinstance(context.event, CommandDone):
        return context
    return context.update(comparison=evolve(context.model.comparison, stored_hash=command.agreed))


def forward_to_follower(context: Context, _command: Command | None = None) -> Context:
    """Pass a command's outcome to the change log's state machine (the follower), which sent it.

    `_command` is unused, but every handler of a command's outcome is called with it.
    """
    follower_has_started = bool(context.model.follower.cluster_id)
    if not follower_has_started:
        return context
    facts = _cluster_facts_for_follower(context.model, context.now)
    context = context.update(follower=with_fields(context.model.follower, {"cluster": facts}))
    context = _step_follower(context, context.event)
    return _note_caught_up(context)  # the log may now have reached etcd's newest revision


def _note_caught_up(context: Context) -> Context:
    """Remember that the change log has caught up with the revision of the member that it watches.

    This is noted with the scheduler's epoch and the cluster ID, so it no longer counts after a
    failover or a reseed.
    """
    model = context.model
    follower = model.follower
    buffered_changes = follower.tail
    member = follower.cluster.member
    if buffered_changes is None or member is None:
        return context
    if not follower.cluster.serving or not model.may_change_record:
        return context
    if follower.cluster_id != model.record.cluster_id or buffered_changes.last < member.revision:
        return context
    return context.update(follower_caught_up_in=(model.record.epoch, follower.cluster_id))


def _step_follower(context: Context, event: Event) -> Context:
    """Run one step of the change log's state machine (the follower), and emit its commands.

    A request for a backup is handled here, and is reported to the follower as done.
    """
    step = controller().step(context.model.follower, event, context.now)
    context = context.update(follower=step.model, follower_wakes_at=step.wake_at)
    context = context.emit(
        *(command for command in step.commands if not isinstance(command, RequestBackup))
    )
    if step.model.phase == "discarding":  # the revisions in memory are being dropped
        context = context.update(follower_caught_up_in=None)
    if RequestBackup() in step.commands:
        return _step_follower(
            ask_for_backup(context, FOR_CHANGE_LOG), CommandDone(command=RequestBackup())
        )
    return context if step.wake_at is None else context.wake_by(step.wake_at)


def _cluster_facts_for_follower(model: Model, now: float) -> ClusterFacts:
    """Return what the change log's writer (the follower) must know of the cluster and backups."""
    if not model.settings.change_log_interval:
        return ClusterFacts(interval=0.0)
    if model.record.uninstalling:
        return model.follower.cluster  # so that any closing mark stays
    newest_first = backups_with_quorum(model)
    state = assess(model, now)
    backups = model.backups
    will_retry_backup = backups.failures > 0
    # These parts of the log may have been read from a corrupt member.
    suspect_logs = tuple(
        s for s in model.record.suspect_logs if s.cluster_id == model.record.cluster_id
    )
    return ClusterFacts(
        interval=model.settings.change_log_interval,
        cluster_id=model.record.cluster_id,
        member=_member_to_watch(model, state.leader),
        serving=state.serving,
        public_keys=model.settings.public_keys,
        suspect=suspect_logs,
        # The log is written to the newest backup's folder, so None pauses it while it is suspect.
        newest_backup=None if suspect_logs else next(newest_first, None),
        previous_backup=None if suspect_logs else next(newest_first, None),
        backing_up=backups.requested or backups.run is not None or will_retry_backup,
        closed_revision=0 if model.record.closure is None else model.record.closure.closed_revision,
    )


def _member_to_watch(model: Model, leader: str) -> MemberToWatch | None:
    """Return the member to watch for the change log, or None if no voter responds.

    Prefer a member that is not suspected of corruption.  Among those, prefer the leader, which has
    every write first, and then the newest revision.
    """

    def is_responding_voter(member: Member) -> bool:
        view = model.member_view(member.name)
        if view.latest is None or view.failing_since is not None or view.latest.learner:
            return False
        return view.latest.cluster_id == model.record.cluster_id and not model.has_exited(member)

    def preference(member: Member) -> tuple[bool, bool, int]:
        return not may_be_corrupt(model, member), member.id == leader, revision_of(model, member)

    intact = (member for member in model.record.members if not member.corrupt)
    best = max(filter(is_responding_voter, intact), key=preference, default=None)
    if best is None or model.record.lost_revision:
        return None
    return MemberToWatch(name=best.name, revision=revision_of(model, best), **best.connection_args)


def restorable_windows(model: Model) -> tuple[Window, ...]:
    """Return the periods that this framework's backups and change log can restore, oldest first."""
    follower = model.follower
    windows = []
    for cluster_id, coverage in older_log_coverage(model).items():
        for window in coverage.windows(open_log_ranges(model, cluster_id)):
            ends_current_log = (
                window.cluster_id == follower.cluster_id
                and window.last == follower.restorable_revision
            )
            if ends_current_log:
                # An idle cluster stores segments rarely, but the watch knows that nothing changed.
                windows.append(evolve(window, until=max(window.until, follower.complete_until)))
            else:
                windows.append(window)
    return tuple(windows)

"""Runs the follower of the change log: tells it about the cluster, and passes its commands on."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.history import Window
from etcdmesos.backups.purpose import FOR_CHANGE_LOG
from etcdmesos.change_log.controller import controller
from etcdmesos.change_log.model import RequestBackup, Situation, Watched
from etcdmesos.cluster.backups.before_changes import ask_for_backup
from etcdmesos.cluster.backups.schedule import plan_look
from etcdmesos.cluster.corruption.comparing import suspected
from etcdmesos.cluster.corruption.suspect_log import plan_marks
from etcdmesos.cluster.queries.copies import base_backups, older_logs, open_log
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.protections import in_force
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.state.commands import SaveHash
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.statemachine.context import changed
from etcdmesos.statemachine.step import Command, CommandDone, Event, TimerFired


def plan_change_log(context: Context) -> Context:
    """Tell the follower how things stand, and let it ask for what is due.  It goes on without
    ZooKeeper and Mesos, as segments that two schedulers store do no harm."""
    model = context.model
    if not model.settings.change_log or not (model.store.loaded or model.follower.cluster_id):
        return context
    if model.phase == "recovering" and model.record.served:
        context = plan_look(context)
    return plan_marks(_plan_hash(_plan_follower(context)))


def _plan_follower(context: Context) -> Context:
    model = context.model
    situation, wake_at = _situation(model, context.now), model.follower_wakes_at
    if situation != model.follower.situation:
        context = context.update(follower=changed(model.follower, {"situation": situation}))
    elif wake_at is None or context.now < wake_at:
        return context if wake_at is None else context.wake_by(wake_at)
    return _step(context, TimerFired())


def _plan_hash(context: Context) -> Context:
    """Store the majority's last hash.  That of a single member is no evidence against the log."""
    model, view, base = context.model, context.model.comparison, context.model.follower.base
    agreed = view.last.agreed if len(view.last.agreeing) > 1 else None
    if base is None or agreed is None or agreed == view.stored or not model.in_charge:
        return context
    newer = base.cluster_id == view.cluster_id and agreed.revision > base.revision
    if not newer or model.follower.store_failure or model.under_way(SaveHash):
        return context
    return context.ask(SaveHash(backup=base.name, agreed=agreed))


def take_hash_outcome(context: Context, command: Command) -> Context:
    """Note that a hash is stored."""
    assert isinstance(command, SaveHash)
    if not isinstance(context.event, CommandDone):
        return context
    return context.update(comparison=evolve(context.model.comparison, stored=command.agreed))


def tell_follower(context: Context, _command: Command | None = None) -> Context:
    """Pass on how one of the follower's commands ended."""
    if not context.model.follower.cluster_id:
        return context
    situation = _situation(context.model, context.now)
    context = context.update(follower=changed(context.model.follower, {"situation": situation}))
    return _note_caught_up(_step(context, context.event))


def _note_caught_up(context: Context) -> Context:
    model, follower = context.model, context.model.follower
    tail, member = follower.tail, follower.situation.member
    if tail is None or member is None or not (follower.situation.serving and model.in_charge):
        return context
    if follower.cluster_id != model.record.cluster_id or tail.last < member.revision:
        return context
    return context.update(followed=(model.record.epoch, follower.cluster_id))


def _step(context: Context, event: Event) -> Context:
    step = controller().step(context.model.follower, event, context.now)
    context = context.update(follower=step.model, follower_wakes_at=step.wake_at)
    context = context.emit(*(one for one in step.commands if not isinstance(one, RequestBackup)))
    if step.model.phase == "discarding":
        context = context.update(followed=None)
    if RequestBackup() in step.commands:
        return _step(ask_for_backup(context, FOR_CHANGE_LOG), CommandDone(command=RequestBackup()))
    return context if step.wake_at is None else context.wake_by(step.wake_at)


def _situation(model: Model, now: float) -> Situation:
    newest, state, view = base_backups(model), assess(model, now), model.backups
    suspect = tuple(s for s in model.record.suspect_logs if s.cluster_id == model.record.cluster_id)
    return Situation(
        interval=model.settings.change_log,
        cluster_id=model.record.cluster_id,
        member=_watched(model, state.leader),
        serving=state.serving,
        public_keys=in_force(model).public_keys,
        suspect=suspect,
        base=None if suspect else next(newest, None),
        previous=None if suspect else next(newest, None),
        backing_up=view.asked or view.run is not None or view.failures > 0,
        closed_at=0 if model.record.closure is None else model.record.closure.closed_at,
    )


def _watched(model: Model, leader: str) -> Watched | None:
    """The leader, which has every write first; without one, the member with the newest revision."""

    def answers(member: Member) -> bool:
        view = model.view(member.name)
        if view.latest is None or view.failing_since is not None or view.latest.learner:
            return False
        return view.latest.cluster_id == model.record.cluster_id and not model.ended(member)

    def merits(member: Member) -> tuple[bool, bool, int]:
        return not suspected(model, member), member.id == leader, revision_of(model, member)

    intact = (member for member in model.record.members if not member.corrupt)
    best = max(filter(answers, intact), key=merits, default=None)
    if best is None:
        return None
    return Watched(name=best.name, revision=revision_of(model, best), **best.reached)


def restorable(model: Model) -> tuple[Window, ...]:
    """The windows of this framework's backups, oldest first."""
    follower = model.follower
    return tuple(
        evolve(one, until=max(one.until, follower.complete_until))
        if (one.cluster_id, one.last) == (follower.cluster_id, follower.end)
        else one
        for cluster_id, older in older_logs(model).items()
        for one in older.windows(open_log(model, cluster_id))
    )

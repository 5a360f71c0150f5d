"""The operator's requests: each is accepted or refused at once, in one line.

An accepted request is saved if it has to outlive this process; the plans carry it out.  A new
kind of request needs an event (a subclass of OperatorAsked), transitions in the chart that say when
it is allowed, with its action, and a row in `etcdmesos.adapters.admin.operations`.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.backups.schedule import trouble
from etcdmesos.cluster.decisions import decide, refused_in
from etcdmesos.cluster.defrag import running as defrag
from etcdmesos.cluster.membership import departure, relaunch
from etcdmesos.cluster.membership.expiry import allow_interruption, certificate_blocker
from etcdmesos.cluster.migration.failures import forget_failures, stopped
from etcdmesos.cluster.migration.members import halved
from etcdmesos.cluster.observe.missing_data import stop_waiting
from etcdmesos.cluster.observe.tasks import take_end
from etcdmesos.cluster.queries.expiry import expired_voters
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.reseed.decisions import RESEED, Ordered, SeedFailed
from etcdmesos.cluster.reseed.stages import begin, objection_to_reseed
from etcdmesos.cluster.rollout import running
from etcdmesos.cluster.rollout.running import (
    UP_TO_DATE,
    end,
    objection_to_rollout,
    outdated,
    take_back,
)
from etcdmesos.cluster.rollout.running import (
    begin as begin_rollout,
)
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.events import RolloutAsked
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import BY_OPERATOR, Pause, Step
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.settings import RollingUpdate
from etcdmesos.statemachine.context import event_of
from etcdmesos.units import iso
from etcdmesos.untrusted_text import cut


def refuse(context: Context) -> Context:
    """Answer that this request is not possible in this phase."""
    request = event_of(context, e.OperatorAsked)
    return refused(context, not_now(context) or refused_in(context.model.phase, type(request)))


def take_uninstall(context: Context) -> Context:
    """Record that this cluster is to be uninstalled, as -uninstall does."""
    name, record = event_of(context, e.UninstallAsked).cluster, context.model.record
    if objection_to_reseed := another(context, name) or not_now(context) or halved(record):
        return refused(context, objection_to_reseed)
    said = (
        f"uninstalling cluster {name}: stopping its tasks, then removing its framework; the record "
        "is kept, so that no scheduler starts a new cluster"
    )
    return accepted(context.update_record(uninstalling=True), said)


def take_forget(context: Context) -> Context:
    """Archive the record of a cluster that Mesos has removed, as -forget-cluster does."""
    name, model = event_of(context, e.ForgetAsked).cluster, context.model
    if objection_to_reseed := another(context, name) or not_now(context):
        return refused(context, objection_to_reseed)
    if not model.mesos.removed:
        framework = model.record.framework_id
        return refused(
            context,
            f"Mesos has not removed framework {framework} of cluster {name}: use uninstall",
        )
    said = (
        f"archiving the record of cluster {name} and exiting; the next scheduler to start will "
        "bootstrap a new cluster"
    )
    return accepted(
        context.update(operator_task=evolve(model.operator_task, forgetting=True)), said
    )


def take_reseed(context: Context) -> Context:
    """Start a reseed, or continue the one in progress with the operator's confirmation.

    The operator confirms only that unreachable members are not serving.  The request is refused
    unless quorum is lost.
    """
    member, model = event_of(context, e.ReseedAsked).member, context.model
    if objection := not_now(context) or objection_to_reseed(model, context.now, member):
        return refused(context, objection)
    said = f"reseeding from {member or 'the best survivor'}: see etcd-mesos-ctl status for progress"
    reseed = model.record.reseed
    if reseed is None or reseed.stage is ReseedStage.RELEASING:
        begun = begin(context, ORDERED, unproven=True, by_operator=True, member=member)
        return accepted(begun, said)
    if reseed.stage is ReseedStage.SEEDING:
        context = decide(RESEED, context, SeedFailed(why="was abandoned by the operator"))
    return accepted(decide(RESEED, context, Ordered(why=ORDERED, member=member)), said)


ORDERED = "the operator requested it"


def take_declare_dead(context: Context) -> Context:
    """Record that members are dead when Mesos can no longer tell."""
    names, model = event_of(context, e.DeclareDeadAsked).members, context.model
    if objection := not_now(context) or departure.objection_to_declaring_dead(
        model, context.now, names
    ):
        return refused(context, objection)
    for member in model.record.members:
        if member.name in names:
            context = context.update_member(departure.as_mortal(member))
    ends = [s for s in departure.ends_of(model.record, names) if not model.known_dead(s.task_id)]
    for status in ends:
        context = take_end(context, status)
    return accepted(stop_waiting(context, names), f"declared {', '.join(names)} dead")


def take_pause(context: Context) -> Context:
    """Record the pause, or another end for it; without a reason it keeps the one it has."""
    event, model = event_of(context, e.PauseAsked), context.model
    if objection := not_now(context):
        return refused(context, objection)
    if not model.record.served:
        return refused(context, "not now: the cluster has not served yet")
    if event.seconds < 0:
        return refused(context, f"seconds must be 0 (until resumed) or more, not {event.seconds}")
    since = model.unix_time(context.now)
    until = since + event.seconds if event.seconds else 0.0
    before = model.pause(context.now)
    reason = cut(event.reason) or (before.reason if before is not None else "")
    pause = Pause(since=since, until=until, reason=reason)
    how_long = f"until {iso(until)}" if until else "until you resume it"
    pending = "; work in progress will finish first" if model.phase != "paused" else ""
    said = f"pausing the scheduler {how_long}{pending}"
    return accepted(context.update_record(pause=pause), said)


def take_resume(context: Context) -> Context:
    """End the pause, and continue an adoption that has stopped."""
    if objection := not_now(context):
        return refused(context, objection)
    was_stopped, context = stopped(context.model) is not None, forget_failures(context)
    if context.model.pause(context.now) is None:
        if was_stopped:
            return accepted(context, "resuming the adoption")
        return accepted(context, "the scheduler is not paused")
    return accepted(end_pause(context), "the scheduler has resumed")


def end_pause(context: Context) -> Context:
    """Remove the pause from the record.  Timeouts of members that failed during it start now."""
    return context.update_record(pause=None).update(apart_since={})


def watch_pause(context: Context) -> Context:
    """Set a timer for the end of the pause."""
    pause = context.model.record.pause
    if pause is None or not pause.until:
        return context
    return context.wake_by(pause.until - context.model.settings.wall_clock)


def take_replace(context: Context) -> Context:
    """Record that another member is to take the place of this one, or that it stays."""
    event, record = event_of(context, e.ReplaceAsked), context.model.record
    if objection := not_now(context) or record.unknown(event.member):
        return refused(context, objection)
    member = record.member(event.member)
    assert member is not None
    leaving, said = ("", "will not be replaced") if event.undo else (BY_OPERATOR, REPLACING)
    context = context.update_member(evolve(member, leaving=leaving))
    return accepted(context, f"{member.name} {said}")


REPLACING = "will be removed once its replacement has joined"


def take_restart(context: Context) -> Context:
    """Record that this member is to be restarted in a new task."""
    name, record = event_of(context, e.RestartAsked).member, context.model.record
    if objection := not_now(context) or record.unknown(name):
        return refused(context, objection)
    member = record.member(name)
    assert member is not None
    if (blocker := certificate_blocker(context.model, context.now)) is not None:
        return refused(context, str(blocker))
    if member in expired_voters(context.model, context.now):
        context = allow_interruption(context, member)
        return accepted(context, f"{name} has expired certificates, and is being recovered")
    if objection := relaunch.objection_to_restart(record, member):
        return refused(context, objection)
    context = context.update_member(evolve(member, renewal=BY_OPERATOR))
    return accepted(context, f"{name} will be restarted with its data once all members are serving")


def take_resize(context: Context) -> Context:
    """Record the target size."""
    wanted, record = event_of(context, e.ResizeAsked).size, context.model.record
    if objection := not_now(context) or departure.objection_to_resize(wanted):
        return refused(context, objection)
    if wanted == record.target_size:
        complete = [member.step for member in record.members] == [Step.VOTER] * wanted
        how = "already has" if complete else "is already being resized to"
        return accepted(context, f"nothing to do: the cluster {how} {wanted} members")
    how = "adding" if wanted > record.target_size else "removing"
    said = f"{how} members one by one, until there are {wanted}"
    return accepted(context.update_record(target_size=wanted), said)


def take_move_leader(context: Context) -> Context:
    """Transfer etcd's leadership to another member."""
    name, model = event_of(context, e.MoveLeaderAsked).member, context.model
    if objection := not_now(context) or departure.objection_to_handover(model, context.now, name):
        return refused(context, objection)
    state = assess(model, context.now)
    member = model.record.member(name) or departure.successor(model, state, context.now)
    assert member is not None
    context = departure.hand_over(context, state, member)
    return accepted(context, f"moving leadership to {member.name}")


def take_defrag(context: Context) -> Context:
    """Begin to free space in etcd."""
    model = context.model
    compacts = model.defrag is not None and not model.defrag.early
    if compacts and not not_now(context) and (under_way := defrag.doing(model)) is not None:
        return accepted(context, str(under_way))
    if objection := not_now(context) or defrag.objection_to_defrag(model, context.now):
        return refused(context, objection)
    context = defrag.begin(context)
    return accepted(context, "compacting all history, then defragmenting the members one by one")


def another(context: Context, name: str) -> str:
    """Why nothing can be done here about cluster `name`; "" when it is ours."""
    ours = context.model.settings.cluster_name
    return "" if name == ours else f"this scheduler manages cluster {ours}, not {name}"


def not_now(context: Context) -> str:
    """Why no request can be recorded at the moment; "" when it can be."""
    model = context.model
    if model.in_charge:
        return ""
    return f"not now: {readiness_blocker(model)}"


def accepted(context: Context, text: str) -> Context:
    """Answer that the request is accepted, once the save is confirmed."""
    number = event_of(context, e.OperatorAsked).number
    return context.emit(AnswerOperator(number=number, accepted=True, text=text))


def refused(context: Context, text: str) -> Context:
    """Answer that the request is refused, and why."""
    number = event_of(context, e.OperatorAsked).number
    return context.emit(AnswerOperator(number=number, accepted=False, text=text))


# The operator's requests about a rollout: start, pause, resume, stop, undo.


ACTIONS = ("start", "pause", "resume", "stop", "undo")


def take_rollout(context: Context) -> Context:
    """Start, pause, resume, stop or undo the rollout."""
    event, rollout = event_of(context, RolloutAsked), context.model.record.rollout
    action = event.action
    if objection := not_now(context):
        return refused(context, objection)
    if action not in ACTIONS:
        return refused(context, f"'{action:.80}' must be one of {', '.join(ACTIONS)}")
    if action == "start":
        return _start(context, without_backup=event.without_backup)
    if action == "undo":
        return _undo(context)
    if rollout is None:
        return refused(context, "there is no rollout")
    if action == "stop" and context.model.settings.rolling_update is RollingUpdate.AUTO:
        again = "-rolling-update=auto would restart the rollout: use rollout pause or rollout undo"
        return refused(context, again)
    if action == "stop":
        return accepted(end(context), "stopped the rollout; updated members are not rolled back")
    if rollout.stopped:
        return refused(
            context,
            "the rollout has stopped: run etcd-mesos-ctl rollout start to retry, or rollout undo",
        )
    paused = action == "pause"
    said = "paused the rollout until you resume it" if paused else "resumed the rollout"
    return accepted(context.update_record(rollout=evolve(rollout, paused=paused)), said)


def _start(context: Context, *, without_backup: bool) -> Context:
    model, rollout = context.model, context.model.record.rollout
    if (blocker := certificate_blocker(model, context.now)) is not None:
        return refused(context, str(blocker))
    if rollout is not None and not rollout.stopped:
        if rollout.undone:
            return refused(context, "the current rollout is being undone")
        if rollout.paused:
            return refused(
                context, "the rollout is paused: run etcd-mesos-ctl rollout resume to continue"
            )
        names = ", ".join(outdated(model))
        if without_backup and not rollout.without_backup:
            context = context.update_record(rollout=evolve(rollout, without_backup=True))
            return accepted(context, f"continuing to update {names}, even if backups fail")
        return accepted(context, f"already updating {names}")
    if objection := objection_to_rollout(model):
        if objection == UP_TO_DATE:
            return accepted(end(context), f"nothing to do: {objection}")
        return refused(context, objection)
    if model.backups.failures and not without_backup:
        failed = trouble(model)
        return refused(
            context, f"{failed}: fix the backups, or continue with rollout start -without-backup"
        )
    names = ", ".join(outdated(model))
    begun = begin_rollout(context, without_backup=without_backup)
    return accepted(begun, f"updating {names} one by one")


def _undo(context: Context) -> Context:
    rollout = context.model.record.rollout
    if rollout is not None and rollout.undone and rollout.stopped in ("", running.UNDONE):
        over = "has been undone" if rollout.stopped else "is already being undone"
        return accepted(context, f"the rollout {over}")
    if objection := running.objection_to_undo(context.model):
        return refused(context, objection)
    context = take_back(context)
    names = ", ".join(outdated(context.model)) or "no member"
    return accepted(context, f"rolling back {names} one by one")

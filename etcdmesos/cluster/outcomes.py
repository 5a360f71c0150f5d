"""How commands ended that did not end in an observation."""

from __future__ import annotations

from collections.abc import Callable

from attrs import evolve

from etcdmesos.change_log.model import DiscardChanges, OpenLog, ReadChanges, StoreSegment
from etcdmesos.cluster.backups.change_log import take_hash_outcome, tell_follower
from etcdmesos.cluster.backups.checks import take_check_failure
from etcdmesos.cluster.backups.drills import take_drill_outcome
from etcdmesos.cluster.backups.endings import take_mark_outcome
from etcdmesos.cluster.backups.observe import take_backup_outcome
from etcdmesos.cluster.backups.survey import take_survey_failure
from etcdmesos.cluster.closing.stages import take_alarm_outcome
from etcdmesos.cluster.corruption.comparing import take_comparison_outcome
from etcdmesos.cluster.corruption.suspect_log import take_marks_outcome
from etcdmesos.cluster.defrag.running import take_defrag_outcome as defrag_settled
from etcdmesos.cluster.health.probes import next_probe_at
from etcdmesos.cluster.membership.leader_transfer import take_handover_outcome as handover_settled
from etcdmesos.cluster.migration.adoption import not_found
from etcdmesos.cluster.observe.mesos import framework_removed, not_subscribed
from etcdmesos.cluster.observe.store import uninstalled
from etcdmesos.cluster.observe.tasks import explain_end, take_silence
from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.reseed.newer import take_search_failure
from etcdmesos.cluster.reseed.quorum_watch import stop_watching
from etcdmesos.cluster.restore.observe import take_restore_outcome as restore_settled
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, MemberView, StoreLink
from etcdmesos.etcd.errors import refuses
from etcdmesos.mesos.resources import volume_id
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.statemachine.asking import doubling

OUTCOMES = (e.CommandDone, e.CommandFailed, e.CommandUnknown)


def take_outcome(context: Context) -> Context:
    """Note how a command ended that did not end in an observation."""
    event = context.event
    assert isinstance(event, OUTCOMES)
    take_backup_outcome = _SETTLES.get(type(event.command))
    return context if take_backup_outcome is None else take_backup_outcome(context, event.command)


def _reason(context: Context) -> str:
    return getattr(context.event, "reason", "")


def _member_probe_failed(context: Context, command: c.Command) -> Context:
    assert isinstance(command, c.ProbeMember)
    view = context.model.view(command.member)
    if refuses(_reason(context)):
        return _member_refused(context, command.member, view)
    since = context.now if view.failing_since is None else view.failing_since
    failed = evolve(
        view,
        failing_since=since,
        failure=_reason(context),
        refusal="",
        probe_at=next_probe_at(context.model, command.member, context.now, since),
    )
    context = context.update(views={**context.model.views, command.member: failed})
    member = context.model.record.member(command.member)
    return context if member is None else take_silence(context, member)


def _member_refused(context: Context, member: str, view: MemberView) -> Context:
    """It lives, and says no more than that."""
    refusing = evolve(
        view,
        failing_since=None,
        failure="",
        refusal=_reason(context),
        probe_at=next_probe_at(context.model, member, context.now),
    )
    return context.update(views={**context.model.views, member: refusing})


def _not_signed(context: Context, _command: c.Command) -> Context:
    """Its executor asks again."""
    return context.update(uncertified=_reason(context))


def _progress_probe_failed(context: Context, _command: c.Command) -> Context:
    progress = context.model.progress
    since = context.now if progress.failing_since is None else progress.failing_since
    failed = evolve(
        progress,
        failing_since=since,
        failure=_reason(context),
        probe_at=next_probe_at(context.model, "", context.now, since),
        tries=progress.tries + 1,
    )
    return context.update(progress=failed)


def _state_not_read(context: Context, command: c.Command) -> Context:
    assert isinstance(command, c.ReadMasterState)
    if command.subscription != context.model.mesos.number:
        return context  # this subscription has asked for itself
    new = not (context.model.mesos.subscribed or context.model.record.framework_id)
    if new and not context.model.store.rebuilding:
        return not_subscribed(context, _reason(context))
    mesos = context.model.mesos
    again = context.now + mesos.state_wait
    return context.update(mesos=evolve(mesos, read_state_at=again))


def _last_words_not_read(context: Context, command: c.Command) -> Context:
    assert isinstance(command, c.ReadLastWords)
    said = f"its stderr cannot be read: {_reason(context)}"
    return explain_end(context, command.member, command.status, said)


def _launch_settled(context: Context, command: c.Command) -> Context:
    """A launch that certainly did not happen is a dead task; an unknown one is for
    reconciliation."""
    assert isinstance(command, c.Launch)
    if isinstance(context.event, e.CommandDone):
        return context
    context = _return_later(context, command.offer_ids)
    if isinstance(context.event, e.CommandUnknown):
        ours = (t for t in command.tasks if context.model.record.owner(t.id) is not None)
        ids = [t.id for t in ours if not context.model.known_dead(t.id)]
        return context.update(mesos=context.model.mesos.asking_for(ids, context.now))
    refused = {
        task.id: TaskStatus(
            task_id=task.id,
            agent_id=task.agent_id,
            state=TaskState.DROPPED,
            message=f"never launched: {_reason(context)}",
        )
        for task in command.tasks
    }
    record = context.model.record
    for status in refused.values():
        record = record.with_end(status.task_id, status.state.value)
    return context.update(tasks={**context.model.tasks, **refused}, record=record)


def _return_later(context: Context, offer_ids: tuple[str, ...]) -> Context:
    """Offers that a call did not use or give back are held by us in the master's eyes, and would
    come to nobody any more.  To give back one that is void does no harm."""
    at = context.now + context.model.settings.reconcile_first
    return context.update(unreturned={**context.model.unreturned, **dict.fromkeys(offer_ids, at)})


def _destruction_settled(context: Context, command: c.Command) -> Context:
    """What was not asked for is asked for again when it is offered."""
    assert isinstance(command, c.DestroyVolumes)
    if isinstance(context.event, e.CommandDone):
        return context
    owners = {volume_id(one).partition(".")[0] for one in command.volumes}
    left = tuple(
        evolve(one, asked=0.0) if one.member in owners else one
        for one in context.model.record.volumes_left
    )
    return _return_later(context.update_record(volumes_left=left), command.offer_ids)


def _decline_settled(context: Context, command: c.Command) -> Context:
    assert isinstance(command, c.Decline)
    if isinstance(context.event, e.CommandDone):
        return context
    return _return_later(context, command.offer_ids)


def _reconcile_settled(context: Context, command: c.Command) -> Context:
    """Questions about recorded tasks are repeated anyway; the one for all tasks is asked again."""
    assert isinstance(command, c.Reconcile)
    if isinstance(context.event, e.CommandDone) or command.tasks:
        return context
    again = context.now + context.model.settings.reconcile_first
    return context.update(mesos=evolve(context.model.mesos, reconcile_all_at=again))


def _suppress_failed(context: Context, _command: c.Command) -> Context:
    """What holds is not known: an earlier call of the other kind may have failed, too."""
    if isinstance(context.event, e.CommandDone):
        return context
    mesos = evolve(
        context.model.mesos,
        suppressed=None,
        suppress_at=context.now + context.model.settings.reconcile_first,
    )
    return context.update(mesos=mesos)


def _revive_settled(context: Context, command: c.Command) -> Context:
    """Without offers no member could be restarted on its data, so that time does not count towards
    a reseed."""
    if isinstance(context.event, e.CommandDone):
        return context
    return stop_watching(_suppress_failed(context, command))


def _subscribe_failed(context: Context, _command: c.Command) -> Context:
    if isinstance(context.event, e.CommandDone) or context.model.mesos.subscribed:
        return context
    return not_subscribed(context, _reason(context))


def _listing_failed(context: Context, _command: c.Command) -> Context:
    again = context.now + context.model.settings.change_first
    view = evolve(context.model.membership, ask_at=again, failure=_reason(context))
    return context.update(membership=view)


UNSETTLED = "unhealthy cluster"
"""etcd's words when its members have not been connected for long enough: it passes by itself."""


def _unsettled(context: Context) -> bool:
    """Whether etcd said that it is too early for this change; nothing else can have happened."""
    return isinstance(context.event, e.CommandFailed) and UNSETTLED in _reason(context)


def _change_settled(context: Context, _command: c.Command) -> Context:
    """Whatever became of the request, the list is read again; after a failure, not at once."""
    view, settings = context.model.membership, context.model.settings
    if _unsettled(context):
        since = context.now if view.unsettled_since is None else view.unsettled_since
        if context.now < since + settings.unsettled_limit:
            refused = evolve(
                view,
                listing=None,
                failure=_reason(context),
                unsettled_since=since,
                ask_at=context.now + settings.unsettled_again,
            )
            return context.update(membership=refused)
    done = isinstance(context.event, e.CommandDone)
    failures = 0 if done else view.failures + 1
    wait = doubling(settings.change_first, settings.change_most, failures)
    settled = evolve(
        view,
        listing=None,
        failures=failures,
        failure=_reason(context),
        ask_at=context.now + wait,
    )
    return context.update(membership=settled)


def _teardown_settled(context: Context, _command: c.Command) -> Context:
    """Done, there is no framework any more.  Otherwise the master says so, or it is asked again."""
    if isinstance(context.event, e.CommandDone):
        return framework_removed(_note_failure(context), "torn down")
    return _note_failure(context)


def _deletion_settled(context: Context, command: c.Command) -> Context:
    """Done, nothing is left to be done.  Otherwise the record is read again."""
    if isinstance(context.event, e.CommandDone):
        return context.emit(c.Exit(status=0, reason=uninstalled(context.model)))
    return _aside_failed(context, command)


def _aside_failed(context: Context, _command: c.Command) -> Context:
    again = context.now + context.model.settings.subscribe_first
    return _note_failure(context).update(store=StoreLink(reason=_reason(context), load_at=again))


def _note_failure(context: Context) -> Context:
    """Why the operator's task waits; "" if it does not."""
    view = evolve(context.model.operator_task, failure=_reason(context))
    return context.update(operator_task=view)


def _disarming_settled(context: Context, command: c.Command) -> Context:
    """The request to disarm CORRUPT is repeated for as long as the members report that alarm."""
    assert isinstance(command, c.DisarmAlarm)
    return defrag_settled(context, command) if command.alarm.kind == NOSPACE else context


def _answer_lost(context: Context, command: c.Command) -> Context:
    """The record was not confirmed, so "accepted" was not sent: the operator is told why."""
    assert isinstance(command, c.AnswerOperator)
    if not (isinstance(context.event, e.CommandFailed) and command.accepted):
        return context
    said = f"the request may not have been saved: {_reason(context)}; check the status, then retry"
    return context.emit(c.AnswerOperator(number=command.number, accepted=False, text=said))


_SETTLES: dict[type[c.Command], Callable[[Context, c.Command], Context]] = {
    c.ProbeMember: _member_probe_failed,
    c.ProbeProgress: _progress_probe_failed,
    c.SignCertificate: _not_signed,
    c.ReadMasterState: _state_not_read,
    c.ReadLastWords: _last_words_not_read,
    c.Launch: _launch_settled,
    c.Decline: _decline_settled,
    c.DestroyVolumes: _destruction_settled,
    c.Reconcile: _reconcile_settled,
    c.Suppress: _suppress_failed,
    c.Revive: _revive_settled,
    c.Subscribe: _subscribe_failed,
    c.Teardown: _teardown_settled,
    c.DeleteRecord: _deletion_settled,
    c.PutRecordAside: _aside_failed,
    **dict.fromkeys(
        (c.ReadCatalogue, c.PrepareUpload, c.VerifyBackup, c.AbandonBackup, c.DeleteBackup),
        take_backup_outcome,
    ),
    **dict.fromkeys((ReadChanges, DiscardChanges, OpenLog, StoreSegment), tell_follower),
    c.CheckRestorable: take_check_failure,
    c.ListLogs: take_survey_failure,
    c.DrillBackup: take_drill_outcome,
    c.MarkUninstalled: take_mark_outcome,
    c.SaveDrill: take_drill_outcome,
    c.SaveHash: take_hash_outcome,
    c.MarkSuspectLog: take_marks_outcome,
    c.CheckBackup: restore_settled,
    c.PublishSnapshot: restore_settled,
    c.FindStoredChanges: take_search_failure,
    c.ListMembers: _listing_failed,
    c.AddLearner: _change_settled,
    c.PromoteLearner: _change_settled,
    c.RemoveMember: _change_settled,
    c.MoveLeader: handover_settled,
    c.Defragment: defrag_settled,
    c.DisarmAlarm: _disarming_settled,
    c.StopWrites: take_alarm_outcome,
    c.AllowWrites: take_alarm_outcome,
    c.HashMembers: take_comparison_outcome,
    c.AnswerOperator: _answer_lost,
    c.FindOutsiders: not_found,
}

"""These handlers apply a command's result: CommandDone, CommandFailed or CommandUnknown.

A command that reads something, such as a probe, reports its success with an event of its own, which
`observe/` handles.  Only its failure arrives here.
"""

from collections.abc import Callable

from attrs import evolve

from etcdmesos.change_log.model import DiscardChanges, OpenLog, ReadChanges, StoreSegment
from etcdmesos.cluster.backups.change_log import forward_to_follower, handle_save_hash_outcome
from etcdmesos.cluster.backups.checks import handle_check_failure
from etcdmesos.cluster.backups.drills import handle_drill_outcome
from etcdmesos.cluster.backups.endings import handle_mark_uninstalled_outcome
from etcdmesos.cluster.backups.observe import handle_backup_outcome
from etcdmesos.cluster.backups.survey import handle_log_listing_failure
from etcdmesos.cluster.closing.stages import handle_closing_alarm_outcome
from etcdmesos.cluster.corruption.comparing import handle_comparison_failure
from etcdmesos.cluster.corruption.suspect_log import handle_mark_suspect_log_outcome
from etcdmesos.cluster.defrag.running import handle_defrag_outcome
from etcdmesos.cluster.health.measurements import LATE_PROBE_SECONDS
from etcdmesos.cluster.health.probes import next_probe_at
from etcdmesos.cluster.membership.leader_transfer import handle_leader_transfer_outcome
from etcdmesos.cluster.membership.sandbox_check import handle_sandbox_not_listed
from etcdmesos.cluster.migration.adoption import handle_external_cluster_not_found
from etcdmesos.cluster.observe.mesos import mark_framework_removed, schedule_resubscribe
from etcdmesos.cluster.observe.tasks import (
    confirm_death_if_silent,
    defer_acknowledgement,
    explain_task_exit,
)
from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.reseed.newer import handle_log_search_failure
from etcdmesos.cluster.reseed.quorum_watch import reset_quorum_loss_timer
from etcdmesos.cluster.restore.observe import handle_restore_command_failure
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, StoreLink
from etcdmesos.etcd.errors import UNHEALTHY_CLUSTER_ERROR
from etcdmesos.etcd.failures import failure_kind
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.statemachine.asking import exponential_backoff

OUTCOMES = (e.CommandDone, e.CommandFailed, e.CommandUnknown)

_OFFER_RETRY_SECONDS = 2.0
"""The pause before a failed DECLINE, SUPPRESS or REVIVE is sent again."""
_RELOAD_SECONDS = 0.5
"""The pause before the record is read again, after its removal has failed."""


def handle_command_result(context: Context) -> Context:
    """Pass a command's result to the handler for that type of command, if there is one."""
    event = context.event
    assert isinstance(event, OUTCOMES)
    handler = _RESULT_HANDLERS.get(type(event.command))
    return context if handler is None else handler(context, event.command)


def _error_message(context: Context) -> str:
    """Return why the event's command failed or has an unknown result, or "" if it succeeded."""
    return getattr(context.event, "reason", "")


def _handle_member_probe_failure(context: Context, command: c.Command) -> Context:
    """Record that a member did not answer its probe, and schedule the next probe."""
    assert isinstance(command, c.ProbeMember)
    view = context.model.member_view(command.member)
    kind = failure_kind(context.event)
    context = context.update_member_view(command.member, failure_kind=kind)
    if kind.is_refusal:
        return _handle_probe_denied(context, command.member)
    failing_since = context.now if view.failing_since is None else view.failing_since
    context = context.update_member_view(
        command.member,
        failing_since=failing_since,
        failure=_error_message(context),
        refusal="",
        next_probe_at=next_probe_at(context.model, command.member, context.now, failing_since),
    )
    member = context.model.record.member(command.member)
    return context if member is None else confirm_death_if_silent(context, member)


def _handle_probe_denied(context: Context, name: str) -> Context:
    """Record that a probe of the member failed because a login or a certificate was rejected.

    This does not count as silence: the member is alive, although its health is unknown.
    """
    return context.update_member_view(
        name,
        failing_since=None,
        failure="",
        refusal=_error_message(context),
        next_probe_at=next_probe_at(context.model, name, context.now),
    )


def _handle_signing_failure(context: Context, _command: c.Command) -> Context:
    """Store why a certificate could not be signed, for the status.  The executor will ask again."""
    return context.update(certificate_failure=_error_message(context))


def _handle_progress_probe_failure(context: Context, _command: c.Command) -> Context:
    """Record that etcd did not commit the test write, and schedule another via the next member."""
    write_probe = context.model.write_probe
    failing_since = context.now if write_probe.failing_since is None else write_probe.failing_since
    retry_at = next_probe_at(context.model, member="", now=context.now, failing_since=failing_since)
    if not write_probe.tries and context.now - write_probe.next_probe_at >= LATE_PROBE_SECONDS:
        retry_at = context.now  # one busy member must not make the last success expire
    failed_view = evolve(
        write_probe,
        failing_since=failing_since,
        failure=_error_message(context),
        failure_kind=failure_kind(context.event),
        next_probe_at=retry_at,
        tries=write_probe.tries + 1,
    )
    return context.update(write_probe=failed_view)


def _handle_master_state_failure(context: Context, command: c.Command) -> Context:
    """Schedule another attempt to read the master's state."""
    assert isinstance(command, c.ReadMasterState)
    if command.subscription != context.model.mesos.subscription_number:
        return context  # An earlier subscription sent this request.  The current one sends its own.
    # A new framework reads the state before it subscribes, so this counts as a failed subscription.
    unregistered = not (context.model.mesos.subscribed or context.model.record.framework_id)
    if unregistered and not context.model.rebuilding:
        return schedule_resubscribe(context, _error_message(context))
    mesos = context.model.mesos
    retry_at = context.now + mesos.read_state_wait
    return context.update(mesos=evolve(mesos, read_state_at=retry_at))


def _handle_stderr_read_failure(context: Context, command: c.Command) -> Context:
    """Add to a failed task's status that its executor's stderr could not be read."""
    assert isinstance(command, c.ReadLastWords)
    explanation = f"its stderr cannot be read: {_error_message(context)}"
    return explain_task_exit(context, command.member, command.status, explanation)


def _handle_launch_result(context: Context, command: c.Command) -> Context:
    """Mark the tasks as dropped if their launch failed, or ask Mesos if its result is unknown."""
    assert isinstance(command, c.Launch)
    if isinstance(context.event, e.CommandDone):
        return context
    context = _decline_later(context, command.offer_ids)
    if isinstance(context.event, e.CommandUnknown):
        return _reconcile_launched_tasks(context, command)
    if not context.model.may_change_record:
        context = _cancel_restart_backoff(context, command)
    return _mark_tasks_dropped(context, command)


def _cancel_restart_backoff(context: Context, command: c.Launch) -> Context:
    """Do not count a restart against its member if the record could not be saved for it.

    The backoff could otherwise outlast the time for which a reseed waits for that member.
    """
    for task in command.tasks:
        member = context.model.record.member_of_task(task.id)
        if member is not None and (restart := context.model.member_view(member.name).restart):
            restart = evolve(restart, tries=restart.tries - 1, retry_at=context.now)
            context = context.update_member_view(member.name, restart=restart)
    return context


def _reconcile_launched_tasks(context: Context, command: c.Launch) -> Context:
    """Ask Mesos about the tasks of `command` that still belong to a member and may be alive."""
    model = context.model
    task_ids = [
        task.id
        for task in command.tasks
        if model.record.member_of_task(task.id) is not None and not model.known_dead(task.id)
    ]
    return context.update(mesos=model.mesos.with_reconcile_due(task_ids, context.now))


def _mark_tasks_dropped(context: Context, command: c.Launch) -> Context:
    """Give each task of a failed launch the state TASK_DROPPED, in the model and in the record."""
    dropped = {
        task.id: TaskStatus(
            task_id=task.id,
            agent_id=task.agent_id,
            state=TaskState.DROPPED,
            message=f"never launched: {_error_message(context)}",
        )
        for task in command.tasks
    }
    record = context.model.record
    for status in dropped.values():
        record = record.with_task_exit(status.task_id, status.state.value)
    return context.update(tasks={**context.model.tasks, **dropped}, record=record)


def _decline_later(context: Context, offer_ids: tuple[str, ...]) -> Context:
    """Schedule a DECLINE for offers that a failed call was meant to use or decline.

    The master may still count them as ours, and would never offer their resources again.  Declining
    an offer that is no longer valid is harmless.
    """
    decline_at = context.now + _OFFER_RETRY_SECONDS
    return context.update(
        offers_to_decline={
            **context.model.offers_to_decline,
            **dict.fromkeys(offer_ids, decline_at),
        }
    )


def _handle_acknowledgement_result(context: Context, command: c.Command) -> Context:
    """Repeat an acknowledgement that a failed save has dropped.  Mesos may take 10 min to ask."""
    assert isinstance(command, c.Acknowledge)
    if context.model.may_change_record or isinstance(context.event, e.CommandDone):
        return context
    return defer_acknowledgement(context, command.status)


def _handle_decline_result(context: Context, command: c.Command) -> Context:
    """Decline the offers of a call that may not have reached the master."""
    assert isinstance(command, c.Decline | c.DestroyVolumes)
    if isinstance(context.event, e.CommandDone):
        return context
    return _decline_later(context, command.offer_ids)


def _handle_reconcile_result(context: Context, command: c.Command) -> Context:
    """Retry a failed RECONCILE of all tasks soon.  One that names tasks is repeated anyway."""
    assert isinstance(command, c.Reconcile)
    if isinstance(context.event, e.CommandDone) or command.tasks:
        return context
    retry_at = context.now + context.model.settings.reconcile_first  # the shortest backoff
    return context.update(mesos=evolve(context.model.mesos, reconcile_all_at=retry_at))


def _handle_suppress_result(context: Context, _command: c.Command) -> Context:
    """After a failed SUPPRESS or REVIVE, mark it as unknown whether Mesos sends offers, and retry.

    The previous state cannot be assumed, because the call that set it may have failed too.
    """
    if isinstance(context.event, e.CommandDone):
        return context
    mesos = evolve(
        context.model.mesos,
        suppressed=None,
        suppress_at=context.now + _OFFER_RETRY_SECONDS,
    )
    return context.update(mesos=mesos)


def _handle_revive_result(context: Context, command: c.Command) -> Context:
    """Retry a failed REVIVE, and reset the timer that leads to an automatic reseed.

    Without offers no member could restart with its data, so that time must not count.
    """
    if isinstance(context.event, e.CommandDone):
        return context
    # SUPPRESS and REVIVE share one retry timer, which this call sets.
    context = _handle_suppress_result(context, command)
    return reset_quorum_loss_timer(context)


def _handle_subscribe_result(context: Context, _command: c.Command) -> Context:
    """Schedule another SUBSCRIBE after a failure, unless the scheduler is subscribed by now."""
    if isinstance(context.event, e.CommandDone) or context.model.mesos.subscribed:
        return context
    return schedule_resubscribe(context, _error_message(context))


def _handle_member_list_failure(context: Context, _command: c.Command) -> Context:
    """Record why etcd's member list could not be read, and delay the next request."""
    retry_at = context.now + context.model.settings.change_first  # the shortest backoff
    view = evolve(
        context.model.membership, next_request_at=retry_at, failure=_error_message(context)
    )
    return context.update(membership=view)


def _rejected_as_too_early(context: Context) -> bool:
    """Return whether etcd rejected a membership change, with no effect, because it is too early."""
    rejected = isinstance(context.event, e.CommandFailed)
    return rejected and UNHEALTHY_CLUSTER_ERROR in _error_message(context)


def _handle_membership_change_result(context: Context, _command: c.Command) -> Context:
    """Have etcd's member list read again after a change, with a backoff if the change failed."""
    # Setting `member_list` to None below is what causes the new read.
    view = context.model.membership
    settings = context.model.settings
    if _rejected_as_too_early(context):
        # This is normal after a member has started, so for a while it does not count as a failure.
        rejected_since = context.now if view.too_early_since is None else view.too_early_since
        grace_seconds, retry_delay = settings.unsettled_limit, settings.unsettled_again
        if context.now < rejected_since + grace_seconds:
            waiting_view = evolve(
                view,
                member_list=None,
                failure=_error_message(context),
                too_early_since=rejected_since,
                next_request_at=context.now + retry_delay,
            )
            return context.update(membership=waiting_view)
    succeeded = isinstance(context.event, e.CommandDone)
    failures = 0 if succeeded else view.failures + 1
    min_delay, max_delay = settings.change_first, settings.change_most
    wait = exponential_backoff(min_delay, max_delay, failures)
    updated_view = evolve(
        view,
        member_list=None,
        failures=failures,
        failure=_error_message(context),
        next_request_at=context.now + wait,
    )
    return context.update(membership=updated_view)


def _handle_teardown_result(context: Context, _command: c.Command) -> Context:
    """Mark the framework as removed if the TEARDOWN succeeded.

    Otherwise either the master reports the removal later, or the uninstall repeats the call.
    """
    # Show the call's error in the status of the uninstall.  A success clears the previous error.
    context = _set_operator_task_error(context)
    if isinstance(context.event, e.CommandDone):
        return mark_framework_removed(context, "torn down")
    return context


def _handle_record_removal_failure(context: Context, _command: c.Command) -> Context:
    """Reload the record after a delay, because an attempt to archive it has failed."""
    retry_at = context.now + _RELOAD_SECONDS
    return _set_operator_task_error(context).update(
        store=StoreLink(reason=_error_message(context), next_load_at=retry_at)
    )


def _set_operator_task_error(context: Context) -> Context:
    """Store for the status why uninstalling or archiving the record failed, or clear that error."""
    view = evolve(context.model.operator_task, failure=_error_message(context))
    return context.update(operator_task=view)


def _handle_disarm_result(context: Context, command: c.Command) -> Context:
    """Pass the result of disarming NOSPACE to the defragmentation that requested it.

    CORRUPT needs no handling: its request is repeated for as long as members report the alarm.
    """
    assert isinstance(command, c.DisarmAlarm)
    return handle_defrag_outcome(context, command) if command.alarm.kind == NOSPACE else context


def _handle_reply_result(context: Context, command: c.Command) -> Context:
    """Send the operator an error if the reply "accepted" was dropped because the save failed."""
    assert isinstance(command, c.AnswerOperator)
    if not (isinstance(context.event, e.CommandFailed) and command.accepted):
        return context
    text = (
        f"the request may not have been saved: {_error_message(context)}; check the status, then "
        "retry"
    )
    return context.emit(c.AnswerOperator(number=command.number, accepted=False, text=text))


_RESULT_HANDLERS: dict[type[c.Command], Callable[[Context, c.Command], Context]] = {
    c.ProbeMember: _handle_member_probe_failure,
    c.ProbeProgress: _handle_progress_probe_failure,
    c.SignCertificate: _handle_signing_failure,
    c.ReadMasterState: _handle_master_state_failure,
    c.ReadLastWords: _handle_stderr_read_failure,
    c.ListSandbox: handle_sandbox_not_listed,
    c.Launch: _handle_launch_result,
    c.Acknowledge: _handle_acknowledgement_result,
    c.Decline: _handle_decline_result,
    c.DestroyVolumes: _handle_decline_result,
    c.Reconcile: _handle_reconcile_result,
    c.Suppress: _handle_suppress_result,
    c.Revive: _handle_revive_result,
    c.Subscribe: _handle_subscribe_result,
    c.Teardown: _handle_teardown_result,
    c.PutRecordAside: _handle_record_removal_failure,
    **dict.fromkeys(
        (c.ReadCatalogue, c.PrepareUpload, c.VerifyBackup, c.AbandonBackup, c.DeleteBackup),
        handle_backup_outcome,
    ),
    **dict.fromkeys((ReadChanges, DiscardChanges, OpenLog, StoreSegment), forward_to_follower),
    c.CheckRestorable: handle_check_failure,
    c.ListLogs: handle_log_listing_failure,
    c.DrillBackup: handle_drill_outcome,
    c.MarkUninstalled: handle_mark_uninstalled_outcome,
    c.SaveDrill: handle_drill_outcome,
    c.SaveHash: handle_save_hash_outcome,
    c.MarkSuspectLog: handle_mark_suspect_log_outcome,
    c.CheckBackup: handle_restore_command_failure,
    c.PublishSnapshot: handle_restore_command_failure,
    c.FindStoredChanges: handle_log_search_failure,
    c.ListMembers: _handle_member_list_failure,
    c.AddLearner: _handle_membership_change_result,
    c.PromoteLearner: _handle_membership_change_result,
    c.RemoveMember: _handle_membership_change_result,
    c.MoveLeader: handle_leader_transfer_outcome,
    c.Defragment: handle_defrag_outcome,
    c.DisarmAlarm: _handle_disarm_result,
    c.StopWrites: handle_closing_alarm_outcome,
    c.AllowWrites: handle_closing_alarm_outcome,
    c.HashMembers: handle_comparison_failure,
    c.AnswerOperator: _handle_reply_result,
    c.FindOutsiders: handle_external_cluster_not_found,
}

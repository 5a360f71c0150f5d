"""Builds the history: the few lines about each step that operators read first.

The log, GET /v1/events and `etcd-mesos-ctl events` show them.  They come from comparing the model
before and after the step.  Nothing is decided here, and no code parses the texts.  Probes and
timers appear only through the changes that they cause.
"""

from collections.abc import Iterator

from attrs import evolve

from etcdmesos.cluster.certificates import certificate_request_blocker
from etcdmesos.cluster.health.availability import is_starting_after_restart
from etcdmesos.cluster.membership.departure import member_in_planned_removal
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.reason import Code, Reason, join_reasons
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import (
    ChangeKind,
    Member,
    MembershipChange,
    Record,
    Role,
    Step,
    task_number,
)
from etcdmesos.cluster.status.backups import backup_history
from etcdmesos.cluster.status.closing import closure_history
from etcdmesos.cluster.status.corruption import corruption_history
from etcdmesos.cluster.status.defrag import defrag_changes
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.cluster.status.ignored_flags import ignored_flag_history
from etcdmesos.cluster.status.leftovers import leftover_history
from etcdmesos.cluster.status.performance import slow_leader_history
from etcdmesos.cluster.status.progress import describe_planned_work
from etcdmesos.cluster.status.reseed import reseed_history
from etcdmesos.cluster.status.restore import restore_history
from etcdmesos.cluster.status.schedulers import scheduler_history
from etcdmesos.cluster.status.timelines import timeline_history
from etcdmesos.cluster.status.verdict import verdict_history
from etcdmesos.cluster.status.why import reasons
from etcdmesos.cluster.storage.volumes import volumes_lost_with_agents
from etcdmesos.mesos.tasks import ALIVE, PRESUMED_GONE, TaskStatus
from etcdmesos.protocol.sandbox import lacks_data
from etcdmesos.statemachine.step import Event, RecordLoaded
from etcdmesos.statemachine.step import Step as StepResult

_LEADERSHIP_EVENTS = (e.LeadershipGained, e.LeadershipSuspended, e.LeadershipLost, e.LeaderSeen)
_MASTER_EVENTS = (e.Subscribed, e.Disconnected, e.FrameworkRefused)
_RECORD_EVENTS = (e.RecordUnavailable, e.RecordPutAside, e.SaveFailed)
_CHANGE_TEXTS = {
    ChangeKind.ADD: ("adding {} as a learner", "added {} as a learner"),
    ChangeKind.PROMOTE: ("promoting {} to voter", "promoted {} to voter"),
    ChangeKind.REMOVE: ("removing {} from the cluster", "removed {} from the cluster"),
}
"""The texts for a membership change that is in progress, and for one that is done."""
_MEMBER_STEP_TEXTS = {
    Step.ADDING: "being added",
    Step.LAUNCHING: "being launched",
    Step.JOINING: "joining",
    Step.VOTER: "a voter",
    Step.REMOVING: "being removed",
}


def history_of(
    event: Event, before: Model, step: StepResult[Model, Record], now: float
) -> list[HistoryEntry]:
    """Return the history entries for the step in which `event` was applied to `before`."""
    # Do not report the contents of a loaded record: the scheduler that saved it has done so.
    loaded_record = event.record if isinstance(event, RecordLoaded) else None
    record_changed = step.model.record is not before.record
    baseline = (
        evolve(before, record=loaded_record)
        if loaded_record is not None and record_changed
        else before
    )
    return [
        *_event_history(event, before, now),
        *_certificate_refusal_history(event, before),
        *_repair_history(before, step.model),
        *_record_history(baseline.record, step.model.record),
        *_rebuild_history(baseline, step.model),
        *corruption_history(baseline, step.model),
        *leftover_history(baseline.record, step.model),
        *_lost_volume_history(baseline, step.model),
        *_command_history(step),
        *backup_history(before, step.model),
        *timeline_history(before, step.model),
        *ignored_flag_history(event, before, step.model),
        *scheduler_history(before, step.model),
        *restore_history(baseline, step.model),
        *closure_history(before, step.model, now),
        *_launch_blocker_history(before, step.model),
        *_defrag_history(before, step.model),
        *slow_leader_history(before, step.model),
        *_etcd_leader_history(before, step.model),
        *_phase_history(before, step.model, now),
        *verdict_history(before, step.model, now),
    ]


def _certificate_refusal_history(event: Event, before: Model) -> Iterator[HistoryEntry]:
    """Yield a warning if an executor requested a certificate that is not its own."""
    if blocker := certificate_request_blocker(event, before):
        yield HistoryEntry(
            kind=HistoryKind.FAILURE, text=str(blocker), warning=True, topic=str(blocker.code)
        )


def _repair_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield the reason for a removal or promotion that has just begun."""
    reason = after.membership.repair_reason
    if reason is not None and reason != before.membership.repair_reason:
        text = join_reasons([reason])
        yield HistoryEntry(kind=HistoryKind.MEMBER, text=text, reason=str(reason.code))


def _rebuild_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield the size and the source of the settings when a lost record has been rebuilt."""
    if before.record.awaits_rebuild and after.record.served:
        reason = rebuilt_reason(after.record)
        text, code = str(reason), str(reason.code)
        yield HistoryEntry(kind=HistoryKind.RECORD, text=text, warning=True, reason=code)


def rebuilt_reason(record: Record) -> Reason:
    """Return the result of a rebuild."""
    is_unknown = record.settings_unknown_before
    code = Code.RECORD_REBUILT if is_unknown else Code.RECORD_REBUILT_WITH_SETTINGS
    return Reason(code, size=record.target_size)


def _lost_volume_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield a warning for volumes that were dropped because their agents were marked as gone."""
    for reason in volumes_lost_with_agents(before.record, after):
        text = str(reason)
        code = str(reason.code)
        yield HistoryEntry(kind=HistoryKind.LEFTOVER, text=text, warning=True, reason=code)


def _defrag_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield a history entry if a defragmentation has begun, finished a member, or ended."""
    for reason, warning in defrag_changes(before, after):
        text = join_reasons([reason])
        code = str(reason.code)
        topic = code if warning else ""
        yield HistoryEntry(
            kind=HistoryKind.DEFRAG, text=text, warning=warning, reason=code, topic=topic
        )


def _launch_blocker_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield a warning when a new blocker keeps members from being launched.

    Each blocker is reported once.  Standby schedulers report it too.
    """
    reason = launch_blocker(after)
    if reason is None or reason.code is Code.ETCD_LOG_UNKNOWN:
        return  # ETCD_LOG_UNKNOWN is temporary: the executors have just been asked
    if reason != launch_blocker(before):
        code = str(reason.code)
        yield HistoryEntry(
            kind=HistoryKind.LAUNCH, text=str(reason), warning=True, reason=code, topic=code
        )


def _phase_history(before: Model, after: Model, now: float) -> Iterator[HistoryEntry]:
    """Yield an entry if the cluster has entered another phase."""
    if after.phase == before.phase:
        return
    phase_reasons = reasons(after, now)
    availability = after.availability
    explanation = describe_planned_work(after, now) or join_reasons(phase_reasons)
    text = f"{before.phase} -> {after.phase}: {explanation}"
    about: dict[str, str | bool] = {"phase": after.phase}
    # "serving" means that a quorum commits proposals.  Leave it out while that is unknown.
    if availability.commits or availability.state is not State.UNKNOWN:
        about["serving"] = availability.commits
    yield HistoryEntry(
        kind=HistoryKind.PHASE, text=text, reason=str(phase_reasons[0].code), about=about
    )


def _etcd_leader_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield an entry if etcd has elected a new leader or has lost its leader."""
    old_term, old_leader = _term_and_leader(before)
    term, leader = _term_and_leader(after)
    # Terms start again after a reseed or a restore.
    if before.record.cluster_id != after.record.cluster_id:
        old_term = 0
    if old_leader and not leader:
        text = f"{old_leader} is no longer the leader"
    elif leader and (term > old_term or not old_leader):
        old_leader_note = f" (was {old_leader})" if old_leader else ""
        text = f"{leader} is the leader in term {term}{old_leader_note}"
    else:
        return
    yield HistoryEntry(kind=HistoryKind.LEADER, text=text, about={"member": leader})


def _term_and_leader(model: Model) -> tuple[int, str]:
    """Return the highest raft term in which a member named a leader, and that leader's name.

    A member that lags may still name the previous leader, so lower terms are ignored.  The name is
    "" if the leader is dead or has no quorum, or while a reseed or restore starts a new cluster.
    """
    reports = [view.latest for view in model.member_views.values() if view.latest is not None]
    own_reports = [
        report
        for report in reports
        if report.cluster_id == model.record.cluster_id and report.leader
    ]
    term, leader = max(((report.term, report.leader) for report in own_reports), default=(0, ""))
    cluster_down = model.availability.state is State.DOWN and not model.availability.commits
    if cluster_down or seed_of(model.record) is not None:
        return term, ""
    live_name_by_id = {
        m.id: m.name for m in model.record.members if m.id and not model.has_exited(m)
    }
    return term, live_name_by_id.get(leader, "")


def _event_history(event: Event, before: Model, now: float) -> Iterator[HistoryEntry]:
    """Yield the entries that describe the event itself, such as a task update or a failure."""
    if isinstance(event, e.TaskUpdated):
        yield from _task_update_history(event, before, now)
    elif isinstance(event, e.LastWordsRead):
        stderr_note = f"its stderr ends with: {event.text}" if event.text else "its stderr is empty"
        text = f"{event.status.task_id} exited without a reason; {stderr_note}"
        yield HistoryEntry(kind=HistoryKind.TASK, text=text, warning=True)
    elif isinstance(event, e.SandboxListed) and lacks_data(event.entries):
        text = f"the sandbox of {event.task_id} has no data, according to its agent"
        yield HistoryEntry(kind=HistoryKind.TASK, text=text, warning=True)
    elif isinstance(event, _LEADERSHIP_EVENTS):
        yield _event_entry(HistoryKind.LEADERSHIP, event)
    elif isinstance(event, _MASTER_EVENTS):
        yield _event_entry(HistoryKind.MASTER, event)
    elif isinstance(event, _RECORD_EVENTS):
        yield _event_entry(HistoryKind.RECORD, event)
    elif isinstance(event, e.CommandFailed | e.CommandUnknown):
        command = event.command
        if not isinstance(command, c.ProbeMember | c.ProbeProgress | c.ListSandbox):
            yield _failure_entry(event)


def _failure_entry(event: e.CommandFailed | e.CommandUnknown) -> HistoryEntry:
    """Return the warning for a command that has not succeeded, with its member or task."""
    command = event.command
    outcome = "failed" if isinstance(event, e.CommandFailed) else "has an unknown result"
    target = getattr(command, "member", "") or getattr(command, "task_id", "")
    topic = f"{type(command).__name__} {outcome}" + (f" for {target}" if target else "")
    text = f"{topic}: {_single_line(event.reason)}"
    return HistoryEntry(kind=HistoryKind.FAILURE, text=text, warning=True, topic=topic)


def _task_update_history(event: e.TaskUpdated, before: Model, now: float) -> Iterator[HistoryEntry]:
    """Yield an entry if a task's state or health has changed.  Unplanned failures are warnings."""
    status = event.status
    previous = before.tasks.get(status.task_id)
    # Reconciliation repeats known states every few minutes.
    state_and_health = (status.state, status.healthy)
    if previous is not None and (previous.state, previous.healthy) == state_and_health:
        return
    is_own_task = (
        before.record.member_of_task(status.task_id) is not None
        or status.task_id in before.pending_kills
    )
    # The tasks of former members are reconciled repeatedly for as long as their volumes exist.
    # Skip those replies, which have no UUID, unless the task is alive.
    if not (is_own_task or status.uuid or status.state in ALIVE):
        return
    text = _describe_task_status(status)
    warning = _is_unplanned_failure(before, status, now)
    topic = f"{status.task_id} {state_and_health}"
    yield HistoryEntry(kind=HistoryKind.TASK, text=text, warning=warning, topic=topic)


def _describe_task_status(status: TaskStatus) -> str:
    """Describe a task's state, health and message in one line."""
    text = f"{status.task_id} is {status.state.value}"
    if status.healthy is not None:
        text += ", healthy" if status.healthy else ", unhealthy"
    if status.message:
        text += f": {_single_line(status.message)}"
    return text


def _is_unplanned_failure(model: Model, status: TaskStatus, now: float) -> bool:
    """Return whether a task that should run is failing, other than by starting after a restart."""
    owner = model.record.member_of_task(status.task_id)
    if owner is not None and status.state in ALIVE and is_starting_after_restart(model, owner, now):
        return False
    is_failing = status.terminal or status.unreachable or status.healthy is False
    return is_failing and _is_expected_to_run(status.task_id, model.record)


def _is_expected_to_run(task_id: str, record: Record) -> bool:
    """Return whether the task should be running, so that its exit or bad health is a failure."""
    owner = record.member_of_task(task_id)
    if owner is None or record.uninstalling:
        return False
    return not owner.restart_reason and owner.name != member_in_planned_removal(record)


def _event_entry(kind: HistoryKind, event: Event) -> HistoryEntry:
    """Return an entry with the event's class name in words, followed by its details."""
    details = [
        str(value)
        for name in ("reason", "holder", "message", "master", "name")
        if (value := getattr(event, name, ""))
    ]
    title = _camel_case_to_words(type(event).__name__)
    quotes_error = getattr(event, "reason", "") or getattr(event, "message", "")
    return HistoryEntry(
        kind=kind,
        text=f"{title}: {_single_line('; '.join(details))}" if details else title,
        warning=not isinstance(event, e.LeadershipGained | e.Subscribed),
        topic=title if quotes_error else "",
    )


def _camel_case_to_words(name: str) -> str:
    """Turn a name such as `LeadershipLost` into `leadership lost`."""
    return "".join(f" {letter.lower()}" if letter.isupper() else letter for letter in name).strip()


def _single_line(text: str) -> str:
    return " ".join(text.split())


def _record_history(before: Record, after: Record) -> Iterator[HistoryEntry]:
    """Yield entries for changes to the record: members, membership changes and reseeds."""
    if before is after:
        return
    old_members = {member.name: member for member in before.members}
    for member in after.members:
        old_member = old_members.get(member.name)
        if old_member is None or old_member.step is not member.step:
            host_note = "" if old_member else f" on {member.hostname}"
            text = f"{member.name} is {_MEMBER_STEP_TEXTS[member.step]}{host_note}"
            yield HistoryEntry(kind=HistoryKind.MEMBER, text=text)
        if old_member is not None:
            yield from _presumed_death_history(old_member, member)
    yield from _membership_change_history(before, after)
    yield from reseed_history(before, after)


def _presumed_death_history(before: Member, after: Member) -> Iterator[HistoryEntry]:
    """Yield a warning if a member is presumed dead without proof, or turns out to be alive."""
    old_end_states = {task.id: task.final_state for task in before.tasks}
    for task in after.tasks:
        if task.final_state == old_end_states.get(task.id, ""):
            continue
        if not task.final_state:
            text = f"{after.name} was considered dead, but is still running"
        elif task.final_state in [state.value for state in PRESUMED_GONE]:
            text = (
                f"{after.name} is considered dead ({task.final_state}) because it does not answer"
            )
        else:
            continue
        yield HistoryEntry(kind=HistoryKind.MEMBER, text=text, warning=True)


def _membership_change_history(before: Record, after: Record) -> Iterator[HistoryEntry]:
    """Yield entries for a membership change that has finished or stopped, and for a new one."""
    old = before.change
    new = after.change
    if old and new and _is_same_change(old, new):
        return
    if old is not None:
        in_progress_text, done_text = (
            text.format(_changed_member_name(old)) for text in _CHANGE_TEXTS[old.kind]
        )
        if before.generation == after.generation and _change_succeeded(old, after):
            # "repair" lists the entry among the actions in an incident's report.
            yield HistoryEntry(kind=HistoryKind.CHANGE, text=done_text, about={"repair": done_text})
        else:
            yield HistoryEntry(kind=HistoryKind.CHANGE, text=f"stopped {in_progress_text}")
    if new is not None:
        in_progress_template, _done_template = _CHANGE_TEXTS[new.kind]
        text = in_progress_template.format(_changed_member_name(new))
        yield HistoryEntry(kind=HistoryKind.CHANGE, text=text)


def _is_same_change(old: MembershipChange, new: MembershipChange) -> bool:
    """Return whether both changes do the same thing to the same member."""
    return old.kind == new.kind and _changed_member_name(old) == _changed_member_name(new)


def _changed_member_name(change: MembershipChange) -> str:
    """Return the name of the member that `change` affects, or its etcd ID if it has no name."""
    return change.member or f"member {change.id}"


def _change_succeeded(change: MembershipChange, after: Record) -> bool:
    """Return whether the record shows that the membership change has taken effect."""
    member = after.member(change.member)
    if member is None or member.step is Step.REMOVING:
        return change.kind is ChangeKind.REMOVE
    if change.kind is ChangeKind.PROMOTE:
        return member.role is Role.VOTER
    return change.kind is ChangeKind.ADD and bool(member.id)


def _command_history(step: StepResult[Model, Record]) -> Iterator[HistoryEntry]:
    """Yield entries for the step's commands that launch or stop a task, or stop an executor."""
    for command in step.commands:
        if isinstance(command, c.Launch):
            for task in command.tasks:
                yield _launch_entry(step.model.record, task.id, task.agent_id)
        elif isinstance(command, c.Kill):
            text = f"stopping task {command.task_id}"
            warning = _is_expected_to_run(command.task_id, step.model.record)
            yield HistoryEntry(kind=HistoryKind.END, text=text, warning=warning)
        elif isinstance(command, c.Shutdown):
            text = f"shutting down executor {command.executor_id}"
            yield HistoryEntry(kind=HistoryKind.END, text=text, warning=True)


def _launch_entry(record: Record, task_id: str, agent_id: str) -> HistoryEntry:
    """Return the entry for the launch of a task.  A member's restart counts as a repair."""
    text = f"launching {task_id} on agent {agent_id}"
    member = record.member_of_task(task_id)
    is_restart = task_number(task_id) > 1
    about = {"repair": f"restarted {member.name} with its data"} if member and is_restart else {}
    return HistoryEntry(kind=HistoryKind.LAUNCH, text=text, about=about)

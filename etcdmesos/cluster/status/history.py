"""The history: what happened in a step, in the few lines that people read first.

The log, GET /v1/events and `etcd-mesos-ctl events` have them.  They come from comparing the model
before and after the step; nothing is decided here, and nothing parses the texts.  Probes and timers
are not mentioned unless they change something that is.
"""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.certificates import objection_to_certificate
from etcdmesos.cluster.health.assessment import assess, undecided
from etcdmesos.cluster.membership.departure import departing
from etcdmesos.cluster.membership.newcomers import barred
from etcdmesos.cluster.reason import Code, sentence
from etcdmesos.cluster.state.commands import Kill, Launch, ProbeMember, ProbeProgress, Shutdown
from etcdmesos.cluster.state.events import (
    CommandFailed,
    CommandUnknown,
    Disconnected,
    FrameworkRefused,
    LastWordsRead,
    LeaderSeen,
    LeadershipGained,
    LeadershipLost,
    LeadershipSuspended,
    RecordPutAside,
    RecordUnavailable,
    SaveFailed,
    Subscribed,
    TaskUpdated,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Change, Member, Record, Step
from etcdmesos.cluster.status.backups import backup_news
from etcdmesos.cluster.status.closing import closure_news
from etcdmesos.cluster.status.corruption import corruption_news
from etcdmesos.cluster.status.disks import slow_leader_news
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.cluster.status.ignored_flags import flag_news
from etcdmesos.cluster.status.leftovers import leftover_news
from etcdmesos.cluster.status.progress import defrag_news
from etcdmesos.cluster.status.recovery import reseed_news, restore_news
from etcdmesos.cluster.status.why import reasons, why
from etcdmesos.cluster.volumes import gone_with_agents
from etcdmesos.mesos.tasks import ALIVE, HEARSAY
from etcdmesos.statemachine.step import Event
from etcdmesos.statemachine.step import Step as Taken

_LEADERSHIP = (LeadershipGained, LeadershipSuspended, LeadershipLost, LeaderSeen)
_MASTER = (Subscribed, Disconnected, FrameworkRefused)
_RECORD = (RecordUnavailable, RecordPutAside, SaveFailed)
_WITH_OR_WITHOUT_QUORUM = ("degraded", "reconfiguring", "paused", "closed")
_STEPS = {
    Step.ADDING: "being added",
    Step.LAUNCHING: "being launched",
    Step.JOINING: "joining",
    Step.VOTER: "a voter",
    Step.REMOVING: "being removed",
}


def history_of(
    event: Event, before: Model, step: Taken[Model, Record], now: float
) -> list[HistoryEntry]:
    """What `event` changed, `before` being the model that it met at `now`."""
    return [
        *_heard(event, before),
        *_refused(event, before),
        *_recorded(before.record, step.model.record),
        *corruption_news(before, step.model),
        *leftover_news(before.record, step.model),
        *_of_volumes(before, step.model),
        *_asked(step),
        *_backed_up(before, step.model),
        *flag_news(event, before, step.model),
        *_restored(before, step.model),
        *closure_news(before, step.model, now),
        *_of_newcomers(before, step.model),
        *_defragmented(before, step.model),
        *slow_leader_news(before, step.model),
        *_led(before, step.model),
        *_phase(before, step.model, now),
    ]


def _refused(event: Event, before: Model) -> Iterator[HistoryEntry]:
    """That an executor asked for a certificate that is not its own."""
    if text := objection_to_certificate(event, before):
        yield HistoryEntry(kind=HistoryKind.FAILURE, text=text, warning=True)


def _of_volumes(before: Model, after: Model) -> Iterator[HistoryEntry]:
    for reason in gone_with_agents(before.record, after):
        text, code = str(reason), str(reason.code)
        yield HistoryEntry(kind=HistoryKind.LEFTOVER, text=text, warning=True, reason=code)


def _backed_up(before: Model, after: Model) -> Iterator[HistoryEntry]:
    for text, warning in backup_news(before, after):
        yield HistoryEntry(kind=HistoryKind.BACKUP, text=text, warning=warning)


def _defragmented(before: Model, after: Model) -> Iterator[HistoryEntry]:
    for reason, warning in defrag_news(before, after):
        text, code = sentence([reason]), str(reason.code)
        yield HistoryEntry(kind=HistoryKind.DEFRAG, text=text, warning=warning, reason=code)


def _restored(before: Model, after: Model) -> Iterator[HistoryEntry]:
    for text, warning in restore_news(before, after):
        yield HistoryEntry(kind=HistoryKind.RESTORE, text=text, warning=warning)


def _of_newcomers(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """That no member can be launched: said once, and by standbys, too."""
    reason = barred(after)
    if reason is None or reason.code is Code.ETCD_LOG_UNKNOWN:
        return  # executors have just been asked
    if reason != barred(before):
        code = str(reason.code)
        yield HistoryEntry(kind=HistoryKind.LAUNCH, text=str(reason), warning=True, reason=code)


def _phase(before: Model, after: Model, now: float) -> Iterator[HistoryEntry]:
    if after.phase != before.phase:
        told = reasons(after, now)
        text = f"{before.phase} -> {after.phase}: {sentence(told)}"
        code, state = str(told[0].code), assess(after, now)
        about: dict[str, str | bool] = {"phase": after.phase}
        if not undecided(after, state, now):
            about["serving"] = state.serving
        yield HistoryEntry(kind=HistoryKind.PHASE, text=text, reason=code, about=about)


def turned(model: Model, now: float, said: bool | None) -> HistoryEntry | None:
    """That clients are served no more, or again, within one phase, if that is not what was `said`
    last."""
    if not model.in_charge or model.phase not in _WITH_OR_WITHOUT_QUORUM:
        return None
    state = assess(model, now)
    if state.serving is said or undecided(model, state, now):
        return None
    about: dict[str, str | bool] = {"phase": model.phase, "serving": state.serving}
    return HistoryEntry(
        kind=HistoryKind.PHASE,
        text=f"{model.phase}, {'serving' if state.serving else 'not serving'}: {why(model, now)}",
        warning=not state.serving,
        about=about,
    )


def _led(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """That another member leads etcd."""
    if before.views is after.views and before.record is after.record:
        return
    (former, was), (term, leader) = _leader(before), _leader(after)
    if term > former:
        text = f"{leader} leads since term {term}" + (f" (was {was})" if was else "")
        yield HistoryEntry(kind=HistoryKind.LEADER, text=text, about={"member": leader})


def _leader(model: Model) -> tuple[int, str]:
    """The highest term in which a member named a leader, and that leader's name; a member that is
    behind may still name the previous one."""
    names = {member.id: member.name for member in model.record.members if member.id}
    said = [view.latest for view in model.views.values() if view.latest is not None]
    ours = [one for one in said if one.cluster_id == model.record.cluster_id]
    return max(((x.term, names[x.leader]) for x in ours if x.leader in names), default=(0, ""))


def _heard(event: Event, before: Model) -> Iterator[HistoryEntry]:
    if isinstance(event, TaskUpdated):
        yield from _task(event, before)
    elif isinstance(event, LastWordsRead):
        said = f"its stderr ends with: {event.text}" if event.text else "its stderr is empty"
        text = f"{event.status.task_id} did not say why it ended; {said}"
        yield HistoryEntry(kind=HistoryKind.TASK, text=text, warning=True)
    elif isinstance(event, _LEADERSHIP):
        gained = isinstance(event, LeadershipGained)
        yield HistoryEntry(kind=HistoryKind.LEADERSHIP, text=_said(event), warning=not gained)
    elif isinstance(event, _MASTER):
        warning = not isinstance(event, Subscribed)
        yield HistoryEntry(kind=HistoryKind.MASTER, text=_said(event), warning=warning)
    elif isinstance(event, _RECORD):
        yield HistoryEntry(kind=HistoryKind.RECORD, text=_said(event), warning=True)
    elif isinstance(event, CommandFailed | CommandUnknown):
        command = event.command
        if not isinstance(command, ProbeMember | ProbeProgress):
            how = "failed" if isinstance(event, CommandFailed) else "may have been carried out"
            text = f"{type(command).__name__} {how}: {_line(event.reason)}"
            yield HistoryEntry(kind=HistoryKind.FAILURE, text=text, warning=True)


def _task(event: TaskUpdated, before: Model) -> Iterator[HistoryEntry]:
    status = event.status
    known = before.tasks.get(status.task_id)
    # Reconciliation repeats known states every few minutes.
    if known is not None and (known.state, known.healthy) == (status.state, status.healthy):
        return
    ours = before.record.owner(status.task_id) is not None or status.task_id in before.kills
    # Tasks of former members are asked for again and again, as long as their volumes are left.
    if not (ours or status.uuid or status.state in ALIVE):
        return
    health = "" if status.healthy is None else ", healthy" if status.healthy else ", unhealthy"
    said = f": {_line(status.message)}" if status.message else ""
    text = f"{status.task_id} is {status.state.value}{health}{said}"
    ails = status.over or status.out_of_reach or status.healthy is False
    warning = ails and _missed(status.task_id, before.record)
    yield HistoryEntry(kind=HistoryKind.TASK, text=text, warning=warning)


def _missed(task_id: str, record: Record) -> bool:
    """Whether somebody should look if that task ends: not if that was ordered, or decided."""
    owner = next((m for m in record.members if any(t.id == task_id for t in m.tasks)), None)
    if owner is None or record.uninstalling:
        return False
    return owner.name != departing(record) and not owner.renewal


def _said(event: Event) -> str:
    """The event's name in words, and its details."""
    told = [
        str(value)
        for name in ("reason", "holder", "message", "master", "name")
        if (value := getattr(event, name, ""))
    ]
    words = _words(type(event).__name__)
    return f"{words}: {_line('; '.join(told))}" if told else words


def _words(name: str) -> str:
    """`LeadershipLost` as `leadership lost`."""
    return "".join(f" {letter.lower()}" if letter.isupper() else letter for letter in name).strip()


def _line(text: str) -> str:
    return " ".join(text.split())


def _recorded(before: Record, after: Record) -> Iterator[HistoryEntry]:
    if before is after:
        return
    known = {member.name: member for member in before.members}
    for member in after.members:
        was = known.get(member.name)
        if was is None or was.step is not member.step:
            place = "" if was else f" on {member.hostname}"
            text = f"{member.name} is {_STEPS[member.step]}{place}"
            yield HistoryEntry(kind=HistoryKind.MEMBER, text=text)
        if was is not None:
            yield from _ends(was, member)
    if before.change != after.change:
        yield from _change(before.change, after.change)
    had, has = not before.quorum_lost_at, not after.quorum_lost_at
    about = {} if had is has else {"quorum": has}
    sets_back = after.reseed is not None and after.reseed.point is not None
    kind = HistoryKind.RESTORE if sets_back else HistoryKind.RESEED
    for text, warning in reseed_news(before, after):
        yield HistoryEntry(kind=kind, text=text, warning=warning, about=about)


def _ends(before: Member, after: Member) -> Iterator[HistoryEntry]:
    """Ends that no status update proved: a member counts as dead, or turns out to be alive."""
    known = {task.id: task.ended for task in before.tasks}
    for task in after.tasks:
        if task.ended == known.get(task.id, ""):
            continue
        if not task.ended:
            text = f"{after.name} was taken for dead, but is running after all"
        elif task.ended in [state.value for state in HEARSAY]:
            text = f"{after.name} counts as dead ({task.ended}), as it does not answer"
        else:
            continue
        yield HistoryEntry(kind=HistoryKind.MEMBER, text=text, warning=True)


def _change(before: Change | None, after: Change | None) -> Iterator[HistoryEntry]:
    if before is not None and (after is None or _about(after) != _about(before)):
        yield HistoryEntry(kind=HistoryKind.CHANGE, text=f"{_about(before)}: over")
    if after is not None and (before is None or _about(after) != _about(before)):
        yield HistoryEntry(kind=HistoryKind.CHANGE, text=f"{_about(after)}: begun")


def _about(change: Change) -> str:
    return f"{change.kind.value} {change.member or change.id}"


def _asked(step: Taken[Model, Record]) -> Iterator[HistoryEntry]:
    for command in step.commands:
        if isinstance(command, Launch):
            for task in command.tasks:
                text = f"{task.id} on agent {task.agent_id}"
                yield HistoryEntry(kind=HistoryKind.LAUNCH, text=text)
        elif isinstance(command, Kill):
            text, warning = f"kills {command.task_id}", _missed(command.task_id, step.model.record)
            yield HistoryEntry(kind=HistoryKind.END, text=text, warning=warning)
        elif isinstance(command, Shutdown):
            text = f"shuts executor {command.executor_id} down"
            yield HistoryEntry(kind=HistoryKind.END, text=text, warning=True)

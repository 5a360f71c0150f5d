"""The history: what happened in a step, in the few lines that people read first.

The log, GET /v1/events and `etcd-mesos-ctl events` have them.  They come from comparing the model
before and after the step; nothing is decided here, and nothing parses the texts.  Probes and timers
are not mentioned unless they change something that is.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from etcdmesos.cluster.certificates import certificate_request_blocker
from etcdmesos.cluster.health.availability import returning
from etcdmesos.cluster.membership.departure import departing
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.reason import Code, sentence
from etcdmesos.cluster.state.availability import State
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
from etcdmesos.cluster.state.record import Change, ChangeKind, Member, Record, Role, Step, number_of
from etcdmesos.cluster.status.backups import backup_news
from etcdmesos.cluster.status.closing import closure_news
from etcdmesos.cluster.status.corruption import corruption_news
from etcdmesos.cluster.status.defrag import defrag_news
from etcdmesos.cluster.status.disks import slow_leader_news
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.cluster.status.ignored_flags import flag_news
from etcdmesos.cluster.status.leftovers import leftover_news
from etcdmesos.cluster.status.progress import planned_work
from etcdmesos.cluster.status.reseed import reseed_news
from etcdmesos.cluster.status.restore import restore_news
from etcdmesos.cluster.status.schedulers import scheduler_news
from etcdmesos.cluster.status.timelines import timeline_news
from etcdmesos.cluster.status.verdict import verdict_news
from etcdmesos.cluster.status.why import reasons
from etcdmesos.cluster.volumes import gone_with_agents
from etcdmesos.mesos.tasks import ALIVE, HEARSAY
from etcdmesos.statemachine.step import Event, RecordLoaded
from etcdmesos.statemachine.step import Step as Taken

_LEADERSHIP = (LeadershipGained, LeadershipSuspended, LeadershipLost, LeaderSeen)
_MASTER = (Subscribed, Disconnected, FrameworkRefused)
_RECORD = (RecordUnavailable, RecordPutAside, SaveFailed)
_CHANGES = {
    ChangeKind.ADD: ("adding {} as a learner", "added {} as a learner"),
    ChangeKind.PROMOTE: ("promoting {} to voter", "promoted {} to voter"),
    ChangeKind.REMOVE: ("removing {} from the cluster", "removed {} from the cluster"),
}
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
    # What a loaded record contains is not news: the scheduler that saved it has reported it.
    loaded = event.record if isinstance(event, RecordLoaded) else None
    taken = step.model.record is not before.record
    known = evolve(before, record=loaded) if loaded is not None and taken else before
    return [
        *_heard(event, before, now),
        *_refused(event, before),
        *_recorded(known.record, step.model.record),
        *corruption_news(known, step.model),
        *leftover_news(known.record, step.model),
        *_of_volumes(known, step.model),
        *_asked(step),
        *_backed_up(before, step.model),
        *timeline_news(before, step.model),
        *flag_news(event, before, step.model),
        *scheduler_news(before, step.model),
        *restore_news(known, step.model),
        *closure_news(before, step.model, now),
        *_of_newcomers(before, step.model),
        *_defragmented(before, step.model),
        *slow_leader_news(before, step.model),
        *_led(before, step.model),
        *_phase(before, step.model, now),
        *verdict_news(before, step.model, now),
    ]


def _refused(event: Event, before: Model) -> Iterator[HistoryEntry]:
    """That an executor asked for a certificate that is not its own."""
    if blocker := certificate_request_blocker(event, before):
        yield HistoryEntry(kind=HistoryKind.FAILURE, text=str(blocker), warning=True)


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


def _of_newcomers(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """That no member can be launched: said once, and by standbys, too."""
    reason = launch_blocker(after)
    if reason is None or reason.code is Code.ETCD_LOG_UNKNOWN:
        return  # executors have just been asked
    if reason != launch_blocker(before):
        code = str(reason.code)
        yield HistoryEntry(kind=HistoryKind.LAUNCH, text=str(reason), warning=True, reason=code)


def _phase(before: Model, after: Model, now: float) -> Iterator[HistoryEntry]:
    if after.phase == before.phase:
        return
    why, found = reasons(after, now), after.availability
    text = f"{before.phase} -> {after.phase}: {planned_work(after, now) or sentence(why)}"
    about: dict[str, str | bool] = {"phase": after.phase}
    if found.commits or found.state is not State.UNKNOWN:
        about["serving"] = found.commits
    yield HistoryEntry(kind=HistoryKind.PHASE, text=text, reason=str(why[0].code), about=about)


def _led(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """That etcd has a new leader, or none."""
    (former, was), (term, leader) = _leader(before), _leader(after)
    # Terms start again after a reseed or a restore.
    if before.record.cluster_id != after.record.cluster_id:
        former = 0
    if was and not leader:
        text = f"{was} is no longer the leader"
    elif leader and (term > former or not was):
        text = f"{leader} is the leader in term {term}" + (f" (was {was})" if was else "")
    else:
        return
    yield HistoryEntry(kind=HistoryKind.LEADER, text=text, about={"member": leader})


def _leader(model: Model) -> tuple[int, str]:
    """The highest term in which a member named a leader, and that leader's name; "" if it is dead
    or has no quorum.  A member that is behind may still name the previous leader."""
    answers = [view.latest for view in model.views.values() if view.latest is not None]
    ours = [one for one in answers if one.cluster_id == model.record.cluster_id and one.leader]
    term, leader = max(((one.term, one.leader) for one in ours), default=(0, ""))
    stopped = model.availability.state is State.DOWN and not model.availability.commits
    if stopped or seed_of(model.record) is not None:
        return term, ""
    names = {m.id: m.name for m in model.record.members if m.id and not model.ended(m)}
    return term, names.get(leader, "")


def _heard(event: Event, before: Model, now: float) -> Iterator[HistoryEntry]:
    if isinstance(event, TaskUpdated):
        yield from _task(event, before, now)
    elif isinstance(event, LastWordsRead):
        said = f"its stderr ends with: {event.text}" if event.text else "its stderr is empty"
        text = f"{event.status.task_id} exited without a reason; {said}"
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
            how = "failed" if isinstance(event, CommandFailed) else "has an unknown result"
            text = f"{type(command).__name__} {how}: {_line(event.reason)}"
            yield HistoryEntry(kind=HistoryKind.FAILURE, text=text, warning=True)


def _task(event: TaskUpdated, before: Model, now: float) -> Iterator[HistoryEntry]:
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
    owner = before.record.owner(status.task_id)
    starting = owner is not None and status.state in ALIVE and returning(before, owner, now)
    warning = ails and not starting and _unplanned(status.task_id, before.record)
    yield HistoryEntry(kind=HistoryKind.TASK, text=text, warning=warning)


def _unplanned(task_id: str, record: Record) -> bool:
    """Whether it is a failure if that task stops or is unhealthy."""
    owner = record.owner(task_id)
    if owner is None or record.uninstalling:
        return False
    return not owner.renewal and owner.name != departing(record)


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
    yield from _change(before, after)
    yield from reseed_news(before, after)


def _ends(before: Member, after: Member) -> Iterator[HistoryEntry]:
    """Ends that no status update proved: a member counts as dead, or turns out to be alive."""
    known = {task.id: task.ended for task in before.tasks}
    for task in after.tasks:
        if task.ended == known.get(task.id, ""):
            continue
        if not task.ended:
            text = f"{after.name} was considered dead, but is still running"
        elif task.ended in [state.value for state in HEARSAY]:
            text = f"{after.name} is considered dead ({task.ended}) because it does not answer"
        else:
            continue
        yield HistoryEntry(kind=HistoryKind.MEMBER, text=text, warning=True)


def _change(before: Record, after: Record) -> Iterator[HistoryEntry]:
    old, new = before.change, after.change
    if old and new and (old.kind, _subject(old)) == (new.kind, _subject(new)):
        return
    if old is not None:
        doing, done = (text.format(_subject(old)) for text in _CHANGES[old.kind])
        if before.generation == after.generation and _succeeded(old, after):
            yield HistoryEntry(kind=HistoryKind.CHANGE, text=done, about={"repair": done})
        else:
            yield HistoryEntry(kind=HistoryKind.CHANGE, text=f"stopped {doing}")
    if new is not None:
        yield HistoryEntry(
            kind=HistoryKind.CHANGE, text=_CHANGES[new.kind][0].format(_subject(new))
        )


def _subject(change: Change) -> str:
    return change.member or f"member {change.id}"


def _succeeded(change: Change, after: Record) -> bool:
    member = after.member(change.member)
    if member is None or member.step is Step.REMOVING:
        return change.kind is ChangeKind.REMOVE
    if change.kind is ChangeKind.PROMOTE:
        return member.role is Role.VOTER
    return change.kind is ChangeKind.ADD and bool(member.id)


def _asked(step: Taken[Model, Record]) -> Iterator[HistoryEntry]:
    for command in step.commands:
        if isinstance(command, Launch):
            for task in command.tasks:
                text = f"launching {task.id} on agent {task.agent_id}"
                member = step.model.record.owner(task.id)
                again = number_of(task.id) > 1
                about = (
                    {"repair": f"restarted {member.name} with its data"} if member and again else {}
                )
                yield HistoryEntry(kind=HistoryKind.LAUNCH, text=text, about=about)
        elif isinstance(command, Kill):
            text = f"stopping task {command.task_id}"
            warning = _unplanned(command.task_id, step.model.record)
            yield HistoryEntry(kind=HistoryKind.END, text=text, warning=warning)
        elif isinstance(command, Shutdown):
            text = f"shutting down executor {command.executor_id}"
            yield HistoryEntry(kind=HistoryKind.END, text=text, warning=True)

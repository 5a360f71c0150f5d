"""What each scheduler process was told, and what it asked for, as oracles remember it.

Every entry comes from an event; nothing here reads a plan of the controller, and nothing is judged.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from attrs import define, field, frozen

from etcdmesos.backups.manifest import Catalogue
from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.requests.declare_dead import declared_dead_statuses
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import ChangeKind, Record, Role, Step
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.etcd.errors import is_access_denied
from etcdmesos.etcd.members import MemberHealth, MemberList
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.mesos.offers import MachineWindow
from etcdmesos.mesos.tasks import ALIVE, PRESUMED_GONE, TaskState
from etcdmesos.protocol.orders import ExecutorState, Report, decode
from etcdmesos.simulation import facts as f
from etcdmesos.statemachine.step import (
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Event,
    RecordLoaded,
)

RECONFIGURES = (c.AddLearner, c.PromoteLearner, c.RemoveMember)
"""Commands that change etcd's member list."""
Reconfigures = c.AddLearner | c.PromoteLearner | c.RemoveMember
FRESH_INTERVALS = 3
"""Probe intervals for which a member's word counts."""
STUCK_SECONDS = 5.0
"""A member that is behind and applies nothing for this long does not serve."""
CORRUPT = "CORRUPT"
STARTED = (TaskState.STARTING, TaskState.RUNNING)


@frozen
class Seen:
    """A member's answer to a probe, and when it came."""

    at: float
    health: MemberHealth


@define
class Told:
    """What one scheduler process was told, and what it did."""

    now: float = 0.0
    """What its clock said when it was last told anything."""
    leads: bool = True
    """That it is the one that may act; without an election it always is."""
    failed_over: bool = False
    """That another scheduler of its framework has subscribed."""
    catalogue: Catalogue | None = None
    """The last list of backups."""
    listing_asked_at: float = float("inf")
    """When it first asked for that list."""
    words: dict[str, Seen] = field(factory=dict)
    """The last answer of each member whose last probe was answered."""
    refuse: set[str] = field(factory=set)
    """Members that live, and refused to say how they are when they were last asked."""
    reports: dict[str, Report] = field(factory=dict)
    """What each task's executor said last."""
    seeding_at: float = 0.0
    """When this process last recorded that a seed is to start."""
    signs_until: float = 0.0
    """When this process last saw the old quorum, or could not look: at least one member has to be
    in reach for that."""
    reached: set[str] = field(factory=set)
    """Tasks whose executors take orders, by their last status."""
    asked_since_write: bool = False
    """A change of etcd's list, since the record was last written by it."""
    subscribed: bool = False
    subscriptions: int = 0
    heard: set[str] = field(factory=set)
    """Tasks heard of in this subscription."""
    state: MasterState | None = None
    """The master's, as read in this subscription."""
    machines: tuple[MachineWindow, ...] = ()
    """On the maintenance schedule, as last read."""
    offered: set[str] = field(factory=set)
    """Offers in hand in this subscription: not used, given back or rescinded."""
    dead: set[str] = field(factory=set)
    """Tasks that anybody called over, or that never began."""
    proven: set[str] = field(factory=set)
    """Of those, the tasks whose end was seen, or that were recorded as ended."""
    abandoned: set[str] = field(factory=set)
    """Tasks whose agent has unregistered."""
    started: set[str] = field(factory=set)
    serving: set[str] = field(factory=set)
    """Tokens of generations of which a member was seen serving."""
    launched: set[str] = field(factory=set)
    alive: set[str] = field(factory=set)
    """Tasks that somebody last vouched for, in this subscription."""
    well: set[str] = field(factory=set)
    """Tasks that were last said to run, by executors that do not say that they are unwell."""
    asked: dict[str, float] = field(factory=dict)
    """When the end of a task was last asked for."""
    asked_first: dict[str, float] = field(factory=dict)
    """And when for the first time."""
    away: dict[str, float] = field(factory=dict)
    """Tasks that nobody vouches for, and since when."""
    seen: dict[str, Seen] = field(factory=dict)
    """The last successful probe of each member."""
    together: dict[str, float] = field(factory=dict)
    """When a member was last seen as one of a quorum under one leader, and was not stuck."""
    stalled_since: dict[str, float] = field(factory=dict)
    """Since when each member's answers have shown a blocked database, or a lag without progress."""
    progress_at: float | None = None
    progress_of: str = ""
    """Through which member."""
    progress_failed_at: float | None = None
    """When a proposal first failed after the last one that was committed."""
    listing: MemberList | None = None
    """etcd's member list as last read."""
    listing_stands: bool = False
    """Nothing was asked to change since that was read."""
    changing: Reconfigures | None = None
    """The change that was asked for and has not ended."""
    rebuilt_epoch: int = 0
    """The epoch of the last record that this process has rebuilt."""
    added: set[str] = field(factory=set)
    """Members that were asked to be added."""

    def saw_catch_up(self, learner: str) -> bool:
        """Whether the learner with that id said that it had all that voters said was committed."""
        words = [one.health for one in self.seen.values()]
        own = next((word for word in words if word.member_id == learner), None)
        if own is None:
            return False
        voters = [
            word for word in words if word.serving_voter and word.cluster_id == own.cluster_id
        ]
        return bool(voters) and all(word.commit_index <= own.applied_index for word in voters)

    def serving_ids(self, settings: Settings) -> set[str]:
        """The ids of members that said lately that they serve as voters."""
        since = self.now - FRESH_INTERVALS * settings.probe_interval - 1e-6
        words = [one.health for one in self.seen.values() if one.at >= since]
        return {word.member_id for word in words if word.serving_voter}

    def corrupt_alarms(self) -> set[str]:
        """The ids in the CORRUPT alarms that members have reported."""
        alarms = (alarm for one in self.seen.values() for alarm in one.health.alarms)
        return {alarm.member_id for alarm in alarms if alarm.kind == CORRUPT}


def hear(told: Told, fact: f.Stepped, settings: Settings) -> None:
    """Take in what the event of a step told its process."""
    event, before, told.now = fact.event, fact.before, fact.now
    saved = fact.step.save
    rebuilding = before.store.rebuilding and not isinstance(event, RecordLoaded)
    if rebuilding and saved is not None and saved.epoch > before.record.epoch:
        told.rebuilt_epoch = saved.epoch
        _take_over(told, saved)
    take = _HEARD.get(type(event))
    if take is not None:
        take(told, event)
    elif isinstance(event, e.MemberProbed):
        _probed(told, event, before, settings)
    elif isinstance(event, e.ProgressMade):
        told.progress_at = told.signs_until = told.now
        told.progress_of, told.progress_failed_at = event.member, None
    elif isinstance(event, e.DeclareDeadAsked) and _accepted(fact):
        # People only say so of members that they have ended.
        ended = {status.task_id for status in declared_dead_statuses(before.record, event.members)}
        told.dead |= ended
        told.proven |= ended
    if isinstance(event, e.TaskUpdated) and event.status.dead:
        owner = before.record.member_of_task(event.status.task_id)
        if owner is not None:
            told.words.pop(owner.name, None)  # it says nothing of what may follow
        if no_quorum(before.record, _stopped(before.record, told.proven)):
            told.progress_at = None  # it was made while there was one
    elif isinstance(event, e.ExecutorSaid):
        stopped = _stopped(before.record, told.proven | _held(told, before.record))
        if told.progress_of in stopped and no_quorum(before.record, stopped):
            told.progress_at = None  # a seed's own would be news of another cluster


def _accepted(fact: f.Stepped) -> bool:
    """Return whether the step accepted an operator's request."""
    return any(isinstance(each, c.AnswerOperator) and each.accepted for each in fact.step.commands)


def _held(told: Told, record: Record) -> set[str]:
    """The tasks that were last said to be held.  A report on an attempt that led to the cluster in
    force came late: its seed has been released since."""
    return {
        task_id
        for task_id, said in told.reports.items()
        if said.standing is ExecutorState.HELD and said.generation > record.generation
    }


def _stopped(record: Record, tasks: set[str]) -> set[str]:
    """The members of which no task runs but `tasks`, which have ended or are held."""
    return {m.name for m in record.members if m.tasks and {task.id for task in m.tasks} <= tasks}


def _probed(told: Told, event: e.MemberProbed, before: Model, settings: Settings) -> None:
    _track_stall(told, event.member, event.health)
    told.seen[event.member] = told.words[event.member] = Seen(told.now, event.health)
    told.refuse.discard(event.member)
    member = before.record.member(event.member)
    if event.health.serving_voter and member and member.step.value != "removing":
        told.serving.add(before.record.cluster_token)
    ours = event.health.cluster_id == before.record.cluster_id
    # A dead leader is named until the next election.
    ended = _stopped(before.record, told.proven)
    over = any(m.id == event.health.leader and m.name in ended for m in before.record.members)
    if names_a_leader(event.health) and ours and not over:
        told.signs_until = told.now
    if event.health.serving_voter:
        _see_together(told, event.health, before.record, settings)


def _track_stall(told: Told, name: str, health: MemberHealth) -> None:
    """Update `stalled_since` with a member's new answer."""
    answers = (health, *(seen.health for seen in told.seen.values()))
    committed = max(a.commit_index for a in answers if a.cluster_id == health.cluster_id)
    advanced = name not in told.seen or told.seen[name].health.applied_index != health.applied_index
    behind = health.applied_index < committed
    if not health.database_blocked and (advanced or not behind):
        told.stalled_since.pop(name, None)
    if health.database_blocked or behind:
        told.stalled_since.setdefault(name, told.now)


def names_a_leader(word: MemberHealth) -> bool:
    """Whether this is a sign of a leader: a learner names the last one for ever."""
    return bool(word.leader) and not word.learner


def _gained(told: Told, _: e.LeadershipGained) -> None:
    told.leads, told.signs_until = True, told.now


def _not_leading(told: Told, _: e.LeadershipSuspended | e.LeadershipLost) -> None:
    told.leads = False


def _refused(told: Told, _: e.FrameworkRefused) -> None:
    told.failed_over = True


def _subscribed(told: Told, _: e.Subscribed) -> None:
    told.subscribed, told.signs_until = True, told.now
    told.subscriptions += 1
    told.heard, told.offered, told.state, told.alive = set(), set(), None, set()


def _disconnected(told: Told, _: e.Disconnected) -> None:
    told.subscribed = False
    told.offered, told.state, told.alive = set(), None, set()


def _state_read(told: Told, event: e.MasterStateRead) -> None:
    if event.subscription == told.subscriptions:
        told.state = event.state


def _catalogue_read(told: Told, event: e.CatalogueRead) -> None:
    told.catalogue = event.catalogue


def _schedule_read(told: Told, event: e.MaintenanceRead) -> None:
    told.machines = event.machines


def _offered(told: Told, event: e.OffersReceived) -> None:
    told.offered |= {offer.id for offer in event.offers}


def _rescinded(told: Told, event: e.OfferRescinded) -> None:
    told.offered.discard(event.offer_id)


def _updated(told: Told, event: e.TaskUpdated) -> None:
    status = event.status
    told.heard.add(status.task_id)
    if status.state is TaskState.ERROR and "duplicate ID" in status.message:
        return  # about a second launch; the task of that ID may well run
    told.alive.discard(status.task_id)
    if status.terminal:
        told.dead.add(status.task_id)
    if status.dead:
        told.proven.add(status.task_id)
    elif status.state in ALIVE and status.task_id not in told.proven:
        told.alive.add(status.task_id)
        told.dead.discard(status.task_id)
        told.abandoned.discard(status.task_id)
    if status.state is TaskState.LOST:
        told.abandoned.add(status.task_id)
    told.well.discard(status.task_id)
    if status.state is TaskState.RUNNING and status.healthy is not False:
        told.well.add(status.task_id)
    if status.state in STARTED:
        told.started.add(status.task_id)
    if status.state in (TaskState.STARTING, TaskState.RUNNING):
        if not told.reached:
            told.signs_until = told.now
        told.reached.add(status.task_id)
    else:
        told.reached.discard(status.task_id)
    if status.unreachable:
        told.away.setdefault(status.task_id, told.now)
    else:
        told.away.pop(status.task_id, None)


def _see_together(told: Told, word: MemberHealth, record: Record, settings: Settings) -> None:
    """A voter has spoken: who says lately what it says?"""
    since = told.now - FRESH_INTERVALS * settings.probe_interval
    voters = [m.name for m in record.members if m.role is Role.VOTER]
    group = [
        name
        for name in voters
        if (one := told.seen.get(name)) is not None
        and one.at >= since
        and one.health.serving_voter
        and (one.health.cluster_id, one.health.leader, one.health.term)
        == (word.cluster_id, word.leader, word.term)
    ]
    if has_quorum(len(group), len(voters)):
        for name in group:
            seen_at = told.seen[name].at
            if seen_at - told.stalled_since.get(name, seen_at) < STUCK_SECONDS:
                told.together[name] = seen_at


def _said(told: Told, event: e.ExecutorSaid) -> None:
    said = decode(event.data)
    if isinstance(said, Report):
        told.reports[said.task_id] = said


def _listed(told: Told, event: e.MembersListed) -> None:
    told.listing = event.members
    told.listing_stands = told.changing is None


def _ended(told: Told, event: CommandDone | CommandFailed | CommandUnknown) -> None:
    if isinstance(event.command, RECONFIGURES):
        told.changing = None


def _failed(told: Told, event: CommandFailed) -> None:
    _ended(told, event)
    if isinstance(event.command, c.ProbeMember):
        told.words.pop(event.command.member, None)
        told.refuse.discard(event.command.member)
        if is_access_denied(event.reason):
            told.refuse.add(event.command.member)
            told.signs_until = told.now
    if isinstance(event.command, c.ProbeProgress) and told.progress_failed_at is None:
        told.progress_failed_at = told.now
    if isinstance(event.command, c.Launch):
        never = {task.id for task in event.command.tasks}
        told.dead |= never
        told.proven |= never


def _loaded(told: Told, event: RecordLoaded[Record]) -> None:
    _take_over(told, event.record)


def _take_over(told: Told, loaded: Record | None) -> None:
    """Take in what a scheduler learns from the record that it has loaded or rebuilt."""
    members = (*loaded.members, *loaded.lost_members) if loaded is not None else ()
    tasks = [task for member in members for task in member.tasks]
    # The others were never launched under that record.
    told.dead &= {task.id for task in tasks}
    told.dead |= {task.id for task in tasks if task.ended}
    told.proven &= told.dead
    told.proven |= {t.id for t in tasks if t.ended and TaskState(t.ended) not in PRESUMED_GONE}
    if loaded is not None and loaded.change is not None:
        told.added.add(loaded.change.member)  # perhaps, by an earlier scheduler


def dead_members(told: Told, record: Record) -> set[str]:
    """The members whose tasks somebody has called over."""
    return {
        m.name for m in record.members if m.tasks and {task.id for task in m.tasks} <= told.dead
    }


def readdressed_members(record: Record) -> set[str]:
    """Return the members whose data has a task at another address than the one that peers use."""
    return {m.name for m in record.members if len(m.tasks) == 1 and m.address != m.host}


def configurations(record: Record) -> list[set[str]]:
    """The voters of every configuration that may be in force."""
    voters = {m.name for m in record.members if m.role is Role.VOTER and m.step is not Step.ADDING}
    voters |= {f"member {one}" for one in record.foreign_voters}
    change = record.change
    if change is None or change.kind is ChangeKind.ADD:
        return [voters]
    subject = {change.member or f"member {change.id}"}
    # A learner that is removed has no vote before, either.
    before = voters if change.kind is ChangeKind.REMOVE else voters | subject
    return [before, voters - subject]


def no_quorum(record: Record, out_of_the_way: set[str]) -> bool:
    """Whether in every configuration the others are no quorum."""
    return not any(
        has_quorum(len(names - out_of_the_way), len(names)) for names in configurations(record)
    )


_HEARD: dict[type[Event], Callable[[Told, Any], None]] = {
    e.LeadershipGained: _gained,
    e.LeadershipSuspended: _not_leading,
    e.LeadershipLost: _not_leading,
    e.FrameworkRefused: _refused,
    e.Subscribed: _subscribed,
    e.Disconnected: _disconnected,
    e.MasterStateRead: _state_read,
    e.CatalogueRead: _catalogue_read,
    e.MaintenanceRead: _schedule_read,
    e.OffersReceived: _offered,
    e.OfferRescinded: _rescinded,
    e.TaskUpdated: _updated,
    e.ExecutorSaid: _said,
    e.MembersListed: _listed,
    CommandDone: _ended,
    CommandUnknown: _ended,
    CommandFailed: _failed,
    RecordLoaded: _loaded,
}

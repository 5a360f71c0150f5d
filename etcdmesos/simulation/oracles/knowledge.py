"""Tracks what each scheduler process can know, so that oracles can check its decisions.

Every entry comes from the events that it received and the commands that it sent, never from the
controller's plans.
"""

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
from etcdmesos.mesos.tasks import ALIVE, PRESUMED_GONE, TaskState, TaskStatus
from etcdmesos.protocol.orders import ExecutorState, Report, decode
from etcdmesos.simulation import facts as f
from etcdmesos.statemachine.step import (
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Event,
    RecordLoaded,
)

MEMBERSHIP_COMMANDS = (c.AddLearner, c.PromoteLearner, c.RemoveMember)
"""Commands that change etcd's member list."""
MembershipCommand = c.AddLearner | c.PromoteLearner | c.RemoveMember
FRESH_INTERVALS = 3
"""A member's response to a probe is valid for this many probe intervals."""
STUCK_SECONDS = 5.0
"""A member that is behind and applies nothing for this long does not serve."""
BLOCKING_HASH_SECONDS = 1.0
"""A hash that takes this long can make a probe fail."""
CORRUPT = "CORRUPT"
STARTED = (TaskState.STARTING, TaskState.RUNNING)


@frozen
class ProbeResponse:
    """A member's answer to a probe, and when it came."""

    at: float
    health: MemberHealth


@define
class SchedulerKnowledge:
    """What one scheduler process has learned from its events, and what it has requested."""

    now: float = 0.0
    """The process's clock at its last event."""
    is_active: bool = True
    """Whether it is the elected scheduler.  Without an election, it always is."""
    failed_over: bool = False
    """Whether the master has reported that another scheduler of its framework subscribed."""
    catalogue: Catalogue | None = None
    """The last list of backups."""
    catalogue_requested_at: float = float("inf")
    """When it first asked for that list."""
    current_probes: dict[str, ProbeResponse] = field(factory=dict)
    """The last answer of each member whose last probe was answered."""
    denying_access: set[str] = field(factory=set)
    """Members that are running, but denied access to their last probe."""
    reports: dict[str, Report] = field(factory=dict)
    """The last report from each task's executor."""
    seeding_at: float = 0.0
    """When this process last recorded that a seed is to start."""
    quorum_possible_at: float = 0.0
    """The last time at which the process saw a sign of a quorum, or was unable to look for one.

    It can look only while at least one member is reachable.
    """
    reachable_tasks: set[str] = field(factory=set)
    """Tasks whose executors can receive commands, according to their last status."""
    change_sent_since_save: bool = False
    """Whether it has requested a membership change since it last saved the record."""
    subscribed: bool = False
    subscription_count: int = 0
    subscribed_at: float = 0.0
    last_commit_at: float = float("-inf")
    """When a quorum last committed a test write, whatever has happened to it since."""
    reconciled_tasks: set[str] = field(factory=set)
    """Tasks whose status has arrived in this subscription."""
    master_state: MasterState | None = None
    """The master's state, if it was read in this subscription."""
    maintenance_schedule: tuple[MachineWindow, ...] = ()
    """The maintenance schedule, as last read."""
    held_offers: set[str] = field(factory=set)
    """The offers of this subscription that were not used, declined or rescinded."""
    reported_dead: set[str] = field(factory=set)
    """Tasks that Mesos, the operator or the record called terminal, or whose launch failed."""
    proven_dead: set[str] = field(factory=set)
    """The reported dead tasks that have certainly exited, and are not just presumed gone."""
    lost_tasks: set[str] = field(factory=set)
    """Tasks whose agent has unregistered."""
    started_tasks: set[str] = field(factory=set)
    served_tokens: set[str] = field(factory=set)
    """Tokens of generations of which a member was seen serving."""
    launched_tasks: set[str] = field(factory=set)
    live_tasks: set[str] = field(factory=set)
    """Tasks whose last status in this subscription shows that they are alive."""
    healthy_tasks: set[str] = field(factory=set)
    """Tasks whose last status is TASK_RUNNING, and not unhealthy."""
    last_kill_at: dict[str, float] = field(factory=dict)
    """The time of the last KILL for each task."""
    first_kill_at: dict[str, float] = field(factory=dict)
    alive_since: dict[str, float] = field(factory=dict)
    """Since when each of `live_tasks` has been known to be alive."""
    unreachable_since: dict[str, float] = field(factory=dict)
    """The time since which each unreachable task has been so."""
    last_probes: dict[str, ProbeResponse] = field(factory=dict)
    """The last successful probe of each member."""
    in_quorum_at: dict[str, float] = field(factory=dict)
    """When a member was last seen as one of a quorum under one leader, and was not stuck."""
    stalled_since: dict[str, float] = field(factory=dict)
    """Since when each member's answers have shown a blocked database, or a lag without progress."""
    test_write_at: float | None = None
    test_write_member: str = ""
    """The member through which the last test proposal was committed, at `test_write_at`."""
    test_write_failed_at: float | None = None
    """When a proposal first failed after the last one that was committed."""
    member_list: MemberList | None = None
    """etcd's member list as last read."""
    member_list_current: bool = False
    """Whether no membership change has been in progress since that list was read."""
    pending_change: MembershipCommand | None = None
    """The membership change that was requested and has no outcome yet."""
    hashing_since: dict[str, float] = field(factory=dict)
    """When a hash that has no outcome yet was requested, by member name."""
    rebuilt_epoch: int = 0
    """The epoch of the last record that this process has rebuilt."""
    requested_learners: set[str] = field(factory=set)
    """Members whose addition was requested."""

    def saw_catch_up(self, learner: str) -> bool:
        """Return whether probes show that this learner ID has applied all the voters' commits."""
        healths = [probe.health for probe in self.last_probes.values()]
        learner_health = next((health for health in healths if health.member_id == learner), None)
        if learner_health is None:
            return False
        voters = [
            health
            for health in healths
            if health.is_serving_voter and health.cluster_id == learner_health.cluster_id
        ]
        return bool(voters) and all(
            health.commit_index <= learner_health.applied_index for health in voters
        )

    def serving_ids(self, settings: Settings) -> set[str]:
        """Return the IDs of the members that recently responded as serving voters."""
        since = self.now - FRESH_INTERVALS * settings.probe_interval - 1e-6
        healths = [probe.health for probe in self.last_probes.values() if probe.at >= since]
        return {health.member_id for health in healths if health.is_serving_voter}

    def ids_in_corrupt_alarms(self) -> set[str]:
        """Return the member IDs in the CORRUPT alarms that members have reported."""
        alarms = (alarm for probe in self.last_probes.values() for alarm in probe.health.alarms)
        return {alarm.member_id for alarm in alarms if alarm.kind == CORRUPT}


def learn_from_step(knowledge: SchedulerKnowledge, fact: f.Stepped, settings: Settings) -> None:
    """Update a scheduler's knowledge with the event that it has just processed."""
    event = fact.event
    before = fact.before
    knowledge.now = fact.now
    _track_hashing(knowledge, fact)
    handler = _EVENT_HANDLERS.get(type(event))
    if handler is not None:
        handler(knowledge, event)
    elif isinstance(event, e.MemberProbed):
        _on_member_probed(knowledge, event, before, settings)
    elif isinstance(event, e.DeclareDeadAsked) and _request_accepted(fact):
        # The simulated operator declares members dead only after stopping them.
        ended = {status.task_id for status in declared_dead_statuses(before.record, event.members)}
        knowledge.reported_dead |= ended
        knowledge.proven_dead |= ended
    if before.rebuilding or isinstance(event, RecordLoaded):
        _learn_from_rebuild(knowledge, fact)
    if isinstance(event, e.TaskUpdated) and event.status.dead:
        _on_task_dead(knowledge, before.record, event.status.task_id)
    elif isinstance(event, e.ExecutorSaid):
        _forget_commit_of_stopped_cluster(knowledge, before.record)


def _track_hashing(knowledge: SchedulerKnowledge, fact: f.Stepped) -> None:
    """Note which member the scheduler has asked for a hash, until that request ends."""
    ended = getattr(fact.event, "command", fact.event)
    if isinstance(ended, e.MembersHashed | c.HashMembers):
        knowledge.hashing_since = {}
    for command in fact.step.commands:
        if isinstance(command, c.HashMembers):
            knowledge.hashing_since = {command.only: fact.now}


def _learn_from_rebuild(knowledge: SchedulerKnowledge, fact: f.Stepped) -> None:
    """Learn from a rebuilt record as from a loaded one, if this step saves it."""
    saved = fact.step.save
    epoch = fact.before.record.epoch
    if isinstance(fact.event, RecordLoaded):
        # The loaded record gets the next epoch, or the one that its scheduler has already claimed.
        next_epoch = 1 + (fact.event.record.epoch if fact.event.record else 0)
        epoch = max(next_epoch, fact.before.leadership.epoch)
    if saved is not None and saved.epoch > epoch:
        knowledge.rebuilt_epoch = saved.epoch
        _learn_from_record(knowledge, saved)


def _on_progress(knowledge: SchedulerKnowledge, event: e.ProgressMade) -> None:
    """Note that the scheduler's test write was committed."""
    knowledge.test_write_at = knowledge.quorum_possible_at = knowledge.now
    knowledge.last_commit_at = knowledge.now
    knowledge.test_write_member = event.member
    knowledge.test_write_failed_at = None


def _on_task_dead(knowledge: SchedulerKnowledge, record: Record, task_id: str) -> None:
    """Forget a dead task's last probe, and also the last test write if no quorum is left."""
    owner = record.member_of_task(task_id)
    if owner is not None:
        # The probe says nothing about a later task.
        knowledge.current_probes.pop(owner.name, None)
    dead = _stopped_members(record, knowledge.proven_dead)
    if lacks_quorum_without(record, dead):
        knowledge.test_write_at = None


def _forget_commit_of_stopped_cluster(knowledge: SchedulerKnowledge, record: Record) -> None:
    """Forget the last test write if its member has stopped, and the rest cannot form a quorum.

    That write no longer shows that the cluster works.
    """
    stopped = _stopped_members(
        record, knowledge.proven_dead | _tasks_stopped_for_reseed(knowledge, record)
    )
    if knowledge.test_write_member in stopped and lacks_quorum_without(record, stopped):
        knowledge.test_write_at = None


def _request_accepted(fact: f.Stepped) -> bool:
    """Return whether the step accepted an operator's request."""
    return any(
        isinstance(command, c.AnswerOperator) and command.accepted for command in fact.step.commands
    )


def _tasks_stopped_for_reseed(knowledge: SchedulerKnowledge, record: Record) -> set[str]:
    """Return the tasks whose executors last reported keeping etcd stopped for a reseed.

    A report on the reseed that created the current cluster is stale, because that cluster's first
    member has started since.
    """
    return {
        task_id
        for task_id, report in knowledge.reports.items()
        if report.standing is ExecutorState.HELD and report.generation > record.generation
    }


def _stopped_members(record: Record, stopped_tasks: set[str]) -> set[str]:
    """Return the members that have tasks, all of which are in `stopped_tasks`."""
    return {
        m.name for m in record.members if m.tasks and {task.id for task in m.tasks} <= stopped_tasks
    }


def _on_member_probed(
    knowledge: SchedulerKnowledge, event: e.MemberProbed, before: Model, settings: Settings
) -> None:
    """Note a member's response to a probe, and any sign of a quorum in it."""
    _track_stall(knowledge, event.member, event.health)
    response = ProbeResponse(knowledge.now, event.health)
    knowledge.last_probes[event.member] = response
    knowledge.current_probes[event.member] = response
    knowledge.denying_access.discard(event.member)
    member = before.record.member(event.member)
    if event.health.is_serving_voter and member and member.step.value != "removing":
        # The cluster with this token is now known to have served.
        knowledge.served_tokens.add(before.record.cluster_token)
    if _reports_live_leader(knowledge, before.record, event.health):
        knowledge.quorum_possible_at = knowledge.now
    if event.health.is_serving_voter:
        _note_quorum_members(knowledge, event.health, before.record, settings)


def _on_members_hashed(knowledge: SchedulerKnowledge, event: e.MembersHashed) -> None:
    """Count a hash that has blocked its member as the answer to the probes that it delayed."""
    for name, seconds in event.stalls.items():
        if seconds >= BLOCKING_HASH_SECONDS and (probe := knowledge.last_probes.get(name)):
            knowledge.last_probes[name] = ProbeResponse(knowledge.now, probe.health)


def _reports_live_leader(
    knowledge: SchedulerKnowledge, record: Record, health: MemberHealth
) -> bool:
    """Return whether a voter of the recorded cluster reports a leader that is not proven dead."""
    same_cluster = health.cluster_id == record.cluster_id
    # Members keep reporting a dead leader until the next election.
    dead_names = _stopped_members(record, knowledge.proven_dead)
    dead_ids = {member.id for member in record.members if member.name in dead_names}
    return reports_leader(health) and same_cluster and health.leader not in dead_ids


def _track_stall(knowledge: SchedulerKnowledge, name: str, health: MemberHealth) -> None:
    """Track since when a member has had a blocked database, or has lagged without progress."""
    answers = (health, *(probe.health for probe in knowledge.last_probes.values()))
    committed = max(a.commit_index for a in answers if a.cluster_id == health.cluster_id)
    advanced = (
        name not in knowledge.last_probes
        or knowledge.last_probes[name].health.applied_index != health.applied_index
    )
    behind = health.applied_index < committed
    if health.database_blocked or (behind and not advanced):
        knowledge.stalled_since.setdefault(name, knowledge.now)
    elif behind:
        knowledge.stalled_since[name] = knowledge.now  # it has advanced, so its timer restarts
    else:
        knowledge.stalled_since.pop(name, None)


def reports_leader(health: MemberHealth) -> bool:
    """Return whether a voter reports a leader.  A learner reports its last leader for ever."""
    return bool(health.leader) and not health.learner


def _on_leadership_gained(knowledge: SchedulerKnowledge, _: e.LeadershipGained) -> None:
    """Note that this scheduler is elected.  Its wait before a reseed starts over."""
    knowledge.is_active = True
    knowledge.quorum_possible_at = knowledge.now


def _on_leadership_lost(
    knowledge: SchedulerKnowledge, _: e.LeadershipSuspended | e.LeadershipLost
) -> None:
    knowledge.is_active = False


def _on_framework_refused(knowledge: SchedulerKnowledge, event: e.FrameworkRefused) -> None:
    """Note that another scheduler has taken over the framework, so this one must not subscribe."""
    # A removed framework has no other scheduler, and a rebuild registers a new one.
    knowledge.failed_over |= "has been removed" not in event.message


def _on_subscribed(knowledge: SchedulerKnowledge, _: e.Subscribed) -> None:
    """Forget what the last subscription showed, and restart the wait before a reseed."""
    knowledge.subscribed = True
    knowledge.subscribed_at = knowledge.quorum_possible_at = knowledge.now
    knowledge.subscription_count += 1
    knowledge.reconciled_tasks = set()
    knowledge.held_offers = set()
    knowledge.master_state = None
    knowledge.live_tasks = set()


def _on_disconnected(knowledge: SchedulerKnowledge, _: e.Disconnected) -> None:
    knowledge.subscribed = False
    knowledge.held_offers = set()
    knowledge.master_state = None
    knowledge.live_tasks = set()


def _on_master_state(knowledge: SchedulerKnowledge, event: e.MasterStateRead) -> None:
    """Keep the master's state, unless it is partial or was requested in an earlier subscription."""
    if event.subscription == knowledge.subscription_count and not event.agents_only:
        knowledge.master_state = event.state


def _on_catalogue(knowledge: SchedulerKnowledge, event: e.CatalogueRead) -> None:
    knowledge.catalogue = event.catalogue


def _on_maintenance_schedule(knowledge: SchedulerKnowledge, event: e.MaintenanceRead) -> None:
    knowledge.maintenance_schedule = event.machines


def _on_offers(knowledge: SchedulerKnowledge, event: e.OffersReceived) -> None:
    knowledge.held_offers |= {offer.id for offer in event.offers}


def _on_offer_rescinded(knowledge: SchedulerKnowledge, event: e.OfferRescinded) -> None:
    knowledge.held_offers.discard(event.offer_id)


def _on_task_update(knowledge: SchedulerKnowledge, event: e.TaskUpdated) -> None:
    """Classify a task by its new status: dead, alive, healthy, reachable and so on."""
    status = event.status
    knowledge.reconciled_tasks.add(status.task_id)
    if status.state is TaskState.ERROR and "duplicate ID" in status.message:
        return  # only a second launch failed; the first task may still run
    _track_liveness(knowledge, status)
    knowledge.healthy_tasks.discard(status.task_id)
    if status.state is TaskState.RUNNING and status.healthy is not False:
        knowledge.healthy_tasks.add(status.task_id)
    if status.state in STARTED:
        knowledge.started_tasks.add(status.task_id)
    _track_reachability(knowledge, status)


def _track_liveness(knowledge: SchedulerKnowledge, status: TaskStatus) -> None:
    """Track whether a task is alive, lost, reported dead or proven dead."""
    if status.task_id not in knowledge.live_tasks:
        knowledge.alive_since[status.task_id] = knowledge.now
    knowledge.live_tasks.discard(status.task_id)
    # `terminal` is what Mesos says.  Only `dead` proves that the task has exited.
    if status.terminal:
        knowledge.reported_dead.add(status.task_id)
    if status.dead:
        knowledge.proven_dead.add(status.task_id)
    elif status.state in ALIVE and status.task_id not in knowledge.proven_dead:
        knowledge.live_tasks.add(status.task_id)
        knowledge.reported_dead.discard(status.task_id)
        knowledge.lost_tasks.discard(status.task_id)
    if status.state is TaskState.LOST:
        knowledge.lost_tasks.add(status.task_id)


def _track_reachability(knowledge: SchedulerKnowledge, status: TaskStatus) -> None:
    """Track whether a task can receive commands, and since when it has been unreachable."""
    if status.state in (TaskState.STARTING, TaskState.RUNNING):
        if not knowledge.reachable_tasks:
            # With no task reachable until now, the scheduler could not rule out a quorum.
            knowledge.quorum_possible_at = knowledge.now
        knowledge.reachable_tasks.add(status.task_id)
    else:
        knowledge.reachable_tasks.discard(status.task_id)
    if status.unreachable:
        knowledge.unreachable_since.setdefault(status.task_id, knowledge.now)
    else:
        knowledge.unreachable_since.pop(status.task_id, None)


def _note_quorum_members(
    knowledge: SchedulerKnowledge, health: MemberHealth, record: Record, settings: Settings
) -> None:
    """Note when each voter was last seen in a quorum, in `in_quorum_at`.

    A quorum must have recently reported the same leader and term as `health`.  Voters that had been
    stalled for STUCK_SECONDS count towards the quorum, but their time is not updated.
    """
    since = knowledge.now - FRESH_INTERVALS * settings.probe_interval
    voters = [m.name for m in record.members if m.role is Role.VOTER]
    recent = {
        name: probe.health for name, probe in knowledge.last_probes.items() if probe.at >= since
    }
    agreeing = [name for name in voters if name in recent and _serves_with(recent[name], health)]
    if has_quorum(len(agreeing), len(voters)):
        for name in agreeing:
            seen_at = knowledge.last_probes[name].at
            if seen_at - knowledge.stalled_since.get(name, seen_at) < STUCK_SECONDS:
                knowledge.in_quorum_at[name] = seen_at


def _serves_with(health: MemberHealth, other: MemberHealth) -> bool:
    """Return whether `health` shows a serving voter with `other`'s cluster, leader and term."""
    return (
        health.is_serving_voter
        and health.cluster_id == other.cluster_id
        and health.leader == other.leader
        and health.term == other.term
    )


def _on_executor_message(knowledge: SchedulerKnowledge, event: e.ExecutorSaid) -> None:
    """Keep the latest state report from each task's executor."""
    message = decode(event.data)
    if isinstance(message, Report):
        knowledge.reports[message.task_id] = message


def _on_member_list(knowledge: SchedulerKnowledge, event: e.MembersListed) -> None:
    """Keep etcd's member list, which may be stale if a membership change is in progress."""
    knowledge.member_list = event.members
    knowledge.member_list_current = knowledge.pending_change is None


def _on_command_finished(
    knowledge: SchedulerKnowledge, event: CommandDone | CommandFailed | CommandUnknown
) -> None:
    """Note that a membership change is no longer in progress, whatever its outcome."""
    if isinstance(event.command, MEMBERSHIP_COMMANDS):
        knowledge.pending_change = None


def _on_command_failed(knowledge: SchedulerKnowledge, event: CommandFailed) -> None:
    """Note what a failed membership change, probe or launch tells the scheduler."""
    _on_command_finished(knowledge, event)
    if isinstance(event.command, c.ProbeMember):
        knowledge.current_probes.pop(event.command.member, None)
        knowledge.denying_access.discard(event.command.member)
        if is_access_denied(event.reason):
            knowledge.denying_access.add(event.command.member)
            # A member that hides its status may be part of a quorum.
            knowledge.quorum_possible_at = knowledge.now
    if isinstance(event.command, c.ProbeProgress) and knowledge.test_write_failed_at is None:
        knowledge.test_write_failed_at = knowledge.now
    if isinstance(event.command, c.Launch):
        never_launched = {task.id for task in event.command.tasks}
        knowledge.reported_dead |= never_launched
        knowledge.proven_dead |= never_launched


def _on_record_loaded(knowledge: SchedulerKnowledge, event: RecordLoaded[Record]) -> None:
    if event.record is None or event.record.epoch < knowledge.rebuilt_epoch:
        # The rebuilt record was not saved.  Its epoch now goes to the record that was loaded.
        knowledge.rebuilt_epoch = 0
    _learn_from_record(knowledge, event.record)


def _learn_from_record(knowledge: SchedulerKnowledge, loaded: Record | None) -> None:
    """Note what a scheduler learns from the record that it has loaded or rebuilt."""
    members = (*loaded.members, *loaded.lost_members) if loaded is not None else ()
    tasks = [task for member in members for task in member.tasks]
    # Forget the tasks that this record does not have.
    knowledge.reported_dead &= {task.id for task in tasks}
    knowledge.reported_dead |= {task.id for task in tasks if task.final_state}
    knowledge.proven_dead &= knowledge.reported_dead
    knowledge.proven_dead |= {
        t.id for t in tasks if t.final_state and TaskState(t.final_state) not in PRESUMED_GONE
    }
    if loaded is not None and loaded.change is not None:
        # An earlier scheduler may have asked etcd to add this member.
        knowledge.requested_learners.add(loaded.change.member)


def dead_members(knowledge: SchedulerKnowledge, record: Record) -> set[str]:
    """Return the members whose tasks were all reported dead."""
    return _stopped_members(record, knowledge.reported_dead)


def readdressed_members(record: Record) -> set[str]:
    """Return the members that now run at another address or port than their peers know."""
    # Peers know `host`, and the newest task has `address`.  A member keeps earlier tasks only while
    # they may still be running, which could be at the old address.
    return {
        m.name
        for m in record.members
        if len(m.tasks) == 1 and (m.address != m.host or m.tasks[0].new_ports)
    }


def possible_voter_sets(record: Record) -> list[set[str]]:
    """Return the voters' names for each member list that etcd may have now.

    There are two during a promotion or removal: with and without that member's vote.
    """
    voters = {m.name for m in record.members if m.role is Role.VOTER and m.step is not Step.ADDING}
    # Voters that no scheduler added are known only by their IDs.
    voters |= {f"member {member_id}" for member_id in record.foreign_voters}
    change = record.change
    if change is None or change.kind is ChangeKind.ADD:
        return [voters]
    subject = {change.member or f"member {change.id}"}
    # A learner that is removed has no vote before, either.
    with_subject = voters if change.kind is ChangeKind.REMOVE else voters | subject
    return [with_subject, voters - subject]


def lacks_quorum_without(record: Record, excluded: set[str]) -> bool:
    """Return whether no possible set of voters has a quorum without the `excluded` members."""
    return not any(
        has_quorum(len(names - excluded), len(names)) for names in possible_voter_sets(record)
    )


_EVENT_HANDLERS: dict[type[Event], Callable[[SchedulerKnowledge, Any], None]] = {
    e.LeadershipGained: _on_leadership_gained,
    e.LeadershipSuspended: _on_leadership_lost,
    e.LeadershipLost: _on_leadership_lost,
    e.FrameworkRefused: _on_framework_refused,
    e.Subscribed: _on_subscribed,
    e.Disconnected: _on_disconnected,
    e.MasterStateRead: _on_master_state,
    e.CatalogueRead: _on_catalogue,
    e.MaintenanceRead: _on_maintenance_schedule,
    e.OffersReceived: _on_offers,
    e.OfferRescinded: _on_offer_rescinded,
    e.TaskUpdated: _on_task_update,
    e.ExecutorSaid: _on_executor_message,
    e.ProgressMade: _on_progress,
    e.MembersHashed: _on_members_hashed,
    e.MembersListed: _on_member_list,
    CommandDone: _on_command_finished,
    CommandUnknown: _on_command_finished,
    CommandFailed: _on_command_failed,
    RecordLoaded: _on_record_loaded,
}

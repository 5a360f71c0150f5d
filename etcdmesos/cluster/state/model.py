"""The model is the scheduler's whole state, as one immutable value.  It makes no decisions.

Only `Model.record` is saved.  Everything else was observed since the process started, and the next
scheduler has to observe it again.  Mappings are never changed in place.

Times are seconds on the controller's monotonic clock, unless a docstring says Unix time.
"""

import math
from collections.abc import Iterable, Mapping
from typing import Any, Self, cast

from attrs import evolve, field, frozen

from etcdmesos.change_log.model import Follower
from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.state.agents import AgentView
from etcdmesos.cluster.state.availability import Availability
from etcdmesos.cluster.state.backups import BackupView, CheckView, DrillView, EndingsView
from etcdmesos.cluster.state.bootstrap import BootstrapView
from etcdmesos.cluster.state.closure import ClosingView
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.corruption import ComparisonView
from etcdmesos.cluster.state.defrag import DefragRun
from etcdmesos.cluster.state.elections import TermHistory
from etcdmesos.cluster.state.migration import AdoptionView
from etcdmesos.cluster.state.observations import (
    MAX_DESCRIBE_REQUESTS,
    UNOBSERVED_MEMBER,
    UNOBSERVED_TASK,
    MemberView,
    TaskView,
)
from etcdmesos.cluster.state.phases import Phase
from etcdmesos.cluster.state.placement import (
    AddAttempts,
    AgentFailures,
    OfferSearch,
    Placement,
    ZoneSearch,
)
from etcdmesos.cluster.state.record import Leftover, Member, Pause, Record
from etcdmesos.cluster.state.reseed import LogSearch, ReseedStage, UnreadBackup
from etcdmesos.cluster.state.restore import RestoreView, Rollback
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.state.slowness import SlowPeriod
from etcdmesos.etcd.failures import FailureKind
from etcdmesos.etcd.members import MemberList
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.mesos.offers import InverseOffer, MachineWindow, Offer
from etcdmesos.mesos.tasks import ALIVE, TaskState, TaskStatus
from etcdmesos.protocol.orders import Order
from etcdmesos.statemachine.context import Stateful, StepContext, with_fields

EXECUTOR_RUNNING_STATES = (TaskState.STARTING, TaskState.RUNNING)
"""In these task states, an executor is running and can receive commands."""


@frozen(kw_only=True)
class Leadership:
    """The result of the election.  Only the leading scheduler may act."""

    held: bool = True
    """Whether this scheduler leads.  Without an election, it always does."""
    holder: str = ""
    """The name of the scheduler that leads, while this one stands by."""
    reason: str = ""
    """Why this scheduler does not lead."""
    epoch: int = 0
    """The epoch that this process has claimed in the record, or 0 before its first claim.

    Each scheduler that takes over saves a higher epoch.
    """


@frozen(kw_only=True)
class StoreLink:
    """The state of loading and saving the record."""

    loaded: bool = False
    """Whether the record in the model is the stored one."""
    read_is_stale: bool = False
    """Whether the read in progress began before this scheduler led, and so may be out of date."""
    unreadable: bool = False
    """Whether the stored record is damaged."""
    next_load_at: float = 0.0
    """When to read the record next."""
    reason: str = ""
    """Why the record is not loaded."""
    epoch_claim_failed: bool = False
    """Whether the save that claims our epoch failed.  If so, a stored record with that epoch may be
    another scheduler's."""
    saves_failed: int = 0
    """How many saves failed in a row, each soon after the record was read again."""


@frozen(kw_only=True)
class MesosLink:
    """Our subscription to the Mesos master, and the timers of the calls that depend on it."""

    subscription_number: int = 0
    """Increases with each subscription, so that replies for an earlier one can be ignored."""
    subscribed: bool = False
    subscribed_at: float = 0.0
    """When we subscribed."""
    framework_removed: bool = False
    """Whether the master has removed our framework, and with it every task."""
    subscribe_at: float = 0.0
    """The earliest time for the next attempt to subscribe."""
    failures: int = 0
    """How many attempts to subscribe have failed in a row."""
    not_ready_since: float | None = None
    """Since when every attempt has found that the master is still starting."""
    principal_refused: bool = False
    """Whether the subscription lacks the configured principal.  The framework was registered
    without one, and Mesos cannot add it later."""
    master: str = ""
    """The master's address, as host:port."""
    secure: bool = False
    """Whether the master uses HTTPS."""
    webui_url: str = ""
    """The URL that the master lists for this scheduler, at which proxies find it."""
    reason: str = ""
    """Why there is no subscription."""
    unreconciled_tasks: frozenset[str] = frozenset()
    """The IDs of tasks whose state we still have to learn from Mesos in this subscription."""
    unreconciled_since: float = 0.0
    """When a task was last added to those."""
    unacknowledged_updates: Mapping[str, TaskStatus] = {}
    """The status updates that wait for the record, or for their sandboxes' release, by UUID."""
    drains_checked_at: float = 0.0
    reconcile_at: float = 0.0
    """When to ask Mesos about the tasks in `unreconciled_tasks` (explicit reconciliation)."""
    reconcile_wait: float = 0.0
    """The current delay between explicit reconciliations."""
    reconcile_all_at: float = 0.0
    """When to ask Mesos about all tasks (implicit reconciliation)."""
    reconcile_unreachable_at: float = 0.0
    """When to ask Mesos again about the record's unreachable tasks."""
    reconcile_unreachable_wait: float = 0.0
    """The current delay between those requests."""
    master_state: MasterState | None = None
    """The master's state as last read in this subscription."""
    record_check_until: float | None = None
    """When the check for an outdated record times out, or None before the check starts."""
    read_state_at: float = 0.0
    """The earliest time to read the master's state again."""
    read_state_wait: float = 0.0
    """The last delay between two reads of the master's state, or 0 if there was none."""
    diagnose_placement_at: float | None = None
    """When to read the master's agents in order to explain why none has room for a member.

    The value is None while no member needs an agent.
    """
    placement_diagnoses: int = 0
    """How often the agents were read for the member that the cluster lacks."""
    withheld_agents: Mapping[str, str] = {}
    """Why the master does not offer an agent, by agent ID, as of the last read of either kind."""
    agents: Mapping[str, AgentView] = {}
    """The agents that were recently read because of an operation, by agent ID."""
    ask_operations_at: float = 0.0
    """The earliest time to ask about operations that have no result."""
    suppressed: bool | None = False
    """Whether the master sends no offers.  None means unknown, for example after a failed call."""
    suppress_at: float = 0.0
    """When to suppress or revive offers again, after a failed attempt."""

    def with_reconcile_due(self, task_ids: Iterable[str], now: float) -> Self:
        """Return this link with a reconciliation of these tasks due at `now`."""
        tasks = self.unreconciled_tasks.union(task_ids)
        return evolve(self, unreconciled_tasks=tasks, unreconciled_since=now, reconcile_at=now)


@frozen(kw_only=True)
class HeldOffer:
    """An offer that we have neither used nor declined.  It arrived at `since`."""

    offer: Offer
    since: float


@frozen(kw_only=True)
class WriteProbeView:
    """The results of the write probe, which tests whether a quorum commits writes."""

    committed_at: float | None = None
    """When the probe last succeeded, or None if it never has."""
    quorum_lost_at: float = -1.0
    """When too many members had exited for a quorum.  Earlier successes no longer count."""
    failing_since: float | None = None
    failure: str = ""
    failure_kind: FailureKind = FailureKind.OTHER
    next_probe_at: float = 0.0
    tries: int = 0
    """Selects the member to probe.  It increases after each failure, so that another is tried."""
    committed_via: str = ""
    """The member through which the last write was committed."""
    user_token: str = field(default="", repr=False)
    """The etcd authentication token that was used for that write."""


@frozen(kw_only=True)
class PendingKill:
    """A task that Mesos was asked to kill, and when to repeat the request."""

    agent_id: str
    executor_id: str
    retry_at: float = 0.0


@frozen(kw_only=True)
class MembershipView:
    """etcd's member list, and the attempts at the membership change that is in progress."""

    member_list: MemberList | None = None
    """The member list since the last change, confirmed by a quorum.  None means it must be read."""
    cluster_version: str = ""
    """etcd's cluster version, which came with the last list; "" if it is not known."""
    next_list_at: float = 0.0
    """When to read the list again, even if nothing was changed."""
    next_request_at: float = 0.0
    """The earliest time for the next request."""
    failures: int = 0
    """How many attempts in a row at the current change failed or got no answer."""
    failure: str = ""
    """Why the last attempt failed."""
    too_early_since: float | None = None
    """Since when etcd has refused the current change because its members have not been connected
    for long enough.  For a while, such refusals do not count as failures."""
    repair_reason: Reason | None = None
    """Why this scheduler began its last removal or promotion."""


@frozen(kw_only=True)
class LeaderTransferView:
    """The transfer of etcd's leadership to another member."""

    member: str = ""
    due_at: float | None = None
    """When the transfer that was announced to the proxies begins."""
    tries: int = 0
    """How many attempts have failed in a row."""
    done_at: float | None = None
    """When a transfer last succeeded."""


@frozen(kw_only=True)
class ClientDrain:
    """The time that proxies are given to move their clients off one member."""

    member: str
    done_at: float
    """When the member may be removed, restarted or defragmented."""
    expires_at: float
    """When clients may return, unless the operation still needs the drain."""


@frozen(kw_only=True)
class MaintenanceView:
    """Which machines go down for maintenance, according to Mesos."""

    schedule: tuple[MachineWindow, ...] = ()
    """The maintenance schedule as last read."""
    schedule_read_at: float = 0.0
    """When the schedule was last read."""
    clock_lead: float = 0.0
    """The seconds by which this scheduler's clock was then ahead of the master's, or behind."""
    inverse_offers: Mapping[str, InverseOffer] = {}
    """Mesos' requests that our tasks leave an agent, by offer ID."""
    next_read_at: float = 0.0
    """When to read the schedule again."""
    inverse_offers_voided_at: float = 0.0
    """When inverse offers last became invalid.  Mesos may be about to send them again."""


@frozen(kw_only=True)
class QuorumWatch:
    """A loss of quorum that this scheduler has observed continuously from `since` on."""

    since: float
    seen_at: float
    """When the scheduler last saw that quorum is still lost."""
    reachable_since: float | None = None
    """Since when some member has been continuously reachable, or None while none is."""
    majority_reachable_since: float | None = None
    """Since when the executors of a majority have been reachable; None while they are not."""

    @property
    def waiting_since(self) -> float:
        """Return the time from which -reseed-timeout counts.

        If a partition hid all members, the count restarts when the first one is reachable again,
        because the others may be about to return too.
        """
        return self.since if self.reachable_since is None else self.reachable_since


@frozen(kw_only=True)
class SentCommand:
    """The last command to an executor, and when to repeat it if there is no answer."""

    command: Order
    since: float
    """When the command was first sent."""
    retry_at: float


@frozen(kw_only=True)
class ReseedView:
    """This scheduler's progress in the current stage of a reseed."""

    stage: tuple[int, ReseedStage] | None = None
    """The generation and the stage that the other fields refer to."""
    since: float = 0.0
    """Since when this scheduler has continuously observed that stage."""
    seen_at: float = 0.0
    """When the scheduler last checked the stage.  A long gap restarts `since`."""
    sent_commands: Mapping[str, SentCommand] = {}
    """The last command to each executor, by task ID."""
    last_leader: str = ""
    last_term: int = 0
    """A rollback stops this member last.  It was the leader of this term."""
    final_revision: int = 0
    """The last revision that it can have acknowledged, or 0 until that is proven."""
    uploaded_undo: str = ""
    """The name of the undo backup that was verified in this stage."""
    upload_failure: str = ""
    """Why the upload of the undo backup failed."""


@frozen(kw_only=True)
class OperatorTask:
    """The progress of `uninstall`, `forget` or `rebuild`."""

    failure: str = ""
    """Why the last attempt failed."""
    tries: int = 0
    """Selects the member to ask for etcd's member list, so that each attempt asks another."""
    members_read: frozenset[str] = frozenset()
    """The members whose data has been read for a rebuild of the record."""
    members_read_at: float = 0.0
    """When `members_read` last changed."""
    forget_requested: bool = False
    """Whether the operator has asked for the record to be put aside."""
    rebuild_requested: bool = False
    """Whether the record is to be put aside, and then rebuilt."""
    given_up: frozenset[str] = frozenset()
    """The unread copies that the operator lets a rebuild continue without."""


@frozen(kw_only=True)
class Counters:
    """Totals since this scheduler started, for /stats."""

    launched: int = 0
    failed: int = 0


@frozen(kw_only=True, slots=False)
class Model(Stateful):
    """Everything that the controller knows."""

    phase: Phase
    settings: Settings
    """The settings that are in effect.  `configuration.py` chooses them."""
    flag_settings: Settings | None = None
    """This scheduler's own settings, or None if they are the ones in effect."""
    phase_since: float = 0.0
    """When the cluster entered its current phase."""
    record: Record
    """The saved state.  Nothing may act on it before `store.loaded`; a standby only displays it."""
    leadership: Leadership = Leadership()
    store: StoreLink = StoreLink()
    schedulers: tuple[Contender, ...] = ()
    """The active scheduler, then the standbys; empty if unknown.  No decision depends on it."""
    record_exposure: str = ""
    """Why the record could not be protected from other users of ZooKeeper; "" if it is
    protected."""
    certificate_failure: str = ""
    """Why the last certificate request from a member failed."""
    mesos: MesosLink = MesosLink()
    offers: Mapping[str, HeldOffer] = {}
    """The offers that we hold, by offer ID."""
    offer_search: OfferSearch = field(factory=OfferSearch)
    zone_search: ZoneSearch = field(factory=ZoneSearch)
    offers_to_decline: Mapping[str, float] = {}
    """When to decline each offer that we failed to accept or decline, by offer ID.

    Until then, the master still counts the offer as ours.
    """
    bootstrap: BootstrapView = field(factory=BootstrapView)
    tasks: Mapping[str, TaskStatus] = {}
    """The last status of every known task, by task ID."""
    member_views: Mapping[str, MemberView] = {}
    """The observations of each member, by name."""
    task_views: Mapping[str, TaskView] = {}
    """The observations of each task, by task ID."""
    write_probe: WriteProbeView = WriteProbeView()
    availability: Availability = field(factory=Availability)
    terms: TermHistory = field(factory=TermHistory)
    membership: MembershipView = MembershipView()
    leader_transfer: LeaderTransferView = LeaderTransferView()
    client_drain: ClientDrain | None = None
    slow_period: SlowPeriod = field(factory=SlowPeriod)
    maintenance: MaintenanceView = MaintenanceView()
    placements: Mapping[str, Placement] = {}
    """The placement of each member that is being added, by name, while we hold its offers."""
    gone_agents: frozenset[str] = frozenset()
    """The IDs of agents that the operator has marked as permanently gone in Mesos."""
    check_gone_agents_at: float = 0.0
    """When to ask Mesos whether agents with former members' volumes have been marked as gone."""
    add_attempts: AddAttempts = field(factory=AddAttempts)
    """The failed attempts to add a member."""
    member_returned_at: float = -math.inf
    """When a member last returned after its data was missing, or it was declared dead."""
    pending_kills: Mapping[str, PendingKill] = {}
    """The tasks that are being killed and are not yet known to be dead, by task ID."""
    newer_than_record: frozenset[str] = frozenset()
    """The task IDs and volume owners that Mesos has shown and that are newer than the record.

    They suggest that the record is outdated.
    """
    start_attempt_since: float = 0.0
    """When this scheduler launched the first members, or took the cluster over.

    The members' start timeout counts from then, even after the bootstrap has ended.
    """
    start_attempt_inherited: bool = False
    """Whether an earlier scheduler launched the first members.

    That scheduler may have died before it could save that a member had started.
    """
    agent_failures: Mapping[str, AgentFailures] = {}
    """The recent failures of launches or members that make us avoid an agent, by agent ID."""
    revision_saved_at: float = 0.0
    """When `record.highest_revision` was last saved."""
    quorum_revision: Mapping[str, int] = {}
    """The highest revision that a quorum of the current cluster has reported, by its ID."""
    quorum_revision_at: float = -math.inf
    """When that revision was first seen."""
    operator_task: OperatorTask = OperatorTask()
    adoption: AdoptionView = field(factory=AdoptionView)
    backups: BackupView = field(factory=BackupView)
    drills: DrillView = field(factory=DrillView)
    endings: EndingsView = field(factory=EndingsView)
    checks: CheckView = field(factory=CheckView)
    follower: Follower = field(factory=Follower)
    """The state of the change log's follower, which reads etcd's writes and stores them."""
    follower_wakes_at: float | None = None
    closing: ClosingView = field(factory=ClosingView)
    follower_caught_up_in: tuple[int, str] | None = None
    """The epoch and the cluster ID in which the follower has caught up with an etcd leader.

    From then on, this scheduler knows of the newest data at the backup target.
    """
    log_search: LogSearch | None = None
    unread_backup: UnreadBackup | None = None
    comparison: ComparisonView = field(factory=ComparisonView)
    defrag: DefragRun | None = None
    """The current or last defragmentation."""
    quorum_watch: QuorumWatch | None = None
    """The current loss of quorum, or None if there is a quorum or that is unknown."""
    reseed_view: ReseedView = ReseedView()
    restore_view: RestoreView = field(factory=RestoreView)
    rollback: Rollback | None = None
    """The operator's last request to roll the running cluster back to a backup.

    Members are stopped for it only after it has been saved in the record.
    """
    check_kept_data_at: float = 0.0
    """When to ask the executors which data they still keep from earlier reseeds."""
    counters: Counters = Counters()

    @property
    def may_change_record(self) -> bool:
        """Return whether this scheduler may change the record: it leads, and has loaded it."""
        return self.leadership.held and self.store.loaded

    @property
    def rebuilding(self) -> bool:
        """Return whether there is no usable record, and the operator has asked to rebuild it."""
        return self.operator_task.rebuild_requested or self.record.awaits_rebuild

    @property
    def framework_uninstalled(self) -> bool:
        """Return whether an uninstall has removed the framework, so only the record is left."""
        record = self.record
        has_volumes = record.volume_owners or record.former_volumes
        # The volumes of a removed framework are destroyed by a new one, which has yet to register.
        has_framework = record.framework_id or (record.first_framework_id and has_volumes)
        return record.uninstalling and (self.mesos.framework_removed or not has_framework)

    def active_pause(self, now: float) -> Pause | None:
        """Return the operator's pause, or None if there is none or it has expired."""
        pause = self.record.pause
        expired = pause is not None and pause.until and pause.until <= self.unix_time(now)
        return None if expired else pause

    def member_view(self, member: str) -> MemberView:
        """Return the observations of the member with this name, which may be empty."""
        return self.member_views.get(member, UNOBSERVED_MEMBER)

    def task_view(self, task_id: str) -> TaskView:
        """Return the observations of the task, which may be empty."""
        return self.task_views.get(task_id, UNOBSERVED_TASK)

    def last_task_view(self, member: Member) -> TaskView:
        """Return the observations of the member's last task; empty if it has no task."""
        return self.task_view(member.tasks[-1].id) if member.tasks else UNOBSERVED_TASK

    def agents_with_former_members(self) -> frozenset[str]:
        """Return the IDs of agents that cannot take a member, as a former one may still run there.

        The set is empty if several members may share an agent.
        """
        if not self.settings.single_instance_per_agent:
            return frozenset()
        agents_with_kills = frozenset(kill.agent_id for kill in self.pending_kills.values())
        return agents_with_kills.union(status.agent_id for status in self.stray_tasks().values())

    def stray_tasks(self) -> dict[str, TaskStatus]:
        """Return by ID the running tasks that neither run a member nor keep a former one's data."""
        return {
            task_id: status
            for task_id, status in self.tasks.items()
            if status.state in ALIVE and self.record.member_or_leftover_of_task(task_id) is None
        }

    def awaits_copy_report(self, task_id: str, now: float) -> bool:
        """Return whether the task's executor may yet report which etcd data it has.

        The wait ends when it answers, stops running, or lets the last request time out.
        """
        view = self.task_view(task_id)
        requests = view.describe_requests
        status = self.tasks.get(task_id)
        if view.copy_report or status is None or status.state not in EXECUTOR_RUNNING_STATES:
            return False
        return requests.count < MAX_DESCRIBE_REQUESTS or now < requests.retry_at

    def pending_rollback(self) -> Rollback | None:
        """Return the requested rollback while it is being prepared, or None.

        The preparation ends when it fails, or when members are stopped for the rollback.
        """
        rollback = self.rollback
        return None if rollback is None or rollback.failure else rollback

    def known_dead(self, task_id: str) -> bool:
        """Return whether the task's last status proves that it has exited."""
        status = self.tasks.get(task_id)
        return status is not None and status.dead

    def is_being_killed(self, member: Member) -> bool:
        """Return whether a task of `member` is being killed."""
        return any(task.id in self.pending_kills for task in member.tasks)

    def reserved_offers(self) -> frozenset[str]:
        """Return the IDs of the offers that are held for members that are being added."""
        return frozenset(
            offer_id for placement in self.placements.values() for offer_id in placement.offer_ids
        )

    def unix_time(self, now: float) -> float:
        """Convert `now` from the controller's clock to Unix time, in whole seconds."""
        return float(round(self.settings.wall_clock + now))

    def has_exited(self, member: Member) -> bool:
        """Return whether `member` has had a task, and all its tasks are proven to have exited."""
        # A plain loop is faster than all(), and this runs many times per member in each step.
        for task in member.tasks:
            status = self.tasks.get(task.id)
            if status is None or not status.dead:
                return False
        return bool(member.tasks)


@frozen(kw_only=True, slots=False)
class Context(StepContext[Model]):
    """One step of the controller: its event, the model so far, and the commands to send."""

    def enter(self, state: str) -> Self:
        """Return the context with the cluster in the phase `state`, starting now."""
        return self.update(phase=cast("Phase", state), phase_since=self.now)

    def update_record(self, **changes: Any) -> Self:
        """Return the context with these fields of the record replaced.  The step will save it."""
        return self.update(record=evolve(self.model.record, **changes))

    def update_bootstrap(self, **changes: Any) -> Self:
        """Return the context with these fields of `model.bootstrap` replaced."""
        return self.update(bootstrap=evolve(self.model.bootstrap, **changes))

    def update_offer_search(self, **changes: Any) -> Self:
        """Return the context with these fields of `model.offer_search` replaced."""
        return self.update(offer_search=evolve(self.model.offer_search, **changes))

    def update_reseed(self, **changes: Any) -> Self:
        """Return the context with these fields of `record.reseed` replaced."""
        assert self.model.record.reseed is not None
        return self.update_record(reseed=evolve(self.model.record.reseed, **changes))

    def update_move(self, **changes: Any) -> Self:
        """Return the context with these fields of the move into or out of Mesos replaced."""
        assert self.model.record.move is not None
        return self.update_record(move=evolve(self.model.record.move, **changes))

    def update_restore(self, **changes: Any) -> Self:
        """Return the context with these fields of `record.restore` replaced."""
        assert self.model.record.restore is not None
        return self.update_record(restore=evolve(self.model.record.restore, **changes))

    def update_member_view(self, name: str, **changes: Any) -> Self:
        """Return the context with these observations of the member replaced."""
        view = self.model.member_view(name)
        if changes.items() <= vars(view).items():
            return self
        return self.update(
            member_views={**self.model.member_views, name: with_fields(view, changes)}
        )

    def update_member_views(self, **changes: Any) -> Self:
        """Return the context with these observations of every member replaced."""
        views = self.model.member_views.items()
        return self.update(member_views={name: with_fields(view, changes) for name, view in views})

    def update_task_view(self, task_id: str, **changes: Any) -> Self:
        """Return the context with these observations of the task replaced."""
        view = with_fields(self.model.task_view(task_id), changes)
        return self.update(task_views={**self.model.task_views, task_id: view})

    def update_member(self, member: Member) -> Self:
        """Return the context with `member` in place of the record's member of the same name."""
        record = self.model.record
        if record.member(member.name) == member:
            return self
        return self.update(record=record.with_member(member))


def without[V](mapping: Mapping[str, V], *keys: str) -> dict[str, V]:
    """Return a copy of `mapping` without `keys`."""
    remaining = dict(mapping)
    for key in keys:
        remaining.pop(key, None)
    return remaining


def without_obsolete_tasks(
    tasks: Mapping[str, TaskStatus], record: Record, keep_former: int = 0
) -> dict[str, TaskStatus]:
    """Return `tasks` without the dead ones that belong to no member of `record`.

    The last `keep_former` of those dead tasks are kept.
    """
    obsolete_ids = [
        task_id
        for task_id, status in tasks.items()
        if status.dead and not record.member_of_task(task_id)
    ]
    drop_count = max(0, len(obsolete_ids) - keep_former)
    return without(tasks, *obsolete_ids[:drop_count])


def saved_final_statuses(record: Record) -> dict[str, TaskStatus]:
    """Return a final status for each task whose exit is saved in `record`, by task ID.

    An earlier scheduler may have seen the exit, so this one may have no status from Mesos.
    """
    return {
        task.id: TaskStatus(
            task_id=task.id,
            agent_id=task.agent_id,
            executor_id=task.executor_id,
            state=TaskState(task.final_state),
            message="as recorded",
            confirmed=True,
        )
        for member in record.members
        for task in member.tasks
        if task.final_state
    }


def with_leftovers(context: Context, *leftovers: Leftover) -> Context:
    """Add or replace these entries in the record's list of former members whose data is kept."""
    record = context.model.record.with_leftovers(*leftovers)
    return context if record is context.model.record else context.update(record=record)

"""The controller's whole state, as one frozen value.  Nothing in here decides.

Only `record` outlives the process; everything else was observed since it started, and another
scheduler observes it anew.  Mappings are never changed in place.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import Any, Self, TypeVar

from attrs import evolve, field, frozen

from etcdmesos.change_log.model import Follower
from etcdmesos.cluster.state.availability import Availability
from etcdmesos.cluster.state.backups import BackupView, CheckView, DrillView, EndingsView
from etcdmesos.cluster.state.bootstrap import BootstrapView
from etcdmesos.cluster.state.certificates import CertificateView
from etcdmesos.cluster.state.closure import ClosingView
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.corruption import ComparisonView
from etcdmesos.cluster.state.defrag import DefragRun
from etcdmesos.cluster.state.disk import Disk
from etcdmesos.cluster.state.elections import Terms
from etcdmesos.cluster.state.growth import Growth
from etcdmesos.cluster.state.leftovers import LeftoverView
from etcdmesos.cluster.state.migration import AdoptionView
from etcdmesos.cluster.state.placement import AgentFailures, Attempts, OfferSearch, Place, Shortage
from etcdmesos.cluster.state.record import Leftover, Member, Pause, Record
from etcdmesos.cluster.state.reseed import LogSearch, ReseedStage, UnreadBackup
from etcdmesos.cluster.state.restore import RestoreView, Rollback
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.etcd.members import MemberHealth, MemberList
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.mesos.offers import InverseOffer, MachineWindow, Offer
from etcdmesos.mesos.tasks import ALIVE, TaskState, TaskStatus
from etcdmesos.protocol.member_spec import Down
from etcdmesos.protocol.orders import CopyReport, Order, Report
from etcdmesos.statemachine.context import Stateful, StepContext

V = TypeVar("V")

TAKES_ORDERS = (TaskState.STARTING, TaskState.RUNNING)
"""Task states in which an executor takes orders."""


@frozen(kw_only=True)
class Leadership:
    """Whether this scheduler leads, and so may act.  Without an election it always does."""

    held: bool = True
    holder: str = ""
    """The name of the scheduler that leads, while this one stands by."""
    reason: str = ""
    """Why this scheduler does not lead."""
    epoch: int = 0
    """The epoch that this process has claimed in the record; 0: none yet."""


@frozen(kw_only=True)
class StoreLink:
    """What is known of the record store."""

    loaded: bool = False
    """The record in the model is the stored one."""
    stale: bool = False
    """The answer under way was requested before this scheduler led, so it may be out of date."""
    unreadable: bool = False
    """The stored record can't be read, and the operator allowed to put it aside."""
    rebuilding: bool = False
    """There is no usable record, and the operator allowed to rebuild it."""
    load_at: float = 0.0
    reason: str = ""
    """Why it is not loaded."""
    doubtful: bool = False
    """The save that claims our epoch failed: a record with that epoch may be another
    scheduler's."""
    saves_failed: int = 0
    """How many saves failed in a row, each soon after the record was read again."""


@frozen(kw_only=True)
class MesosLink:
    """Our subscription to the master, and the tasks that it has not reported on yet."""

    number: int = 0
    """Goes up by one with every subscription of this scheduler."""
    subscribed: bool = False
    since: float = 0.0
    """When we subscribed."""
    removed: bool = False
    """The master has removed our framework, and with it every task."""
    subscribe_at: float = 0.0
    failures: int = 0
    """Attempts to subscribe that failed in a row."""
    not_ready_since: float | None = None
    """Since when every attempt has met a master that is still starting."""
    principal_refused: bool = False
    """The subscription has no principal, although one was given: the framework was registered
    without one, and Mesos does not change that."""
    master: str = ""
    reason: str = ""
    """Why there is no subscription."""
    unaccounted: frozenset[str] = frozenset()
    """Recorded tasks that Mesos has not reported on in this subscription."""
    unacknowledged: Mapping[str, TaskStatus] = {}
    """Updates that came while the record was not in hand, by their uuid."""
    reconcile_at: float = 0.0
    reconcile_wait: float = 0.0
    reconcile_all_at: float = 0.0
    reconcile_away_at: float = 0.0
    reconcile_away_wait: float = 0.0
    """When to ask again about recorded tasks out of reach, and how long to wait after that."""
    state: MasterState | None = None
    """The master's state as last read in this subscription."""
    record_check_until: float | None = None
    """The check for an outdated record times out then.  It is None before the check starts."""
    read_state_at: float = 0.0
    state_wait: float = 0.0
    """The last wait between two readings; 0: there was none."""
    ask_why_at: float | None = None
    """When it is read to tell why no place is found; None while none is wanted."""
    suppressed: bool | None = False
    """Whether the master was asked to send no offers; None if that call failed, so it is
    unknown."""
    suppress_at: float = 0.0
    """When to suppress or revive offers again, after a failed attempt."""

    def asking_for(self, task_ids: Iterable[str], now: float) -> Self:
        """Have Mesos asked how these tasks are."""
        return evolve(self, unaccounted=self.unaccounted.union(task_ids), reconcile_at=now)


@frozen(kw_only=True)
class HeldOffer:
    """An offer that we have held since `since`."""

    offer: Offer
    since: float


@frozen(kw_only=True)
class MemberView:
    """The results of probing one member."""

    latest: MemberHealth | None = None
    latest_at: float = 0.0
    moved_at: float = 0.0
    """When it had last applied more entries than before."""
    previous: MemberHealth | None = None
    leaderless_since: float | None = None
    """Since when all its answers have named no leader."""
    failing_since: float | None = None
    failure: str = ""
    refusal: str = ""
    """Its error, if it refuses to report its status: so it is alive, but no more is known."""
    probe_at: float = 0.0
    growth: Growth = field(factory=Growth)
    disk: Disk = field(factory=Disk)


NEVER_PROBED = MemberView()


@frozen(kw_only=True)
class ProgressView:
    """The results of trying whether etcd commits writes."""

    made_at: float | None = None
    lost_at: float = -1.0
    """When too many members had ended for a quorum; earlier successes mean nothing any more."""
    failing_since: float | None = None
    failure: str = ""
    probe_at: float = 0.0
    tries: int = 0
    """Selects the member to ask: another one after each failure."""
    made_by: str = ""
    """The member through which the last write was committed."""
    user_token: str = field(default="", repr=False)
    """The token of etcd's user that was used for it."""


@frozen(kw_only=True)
class KillAsked:
    """A task that Mesos was asked to kill, and when to ask again."""

    agent_id: str
    executor_id: str
    again_at: float = 0.0


@frozen(kw_only=True)
class Questioned:
    """How often an executor was asked to describe its copy, and when to ask again."""

    times: int = 0
    again_at: float = 0.0


QUESTIONS = 2
"""An executor that does not answer so many is of an earlier version."""


@frozen(kw_only=True)
class RestartView:
    """How often a member was restarted on its data."""

    tries: int = 0
    at: float = 0.0
    """When it was restarted last."""
    again_at: float = 0.0
    """The earliest time for the next restart."""
    planned: bool = False
    """The scheduler had stopped it for that restart."""
    quorum_served: bool = False
    """A quorum has served since that restart, so a later outage has another cause."""


@frozen(kw_only=True)
class Look:
    """The search for a member's data after an executor did not find it."""

    since: float
    """When this scheduler learned that the data is missing."""
    missed_at: float = -math.inf
    """When an executor last reported that."""
    due_at: float
    """When to look again."""


@frozen(kw_only=True)
class MembershipView:
    """What is known about etcd's member list, and about the change under way."""

    listing: MemberList | None = None
    """The list after the last change, confirmed by a quorum; None if it has to be read (again)."""
    cluster_version: str = ""
    """etcd's cluster version, which came with the last list; "" if it is not known."""
    look_at: float = 0.0
    """When to read the list again, even if nothing was changed."""
    ask_at: float = 0.0
    """The earliest time for the next request."""
    failures: int = 0
    """How many attempts at the present change failed or were not answered, in a row."""
    failure: str = ""
    """The error of the last one."""
    unsettled_since: float | None = None
    """Since when etcd has refused the present change because its members have not been connected
    for long enough.  For a while, such refusals do not count as failures."""


@frozen(kw_only=True)
class HandoverView:
    """The handover of etcd's leadership to another member."""

    member: str = ""
    tries: int = 0
    """Attempts that failed in a row."""
    done_at: float | None = None
    """When the last one succeeded."""


@frozen(kw_only=True)
class MaintenanceView:
    """Which machines go down for maintenance, according to Mesos."""

    schedule: tuple[MachineWindow, ...] = ()
    """The maintenance schedule as last read."""
    schedule_at: float = 0.0
    """When it was last read."""
    inverse_offers: Mapping[str, InverseOffer] = {}
    """By id: Mesos' requests that our tasks leave an agent."""
    read_at: float = 0.0
    """When to read the schedule again."""
    doubtful_since: float = 0.0
    """When inverse offers last became void: Mesos may be about to send them again."""


@frozen(kw_only=True)
class QuorumWatch:
    """Since when quorum has been lost without a break."""

    since: float
    seen_at: float
    """When that was last checked."""
    reached_since: float | None = None
    """Since when a member has been in reach without a break; None while none is."""
    majority_since: float | None = None
    """Since when the executors of a majority have been reachable; None while they are not."""

    @property
    def waiting_since(self) -> float:
        """From when -reseed-timeout counts.  After a cut that hid all members the first one to be
        back has only just begun to miss the others."""
        return self.since if self.reached_since is None else self.reached_since


@frozen(kw_only=True)
class OrderSent:
    """The last order to an executor, and when to repeat it if there is no answer."""

    order: Order
    since: float
    """When it was first sent."""
    again_at: float


@frozen(kw_only=True)
class ReseedView:
    """This scheduler's progress in the present stage of a reseed."""

    stage: tuple[int, ReseedStage] | None = None
    """The generation and the stage."""
    since: float = 0.0
    """Since when this scheduler has watched it without a break."""
    seen_at: float = 0.0
    sent: Mapping[str, OrderSent] = {}
    """By task id."""
    uploaded: str = ""
    """The undo backup that was verified in this stage."""
    upload_failure: str = ""
    """Why the upload of the undo backup failed."""


@frozen(kw_only=True)
class OperatorTask:
    """The progress of a one-time task: -uninstall, -forget-cluster or -rebuild-record, or the
    operator's request for one of the first two."""

    failure: str = ""
    """Why the last attempt failed."""
    tries: int = 0
    """Selects the member to ask for etcd's list: another one each time."""
    read: frozenset[str] = frozenset()
    read_at: float = 0.0
    """The members whose data a rebuild has read, and when that last changed."""
    forgetting: bool = False
    """The operator asked for the record to be put aside."""


@frozen(kw_only=True)
class Counters:
    """Totals since this scheduler started, for /stats."""

    launched: int = 0
    failed: int = 0


@frozen(kw_only=True, slots=False)
class Model(Stateful):
    """Everything the controller knows."""

    settings: Settings
    flags: Settings | None = None
    """The settings by the flags, while `settings` are former ones because a rollout is undone."""
    phase_since: float = 0.0
    record: Record
    """Nothing may be done by it until `store.loaded`; a standby only shows what it last read."""
    leadership: Leadership = Leadership()
    store: StoreLink = StoreLink()
    schedulers: tuple[Contender, ...] = ()
    """The active scheduler, then the standbys; empty if unknown.  No decision depends on it."""
    exposure: str = ""
    """Why the record could not be protected from other users of ZooKeeper."""
    uncertified: str = ""
    """Why the last request of a member for a certificate failed."""
    certificates: Mapping[str, CertificateView] = {}
    """By task id."""
    mesos: MesosLink = MesosLink()
    offers: Mapping[str, HeldOffer] = {}
    offer_search: OfferSearch = field(factory=OfferSearch)
    unreturned: Mapping[str, float] = {}
    """Offers whose use or return failed, and when to decline them: the master still counts them as
    ours."""
    bootstrap: BootstrapView = field(factory=BootstrapView)
    tasks: Mapping[str, TaskStatus] = {}
    """The last status of every known task."""
    views: Mapping[str, MemberView] = {}
    progress: ProgressView = ProgressView()
    availability: Availability = field(factory=Availability)
    terms: Terms = field(factory=Terms)
    membership: MembershipView = MembershipView()
    handover: HandoverView = HandoverView()
    slow_leader_relieved_at: float | None = None
    """When a leader was last asked to hand over because of its slow disk."""
    maintenance: MaintenanceView = MaintenanceView()
    places: Mapping[str, Place] = {}
    """By member name: the places of members being added, while we hold their offers."""
    out_of_reach: Mapping[str, float] = {}
    """By task id: since when Mesos has not known whether it runs."""
    gone_agents: frozenset[str] = frozenset()
    """Agents that the operator has marked as gone for good in Mesos."""
    ask_for_gone_at: float = 0.0
    """When to ask (again) whether agents with volumes that were left have been marked so."""
    abandoned: frozenset[str] = frozenset()
    """Of the tasks in `out_of_reach`, those whose agent has unregistered: it kills them, but their
    ends are never reported."""
    apart_since: Mapping[str, float] = {}
    """By member name: since when a voter has been cut off from the quorum that serves."""
    joining_since: Mapping[str, float] = {}
    """By member name: when the last learner was launched or first seen.  It stays after the
    promotion."""
    attempts: Attempts = field(factory=Attempts)
    restarts: Mapping[str, RestartView] = {}
    """By member name: restarts on a member's own data."""
    looks: Mapping[str, Look] = {}
    """By the name of a member or former member whose data is missing."""
    turned_up_at: float = -math.inf
    """When a member last returned after its data was missing, or it was declared dead."""
    kills: Mapping[str, KillAsked] = {}
    """By task id: tasks that are being killed, and are not known to be dead."""
    copies: Mapping[str, CopyReport] = {}
    """By task id: which data each executor holds."""
    questioned: Mapping[str, Questioned] = {}
    """By task id: the requests for that."""
    down: Mapping[str, tuple[Down, float]] = {}
    """By task id: why etcd does not run although its executor does, and since when."""
    lost_at: Mapping[str, float] = {}
    """By member name: when this scheduler saw it end or become unreachable, if it has not answered
    since."""
    unexpected: frozenset[str] = frozenset()
    """Tasks and members' volumes that Mesos showed before the record had launched them."""
    attempt_since: float = 0.0
    """When this scheduler launched the first members, or took the cluster over.  The time that
    members get to start counts from then, also after the bootstrap has ended."""
    attempt_taken_over: bool = False
    """Whether an earlier scheduler launched it, which may have died before it could record that a
    member had started."""
    agent_failures: Mapping[str, AgentFailures] = {}
    """Agents to avoid for a while, as a launch or a member failed there."""
    leftover_views: Mapping[str, LeftoverView] = {}
    """By task id."""
    short_of: Mapping[str, Shortage] = {}
    """By member name: why a member that ended could not be restarted on its data by the last offer
    of its agent."""
    revision_saved_at: float = 0.0
    operator_task: OperatorTask = OperatorTask()
    adoption: AdoptionView = field(factory=AdoptionView)
    backups: BackupView = field(factory=BackupView)
    drills: DrillView = field(factory=DrillView)
    endings: EndingsView = field(factory=EndingsView)
    checks: CheckView = field(factory=CheckView)
    follower: Follower = field(factory=Follower)
    follower_wakes_at: float | None = None
    closing: ClosingView = field(factory=ClosingView)
    followed: tuple[int, str] | None = None
    """The epoch and the cluster in which the follower has caught up with a leader.  From then on
    the backup target has nothing newer than this scheduler knows of."""
    log_search: LogSearch | None = None
    unread_backup: UnreadBackup | None = None
    restarted_intact: Mapping[str, float] = {}
    """The members whose etcd was restarted instead of a reseed, since quorum was lost, each with
    the seconds that it may need to load its data."""
    comparison: ComparisonView = field(factory=ComparisonView)
    defrag: DefragRun | None = None
    """The last or present run that frees space in etcd."""
    quorum_watch: QuorumWatch | None = None
    """None while there is a quorum, or it is not known."""
    reseeding: ReseedView = ReseedView()
    restoring: RestoreView = field(factory=RestoreView)
    rollback: Rollback | None = None
    """The operator's last order to set a living cluster back; members are stopped for it once that
    is on record."""
    reports: Mapping[str, Report] = {}
    """By task id: the last report of each executor."""
    logs: Mapping[str, str] = {}
    """By task id: why etcd 3.7 could not go on from the log there, as its executor said; "" when it
    could."""
    check_log_at: Mapping[str, float] = {}
    """By task id: when to ask (again) for that."""
    ask_kept_at: float = 0.0
    """When to ask executors (again) what they still keep of earlier reseeds."""
    counters: Counters = Counters()

    @property
    def in_charge(self) -> bool:
        """Whether this scheduler may change the record: it leads, and has read it."""
        return self.leadership.held and self.store.loaded

    @property
    def framework_is_over(self) -> bool:
        """Whether only the record is left of a cluster that is being uninstalled."""
        return self.record.uninstalling and (self.mesos.removed or not self.record.framework_id)

    def pause(self, now: float) -> Pause | None:
        """The operator's pause, unless it is over."""
        pause = self.record.pause
        over = pause is not None and pause.until and pause.until <= self.unix_time(now)
        return None if over else pause

    def view(self, member: str) -> MemberView:
        return self.views.get(member, NEVER_PROBED)

    def agents_of_the_past(self) -> frozenset[str]:
        """Agents that can't take a member, as a former one may still run there."""
        if not self.settings.single_instance_per_agent:
            return frozenset()
        ending = frozenset(kill.agent_id for kill in self.kills.values())
        return ending.union(status.agent_id for status in self.strays().values())

    def strays(self) -> dict[str, TaskStatus]:
        """By id, the running tasks that belong to no member and no leftover."""
        return {
            task_id: status
            for task_id, status in self.tasks.items()
            if status.state in ALIVE and self.record.holder(task_id) is None
        }

    def awaits_description(self, task_id: str, now: float) -> bool:
        """Whether the task's executor may still say which data it holds."""
        asked = self.questioned.get(task_id, Questioned())
        status = self.tasks.get(task_id)
        if task_id in self.copies or status is None or status.state not in TAKES_ORDERS:
            return False
        return asked.times < QUESTIONS or now < asked.again_at

    def restore_prepared(self) -> Rollback | None:
        """The request to restore over the living cluster, until members are stopped for it."""
        order = self.rollback
        return None if order is None or order.failure else order

    def known_dead(self, task_id: str) -> bool:
        """Whether the task is proven to have ended."""
        status = self.tasks.get(task_id)
        return status is not None and status.dead

    def ending(self, member: Member) -> bool:
        """Whether a task of `member` is being killed."""
        return any(task.id in self.kills for task in member.tasks)

    def reserved_offers(self) -> frozenset[str]:
        """The offers held for members that are being added to etcd's list."""
        return frozenset(i for place in self.places.values() for i in place.offer_ids)

    def unix_time(self, now: float) -> float:
        """`now` as Unix time, in whole seconds."""
        return float(round(self.settings.wall_clock + now))

    def ended(self, member: Member) -> bool:
        """Whether `member` had a task, and every one of them is proven to have ended."""
        # A loop, as this runs for every member many times in each step.
        for task in member.tasks:
            status = self.tasks.get(task.id)
            if status is None or not status.dead:
                return False
        return bool(member.tasks)


@frozen(kw_only=True, slots=False)
class Context(StepContext[Model]):
    """The context of one step of the controller."""

    def enter(self, state: str) -> Self:
        """With another phase from now on."""
        return self.update(phase=state, phase_since=self.now)

    def update_record(self, **changes: Any) -> Self:
        """With these fields of the record replaced; the step will save it."""
        return self.update(record=evolve(self.model.record, **changes))

    def update_bootstrap(self, **changes: Any) -> Self:
        """Return the context with these fields of the bootstrap's view replaced."""
        return self.update(bootstrap=evolve(self.model.bootstrap, **changes))

    def update_offer_search(self, **changes: Any) -> Self:
        """Return the context with these fields of the search for offers replaced."""
        return self.update(offer_search=evolve(self.model.offer_search, **changes))

    def update_reseed(self, **changes: Any) -> Self:
        """With these fields of the recorded reseed replaced."""
        assert self.model.record.reseed is not None
        return self.update_record(reseed=evolve(self.model.record.reseed, **changes))

    def update_move(self, **changes: Any) -> Self:
        """With these fields of the recorded move replaced."""
        assert self.model.record.move is not None
        return self.update_record(move=evolve(self.model.record.move, **changes))

    def update_restore(self, **changes: Any) -> Self:
        """With these fields of the recorded restore replaced."""
        assert self.model.record.restore is not None
        return self.update_record(restore=evolve(self.model.record.restore, **changes))

    def update_member(self, member: Member) -> Self:
        """With the recorded member of that name replaced, if it differs."""
        record = self.model.record
        if record.member(member.name) == member:
            return self
        return self.update(record=record.with_member(member))


def without(mapping: Mapping[str, V], *keys: str) -> dict[str, V]:
    """`mapping` less `keys`, as a new one."""
    return {k: v for k, v in mapping.items() if k not in keys}


def still_known(
    tasks: Mapping[str, TaskStatus], record: Record, former: int = 0
) -> dict[str, TaskStatus]:
    """`tasks` less those that have ended and that no member on record had, but for so many `former`
    ones, the latest."""
    over = [i for i, status in tasks.items() if status.dead and not record.owner(i)]
    return without(tasks, *over[: max(0, len(over) - former)])


def ended_on_record(record: Record) -> dict[str, TaskStatus]:
    """The tasks whose end is on record, seen by this scheduler or an earlier one."""
    return {
        task.id: TaskStatus(
            task_id=task.id,
            agent_id=task.agent_id,
            executor_id=task.executor_id,
            state=TaskState(task.ended),
            message="as recorded",
            confirmed=True,
        )
        for member in record.members
        for task in member.tasks
        if task.ended
    }


def with_leftovers(context: Context, *leftovers: Leftover) -> Context:
    """Add these leftovers to the record, or replace them in it."""
    record = context.model.record.with_leftovers(*leftovers)
    return context if record is context.model.record else context.update(record=record)

"""What this scheduler has observed about each member and each task.  None of it is saved.

A new observation is a field of `MemberView` or `TaskView`.  `observe/pruning.py` drops it together
with its member or task.
"""

import math

from attrs import asdict, field, frozen

from etcdmesos.cluster.state.disk import Disk
from etcdmesos.cluster.state.growth import Growth
from etcdmesos.cluster.state.placement import Shortage
from etcdmesos.cluster.state.replication import Replication
from etcdmesos.cluster.state.slowness import ResponseTimes
from etcdmesos.etcd.failures import FailureKind
from etcdmesos.etcd.members import MemberHealth, OpenFiles
from etcdmesos.protocol.member_spec import Down
from etcdmesos.protocol.orders import CertificateReport, CopyReport, Report, Sending


@frozen(kw_only=True, slots=False)
class ProbeResults:
    """The results of probing one member."""

    latest: MemberHealth | None = None
    """The status from the last successful probe, which arrived at `latest_at`."""
    latest_at: float = 0.0
    answers_late: bool = False
    """Whether the last probe took so long that requests with the usual timeout may fail."""
    stalled_since: float | None = None
    """Since when the member has been behind without applying an entry, or its database blocked."""
    previous: MemberHealth | None = None
    """The status before `latest`."""
    leaderless_since: float | None = None
    """Since when the member has reported no leader in every answer."""
    failing_since: float | None = None
    """Since when every probe has failed, or None if the last one succeeded."""
    failure: str = ""
    """Why the last probe failed."""
    refusal: str = ""
    """The member's error if it refuses to report its status.  It is alive, but no more is known."""
    failure_kind: FailureKind = FailureKind.OTHER
    """The kind of `failure` or `refusal`.  Decisions read this, and never the text."""
    next_probe_at: float = 0.0
    """When to probe the member next."""
    growth: Growth = field(factory=Growth)
    disk: Disk = field(factory=Disk)
    responses: ResponseTimes = field(factory=ResponseTimes)
    open_files: OpenFiles | None = None
    replication: Replication = field(factory=Replication)

    @property
    def stalled_for(self) -> float:
        """Return for how many seconds the member had made no progress when it last answered."""
        return 0.0 if self.stalled_since is None else self.latest_at - self.stalled_since


NEVER_PROBED = asdict(ProbeResults(), recurse=False)
"""These changes to a member's view discard the results of its probes."""


@frozen(kw_only=True)
class DescribeRequests:
    """How often an executor was asked to describe its copy of the data, and when to ask again."""

    count: int = 0
    retry_at: float = 0.0


MAX_DESCRIBE_REQUESTS = 2
"""An executor that ignores this many requests is no longer waited for."""


@frozen(kw_only=True)
class RestartView:
    """The restarts of one member with its own data."""

    tries: int = 0
    restarted_at: float = 0.0
    """When the member was last restarted."""
    retry_at: float = 0.0
    """The earliest time for the next restart."""
    planned: bool = False
    """Whether the scheduler had stopped the member for that restart."""
    quorum_served: bool = False
    """Whether a quorum has served since that restart.  If so, a later outage has another cause."""


@frozen(kw_only=True)
class DataSearch:
    """The repeated search for a member's data, after an executor did not find it."""

    since: float
    """When this scheduler learned that the data is missing."""
    missed_at: float = -math.inf
    """When an executor last reported that the data is missing."""
    due_at: float
    """When to search again."""


@frozen(kw_only=True)
class SandboxCheck:
    """A request to an agent to list the sandbox of a member that has exited."""

    asked_at: float
    wait_until: float
    """Until when the member's restart, or the retry of a bootstrap, waits for the result."""
    missed_at: float | None = None
    """When the listing showed that the data is missing, or None if it has not."""
    found: bool = False
    """Whether the listing showed data, or where it was moved."""


@frozen(kw_only=True)
class CertificateView:
    """What one executor has reported about its certificates."""

    epoch: int
    """The view is invalid in a later epoch, as another scheduler may have renewed the
    certificates."""
    report: CertificateReport | None = None
    clock_offset: float = 0.0
    """The agent's clock was this many seconds ahead when the report arrived."""
    asked_at: float = -math.inf
    """When the executor was last asked for a report."""


@frozen(kw_only=True)
class LeftoverView:
    """What this scheduler has observed about the task of a leftover."""

    report: Report | None = None
    reported_at: float = -math.inf
    """When the report last changed."""
    sent_at: float | None = None
    """When the current command was last sent to the executor, or None if it never was."""
    unconfirmed_holds: int = 0
    """How many commands to stop etcd the executor has not confirmed."""
    ended_at: float = 0.0
    """When this scheduler saw the task exit."""
    reconcile_at: float = 0.0
    """When to ask Mesos for the task's state."""
    upload_at: float = 0.0
    """The earliest time for the next attempt to upload the leftover's snapshot."""
    failed_uploads: int = 0
    upload_failure: str = ""
    export: Sending = Sending.UNDER_WAY
    """The progress of copying the snapshot from the leftover's volume into its sandbox."""


@frozen(kw_only=True, slots=False)
class MemberView(ProbeResults):
    """The observations of one member, whichever task runs it."""

    disconnected_since: float | None = None
    """Since when the voter has been disconnected from the serving quorum."""
    joining_since: float | None = None
    """When the latest learner was launched or first seen.  It stays set after the promotion."""
    lost_at: float | None = None
    """When this scheduler saw the member exit or become unreachable, until it answers again."""
    restart: RestartView | None = None
    restart_shortage: Shortage | None = None
    """Why its agent's last offer was not enough to restart the member with its data."""
    intact_restart_seconds: float | None = None
    """How long etcd may need to load its data, if it was restarted during this loss of quorum in
    order to avoid a reseed."""
    data_search: DataSearch | None = None

    @property
    def restart_count(self) -> int:
        """Return how often the member was restarted since it was last stable."""
        return 0 if self.restart is None else self.restart.tries

    def disconnected_for(self, now: float) -> float:
        """Return for how many seconds the voter has been disconnected, or 0 if it is not."""
        return 0.0 if self.disconnected_since is None else now - self.disconnected_since

    def joining_for(self, now: float) -> float:
        """Return how many seconds ago the learner was launched, or 0 if it was not."""
        return 0.0 if self.joining_since is None else now - self.joining_since


@frozen(kw_only=True, slots=False)
class TaskView:
    """The observations of one task and its executor, apart from its status."""

    unreachable_since: float | None = None
    """Since when Mesos has not known whether the task is running."""
    agent_unregistered: bool = False
    """Such an agent kills its tasks, but Mesos never reports that they have exited."""
    appeared: bool = False
    """Whether the task belonged to no member when it was first reported, or when it returned."""
    etcd_down: Down | None = None
    """Why etcd is not running although its executor is."""
    etcd_down_since: float = 0.0
    copy_report: CopyReport | None = None
    """The executor's description of its copy of the data."""
    describe_requests: DescribeRequests = DescribeRequests()
    recovery_report: Report | None = None
    """The executor's last answer to a command of a reseed or restore."""
    raft_log_problem: str | None = None
    """Why etcd 3.7 could not start from the raft log: "" if it could, None before the check."""
    check_raft_log_at: float = 0.0
    certificates: CertificateView | None = None
    sandbox_check: SandboxCheck | None = None
    leftover: LeftoverView = field(factory=LeftoverView)

    @property
    def unreachable(self) -> bool:
        """Return whether Mesos does not know if the task is running."""
        return self.unreachable_since is not None


UNOBSERVED_MEMBER = MemberView()
UNOBSERVED_TASK = TaskView()

"""The record is the part of the model that is saved, so that another scheduler can take over.

`codec.py` serializes it, and stores write it with compare-and-set.  A field's JSON key is its name,
unless its metadata has another in `stored_as`.  Nothing here makes a decision.
"""

import enum
from collections.abc import Mapping
from typing import Any

from attrs import evolve, field, frozen

from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.cluster.state.agents import OpenOperation
from etcdmesos.cluster.state.closure import Closure
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.migration import ExternalUrls, Move, MoveStage, RemovedExternalMember
from etcdmesos.cluster.state.reseed import CompletedReseed, Reseed
from etcdmesos.cluster.state.restore import CompletedRestore, Restore
from etcdmesos.cluster.state.settings import BackupTarget
from etcdmesos.cluster.state.upgrade import Protections
from etcdmesos.etcd.raft_log import Tail
from etcdmesos.mesos.resources import Claim
from etcdmesos.mesos.tasks import TaskState

SCHEMA = 8
MAX_RECOVERY_HISTORY = 10
"""The record keeps this many successful reseeds, and as many restores."""


class Step(enum.Enum):
    """A member's stage in its life cycle, which `member_steps.advance_member` changes.

    The step says what the scheduler intends for the member, never whether it is healthy.
    """

    ADDING = "adding"
    """The member is being added to etcd's member list."""
    LAUNCHING = "launching"
    """The member's task may have been launched, but has not reported yet."""
    JOINING = "joining"
    """The member's executor has reported TASK_STARTING."""
    VOTER = "voter"
    """The member was seen serving as a voter."""
    REMOVING = "removing"
    """The member is being stopped, and removed from etcd's member list if it is listed."""


class Role(enum.Enum):
    """A member's role in raft."""

    VOTER = "voter"
    LEARNER = "learner"


class Origin(enum.Enum):
    """Where a cluster's data comes from."""

    EMPTY = "empty"
    BACKUP = "backup"
    ADOPTED = "adopted"
    REBUILT = "rebuilt"
    """The operator has asked to rebuild the record from the members' data."""
    ESTABLISHED = "established"
    """The cluster has served, or a cluster of its name existed before this record."""


class Purpose(enum.Enum):
    """The kind of a member's task.  Later versions may add other kinds."""

    SERVER = "etcd-server"


@frozen(kw_only=True)
class RecordedTask:
    """One task of a member.  It is saved before it is launched, and no ID is launched twice."""

    id: str
    purpose: Purpose
    agent_id: str
    executor_id: str
    final_state: str = field(default="", metadata={"stored_as": "ended"})
    """The Mesos state that proved the task's exit, such as TASK_FAILED; "" until then.

    It is TASK_GONE_BY_OPERATOR if the operator declared the member dead.
    """
    launched_at: float = 0.0
    """When the task was launched (Unix time), or 0 if that is unknown."""
    launch_config: Mapping[str, str] = field(default={}, metadata={"stored_as": "given"})
    """The task's launch config (see `queries/launch_config.py`); empty if it is unknown."""
    new_address: str = ""
    """The address of the task's machine if it differs from the member's `host`; otherwise ""."""
    new_ports: tuple[int, ...] = ()
    """The task's peer and client port if they differ from the member's; otherwise empty."""

    def sandbox(self, framework_id: str) -> str:
        """Return the path of the task's latest sandbox, relative to its agent's work directory."""
        executor = f"{framework_id}/executors/{self.executor_id}"
        return f"slaves/{self.agent_id}/frameworks/{executor}/runs/latest"


def format_token(cluster_name: str, framework_id: str, generation: int) -> str:
    """Return the token that identifies one generation of a framework's cluster."""
    return f"{cluster_name}-{framework_id}-{generation}"


def task_number(task_id: str) -> int:
    """Return the number at the end of a task ID.  A member's tasks are numbered from 1."""
    return int(task_id.rpartition("-")[2])


UNKNOWN_AGENT_PREFIX = "unknown-"
"""The prefix of a placeholder agent ID.

A rebuild of the record makes up a task with such an ID if the master knows no task of the member.
"""
BY_OPERATOR, BY_ROLLOUT, BY_MAINTENANCE = "operator", "rollout", "maintenance"
BY_DRAIN, BY_MOVE, BY_EXPIRY = "drain", "move", "expiry"
BY_SLOWNESS, BY_DAMAGE, BY_NEW_AGENT = "slowness", "damage", "new agent"
BY_NO_ANSWER = "no answer"
"""The BY_… values say why a member is replaced or restarted."""


@frozen(kw_only=True)
class Member:
    """One member of the cluster, whichever task runs it at the moment."""

    name: str
    """`etcd-<n>`, where n is never used twice.  An external member has a name of its own."""
    generation: int
    """The generation of the cluster that the member belongs to; see `Record.generation`."""
    id: str = ""
    """etcd's member ID (16 hex digits); "" until it is known."""
    role: Role
    step: Step
    initial_state: str = "new"
    """etcd's `--initial-cluster-state`: new for the first members of a cluster, existing for those
    added later."""
    scheme: str = "http"
    """The scheme of the member's peer and client URLs."""
    has_optional_tls: bool = field(default=False, metadata={"stored_as": "certified"})
    """Whether the member has a certificate although its scheme is http.

    Clients can then use TLS too, and the member can connect to peers that use TLS.
    """
    host: str
    peer_port: int
    client_port: int
    metrics_port: int = 0
    """The port that serves metrics without TLS or a login, or 0 if there is none."""
    agent_id: str
    hostname: str
    region: str = ""
    zone: str = ""
    attributes: Mapping[str, str] = {}
    """The agent's attributes from the offer.  Constraints need them to place later members."""
    sandbox: str = ""
    """The sandbox's path on the agent, or "" while there is no sandbox.

    If the executor never reported the path, it is relative to the agent's work directory.
    """
    data_gone: bool = False
    """Whether the last search did not find the member's data, or etcd has removed the member."""
    corrupt: bool = False
    """Whether the member's data differs from that of a majority."""
    replace_reason: str = field(default="", metadata={"stored_as": "leaving"})
    """Why the member is being replaced although it may be healthy: a BY_… value, or ""."""
    restart_reason: str = field(default="", metadata={"stored_as": "renewal"})
    """Why the member is being restarted with its data: a BY_… value, or ""."""
    etcd_version: str = ""
    etcd_sha256: str = field(default="", metadata={"stored_as": "artifact"})
    """The SHA-256 of the etcd binary that the member was launched with."""
    volume_size: float = field(default=0.0, metadata={"stored_as": "volume"})
    """The size of the member's persistent volume in MiB, or 0 if its data is in the sandbox."""
    tasks: tuple[RecordedTask, ...] = ()
    """The last task runs the member.  Until it has started, earlier tasks that may still be running
    are kept before it."""
    external_urls: ExternalUrls | None = field(default=None, metadata={"stored_as": "outside"})
    """The URLs of an external member, which runs outside Mesos; None for our own members.

    An external member has no task, except for a placeholder that records that it was declared dead.
    """

    @property
    def is_external(self) -> bool:
        """Return whether the member runs outside Mesos."""
        return self.external_urls is not None

    @property
    def launch_config(self) -> Mapping[str, str]:
        """Return the launch config of the last task; empty without a task or a saved config."""
        return self.tasks[-1].launch_config if self.tasks else {}

    @property
    def address(self) -> str:
        """Return the address where the member's task runs.

        It differs from `host`, to which peers still connect, if the machine has a new address.
        """
        if self.tasks and self.tasks[-1].new_address and not self.tasks[-1].final_state:
            return self.tasks[-1].new_address
        return self.host

    @property
    def task_ports(self) -> tuple[int, ...]:
        """Return the peer and client port of the last task, which may not be those etcd lists."""
        if self.tasks and self.tasks[-1].new_ports:
            return self.tasks[-1].new_ports
        return self.peer_port, self.client_port

    @property
    def has_moved(self) -> bool:
        """Return whether the member's task has another address or other ports than etcd lists."""
        return self.address != self.host or bool(self.tasks and self.tasks[-1].new_ports)

    @property
    def is_recalled(self) -> bool:
        """Return whether this member of an earlier cluster is back only to give a reseed its data.

        No cluster lists such a member, so it has no ports of its own.
        """
        return not self.peer_port and not self.is_external

    def at_task_address(self) -> Member:
        """Return the member with the address and the ports of its task as its own."""
        peer_port, client_port = self.task_ports
        tasks = tuple(evolve(task, new_address="", new_ports=()) for task in self.tasks)
        return evolve(
            self, host=self.address, peer_port=peer_port, client_port=client_port, tasks=tasks
        )

    @property
    def leaves_individually(self) -> bool:
        """Return whether the member is to be replaced, other than by a move in or out of Mesos."""
        return self.replace_reason not in ("", BY_MOVE)

    @property
    def number(self) -> int:
        """Return the n of the name `etcd-<n>`, or 0 for an external member."""
        return 0 if self.is_external else int(self.name.removeprefix("etcd-"))

    @property
    def ports(self) -> frozenset[int]:
        """Return the ports that the member listens on."""
        return frozenset((self.peer_port, self.client_port, self.metrics_port)) - {0}

    @property
    def peer_urls(self) -> tuple[str, ...]:
        """Return all the member's peer URLs.  Only an external member can have several."""
        return (self.peer_url,) if self.external_urls is None else self.external_urls.peer_urls

    @property
    def peer_url(self) -> str:
        """Return the URL at which other members connect to this one."""
        if self.external_urls is not None:
            return self.external_urls.peer_urls[0]
        return f"{self.scheme}://{self.host}:{self.peer_port}"

    @property
    def client_url(self) -> str:
        """Return the URL at which the scheduler connects to the member, with TLS if possible."""
        if self.external_urls is not None:
            return self.external_urls.client_url
        scheme = "https" if self.has_optional_tls else self.scheme
        _, client_port = self.task_ports
        return f"{scheme}://{self.address}:{client_port}"

    @property
    def connection_args(self) -> dict[str, Any]:
        """Return the keyword arguments that address a `ToMember` command to this member."""
        return {"client_url": self.client_url, "outside": self.is_external}

    @property
    def advertised_url(self) -> str:
        """Return the client URL to publish.  It also suits clients that do not use TLS yet."""
        if self.external_urls is not None:
            return self.external_urls.client_url
        return f"{self.scheme}://{self.host}:{self.client_port}"

    @property
    def metrics_url(self) -> str:
        """Return the URL that serves metrics without TLS, or "" if there is no port for that."""
        return f"http://{self.host}:{self.metrics_port}" if self.metrics_port else ""


@frozen(kw_only=True)
class FormerMemberVolume:
    """The volume of a former member, which has yet to be destroyed."""

    member: str
    framework_id: str
    """The framework that created the volume."""
    size: float
    """The size in MiB."""
    agent_id: str
    hostname: str
    since: float
    """When the member left the record (Unix time)."""
    keep_until: float = field(default=0.0, metadata={"stored_as": "until"})
    """The volume is kept until this Unix time, because a new cluster may lack some of its data."""
    started: bool = True
    """Whether the member ever ran.  If not, the volume may never have been created."""
    disposable: bool = False
    """Whether no cluster could need the volume's data, or the operator has accepted its loss."""
    destroy_requested_at: float = field(default=0.0, metadata={"stored_as": "asked"})
    """When Mesos was last asked to destroy the volume (Unix time), or 0 if it never was."""


@frozen(kw_only=True)
class DoubtfulVolume:
    """A volume whose MOUNT disk may hold another owner's data.  The scheduler never destroys it."""

    member: str
    hostname: str
    disk: str
    """The disk's mount point."""
    shared: bool = False
    """Whether the disk had files before the member's first start.  Otherwise the volume was created
    to look for the member's data, and finding that data ends the doubt."""


@frozen(kw_only=True)
class Leftover:
    """A former member whose data is kept.

    It may have writes that the current cluster lacks, or it was removed as corrupt.
    """

    member: Member
    """The member with a single task: its last one, or one that was launched to keep its data."""
    cluster_id: str
    """The ID of the member's former cluster.

    For data that the record did not know, it is "" until the data is measured.
    """
    generation: int
    """The generation of that cluster."""
    shared_revision: int = field(metadata={"stored_as": "base"})
    """The revision of that cluster from which the next one started, or 0 if it used other data."""
    since: float
    """When the member became a leftover (Unix time)."""
    keep_until: float = field(metadata={"stored_as": "until"})
    """The data is kept until this Unix time, or longer if it is the last copy of a write."""
    returned: bool = False
    """Whether the former member has come back since it became a leftover."""
    launches: int = 0
    """How many tasks were launched on the data since it was last measured."""
    revision: int = 0
    """The revision of the data, or 0 until an executor has measured it."""
    failure: str = ""
    """Why the data could not be measured."""
    backup: str = ""
    """The name of the data's snapshot at the backup target, once the upload is verified."""
    released: bool = False
    """Whether the task and the volume were freed for a new member, so only `backup` is left."""
    tail: Tail | None = None
    """The revisions up to `shared_revision` that were not known to be committed."""

    @property
    def name(self) -> str:
        """Return the name of the former member whose data is kept."""
        return self.member.name

    @property
    def task(self) -> RecordedTask:
        """Return the former member's last task, which may have been launched to keep its data."""
        return self.member.tasks[-1]

    @property
    def has_no_lost_writes(self) -> bool:
        """Return whether the data was measured, and the next cluster started with all of it."""
        return 0 < self.revision <= max(self.shared_revision, 1)  # revision 1 has no writes

    @property
    def removed_as_corrupt(self) -> bool:
        """Return whether this former member's data is kept only because it was found corrupt.

        Such data has no writes that the cluster lacks.
        """
        return self.member.corrupt and self.member.step is Step.REMOVING


class ChangeKind(enum.Enum):
    """What a membership change does to etcd's member list."""

    ADD = "add"
    PROMOTE = "promote"
    REMOVE = "remove"


@frozen(kw_only=True)
class MembershipChange:
    """The membership change in progress.  There is at most one."""

    kind: ChangeKind
    member: str
    """The member's name, or "" for an entry of etcd's member list that is not ours."""
    id: str = ""
    """etcd's member ID; "" until it is known."""
    generation: int
    planned: bool = False
    """Whether the member that is being removed is healthy."""


@frozen(kw_only=True)
class Pause:
    """The operator has told the scheduler to change nothing.  Both times are Unix times."""

    since: float
    until: float = 0.0
    """When the pause expires, or 0 if it lasts until the operator resumes."""
    reason: str = ""


@frozen(kw_only=True)
class Rollout:
    """A rolling update, which changes the members' launch config one member at a time."""

    began: float
    """When the rollout began (Unix time)."""
    goal: str
    """The launch config that members get, as one line; see `rollout_goal`."""
    paused: bool = False
    stop_reason: str = field(default="", metadata={"stored_as": "stopped"})
    """Why the rollout has stopped, or "" if it has not."""
    former_config: Mapping[str, str] = field(default={}, metadata={"stored_as": "former"})
    """The launch config that most members had when the rollout began."""
    undone: bool = False
    """Whether the rollout is being undone, so that members get `former_config` again."""
    without_backup: bool = False
    """Whether members are updated even if backups fail."""


@frozen(kw_only=True)
class Record:
    """Everything another scheduler needs to take over."""

    schema: int = SCHEMA
    cluster_name: str
    framework_name: str
    framework_id: str = ""
    first_framework_id: str = ""
    """The framework that the cluster began with, if Mesos has removed it; otherwise ""."""
    role: str = "*"
    """The role that the master has for the framework, or "" if that is unknown."""
    epoch: int = 0
    """Increases by one whenever a scheduler takes over."""
    sequence: int = 0
    """Increases by one with every save, and starts again in each epoch."""
    target_size: int
    """The number of members wanted."""
    generation: int = 0
    """The generation of the current cluster, or of the attempt to start one.

    Each bootstrap, reseed and restore creates a new etcd cluster with a higher generation.
    """
    attempted_generation: int = 0
    """The highest generation ever tried.  Each attempt to bootstrap, reseed or restore raises
    it."""
    cluster_id: str = ""
    served: bool = False
    """Whether a member of this generation was ever seen serving, so that its data may matter."""
    starts_from: Origin = Origin.EMPTY
    """Where the data will come from, until a restore or a serving cluster determines `origin`."""
    origin_flag: str = ""
    """The -restore-from or -adopt with which the cluster begins or began, if it takes backups."""
    unended_backups: tuple[str, ...] = ()
    """The newest backup of each earlier cluster that never ended, while they block the
    bootstrap."""
    earlier_origins: tuple[str, ...] = ()
    """The earlier clusters whose tasks or volumes were seen, while they block the bootstrap."""
    highest_revision: int = 0
    """The highest etcd revision that a scheduler has seen and saved."""
    lost_revision: int = 0
    """A revision that this cluster had reached before it was seen serving a lower one, or 0."""
    doubtful_rebuild_at: float = 0.0
    """When a rebuild may have lost writes, or a warning of that (Unix time).  0 is acknowledged."""
    members: tuple[Member, ...] = ()
    """The members of the current cluster or attempt, ordered by number."""
    next_member: int = 1
    """The number for the name of the next new member."""
    failed_attempts: int = 0
    """How many attempts in a row to start the cluster were abandoned."""
    change: MembershipChange | None = None
    foreign_voters: tuple[str, ...] = ()
    """The etcd IDs of voters that no scheduler added, as of the last read of the member list."""
    quorum_lost_at: float = 0.0
    """When writes stopped (Unix time), once the loss of quorum is confirmed; otherwise 0."""
    quorum_losses: int = 0
    """How often quorum has been lost.  The original etcd-mesos called these livelocks."""
    reseed: Reseed | None = None
    """The reseed or rollback in progress."""
    reseed_failures: int = 0
    """How many reseeds have failed since there was last a quorum."""
    last_reseed_failure: str = field(default="", metadata={"stored_as": "reseed_setback"})
    reseeds: tuple[CompletedReseed, ...] = ()
    """The last successful reseeds, oldest first."""
    reseed_count: int = 0
    """How many reseeds have ever succeeded."""
    abandoned_seeds: tuple[int, ...] = ()
    """The generations of the latest seeds that a reseed has given up."""
    restore: Restore | None = None
    """The restore that is in progress or was abandoned.  It prevents an empty bootstrap."""
    deferred_restore: Restore | None = None
    """A restore that waits for one more search for the members' missing data.

    It is dropped if a member starts.
    """
    lost_members: tuple[Member, ...] = ()
    """During a restore: the members of the lost cluster, all of them dead."""
    restores: tuple[CompletedRestore, ...] = ()
    """The last successful restores, oldest first."""
    former_volumes: tuple[FormerMemberVolume, ...] = field(
        default=(), metadata={"stored_as": "volumes_left"}
    )
    """The volumes of former members, in the order in which the members left."""
    doubtful_volumes: tuple[DoubtfulVolume, ...] = ()
    operations: tuple[OpenOperation, ...] = ()
    """The open operations on reservations and volumes, in the order in which they were sent."""
    leftovers: tuple[Leftover, ...] = ()
    """The former members whose data is kept, oldest first."""
    corrupt_removed: str = ""
    """The corrupt member that was removed last, until the cluster is healthy and has no alarm."""
    suspect_logs: tuple[SuspectLog, ...] = ()
    """The parts of the change log that have yet to be marked as suspect at the backup target."""
    pause: Pause | None = None
    closure: Closure | None = None
    """Set while the cluster is closed to writes, or is being closed or reopened."""
    rollout: Rollout | None = None
    move: Move | None = None
    """The move into or out of Mesos that is in progress."""
    removed_external_members: tuple[RemovedExternalMember, ...] = field(
        default=(), metadata={"stored_as": "left_outside"}
    )
    """The external members that were removed recently, in the order in which they left."""
    uninstalling: bool = False
    """Whether the operator has asked to uninstall the cluster."""
    uninstalled_by: tuple[str, ...] | None = None
    """The CAs of the scheduler that has finished the uninstall, or None until then."""
    auto_compaction: str = ""
    """How long etcd keeps history, for its `--auto-compaction-retention`.

    "0" means for ever, as does "" in the record of an older version.  The value is saved because
    all members need the same one: the leader compacts for all of them.
    """
    config: ClusterConfig | None = None
    """The cluster's settings.  None lets the active scheduler supply them, until it has served."""
    revoked: tuple[str, ...] = ()
    """The serial numbers of the client certificates that members reject.  None is ever removed."""
    settings_changes: int = 0
    """How often commands have changed the settings.  A backup with more proves the record old."""
    settings_unknown_before: int = 0
    """If set, the newest backup from before this generation has the real settings."""
    protections: Protections | None = None
    """What an earlier version has left, until the first takeover has upgraded the settings."""
    backup_target: BackupTarget | None = None
    """Where the cluster's backups are.  Only a command replaces it."""
    newest_backup: str = ""
    """The target is known to have this backup, which was taken with a quorum."""
    backups_unknown: bool = False
    """Whether the record was rebuilt, and the target has yet to show a backup of this cluster."""
    extensions: Mapping[str, Any] = field(default={}, hash=False)
    """JSON values whose loss does no harm.  A scheduler preserves keys that it does not know."""

    def member(self, name: str) -> Member | None:
        """Return the member with this name, or None."""
        for member in self.members:
            if member.name == name:
                return member
        return None

    def unknown_member_blocker(self, name: str) -> str:
        """Return an error message if no member has this name, or "" if one does."""
        names = ", ".join(m.name for m in self.members) or "none"
        return "" if self.member(name) else f"there is no member {name}; the members are: {names}"

    def with_member(self, member: Member) -> Record:
        """Return the record with `member` in place of the member of the same name."""
        members = tuple(member if m.name == member.name else m for m in self.members)
        return evolve(self, members=members)

    def with_task_exit(self, task_id: str, state: str) -> Record:
        """Return the record with the task marked as exited in the Mesos state `state`.

        Nothing changes if the task belongs to no member.  Only the operator's word that its machine
        is gone replaces a saved exit.
        """
        member = self.member_of_task(task_id)
        if member is None:
            return self
        replaces = state == TaskState.GONE_BY_OPERATOR.value
        tasks = tuple(
            evolve(task, final_state=state)
            if task.id == task_id and (replaces or not task.final_state)
            else task
            for task in member.tasks
        )
        return self.with_member(evolve(member, tasks=tasks))

    def without_task_exit(self, task_id: str) -> Record:
        """Return the record without the task's saved exit, as the task is running after all."""
        member = self.member_of_task(task_id)
        if member is None or not any(t.final_state for t in member.tasks if t.id == task_id):
            return self
        tasks = tuple(evolve(t, final_state="") if t.id == task_id else t for t in member.tasks)
        return self.with_member(evolve(member, tasks=tasks))

    @property
    def installation_id(self) -> str:
        """Return the framework ID that marks the cluster's volumes and backups."""
        return self.first_framework_id or self.framework_id

    @property
    def volume_owners(self) -> list[Member]:
        """Return the members, lost members and leftovers whose volumes are not given up yet."""
        kept = (leftover.member for leftover in self.leftovers if not leftover.released)
        return [m for m in (*self.members, *self.lost_members, *kept) if m.volume_size]

    def claim_of(self, member: str) -> Claim:
        """Return the label that marks Mesos resources as reserved for the member of this name."""
        return Claim(framework_id=self.installation_id, cluster=self.cluster_name, member=member)

    def member_of_task(self, task_id: str) -> Member | None:
        """Return the member that the task belongs to, or None."""
        for member in self.members:
            for task in member.tasks:
                if task.id == task_id:
                    return member
        return None

    def doubtful_volume(self, name: str) -> DoubtfulVolume | None:
        """Return the volume of the current or former member `name` if it is doubtful, or None."""
        return next((volume for volume in self.doubtful_volumes if volume.member == name), None)

    def leftover(self, name: str) -> Leftover | None:
        """Return the former member of this name whose data is kept, or None."""
        return next((leftover for leftover in self.leftovers if leftover.name == name), None)

    def with_leftovers(self, *changed: Leftover) -> Record:
        """Return the record with these former members' entries added or replaced, by name.

        Only the gate removes an entry.
        """
        by_name = {leftover.name: leftover for leftover in (*self.leftovers, *changed)}
        leftovers = tuple(by_name.values())
        return self if leftovers == self.leftovers else evolve(self, leftovers=leftovers)

    def leftover_of_task(self, task_id: str) -> Leftover | None:
        """Return the former member whose data this task keeps, or None.

        A task keeps no data once that data was released to make room, or during an uninstall.
        """
        for leftover in self.leftovers:
            if leftover.task.id == task_id and not (leftover.released or self.uninstalling):
                return leftover
        return None

    def member_or_leftover_of_task(self, task_id: str) -> Member | None:
        """Return the member that the task runs, or the former one whose data it keeps, or None."""
        leftover = self.leftover_of_task(task_id)
        return self.member_of_task(task_id) if leftover is None else leftover.member

    @property
    def origin(self) -> Origin:
        """Return where the cluster gets its first data from, or ESTABLISHED once it has served."""
        if self.served:
            return Origin.ESTABLISHED
        return self.starts_from if self.restore is None else Origin.BACKUP

    @property
    def awaits_rebuild(self) -> bool:
        """Return whether the operator has asked for a rebuild, which has found no members yet."""
        return self.origin is Origin.REBUILT and not (self.members or self.uninstalling)

    @property
    def recoveries(self) -> list[CompletedReseed | CompletedRestore]:
        """Return the last successful reseeds and restores, oldest first."""
        recoveries: list[CompletedReseed | CompletedRestore] = [*self.reseeds, *self.restores]
        return sorted(recoveries, key=lambda recovery: recovery.generation)

    @property
    def is_moving_out(self) -> bool:
        """Return whether the cluster is moving out of Mesos."""
        return self.move is not None and self.move.stage is MoveStage.OUT

    @property
    def has_moved_out(self) -> bool:
        """Return whether all members have left Mesos, so that only the uninstall remains."""
        return self.is_moving_out and self.uninstalling

    @property
    def cluster_token(self) -> str:
        """Return etcd's `--initial-cluster-token` for the current generation."""
        return self.cluster_token_for(self.generation)

    def cluster_token_for(self, generation: int) -> str:
        """Return etcd's `--initial-cluster-token` for `generation`.  Each has its own token."""
        return format_token(self.cluster_name, self.installation_id, generation)

    @property
    def next_generation(self) -> int:
        """Return an unused generation number for the next bootstrap, reseed or restore."""
        return max(self.generation, self.attempted_generation) + 1

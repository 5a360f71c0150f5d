"""The record: the part of the model that outlives the process.

`codec.py` serializes it, and stores write it with compare-and-set.  Nothing here decides.
The `step` of a member says what is intended for it, never whether it is healthy.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Any

from attrs import evolve, field, frozen

from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.cluster.state.closure import Closure
from etcdmesos.cluster.state.migration import LeftOutside, Move, MoveStage, Outside
from etcdmesos.cluster.state.protections import UNPROTECTED, Protections
from etcdmesos.cluster.state.reseed import Reseed, Reseeded
from etcdmesos.cluster.state.restore import Restore, Restored
from etcdmesos.etcd.raft_log import Tail
from etcdmesos.mesos.resources import Claim

SCHEMA = 6
LONGEST_HISTORY = 10
"""How many reseeds, and how many restores, are remembered."""


class Step(enum.Enum):
    """What is intended for a member; `decisions.advance` changes it."""

    ADDING = "adding"
    """It is being added to etcd's list."""
    LAUNCHING = "launching"
    """Its task may have been launched, but has not reported yet."""
    JOINING = "joining"
    """Its executor reported TASK_STARTING."""
    VOTER = "voter"
    """Seen serving as a voter."""
    REMOVING = "removing"
    """It is being stopped, and removed from etcd's list if it is on it."""


class Role(enum.Enum):
    """A member's part in raft."""

    VOTER = "voter"
    LEARNER = "learner"


class Origin(enum.Enum):
    """Where a cluster's data comes from."""

    EMPTY = "empty"
    BACKUP = "backup"
    ADOPTED = "adopted"
    ESTABLISHED = "established"
    """It has served, or a cluster of its name existed before this record."""


class Purpose(enum.Enum):
    """What a task of a member is for; there may be other kinds later."""

    SERVER = "etcd-server"


@frozen(kw_only=True)
class RecordedTask:
    """One task of a member.  It is recorded before it is launched, and no ID is launched twice."""

    id: str
    purpose: Purpose
    agent_id: str
    executor_id: str
    ended: str = ""
    """The state that proved its end, such as TASK_FAILED, or TASK_GONE_BY_OPERATOR if the operator
    declared it dead; "" until then."""
    launched_at: float = 0.0
    """Unix time; 0 if it is not known."""
    given: Mapping[str, str] = {}
    """What the member was launched with, as `rollout.given` returns it; empty if it is not
    known."""
    new_address: str = ""
    """Its machine's address if that is not the member's `host`; otherwise ""."""

    def sandbox(self, framework_id: str) -> str:
        """Where its last run lies, below the work directory of its agent."""
        executor = f"{framework_id}/executors/{self.executor_id}"
        return f"slaves/{self.agent_id}/frameworks/{executor}/runs/latest"


def number_of(task_id: str) -> int:
    """Which task of its member that is, from 1."""
    return int(task_id.rpartition("-")[2])


NOWHERE = "unknown-"
"""So begins the agent's ID of a task that was made up when the record was rebuilt, as the master
knew none of that member."""
BY_OPERATOR, BY_ROLLOUT, BY_MAINTENANCE = "operator", "rollout", "maintenance"
BY_DRAIN, BY_MOVE, BY_EXPIRY = "drain", "move", "expiry"
"""Why a member leaves, or is restarted."""


@frozen(kw_only=True)
class Member:
    """One member of the cluster, whichever task runs it at the moment."""

    name: str
    """`etcd-<n>`; n is never used twice."""
    generation: int
    id: str = ""
    """etcd's member ID (16 hex digits); "" until it is known."""
    role: Role
    step: Step
    initial_state: str = "new"
    """etcd's `--initial-cluster-state`: new for the first members of a cluster, existing for those
    added later."""
    scheme: str = "http"
    """The scheme of its URLs for peers and clients."""
    certified: bool = False
    """With http: it has a certificate all the same, so clients can use TLS, too, and it can reach
    peers with TLS."""
    host: str
    peer_port: int
    client_port: int
    metrics_port: int = 0
    """Where everybody may read its metrics, without TLS; 0 if it has no such port."""
    agent_id: str
    hostname: str
    region: str = ""
    zone: str = ""
    attributes: Mapping[str, str] = {}
    """Its agent's attributes, from the offer: placement constraints need them to place later
    members."""
    sandbox: str = ""
    """The sandbox's path on the agent, or below the agent's work directory if the executor never
    reported it; "" while nothing is there."""
    data_gone: bool = False
    """The last look did not find its data, or etcd has removed the member."""
    corrupt: bool = False
    """Its data differs from that of a majority."""
    leaving: str = ""
    """Why it is being replaced although it may be healthy, one of BY_…; "" if it is not."""
    renewal: str = ""
    """Why it is being restarted on its data, one of BY_…; "" if it is not."""
    etcd_version: str = ""
    artifact: str = ""
    """SHA-256 of the etcd binary it was launched with."""
    volume: float = 0.0
    """MiB of the persistent volume with its data; 0 if that is in the sandbox."""
    tasks: tuple[RecordedTask, ...] = ()
    """The last one runs the member.  Until that has started, earlier ones that may not have ended
    are kept before it."""
    outside: Outside | None = None
    """Where it serves if it is no task of ours: then it has none, but for one that stands for its
    end once it was declared dead."""

    @property
    def given(self) -> Mapping[str, str]:
        """What its last task was launched with; empty if it has no task or that was not saved."""
        return self.tasks[-1].given if self.tasks else {}

    @property
    def address(self) -> str:
        """Return where its task runs.  Peers connect to `host`, even if the address has changed."""
        if self.tasks and self.tasks[-1].new_address and not self.tasks[-1].ended:
            return self.tasks[-1].new_address
        return self.host

    @property
    def leaves_alone(self) -> bool:
        """Whether it is to leave for a reason of its own, and not as the whole cluster moves."""
        return self.leaving not in ("", BY_MOVE)

    @property
    def number(self) -> int:
        """The n of its name; 0 for a member outside."""
        return int(self.name.removeprefix("etcd-")) if self.outside is None else 0

    @property
    def ports(self) -> frozenset[int]:
        return frozenset((self.peer_port, self.client_port, self.metrics_port)) - {0}

    @property
    def peer_urls(self) -> tuple[str, ...]:
        """All of them: a member outside may have several."""
        return (self.peer_url,) if self.outside is None else self.outside.peer_urls

    @property
    def peer_url(self) -> str:
        if self.outside is not None:
            return self.outside.peer_urls[0]
        return f"{self.scheme}://{self.host}:{self.peer_port}"

    @property
    def client_url(self) -> str:
        """The URL that this scheduler uses."""
        if self.outside is not None:
            return self.outside.client_url
        scheme = "https" if self.certified else self.scheme
        return f"{scheme}://{self.address}:{self.client_port}"

    @property
    def reached(self) -> dict[str, Any]:
        """Where its etcd is, as commands to it are told."""
        return {"client_url": self.client_url, "outside": self.outside is not None}

    @property
    def advertised_url(self) -> str:
        """The URL for everybody, including clients that do not use TLS yet."""
        if self.outside is not None:
            return self.outside.client_url
        return f"{self.scheme}://{self.host}:{self.client_port}"

    @property
    def metrics_url(self) -> str:
        """Where everybody may read its metrics; "" if it has no port for that."""
        return f"http://{self.host}:{self.metrics_port}" if self.metrics_port else ""


@frozen(kw_only=True)
class LeftVolume:
    """A volume whose member is no longer on record, and that is to be destroyed."""

    member: str
    framework_id: str
    """The framework that created it."""
    size: float
    """MiB."""
    agent_id: str
    hostname: str
    since: float
    """Unix time."""
    until: float = 0.0
    """Until when its data is kept (Unix time), as a new cluster may lack some of it."""
    started: bool = True
    """Whether its member ever ran; if not, the volume may not have been created."""
    disposable: bool = False
    """It has no data that any cluster could need, or the operator has accepted its loss."""
    asked: float = 0.0
    """When Mesos was last asked to destroy it (Unix time); 0: not yet."""


@frozen(kw_only=True)
class Leftover:
    """A former member whose data is kept: it may have writes that the present cluster lacks, or it
    was removed as corrupt."""

    member: Member
    """With one task: its last one, or the one that was launched to keep its data."""
    cluster_id: str
    generation: int
    """The generation of the cluster that it belonged to; `cluster_id` is that cluster's, too.
    For data that the record did not know, the ID is "" until the data is measured."""
    base: int
    """The revision of that cluster from which the next one started; 0 if it started from other
    data."""
    since: float
    """Unix time."""
    until: float
    """Until when it is kept if it is not the last copy of any write (Unix time)."""
    returned: bool = False
    launches: int = 0
    """How many tasks were launched on its data since that was last measured."""
    revision: int = 0
    """The revision of its data; 0 until that is measured."""
    failure: str = ""
    """Why it could not be measured."""
    backup: str = ""
    """The name of its snapshot at the backup target, once that is verified."""
    released: bool = False
    """Its task and volume have made room for a new member, and only `backup` is left."""
    tail: Tail | None = None
    """The part up to `base` that was not known to be committed."""

    @property
    def name(self) -> str:
        return self.member.name

    @property
    def task(self) -> RecordedTask:
        return self.member.tasks[-1]

    @property
    def removed_as_corrupt(self) -> bool:
        """Whether it is kept only as a corrupt member, and has no writes that the cluster lacks."""
        return self.member.corrupt and self.member.step is Step.REMOVING


class ChangeKind(enum.Enum):
    """What a membership change does to etcd's list."""

    ADD = "add"
    PROMOTE = "promote"
    REMOVE = "remove"


@frozen(kw_only=True)
class Change:
    """The membership change under way; there is at most one."""

    kind: ChangeKind
    member: str
    """The member's name; "" for an entry of etcd's list that is not ours."""
    id: str = ""
    """etcd's member ID; "" until it is known."""
    generation: int
    planned: bool = False
    """The member that is removed is healthy."""


@frozen(kw_only=True)
class Pause:
    """The operator wants nothing changed.  Both times are Unix times."""

    since: float
    until: float = 0.0
    """0: until the operator ends it."""
    reason: str = ""


@frozen(kw_only=True)
class Rollout:
    """Members are updated one by one."""

    began: float
    """Unix time."""
    goal: str
    """What members get, as `undo.goal` returns it."""
    paused: bool = False
    stopped: str = ""
    """Why it has stopped; "" if it has not."""
    former: Mapping[str, str] = {}
    """What most members had been launched with when it began, as `rollout.given` returns it."""
    undone: bool = False
    """Members get `former` again."""
    without_backup: bool = False
    """Members are updated although backups fail."""


@frozen(kw_only=True)
class Record:
    """Everything another scheduler needs to take over."""

    schema: int = SCHEMA
    cluster_name: str
    framework_name: str
    framework_id: str = ""
    epoch: int = 0
    """Goes up by one whenever a scheduler takes over."""
    sequence: int = 0
    """Goes up by one with every save; begins anew in each epoch."""
    target_size: int
    """The number of members wanted."""
    sizes_given: tuple[int, ...] = ()
    """Every -cluster-size that has taken effect.  None does so again: otherwise a standby that was
    started long ago would undo later requests."""
    generation: int = 0
    """The generation of the present cluster, or of the attempt to start one."""
    attempted_generation: int = 0
    """The highest generation ever tried; goes up by one with every attempt to start, reseed or
    restore a cluster."""
    cluster_id: str = ""
    served: bool = False
    """Whether a member of this generation was ever seen serving, so that its data may matter."""
    starts_from: Origin = Origin.EMPTY
    """The origin while there is neither a cluster nor a restore to tell it."""
    unended_backups: tuple[str, ...] = ()
    """While earlier clusters block the bootstrap: the newest backup of each."""
    highest_revision: int = 0
    members: tuple[Member, ...] = ()
    """The members of the present cluster or attempt, by number."""
    next_member: int = 1
    failed_attempts: int = 0
    """Attempts to start the cluster that were given up in a row."""
    change: Change | None = None
    foreign_voters: tuple[str, ...] = ()
    """etcd's IDs of voters that somebody else added, from the last reading of its list."""
    quorum_lost_at: float = 0.0
    """When writes stopped (Unix time), once the loss of quorum is confirmed; else 0."""
    quorum_losses: int = 0
    """How often quorum was ever lost; the original called this livelocks."""
    reseed: Reseed | None = None
    """The attempt under way."""
    reseed_failures: int = 0
    """Failed attempts to reseed since there was last a quorum."""
    reseed_setback: str = ""
    """Why the last one failed."""
    reseeds: tuple[Reseeded, ...] = ()
    """The last successful ones, oldest first."""
    reseed_count: int = 0
    """How many have ever succeeded."""
    restore: Restore | None = None
    """The restore under way, or the one that was given up.  While there is one, no empty cluster is
    started."""
    deferred_restore: Restore | None = None
    """A restore that begins after a look for the members' missing data, unless a member starts."""
    lost_members: tuple[Member, ...] = ()
    """During a restore: the members of the lost cluster, all of them dead."""
    restores: tuple[Restored, ...] = ()
    """The last successful ones, oldest first."""
    volumes_left: tuple[LeftVolume, ...] = ()
    """In the order in which their members left."""
    leftovers: tuple[Leftover, ...] = ()
    """Oldest first."""
    corrupt_removed: str = ""
    """The corrupt member that was removed last, until the cluster is healthy and without alarm."""
    suspect_logs: tuple[SuspectLog, ...] = ()
    """Parts of the change log that have yet to be marked at the backup target."""
    pause: Pause | None = None
    closure: Closure | None = None
    """Earlier schedulers refuse a record that has one; they would take its alarm for corruption."""
    rollout: Rollout | None = None
    move: Move | None = None
    """The cluster is on its way in or out."""
    left_outside: tuple[LeftOutside, ...] = ()
    """Those that were members outside lately, in the order in which they left."""
    uninstalling: bool = False
    """The operator wants the whole cluster to end."""
    auto_compaction: str = ""
    """How long etcd keeps history, for its `--auto-compaction-retention`; "0", or "" in a record of
    an older version: for ever.  It is on record because all members need the same value: whichever
    leads compacts for all."""
    protections: Protections = UNPROTECTED
    """The strongest that any active scheduler has had since an operator accepted weaker ones."""
    extensions: Mapping[str, Any] = field(default={}, hash=False)
    """JSON values that later versions add for information.  A scheduler preserves the keys that it
    does not know, so nothing that it must obey belongs here."""

    def member(self, name: str) -> Member | None:
        return next((m for m in self.members if m.name == name), None)

    def unknown(self, name: str) -> str:
        """An error with the members' names if `name` is none of them; else ""."""
        known = ", ".join(m.name for m in self.members) or "none"
        return "" if self.member(name) else f"there is no member {name}; the members are: {known}"

    def with_member(self, member: Member) -> Record:
        """This record with the member of that name replaced."""
        members = tuple(member if m.name == member.name else m for m in self.members)
        return evolve(self, members=members)

    def with_end(self, task_id: str, state: str) -> Record:
        """This record with the end of that task, if it is one of ours."""
        member = self.owner(task_id)
        if member is None:
            return self
        tasks = tuple(
            evolve(task, ended=task.ended or state) if task.id == task_id else task
            for task in member.tasks
        )
        return self.with_member(evolve(member, tasks=tasks))

    def without_end(self, task_id: str) -> Record:
        """This record with that task running after all, although its end was recorded."""
        member = self.owner(task_id)
        if member is None or not any(task.ended for task in member.tasks if task.id == task_id):
            return self
        tasks = tuple(evolve(t, ended="") if t.id == task_id else t for t in member.tasks)
        return self.with_member(evolve(member, tasks=tasks))

    def claim_of(self, member: str) -> Claim:
        """The label of resources reserved for that member."""
        return Claim(framework_id=self.framework_id, cluster=self.cluster_name, member=member)

    def owner(self, task_id: str) -> Member | None:
        """The member that the task `task_id` belongs to."""
        for member in self.members:
            for task in member.tasks:
                if task.id == task_id:
                    return member
        return None

    def leftover(self, name: str) -> Leftover | None:
        return next((one for one in self.leftovers if one.name == name), None)

    def with_leftovers(self, *changed: Leftover) -> Record:
        """With these leftovers added or replaced.  Only the gate removes one."""
        by_name = {leftover.name: leftover for leftover in (*self.leftovers, *changed)}
        leftovers = tuple(by_name.values())
        return self if leftovers == self.leftovers else evolve(self, leftovers=leftovers)

    def leftover_of(self, task_id: str) -> Leftover | None:
        """The leftover whose data the task `task_id` keeps."""
        for one in self.leftovers:
            if one.task.id == task_id and not (one.released or self.uninstalling):
                return one
        return None

    def holder(self, task_id: str) -> Member | None:
        """The member or leftover that the task `task_id` belongs to."""
        leftover = self.leftover_of(task_id)
        return self.owner(task_id) if leftover is None else leftover.member

    @property
    def origin(self) -> Origin:
        if self.served:
            return Origin.ESTABLISHED
        return self.starts_from if self.restore is None else Origin.BACKUP

    @property
    def recoveries(self) -> list[Reseeded | Restored]:
        """The last successful reseeds and restores, oldest first."""
        both: list[Reseeded | Restored] = [*self.reseeds, *self.restores]
        return sorted(both, key=lambda one: one.generation)

    @property
    def moves_out(self) -> bool:
        return self.move is not None and self.move.stage is MoveStage.OUT

    @property
    def token(self) -> str:
        """etcd's `--initial-cluster-token` for the present generation."""
        return self.token_of(self.generation)

    def token_of(self, generation: int) -> str:
        """etcd's `--initial-cluster-token` for that generation; every generation has its own."""
        return f"{self.cluster_name}-{self.framework_id}-{generation}"

    @property
    def next_generation(self) -> int:
        """The generation of the next attempt, never used before."""
        return max(self.generation, self.attempted_generation) + 1

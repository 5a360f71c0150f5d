"""The fake etcd of the stories.  It responds to probes and keeps the member list.

The docstring of `Stage.do_etcd` describes its options.
"""

from attrs import define, evolve, field

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import CertificateRejected, Starved
from etcdmesos.etcd.hashes import DataHash, Position
from etcdmesos.etcd.members import (
    UNKNOWN_MEMBER_ID,
    Alarm,
    FollowerProgress,
    Fsyncs,
    ListedMember,
    MemberList,
    OpenFiles,
)
from etcdmesos.statemachine.step import Command, Event
from tests.cluster import make

ACCESS_DENIED = "etcdserver: user name is empty"
STARVED_MESSAGE = "the scheduler was short of CPU time: no connection within 2 s"
RECURRING = (c.ProbeMember, c.ProbeProgress, c.ListMembers, c.HashMembers)
"""The commands that the fake etcd answers without a directive."""


@define
class Etcd:
    """A fake etcd cluster.  The members named in `up` serve, and the others refuse connections."""

    up: tuple[str, ...] = ()
    options: dict[str, str] = field(factory=dict)
    members: tuple[ListedMember, ...] = ()
    probes_answered: int = 0
    committed: int = 10
    """The commit index.  Each test write raises it."""
    stuck: dict[str, int] = field(factory=dict)
    """The applied index at which each stuck member stopped, by name."""
    cluster: str = "c1"
    seed: str = ""
    """The member from which a new cluster was seeded.  It has a new ID in that cluster."""
    last_leader_id: str = ""
    """The ID of the last leader that any member reported."""
    fsyncs: dict[str, Fsyncs] = field(factory=dict)
    """The fsync totals of each member, by name."""
    raised_alarms: frozenset[Alarm] = frozenset()
    """The alarms that a scheduler has raised."""

    @classmethod
    def from_record(cls, record: Record) -> Etcd:
        """Return a cluster of the record's members, as after a static `--initial-cluster`."""
        return cls(members=tuple(make.listed(m) for m in record.members))

    def configure(self, up: tuple[str, ...], options: dict[str, str]) -> None:
        """Set the serving members and the options.  A serving member's name appears in the list."""
        self.up, self.options = up, options
        stuck = options.get("stuck", "").split(",")
        self.stuck = {name: self.stuck.get(name, self.committed) for name in stuck if name}
        self.members = tuple(
            evolve(entry, name=name)
            if (name := "etcd-" + entry.id.removeprefix("id-")) in up
            else entry
            for entry in self.members
        )

    def reseed(self, name: str) -> None:
        """Become a new cluster whose only member is `name`."""
        entry = next(x for x in self.members if x.name == name)
        self.cluster, self.seed = "c2", name
        self.members = (evolve(entry, id=self._member_id(name)),)

    def _member_id(self, name: str) -> str:
        return f"seed-{name}" if name == self.seed else make.member_id(name)

    def answer(self, command: Command) -> Event:
        """Return the event with which etcd responds to one of the RECURRING commands."""
        distrusting = self.options.get("distrusts", "").split(",")
        if isinstance(command, c.ProbeMember | c.ProbeProgress) and command.member in distrusting:
            return e.CommandFailed(
                command=command,
                reason="TLS: sslv3 alert certificate expired",
                error_type=CertificateRejected,
            )
        # `starved=etcd-1,etcd-2`: the scheduler is too slow to read the answers of these members.
        missed = self.options.get("starved", "").split(",")
        if isinstance(command, c.ProbeMember | c.ProbeProgress) and command.member in missed:
            return e.CommandFailed(command=command, reason=STARVED_MESSAGE, error_type=Starved)
        if isinstance(command, c.ProbeProgress):
            if self.options.get("progress") == "tls":
                return e.CommandFailed(
                    command=command,
                    reason="TLS: unsupported CA certificate",
                    error_type=CertificateRejected,
                )
            # `progress=slow`: a write takes longer than the usual timeout.
            waits_long_enough = command.patient and self.options.get("progress") == "slow"
            if "progress" in self.options and not waits_long_enough:
                return e.CommandFailed(command=command, reason="timed out")
            self.committed += 1
            return e.ProgressMade(member=command.member, user_token=self.options.get("token", ""))
        if isinstance(command, c.ListMembers):
            if not self._has_quorum():
                return e.CommandFailed(command=command, reason="no quorum")
            return e.MembersListed(members=self.list())
        if isinstance(command, c.HashMembers):
            return self.hashes(command)
        assert isinstance(command, c.ProbeMember)
        return self._answer_probe(command)

    def hashes(self, command: c.HashMembers) -> e.MembersHashed:
        """Return the members' data hashes, which match unless an option says otherwise.

        With `differs=etcd-2,etcd-3`, each of these has different data.  With `compacted=etcd-2`,
        that member has compacted further.  With `lost=etcd-2`, it has a lower revision at the same
        raft index.  With `hashes=fail`, every request times out.  `stall=4` is the time reported.
        """
        names = [request.member for request in command.members]
        differs, compacted = (self.options.get(x, "").split(",") for x in ("differs", "compacted"))
        hashes = {
            name: DataHash(
                revision=int(self.options.get("revision", 1)),
                compact_revision=int(name in compacted),
                value=int(name.removeprefix("etcd-")) if name in (*differs, *compacted) else 100,
            )
            for name in names
            if name in self.up and self.options.get("hashes") != "fail"
        }
        failures = {name: "timed out" for name in [command.only] if name not in hashes}
        lost = self.options.get("lost", "").split(",")
        revisions = {name: 9 - int(name.removeprefix("etcd-")) * (name in lost) for name in hashes}
        positions = {name: Position(revision=(at, at)) for name, at in revisions.items()}
        hashes = dict(command.earlier) | {n: hashes[n] for n in hashes if n == command.only}
        return e.MembersHashed(
            cluster_id=self.cluster,
            hashes=hashes,
            positions=positions,
            failures=failures,
            stalls={command.only: float(self.options.get("stall", 0))},
        )

    def list(self) -> MemberList:
        """Return the member list.

        `users=on` marks it as read without a login.  `version=3.5.0` sets the cluster version.
        """
        listing = make.listing(*self.members, cluster_id=self.options.get("cluster", self.cluster))
        refusal = ACCESS_DENIED if "users" in self.options else ""
        return evolve(listing, refusal=refusal, cluster_version=self.options.get("version", ""))

    def apply(self, command: Command) -> None:
        """Apply `command` to the member list, the alarms or the leadership."""
        if isinstance(command, c.AddLearner):
            learner = ListedMember(
                id=make.member_id(command.member),
                name="",
                peer_urls=(command.peer_url,),
                client_urls=(),
                learner=True,
            )
            self.members = (*self.members, learner)
        elif isinstance(command, c.PromoteLearner):
            self.members = tuple(
                evolve(entry, learner=False) if entry.id == command.id else entry
                for entry in self.members
            )
        elif isinstance(command, c.RemoveMember):
            self.members = tuple(entry for entry in self.members if entry.id != command.id)
        elif isinstance(command, c.StopWrites):
            self.raised_alarms |= {command.alarm}
        elif isinstance(command, c.AllowWrites):
            self.raised_alarms -= {command.alarm}
        elif isinstance(command, c.MoveLeader):
            self.options = {**self.options, "leader": command.member, "term": "3"}

    def _has_quorum(self) -> bool:
        if not self.members:  # The story only tests probes, and has set up no member list.
            return False
        voters = [entry for entry in self.members if not entry.learner]
        return has_quorum(sum(entry.name in self.up for entry in voters), len(voters))

    def _answer_probe(self, probe: c.ProbeMember) -> Event:
        """Return a member's response to a probe, as modified by the story's options."""
        if probe.member not in self.up:
            return e.CommandFailed(command=probe, reason="connection refused")
        if probe.member in self.options.get("refuses", "").split(","):
            return e.CommandFailed(command=probe, reason=ACCESS_DENIED)
        self.probes_answered += 1
        revision = self.options.get("revision", "1")
        health = make.health(
            probe.member,
            self._leader(),
            term=int(self.options.get("term", 2)),
            commit_index=self.committed,
            applied_index=self.stuck.get(probe.member, self.committed),
            revision=int(self.options.get(f"revision_of_{probe.member}", revision)),
            alarms=(*self._alarms(), *sorted(self.raised_alarms)),
            version=self.options.get("runs", "3.5.30"),
            **self._sizes(probe.member),
        )
        leader = self.options.get("leader", self.seed)
        if self.seed and leader != "none":
            health = evolve(health, leader=self._member_id(leader))
        health = evolve(health, cluster_id=self.cluster, member_id=self._member_id(probe.member))
        entry = next((x for x in self.members if x.id == health.member_id), None)
        if self.options.get("foreign") == probe.member:
            health = evolve(health, cluster_id="c9")
        if self.options.get("learner") == probe.member or (entry is not None and entry.learner):
            health = evolve(health, learner=True)
        if probe.member in self.options.get("follows-2", "").split(","):
            health = evolve(health, leader=make.member_id("etcd-2"))
        if self.options.get("leaderless") == probe.member:
            health = evolve(health, leader="")
        self.last_leader_id = health.leader or self.last_leader_id
        if health.learner:  # A learner never campaigns, so it keeps reporting its last leader.
            health = evolve(health, leader=self.last_leader_id)
        if self.options.get("defragmenting") == probe.member:
            health = evolve(health, defragmenting=True)
        if self.options.get("behind") == probe.member:
            health = evolve(health, applied_index=self.committed * 8 // 10)
        if probe.member in self.options.get("blocked", "").split(","):
            health = evolve(health, database_blocked=True, alarms=())
        # `delay-etcd-2=300`: it takes that many milliseconds to respond.
        delay = float(self.options.get(f"delay-{probe.member}", 1)) / 1000 if probe.timed else None
        return e.MemberProbed(
            member=probe.member,
            health=health,
            fsyncs=self._fsyncs(probe),
            delay=delay,
            open_files=OpenFiles(
                count=int(self.options.get(f"files-{probe.member}", 30)), limit=1150
            ),
            followers=self._followers()
            if probe.with_followers and health.leader == health.member_id
            else None,
        )

    def _followers(self) -> dict[str, FollowerProgress]:
        """Return the leader's view of the members.

        With `replicated=etcd-2`, that member stores every write, even if it is not up.  With
        `replays=etcd-2`, it reduces a long backlog.  With `snapshot=etcd-2`, it is sent a snapshot.
        """
        index = self.committed
        progress = {
            "replicated": FollowerProgress(match_index=index, commit_index=index),
            "replays": FollowerProgress(match_index=index, commit_index=1_000_000),
            "snapshot": FollowerProgress(match_index=1, commit_index=index, receives_snapshot=True),
        }
        return {
            self._member_id(self.options[x]): progress[x] for x in progress if x in self.options
        }

    def _fsyncs(self, probe: c.ProbeMember) -> Fsyncs | None:
        """Count one fsync, and return the totals if `probe` asks for them.

        `fsync-etcd-2=300` sets the duration of that member's fsyncs in milliseconds.
        """
        took = float(self.options.get(f"fsync-{probe.member}", 2)) / 1000
        before = self.fsyncs.get(probe.member, Fsyncs(count=0, seconds=0.0))
        self.fsyncs[probe.member] = Fsyncs(count=before.count + 1, seconds=before.seconds + took)
        return self.fsyncs[probe.member] if probe.with_fsyncs else None

    def _sizes(self, member: str) -> dict[str, int]:
        """Return the database sizes in bytes: `db=900 in-use=500`, or `db-etcd-2=500` for one."""
        size = int(self.options.get(f"db-{member}", self.options.get("db", 20480)))
        return {"db_size": size, "db_size_in_use": int(self.options.get("in-use", size))}

    def _alarms(self) -> tuple[Alarm, ...]:
        """Return the alarms that the options set.  Every member reports all of them."""
        kinds = ("corrupt", "nospace")
        return tuple(
            sorted(
                Alarm(
                    UNKNOWN_MEMBER_ID if member == "unknown" else make.member_id(member),
                    kind.upper(),
                )
                for kind in kinds
                for member in self.options.get(kind, "").split(",")
                if member
            )
        )

    def _leader(self) -> str:
        elected = "etcd-1" if "etcd-1" in self.up else self.up[0]
        leader = self.options.get("leader", elected)
        if leader == "flapping":
            return ("etcd-1", "etcd-2")[self.probes_answered % 2]
        return "" if leader == "none" else leader

"""The stage's etcd: how members answer probes, and the list a quorum of them holds."""

from __future__ import annotations

from attrs import define, evolve, field

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import Record
from etcdmesos.etcd.hashes import DataHash, Position
from etcdmesos.etcd.members import UNKNOWN_MEMBER_ID, Alarm, Fsyncs, ListedMember, MemberList
from etcdmesos.statemachine.step import Command, Event
from tests.cluster import make

MEMBERSHIP = (c.AddLearner, c.PromoteLearner, c.RemoveMember)
REFUSAL = "etcdserver: user name is empty"
RECURRING = (c.ProbeMember, c.ProbeProgress, c.ListMembers, c.HashMembers)


@define
class Etcd:
    """Numbers in `up` serve, the others refuse connections."""

    up: tuple[str, ...] = ()
    options: dict[str, str] = field(factory=dict)
    members: tuple[ListedMember, ...] = ()
    asked: int = 0
    committed: int = 10
    stuck: dict[str, int] = field(factory=dict)
    """By member: what it had applied when it stopped to apply anything."""
    cluster: str = "c1"
    seed: str = ""
    """The member that a new cluster was grown from, with another id in it."""
    led: str = ""
    """The last leader that anybody named, by its id."""
    fsyncs: dict[str, Fsyncs] = field(factory=dict)
    """By member: its totals."""
    raised: frozenset[Alarm] = frozenset()
    """The alarms that a scheduler has raised."""

    @classmethod
    def of_gang(cls, record: Record) -> Etcd:
        """An etcd that lists the members of a static `--initial-cluster`."""
        return cls(members=tuple(make.listed(m) for m in record.members))

    def become(self, up: tuple[str, ...], options: dict[str, str]) -> None:
        """From here on these serve; who serves has told its name to the list."""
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
        """A new cluster, of this member alone."""
        entry = next(x for x in self.members if x.name == name)
        self.cluster, self.seed = "c2", name
        self.members = (evolve(entry, id=self._id(name)),)

    def _id(self, name: str) -> str:
        return f"seed-{name}" if name == self.seed else make.member_id(name)

    def answer(self, asked: Command) -> Event:
        distrusting = self.options.get("distrusts", "").split(",")
        if isinstance(asked, c.ProbeMember | c.ProbeProgress) and asked.member in distrusting:
            return e.CommandFailed(command=asked, reason="TLS: sslv3 alert certificate expired")
        if isinstance(asked, c.ProbeProgress):
            # `progress=slow`: a write takes longer than the usual timeout.
            waits_long_enough = asked.patient and self.options.get("progress") == "slow"
            if "progress" in self.options and not waits_long_enough:
                return e.CommandFailed(command=asked, reason="timed out")
            self.committed += 1
            return e.ProgressMade(member=asked.member, user_token=self.options.get("token", ""))
        if isinstance(asked, c.ListMembers):
            if not self._quorum():
                return e.CommandFailed(command=asked, reason="no quorum")
            return e.MembersListed(members=self.list())
        if isinstance(asked, c.HashMembers):
            return self._hashes(asked)
        assert isinstance(asked, c.ProbeMember)
        return self._health(asked)

    def _hashes(self, asked: c.HashMembers) -> Event:
        """`differs=etcd-2,etcd-3`: each has data of its own; `compacted=etcd-2`: it has compacted
        more than the others; `hashes=fail`: none gives its hash; `lost=etcd-2`: it has a lower
        revision at the same raft index."""
        names = [one.member for one in asked.members]
        differs, compacted = (self.options.get(x, "").split(",") for x in ("differs", "compacted"))
        hashes = {
            name: DataHash(
                revision=int(self.options.get("revision", 1)),
                compact_revision=int(name in compacted),
                value=int(name.removeprefix("etcd-")) if name in (*differs, *compacted) else 100,
            )
            for name in names
            if name in self.up and "hashes" not in self.options
        }
        failures = {name: "timed out" for name in names if name not in hashes}
        lost = self.options.get("lost", "").split(",")
        last = {name: 9 - int(name.removeprefix("etcd-")) * (name in lost) for name in hashes}
        positions = {name: Position(revision=(at, at)) for name, at in last.items()}
        return e.MembersHashed(
            cluster_id=self.cluster, hashes=hashes, positions=positions, failures=failures
        )

    def list(self) -> MemberList:
        """`users=on`: as it is told to those who are no user; `version=3.5.0`: the cluster's."""
        listing = make.listing(*self.members, cluster_id=self.options.get("cluster", self.cluster))
        refusal = REFUSAL if "users" in self.options else ""
        return evolve(listing, refusal=refusal, cluster_version=self.options.get("version", ""))

    def apply(self, command: Command) -> None:
        """Change the list as `command` asks."""
        if isinstance(command, c.AddLearner):
            fresh = ListedMember(
                id=make.member_id(command.member),
                name="",
                peer_urls=(command.peer_url,),
                client_urls=(),
                learner=True,
            )
            self.members = (*self.members, fresh)
        elif isinstance(command, c.PromoteLearner):
            self.members = tuple(
                evolve(entry, learner=False) if entry.id == command.id else entry
                for entry in self.members
            )
        elif isinstance(command, c.RemoveMember):
            self.members = tuple(entry for entry in self.members if entry.id != command.id)
        elif isinstance(command, c.StopWrites):
            self.raised |= {command.alarm}
        elif isinstance(command, c.AllowWrites):
            self.raised -= {command.alarm}
        elif isinstance(command, c.MoveLeader):
            self.options = {**self.options, "leader": command.member, "term": "3"}

    def _quorum(self) -> bool:
        if not self.members:  # a script that shows probes and says nothing of the list
            return False
        voters = [entry for entry in self.members if not entry.learner]
        return has_quorum(sum(entry.name in self.up for entry in voters), len(voters))

    def _health(self, probe: c.ProbeMember) -> Event:
        if probe.member not in self.up:
            return e.CommandFailed(command=probe, reason="connection refused")
        if probe.member in self.options.get("refuses", "").split(","):
            return e.CommandFailed(command=probe, reason=REFUSAL)
        self.asked += 1
        says = make.health(
            probe.member,
            self._leader(),
            term=int(self.options.get("term", 2)),
            commit_index=self.committed,
            applied_index=self.stuck.get(probe.member, self.committed),
            revision=int(self.options.get("revision", 1)),
            alarms=(*self._alarms(), *sorted(self.raised)),
            version=self.options.get("runs", "3.5.30"),
            **self._sizes(probe.member),
        )
        leader = self.options.get("leader", self.seed)
        if self.seed and leader != "none":
            says = evolve(says, leader=self._id(leader))
        says = evolve(says, cluster_id=self.cluster, member_id=self._id(probe.member))
        entry = next((x for x in self.members if x.id == says.member_id), None)
        if self.options.get("foreign") == probe.member:
            says = evolve(says, cluster_id="c9")
        if self.options.get("learner") == probe.member or (entry is not None and entry.learner):
            says = evolve(says, learner=True)
        if probe.member in self.options.get("follows-2", "").split(","):
            says = evolve(says, leader=make.member_id("etcd-2"))
        if self.options.get("leaderless") == probe.member:
            says = evolve(says, leader="")
        self.led = says.leader or self.led
        if says.learner:  # it never campaigns, and so never forgets
            says = evolve(says, leader=self.led)
        if self.options.get("defragmenting") == probe.member:
            says = evolve(says, defragmenting=True)
        if self.options.get("behind") == probe.member:
            says = evolve(says, applied_index=self.committed * 8 // 10)
        if probe.member in self.options.get("blocked", "").split(","):
            says = evolve(says, database_blocked=True, alarms=())
        # `delay-etcd-2=300`: it takes that many milliseconds to respond.
        delay = float(self.options.get(f"delay-{probe.member}", 1)) / 1000 if probe.timed else None
        return e.MemberProbed(
            member=probe.member, health=says, fsyncs=self._fsyncs(probe), delay=delay
        )

    def _fsyncs(self, probe: c.ProbeMember) -> Fsyncs | None:
        """One fsync for each probe.  `fsync-etcd-2=300`: it takes that many milliseconds."""
        took = float(self.options.get(f"fsync-{probe.member}", 2)) / 1000
        before = self.fsyncs.get(probe.member, Fsyncs(count=0, seconds=0.0))
        self.fsyncs[probe.member] = Fsyncs(count=before.count + 1, seconds=before.seconds + took)
        return self.fsyncs[probe.member] if probe.with_fsyncs else None

    def _sizes(self, member: str) -> dict[str, int]:
        """`db=900 in-use=500` in bytes, for all; `db-etcd-2=500` for that member."""
        size = int(self.options.get(f"db-{member}", self.options.get("db", 20480)))
        return {"db_size": size, "db_size_in_use": int(self.options.get("in-use", size))}

    def _alarms(self) -> tuple[Alarm, ...]:
        """Of the whole cluster: everybody names them all."""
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
            return ("etcd-1", "etcd-2")[self.asked % 2]
        return "" if leader == "none" else leader

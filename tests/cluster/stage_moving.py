"""Story directives for external members: adopting a cluster, and moving one out of Mesos."""

from typing import Any

from attrs import evolve

from etcdmesos.cluster.requests.move import dry_run_of_move_out
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.migration import external_start_command
from etcdmesos.etcd.members import FoundCluster, FoundMember, ListedMember, V2Api
from etcdmesos.statemachine.step import Event
from tests.cluster import make, short
from tests.cluster.stage_etcd import Etcd


def external_member_entry(name: str) -> ListedMember:
    """Return the entry of the external voter `name` in etcd's member list."""
    return ListedMember(
        id=make.member_id(name),
        name=name,
        peer_urls=(f"http://{name}:2380",),
        client_urls=(f"http://{name}:2379",),
        learner=False,
    )


def discovered_member(entry: ListedMember, leader: str = "", runs: str = "3.5.30") -> FoundMember:
    """Return a serving external member, as the discovery for -adopt reports it."""
    return FoundMember(
        id=entry.id,
        name=entry.name,
        peer_urls=entry.peer_urls,
        client_url=entry.client_urls[0],
        learner=entry.learner,
        health=make.health(entry.name, leader or entry.name, version=runs, learner=entry.learner),
    )


class MovingDirectives:
    """A mixin that adds the directives for adoption and move-out to Stage."""

    model: Model | None
    etcd: Etcd | None
    now: float
    muted: bool

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def emit(self, line: str) -> None:
        raise NotImplementedError

    def play(self, directives: str) -> str:
        raise NotImplementedError

    def do_given_outside(self, *names: str) -> None:
        """`given-outside MEMBER ...`: Silently begin to adopt a cluster of these external members.

        The first one is the leader.
        """
        self.muted = True
        urls = ",".join(f"http://{name}:2379" for name in names)
        for line in (
            f"start adopt={urls} cluster_size_given=false",
            "record none",
            "subscribed fw-1",
            "state",
            f"outside {' '.join(names)}",
            "tick 1",
        ):
            self.play(line)
        self.muted = False
        assert self.model is not None
        self.emit(short.record(self.model.record))

    def do_outside(self, *arguments: str) -> None:
        """`outside MEMBER ... [OPTION=VALUE ...]`: Report the cluster that -adopt has found.

        The first member is the leader.

        - `silent=MEMBER`: This member does not respond.
        - `learner=MEMBER`: This member is a learner.
        - `runs=VERSION`: The members' etcd version.  The default is 3.5.30.
        - `token=TEXT`: Authentication is enabled, and a login returns this token.
        - `quota=BYTES`: The members' quota.
        - `v2=off|empty|in_use`: The state of the v2 API.
        - `unmeasured=WHY`: Why the quota and the v2 API could not be read.
        - `peer_refusal=WHY`: Why the members reject the TLS handshake of a new peer.
        - `ETCD_OPTION=VALUE`: Any other option is on the members' command line.
        """
        names = [argument for argument in arguments if "=" not in argument]
        options = dict(argument.split("=", 1) for argument in arguments if "=" in argument)
        silent, learner = options.pop("silent", ""), options.pop("learner", "")
        runs, token = options.pop("runs", "3.5.30"), options.pop("token", "")
        measured: dict[str, Any] = {
            "quota": int(options.pop("quota", 0)),
            "v2": V2Api[options.pop("v2", "off").upper()],
            "unmeasured": options.pop("unmeasured", ""),
            "peer_refusal": options.pop("peer_refusal", ""),
        }
        self.etcd = Etcd(
            up=tuple(name for name in names if name != silent),
            options={"leader": names[0], "runs": runs, "token": token},
            members=tuple(
                evolve(external_member_entry(name), learner=name == learner) for name in names
            ),
        )
        members = tuple(
            evolve(discovered_member(entry, names[0], runs), options=options, **measured)
            if entry.name != silent
            else evolve(
                discovered_member(entry), client_url="", health=None, failure="connection refused"
            )
            for entry in self.etcd.members
        )
        cluster = FoundCluster(cluster_id="c1", members=members, auth=bool(token))
        self.feed(e.OutsidersFound(cluster=cluster), " ".join(arguments))

    def do_move_in(self) -> None:
        """`move-in`: Request that an adoption be finished, or that a move-out be cancelled."""
        self.feed(e.MoveInAsked(number=1))

    def do_move_out(self, member: str = "") -> None:
        """`move-out [NAME=PEER_URL]`: Print the dry run of a move-out, and send the request."""
        assert self.model is not None
        for line in dry_run_of_move_out(self.model, member, self.now)["lines"]:
            self.emit(f"dry run: {line}")
        self.feed(e.MoveOutAsked(number=1, member=member), member)

    def do_command(self) -> None:
        """`command`: Print the command with which the operator starts the external member."""
        assert self.model is not None
        self.emit(f"command: {external_start_command(self.model)}")

    def do_started_outside(self, name: str) -> None:
        """`started-outside MEMBER`: Start the external member.  It publishes its name and URLs."""
        assert self.etcd is not None
        self.etcd.members = tuple(
            evolve(external_member_entry(name), id=entry.id, learner=entry.learner)
            if f"http://{name}:2380" in entry.peer_urls
            else entry
            for entry in self.etcd.members
        )
        self.etcd.up = (*self.etcd.up, name)

"""Which of the member lists that were read is the cluster's."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Self

from attrs import evolve, frozen

from etcdmesos.cluster.tasks.launch import Labels
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.members import ListedMember, MemberList, addresses, from_elsewhere, is_local
from etcdmesos.mesos.master_state import ListedFramework
from etcdmesos.mesos.tasks import TaskState

# A cluster as its clients need to know it.


@frozen(kw_only=True)
class Voter:
    """A started voter, as etcd's member list has it."""

    id: str
    """etcd's, 16 hex digits."""
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    """At least one."""


@frozen(kw_only=True)
class Cluster:
    """The started voters of one cluster id, as a quorum of them had it at one moment."""

    cluster_id: str
    """etcd's, 16 hex digits; another one is another cluster, with other data."""
    voters: tuple[Voter, ...]
    """In the order of their ids; at least one."""
    has_users: bool = False
    """Whether etcd answers its users alone."""
    server_name: str = ""
    """With TLS: what the certificates of all members are for; "" when that is not known."""
    as_listed: bool = True
    """Whether etcd tells these addresses itself, and no others."""

    @classmethod
    def of(cls, listing: MemberList) -> Self:
        """The cluster of a member list, as nobody in particular was told it.

        A learner is no endpoint (it refuses most requests), and what was never started has no name.
        """
        return cls(
            cluster_id=listing.cluster_id,
            voters=tuple(
                Voter(
                    id=entry.id,
                    name=entry.name,
                    peer_urls=entry.peer_urls,
                    client_urls=entry.client_urls,
                )
                for entry in listing.members
                if entry.name and entry.client_urls and not entry.learner
            ),
            has_users=bool(listing.refusal),
        )

    def reached_at(self, told: Mapping[str, str]) -> Self:
        """Without addresses that are for a voter's machine alone, as those of etcd are by default:
        elsewhere somebody else may serve there.  A voter that has no others is where the scheduler
        has `told`, by id, or else where its peers reach it."""
        voters = tuple(_reached(voter, told.get(voter.id, "")) for voter in self.voters)
        return evolve(self, voters=voters, as_listed=voters == self.voters)

    def without(self, ids: Collection[str]) -> Self:
        """Without the voters that have these IDs, unless no other voter is left."""
        voters = tuple(voter for voter in self.voters if voter.id not in ids) or self.voters
        return evolve(self, voters=voters, as_listed=self.as_listed and voters == self.voters)

    @property
    def client_urls(self) -> tuple[str, ...]:
        """Of all voters, such as `http://10.0.0.1:31001`."""
        return tuple(url for voter in self.voters for url in voter.client_urls)

    @property
    def endpoints(self) -> tuple[str, ...]:
        """`host:port` of all voters, as etcdctl's --endpoints takes them."""
        return tuple(url.partition("://")[2].rstrip("/") for url in self.client_urls)


def _reached(voter: Voter, told: str) -> Voter:
    urls = tuple(url for url in voter.client_urls if not is_local(url))
    peer_urls = addresses(voter.peer_urls)
    if not urls and told:
        urls = (told,)
    elif not urls and peer_urls:
        served = addresses(voter.client_urls)
        urls = tuple(from_elsewhere(url, peer_urls[0]) for url in served)
    return evolve(voter, client_urls=urls or voter.client_urls)


class NotFound(EtcdMesosError):
    """No cluster can be told now; the text says why, in one line."""

    def __init__(self, why: str, *, outdated: bool = False) -> None:
        super().__init__(why)
        self.outdated = outdated
        """The cluster found last counts no more, or not now, and no other one is found yet."""


@frozen(kw_only=True)
class Answers:
    """What became of asking members for their list, with a quorum's consent."""

    lists: Sequence[MemberList] = ()
    failures: Sequence[str] = ()
    """Why others gave none, a line each."""


def joined(
    lists: Sequence[MemberList], found: Cluster | None, silent: Collection[str]
) -> Sequence[MemberList]:
    """One list of each cluster, made of those in which voters tell of themselves alone.

    Who was `found` last time and is `silent` now (a client URL) stays in it, as in etcd's own.
    """
    made: dict[str, MemberList] = {}
    for one in lists:
        before = made.get(one.cluster_id)
        made[one.cluster_id] = one if before is None else _with(before, one.members)
    if found is not None and found.cluster_id in made:
        missed = (
            ListedMember(
                id=voter.id,
                name=voter.name,
                peer_urls=voter.peer_urls,
                client_urls=voter.client_urls,
                learner=False,
            )
            for voter in found.voters
            if set(voter.client_urls) & set(silent)
        )
        made[found.cluster_id] = _with(made[found.cluster_id], missed)
    return tuple(made.values())


def _with(listing: MemberList, others: Iterable[ListedMember]) -> MemberList:
    members = {member.id: member for member in (*others, *listing.members)}
    return evolve(listing, members=tuple(members[one] for one in sorted(members)))


def choose(answers: Answers, *, counts: str, found: str) -> Cluster:
    """The cluster of id `counts`.

    That is the one its scheduler announced last, or else the one found first.  Who knows neither
    ("") takes what answers, unless several clusters do: after a reseed the old members may live on
    somewhere, and only the scheduler can tell which is which.  `found` is the id of the cluster
    found last.  Raises NotFound.
    """
    ids = sorted({listing.cluster_id for listing in answers.lists})
    if not counts and len(ids) > 1:
        raise NotFound(
            f"members of {len(ids)} clusters answer ({', '.join(ids)}), and no scheduler says "
            "which one is current: set -admin-urls to the scheduler's address"
        )
    wanted = counts or "".join(ids)
    for listing in answers.lists:
        if listing.cluster_id == wanted:
            cluster = Cluster.of(listing)
            if cluster.voters:
                return cluster
    outdated = bool(found) and (counts not in ("", found) or (bool(ids) and found not in ids))
    raise NotFound(_why(answers, ids, wanted), outdated=outdated)


def _why(answers: Answers, ids: Sequence[str], wanted: str) -> str:
    if ids and wanted not in ids:
        return (
            f"no member of cluster {wanted} answers; a member of cluster {ids[0]} does, but the "
            "scheduler has not announced that cluster"
        )
    if answers.failures:
        return f"no member can reach a quorum: {'; '.join(sorted(set(answers.failures)))}"
    return "it has no running member yet"


# What the Mesos master and the scheduler tell: whom to ask, and which cluster counts.  The master
# knows tasks.  Which of them are voters etcd alone knows; and which cluster is the present one,
# when there was another before, the scheduler alone.

SEEDING = ("reseeding", "restoring")
"""The phases of `statecharts/cluster.yaml` in which nobody may use the members."""


@frozen(kw_only=True)
class Hints:
    """Whom to ask about a cluster."""

    client_urls: tuple[str, ...] = ()
    """Of the members that run; perhaps learners, perhaps of a cluster of the past."""
    admin_urls: tuple[str, ...] = ()
    """Where its scheduler perhaps listens."""


@frozen(kw_only=True)
class Advice:
    """The IDs of the members that new clients should avoid, according to the scheduler."""

    not_serving: frozenset[str] = frozenset()
    leaving: frozenset[str] = frozenset()


@frozen(kw_only=True)
class Announced:
    """What the acting scheduler says of its cluster."""

    cluster_id: str
    """"" while there is none that clients may use."""
    client_urls: tuple[str, ...] = ()
    """Of its members."""
    by_id: Mapping[str, str] = {}
    """The same by etcd's ids, as far as those are known."""
    corrupt: frozenset[str] = frozenset()
    """The ids of members that clients must not use."""
    voters: tuple[Voter, ...] = ()
    """For a proxy that cannot ask the members themselves."""
    advice: Advice = Advice()
    reseeding: bool = False
    """Its members are being stopped, or one of them serves as a seed that may yet be given up."""
    why: str = ""
    """What the scheduler waits for, in its own words."""


def present(frameworks: Iterable[ListedFramework]) -> tuple[ListedFramework, ...]:
    """Those that are active; if none is, all: a scheduler may be away while its cluster serves."""
    listed = tuple(frameworks)
    return tuple(f for f in listed if f.active) or listed


def hints(frameworks: Iterable[ListedFramework], cluster_name: str) -> Hints:
    """What the frameworks and the labels of their running tasks tell."""
    client_urls: list[str] = []
    admin_urls: list[str] = []
    for framework in frameworks:
        if framework.webui_url.startswith(("http://", "https://")):
            admin_urls.append(framework.webui_url)
        for task in framework.tasks:
            labels = Labels.of(task.labels, cluster_name, framework.id)
            if labels is not None and task.state is TaskState.RUNNING:
                client_urls.append(labels.advertised_url)
    return Hints(client_urls=tuple(client_urls), admin_urls=tuple(admin_urls))


def announced(stats: Any, cluster_name: str) -> Announced | None:
    """The word of a scheduler, from the body of its /stats: that has the members, the cluster's id
    and whether this scheduler acts, all of one moment.

    None for a standby, which knows the record at best.  Raises ValueError when it is another
    cluster's scheduler, or none.
    """
    try:
        if stats["cluster_name"] != cluster_name:
            raise ValueError(f"is the scheduler of cluster {stats['cluster_name']!r:.100}")
        identified = {str(member["id"]): member for member in stats["members"] if member.get("id")}
        word = Announced(
            cluster_id=str(stats["cluster_id"]),
            client_urls=tuple(str(member["clientURL"]) for member in stats["members"]),
            by_id={
                str(member["id"]): str(member["clientURL"])
                for member in stats["members"]
                if member.get("id") and member["clientURL"]
            },
            corrupt=frozenset(str(one["id"]) for one in stats["members"] if one.get("corrupt")),
            voters=_voters(identified),
            advice=_advice(identified),
            reseeding=stats["phase"] in SEEDING,
            why=str(stats["why"]),
        )
        return word if stats["role"] == "leader" else None
    except (KeyError, TypeError, AttributeError) as error:
        raise ValueError(f"is not an etcd-mesos scheduler: {error!r:.100}") from error


def _voters(members: Mapping[str, Any]) -> tuple[Voter, ...]:
    return tuple(
        Voter(
            id=member_id,
            name=str(member["name"]),
            peer_urls=(str(member["peerURL"]),),
            client_urls=(str(member["clientURL"]),),
        )
        for member_id, member in sorted(members.items())
        if member.get("role") == "voter" and member["clientURL"]
    )


def _advice(members: Mapping[str, Any]) -> Advice:
    return Advice(
        not_serving=frozenset(i for i, m in members.items() if m.get("serving") is False),
        leaving=frozenset(
            i for i, m in members.items() if m.get("leaving") or m.get("step") == "removing"
        ),
    )

"""The clients of a run, and all that can be held against a cluster once they have stopped."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from attrs import define, evolve

from etcdmesos.adapters.etcd.client import grpc
from tests.chaos.checker import Answer, Change, History, Lease, first_answer, joined
from tests.chaos.clients import (
    Asking,
    Compacting,
    Leasing,
    Watching,
    excerpt_of,
    hash_of,
    leased,
    newest,
)
from tests.chaos.cluster import Cluster, Unhealed
from tests.end_to_end.proxies import proxy

SERVED_WITHIN = 60.0
"""Seconds in which a healthy cluster must serve every client."""


@define(eq=False)
class Clients:
    """Half of them connect to members.  The others use the tcp front or the default front."""

    cluster: Cluster
    asking: list[Asking]
    watching: list[Watching]
    compacting: Compacting

    def stop(self) -> None:
        for one in (self.compacting, *self.asking):
            one.stop()

    def check_served(self) -> None:
        """Wait until every client is served again, or until the cluster is not healthy.

        Raises Unhealed if a client hangs although the cluster stays healthy.
        """
        since = time.monotonic()
        while self.cluster.said().get("phase") == "healthy":
            waiting = [c for c in (*self.asking, *self.watching) if c.served_at < since]
            if not waiting:
                return
            if time.monotonic() > since + SERVED_WITHIN:
                names = ", ".join(f"{client.name} ({client.last_error})" for client in waiting)
                raise Unhealed(
                    f"clients hang for {SERVED_WITHIN:g} s on a healthy cluster: {names}"
                )
            self.cluster.wait(0.2)

    def answers(self) -> list[Answer]:
        return [answer for one in self.asking for answer in one.answers]

    def leases(self) -> list[Lease]:
        found = [one for one in self.asking if isinstance(one, Leasing)]
        return [lease for one in found for lease in one.leases.values()]

    def watches(self) -> list[tuple[int, list[Change]]]:
        return [item for one in self.watching for item in one.histories.items()]

    def histories(self) -> list[History]:
        """Once all have stopped, and the cluster is healthy: the past ones as they were followed,
        the present one as every member tells it.  Raises grpc.RpcError."""
        cluster, answers = self.cluster, self.answers()
        with cluster.access.at(cluster.urls()[0]) as etcd:
            present = newest(etcd)
        past = {one.cluster for one in answers if one.revision} - {present.cluster_id}
        since = {one: first_answer(one, answers) for one in (*past, present.cluster_id)}
        found = [self._followed(one) for one in sorted(past, key=since.__getitem__)]
        earlier, final = self.compacting.excerpts.get(present.cluster_id, []), []
        for member in cluster.members:
            with cluster.access.at(member["clientURL"]) as etcd:
                final.append(excerpt_of(etcd, member["name"], present.cluster_id, present.revision))
        logs = {excerpt.member: joined([*earlier, excerpt]) for excerpt in final}
        excerpts = [*earlier, *final]
        found.append(History(present.cluster_id, logs, excerpts[0].compacted, excerpts=excerpts))
        return [evolve(one, raised=since[one.cluster] > cluster.newest_since) for one in found]

    def _followed(self, cluster: int) -> History:
        """The history of a past cluster, from the watch that got furthest."""
        logs = [log for one, log in self.watches() if one == cluster]
        longest = max(logs, key=lambda log: log[-1].revision if log else 0, default=[])
        compacted = max(one.compacted.get(cluster, 0) for one in self.watching)
        excerpts = self.compacting.excerpts.get(cluster, [])
        return History(cluster, {"a watch": longest}, compacted, excerpts=excerpts)

    def hashes(self) -> dict[str, int]:
        """Of all that each member has."""
        found = {}
        with self.cluster.access.at(self.cluster.urls()[0]) as etcd:
            last = newest(etcd).revision
        for member in self.cluster.members:
            with self.cluster.access.at(member["clientURL"]) as etcd:
                found[member["name"]] = hash_of(etcd, last)
        return found

    def leases_end(self) -> None:
        """Those that nobody keeps alive any more; returns when they are over, or much too late."""
        over = time.monotonic() + 60.0
        while time.monotonic() < over:
            with suppress(grpc.RpcError), self.cluster.access.at(self.cluster.urls()[0]) as etcd:
                if leased(etcd) == 0:
                    return
            self.cluster.wait(0.5)


@contextmanager
def clients(cluster: Cluster, seed: str, pause: float) -> Iterator[Clients]:
    """At work until the end of the block at the latest."""
    flags = ("-cluster-name=mycluster", *cluster.certificate)
    with (
        proxy(cluster.here.master, cluster.kind.version, *flags) as default,
        proxy(cluster.here.master, cluster.kind.version, *flags, "-front=tcp") as tcp,
        ExitStack() as closing,
    ):
        routes = (
            cluster.access,
            evolve(cluster.access, urls=lambda: [default.url], tls_identity=None),
            cluster.access,
            evolve(cluster.access, urls=lambda: [tcp.url], tls_identity=None),
        )
        asking = [Asking(f"c{n}", route, seed, pause) for n, route in enumerate(routes)]
        asking += [Leasing(f"l{n}", route, seed, pause) for n, route in enumerate(routes)]
        watching = [Watching(f"w{n}", route, seed, pause) for n, route in enumerate(routes)]
        compacting = Compacting(cluster.access, seed, watching)
        for one in (*asking, *watching, compacting):
            closing.callback(one.stop)
        yield Clients(cluster, asking, watching, compacting)

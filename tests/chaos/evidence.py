"""Runs the clients of a chaos run, and collects the checker's input from them and the members."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from attrs import define, evolve

from etcdmesos.adapters.etcd.client import grpc
from tests.chaos.checker import Answer, Change, History, Lease, first_answer_time, join_excerpts
from tests.chaos.clients import (
    Compactor,
    CountingClient,
    LeaseClient,
    LeaseHolder,
    LockClient,
    ReadWriteClient,
    WatchClient,
    count_leased_keys,
    current_header,
    excerpt_of,
    hash_of,
)
from tests.chaos.cluster import ChaosCluster, NotRecovered
from tests.chaos.order import late_writes
from tests.end_to_end.proxies import running_proxy

SERVED_WITHIN = 60.0
"""Seconds in which a healthy cluster must serve every client."""
COUNTERS, LOCK_CLIENTS = 15, 3
"""The number of clients that count upwards on each route, and of those that share each lock."""
LOCK_PAUSES = 5
"""A lock's clients wait this many times as long after each response as the others."""


@define(eq=False)
class Clients:
    """The clients of a run.

    Half connect to members, and the others to the tcp front or one of etcd's proxies.
    """

    cluster: ChaosCluster
    requesters: list[ReadWriteClient]
    watchers: list[WatchClient]
    compactor: Compactor
    counters: dict[str, list[CountingClient]]
    """The clients of each route that count upwards.  They are also in `requesters`."""

    def stop(self) -> None:
        for client in (self.compactor, *self.requesters):
            client.stop()

    def wait_until_served(self) -> None:
        """Wait until every client is served again, or until the cluster is not healthy.

        Raises NotRecovered if a client hangs although the cluster stays healthy.
        """
        since = time.monotonic()
        while self.cluster.stats().get("phase") == "healthy":
            waiting = [c for c in (*self.requesters, *self.watchers) if c.served_at < since]
            if not waiting:
                return
            if time.monotonic() > since + SERVED_WITHIN:
                names = ", ".join(f"{client.name} ({client.last_error})" for client in waiting)
                raise NotRecovered(
                    f"clients hang for {SERVED_WITHIN:g} s on a healthy cluster: {names}"
                )
            self.cluster.wait(0.2)

    def answers(self) -> list[Answer]:
        return [answer for client in self.requesters for answer in client.answers]

    def leases(self, kind: type[LeaseClient] = LeaseClient) -> list[Lease]:
        lease_clients = [client for client in self.requesters if isinstance(client, kind)]
        return [lease for client in lease_clients for lease in client.leases.values()]

    def lock_clients(self) -> list[LockClient]:
        return [client for client in self.requesters if isinstance(client, LockClient)]

    def late_writes(self, route: str, histories: list[History]) -> list[Answer]:
        """Return the failed writes on `route` that replaced a later one of their client."""
        counters = self.counters[route]
        return [write for client in counters for write in late_writes(histories, client.answers)]

    def watches(self) -> list[tuple[int, list[Change]]]:
        return [item for client in self.watchers for item in client.histories.items()]

    def histories(self) -> list[History]:
        """Return the history of every cluster in this run, oldest first.

        Past histories come from the watches, and the present one from every member.  The clients
        must have stopped, and the cluster must be healthy.  Raises grpc.RpcError.
        """
        cluster, answers = self.cluster, self.answers()
        with cluster.access.at(cluster.urls()[0]) as etcd:
            present = current_header(etcd)
        past = {answer.cluster for answer in answers if answer.revision} - {present.cluster_id}
        since = {
            cluster_id: first_answer_time(cluster_id, answers)
            for cluster_id in (*past, present.cluster_id)
        }
        histories = [
            self._watched_history(cluster_id) for cluster_id in sorted(past, key=since.__getitem__)
        ]
        earlier, final = self.compactor.excerpts.get(present.cluster_id, []), []
        for member in cluster.members:
            with cluster.access.at(member["clientURL"]) as etcd:
                final.append(excerpt_of(etcd, member["name"], present.cluster_id, present.revision))
        logs = {excerpt.member: join_excerpts([*earlier, excerpt]) for excerpt in final}
        excerpts = [*earlier, *final]
        histories.append(
            History(present.cluster_id, logs, excerpts[0].compacted, excerpts=excerpts)
        )
        return [evolve(history, raised=True) for history in histories]

    def _watched_history(self, cluster: int) -> History:
        """Return the history of a past cluster, from the watch that got furthest."""
        logs = [log for cluster_id, log in self.watches() if cluster_id == cluster]
        longest = max(logs, key=lambda log: log[-1].revision if log else 0, default=[])
        compacted = max(client.compacted.get(cluster, 0) for client in self.watchers)
        excerpts = self.compactor.excerpts.get(cluster, [])
        return History(cluster, {"a watch": longest}, compacted, excerpts=excerpts)

    def hashes(self) -> dict[str, int]:
        """Return each member's hash of its keys at the current revision."""
        by_member = {}
        with self.cluster.access.at(self.cluster.urls()[0]) as etcd:
            last = current_header(etcd).revision
        for member in self.cluster.members:
            with self.cluster.access.at(member["clientURL"]) as etcd:
                by_member[member["name"]] = hash_of(etcd, last)
        return by_member

    def wait_for_lease_expiry(self) -> None:
        """Wait until all leased keys have expired, for at most a minute."""
        deadline = time.monotonic() + 60.0
        while time.monotonic() < deadline:
            with suppress(grpc.RpcError), self.cluster.access.at(self.cluster.urls()[0]) as etcd:
                if count_leased_keys(etcd) == 0:
                    return
            self.cluster.wait(0.5)


@contextmanager
def running_clients(cluster: ChaosCluster, seed: str, pause: float) -> Iterator[Clients]:
    """Run two proxies and all clients.  The clients stop at the end of the block at the latest."""
    flags = ("-cluster-name=mycluster", *cluster.proxy_tls_flags)
    # grpc-proxy would merge the watches of different users, but the gateway lacks TLS.
    front = "-front=gateway" if cluster.kind.users and not cluster.kind.tls else "-front=grpc-proxy"
    with (
        running_proxy(cluster.stand.master, cluster.kind.version, *flags, front) as of_etcd,
        running_proxy(cluster.stand.master, cluster.kind.version, *flags) as tcp,
        ExitStack() as stack,
    ):
        routes = (
            cluster.access,
            evolve(cluster.access, urls=lambda: [of_etcd.url], tls_identity=None),
            cluster.access,
            evolve(cluster.access, urls=lambda: [tcp.url], tls_identity=None),
        )
        requesters = [
            ReadWriteClient(f"c{n}", route, seed, pause) for n, route in enumerate(routes)
        ]
        requesters += [LeaseClient(f"l{n}", route, seed, pause) for n, route in enumerate(routes)]
        # One holder connects to the members, and one to the tcp front.
        requesters += [
            LeaseHolder(f"h{n}", route, seed, pause) for n, route in enumerate(routes[2:])
        ]
        counters = {}
        for first, name, route in (0, "direct", routes[2]), (COUNTERS, "proxy", routes[3]):
            counters[name] = [
                CountingClient(f"n{first + n}", route, seed, pause) for n in range(COUNTERS)
            ]
            requesters += counters[name]
            requesters += [
                LockClient(f"m{first + n}", route, seed, pause * LOCK_PAUSES, name)
                for n in range(LOCK_CLIENTS)
            ]
        watchers = [WatchClient(f"w{n}", route, seed, pause) for n, route in enumerate(routes)]
        compactor = Compactor(cluster.access, seed, watchers)
        for client in (*requesters, *watchers, compactor):
            stack.callback(client.stop)
        yield Clients(cluster, requesters, watchers, compactor, counters)

"""Clients that write once a second, and remember what they got.

A client always finds a member if it can reach one, so it measures the cluster's availability and
not that of a connection.  It does not depend on the scheduler's idea of health.
"""

from collections.abc import Collection, Iterable

from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.simulation.simulated.etcd import EtcdClient, EtcdProcess
from etcdmesos.simulation.world import World

WRITE_INTERVAL = 1.0
WRITE_TIMEOUT = 1.0
RETRY_DELAY = 0.1


class Client:
    """A client at a network endpoint.  It sends its first write at once."""

    def __init__(self, world: World, endpoint: str, timeout: float = WRITE_TIMEOUT) -> None:
        """Start a client that writes once a second from the simulated network's `endpoint`."""
        self.endpoint = endpoint
        self.acknowledged: dict[str, int] = {}
        """The keys that were written, each with the number of writes that it stands for."""
        self.avoided_hosts: Collection[str] = ()
        self.served_by: list[tuple[float, int]] = []
        """The time and the cluster ID of each acknowledgement."""
        self.longest_outage = 0.0
        """The longest time from sending a failed or slow write to the next acknowledgement."""
        self.failing_since: float | None = None
        self._world = world
        self._random = world.apart(endpoint)
        self._etcd = EtcdClient(world.network, endpoint, timeout, user=True)
        self._next_write = world.clock.call_after(0.0, self._write)

    @property
    def next_write_at(self) -> float:
        """The time of the next write, or of the one in progress."""
        return self._next_write.time

    def members(self) -> list[EtcdProcess]:
        """Return the running voters that this client can reach."""
        return [
            process
            for process in self._world.etcd.processes
            if process.ready
            and process.member_id in process.raft.state.voters
            and self._world.network.connected(self.endpoint, process.host.name)
        ]

    def skip(self, seconds: float) -> None:
        """Count `seconds` that are not simulated, in which writes keep failing or succeeding."""
        if self.failing_since is not None:
            self.failing_since -= seconds
        elif self.acknowledged:
            self.acknowledged[next(reversed(self.acknowledged))] += int(seconds / WRITE_INTERVAL)

    def _write(self) -> None:
        """Write a new key to a random member, preferably one with a good disk.  Retry on errors."""
        world = self._world
        sent_at = world.clock.now
        members = [m for m in self.members() if m.host.name not in self.avoided_hosts]
        if not members:
            self._retry(sent_at)
            return
        working = [member for member in members if not member.host.disk.impaired]
        member = self._random.choice(working or members)
        key = world.workload.next_key()

        def on_response(response: int | GatewayError) -> None:
            if isinstance(response, GatewayError):
                self._retry(sent_at)
            else:
                self._succeed(key, member.cluster_id, sent_at)

        self._etcd.put(member.options.client_url, key, on_response)

    def _retry(self, sent_at: float) -> None:
        """Schedule another write after a failure.  The first failed write starts an outage."""
        if self.failing_since is None:
            self.failing_since = sent_at
        self._next_write = self._world.clock.call_after(RETRY_DELAY, self._write)

    def _succeed(self, key: str, cluster_id: int, sent_at: float) -> None:
        """Record an acknowledged write, end any outage, and schedule the next write."""
        clock = self._world.clock
        self.acknowledged[key] = 1
        self.served_by.append((clock.now, cluster_id))
        if clock.now - sent_at > WRITE_TIMEOUT:
            self.longest_outage = max(self.longest_outage, clock.now - sent_at)
        if self.failing_since is not None:
            self.longest_outage = max(self.longest_outage, clock.now - self.failing_since)
            self.failing_since = None
        self._next_write = clock.call_after(WRITE_INTERVAL, self._write)


def two_clusters_served(clients: Iterable[Client]) -> bool:
    """Return whether a cluster acknowledged a write after its successor had."""
    clusters_in_order: list[int] = []
    for _, cluster_id in sorted(entry for client in clients for entry in client.served_by):
        if cluster_id not in clusters_in_order:
            clusters_in_order.append(cluster_id)
        elif cluster_id != clusters_in_order[-1]:
            return True
    return False

"""The cluster under the applications: direct access to its keys, and faults of its machines."""

import json
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from tests.chaos import network
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.stand import until


class Etcd(RealCluster):
    def __init__(self, stand, machines, *flags, **options):
        super().__init__(stand, *flags, **options)
        self.machines = machines

    def read(self, prefix):
        """Return the entries with `prefix`, by the rest of their key.  No proxy is involved."""
        entries = json.loads(self.etcdctl("get", "--prefix", prefix, "-w=json")).get("kvs", [])
        for entry in entries:
            entry["value"] = b64decode(entry.get("value", ""))
        return {b64decode(entry["key"]).decode().removeprefix(prefix): entry for entry in entries}

    def write(self, key, value):
        """Write the key, and return the write's revision."""
        return json.loads(self.etcdctl("put", key, value, "-w=json"))["header"]["revision"]

    def add_history(self):
        """Raise the raft index with 5,000 writes.

        etcd's default token names the raft index of its login.  Without these writes, a new cluster
        would soon reach that index, which would hide a client that waits for it.
        """
        with self.client() as client, ThreadPoolExecutor(20) as pool:
            list(pool.map(lambda number: client.put("/history", str(number)), range(5000)))

    def add_keys(self, count):
        """Write so many small keys, which a restarted member needs seconds to load."""
        with self.client() as client:
            for first in range(0, count, 100):
                keys = (f"/filler/{number:032}" for number in range(first, first + 100))
                client.transaction([], [client.transactions.put(key, "." * 80) for key in keys], [])

    def leader(self):
        """Wait for a leader, and return its name.  The scheduler's view may be outdated."""

        def ask_members():
            names = {url: name for name, url in self.urls.items()}
            for member in json.loads(self.etcdctl("endpoint", "status", "-w=json")):
                if member["Status"].get("leader") == member["Status"]["header"]["member_id"]:
                    return names[member["Endpoint"]]
            return ""

        return until(ask_members, "a member leads")

    def make_leader(self, member):
        if self.wait_until_healthy()["leader"] != member:
            self.ctl("move-leader", member, "-wait")
        until(lambda: self.stats()["leader"] == member, f"{member} is the leader")

    @contextmanager
    def paused(self):
        """Pause the scheduler during the block, so that it does not repair a fault."""
        self.ctl("pause", "-wait")
        yield
        self.ctl("resume")

    @contextmanager
    def cut_off(self, member):
        """Cut the member off from its peers.  Proxies, Mesos and the scheduler still reach it."""
        host = self._host(member)
        network.cut(host.address, self._other_addresses(host))
        # Ask the member first: after a leader transfer, the scheduler may briefly list it as down.
        until(lambda: not self.has_caught_up(member), f"{member} is cut off")
        self._wait_until_down(member)
        yield
        network.mend(host.address)
        # After a short cut, the member still names its leader before its peers have reconnected.
        until(lambda: self.has_caught_up(member), f"{member} has caught up")

    def has_caught_up(self, member):
        """Return whether the member completes a linearizable request."""
        try:
            return bool(Gateway(self.urls[member], tls_identity=self.identity).list_members())
        except GatewayError:
            return False

    def unplugged(self, member, from_clients=True):
        """Drop the packets of the member's machine for the duration of a `with` block."""
        host = self._host(member)
        clients = [network.OWN_ADDRESS] if from_clients else []
        return network.cut_off(host.address, [*clients, *self._other_addresses(host)])

    def vanish(self, member):
        """Stop the member's machine without closing any connection."""
        host = self._host(member)
        master_address = self.machines.master.partition(":")[0]
        network.cut(host.address, [master_address, *self._other_addresses(host)])
        self.machines.switch_off([host])
        self._wait_until_down(member)

    def _host(self, member):
        address = self.members()[member]["hostname"]
        return next(host for host in self.machines.hosts if host.address == address)

    def _other_addresses(self, host):
        return [other.address for other in self.machines.hosts if other is not host]

    def _wait_until_down(self, member):
        until(lambda: not self.members()[member]["serving"], f"{member} does not serve")

"""Real etcd members that can be cut off from their peers, without root or a firewall."""

import re
import select
import socket
from contextlib import ExitStack, contextmanager
from functools import partial

from etcdmesos.adapters.etcd.http import host_and_port
from tests.adapters.etcd.peers import peer
from tests.support.real_etcd import EtcdCluster

SENDER = re.compile(rb"X-Server-From: ([0-9a-f]+)")


class PartitionedCluster(EtcdCluster):
    """Each member advertises the address of a relay as its peer URL."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._relays = ExitStack()
        self.reconnect()

    def cut_off(self, member):
        """Cut `member` off from its peers.  Clients can still reach it."""
        self._isolated = {member, int(member.member_id(), 16)}

    def reconnect(self):
        self._isolated = set()

    def new_member(self):
        member = super().new_member()
        member.listen_peer_url = member.peer_url
        member.peer_url = self._relays.enter_context(peer(partial(self._relay, member)))
        return member

    def close(self):
        super().close()
        self._relays.close()

    def _relay(self, member, incoming):
        """Forward a peer's connection to `member`, until either of them is cut off."""
        endpoints = {member}
        with socket.create_connection(host_and_port(member.listen_peer_url)) as outgoing:
            other = {incoming: outgoing, outgoing: incoming}
            for connection in other:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for source in select.select(other, [], [])[0]:
                    data = source.recv(65536)
                    endpoints.update(int(sender, 16) for sender in SENDER.findall(data))
                    if not data or endpoints & self._isolated:
                        return
                    other[source].sendall(data)


@contextmanager
def partitioned_cluster(version, folder, *options):
    """Run three members behind relays, with pre-vote as under the scheduler."""
    cluster = PartitionedCluster(version, folder, "--pre-vote", *options)
    try:
        cluster.start(3)
        yield cluster
    finally:
        cluster.close()

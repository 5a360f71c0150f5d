"""Asks the members of a real etcd cluster for their hashes."""

import queue
from contextlib import closing

from etcdmesos.adapters.etcd.port import EtcdHashing
from etcdmesos.cluster.state.commands import HashData, HashMembers
from tests.support.real_etcd import REQUEST_TIMEOUT


def hash_members(cluster, user=None, cluster_id="", **options):
    """Run HashMembers for all members of `cluster`, and return the resulting event."""
    events = queue.SimpleQueue()
    members = tuple(HashData(member=m.name, client_url=m.client_url) for m in cluster.members)
    with closing(EtcdHashing(events.put, user=user)) as port:
        port.submit(
            HashMembers(cluster_id=cluster_id, members=members, seconds=REQUEST_TIMEOUT, **options)
        )
        return events.get(timeout=4 * REQUEST_TIMEOUT)

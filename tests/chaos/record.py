"""Copies, replaces and deletes the schedulers' record in ZooKeeper, without interpreting it."""

from collections.abc import Iterator
from contextlib import contextmanager

from kazoo.client import KazooClient

from tests.support.real_zookeeper import ZooKeeperServers
from tests.support.waiting import LIMIT

ROOT = "/etcd"
_RECORD = f"{ROOT}/etcd-mycluster/record"


def copy(servers: ZooKeeperServers) -> bytes:
    with _connected(servers) as client:
        return client.get(_RECORD)[0]


def put_back(servers: ZooKeeperServers, copied: bytes) -> None:
    with _connected(servers) as client:
        client.set(_RECORD, copied)


def delete(servers: ZooKeeperServers) -> None:
    with _connected(servers) as client:
        client.delete(ROOT, recursive=True)


@contextmanager
def _connected(servers: ZooKeeperServers) -> Iterator[KazooClient]:
    client = KazooClient(hosts=",".join(server.address for server in servers.servers))
    try:
        client.start(timeout=LIMIT)
        yield client
    finally:
        client.stop()
        client.close()

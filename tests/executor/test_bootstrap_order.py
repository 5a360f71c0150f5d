"""The members of a new cluster start one by one, so that they do not wait for each other."""

import socket
from contextlib import closing
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.sandbox.etcd_process import EtcdProcess
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import AwaitedPeer, Prepare, StartEtcd
from etcdmesos.executor.settings import PEER_WAIT_SECONDS, RESTART_PAUSE_FIRST
from etcdmesos.protocol.member_spec import MemberSpec
from tests.adapters.mesos.executor_events import Posted
from tests.executor.world import SPEC, World, launch_event
from tests.support.free_ports import free_port
from tests.support.real_etcd import REQUEST_TIMEOUT

URLS = {f"etcd-{n}": f"http://127.0.0.1{n}:31000" for n in (1, 2, 3)}
THIRD_MEMBER = evolve(
    SPEC,
    name="etcd-3",
    host="127.0.0.13",
    initial_cluster=",".join(f"{name}={url}" for name, url in URLS.items()),
)
FOREVER = 3600.0


def first_start_command(world: World, spec: MemberSpec) -> StartEtcd:
    world.boot()
    world.feed(launch_event(spec))
    world.complete(world.pending_of(Prepare)[0])
    return world.pending_of(StartEtcd)[0]


@pytest.mark.parametrize(
    ("name", "after"),
    [
        ("etcd-1", None),
        ("etcd-2", AwaitedPeer(url=URLS["etcd-1"], seconds=PEER_WAIT_SECONDS)),
        ("etcd-3", AwaitedPeer(url=URLS["etcd-2"], seconds=2 * PEER_WAIT_SECONDS)),
    ],
)
def test_each_member_of_a_new_cluster_starts_etcd_after_the_previous_member(
    name: str, after: AwaitedPeer | None
) -> None:
    """--initial-cluster lists etcd-1 to etcd-3.  Later members wait longer for a missing peer."""
    assert first_start_command(World(), evolve(THIRD_MEMBER, name=name)).after == after


@pytest.mark.parametrize(
    "spec",
    [
        evolve(THIRD_MEMBER, initial_cluster_state="existing"),
        evolve(THIRD_MEMBER, data_from="/earlier"),
    ],
    ids=["joins", "has data"],
)
def test_outside_a_bootstrap_etcd_starts_without_waiting_for_a_peer(spec: MemberSpec) -> None:
    assert first_start_command(World(), spec).after is None


def test_a_crashed_etcd_restarts_without_waiting_for_a_peer() -> None:
    world = World()
    first_start_command(world, THIRD_MEMBER)  # only this first start waits for etcd-2
    world.settle()
    world.etcd_exits(1)
    world.settle()
    world.pass_time(RESTART_PAUSE_FIRST + 0.1)
    assert world.pending_of(StartEtcd)[0].after is None


def test_etcd_starts_when_the_peer_answers(tmp_path: Path) -> None:
    posted = Posted()
    with (
        socket.create_server(("127.0.0.1", 0)) as peer,
        closing(EtcdProcess(posted, sandbox=tmp_path, binary="/bin/true")) as process,
    ):
        peer.settimeout(REQUEST_TIMEOUT)
        after = AwaitedPeer(url=f"http://127.0.0.1:{peer.getsockname()[1]}", seconds=FOREVER)
        process.submit(StartEtcd(run=1, arguments=(), after=after))
        peer.accept()[0].close()  # no answer, so the executor asks again
        with peer.accept()[0] as connection, connection.makefile("rb") as request:
            while request.readline().strip():
                pass
            assert posted.queue.empty()  # etcd has not started yet
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]")
            posted.next(ev.EtcdStarted)


def test_etcd_starts_although_the_peer_never_answers(tmp_path: Path) -> None:
    posted = Posted()
    with closing(EtcdProcess(posted, sandbox=tmp_path, binary="/bin/true")) as process:
        after = AwaitedPeer(url=f"http://127.0.0.1:{free_port()}", seconds=PEER_WAIT_SECONDS)
        process.submit(StartEtcd(run=1, arguments=(), after=after))
        posted.next(ev.EtcdStarted)

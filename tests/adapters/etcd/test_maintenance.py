"""Compacting and defragmenting a real etcd, and probing it in the meantime."""

import queue
import socket
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.http import host_and_port
from etcdmesos.adapters.etcd.port import EtcdMaintenance
from etcdmesos.cluster.state.commands import Defragment, DisarmAlarm
from etcdmesos.cluster.state.events import MemberDefragmented
from etcdmesos.etcd.members import Alarm
from etcdmesos.statemachine.step import Command, CommandFailed, CommandUnknown, Event
from tests.adapters.etcd.peers import peer, relaying
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, etcd_cluster, etcdctl
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.real


@pytest.fixture(scope="module", params=VERSIONS)
def etcd(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Yield the client URL of a one-member cluster with some history."""
    version = request.param
    quota = ("--quota-backend-bytes", "50000000")
    with etcd_cluster(version, 1, tmp_path_factory.mktemp("etcd"), *quota) as cluster:
        (member,) = cluster.members
        for value in ("x" * 100_000, "y"):
            etcdctl(version, member.client_url, "put", "key", value)
        yield member.client_url


def run_command(command: Command) -> Event:
    events: queue.SimpleQueue[Event] = queue.SimpleQueue()
    with closing(EtcdMaintenance(events.put)) as adapter:
        adapter.submit(command)
        return events.get(timeout=LIMIT)


def test_defragmenting_shrinks_the_database_and_can_be_repeated(etcd: str) -> None:
    """The `etcd` fixture has a quota of 50 MB, and has overwritten a value of 100,000 bytes.

    `Defragment` first compacts up to `revision`, which frees that old value.
    """
    gateway = Gateway(etcd, REQUEST_TIMEOUT)
    command = Defragment(member="m0", client_url=etcd, revision=gateway.status().revision)
    for _ in range(2):
        event = run_command(command)
        assert isinstance(event, MemberDefragmented)
        assert event.sizes.after <= event.sizes.before
        assert (event.sizes.member, event.sizes.quota) == ("m0", 50_000_000)
    assert gateway.status().db_size < 100_000


@pytest.mark.parametrize("version", VERSIONS)
def test_the_size_reported_before_defragmenting_includes_writes_made_during_compaction(
    version: str, tmp_path: Path
) -> None:
    """A relay writes 100,000 bytes just as the command's compaction request passes through it.

    If `before` were measured earlier, the database would seem to grow by defragmenting.
    """
    with etcd_cluster(version, 1, tmp_path) as cluster:
        etcd = cluster.members[0].client_url

        def write_during_compaction(request: bytes) -> None:
            if b"/etcdserverpb.KV/Compact" in request:
                etcdctl(version, etcd, "put", "key", "x" * 100_000)

        with peer(relaying(etcd, write_during_compaction)) as url:
            event = run_command(Defragment(member="m0", client_url=url, revision=1))
    assert isinstance(event, MemberDefragmented)
    assert event.sizes.before >= event.sizes.after > 100_000


def test_defragmenting_and_disarming_an_alarm_fail_if_the_connection_is_refused() -> None:
    url = "http://127.0.0.1:1"
    alarm = Alarm("0" * 16, "NOSPACE")
    for command in (
        Defragment(member="m0", client_url=url, revision=1),
        DisarmAlarm(member="m0", client_url=url, alarm=alarm),
    ):
        assert run_command(command) == CommandFailed(command=command, reason="connection refused")


def test_disarming_an_alarm_reports_an_unknown_outcome_on_a_timeout() -> None:
    """etcd may still carry out the request."""
    events: queue.SimpleQueue[Event] = queue.SimpleQueue()
    alarm = Alarm("0" * 16, "NOSPACE")
    with peer(_stay_silent) as url, closing(EtcdMaintenance(events.put, timeout=0.1)) as adapter:
        adapter.submit(DisarmAlarm(member="m0", client_url=url, alarm=alarm))
        assert isinstance(events.get(timeout=LIMIT), CommandUnknown)


@pytest.mark.parametrize("defragmenting", [True, False])
def test_a_defragmenting_member_is_distinguished_from_a_stuck_member(
    etcd: str, defragmenting: bool
) -> None:
    """The relay to `etcd` blocks the Status call in both cases, but passes on the metrics.

    If `defragmenting`, it sets the gauge etcd_disk_defrag_inflight to 1.
    """
    with peer(_busy_member_handler(etcd, defragmenting)) as url:
        if defragmenting:
            health = Gateway(url, REQUEST_TIMEOUT).status()
            assert health.defragmenting
            assert health.member_id == Gateway(etcd, REQUEST_TIMEOUT).status().member_id
        else:
            with pytest.raises(GatewayError, match="no answer within 2 s"):
                Gateway(url, 2.0).status()


def _stay_silent(connection: socket.socket) -> None:
    while connection.recv(65536):
        pass


def _busy_member_handler(etcd: str, defragmenting: bool) -> Callable[[socket.socket], None]:
    """Return a handler that hangs on API calls and /health, and relays the rest to `etcd`.

    The relayed metrics show a defragmentation if `defragmenting`.
    """
    gauge = b"\netcd_disk_defrag_inflight %d\n"

    def serve(connection: socket.socket) -> None:
        request = connection.recv(65536)
        if request.startswith((b"POST", b"GET /health")):
            _stay_silent(connection)
            return
        with socket.create_connection(host_and_port(etcd)) as upstream:
            upstream.sendall(request.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
            answer = b"".join(iter(lambda: upstream.recv(65536), b""))
        connection.sendall(answer.replace(gauge % 0, gauge % defragmenting))

    return serve


@pytest.mark.parametrize("version", VERSIONS)
def test_only_values_that_outgrow_the_memory_prevent_a_defragmentation(version, tmp_path):
    """A member of 5 MiB can copy 4 MB of history once that is compacted, but not 4 MB of keys."""
    with etcd_cluster(version, 1, tmp_path) as cluster:
        url = cluster.members[0].client_url
        gateway = Gateway(url, REQUEST_TIMEOUT)

        def defragment_after_writing(keys: list[str]) -> Event:
            for key in keys:
                put = {"key": b64encode(key.encode()).decode(), "value": "eHh4" * 33_000}
                gateway.call("/v3/kv/put", put)
            revision = gateway.status().revision
            return run_command(Defragment(member="m0", client_url=url, revision=revision, memory=5))

        assert isinstance(defragment_after_writing(["one"] * 40), MemberDefragmented)
        refused = defragment_after_writing([f"key{n}" for n in range(40)])
        assert isinstance(refused, CommandFailed)
        assert "MiB of memory, and the member has 5 MiB: raise sandbox-mem-limit" in refused.reason

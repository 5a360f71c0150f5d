"""What Kubernetes and Patroni need from the tcp front, with real etcd and without a scheduler."""

import base64
import http.client
import json
import os
import queue
import signal
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.client import etcd3, grpc
from etcdmesos.adapters.etcd.http import host_and_port
from etcdmesos.adapters.proxy.member_checks import MemberChecks
from etcdmesos.proxy.model import CheckMember, MemberDisconnected
from etcdmesos.proxy.routing import Condition, Endpoint
from tests.adapters.etcd.peers import answering, peer, post
from tests.adapters.locator.servers import master
from tests.chaos.order import ETCD_TIMEOUT
from tests.end_to_end.proxies import running_proxy
from tests.end_to_end.reseeds import suspended
from tests.end_to_end.stand import Daemon
from tests.support.free_ports import free_port, is_listening
from tests.support.gray_failures import hung_disk, slow_disk_blocker
from tests.support.partitions import partitioned_cluster
from tests.support.real_etcd import VERSIONS, enable_users, etcd_cluster, etcdctl
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real
rpc = etcd3.etcdrpc
HOLDING = "holding new writes"
KEY = base64.b64encode(b"key").decode()


@pytest.fixture(params=VERSIONS)
def proxied_etcd(request, tmp_path):
    """Yield a cluster that can be partitioned, and a tcp proxy in front of it."""
    with (
        partitioned_cluster(request.param, tmp_path, "--max-request-bytes=8000000") as etcd,
        closing(master([], etcd)) as mesos,
        running_proxy(mesos.address, etcd.version, "-cluster-name=c", "-front=tcp") as front,
    ):
        wait_for_routes(front, *etcd.members)
        yield etcd, front
        assert front.end() == 0
        assert "Traceback" not in front.output_so_far()


def wait_for_routes(front, *members):
    urls = ",".join(sorted(member.client_url for member in members))
    while not front.daemon.wait_for_part("forwarding new connections").endswith(f"to={urls}"):
        pass


def test_proxy_supports_watch_progress_leases_large_values_and_authentication(
    proxied_etcd, tmp_path
):
    etcd, front = proxied_etcd
    log, command = tmp_path / "watch", front.command("watch", "-i")
    with (
        log.open("wb") as output,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, bufsize=0) as watch,
    ):
        watch.stdin.write(b"watch quiet\n")
        until(lambda: watch.stdin.write(b"progress\n") and "progress notify" in log.read_text())

    lease = post(front.url, "/v3/lease/grant", {"TTL": "600"})["ID"]
    large = base64.b64encode(b"x" * 5_000_000).decode()
    post(front.url, "/v3/kv/put", {"key": KEY, "value": large, "lease": lease})
    assert post(front.url, "/v3/lease/keepalive", {"ID": lease})["result"]["TTL"] == "600"
    assert len(front.etcdctl("get", "key", "--print-value-only").stdout) == 5_000_001
    assert "TTL(600)" in front.etcdctl("lease", "keep-alive", "--once", f"{int(lease):x}").stdout
    post(front.url, "/v3/lease/revoke", {"ID": lease})
    assert front.value("key") == ""

    def answers_after_half_close():
        with closing(http.client.HTTPConnection(front.address, timeout=LIMIT)) as connection:
            connection.request("POST", "/v3/kv/put", json.dumps({"key": KEY}))
            connection.sock.shutdown(socket.SHUT_WR)
            return connection.getresponse().status == 200

    until(lambda: all(answers_after_half_close() for _ in range(10)))

    enable_users(etcd.version, front.url, "root:secret")
    assert etcdctl(etcd.version, front.url, "put", "key", "value", user="root:secret") == "OK\n"
    assert "user name is empty" in front.etcdctl("get", "key").stderr


def test_only_the_watches_on_a_member_without_a_leader_are_closed(proxied_etcd):
    """The test opens watches through the proxy until it has one on each of the three members.

    Then it cuts one follower off from its peers.  The other two watches must see every later write.
    """
    etcd, front = proxied_etcd
    follower = next(member for member in etcd.members if member is not etcd.leading())
    with ExitStack() as stack:
        watches = {}

        def watch_on_every_member():
            connection = http.client.HTTPConnection(front.address, timeout=LIMIT)
            stack.callback(connection.close)
            connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": KEY}}))
            events = connection.getresponse()
            watches[int(json.loads(events.readline())["result"]["header"]["member_id"])] = events
            return len(watches) == 3

        until(watch_on_every_member)
        stale = watches.pop(int(follower.member_id(), 16))
        etcd.cut_off(follower)
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            stale.read()
        for _ in range(6):
            revision = post(front.url, "/v3/kv/put", {"key": KEY})["header"]["revision"]
            for events in watches.values():
                [event] = json.loads(events.readline())["result"]["events"]
                assert event["kv"]["mod_revision"] == revision
    etcd.reconnect()
    wait_for_routes(front, *etcd.members)


def channels_by_member(etcd, front, stack):
    """Return a gRPC channel through the proxy to each member, and which member leads."""
    for member in etcd.members:
        until(member.leader, f"{member.name} serves")
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
    members = {int(member.member_id(), 16): member for member in etcd.members}
    channels = {}

    def reaches_every_member():
        channel = stack.enter_context(grpc.insecure_channel(front.address, options))
        listing = rpc.ClusterStub(channel).MemberList(rpc.MemberListRequest(), timeout=LIMIT)
        channels[members[listing.header.member_id]] = channel
        return len(channels) == len(members)

    until(reaches_every_member)
    return channels, etcd.leading()


def test_writes_after_the_leaders_exit_wait_for_its_successor_unless_their_client_gives_up(
    proxied_etcd,
):
    """Without the proxy, a follower would forward them to the dead leader, and they would be lost.

    A busy machine may need several attempts, as the election may end before the last request.
    """
    etcd, front = proxied_etcd

    def attempt():
        with ExitStack() as stack:
            channels, leader = channels_by_member(etcd, front, stack)
            kv = next(rpc.KVStub(each) for member, each in channels.items() if member is not leader)
            abandoned, patient = (rpc.PutRequest(key=os.urandom(8)) for _ in range(2))
            holds = front.output_so_far().count(HOLDING)
            leader.kill()
            # The data directory has the member list, so the initial cluster is not needed.
            stack.callback(leader.start, "", options=etcd.options)
            until(lambda: front.output_so_far().count(HOLDING) > holds or kv_serves(kv), pause=0.01)
            expired, waiting = kv.Put.future(abandoned, 0.1), kv.Put.future(patient, LIMIT)
            kv.Range(rpc.RangeRequest(key=b"key", serializable=True), LIMIT)
            was_held = expired.code() is grpc.StatusCode.DEADLINE_EXCEEDED and not waiting.done()
            if not (was_held and waiting.code() is grpc.StatusCode.OK):
                return False
            assert not kv.Range(rpc.RangeRequest(key=abandoned.key), LIMIT).kvs
            return True

    until(attempt, "a write is held, and then succeeds")


def kv_serves(kv):
    """Return whether a linearizable read succeeds at once."""
    return not kv.Range.future(rpc.RangeRequest(key=b"key"), 0.05).exception()


def count_twice(kv, key):
    """Write 1 and then 2, as a client that goes on after an error.

    Return whether the first write has failed before etcd's own timeout.
    """
    began = time.monotonic()
    error = kv.Put.future(rpc.PutRequest(key=key, value=b"1"), LIMIT).exception()
    failed_early = error is not None and time.monotonic() < began + ETCD_TIMEOUT
    kv.Put.future(rpc.PutRequest(key=key, value=b"2"), LIMIT).exception()
    return failed_early


@pytest.mark.parametrize("version", VERSIONS)
def test_a_write_from_before_the_exit_that_reaches_the_restarted_leader_is_not_failed(
    version, tmp_path
):
    """A follower stalls with 100 writes, and the leader is killed and restarted.

    The follower then forwards the writes to the new process, which is paused as if it were loading
    a large database.  It applies them seconds after the election.
    """
    with (
        etcd_cluster(version, 3, tmp_path / "etcd", "--pre-vote") as etcd,
        closing(master([], etcd)) as mesos,
        running_proxy(mesos.address, version, "-cluster-name=c", "-front=tcp") as front,
        ThreadPoolExecutor(100) as pool,
        ExitStack() as stack,
    ):
        wait_for_routes(front, *etcd.members)
        channels, leader = channels_by_member(etcd, front, stack)
        follower = next(member for member in etcd.members if member is not leader)
        kv, keys = rpc.KVStub(channels[follower]), [b"key-%d" % n for n in range(100)]
        with suspended(follower.process.pid):
            clients = [pool.submit(count_twice, kv, key) for key in keys]
            time.sleep(0.3)  # the proxy forwards the writes
            leader.kill()
            front.daemon.wait_for_part(f'member is not serving" url={leader.client_url}')
            leader.start("", options=etcd.options)
            until(partial(is_listening, *host_and_port(leader.peer_url)), pause=0.001)
            leader.signal(signal.SIGSTOP)
        until(partial(kv_serves, kv), "another leader is elected")
        wait(clients, timeout=1.5)
        leader.signal(signal.SIGCONT)
        failed_early = [key for key, client in zip(keys, clients, strict=True) if client.result()]
        until(leader.leader, "the former leader has rejoined")
        values = [kv.Range(rpc.RangeRequest(key=key), LIMIT).kvs[0].value for key in failed_early]
        assert b"1" not in values, "a write that failed early has replaced a later one"


def test_the_writes_that_a_paused_leader_holds_are_left_to_etcd(proxied_etcd):
    """A paused leader may still forward these writes, so the proxy must not fail them itself."""
    etcd, front = proxied_etcd
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        channels, leader = channels_by_member(etcd, front, stack)
        leader.signal(signal.SIGSTOP)
        try:
            clients = [
                pool.submit(count_twice, rpc.KVStub(channel), b"key")
                for channel in channels.values()
            ]
            wait_for_routes(front, *(member for member in etcd.members if member is not leader))
            front.put("key", "newer")
        finally:
            leader.signal(signal.SIGCONT)
        assert not any(client.result() for client in clients)


def test_without_an_etcd_binary_the_proxy_listens_before_it_finds_a_cluster(tmp_path):
    """The PATH has every program except etcd, so the proxy must choose its built-in tcp front.

    No master is running, so a client is accepted, waits for 1 s, and is disconnected.
    """
    for folder in os.get_exec_path():
        for program in Path(folder).glob("*"):
            if program.name != "etcd" and not (tmp_path / program.name).is_symlink():
                (tmp_path / program.name).symlink_to(program)
    port = free_port()
    flags = (f"-master=127.0.0.1:{free_port()}", f"-listen-client-urls=http://127.0.0.1:{port}")
    environment = ("env", f"PATH={tmp_path}", "ETCD_MESOS_CONNECT_TIMEOUT=1")
    daemon = Daemon("etcd-mesos-proxy", *flags, prefix=environment)
    try:
        daemon.wait_for_part(" front=tcp ")
        with socket.create_connection(("127.0.0.1", port), LIMIT) as client:
            assert client.recv(1) == b""
        daemon.wait_for_part("waited 1 s for a member")
        assert not [line for line in daemon.drain() if "cannot reach the scheduler" in line]
    finally:
        assert daemon.end() == 0


@pytest.fixture
def check_until():
    """Yield a function that checks a URL until it has a condition, and returns all results."""
    events = queue.Queue()

    def wait(url, member_id, condition):
        results = []

        def has_condition():
            checks.submit(CheckMember(endpoint=Endpoint(member_id=member_id, url=url)))
            results.append(events.get(timeout=LIMIT))
            return results[-1].condition is condition

        until(has_condition, f"{url} is {condition.value}")
        return results

    def keep_result(event):
        if not isinstance(event, MemberDisconnected):  # it may arrive between two checks
            events.put(event)

    with closing(MemberChecks(keep_result, None)) as checks:
        yield wait


@pytest.mark.parametrize(("version", "users"), [(VERSIONS[0], False), (VERSIONS[1], True)])
def test_health_checks_distinguish_the_ways_in_which_a_member_can_fail(
    tmp_path, check_until, version, users
):
    """`check_until` checks a URL, expecting a member ID, until the result has the given condition.

    It returns all results.  With two members, freezing the leader costs the follower its quorum.
    """
    with etcd_cluster(version, 2, tmp_path, "--election-timeout=2000") as etcd:
        leader = etcd.leading()
        [follower] = set(etcd.members) - {leader}
        url, member_id = follower.client_url, follower.member_id()
        if users:
            enable_users(version, url, "root:secret")
        check_until(url, member_id, Condition.SERVING)
        # The ID "1" is not that of the member at this address.
        assert (
            f"{member_id} now has this address" in check_until(url, "1", Condition.DOWN)[-1].reason
        )

        def degrades_before_losing_its_leader():
            leader.signal(signal.SIGCONT)
            check_until(url, member_id, Condition.SERVING)
            leader.signal(signal.SIGSTOP)
            results = check_until(url, member_id, Condition.NO_LEADER)
            return Condition.DEGRADED in {result.condition for result in results}

        until(degrades_before_losing_its_leader)
        check_until(leader.client_url, "1", Condition.UNRESPONSIVE)
        check_until(url, member_id, Condition.NO_LEADER)
        follower.kill()
        # A check that was connected when the member died sees a reset first.
        until(
            lambda: check_until(url, member_id, Condition.DOWN)[-1].reason == "connection refused"
        )


@pytest.mark.parametrize("version", VERSIONS)
def test_health_checks_distinguish_a_hung_disk_from_a_late_response(tmp_path, check_until, version):
    """`check_until` checks the member until it has the given condition, and returns all results.

    A member that cannot store a log entry is STUCK.  One that completes a read late is BUSY.
    """
    if blocker := slow_disk_blocker():
        pytest.skip(blocker)
    with etcd_cluster(version, 3, tmp_path) as etcd:
        leader = etcd.leading()
        follower = next(member for member in etcd.members if member is not leader)
        url, member_id = follower.client_url, follower.member_id()

        def completes_a_late_read():
            check_until(url, member_id, Condition.SERVING)
            follower.signal(signal.SIGSTOP)
            check_until(url, member_id, Condition.UNRESPONSIVE)
            follower.signal(signal.SIGCONT)
            results = check_until(url, member_id, Condition.SERVING)
            return Condition.BUSY in {result.condition for result in results}

        with hung_disk(follower.process.pid):
            post(leader.client_url, "/v3/kv/put", {"key": KEY})
            check_until(url, member_id, Condition.STUCK)
        until(completes_a_late_read)


def test_a_member_with_a_full_database_counts_as_serving_so_clients_can_delete_keys(
    tmp_path, check_until
):
    with etcd_cluster(VERSIONS[-1], 1, tmp_path, "--quota-backend-bytes=65536") as etcd:
        [member] = etcd.members
        put = {"key": KEY, "value": "eHh4" * 9000}
        until(lambda: "space exceeded" in str(post(member.client_url, "/v3/kv/put", put)))
        check_until(member.client_url, member.member_id(), Condition.SERVING)


@pytest.mark.parametrize(
    "response", [b"SSH-2.0\r\n", b"HTTP/1.1 200 OK\r\n\r\n[]", b"HTTP/1.1 404 Not Found\r\n\r\n"]
)
def test_a_member_counts_as_down_if_a_server_other_than_etcd_answers_at_its_address(
    check_until, response
):
    with peer(answering(response)) as url:
        assert check_until(url, "1", Condition.DOWN)[-1].reason

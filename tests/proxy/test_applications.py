"""What Kubernetes and Patroni need from the tcp front, with real etcd and without a scheduler."""

import base64
import http.client
import json
import os
import queue
import signal
import socket
import subprocess
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.client import etcd3, grpc
from etcdmesos.adapters.proxy.member_checks import MemberChecks
from etcdmesos.proxy.model import CheckMember, MemberDisconnected
from etcdmesos.proxy.routing import Condition, Endpoint
from tests.adapters.etcd.peers import answering, peer, post
from tests.adapters.locator.servers import master
from tests.adapters.proxy.messages import LEADER_FAILURE
from tests.end_to_end.proxies import running_proxy
from tests.end_to_end.stand import Daemon
from tests.support.free_ports import free_port
from tests.support.gray_failures import hung_disk, slow_disk_blocker
from tests.support.partitions import partitioned_cluster
from tests.support.real_etcd import VERSIONS, enable_users, etcd_cluster, etcdctl
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real
rpc = etcd3.etcdrpc
FAILED_WRITES = "failed writes"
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


def test_writes_that_a_killed_leader_has_lost_get_etcds_error_but_a_waiting_lock_does_not(
    proxied_etcd,
):
    """Two puts go through the followers just after the leader is killed, while a lock is waiting.

    The proxy must fail the puts with etcd's timeout error, and log that.  A busy machine may need
    several attempts, as the proxy must see both terms and the exit.
    """
    etcd, front = proxied_etcd

    def attempt():
        with ExitStack() as stack, suppress(grpc.RpcError):
            channels, leader = channels_by_member(etcd, front, stack)
            followers = [channel for member, channel in channels.items() if member is not leader]
            kv, key = rpc.KVStub(followers[0]), os.urandom(8)
            holder = kv.Put(rpc.PutRequest(key=key + b"/holder"), LIMIT)
            lock = followers[0].unary_unary("/v3lockpb.Lock/Lock")
            waiting = lock.future(b"\x0a\x08" + key, LIMIT)  # a LockRequest for `key`
            read = partial(kv.Range, rpc.RangeRequest(key=key), LIMIT)
            # The lock request writes its own key, and then waits for the holder's to be deleted.
            until(lambda: waiting.done() or read().header.revision > holder.header.revision)

            logged = front.output_so_far().count(FAILED_WRITES)
            leader.kill()
            # The data directory has the member list, so the initial cluster is not needed.
            stack.callback(leader.start, "", options=etcd.options)
            put = rpc.PutRequest(key=key)
            writes = [rpc.KVStub(channel).Put.future(put, LIMIT) for channel in followers]
            errors = {(write.code(), write.details()) for write in writes}
            # The connection's header table must still be intact.
            kv.DeleteRange(rpc.DeleteRangeRequest(key=key + b"/holder"), LIMIT)
            return (
                errors == {(grpc.StatusCode.UNAVAILABLE, LEADER_FAILURE)}
                and waiting.code() is grpc.StatusCode.OK
                and front.output_so_far().count(FAILED_WRITES) > logged
            )
        return False

    until(attempt, "the proxy fails both writes, and the lock is granted")


def test_the_writes_that_a_paused_leader_holds_are_left_to_etcd(proxied_etcd):
    """A paused leader may still forward these writes, so the proxy must not fail them itself.

    It would log `FAILED_WRITES` if it did.
    """
    etcd, front = proxied_etcd
    with ExitStack() as stack:
        channels, leader = channels_by_member(etcd, front, stack)
        put = rpc.PutRequest(key=b"key")
        leader.signal(signal.SIGSTOP)
        try:
            writes = [rpc.KVStub(channel).Put.future(put, LIMIT) for channel in channels.values()]
            wait_for_routes(front, *(member for member in etcd.members if member is not leader))
            front.put("key", "newer")
        finally:
            leader.signal(signal.SIGCONT)
        assert {write.code() for write in writes} <= {
            grpc.StatusCode.OK,
            grpc.StatusCode.UNAVAILABLE,
        }
    assert FAILED_WRITES not in front.output_so_far()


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
        assert not check_until(leader.client_url, "1", Condition.UNRESPONSIVE)[-1].has_exited
        check_until(url, member_id, Condition.NO_LEADER)
        follower.kill()
        until(lambda: check_until(url, member_id, Condition.DOWN)[-1].has_exited)
        # A refusal alone may come from a firewall.
        refused = check_until(url, "2", Condition.DOWN)[-1]
        assert (refused.reason, refused.has_exited) == ("connection refused", False)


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

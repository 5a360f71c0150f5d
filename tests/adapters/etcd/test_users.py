"""Calls to real etcd with authentication enabled, with and without a user.

A member that denies access must not look like a member that is down.
"""

import json
import queue
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError, Outcome
from etcdmesos.adapters.etcd.http import Deadline
from etcdmesos.adapters.etcd.port import EtcdAdapter
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot, SnapshotFailed
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd.without_login import members_at_peer_url
from etcdmesos.adapters.sandbox.etcd_process import MemberProbe
from etcdmesos.adapters.sandbox.log_meter import LogMeter
from etcdmesos.cluster.state.commands import ProbeMember, ProbeProgress
from etcdmesos.cluster.state.events import CommandFailed, MemberProbed, ProgressMade
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import Fsyncs
from etcdmesos.executor import commands as executor_commands
from tests.adapters.etcd.peers import answering, peer, post, relaying
from tests.support.real_etcd import (
    REQUEST_TIMEOUT,
    VERSIONS,
    EtcdCluster,
    enable_users,
    etcd_cluster,
    etcdctl,
    health_request_count,
)
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real

ROOT = "root:secret"


@pytest.fixture(params=VERSIONS)
def auth_cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[EtcdCluster]:
    """Yield a cluster of three members with authentication enabled."""
    with etcd_cluster(str(request.param), 3, tmp_path / "etcd") as cluster:
        enable_users(cluster.version, cluster.members[0].client_url, ROOT)
        yield cluster


def etcd_user(name: str = "root") -> EtcdUser:
    return EtcdUser(lambda: (name, "secret"))


def probe_write(cluster: EtcdCluster, member: int = 0, as_user: EtcdUser | None = None) -> object:
    events: list[object] = []
    adapter = EtcdAdapter(events.append, progress_timeout=REQUEST_TIMEOUT, user=as_user)
    adapter.submit(ProbeProgress(member="m", client_url=cluster.members[member].client_url))
    until(lambda: events, "an event")
    adapter.close()
    return events[0]


def test_the_probes_of_executors_create_no_tokens(
    auth_cluster: EtcdCluster, tmp_path: Path
) -> None:
    member = auth_cluster.members[0]
    before = health_request_count(member.client_url)
    events: queue.Queue = queue.Queue()
    with (
        closing(MemberProbe(events.put)) as probe,
        closing(LogMeter(events.put, tmp_path)) as meter,
    ):
        probe.submit(executor_commands.ProbeMember(run=1, client_url=member.client_url))
        assert events.get(timeout=LIMIT).health.is_serving_voter
        meter.submit(
            executor_commands.MeasureLog(run=1, data_directory="data", peer_url=member.peer_url)
        )
        assert events.get(timeout=LIMIT).statuses
    assert health_request_count(member.client_url) == before


def test_status_without_credentials_matches_what_root_sees(auth_cluster: EtcdCluster) -> None:
    for member in auth_cluster.members:
        health = Gateway(member.client_url, REQUEST_TIMEOUT).status()
        arguments = ("endpoint", "status", "-w", "json")
        [answer] = json.loads(
            etcdctl(auth_cluster.version, member.client_url, *arguments, user=ROOT)
        )
        status = answer["Status"]
        header = status["header"]
        assert health.cluster_id == f"{header['cluster_id']:016x}"
        assert health.member_id == f"{header['member_id']:016x}"
        assert health.leader == f"{status['leader']:016x}"
        assert (health.version, health.term) == (auth_cluster.version, status["raftTerm"])
        assert 0 < health.applied_index <= health.commit_index <= status["raftIndex"]
        assert health.revision == header["revision"]
        assert health.db_size == status["dbSize"] >= health.db_size_in_use > 0
        assert health.is_serving_voter


def test_a_probe_reads_fsync_metrics_without_credentials(auth_cluster: EtcdCluster) -> None:
    """The probe reads the metrics only on request.  The totals rise with a write."""
    events: queue.SimpleQueue[object] = queue.SimpleQueue()
    url = auth_cluster.members[0].client_url

    def fsyncs(*, wanted: bool) -> Fsyncs | None:
        adapter.submit(ProbeMember(member="m", client_url=url, with_fsyncs=wanted))
        event = events.get(timeout=2 * REQUEST_TIMEOUT)
        assert isinstance(event, MemberProbed)
        return event.fsyncs

    with closing(EtcdAdapter(events.put, probe_timeout=REQUEST_TIMEOUT)) as adapter:
        assert fsyncs(wanted=False) is None
        before = fsyncs(wanted=True)
        assert before is not None
        etcdctl(auth_cluster.version, url, "put", "key", "value", user=ROOT)
        after = until(lambda: (new := fsyncs(wanted=True)) != before and new, "an fsync")
    assert after.count > before.count > 0
    assert after.seconds > before.seconds > 0


def test_the_write_probe_and_the_member_list_work_without_credentials(
    auth_cluster: EtcdCluster,
) -> None:
    """`auth_cluster` has authentication enabled, and none of these calls has a user.

    The list's `refusal` reports that etcd denied access, although the members could be listed.
    """
    assert probe_write(auth_cluster) == ProgressMade(member="m")
    listing = Gateway(auth_cluster.members[0].client_url, REQUEST_TIMEOUT).list_members()
    assert {entry.name for entry in listing.members} == {"m0", "m1", "m2"}
    assert listing.refusal == "etcdserver: user name is empty"
    by_peer = members_at_peer_url(
        auth_cluster.members[0].peer_url, Deadline.from_now(REQUEST_TIMEOUT)
    )
    assert by_peer.cluster_id == listing.cluster_id
    assert {entry.id for entry in by_peer.members} == {entry.id for entry in listing.members}


def test_a_membership_change_without_credentials_is_denied(
    auth_cluster: EtcdCluster,
) -> None:
    gateway = Gateway(auth_cluster.members[0].client_url, REQUEST_TIMEOUT)
    with pytest.raises(GatewayError) as caught:
        gateway.remove_member(auth_cluster.members[1].member_id())
    assert (caught.value.outcome, caught.value.lacks_access) == (Outcome.REFUSED, True)


def test_quorum_loss_is_detected_without_credentials(auth_cluster: EtcdCluster) -> None:
    """The survivor still reports its status, but listing and progress fail."""
    survivor = auth_cluster.members[0]
    for member in auth_cluster.members[1:]:
        member.kill()
    until(lambda: not survivor.status().leader, "the survivor knows no leader")
    with pytest.raises(GatewayError) as caught:
        Gateway(survivor.client_url, 2.0).list_members()
    assert not caught.value.lacks_access
    assert isinstance(probe_write(auth_cluster), CommandFailed)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_full_etcd_reports_nospace_and_passes_the_write_probe_without_credentials(
    version: str, tmp_path: Path
) -> None:
    with etcd_cluster(version, 1, tmp_path / "etcd", "--quota-backend-bytes=65536") as full:
        member = full.members[0]
        put = {"key": "a2V5", "value": "eHh4" * 5000}
        while "space exceeded" not in str(post(member.client_url, "/v3/kv/put", put)):
            pass
        enable_users(version, member.client_url, ROOT)
        health = Gateway(member.client_url, REQUEST_TIMEOUT).status()
        assert [alarm.kind for alarm in health.alarms] == ["NOSPACE"]
        assert probe_write(full) == ProgressMade(member="m")


def test_status_raises_an_access_error_if_etcd_denies_every_request() -> None:
    body = b'{"message":"etcdserver: user name is empty","code":3}'
    answer = b"HTTP/1.1 400 Bad Request\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)
    with peer(answering(answer)) as url:
        with pytest.raises(GatewayError, match="user name is empty") as caught:
            Gateway(url, REQUEST_TIMEOUT).status()
    assert (caught.value.outcome, caught.value.lacks_access) == (Outcome.REFUSED, True)


def test_a_user_with_the_role_root_may_do_everything(auth_cluster: EtcdCluster) -> None:
    """`etcd_user()` is root.

    "member not found" shows that the removal was authorized.  The write probe's event carries
    root's token, but must not show it in logs.
    """
    root = etcd_user()
    gateway = Gateway(auth_cluster.members[0].client_url, REQUEST_TIMEOUT, root)
    assert gateway.list_members().refusal == ""
    with pytest.raises(GatewayError, match="member not found"):
        gateway.remove_member("0" * 15 + "1")
    assert gateway.status().is_serving_voter
    event = probe_write(auth_cluster, as_user=root)
    assert event == ProgressMade(member="m", user_token=root.token)
    assert root.token
    assert root.token not in repr(event)


def test_a_snapshot_requires_a_token(auth_cluster: EtcdCluster) -> None:
    """Executors get a token, because they have no password."""
    root, url = etcd_user(), auth_cluster.members[0].client_url
    Gateway(url, REQUEST_TIMEOUT, root).list_members()  # logs in, which sets `root.token`
    with LiveSnapshot(url, idle_seconds=60, seconds=60, user_token=root.token) as snapshot:
        assert sum(map(len, snapshot)) == snapshot.size
    with pytest.raises(SnapshotFailed, match="user name is empty"):
        with LiveSnapshot(url, idle_seconds=60, seconds=60):
            pass


def test_probing_a_restarted_member_yields_a_new_auth_token_that_it_accepts(
    auth_cluster: EtcdCluster,
) -> None:
    """A member keeps tokens only in memory.

    After a status request to the member, the next write probe yields a token that it accepts.  Its
    executor needs that token for backups.
    """
    root, (first, _, restarted) = etcd_user(), auth_cluster.members
    Gateway(first.client_url, REQUEST_TIMEOUT, root).list_members()
    # A clean shutdown saves the applied index, so the login is not replayed.
    restarted.signal(signal.SIGTERM)
    assert restarted.process is not None
    restarted.process.wait(REQUEST_TIMEOUT)
    restarted.start("")
    until(restarted.leader, "the member serves")

    def snapshot_succeeds() -> bool:
        Gateway(restarted.client_url, REQUEST_TIMEOUT, root).status()
        event = probe_write(auth_cluster, as_user=root)
        assert isinstance(event, ProgressMade)
        token, url = event.user_token, restarted.client_url
        with suppress(SnapshotFailed):
            with LiveSnapshot(url, idle_seconds=60, seconds=60, user_token=token) as snapshot:
                return snapshot.size > 0
        return False

    until(snapshot_succeeds, "the member accepts the token for a snapshot")


def test_an_auth_token_is_still_accepted_after_quorum_is_lost(auth_cluster: EtcdCluster) -> None:
    """A survivor still accepts the last token, although no new token can be issued."""
    root, survivor = etcd_user(), auth_cluster.members[0]
    Gateway(survivor.client_url, REQUEST_TIMEOUT, root).list_members()
    for member in auth_cluster.members[1:]:
        member.kill()
    until(lambda: not survivor.status().leader, "the survivor knows no leader")
    health = Gateway(survivor.client_url, REQUEST_TIMEOUT, root).status()
    # Only Status reports this error, so the token was accepted.
    assert health.errors == ("etcdserver: no leader",)
    url = survivor.client_url
    with LiveSnapshot(url, idle_seconds=60, seconds=60, user_token=root.token) as snapshot:
        assert sum(map(len, snapshot)) == snapshot.size


def test_calls_keep_working_when_authentication_is_switched_off_and_on(
    auth_cluster: EtcdCluster,
) -> None:
    """etcd 3.4 rejects an old token even after authentication is disabled."""
    root, url = etcd_user(), auth_cluster.members[0].client_url
    gateway = Gateway(url, REQUEST_TIMEOUT, root)
    for switch in ("disable", "enable", "disable"):
        assert gateway.list_members().refusal == ""
        assert isinstance(probe_write(auth_cluster, as_user=root), ProgressMade)
        credentials = "" if switch == "enable" else ROOT
        etcdctl(auth_cluster.version, url, "auth", switch, user=credentials)
    assert gateway.list_members().refusal == ""


def test_a_changed_password_is_read_again(auth_cluster: EtcdCluster) -> None:
    """`passwords` stands for the credentials file, which is updated later than etcd.

    Until then logins fail, but the write probe succeeds, so this does not look like quorum loss.
    """
    url, passwords = auth_cluster.members[0].client_url, ["secret"]
    root = EtcdUser(lambda: ("root", passwords[0]))
    gateway = Gateway(url, REQUEST_TIMEOUT, root)
    assert gateway.list_members().refusal == ""
    change = {"name": "root", "password": "changed"}
    Gateway(url, REQUEST_TIMEOUT, root).call("/v3/auth/user/changepw", change)
    assert "authentication failed" in gateway.list_members().refusal
    assert isinstance(probe_write(auth_cluster, as_user=root), ProgressMade)
    passwords[0] = "changed"
    until(lambda: gateway.list_members().refusal == "", "the new password is used")


def test_calls_made_during_a_slow_login_wait_for_it_and_report_no_denial() -> None:
    """The fake etcd holds the login until `ready` is set, beyond each call's timeout of 0.5 s.

    The calls must share that login, because a second one would slow a busy etcd further.
    """
    logins, ready = [], threading.Event()

    def serve(connection: socket.socket) -> None:
        request = connection.recv(65536)
        body = b'{"message":"etcdserver: user name is empty","code":3}'
        if b"/auth/authenticate" in request:
            logins.append(request)
            ready.wait(REQUEST_TIMEOUT)
            body = b'{"header":{"cluster_id":"1"},"token":"a-token"}'
        elif b"a-token" in request:
            body = b"{}"
        status = b"400 Bad Request" if b"empty" in body else b"200 OK"
        head = b"HTTP/1.1 %b\r\nContent-Length: %d\r\n\r\n" % (status, len(body))
        connection.sendall(head + body)

    def waits_for_login() -> bool:
        with pytest.raises(GatewayError) as error:
            gateway.promote("1" * 16)
        assert not error.value.lacks_access
        return str(error.value) == "no answer to the login yet" and error.value.certain

    with peer(serve) as url:
        gateway = Gateway(url, 0.5, etcd_user())
        for _ in range(3):
            until(waits_for_login, "the call fails while the login is in progress")
        ready.set()
        until(lambda: gateway.user.token, "the login has finished")
        Gateway(url, REQUEST_TIMEOUT, gateway.user).promote("1" * 16)
        assert len(logins) == 1


def test_a_probe_logs_in_if_the_endpoints_that_need_no_login_fail(tmp_path: Path) -> None:
    """Without a token, a probe reads pages that need no login, such as /debug/vars.

    The relay cuts that request, so the probe must log in.  Only a wrong password counts as a
    denial.
    """

    def drop_debug_vars(request: bytes) -> None:
        if b"/debug/vars" in request:
            raise ConnectionResetError

    with etcd_cluster("3.5.30", 1, tmp_path / "etcd") as cluster:
        member_url = cluster.members[0].client_url
        enable_users(cluster.version, member_url, ROOT)
        with peer(relaying(member_url, drop_debug_vars)) as url:
            assert Gateway(url, REQUEST_TIMEOUT, etcd_user()).probe().is_serving_voter
            with pytest.raises(GatewayError, match="authentication failed"):
                Gateway(url, REQUEST_TIMEOUT, EtcdUser(lambda: ("root", "wrong"))).probe()


def test_the_write_probe_succeeds_during_a_slow_login(tmp_path: Path) -> None:
    """The relay holds every login until the test ends, so the probe has to do without a token."""
    finished = threading.Event()

    def delay_login(request: bytes) -> None:
        if b"/auth/authenticate" in request:
            finished.wait()

    events: queue.SimpleQueue[object] = queue.SimpleQueue()

    def succeeds() -> bool:
        adapter.submit(ProbeProgress(member="m", client_url=url))
        return events.get(timeout=REQUEST_TIMEOUT) == ProgressMade(member="m")

    with etcd_cluster("3.5.30", 1, tmp_path / "etcd") as cluster:
        member_url = cluster.members[0].client_url
        enable_users(cluster.version, member_url, ROOT)
        with (
            peer(relaying(member_url, delay_login)) as url,
            closing(EtcdAdapter(events.put, progress_timeout=1.0, user=etcd_user())) as adapter,
        ):
            try:
                until(succeeds, "a write probe succeeds without a token")
            finally:
                finished.set()


def test_a_user_without_permissions_can_list_the_members(auth_cluster: EtcdCluster) -> None:
    url = auth_cluster.members[0].client_url
    etcdctl(auth_cluster.version, url, "user", "add", "app:secret", user=ROOT)
    listing = Gateway(url, REQUEST_TIMEOUT, etcd_user("app")).list_members()
    assert len(listing.members) == 3
    assert "permission denied" in listing.refusal


def test_an_authentication_error_says_why_the_credentials_file_could_not_be_read(
    auth_cluster: EtcdCluster,
) -> None:

    def credentials() -> tuple[str, str]:
        raise BadUsage("-etcd-credentials-file=x: is empty")

    listing = Gateway(
        auth_cluster.members[0].client_url, REQUEST_TIMEOUT, EtcdUser(credentials)
    ).list_members()
    assert listing.refusal == ("etcdserver: user name is empty; -etcd-credentials-file=x: is empty")


def test_the_last_known_credentials_are_used_if_the_file_is_unreadable(
    auth_cluster: EtcdCluster,
) -> None:
    """`known` has the credentials from an earlier read: first a valid password, then an old one.

    The file may have been a pipe, or is being replaced.  The read error is reported only if the
    login fails.
    """

    def credentials() -> tuple[str, str]:
        raise BadUsage("-etcd-credentials-file=x: is empty")

    url = auth_cluster.members[0].client_url
    root = Gateway(url, REQUEST_TIMEOUT, EtcdUser(credentials, known=("root", "secret")))
    assert len(root.list_members().members) == 3
    assert root.user.token
    listing = Gateway(
        url, REQUEST_TIMEOUT, EtcdUser(credentials, known=("root", "old"))
    ).list_members()
    assert listing.refusal.startswith("etcdserver: authentication failed")
    assert listing.refusal.endswith("; -etcd-credentials-file=x: is empty")


@pytest.mark.parametrize("version", VERSIONS)
def test_an_auth_token_from_before_a_reseed_does_not_block_calls(
    version: str, tmp_path: Path
) -> None:
    """etcd waits on a token from beyond its applied index, as happens after a reseed.

    The status is still read, and then a new token is requested.
    """
    root = etcd_user()
    with etcd_cluster(version, 1, tmp_path / "before") as before:
        url = before.members[0].client_url
        for n in range(40):  # raises the raft index, which becomes part of the token
            etcdctl(version, url, "put", f"key-{n}", "value")
        enable_users(version, url, ROOT)
        Gateway(url, REQUEST_TIMEOUT, root).list_members()  # root keeps this token
    with etcd_cluster(version, 1, tmp_path / "after") as after:
        url = after.members[0].client_url
        enable_users(version, url, ROOT)
        assert Gateway(url, 8.0, root).status().is_serving_voter  # waits part of the timeout
        assert Gateway(url, REQUEST_TIMEOUT, root).list_members().refusal == ""

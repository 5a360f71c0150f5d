"""The JSON gateway client, against real etcd of both versions and servers that are not etcd."""

import json
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError, Outcome
from etcdmesos.errors import BadUsage, CertificateRejected
from etcdmesos.etcd.members import Alarm, MemberHealth
from tests.adapters.etcd.peers import answering, peer, post
from tests.end_to_end.json_api import put
from tests.support.free_ports import free_port
from tests.support.real_etcd import (
    ETCDCTL_TIMEOUT_FLAGS,
    REQUEST_TIMEOUT,
    VERSIONS,
    EtcdCluster,
    binary,
    etcd_cluster,
)
from tests.support.waiting import until

pytestmark = pytest.mark.real


def expect_gateway_error(call: Callable[[], object]) -> GatewayError:
    with pytest.raises(GatewayError) as caught:
        call()
    assert "\n" not in str(caught.value)
    return caught.value


@pytest.fixture(params=VERSIONS)
def version(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def single_member(version: str, tmp_path: Path) -> Iterator[EtcdCluster]:
    with etcd_cluster(version, 1, tmp_path / "etcd") as cluster:
        yield cluster


def test_status_of_a_single_member_matches_etcdctl(single_member: EtcdCluster) -> None:
    """Ids, indexes, sizes and revision agree with etcdctl's own reading."""
    [member] = single_member.members
    post(member.client_url, "/v3/kv/put", {"key": "YQ==", "value": "Yg=="})
    gateway = Gateway(member.client_url, REQUEST_TIMEOUT)
    etcdctl = [
        str(binary(single_member.version, "etcdctl")),
        "--endpoints",
        member.client_url,
        *ETCDCTL_TIMEOUT_FLAGS,
    ]

    def read_both_statuses() -> tuple[MemberHealth, dict[str, Any]] | None:
        """Return both readings, or None if a new etcd wrote its own entries between them."""
        before = gateway.status()
        command = [*etcdctl, "endpoint", "status", "-w", "json"]
        output = subprocess.check_output(command, env={"ETCDCTL_API": "3"})
        return (before, json.loads(output)[0]["Status"]) if gateway.status() == before else None

    health, status = until(read_both_statuses, "the status is stable")
    assert health.version == single_member.version
    assert health.cluster_id == f"{status['header']['cluster_id']:016x}"
    assert health.member_id == f"{status['header']['member_id']:016x}" == health.leader
    assert health.revision == status["header"]["revision"] == 2
    assert health.term == status["raftTerm"]
    assert health.commit_index == status["raftIndex"] > 0
    assert health.applied_index == status["raftAppliedIndex"] > 0
    assert health.db_size == status["dbSize"] >= health.db_size_in_use > 0
    assert health.is_serving_voter
    assert (health.alarms, health.errors) == ((), ())


def test_reading_alarms_adds_no_raft_entry(single_member: EtcdCluster) -> None:
    """NOSPACE and CORRUPT show in Status, and reading them leaves the commit index alone."""
    gateway = Gateway(single_member.members[0].client_url, REQUEST_TIMEOUT)
    member_id = str(int(gateway.status().member_id, 16))
    for alarm in ("NOSPACE", "CORRUPT"):
        activate = {"action": "ACTIVATE", "memberID": member_id, "alarm": alarm}
        post(single_member.members[0].client_url, "/v3/maintenance/alarm", activate)
    before = gateway.status()
    assert before.alarms == (
        Alarm(before.member_id, "CORRUPT"),
        Alarm(before.member_id, "NOSPACE"),
    )
    assert before.errors == ()
    assert gateway.status().commit_index == before.commit_index


def test_learners_can_be_added_removed_and_promoted_once_in_sync(
    version: str, tmp_path: Path
) -> None:
    with etcd_cluster(version, 1, tmp_path / "etcd") as cluster:
        gateway = Gateway(cluster.members[0].client_url, REQUEST_TIMEOUT)

        def finish_change() -> None:
            """Write a key, because raft silently drops a membership change that follows too
            closely.
            """
            put(cluster.members[0].client_url, "key", "value")

        unstarted = gateway.add_learner([f"http://127.0.0.1:{free_port()}"])
        assert unstarted.learner
        assert unstarted.name == ""
        refused = expect_gateway_error(lambda: gateway.promote(unstarted.id))
        assert refused.outcome is Outcome.REFUSED
        assert "in sync" in str(refused)
        finish_change()
        refused = expect_gateway_error(lambda: gateway.add_learner(list(unstarted.peer_urls)))
        assert (refused.outcome, refused.code) == (Outcome.REFUSED, 9)  # FAILED_PRECONDITION
        finish_change()
        gateway.remove_member(unstarted.id)

        def is_unknown_member() -> bool:
            """Return whether the member is unknown.  An election may make the call time out."""
            refused = expect_gateway_error(lambda: gateway.remove_member(unstarted.id))
            return (refused.outcome, refused.code) == (Outcome.REFUSED, 5)  # NOT_FOUND

        finish_change()
        until(is_unknown_member, "etcd no longer knows the member")

        finish_change()
        learner = cluster.add_learner()  # this learner, m1, is really started
        health = Gateway(learner.client_url, REQUEST_TIMEOUT).status()
        assert health.learner
        assert health.leader
        assert not health.is_serving_voter
        refused = expect_gateway_error(Gateway(learner.client_url, REQUEST_TIMEOUT).list_members)
        assert refused.certain  # it is certain that nothing was changed
        assert "learner" in str(refused)

        listed = {m.name: m for m in gateway.list_members().members}
        assert listed["m1"].learner
        assert listed["m1"].peer_urls == (learner.peer_url,)
        assert listed["m1"].id == health.member_id
        until(lambda: try_promote(gateway, health.member_id), "the learner is promoted")
        until(lambda: learner.status().is_serving_voter, "the learner serves as a voter")
        listed = {m.name: m for m in gateway.list_members().members}
        assert not listed["m1"].learner
        assert listed["m1"].client_urls == (learner.client_url,)


def try_promote(gateway: Gateway, member_id: str) -> bool:
    try:
        gateway.promote(member_id)
    except GatewayError:
        return False
    return True


def test_without_quorum_status_works_but_the_linearizable_member_list_fails(
    version: str, tmp_path: Path
) -> None:
    """`quick_gateway` times out after 2 s.  A call that times out may still take effect."""
    with etcd_cluster(version, 3, tmp_path / "etcd") as cluster:
        survivor = next(m for m in cluster.members if m is not cluster.leading())
        for member in cluster.members:
            if member is not survivor:
                member.kill()
        until(lambda: not survivor.status().leader, "the survivor knows no leader")
        gateway, quick_gateway = (
            Gateway(survivor.client_url, REQUEST_TIMEOUT),
            Gateway(survivor.client_url, 2.0),
        )
        health = gateway.status()
        assert health.errors == ("etcdserver: no leader",)
        began = time.monotonic()
        error = expect_gateway_error(quick_gateway.list_members)
        assert time.monotonic() - began < 6.0, "etcd itself gives up after 7 s"
        assert error.outcome is Outcome.UNKNOWN
        error = expect_gateway_error(lambda: quick_gateway.remove_member(health.member_id))
        # The removal has an unknown outcome too, unless etcd refuses it at once.
        assert not error.certain or "unhealthy" in str(error)


def test_a_call_whose_connection_is_refused_is_reported_as_definitely_not_applied() -> None:
    """The request was never sent."""
    error = expect_gateway_error(Gateway(f"http://127.0.0.1:{free_port()}").status)
    assert (error.outcome, str(error)) == (Outcome.UNREACHABLE, "connection refused")
    assert error.certain


@pytest.mark.parametrize(
    ("answer", "outcome", "reason"),
    [
        (b"SSH-2.0-OpenSSH_9.2\r\n", Outcome.NOT_ETCD, "the response is not HTTP"),
        (
            b"HTTP/1.1 404 Not Found\r\n\r\n",
            Outcome.NOT_ETCD,
            "HTTP status 404, not an etcd response",
        ),
        (
            b"HTTP/1.1 502 Bad Gateway\r\n\r\n",
            Outcome.UNKNOWN,
            "HTTP status 502, not an etcd response",
        ),
        (
            b"HTTP/1.1 200 OK\r\n\r\n<html>",
            Outcome.NOT_ETCD,
            "HTTP status 200, not an etcd response",
        ),
        (b"HTTP/1.1 200 OK\r\n\r\n{}", Outcome.NOT_ETCD, "not an etcd gateway response"),
        (
            b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{",
            Outcome.UNKNOWN,
            "the connection was cut",
        ),
        (b"", Outcome.UNKNOWN, "the connection was cut before the answer was complete"),
        (
            b'HTTP/1.1 503 X\r\n\r\n{"message":"etcdserver: request timed\\nout","code":14}',
            Outcome.UNKNOWN,
            "etcdserver: request timed out",
        ),
        (
            b'HTTP/1.1 503 X\r\n\r\n{"message":"etcdserver: unhealthy cluster","code":14}',
            Outcome.REFUSED,
            "etcdserver: unhealthy cluster",
        ),
    ],
)
def test_a_bad_response_counts_as_a_definite_failure_only_if_etcd_refused_the_call(
    answer: bytes, outcome: Outcome, reason: str
) -> None:
    """The server sends the raw bytes `answer`.  `certain` means that nothing was changed."""
    with peer(answering(answer)) as url:
        error = expect_gateway_error(Gateway(url, REQUEST_TIMEOUT).status)
    assert str(error).startswith(reason)
    assert error.outcome is outcome
    assert error.certain is (outcome is Outcome.REFUSED)


def test_a_rejected_common_name_is_an_authentication_error() -> None:
    """Members that reject the common name still serve, so they must not be replaced.

    This happens when authentication is enabled while external members are probed with etcdctl's
    certificate.
    """
    body = b"CommonName of client sending a request against gateway will be ignored and not used"
    with peer(answering(b"HTTP/1.1 400 Bad Request\r\n\r\n" + body)) as url:
        error = expect_gateway_error(Gateway(url, REQUEST_TIMEOUT).status)
    assert isinstance(error, CertificateRejected)
    assert "creates one without it" in str(error)


def test_status_pads_ids_to_16_hex_digits_and_uses_defaults_for_omitted_fields() -> None:
    """An id is always 16 hex digits; the gateway omits zero, false and empty fields."""
    header = b'{"cluster_id":"1","member_id":"18446744073709551615"}'
    body = b'{"header":%b,"version":"3.5.30","errors":["x","memberID:1 alarm:NOSPACE "]}' % header
    answer = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)
    with peer(answering(answer)) as url:
        health = Gateway(url, REQUEST_TIMEOUT).status()
    assert (health.cluster_id, health.member_id) == ("0" * 15 + "1", "f" * 16)
    assert (health.leader, health.learner, health.commit_index) == ("", False, 0)
    assert (health.alarms, health.errors) == ((Alarm("0" * 15 + "1", "NOSPACE"),), ("x",))


@pytest.mark.parametrize("alarm_text", ["memberID:1 alarm:CORRUPT ", "memberID:1  alarm:CORRUPT"])
def test_an_alarm_is_parsed_with_one_or_two_spaces_after_the_member_id(alarm_text: str) -> None:
    """Since etcd 3.7 the number of spaces depends on the build."""
    body = b'{"header":{"cluster_id":"1","member_id":"2"},"version":"3.7.0","errors":["%b"]}'
    body %= alarm_text.encode()
    with peer(
        answering(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
    ) as url:
        assert Gateway(url, REQUEST_TIMEOUT).status().alarms == (Alarm("0" * 15 + "1", "CORRUPT"),)


def test_overlong_text_from_a_member_is_truncated() -> None:
    """The scheduler stores and displays that text."""
    header, long_text = b'{"cluster_id":"1","member_id":"2"}', b"9" * 1_000_000
    status_body = b'{"header":%b,"version":"%b","errors":["%b"]}' % (header, long_text, long_text)
    error_body = b'{"code":2,"message":"%b"}' % long_text
    with peer(answering(_http_response(200, status_body))) as url:
        health = Gateway(url, REQUEST_TIMEOUT).status()
    assert len(health.version) + len(health.errors[0]) < 4000
    with peer(answering(_http_response(500, error_body))) as url:
        assert len(str(expect_gateway_error(Gateway(url, REQUEST_TIMEOUT).status))) < 4000


def _http_response(status: int, body: bytes) -> bytes:
    return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body)


def test_the_timeout_ends_a_trickling_response() -> None:
    """The time-out bounds the call as a whole, not each byte."""

    def dribble(connection: socket.socket) -> None:
        connection.sendall(b"HTTP/1.1 200 OK\r\nX: ")
        while True:
            connection.sendall(b"x")
            time.sleep(0.05)

    with peer(dribble) as url:
        began = time.monotonic()
        error = expect_gateway_error(Gateway(url, 0.5).status)
        assert time.monotonic() - began < 20.0
    assert (error.outcome, str(error)) == (Outcome.UNKNOWN, "no answer within 0.5 s")


@pytest.mark.parametrize(
    "url",
    ["", "127.0.0.1:2379", "http://", "http://h", "http://h:x", "http://h:1/p", "ftp://h:1"],
)
def test_bad_client_urls_are_refused(url: str) -> None:
    with pytest.raises(BadUsage, match="URL"):
        Gateway(url)


def test_a_bad_member_id_is_refused_before_it_is_sent() -> None:
    """A member ID has 16 hex digits.  A request to this closed port would raise another error."""
    with pytest.raises(BadUsage, match="not a member id"):
        Gateway(f"http://127.0.0.1:{free_port()}").remove_member("42")


def test_importing_the_gateway_client_does_not_load_grpc_or_other_large_packages() -> None:
    """The executor imports it: grpc, etcd3, kazoo, starlette, cattrs must stay out."""
    # A .pth file of protobuf loads `google` into every interpreter: only what comes on top counts.
    program = (
        "import sys; before = set(sys.modules); import etcdmesos.adapters.etcd.gateway; "
        "print(*sorted(set(sys.modules) - before))"
    )
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    roots = {name.split(".")[0] for name in loaded.stdout.decode().split()}
    assert not roots & {"grpc", "etcd3", "kazoo", "starlette", "uvicorn", "cattrs", "google"}

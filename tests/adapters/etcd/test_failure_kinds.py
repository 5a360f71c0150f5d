"""One fault gets one verdict, from every probe, with and without TLS."""

import queue
import socket
import ssl
import struct
from contextlib import closing, contextmanager
from functools import partial

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.http import Deadline, send_request
from etcdmesos.adapters.etcd.port import EtcdAdapter
from etcdmesos.adapters.sandbox.etcd_process import MemberProbe
from etcdmesos.cluster.state.commands import ProbeMember, ProbeProgress
from etcdmesos.errors import CallFailed, CertificateRejected, Starved, Unanswered
from etcdmesos.etcd.failures import FailureKind, failure_kind
from etcdmesos.executor import commands as executor_commands
from etcdmesos.statemachine.step import CommandFailed
from tests.adapters.etcd.peers import peer
from tests.support.free_ports import free_port
from tests.support.old_etcd import old_tls
from tests.support.real_etcd import REQUEST_TIMEOUT
from tests.support.waiting import until

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def ours(tmp_path_factory):
    return old_tls(tmp_path_factory.mktemp("ours"))[1]()


@pytest.fixture(scope="module")
def foreign(tmp_path_factory):
    return old_tls(tmp_path_factory.mktemp("foreign"))[1]()


def stay_silent(connection):
    while connection.recv(65536):
        pass


def close(connection):
    connection.shutdown(socket.SHUT_WR)
    stay_silent(connection)  # closing with unread data would reset the connection


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def after_handshake(identity, fault):
    """Return a handler that demands a client certificate, as etcd does, and then has `fault`."""
    context = identity.server_context()
    context.load_verify_locations(cadata=identity.authorities.decode())
    context.verify_mode = ssl.CERT_REQUIRED
    context.set_alpn_protocols(["h2"])

    def serve(connection):
        with context.wrap_socket(connection, server_side=True) as secured:
            fault(secured)

    return serve


@contextmanager
def refusing():
    yield f"http://127.0.0.1:{free_port()}"


@contextmanager
def switched_off():
    """Yield a URL whose listener's queue is full, so that the kernel ignores new connections."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as listener:
        with socket.create_connection(listener.getsockname()):
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"


COMMANDS = {
    "status": partial(ProbeMember, member="m"),
    "status over gRPC": partial(ProbeMember, member="m", outside=True),
    "test write": partial(ProbeProgress, member="m"),
    "executor": partial(executor_commands.ProbeMember, run=1),
}


def assert_verdict(server, probe, identity, expected, *, times_out=False):
    """Probe `server` with the real adapter, over TLS if there is an `identity`."""
    timeout = 1 if times_out else REQUEST_TIMEOUT
    events = queue.SimpleQueue()
    tls = {"tls_identity": lambda: identity} if identity else {}
    if probe == "executor":
        adapter = MemberProbe(events.put, **tls)
    else:
        adapter = EtcdAdapter(events.put, probe_timeout=timeout, progress_timeout=timeout, **tls)

    def probe_unless_starved():
        adapter.submit(COMMANDS[probe](client_url=url))
        event = events.get(timeout=2 * REQUEST_TIMEOUT)
        return failure_kind(event) is not FailureKind.STARVED and event

    with server as url, closing(adapter):
        url = url.replace("http:", "https:") if identity else url
        event = until(probe_unless_starved, "the adapter has enough CPU time")
    assert failure_kind(event) is expected, event.reason
    assert failure_kind(evolve(event, reason="in other words")) is expected
    assert expected is FailureKind.BAD_CERTIFICATE or "certificate" not in event.reason


@pytest.mark.parametrize("probe", COMMANDS)
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "TLS"])
@pytest.mark.parametrize(
    ("server", "expected", "times_out"),
    [
        pytest.param(refusing, FailureKind.OTHER, False, id="refused"),
        pytest.param(switched_off, FailureKind.OTHER, True, id="no connection"),
        pytest.param(partial(peer, stay_silent), FailureKind.UNANSWERED, True, id="silent"),
        pytest.param(partial(peer, close), FailureKind.OTHER, False, id="closed"),
        pytest.param(partial(peer, reset), FailureKind.OTHER, False, id="reset"),
    ],
)
def test_a_fault_has_the_same_kind_with_and_without_tls(
    server, expected, times_out, tls, probe, ours
):
    assert_verdict(server(), probe, ours if tls else None, expected, times_out=times_out)


@pytest.mark.parametrize("probe", COMMANDS)
@pytest.mark.parametrize(
    ("fault", "expected"),
    [(stay_silent, FailureKind.UNANSWERED), (close, FailureKind.OTHER), (reset, FailureKind.OTHER)],
)
def test_a_fault_has_the_same_kind_after_a_handshake(fault, expected, probe, ours):
    server = peer(after_handshake(ours, fault))
    assert_verdict(server, probe, ours, expected, times_out=fault is stay_silent)


@pytest.mark.parametrize("probe", COMMANDS)
@pytest.mark.parametrize("rejected", ["the member's", "the client's"])
def test_a_rejected_certificate_shows_that_the_member_runs(rejected, probe, ours, foreign):
    client = (
        foreign if rejected == "the member's" else evolve(foreign, authorities=ours.authorities)
    )
    server = peer(after_handshake(ours, stay_silent))
    assert_verdict(server, probe, client, FailureKind.BAD_CERTIFICATE)


def test_the_alert_is_read_although_the_request_could_not_be_sent(ours, foreign):
    """TLS 1.3 rejects a client after its handshake.  This body is too large for the buffers."""
    client = evolve(foreign, authorities=ours.authorities)
    with peer(after_handshake(ours, stay_silent)) as url, pytest.raises(CertificateRejected):
        send_request(
            url.replace("http:", "https:"),
            "/",
            Deadline.from_now(REQUEST_TIMEOUT),
            body=bytes(32 * 1024 * 1024),
            tls_identity=lambda: client,
        )


@pytest.mark.parametrize(
    ("error_type", "reason", "expected"),
    [
        (Unanswered, "slow", FailureKind.UNANSWERED),
        (Starved, "no answer", FailureKind.STARVED),
        (CertificateRejected, "no answer", FailureKind.BAD_CERTIFICATE),
        (CallFailed, "no answer, so its certificate is not trusted", FailureKind.OTHER),
        (CallFailed, "etcdserver: user name is empty", FailureKind.ACCESS_DENIED),
        (Exception, "etcdserver: permission denied", FailureKind.ACCESS_DENIED),
        (Exception, "no answer within 2 s", FailureKind.UNANSWERED),
        (OSError, "[SSL: CERTIFICATE_VERIFY_FAILED]", FailureKind.BAD_CERTIFICATE),
        (OSError, "permission denied", FailureKind.OTHER),
    ],
)
def test_text_counts_only_from_etcd_or_from_an_adapter_without_a_type(error_type, reason, expected):
    command = ProbeMember(member="m", client_url="http://m:1")
    event = CommandFailed(command=command, reason=reason, error_type=error_type)
    assert failure_kind(event) is expected

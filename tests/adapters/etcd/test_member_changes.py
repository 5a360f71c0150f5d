"""A member change is reported as failed only if it cannot have taken effect."""

import queue
import signal
import socket
from contextlib import closing

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.port import EtcdAdapter
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.cluster.state.commands import AddLearner
from etcdmesos.errors import CertificateRejected
from etcdmesos.statemachine.step import CommandDone, CommandFailed, CommandUnknown
from tests.adapters.etcd.grpc_peer import Answer, serving
from tests.adapters.etcd.peers import peer, relaying
from tests.support.free_ports import free_port
from tests.support.old_etcd import old_member, old_tls
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, enable_users, etcdctl

pytestmark = pytest.mark.real


@pytest.fixture(params=VERSIONS)
def member(request, tmp_path):
    """Yield a member that can be changed only over gRPC."""
    with old_member(tmp_path, request.param, "--enable-grpc-gateway=false") as member:
        yield member


def add_learner(url, timeout=REQUEST_TIMEOUT, **options):
    """Return the class of the resulting event, and its reason."""
    events = queue.SimpleQueue()
    peer_url = f"http://127.0.0.1:{free_port()}"
    with closing(EtcdAdapter(events.put, change_timeout=timeout, **options)) as adapter:
        adapter.submit(AddLearner(member="new", peer_url=peer_url, client_url=url))
        event = events.get(timeout=2 * REQUEST_TIMEOUT)
    return type(event), getattr(event, "reason", "")


def test_a_change_is_unknown_at_a_frozen_member_and_fails_at_a_dead_one(member):
    """A frozen member may still apply the request that is in its socket.

    `add_learner` takes a timeout in seconds, and returns the resulting event's class and reason.
    """
    member.signal(signal.SIGSTOP)
    assert add_learner(member.client_url, 1) == (CommandUnknown, "no answer within 1 s")
    member.kill()
    assert add_learner(member.client_url) == (CommandFailed, "connection refused")


def test_a_change_whose_response_is_lost_is_unknown_and_is_not_repeated(member):
    """The relay cuts the connection at etcd's response, which lists the members' peer URLs."""

    def cut_off(response):
        if member.peer_url.encode() in response:
            raise ConnectionError

    requests = []
    with peer(relaying(member.client_url, requests.append, cut_off)) as url:
        result = add_learner(url)
    assert result == (CommandUnknown, "the connection was lost in the middle of the stream")
    assert b"".join(requests).count(b"/MemberAdd") == 1
    # etcd has added the learner, so it refuses another.
    refusal = "etcdserver: too many learner members in cluster"
    assert add_learner(member.client_url) == (CommandFailed, refusal)


def test_an_error_that_does_not_come_from_etcd_is_no_refusal():
    """Status 8 (RESOURCE_EXHAUSTED) has a message that is not etcd's, so the outcome is unknown."""
    trailers = {"grpc-status": "8", "grpc-message": "the response is too large"}
    with peer(serving(Answer(data=[], trailers=trailers, stays_open=True))) as url:
        assert add_learner(url) == (CommandUnknown, "the response is too large")


@pytest.mark.parametrize("version", VERSIONS)
def test_a_change_fails_without_a_tls_handshake_and_names_a_certificate_problem(tmp_path, version):
    """Without a handshake no request was sent, so the change has certainly failed.

    etcd requires a client certificate.  `valid` is an identity from its CA, and `foreign` from
    another CA.
    """
    options, valid = old_tls(tmp_path)
    (tmp_path / "other").mkdir()
    _, foreign = old_tls(tmp_path / "other")
    with old_member(tmp_path, version, *options, tls_identity=valid) as member:
        url = member.client_url
        missing = "it needs a client certificate, but none is configured"
        assert add_learner(url) == (CommandFailed, missing)
        for distrusting in (foreign, lambda: evolve(valid(), server_name="other")):
            result, reason = add_learner(url, tls_identity=distrusting)
            assert result is CommandFailed
            assert "its certificate is not trusted" in reason
        # With TLS 1.3, etcd rejects a client after the handshake, so the result may be unknown.
        rejected = evolve(foreign(), authorities=valid().authorities)
        for client in (Gateway, GrpcGateway):
            with pytest.raises(CertificateRejected):
                client(url, REQUEST_TIMEOUT, tls_identity=lambda: rejected).add_learner([url])
        member.signal(signal.SIGSTOP)
        frozen = add_learner(url, 1, tls_identity=valid)  # a timeout of 1 s
        assert frozen == (CommandFailed, "no connection within 1 s")
        member.signal(signal.SIGCONT)
        assert add_learner(url, tls_identity=valid) == (CommandDone, "")


def test_a_change_logs_in_again_if_its_token_is_no_longer_valid(member):
    """Disabling and enabling authentication invalidates all tokens."""
    url = member.client_url
    enable_users(member.version, url, "root:secret")
    assert add_learner(url)[0] is CommandFailed  # without a user
    user = EtcdUser(lambda: ("root", "secret"))
    GrpcGateway(url, REQUEST_TIMEOUT, user).check_read_access()  # logs in
    old_token = user.token
    etcdctl(member.version, url, "auth", "disable", user="root:secret")
    etcdctl(member.version, url, "auth", "enable")
    assert add_learner(url, user=user) == (CommandDone, "")
    assert user.token != old_token


def test_a_change_needs_no_dns_for_a_known_host_and_ignores_http_proxies(tmp_path, monkeypatch):
    # The certificate has only the host's name, and only the first lookup returns its address.
    options, identity = old_tls(tmp_path, host="localhost")
    by_name = evolve(identity(), server_name="localhost")
    answers = ["127.0.0.2"]
    resolve = socket.getaddrinfo

    def failing_dns(host, *arguments, **keywords):
        if host == "localhost" and keywords.get("flags") != socket.AI_NUMERICHOST:
            if not answers:
                raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
            host = answers.pop()
        return resolve(host, *arguments, **keywords)

    with (
        old_member(tmp_path, VERSIONS[-1], *options, tls_identity=lambda: by_name) as member,
        peer(relaying(member.client_url), "127.0.0.2") as relay_url,
    ):
        url = relay_url.replace("http://127.0.0.2", "https://localhost")
        monkeypatch.setenv("grpc_proxy", f"http://127.0.0.1:{free_port()}")
        monkeypatch.setenv("no_grpc_proxy", "")
        monkeypatch.setattr(socket, "getaddrinfo", failing_dns)
        GrpcGateway(url, REQUEST_TIMEOUT, tls_identity=identity).status()
        assert add_learner(url, tls_identity=identity) == (CommandDone, "")

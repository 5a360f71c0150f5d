"""Probes of a real etcd that is slow, but alive."""

from __future__ import annotations

import queue
import signal
import threading
from contextlib import closing, suppress

import pytest

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.port import EtcdAdapter
from etcdmesos.adapters.etcd.response_time import response_delay
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.cli import ctl
from etcdmesos.cluster.state.commands import ProbeMember, ProbeProgress
from etcdmesos.cluster.state.events import MemberProbed, ProgressMade
from tests.support.gray_failures import slow_disk, slow_disk_blocker
from tests.support.real_etcd import PATIENCE, VERSIONS, enable_users, etcd_cluster
from tests.support.waiting import until

pytestmark = pytest.mark.real


@pytest.fixture(params=VERSIONS)
def member(request, tmp_path):
    with etcd_cluster(str(request.param), 1, tmp_path / "etcd") as cluster:
        yield cluster.members[0]


def result_of(command, **options):
    events = queue.SimpleQueue()
    with closing(EtcdAdapter(events.put, **options)) as adapter:
        adapter.submit(command)
        return events.get(timeout=2 * PATIENCE)


@pytest.mark.parametrize("with_user", [False, True])
def test_a_member_whose_database_waits_for_the_disk_still_answers(member, with_user):
    if blocker := slow_disk_blocker():
        pytest.skip(blocker)
    user = EtcdUser(lambda: ("root", "secret")) if with_user else None
    if with_user:
        enable_users(member.version, member.client_url, "root:secret")
    Gateway(member.client_url, PATIENCE, user).check_read_access()
    probe = ProbeMember(member="m", client_url=member.client_url, with_fsyncs=True, timed=True)

    def blocked_probe():
        with suppress(GatewayError):
            Gateway(member.client_url, 0.2, user).call("/v3/kv/put", {"key": "aw=="})
        event = result_of(probe, probe_timeout=1.0, user=user)
        measured = isinstance(event, MemberProbed) and event.fsyncs and event.delay is not None
        return measured and event.health.database_blocked and event

    with slow_disk(member.process.pid, 1.5):
        assert until(blocked_probe, "a probe finds the database blocked").health.is_serving_voter


def test_an_authenticated_probe_succeeds_despite_a_slow_tls_handshake(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ctl.run(["ca", "init"], {})
    ctl.run(["client-cert", "m", "-serves=127.0.0.1"], {})
    user = EtcdUser(lambda: ("root", "secret"))
    with etcd_cluster(VERSIONS[-1], 0, tmp_path / "etcd") as cluster:
        cluster.members.append(member := cluster.new_member())
        url = member.client_url = member.client_url.replace("http:", "https:")
        tls = "--cert-file=m.crt", "--key-file=m.key"
        member.start(f"{member.name}={member.peer_url}", options=tls)
        gateway = Gateway(url, 12.0, user, identity_from_files("ca.crt", "m.crt", "m.key"))
        until(gateway.status, "etcd serves", ignoring=(GatewayError,))
        enable_users(member.version, url, "root:secret", "--cacert=ca.crt")
        until(lambda: gateway.check_read_access() or user.token, "the user has a token")

        member.signal(signal.SIGSTOP)
        threading.Timer(gateway.timeout / 6, member.signal, [signal.SIGCONT]).start()
        assert gateway.probe().is_serving_voter


def test_a_write_probe_with_an_extended_timeout_waits_for_a_briefly_frozen_member(member):
    write = ProbeProgress(member="m", client_url=member.client_url, patient=True)
    member.signal(signal.SIGSTOP)
    threading.Timer(1.5, member.signal, [signal.SIGCONT]).start()
    assert isinstance(result_of(write, progress_timeout=1.0), ProgressMade)


def test_the_measured_response_time_includes_the_time_that_etcd_was_frozen(member):
    member.signal(signal.SIGSTOP)
    assert response_delay(member.client_url, 0.1) is None
    threading.Timer(1.0, member.signal, [signal.SIGCONT]).start()
    assert response_delay(member.client_url, PATIENCE) > response_delay(member.client_url, PATIENCE)

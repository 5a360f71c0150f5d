"""Probes of a real etcd that is slow, but alive."""

import queue
import signal
import socket
import threading
from contextlib import ExitStack, closing, suppress

import pytest

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.http import host_and_port
from etcdmesos.adapters.etcd.port import EtcdAdapter
from etcdmesos.adapters.etcd.response_time import response_delay
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.sandbox.etcd_process import MemberProbe
from etcdmesos.cli import ctl
from etcdmesos.cluster.state.commands import ListMembers, MoveLeader, ProbeMember, ProbeProgress
from etcdmesos.cluster.state.events import MemberProbed, ProgressMade
from etcdmesos.executor import commands as executor_commands
from tests.support.gray_failures import slow_disk, slow_disk_blocker
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, enable_users, etcd_cluster
from tests.support.waiting import until

pytestmark = pytest.mark.real


@pytest.fixture(params=VERSIONS)
def member(request, tmp_path):
    with etcd_cluster(str(request.param), 1, tmp_path / "etcd") as cluster:
        yield cluster.members[0]


def run_command(command, **options):
    events = queue.SimpleQueue()
    with closing(EtcdAdapter(events.put, **options)) as adapter:
        adapter.submit(command)
        return events.get(timeout=2 * REQUEST_TIMEOUT)


@pytest.mark.parametrize("with_user", [False, True])
def test_a_member_whose_database_waits_for_the_disk_still_answers(member, with_user):
    """Each fsync takes 1.5 s, so a write blocks the database beyond the probe's timeout of 1 s.

    The probe must still return the member's health, its fsync metrics and its response time.
    """
    if blocker := slow_disk_blocker():
        pytest.skip(blocker)
    user = EtcdUser(lambda: ("root", "secret")) if with_user else None
    if with_user:
        enable_users(member.version, member.client_url, "root:secret")
    Gateway(member.client_url, REQUEST_TIMEOUT, user).check_read_access()  # logs in
    probe = ProbeMember(member="m", client_url=member.client_url, with_fsyncs=True, timed=True)

    def blocked_probe():
        with suppress(GatewayError):
            Gateway(member.client_url, 0.2, user).call("/v3/kv/put", {"key": "aw=="})
        event = run_command(probe, probe_timeout=1.0, user=user)
        measured = isinstance(event, MemberProbed) and event.fsyncs and event.delay is not None
        return measured and event.health.database_blocked and event

    with slow_disk(member.process.pid, 1.5):
        assert until(blocked_probe, "a probe finds the database blocked").health.is_serving_voter


def test_an_authenticated_probe_succeeds_despite_a_slow_tls_handshake(tmp_path, monkeypatch):
    """etcd is frozen for 2 s of the probe's 12 s, which delays the handshake.

    With a token, the Status call gets only half of the timeout, and that must be enough.
    """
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
    """`patient` raises the timeout from 1 s to etcd's own, which outlasts the freeze of 1.5 s."""
    write = ProbeProgress(member="m", client_url=member.client_url, patient=True)
    member.signal(signal.SIGSTOP)
    threading.Timer(1.5, member.signal, [signal.SIGCONT]).start()
    assert isinstance(run_command(write, progress_timeout=1.0), ProgressMade)


def test_the_measured_response_time_includes_the_time_that_etcd_was_frozen(member):
    """`response_delay` takes a timeout, and returns None if etcd does not respond within it."""
    member.signal(signal.SIGSTOP)
    assert response_delay(member.client_url, 0.1) is None
    threading.Timer(1.0, member.signal, [signal.SIGCONT]).start()
    # The first call waits for the SIGCONT, and the second finds etcd running.
    assert response_delay(member.client_url, REQUEST_TIMEOUT) > response_delay(
        member.client_url, REQUEST_TIMEOUT
    )


def test_the_leader_reports_how_much_of_its_log_each_member_has(member):
    """The cluster has one member, which is the leader and lists itself among the `followers`."""
    probe = ProbeMember(member="m", client_url=member.client_url, with_followers=True)
    event = run_command(probe, probe_timeout=REQUEST_TIMEOUT)
    assert event.followers[member.member_id()].match_index >= event.health.commit_index


@pytest.mark.parametrize(("version", "secured"), [(VERSIONS[0], False), (VERSIONS[-1], True)])
def test_a_member_that_is_out_of_connections_answers_unless_it_is_frozen(
    version, secured, tmp_path, monkeypatch
):
    """etcd keeps 150 of its 200 files for itself, so 70 idle clients use up its connections.

    The scheduler's and the executor's requests still work, over connections opened earlier.
    """
    monkeypatch.chdir(tmp_path)
    events = queue.SimpleQueue()

    def event_if_successful(port, command):
        port.submit(command)
        event = events.get(timeout=2 * REQUEST_TIMEOUT)
        return not hasattr(event, "reason") and event

    with etcd_cluster(version, 0, tmp_path / "etcd") as cluster, ExitStack() as stack:
        cluster.members.append(member := cluster.new_member())
        user, identity, tls = None, None, ()
        if secured:
            ctl.run(["ca", "init"], {})
            ctl.run(["client-cert", "m", "-serves=127.0.0.1"], {})
            user = EtcdUser(lambda: ("root", "secret"))
            identity = identity_from_files("ca.crt", "m.crt", "m.key")
            tls = "--cert-file=m.crt", "--key-file=m.key"
            member.client_url = member.client_url.replace("http:", "https:")
        url = member.client_url
        member.start(f"{member.name}={member.peer_url}", options=tls, max_files=200)
        scheduler = stack.enter_context(
            closing(EtcdAdapter(events.put, user=user, tls_identity=identity))
        )
        executor = stack.enter_context(closing(MemberProbe(events.put, identity)))
        probe = ProbeMember(member="m", client_url=url, with_fsyncs=True)
        local_probe = executor_commands.ProbeMember(run=1, client_url=url)

        def open_files():
            until(lambda: event_if_successful(executor, local_probe), "the executor gets a status")
            return until(
                lambda: getattr(event_if_successful(scheduler, probe), "open_files", None),
                "a probe",
            )

        assert not open_files().exhausted
        if secured:
            enable_users(version, url, "root:secret", "--cacert=ca.crt")
        with ExitStack() as leaked:
            for _ in range(70):
                leaked.enter_context(socket.create_connection(host_and_port(url)))
            assert open_files().exhausted

            member.signal(signal.SIGSTOP)
            assert not event_if_successful(scheduler, probe)
            member.signal(signal.SIGCONT)

            write = ProbeProgress(member="m", client_url=url)
            until(lambda: event_if_successful(scheduler, write), "a test write is committed")
            until(
                lambda: event_if_successful(scheduler, ListMembers(client_url=url)),
                "members are listed",
            )
            leader = until(lambda: event_if_successful(scheduler, probe), "a probe").health.leader
            change = MoveLeader(member="m", id=leader, client_url=url)
            until(lambda: event_if_successful(scheduler, change), "a change is made")
        until(lambda: not open_files().exhausted, "the connections are closed")

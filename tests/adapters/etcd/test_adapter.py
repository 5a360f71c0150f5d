"""The etcd adapter's results, timing and cleanup, against real etcd of both versions."""

import gc
import queue
import signal
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.etcd.port import EtcdAdapter
from etcdmesos.adapters.etcd.progress import NO_LEASE
from etcdmesos.cluster.state.commands import (
    ListMembers,
    MoveLeader,
    ProbeMember,
    ProbeProgress,
)
from etcdmesos.cluster.state.events import (
    CommandDone,
    CommandFailed,
    Event,
    MemberProbed,
    MembersListed,
    ProgressMade,
)
from etcdmesos.etcd.failures import FailureKind, failure_kind
from etcdmesos.etcd.members import Alarm
from tests.adapters.etcd.peers import answering, peer, post
from tests.support.free_ports import free_port
from tests.support.real_etcd import (
    REQUEST_TIMEOUT,
    VERSIONS,
    EtcdCluster,
    EtcdProcess,
    etcd_cluster,
)
from tests.support.waiting import until

pytestmark = pytest.mark.real

SHORT_TIMEOUT = 4.0
"""The short timeout in seconds, for tests about timing.  A success proves a faster response."""


class Probes:
    """An adapter and the events it posted."""

    def __init__(self, **options: Any) -> None:
        self.events: queue.SimpleQueue[Event] = queue.SimpleQueue()
        self.adapter = EtcdAdapter(self.events.put, **options)

    def next_event(self) -> Event:
        return self.events.get(timeout=2 * REQUEST_TIMEOUT)

    def health(self, member: EtcdProcess) -> Event:
        self.adapter.submit(ProbeMember(member=member.name, client_url=member.client_url))
        return self.next_event()

    def progress(self, member: EtcdProcess) -> Event:
        self.adapter.submit(ProbeProgress(member=member.name, client_url=member.client_url))
        return self.next_event()


@pytest.fixture
def probes() -> Iterator[Probes]:
    yield from _yield_probes(REQUEST_TIMEOUT)


@pytest.fixture
def quick_probes() -> Iterator[Probes]:
    yield from _yield_probes(SHORT_TIMEOUT)


def _yield_probes(seconds: float) -> Iterator[Probes]:
    probes = Probes(probe_timeout=seconds, progress_timeout=seconds)
    yield probes
    probes.adapter.close()
    assert probes.events.empty(), "the adapter posted an unexpected event"


@pytest.fixture(params=VERSIONS)
def version(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def single_member(version: str, tmp_path: Path) -> Iterator[EtcdCluster]:
    with etcd_cluster(version, 1, tmp_path / "etcd") as cluster:
        yield cluster


@pytest.fixture
def three_members(version: str, tmp_path: Path) -> Iterator[EtcdCluster]:
    with etcd_cluster(version, 3, tmp_path / "etcd") as cluster:
        yield cluster


def failure_reason(event: Event) -> str:
    assert isinstance(event, CommandFailed), event
    assert "\n" not in event.reason
    return event.reason


def test_a_single_member_passes_the_health_and_write_probes(
    single_member: EtcdCluster, probes: Probes
) -> None:
    """Each result names the member that was probed."""
    [member] = single_member.members
    probed = probes.health(member)
    assert isinstance(probed, MemberProbed)
    assert probed.member == member.name
    assert probed.health.is_serving_voter
    # The cluster's version is agreed on through raft a moment after the first leader.
    until(
        lambda: probes.health(member).health == member.status(),
        "the probe matches the member's own status",
    )
    assert probes.progress(member) == ProgressMade(member=member.name)


def test_the_member_list_includes_the_cluster_version(
    single_member: EtcdCluster, version: str, probes: Probes
) -> None:
    """The cluster version is the oldest member's version, once the members have agreed on it."""
    [member] = single_member.members

    def read_cluster_version() -> str:
        probes.adapter.submit(ListMembers(client_url=member.client_url))
        listed = probes.next_event()
        assert isinstance(listed, MembersListed)
        assert [entry.name for entry in listed.members.members] == [member.name]
        return listed.members.cluster_version

    until(read_cluster_version, "the cluster version is decided")
    assert read_cluster_version() == f"{version[:3]}.0"


def test_a_hundred_write_probes_do_not_change_the_revision(
    single_member: EtcdCluster, probes: Probes
) -> None:
    """Each probe is one raft entry, and creates no revision or lease."""
    [member] = single_member.members
    before = member.status()
    for _ in range(100):
        assert probes.progress(member) == ProgressMade(member=member.name)
    after = member.status()
    assert after.revision == before.revision
    assert after.commit_index - before.commit_index >= 100
    leases = post(member.client_url, "/v3/lease/leases", {})
    assert "leases" not in leases


def test_etcd_never_grants_the_lease_id_that_probes_revoke(single_member: EtcdCluster) -> None:
    """The write probe revokes the lease `NO_LEASE`, so no client may ever own that lease.

    `NO_LEASE` is 0, which in a grant asks etcd to choose the ID.
    """
    [member] = single_member.members
    granted = post(member.client_url, "/v3/lease/grant", {"ID": str(NO_LEASE), "TTL": "60"})
    assert int(granted["ID"]) not in (NO_LEASE, 0)
    leases = post(member.client_url, "/v3/lease/leases", {})
    assert [lease["ID"] for lease in leases["leases"]] == [granted["ID"]]


def test_write_probes_succeed_during_alarms_and_the_health_probe_reports_the_alarm(
    version: str, tmp_path: Path, probes: Probes
) -> None:
    """A store that is really full, or corrupt, still commits.

    The health lists the alarms.  `probes.progress` sends the write probe, which revokes a lease
    that does not exist.
    """
    quota = ("--quota-backend-bytes", "100000")
    with etcd_cluster(version, 1, tmp_path / "etcd", *quota) as cluster:
        [member] = cluster.members
        until(lambda: write_and_check_nospace(member), "NOSPACE is raised")
        assert probes.progress(member) == ProgressMade(member=member.name)
        probed = probes.health(member)
        assert isinstance(probed, MemberProbed)
        assert probed.health.alarms == (Alarm(probed.health.member_id, "NOSPACE"),)
        corrupt = {
            "action": "ACTIVATE",
            "memberID": str(int(probed.health.member_id, 16)),
            "alarm": "CORRUPT",
        }
        post(member.client_url, "/v3/maintenance/alarm", corrupt)
        assert probes.progress(member) == ProgressMade(member=member.name)


def write_and_check_nospace(member: EtcdProcess) -> bool:
    post(member.client_url, "/v3/kv/put", {"key": "YQ==", "value": "YWFh" * 5000})
    status = member.status()
    return status.alarms == (Alarm(status.member_id, "NOSPACE"),)


def test_a_killed_leader_fails_its_probes_and_the_others_make_progress(
    three_members: EtcdCluster, probes: Probes
) -> None:
    leader = three_members.leading()
    old_leader = leader.leader()
    leader.kill()
    assert failure_reason(probes.health(leader)) == "connection refused"
    assert failure_reason(probes.progress(leader)) == "connection refused"
    others = [m for m in three_members.members if m is not leader]
    for member in others:
        until(lambda m=member: m.leader() not in ("", old_leader), "a new leader")  # type: ignore[misc]
        assert probes.progress(member) == ProgressMade(member=member.name)


def test_move_leader_succeeds_at_the_leader_and_fails_at_a_follower(
    three_members: EtcdCluster, probes: Probes
) -> None:

    def leader_known_to(member: EtcdProcess) -> str:
        event = probes.health(member)
        return event.health.leader if isinstance(event, MemberProbed) else ""

    members_by_id = {}
    for member in three_members.members:
        event = probes.health(member)
        assert isinstance(event, MemberProbed)
        members_by_id[event.health.member_id] = member
    until(lambda: leader_known_to(three_members.members[0]))
    old_leader = leader_known_to(three_members.members[0])
    new_leader = next(member_id for member_id in members_by_id if member_id != old_leader)
    urls = {member_id: member.client_url for member_id, member in members_by_id.items()}
    for recipient, expected in ((new_leader, CommandFailed), (old_leader, CommandDone)):
        probes.adapter.submit(MoveLeader(member="", id=new_leader, client_url=urls[recipient]))
        assert isinstance(probes.next_event(), expected)
    assert leader_known_to(members_by_id[new_leader]) == new_leader


def test_without_quorum_health_probes_succeed_and_write_probes_time_out_promptly(
    three_members: EtcdCluster, probes: Probes, quick_probes: Probes
) -> None:
    """`probes.health` needs only the member's own status, but a write probe needs a quorum.

    `quick_probes` time out after `SHORT_TIMEOUT`, 4 s, so 24 of them in a row would take 96 s.
    """
    leader = three_members.leading()
    survivor, other = (m for m in three_members.members if m is not leader)
    leader.kill()
    other.kill()
    until(lambda: not survivor.status().leader, "the survivor knows no leader")
    probed = probes.health(survivor)
    assert isinstance(probed, MemberProbed)
    assert probed.health.leader == ""
    assert probed.health.errors == ("etcdserver: no leader",)
    assert not probed.health.is_serving_voter
    # Use many probes: the deadline can be noticed in several places, each with its own error.
    began = time.monotonic()
    command = ProbeProgress(member=survivor.name, client_url=survivor.client_url)
    for _ in range(24):
        quick_probes.adapter.submit(command)
    reasons = {failure_reason(quick_probes.next_event()) for _ in range(24)}
    assert reasons == {"no quorum confirmed the request within 4 s"}
    assert time.monotonic() - began < 4 * SHORT_TIMEOUT, "the probes did not run in parallel"


def test_a_hanging_member_does_not_slow_the_others(
    three_members: EtcdCluster, probes: Probes
) -> None:
    """A stopped process accepts connections but does not respond.  Only its own probes wait."""
    leader = three_members.leading()
    hanging = next(m for m in three_members.members if m is not leader)
    hanging.signal(signal.SIGSTOP)
    for member in [hanging, *(m for m in three_members.members if m is not hanging)]:
        probes.adapter.submit(ProbeMember(member=member.name, client_url=member.client_url))
        probes.adapter.submit(ProbeProgress(member=member.name, client_url=member.client_url))
    early_events = [probes.next_event() for _ in range(4)]  # two from each healthy member
    assert all(isinstance(event, MemberProbed | ProgressMade) for event in early_events)
    quick_probes = Probes(probe_timeout=0.3, progress_timeout=0.4)
    assert failure_reason(quick_probes.health(hanging)) == "no answer within 0.3 s"
    assert (
        failure_reason(quick_probes.progress(hanging))
        == "no quorum confirmed the request within 0.4 s"
    )
    quick_probes.adapter.close()
    hanging.signal(signal.SIGCONT)
    # The first two probes of the hanging member end only now.
    assert [_member_name_in(probes.next_event()) for _ in range(2)] == [hanging.name] * 2


def _member_name_in(event: Event) -> str:
    """Return the name of the member that `event` is about."""
    subject = event.command if isinstance(event, CommandFailed) else event
    return str(subject.member)


def test_a_learner_is_reported_as_a_learner_and_rejects_the_write_probe(
    single_member: EtcdCluster, probes: Probes
) -> None:
    learner = single_member.add_learner()
    probed = probes.health(learner)
    assert isinstance(probed, MemberProbed)
    assert probed.health.learner
    assert probed.health.leader
    assert not probed.health.is_serving_voter
    assert failure_reason(probes.progress(learner)) == "etcdserver: rpc not supported for learner"


def test_the_first_write_probe_after_a_member_restarts_succeeds_without_backoff(
    single_member: EtcdCluster, quick_probes: Probes
) -> None:
    """The failed probes during the downtime cause no backoff that would delay the next probe."""
    [member] = single_member.members
    member.kill()
    for _ in range(20):
        assert failure_reason(quick_probes.progress(member)) == "connection refused"
    member.start(f"{member.name}={member.peer_url}")
    until(member.leader, "the member serves")
    assert quick_probes.progress(member) == ProgressMade(member=member.name)


@pytest.mark.parametrize("answer", [b"SSH-2.0-OpenSSH_9.2\r\n", b"HTTP/1.1 404 Not Found\r\n\r\n"])
def test_health_and_write_probes_fail_against_a_server_that_is_not_etcd(
    answer: bytes, quick_probes: Probes
) -> None:
    """The server sends the raw bytes `answer`.  `failure_reason` asserts that a probe failed."""
    with peer(answering(answer)) as url:
        quick_probes.adapter.submit(ProbeMember(member="m", client_url=url))
        # The reason says "not HTTP" or "not an etcd response".
        assert "not" in failure_reason(quick_probes.next_event())
        quick_probes.adapter.submit(ProbeProgress(member="m", client_url=url))
        assert failure_reason(quick_probes.next_event())


def test_a_closed_port_or_invalid_url_fails_a_probe_with_a_reason(probes: Probes) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    for kind in (ProbeMember, ProbeProgress):
        probes.adapter.submit(kind(member="m", client_url=url))
        assert failure_reason(probes.next_event()) == "connection refused"
        probes.adapter.submit(kind(member="m", client_url="ftp://127.0.0.1:1"))
        assert failure_reason(probes.next_event()) == (
            "not a client URL (http://host:port): 'ftp://127.0.0.1:1'"
        )


def test_probes_that_wait_too_long_for_a_thread_time_out_in_the_queue() -> None:
    """The server never responds, and eight probes share two threads.

    Only a timeout in the queue is the scheduler's own delay, which says nothing about the member.
    """
    stop = threading.Event()
    with peer(lambda _: (stop.wait(60), None)[1]) as url:
        probes = Probes(probe_timeout=0.4, parallel=2)
        for n in range(8):
            probes.adapter.submit(ProbeMember(member=str(n), client_url=url))
        events = [probes.next_event() for _ in range(8)]
        stop.set()
        probes.adapter.close()
    assert {(failure_reason(event), failure_kind(event)) for event in events} == {
        ("no answer within 0.4 s", FailureKind.UNANSWERED),
        ("timed out after 0.4 s in the queue", FailureKind.STARVED),
    }


def test_close_fails_all_pending_commands_and_ends_all_threads() -> None:
    """The server never responds, so at least six of the eight probes wait for the two threads."""
    stop = threading.Event()
    with peer(lambda _: (stop.wait(60), None)[1]) as url:
        probes = Probes(probe_timeout=0.5, progress_timeout=0.5, parallel=2)
        for n in range(4):
            probes.adapter.submit(ProbeMember(member=str(n), client_url=url))
            probes.adapter.submit(ProbeProgress(member=str(n), client_url=url))
        probes.adapter.close()
        reasons = [failure_reason(probes.events.get_nowait()) for _ in range(8)]
        stop.set()
        probes.adapter.submit(ProbeMember(member="late", client_url=url))
        assert failure_reason(probes.events.get_nowait()) == "the scheduler is closing"
    # Two were in progress, or fewer if a thread was still importing gRPC.
    assert reasons.count("the scheduler is closing") >= 6
    until(
        lambda: not [t for t in threading.enumerate() if t.name.startswith("etcd-probe")],
        "every thread has ended",
    )


def test_probes_leave_no_grpc_channel_open(single_member: EtcdCluster, probes: Probes) -> None:
    """Each probe closes what it opened: only the spare connection to the member is left."""
    import grpc

    [member] = single_member.members
    for _ in range(10):
        probes.progress(member)
        probes.health(member)
    gc.collect()
    open_channels = [o for o in gc.get_objects() if isinstance(o, grpc.Channel)]
    assert open_channels == []
    port = f":{int(member.client_url.rsplit(':', 1)[1]):04X}"  # as in /proc/net/tcp
    until(lambda: len(connections_to(port)) == 1, "every other connection is closed")


def connections_to(port: str) -> list[str]:
    """Return this process's established TCP connections to the remote `port`."""
    rows = [row.split() for row in Path("/proc/self/net/tcp").read_text().splitlines()[1:]]
    established = "01"
    fd_folder = "/proc/self/fd"
    inodes = {
        link[8:-1]
        for fd in Path(fd_folder).iterdir()
        if (link := str(fd.readlink()) if fd.is_symlink() else "").startswith("socket:[")
    }
    return [
        row[2]
        for row in rows
        if row[2].endswith(port) and row[3] == established and row[9] in inodes
    ]

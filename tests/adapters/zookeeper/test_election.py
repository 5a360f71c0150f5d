"""Tests of the schedulers' leader election on real ZooKeeper servers."""

import queue
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.security import OPEN_ACL_UNSAFE

from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.adapters.zookeeper.election import Contender, Election
from etcdmesos.cluster.state.events import (
    Event,
    LeaderSeen,
    LeadershipGained,
    LeadershipLost,
    LeadershipSuspended,
)
from tests.support import real_zookeeper
from tests.support.waiting import LIMIT, TimedOut, until

pytestmark = pytest.mark.real

TIMEOUT = 3.0
LONG_TIMEOUT = 10.0
"""The session timeout for tests in which the session must not expire."""

LEADER_PROGRAM = """
import sys, threading
from etcdmesos.adapters.zookeeper.election import Contender, Election
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
url = ZooKeeperUrl.parse(sys.argv[1])
election = Election(
    session=ZooKeeperSession(url, timeout_seconds=float(sys.argv[2])),
    path=url.path,
    contender=Contender(host="there", pid=1, admin="there:23400"),
    post=lambda event: print(type(event).__name__, flush=True),
)
election.start()
threading.Event().wait(120)
"""


class Candidate:
    """A contender with its own breakable connection.  `all_events` is shared by all contenders."""

    def __init__(
        self,
        servers: real_zookeeper.ZooKeeperServers,
        path: str,
        name: str,
        timeout: float,
        all_events: list[tuple[str, Event]],
    ) -> None:
        self.closed = False
        self.line = real_zookeeper.Line(servers.addresses)
        url = ZooKeeperUrl.parse(self.line.url(path))
        self.session = ZooKeeperSession(url, timeout_seconds=timeout)
        self.events: queue.SimpleQueue[Event] = queue.SimpleQueue()

        def post(event: Event) -> None:
            all_events.append((name, event))
            self.events.put(event)

        self.election = Election(
            session=self.session,
            path=path,
            contender=Contender(host=name, pid=17, admin=f"{name}:23400"),
            post=post,
        )
        self.election.start()

    def next_event(self) -> Event:
        try:
            return self.events.get(timeout=LIMIT)
        except queue.Empty:
            raise TimedOut(f"no event within {LIMIT:g} s") from None

    def close(self) -> None:
        if self.closed:
            return
        self.closed = True
        self.line.thaw()
        self.line.mend()
        self.election.close()
        self.session.close()
        self.line.close()


class ElectionGroup:
    """Contenders for the leadership of one framework."""

    def __init__(self, servers: real_zookeeper.ZooKeeperServers) -> None:
        self.servers = servers
        self.path = f"/elections/{uuid.uuid4().hex}/etcd-test"
        self.all_events: list[tuple[str, Event]] = []
        self._candidates: list[Candidate] = []

    def add_candidate(self, name: str, timeout: float = TIMEOUT) -> Candidate:
        candidate = Candidate(self.servers, self.path, name, timeout, self.all_events)
        self._candidates.append(candidate)
        return candidate

    def suspended_before_replaced(self) -> bool:
        """Return whether "one" stopped making changes before "two" was elected."""
        events = [(name, type(event)) for name, event in self.all_events]
        return events.index(("one", LeadershipSuspended)) < events.index(("two", LeadershipGained))

    def close(self) -> None:
        for candidate in self._candidates:
            candidate.close()


@pytest.fixture
def group() -> Iterator[ElectionGroup]:
    group = ElectionGroup(real_zookeeper.shared_servers(1))
    yield group
    group.close()


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[ElectionGroup]:
    with real_zookeeper.zookeeper(3, tmp_path / "zk") as servers:
        group = ElectionGroup(servers)
        yield group
        group.close()


def leader_seen(name: str) -> LeaderSeen:
    return LeaderSeen(holder=f"{name}, process 17, admin {name}:23400")


def test_the_first_contender_leads_and_standbys_take_over_in_order(group: ElectionGroup) -> None:
    first = group.add_candidate("one")
    assert first.next_event() == LeadershipGained()
    second = group.add_candidate("two")
    assert second.next_event() == leader_seen("one")
    third = group.add_candidate("three")
    assert third.next_event() == leader_seen("one")
    first.close()
    assert second.next_event() == LeadershipGained()
    assert third.next_event() == leader_seen("two")
    assert first.events.empty()


def test_a_leader_that_shuts_down_cleanly_is_replaced_at_once(group: ElectionGroup) -> None:
    """Closing the session deletes the election znode, so the standby waits for no timeout."""
    first = group.add_candidate("one", LONG_TIMEOUT)
    first.next_event()
    second = group.add_candidate("two", LONG_TIMEOUT)
    second.next_event()
    began = time.monotonic()
    first.close()
    assert second.next_event() == LeadershipGained()
    assert time.monotonic() - began < LONG_TIMEOUT


@pytest.mark.parametrize("signal_number", [signal.SIGKILL, signal.SIGSTOP])
def test_a_killed_or_paused_leader_is_replaced(
    group: ElectionGroup, signal_number: signal.Signals
) -> None:
    """A paused leader learns as soon as it resumes that it may no longer act.

    `LEADER_PROGRAM` contends as host "there", and prints the name of each event that it gets.
    """
    command = [sys.executable, "-c", LEADER_PROGRAM, group.servers.url(group.path), str(TIMEOUT)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as leader:
        try:
            assert leader.stdout is not None
            assert leader.stdout.readline() == "LeadershipGained\n"
            second = group.add_candidate("two")
            assert second.next_event() == LeaderSeen(holder="there, process 1, admin there:23400")
            leader.send_signal(signal_number)
            assert second.next_event() == LeadershipGained()
            if signal_number == signal.SIGSTOP:
                leader.send_signal(signal.SIGCONT)
                assert leader.stdout.readline() in (
                    "LeadershipLost\n",
                    "LeadershipSuspended\n",
                )
        finally:
            leader.kill()


def test_a_leader_with_a_frozen_connection_is_suspended_before_another_leads(
    group: ElectionGroup,
) -> None:
    """`line` is a contender's relay to ZooKeeper.  `freeze` stops its data, but closes nothing."""
    first = group.add_candidate("one")
    first.next_event()  # "one" leads
    second = group.add_candidate("two")
    second.next_event()  # "two" is a standby
    first.line.freeze()
    assert isinstance(first.next_event(), LeadershipSuspended)
    assert isinstance(first.next_event(), LeadershipLost)
    assert second.next_event() == LeadershipGained()
    assert group.suspended_before_replaced()
    first.line.cut()  # drops the frozen connection, so that "one" can reconnect
    first.line.thaw()
    first.line.mend()
    assert first.next_event() == leader_seen("two")


def test_a_scheduler_is_suspended_in_time_if_zookeeper_shortens_its_session_timeout(
    tmp_path: Path,
) -> None:
    """ZooKeeper grants at most 20 ticks, so the requested 30 s become 3 s.

    When its connection freezes, the leader must be suspended within that timeout, before its
    successor is elected.
    """
    with real_zookeeper.zookeeper(1, tmp_path / "zk", tick_ms=150) as servers:
        group = ElectionGroup(servers)
        try:
            first = group.add_candidate("one", timeout=30.0)
            assert first.next_event() == LeadershipGained()
            assert first.session.timeout_seconds == 3.0
            second = group.add_candidate("two", timeout=30.0)
            assert second.next_event() == leader_seen("one")
            first.line.freeze()
            assert isinstance(first.next_event(), LeadershipSuspended)
            assert isinstance(first.next_event(), LeadershipLost)
            assert second.next_event() == LeadershipGained()
            assert group.suspended_before_replaced()
        finally:
            group.close()


def test_a_scheduler_keeps_its_own_session_timeout_if_zookeeper_grants_a_longer_one(
    tmp_path: Path,
) -> None:
    """ZooKeeper grants at least 2 ticks, or 3 s, but the scheduler has asked for 1 s.

    The shorter timeout is safe, because the standbys only wait a little longer.
    """
    with real_zookeeper.zookeeper(1, tmp_path / "zk", tick_ms=1500) as servers:
        group = ElectionGroup(servers)
        try:
            first = group.add_candidate("one", timeout=1.0)
            assert first.next_event() == LeadershipGained()
            assert first.session.timeout_seconds == 1.0
            first.line.cut()
            assert isinstance(first.next_event(), LeadershipSuspended)
            lost = first.next_event()
            assert isinstance(lost, LeadershipLost)
            assert "no answer from ZooKeeper for 2 s" in lost.reason
        finally:
            group.close()


def test_the_leading_scheduler_resumes_after_a_brief_disconnect_from_zookeeper(
    group: ElectionGroup,
) -> None:
    """`cut` and `mend` break and restore the connection, well within the session's 10 s."""
    first = group.add_candidate("one", LONG_TIMEOUT)
    first.next_event()  # "one" leads
    second = group.add_candidate("two", LONG_TIMEOUT)
    second.next_event()  # "two" is a standby
    session = first.session.session_id
    first.line.cut()
    assert isinstance(first.next_event(), LeadershipSuspended)
    first.line.mend()
    assert first.next_event() == LeadershipGained()
    assert first.session.session_id == session
    assert second.events.empty()


def test_a_leader_whose_session_expired_returns_as_a_standby(group: ElectionGroup) -> None:
    """The leader steps down by its own clock, and rejoins at the end of the queue.

    It waits for two session timeouts of 3 s.  `cut` and `mend` break and restore its connection.
    """
    first = group.add_candidate("one")
    first.next_event()
    first.line.cut()
    assert isinstance(first.next_event(), LeadershipSuspended)
    lost = first.next_event()
    assert isinstance(lost, LeadershipLost)
    assert "no answer from ZooKeeper for 6 s" in lost.reason
    second = group.add_candidate("two")
    # "two" first sees the old leader if ZooKeeper has not expired that session yet.
    event = second.next_event()
    assert (second.next_event() if event == leader_seen("one") else event) == LeadershipGained()
    first.line.mend()
    assert first.next_event() == leader_seen("two")


def test_a_leader_whose_znode_is_deleted_steps_down_and_contends_again(
    group: ElectionGroup,
) -> None:
    first = group.add_candidate("one")
    first.next_event()
    path = f"{group.path}/election"
    (znode,) = first.session.send_request(lambda client: client.get_children_async(path))
    first.session.send_request(lambda client: client.delete_async(f"{path}/{znode}"))
    lost = first.next_event()
    assert isinstance(lost, LeadershipLost)
    assert first.next_event() == LeadershipGained()


def test_leadership_is_regained_after_a_long_zookeeper_outage(tmp_path: Path) -> None:
    with real_zookeeper.zookeeper(1, tmp_path / "zk") as servers:
        group = ElectionGroup(servers)
        try:
            first = group.add_candidate("one")
            first.next_event()
            servers.servers[0].kill()
            assert isinstance(first.next_event(), LeadershipSuspended)
            assert isinstance(first.next_event(), LeadershipLost)
            servers.servers[0].start()
            assert first.next_event() == LeadershipGained()
        finally:
            group.close()


def test_the_leader_stays_the_same_when_zookeepers_own_leader_is_killed(
    ensemble: ElectionGroup,
) -> None:
    first, second = (
        ensemble.add_candidate("one", LONG_TIMEOUT),
        ensemble.add_candidate("two", LONG_TIMEOUT),
    )
    until(lambda: not first.events.empty() and not second.events.empty())
    by_first_event = {first.next_event(): first, second.next_event(): second}
    leader = by_first_event[LeadershipGained()]
    standby = second if leader is first else first
    ensemble.servers.leader().kill()
    ensemble.servers.wait()
    until(lambda: first.session.connected and second.session.connected)
    # A client of a ZooKeeper follower may not notice the failover at all.
    time.sleep(TIMEOUT / 2)
    name = "one" if leader is first else "two"
    until(lambda: last_event_of(ensemble, name) == LeadershipGained(), "the leader acts again")
    assert LeadershipGained() not in drain_events(standby)
    leader.close()
    assert standby.next_event() == LeadershipGained()


def last_event_of(group: ElectionGroup, name: str) -> Event:
    return [event for recipient, event in list(group.all_events) if recipient == name][-1]


def drain_events(candidate: Candidate) -> list[Event]:
    events = []
    while not candidate.events.empty():
        events.append(candidate.events.get())
    return events


def test_a_contender_denied_by_an_acl_reports_it_once_and_keeps_trying(
    group: ElectionGroup,
) -> None:
    """Otherwise operators would rely on a standby that can never take over."""
    url = ZooKeeperUrl.parse(group.servers.url(group.path))
    owner = ZooKeeperSession(url.with_credentials("etcd", "secret"))
    until(lambda: owner.connected)
    owner.make_path(f"{group.path}/election")
    other = group.add_candidate("other")
    refused = other.next_event()
    assert isinstance(refused, LeadershipLost)
    assert "access control denied the request" in refused.reason
    owner.send_request(
        lambda client: client.set_acls_async(f"{group.path}/election", acls=OPEN_ACL_UNSAFE)
    )
    assert other.next_event() == LeadershipGained()
    owner.close()

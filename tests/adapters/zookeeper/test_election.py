"""Tests of the schedulers' leader election on real ZooKeeper servers."""

from __future__ import annotations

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
LONG = 10.0
"""The session timeout for tests in which the session must not expire."""

HOLDER = """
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


class Scheduler:
    """A contender on its own breakable connection.  `told` collects all contenders' events."""

    def __init__(
        self,
        servers: real_zookeeper.ZooKeeperServers,
        path: str,
        name: str,
        timeout: float,
        told: list[tuple[str, Event]],
    ) -> None:
        self.closed = False
        self.line = real_zookeeper.Line(servers.addresses)
        url = ZooKeeperUrl.parse(self.line.url(path))
        self.session = ZooKeeperSession(url, timeout_seconds=timeout)
        self.events: queue.SimpleQueue[Event] = queue.SimpleQueue()

        def post(event: Event) -> None:
            told.append((name, event))
            self.events.put(event)

        self.election = Election(
            session=self.session,
            path=path,
            contender=Contender(host=name, pid=17, admin=f"{name}:23400"),
            post=post,
        )
        self.election.start()

    def next(self) -> Event:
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


class Stand:
    """Contenders for the leadership of one framework."""

    def __init__(self, servers: real_zookeeper.ZooKeeperServers) -> None:
        self.servers = servers
        self.path = f"/elections/{uuid.uuid4().hex}/etcd-test"
        self.told: list[tuple[str, Event]] = []
        self._schedulers: list[Scheduler] = []

    def scheduler(self, name: str, timeout: float = TIMEOUT) -> Scheduler:
        made = Scheduler(self.servers, self.path, name, timeout, self.told)
        self._schedulers.append(made)
        return made

    def last_two(self) -> list[tuple[str, type[Event]]]:
        """Return the recipient and type of the last two events."""
        return [(name, type(event)) for name, event in self.told[-2:]]

    def close(self) -> None:
        for scheduler in self._schedulers:
            scheduler.close()


@pytest.fixture
def stand() -> Iterator[Stand]:
    stand = Stand(real_zookeeper.shared(1))
    yield stand
    stand.close()


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[Stand]:
    with real_zookeeper.zookeeper(3, tmp_path / "zk") as servers:
        stand = Stand(servers)
        yield stand
        stand.close()


def seen(name: str) -> LeaderSeen:
    return LeaderSeen(holder=f"{name}, process 17, admin {name}:23400")


def test_the_first_contender_leads_and_standbys_take_over_in_order(stand: Stand) -> None:
    one = stand.scheduler("one")
    assert one.next() == LeadershipGained()
    two = stand.scheduler("two")
    assert two.next() == seen("one")
    three = stand.scheduler("three")
    assert three.next() == seen("one")
    one.close()
    assert two.next() == LeadershipGained()
    assert three.next() == seen("two")
    assert one.events.empty()


def test_a_leader_that_shuts_down_cleanly_is_replaced_at_once(stand: Stand) -> None:
    """Closing the session deletes the election znode, so the standby waits for no timeout."""
    one = stand.scheduler("one", LONG)
    one.next()
    two = stand.scheduler("two", LONG)
    two.next()
    began = time.monotonic()
    one.close()
    assert two.next() == LeadershipGained()
    assert time.monotonic() - began < LONG


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
def test_a_killed_or_paused_leader_is_replaced(stand: Stand, number: signal.Signals) -> None:
    """A paused leader learns as soon as it resumes that it may no longer act."""
    command = [sys.executable, "-c", HOLDER, stand.servers.url(stand.path), str(TIMEOUT)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as holder:
        try:
            assert holder.stdout is not None
            assert holder.stdout.readline() == "LeadershipGained\n"
            two = stand.scheduler("two")
            assert two.next() == LeaderSeen(holder="there, process 1, admin there:23400")
            holder.send_signal(number)
            assert two.next() == LeadershipGained()
            if number == signal.SIGSTOP:
                holder.send_signal(signal.SIGCONT)
                assert holder.stdout.readline() in (
                    "LeadershipLost\n",
                    "LeadershipSuspended\n",
                )
        finally:
            holder.kill()


def test_a_leader_with_a_frozen_connection_steps_down_before_another_leads(stand: Stand) -> None:
    one = stand.scheduler("one")
    one.next()
    two = stand.scheduler("two")
    two.next()
    one.line.freeze()
    assert isinstance(one.next(), LeadershipSuspended)
    assert isinstance(one.next(), LeadershipLost)
    assert two.next() == LeadershipGained()
    assert stand.last_two() == [("one", LeadershipLost), ("two", LeadershipGained)]
    one.line.cut()
    one.line.thaw()
    one.line.mend()
    assert one.next() == seen("two")


def test_a_scheduler_steps_down_in_time_if_zookeeper_shortens_its_session_timeout(
    tmp_path: Path,
) -> None:
    """The leader must step down before its successor is elected."""
    with real_zookeeper.zookeeper(1, tmp_path / "zk", tick_ms=150) as servers:
        stand = Stand(servers)
        try:
            one = stand.scheduler("one", timeout=30.0)
            assert one.next() == LeadershipGained()
            assert one.session.timeout_seconds == 3.0
            two = stand.scheduler("two", timeout=30.0)
            assert two.next() == seen("one")
            one.line.freeze()
            assert isinstance(one.next(), LeadershipSuspended)
            assert isinstance(one.next(), LeadershipLost)
            assert two.next() == LeadershipGained()
            assert stand.last_two() == [("one", LeadershipLost), ("two", LeadershipGained)]
        finally:
            stand.close()


def test_a_scheduler_keeps_its_own_session_timeout_if_zookeeper_grants_a_longer_one(
    tmp_path: Path,
) -> None:
    """That is safe: the standbys only wait a little longer."""
    with real_zookeeper.zookeeper(1, tmp_path / "zk", tick_ms=1500) as servers:
        stand = Stand(servers)
        try:
            one = stand.scheduler("one", timeout=1.0)
            assert one.next() == LeadershipGained()
            assert one.session.timeout_seconds == 1.0
            one.line.cut()
            assert isinstance(one.next(), LeadershipSuspended)
            lost = one.next()
            assert isinstance(lost, LeadershipLost)
            assert "no answer from ZooKeeper for 1 s" in lost.reason
        finally:
            stand.close()


def test_the_leading_scheduler_resumes_after_a_brief_disconnect_from_zookeeper(
    stand: Stand,
) -> None:
    one = stand.scheduler("one", LONG)
    one.next()
    two = stand.scheduler("two", LONG)
    two.next()
    session = one.session.session_id
    one.line.cut()
    assert isinstance(one.next(), LeadershipSuspended)
    one.line.mend()
    assert one.next() == LeadershipGained()
    assert one.session.session_id == session
    assert two.events.empty()


def test_a_leader_whose_session_expired_returns_as_a_standby(stand: Stand) -> None:
    """The leader steps down by its own clock, and rejoins at the end of the queue."""
    one = stand.scheduler("one")
    one.next()
    one.line.cut()
    assert isinstance(one.next(), LeadershipSuspended)
    lost = one.next()
    assert isinstance(lost, LeadershipLost)
    assert "no answer from ZooKeeper for 3 s" in lost.reason
    two = stand.scheduler("two")
    told = two.next()
    assert (two.next() if told == seen("one") else told) == LeadershipGained()
    one.line.mend()
    assert one.next() == seen("two")


def test_a_leader_whose_znode_is_deleted_steps_down_and_contends_again(stand: Stand) -> None:
    one = stand.scheduler("one")
    one.next()
    path = f"{stand.path}/election"
    (place,) = one.session.send_request(lambda client: client.get_children_async(path))
    one.session.send_request(lambda client: client.delete_async(f"{path}/{place}"))
    lost = one.next()
    assert isinstance(lost, LeadershipLost)
    assert one.next() == LeadershipGained()


def test_leadership_is_regained_after_a_long_zookeeper_outage(tmp_path: Path) -> None:
    with real_zookeeper.zookeeper(1, tmp_path / "zk") as servers:
        stand = Stand(servers)
        try:
            one = stand.scheduler("one")
            one.next()
            servers.servers[0].kill()
            assert isinstance(one.next(), LeadershipSuspended)
            assert isinstance(one.next(), LeadershipLost)
            servers.servers[0].start()
            assert one.next() == LeadershipGained()
        finally:
            stand.close()


def test_the_leader_stays_the_same_when_zookeepers_own_leader_is_killed(ensemble: Stand) -> None:
    one, two = ensemble.scheduler("one", LONG), ensemble.scheduler("two", LONG)
    until(lambda: not one.events.empty() and not two.events.empty())
    first = {one.next(): one, two.next(): two}
    holder = first[LeadershipGained()]
    other = two if holder is one else one
    ensemble.servers.leader().kill()
    ensemble.servers.wait()
    until(lambda: one.session.connected and two.session.connected)
    # A client of a ZooKeeper follower may not notice the failover at all.
    time.sleep(TIMEOUT / 2)
    name = "one" if holder is one else "two"
    until(lambda: last_told(ensemble, name) == LeadershipGained(), "it acts again")
    assert LeadershipGained() not in drained(other)
    holder.close()
    assert other.next() == LeadershipGained()


def last_told(stand: Stand, name: str) -> Event:
    return [event for whom, event in list(stand.told) if whom == name][-1]


def drained(scheduler: Scheduler) -> list[Event]:
    told = []
    while not scheduler.events.empty():
        told.append(scheduler.events.get())
    return told


def test_a_contender_denied_by_an_acl_reports_it_once_and_keeps_trying(stand: Stand) -> None:
    """Otherwise operators would rely on a standby that can never take over."""
    url = ZooKeeperUrl.parse(stand.servers.url(stand.path))
    owner = ZooKeeperSession(url.with_credentials("etcd", "secret"))
    until(lambda: owner.connected)
    owner.make_path(f"{stand.path}/election")
    other = stand.scheduler("other")
    refused = other.next()
    assert isinstance(refused, LeadershipLost)
    assert "access control denied the request" in refused.reason
    owner.send_request(
        lambda client: client.set_acls_async(f"{stand.path}/election", acls=OPEN_ACL_UNSAFE)
    )
    assert other.next() == LeadershipGained()
    owner.close()

"""The simulated election sends the same events as the real one: see tests/adapters/zookeeper."""

from __future__ import annotations

from random import Random

from etcdmesos.cluster.state.events import (
    LeaderSeen,
    LeadershipGained,
    LeadershipLost,
    LeadershipSuspended,
)
from etcdmesos.simulation.engine.channel import Channels
from etcdmesos.simulation.engine.clock import Clock, ProcessClock
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.simulated.zookeeper.client import Client
from etcdmesos.simulation.simulated.zookeeper.record_store import Election
from etcdmesos.simulation.simulated.zookeeper.service import ADDRESS, Create, Transaction, ZooKeeper
from etcdmesos.statemachine.step import Event

SESSION = 3.0
PATH = "/election"


class Stand:
    """A simulated ZooKeeper, with each contender on its own machine."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.network = Network(self.clock, Random(1))
        self.service = ZooKeeper(self.network, Random(1), lambda *_: None)
        self.service.tree.execute(Transaction((Create(PATH),)), session=0)
        self._channels = Channels(self.network)
        self.count = 0

    def contender(self) -> Contender:
        self.count += 1
        return Contender(self, self._channels, self.count)

    def run(self, seconds: float) -> None:
        self.clock.run_until(self.clock.now + seconds)


class Contender:
    """One scheduler's side of the election."""

    def __init__(self, stand: Stand, channels: Channels, number: int) -> None:
        self.host = f"host-{number}"
        stand.network.add_endpoint(self.host)
        self.clock = ProcessClock(stand.clock)
        self.client = Client(stand.service, channels, self.clock, self.host, number, SESSION)
        self._heard: list[Event] = []
        self._told = 0
        self.client.start()
        Election(self.client, self.clock, PATH, f"c{number}", self._heard.append).start()
        stand.run(0.5)

    def heard(self) -> list[type[Event]]:
        """Return the types of the events received since the last call."""
        new, self._told = self._heard[self._told :], len(self._heard)
        return [type(event) for event in new]


def two() -> tuple[Stand, Contender, Contender]:
    """Return a ZooKeeper with an elected contender and a standby."""
    stand = Stand()
    first, second = stand.contender(), stand.contender()
    assert (first.heard(), second.heard()) == ([LeadershipGained], [LeaderSeen])
    return stand, first, second


def test_the_standby_is_elected_as_soon_as_the_leader_closes_its_session() -> None:
    stand, first, second = two()
    stand.run(60.0)
    assert (first.heard(), second.heard()) == ([], [])
    first.client.close()
    stand.run(0.1)
    assert second.heard() == [LeadershipGained]


def test_a_killed_leader_is_replaced_only_after_its_session_expires() -> None:
    stand, first, second = two()
    first.client.abandon()
    stand.run(SESSION - 1.0)
    assert second.heard() == []
    stand.run(3.0)
    assert second.heard() == [LeadershipGained]


def test_a_partitioned_leader_loses_leadership_before_the_standby_gains_it() -> None:
    stand, first, second = two()
    stand.network.cut(first.host, ADDRESS[0])
    lost_at = gained_at = None
    said: list[type[Event]] = []
    for _ in range(80):
        stand.run(0.1)
        said += first.heard()
        lost_at = lost_at or (stand.clock.now if LeadershipLost in said else None)
        gained_at = gained_at or (stand.clock.now if second.heard() else None)
    assert said == [LeadershipSuspended, LeadershipLost]
    assert lost_at is not None
    assert gained_at is not None
    assert lost_at <= gained_at
    stand.network.heal(first.host, ADDRESS[0])
    stand.run(2.0)
    assert first.heard() == [LeaderSeen]


def test_the_leading_scheduler_regains_leadership_after_a_short_partition() -> None:
    stand, first, second = two()
    stand.network.cut(first.host, ADDRESS[0])
    stand.run(SESSION * 0.6)
    stand.network.heal(first.host, ADDRESS[0])
    stand.run(2.0)
    assert first.heard() == [LeadershipSuspended, LeadershipGained]
    assert second.heard() == []


def test_sessions_survive_a_short_outage_of_all_servers() -> None:
    stand, first, second = two()
    stand.service.stop_servers()
    stand.run(1.0)
    stand.service.start_servers()
    stand.run(2.0)
    assert first.heard() == [LeadershipSuspended, LeadershipGained]
    assert second.heard() == []


def test_a_frozen_leader_detects_its_expired_session_by_its_own_clock() -> None:
    stand, first, second = two()
    first.clock.pause()
    stand.run(60.0)
    assert (first.heard(), second.heard()) == ([], [LeadershipGained])
    first.clock.resume()
    assert first.heard() == [LeadershipLost]
    stand.run(2.0)
    assert first.heard() == [LeaderSeen]

"""The simulated election sends the same events as the real one: see tests/adapters/zookeeper."""

from random import Random

import pytest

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

SESSION_SECONDS = 3.0
PATH = "/election"


class Ensemble:
    """A simulated ZooKeeper, with each contender on its own machine."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.network = Network(self.clock, Random(1))
        self.service = ZooKeeper(self.network, Random(1), lambda *_: None)
        self.service.tree.execute(Transaction((Create(PATH),)), session=0)
        self._channels = Channels(self.network)
        self.count = 0

    def add_contender(self) -> Contender:
        self.count += 1
        return Contender(self, self._channels, self.count)

    def run(self, seconds: float) -> None:
        self.clock.run_until(self.clock.now + seconds)


class Contender:
    """One scheduler's side of the election."""

    def __init__(self, ensemble: Ensemble, channels: Channels, number: int) -> None:
        self.host = f"host-{number}"
        ensemble.network.add_endpoint(self.host)
        self.clock = ProcessClock(ensemble.clock)
        self.client = Client(
            ensemble.service, channels, self.clock, self.host, number, SESSION_SECONDS
        )
        self._events: list[Event] = []
        self._events_read = 0
        self.client.start()
        Election(self.client, self.clock, PATH, f"c{number}", self._events.append).start()
        ensemble.run(0.5)

    def new_events(self) -> list[type[Event]]:
        """Return the types of the events received since the last call."""
        new, self._events_read = self._events[self._events_read :], len(self._events)
        return [type(event) for event in new]


def leader_and_standby() -> tuple[Ensemble, Contender, Contender]:
    """Return a ZooKeeper with an elected contender and a standby."""
    ensemble = Ensemble()
    first, second = ensemble.add_contender(), ensemble.add_contender()
    assert (first.new_events(), second.new_events()) == ([LeadershipGained], [LeaderSeen])
    return ensemble, first, second


def test_the_standby_is_elected_as_soon_as_the_leader_closes_its_session() -> None:
    ensemble, first, second = leader_and_standby()
    ensemble.run(60.0)
    assert (first.new_events(), second.new_events()) == ([], [])
    first.client.close()
    ensemble.run(0.1)
    assert second.new_events() == [LeadershipGained]


def test_a_killed_leader_is_replaced_only_after_its_session_expires() -> None:
    ensemble, first, second = leader_and_standby()
    first.client.abandon()  # the process dies without closing its session
    ensemble.run(SESSION_SECONDS - 1.0)
    assert second.new_events() == []
    ensemble.run(3.0)
    assert second.new_events() == [LeadershipGained]


def test_a_partitioned_leader_is_suspended_before_the_standby_is_elected() -> None:
    """The leader is cut off from ZooKeeper for 8 s, and its session lasts 3 s.

    The loop notes when it is suspended, and when the standby gets its first event, which is its
    election.
    """
    ensemble, first, second = leader_and_standby()
    ensemble.network.cut(first.host, ADDRESS[0])
    suspended_at = gained_at = None
    events: list[type[Event]] = []
    for _ in range(80):
        ensemble.run(0.1)
        events += first.new_events()
        suspended_at = suspended_at or (ensemble.clock.now if events else None)
        gained_at = gained_at or (ensemble.clock.now if second.new_events() else None)
    assert events == [LeadershipSuspended, LeadershipLost]
    assert suspended_at is not None
    assert gained_at is not None
    assert suspended_at <= gained_at
    ensemble.network.heal(first.host, ADDRESS[0])
    ensemble.run(2.0)
    assert first.new_events() == [LeaderSeen]  # it is now a standby


def test_the_leading_scheduler_regains_leadership_after_a_short_partition() -> None:
    ensemble, first, second = leader_and_standby()
    ensemble.network.cut(first.host, ADDRESS[0])
    ensemble.run(SESSION_SECONDS * 0.6)
    ensemble.network.heal(first.host, ADDRESS[0])
    ensemble.run(2.0)
    assert first.new_events() == [LeadershipSuspended, LeadershipGained]
    assert second.new_events() == []


@pytest.mark.parametrize("seconds", [1.0, 1.2 * SESSION_SECONDS])
def test_sessions_survive_a_short_outage_of_all_servers(seconds) -> None:
    """The longer outage is like the wait for a new leader of ZooKeeper, whose machine is off."""
    ensemble, first, second = leader_and_standby()
    ensemble.service.stop_servers()
    ensemble.run(seconds)
    ensemble.service.start_servers()
    ensemble.run(2.0)
    assert first.new_events() == [LeadershipSuspended, LeadershipGained]
    assert second.new_events() == []


def test_a_frozen_leader_detects_its_expired_session_by_its_own_clock() -> None:
    ensemble, first, second = leader_and_standby()
    first.clock.pause()
    ensemble.run(60.0)
    assert (first.new_events(), second.new_events()) == ([], [LeadershipGained])
    first.clock.resume()
    assert first.new_events() == [LeadershipLost]
    ensemble.run(2.0)
    assert first.new_events() == [LeaderSeen]

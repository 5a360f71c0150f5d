"""Two embedded masters contend in ZooKeeper; the detector and the Mesos adapter follow."""

import http.client
import json
import queue
import threading
import time
import uuid
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from etcdmesos.adapters.mesos.framework import FrameworkDescription
from etcdmesos.adapters.mesos.master_detection import ZooKeeperMaster
from etcdmesos.adapters.mesos.scheduler import MesosScheduler
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.cluster.state.commands import Subscribe
from etcdmesos.cluster.state.events import Disconnected, Event, OffersReceived, Subscribed
from etcdmesos.local_mesos.embedded import running
from tests.local_mesos.embedded.scheduler import get_json
from tests.support import real_zookeeper
from tests.support.free_ports import is_listening
from tests.support.waiting import TimedOut, until

pytestmark = pytest.mark.real


def post(address: str, path: str, body: object) -> http.client.HTTPResponse:
    connection = http.client.HTTPConnection(address, timeout=30)
    connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
    response = connection.getresponse()
    response.read()
    connection.close()
    return response


def test_a_framework_follows_the_leading_master(tmp_path: Path) -> None:
    """After each failover the framework resubscribes with the same ID and gets offers."""
    url = ZooKeeperUrl.parse(real_zookeeper.shared_servers(1).url(f"/mesos-{uuid.uuid4().hex}"))
    session = ZooKeeperSession(url, timeout_seconds=4.0)
    detector = ZooKeeperMaster(session, url.path)
    detector.start()
    events: queue.SimpleQueue[Event] = queue.SimpleQueue()
    framework = FrameworkDescription(name="etcd-test", user="root", failover_timeout_seconds=60.0)
    scheduler = MesosScheduler(detector=detector, framework=framework, post=events.put)
    detector.on_change(scheduler.master_changed)
    try:
        with running(
            tmp_path, agents=2, master_port=0, agent_port=0, zk=str(url), masters=2
        ) as mesos:
            framework_id, addresses = "", []
            for _ in range(3):
                leader = mesos.master
                until(
                    lambda leader=leader: detector.leader_address() == leader,
                    "the detector finds the leader",
                )  # type: ignore[misc]
                subscribed = subscribe(scheduler, events, framework_id)
                assert framework_id in ("", subscribed.framework_id)
                framework_id = subscribed.framework_id
                addresses.append(leader)
                wait_for_event(events, OffersReceived)
                post(
                    mesos.control.removeprefix("http://"),
                    "/control/master/failover",
                    {"recovery": 0},
                )
                wait_for_event(events, Disconnected)
                # The former leader now redirects to its successor.
                response = post(leader, "/api/v1/scheduler", {})
                assert response.status == 307
                assert response.headers["location"] == f"//{mesos.master}/api/v1/scheduler"
            assert len(set(addresses)) == 2
            assert addresses[0] == addresses[2]  # the two masters take turns
    finally:
        scheduler.close()
        detector.close()
        session.close()


def test_masters_whose_sessions_expired_are_registered_again(tmp_path: Path) -> None:
    """The master that the detector then finds either leads or redirects to the leader."""
    path = f"/mesos-{uuid.uuid4().hex}"
    servers = real_zookeeper.shared_servers(1)
    url, line = ZooKeeperUrl.parse(servers.url(path)), real_zookeeper.Line(servers.addresses)
    session = ZooKeeperSession(url, timeout_seconds=4.0)
    detector = ZooKeeperMaster(session, url.path)
    detector.start()
    masters = {"zk": line.url(path), "masters": 2, "master_port": 0}
    try:
        with running(tmp_path, agents=1, agent_port=0, **masters) as mesos:
            assert detector.wait(60.0) == mesos.master
            line.cut()
            until(lambda: detector.leader_address() is None, "the sessions expire")
            line.mend()
            until(lambda: detector.leader_address() is not None, "a master leads again")
            leader = detector.leader_address() or ""
            if leader != mesos.master:
                location = post(leader, "/api/v1/scheduler", {}).headers["location"]
                assert location == f"//{mesos.master}/api/v1/scheduler"
    finally:
        detector.close()
        session.close()
        line.close()


def subscribe(
    scheduler: MesosScheduler, events: queue.SimpleQueue[Event], framework_id: str
) -> Subscribed:
    """Subscribe until the master accepts.  A newly elected master responds with 503."""
    answers: list[Event] = []

    def subscribed() -> bool:
        scheduler.submit(Subscribe(framework_id=framework_id))
        while not isinstance(event := events.get(timeout=60.0), Subscribed | Disconnected):
            pass
        answers.append(event)
        return isinstance(event, Subscribed)

    until(subscribed, f"subscribed: {answers}")
    assert isinstance(answers[-1], Subscribed)
    return answers[-1]


def wait_for_event(events: queue.SimpleQueue[Event], kind: type[Event]) -> None:
    seen: list[Event] = []
    while not seen or not isinstance(seen[-1], kind):
        try:
            seen.append(events.get(timeout=60.0))
        except queue.Empty:
            raise TimedOut(f"no {kind.__name__}, only {seen}") from None


def test_a_killed_master_stays_in_zookeeper_until_its_session_expires(tmp_path: Path) -> None:
    """A killed master counts as the leader until its session expires after 2 s, as in Mesos.

    An agent that is still trying to register with it must move on to its successor.
    """
    url = ZooKeeperUrl.parse(real_zookeeper.shared_servers(1).url(f"/mesos-{uuid.uuid4().hex}"))
    session = ZooKeeperSession(url, timeout_seconds=4.0)
    detector = ZooKeeperMaster(session, url.path)
    detector.start()
    try:
        masters = {"zk": str(url), "masters": 2, "master_port": 0}
        with running(
            tmp_path, agents=1, agent_port=0, registration_backoff=1.5, **masters
        ) as mesos:
            first, control = mesos.master, mesos.control.removeprefix("http://")
            assert detector.wait(60.0) == first
            failing_over = threading.Thread(
                target=post, args=(control, "/control/master/failover", {"session": 2.0})
            )
            began = time.monotonic()
            failing_over.start()
            until(lambda: refuses_connections(first), "the first master is down")
            detected = detector.leader_address()
            assert detected == first or time.monotonic() - began >= 2.0
            until(lambda: detector.leader_address() not in (None, first), "the other master leads")
            assert time.monotonic() - began >= 2.0
            failing_over.join(30)
            until(lambda: len(get_json(mesos.master, "/state")["slaves"]) == 1, "the agent is back")
    finally:
        detector.close()
        session.close()


def refuses_connections(address: str) -> bool:
    host, port = address.split(":")
    return not is_listening(host, int(port))


def test_embedded_masters_refuse_a_zookeeper_path_that_other_masters_use(tmp_path: Path) -> None:
    """Two groups of masters could not share a leader, so the second group fails to start.

    `stale_client` leaves the znode of a dead master for 1 s.  The third group waits for it to
    vanish.
    """
    servers = real_zookeeper.shared_servers(1)
    url = servers.url(f"/mesos-{uuid.uuid4().hex}")
    options = {"agents": 1, "master_port": 0, "agent_port": 0, "zk": url}
    with running(tmp_path / "one", **options) as mesos:
        with (
            pytest.raises(OSError, match="use a different path"),
            running(tmp_path / "two", **options),
        ):
            pass
        assert not refuses_connections(mesos.master)
    stale_client = KazooClient(hosts=url.removeprefix("zk://").partition("/")[0])
    stale_client.start()
    try:
        info = {"address": {"ip": "127.0.0.1", "port": int(mesos.master.rpartition(":")[2])}}
        path = url.rpartition("/")[2]
        stale_client.create(
            f"/{path}/json.info_", json.dumps(info).encode(), ephemeral=True, sequence=True
        )
        session_end = threading.Timer(1.0, stale_client.stop)
        session_end.start()
        with running(tmp_path / "three", **options) as restarted:
            assert not session_end.is_alive()
            assert not refuses_connections(restarted.master)
    finally:
        stale_client.stop()
        stale_client.close()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"masters": 2}, "2 masters need zk="),
        ({"masters": 0}, "masters must be between 1 and 5"),
        ({"zk": "h:2181/mesos"}, "zk must be zk://"),
        ({"zk": "zk://h:2181"}, "zk must be zk://"),
        ({"zk": "zk://me:secret@h/mesos"}, "without credentials"),
    ],
)
def test_bad_options_are_rejected_without_showing_a_password(
    tmp_path: Path, options: dict[str, object], message: str
) -> None:
    with pytest.raises(ValueError, match=message) as caught, running(tmp_path, **options):
        pass
    assert "secret" not in str(caught.value)

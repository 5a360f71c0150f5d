"""ReadMasterState ends in the state of the leading master, or in a failure that says why."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.master_reading import StateLimits
from etcdmesos.adapters.mesos.state_reader import MasterStateReader
from etcdmesos.cluster.state.commands import ReadAgents, ReadMasterState
from etcdmesos.cluster.state.events import AgentsRead, CommandFailed, MasterStateRead
from tests.adapters.mesos.conftest import Posted
from tests.adapters.mesos.scripted_master import Peer, Script, ScriptedMaster

CAPTURES = Path(__file__).parents[2] / "data" / "mesos-captures"
EMPTY = json.dumps({"slaves": [], "frameworks": []}).encode()
READ = ReadMasterState(subscription=1)

ReaderFactory = Callable[..., MasterStateReader]


@pytest.fixture
def new_reader(master: ScriptedMaster, posted: Posted) -> Iterator[ReaderFactory]:
    readers: list[MasterStateReader] = []

    def make(limits: StateLimits | None = None, address: str = "") -> MasterStateReader:
        readers.append(
            MasterStateReader(
                detector=FixedMaster(address or master.address),
                framework_name="life",
                post=posted,
                limits=limits,
            )
        )
        return readers[-1]

    yield make
    for reader in readers:
        reader.close()


def requested_paths(master: ScriptedMaster) -> list[str]:
    return [request.path for request in master.requests]


def serve_only_at(path: str, body: bytes) -> Script:
    def script(peer: Peer) -> None:
        if peer.request.path == path:
            peer.answer("200 OK", body, "Content-Type: application/json")
        else:
            peer.answer("404 Not Found", b"404 Not Found.")

    return script


@pytest.mark.parametrize("path", ["/state", "/master/state", "/state.json"])
def test_the_reader_falls_back_to_older_state_paths_on_404(
    master: ScriptedMaster, posted: Posted, new_reader: ReaderFactory, path: str
) -> None:
    master.on_get = serve_only_at(path, EMPTY)
    new_reader().submit(READ)
    assert posted.next(MasterStateRead).state.frameworks == ()
    assert requested_paths(master)[-1] == path


def test_a_state_captured_from_a_real_master_is_parsed(
    master: ScriptedMaster, posted: Posted, new_reader: ReaderFactory
) -> None:
    """The capture is the response of a master with five agents and the active framework "life"."""
    raw = (CAPTURES / "get_state_running.txt").read_bytes().split(b"<<< RESPONSE\n", 1)[1]
    head, _, body = raw.replace(b"\r\n", b"\n").partition(b"\n\n")
    master.on_get = lambda peer: peer.send(head.replace(b"\n", b"\r\n") + b"\r\n\r\n" + body)
    new_reader().submit(READ)
    state = posted.next(MasterStateRead).state
    assert len(state.registered_agents) == 5
    [framework] = [f for f in state.frameworks if f.active]
    assert framework.name == "life"
    assert framework.tasks


def test_a_followers_redirect_to_the_leader_is_followed(
    master: ScriptedMaster, posted: Posted, new_reader: ReaderFactory
) -> None:
    follower = ScriptedMaster()
    location = f"Location: //{master.address}/master/state"
    follower.on_get = lambda peer: peer.answer("307 Temporary Redirect", b"", location)
    master.on_get = serve_only_at("/state", EMPTY)
    try:
        new_reader(address=follower.address).submit(READ)
        posted.next(MasterStateRead)
    finally:
        follower.close()


def test_a_redirect_loop_fails_after_three_redirects(
    master: ScriptedMaster, posted: Posted, new_reader: ReaderFactory
) -> None:
    location = f"Location: //{master.address}/master/state"
    master.on_get = lambda peer: peer.answer("307 Temporary Redirect", b"", location)
    new_reader().submit(READ)
    assert "redirected more than 3 times" in posted.next(CommandFailed).reason
    assert len(requested_paths(master)) == 4


@pytest.mark.parametrize(
    ("script", "message"),
    [
        (lambda peer: peer.answer("404 Not Found", b"no"), "answered 404: no"),
        (lambda peer: peer.answer("401 Unauthorized"), "answered 401"),
        (lambda peer: peer.answer("503 Service Unavailable", b"recovering"), "recovering"),
        (lambda peer: peer.answer("307 Temporary Redirect"), "redirected to ''"),
        (lambda peer: peer.answer("200 OK", b"<html>"), "cannot be read"),
        (lambda peer: peer.answer("200 OK", b"[" * 200_000), "cannot be read"),
        (lambda peer: peer.answer("200 OK", b"[]"), "cannot be read"),
        (lambda peer: peer.answer("200 OK", b'{"slaves":[],"frameworks":[7]}'), "cannot be read"),
        (lambda peer: peer.answer("200 OK", b'{"slaves":[]}'), "KeyError('frameworks')"),
        (lambda peer: peer.send(b""), "no answer"),
        (lambda peer: peer.send(b"garbage\r\n\r\n"), "no answer"),
        (
            lambda peer: peer.send(b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{"),
            "after 1 bytes",
        ),
        (lambda peer: peer.answer("200 OK", b" " * 2000), "larger than 1000 bytes"),
    ],
)
def test_a_failed_read_of_the_masters_state_is_reported_with_its_reason(
    master: ScriptedMaster, posted: Posted, new_reader: ReaderFactory, script: Script, message: str
) -> None:
    """A read changes nothing, so its outcome is never unknown."""
    master.on_get = script
    limit = 1000 if "larger" in message else 1_000_000
    new_reader(StateLimits(body_bytes=limit)).submit(READ)
    assert message in posted.next(CommandFailed).reason
    posted.assert_no_more_events(0.05)


def test_a_silent_or_trickling_master_times_out(
    master: ScriptedMaster, posted: Posted, new_reader: ReaderFactory
) -> None:

    def trickle(peer: Peer) -> None:
        peer.send(b"HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n")
        while not peer._stopping.wait(0.05) and not posted.all:
            peer.send(b" ")

    for script in (Peer.hold, trickle):
        posted.all.clear()
        master.on_get = script
        new_reader(StateLimits(seconds=0.3)).submit(READ)
        posted.next(CommandFailed)


def test_a_refused_connection_fails_the_read(posted: Posted, new_reader: ReaderFactory) -> None:
    new_reader(address="127.0.0.1:1").submit(READ)
    assert "connection refused" in posted.next(CommandFailed).reason


def test_closing_fails_running_queued_and_later_reads(
    master: ScriptedMaster, posted: Posted, new_reader: ReaderFactory
) -> None:
    master.on_get = Peer.hold
    reader = new_reader()
    reader.submit(READ)
    reader.submit(READ)
    master.wait_for("GET")
    reader.close()
    reader.submit(READ)
    for _ in range(3):
        posted.next(CommandFailed)
    posted.assert_no_more_events()


@pytest.mark.parametrize(
    ("flags", "minute", "outstanding"),
    [
        ({}, 9, 1),
        ({}, 11, 0),
        ({"agent_reregister_timeout": "0.5hrs"}, 29, 1),
        ({"slave_reregister_timeout": "0.5hrs"}, 29, 1),
    ],
)
def test_a_recovered_agent_is_expected_only_until_the_masters_timeout(
    master, posted, new_reader, flags, minute, outstanding
):
    """The master was elected at the Unix time 0.5, and responds `minute` minutes later.

    Its timeout is 10 minutes unless `flags` set one.  `recovered_slaves` alone is not enough,
    because Mesos never drops an agent from it once the agent is marked gone.
    """
    state = json.loads(EMPTY) | {"elected_time": 0.5, "flags": flags, "recovered_slaves": [{}]}
    date = f"Date: Thu, 01 Jan 1970 00:{minute:02}:00 GMT"
    master.on_get = lambda peer: peer.answer("200 OK", json.dumps(state).encode(), date)
    new_reader().submit(READ)
    assert posted.next(MasterStateRead).state.outstanding_agents == outstanding


@pytest.mark.parametrize(
    ("path", "requests"),
    [("/slaves", ["/slaves"]), ("/state", ["/slaves", "/master/slaves", "/state"])],
)
def test_the_agents_are_read_without_the_tasks_if_the_master_has_a_path_for_that(
    master: ScriptedMaster,
    new_reader: ReaderFactory,
    posted: Posted,
    path: str,
    requests: list[str],
) -> None:
    """The master serves only `path`, so the reader must fall back to /state if /slaves gives 404.

    `withheld` has the agents that Mesos does not offer to this framework: here S0, for its GPU.
    """
    agents = {"slaves": [{"id": "S0", "resources": {"gpus": 1}}]}
    body = agents if path == "/slaves" else {**agents, "frameworks": []}
    master.on_get = serve_only_at(path, json.dumps(body).encode())
    new_reader().submit(ReadMasterState(subscription=1, agents_only=True))
    event = posted.next(MasterStateRead)
    assert (event.agents_only, event.state.withheld) == (True, {"S0": "GPUs"})
    assert requested_paths(master) == requests


def test_agents_are_read_one_by_one_with_the_masters_time(
    master: ScriptedMaster, new_reader: ReaderFactory, posted: Posted
) -> None:
    """S1 is disconnected, and the master does not know S2."""
    agents = [
        {"id": "S0", "hostname": "a", "reregistered_time": 946684790.5},
        {"id": "S1", "hostname": "b", "active": False},
    ]
    body = json.dumps({"slaves": agents}).encode()
    master.on_get = lambda peer: peer.answer("200 OK", body, "Date: Sat, 01 Jan 2000 00:00:00 GMT")
    new_reader().submit(ReadAgents(agent_ids=("S0", "S1", "S2"), subscription=1))
    event = posted.next(AgentsRead)
    assert [(a.id, event.master_time - a.reregistered_at) for a in event.agents] == [("S0", 9.5)]
    assert requested_paths(master) == [f"/slaves?slave_id=S{number}" for number in range(3)]


OWN_STATE = {"id": "S0", "hostname": "a", "frameworks": [{"executors": []}]}
HIDDEN_ROLE = {"resources": {"cpus": 4}, "unreserved_resources": {"cpus": 3.9}}


@pytest.mark.parametrize(
    ("status", "state", "own_reserved"),
    [
        ("200 OK", OWN_STATE, ()),
        ("200 OK", OWN_STATE | {"id": "S9"}, None),
        ("200 OK", OWN_STATE | HIDDEN_ROLE, None),
        ("200 OK", {}, None),
        ("401 Unauthorized", {}, None),
    ],
    ids=["answers", "another agent", "ACLs", "no agent", "refuses"],
)
def test_an_agents_own_list_counts_only_if_it_is_whole_and_its_own(
    master, new_reader, posted, status, state, own_reserved
):
    """The one server is both master and agent."""
    port = int(master.address.rpartition(":")[2])
    agent = {"id": "S0", "hostname": "a", "pid": f"slave(1)@{master.address}", "port": port}
    listed = {"slaves": [agent | {"reregistered_time": 1.0}]}
    answers = iter([("200 OK", listed), (status, state)])

    def answer(peer):
        line, body = next(answers)
        peer.answer(line, json.dumps(body).encode())

    master.on_get = answer
    new_reader().submit(ReadAgents(agent_ids=("S0",), subscription=1))
    assert [each.own_reserved for each in posted.next(AgentsRead).agents] == [own_reserved]

"""ReadMasterState ends in the state of the leading master, or in a failure that says why."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.master_reading import StateLimits
from etcdmesos.adapters.mesos.state_reader import MasterStateReader
from etcdmesos.cluster.state.commands import ReadMasterState
from etcdmesos.cluster.state.events import CommandFailed, MasterStateRead
from tests.adapters.mesos.conftest import Posted
from tests.adapters.mesos.scripted_master import Peer, Script, ScriptedMaster

CAPTURES = Path(__file__).parents[2] / "data" / "mesos-captures"
EMPTY = json.dumps({"slaves": [], "frameworks": []}).encode()
READ = ReadMasterState(subscription=1)

Reader = Callable[..., MasterStateReader]


@pytest.fixture
def reader(master: ScriptedMaster, posted: Posted) -> Iterator[Reader]:
    made: list[MasterStateReader] = []

    def make(limits: StateLimits | None = None, address: str = "") -> MasterStateReader:
        made.append(
            MasterStateReader(
                detector=FixedMaster(address or master.address),
                framework_name="life",
                post=posted,
                limits=limits,
            )
        )
        return made[-1]

    yield make
    for one in made:
        one.close()


def paths(master: ScriptedMaster) -> list[str]:
    return [request.path for request in master.requests]


def on_path(path: str, body: bytes) -> Script:
    def script(peer: Peer) -> None:
        if peer.request.path == path:
            peer.answer("200 OK", body, "Content-Type: application/json")
        else:
            peer.answer("404 Not Found", b"404 Not Found.")

    return script


@pytest.mark.parametrize("path", ["/state", "/master/state", "/state.json"])
def test_the_reader_falls_back_to_older_state_paths_on_404(
    master: ScriptedMaster, posted: Posted, reader: Reader, path: str
) -> None:
    master.on_get = on_path(path, EMPTY)
    reader().submit(READ)
    assert posted.next(MasterStateRead).state.frameworks == ()
    assert paths(master)[-1] == path


def test_a_state_captured_from_a_real_master_is_parsed(
    master: ScriptedMaster, posted: Posted, reader: Reader
) -> None:
    raw = (CAPTURES / "get_state_running.txt").read_bytes().split(b"<<< RESPONSE\n", 1)[1]
    head, _, body = raw.replace(b"\r\n", b"\n").partition(b"\n\n")
    master.on_get = lambda peer: peer.send(head.replace(b"\n", b"\r\n") + b"\r\n\r\n" + body)
    reader().submit(READ)
    state = posted.next(MasterStateRead).state
    assert len(state.registered_agents) == 5
    [framework] = [f for f in state.frameworks if f.active]
    assert framework.name == "life"
    assert framework.tasks


def test_a_followers_redirect_to_the_leader_is_followed(
    master: ScriptedMaster, posted: Posted, reader: Reader
) -> None:
    follower = ScriptedMaster()
    location = f"Location: //{master.address}/master/state"
    follower.on_get = lambda peer: peer.answer("307 Temporary Redirect", b"", location)
    master.on_get = on_path("/state", EMPTY)
    try:
        reader(address=follower.address).submit(READ)
        posted.next(MasterStateRead)
    finally:
        follower.close()


def test_a_redirect_loop_fails_after_three_redirects(
    master: ScriptedMaster, posted: Posted, reader: Reader
) -> None:
    location = f"Location: //{master.address}/master/state"
    master.on_get = lambda peer: peer.answer("307 Temporary Redirect", b"", location)
    reader().submit(READ)
    assert "redirected more than 3 times" in posted.next(CommandFailed).reason
    assert len(paths(master)) == 4


@pytest.mark.parametrize(
    ("script", "said"),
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
    master: ScriptedMaster, posted: Posted, reader: Reader, script: Script, said: str
) -> None:
    """A read changes nothing, so its outcome is never unknown."""
    master.on_get = script
    limit = 1000 if "larger" in said else 1_000_000
    reader(StateLimits(body_bytes=limit)).submit(READ)
    assert said in posted.next(CommandFailed).reason
    posted.nothing_more(0.05)


def test_a_silent_or_trickling_master_times_out(
    master: ScriptedMaster, posted: Posted, reader: Reader
) -> None:

    def trickle(peer: Peer) -> None:
        peer.send(b"HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n")
        while not peer._stopping.wait(0.05) and not posted.all:
            peer.send(b" ")

    for script in (Peer.hold, trickle):
        posted.all.clear()
        master.on_get = script
        reader(StateLimits(seconds=0.3)).submit(READ)
        posted.next(CommandFailed)


def test_a_refused_connection_fails_the_read(posted: Posted, reader: Reader) -> None:
    reader(address="127.0.0.1:1").submit(READ)
    assert "connection refused" in posted.next(CommandFailed).reason


def test_closing_fails_running_queued_and_later_reads(
    master: ScriptedMaster, posted: Posted, reader: Reader
) -> None:
    master.on_get = Peer.hold
    state = reader()
    state.submit(READ)
    state.submit(READ)
    master.wait_for("GET")
    state.close()
    state.submit(READ)
    for _ in range(3):
        posted.next(CommandFailed)
    posted.nothing_more()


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
    master, posted, reader, flags, minute, outstanding
):
    """Mesos never drops an agent from this list once it is marked gone."""
    state = json.loads(EMPTY) | {"elected_time": 0.5, "flags": flags, "recovered_slaves": [{}]}
    date = f"Date: Thu, 01 Jan 1970 00:{minute:02}:00 GMT"
    master.on_get = lambda peer: peer.answer("200 OK", json.dumps(state).encode(), date)
    reader().submit(READ)
    assert posted.next(MasterStateRead).state.outstanding_agents == outstanding


@pytest.mark.parametrize(
    ("path", "requests"),
    [("/slaves", ["/slaves"]), ("/state", ["/slaves", "/master/slaves", "/state"])],
)
def test_the_agents_are_read_without_the_tasks_if_the_master_has_a_path_for_that(
    master: ScriptedMaster, reader: Reader, posted: Posted, path: str, requests: list[str]
) -> None:
    agents = {"slaves": [{"id": "S0", "resources": {"gpus": 1}}]}
    body = agents if path == "/slaves" else {**agents, "frameworks": []}
    master.on_get = on_path(path, json.dumps(body).encode())
    reader().submit(ReadMasterState(subscription=1, agents_only=True))
    event = posted.next(MasterStateRead)
    assert (event.agents_only, event.state.withheld) == (True, {"S0": "GPUs"})
    assert paths(master) == requests

"""What operators do to Mesos and to programs, while clients write."""

from __future__ import annotations

import http.client
import json
import shutil
import time
import zipfile
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from tests.end_to_end.proxies import Proxy
from tests.end_to_end.schedulers import VERSION
from tests.end_to_end.stand import BIN, get
from tests.end_to_end.writer import Writer, lost_revisions
from tests.support.real_etcd import binary

ELECTION = 10.0
"""Seconds that a client may wait for a leader on a busy machine; an outage would be far longer."""


def another_executor(folder: Path) -> Path:
    """One that does the same, and has another hash."""
    copy = folder / "etcd-mesos-executor"
    shutil.copy(BIN / copy.name, copy)
    with zipfile.ZipFile(copy, "a") as archive:
        archive.comment = b"another one"
    return copy


@contextmanager
def writing(through: Proxy) -> Iterator[None]:
    """A client writes twenty times a second.  It never fails for longer than an election takes,
    and finds all that was acknowledged."""
    through.put("key", "once it is there")
    with Writer([through.url]) as writer:
        yield
        writer.wait_for(1)
    assert writer.longest_pause() < ELECTION
    assert sum(failure.seconds for failure in writer.failures) < ELECTION, writer.failures
    assert lost_revisions([writer], through.url) == []


def drain(master: str, agent_id: str, *, mark_gone: bool = False) -> None:
    """DRAIN_AGENT: Mesos asks all tasks there to end at once; and the agent never returns."""
    asked = {
        "agent_id": {"value": agent_id},
        "max_grace_period": {"nanoseconds": 10**9},
        "mark_gone": mark_gone,
    }
    post(master, "/api/v1", {"type": "DRAIN_AGENT", "drain_agent": asked})


def drained(master: str) -> list[str]:
    """The ids of the agents on which no task is left."""
    agents = json.loads(get(master, "/slaves")[1])["slaves"]
    return [a["id"] for a in agents if (a.get("drain_info") or {}).get("state") == "DRAINED"]


def reactivate(master: str, agent_id: str) -> None:
    """After it was drained: it gets tasks again."""
    asked = {"agent_id": {"value": agent_id}}
    post(master, "/api/v1", {"type": "REACTIVATE_AGENT", "reactivate_agent": asked})


def schedule_maintenance(master: str, machine: Mapping[str, str]) -> None:
    """Have it go down in two minutes, for an hour."""
    start = time.time_ns() + 120 * 10**9
    window = {
        "machine_ids": [machine],
        "unavailability": {
            "start": {"nanoseconds": start},
            "duration": {"nanoseconds": 3600 * 10**9},
        },
    }
    post(master, "/maintenance/schedule", {"windows": [window]})


def answers_to_maintenance(master: str) -> list[str]:
    """What frameworks say of machines that are to go down."""
    machines = json.loads(get(master, "/maintenance/status")[1]).get("draining_machines", [])
    return [one["status"] for machine in machines for one in machine.get("statuses", [])]


def post(master: str, path: str, body: Mapping[str, Any]) -> None:
    """Ask a master for something that it may take some moments to do."""
    connection = http.client.HTTPConnection(master, timeout=20)
    with closing(connection):
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        answer = connection.getresponse()
        assert answer.status in (200, 202), answer.read()


def broken_etcd(folder: Path) -> Path:
    """One that tells its version, and does not start."""
    made = folder / "broken" / "etcd"
    made.parent.mkdir()
    version = f'[ "$1" = --version ] && exec {binary(VERSION)} --version'
    made.write_text(f"#!/bin/sh\n{version}\necho out of order >&2\nexit 1\n")
    made.chmod(0o755)
    return made

"""Operator actions on Mesos and on the executables, and a client that writes during them."""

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

MAX_ELECTION_SECONDS = 10.0
"""Seconds that a client may wait for a leader on a busy machine; an outage would be far longer."""


def executor_with_new_hash(folder: Path) -> Path:
    """Return a copy of the executor that behaves the same but has a different hash."""
    copy = folder / "etcd-mesos-executor"
    shutil.copy(BIN / copy.name, copy)
    with zipfile.ZipFile(copy, "a") as archive:
        archive.comment = b"another one"
    return copy


@contextmanager
def assert_writes_continue(proxy: Proxy) -> Iterator[None]:
    """Write through the proxy twenty times a second during the block.

    Assert that writes fail for no longer than an election, and that no acknowledged write is lost.
    """
    proxy.put("key", "once it is there")
    with Writer([proxy.url]) as writer:
        yield
        writer.wait_for(1)
    assert writer.longest_pause() < MAX_ELECTION_SECONDS
    assert sum(failure.seconds for failure in writer.failures) < MAX_ELECTION_SECONDS, (
        writer.failures
    )
    assert lost_revisions([writer], proxy.url) == []


def drain(master: str, agent_id: str, *, mark_gone: bool = False) -> None:
    """Send DRAIN_AGENT, which kills all the agent's tasks.  `mark_gone` also retires the agent."""
    request = {
        "agent_id": {"value": agent_id},
        "max_grace_period": {"nanoseconds": 10**9},
        "mark_gone": mark_gone,
    }
    post_to_master(master, "/api/v1", {"type": "DRAIN_AGENT", "drain_agent": request})


def drained_agents(master: str) -> list[str]:
    """Return the IDs of the agents that have finished draining."""
    agents = json.loads(get(master, "/slaves")[1])["slaves"]
    return [a["id"] for a in agents if (a.get("drain_info") or {}).get("state") == "DRAINED"]


def reactivate(master: str, agent_id: str) -> None:
    """Let a drained agent run tasks again."""
    request = {"agent_id": {"value": agent_id}}
    post_to_master(master, "/api/v1", {"type": "REACTIVATE_AGENT", "reactivate_agent": request})


def schedule_maintenance(master: str, machine: Mapping[str, str]) -> None:
    """Schedule an hour of maintenance for `machine`, starting in two minutes."""
    start = time.time_ns() + 120 * 10**9
    window = {
        "machine_ids": [machine],
        "unavailability": {
            "start": {"nanoseconds": start},
            "duration": {"nanoseconds": 3600 * 10**9},
        },
    }
    post_to_master(master, "/maintenance/schedule", {"windows": [window]})


def maintenance_responses(master: str) -> list[str]:
    """Return the frameworks' responses to the inverse offers for draining machines."""
    machines = json.loads(get(master, "/maintenance/status")[1]).get("draining_machines", [])
    return [response["status"] for machine in machines for response in machine.get("statuses", [])]


def post_to_master(master: str, path: str, body: Mapping[str, Any]) -> None:
    """POST `body` to the master, which must accept it but may apply it asynchronously."""
    connection = http.client.HTTPConnection(master, timeout=20)
    with closing(connection):
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        assert response.status in (200, 202), response.read()


def broken_etcd(folder: Path) -> Path:
    """Create a fake etcd that prints its version but fails to start, and return its path."""
    path = folder / "broken" / "etcd"
    path.parent.mkdir()
    print_version = f'[ "$1" = --version ] && exec {binary(VERSION)} --version'
    path.write_text(f"#!/bin/sh\n{print_version}\necho out of order >&2\nexit 1\n")
    path.chmod(0o755)
    return path

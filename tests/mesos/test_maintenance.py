"""The maintenance schedule as the master sends it."""

from __future__ import annotations

import json
import math

import pytest

from etcdmesos.mesos.offers import MachineWindow, ScheduleParser, Unavailability

HOUR = {"start": {"nanoseconds": 60 * 10**9}, "duration": {"nanoseconds": 3600 * 10**9}}
FOR_EVER = {"start": {"nanoseconds": 60 * 10**9}}


def read(body: bytes) -> tuple[MachineWindow, ...]:
    """Parse `body` as a schedule, one byte at a time."""
    reading = ScheduleParser()
    for byte in body:
        reading.feed(bytes([byte]))
    return reading.result()


def test_a_maintenance_schedule_is_parsed_into_a_window_for_each_machine() -> None:
    """A window without a duration never ends."""
    windows = [
        {"machine_ids": [{"hostname": "node1", "ip": "10.0.0.1"}], "unavailability": HOUR},
        {"machine_ids": [{"hostname": "node2"}, {"ip": "10.0.0.3"}], "unavailability": FOR_EVER},
    ]
    for_ever = Unavailability(start=60.0, end=math.inf)
    assert read(json.dumps({"windows": windows}).encode()) == (
        MachineWindow(
            hostname="node1", ip="10.0.0.1", window=Unavailability(start=60.0, end=3660.0)
        ),
        MachineWindow(hostname="node2", window=for_ever),
        MachineWindow(ip="10.0.0.3", window=for_ever),
    )
    assert read(b"{}") == ()


@pytest.mark.parametrize("body", [b"", b"[]", b'{"windows": [{"machine_ids": [{}]}]}'])
def test_a_malformed_schedule_is_rejected(body: bytes) -> None:
    with pytest.raises((KeyError, TypeError, ValueError)):
        read(body)


def test_a_machine_matches_an_agent_if_every_given_field_matches() -> None:
    """Host names are case-insensitive."""
    window = Unavailability(start=0.0, end=1.0)
    assert MachineWindow(hostname="Node1", window=window).matches_agent("node1", "10.0.0.1")
    assert MachineWindow(ip="10.0.0.1", window=window).matches_agent("node1", "10.0.0.1")
    assert not MachineWindow(hostname="node1", ip="10.0.0.2", window=window).matches_agent(
        "node1", "10.0.0.1"
    )
    assert not MachineWindow(window=window).matches_agent("node1", "10.0.0.1")

"""The maintenance schedule as the master sends it."""

import json
import math

import pytest

from etcdmesos.mesos.offers import MachineWindow, ScheduleParser, Unavailability

HOUR = {"start": {"nanoseconds": 60 * 10**9}, "duration": {"nanoseconds": 3600 * 10**9}}
FOREVER = {"start": {"nanoseconds": 60 * 10**9}}


def parse_schedule(body: bytes) -> tuple[MachineWindow, ...]:
    """Parse `body` as a schedule, one byte at a time."""
    parser = ScheduleParser()
    for byte in body:
        parser.feed(bytes([byte]))
    return parser.result()


def test_a_maintenance_schedule_is_parsed_into_a_window_for_each_machine() -> None:
    """Both windows start at 60 s.  `HOUR` lasts 3600 s, and `FOREVER` has no duration."""
    windows = [
        {"machine_ids": [{"hostname": "node1", "ip": "10.0.0.1"}], "unavailability": HOUR},
        {"machine_ids": [{"hostname": "node2"}, {"ip": "10.0.0.3"}], "unavailability": FOREVER},
    ]
    forever = Unavailability(start=60.0, end=math.inf)
    assert parse_schedule(json.dumps({"windows": windows}).encode()) == (
        MachineWindow(
            hostname="node1", ip="10.0.0.1", window=Unavailability(start=60.0, end=3660.0)
        ),
        MachineWindow(hostname="node2", window=forever),
        MachineWindow(ip="10.0.0.3", window=forever),
    )
    assert parse_schedule(b"{}") == ()


@pytest.mark.parametrize("body", [b"", b"[]", b'{"windows": [{"machine_ids": [{}]}]}'])
def test_a_malformed_schedule_is_rejected(body: bytes) -> None:
    with pytest.raises((KeyError, TypeError, ValueError)):
        parse_schedule(body)


def test_a_machine_matches_an_agent_if_every_given_field_matches() -> None:
    """Host names are case-insensitive."""
    window = Unavailability(start=0.0, end=1.0)
    assert MachineWindow(hostname="Node1", window=window).matches_agent("node1", "10.0.0.1")
    assert MachineWindow(ip="10.0.0.1", window=window).matches_agent("node1", "10.0.0.1")
    assert not MachineWindow(hostname="node1", ip="10.0.0.2", window=window).matches_agent(
        "node1", "10.0.0.1"
    )
    assert not MachineWindow(window=window).matches_agent("node1", "10.0.0.1")

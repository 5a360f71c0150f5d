"""Unit tests of the embedded Mesos' RecordIO, resources and status update streams."""

import random
from typing import Any

import pytest

from etcdmesos.local_mesos.model import offers, resources, tasks, validation
from etcdmesos.local_mesos.model.messages import StatusUpdate, StatusUpdateManager
from etcdmesos.local_mesos.model.process import Daemon
from etcdmesos.local_mesos.model.resources import Resources, format_duration
from etcdmesos.mesos import json_text
from etcdmesos.simulation.engine.clock import Clock

Json = dict[str, Any]


def test_recordio_decodes_the_same_records_however_the_bytes_are_split() -> None:
    records = [b"", b"x", b"\n1\n", bytes(range(256)) * 20, b"12345"]
    stream = b"".join(json_text.encode_record(record) for record in records)
    rng = random.Random(7)
    for _ in range(200):
        decoder = json_text.RecordIoDecoder()
        decoded: list[bytes] = []
        position = 0
        while position < len(stream):
            step = rng.choice([1, 2, 3, 50, 4000])
            decoded += decoder.feed(stream[position : position + step])
            position += step
        assert decoded == records


def test_recordio_frames_as_mesos_does() -> None:
    """A frame is the record's length, a newline and the record."""
    assert json_text.encode_record(b'{"type":"HEARTBEAT"}') == b'20\n{"type":"HEARTBEAT"}'


@pytest.mark.parametrize(
    "garbage", [b"\n", b"x\n", b"-1\n", b"1 \nx", b"9" * 21, b"1.5\nx", b"9" * 13 + b"\n"]
)
def test_recordio_refuses_a_bad_length(garbage: bytes) -> None:
    """An overlong length is refused even before its newline arrives."""
    with pytest.raises(ValueError, match="record"):
        json_text.RecordIoDecoder().feed(garbage)


def agent_resources() -> Resources:
    return Resources({"cpus": 1000, "mem": 1024000}, {"ports": ((31000, 31099),)})


def test_resource_arithmetic_has_no_rounding_errors() -> None:
    """Scalars are stored in thousandths, so `part` has 0.1 of the agent's 1 CPU.

    The rest does not contain `part`, because its two ports are taken.
    """
    rest = agent_resources()
    part = Resources({"cpus": 100, "mem": 32000}, {"ports": ((31005, 31006),)})
    for _ in range(1000):
        rest = rest - part
        assert rest.scalar("cpus") == 0.9
        assert not rest.contains(part)
        rest = rest + part
        assert rest == agent_resources()


def test_resources_print_as_mesos_does() -> None:
    """The agent has 1 CPU, 1024 MB of memory and the ports 31000 to 31099.

    `describe` has the format of TASK_ERROR messages, and `summary` that of /state.
    """
    assert resources.describe(agent_resources(), "*") == (
        "ports(allocated: *):[31000-31099]; cpus(allocated: *):1; mem(allocated: *):1024"
    )
    remaining = agent_resources() - Resources({}, {"ports": ((31005, 31006),)})
    assert resources.summary(remaining)["ports"] == "[31000-31004, 31007-31099]"


def test_unreserved_resources_do_not_contain_reserved_ones() -> None:
    """The agent has 1 unreserved CPU.  Parsing also rejects a resource of type SET."""
    reserved = [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.5}, "role": "r"}]
    assert not agent_resources().contains(resources.parse(reserved))
    with pytest.raises(ValueError, match="SET"):
        resources.parse([{"name": "zone", "type": "SET"}])


def test_disk_and_ports_alone_are_not_offered() -> None:
    """An offer needs CPUs or memory, and `agent_resources` has both."""
    assert offers.is_allocatable(agent_resources())
    assert not offers.is_allocatable(Resources({"disk": 10**9}, {"ports": ((1, 9),)}))


def status(uuid: str, state: str = "TASK_RUNNING") -> Json:
    return tasks.status("t", state, uuid=uuid)


def test_a_status_update_is_resent_until_acknowledged_before_the_next_is_sent() -> None:
    """Task "t" of framework "f" has two updates, with the UUIDs "a" and "b".

    Update "a" is resent with the task's latest state until it is acknowledged.  The interval starts
    at 10 s, and doubles up to 600 s.
    """
    clock, sent = Clock(), []

    def send(update: StatusUpdate) -> None:
        sent.append((clock.now, update.status["uuid"], update.latest_state))

    updates = StatusUpdateManager(Daemon(clock), send, {}, 10.0, 600.0)
    updates.resume()
    updates.add("f", status("a"))
    updates.add("f", status("b", "TASK_FINISHED"))
    clock.run_until(2000.0)
    assert [when for when, _, _ in sent] == [0, 10, 30, 70, 150, 310, 630, 1230, 1830]
    assert {(uuid, latest) for _, uuid, latest in sent[1:]} == {("a", "TASK_FINISHED")}
    # An acknowledgement of "b" is ignored while "a" is pending.
    assert updates.acknowledge("f", "t", "b") is None
    assert updates.acknowledge("f", "t", "a") == status("a")
    assert sent[-1] == (2000.0, "b", "TASK_FINISHED")
    assert updates.acknowledge("f", "t", "b")
    clock.run_until(4000.0)
    # Nothing was sent after the last acknowledgement.
    assert sent[-1][0] == 2000.0


def test_offers_from_different_agents_cannot_be_accepted_together() -> None:
    """Offers from the same agent can be accepted together."""
    offers = {"o1": "s1", "o2": "s1", "o3": "s2"}
    assert validation.offers_error(["o1", "o2"], offers) is None
    error = validation.offers_error(["o1", "o3"], offers)
    assert error is not None
    assert error.startswith("Aggregated offers must belong to one single agent")


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(4, "4secs"), (900, "15mins"), (0.5, "500ms"), (2.5, "2.5secs"), (86400, "1days")],
)
def test_durations_print_as_mesos_does(seconds: float, text: str) -> None:
    """The unit is the largest one that leaves no remainder."""
    assert format_duration(seconds) == text

"""The real and the embedded Mesos report and reconcile the results of operations alike.

The simulated Mesos has the embedded one's rules.
"""

import base64
import time
import uuid
from collections.abc import Iterator
from email.utils import parsedate_to_datetime
from pathlib import Path

import pytest

from tests.local_mesos.contract.reserving import ROLE, Reserver, cpus, read_agent
from tests.local_mesos.contract.stands import EmbeddedStand, ProcessStand, RealStand
from tests.local_mesos.embedded.scheduler import get_json, request
from tests.support.real_mesos import needed
from tests.support.waiting import until

REAL = pytest.param(RealStand, id="real", marks=[pytest.mark.real, needed])
with_short_pings = pytest.mark.parametrize("short_pings", [True], ids=["short_pings"])


@pytest.fixture
def short_pings() -> bool:
    return False


@pytest.fixture(params=[REAL, pytest.param(EmbeddedStand, id="embedded")])
def stand(
    request: pytest.FixtureRequest, short_pings: bool, tmp_path: Path
) -> Iterator[ProcessStand]:
    started = request.param(1, short_pings, tmp_path)
    yield started
    started.close()


@pytest.fixture
def scheduler(stand: ProcessStand) -> Iterator[Reserver]:
    with Reserver(stand.master) as subscribed:
        yield subscribed


def test_a_result_is_repeated_until_it_is_acknowledged(stand, scheduler):
    offer = scheduler.wait_for_unused_offer()
    scheduler.operate(offer, "RESERVE", cpus(), "one")
    result = scheduler.next_result()
    assert result == {
        "operation_id": {"value": "one"},
        "state": "OPERATION_FINISHED",
        "agent_id": offer["agent_id"],
        "uuid": {"value": result["uuid"]["value"]},
    }
    assert scheduler.next_result() == result
    stand.restart(1)
    assert scheduler.next_result() == result

    scheduler.acknowledge_result({**result, "uuid": {"value": another_uuid()}})
    assert scheduler.ask("one", offer["agent_id"]) == "OPERATION_FINISHED"
    scheduler.acknowledge_result(result)
    assert scheduler.ask("one", offer["agent_id"]) == "OPERATION_UNKNOWN"


def another_uuid() -> str:
    return base64.b64encode(uuid.uuid4().bytes).decode()


def test_an_acknowledgement_needs_an_agent_and_a_uuid(scheduler):
    call = {"operation_id": {"value": "one"}, "uuid": another_uuid()}
    status, text = scheduler.call("ACKNOWLEDGE_OPERATION_STATUS", **call)
    assert (status, text.endswith(b"Expecting 'agent_id' to be present")) == (400, True)
    call |= {"agent_id": {"value": "S0"}, "uuid": "AAAA"}
    status, text = scheduler.call("ACKNOWLEDGE_OPERATION_STATUS", **call)
    assert (status, text.endswith(b"Not a valid UUID")) == (400, True)


def test_a_rejected_operation_is_reported_once_without_its_agent(scheduler):
    offer = scheduler.wait_for_unused_offer()
    scheduler.operate(offer, "UNRESERVE", cpus(), "not reserved")
    scheduler.operate(offer, "RESERVE", cpus(), "used offer")
    for name in ("not reserved", "used offer"):
        result = scheduler.next_result()
        message = result.pop("message")
        assert result == {"operation_id": {"value": name}, "state": "OPERATION_ERROR"}
    assert message.startswith("Operation attempted with invalid offers: Offer ")
    assert scheduler.ask("used offer", offer["agent_id"]) == "OPERATION_UNKNOWN"


def test_an_operation_that_the_agent_never_got_is_dropped_and_undone(stand, scheduler):
    offer = scheduler.wait_for_unused_offer()
    stand.pause(1)
    scheduler.operate(offer, "RESERVE", cpus(), "one")
    assert scheduler.ask("one", offer["agent_id"]) == "OPERATION_PENDING"
    assert ROLE in scheduler.agent()["reserved_resources_full"]
    stand.restart(1)
    assert scheduler.next_result() == {
        "operation_id": {"value": "one"},
        "state": "OPERATION_DROPPED",
        "agent_id": offer["agent_id"],
    }
    assert scheduler.agent()["reserved_resources_full"] == {}
    assert scheduler.ask("one", offer["agent_id"]) == "OPERATION_UNKNOWN"


def test_a_new_master_learns_of_an_operation_from_its_agent(stand, scheduler):
    offer = scheduler.wait_for_unused_offer()
    scheduler.operate(offer, "RESERVE", cpus(), "one")
    result = scheduler.next_result()
    stand.kill(1)
    stand.fail_over()
    until(lambda: get_json(stand.master, "/slaves")["recovered_slaves"], "the master has recovered")
    until(lambda: scheduler.call("REVIVE")[0] != 503, "the master takes calls")
    scheduler.subscribe()
    assert scheduler.ask("one", offer["agent_id"]) == "OPERATION_RECOVERING"
    stand.restart(1)
    assert scheduler.next_result() == result
    assert scheduler.ask("one", offer["agent_id"]) == "OPERATION_FINISHED"
    assert "reregistered_time" in scheduler.agent()


@with_short_pings
def test_an_operation_is_unreachable_with_its_agent_and_may_still_finish(stand, scheduler):
    offer = scheduler.wait_for_unused_offer()
    stand.pause(1)
    scheduler.operate(offer, "RESERVE", cpus(), "one")
    assert scheduler.next_result()["state"] == "OPERATION_UNREACHABLE"
    assert scheduler.ask("one", offer["agent_id"]) == "OPERATION_UNREACHABLE"
    stand.resume(1)
    assert scheduler.next_result()["state"] == "OPERATION_FINISHED"
    assert ROLE in scheduler.agent()["reserved_resources_full"]
    assert "reregistered_time" in scheduler.agent()


def test_an_operation_is_gone_with_its_agent(stand, scheduler):
    offer = scheduler.wait_for_unused_offer()
    stand.pause(1)
    scheduler.operate(offer, "RESERVE", cpus(), "one")
    stand.call_operator_api("MARK_AGENT_GONE", offer["agent_id"]["value"])
    assert scheduler.next_result()["state"] == "OPERATION_GONE_BY_OPERATOR"
    assert scheduler.ask("one", offer["agent_id"]) == "OPERATION_GONE_BY_OPERATOR"
    assert scheduler.ask("one", {"value": "no-such-agent"}) == "OPERATION_UNKNOWN"


def test_an_agent_that_has_registered_again_lists_the_same_reservations_as_the_master(
    stand, scheduler
):
    scheduler.operate(scheduler.wait_for_unused_offer(), "RESERVE", cpus(), "one")
    scheduler.acknowledge_result(scheduler.next_result())
    assert read_agent(stand.master).own_reserved is None
    stand.restart(1)
    until(lambda: scheduler.agent().get("reregistered_time"), "it registers again")
    listed = until(lambda: (read := read_agent(stand.master)).own_reserved and read, "it answers")
    assert listed.own_reserved == listed.reserved


def test_the_master_shows_when_an_agent_last_registered_again(stand, scheduler):
    agent = scheduler.agent()
    assert "reregistered_time" not in agent
    assert "AGENT_OPERATION_FEEDBACK" in agent["capabilities"]
    stand.restart(1)
    first = until(lambda: scheduler.agent().get("reregistered_time"), "it registers again")
    stand.restart(1)
    until(lambda: scheduler.agent()["reregistered_time"] > first, "it registers once more")

    _, headers, _ = request(stand.master, "GET", f"/slaves?slave_id={agent['id']}")
    assert parsedate_to_datetime(headers["date"]).timestamp() == pytest.approx(time.time(), abs=30)
    listed = get_json(stand.master, f"/slaves?slave_id={agent['id']}")["slaves"]
    assert [each["id"] for each in listed] == [agent["id"]]
    assert get_json(stand.master, "/slaves?slave_id=another")["slaves"] == []

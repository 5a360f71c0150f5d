"""Streams captured from a real master are decoded into the right events."""

from collections import Counter

import pytest

from etcdmesos.cluster.state.commands import Subscribe
from etcdmesos.cluster.state.events import (
    AgentLost,
    Disconnected,
    Event,
    FrameworkRefused,
    OfferRescinded,
    OffersReceived,
    Subscribed,
    TaskUpdated,
)
from etcdmesos.mesos.tasks import TaskState
from tests.adapters.mesos.conftest import Posted, SchedulerFactory
from tests.adapters.mesos.samples import CAPTURES
from tests.adapters.mesos.scripted_master import ScriptedMaster


def replay_capture(
    name: str, master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> list[Event]:
    """Replay the captured stream `name` to a scheduler, and return the posted events."""
    raw = (CAPTURES / name).read_bytes()
    master.on_subscribe = lambda peer: peer.send(raw)
    new_scheduler(master.address).submit(Subscribe(framework_id=""))
    first = last = posted.next(Event)
    while isinstance(first, Subscribed) and not isinstance(last, Disconnected):
        last = posted.next(Event)
    posted.assert_no_more_events(0.05)
    return posted.all


def test_a_whole_framework_lifetime_is_decoded_without_skipping_an_event(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The capture has a real master's offers and updates, until another scheduler takes over.

    `replay_capture` sends it to the adapter, and returns the events. life.console.txt describes the
    run.
    """
    events = replay_capture("stream_life.raw", master, new_scheduler, posted)
    raw = (CAPTURES / "stream_life.raw").read_bytes()
    counts = Counter(type(event) for event in events)
    assert events[0] == Subscribed(
        framework_id="d558b78c-d632-4e2f-83f8-db3f1fcd699c-0005",
        master=master.address,
        webui_url="http://127.0.0.1:1",
    )
    assert counts[OffersReceived] == raw.count(b'{"type":"OFFERS"')
    assert counts[TaskUpdated] == raw.count(b'{"type":"UPDATE"')
    assert counts[TaskUpdated] > 20
    refused, disconnected = events[-2:]
    assert refused == FrameworkRefused(message="Framework failed over")
    assert disconnected == Disconnected(reason="the master sent ERROR: Framework failed over")
    assert not [record for record in caplog.records if record.message.startswith("skipped")]


def test_a_returning_agents_task_goes_from_unreachable_to_running(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The capture is a real master's stream while an agent is cut off and then returns.

    Mesos sends RESCIND on the disconnect, then UNREACHABLE and FAILURE, and finally RUNNING.
    """
    events = replay_capture("stream_ha_partition_aware.raw", master, new_scheduler, posted)
    kinds = [type(event) for event in events]
    states = [event.status.state for event in events if isinstance(event, TaskUpdated)]
    assert OfferRescinded in kinds or AgentLost in kinds
    assert TaskState.UNREACHABLE in states
    after = states[states.index(TaskState.UNREACHABLE) :]
    assert TaskState.RUNNING in after
    assert kinds[-1] is Disconnected


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("stream_sub_torn_down.raw", "Framework has been removed"),
        ("stream_sub_bad_role.raw", "not a valid role"),
    ],
)
def test_a_real_masters_rejection_of_the_framework_is_reported_exactly_once(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted, name: str, message: str
) -> None:
    [event] = replay_capture(name, master, new_scheduler, posted)
    assert isinstance(event, FrameworkRefused)
    assert message in event.message

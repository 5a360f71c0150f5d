"""Tests of the adapter's side effects: threads, signals, logs, secrets and TEARDOWN."""

import logging
import os
import signal
import subprocess
import sys
import threading
import time
import tracemalloc

import pytest

from etcdmesos.adapters.mesos.connection import Limits, Subscription
from etcdmesos.adapters.mesos.events import SubscriptionEvents
from etcdmesos.adapters.mesos.http import Credentials
from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.scheduler import MesosScheduler
from etcdmesos.adapters.mesos.state_reader import MasterStateReader
from etcdmesos.cluster.state.commands import ReadMasterState, Revive, Subscribe
from etcdmesos.cluster.state.events import (
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Disconnected,
    Event,
    Subscribed,
)
from etcdmesos.errors import BadUsage
from tests.adapters.mesos.conftest import FRAMEWORK, Posted, SchedulerFactory
from tests.adapters.mesos.scripted_master import Peer, ScriptedMaster, subscribe_and_hold

SUBSCRIBE_NEW = Subscribe(framework_id="")
SECRET = "pässwört-5up3r"


def adapter_threads() -> list[str]:
    return [t.name for t in threading.enumerate() if t.name.startswith("mesos-")]


def test_importing_the_mesos_adapter_installs_no_signal_or_log_handler() -> None:
    """pymesos installs a SIGINT handler and a log handler, and the adapter removes both."""
    program = (
        "import signal, logging\n"
        "before = signal.getsignal(signal.SIGINT)\n"
        "import etcdmesos.adapters.mesos.scheduler\n"
        "assert signal.getsignal(signal.SIGINT) is before\n"
        "assert logging.getLogger('pymesos').handlers == []\n"
        "assert not logging.getLogger('pymesos.process').isEnabledFor(logging.ERROR)\n"
    )
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)


def test_importing_the_mesos_adapter_keeps_the_programs_own_sigint_handler() -> None:
    """This holds even if other code imported pymesos first."""
    program = (
        "import signal\n"
        "mine = lambda *_: None\n"
        "signal.signal(signal.SIGINT, mine)\n"
        "import pymesos\n"
        "import etcdmesos.adapters.mesos.scheduler\n"
        "assert signal.getsignal(signal.SIGINT) is mine\n"
    )
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)


def test_the_adapters_threads_are_named_daemon_threads_that_exit_when_it_is_closed(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted
) -> None:
    """Closing takes seconds at most, posts one Disconnected and sends no TEARDOWN."""
    assert sorted(adapter_threads()) == ["mesos-calls", "mesos-subscription"]
    assert all(t.daemon for t in threading.enumerate() if t.name.startswith("mesos-"))
    begin = time.monotonic()
    subscribed.close()
    assert time.monotonic() - begin < 15
    assert adapter_threads() == []
    assert posted.next(Disconnected).reason == "the Mesos adapter was closed"
    subscribed.close()
    posted.assert_no_more_events()
    assert master.types() == ["SUBSCRIBE"]


def test_closing_the_adapter_reports_an_outcome_for_every_pending_command(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted
) -> None:
    """The master never answers, so the first REVIVE is in progress, and its outcome is unknown.

    The two queued calls and the later one fail.  One Disconnected is for the subscription, and one
    for the later Subscribe.
    """
    master.on_call = Peer.hold
    for _ in range(3):
        subscribed.submit(Revive())
    master.wait_for("REVIVE")
    begin = time.monotonic()
    subscribed.close()
    assert time.monotonic() - begin < 15
    subscribed.submit(Revive())
    subscribed.submit(SUBSCRIBE_NEW)
    kinds = sorted(type(posted.next(Event)).__name__ for _ in range(6))
    assert kinds == sorted([*["CommandFailed"] * 3, "CommandUnknown", *["Disconnected"] * 2])
    assert master.types() == ["SUBSCRIBE", "REVIVE"]
    posted.assert_no_more_events()


@pytest.mark.parametrize("script", [Peer.hold, lambda peer: peer.subscribed()])
def test_closing_while_subscribing_disconnects_once_and_leaves_no_thread(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted, script: object
) -> None:
    master.on_subscribe = script  # type: ignore[assignment]
    scheduler = new_scheduler(master.address)
    scheduler.submit(SUBSCRIBE_NEW)
    master.wait_for("SUBSCRIBE")
    scheduler.close()
    assert adapter_threads() == []
    assert sum(isinstance(event, Disconnected) for event in posted.all) == 1


def test_closing_the_adapter_reports_a_queued_subscribe_as_disconnected(
    new_scheduler: SchedulerFactory, master: ScriptedMaster, posted: Posted
) -> None:
    scheduler = new_scheduler(master.address)
    scheduler.submit(SUBSCRIBE_NEW)
    scheduler.close()
    assert isinstance(posted.all[-1], Disconnected)
    assert adapter_threads() == []


def test_stopping_a_subscription_never_tears_down_the_framework(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """pymesos sends TEARDOWN on `stop(failover=False)`, which would kill all members.

    The master must receive only the SUBSCRIBE, even with an event handler that raises.
    """

    class FailingEvents(SubscriptionEvents):
        def processHeartBeat(self, driver: object) -> None:  # noqa: N802
            raise SystemError("as bad as it gets")

    def script(peer: Peer) -> None:
        peer.subscribed()
        peer.event({"type": "HEARTBEAT"})
        peer.hold()

    master.on_subscribe = script
    subscription = Subscription(
        detector=FixedMaster(master.address),
        framework=FRAMEWORK,
        framework_id="",
        credentials=None,
        events=FailingEvents(posted, lambda _ids: None),
        limits=Limits(),
    )
    subscription.start()
    posted.next(Subscribed)
    subscription.stop(failover=False)
    subscription.join(60)
    posted.next(Disconnected)
    assert master.types() == ["SUBSCRIBE"]
    assert adapter_threads() == []


def test_an_internal_error_does_not_interrupt_the_main_thread(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """pymesos raises SIGINT in the main thread on any exception.

    The adapter posts Disconnected.
    """
    interrupted: list[int] = []

    class Detector:
        def leader_address(self) -> str | None:
            raise SystemError("broken")

        def no_leader_reason(self) -> str:
            return ""

    before = signal.signal(signal.SIGINT, lambda number, _: interrupted.append(number))
    try:
        scheduler = MesosScheduler(detector=Detector(), framework=FRAMEWORK, post=posted)
        scheduler.submit(SUBSCRIBE_NEW)
        posted.next(Disconnected)
        scheduler.close()
        time.sleep(0)  # a pending signal would be handled here
    finally:
        signal.signal(signal.SIGINT, before)
    assert interrupted == []


def test_principal_and_secret_go_as_basic_authorization(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """SUBSCRIBE, calls and state reads all carry the header, encoded as UTF-8."""
    credentials = Credentials(principal="etcd", secret=SECRET)
    scheduler = new_scheduler(master.address, credentials=credentials)
    scheduler.submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    scheduler.submit(Revive())
    posted.next(CommandDone)
    reader = MasterStateReader(
        detector=FixedMaster(master.address),
        framework_name="f",
        post=posted,
        credentials=credentials,
    )
    reader.submit(ReadMasterState(subscription=1))
    posted.next(CommandFailed)  # the scripted master serves no state
    reader.close()
    sent = [request.headers["authorization"] for request in master.requests]
    # This is the base64 of "etcd:" and `SECRET`, which has non-ASCII letters.
    assert sent == ["Basic ZXRjZDpww6Rzc3fDtnJ0LTV1cDNy"] * len(master.requests)
    assert len(sent) == 3


def test_the_secret_appears_in_no_log_event_or_repr(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Subscriptions and calls fail in several ways, and a principal with a colon is rejected.

    None of the resulting texts may have the secret, either plain or in base64.
    """
    caplog.set_level(logging.DEBUG)
    credentials = Credentials(principal="etcd", secret=SECRET)
    scheduler = new_scheduler(
        master.address, credentials=credentials, limits=Limits(call_seconds=0.2)
    )
    for script in (
        lambda peer: peer.answer("401 Unauthorized"),
        lambda peer: peer.send(b"garbage"),
        subscribe_and_hold,
    ):
        master.on_subscribe = script
        scheduler.submit(SUBSCRIBE_NEW)
        posted.next(Event)
    for call in (lambda peer: peer.answer("403 Forbidden"), Peer.hold, lambda _peer: None):
        master.on_call = call
        scheduler.submit(Revive())
        assert isinstance(posted.next(Event), CommandFailed | CommandUnknown)
    with pytest.raises(BadUsage) as caught:
        Credentials(principal="et:cd", secret=SECRET)
    encoded = credentials.authorization().removeprefix("Basic ")
    logged = [f"{record.getMessage()} {record.__dict__}" for record in caplog.records]
    texts = [repr(credentials), repr(scheduler), str(caught.value), repr(posted.all), *logged]
    for text in texts:
        assert SECRET not in text
        assert encoded not in text


def test_variable_details_are_logged_as_fields_and_not_in_the_message_text(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Variable parts go into the log record's fields."""
    caplog.set_level(logging.DEBUG)
    scheduler = new_scheduler(master.address)
    scheduler.submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    scheduler.close()
    ended = [record for record in caplog.records if record.msg == "Mesos subscription ended"]
    assert [record.__dict__["reason"] for record in ended] == ["the Mesos adapter was closed"]


def test_many_refused_subscriptions_leak_no_threads_descriptors_or_memory(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """Threads, descriptors and memory stay where they are over hundreds of refused attempts."""
    master.on_subscribe = lambda peer: peer.answer("503 Service Unavailable")
    scheduler = new_scheduler(master.address)

    def subscribe_and_count_descriptors(count: int) -> int:
        for _ in range(count):
            scheduler.submit(SUBSCRIBE_NEW)
            posted.next(Disconnected)
        return len(_open_descriptors())

    before = subscribe_and_count_descriptors(50)
    tracemalloc.start()
    try:
        size = tracemalloc.get_traced_memory()[0]
        assert subscribe_and_count_descriptors(200) <= before + 2
        grown = tracemalloc.get_traced_memory()[0] - size
    finally:
        tracemalloc.stop()
    assert grown < 4_000_000, grown
    assert len(adapter_threads()) <= 2


def _open_descriptors() -> list[str]:
    return os.listdir("/proc/self/fd")

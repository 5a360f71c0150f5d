"""Timed waits follow the monotonic clock, on any build of Python."""

import queue
import signal
import threading
import time
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path

import pytest

from etcdmesos.statemachine import waiting
from etcdmesos.statemachine.ports import NoRecord
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Exit, Step
from tests.support import wall_clock_waits
from tests.support.waiting import LIMIT

SECONDS = 0.2


def run_until_a_timer_fires():
    def step(is_set, _event, now):
        commands = (Exit(status=0),) if is_set else ()
        return Step(model=True, commands=commands, wake_at=now + SECONDS)

    Runtime(step, False, NoRecord()).run()


WAITS = {
    "event": lambda: threading.Event().wait(SECONDS),
    "semaphore": lambda: threading.Semaphore(0).acquire(timeout=SECONDS),
    "queue": lambda: queue.Queue().get(timeout=SECONDS),
    "future": lambda: Future().result(SECONDS),
    "join": lambda: waiting.join(threading.main_thread(), SECONDS),
    "runtime": run_until_a_timer_fires,
}


@wall_clock_waits.needed
@pytest.mark.parametrize("kind", WAITS)
def test_a_timeout_lasts_its_time_without_a_deadline_on_the_wall_clock(kind):
    waiting.use_monotonic_waits()

    def wait():
        with suppress(queue.Empty, TimeoutError):
            WAITS[kind]()

    thread, started_at = threading.Thread(target=wait, daemon=True), time.monotonic()
    thread.start()
    while thread.is_alive() and time.monotonic() < started_at + LIMIT:
        assert not wall_clock_waits.waits_by_wall_clock(Path(f"/proc/self/task/{thread.native_id}"))
        time.sleep(0.01)
    assert not thread.is_alive()
    assert time.monotonic() - started_at >= SECONDS


@pytest.mark.parametrize("timeout", [None, LIMIT, 1e18])
def test_another_thread_ends_a_wait(timeout):
    waiting.use_monotonic_waits()
    event = threading.Event()
    threading.Timer(0.01, event.set).start()
    assert event.wait(timeout)


def test_a_signal_handler_runs_during_a_wait_and_can_end_it():
    doorbell = waiting.Doorbell()
    previous = signal.signal(signal.SIGUSR2, lambda *_: doorbell.ring())
    try:
        threading.Timer(0.05, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR2)).start()
        assert doorbell.wait(LIMIT)
    finally:
        signal.signal(signal.SIGUSR2, previous)


def test_several_rings_end_one_wait():
    doorbell = waiting.Doorbell()
    doorbell.ring()
    doorbell.ring()
    assert (doorbell.wait(0), doorbell.wait(0)) == (True, False)

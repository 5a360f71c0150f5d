"""Fixtures for a scripted master, scheduler adapters, and the events that they post."""

import queue
import threading
import time
from collections.abc import Iterator

import pytest

from etcdmesos.adapters.mesos.connection import Limits
from etcdmesos.adapters.mesos.framework import FrameworkDescription
from etcdmesos.adapters.mesos.http import Credentials
from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.scheduler import MesosScheduler
from etcdmesos.cluster.state.commands import Subscribe
from etcdmesos.cluster.state.events import Event, Subscribed
from tests.adapters.mesos.scripted_master import ScriptedMaster
from tests.support.waiting import TimedOut

FRAMEWORK = FrameworkDescription(
    name="etcd-demo", user="root", failover_timeout_seconds=3600.0, webui_url="http://127.0.0.1:1"
)


class Posted:
    """Collects posted events in place of the runtime, and lets a test wait for them."""

    def __init__(self) -> None:
        self.all: list[Event] = []
        self._queue: queue.Queue[Event] = queue.Queue()

    def __call__(self, event: Event, /) -> None:
        self.all.append(event)
        self._queue.put(event)

    def next[E: Event](self, kind: type[E], seconds: float = 60.0) -> E:
        """Wait for the next event, assert that it is a `kind`, and return it."""
        try:
            event = self._queue.get(timeout=seconds)
        except queue.Empty:
            raise TimedOut(f"no {kind.__name__} within {seconds} s: {self.all}") from None
        assert isinstance(event, kind), event
        return event

    def assert_no_more_events(self, seconds: float = 0.2) -> None:
        """Fail if another event arrives within `seconds`."""
        with pytest.raises(queue.Empty):
            raise AssertionError(f"unexpected {self._queue.get(timeout=seconds)}")


class SchedulerFactory:
    """A factory of scheduler adapters that closes them at the end of the test."""

    def __init__(self, posted: Posted) -> None:
        self._posted = posted
        self._schedulers: list[MesosScheduler] = []

    def __call__(
        self,
        address: str,
        *,
        limits: Limits | None = None,
        credentials: Credentials | None = None,
        framework: FrameworkDescription = FRAMEWORK,
    ) -> MesosScheduler:
        scheduler = MesosScheduler(
            detector=FixedMaster(address),
            framework=framework,
            post=self._posted,
            credentials=credentials,
            limits=limits,
        )
        self._schedulers.append(scheduler)
        return scheduler

    def close(self) -> None:
        for scheduler in self._schedulers:
            scheduler.close()


@pytest.fixture
def posted() -> Posted:
    return Posted()


@pytest.fixture
def master() -> Iterator[ScriptedMaster]:
    scripted = ScriptedMaster()
    yield scripted
    scripted.close()


@pytest.fixture
def new_scheduler(posted: Posted, master: ScriptedMaster) -> Iterator[SchedulerFactory]:
    # Depends on the master so that schedulers close first, as their connections hold it up.
    factory = SchedulerFactory(posted)
    yield factory
    factory.close()


@pytest.fixture
def subscribed(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> MesosScheduler:
    """Return a scheduler that is subscribed to a master that accepts every call."""
    scheduler = new_scheduler(master.address, limits=Limits(call_seconds=30.0))
    scheduler.submit(Subscribe(framework_id=""))
    posted.next(Subscribed)
    return scheduler


@pytest.fixture(autouse=True)
def _no_thread_left() -> Iterator[None]:
    before = set(threading.enumerate())
    yield
    deadline = time.monotonic() + 60
    while leaked := [t for t in threading.enumerate() if t not in before and t.is_alive()]:
        assert time.monotonic() < deadline, f"threads left: {leaked}"
        leaked[0].join(0.1)

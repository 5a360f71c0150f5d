"""Runs a scheduler's core and its admin interface, without Mesos or etcd."""

import http.client
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager

from attrs import define

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.admin.step_log import step_log
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.state.events import Event, LeaderSeen, StopAsked, TimerFired
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Step
from tests.cluster import make
from tests.support.memory_store import MemoryStore

TOKEN = "correct-horse-battery-staple"
TOKENS = {"alice": TOKEN, "bob": "incorrect-horse-battery-staple"}
HOLDER = "node-2, process 7, admin 127.0.0.1:1"
"""The active scheduler that a standby reports.  Nothing listens at its address."""


@define(eq=False)
class Scheduler:
    """A running scheduler of cluster "c", with its admin interface at `address`."""

    runtime: Runtime[Model, Record]
    address: str

    def http_request(
        self, method: str, path: str, body: str = "", headers: Mapping[str, str] | None = None
    ) -> tuple[int, str]:
        """Send a request to the admin interface, and return the response's status and body."""
        with closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            connection.request(method, path, body, dict(headers or {}))
            response = connection.getresponse()
            return response.status, response.read().decode()


@contextmanager
def scheduler(
    *, tokens: Mapping[str, str] = TOKENS, standby: bool = False, holder: str = HOLDER
) -> Iterator[Scheduler]:
    """Run a scheduler, and yield it once it has loaded its empty record.

    A `standby` is yielded once it knows that `holder` is active.
    """
    ready = threading.Event()

    events = EventLog()
    log_step = step_log(events)

    def watch(event: Event, before: Model, step: Step[Model, Record]) -> None:
        log_step(event, before, step)
        if step.model.store.loaded or isinstance(event, LeaderSeen):
            ready.set()

    controller = Controller()
    runtime: Runtime[Model, Record] = Runtime(
        step=controller.step,
        model=controller.start(make.settings(elected=standby)),
        store=MemoryStore(),
        clock=time.monotonic,
        on_step=watch,
    )
    operator = Operator(runtime.post)
    runtime.attach(operator)
    app = admin_app(
        lambda: (runtime.model, time.monotonic()),
        operator,
        tokens,
        events,
        tuple(controller.chart.definition.states),
        stalled_seconds=lambda: runtime.stalled_seconds,
    )
    server = HttpServer(app, "127.0.0.1", 0)
    server.start()
    thread = threading.Thread(target=runtime.run, args=(TimerFired(),))
    with closing(server):
        thread.start()
        if standby:
            runtime.post(LeaderSeen(holder=holder))
        try:
            assert ready.wait(60)
            yield Scheduler(runtime, f"127.0.0.1:{server.port}")
        finally:
            runtime.post(StopAsked())
            thread.join(60)
            assert not thread.is_alive()

"""What operators are told of the past, however many schedulers it took."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.admin.event_keeper import WRITE_INTERVAL, StoredEvents
from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.admin.step_log import entries_of_step
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.adapters.stores.history import FileHistory
from etcdmesos.cluster.state.events import ReplaceAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.simulation.facts import Fact, Stepped
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.world import World
from tests.support.browser import browser, needs_browser

HOUR = 3600.0
QUIET = Options(
    seed=1,
    agents=5,
    elected=False,
    session_timeout=600.0,
    probe_interval=300.0,
    ping_timeout=3600.0,
    write_pause=3600.0,
)
"""A day of it takes seconds."""


class ToldWorld(World):
    """Its schedulers note what happens, and keep it, as real ones do."""

    def __init__(self, options: Options, folder: Path) -> None:
        super().__init__(options)
        self.store = FileHistory(folder, "")
        self.told: dict[int, tuple[EventLog, StoredEvents]] = {}
        """By scheduler process."""
        self.kept_at = 0.0
        self.morning = datetime.now(UTC) - timedelta(days=1)
        self.shown: tuple[Model, float]
        """The last model, and the time on the clock that it knows."""

    def see(self, fact: Fact) -> None:
        super().see(fact)
        if not isinstance(fact, Stepped):
            return
        if fact.process not in self.told:
            log = EventLog()
            self.told[fact.process] = log, StoredEvents(log, self.store)
        log, kept = self.told[fact.process]
        self.shown = fact.step.model, fact.now
        at = self.morning + timedelta(seconds=self.clock.now)
        for happening in entries_of_step(log, fact.event, fact.before, fact.step, fact.now):
            log.add(happening, fact.now, at)
        if fact.step.model.may_change_record and self.clock.now >= self.kept_at + WRITE_INTERVAL:
            self.kept_at = self.clock.now
            kept.save()

    @property
    def events(self) -> EventLog:
        """As the scheduler that leads shows them."""
        return self.told[self.scheduler.process][0]


@pytest.fixture(scope="module")
def day(tmp_path_factory: pytest.TempPathFactory) -> ToldWorld:
    """One in which three schedulers were killed.  The first of them had taken an order."""
    world = ToldWorld(QUIET, tmp_path_factory.mktemp("history"))
    world.start()
    world.run(6 * HOUR)
    world.scheduler.post(ReplaceAsked(number=1, by="alice", member="etcd-1"))
    world.run(1.2)
    for _ in range(3):
        world.scheduler.kill()
        world.run(6 * HOUR - 1)
    assert len(world.told) == 4
    return world


def test_a_day_with_three_schedulers_killed_is_told_whole(day: ToldWorld) -> None:
    """By the fourth: each phase since the cluster began, and the end of an order that the first one
    took.  That schedulers came and went was no outage."""
    told = day.events.since(None)[0]
    times = [entry.time - day.morning for entry in told]
    assert times == sorted(times)
    assert times[0] < timedelta(minutes=1) < timedelta(hours=18) < times[-1]
    phases = [about for entry in told if "phase" in (about := entry.event.about)]
    assert [about["phase"] for about in phases[:2]] == ["bootstrapping", "healthy"]
    assert all(about.get("serving", True) for about in phases[1:])
    given, ended = (e.event.text for e in told if e.event.kind is HistoryKind.ORDER)
    assert given.startswith("alice requested replace (member etcd-1): etcd-1 will be removed once")
    assert (
        ended == "replace (member etcd-1), requested by alice, has ended: etcd-1 has been replaced"
    )
    assert day.events.unfinished_orders() == []


@needs_browser
def test_the_timeline_shows_that_day_whole(day: ToldWorld, tmp_path: Path) -> None:
    """Each bar begins where the one before it ends, and none says that clients failed."""
    model, now = day.shown
    begun = day.morning.timestamp() + day.clock.now - now
    model = evolve(model, settings=evolve(model.settings, wall_clock=begun))
    app = admin_app(lambda: (model, now), Operator(lambda _: None), {}, day.events, ("healthy",))
    server = HttpServer(app, "127.0.0.1", 0)
    server.start()
    with closing(server), browser(tmp_path) as window:
        window.open(f"http://127.0.0.1:{server.port}/")
        window.press("24 h")
        window.wait("document.querySelector('[aria-pressed=true]').innerText === '24 h'")
        window.wait("document.querySelector('.lane.availability text')")
        bars = window.run(
            """const lane = document.querySelector(".lane.availability");
            return [...lane.children].map((one) => [one.classList[0], ...["x", "width"].map(
                (name) => 100 * one.firstChild.getAttribute(name) / lane.clientWidth)]
            ).sort((a, b) => a[1] - b[1])"""
        )
        window.open("about:blank")
    assert bars[0][1] == 0
    for (_, x, width), (_, following, _) in pairwise([*bars, ["", 100.0, 0.0]]):
        assert x + width == pytest.approx(following, abs=0.25)  # the shortest are widened
    assert "bad" not in [kind for kind, _, _ in bars]
    assert sum(width for kind, _, width in bars if kind == "good") > 98

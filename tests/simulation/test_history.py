"""The event history stays complete across scheduler failovers."""

from contextlib import closing
from datetime import timedelta
from itertools import pairwise
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.cluster.state.events import ReplaceAsked
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.simulation.options import Options
from tests.simulation.world_with_history import WorldWithHistory
from tests.support.browser import browser, needs_browser

HOUR = 3600.0
DAY = pytest.param(24 * HOUR, id="day", marks=pytest.mark.slow)
QUIET = Options(
    seed=1,
    agents=5,
    elected=False,
    session_timeout=600.0,
    probe_interval=300.0,
    ping_timeout=3600.0,
    write_pause=3600.0,
)
"""Options with so little activity that a simulated day takes seconds."""


@pytest.fixture(scope="module")
def world(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> WorldWithHistory:
    """Simulate `request.param` seconds in which three schedulers are killed.

    The first has just accepted a request.
    """
    quarter = request.param / 4
    world = WorldWithHistory(QUIET, tmp_path_factory.mktemp("history"))
    world.start()
    world.run(quarter)
    world.scheduler.post(ReplaceAsked(number=1, by="alice", member="etcd-1"))
    world.run(1.2)
    for _ in range(3):
        world.scheduler.kill()
        world.run(quarter - 1)
    assert len(world.event_logs) == 4
    return world


@pytest.mark.parametrize("world", [DAY, pytest.param(HOUR, id="hour")], indirect=True)
def test_event_history_stays_complete_across_three_scheduler_failovers(
    world: WorldWithHistory,
) -> None:
    """In the fixture, alice asks the first scheduler to replace etcd-1.

    Schedulers are killed after each of the first three quarters of the run.  The fourth must show
    the whole history, with no outage.
    """
    entries = world.events.since(None)[0]
    times = [entry.time - world.started_at for entry in entries]
    assert times == sorted(times)
    # The entries reach from the first minute into the fourth scheduler's time.
    assert times[0] < timedelta(minutes=1) < timedelta(seconds=0.75 * world.clock.now) < times[-1]
    phases = [about for entry in entries if "phase" in (about := entry.event.about)]
    assert [about["phase"] for about in phases[:2]] == ["bootstrapping", "healthy"]
    assert all(about.get("serving", True) for about in phases[1:])
    request_text, result_text = (e.event.text for e in entries if e.event.kind is HistoryKind.ORDER)
    assert request_text.startswith(
        "alice requested replace (member etcd-1): etcd-1 will be removed once"
    )
    assert (
        result_text
        == "replace (member etcd-1), requested by alice, has ended: etcd-1 has been replaced"
    )
    assert world.events.unfinished_orders() == []


@needs_browser
@pytest.mark.parametrize("world", [DAY], indirect=True)
def test_web_ui_timeline_shows_no_gap_or_outage_for_scheduler_failovers(
    world: WorldWithHistory, tmp_path: Path
) -> None:
    """The fixture simulates a day in which three schedulers are killed."""
    model, now = world.latest_model
    wall_clock = world.started_at.timestamp() + world.clock.now - now
    model = evolve(model, settings=evolve(model.settings, wall_clock=wall_clock))
    app = admin_app(lambda: (model, now), Operator(lambda _: None), {}, world.events, ("healthy",))
    server = HttpServer(app, "127.0.0.1", 0)
    server.start()
    with closing(server), browser(tmp_path) as window:
        window.open(f"http://127.0.0.1:{server.port}/")
        window.press("24 h")
        window.wait("document.querySelector('[aria-pressed=true]').innerText === '24 h'")
        window.wait("document.querySelector('.lane.availability text')")
        bars = window.run(
            """const lane = document.querySelector(".lane.availability");
            return [...lane.children].map((bar) => [bar.classList[0], ...["x", "width"].map(
                (name) => 100 * bar.firstChild.getAttribute(name) / lane.clientWidth)]
            ).sort((a, b) => a[1] - b[1])"""
        )
        window.open("about:blank")
    # Each bar is [kind, left edge, width], in percent of the timeline.  No gap may be left.
    assert bars[0][1] == 0
    for (_, x, width), (_, following, _) in pairwise([*bars, ["", 100.0, 0.0]]):
        assert x + width == pytest.approx(following, abs=0.25)  # the shortest are widened
    assert "bad" not in [kind for kind, _, _ in bars]
    assert sum(width for kind, _, width in bars if kind == "good") > 98

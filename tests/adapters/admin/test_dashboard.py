"""The page at `/`, in a real browser, for clusters in scripted states."""

import json
import time
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from html import escape

import pytest
from attrs import evolve

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.member_logs import MemberLogs
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app, page
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from tests.adapters.admin.proxy_reports import proxy_header, report_as_proxies
from tests.adapters.mesos.sandbox_server import stub_sandboxes
from tests.cluster import make
from tests.cluster.stage import Stage
from tests.cluster.story_files import opening_directives
from tests.support.admin_stand import TOKEN, TOKENS, Scheduler, scheduler
from tests.support.browser import needs_browser
from tests.support.free_ports import free_port

pytestmark = pytest.mark.real

NOT_PROBED_YET = """given launched reseed_timeout=10
starting etcd-1 etcd-2 etcd-3
tick 70"""
"""The scheduler does not know yet which members are running."""
NO_QUORUM = """given healthy reseed_policy=timeout
etcd etcd-1 leader=none progress=lost
tick 20
unreachable etcd-2 etcd-3
running etcd-1 healthy=false
tick 20"""
RESEEDED = f"""{NO_QUORUM}
tick 230
report etcd-1 unheld snapshot=10
tick 0.01
report etcd-1 held commit=10 snapshot=10
tick 0.01
etcd etcd-1
seeded etcd-1
report etcd-1 seeded
tick 1"""
CLOSED = """given-logged
close
stopped
tick 3"""
RESTORING = """given healthy backups=yes
failed etcd-1 etcd-2 etcd-3
tick 30
restore"""
RESTARTED_WITHOUT_BACKUPS = """given healthy backups=yes
start size=3
record stored
subscribed fw-1
running etcd-1 etcd-2 etcd-3 reconciled
schedulers node1 node2:backup-url=s3://b"""
"""The active scheduler has lost its -backup-url, and the standby has one."""
EXTERNAL_MEMBER_ADDED = """given healthy
move-out x=http://x:2380
outcome done add x
tick 3"""
PAGE_STATE = "document.documentElement.dataset.state"
CONTAINS_TEXT = "document.getElementById('{}').innerText.includes(arguments[0])"


class Dashboard:
    """The admin interface of a scheduler, at the end of a story."""

    def __init__(self, story, logs=None):
        self.events, self.created_at = EventLog(), datetime.now(UTC)
        self.play(story)
        self.operator = Operator(self._step)
        self.measured = {"measurements": []}
        self.app = admin_app(
            *(lambda: self.snapshot, self.operator, TOKENS, self.events, ("healthy",)),
            logs=logs,
            measured=lambda: self.measured,
        )
        self.server = HttpServer(self.app, "127.0.0.1", 0)

    def play(self, story):
        """Play `story` and serve the resulting state."""
        stage = Stage()
        stage.play(story)
        self.snapshot = stage.model, stage.now

    def move_to_the_present(self):
        """Shift the story to the present, because the page uses the server's clock."""
        model, now = self.snapshot
        settings = evolve(model.settings, wall_clock=time.time() - now)
        self.snapshot = evolve(model, settings=settings), now

    def add_event(self, seconds_ago, kind, text="x", warning=False, **about):
        """Add an event that took place `seconds_ago`."""
        entry = HistoryEntry(kind=HistoryKind(kind), text=text, warning=warning, about=about)
        self.events.add(entry, 0.0, self.created_at - timedelta(seconds=seconds_ago))

    def add_availability_change(self, seconds_ago, state, noticed_after=0, **about):
        """Add a change of availability that took place `seconds_ago`."""
        since = (self.created_at - timedelta(seconds=seconds_ago)).isoformat()
        self.add_event(
            seconds_ago - noticed_after, "availability", state, state=state, since=since, **about
        )

    def _step(self, event):
        model, now = self.snapshot
        step = make.CONTROLLER.step(model, event, now)
        self.snapshot = step.model, now
        for command in step.commands:
            if isinstance(command, AnswerOperator):
                self.operator.submit(command)

    @property
    def url(self):
        return f"http://127.0.0.1:{self.server.port}/"

    def get(self, path):
        return Scheduler(None, f"127.0.0.1:{self.server.port}").http_request("GET", path)


@contextmanager
def serve_dashboard(story, logs=None):
    dashboard = Dashboard(story, logs)
    dashboard.server.start()
    with closing(dashboard.server):
        yield dashboard


@contextmanager
def open_dashboard(window, story, logs=None, prepare=lambda _: None, **appearance):
    """Open the page for `story`, and leave it before its server stops."""
    with serve_dashboard(story, logs) as dashboard:
        prepare(dashboard)
        window.open("about:blank")
        window.errors()  # discard those of earlier tests
        window.set_viewport(**appearance)
        window.open(dashboard.url)
        yield dashboard
        window.open("about:blank")


def confirm(window):
    """Press the dialog's main button, once its dry run has enabled it."""
    window.wait("document.querySelector('#dialog[open] button.do:enabled')")
    window.run("document.querySelector('button.do').click()")


@pytest.mark.ci
def test_only_the_dashboards_own_assets_are_served():
    """The page needs no other host.

    The part of the HTML before its first script has no http:// URL.  Files that are not assets,
    such as Python source, get 404.
    """
    with serve_dashboard("given healthy") as dashboard:
        status, html = dashboard.get("/")
        assert (status, "http://" in html.split("<script type=")[0]) == (200, False)
        assert dashboard.get("/dashboard/main.js")[0] == 200
        assert dashboard.get("/dashboard/style.css")[0] == 200
        for name in ("index.html", "__init__.py", "x.js", "..", "%00.js", "MAIN.JS"):
            assert dashboard.get(f"/dashboard/{name}")[0] == 404, name


@pytest.mark.ci
def test_the_page_shows_the_essential_status_without_javascript():
    """This helps in a terminal browser.  Text from events is escaped."""
    # In this story, the task of etcd-2 fails in a healthy cluster of three.
    stats = report.stats(*Dashboard("given healthy\nfailed etcd-2").snapshot)
    text = "</noscript><script>alert(1)</script>"
    event = {"time": "2026-12-21T03:00:00.000+00:00", "kind": "end", "text": text}
    html = page(stats, [event])
    assert "<p>etcd-2 is dead (TASK_FAILED)</p>" in html
    assert f"<p>etcd-1 at {stats['members'][0]['clientURL']}, serving</p>" in html
    assert f"<p>2026-12-21T03:00:00 end: {escape(text)}</p>" in html
    assert "<script>" not in html
    with serve_dashboard(NO_QUORUM) as dashboard:
        assert "<noscript><p>c: DOWN.  Clients may be unable to write" in dashboard.get("/")[1]


@needs_browser
@pytest.mark.parametrize(
    ("story", "urgency", "summary"),
    [
        ("given healthy", "good", "Tolerates 1 failure"),
        ("given healthy\nfailed etcd-2", "warning", "Tolerates no failure"),
        # Two of the three members are unreachable.
        (NO_QUORUM, "bad", "Clients may be unable to write"),
        ("given healthy\nfailed etcd-2 etcd-3", "bad", "Clients cannot write"),
        ("given healthy\nreplace etcd-2", "good", "Next: "),
        # An operator has closed the cluster for writes.
        (CLOSED, "planned", "read-only"),
        ("given healthy\nfailed etcd-1 etcd-2 etcd-3", "bad", "all members are dead"),
        (
            # All members respond to probes, and etcd-1 has raised a NOSPACE alarm.
            "given healthy\netcd etcd-1 etcd-2 etcd-3 nospace=etcd-1\ntick 3",
            "bad",
            "Clients cannot write: etcd has raised NOSPACE",
        ),
        ("given healthy\nunreachable etcd-2\ntick 5", "good", "Mesos cannot reach its agent"),
        # The scheduler has subscribed to Mesos, but has launched nothing.
        ("given connected", "planned", "Waiting for offers"),
        # The scheduler has just started, and has not loaded its record.
        ("start", "unknown", "Waiting for the record"),
        # The tasks have started, but no member has responded to a probe.
        (f"{NOT_PROBED_YET}\nrunning etcd-1", "unknown", "Cannot test writes"),
    ],
)
def test_the_page_shows_the_urgency_and_summary_of_each_state(window, story, urgency, summary):
    """Each story is a script of events that brings the scheduler into one state.

    `urgency` selects the page's colour.  It follows the verdict, so planned work is no warning.
    """
    with open_dashboard(window, story):
        assert window.wait("document.documentElement.dataset.state") == urgency
        window.wait("document.body.innerText.includes(arguments[0])", summary)
        assert window.errors() == []


@needs_browser
@pytest.mark.ci
def test_the_page_updates_without_a_reload(window):
    """If the scheduler stops answering, the page keeps the last status and shows its age."""
    with serve_dashboard("given healthy") as dashboard:
        window.open(dashboard.url)
        # A reload would clear this variable.
        window.run("window.same = true")
        dashboard.play("given healthy\nfailed etcd-2")
        dashboard.events.add(HistoryEntry(kind=HistoryKind.END, text="etcd-2 ended"), 0.0)
        window.wait(CONTAINS_TEXT.format("findings"), "etcd-2 is dead")
        window.wait(CONTAINS_TEXT.format("events"), "etcd-2 ended")
        dashboard.events.add(HistoryEntry(kind=HistoryKind.END, text="etcd-2 ended"), 0.0)
        window.wait(CONTAINS_TEXT.format("events"), "etcd-2 ended (2 times, last at ")
    window.wait(CONTAINS_TEXT.format("connection"), "No answer from the scheduler")
    assert window.run("return document.documentElement.dataset.state") == "unknown"
    assert window.run(f"return {CONTAINS_TEXT.format('members')}", "etcd-2")
    assert window.run("return window.same")


@needs_browser
def test_the_page_counts_down_to_the_automatic_reseed_after_quorum_loss(window):
    """In NO_QUORUM, two of three members are unreachable, and the reseed is over 3 min away.

    The story's clock is shifted to the present, so that the page counts down in real time.
    """
    with open_dashboard(window, NO_QUORUM, prepare=Dashboard.move_to_the_present):
        countdown = "document.querySelector('.countdown')?.innerText"
        first = window.wait(countdown)
        assert first.startswith("in 3 min")
        assert window.texts(".next")[0].startswith("Next: Reseed")
        window.wait(f"{countdown} !== arguments[0]", first)


@needs_browser
def test_after_quorum_loss_the_page_offers_the_same_ways_out_as_status(window):
    """In NO_QUORUM, two of three members are unreachable.

    The page offers the remedies that the `status` command prints.  It shows the dangerous
    MARK_AGENT_GONE calls, one per agent, only on request, and they fit a 320 px screen.
    """
    with open_dashboard(window, NO_QUORUM, width=320):
        window.wait("document.querySelectorAll('.headline button').length === 2")
        assert window.texts(".headline button") == [
            "Reseed from a survivor",
            "Declare members dead",
        ]
        visible = "return document.querySelector('.headline').innerText"
        assert "Start or reconnect these machines" in window.run(visible)
        assert "MARK_AGENT_GONE" not in window.run(visible)
        window.click(".headline summary")
        assert "every framework" in window.run(visible)
        assert ["MARK_AGENT_GONE" in text for text in window.texts(".headline pre")] == [True, True]
        assert window.run("return document.documentElement.scrollWidth") == 320


@needs_browser
def test_cancel_restore_needs_a_restore_and_defragment_counts_as_dangerous(window):
    """The button "Cancel restore" appears only while a restore is in progress."""
    with open_dashboard(window, "given healthy") as dashboard:
        window.click(".dangerous summary")
        assert "Defragment" in window.texts(".dangerous button")
        assert "Cancel restore" not in window.texts("#actions button")
        dashboard.play(RESTORING)
        window.wait(CONTAINS_TEXT.format("actions"), "Cancel restore")


HAS_GREEN_ELEMENT = """return [...document.querySelectorAll("main *")].some((element) => {
    const { color, backgroundColor, fill } = getComputedStyle(element);
    return [color, backgroundColor, fill].includes("rgb(26, 127, 55)");
})"""


@needs_browser
def test_the_dashboard_shows_a_warning_until_possible_data_loss_is_acknowledged(window):
    """The cluster was reseeded from one survivor, which may have lost writes.

    It is then resized to that one member, so that it is healthy and only this warning remains.
    """
    with open_dashboard(window, f"{RESEEDED}\nresize 1\ntick 3"):
        window.wait(CONTAINS_TEXT.format("loss"), "Possible data loss")
        assert "Healthy" in window.texts(".verdict")[0]
        assert (window.wait(PAGE_STATE), window.run(HAS_GREEN_ELEMENT)) == ("warning", False)
        window.press("Acknowledge")
        window.fill("#action [type=password]", TOKEN)
        window.click("button.do")
        window.wait(f"{PAGE_STATE} === 'good'")
        assert (window.texts("#loss"), window.run(HAS_GREEN_ELEMENT)) == ([""], True)


@needs_browser
def test_the_page_lists_standby_schedulers_and_asks_to_confirm_disabled_backups(window):
    """The active scheduler was restarted without its former -backup-url=s3://bucket/etcd.

    The standby on node2 has -backup-url=s3://b.
    """
    with open_dashboard(window, RESTARTED_WITHOUT_BACKUPS):
        window.wait(CONTAINS_TEXT.format("schedulers"), "Standby: node2 (a:1), version 1")
        assert window.texts("#schedulers li") == ["Has -backup-url=s3://b (active: not set)."]
        window.wait(CONTAINS_TEXT.format("findings"), "Backups have stopped")
        window.press("Confirm this backup target")
        window.fill("#action [type=password]", TOKEN)
        window.click("button.do")
        window.wait(CONTAINS_TEXT.format("dialog"), "Backups are turned off")


def add_outage(dashboard):
    """Add an outage of 325 s, noticed after 85 s, with 40 writes per second before and 12 after."""
    dashboard.add_availability_change(540, "healthy")
    dashboard.add_event(540, "leader", "etcd-1 is the leader", member="etcd-1")
    dashboard.add_event(440, "leader", "there is no leader", member="")
    dashboard.add_availability_change(445, "down", noticed_after=85, cause="two machines failed")
    dashboard.add_event(
        125, "reseed", "reseed done", True, repair="reseeded", data="Writes are lost."
    )
    dashboard.add_availability_change(120, "at_risk", serving=True)
    dashboard.add_availability_change(110, "healthy", serving=True)
    dashboard.add_event(100, "leader", "etcd-3 is the leader", member="etcd-3")
    writes = [40.0] * 20 + [None] * 22 + [12.0] * 8
    series = {
        "every_seconds": 15,
        "since": (dashboard.created_at - timedelta(seconds=15 * len(writes))).isoformat(),
        "writes_per_second": writes,
        "commit_seconds": [rate and 0.0042 for rate in writes],
        "db_bytes": [rate and 20480 for rate in writes],
    }
    dashboard.measured = {"measurements": [series]}


def timeline_bars(window, lane):
    """Return the name and duration of each bar in a timeline lane, from left to right."""
    window.wait("document.querySelector(arguments[0])", f".lane.{lane} text")
    script = """return [...document.querySelectorAll(arguments[0])]
        .sort((a, b) => a.getBBox().x - b.getBBox().x).map((x) => x.getAttribute("aria-label"))"""
    labels = window.run(script, f".lane.{lane} g")
    return [(label.partition(" from ")[0], label.partition("(")[2][:-1]) for label in labels]


@needs_browser
def test_the_timeline_shows_an_outage_from_when_clients_were_affected(window):
    """`add_outage` records 95 s of health, 325 s of downtime, 10 s at risk, and health again.

    The scheduler noticed the outage 85 s late, but the bar has its full length.
    """
    with open_dashboard(window, "given healthy", prepare=add_outage):
        past = [("Healthy", "1 min 35 s"), ("DOWN", "5 min 25 s"), ("At risk", "10 s")]
        # The last bar is the current state, whose length still grows.
        assert timeline_bars(window, "availability")[:-1] == past
        assert window.texts(".availability .warning text") == []  # its label would be cut
        window.hover(".availability .bad")
        window.wait(CONTAINS_TEXT.format("timeline"), "(5 min 25 s)")


@needs_browser
@pytest.mark.parametrize(("before", "duration"), [("healthy", "for 2 h"), ("down", "for 1 h")])
def test_a_scheduler_failover_does_not_reset_how_long_the_cluster_is_shown_as_healthy(
    window, before, duration
):
    """The duration counts from the first of the consecutive "healthy" verdicts.

    The numbers are seconds ago, so the first two verdicts are about 2 h and 1 h old.
    """

    def fail_over(dashboard):
        dashboard.move_to_the_present()
        dashboard.add_availability_change(7210, before)
        dashboard.add_availability_change(3610, "healthy")
        dashboard.add_availability_change(0, "healthy")  # the new scheduler's first verdict

    with open_dashboard(window, "given healthy", prepare=fail_over):
        window.wait(CONTAINS_TEXT.format("state"), duration)


@needs_browser
def test_the_leaders_bar_on_the_timeline_ends_when_no_leader_is_known(window):
    """In `add_outage`, etcd-1 leads for 100 s, then no member leads, and later etcd-3 does.

    The bar of etcd-1 does not start again when the cluster recovers.
    """
    with open_dashboard(window, "given healthy", prepare=add_outage):
        first, second = timeline_bars(window, "leader")
        assert (first, second[0]) == (("etcd-1", "1 min 40 s"), "etcd-3")


@needs_browser
def test_the_timeline_shows_events_recorded_by_older_scheduler_versions(window):
    """Older versions recorded no availability, so the page derives it from phases and quorum.

    The numbers are seconds ago.  The quorum loss at 50 starts DOWN and ends the leader's bar.
    """

    def add_old_events(dashboard):
        dashboard.add_event(100, "phase", phase="healthy", serving=True)
        dashboard.add_event(90, "leader", member="etcd-1")
        dashboard.add_event(70, "phase", phase="degraded", serving=True)
        dashboard.add_event(50, "reseed", quorum=False)
        dashboard.add_event(45, "phase", phase="reseeding", serving=False)
        dashboard.add_availability_change(40, "healthy", serving=True)
        dashboard.add_event(20, "phase", "planned work", phase="degraded", serving=True)

    with open_dashboard(window, "given healthy", prepare=add_old_events):
        past = [("Healthy", "30 s"), ("At risk", "20 s"), ("DOWN", "10 s")]
        assert timeline_bars(window, "availability")[:-1] == past
        assert timeline_bars(window, "leader") == [("etcd-1", "40 s")]


@needs_browser
def test_the_state_diagram_highlights_the_schedulers_current_phase(window):
    """After the task of etcd-2 fails, the scheduler replaces it in the phase `reconfiguring`."""
    with open_dashboard(window, "given healthy\nfailed etcd-2"):
        window.wait("document.querySelector('#statechart summary')")
        window.run("document.querySelector('#statechart summary').click()")
        highlighted = "document.querySelector('.chart g.lit')?.textContent"
        assert window.wait(highlighted).endswith("reconfiguring")


@needs_browser
def test_graphs_show_the_value_under_the_pointer_and_zoom(window):
    """`add_outage` records 40 writes/s, then a gap without data, and then 12 writes/s.

    Commits take 4.2 ms, and the database has 20 KiB.  `hover` and `drag` take fractions of the
    graph's width.  With the pointer elsewhere, the legend shows the newest values.
    """
    values = """[...document.querySelectorAll(".u-series:last-child .u-value")]
        .map((x) => x.textContent).join() === arguments[0]"""
    with open_dashboard(window, "given healthy", prepare=add_outage):
        window.press("10 min")
        window.hover("h1")
        window.wait(values, "12,4.2 ms,20 KiB")
        window.hover(".u-over", 0.05)
        window.wait(values, "40,4.2 ms,20 KiB")
        window.hover(".u-over", 0.5)
        window.wait(values, "no data,no data,no data")
        window.drag(".u-over", 0.6, 0.95)
        window.wait(CONTAINS_TEXT.format("graphs"), "peak 12")
        window.press("Reset zoom")
        window.wait(CONTAINS_TEXT.format("graphs"), "peak 40")
        # A violation of the Content-Security-Policy would be an error in the console.
        assert window.errors() == []


@needs_browser
@pytest.mark.parametrize("secure", [True, False])
def test_an_outage_is_shown_as_one_expandable_entry_whose_report_can_be_copied(window, secure):
    """`add_outage` records 325 s of downtime that ends in a reseed, and then 10 s at risk.

    Its cause is "two machines failed".  etcd-3 becomes the leader only after the incident.
    """
    with open_dashboard(window, "given healthy", prepare=add_outage) as dashboard:
        window.wait("document.querySelector('.graph canvas')")
        window.click(".incident summary")
        (summary,) = window.texts(".incident > summary")
        assert "Two machines failed" in summary
        assert "lasted 5 min 35 s · 5 min 25 s without writes possible data loss" in summary
        assert window.texts(".incident .actions span") == ["Reseeded"]
        window.click(".incident details summary")
        window.wait(CONTAINS_TEXT.format("incidents"), "reseed done")
        assert "etcd-3 is the leader" not in window.texts(".incident")[0]
        allowed = ["clipboardReadWrite", "clipboardSanitizedWrite"]
        window.cdp("Browser.grantPermissions", permissions=allowed, origin=dashboard.url)
        window.run("window.clipboard = navigator.clipboard")
        if not secure:  # as with plain HTTP on any host but localhost
            window.run("delete Navigator.prototype.clipboard")
        window.click(".incident button")
        window.wait(CONTAINS_TEXT.format("incidents"), "Copied")
        (incident,) = json.loads(dashboard.get("/v1/incidents")[1])["incidents"]
        assert window.run("return clipboard.readText()") == incident["report"]
        window.press("Show on timeline")
        window.wait(CONTAINS_TEXT.format("timeline"), "Reset zoom")


@needs_browser
def test_events_can_be_filtered(window):
    """`add_outage` records three events of the kind "leader", and one warning: "reseed done"."""
    listed = "#events li span:last-child"
    with open_dashboard(window, "given healthy", prepare=add_outage):
        window.wait(CONTAINS_TEXT.format("events"), "reseed done")
        window.fill("#events [name=kind]", "leader")
        assert len(window.texts(listed)) == 3
        window.fill("#events [name=search]", "LEADER etcd-1")
        assert window.texts(listed) == ["etcd-1 is the leader"]
        window.run("document.querySelector('#events [name=warnings]').click()")
        window.wait(CONTAINS_TEXT.format("events"), "No events match")
        window.fill("#events [name=kind]", "")
        window.fill("#events [name=search]", "")
        assert window.texts(listed) == ["reseed done"]


LOG = b"""\
{"level":"info","ts":"2026-12-21T04:00:00.250+0100","msg":"ready <b>","term":2}
{"level":"warn","ts":"2026-12-21T03:00:01.000Z","msg":"slow fdatasync","took":"2s"}
at=2026-12-21T03:00:02.000Z level=ERROR where=executor msg=note what="etcd \\"exited\\""
I1221 03:00:03.584750  1632 fetcher.cpp:615] Fetched
panic: out of memory
"""


@contextmanager
def open_log_viewer(window, content, guarded=False):
    """Open the log viewer for etcd-1, whose agent has `content` in every file."""
    agent = Dashboard("given healthy").snapshot[0].record.members[0].tasks[-1].agent_id
    with stub_sandboxes(content, agent=agent) as sandboxes:
        with open_dashboard(window, "given healthy", MemberLogs(sandboxes, guarded)):
            window.wait("document.querySelector(`[aria-label='Manage etcd-1']`)")
            window.click("[aria-label='Logs of etcd-1']")
            yield


@needs_browser
def test_log_lines_are_parsed_and_filtered(window):
    """LOG has five lines in the formats of etcd, the executor, Mesos' fetcher and a Go panic.

    Times are shown in UTC.  The panic has no level, so no level filter hides it.
    """
    with open_log_viewer(window, LOG):
        window.wait(CONTAINS_TEXT.format("logs"), "5 of 5 lines")
        first = ["12-21 03:00:00.250", "info", "ready <b> term=2"]
        assert window.texts(".lines li:first-child > *") == first
        assert window.texts(".lines .level") == ["info", "warn", "error", "info", ""]
        window.fill("#logs [name=level]", "error")
        assert window.texts(".message") == ['note: etcd "exited"', "panic: out of memory"]
        window.fill("#logs [name=level]", "warn")
        window.fill("#logs [name=search]", "took=2s")
        assert window.texts(".message") == ["slow fdatasync"]


@needs_browser
def test_the_log_viewer_follows_partial_lines_and_rotation(window):
    """LOG has five lines.  The agent serves `content`, so changing it changes the log file."""
    content = bytearray(LOG * 20 + b'{"level":"info","ms')
    with open_log_viewer(window, content):
        window.wait(CONTAINS_TEXT.format("logs"), "101 of 101 lines")
        content += b'g":"completed"}\n' + LOG
        window.wait(CONTAINS_TEXT.format("logs"), "106 of 106 lines")
        assert window.texts(".message")[100] == "completed"
        # The viewer has scrolled to the end.
        below = "const x = document.querySelector('.lines'); return x.scrollHeight - x.scrollTop"
        assert window.run(f"{below} - x.clientHeight") <= 1
        content[:] = b"a new file\n"
        window.wait(CONTAINS_TEXT.format("logs"), "a new file")


@needs_browser
def test_the_log_viewer_asks_for_the_token_if_it_is_needed(window):
    """With `guarded`, reading logs needs the admin token.  "slow fdatasync" is a line of LOG."""
    with open_log_viewer(window, LOG, guarded=True):
        window.fill("#logs [type=password]", TOKEN)
        window.press("Log in")
        window.wait(CONTAINS_TEXT.format("logs"), "slow fdatasync")


@needs_browser
def test_the_restore_picker_previews_a_backup_and_rejects_bad_times(window):
    """`given-logged` sets up a healthy cluster "c" with one backup and a change log."""
    with open_dashboard(window, "given-logged") as dashboard:
        (backup,) = json.loads(dashboard.get("/v1/backups")[1])["backups"]
        window.press("Restore")
        window.wait(CONTAINS_TEXT.format("dialog"), f"Restore a backup: {backup['name']}")
        window.wait("document.querySelector('button.do:enabled')")
        # The cluster's name confirms a restore.  The dialog must forget it after Cancel.
        window.fill("#action [pattern]", "c")
        window.press("Cancel")
        window.press("Restore")
        assert window.run("return document.querySelector('#action [pattern]').value") == ""
        window.press("Cancel")
        # This is not a valid time, so the picker offers no button.
        window.fill("#restore-time", "yesterday")
        assert window.texts(".picker button") == []
        window.fill("#restore-time", "2020-01-01 00:00:00")
        window.wait(CONTAINS_TEXT.format("timeline"), "outside the restorable windows")
        window.press("Preview restore")
        window.wait("document.querySelector('.preview.refused')")
        assert window.run("return document.querySelector('button.do').disabled")


OVERFLOWING = """return [...document.querySelectorAll("section, .graph, #tiles > div, .lane g")]
    .filter((x) => x.matches("g") ? x.getBBox().width > x.firstChild.getBBox().width + 1
                                  : x.scrollWidth > x.clientWidth)
    .map((x) => x.id || x.textContent)"""
"""The cards and bars that are too narrow for their content."""


@needs_browser
@pytest.mark.parametrize("width", [320, 390, 1100, 1440])
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_the_page_fits_the_window_without_overflow(window, tmp_path, width, scheme):
    """Long words wrap, and HTML in an event is shown as text."""
    # A cluster with a backup, a change log, a dead member and a past outage fills the page.
    story = "given-logged\nfailed etcd-2"
    with open_dashboard(window, story, prepare=add_outage, width=width, scheme=scheme) as dashboard:
        window.wait("document.querySelector('.graph canvas')")
        window.click(".incident summary")
        text = "<img src=x onerror=alert(1)> </script>" + 300 * "x"
        dashboard.events.add(HistoryEntry(kind=HistoryKind.TASK, text=text, warning=True), 0.0)
        window.wait(CONTAINS_TEXT.format("events"), text)
        window.save_screenshot(tmp_path / "page.png")
        assert window.run("return document.documentElement.scrollWidth") == width
        assert window.run(OVERFLOWING) == []
        assert window.run("return document.images.length") == 0
        assert window.errors() == []


@needs_browser
def test_a_standby_shows_the_active_schedulers_status(window):
    """The page also links to the active scheduler, where changes are made.

    `add_outage` gives the active scheduler a past incident, "two machines failed".
    """
    with serve_dashboard("given healthy\nfailed etcd-2") as active:
        add_outage(active)
        address = active.url.split("/")[2]
        with scheduler(standby=True, holder=f"node-2, process 7, admin {address}") as standby:
            window.open(f"http://{standby.address}/")
            window.wait(CONTAINS_TEXT.format("findings"), "etcd-2 is dead")
            assert window.run("return document.documentElement.dataset.state") == "warning"
            assert window.run("return document.querySelector('#standby a').href") == active.url
            assert window.run("return document.getElementById('actions').innerText") == ""
            window.wait(CONTAINS_TEXT.format("incidents"), "Two machines failed")
            assert standby.http_request("GET", "/dashboard/leader/operations")[0] == 404
            active.server.close()
            window.wait(CONTAINS_TEXT.format("connection"), "No answer from the active scheduler")
            window.open("about:blank")


@needs_browser
def test_a_standby_shows_unknown_if_the_active_scheduler_is_unreachable(window):
    """The standby knows only which scheduler is active."""
    holder = f"node-2, process 7, admin 127.0.0.1:{free_port()}"
    with scheduler(standby=True, holder=holder) as standby:
        window.open(f"http://{standby.address}/")
        window.wait(CONTAINS_TEXT.format("standby"), holder)
        assert window.run("return document.documentElement.dataset.state") == "unknown"
        window.open("about:blank")


@needs_browser
@pytest.mark.ci
def test_commands_that_can_lose_data_need_a_confirmation(window):
    """The dialog shows the dry run, asks for the cluster's name, and shows the answer."""
    with scheduler() as running:
        window.open(f"http://{running.address}/")
        window.wait("document.querySelector('.dangerous summary')")
        window.run("document.querySelector('.dangerous summary').click()")
        window.press("Reseed from a survivor")
        window.wait(CONTAINS_TEXT.format("dialog"), "Nothing would be done: not now")
        assert window.run("return document.querySelector('button.do').disabled")
        window.press("Cancel")
        window.press("Restore a backup")
        assert window.run("return document.querySelector('#action input[name=source]') !== null")
        window.press("Cancel")
        window.press("Uninstall")
        window.fill("#action [type=password]", TOKEN)
        for name, valid in (("", False), ("another", False), ("c", True)):
            window.fill("#action [pattern]", name)
            assert window.run("return document.getElementById('action').checkValidity()") is valid
        confirm(window)
        window.wait(CONTAINS_TEXT.format("dialog"), "Uninstalling cluster c")
        assert running.runtime.model.record.uninstalling
        window.open("about:blank")


@needs_browser
def test_the_page_asks_for_the_token_only_once(window):
    """A wrong token is rejected.  After a valid one, the page shows the operator's name.

    TOKEN is alice's.  The login survives a reload.
    """
    with open_dashboard(window, "given healthy backups=yes") as dashboard:
        for token in ("wrong", f"\u201c{TOKEN}\u201d", TOKEN):
            window.press("Back up now")
            window.fill("#action [type=password]", token)
            confirm(window)
            message = "A backup will start" if token == TOKEN else "The token is wrong"
            window.wait(
                "document.querySelector('.answer')?.innerText.includes(arguments[0])", message
            )
            window.run("document.querySelector('#dialog .close').click()")
        window.wait(CONTAINS_TEXT.format("login"), "alice")
        window.open(dashboard.url)
        window.wait(CONTAINS_TEXT.format("login"), "alice")
        window.press("Pause")
        assert window.run("return document.querySelector('#action [type=password]')") is None
        window.press("Cancel")
        window.press("Log out")
        window.press("Pause")
        assert window.run("return document.querySelector('#action [type=password]') !== null")


@needs_browser
def test_each_member_has_a_menu_of_commands(window):
    """etcd-1 is the leader, so its menu does not offer to make it the leader.

    The resize dialog omits the current size, 3, and is invalid until a size is chosen.
    """
    with open_dashboard(window, "given healthy"):
        window.click("[aria-label='Manage etcd-1']")
        offered = "return [...document.querySelectorAll('#dialog li button')].map(x => x.innerText)"
        assert window.run(offered) == ["Restart", "Replace"]
        window.press("Replace")
        window.wait(CONTAINS_TEXT.format("dialog"), "Replace: etcd-1")
        window.press("Cancel")
        window.press("Resize")
        sizes = "return [...document.querySelectorAll('#action option')].map(x => x.value)"
        assert window.run(sizes) == ["", "1", "2", "4", "5", "6", "7"]
        assert window.run("return document.getElementById('action').checkValidity()") is False
        assert window.errors() == []


@needs_browser
def test_the_page_shows_the_zones_and_warns_of_a_majority_in_one(window):
    with open_dashboard(window, opening_directives("zone_majority", 2)):
        window.wait(CONTAINS_TEXT.format("members"), "host-c (zone z2)")
        window.wait(CONTAINS_TEXT.format("findings"), "zone z1 would stop the cluster")


@needs_browser
def test_an_external_member_that_has_not_started_is_listed(window):
    """A move out of Mesos has added a fourth member, which has no client address yet.

    The dialog for adding the next external member has a text field, not a list.
    """
    with open_dashboard(window, EXTERNAL_MEMBER_ADDED):
        window.wait("document.querySelectorAll('#members tbody tr').length === 4")
        window.press("Move out of Mesos")
        assert window.run("return document.querySelector('#action input[name=member]') !== null")
        assert window.errors() == []


@needs_browser
@pytest.mark.parametrize("width", [1280, 390])
@pytest.mark.ci
def test_proxies_are_listed_with_html_escaped_and_the_earliest_certificate_expiry_first(
    window, width, tmp_path
):
    """Of 23 proxies, three report a certificate.

    The page shows five, and folds the other 18.  An expired proxy certificate is a finding, but the
    cluster's state stays good.
    """
    markup = "<img/src=x>" + "W" * 80

    def report_proxies(dashboard):
        dashboard.move_to_the_present()
        days_left = {"app-1": 300, "app-2": 10, markup: -1}
        admin = Scheduler(None, f"127.0.0.1:{dashboard.server.port}")
        for host, days in days_left.items():
            report_as_proxies(
                admin, proxy_header(host=host, certificate_expiry=time.time() + days * 86400)
            )
        report_as_proxies(admin, *(proxy_header(host=f"plain-{n}") for n in range(20)))

    with open_dashboard(window, "given healthy", prepare=report_proxies, width=width) as dashboard:
        window.wait(
            CONTAINS_TEXT.format("findings"), f"1 proxy reports an expired certificate ({markup}"
        )
        window.save_screenshot(tmp_path / "proxies.png")
        assert window.texts("#proxies strong")[:3] == [markup, "app-2", "app-1"]
        assert window.texts("#proxies summary") == ["18 more"]
        assert window.run(f"return {PAGE_STATE}") == "good"
        assert window.run("return document.documentElement.scrollWidth") <= width
        assert escape(markup) in dashboard.get("/")[1]
        assert window.errors() == []

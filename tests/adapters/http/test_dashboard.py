"""The page at `/`, as a browser shows it, of clusters that went through a story."""

from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from html import escape

import pytest

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app, page
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from tests.admin_stand import TOKEN, TOKENS, Scheduler, scheduler
from tests.browser import browser, needs_browser
from tests.cluster.stage import Stage
from tests.free_ports import free_port

pytestmark = pytest.mark.real

UNASKED = "given launched reseed_timeout=10\nstarting etcd-1 etcd-2 etcd-3\ntick 70"
"""A scheduler has yet to hear of what runs."""
SHOWN = "document.getElementById('{}').innerText.includes(arguments[0])"


class Page:
    """Of a scheduler whose cluster stands as a story left it."""

    def __init__(self, story):
        self.events = EventLog()
        self.tell(story)
        operator = Operator(lambda _: None)
        self.measured = {"measurements": []}
        app = admin_app(
            *(lambda: self.now, operator, TOKENS, self.events, ("healthy",)),
            measured=lambda: self.measured,
        )
        self.server = HttpServer(app, "127.0.0.1", 0)

    def tell(self, story):
        stage = Stage()
        stage.play(story)
        self.now = stage.model, stage.now

    @property
    def url(self):
        return f"http://127.0.0.1:{self.server.port}/"

    def get(self, path):
        return Scheduler(None, f"127.0.0.1:{self.server.port}").asked("GET", path)


@contextmanager
def served(story):
    made = Page(story)
    made.server.start()
    with closing(made.server):
        yield made


@contextmanager
def opened(window, story):
    """The page of that story, in a window that lets go of it before it ends."""
    with served(story) as shown:
        window.open(shown.url)
        window.errors()  # what there was before
        yield shown
        window.open("about:blank")


@pytest.fixture(scope="module")
def window(tmp_path_factory):
    with browser(tmp_path_factory.mktemp("profile")) as found:
        yield found


def test_its_files_are_served_and_nothing_else():
    """Whoever has the page has all of it from the same port."""
    with served("given healthy") as shown:
        status, html = shown.get("/")
        assert (status, "http://" in html.split("<script type=")[0]) == (200, False)
        assert shown.get("/dashboard/main.js")[0] == 200
        assert shown.get("/dashboard/style.css")[0] == 200
        for name in ("index.html", "__init__.py", "x.js", "..", "%00.js", "MAIN.JS"):
            assert shown.get(f"/dashboard/{name}")[0] == 404, name


def test_it_tells_the_most_important_without_scripts():
    """In a terminal, say; and nothing that is told is taken for HTML."""
    stats = report.stats(*Page("given healthy\nfailed etcd-2").now)
    text = "</noscript><script>alert(1)</script>"
    told = {"time": "2026-12-21T03:00:00.000+00:00", "kind": "end", "text": text}
    html = page(stats, [told])
    assert "<p>etcd-2 is dead (TASK_FAILED)</p>" in html
    assert f"<p>etcd-1 at {stats['members'][0]['clientURL']}, serving</p>" in html
    assert f"<p>2026-12-21T03:00:00 end: {escape(text)}</p>" in html
    assert html.count("<script") == 1


@needs_browser
@pytest.mark.parametrize(
    ("story", "urgency", "says"),
    [
        ("given healthy", "good", "1 more may fail"),
        ("given healthy\nfailed etcd-2", "warning", "no more may fail"),
        ("given healthy\nfailed etcd-2 etcd-3", "bad", "no quorum"),
        ("given healthy\nfailed etcd-1 etcd-2 etcd-3", "bad", "lost"),
        (
            "given healthy\netcd etcd-1 etcd-2 etcd-3 nospace=etcd-1\ntick 3",
            "bad",
            "refuses writes",
        ),
        ("given healthy\nunreachable etcd-2\ntick 5", "warning", "Mesos cannot reach its agent"),
        ("given connected", "warning", "Waiting for offers"),
        ("start", "unknown", "Waiting for the record"),
        (f"{UNASKED}\nrunning etcd-1", "unknown", "Checking whether the members are serving"),
    ],
)
def test_a_glance_tells_how_urgent_it_is(window, story, urgency, says):
    """Serving with a member less is not the same as not serving."""
    with opened(window, story):
        assert window.wait("document.documentElement.dataset.state") == urgency
        window.wait("document.body.innerText.includes(arguments[0])", says)
        assert window.errors() == []


@needs_browser
def test_it_follows_without_being_loaded_again(window):
    """Also when there is no answer for a while: what was said last stays, and its age is told."""
    with served("given healthy") as shown:
        window.open(shown.url)
        window.run("window.same = true")
        shown.tell("given healthy\nfailed etcd-2")
        shown.events.add(HistoryEntry(kind=HistoryKind.END, text="etcd-2 ended"), 0.0)
        window.wait(SHOWN.format("findings"), "etcd-2 is dead")
        window.wait(SHOWN.format("events"), "etcd-2 ended")
        shown.events.add(HistoryEntry(kind=HistoryKind.END, text="etcd-2 ended"), 0.0)
        window.wait(SHOWN.format("events"), "etcd-2 ended (2 times, last at ")
    window.wait(SHOWN.format("connection"), "No answer from the scheduler")
    assert window.run("return document.documentElement.dataset.state") == "unknown"
    assert window.run(f"return {SHOWN.format('members')}", "etcd-2")
    assert window.run("return window.same")


@needs_browser
def test_it_draws_what_the_cluster_went_through(window):
    """Its phases and leaders by their names, and the present state in its chart."""
    with opened(window, "given healthy\nfailed etcd-2") as shown:
        now = datetime.now(UTC)
        for ago, kind, about in (
            (60, HistoryKind.PHASE, {"phase": "healthy", "serving": True}),
            (40, HistoryKind.LEADER, {"member": "etcd-1"}),
            (20, HistoryKind.PHASE, {"phase": "degraded", "serving": False}),
        ):
            entry = HistoryEntry(kind=kind, text="x", about=about)
            shown.events.add(entry, 0.0, now - timedelta(seconds=ago))
        window.wait("document.querySelectorAll('.timeline .bad').length === 1")
        bars = "return [...document.querySelectorAll('.timeline svg text')].map(x => x.textContent)"
        assert window.run(bars)[-2:] == ["no quorum", "etcd-1"]
        ends = """return ["18", "46"].map((y) => {
            const last = [...document.querySelectorAll(`.timeline > svg[y="${y}"]`)].at(-1);
            return parseFloat(last.getAttribute("x")) + parseFloat(last.getAttribute("width"));
        })"""
        until_now, led_until = window.run(ends)
        assert led_until < until_now - 10  # nobody leads without a quorum
        window.run("document.querySelector('#chart summary').click()")
        lit = "document.querySelector('.chart g.lit')?.textContent"
        assert window.wait(lit).endswith("reconfiguring")
        assert window.errors() == []


def measurements(now, every=15, missing=()):
    """Of the last ten minutes and a little: 12 writes a second, but 40 in the first of them."""
    number = 800 // every
    writes = [None if n in missing else 12.0 if n else 40.0 for n in range(number)]
    return {
        "every_seconds": every,
        "since": (now - timedelta(seconds=every * number)).isoformat(),
        "writes_per_second": writes,
        "commit_seconds": [one and 0.0042 for one in writes],
        "db_bytes": [one and 20480 for one in writes],
    }


@needs_browser
def test_it_draws_how_much_there_was_to_do(window):
    """Over the time that the timeline shows; where nothing was measured, it says so."""
    now = datetime.now(UTC)
    with served("given healthy") as shown:
        began = HistoryEntry(kind=HistoryKind.PHASE, text="x", about={"phase": "healthy"})
        shown.events.add(began, 0.0, now - timedelta(seconds=590))
        shown.measured = {"measurements": [measurements(now, missing=range(30, 40))]}
        window.open(shown.url)
        window.press("10 min")
        graph = "document.querySelectorAll('.graph')"
        window.wait(f"{graph}.length === 3")
        texts = window.run(f"return [...{graph}].map(x => x.querySelector('figcaption').innerText)")
        assert texts == [
            "Writes a second: 12 at most 12",
            "99 % of commits to disk within: 4.2 ms at most 4.2 ms",
            "Database: 20 KiB at most 20 KiB",
        ]
        gaps = window.run(
            f"return [...{graph}[0].querySelectorAll('title')].map(x => x.textContent)"
        )
        assert len(gaps) == 1
        assert gaps[0].startswith("Not measured from ")
        assert (
            window.run(f"return {graph}[0].querySelector('path').getAttribute('d')").count("M") == 2
        )
        assert window.errors() == []
        window.open("about:blank")


@needs_browser
@pytest.mark.parametrize("width", [320, 390, 1280])
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_it_fits(window, tmp_path, width, scheme):
    """A phone's width, however long a word is; what others said is text, whatever is in it."""
    window.look(width=width, scheme=scheme)
    with opened(window, "given healthy\nfailed etcd-2") as shown:
        text = "<img src=x onerror=alert(1)> </script>" + 300 * "x"
        shown.events.add(HistoryEntry(kind=HistoryKind.TASK, text=text, warning=True), 0.0)
        window.wait(SHOWN.format("events"), text)
        window.picture(tmp_path / "page.png")
        assert window.run("return document.documentElement.scrollWidth") == width
        assert window.run("return document.images.length") == 0
        assert window.errors() == []


@needs_browser
def test_a_standby_shows_the_leaders_picture(window):
    """Whoever has its address alone sees how the cluster is; also who leads, to act there."""
    with served("given healthy\nfailed etcd-2") as leader:
        address = leader.url.split("/")[2]
        with scheduler(standby=True, holder=f"node-2, process 7, admin {address}") as standby:
            window.open(f"http://{standby.address}/")
            window.wait(SHOWN.format("findings"), "etcd-2 is dead")
            assert window.run("return document.documentElement.dataset.state") == "warning"
            assert window.run("return document.querySelector('#standby a').href") == leader.url
            assert window.run("return document.getElementById('actions').innerText") == ""
            assert standby.asked("GET", "/dashboard/leader/operations")[0] == 404
            leader.server.close()
            window.wait(SHOWN.format("connection"), "No answer from the leader")
            window.open("about:blank")


@needs_browser
def test_a_standby_whose_leader_is_silent_claims_nothing(window):
    """Only who holds the cluster is known then."""
    holder = f"node-2, process 7, admin 127.0.0.1:{free_port()}"
    with scheduler(standby=True, holder=holder) as standby:
        window.open(f"http://{standby.address}/")
        window.wait(SHOWN.format("state"), holder)
        assert window.run("return document.documentElement.dataset.state") == "unknown"
        window.open("about:blank")


FILL = "document.querySelector(arguments[0]).value = arguments[1]"


@needs_browser
def test_what_can_lose_data_is_thought_over_before_it_is_ordered(window):
    """Its dry run comes first, then the cluster's name; what the scheduler says to it is shown."""
    with scheduler() as running:
        window.open(f"http://{running.address}/")
        window.wait("document.querySelector('.dangerous summary')")
        window.run("document.querySelector('.dangerous summary').click()")
        window.press("Start anew from a survivor")
        window.wait(SHOWN.format("dialog"), "Nothing would be done: not now")
        assert window.run("return document.querySelector('button.do').disabled")
        window.press("Cancel")
        window.press("Restore a backup")
        assert window.run("return document.querySelector('#action input[name=source]') !== null")
        window.press("Cancel")
        window.press("Uninstall")
        window.run(FILL, "#action [type=password]", TOKEN)
        for name, valid in (("", False), ("another", False), ("c", True)):
            window.run(FILL, "#action [pattern]", name)
            assert window.run("return document.getElementById('action').checkValidity()") is valid
        window.run("document.querySelector('button.do').click()")
        window.wait(SHOWN.format("dialog"), "Uninstalling cluster c")
        assert running.runtime.model.record.uninstalling
        window.open("about:blank")


@needs_browser
def test_one_logs_in_once(window):
    """With the first order; a wrong token is called that, and the name of a right one is shown."""
    with scheduler() as running:
        window.open(f"http://{running.address}/")
        for token, said in (("wrong", "The token is wrong"), (TOKEN, "Not now: ")):
            window.press("Pause")
            window.run(FILL, "#action [type=password]", token)
            window.run("document.querySelector('button.do').click()")
            window.wait(SHOWN.format("dialog"), said)
            window.press("Cancel")
        window.wait(SHOWN.format("login"), "alice")
        window.open(f"http://{running.address}/")
        window.wait(SHOWN.format("login"), "alice")
        window.press("Pause")
        assert window.run("return document.querySelector('#action [type=password]')") is None
        window.press("Cancel")
        window.press("Log out")
        window.press("Pause")
        assert window.run("return document.querySelector('#action [type=password]') !== null")
        window.open("about:blank")


@needs_browser
def test_an_order_stands_at_the_member_that_it_is_for(window):
    """With what there is to choose; a leader can't be made one."""
    with opened(window, "given healthy"):
        window.wait("document.querySelector('#members button')")
        window.run("document.querySelector('#members button').click()")
        offered = "return [...document.querySelectorAll('#dialog li button')].map(x => x.innerText)"
        assert window.run(offered) == ["Restart", "Replace"]
        window.press("Replace")
        window.wait(SHOWN.format("dialog"), "Replace: etcd-1")
        window.press("Cancel")
        window.press("Change the size")
        sizes = "return [...document.querySelectorAll('#action option')].map(x => x.value)"
        assert window.run(sizes) == ["", "1", "2", "4", "5", "6", "7"]
        assert window.run("return document.getElementById('action').checkValidity()") is False
        assert window.errors() == []


@needs_browser
def test_a_member_that_has_yet_to_be_started_outside_is_shown(window):
    """It has no address yet; and who is to be started next is no choice among members."""
    with opened(window, "given healthy\nmove-out x=http://x:2380\noutcome done add x\ntick 3"):
        window.wait("document.querySelectorAll('#members tbody tr').length === 4")
        window.press("Move out of Mesos")
        assert window.run("return document.querySelector('#action input[name=member]') !== null")
        assert window.errors() == []

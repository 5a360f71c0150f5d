"""A dialog sends only what was confirmed in it, however late each answer arrives."""

import threading
import urllib.request
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from etcdmesos.adapters.certificates.authority import self_signed_identity
from etcdmesos.adapters.http.server import HttpServer
from tests.adapters.admin.test_dashboard import (
    CONTAINS_TEXT,
    RESEEDED,
    confirm,
    open_dashboard,
    serve_dashboard,
)
from tests.support.admin_stand import TOKEN, scheduler
from tests.support.browser import needs_browser
from tests.support.waiting import until

pytestmark = [pytest.mark.real, needs_browser]

HOLD_REQUESTS = """
    const send = window.fetch;
    Object.assign(window, { held: [], posts: [] });
    window.fetch = async (path, options) => {
      if (options?.method === "POST") posts.push(`${path} ${options.body}`);
      if (/whoami|operations\\//.test(path)) await new Promise((go) => held.push({ path, go }));
      const [lines, none] = [["  " + "k".repeat(100)], { count: 0 }];
      const leased = { lines, overwritten: none, created: none, deleted: none };
      return path.includes("leased-keys") ? Response.json(leased) : send(path, options);
    };
"""
"""Delays the dialogs' requests until `release`.  The stage has no etcd, so it lists leased keys."""
IN_DIALOG = CONTAINS_TEXT.format("dialog")
STORY = "given-logged"


def release(page, part):
    """Let the oldest held request whose path contains `part` continue."""
    page.wait("held.some(({ path }) => path.includes(arguments[0]))", part)
    page.run(
        "held.splice(held.findIndex(({ path }) => path.includes(arguments[0])), 1)[0].go()", part
    )


def open_dialog(page, *labels):
    for label in labels:
        page.click(f"[aria-label='{label}']") if label.startswith("Manage") else page.press(label)
    page.wait(IN_DIALOG, "Checking what would happen")
    assert page.run("return document.querySelector('button.do').disabled")
    release(page, "dry-run")


def confirm_with_token(page):
    page.fill("#action [type=password]", TOKEN)
    confirm(page)
    page.wait(IN_DIALOG, "Checking the token")


def posts_after_login(page):
    release(page, "whoami")
    page.wait(CONTAINS_TEXT.format("login"), "alice")
    return page.run("return posts")


@pytest.fixture
def page(window):
    with open_dashboard(window, STORY, width=390):
        window.click(".dangerous summary")
        window.run(HOLD_REQUESTS)
        yield window
        window.run("sessionStorage.clear()")


@pytest.mark.ci
@pytest.mark.parametrize(
    "then", [(), ("Defragment",), ("Back up now",), ("Manage etcd-1", "Restart")]
)
def test_a_cancelled_dialog_sends_nothing(page, then):
    open_dialog(page, *(("Manage etcd-2", "Make it the leader") if then[1:] else ("Back up now",)))
    confirm_with_token(page)
    page.press("Cancel")
    if then:
        open_dialog(page, *then)
    assert posts_after_login(page) == []


def test_an_edit_withdraws_the_confirmation(page):
    open_dialog(page, "Pause")
    confirm_with_token(page)
    page.fill("[name=seconds]", "0")
    assert posts_after_login(page) == []


def test_a_restore_is_not_sent_if_it_is_cancelled_while_leased_keys_are_compared(page):
    open_dialog(page, "Restore")
    page.wait(IN_DIALOG, "All writes after the backup are discarded")
    assert "restore -key" in page.texts(".preview")[0]
    page.fill("#action [pattern]", "c")
    confirm_with_token(page)
    release(page, "whoami")
    page.wait(IN_DIALOG, "Waiting for the leased keys")
    page.press("Cancel")
    open_dialog(page, "Restore")
    release(page, "leased-keys")
    release(page, "leased-keys")
    page.wait("document.querySelector('.leases code')")
    assert page.run("return posts") == []
    assert page.run(
        "const { scrollWidth, clientWidth } = dialog; return scrollWidth <= clientWidth"
    )


def test_a_late_answer_does_not_reach_another_dialog(page):
    open_dialog(page, "Back up now")
    confirm_with_token(page)
    assert posts_after_login(page) == ["v1/operations/backup {}"]
    page.wait(IN_DIALOG, "can no longer be cancelled")
    page.press("Close")
    page.press("Pause")
    page.press("Cancel")
    page.press("Defragment")
    for part in ("operations/backup", "defrag/dry-run", "pause/dry-run"):
        release(page, part)
    page.wait(IN_DIALOG, "All history would be compacted")
    assert page.run("return document.querySelector('#dialog .answer')") is None
    assert len(page.run("return posts")) == 1


def test_keeping_a_member_says_so_and_keeps_the_focus(window):
    with open_dashboard(window, "given healthy\nreplace etcd-2") as dashboard:
        window.click("[aria-label='Manage etcd-2']")
        window.press("Keep it")
        assert "Replace" not in window.texts("#dialog")[0]
        window.fill("#action [type=password]", TOKEN)
        confirm(window)
        window.wait(IN_DIALOG, "etcd-2 will not be replaced")
        assert window.run("return document.activeElement.innerText") == "Close"
        assert not dashboard.snapshot[0].record.member("etcd-2").replace_reason
        window.press("Close")
        window.wait("!dialog.open && document.activeElement.closest('main')")
        window.run("sessionStorage.clear()")


@pytest.mark.parametrize(
    ("text", "title"),
    [
        ("2026-01-08 13:03", "2026-01-08T13:03:00Z"),
        ("13:03:00", "T13:03:00Z"),
        ("01-08 9:03:07 UTC", "-01-08T09:03:07Z"),
        ("2027-02-30 10:00:00", ""),
        ("24:00", ""),
        ("yesterday", ""),
    ],
)
def test_enter_previews_a_typed_time_or_says_that_it_is_wrong(page, text, title):
    page.fill("#restore-time", text)
    enter = "new KeyboardEvent('keydown', { key: 'Enter' })"
    page.run(f"document.getElementById('restore-time').dispatchEvent({enter})")
    page.wait(
        *((IN_DIALOG, title) if title else (CONTAINS_TEXT.format("timeline"), "no such time"))
    )
    assert page.run("return dialog.open") is bool(title)


def test_ways_out_of_an_outage_are_not_offered_while_they_would_be_refused(window):
    """Two machines are off, which Mesos has not noticed yet."""
    with open_dashboard(window, "given healthy\netcd etcd-1 leader=none progress=lost\ntick 20"):
        window.wait(CONTAINS_TEXT.format("state"), "write")
        window.wait("performance.getEntries().filter((x) => /reseed.dry/.test(x.name)).length > 1")
        assert "Declare members dead" not in window.texts(".headline button")


def test_the_banner_about_data_loss_names_no_command_and_the_reseed_keeps_its_name(window):
    with open_dashboard(window, RESEEDED):
        window.wait(CONTAINS_TEXT.format("loss"), "Possible data loss")
        assert "etcd-mesos-ctl" not in window.texts("#loss")[0]
        assert window.texts("#progress h2") == ["Reseeding"]


def pause_from(window, url, dashboard):
    window.open(url)
    window.press("Pause")
    window.fill("#action [type=password]", TOKEN)
    confirm(window)
    until(lambda: dashboard.snapshot[0].record.pause, "the pause is saved")
    window.wait(CONTAINS_TEXT.format("actions") + " === false", "Pause")
    window.open("about:blank")


def test_a_command_works_over_tls(window):
    window.cdp("Security.setIgnoreCertificateErrors", ignore=True)
    tls = self_signed_identity().server_context()
    with serve_dashboard("given healthy") as dashboard:
        with closing(HttpServer(dashboard.app, "127.0.0.1", 0, tls=tls)) as server:
            server.start()
            pause_from(window, f"https://127.0.0.1:{server.port}/", dashboard)


def test_a_standby_offers_no_command_and_links_to_where_it_works(window):
    with serve_dashboard(STORY) as active:
        holder = f"node-2, process 7, admin {active.url.split('/')[2]}"
        with scheduler(standby=True, holder=holder) as standby:
            window.open(f"http://{standby.address}/")
            window.wait(CONTAINS_TEXT.format("backups"), "Revision")
            assert not {"Pause", "Restore", "Back up now", "Manage"} & {*window.texts("button")}
            pause_from(
                window, window.run("return document.querySelector('#standby a').href"), active
            )


@contextmanager
def reverse_proxy(target):
    """Serve `target` below /etcd/shop/, with a login of its own and without streaming."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            prefix, _, path = self.path.partition("/etcd/shop/")
            if prefix or path.startswith("v1/watch"):
                self.send_error(504)
                return
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or None
            headers = {"Authorization": self.headers.get("Authorization", "Basic YTpi")}
            request = urllib.request.Request(target + path, body, headers)
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                request
            ) as answer:
                self.send_response(answer.status)
                self.send_header("Content-Type", answer.headers["Content-Type"])
                self.end_headers()
                self.wfile.write(answer.read())

        do_POST = do_GET  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/etcd/shop/"
        server.shutdown()


def test_a_command_works_behind_a_reverse_proxy(window):
    with serve_dashboard("given healthy") as dashboard, reverse_proxy(dashboard.url) as url:
        pause_from(window, url, dashboard)

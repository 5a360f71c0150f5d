"""The dashboard of real schedulers, as the built executables serve it."""

import json
import shutil
import time
from datetime import datetime

import pytest

from tests.end_to_end import schedulers
from tests.end_to_end.dashboards import ELEMENT_SHOWS
from tests.end_to_end.json_api import call, keys, put, to_base64
from tests.end_to_end.schedulers import SESSION_FLAG, running_stand, wait_until_healthy
from tests.end_to_end.stand import BIN, etcd_mesos_local, get, until
from tests.support.browser import browser, needs_browser
from tests.support.free_ports import free_port
from tests.support.real_etcd import binary
from tests.support.real_zookeeper import shared_servers


@needs_browser
def test_a_standbys_dashboard_shows_the_cluster_during_a_takeover(tmp_path):
    """When the active scheduler is killed, the page keeps working and offers commands."""
    record = f"-zk-framework-persist={shared_servers(1).url('/dashboard')}"
    flags = (record, SESSION_FLAG)
    with running_stand(tmp_path / "run") as stand, browser(tmp_path / "profile") as window:
        leader = stand.start_scheduler(*flags, artifact_port=0)
        wait_until_healthy(leader)
        standby = stand.start_scheduler(*flags, artifact_port=0)
        until(lambda: standby.stats()["holder"], "the standby names the active scheduler")
        window.open(f"http://{standby.admin}/")
        window.wait(ELEMENT_SHOWS.format("standby"), leader.admin)
        window.wait(ELEMENT_SHOWS.format("state"), "Clients can write: 3 members")
        window.wait("document.querySelectorAll('#members .good').length === 3")
        window.set_viewport(width=390)
        window.save_screenshot(tmp_path / "standby.png")
        leader.kill()
        window.wait(ELEMENT_SHOWS.format("actions"), "Resize")
        window.wait(ELEMENT_SHOWS.format("state"), "Clients can write: 3 members")
        assert window.run("return document.getElementById('standby').innerText") == ""
        window.save_screenshot(tmp_path / "leader.png")


@needs_browser
def test_the_dashboard_restores_the_cluster_to_a_time_picked_on_the_timeline(tmp_path):
    """The operator picks a time before "a mistake" was written, and restores the cluster to it.

    A leased key has changed since then, so the operator must choose what becomes of it.  Its
    name contains HTML, which the page must show as text.
    """
    flags = ("-cluster-name=c", "-cluster-size=1", "-agents=1", "-change-log-interval=1s")
    flags += (f"-etcd-bin={binary('3.5.30')}", f"-backup-url=file://{tmp_path}/backups")
    with etcd_mesos_local(tmp_path, *flags) as daemon, browser(tmp_path / "profile") as window:
        url = daemon.wait_for("client endpoints: ")
        admin = daemon.wait_for("dashboard: http://").partition("/")[0]

        def status():
            return json.loads(get(admin, "/v1/status")[1])

        def logged_until():
            put(url, "/other", "x")
            windows = status()["backups"]["change_log"]["windows"]
            return datetime.fromisoformat(windows[-1]["until"]).timestamp() if windows else 0

        until(logged_until, "the change log has started")
        put(url, "/key", "good")
        call(url, "/v3/lease/grant", {"TTL": 3600, "ID": 7})
        lock = {"key": to_base64("/key<b>lock</b>"), "lease": 7}
        call(url, "/v3/kv/put", {**lock, "value": to_base64("former")})
        written = time.time()
        until(lambda: logged_until() > written + 8, "there is a window to click in", 0.5)
        window.set_viewport()
        window.open(f"http://{admin}/")
        window.wait("document.querySelector('.restore path')")
        # The timeline shows one minute, so each second moves a backup by more than its width.
        with window.stopped_clock():
            window.click(".restore path")
            window.wait(ELEMENT_SHOWS.format("timeline"), status()["backups"]["newest"]["name"])
            # Click at 70 % of the width of the period that the change log covers.
            window.click(".window rect", 0.7)
        put(url, "/key", "a mistake")
        call(url, "/v3/kv/put", {**lock, "value": to_base64("current")})
        window.press("Preview restore")
        # Confirm with the cluster's name.
        window.fill("#action [pattern]", "c")
        window.fill("#action [type=password]", (tmp_path / "run/admin-token").read_text())
        window.press("Restore to a point in time")
        window.wait(ELEMENT_SHOWS.format("dialog"), "review the leased keys, then confirm again")
        window.wait(
            ELEMENT_SHOWS.format("dialog"), "is restored, and all later writes are discarded"
        )
        assert window.texts(".leases code") == ["/key<b>lock</b>"]
        window.press("Restore to a point in time")
        window.wait("document.querySelector('.answer.bad')?.innerText.includes('would change')")
        # No restore has started yet.
        assert status()["restore"] is None
        window.save_screenshot(tmp_path / "leases.png")
        window.fill("[name=without_leased]", "false")
        window.wait("document.querySelector('.leases')?.innerText.includes('earlier value')")
        window.wait("!document.querySelector('.leases').innerText.includes('Nothing would be')")
        window.fill("[name=without_leased]", "true")
        window.wait(ELEMENT_SHOWS.format("dialog"), "Leased keys that would be deleted")
        window.wait(ELEMENT_SHOWS.format("dialog"), "two holders at the same time")
        window.wait(ELEMENT_SHOWS.format("dialog"), "two holders for up to 1h after")
        window.press("Restore to a point in time")
        until(lambda: status()["restores"], "the cluster is restored")
        assert until(lambda: keys(url, "/key"), "the restored cluster serves") == {"/key": "good"}
        window.wait(ELEMENT_SHOWS.format("backups"), "undo backup")
        window.wait("document.querySelector('.restore path.warning')")


@pytest.mark.parametrize("method", ["renamed", "written over"])
def test_the_dashboard_is_still_served_after_the_executable_is_replaced(tmp_path, method):
    """The dashboard's files are packed in the scheduler's executable.

    An upgrade replaces that file while the scheduler runs.  Here, the proxy's executable stands in
    for the new version.
    """
    installed, other = tmp_path / "etcd-mesos-scheduler", BIN / "etcd-mesos-proxy"
    shutil.copy(BIN / "etcd-mesos-scheduler", installed)
    with schedulers.stand_on_master(tmp_path, f"127.0.0.1:{free_port()}") as stand:
        scheduler = stand.start_scheduler(f"-executor-bin={other}", executables=tmp_path)
        until(lambda: get(scheduler.admin, "/livez")[0] == 200, "the scheduler has started")
        if method == "renamed":
            shutil.copy(other, tmp_path / "new")
            (tmp_path / "new").rename(installed)
        else:
            installed.write_bytes(other.read_bytes())
        for path in ("/", "/dashboard/main.js", "/dashboard/chart.json", "/v1/openapi.json"):
            assert get(scheduler.admin, path)[0] == 200, path

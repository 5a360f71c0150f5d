"""Failures that leave the disk intact lose no data, because executors keep their tasks running."""

import json
import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path

from etcdmesos.executor.settings import RESTARTS_MAX
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.schedulers import Stand, stand_on_master, wait_until_healthy
from tests.end_to_end.stand import executor_process, get, state_after_startup, until
from tests.support.quiet_server import QuietServer
from tests.support.real_mesos import mesos, needed
from tests.support.small_disk import fill, small_disk

pytestmark = needed

IMMEDIATE_GC = {"gc_delay": "1secs", "disk_watch_interval": "1secs"}
"""Flags with which an agent deletes old sandboxes at once, as if its disk were over 90 % full."""
PREFIX = "orders/"
ORDERS = {f"{PREFIX}{number}": "paid" for number in range(20)}


def write_orders(client_url: str) -> None:
    for key, value in ORDERS.items():
        put(client_url, key, value)


def running_tasks(stand: Stand) -> set[str]:
    """Return the IDs of the tasks that the master lists as running."""
    [framework] = state_after_startup(stand.master)["frameworks"]
    return {task["id"] for task in framework["tasks"] if task["state"] == "TASK_RUNNING"}


def test_the_data_of_a_single_member_cluster_survives_a_full_disk(tmp_path: Path) -> None:
    """etcd crashes again and again, a new scheduler takes over, and the agent restarts.

    The agent would delete the sandbox at once if the task exited (IMMEDIATE_GC).  When space is
    freed, the first task of etcd-1 (`etcd-1-1`) still serves the same data.
    """
    work = tmp_path / "work"
    agent = {**IMMEDIATE_GC, "work_dir": str(work)}
    flags = ("-cluster-size=1", "-sandbox-disk-limit=256MB")
    with (
        small_disk(work / "agents", mebibytes=600) as disk,
        mesos(tmp_path / "mesos", agents=1, agent=agent) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        scheduler = stand.start_scheduler(*flags)
        before = wait_until_healthy(scheduler)
        # Wait for TASK_RUNNING now, because an agent with a full disk may never forward it.
        assert running_tasks(stand) == {"etcd-1-1"}
        url = before["members"][0]["clientURL"]
        write_orders(url)
        # etcd's log is moved off the disk, so that the test can count its starts.
        sandbox = Path(f"/proc/{executor_process(tmp_path, 'etcd-1')}/cwd").resolve()
        log = tmp_path / "etcd.log"
        log.touch()
        (sandbox / "etcd.log").unlink()
        (sandbox / "etcd.log").symlink_to(log)

        def failed_starts() -> int:
            fill(disk / "filler")  # etcd frees some space when it exits
            with suppress(OSError):
                put(url, "large", "x" * 500_000, seconds=1.0)
            return log.read_text().count('"starting an etcd server"')

        until(failed_starts, "etcd is restarted")
        until(
            lambda: "the disk is full" in get(scheduler.admin, "/events")[1],
            "the full disk is reported",
        )
        scheduler.kill()
        scheduler = stand.start_scheduler(*flags)
        apache_mesos.agents[0].restart()
        # An executor without data would fail its task after RESTARTS_MAX restarts.
        until(lambda: failed_starts() > RESTARTS_MAX, "the executor continues to retry")
        (disk / "filler").unlink()
        assert until(lambda: keys(url, PREFIX), "etcd serves") == ORDERS
        assert wait_until_healthy(scheduler)["cluster_id"] == before["cluster_id"]
        assert running_tasks(stand) == {"etcd-1-1"}


@contextmanager
def half_replayed_peer(peer_url: str, cluster_id: str) -> Iterator[None]:
    """Serve `peer_url` like an etcd whose log replay has not yet added the other members."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = json.dumps([{"id": 1, "peerURLs": [peer_url]}]).encode()
            self.send_response(200 if self.path == "/members" else 503)
            self.send_header("X-Etcd-Cluster-ID", cluster_id)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    host, _, port = peer_url.removeprefix("http://").partition(":")
    with until(lambda: QuietServer((host, int(port)), Handler), "the port is free") as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def test_crashed_members_restart_despite_a_peers_stale_member_list(
    tmp_path: Path,
) -> None:
    """Two etcds crash while a fake server on the third member's peer URL lists only itself.

    An etcd answers like that while it replays its log.  Both crashed members must restart in their
    tasks, with the writes that the third has missed.
    """
    with (
        mesos(tmp_path / "mesos", agents=3, agent=IMMEDIATE_GC) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        scheduler = stand.start_scheduler()
        before = wait_until_healthy(scheduler)
        first, _, third = before["members"]
        tasks = running_tasks(stand)
        executor = executor_process(tmp_path, third["name"])
        etcd_pids = stand.etcd_pids(*(member["name"] for member in before["members"]))
        os.kill(executor, signal.SIGSTOP)
        try:
            os.kill(etcd_pids.pop(third["name"]), signal.SIGKILL)
            with half_replayed_peer(third["peerURL"], before["cluster_id"]):
                until(
                    lambda: put(first["clientURL"], "leader", "elected", 1.0), "two members serve"
                )
                write_orders(first["clientURL"])
                for pid in etcd_pids.values():
                    os.kill(pid, signal.SIGKILL)
                assert (
                    until(lambda: keys(first["clientURL"], PREFIX), "the two members serve again")
                    == ORDERS
                )
        finally:
            os.kill(executor, signal.SIGCONT)
        assert wait_until_healthy(scheduler)["cluster_id"] == before["cluster_id"]
        assert running_tasks(stand) == tasks

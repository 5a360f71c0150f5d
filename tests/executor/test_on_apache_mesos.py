"""The executor under a real agent: authentication, agent restarts and disk quotas."""

import hashlib
import os
import re
import shutil
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.sandbox.lock import in_use
from etcdmesos.local_mesos.apache import ApacheMesos
from etcdmesos.protocol.orders import Hold, Order, Seed, TakeSnapshot, Tool, encode
from tests.executor.mesos_tasks import TASK, etcd_pid, launch_member, wait_for_update
from tests.executor.scripted_agent import message_fields
from tests.local_mesos.embedded.scheduler import Json, RawScheduler, get_json
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary, wait_until_idle
from tests.support.real_mesos import mesos, needed
from tests.support.waiting import until

pytestmark = [pytest.mark.real, needed]


def restart_agent(apache: ApacheMesos) -> None:
    """Restart the agent and wait until it re-registers, which follows executor recovery."""
    before = _reregistered_at(apache)
    apache.agents[0].restart()
    until(lambda: _reregistered_at(apache) not in (None, before), "the agent is back")


def _reregistered_at(apache: ApacheMesos) -> float | None:
    (agent,) = get_json(apache.master.address, "/slaves")["slaves"]
    at: float | None = agent.get("reregistered_time")
    return at


def test_a_member_runs_on_an_agent_that_authenticates_executors(tmp_path: Path) -> None:
    """The member starts, survives a restart of its agent, and can be killed."""
    key, credentials = tmp_path / "key", tmp_path / "credentials"
    key.write_text("for this test alone")
    credentials.write_text('{"credentials": [{"principal": "operator", "secret": "none"}]}')
    agent_flags = {
        "authenticate_http_executors": "true",
        "executor_secret_key": str(key),
        "http_credentials": str(credentials),
    }
    with (
        mesos(tmp_path / "mesos", agents=1, agent=agent_flags) as apache,
        RawScheduler(apache.master.address) as scheduler,
    ):
        spec = launch_member(scheduler)
        wait_for_update(scheduler, "TASK_RUNNING", healthy=True)
        restart_agent(apache)
        assert Gateway(spec.client_url, REQUEST_TIMEOUT).status().is_serving_voter
        scheduler.call("KILL", task_id={"value": TASK})
        wait_for_update(scheduler, "TASK_KILLED")


def test_the_executor_exits_when_its_agent_has_forgotten_it(tmp_path: Path) -> None:
    """A held member outlives its agent.

    When the agent returns without its checkpoints, the executor exits, so that a new task can take
    over the data.
    """
    with (
        mesos(tmp_path / "mesos", agents=1, agent={"recovery_timeout": "1secs"}) as apache,
        RawScheduler(apache.master.address) as scheduler,
    ):
        launch_member(scheduler)
        agent_id = wait_for_update(scheduler, "TASK_RUNNING", healthy=True)["agent_id"]
        # A hold stops etcd for a reseed, but keeps the task and its data.
        hold = encode(Hold(task_id=TASK, epoch=2, generation=2, in_force=1, at_once=True))
        data, folder = b64encode(hold).decode(), executor_sandbox(apache).resolve()
        scheduler.call("MESSAGE", agent_id=agent_id, executor_id={"value": TASK}, data=data)
        wait_for_update(scheduler, "TASK_RUNNING", healthy=False)
        apache.agents[0].kill()
        (latest,) = apache.agents[0].folder.rglob("meta/slaves/latest")
        latest.unlink()  # the agent cannot find its checkpoints without this link
        apache.agents[0].start()
        until(lambda: not in_use(folder), "the executor has exited")
        log = (folder / "executor.log").read_text()
        assert re.search("the agent is permanently lost .* answered 400", log), log


@pytest.mark.long
def test_an_agent_restarted_ten_times_under_load_loses_no_member(tmp_path: Path) -> None:
    """A restarted agent kills every executor that does not resubscribe within two seconds."""
    tasks = [f"etcd-{number}-1" for number in range(1, 4)]
    with (
        mesos(tmp_path / "mesos", agents=1) as apache,
        RawScheduler(apache.master.address) as scheduler,
        busy_machine(),
    ):
        for task in tasks:
            launch_member(scheduler, task)
        members = {
            task: etcd_pid(scheduler.wait_for_task_status(task, "TASK_RUNNING")) for task in tasks
        }
        for _ in range(10):
            restart_agent(apache)
        for task, pid in members.items():
            os.kill(pid, 0)
            scheduler.call("KILL", task_id={"value": task})
            scheduler.wait_for_task_status(task, "TASK_KILLED")


@contextmanager
def busy_machine() -> Iterator[None]:
    """Keep every CPU busy for the duration of the block."""
    with ExitStack() as cleanup:
        for _ in range(os.cpu_count() or 1):
            process = cleanup.enter_context(
                subprocess.Popen([sys.executable, "-c", "while True: pass"])
            )
            cleanup.callback(process.kill)
        yield


EXECUTOR_WITH_INVALID_UUIDS = """
from etcdmesos.cli.executor import main
from etcdmesos.executor import agent as reports

valid_uuid = reports._update_uuid
reports._update_uuid = lambda *args: valid_uuid(*args)[:12] + "8" + valid_uuid(*args)[13:]
main()
"""
"""The source of an executor whose updates have version 8 UUIDs, which Mesos rejects."""


def test_refused_updates_do_not_crash_a_restarted_agent(tmp_path: Path) -> None:
    """The agent would crash if SUBSCRIBE listed an invalid update.

    This executor is patched to send invalid UUIDs, so TASK_STARTING and TASK_RUNNING are refused.
    """
    program = tmp_path / "executor.py"
    program.write_text(EXECUTOR_WITH_INVALID_UUIDS)
    with (
        mesos(tmp_path / "mesos", agents=1) as apache,
        RawScheduler(apache.master.address) as scheduler,
    ):
        spec = launch_member(scheduler, program=str(program))
        until(lambda: _serves(spec.client_url), "the member serves")
        (log,) = apache.agents[0].folder.glob(
            "agents/0/work/slaves/*/frameworks/*/executors/*/runs/latest/executor.log"
        )
        until(lambda: log.read_text().count("Not a valid UUID") == 2, "both updates are refused")
        restart_agent(apache)
        assert apache.agents[0].running
        assert _serves(spec.client_url)


def _serves(client_url: str) -> bool:
    try:
        return Gateway(client_url, REQUEST_TIMEOUT).status().is_serving_voter
    except GatewayError:
        return False


def test_a_second_reseed_stays_within_the_disk_quota(tmp_path: Path) -> None:
    """Each data directory has 128 MiB of log, so a third would exceed the quota of 360 MiB.

    Each reseed sets the old directory aside.  Over its quota, the task would fail before the KILL.
    """
    agent_flags = {
        "isolation": "posix/cpu,posix/mem,disk/du",
        "enforce_container_disk_quota": "true",
        "container_disk_watch_interval": "500ms",
    }
    with (
        mesos(tmp_path / "mesos", agents=1, agent=agent_flags) as apache,
        RawScheduler(apache.master.address) as scheduler,
    ):
        spec = launch_member(scheduler, disk=360.0)
        agent_id = wait_for_update(scheduler, "TASK_RUNNING", healthy=True)["agent_id"]
        tool = binary(VERSIONS[-1], "etcdutl")
        shutil.copy(tool, executor_sandbox(apache))
        sha256 = hashlib.sha256(tool.read_bytes()).hexdigest()

        def send_order(kind: type[Order], standing: str, **fields: Any) -> dict[str, Any]:
            """Send an order, and wait for a report of `standing`.

            The report must have a snapshot, unless the order is Seed.
            """
            since = len(scheduler.events)
            order = kind(task_id=TASK, epoch=2, generation=generation, **fields)
            scheduler.call(
                "MESSAGE",
                agent_id=agent_id,
                executor_id={"value": TASK},
                data=b64encode(encode(order)).decode(),
            )

            def is_awaited_report(event: Json) -> bool:
                report = message_fields(event["message"]["data"]) if "message" in event else {}
                return report.get("standing") == standing and (
                    report["snapshot"] is not None or kind is Seed
                )

            return message_fields(scheduler.wait(is_awaited_report, since)["message"]["data"])

        for generation in (2, 3):
            wait_until_idle(spec.client_url)
            saved = send_order(TakeSnapshot, "unheld" if generation == 2 else "seeded")["snapshot"]
            saved = send_order(Hold, "held", in_force=generation - 1)["snapshot"] or saved
            send_order(
                Seed,
                "seeded",
                token=f"seed-{generation}",
                tool=Tool(name="etcdutl", url="", sha256=sha256),
                snapshot_sha256=saved["sha256"],
            )
            until(lambda: _serves(spec.client_url), "the seed serves")
        until(lambda: disk_used(apache) > 200 << 20, "the agent has measured the sandbox")
        scheduler.call("KILL", task_id={"value": TASK})
        wait_for_update(scheduler, "TASK_KILLED")


def executor_sandbox(apache: ApacheMesos) -> Path:
    (folder,) = apache.agents[0].folder.glob(
        "agents/0/work/slaves/*/frameworks/*/executors/*/runs/latest"
    )
    return folder


def disk_used(apache: ApacheMesos) -> int:
    """Return the executor's disk usage in bytes, as the agent last measured it."""
    (executor,) = get_json(apache.agents[0].address, "/monitor/statistics")
    return int(executor["statistics"].get("disk_used_bytes", 0))

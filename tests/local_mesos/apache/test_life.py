"""Starting, breaking and stopping the masters, agents and executors of a real Apache Mesos."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.local_mesos import process_tree
from etcdmesos.local_mesos.apache import ApacheMesos
from tests.local_mesos.embedded.scheduler import (
    Scheduler,
    command_task,
    custom_task,
    executor_info,
    get_json,
    request,
)
from tests.support.real_mesos import mesos, needed
from tests.support.waiting import until

pytestmark = [pytest.mark.real, needed]


def agents_of(real: ApacheMesos) -> list[dict[str, Any]]:
    return [one for one in get_json(real.master.address, "/slaves")["slaves"] if one["active"]]


def processes_in(folder: Path) -> set[int]:
    return process_tree.container_pids(set(), (f"{folder}{os.sep}",))


def test_a_task_survives_an_agent_restart_and_can_then_be_killed(tmp_path):
    with mesos(tmp_path, agents=2) as real:
        until(lambda: len(agents_of(real)) == 2, "both agents registered")
        with Scheduler(real.master.address) as scheduler:
            offer = scheduler.offer()
            agent = next(one for one in real.agents if one.address.startswith(offer["hostname"]))
            task = custom_task("t", offer, executor_info("e"), "TASK_RUNNING")
            scheduler.accept(offer, task)
            container = scheduler.update("t", "TASK_RUNNING")["container_status"]
            agent.kill()
            assert container["executor_pid"] in processes_in(tmp_path)
            agent.start()
            until(lambda: tasks_at(agent.address) == ["TASK_RUNNING"], "the task was taken back")
            scheduler.call("KILL", task_id={"value": "t"}, agent_id=offer["agent_id"])
            scheduler.update("t", "TASK_KILLED")
        seen = sandbox(agent.folder, "e")
        began = json.loads((seen / "events.log").read_text().splitlines()[0])
        assert began["cwd"] == began["environment"]["MESOS_SANDBOX"]
        assert "Fetched" in (seen / "stderr").read_text()
    assert processes_in(tmp_path) == set()


def tasks_at(agent: str) -> list[str]:
    status, _, state = request(agent, "GET", "/state")
    frameworks = json.loads(state)["frameworks"] if status == 200 else []  # 503: it recovers.
    executors = [executor for framework in frameworks for executor in framework["executors"]]
    return [task["state"] for executor in executors for task in executor["tasks"]]


def test_command_tasks_report_their_exit_with_mesos_messages(tmp_path):
    """A task that exits while its agent is down is reported too."""
    with mesos(tmp_path, agents=1) as real:
        with Scheduler(real.master.address) as scheduler:
            offer = scheduler.offer()
            commands = {
                "good": "echo it said",
                "bad": "exit 3",
                "killed": "sleep 600",
                "alone": "while [ ! -e go ]; do sleep 0.02; done",
            }
            tasks = [command_task(name, offer, command) for name, command in commands.items()]
            scheduler.accept(offer, *tasks)
            for name in commands:
                scheduler.update(name, "TASK_RUNNING")
            good, bad = (scheduler.update(n, s) for n, s in ENDS.items())
            assert good["message"] == "Command exited with status 0"
            assert bad["message"] == "Command exited with status 3"
            scheduler.call("KILL", task_id={"value": "killed"}, agent_id=offer["agent_id"])
            killed = scheduler.update("killed", "TASK_KILLED")
            assert killed["message"] == "Command terminated with signal Terminated"
            real.agents[0].kill()
            (sandbox(real.agents[0].folder, "alone") / "go").touch()
            real.agents[0].start()
            scheduler.update("alone", "TASK_FINISHED")
        assert (sandbox(real.agents[0].folder, "good") / "stdout").read_text() == "it said\n"


ENDS = {"good": "TASK_FINISHED", "bad": "TASK_FAILED"}


def sandbox(agent: Path, executor: str) -> Path:
    found = agent.glob(f"agents/0/work/slaves/*/frameworks/*/executors/{executor}/runs/latest")
    return next(found).resolve()


def test_agents_return_to_a_restarted_master_at_once(tmp_path):
    with mesos(tmp_path, agents=2, master={"registry": "replicated_log"}) as real:
        until(lambda: len(agents_of(real)) == 2, "both agents registered")
        before = {one["id"] for one in agents_of(real)}
        real.restart_master()
        until(lambda: {one["id"] for one in agents_of(real)} == before, "both are back")


def test_starting_a_master_blocks_until_it_accepts_schedulers(tmp_path):
    """A recovering master refuses them with 503, although `/health` already succeeds."""
    with mesos(tmp_path, agents=0, master={"registry": "replicated_log"}) as real:
        with Scheduler(real.master.address):
            pass
        real.restart_master()
        with Scheduler(real.master.address):
            pass


def test_a_paused_agent_is_lost_and_comes_back(tmp_path):
    pings = {"agent_ping_timeout": "1secs", "max_agent_ping_timeouts": "1"}
    with mesos(tmp_path, agents=1, master=pings) as real:
        until(lambda: agents_of(real), "it registered")
        real.agents[0].pause()
        until(lambda: not agents_of(real), "it is lost")
        real.agents[0].resume()
        until(lambda: agents_of(real), "it is back")


def test_all_mesos_processes_exit_when_their_parent_is_killed(tmp_path):
    """SIGKILL gives the parent no chance to clean up."""
    script = f"""
        import pathlib, time
        from tests.support.real_mesos import mesos
        with mesos(pathlib.Path({str(tmp_path)!r}), agents=1) as real:
            print(real.master.address, flush=True)
            time.sleep(600)
        """
    starter = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(script)],
        env=os.environ | {"PYTHONPATH": os.getcwd()},
        stdout=subprocess.PIPE,
        text=True,
    )
    with starter:
        assert starter.stdout is not None
        master = starter.stdout.readline().strip()
        with Scheduler(master) as scheduler:
            offer = scheduler.offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("e"), "TASK_RUNNING"))
            scheduler.update("t", "TASK_RUNNING")
            assert len(processes_in(tmp_path)) >= 4
            starter.send_signal(signal.SIGKILL)
            starter.wait()
            until(lambda: not processes_in(tmp_path), "all have ended")


def test_the_error_for_a_busy_port_names_the_address(tmp_path):
    with mesos(tmp_path / "first", agents=0) as real:
        second = ApacheMesos(real.master.folder, tmp_path / "second", real.master.address)
        with pytest.raises(OSError, match=f"can't listen on {real.master.address}: Address alrea"):
            second.start()
        second.stop()

"""Starting, breaking and stopping the masters, agents and executors of a real Apache Mesos."""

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
    RawScheduler,
    command_task,
    custom_task,
    executor_info,
    get_json,
    request,
)
from tests.support.real_mesos import mesos, needed
from tests.support.waiting import until

pytestmark = [pytest.mark.real, needed]


def active_agents(cluster: ApacheMesos) -> list[dict[str, Any]]:
    return [
        agent for agent in get_json(cluster.master.address, "/slaves")["slaves"] if agent["active"]
    ]


def processes_in(folder: Path) -> set[int]:
    return process_tree.container_pids(set(), (f"{folder}{os.sep}",))


def test_a_task_survives_an_agent_restart_and_can_then_be_killed(tmp_path):
    with mesos(tmp_path, agents=2) as cluster:
        until(lambda: len(active_agents(cluster)) == 2, "both agents registered")
        with RawScheduler(cluster.master.address) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            agent = next(
                candidate
                for candidate in cluster.agents
                if candidate.address.startswith(offer["hostname"])
            )
            # The test executor `e` is fetched, reports TASK_RUNNING, and logs its start to
            # events.log.
            task = custom_task("t", offer, executor_info("e"), "TASK_RUNNING")
            scheduler.accept(offer, task)
            container = scheduler.wait_for_task_status("t", "TASK_RUNNING")["container_status"]
            agent.kill()
            assert container["executor_pid"] in processes_in(tmp_path)
            agent.start()
            until(
                lambda: task_states_at(agent.address) == ["TASK_RUNNING"],
                "the agent has recovered the task",
            )
            scheduler.call("KILL", task_id={"value": "t"}, agent_id=offer["agent_id"])
            scheduler.wait_for_task_status("t", "TASK_KILLED")
        folder = sandbox_of(agent.folder, "e")
        first_entry = json.loads((folder / "events.log").read_text().splitlines()[0])
        assert first_entry["cwd"] == first_entry["environment"]["MESOS_SANDBOX"]
        assert "Fetched" in (folder / "stderr").read_text()
    assert processes_in(tmp_path) == set()


def task_states_at(agent: str) -> list[str]:
    status, _, state = request(agent, "GET", "/state")
    frameworks = json.loads(state)["frameworks"] if status == 200 else []  # 503 during recovery
    executors = [executor for framework in frameworks for executor in framework["executors"]]
    return [task["state"] for executor in executors for task in executor["tasks"]]


def test_command_tasks_report_their_exit_with_mesos_messages(tmp_path):
    """A task that exits while its agent is down is reported too."""
    with mesos(tmp_path, agents=1) as cluster:
        with RawScheduler(cluster.master.address) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            commands = {
                "good": "echo hello",
                "bad": "exit 3",
                "killed": "sleep 600",
                "alone": "while [ ! -e go ]; do sleep 0.02; done",
            }
            tasks = [command_task(name, offer, command) for name, command in commands.items()]
            scheduler.accept(offer, *tasks)
            for name in commands:
                scheduler.wait_for_task_status(name, "TASK_RUNNING")
            # FINAL_STATES expects TASK_FINISHED for "good" and TASK_FAILED for "bad".
            good, bad = (scheduler.wait_for_task_status(n, s) for n, s in FINAL_STATES.items())
            assert good["message"] == "Command exited with status 0"
            assert bad["message"] == "Command exited with status 3"
            scheduler.call("KILL", task_id={"value": "killed"}, agent_id=offer["agent_id"])
            killed = scheduler.wait_for_task_status("killed", "TASK_KILLED")
            assert killed["message"] == "Command terminated with signal Terminated"
            cluster.agents[0].kill()
            (sandbox_of(cluster.agents[0].folder, "alone") / "go").touch()
            cluster.agents[0].start()
            scheduler.wait_for_task_status("alone", "TASK_FINISHED")
        assert (sandbox_of(cluster.agents[0].folder, "good") / "stdout").read_text() == "hello\n"


FINAL_STATES = {"good": "TASK_FINISHED", "bad": "TASK_FAILED"}


def sandbox_of(agent: Path, executor: str) -> Path:
    matches = agent.glob(f"agents/0/work/slaves/*/frameworks/*/executors/{executor}/runs/latest")
    return next(matches).resolve()


def test_agents_return_to_a_restarted_master_at_once(tmp_path):
    with mesos(tmp_path, agents=2, master={"registry": "replicated_log"}) as cluster:
        until(lambda: len(active_agents(cluster)) == 2, "both agents registered")
        before = {agent["id"] for agent in active_agents(cluster)}
        cluster.restart_master()
        until(
            lambda: {agent["id"] for agent in active_agents(cluster)} == before,
            "both agents are back",
        )


def test_starting_a_master_blocks_until_it_accepts_schedulers(tmp_path):
    """A recovering master refuses schedulers with 503, although `/health` already succeeds.

    `RawScheduler` subscribes once on entry, and raises if it is refused.
    """
    with mesos(tmp_path, agents=0, master={"registry": "replicated_log"}) as cluster:
        with RawScheduler(cluster.master.address):
            pass
        cluster.restart_master()
        with RawScheduler(cluster.master.address):
            pass


def test_a_paused_agent_is_lost_and_comes_back(tmp_path):
    pings = {"agent_ping_timeout": "1secs", "max_agent_ping_timeouts": "1"}
    with mesos(tmp_path, agents=1, master=pings) as cluster:
        until(lambda: active_agents(cluster), "the agent has registered")
        cluster.agents[0].pause()
        until(lambda: not active_agents(cluster), "the agent is lost")
        cluster.agents[0].resume()
        until(lambda: active_agents(cluster), "the agent is back")


def test_all_mesos_processes_exit_when_their_parent_is_killed(tmp_path):
    """SIGKILL gives the parent no chance to clean up."""
    script = f"""
        import pathlib, time
        from tests.support.real_mesos import mesos
        with mesos(pathlib.Path({str(tmp_path)!r}), agents=1) as real:
            print(real.master.address, flush=True)
            time.sleep(600)
        """
    parent = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(script)],
        env=os.environ | {"PYTHONPATH": os.getcwd()},
        stdout=subprocess.PIPE,
        text=True,
    )
    with parent:
        assert parent.stdout is not None
        master = parent.stdout.readline().strip()
        with RawScheduler(master) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("e"), "TASK_RUNNING"))
            scheduler.wait_for_task_status("t", "TASK_RUNNING")
            # These include the master, the agent and the executor.
            assert len(processes_in(tmp_path)) >= 4
            parent.send_signal(signal.SIGKILL)
            parent.wait()
            until(lambda: not processes_in(tmp_path), "all processes have exited")


def test_the_error_for_a_busy_port_names_the_address(tmp_path):
    with mesos(tmp_path / "first", agents=0) as cluster:
        second = ApacheMesos(cluster.master.folder, tmp_path / "second", cluster.master.address)
        with pytest.raises(
            OSError, match=f"can't listen on {cluster.master.address}: Address alrea"
        ):
            second.start()
        second.stop()

"""The control API breaks and heals the embedded Mesos."""

import asyncio
import contextlib
import http.client
import os
import signal
import socket
import threading
import time
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.local_mesos.embedded import EmbeddedMesos, running
from etcdmesos.local_mesos.server import Endpoints, Listener
from tests.local_mesos.embedded.conftest import QUICK, StartMesos
from tests.local_mesos.embedded.containers import executor_log, is_alive, wait_for_sandbox
from tests.local_mesos.embedded.scheduler import (
    RawScheduler,
    command_task,
    control,
    custom_task,
    executor_info,
    get_json,
    post_json,
    request,
)
from tests.support.free_ports import free_port
from tests.support.waiting import LIMIT, until

Json = dict[str, Any]


def launch_and_wait(
    scheduler: RawScheduler, task_id: str, *steps: str, mode: str = "", **overrides: Any
) -> Json:
    """Launch a task with its own executor, wait until it runs, and return the offer it used."""
    offer = scheduler.wait_for_unused_offer()
    info = executor_info(f"e-{task_id}", mode, **overrides)
    scheduler.accept(offer, custom_task(task_id, offer, info, "TASK_RUNNING", *steps), refuse=0)
    scheduler.wait_for_task_status(task_id, "TASK_RUNNING")
    return offer


def task_states_since(scheduler: RawScheduler, task_id: str, since: int) -> list[str]:
    """Return the states in a task's updates, from event index `since` on."""
    statuses = [
        event["update"]["status"] for event in scheduler.events[since:] if event["type"] == "UPDATE"
    ]
    return [status["state"] for status in statuses if status["task_id"]["value"] == task_id]


@pytest.mark.parametrize(("action", "aware"), [("lose", True), ("pause", False)])
def test_a_silent_agent_is_reported_lost_and_its_task_returns_with_it(
    start_mesos: StartMesos, action: str, aware: bool
) -> None:
    """The agent misses the master's pings, because it is cut off ("lose") or frozen ("pause").

    A framework without PARTITION_AWARE gets TASK_LOST instead of TASK_UNREACHABLE.
    """
    mesos = start_mesos()
    capabilities = [{"type": "MULTI_ROLE"}] + [{"type": "PARTITION_AWARE"}] * aware
    with RawScheduler(mesos.master, capabilities=capabilities) as scheduler:
        launch_and_wait(scheduler, "t")
        open_offer = scheduler.wait_for_unused_offer()
        event_index = len(scheduler.events)
        control(mesos, f"agent/{action}", agent="agent1")
        if action == "pause":
            with pytest.raises(TimeoutError):
                get_with_short_timeout(mesos.agents["agent1"])
        scheduler.wait(lambda event: event["type"] == "FAILURE", event_index)
        events = scheduler.events[event_index:]
        assert [event["type"] for event in events] == ["RESCIND", "UPDATE", "FAILURE"]
        assert events[0]["rescind"] == {"offer_id": open_offer["id"]}
        status = events[1]["update"]["status"]
        assert status["state"] == ("TASK_UNREACHABLE" if aware else "TASK_LOST")
        assert status["message"] == "health check timed out"
        assert status["reason"] == "REASON_AGENT_REMOVED"
        assert "uuid" not in status
        assert int(status["unreachable_time"]["nanoseconds"]) > 0
        assert events[2]["failure"] == {"agent_id": open_offer["agent_id"]}
        assert get_json(mesos.master, "/state")["unreachable_slaves"] == 1
        event_index = len(scheduler.events)
        scheduler.call(
            "RECONCILE", tasks=[{"task_id": {"value": "t"}, "agent_id": open_offer["agent_id"]}]
        )
        expected = "TASK_UNREACHABLE" if aware else "TASK_LOST"
        scheduler.wait_for_task_status("t", expected, event_index)
        control(mesos, "agent/return", agent="127.0.0.11")
        running_again = scheduler.wait_for_task_status("t", "TASK_RUNNING", event_index)
        assert running_again["reason"] == "REASON_AGENT_REREGISTERED"
        assert running_again["message"] == "Unreachable agent re-reregistered"
        assert scheduler.wait_for_unused_offer()["agent_id"] == open_offer["agent_id"]


def get_with_short_timeout(address: str) -> None:
    connection = http.client.HTTPConnection(address, timeout=0.2)
    try:
        connection.request("GET", "/state")
        connection.getresponse()
    finally:
        connection.close()


def test_a_restarted_agent_recovers_live_executors_and_reports_the_rest(
    start_mesos: StartMesos,
) -> None:
    """Four tasks run when the agent is killed.

    The executor of "rec" resubscribes later.  That of "norec" does not (mode "once"), and the
    restarted agent kills it.  The executor of "dead" and the shell command exit while the agent is
    down.
    """
    mesos = start_mesos(ping_timeouts_max=50, executor_shutdown_grace_period=2)
    with RawScheduler(mesos.master) as scheduler:
        offer = scheduler.wait_for_unused_offer()
        tasks = [custom_task("rec", offer, executor_info("e-rec"), "TASK_RUNNING")]
        norec = executor_info("e-norec", "once")
        tasks.append(custom_task("norec", offer, norec, "TASK_RUNNING"))
        tasks.append(custom_task("dead", offer, executor_info("e-dead"), "TASK_RUNNING"))
        command = "while [ ! -e go ]; do sleep 0.02; done; exit 3"
        tasks.append(command_task("command", offer, command))
        scheduler.accept(offer, *tasks, refuse=0)
        for name in ("rec", "norec", "dead", "command"):
            scheduler.wait_for_task_status(name, "TASK_RUNNING")
        pids = {
            name: next(entry["pid"] for entry in executor_log(mesos, f"e-{name}") if "pid" in entry)
            for name in ("rec", "norec", "dead")
        }
        open_offer = scheduler.wait_for_unused_offer()
        event_index = len(scheduler.events)
        control(mesos, "agent/kill", agent=open_offer["agent_id"]["value"])
        scheduler.wait(lambda entry: entry["type"] == "RESCIND", event_index)
        with pytest.raises(ConnectionRefusedError):
            request(mesos.agents["agent1"], "GET", "/health")
        assert all(is_alive(pid) for pid in pids.values())
        os.kill(pids["dead"], signal.SIGKILL)
        (wait_for_sandbox(mesos, "command") / "go").touch()
        pids["command"] = scheduler.wait_for_task_status("command")["container_status"][
            "executor_pid"
        ]
        until(
            lambda: not is_alive(pids["dead"]) and not is_alive(pids["command"]),
            "both processes have exited",
        )
        assert control(mesos, "agent/restart", agent="agent1")["state"] == "recovering"
        status, _, text = request(mesos.agents["agent1"], "GET", "/slave(1)/state")
        assert (status, text) == (503, b"Agent has not finished recovery")
        assert request(mesos.agents["agent1"], "GET", "/health")[0] == 200
        gone = scheduler.wait_for_task_status("norec", "TASK_GONE", event_index)
        assert gone["reason"] == "REASON_EXECUTOR_REREGISTRATION_TIMEOUT"
        assert gone["message"] == "Executor did not reregister within 2secs"
        assert scheduler.wait_for_executor_failure("e-norec")["status"] == 9
        dead = scheduler.wait_for_task_status("dead", "TASK_FAILED", event_index)
        assert dead["reason"] == "REASON_EXECUTOR_TERMINATED"
        failures = [entry["failure"] for entry in scheduler.events if entry["type"] == "FAILURE"]
        assert [entry["executor_id"]["value"] for entry in failures] == ["e-norec"]
        assert scheduler.wait_for_task_status("command", "TASK_FAILED", event_index)[
            "message"
        ].endswith("status 3")
        # The executor that resubscribed accepts more tasks, and was not started twice.
        offer = scheduler.wait_for_unused_offer()
        scheduler.accept(offer, custom_task("more", offer, executor_info("e-rec"), "TASK_FINISHED"))
        scheduler.wait_for_task_status("more", "TASK_FINISHED", event_index)
        assert is_alive(pids["rec"])
        # Only an update whose acknowledgement the agent lost may be sent again.
        assert set(task_states_since(scheduler, "rec", event_index)) <= {"TASK_RUNNING"}
        scheduler.call("RECONCILE", tasks=[])
        scheduler.wait_for_task_status("rec", "TASK_RUNNING", event_index)


def test_without_checkpoint_a_dead_agent_loses_its_tasks(start_mesos: StartMesos) -> None:
    """TASK_LOST is sent at once, with Mesos' message and without a UUID."""
    mesos = start_mesos()
    with RawScheduler(mesos.master, checkpoint=False) as scheduler:
        launch_and_wait(scheduler, "t")
        pid = next(entry["pid"] for entry in executor_log(mesos, "e-t") if "pid" in entry)
        control(mesos, "agent/kill", agent="agent1")
        status = scheduler.wait_for_task_status("t", "TASK_LOST")
        assert status["message"] == "Agent 127.0.0.11 disconnected"
        assert status["reason"] == "REASON_AGENT_DISCONNECTED"
        assert "uuid" not in status
        control(mesos, "agent/return", agent="agent1")
        until(lambda: not is_alive(pid), "the orphaned executor has exited")


def test_losing_a_machine_kills_its_processes_and_fails_its_tasks(start_mesos: StartMesos) -> None:
    """`agent/gone` switches the machine off.  TASK_FAILED is reported when the machine returns."""
    mesos = start_mesos(agents=2, ping_timeouts_max=50)
    with RawScheduler(mesos.master) as scheduler:
        # The step "child" makes the executor start a child process, and log its PID.
        offer = launch_and_wait(scheduler, "t", "child")
        # Agent n has the address 127.0.0.(10 + n).
        agent = f"agent{int(offer['hostname'].split('.')[-1]) - 10}"
        child_entries = until(
            lambda: [o for o in executor_log(mesos, "e-t") if "child" in o], "the child"
        )
        pid = next(entry["pid"] for entry in executor_log(mesos, "e-t") if "pid" in entry)
        control(mesos, "agent/gone", agent=agent)
        assert not is_alive(pid)
        assert not is_alive(child_entries[0]["child"])
        control(mesos, "agent/return", agent=agent)
        assert (
            scheduler.wait_for_task_status("t", "TASK_FAILED")["reason"]
            == "REASON_EXECUTOR_TERMINATED"
        )


def test_after_a_master_failover_the_framework_recovers_its_tasks(start_mesos: StartMesos) -> None:
    """The stream is cut, and the new master responds with 503 until it has recovered."""
    mesos = start_mesos(agents=2)
    with RawScheduler(mesos.master) as scheduler:
        launch_and_wait(scheduler, "t")
        before = get_json(mesos.master, "/state")["id"]
        event_index = len(scheduler.events)
        # The new master recovers for 1.5 s, and the agents would register 60 s after that.
        answer = control(mesos, "master/failover", recovery=1.5, agents_after=60)
        assert scheduler.wait_end().startswith("EOF"), "no last chunk"
        state = get_json(mesos.master, "/state")
        assert state["id"] == answer["id"] != before
        assert [len(state["slaves"]), len(state["recovered_slaves"])] == [0, 2]
        call: Json = {"type": "SUBSCRIBE", "subscribe": {"framework_info": scheduler.info}}
        refused = post_json(mesos.master, "/api/v1/scheduler", call)
        assert refused == (503, b"Master has not finished recovery")
        until(lambda: master_has_recovered(mesos, call), "the master has recovered")
        scheduler.subscribe()
        scheduler.call("RECONCILE", tasks=[{"task_id": {"value": "t"}}])
        for agent in mesos.agents:  # otherwise they would take up to a minute to re-register
            control(mesos, "agent/lose", agent=agent)
            control(mesos, "agent/return", agent=agent)
        scheduler.wait_for_unused_offer()
        until(
            lambda: not get_json(mesos.master, "/state")["recovered_slaves"],
            "all agents have re-registered",
        )
        assert task_states_since(scheduler, "t", event_index) == [], (
            "no answer while agents are missing"
        )
        scheduler.call("RECONCILE", tasks=[{"task_id": {"value": "t"}}])
        status = scheduler.wait_for_task_status("t", "TASK_RUNNING", event_index)
        assert status["message"] == "Reconciliation: Latest task state"
        unknown = [{"task_id": {"value": "never"}}]
        scheduler.call("RECONCILE", tasks=unknown)
        scheduler.wait_for_task_status("never", "TASK_UNKNOWN", event_index)
        scheduler.call("KILL", task_id={"value": "t"})
        scheduler.wait_for_task_status("t", "TASK_KILLED", event_index)


def test_a_new_master_remembers_unreachable_agents(start_mesos: StartMesos) -> None:
    """The agent is cut off before a master failover, and the registry lists it as unreachable.

    Mesos' Master::_recover copies `registry.unreachable()` into `slaves.unreachable`, and only
    `registry.slaves()` into `slaves.recovered`.
    """
    mesos = start_mesos(agents=2)
    with RawScheduler(mesos.master) as scheduler:
        offer = launch_and_wait(scheduler, "t")
        control(mesos, "agent/lose", agent=offer["hostname"])
        scheduler.wait_for_task_status("t", "TASK_UNREACHABLE")
        event_index = len(scheduler.events)
        control(mesos, "master/failover", recovery=0, agents_after=0)
        scheduler.wait_end()
        scheduler.subscribe()
        state = get_json(mesos.master, "/state")
        assert state["unreachable_slaves"] == 1
        assert offer["agent_id"]["value"] not in [
            agent["id"] for agent in state["recovered_slaves"]
        ]
        scheduler.call(
            "RECONCILE", tasks=[{"task_id": {"value": "t"}, "agent_id": offer["agent_id"]}]
        )
        status = scheduler.wait_for_task_status("t", "TASK_UNREACHABLE", event_index)
        assert status["message"] == "Reconciliation: Task is unreachable"
        control(mesos, "agent/return", agent=offer["hostname"])
        status = scheduler.wait_for_task_status("t", "TASK_RUNNING", event_index)
        assert status["message"] == "Unreachable agent re-reregistered"
        assert get_json(mesos.master, "/state")["unreachable_slaves"] == 0


def test_tasks_that_a_returning_agent_does_not_list_are_forgotten(start_mesos: StartMesos) -> None:
    """The master sends no update for them.

    Master::__reregisterSlave drops all of the agent's `unreachableTasks` ("All tasks from this
    agent are now reachable so clean them up").
    """
    mesos = start_mesos()
    with RawScheduler(mesos.master, checkpoint=False) as scheduler:
        offer = launch_and_wait(scheduler, "t")
        # A frozen agent's connection stays open, so the task is not lost with it.
        control(mesos, "agent/pause", agent="agent1")
        scheduler.wait_for_task_status("t", "TASK_UNREACHABLE")
        [framework] = get_json(mesos.master, "/state")["frameworks"]
        assert [task["id"] for task in framework["unreachable_tasks"]] == ["t"]
        event_index = len(scheduler.events)
        # Without checkpointing, the restarted agent does not know the task.
        control(mesos, "agent/restart", agent="agent1")
        assert scheduler.wait_for_unused_offer()["agent_id"] == offer["agent_id"]
        [framework] = get_json(mesos.master, "/state")["frameworks"]
        assert framework["unreachable_tasks"] == []
        assert task_states_since(scheduler, "t", event_index) == []
        scheduler.call(
            "RECONCILE", tasks=[{"task_id": {"value": "t"}, "agent_id": offer["agent_id"]}]
        )
        scheduler.wait_for_task_status("t", "TASK_GONE", event_index)


def master_has_recovered(mesos: EmbeddedMesos, call: Json) -> bool:
    return post_json(mesos.master, "/api/v1/scheduler", {**call, "subscribe": {}})[0] != 503


def test_messages_can_be_dropped_or_delayed_and_offers_rescinded(start_mesos: StartMesos) -> None:
    """A dropped update is resent, delayed offers arrive later, and rescinded ones are invalid."""
    mesos = start_mesos()
    control(mesos, "messages/drop", kind="StatusUpdate", direction="to_master", count=1)
    control(mesos, "messages/delay", kind="Offers", direction="to_scheduler", seconds=0.3)
    began = time.monotonic()
    with RawScheduler(mesos.master) as scheduler:
        offer = scheduler.wait_for_unused_offer()
        assert time.monotonic() - began >= 0.3
        scheduler.accept(offer, command_task("c", offer, "sleep 600"), refuse=0)
        began = time.monotonic()
        scheduler.wait_for_task_status("c", "TASK_STARTING")
        assert time.monotonic() - began >= 0.29, "the first was dropped, the retry came"
        offer = scheduler.wait_for_unused_offer()
        result = control(mesos, "offers/rescind")
        assert result == {"rescinded": [offer["id"]["value"]]}
        scheduler.wait(lambda event: event.get("rescind") == {"offer_id": offer["id"]})
        scheduler.accept(offer, command_task("late", offer, "true"))
        message = scheduler.wait_for_task_status("late", "TASK_DROPPED")["message"]
        assert message.endswith(f"Offer {offer['id']['value']} is no longer valid")
        # Each of the two rules applied to one message, so none is left to clear.
        assert control(mesos, "messages/clear") == {"cleared": 0}


BAD_CALLS: list[tuple[str, Any, str]] = [
    ("agent/kill", {"agent": "agent9"}, "no agent 'agent9'; there are agent1, agent2, agent3"),
    ("agent/kill", {}, "the body must name an 'agent'"),
    ("agent/lose", [], "Failed to convert JSON into Call protobuf: Expecting a JSON object"),
    ("messages/drop", {"kind": "X", "direction": "up"}, "'direction' must be one of"),
    ("messages/drop", {"direction": "to_master"}, "the body must name a 'kind'"),
    ("master/failover", {"down": "long"}, "'down' must be a number of seconds"),
    ("messages/delay", {"kind": "X", "direction": "to_master"}, "'seconds' must be"),
]


@pytest.mark.parametrize(("path", "body", "text"), BAD_CALLS)
def test_an_invalid_control_call_gets_400_with_a_one_line_error(
    shared_mesos: EmbeddedMesos, path: str, body: Any, text: str
) -> None:
    address = shared_mesos.control.removeprefix("http://")
    status, answer = post_json(address, f"/control/{path}", body)
    assert status == 400
    assert answer.decode().startswith(text)
    assert answer.count(b"\n") == 1
    # The call has affected none of the three agents.
    agents = get_json(address, "/control/agents")["agents"]
    assert [agent["state"] for agent in agents] == ["up", "up", "up"]


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"agents": -1}, "agents must be between 0 and 200, not -1"),
        ({"agent_port": 70000}, "agent_port must be between 0 and 65535, not 70000"),
        ({"cpus": 0}, "cpus must be more than 0, not 0"),
        ({"master_port": 5, "control_port": 5}, "control_port and master_port are both 5"),
    ],
)
def test_the_embedded_mesos_rejects_invalid_options(
    tmp_path: Path, options: dict[str, Any], text: str
) -> None:
    """A one-line ValueError is raised before anything starts."""
    with pytest.raises(ValueError, match=f"^{text}$"), running(tmp_path, **options):
        pass


def test_a_start_on_a_busy_port_names_the_address_and_leaks_nothing(tmp_path: Path) -> None:
    """The port is in use only on the second agent's address, so the first agent has already
    started.  Its port on 127.0.0.11 must be free again, and no thread may remain.
    """
    before = set(threading.enumerate())
    port = free_port()
    with socket.socket() as taken:
        taken.bind(("127.0.0.12", port))
        taken.listen()
        options = {**QUICK, "agent_port": port}
        with (
            pytest.raises(OSError, match=f"cannot listen on 127.0.0.12:{port}: Address already"),
            running(tmp_path, agents=2, **options),
        ):
            pass
        with socket.socket() as free:
            free.bind(("127.0.0.11", port))
    assert set(threading.enumerate()) <= before


def test_stopping_kills_all_executors_and_closes_all_ports(tmp_path: Path) -> None:
    """The executor ignores SHUTDOWN ("stubborn") and starts a child process.  It logs both PIDs."""
    with running(tmp_path, agents=1, **QUICK) as mesos:
        scheduler = RawScheduler(mesos.master)
        scheduler.subscribe()
        launch_and_wait(scheduler, "t", "child", mode="stubborn")
        until(lambda: [o for o in executor_log(mesos, "e-t") if "child" in o], "the child")
        pids = [
            entry[name]
            for entry in executor_log(mesos, "e-t")
            for name in ("pid", "child")
            if name in entry
        ]
        addresses = [mesos.master, mesos.control.removeprefix("http://"), *mesos.agents.values()]
    assert len(pids) == 2
    assert not any(is_alive(pid) for pid in pids)
    scheduler.wait_end()
    scheduler.disconnect()
    for address in addresses:
        with pytest.raises(ConnectionRefusedError):
            request(address, "GET", "/health")


@pytest.mark.parametrize("turns", range(5))
def test_killing_a_listener_closes_its_client_connections(turns: int) -> None:
    """The event loop runs `turns` times before the kill, to reach each stage of accepting."""

    async def connect_and_kill() -> None:
        listener = Listener("127.0.0.1", 0, Endpoints("/"))
        await listener.open()
        with socket.create_connection(("127.0.0.1", listener.port), timeout=LIMIT) as client:
            for _ in range(turns):
                await asyncio.sleep(0)
            await listener.kill()
            with contextlib.suppress(ConnectionResetError):
                assert client.recv(1) == b""

    asyncio.run(connect_and_kill())

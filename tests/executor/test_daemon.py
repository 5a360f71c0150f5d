"""The executor as a process, with a real etcd, under a scripted agent."""

import json
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.mesos.master_state import summarize_stderr
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol.member_spec import STOP_EARLIER_TASK
from tests.executor.executor_process import (
    EXECUTOR_COMMAND,
    TASK,
    ExecutorProcess,
    process_exited,
    status_data,
)
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS
from tests.support.tls_front import tls_front
from tests.support.waiting import until

pytestmark = pytest.mark.real


@pytest.fixture
def make_daemon(tmp_path: Path) -> Iterator[Callable[..., ExecutorProcess]]:
    daemons: list[ExecutorProcess] = []

    def create(version: str = VERSIONS[-1]) -> ExecutorProcess:
        daemons.append(ExecutorProcess(tmp_path, version))
        return daemons[-1]

    yield create
    for daemon in daemons:
        daemon.close()


@pytest.fixture
def daemon(make_daemon: Callable[..., ExecutorProcess]) -> ExecutorProcess:
    return make_daemon()


@pytest.mark.parametrize("version", VERSIONS)
def test_the_executor_reports_starting_running_and_killed_then_exits(
    make_daemon: Callable[..., ExecutorProcess], version: str
) -> None:
    daemon = make_daemon(version)
    daemon.start()
    assert daemon.agent.next_subscription() == {
        "unacknowledged_tasks": [],
        "unacknowledged_updates": [],
    }
    daemon.agent.launch(TASK, daemon.spec.to_json())
    starting = daemon.agent.next_update()
    assert starting["state"] == "TASK_STARTING"
    assert status_data(starting) == {"etcd_version": version, "sandbox": str(daemon.sandbox)}
    running = daemon.agent.next_update()
    assert (running["state"], running["healthy"]) == ("TASK_RUNNING", True)
    data = status_data(running)
    status = Gateway(daemon.spec.client_url, REQUEST_TIMEOUT).status()
    assert (data["member_id"], data["cluster_id"]) == (status.member_id, status.cluster_id)
    daemon.agent.kill(TASK)
    killed = daemon.agent.next_update()
    assert (killed["state"], killed["source"]) == ("TASK_KILLED", "SOURCE_EXECUTOR")
    assert process_exited(int(data["pid"]))
    assert daemon.exit_status() == 0


@pytest.mark.parametrize("version", VERSIONS)
def test_a_killed_etcd_comes_back_with_its_data(
    make_daemon: Callable[..., ExecutorProcess], version: str
) -> None:
    """The task stays RUNNING, and is unhealthy until etcd has restarted."""
    daemon = make_daemon(version)
    pid = daemon.start_member()
    daemon.put("kept")
    os.kill(pid, signal.SIGKILL)
    unhealthy = daemon.agent.next_update(healthy=False)
    assert unhealthy["state"] == "TASK_RUNNING"
    assert "signal 9; restart 1 after a pause of 1 s" in unhealthy["message"]
    assert daemon.wait_until_serving() != pid
    assert daemon.has("kept")


def test_etcd_dies_with_its_executor(daemon: ExecutorProcess) -> None:
    """SIGKILL of the executor alone takes etcd with it."""
    pid = daemon.start_member()
    assert daemon.process is not None
    assert os.getpgid(pid) == daemon.process.pid, (
        "an agent kills the process group, which must include etcd"
    )
    daemon.process.kill()
    until(lambda: process_exited(pid), "etcd is gone")


def test_a_frozen_etcd_gets_sigkill_after_the_grace_period(daemon: ExecutorProcess) -> None:
    """SIGTERM has no effect under SIGSTOP.  TASK_KILLED is reported only after SIGKILL."""
    pid = daemon.start_member()
    os.kill(pid, signal.SIGSTOP)
    daemon.agent.kill(TASK, grace_seconds=0.5)
    killed = daemon.agent.next_update(state="TASK_KILLED")
    assert "killed by signal 9" in killed["message"]
    assert process_exited(pid)
    assert daemon.exit_status() == 0


def test_sigterm_stops_etcd_reports_killed_and_exits_with_0(daemon: ExecutorProcess) -> None:
    pid = daemon.start_member()
    assert daemon.process is not None
    daemon.process.terminate()
    assert "SIGTERM" in daemon.agent.next_update(state="TASK_KILLED")["message"]
    assert process_exited(pid)
    assert daemon.exit_status() == 0


def test_shutdown_completes_without_an_acknowledgement(daemon: ExecutorProcess) -> None:
    """An agent that shuts its executors down may be too busy to acknowledge."""
    pid = daemon.start_member()
    daemon.agent.acknowledges = False
    daemon.agent.send({"type": "SHUTDOWN"})
    daemon.agent.next_update(state="TASK_KILLED")
    assert process_exited(pid)
    assert daemon.exit_status() == 0


def test_a_restarted_agent_receives_the_updates_that_it_missed(daemon: ExecutorProcess) -> None:
    """SUBSCRIBE lists the unacknowledged updates.  A crash during the outage is reported next."""
    daemon.agent.acknowledges = False
    pid = daemon.start_member()
    daemon.agent.stop()
    assert Gateway(daemon.spec.client_url, REQUEST_TIMEOUT).status().is_serving_voter
    os.kill(pid, signal.SIGKILL)
    until(lambda: etcd_status_or_none(daemon) is None, "etcd is down")
    until(lambda: etcd_status_or_none(daemon) is not None, "etcd is back")
    daemon.agent.acknowledges = True
    daemon.agent.start()
    subscription = daemon.agent.next_subscription()
    statuses = [update["status"] for update in subscription["unacknowledged_updates"]]
    assert [s["state"] for s in statuses] == ["TASK_STARTING", "TASK_RUNNING"]
    assert [t["task_id"]["value"] for t in subscription["unacknowledged_tasks"]] == [TASK]
    assert "signal 9" in daemon.agent.next_update(healthy=False)["message"]
    assert daemon.wait_until_serving() != pid
    daemon.agent.cut()  # close the connection, now that all updates are acknowledged
    next_subscription = daemon.agent.next_subscription()
    assert next_subscription == {"unacknowledged_tasks": [], "unacknowledged_updates": []}


def etcd_status_or_none(daemon: ExecutorProcess) -> object:
    try:
        return Gateway(daemon.spec.client_url, REQUEST_TIMEOUT).status()
    except GatewayError:
        return None


def test_without_checkpointing_the_executor_exits_with_its_agent(
    daemon: ExecutorProcess, tmp_path: Path
) -> None:
    """MESOS_CHECKPOINT=0 means false, although the string is not empty.

    Its log must not have the words for which the scheduler advises other TLS settings.
    """
    daemon.start(MESOS_CHECKPOINT="0")
    daemon.agent.next_subscription()
    daemon.agent.launch(TASK, daemon.spec.to_json())
    pid = daemon.wait_until_serving()
    daemon.agent.stop()
    assert daemon.exit_status() == 0
    assert process_exited(pid)
    assert "not subscribed" not in (tmp_path / "stderr").read_text()


def test_a_busy_port_fails_the_task(daemon: ExecutorProcess) -> None:
    """The message names the port.  The executor itself has not failed, so it exits with 0."""
    daemon.spec = evolve(daemon.spec, client_port=daemon.agent.port)
    daemon.start()
    daemon.agent.next_subscription()
    daemon.agent.launch(TASK, daemon.spec.to_json())
    failed = daemon.agent.next_update()
    assert failed["state"] == "TASK_FAILED"
    assert f"127.0.0.1:{daemon.agent.port}: Address already in use" in failed["message"]
    assert daemon.exit_status() == 0


@pytest.mark.parametrize("may_stop", [True, False])
def test_a_task_stops_the_executor_that_still_has_its_data_only_if_it_is_allowed_to(
    tmp_path: Path, *, may_stop: bool
) -> None:
    """The agent has forgotten the first executor, whose etcd serves.  A third one is unrelated."""
    with ExitStack() as stack:
        first, second, unrelated = executors = [
            ExecutorProcess(tmp_path / name) for name in ("first", "second", "unrelated")
        ]
        for executor in executors:
            executor.sandbox.mkdir()
            stack.callback(executor.close)
        etcd_pid = first.start_member()
        unrelated.start_member()
        first.put("key")
        first.agent.stop()

        second.start(**dict([STOP_EARLIER_TASK] if may_stop else []))
        second.agent.next_subscription()
        spec = evolve(first.spec, restores=True, data_from=str(first.sandbox))
        second.agent.launch(TASK, spec.to_json())
        if may_stop:
            assert second.agent.next_update()["state"] == "TASK_STARTING"
            assert first.exit_status() == 0
            assert process_exited(etcd_pid)
            assert (second.sandbox / "data/etcd-1/member/wal").is_dir()
        else:
            assert second.agent.next_update()["state"] == "TASK_FAILED"
            assert first.has("key")
        unrelated.put("key")


def test_etcd_inherits_neither_proxy_variables_nor_the_agent_token(daemon: ExecutorProcess) -> None:
    """etcd would use a proxy to reach its peers.  The token must not appear in any log either."""
    daemon.agent.token = "eyJhbGciOiJIUzI1NiJ9.e30.c2lnbmF0dXJl"
    daemon.start(
        MESOS_EXECUTOR_AUTHENTICATION_TOKEN=daemon.agent.token,
        http_proxy="http://127.0.0.1:9",
        HTTPS_PROXY="http://127.0.0.1:9",
        all_proxy="http://127.0.0.1:9",
        NO_PROXY="example.org",
        LANG="C.UTF-8",
    )
    daemon.agent.next_subscription()
    daemon.agent.launch(TASK, daemon.spec.to_json())
    pid = daemon.wait_until_serving()
    variables = Path(f"/proc/{pid}/environ").read_text()
    assert "LANG=C.UTF-8" in variables
    assert "_proxy=" not in variables.lower()
    written = "".join(path.read_text() for path in daemon.sandbox.glob("*") if path.is_file())
    assert daemon.agent.token not in variables + written


def test_a_status_update_that_the_agent_rejected_is_not_resent_when_resubscribing(
    daemon: ExecutorProcess,
) -> None:
    """An invalid update in SUBSCRIBE would crash the agent after each of its restarts."""
    daemon.agent.refuses_updates = (400, "Failed to validate Executor::Call: Not a valid UUID")
    daemon.start()
    daemon.agent.next_subscription()
    daemon.agent.launch(TASK, daemon.spec.to_json())
    log = daemon.sandbox / "executor.log"
    until(
        lambda: "gave up reporting TASK_RUNNING" in log.read_text(),
        "the agent has refused the updates",
    )
    daemon.agent.cut()  # close the connection, so that the executor subscribes again
    assert daemon.agent.next_subscription()["unacknowledged_updates"] == []


def test_core_dumps_are_disabled_for_the_executor_and_etcd(daemon: ExecutorProcess) -> None:
    """A core file holds the private key, and any user who may read the logs could read it."""
    before = resource.getrlimit(resource.RLIMIT_CORE)
    # The executor inherits the highest limit, so it must lower the limit itself.
    resource.setrlimit(resource.RLIMIT_CORE, (before[1], before[1]))
    try:
        etcd = daemon.start_member()
    finally:
        resource.setrlimit(resource.RLIMIT_CORE, before)
    assert daemon.process is not None
    for pid in (daemon.process.pid, etcd):
        assert resource.prlimit(pid, resource.RLIMIT_CORE)[0] == 0


def test_the_executor_writes_its_log_etcds_log_and_its_state_file_to_the_sandbox(
    daemon: ExecutorProcess,
) -> None:
    daemon.start_member()
    # A step is logged after its commands are issued, so the agent may get the update first.
    log = daemon.sandbox / "executor.log"
    until(lambda: "now=running" in log.read_text(), "the log shows the running phase")
    assert '"level":"info"' in (daemon.sandbox / "etcd.log").read_text()
    # The state file has the epoch of the scheduler that launched the task.
    assert json.loads((daemon.sandbox / "executor.json").read_text())["epoch"] == 1


def test_outside_of_mesos_the_executor_prints_one_line_and_exits_with_2() -> None:
    result = subprocess.run(
        EXECUTOR_COMMAND,
        env={"PATH": os.environ["PATH"]},
        capture_output=True,
        check=False,
    )
    assert result.returncode == 2
    assert result.stderr.count(b"\n") == 1
    assert b"not started by a Mesos agent" in result.stderr


def test_the_executor_imports_no_large_libraries() -> None:
    large = (
        "{'grpc','etcd3','kazoo','starlette','uvicorn','asyncio','cattrs','hypothesis','sqlite3'}"
    )
    code = f"import etcdmesos.cli.executor, sys; print({large} & set(sys.modules))"
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, check=True)
    assert result.stdout.strip() == b"set()"


def test_the_executor_connects_to_an_agent_over_tls(
    make_daemon: Callable[..., ExecutorProcess], tmp_path: Path
) -> None:
    """The executor reads the same environment variables as Mesos' own executors."""
    daemon = make_daemon()
    (tmp_path / "front").mkdir()
    with tls_front(daemon.agent.endpoint, tmp_path / "front") as front:
        daemon.start(
            MESOS_AGENT_ENDPOINT=front.address,
            LIBPROCESS_SSL_ENABLED="true",
            LIBPROCESS_SSL_VERIFY_SERVER_CERT="1",
            LIBPROCESS_SSL_CA_FILE=front.ca_file,
            LIBPROCESS_SSL_CERT_FILE=front.cert_file,
            LIBPROCESS_SSL_KEY_FILE=front.key_file,
        )
        daemon.agent.next_subscription()
        daemon.agent.launch(TASK, daemon.spec.to_json())
        daemon.wait_until_serving()
        daemon.agent.kill(TASK)
        assert daemon.exit_status() == 0


@pytest.mark.parametrize("lacks", ["TLS", "a certificate", "the agent's CA"])
def test_a_tls_mismatch_names_the_agent_flag_that_fixes_it(
    daemon: ExecutorProcess, tmp_path: Path, lacks: str
) -> None:
    """The agent requires TLS and a client certificate.  `lacks` says why the executor fails.

    The scheduler derives the hint in `cause` from the end of the executor's stderr.
    """
    for name in ("front", "another"):
        (tmp_path / name).mkdir()
    stderr = tmp_path / "stderr"
    with (
        tls_front(daemon.agent.endpoint, tmp_path / "front") as front,
        tls_front(daemon.agent.endpoint, tmp_path / "another") as another,
    ):
        trusted = another if lacks == "the agent's CA" else front
        daemon.start(
            MESOS_AGENT_ENDPOINT=front.address,
            LIBPROCESS_SSL_ENABLED=str(lacks != "TLS").lower(),
            LIBPROCESS_SSL_VERIFY_SERVER_CERT="true",
            LIBPROCESS_SSL_CA_FILE=trusted.ca_file,
        )
        until(
            lambda: "not subscribed" in stderr.read_text(),
            "the executor logs why it is not subscribed",
        )
    last_words = f"its stderr ends with: {summarize_stderr(stderr.read_text())}"
    status = TaskStatus(task_id=TASK, state=TaskState.FAILED, last_words=last_words)
    assert "--executor_environment_variables" in status.cause

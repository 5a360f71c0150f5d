"""The executor as a process, with a real etcd, under a scripted agent."""

from __future__ import annotations

import base64
import json
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.mesos.master_state import summarize_stderr
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol.member_spec import MemberSpec
from tests.executor.scripted_agent import ScriptedAgent
from tests.support.free_ports import free_port
from tests.support.real_etcd import PATIENCE, VERSIONS, binary
from tests.support.tls_front import tls_front
from tests.support.waiting import until

pytestmark = pytest.mark.real

TASK = "etcd-1-1"


EXECUTOR_COMMAND = (sys.executable, "-m", "etcdmesos.cli.executor")


class Daemon:
    """One executor, its agent and its sandbox."""

    def __init__(
        self, folder: Path, version: str = VERSIONS[-1], program: tuple[str, ...] = EXECUTOR_COMMAND
    ) -> None:
        self.program = program
        self.sandbox = folder
        self.version = version
        self.agent = ScriptedAgent()
        self.process: subprocess.Popen[bytes] | None = None
        peer_port = free_port()
        self.spec = MemberSpec(
            name="etcd-1",
            generation=1,
            epoch=1,
            token="test",
            initial_cluster=f"etcd-1=http://127.0.0.1:{peer_port}",
            initial_cluster_state="new",
            scheme="http",
            host="127.0.0.1",
            peer_port=peer_port,
            client_port=free_port(),
            quota_bytes=16 << 20,
            grace_seconds=5.0,
        )

    def start(self, **environment: str) -> None:
        self.agent.start()
        variables = {
            "MESOS_AGENT_ENDPOINT": self.agent.endpoint,
            "MESOS_FRAMEWORK_ID": "f",
            "MESOS_EXECUTOR_ID": "e",
            "MESOS_DIRECTORY": str(self.sandbox),
            "MESOS_SANDBOX": str(self.sandbox),
            "MESOS_CHECKPOINT": "1",
            "MESOS_RECOVERY_TIMEOUT": "15mins",
            "MESOS_SUBSCRIPTION_BACKOFF_MAX": "500ms",
            "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD": "10secs",
            "PATH": os.environ["PATH"],
            # etcd would read this as an option if the executor passed it on.
            "ETCD_NAME": "not-this",
            **environment,
        }
        with open(self.sandbox / "stderr", "wb") as stderr:
            self.process = subprocess.Popen(
                [*self.program, f"-etcd-bin={binary(self.version)}"],
                cwd=self.sandbox,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=stderr,
                stderr=stderr,
                start_new_session=True,
            )

    def run(self) -> int:
        """Start the executor, launch its task, and return etcd's process ID once it serves."""
        self.start()
        self.agent.next_subscription()
        self.agent.launch(TASK, self.spec.to_json())
        self.agent.next_update(state="TASK_STARTING")
        return self.running()

    def running(self) -> int:
        """Wait for a healthy TASK_RUNNING, and return etcd's process ID."""
        return int(status_data(self.agent.next_update(state="TASK_RUNNING", healthy=True))["pid"])

    def put(self, key: str) -> None:
        Gateway(self.spec.client_url, PATIENCE).call(
            "/v3/kv/put", {"key": base64.b64encode(key.encode()).decode(), "value": "eA=="}
        )

    def has(self, key: str) -> bool:
        answer = Gateway(self.spec.client_url, PATIENCE).call(
            "/v3/kv/range", {"key": base64.b64encode(key.encode()).decode()}
        )
        return answer.get("count") == "1"

    def exit_status(self, seconds: float = 90.0) -> int:
        assert self.process is not None
        return self.process.wait(seconds)

    def close(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        self.agent.stop()
        for name, lines in (("stderr", 10), ("executor.log", 40), ("etcd.log", 10)):
            if (path := self.sandbox / name).exists():
                # Shown only for a test that fails.
                tail = path.read_text(errors="replace").splitlines()[-lines:]
                print(f"{name} ends with:", *tail, sep="\n")


def status_data(status: dict[str, Any]) -> dict[str, str]:
    data: dict[str, str] = json.loads(base64.b64decode(status["data"]))
    return data


def process_exited(pid: int) -> bool:
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except (FileNotFoundError, ProcessLookupError):
        return True
    # Some containers have no init process that reaps orphans.
    return state == "Z"


@pytest.fixture
def make(tmp_path: Path) -> Iterator[Callable[..., Daemon]]:
    daemons: list[Daemon] = []

    def one(version: str = VERSIONS[-1]) -> Daemon:
        daemons.append(Daemon(tmp_path, version))
        return daemons[-1]

    yield one
    for daemon in daemons:
        daemon.close()


@pytest.fixture
def daemon(make: Callable[..., Daemon]) -> Daemon:
    return make()


@pytest.mark.parametrize("version", VERSIONS)
def test_the_executor_reports_starting_running_and_killed_then_exits(
    make: Callable[..., Daemon], version: str
) -> None:
    daemon = make(version)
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
    status = Gateway(daemon.spec.client_url, PATIENCE).status()
    assert (data["member_id"], data["cluster_id"]) == (status.member_id, status.cluster_id)
    daemon.agent.kill(TASK)
    killed = daemon.agent.next_update()
    assert (killed["state"], killed["source"]) == ("TASK_KILLED", "SOURCE_EXECUTOR")
    assert process_exited(int(data["pid"]))
    assert daemon.exit_status() == 0


@pytest.mark.parametrize("version", VERSIONS)
def test_a_killed_etcd_comes_back_with_its_data(make: Callable[..., Daemon], version: str) -> None:
    """The task stays RUNNING, and is unhealthy until etcd has restarted."""
    daemon = make(version)
    pid = daemon.run()
    daemon.put("kept")
    os.kill(pid, signal.SIGKILL)
    unwell = daemon.agent.next_update(healthy=False)
    assert unwell["state"] == "TASK_RUNNING"
    assert "signal 9; restart 1 after a pause of 1 s" in unwell["message"]
    assert daemon.running() != pid
    assert daemon.has("kept")


def test_etcd_dies_with_its_executor(daemon: Daemon) -> None:
    """SIGKILL of the executor alone takes etcd with it."""
    pid = daemon.run()
    assert daemon.process is not None
    assert os.getpgid(pid) == daemon.process.pid, "an agent kills the group"
    daemon.process.kill()
    until(lambda: process_exited(pid), "etcd is gone")


def test_a_frozen_etcd_gets_sigkill_after_the_grace_period(daemon: Daemon) -> None:
    """SIGTERM has no effect under SIGSTOP.  TASK_KILLED is reported only after SIGKILL."""
    pid = daemon.run()
    os.kill(pid, signal.SIGSTOP)
    daemon.agent.kill(TASK, grace_seconds=0.5)
    killed = daemon.agent.next_update(state="TASK_KILLED")
    assert "killed by signal 9" in killed["message"]
    assert process_exited(pid)
    assert daemon.exit_status() == 0


def test_sigterm_stops_etcd_reports_killed_and_exits_with_0(daemon: Daemon) -> None:
    pid = daemon.run()
    assert daemon.process is not None
    daemon.process.terminate()
    assert "SIGTERM" in daemon.agent.next_update(state="TASK_KILLED")["message"]
    assert process_exited(pid)
    assert daemon.exit_status() == 0


def test_shutdown_completes_without_an_acknowledgement(daemon: Daemon) -> None:
    """An agent that shuts us down may be too busy to acknowledge."""
    pid = daemon.run()
    daemon.agent.acknowledges = False
    daemon.agent.send({"type": "SHUTDOWN"})
    daemon.agent.next_update(state="TASK_KILLED")
    assert process_exited(pid)
    assert daemon.exit_status() == 0


def test_a_restarted_agent_receives_the_updates_that_it_missed(daemon: Daemon) -> None:
    """SUBSCRIBE lists the unacknowledged updates.  A crash during the outage is reported next."""
    daemon.agent.acknowledges = False
    pid = daemon.run()
    daemon.agent.stop()
    assert Gateway(daemon.spec.client_url, PATIENCE).status().is_serving_voter
    os.kill(pid, signal.SIGKILL)
    until(lambda: _status(daemon) is None, "etcd is down")
    until(lambda: _status(daemon) is not None, "etcd is back")
    daemon.agent.acknowledges = True
    daemon.agent.start()
    named = daemon.agent.next_subscription()
    statuses = [update["status"] for update in named["unacknowledged_updates"]]
    assert [s["state"] for s in statuses] == ["TASK_STARTING", "TASK_RUNNING"]
    assert [t["task_id"]["value"] for t in named["unacknowledged_tasks"]] == [TASK]
    assert "signal 9" in daemon.agent.next_update(healthy=False)["message"]
    assert daemon.running() != pid
    daemon.agent.cut()
    again = daemon.agent.next_subscription()
    assert again == {"unacknowledged_tasks": [], "unacknowledged_updates": []}


def _status(daemon: Daemon) -> object:
    try:
        return Gateway(daemon.spec.client_url, PATIENCE).status()
    except GatewayError:
        return None


def test_without_checkpointing_the_executor_exits_with_its_agent(daemon: Daemon) -> None:
    """MESOS_CHECKPOINT=0 is not true, though the text is not empty."""
    daemon.start(MESOS_CHECKPOINT="0")
    daemon.agent.next_subscription()
    daemon.agent.launch(TASK, daemon.spec.to_json())
    pid = daemon.running()
    daemon.agent.stop()
    assert daemon.exit_status() == 0
    assert process_exited(pid)


def test_a_busy_port_fails_the_task(daemon: Daemon) -> None:
    """The message names the port.  The executor itself has not failed, so it exits with 0."""
    daemon.spec = evolve(daemon.spec, client_port=daemon.agent.port)
    daemon.start()
    daemon.agent.next_subscription()
    daemon.agent.launch(TASK, daemon.spec.to_json())
    failed = daemon.agent.next_update()
    assert failed["state"] == "TASK_FAILED"
    assert f"127.0.0.1:{daemon.agent.port}: Address already in use" in failed["message"]
    assert daemon.exit_status() == 0


def test_etcd_inherits_neither_proxy_variables_nor_the_agent_token(daemon: Daemon) -> None:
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
    pid = daemon.running()
    variables = Path(f"/proc/{pid}/environ").read_text()
    assert "LANG=C.UTF-8" in variables
    assert "_proxy=" not in variables.lower()
    written = "".join(path.read_text() for path in daemon.sandbox.glob("*") if path.is_file())
    assert daemon.agent.token not in variables + written


def test_a_status_update_that_the_agent_rejected_is_not_resent_when_resubscribing(
    daemon: Daemon,
) -> None:
    """An invalid update in SUBSCRIBE would crash the agent after each of its restarts."""
    daemon.agent.refuses_updates = (400, "Failed to validate Executor::Call: Not a valid UUID")
    daemon.start()
    daemon.agent.next_subscription()
    daemon.agent.launch(TASK, daemon.spec.to_json())
    log = daemon.sandbox / "executor.log"
    until(lambda: "gave up reporting TASK_RUNNING" in log.read_text(), "all was refused")
    daemon.agent.cut()
    assert daemon.agent.next_subscription()["unacknowledged_updates"] == []


def test_core_dumps_are_disabled_for_the_executor_and_etcd(daemon: Daemon) -> None:
    """A core file holds the private key, and any user who may read the logs could read it."""
    before = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, (before[1], before[1]))
    try:
        etcd = daemon.run()
    finally:
        resource.setrlimit(resource.RLIMIT_CORE, before)
    assert daemon.process is not None
    for pid in (daemon.process.pid, etcd):
        assert resource.prlimit(pid, resource.RLIMIT_CORE)[0] == 0


def test_the_executor_writes_its_log_etcds_log_and_its_state_file_to_the_sandbox(
    daemon: Daemon,
) -> None:
    daemon.run()
    # A step is logged once its commands are released: the agent may hear of it first.
    log = daemon.sandbox / "executor.log"
    until(lambda: "now=running" in log.read_text(), "the log says what the agent was told")
    assert '"level":"info"' in (daemon.sandbox / "etcd.log").read_text()
    assert json.loads((daemon.sandbox / "executor.json").read_text())["epoch"] == 1


def test_outside_of_mesos_the_executor_prints_one_line_and_exits_with_2() -> None:
    done = subprocess.run(
        EXECUTOR_COMMAND,
        env={"PATH": os.environ["PATH"]},
        capture_output=True,
        check=False,
    )
    assert done.returncode == 2
    assert done.stderr.count(b"\n") == 1
    assert b"not started by a Mesos agent" in done.stderr


def test_the_executor_imports_no_large_libraries() -> None:
    large = (
        "{'grpc','etcd3','kazoo','starlette','uvicorn','asyncio','cattrs','hypothesis','sqlite3'}"
    )
    code = f"import etcdmesos.cli.executor, sys; print({large} & set(sys.modules))"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, check=True)
    assert done.stdout.strip() == b"set()"


def test_the_executor_connects_to_an_agent_over_tls(
    make: Callable[..., Daemon], tmp_path: Path
) -> None:
    """It reads the same environment variables as Mesos' own executors."""
    daemon = make()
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
        daemon.running()
        daemon.agent.kill(TASK)
        assert daemon.exit_status() == 0


@pytest.mark.parametrize("lacks", ["TLS", "a certificate", "the agent's authority"])
def test_a_tls_mismatch_names_the_agent_flag_that_fixes_it(
    daemon: Daemon, tmp_path: Path, lacks: str
) -> None:
    """The hint is derived from the end of the executor's stderr."""
    for name in ("front", "another"):
        (tmp_path / name).mkdir()
    stderr = tmp_path / "stderr"
    with (
        tls_front(daemon.agent.endpoint, tmp_path / "front") as front,
        tls_front(daemon.agent.endpoint, tmp_path / "another") as another,
    ):
        trusted = another if lacks == "the agent's authority" else front
        daemon.start(
            MESOS_AGENT_ENDPOINT=front.address,
            LIBPROCESS_SSL_ENABLED=str(lacks != "TLS").lower(),
            LIBPROCESS_SSL_VERIFY_SERVER_CERT="true",
            LIBPROCESS_SSL_CA_FILE=trusted.ca_file,
        )
        until(lambda: "not subscribed" in stderr.read_text(), "it says why")
    words = f"its stderr ends with: {summarize_stderr(stderr.read_text())}"
    status = TaskStatus(task_id=TASK, state=TaskState.FAILED, last_words=words)
    assert "--executor_environment_variables" in status.cause

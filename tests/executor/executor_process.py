"""An executor process with a real etcd, under a scripted agent."""

import base64
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.protocol.member_spec import MemberSpec
from tests.executor.scripted_agent import ScriptedAgent
from tests.support.free_ports import free_port
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary

TASK = "etcd-1-1"
EXECUTOR_COMMAND = (sys.executable, "-m", "etcdmesos.cli.executor")


class ExecutorProcess:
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

    def start_member(self) -> int:
        """Start the executor, launch its task, and return etcd's process ID once it serves."""
        self.start()
        self.agent.next_subscription()
        self.agent.launch(TASK, self.spec.to_json())
        self.agent.next_update(state="TASK_STARTING")
        return self.wait_until_serving()

    def wait_until_serving(self) -> int:
        """Wait for a healthy TASK_RUNNING, and return etcd's process ID."""
        return int(status_data(self.agent.next_update(state="TASK_RUNNING", healthy=True))["pid"])

    def put(self, key: str) -> None:
        Gateway(self.spec.client_url, REQUEST_TIMEOUT).call(
            "/v3/kv/put", {"key": base64.b64encode(key.encode()).decode(), "value": "eA=="}
        )

    def has(self, key: str) -> bool:
        answer = Gateway(self.spec.client_url, REQUEST_TIMEOUT).call(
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
                # pytest shows this output only if the test fails.
                tail = path.read_text(errors="replace").splitlines()[-lines:]
                print(f"{name} ends with:", *tail, sep="\n")


def status_data(status: dict[str, Any]) -> dict[str, str]:
    data: dict[str, str] = json.loads(base64.b64decode(status["data"]))
    return data


def process_exited(pid: int) -> bool:
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError, ProcessLookupError:
        return True
    # Some containers have no init process that reaps orphans.
    return state == "Z"

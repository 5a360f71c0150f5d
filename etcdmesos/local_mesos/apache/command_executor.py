"""The `mesos-executor` program, which an agent starts for a task with a command and no executor.

It runs the command, reports its state over the executor API, and survives agent restarts.  It
ignores health checks and max_completion_time.
"""

import base64
import contextlib
import http.client
import json
import os
import queue
import random
import re
import signal
import subprocess
import threading
import time
import uuid
from typing import Any

Json = dict[str, Any]

HEADERS = {"Content-Type": "application/json", "Accept": "application/json"}
UPDATE_TIMEOUT_SECONDS = 10.0
DEFAULT_GRACE_SECONDS = 3.0
"""The time between SIGTERM and SIGKILL if there is no kill policy."""
SECONDS_PER_UNIT = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "secs": 1.0, "mins": 60.0, "hrs": 3600.0}


def parse_duration(text: str) -> float:
    """Convert a Mesos duration, such as `15mins`, to seconds.  An unknown unit counts as days."""
    match = re.fullmatch(r"([\d.]+)(\w+)", text)
    return float(match[1]) * SECONDS_PER_UNIT.get(match[2], 86400.0) if match else 0.0


class CommandExecutor:
    """Runs one task.  Other threads queue events, and the thread of `run` handles them."""

    def __init__(self, environment: os._Environ[str]) -> None:
        self._agent = environment["MESOS_AGENT_ENDPOINT"]
        self._ids = {
            "executor_id": {"value": environment["MESOS_EXECUTOR_ID"]},
            "framework_id": {"value": environment["MESOS_FRAMEWORK_ID"]},
        }
        self._max_backoff = parse_duration(
            environment.get("MESOS_SUBSCRIPTION_BACKOFF_MAX", "0secs")
        )
        self._recovery_timeout = parse_duration(environment.get("MESOS_RECOVERY_TIMEOUT", "0secs"))
        self._events: queue.SimpleQueue[Json] = queue.SimpleQueue()
        self._capabilities: list[Json] = []
        self._task: Json = {}
        self._process: subprocess.Popen[bytes] | None = None
        self._killed = False
        self._agent_lost = False
        """Whether the agent's recovery timed out, so that no update will be acknowledged."""
        self._unacknowledged: dict[str, Json] = {}

    def run(self) -> None:
        """Handle events until the command has exited, and no acknowledgement is still expected.

        Two events are internal: ALONE (the agent is lost) and ENDED (the command exited).
        """
        threading.Thread(target=self._stay_subscribed, daemon=True).start()
        while True:
            event = self._events.get()
            match event["type"]:
                case "SUBSCRIBED":
                    info = event["subscribed"]["framework_info"]
                    self._capabilities = info.get("capabilities", [])
                case "LAUNCH":
                    self._launch(event["launch"]["task"])
                case "KILL":
                    self._kill(event["kill"].get("kill_policy"))
                case "SHUTDOWN" | "ALONE" as event_type:
                    self._agent_lost = event_type == "ALONE"
                    self._kill(None)
                case "ACKNOWLEDGED":
                    self._unacknowledged.pop(event["acknowledged"]["uuid"], None)
                case "ENDED":
                    self._on_command_exit(event["status"])
            done_reporting = self._agent_lost or (self._task and not self._unacknowledged)
            if self._process is None and done_reporting:
                return

    # --- the agent

    def _stay_subscribed(self) -> None:
        """Subscribe, and resubscribe whenever the stream ends, until the recovery timeout."""
        last_contact = time.monotonic()
        while True:
            with contextlib.suppress(OSError, http.client.HTTPException, ValueError):
                self._subscribe()
                last_contact = time.monotonic()
            if time.monotonic() - last_contact >= self._recovery_timeout:
                # This is no Mesos event.  It makes the main loop kill the task: the agent is gone.
                self._events.put({"type": "ALONE"})
                return
            time.sleep(random.uniform(0, self._max_backoff))  # noqa: S311 - no secret

    def _subscribe(self) -> None:
        """Subscribe to the agent, and queue its RecordIO events until the stream ends."""
        updates = [{"status": status} for status in list(self._unacknowledged.values())]
        tasks = [self._task] if updates else []
        body = {"unacknowledged_tasks": tasks, "unacknowledged_updates": updates}
        with contextlib.closing(http.client.HTTPConnection(self._agent)) as connection:
            response = self._post(connection, {"type": "SUBSCRIBE", "subscribe": body})
            while response.status == 200 and (length := response.readline()):
                self._events.put(json.loads(response.read(int(length))))

    def _post(self, connection: http.client.HTTPConnection, call: Json) -> http.client.HTTPResponse:
        connection.request("POST", "/api/v1/executor", json.dumps({**self._ids, **call}), HEADERS)
        return connection.getresponse()

    def _send_update(self, state: str, message: str = "") -> None:
        """Send a status update.  If that fails, the next subscription resends it."""
        update_uuid = base64.b64encode(uuid.uuid4().bytes).decode()
        status = {
            "task_id": self._task["task_id"],
            "executor_id": self._ids["executor_id"],
            "state": state,
            "source": "SOURCE_EXECUTOR",
            "timestamp": time.time(),
            "uuid": update_uuid,
        }
        if message:
            status["message"] = message
        self._unacknowledged[update_uuid] = status
        connection = http.client.HTTPConnection(self._agent, timeout=UPDATE_TIMEOUT_SECONDS)
        with (
            contextlib.closing(connection),
            contextlib.suppress(OSError, http.client.HTTPException),
        ):
            self._post(connection, {"type": "UPDATE", "update": {"status": status}})

    # --- the command

    def _launch(self, task: Json) -> None:
        self._task = task
        command = task["command"]
        self._send_update("TASK_STARTING")
        shell = command.get("shell", True)
        arguments = command.get("arguments") or [command["value"]]
        try:
            self._process = subprocess.Popen(
                ["/bin/sh", "-c", command["value"]] if shell else arguments,
                executable=None if shell else command["value"],
                start_new_session=True,
            )
        except OSError as error:
            self._send_update("TASK_FAILED", f"Failed to launch the command: {error.strerror}")
            return
        self._send_update("TASK_RUNNING")
        threading.Thread(target=self._wait_for_exit, args=(self._process,), daemon=True).start()

    def _wait_for_exit(self, process: subprocess.Popen[bytes]) -> None:
        self._events.put({"type": "ENDED", "status": process.wait()})

    def _on_command_exit(self, status: int) -> None:
        assert self._process is not None
        # Kill any processes that the command left behind.
        self._signal_group(self._process.pid, signal.SIGKILL)
        self._process = None
        if status < 0:
            message = f"Command terminated with signal {signal.strsignal(-status)}"
        else:
            message = f"Command exited with status {status}"
        exit_state = "TASK_FINISHED" if status == 0 else "TASK_FAILED"
        self._send_update("TASK_KILLED" if self._killed else exit_state, message)

    def _kill(self, policy: Json | None) -> None:
        """Send SIGTERM, and SIGKILL after the grace period of `policy`, or else of the task."""
        if self._process is None or self._killed:
            return
        self._killed = True
        if {"type": "TASK_KILLING_STATE"} in self._capabilities:
            self._send_update("TASK_KILLING")
        period = (policy or self._task.get("kill_policy") or {}).get("grace_period")
        grace = period["nanoseconds"] / 1e9 if period else DEFAULT_GRACE_SECONDS
        pid = self._process.pid
        self._signal_group(pid, signal.SIGTERM)
        killer = threading.Timer(grace, self._signal_group, (pid, signal.SIGKILL))
        killer.daemon = True
        killer.start()

    def _signal_group(self, group: int, number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(group, number)


if __name__ == "__main__":
    CommandExecutor(os.environ).run()

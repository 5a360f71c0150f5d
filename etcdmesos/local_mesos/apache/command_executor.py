"""A program: `mesos-executor`, which an agent starts for a task that has a command and no executor.

Runs the command and tells what becomes of it, over the same API as any executor; goes on when the
agent is away.  Health checks and a task's longest time are not looked after.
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
ANSWER_SECONDS = 10.0
DEFAULT_GRACE_SECONDS = 3.0
"""Between SIGTERM and SIGKILL, where the task says nothing."""
SECONDS = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "secs": 1.0, "mins": 60.0, "hrs": 3600.0}


def duration(text: str) -> float:
    """Seconds of what Mesos prints, such as 15mins."""
    match = re.fullmatch(r"([\d.]+)(\w+)", text)
    return float(match[1]) * SECONDS.get(match[2], 86400.0) if match else 0.0


class CommandExecutor:
    """One task.  All happens on the thread of `run`, by events of the agent and one of our own."""

    def __init__(self, environment: "os._Environ[str]") -> None:
        self._agent = environment["MESOS_AGENT_ENDPOINT"]
        self._ids = {
            "executor_id": {"value": environment["MESOS_EXECUTOR_ID"]},
            "framework_id": {"value": environment["MESOS_FRAMEWORK_ID"]},
        }
        self._pause = duration(environment.get("MESOS_SUBSCRIPTION_BACKOFF_MAX", "0secs"))
        self._patience = duration(environment.get("MESOS_RECOVERY_TIMEOUT", "0secs"))
        self._events: queue.SimpleQueue[Json] = queue.SimpleQueue()
        self._capabilities: list[Json] = []
        self._task: Json = {}
        self._process: subprocess.Popen[bytes] | None = None
        self._killed = False
        self._alone = False
        """No agent will ever acknowledge anything."""
        self._unacknowledged: dict[str, Json] = {}

    def run(self) -> None:
        """Until the end of the task is acknowledged, or nobody wants it any more."""
        threading.Thread(target=self._listen, daemon=True).start()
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
                case "SHUTDOWN" | "ALONE" as word:
                    self._alone = word == "ALONE"
                    self._kill(None)
                case "ACKNOWLEDGED":
                    self._unacknowledged.pop(event["acknowledged"]["uuid"], None)
                case "ENDED":
                    self._ended(event["status"])
            heard = self._alone or (self._task and not self._unacknowledged)
            if self._process is None and heard:
                return

    # --- the agent

    def _listen(self) -> None:
        """Subscribe, and again whenever the stream ends, as long as the agent may come back."""
        heard = time.monotonic()
        while True:
            with contextlib.suppress(OSError, http.client.HTTPException, ValueError):
                self._subscribe()
                heard = time.monotonic()
            if time.monotonic() - heard >= self._patience:
                self._events.put({"type": "ALONE"})
                return
            time.sleep(random.uniform(0, self._pause))  # noqa: S311 - no secret

    def _subscribe(self) -> None:
        updates = [{"status": status} for status in list(self._unacknowledged.values())]
        tasks = [self._task] if updates else []
        known = {"unacknowledged_tasks": tasks, "unacknowledged_updates": updates}
        with contextlib.closing(http.client.HTTPConnection(self._agent)) as connection:
            answer = self._post(connection, {"type": "SUBSCRIBE", "subscribe": known})
            while answer.status == 200 and (length := answer.readline()):
                self._events.put(json.loads(answer.read(int(length))))

    def _post(self, connection: http.client.HTTPConnection, call: Json) -> http.client.HTTPResponse:
        connection.request("POST", "/api/v1/executor", json.dumps({**self._ids, **call}), HEADERS)
        return connection.getresponse()

    def _tell(self, state: str, message: str = "") -> None:
        """What the agent does not get now, it hears when this one subscribes again."""
        number = base64.b64encode(uuid.uuid4().bytes).decode()
        status = {
            "task_id": self._task["task_id"],
            "executor_id": self._ids["executor_id"],
            "state": state,
            "source": "SOURCE_EXECUTOR",
            "timestamp": time.time(),
            "uuid": number,
        }
        if message:
            status["message"] = message
        self._unacknowledged[number] = status
        connection = http.client.HTTPConnection(self._agent, timeout=ANSWER_SECONDS)
        with (
            contextlib.closing(connection),
            contextlib.suppress(OSError, http.client.HTTPException),
        ):
            self._post(connection, {"type": "UPDATE", "update": {"status": status}})

    # --- the command

    def _launch(self, task: Json) -> None:
        self._task = task
        command = task["command"]
        self._tell("TASK_STARTING")
        shell = command.get("shell", True)
        arguments = command.get("arguments") or [command["value"]]
        try:
            self._process = subprocess.Popen(
                ["/bin/sh", "-c", command["value"]] if shell else arguments,
                executable=None if shell else command["value"],
                start_new_session=True,
            )
        except OSError as error:
            self._tell("TASK_FAILED", f"Failed to launch the command: {error.strerror}")
            return
        self._tell("TASK_RUNNING")
        threading.Thread(target=self._wait, args=(self._process,), daemon=True).start()

    def _wait(self, process: "subprocess.Popen[bytes]") -> None:
        self._events.put({"type": "ENDED", "status": process.wait()})

    def _ended(self, status: int) -> None:
        assert self._process is not None
        # What it left behind goes with it.
        self._signal(self._process.pid, signal.SIGKILL)
        self._process = None
        if status < 0:
            message = f"Command terminated with signal {signal.strsignal(-status)}"
        else:
            message = f"Command exited with status {status}"
        ended = "TASK_FINISHED" if status == 0 else "TASK_FAILED"
        self._tell("TASK_KILLED" if self._killed else ended, message)

    def _kill(self, policy: Json | None) -> None:
        if self._process is None or self._killed:
            return
        self._killed = True
        if {"type": "TASK_KILLING_STATE"} in self._capabilities:
            self._tell("TASK_KILLING")
        period = (policy or self._task.get("kill_policy") or {}).get("grace_period")
        grace = period["nanoseconds"] / 1e9 if period else DEFAULT_GRACE_SECONDS
        pid = self._process.pid
        self._signal(pid, signal.SIGTERM)
        killer = threading.Timer(grace, self._signal, (pid, signal.SIGKILL))
        killer.daemon = True
        killer.start()

    def _signal(self, group: int, number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(group, number)


if __name__ == "__main__":
    CommandExecutor(os.environ).run()

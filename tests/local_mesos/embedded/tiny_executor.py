"""A custom executor for the tests, which runs the script in each task's data.

It uses only the standard library, and logs what it sees to `events.log` in its sandbox.

A task's data is JSON: {"steps": [...]}.  A step is a task state, "sleep:S", "exit:N", "signal:N",
"child" (leaves a process behind), "message:TEXT" or "environment".

TINY_MODE selects a fault.  `silent` never subscribes, `exitN` exits at once, and `stubborn` ignores
KILL and SHUTDOWN.  `once` does not resubscribe, and `forgets` resubscribes without listing its
tasks.  `uuid8` uses UUIDs of version 8.
"""

import base64
import http.client
import json
import os
import queue
import subprocess
import sys
import threading
import time
import uuid
from typing import Any

Json = dict[str, Any]

HOST, PORT = os.environ["MESOS_AGENT_ENDPOINT"].split(":")
CALLER_IDS = {
    "executor_id": {"value": os.environ["MESOS_EXECUTOR_ID"]},
    "framework_id": {"value": os.environ["MESOS_FRAMEWORK_ID"]},
}
MODE = os.environ.get("TINY_MODE", "")
UNACKNOWLEDGED: dict[str, Json] = {}
TASKS: dict[str, Json] = {}
OUTBOX: queue.Queue[Json] = queue.Queue()


def log(value: Json) -> None:
    with open("events.log", "a") as file:
        file.write(json.dumps(value) + "\n")


def post(call: Json) -> tuple[http.client.HTTPConnection, http.client.HTTPResponse]:
    connection = http.client.HTTPConnection(HOST, int(PORT), timeout=60)
    headers = {"Content-Type": "application/json", "Accept": "application/json"}
    connection.request("POST", "/api/v1/executor", json.dumps({**CALLER_IDS, **call}), headers)
    return connection, connection.getresponse()


def send_forever() -> None:
    """Send the queued calls in order, and retry each while the agent is down or recovering."""
    while True:
        call = OUTBOX.get()
        while True:
            try:
                connection, response = post(call)
                response.read()
                connection.close()
                if response.status != 503:
                    break
            except OSError:
                pass
            time.sleep(0.05)
        log({"sent": call["type"], "status": response.status})


def update(task_id: str, state: str, message: str | None = None) -> None:
    """Queue a status update, and remember it until it is acknowledged."""
    raw = bytearray(uuid.uuid4().bytes)
    if MODE == "uuid8":
        raw[6] = raw[6] & 0x0F | 0x80
    update_uuid = base64.b64encode(raw).decode()
    status: Json = {
        "task_id": {"value": task_id},
        "state": state,
        "uuid": update_uuid,
        "source": "SOURCE_EXECUTOR",
        "timestamp": time.time(),
        "executor_id": CALLER_IDS["executor_id"],
    }
    if message:
        status["message"] = message
    UNACKNOWLEDGED[update_uuid] = status
    OUTBOX.put({"type": "UPDATE", "update": {"status": status}})


def send_message(text: str) -> None:
    data = base64.b64encode(text.encode()).decode()
    OUTBOX.put({"type": "MESSAGE", "message": {"data": data}})


def run(task: Json) -> None:
    """Run the steps in the task's data."""
    task_id = task["task_id"]["value"]
    for step in json.loads(base64.b64decode(task.get("data", "e30=")) or "{}").get("steps", []):
        name, _, argument = step.partition(":")
        if name.startswith("TASK_"):
            update(task_id, name)
        elif name == "sleep":
            time.sleep(float(argument))
        elif name == "message":
            send_message(argument)
        elif name == "environment":
            send_message(json.dumps({**os.environ, "working directory": os.getcwd()}))
        elif name == "child":
            child = subprocess.Popen(["sleep", "600"])
            log({"child": child.pid})
        elif name == "exit":
            while UNACKNOWLEDGED:
                time.sleep(0.005)
            os._exit(int(argument))
        elif name == "signal":
            while UNACKNOWLEDGED:
                time.sleep(0.005)
            os.kill(os.getpid(), int(argument))


def handle_event(event: Json) -> None:
    log(event)
    if event["type"] == "LAUNCH":
        task = event["launch"]["task"]
        TASKS[task["task_id"]["value"]] = task
        threading.Thread(target=run, args=(task,), daemon=True).start()
    elif event["type"] == "ACKNOWLEDGED":
        UNACKNOWLEDGED.pop(event["acknowledged"]["uuid"], None)
        TASKS.pop(event["acknowledged"]["task_id"]["value"], None)
    elif event["type"] == "KILL" and MODE != "stubborn":
        update(event["kill"]["task_id"]["value"], "TASK_KILLED", "by request")
    elif event["type"] == "SHUTDOWN" and MODE != "stubborn":
        sys.exit(0)
    elif event["type"] == "MESSAGE":
        OUTBOX.put({"type": "MESSAGE", "message": event["message"]})


def listen() -> None:
    """Subscribe, and handle events until the stream ends."""
    tasks = [] if MODE == "forgets" else list(TASKS.values())
    updates = [{"status": status} for status in UNACKNOWLEDGED.values()]
    body = {"unacknowledged_tasks": tasks, "unacknowledged_updates": updates}
    _connection, response = post({"type": "SUBSCRIBE", "subscribe": body})
    log({"subscribe": response.status})
    while response.status == 200:
        digits = b""
        while not digits.endswith(b"\n"):
            byte = response.read(1)
            if not byte:
                return
            digits += byte
        handle_event(json.loads(response.read(int(digits))))


def main() -> None:
    log({"environment": dict(os.environ), "cwd": os.getcwd(), "pid": os.getpid()})
    if MODE == "silent":
        time.sleep(600)
    if MODE.startswith("exit"):
        sys.exit(int(MODE[4:]))
    threading.Thread(target=send_forever, daemon=True).start()
    while True:
        try:
            listen()
        except (OSError, http.client.HTTPException) as error:
            log({"stream": repr(error)})
        if MODE == "once":
            time.sleep(600)
        time.sleep(0.05)


if __name__ == "__main__":
    main()

"""The simulated counterpart of embedded/tiny_executor.py: it runs the script in each task.

A task's data is JSON: {"steps": [...]}.  A step is a task state, "message:TEXT", "exit:N" or
"signal:N".  Framework messages are echoed.

TINY_MODE selects a fault.  `silent` never subscribes, and `stubborn` ignores KILL and SHUTDOWN.
`once` does not resubscribe, and `forgets` resubscribes without listing its tasks.  `uuid8` uses
UUIDs of version 8.
"""

import json
from uuid import NAMESPACE_OID, uuid5

from etcdmesos.executor.commands import SendMessage, SendUpdate, Subscribe
from etcdmesos.executor.events import (
    Disconnected,
    KillAsked,
    MessageReceived,
    ShutdownAsked,
    TaskLaunched,
    UpdateAcknowledged,
)
from etcdmesos.executor.model import Update
from etcdmesos.simulation.simulated.mesos.agent import Container
from etcdmesos.simulation.simulated.mesos.executor_port import ExecutorPort
from etcdmesos.statemachine.step import CommandFailed, CommandUnknown, Event

RETRY_SECONDS = 0.05


class ScriptedExecutor:
    """An `ExecutorProcess` that runs its tasks' scripts.  The class serves as its own factory."""

    def __init__(self, container: Container) -> None:
        self.container = container
        self.running = True
        self._clock = container.channels.network.clock
        self._mode = dict(container.environment).get("TINY_MODE", "")
        self._port = ExecutorPort(container, self._handle_event)
        self._unacknowledged: dict[str, Update] = {}
        self._tasks: list[str] = []
        self._update_count = 0
        self._pending_wait_status: int | None = None
        container.host.processes.append(self)
        if self._mode != "silent":
            self._subscribe()

    def kill(self) -> None:
        self._exit(9)

    def _exit(self, wait_status: int) -> None:
        if self.running:
            self.running = False
            self.container.host.processes.remove(self)
            self._port.close()
            self.container.on_exit(wait_status)

    def _subscribe(self) -> None:
        if self.running:
            updates = tuple(self._unacknowledged.values())
            tasks = () if self._mode == "forgets" else tuple(self._tasks)
            self._port.submit(Subscribe(tasks=tasks, updates=updates))

    def _handle_event(self, event: Event) -> None:
        if not self.running:
            return
        match event:
            case Disconnected() if self._mode != "once":
                self._clock.call_after(RETRY_SECONDS, self._subscribe)
            case TaskLaunched(task_id=task_id, data=data):
                self._tasks.append(task_id)
                self._run(task_id, json.loads(data or b"{}").get("steps", []))
            case UpdateAcknowledged(task_id=task_id, uuid=uuid):
                self._tasks = [other_id for other_id in self._tasks if other_id != task_id]
                self._unacknowledged.pop(uuid, None)
                self._exit_when_acknowledged()
            case KillAsked(task_id=task_id) if self._mode != "stubborn":
                self._send_update(task_id, "TASK_KILLED")
            case ShutdownAsked() if self._mode != "stubborn":
                self._exit(0)
            case MessageReceived(data=data):
                self._port.submit(SendMessage(data=data))
            case (
                CommandFailed(command=SendUpdate() as command)
                | CommandUnknown(command=SendUpdate() as command)
            ):
                self._clock.call_after(RETRY_SECONDS, self._port.submit, command)

    def _run(self, task_id: str, steps: list[str]) -> None:
        for step in steps:
            name, _, argument = step.partition(":")
            if name.startswith("TASK_"):
                self._send_update(task_id, name)
            elif name == "message":
                self._port.submit(SendMessage(data=argument.encode()))
            elif name in ("exit", "signal"):
                self._pending_wait_status = int(argument) << 8 if name == "exit" else int(argument)
        self._exit_when_acknowledged()

    def _exit_when_acknowledged(self) -> None:
        """Exit if the script has requested it and all updates are acknowledged."""
        if self._pending_wait_status is not None and not self._unacknowledged:
            self._exit(self._pending_wait_status)

    def _send_update(self, task_id: str, state: str) -> None:
        self._update_count += 1
        valid_uuid = uuid5(NAMESPACE_OID, f"{self.container.id}-{self._update_count}").hex
        uuid = f"{valid_uuid[:12]}8{valid_uuid[13:]}" if self._mode == "uuid8" else valid_uuid
        update = Update(task_id=task_id, uuid=uuid, state=state, message="")
        self._unacknowledged[uuid] = update
        self._port.submit(SendUpdate(update=update))

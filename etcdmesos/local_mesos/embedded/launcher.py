"""Runs containers as real processes in their own sessions, and provides the command executor.

Containers outlive their agent's daemon, but never the process that hosts the embedded Mesos.
"""

import asyncio
import contextlib
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from etcdmesos.local_mesos import process_tree
from etcdmesos.local_mesos.model import tasks
from etcdmesos.local_mesos.model.agent import Agent
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.local_mesos.model.tasks import Executor
from etcdmesos.local_mesos.process_tree import Watchdog


class Container:
    """One started container; `exited` becomes the wait status of its first process."""

    def __init__(self, pid: int, sandbox: Path, exited: asyncio.Future[int]) -> None:
        """`exited` resolves to the wait status of the container's first process, `pid`."""
        self.pid = pid
        self.sandbox = sandbox
        self.exited = exited

    @property
    def running(self) -> bool:
        """Return whether the container's first process is still running."""
        return not self.exited.done()


class Containers:
    """All containers of all agents of this process."""

    def __init__(self, work_dir: Path) -> None:
        self._work_dir = work_dir
        self._running: dict[int, Container] = {}
        self._watchdog: Watchdog | None = None

    def start_watchdog(self) -> None:
        """Start the process that ends the containers if this one is killed."""
        self._watchdog = Watchdog(str(self._work_dir))

    def start(
        self, arguments: Sequence[str], environment: Mapping[str, str], sandbox: Path
    ) -> Container:
        """Start a process in its sandbox.  Raises OSError if it cannot be executed."""
        with (
            open(sandbox / "stdout", "ab") as stdout,
            open(sandbox / "stderr", "ab") as stderr,
        ):
            process = subprocess.Popen(
                arguments,
                env=dict(environment),
                cwd=sandbox,
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                start_new_session=True,
                umask=0o022,
            )
        if self._watchdog is not None:
            self._watchdog.add_container(process.pid)
        loop = asyncio.get_running_loop()
        exited: asyncio.Future[int] = loop.create_future()
        container = self._running[process.pid] = Container(process.pid, sandbox, exited)
        watcher = threading.Thread(
            target=self._wait_for_exit,
            args=(process, container, loop),
            name="container",
            daemon=True,
        )
        watcher.start()
        return container

    def _wait_for_exit(
        self,
        process: subprocess.Popen[bytes],
        container: Container,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        """Wait for the container's first process, and pass its wait status to the event loop."""
        # Each container has its own thread, because not every kernel and sandbox supports pidfd.
        code = process.wait()
        # wait(2) has the signal in the low byte, and the exit code in the next one.
        status = -code if code < 0 else code << 8
        # As in Mesos, the exit of the first process kills the rest of the container.
        process_tree.kill({process.pid})
        # The loop is closed if the embedded Mesos has stopped meanwhile.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(self._on_exit, container, status)

    def _on_exit(self, container: Container, status: int) -> None:
        del self._running[container.pid]
        if self._watchdog is not None:
            self._watchdog.remove_container(container.pid)
        if not container.exited.done():
            container.exited.set_result(status)

    async def destroy(self, container: Container) -> int:
        """Kill the whole container, wait for it to exit, and return its wait status."""
        if container.running:
            await asyncio.to_thread(process_tree.kill, {container.pid})
        return await container.exited

    async def destroy_under(self, directory: Path) -> None:
        """Destroy the containers with a sandbox under this directory."""
        running = list(self._running.values())
        matching = [container for container in running if directory in container.sandbox.parents]
        await asyncio.gather(*(self.destroy(container) for container in matching))

    async def stop(self) -> None:
        """Kill all remaining containers, and stop the watchdog."""
        running = list(self._running.values())
        directories = (f"{self._work_dir}{os.sep}",)
        await asyncio.to_thread(
            process_tree.kill, {container.pid for container in running}, directories
        )
        for container in running:
            await container.exited
        if self._watchdog is not None:
            await asyncio.to_thread(self._watchdog.stop)
            self._watchdog = None


DEFAULT_KILL_GRACE_SECONDS = 3.0


def describe_exit(wait_status: int) -> str:
    """Return Mesos' status message for a command that exited with `wait_status`."""
    if os.WIFSIGNALED(wait_status):
        name = signal.strsignal(os.WTERMSIG(wait_status))
        return f"Command terminated with signal {name}"
    return f"Command exited with status {os.WEXITSTATUS(wait_status)}"


class CommandExecutor:
    """Runs one command task.  The agent uses it as both the executor's process and its stream."""

    def __init__(
        self,
        containers: Containers,
        container: Container,
        executor: Executor,
        new_uuid: Callable[[], str],
    ) -> None:
        """Act as Mesos' command executor for the task that already runs in `container`.

        The agent uses this object as the executor's process (`pid`, `ended`) and as its event
        stream (`on_end`, `closed`).  `new_uuid` returns the UUID for a status update.
        """
        self.pid = container.pid
        self.on_end: Callable[[], None] | None = None
        self.closed = True
        self.ended: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._containers = containers
        self._container = container
        self._executor = executor
        self._new_uuid = new_uuid
        self._task = executor.first_task.info
        self._agent: Agent | None = None
        self._unacknowledged: list[Json] = []
        self._killed = self._destroyed = self._command_exited = False
        self._jobs = [asyncio.create_task(self._report_command_exit())]

    @property
    def running(self) -> bool:
        """Return whether the executor runs.  It exits once its final update is acknowledged."""
        return not self.ended.done()

    def subscribe(self, agent: Agent) -> None:
        """Subscribe to a new run of the agent, and resend the unacknowledged updates."""
        self._agent = agent
        self.closed = False
        updates = [{"status": status} for status in self._unacknowledged]
        body = {"unacknowledged_tasks": [self._task], "unacknowledged_updates": updates}
        agent.dispatch(agent.calls.subscribe, self._executor, body, self)

    def send(self, event: Json) -> None:
        """Handle an executor API event that the agent sends to this executor."""
        if event["type"] == "LAUNCH":
            self._send_update("TASK_STARTING")
            self._send_update("TASK_RUNNING")
        elif event["type"] == "KILL":
            self._kill(event["kill"].get("kill_policy"))
        elif event["type"] == "SHUTDOWN":
            self._kill(None)
        elif event["type"] == "ACKNOWLEDGED":
            uuid = event["acknowledged"]["uuid"]
            self._unacknowledged = [
                status for status in self._unacknowledged if status["uuid"] != uuid
            ]
            if self._command_exited and not self._unacknowledged:
                self._exit(0)

    def close(self) -> None:
        """Mark the stream closed.  Updates are then kept until the next subscription."""
        self.closed = True

    def stop(self) -> None:
        """Cancel the background tasks, because the embedded Mesos is stopping."""
        for job in self._jobs:
            job.cancel()

    async def destroy(self) -> None:
        """Kill the command and this executor, without a further status update."""
        self._destroyed = True
        self._exit(await self._containers.destroy(self._container))

    def _exit(self, wait_status: int) -> None:
        if not self.ended.done():
            self.ended.set_result(wait_status)

    def _kill(self, policy: Json | None) -> None:
        """Stop the command, with the grace period of the kill `policy`, or else of the task."""
        if self._killed or self._command_exited:
            return
        self._killed = True
        if tasks.has_capability(self._executor.framework_info, "TASK_KILLING_STATE"):
            self._send_update("TASK_KILLING")
        period = (policy or self._task.get("kill_policy", {})).get("grace_period")
        seconds = period["nanoseconds"] / 1e9 if period else DEFAULT_KILL_GRACE_SECONDS
        self._jobs.append(asyncio.create_task(self._terminate(seconds)))

    async def _terminate(self, grace_seconds: float) -> None:
        """Send SIGTERM to the command's processes, and SIGKILL after the grace period."""
        pids = await asyncio.to_thread(process_tree.container_pids, {self.pid})
        # Signal the shell first.  If its child died first, the shell would report an exit code
        # instead of the signal.
        for pid in sorted(pids, key=lambda pid: pid != self.pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
        await asyncio.wait([self._container.exited], timeout=grace_seconds)
        await self._containers.destroy(self._container)

    async def _report_command_exit(self) -> None:
        wait_status = await asyncio.shield(self._container.exited)
        if self._destroyed:
            return
        self._command_exited = True
        if self._killed:
            state = "TASK_KILLED"
        else:
            state = "TASK_FINISHED" if wait_status == 0 else "TASK_FAILED"
        self._send_update(state, describe_exit(wait_status))

    def _send_update(self, state: str, message: str | None = None) -> None:
        """Keep a status update until it is acknowledged, and send it now if connected."""
        status = tasks.status(
            self._executor.first_task.id,
            state,
            message=message,
            source="SOURCE_EXECUTOR",
            executor_id=self._executor.executor_id,
            timestamp=time.time(),
            uuid=self._new_uuid(),
        )
        self._unacknowledged.append(status)
        if self._agent is not None and not self.closed:
            update = {"type": "UPDATE", "update": {"status": status}}
            self._agent.dispatch(self._agent.calls.handle_call, self._executor, update)

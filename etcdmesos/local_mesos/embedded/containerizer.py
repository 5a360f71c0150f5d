"""An embedded agent's sandboxes, processes and persistent volumes, which outlive its daemon.

This module does the I/O.  `model.executors` decides when.
"""

import asyncio
import base64
import contextlib
import http.client
import os
import pwd
import shutil
import threading
import uuid
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import IO, Any

from etcdmesos.local_mesos.embedded.launcher import CommandExecutor, Container, Containers
from etcdmesos.local_mesos.fetching import (
    FetchError,
    base_name,
    chmod_or_extract,
    copy,
    download_or_copy,
    request,
    write_log,
)
from etcdmesos.local_mesos.model.agent import Agent
from etcdmesos.local_mesos.model.executors import NEVER_STARTED
from etcdmesos.local_mesos.model.process import AgentSettings, Json, Stream
from etcdmesos.local_mesos.model.resources import TaggedKind, format_duration, volume_id_of
from etcdmesos.local_mesos.model.tasks import AgentDisk, Executor, Task

FETCH_STALL_TIMEOUT_SECONDS = 60.0
"""A fetch fails if the server is silent for this long."""
DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Containerizer:
    """Implements `model.tasks.Machine` for one agent, with real files and processes."""

    def __init__(
        self,
        work_dir: Path,
        containers: Containers,
        disk: AgentDisk,
        settings: AgentSettings,
        connect: Callable[[], Stream | None],
    ) -> None:
        """`disk` is the state that survives agent restarts.  `connect` connects to the master."""
        self.work_dir = work_dir
        self.daemon: Agent | None = None
        """The running agent daemon, if any."""
        self.connect = connect
        self._containers = containers
        self._disk = disk
        self._settings = settings
        self._fetcher = Fetcher(work_dir / "fetch", FETCH_STALL_TIMEOUT_SECONDS)
        self._jobs: set[asyncio.Task[None]] = set()

    def delete_old_volumes(self) -> None:
        """Delete the volumes of an earlier cluster, which the new one knows nothing about."""
        shutil.rmtree(self.work_dir / "volumes", ignore_errors=True)

    def attach(self, daemon: Agent) -> None:
        """Use a newly started agent, and subscribe the running command executors to it."""
        self.daemon = daemon
        for executor in self._disk.executors.values():
            if isinstance(executor.process, CommandExecutor) and executor.process.running:
                executor.process.subscribe(daemon)

    def stop(self) -> None:
        """Cancel queued fetches and all background tasks."""
        self._fetcher.stop()
        for job in self._jobs:
            job.cancel()
        for executor in self._disk.executors.values():
            if isinstance(executor.process, CommandExecutor):
                executor.process.stop()

    # Launching

    def new_uuid(self) -> str:
        return base64.b64encode(uuid.uuid4().bytes).decode()

    def prepare(self, executor: Executor) -> str:
        """Create the executor's sandbox.  Return an error if its user does not exist, or ""."""
        executor.container_id = str(uuid.uuid4())
        runs = (
            self.work_dir
            / f"slaves/{self._disk.agent_id}/frameworks/{executor.framework_id}"
            / f"executors/{executor.executor_id}/runs"
        )
        sandbox = runs / executor.container_id
        executor.sandbox = str(sandbox)
        sandbox.mkdir(parents=True)
        for name in ("stdout", "stderr"):
            (sandbox / name).touch()
        latest = runs / "latest"
        latest.unlink(missing_ok=True)
        latest.symlink_to(executor.container_id)
        # Mesos would chown the sandbox to this user.  The embedded Mesos never switches users.
        user = executor.info.get("command", {}).get("user", executor.framework_info["user"])
        try:
            pwd.getpwnam(user)
        except KeyError:
            return (
                f"Failed to create executor directory '{sandbox}': "
                f"Failed to chown directory to '{user}': No such user '{user}'"
            )
        return ""

    def fetch(self, executor: Executor, done: Callable[[bool], None]) -> None:
        """Download the executor's URIs in the background, and then call `done(succeeded)`."""
        uris = executor.info.get("command", {}).get("uris", [])
        loop = asyncio.get_running_loop()
        if not uris:
            loop.call_soon(done, True)
            return

        def on_fetched(outcome: Future[None]) -> None:
            succeeded = not outcome.cancelled() and outcome.exception() is None
            # The loop is closed if the embedded Mesos has stopped meanwhile.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(done, succeeded)

        self._fetcher.fetch(uris, Path(executor.sandbox)).add_done_callback(on_fetched)

    def start(self, executor: Executor) -> bool:
        """Start the executor's command in its sandbox, and return whether that succeeded."""
        sandbox = Path(executor.sandbox)
        self._link_volumes(executor, executor.total_resources().scalars)
        command = executor.info.get("command", {})
        value = str(command.get("value", ""))
        if command.get("shell", True):
            arguments = ["/bin/sh", "-c", value]
        else:
            argv = [str(argument) for argument in command.get("arguments", [])]
            arguments = [value, *argv[1:]]
        try:
            container = self._containers.start(arguments, self._environment(executor), sandbox)
        except OSError as error:
            with open(sandbox / "stderr", "a", encoding="utf-8") as log:
                log.write(f"Failed to execute command: {error.strerror}\n")
            return False
        if executor.is_command_executor:
            process = CommandExecutor(self._containers, container, executor, self.new_uuid)
            executor.process = process
            self._spawn(self._report_exit(executor, process.ended))
            asyncio.get_running_loop().call_soon(self._subscribe, process)
        else:
            executor.process = container
            self._spawn(self._report_exit(executor, container.exited))
        return True

    def _subscribe(self, process: CommandExecutor) -> None:
        """Subscribe a command executor to the agent.  If that is down, `attach` does it later."""
        if self.daemon is not None:
            process.subscribe(self.daemon)

    def _environment(self, executor: Executor) -> dict[str, str]:
        """Return the executor's whole environment.  It inherits nothing from this process."""
        settings = self._settings
        info = self._disk.info
        sandbox = executor.sandbox
        host, port = info["hostname"], info["port"]
        checkpoint = bool(executor.framework_info.get("checkpoint"))
        variables = {
            "LIBPROCESS_IP": host,
            "LIBPROCESS_PORT": "0",
            "MESOS_AGENT_ENDPOINT": f"{host}:{port}",
            "MESOS_CHECKPOINT": "1" if checkpoint else "0",
            "MESOS_DIRECTORY": sandbox,
            "MESOS_EXECUTOR_ID": executor.executor_id,
            "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD": format_duration(
                executor.grace_seconds(settings.shutdown_grace)
            ),
            "MESOS_FRAMEWORK_ID": executor.framework_id,
            "MESOS_HTTP_COMMAND_EXECUTOR": "0",
            "MESOS_SANDBOX": sandbox,
            "MESOS_SLAVE_ID": self._disk.agent_id,
            "MESOS_SLAVE_PID": f"slave(1)@{host}:{port}",
            "PATH": DEFAULT_PATH,
            "PWD": sandbox,
        }
        if checkpoint:
            variables["MESOS_RECOVERY_TIMEOUT"] = format_duration(settings.recovery_timeout)
            variables["MESOS_SUBSCRIPTION_BACKOFF_MAX"] = format_duration(
                settings.reregistration_timeout
            )
        command = executor.info.get("command", {})
        for variable in command.get("environment", {}).get("variables", []):
            variables[variable["name"]] = str(variable.get("value", ""))
        return variables

    # Terminating

    def _spawn(self, work: Any) -> None:
        """Run the coroutine `work` in the background, and track it so that `stop` cancels it."""
        job = asyncio.create_task(work)
        self._jobs.add(job)
        job.add_done_callback(self._jobs.discard)

    async def _report_exit(self, executor: Executor, ended: asyncio.Future[int]) -> None:
        """Report the container's exit to the agent.  If that is down, its recovery finds out."""
        wait_status = await asyncio.shield(ended)
        if self.daemon is not None:
            self.daemon.dispatch(self.daemon.executors.on_exit, executor, wait_status)

    def runs(self, executor: Executor) -> bool:
        return executor.process is not None and executor.process.running

    def kill(self, executor: Executor) -> None:
        """Kill the executor's container in the background."""
        process = executor.process
        if isinstance(process, CommandExecutor):
            self._spawn(process.destroy())
        elif isinstance(process, Container):
            self._spawn(self._destroy(process))
        elif self.daemon is not None:
            # There is no process yet.  Report the exit without waiting for the fetch.
            self.daemon.dispatch_after(0.0, self.daemon.executors.on_exit, executor, NEVER_STARTED)

    async def _destroy(self, container: Container) -> None:
        await self._containers.destroy(container)

    # Volumes

    def mount(self, executor: Executor, task: Task) -> None:
        """Make the task's persistent volumes available in the executor's sandbox."""
        self._link_volumes(executor, task.amount.scalars)

    def _link_volumes(self, executor: Executor, kinds: Iterable[str]) -> None:
        """Symlink persistent volumes into the sandbox, as Mesos does without an image.

        `kinds` are resource keys; those that are not volumes are skipped.
        """
        for kind in kinds:
            if isinstance(kind, TaggedKind) and volume_id_of(kind):
                folder = self._volume_folder(kind)
                folder.mkdir(parents=True, exist_ok=True)
                link = Path(executor.sandbox, kind.tags["disk"]["volume"]["container_path"])
                if not os.path.lexists(link):
                    link.parent.mkdir(parents=True, exist_ok=True)
                    link.symlink_to(folder)

    def delete_volume(self, kind: str) -> None:
        """Delete the folder of the persistent volume whose resource key is `kind`."""
        shutil.rmtree(self._volume_folder(kind), ignore_errors=True)

    def _volume_folder(self, kind: str) -> Path:
        """Return the folder of the persistent volume whose resource key is `kind`."""
        assert isinstance(kind, TaggedKind)
        role = str(kind.tags["role"]).replace("/", " ")
        return self.work_dir / "volumes/roles" / role / volume_id_of(kind)


_FETCH_ERRORS = (OSError, http.client.HTTPException, FetchError, ValueError)


class Fetcher:
    """Fetches URIs into one agent's sandboxes, with a cache."""

    def __init__(self, cache_dir: Path, timeout_seconds: float) -> None:
        self._cache_dir = cache_dir
        self._timeout_seconds = timeout_seconds
        self._cached: dict[str, Future[Path]] = {}
        self._cache_file_count = 0
        self._lock = threading.Lock()
        self._threads = ThreadPoolExecutor(8, thread_name_prefix="fetcher")

    def stop(self) -> None:
        """Cancel the queued fetches, and do not wait for the running ones."""
        self._threads.shutdown(wait=False, cancel_futures=True)

    def fetch(self, uris: Iterable[Json], sandbox: Path) -> Future[None]:
        """Fetch the URIs in order.  The future raises FetchError for the first that fails."""
        return self._threads.submit(self._fetch_all, list(uris), sandbox)

    def _fetch_all(self, uris: list[Json], sandbox: Path) -> None:
        with open(sandbox / "stderr", "a", encoding="utf-8") as log:
            for uri in uris:
                url = str(uri.get("value", ""))
                write_log(log, f"Fetching URI '{url}'")
                try:
                    target = self._fetch_one(uri, url, sandbox, log)
                except _FETCH_ERRORS as error:
                    write_log(log, f"EXIT with status 1: Failed to fetch '{url}': {error}", "E")
                    raise FetchError(str(error)) from error
                write_log(log, f"Fetched '{url}' to '{target}'")
            if uris:
                write_log(log, f"Successfully fetched all URIs into '{sandbox}'")

    def _fetch_one(self, uri: Json, url: str, sandbox: Path, log: IO[str]) -> Path:
        name = str(uri.get("output_file") or base_name(url))
        target = sandbox / name
        target.parent.mkdir(parents=True, exist_ok=True)
        cached = self._from_cache(url, log) if uri.get("cache") else None
        if cached is not None:
            copy(str(cached), str(target))
        else:
            download_or_copy(url, str(target), self._timeout_seconds)
        chmod_or_extract(uri, str(target), str(sandbox))
        return target

    def _from_cache(self, url: str, log: IO[str]) -> Path | None:
        """Return the cached file, and download it first if needed.  Return None on failure."""
        with self._lock:
            future = self._cached.get(url)
            must_download = future is None
            if future is None:
                future = self._cached[url] = Future()
                self._cache_file_count += 1
                number = self._cache_file_count
        if must_download:
            try:
                future.set_result(self._fill_cache(url, number))
            except BaseException as error:
                # Threads that are already waiting share this failure.  A later fetch retries.
                with self._lock:
                    self._cached.pop(url, None)
                future.set_exception(error)
        try:
            return future.result()
        except _FETCH_ERRORS as error:
            text = "Reverting to fetching directly into the sandbox for"
            write_log(
                log, f"{text} '{url}', due to failure to fetch through the cache: {error}", "W"
            )
            return None

    def _fill_cache(self, url: str, number: int) -> Path:
        """Download `url` into the cache.  `number` makes the file's name unique."""
        self._cache_dir.mkdir(parents=True, exist_ok=True)
        target = self._cache_dir / f"c{number}-{base_name(url)}"
        if url.startswith(("http://", "https://")):
            # Mesos asks for the size first, to make room in the cache.
            connection, response = request("HEAD", url, self._timeout_seconds)
            size = response.headers["Content-Length"]
            response.close()
            connection.close()
            if not size or not size.isdigit() or int(size) == 0:
                raise FetchError("URI reported content-length: none")
        download_or_copy(url, str(target), self._timeout_seconds)
        return target

"""Starts, kills, pauses and restarts the processes of Apache Mesos masters and agents."""

import contextlib
import http.client
import inspect
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

from etcdmesos.local_mesos import fetching, process_tree
from etcdmesos.local_mesos.apache import command_executor, containerizer, daemon
from etcdmesos.local_mesos.apache.containerizer import DEFAULT_PATH
from etcdmesos.local_mesos.process_tree import Watchdog

START_TIMEOUT_SECONDS = 60.0
"""The timeout is long because a daemon starts slowly on a busy machine."""
_POLL_SECONDS = 0.01


class Daemon:
    """A `mesos-master` process, which keeps its folder and address (IP:PORT) across restarts.

    Port 0 becomes a free port when the address is reserved.  You may change `flags` and
    `environment` while the process is not running.
    """

    role = "master"
    _health_request = ("POST", "/api/v1", '{"type": "GET_HEALTH"}')
    """A request that succeeds once schedulers are accepted.  `/health` succeeds during recovery."""

    def __init__(
        self, library: Path, program: Path, folder: Path, address: str, flags: Mapping[str, str]
    ) -> None:
        """`program` is the script that loads libmesos.so from `library`, and runs in `folder`."""
        self.address = address
        self.folder = folder
        self.flags = dict(flags)
        self.environment = {"PATH": DEFAULT_PATH, "LD_LIBRARY_PATH": str(library)}
        self.process: subprocess.Popen[bytes] | None = None
        self._reserving_socket: socket.socket | None = None
        libmesos = str(library / "libmesos.so")
        self._command = [sys.executable, "-IS", str(program), libmesos, self.role]

    def start(self) -> None:
        """Start the process, and wait until it is healthy.  Raises OSError."""
        self.launch()
        self.wait_until_healthy()

    def launch(self) -> None:
        """Start the process without waiting.  Raises OSError if its address is unavailable."""
        self.folder.mkdir(parents=True, exist_ok=True)
        self.reserve_address()
        host, port = self.address.split(":")
        flags = {f"MESOS_{name.upper()}": value for name, value in self.flags.items()}
        libprocess = {"LIBPROCESS_IP": host, "LIBPROCESS_PORT": port}
        with open(self.folder / "log", "ab") as log:
            self.process = subprocess.Popen(
                self._command,
                env=self.environment | flags | libprocess,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                cwd=self.folder,
                # Ctrl-C must reach only the parent process, which then stops the daemons in order.
                start_new_session=True,
            )

    def reserve_address(self) -> None:
        """Bind the address, to keep it while the daemon is down.  Raises OSError if that fails."""
        if self._reserving_socket is not None:
            return
        host, port = self.address.split(":")
        self._reserving_socket = socket.socket()
        # Mesos can still bind the address: both sockets set this, and this one never listens.
        self._reserving_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            self._reserving_socket.bind((host, int(port)))
        except OSError as error:
            self.close()
            raise OSError(f"Mesos can't listen on {self.address}: {error.strerror}") from None
        self.address = f"{host}:{self._reserving_socket.getsockname()[1]}"

    def wait_until_healthy(self) -> None:
        """Wait until the daemon is healthy.  Raises OSError if it exits or times out."""
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while not self._is_healthy():
            if not self.running or time.monotonic() > deadline:
                last = (self.log().splitlines() or ["its log is empty"])[-1]
                raise OSError(f"the Mesos {self.role} at {self.address} does not answer: {last}")
            time.sleep(_POLL_SECONDS)

    def _is_healthy(self) -> bool:
        connection = http.client.HTTPConnection(self.address, timeout=START_TIMEOUT_SECONDS)
        try:
            connection.request(*self._health_request, {"Content-Type": "application/json"})
            return connection.getresponse().status == 200
        except OSError, http.client.HTTPException:
            return False
        finally:
            connection.close()

    def kill(self) -> None:
        """Send SIGKILL.  The folder stays, and an agent's executors keep running."""
        if self.process is not None:
            self.process.kill()
            # Closes its standard input, too.
            with contextlib.suppress(BrokenPipeError):
                self.process.communicate()
            self.process = None

    def close(self) -> None:
        """Kill the process, and release its address."""
        self.kill()
        if self._reserving_socket is not None:
            self._reserving_socket.close()
            self._reserving_socket = None

    def restart(self) -> None:
        """Kill the process, and start it again."""
        self.kill()
        self.start()

    def pause(self) -> None:
        """Send SIGSTOP.  The daemon's connections stay open."""
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Send SIGCONT."""
        assert self.process is not None
        self.process.send_signal(signal.SIGCONT)

    @property
    def running(self) -> bool:
        """Return whether the process is alive, even if it is paused."""
        return self.process is not None and self.process.poll() is None

    def log(self) -> str:
        """Return the daemon's log, or "" if it was never started."""
        path = self.folder / "log"
        return path.read_text(errors="replace") if path.exists() else ""


class Agent(Daemon):
    """A `mesos-agent` process.  `follow` announces the leading master, as ZooKeeper would."""

    role = "agent"
    _health_request = ("GET", "/health", "")
    leader = ""
    """The IP:PORT of the master that the agent registers with when it starts."""

    def launch(self) -> None:
        """Start the process without waiting.  Raises OSError if its address is unavailable."""
        super().launch()
        self.follow(self.leader)

    def follow(self, master: str) -> None:
        """Make the agent register with the master at this IP:PORT, even if it did so before.

        Without this call, an agent notices a restarted master only after 75 s without pings.
        """
        self.leader = master
        assert self.process is not None
        assert self.process.stdin is not None
        # The agent may have exited.
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(f"{master}\n".encode())
            self.process.stdin.flush()


LAUNCHER = {
    "mesos-containerizer": containerizer,
    "mesos-fetcher": fetching,
    "mesos-executor": command_executor,
}


class ApacheMesos:
    """A master and its agents.  Nothing runs before `start`, and `stop` also kills their tasks.

    The work directory contains `programs/` (see LAUNCHER and `daemon.py`), `master/` with the
    master's log and registry, and `agent1/` and so on.  Each agent's folder has its log, and its
    own work directory in `agents/0/work`.
    """

    def __init__(
        self, library: Path, work_dir: Path, master: str, flags: Mapping[str, str] | None = None
    ) -> None:
        """Configure a master at the IP:PORT `master`, with these mesos-master `flags`.

        `library` is the folder that contains libmesos.so.
        """
        self._library = library.resolve()
        self._work_dir = work_dir.resolve()
        self._programs = self._work_dir / "programs"
        self._watchdog: Watchdog | None = None
        defaults = {"num_slaves": "0", "registry": "in_memory"}
        self.master = self._create_daemon(Daemon, "master", master, defaults | dict(flags or {}))
        self.agents: list[Agent] = []

    def add_agent(self, address: str, flags: Mapping[str, str] | None = None) -> Agent:
        """Add an agent with these mesos-agent `flags`, without starting it."""
        defaults = {
            "num_slaves": "1",
            # This flag is for the unused master in the agent's process.
            "registry": "in_memory",
            "launcher_dir": str(self._programs),
            "launcher": "posix",
            "containerizers": "mesos",
            "isolation": "posix/cpu,posix/mem",
            "systemd_enable_support": "false",
            "resources": "cpus:4;mem:4096;disk:8192;ports:[31000-31999]",
        }
        name = f"agent{len(self.agents) + 1}"
        agent = self._create_daemon(Agent, name, address, defaults | dict(flags or {}))
        agent.leader = self.master.address
        self.agents.append(agent)
        return agent

    def _create_daemon[Kind: Daemon](
        self, kind: type[Kind], name: str, address: str, flags: dict[str, str]
    ) -> Kind:
        folder = self._work_dir / name
        hostname, _, _ = address.partition(":")
        flags = {"work_dir": str(folder), "hostname": hostname} | flags
        return kind(self._library, self._programs / "daemon.py", folder, address, flags)

    def start(self) -> None:
        """Start the master and the agents, and wait until all are healthy.  Raises OSError."""
        self._programs.mkdir(parents=True, exist_ok=True)
        for name, program in LAUNCHER.items():
            text = f"#!{sys.executable} -IS\n{inspect.getsource(program)}"
            (self._programs / name).write_text(text)
            (self._programs / name).chmod(0o755)
        (self._programs / "daemon.py").write_text(inspect.getsource(daemon))
        self._watchdog = Watchdog(str(self._work_dir))
        self.master.launch()
        for agent in self.agents:
            # The master's port may have been chosen only now.
            agent.leader = self.master.address
            agent.launch()
        for server in (self.master, *self.agents):
            server.wait_until_healthy()

    def restart_master(self) -> None:
        """Restart the master, wait until it is healthy, and announce it to the agents."""
        self.master.restart()
        self.announce_leader()

    def announce_leader(self) -> None:
        """Tell the running agents that the master leads, as ZooKeeper would after a restart.

        Agents that have only `--master=host:port` take 75 s to reregister.
        """
        for agent in self.agents:
            if agent.running:
                agent.follow(self.master.address)

    def stop(self) -> None:
        """Kill the master, the agents, the executors and all their child processes."""
        for server in (*self.agents, self.master):
            server.close()
        process_tree.kill(set(), directories=(f"{self._work_dir}{os.sep}",))
        if self._watchdog is not None:
            self._watchdog.stop()
            self._watchdog = None

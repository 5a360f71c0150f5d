"""One master or agent as a process of its own: started, killed, paused, started again."""

from __future__ import annotations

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
from typing import TypeVar

from etcdmesos.local_mesos import fetching, process_tree
from etcdmesos.local_mesos.apache import command_executor, containerizer, daemon
from etcdmesos.local_mesos.apache.containerizer import DEFAULT_PATH
from etcdmesos.local_mesos.process_tree import Watchdog

PATIENCE = 60.0
"""Seconds that one may take to answer: long, because on a busy machine that is what it takes."""
_POLL = 0.01


class Daemon:
    """`mesos-master`, on a folder and an address (IP:PORT) that it keeps through every restart.

    Port 0 becomes a free one when the address is taken.  `flags` and `environment` may be changed
    while it does not run.
    """

    role = "master"
    _health = ("POST", "/api/v1", '{"type": "GET_HEALTH"}')
    """What answers 200 once it takes schedulers: `/health` does so while it still recovers."""

    def __init__(
        self, library: Path, program: Path, folder: Path, address: str, flags: Mapping[str, str]
    ) -> None:
        self.address = address
        self.folder = folder
        self.flags = dict(flags)
        self.environment = {"PATH": DEFAULT_PATH, "LD_LIBRARY_PATH": str(library)}
        self.process: subprocess.Popen[bytes] | None = None
        self._taken: socket.socket | None = None
        self._command = [
            *(sys.executable, "-IS", str(program), str(library / "libmesos.so"), self.role)
        ]

    def start(self) -> None:
        """Returns when it answers.  Raises OSError."""
        self.launch()
        self.wait()

    def launch(self) -> None:
        """Returns before it answers.  Raises OSError when its address can't be had."""
        self.folder.mkdir(parents=True, exist_ok=True)
        self.take_address()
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
                # Ctrl-C is for whoever started us, to end things in order.
                start_new_session=True,
            )

    def take_address(self) -> None:
        """Keep others from it, also while this does not run.  Raises OSError if it can't be had."""
        if self._taken is not None:
            return
        host, port = self.address.split(":")
        self._taken = socket.socket()
        # With this, a socket that does not listen is not in the way of Mesos', which has it, too.
        self._taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            self._taken.bind((host, int(port)))
        except OSError as error:
            self.close()
            raise OSError(f"Mesos can't listen on {self.address}: {error.strerror}") from None
        self.address = f"{host}:{self._taken.getsockname()[1]}"

    def wait(self) -> None:
        """Until it answers.  Raises OSError when it ends or takes too long."""
        deadline = time.monotonic() + PATIENCE
        while not self._answers():
            if not self.running or time.monotonic() > deadline:
                last = (self.log().splitlines() or ["its log is empty"])[-1]
                raise OSError(f"the Mesos {self.role} at {self.address} does not answer: {last}")
            time.sleep(_POLL)

    def _answers(self) -> bool:
        connection = http.client.HTTPConnection(self.address, timeout=PATIENCE)
        try:
            connection.request(*self._health, {"Content-Type": "application/json"})
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def kill(self) -> None:
        """kill -9.  Its folder stays, and an agent's executors live on."""
        if self.process is not None:
            self.process.kill()
            # Closes its standard input, too.
            with contextlib.suppress(BrokenPipeError):
                self.process.communicate()
            self.process = None

    def close(self) -> None:
        """kill -9, and leave the address to others."""
        self.kill()
        if self._taken is not None:
            self._taken.close()
            self._taken = None

    def restart(self) -> None:
        """kill -9, and start it again."""
        self.kill()
        self.start()

    def pause(self) -> None:
        """It stands still; its connections stay open."""
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """It goes on."""
        assert self.process is not None
        self.process.send_signal(signal.SIGCONT)

    @property
    def running(self) -> bool:
        """Paused or not."""
        return self.process is not None and self.process.poll() is None

    def log(self) -> str:
        """ "" before it was started."""
        path = self.folder / "log"
        return path.read_text(errors="replace") if path.exists() else ""


class Agent(Daemon):
    """`mesos-agent`; masters are made known to it as by ZooKeeper."""

    role = "agent"
    _health = ("GET", "/health", "")
    leader = ""
    """IP:PORT of the master that it is told of when it starts."""

    def launch(self) -> None:
        """Returns before it answers.  Raises OSError when its address can't be had."""
        super().launch()
        self.follow(self.leader)

    def follow(self, master: str) -> None:
        """The master at this IP:PORT leads, perhaps again: register there.

        An agent that is not told of a restarted master finds out when pings stay away, after 75 s.
        """
        self.leader = master
        assert self.process is not None
        assert self.process.stdin is not None
        # It may have ended by itself.
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(f"{master}\n".encode())
            self.process.stdin.flush()


LAUNCHER = {
    "mesos-containerizer": containerizer,
    "mesos-fetcher": fetching,
    "mesos-executor": command_executor,
}
_Kind = TypeVar("_Kind", bound=Daemon)


class ApacheMesos:
    """A master and its agents; what they started ends with them.  Nothing runs before `start`.

    In the work directory are `programs/` (see LAUNCHER and `daemon.py`), `master/` with its log and
    what it remembers, and `agent1/` and so on: each with its log, and its own work directory in
    `agents/0/work`.
    """

    def __init__(
        self, library: Path, work_dir: Path, master: str, flags: Mapping[str, str] | None = None
    ) -> None:
        """`library` is the folder with libmesos.so; `master` an IP:PORT; `flags` mesos-master's."""
        self._library = library.resolve()
        self._work_dir = work_dir.resolve()
        self._programs = self._work_dir / "programs"
        self._watchdog: Watchdog | None = None
        defaults = {"num_slaves": "0", "registry": "in_memory"}
        self.master = self._made(Daemon, "master", master, defaults | dict(flags or {}))
        self.agents: list[Agent] = []

    def add_agent(self, address: str, flags: Mapping[str, str] | None = None) -> Agent:
        """One more agent, not started; `flags` are mesos-agent's."""
        defaults = {
            "num_slaves": "1",
            # Of the master beside it, which nobody uses.
            "registry": "in_memory",
            "launcher_dir": str(self._programs),
            "launcher": "posix",
            "containerizers": "mesos",
            "isolation": "posix/cpu,posix/mem",
            "systemd_enable_support": "false",
            "resources": "cpus:4;mem:4096;disk:8192;ports:[31000-31999]",
        }
        name = f"agent{len(self.agents) + 1}"
        agent = self._made(Agent, name, address, defaults | dict(flags or {}))
        agent.leader = self.master.address
        self.agents.append(agent)
        return agent

    def _made(self, kind: type[_Kind], name: str, address: str, flags: dict[str, str]) -> _Kind:
        folder = self._work_dir / name
        hostname, _, _ = address.partition(":")
        flags = {"work_dir": str(folder), "hostname": hostname} | flags
        return kind(self._library, self._programs / "daemon.py", folder, address, flags)

    def start(self) -> None:
        """Start all; returns when they answer.  Raises OSError."""
        self._programs.mkdir(parents=True, exist_ok=True)
        for name, program in LAUNCHER.items():
            text = f"#!{sys.executable} -IS\n{inspect.getsource(program)}"
            (self._programs / name).write_text(text)
            (self._programs / name).chmod(0o755)
        (self._programs / "daemon.py").write_text(inspect.getsource(daemon))
        self._watchdog = Watchdog(str(self._work_dir))
        self.master.launch()
        for agent in self.agents:
            # Its port may have been chosen only now.
            agent.leader = self.master.address
            agent.launch()
        for one in (self.master, *self.agents):
            one.wait()

    def restart_master(self) -> None:
        """kill -9, if it runs, and a new one; returns when it answers and agents know of it."""
        self.master.restart()
        self.tell_agents()

    def tell_agents(self) -> None:
        """The master leads, as ZooKeeper would tell them after it was restarted.  Agents that know
        it by `--master=host:port` alone come back after 75 s."""
        for agent in self.agents:
            if agent.running:
                agent.follow(self.master.address)

    def stop(self) -> None:
        """End everything: master, agents, executors, and what those started."""
        for one in (*self.agents, self.master):
            one.close()
        process_tree.kill(set(), marks=(f"{self._work_dir}{os.sep}",))
        if self._watchdog is not None:
            self._watchdog.stop()
            self._watchdog = None

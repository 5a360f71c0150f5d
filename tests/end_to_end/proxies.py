"""The proxy's daemon beside a Mesos, and clients that use nothing but its address."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.end_to_end.commands import execute
from tests.end_to_end.stand import BIN, Daemon
from tests.support.free_ports import free_port
from tests.support.real_etcd import PATIENCE, binary, timeouts
from tests.support.waiting import LIMIT, TimedOut


class Proxy:
    """One proxy, and etcdctl through it."""

    def __init__(self, master: str, version: str, *flags: str, executables: Path = BIN) -> None:
        self.address = f"127.0.0.1:{free_port()}"
        self.url = f"http://{self.address}"
        self._etcdctl = str(binary(version, "etcdctl"))
        self.daemon = Daemon(
            str(executables / "etcd-mesos-proxy"),
            f"-master={master}",
            *(() if "-front=tcp" in flags else (f"-etcd-bin={binary(version)}",)),
            f"-listen-client-urls={self.url}",
            *flags,
        )

    def command(self, *arguments: str, seconds: float = PATIENCE) -> list[str]:
        """A command line for etcdctl, which gives up after `seconds`."""
        return [self._etcdctl, f"--endpoints={self.address}", *timeouts(seconds), *arguments]

    def etcdctl(
        self, *arguments: str, seconds: float = PATIENCE
    ) -> subprocess.CompletedProcess[str]:
        return execute(*self.command(*arguments, seconds=seconds))

    def put(self, key: str, value: str) -> float:
        """Put, and again until it is done, as a client would; returns the seconds it took."""
        began = time.monotonic()
        self._done("put", key, value)
        return time.monotonic() - began

    def value(self, key: str) -> str:
        """Asked for again until there is an answer; "" if there is no such key."""
        return self._done("get", key, "--print-value-only").strip()

    def _done(self, *arguments: str) -> str:
        """Each try is short, so that the total shows how long the proxy did not serve."""
        began = time.monotonic()
        while (done := self.etcdctl(*arguments, seconds=1)).returncode != 0:
            if time.monotonic() - began > LIMIT:
                raise TimedOut(f"{done.stderr}\n{self.said()}")
        return done.stdout

    def said(self) -> str:
        """Its log so far."""
        return "\n".join(self.daemon.drain())

    def end(self, number: int = signal.SIGTERM) -> int:
        return self.daemon.end(number)


@contextmanager
def proxy(master: str, version: str, *flags: str, executables: Path = BIN) -> Iterator[Proxy]:
    """One that is ended at the end of the block."""
    made = Proxy(master, version, *flags, executables=executables)
    try:
        yield made
    finally:
        made.end()


@contextmanager
def watching(through: Proxy, log: Path, *arguments: str) -> Iterator[Path]:
    """An `etcdctl watch` that is never restarted.  Its output goes to `log`."""
    command = through.command("watch", *arguments)
    with log.open("wb") as output:
        watcher = subprocess.Popen(
            command, stdout=output, stderr=output, env={**os.environ, "ETCDCTL_API": "3"}
        )
        try:
            yield log
        finally:
            watcher.kill()
            watcher.wait()

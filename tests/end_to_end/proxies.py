"""Runs etcd-mesos-proxy, and clients that know only the proxy's address."""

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
from tests.support.real_etcd import REQUEST_TIMEOUT, binary, timeouts
from tests.support.waiting import LIMIT, TimedOut


class Proxy:
    """A proxy process, with methods that run etcdctl through it."""

    def __init__(self, master: str, version: str, *flags: str, executables: Path = BIN) -> None:
        self.address = f"127.0.0.1:{free_port()}"
        self.url = f"http://{self.address}"
        self._etcdctl = str(binary(version, "etcdctl"))
        runs_etcd = any(flag.startswith("-front=") and flag != "-front=tcp" for flag in flags)
        self.daemon = Daemon(
            str(executables / "etcd-mesos-proxy"),
            f"-master={master}",
            *((f"-etcd-bin={binary(version)}",) if runs_etcd else ()),
            f"-listen-client-urls={self.url}",
            *flags,
        )

    def command(self, *arguments: str, seconds: float = REQUEST_TIMEOUT) -> list[str]:
        """Return an etcdctl command line that uses the proxy and times out after `seconds`."""
        return [self._etcdctl, f"--endpoints={self.address}", *timeouts(seconds), *arguments]

    def etcdctl(
        self, *arguments: str, seconds: float = REQUEST_TIMEOUT
    ) -> subprocess.CompletedProcess[str]:
        return execute(*self.command(*arguments, seconds=seconds))

    def put(self, key: str, value: str) -> float:
        """Write the key, retrying until it succeeds, and return the seconds that this took."""
        began = time.monotonic()
        self._retry_etcdctl("put", key, value)
        return time.monotonic() - began

    def value(self, key: str) -> str:
        """Read the key, retrying until it succeeds.  Return "" if the key does not exist."""
        return self._retry_etcdctl("get", key, "--print-value-only").strip()

    def _retry_etcdctl(self, *arguments: str) -> str:
        """Retry etcdctl until it succeeds, and return its output.

        Each attempt is short, so that the total time shows how long the proxy did not serve.
        """
        began = time.monotonic()
        while (result := self.etcdctl(*arguments, seconds=1)).returncode != 0:
            if time.monotonic() - began > LIMIT:
                raise TimedOut(f"{result.stderr}\n{self.output_so_far()}")
        return result.stdout

    def output_so_far(self) -> str:
        """Return the proxy's log so far."""
        return "\n".join(self.daemon.drain())

    def end(self, number: int = signal.SIGTERM) -> int:
        return self.daemon.end(number)


@contextmanager
def running_proxy(
    master: str, version: str, *flags: str, executables: Path = BIN
) -> Iterator[Proxy]:
    """Run a proxy for the duration of the block."""
    proxy = Proxy(master, version, *flags, executables=executables)
    try:
        yield proxy
    finally:
        proxy.end()


@contextmanager
def watching(proxy: Proxy, log: Path, *arguments: str) -> Iterator[Path]:
    """Run `etcdctl watch` during the block, without restarting it.  Its output goes to `log`."""
    command = proxy.command("watch", *arguments)
    with log.open("wb") as output:
        watcher = subprocess.Popen(
            command, stdout=output, stderr=output, env={**os.environ, "ETCDCTL_API": "3"}
        )
        try:
            yield log
        finally:
            watcher.kill()
            watcher.wait()

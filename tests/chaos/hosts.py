"""The machines of a run: a Mesos master, and agents on hosts that can be cut off and filled up.

Where a run is `apart`, each agent has a network namespace with an address of its own on one bridge,
and a small disk.  Everything it starts is in there, too.  Otherwise agents have loopback addresses.
"""

from __future__ import annotations

import ctypes
import errno
import os
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from attrs import define, field

from etcdmesos.local_mesos import process_tree
from etcdmesos.local_mesos.apache import ApacheMesos
from etcdmesos.local_mesos.apache.daemons import Agent
from tests.chaos.apart import disk
from tests.free_ports import block_of_ports, free_port
from tests.real_mesos import LIBRARY

_NETWORK = "10.99.0"
_DISK = "1g"
_CLONE_NEWNET = 0x40000000
_MASTER = {
    "allocation_interval": "300ms",
    "registry": "replicated_log",
    # Mesos gives up an agent that it does not hear for ten seconds.
    "agent_ping_timeout": "1secs",
    "max_agent_ping_timeouts": "10",
}
_AGENT = {
    "registration_backoff_factor": "100ms",
    # What members left behind is removed before the small disk is full of it.
    "gc_delay": "5mins",
    "disk_watch_interval": "5secs",
}


@define(eq=False)
class Host:
    """One machine, with an agent on it."""

    name: str
    address: str
    agent: Agent
    apart: bool
    filler: Path = field(init=False)

    def __attrs_post_init__(self) -> None:
        self.filler = self.agent.folder / "filler"

    def start(self) -> None:
        """Its agent; returns when it answers."""
        with _inside(self.name if self.apart else ""):
            self.agent.start()

    def boot(self) -> None:
        """After a power cut.  The agent recognizes a reboot by the boot id that it has saved."""
        [saved] = self.agent.folder.glob("agents/*/work/meta/boot_id")
        saved.write_text("an earlier boot")
        self.start()

    def cut(self, others: Iterable[str], *, hears: bool, speaks: bool) -> None:
        """From these addresses nothing gets here any more, or to them, or both."""
        there = ", ".join(others)
        rules = [] if hears else [f"add rule inet cut input ip saddr {{ {there} }} drop"]
        rules += [] if speaks else [f"add rule inet cut output ip daddr {{ {there} }} drop"]
        chains = [
            f"add chain inet cut {name} {{ type filter hook {name} priority 0; }}"
            for name in ("input", "output")
        ]
        self._nft("add table inet cut", *chains, *rules)

    def mend(self) -> None:
        self._nft("delete table inet cut")

    def _nft(self, *commands: str) -> None:
        command = ["nsenter", f"--net=/run/netns/{self.name}", "nft", "-f", "-"]
        subprocess.run(command, input="\n".join(commands), text=True, check=True)

    def fill(self) -> None:
        """Its disk, to the last byte."""
        with self.filler.open("ab", buffering=0) as file:
            for size in (1 << 20, 1 << 12, 1):
                try:
                    while True:
                        file.write(bytes(size))
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise

    def free(self) -> None:
        self.filler.unlink()


@define(eq=False)
class Machines:
    """All hosts of a run."""

    mesos: ApacheMesos
    hosts: list[Host]
    apart: bool

    @property
    def master(self) -> str:
        return self.mesos.master.address

    def switch_off(self, hosts: Sequence[Host]) -> None:
        """Kills these agents, and everything that they started."""
        for host in hosts:
            host.agent.kill()
        process_tree.kill(set(), marks=tuple(f"{host.agent.folder}{os.sep}" for host in hosts))

    def sandboxes(self) -> set[Path]:
        """One for each launch of an executor, until Mesos deletes it."""
        runs = "agents/*/work/slaves/*/frameworks/*/executors/*/runs/*-*"
        return {path for host in self.hosts for path in host.agent.folder.glob(runs)}

    def tend(self) -> None:
        """Start agents again that ended by themselves, as their supervisors would."""
        for host in self.hosts:
            if host.agent.process is not None and not host.agent.running:
                # With a full disk it ends again.
                with suppress(OSError):
                    host.start()


@contextmanager
def machines(folder: Path, count: int, *, apart: bool) -> Iterator[Machines]:
    """Running when they are handed out."""
    with ExitStack() as closing:
        first = closing.enter_context(block_of_ports())
        if apart:
            _make_network(count)
        ours = f"{_NETWORK}.1" if apart else "127.0.0.1"
        mesos = ApacheMesos(LIBRARY, folder / "run", f"{ours}:{free_port()}", _MASTER)
        closing.callback(mesos.stop)
        mesos.start()
        made = Machines(mesos, [], apart)
        for n in range(count):
            address = f"{_NETWORK if apart else '127.0.0'}.{11 + n}"
            ports = f"[{first + 100 * n}-{first + 100 * n + 99}]"
            flags = _AGENT | {"resources": f"cpus:4;mem:4096;disk:8192;ports:{ports}"}
            agent = mesos.add_agent(f"{address}:{free_port()}", flags)
            made.hosts.append(Host(f"host{n + 1}", address, agent, apart))
            if apart:
                agent.folder.mkdir(parents=True)
                closing.enter_context(disk(agent.folder, _DISK))
            made.hosts[-1].start()
        yield made


def _run(*command: str, told: str | None = None) -> None:
    subprocess.run(command, input=told, text=True, check=True)


def _make_network(count: int) -> None:
    """A bridge with our address, and a host at each port of it."""
    # Where `ip` keeps the names of networks; it is the machine's own.
    _run("mount", "-t", "tmpfs", "run", "/run")
    lines = ["link set lo up", "link add hosts type bridge", "link set hosts up"]
    lines.append(f"address add {_NETWORK}.1/24 dev hosts")
    _run("ip", "-batch", "-", told="\n".join(lines))
    for n in range(1, count + 1):
        _run("ip", "netns", "add", f"host{n}")
        outside = (
            f"link add host{n} type veth peer name eth0 netns host{n}\n"
            f"link set host{n} master hosts up"
        )
        inside = f"address add {_NETWORK}.{10 + n}/24 dev eth0\nlink set eth0 up\nlink set lo up"
        _run("ip", "-batch", "-", told=outside)
        _run("ip", "-n", f"host{n}", "-batch", "-", told=inside)


@contextmanager
def _inside(network: str) -> Iterator[None]:
    """What this thread starts meanwhile is in that network; "" for ours."""
    if not network:
        yield
        return
    libc = ctypes.CDLL(None, use_errno=True)

    def enter(path: str) -> None:
        with open(path) as namespace:
            if libc.setns(namespace.fileno(), _CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), f"can't enter the network {path}")

    with open("/proc/thread-self/ns/net") as ours:
        enter(f"/run/netns/{network}")
        try:
            yield
        finally:
            enter(f"/proc/self/fd/{ours.fileno()}")

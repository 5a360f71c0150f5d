"""The machines of a run: a Mesos master, and agents on hosts that can be cut off and filled up.

Where a run is `apart`, each agent has a network namespace with an address of its own on one bridge,
and a small disk.  Everything it starts is in there, too.  Otherwise agents have loopback addresses.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path

from attrs import define, field

from etcdmesos.local_mesos import process_tree
from etcdmesos.local_mesos.apache import ApacheMesos
from etcdmesos.local_mesos.apache.daemons import Agent
from tests.chaos import network
from tests.chaos.apart import disk
from tests.support.free_ports import block_of_ports, free_port
from tests.support.real_mesos import LIBRARY

_DISK = "1g"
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
        with network.inside(self.address) if self.apart else nullcontext():
            self.agent.start()

    def boot(self) -> None:
        """After a power cut.  The agent recognizes a reboot by the boot id that it has saved."""
        [saved] = self.agent.folder.glob("agents/*/work/meta/boot_id")
        saved.write_text("an earlier boot")
        self.start()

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
def machines(
    folder: Path, count: int, *, apart: bool, small_disks: bool = True
) -> Iterator[Machines]:
    """Running when they are handed out."""
    with ExitStack() as closing:
        first = closing.enter_context(block_of_ports())
        if apart:
            network.create_bridge()
        ours = network.OWN_ADDRESS if apart else "127.0.0.1"
        mesos = ApacheMesos(LIBRARY, folder / "run", f"{ours}:{free_port()}", _MASTER)
        closing.callback(mesos.stop)
        mesos.start()
        made = Machines(mesos, [], apart)
        for n in range(count):
            address = network.add_host(n) if apart else f"127.0.0.{11 + n}"
            ports = f"[{first + 100 * n}-{first + 100 * n + 99}]"
            flags = _AGENT | {"resources": f"cpus:4;mem:4096;disk:8192;ports:{ports}"}
            agent = mesos.add_agent(f"{address}:{free_port()}", flags)
            made.hosts.append(Host(f"host{n + 1}", address, agent, apart))
            if apart and small_disks:
                agent.folder.mkdir(parents=True)
                closing.enter_context(disk(agent.folder, _DISK))
            made.hosts[-1].start()
        yield made

"""The machines of a chaos run: a Mesos master, and hosts with one agent each.

With `apart`, each agent has a small disk, and its own network namespace and address on a bridge.
Its tasks run in that namespace too.  Otherwise the agents have loopback addresses.
"""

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

_DISK_SIZE = "1g"
_MASTER_FLAGS = {
    "allocation_interval": "300ms",
    "registry": "replicated_log",
    # Mesos marks an agent as unreachable after ten seconds of silence.
    "agent_ping_timeout": "1secs",
    "max_agent_ping_timeouts": "10",
}
_AGENT_FLAGS = {
    "registration_backoff_factor": "100ms",
    # Old sandboxes are deleted before they fill the small disk.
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
        """Start the agent, and wait until it answers."""
        with network.inside(self.address) if self.apart else nullcontext():
            self.agent.start()

    def boot(self) -> None:
        """Start the agent as after a reboot, which it recognizes by the boot ID that it saved."""
        [saved] = self.agent.folder.glob("agents/*/work/meta/boot_id")
        saved.write_text("an earlier boot")
        self.start()

    def fill_disk(self) -> None:
        """Fill the host's disk to the last byte."""
        with self.filler.open("ab", buffering=0) as file:
            for size in (1 << 20, 1 << 12, 1):
                try:
                    while True:
                        file.write(bytes(size))
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise

    def free_disk(self) -> None:
        """Free the disk space that `fill_disk` took."""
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
        """Kill the agents of `hosts`, and everything that they started."""
        for host in hosts:
            host.agent.kill()
        process_tree.kill(
            set(), directories=tuple(f"{host.agent.folder}{os.sep}" for host in hosts)
        )

    def sandboxes(self) -> set[Path]:
        """Return the sandbox of every executor launch, unless Mesos has deleted it."""
        runs = "agents/*/work/slaves/*/frameworks/*/executors/*/runs/*-*"
        return {path for host in self.hosts for path in host.agent.folder.glob(runs)}

    def restart_exited(self) -> None:
        """Restart the agents that exited by themselves, as their supervisors would."""
        for host in self.hosts:
            if host.agent.process is not None and not host.agent.running:
                # With a full disk, the agent exits again.
                with suppress(OSError):
                    host.start()


@contextmanager
def machines(
    folder: Path, count: int, *, apart: bool, small_disks: bool = True
) -> Iterator[Machines]:
    """Run a Mesos master and `count` agents during the block."""
    with ExitStack() as stack:
        first_port = stack.enter_context(block_of_ports())
        if apart:
            network.create_bridge()
        master_host = network.OWN_ADDRESS if apart else "127.0.0.1"
        mesos = ApacheMesos(LIBRARY, folder / "run", f"{master_host}:{free_port()}", _MASTER_FLAGS)
        stack.callback(mesos.stop)
        mesos.start()
        running = Machines(mesos, [], apart)
        for n in range(count):
            address = network.add_host(n) if apart else f"127.0.0.{11 + n}"
            ports = f"[{first_port + 100 * n}-{first_port + 100 * n + 99}]"
            flags = _AGENT_FLAGS | {"resources": f"cpus:4;mem:4096;disk:8192;ports:{ports}"}
            agent = mesos.add_agent(f"{address}:{free_port()}", flags)
            running.hosts.append(Host(f"host{n + 1}", address, agent, apart))
            if apart and small_disks:
                agent.folder.mkdir(parents=True)
                stack.enter_context(disk(agent.folder, _DISK_SIZE))
                # The reason for an abort must reach the log even if the disk is full.
                (agent.folder / "log").symlink_to(folder / f"{agent.folder.name}.output")
            running.hosts[-1].start()
        yield running

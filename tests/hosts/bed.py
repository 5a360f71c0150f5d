"""The bed: all machines and their network, with Mesos, ZooKeeper and S3, but without etcd-mesos."""

import shutil
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.hosts import firewall
from tests.hosts.folders import DISKS
from tests.hosts.layout import HOSTS, Role
from tests.hosts.machine import CGROUP, Machine, remove_cgroup
from tests.hosts.network import Network
from tests.hosts.shell import in_parallel, report


class Bed:
    """Finds machines, and injects faults of power and network.  `bed["node1"]` is one machine."""

    def __init__(self, network: Network, machines: list[Machine]) -> None:
        self.network = network
        self.machines = machines
        self._dropped: list[str] = []
        self._aborts: list[str] = []

    def __getitem__(self, name: str) -> Machine:
        return {machine.name: machine for machine in self.machines}[name]

    def with_role(self, role: Role) -> list[Machine]:
        return [machine for machine in self.machines if machine.host.role is role]

    def running(self, role: Role) -> list[Machine]:
        return [machine for machine in self.with_role(role) if machine.is_on]

    def in_zone(self, *zones: str) -> list[Machine]:
        return [machine for machine in self.machines if machine.zone in zones]

    def others(self, machines: list[Machine]) -> list[Machine]:
        return [machine for machine in self.machines if machine not in machines]

    def power_on(self, machines: list[Machine]) -> None:
        """Boot the machines.  Their services may still be starting when this returns."""
        report(f"power on: {_names(machines)}")
        for machine in machines:
            self.network.plug(machine.host)
            firewall.install(machine.host)
            machine.boot()
        in_parallel(Machine.wait_until_booted, machines)

    def power_off(self, machines: list[Machine]) -> None:
        """Cut the machines' power.  Their disks keep even the writes that are not synced."""
        report(f"power off: {_names(machines)}")
        # The links go first, so that no peer sees a connection close.
        self.network.unplug(machine.host for machine in machines)
        for machine in machines:
            machine.kill()
        for machine in machines:
            machine.wait_until_off()
            self._dropped += firewall.take_dropped(machine.host)
            self.network.remove(machine.host)

    def replace(self, machines: list[Machine]) -> None:
        """Switch the machines off for good, and boot new ones with the same names."""
        self.power_off(machines)
        for machine in machines:
            self._aborts += machine.take_aborts()
            self.machines.remove(machine)
            machine.delete()
            self.machines.append(Machine(machine.host))
        self.machines.sort(key=lambda machine: HOSTS.index(machine.host))
        self.power_on([self[machine.name] for machine in machines])

    def cut(self, senders: list[Machine], receivers: list[Machine]) -> None:
        """Drop all packets from `senders` to `receivers`, until `heal` is called."""
        report(f"cut: from {_names(senders)} to {_names(receivers)}")
        self.network.cut([one.host for one in senders], [one.host for one in receivers])

    def isolate(self, machines: list[Machine]) -> None:
        """Cut the machines off from all others, in both directions."""
        self.cut(machines, self.others(machines))
        self.cut(self.others(machines), machines)

    def heal(self) -> None:
        report("all cuts are healed")
        self.network.heal()

    def take_dropped(self) -> list[str]:
        """Return the connections that firewalls have dropped since the last call."""
        dropped = self._dropped
        self._dropped = []
        for machine in self.machines:
            if machine.is_on:
                dropped += firewall.take_dropped(machine.host)
        return dropped

    def take_aborts(self) -> list[str]:
        """Return the aborts of Mesos since the last call, also on machines that were replaced."""
        aborts = self._aborts
        self._aborts = []
        for found in in_parallel(Machine.take_aborts, self.machines):
            aborts += found
        return aborts

    def save_logs(self, folder: Path) -> None:
        in_parallel(lambda machine: machine.save_logs(folder), self.machines)


@contextmanager
def running_bed() -> Iterator[Bed]:
    """Boot all machines from new disks, and delete them afterwards.  One bed runs at a time."""
    with ExitStack() as stack:
        # A run that was killed leaves its disks and its empty cgroups.
        shutil.rmtree(DISKS, ignore_errors=True)
        remove_cgroup(CGROUP)
        stack.callback(remove_cgroup, CGROUP)
        bed = Bed(Network(), [])
        stack.callback(bed.network.close)
        stack.callback(in_parallel, Machine.delete, bed.machines)
        bed.machines.extend(map(Machine, HOSTS))
        stack.callback(lambda: bed.power_off([one for one in bed.machines if one.is_on]))
        bed.power_on(bed.machines)
        yield bed


def _names(machines: Iterable[Machine]) -> str:
    return " ".join(machine.name for machine in machines)

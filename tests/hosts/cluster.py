"""The installed cluster: its status, its commands, and where its parts are."""

import json
from contextlib import suppress

from tests.hosts import infrastructure, installation
from tests.hosts.bed import Bed
from tests.hosts.installation import FOLDER, SCHEDULER_UNIT, Downloads
from tests.hosts.layout import Role
from tests.hosts.ledger import Ledger
from tests.hosts.machine import Machine
from tests.hosts.shell import TIMEOUT_SECONDS, CommandFailed, report, wait_for

SIZE = 3


class NoActiveScheduler(CommandFailed):
    """No scheduler says that it is the active one."""


class Cluster:
    """Installs etcd-mesos on a new bed, and starts the writers."""

    def __init__(self, bed: Bed, downloads: Downloads) -> None:
        installation.install(bed, downloads)
        self.bed = bed
        self.ledger = Ledger(bed.with_role(Role.PROXY))

    def ctl(self, arguments: str, on: Machine | None = None, timeout=TIMEOUT_SECONDS) -> str:
        """Run etcd-mesos-ctl, by default on the laptop, and return its stdout."""
        __tracebackhide__ = True
        machine = on or self.bed["laptop"]
        report(f"[{machine.name}] etcd-mesos-ctl {arguments}")
        config = f"-config={FOLDER}/scheduler.yaml " * (machine.host.role is Role.SCHEDULER)
        return machine.run(f"etcd-mesos-ctl {config}{arguments}", timeout=timeout)

    def status(self) -> dict:
        """Return /v1/status of the active scheduler.  Raises NoActiveScheduler."""
        return self._active()[1]

    def finding(self, name: str) -> str:
        """Return the text of the status's findings with this name, or ""."""
        return "".join(one["text"] for one in self.status()["findings"] if one["name"] == name)

    def active_scheduler(self) -> Machine:
        return self._active()[0]

    def scheduler_runs(self) -> dict[str, str]:
        """Return systemd's ID for each scheduler's process.  It changes with every restart."""
        command = f"systemctl show --property=InvocationID --value {SCHEDULER_UNIT}"
        return {node.name: node.run(command) for node in self.bed.running(Role.SCHEDULER)}

    def serving_members(self) -> dict[str, Machine]:
        """Return the agent of each voter that serves, by the member's name."""
        return {
            member["name"]: self.bed[member["hostname"]]
            for member in self.status()["members"]
            if member["serving"] and member["role"] == "voter"
            # The scheduler needs a moment to notice that a machine is off.
            if self.bed[member["hostname"]].is_on
        }

    def member_zones(self) -> list[str]:
        return sorted(agent.zone for agent in self.serving_members().values())

    def etcd_leader(self) -> Machine | None:
        """Return the agent of etcd's leader."""
        leaders = [member["hostname"] for member in self.status()["members"] if member["leader"]]
        return self.bed[leaders[0]] if leaders else None

    def move_etcd_leader(self, zone: str) -> None:
        if wait_for(self.etcd_leader, "etcd has a leader").zone != zone:
            names = [name for name, agent in self.serving_members().items() if agent.zone == zone]
            self.ctl(f"move-leader {names[0]} -wait")
            wait_for(lambda: self.etcd_leader() in self.bed.in_zone(zone), "the leader has moved")

    def release_leftovers(self) -> None:
        """Delete the data of former members, so that their agents have room again."""
        for leftover in self.status()["leftovers"]:
            self.ctl(f"release {leftover['member']}")

    def wait_until_healthy(self) -> None:
        """Wait until Mesos, all running schedulers and writers, and three members work."""

        def is_healthy() -> bool:
            status = self.status()
            has_standby = len(status["schedulers"]) == len(self.bed.running(Role.SCHEDULER))
            is_idle = status["phase"] == "healthy" and not status["under_way"]
            return has_standby and is_idle and len(self.serving_members()) == SIZE

        infrastructure.wait_for_mesos(self.bed)
        wait_for(is_healthy, "the cluster is healthy")
        self.ledger.wait_for_writes()
        report(f"healthy: {self.serving_members()}")

    def _active(self) -> tuple[Machine, dict]:
        """Ask each scheduler on its own machine, so that no cut is in the way."""
        statuses = {}
        for node in self.bed.running(Role.SCHEDULER):
            url = f"https://{node.host.address}:23400/v1/status"
            with suppress(CommandFailed):
                answer = node.run(f"{infrastructure.CURL} --cacert {FOLDER}/ca.crt {url}")
                statuses[node] = json.loads(answer)
        active = [(node, status) for node, status in statuses.items() if status["role"] == "leader"]
        if not active:
            raise NoActiveScheduler("no scheduler is active")
        return max(active, key=lambda pair: pair[1]["epoch"])

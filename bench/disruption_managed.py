"""etcd-mesos and its operations, for disruption.py."""

import time
from abc import abstractmethod
from pathlib import Path

from attrs import fields
from disruption_clusters import (
    HOSTS,
    SIZE,
    Cluster,
    Member,
)

from etcdmesos.adapters.etcd.http import host_and_port
from etcdmesos.config.scheduler import SchedulerConfig
from tests.end_to_end import schedulers
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.stand import etcd_process


class ManagedCluster(Cluster):
    """Runs each operation with etcd-mesos-ctl.  Clients know only the proxy's address."""

    name = "etcd-mesos"

    @abstractmethod
    def _ctl(self, *arguments: str) -> None: ...

    def pid(self, member: Member) -> int:
        return etcd_process(self._folder, member.name)

    def roll_out(self) -> None:
        """Set a new etcd option, and let the scheduler apply it to all members."""
        self._ctl("config", "set", f"etcd-option={self.new_option()}")
        self._ctl("rollout", "start", "-wait")

    def replace(self, member: Member) -> None:
        self._ctl("replace", member.name, "-wait")

    def move_leader(self) -> None:
        self._ctl("move-leader", "-wait")

    def grow_and_shrink(self) -> None:
        for size in (HOSTS, SIZE):
            self._ctl("resize", str(size), "-wait")

    def defragment(self) -> None:
        self._ctl("defrag")

    def back_up(self) -> None:
        self._ctl("backup", "now", "-wait")


class MinimalCluster(ManagedCluster):
    """etcd-mesos without TLS or backups."""

    def __init__(self, etcd: Path, mesos: schedulers.Stand, proxy_port: int) -> None:
        super().__init__(etcd, mesos.folder)
        self._proxy_port = proxy_port
        self._scheduler = mesos.start_scheduler(
            "-cluster-name=bench",
            f"-etcd-bin={etcd}",
            token_flag(mesos.folder),
            # The tests' schedulers probe more often than the default.
            f"-probe-interval-seconds={fields(SchedulerConfig).probe_interval_seconds.default}",
        )
        schedulers.wait_until_healthy(self._scheduler)

    def members(self) -> list[Member]:
        members = self._scheduler.stats()["members"]
        return [
            Member(m["name"], *host_and_port(m["clientURL"])) for m in members if m["clientURL"]
        ]

    def settle(self) -> None:
        super().settle()
        schedulers.wait_until_healthy(self._scheduler)
        time.sleep(3.0)  # the proxy must use all members again

    def target(self) -> str:
        return f"ipv4:127.0.0.1:{self._proxy_port}"

    def _ctl(self, *arguments: str) -> None:
        self._scheduler.ctl(*arguments)

"""Starts the production clusters of disruption.py from a snapshot, both with TLS."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import stand
from disruption_clusters import HOSTS, LIMIT_SECONDS, Member
from disruption_database import cached_snapshot
from disruption_managed import ManagedCluster
from disruption_plain import PlainCluster

from etcdmesos.adapters.certificates.authority import Authority
from etcdmesos.adapters.etcd.http import host_and_port
from etcdmesos.certificates.contents import CertificateContents, members_name
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.status import Status
from etcdmesos.errors import EtcdMesosError
from tests.chaos import network
from tests.chaos.hosts import machines
from tests.end_to_end import commands
from tests.end_to_end.credentials import Certificates
from tests.end_to_end.stand import BIN, destroy_members

ADMIN = f"{network.OWN_ADDRESS}:23400"
PROXY_PORT = 2379


class DeployedCluster(ManagedCluster):
    """A scheduler and a proxy with the configuration that `etcd-mesos-ctl init` writes."""

    def __init__(
        self,
        etcd: Path,
        folder: Path,
        master: str,
        snapshot: Path | None,
        logs: Path,
        programs: Path = BIN,
    ) -> None:
        super().__init__(etcd, folder)
        self._programs = programs
        self._logs = logs
        self._config = folder / "config"
        (folder / "backups").mkdir()
        commands.ctl(
            "init",
            str(self._config),
            "-cluster-name=bench",
            f"-master={master}",
            "-mesos-user=root",
            "-service-user=root",
            f"-etcd-bin={etcd}",
            f"-backup-url=file://{folder}/backups",
            f"-scratch-dir={folder}",
        )
        self.tls = Certificates(self._config)
        commands.ctl("client-cert", "client", f"-into={self._config}", *self.tls.scheduler_flags)
        restore_flags = [f"-restore-from={snapshot.as_uri()}"] if snapshot else []
        self.scheduler = self.start("scheduler", *restore_flags)
        self.start("proxy", f"-data-dir={folder}/proxy")

    def members(self) -> list[Member]:
        members = (member for member in self._status().members if member.client_url)
        return [Member(m.name, *host_and_port(m.client_url), self.tls) for m in members]

    def target(self) -> str:
        return f"ipv4:127.0.0.1:{PROXY_PORT}"

    def findings(self) -> list[str]:
        try:
            return [finding["name"] for finding in self._status().document["findings"]]
        except EtcdMesosError:
            return []

    def settle(self) -> None:
        with self._client() as client:
            client.wait_until_healthy(LIMIT_SECONDS)
        self._wait_for_write()

    def wait_for_first_drill(self) -> None:
        stand.wait_until(
            lambda: any(self._folder.glob("backups/*/*.drill")), "a drill", 1.0, LIMIT_SECONDS
        )

    def show_status(self) -> bool:
        """Return whether the request of `etcd-mesos-ctl status` succeeds."""
        try:
            return bool(self._status())
        except EtcdMesosError:
            return False

    def lose_majority(self) -> None:
        """Destroy the leader and a follower with their data, and wait until clients can write."""
        destroy_members(self._folder, self.leader().name, self.follower().name)
        self._wait_for_write()

    def _wait_for_write(self) -> None:
        stand.wait_until(
            lambda: stand.accepts_write("127.0.0.1", PROXY_PORT), "the proxy", 0.2, LIMIT_SECONDS
        )

    def _client(self) -> Client:
        return Client(ClientConfig(admin=ADMIN, admin_ca_file=self.tls.files["ca_file"]))

    def _status(self) -> Status:
        with self._client() as client:
            return client.status()

    def _ctl(self, *arguments: str) -> None:
        access = f"-config={self._config}/scheduler.yaml", f"-admin={ADMIN}"
        commands.ctl(*access, *arguments, seconds=LIMIT_SECONDS)

    def start(self, program: str, *flags: str) -> subprocess.Popen[bytes]:
        """Start the scheduler or a proxy, with its configuration file and further flags."""
        config = f"-config={self._config}/{program}.yaml"
        command = [self._programs / f"etcd-mesos-{program}", config, *flags]
        with (self._logs / f"{program}.log").open("ab") as log:
            return subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)


@contextmanager
def production_clusters(
    etcd: Path, folder: Path, keys: int, logs: Path
) -> Iterator[tuple[PlainCluster, DeployedCluster]]:
    """Start both clusters with so many keys, and enter the block once both serve."""
    with machines(folder, HOSTS, apart=True, small_disks=False) as mesos:
        snapshot = cached_snapshot(etcd, keys)
        managed = DeployedCluster(etcd, folder, mesos.master, snapshot, logs)
        hosts = [network.add_host(HOSTS + number) for number in range(HOSTS)]
        options = ("--auto-compaction-retention=1h", *_tls_options(managed.tls.folder, hosts))
        plain = PlainCluster(etcd, folder, hosts, managed.tls, options, snapshot)
        managed.settle()
        plain.settle()
        yield plain, managed


def _tls_options(folder: Path, hosts: list[str]) -> Iterator[str]:
    """Issue one certificate for all plain members, and yield etcd's options for it."""
    ca = Authority.read(f"{folder}/ca.crt", f"{folder}/ca.key")
    issued = ca.issue(
        CertificateContents(
            owner="plain",
            addresses=tuple(hosts),
            names=(members_name("etcd-bench"),),
            since=0.0,
            until=ca.until,
        )
    )
    (folder / "plain.crt").write_bytes(issued.certificate)
    (folder / "plain.key").write_bytes(issued.key)
    for prefix in ("--", "--peer-"):
        yield f"{prefix}cert-file={folder}/plain.crt"
        yield f"{prefix}key-file={folder}/plain.key"
        yield f"{prefix}trusted-ca-file={folder}/ca.crt"
        yield f"{prefix}client-cert-auth"

"""Runs etcd members outside Mesos, for tests of adoption and move-out."""

import subprocess
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from attrs import define, field

from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.certificates.contents import members_name
from etcdmesos.etcd.members import etcd_tls_options
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.commands import CTL, ctl, execute
from tests.end_to_end.credentials import ROOT, user_flag
from tests.end_to_end.killing import kill_scheduler_at_each_step
from tests.end_to_end.schedulers import running_stand
from tests.end_to_end.stand import until
from tests.support.free_ports import free_port
from tests.support.real_etcd import REQUEST_TIMEOUT, binary, enable_users

MEMBERS_TLS_NAME = members_name("etcd-mycluster")
"""The TLS name that all members share.  A gRPC channel to several members can verify no other."""


@define(eq=False)
class ExternalMembers:
    """etcd members that run outside Mesos, each started by a command line."""

    folder: Path
    version: str
    ca_files: tuple[str, str] = ("", "")
    """The paths of the CA's certificate and key.  Both are empty without TLS."""
    processes: dict[str, subprocess.Popen[bytes]] = field(factory=dict)

    def start(self, name: str, command: str) -> None:
        self.folder.mkdir(exist_ok=True)
        with open(self.folder / f"{name}.log", "wb") as log:
            self.processes[name] = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", "sh", "-c", f"exec {command}"],
                cwd=self.folder,
                env={"PATH": f"{binary(self.version).parent}:/usr/bin:/bin"},
                stdout=log,
                stderr=log,
            )

    def bootstrap(self, *names: str) -> list[str]:
        """Bootstrap a cluster of `names` without JSON gateways, and return its client URLs."""
        scheme = "https" if self.ca_files[0] else "http"
        peers = {name: f"{scheme}://127.0.0.1:{free_port()}" for name in names}
        clients = {name: f"{scheme}://127.0.0.1:{free_port()}" for name in names}
        initial_cluster = ",".join(f"{name}={url}" for name, url in peers.items())
        for name in names:
            client_flags = [
                f"--{kind}-client-urls={clients[name]}" for kind in ("listen", "advertise")
            ]
            advertise_flag = f"--initial-advertise-peer-urls={peers[name]}"
            peer_flags = [
                f"--listen-peer-urls={peers[name]}",
                advertise_flag,
                f"--initial-cluster={initial_cluster}",
            ]
            client_flags.append("--enable-grpc-gateway=false")
            command = [
                "etcd",
                f"--name={name}",
                *client_flags,
                *peer_flags,
                *self._tls_options(name),
            ]
            self.start(name, " ".join(command))
        for url in clients.values():
            until(lambda: self.leader(url), f"{url} serves")  # noqa: B023
        if self.ca_files[0]:
            self._enable_users(clients.values())
        return list(clients.values())

    def _tls_options(self, name: str) -> list[str]:
        if not self.ca_files[0]:
            return []
        self.issue_certificate(name, f"-serves=127.0.0.1,{MEMBERS_TLS_NAME}")
        files = {"certificate": f"{name}.crt", "key": f"{name}.key", "authorities": "ca.crt"}
        # With the default cost, a login takes a second on a busy machine.
        return [
            "--bcrypt-cost=4",
            *etcd_tls_options(**files, members_name="", version=self.version),
        ]

    def issue_certificate(self, name: str, *flags: str) -> None:
        """Issue `name`.crt and `name`.key, and copy the CA's certificate next to them."""
        self.folder.mkdir(exist_ok=True)
        ca_flags = (f"-ca-cert-file={self.ca_files[0]}", f"-ca-key-file={self.ca_files[1]}")
        ctl("client-cert", name, *ca_flags, f"-into={self.folder}", *flags)
        (self.folder / "ca.crt").write_bytes(Path(self.ca_files[0]).read_bytes())

    @property
    def user(self) -> str:
        """The clients' name:password, or "".  Authentication is enabled only together with TLS."""
        return ROOT if self.ca_files[0] else ""

    def tls_identity(self) -> IdentityProvider | None:
        """Return the TLS identity of a client application, or None without TLS."""
        if not self.ca_files[0]:
            return None
        shop = self.folder / "shop.crt"
        if not shop.exists():
            self.issue_certificate("shop")
        return identity_from_files(
            self.ca_files[0], str(shop), str(shop.with_suffix(".key")), server_name=MEMBERS_TLS_NAME
        )

    def leader(self, url: str) -> str:
        """Return the leader that the member at `url` reports, or "" if it does not respond."""
        try:
            return (
                GrpcGateway(url, REQUEST_TIMEOUT, tls_identity=self.tls_identity()).status().leader
            )
        except GatewayError:
            return ""

    def _enable_users(self, urls: Iterable[str]) -> None:
        """Enable authentication, with root as the only user."""
        files = {"cacert": "ca.crt", "cert": "shop.crt", "key": "shop.key"}
        tls_flags = [f"--{flag}={self.folder / file}" for flag, file in files.items()]
        enable_users(self.version, ",".join(urls), ROOT, *tls_flags)

    def cluster_ids(self, urls: list[str]) -> set[str]:
        """Return the cluster IDs that the members at `urls` report."""
        return {
            GrpcGateway(url, REQUEST_TIMEOUT, tls_identity=self.tls_identity()).status().cluster_id
            for url in urls
        }

    def running_among(self, *names: str) -> list[str]:
        return [name for name in names if self.processes[name].poll() is None]

    def close(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()


@define(eq=False)
class Mover:
    """Moves members between `cluster`, which runs on Mesos, and `external`."""

    cluster: RealCluster
    external: ExternalMembers

    def member_counts(self) -> tuple[int, int]:
        """Count the members as (external, on Mesos).  Return (0, 0) during a membership change."""
        return _member_counts(self.cluster.stand.record())

    def kill_schedulers_until(self, external: int) -> None:
        """Kill the scheduler at each step, until `external` of the three members are external."""
        wanted = (external, 3 - external)
        kill_scheduler_at_each_step(
            self.cluster, lambda record: _member_counts(record) == wanted, min_kills=1
        )
        if external < 3:
            self.cluster.wait_until_healthy()

    def client_urls(self) -> list[str]:
        """Return the client URLs of all voters in the record, including external members."""
        record = self.cluster.stand.record()
        urls = []
        for member in record["members"]:
            if member["step"] == "voter":
                url = f"{member['scheme']}://{member['host']}:{member['client_port']}"
                urls.append((member.get("outside") or {}).get("client_url") or url)
        return urls

    def move_out_to(self, name: str) -> None:
        """Run `move-out`, and start the external member with the exact command that it prints."""
        scheme = "https" if self.external.ca_files[0] else "http"
        # The client port is the peer port minus 1, so both must be free.  Use a loopback address on
        # which nothing else listens.
        url = f"{scheme}://127.0.0.{100 + len(self.external.processes)}:{free_port()}"
        access = self.cluster.scheduler.access
        result = execute(CTL, *access, "move-out", f"{name}={url}", seconds=240)
        assert result.returncode == 0, result.stderr
        if "-serves=" in result.stderr:
            serves = result.stderr.partition("-serves=")[2].split()[0]
            self.external.issue_certificate(name, f"-serves={serves}")
        self.external.start(name, result.stdout)


def _member_counts(record: dict[str, Any]) -> tuple[int, int]:
    """Count the members as (external, on Mesos).  Return (0, 0) during a membership change."""
    members = record["members"]
    if record["change"] or {member["step"] for member in members} != {"voter"}:
        return 0, 0
    external_count = sum(member.get("outside") is not None for member in members)
    return external_count, len(members) - external_count


@contextmanager
def migration_stand(
    folder: Path, version: str, *flags: str, secure: bool = False
) -> Iterator[tuple[ExternalMembers, Callable[..., Mover]]]:
    """Start Mesos.  Yield `ExternalMembers`, and a function that prepares to adopt their URLs."""
    ca_files = (str(folder / "ca.crt"), str(folder / "ca.key")) if secure else ("", "")
    if secure:
        ca_flags = (f"-ca-cert-file={ca_files[0]}", f"-ca-key-file={ca_files[1]}")
        ctl("ca", "init", *ca_flags)
        external_files = {"ca": "ca.crt", "cert": "shop.crt", "key": "shop.key"}
        adopt_flags = (
            f"-adopt-{kind}-file={folder}/elsewhere/{name}" for kind, name in external_files.items()
        )
        flags = (*flags, *ca_flags, *adopt_flags, user_flag(folder))
    external = ExternalMembers(folder / "elsewhere", version, ca_files)
    with running_stand(folder) as stand:

        def prepare_adoption(urls: list[str]) -> Mover:
            adopt = f"-adopt={','.join(urls)}"
            return Mover(RealCluster(stand, adopt, *flags, version=version), external)

        try:
            yield external, prepare_adoption
        finally:
            external.close()

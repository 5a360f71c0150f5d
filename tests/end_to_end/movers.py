"""Clusters that were started elsewhere, and who moves them in and out."""

from __future__ import annotations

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
from tests.end_to_end.clusters import Cluster
from tests.end_to_end.commands import CTL, ctl, execute
from tests.end_to_end.credentials import ROOT, user_flag
from tests.end_to_end.killing import killed_at_each_step
from tests.end_to_end.schedulers import stand
from tests.end_to_end.stand import until
from tests.support.free_ports import free_port
from tests.support.real_etcd import PATIENCE, binary, enable_users

NAME = members_name("etcd-mycluster")
"""Of all members: a client with one channel to several can check no other."""


@define(eq=False)
class Elsewhere:
    """Members that somebody else runs, each started by its command line."""

    folder: Path
    version: str
    files: tuple[str, str] = ("", "")
    """With TLS: the authority's certificate and key."""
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

    def begin(self, *names: str) -> list[str]:
        """A new cluster of these, without JSON gateways; their client URLs."""
        scheme = "https" if self.files[0] else "http"
        peers = {name: f"{scheme}://127.0.0.1:{free_port()}" for name in names}
        clients = {name: f"{scheme}://127.0.0.1:{free_port()}" for name in names}
        whole = ",".join(f"{name}={url}" for name, url in peers.items())
        for name in names:
            served = [f"--{kind}-client-urls={clients[name]}" for kind in ("listen", "advertise")]
            heard = f"--initial-advertise-peer-urls={peers[name]}"
            more = [f"--listen-peer-urls={peers[name]}", heard, f"--initial-cluster={whole}"]
            served.append("--enable-grpc-gateway=false")
            command = ["etcd", f"--name={name}", *served, *more, *self._secure(name)]
            self.start(name, " ".join(command))
        for url in clients.values():
            until(lambda: self.leader(url), f"{url} serves")  # noqa: B023
        if self.files[0]:
            self._enable_users(clients.values())
        return list(clients.values())

    def _secure(self, name: str) -> list[str]:
        if not self.files[0]:
            return []
        self.certify(name, f"-serves=127.0.0.1,{NAME}")
        files = {"certificate": f"{name}.crt", "key": f"{name}.key", "authorities": "ca.crt"}
        # A login takes a second otherwise on a busy machine.
        return [
            "--bcrypt-cost=4",
            *etcd_tls_options(**files, members_name="", version=self.version),
        ]

    def certify(self, name: str, *flags: str) -> None:
        """`name`.crt and `name`.key."""
        self.folder.mkdir(exist_ok=True)
        authority = (f"-ca-cert-file={self.files[0]}", f"-ca-key-file={self.files[1]}")
        ctl("client-cert", name, *authority, f"-into={self.folder}", *flags)
        (self.folder / "ca.crt").write_bytes(Path(self.files[0]).read_bytes())

    @property
    def user(self) -> str:
        """Its name:password.  With TLS, etcd has users too."""
        return ROOT if self.files[0] else ""

    def tls_identity(self) -> IdentityProvider | None:
        """An application of this cluster."""
        if not self.files[0]:
            return None
        shop = self.folder / "shop.crt"
        if not shop.exists():
            self.certify("shop")
        return identity_from_files(
            self.files[0], str(shop), str(shop.with_suffix(".key")), server_name=NAME
        )

    def leader(self, url: str) -> str:
        try:
            return GrpcGateway(url, PATIENCE, tls_identity=self.tls_identity()).status().leader
        except GatewayError:
            return ""

    def _enable_users(self, urls: Iterable[str]) -> None:
        """From here on root alone is answered."""
        files = {"cacert": "ca.crt", "cert": "shop.crt", "key": "shop.key"}
        secure = [f"--{flag}={self.folder / file}" for flag, file in files.items()]
        enable_users(self.version, ",".join(urls), ROOT, *secure)

    def cluster_ids(self, urls: list[str]) -> set[str]:
        """Of those that serve there."""
        return {
            GrpcGateway(url, PATIENCE, tls_identity=self.tls_identity()).status().cluster_id
            for url in urls
        }

    def running(self, *names: str) -> list[str]:
        return [name for name in names if self.processes[name].poll() is None]

    def close(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()


@define(eq=False)
class Mover:
    """Moves members between a cluster on Mesos and `elsewhere`."""

    cluster: Cluster
    elsewhere: Elsewhere

    def divided(self) -> tuple[int, int]:
        """How many members run outside, and how many here; (0, 0) while one comes or leaves."""
        return _divided(self.cluster.stand.record())

    def killed_until(self, outside: int) -> None:
        """Schedulers are killed at each step, until so many of three members run outside."""
        wanted = (outside, 3 - outside)
        killed_at_each_step(self.cluster, lambda record: _divided(record) == wanted, least=1)
        if outside < 3:
            self.cluster.healthy()

    def client_urls(self) -> list[str]:
        """Of all members that serve, wherever they run, by the record."""
        record = self.cluster.stand.record()
        urls = []
        for one in record["members"]:
            if one["step"] == "voter":
                at = f"{one['scheme']}://{one['host']}:{one['client_port']}"
                urls.append((one.get("outside") or {}).get("client_url") or at)
        return urls

    def start_outside(self, name: str) -> None:
        """`move-out` prints a command, which is run as it is."""
        scheme = "https" if self.elsewhere.files[0] else "http"
        # Its clients are served at the port before that for its peers, so both have to be free:
        # nobody else listens at this address.
        url = f"{scheme}://127.0.0.{100 + len(self.elsewhere.processes)}:{free_port()}"
        access = self.cluster.scheduler.access
        done = execute(CTL, *access, "move-out", f"{name}={url}", seconds=240)
        assert done.returncode == 0, done.stderr
        if "-serves=" in done.stderr:
            serves = done.stderr.partition("-serves=")[2].split()[0]
            self.elsewhere.certify(name, f"-serves={serves}")
        self.elsewhere.start(name, done.stdout)


def _divided(record: dict[str, Any]) -> tuple[int, int]:
    members = record["members"]
    if record["change"] or {one["step"] for one in members} != {"voter"}:
        return 0, 0
    outside = sum(one.get("outside") is not None for one in members)
    return outside, len(members) - outside


@contextmanager
def moving(
    folder: Path, version: str, *flags: str, secure: bool = False
) -> Iterator[tuple[Elsewhere, Callable[..., Mover]]]:
    """What runs elsewhere, and how to begin to take in what serves at some URLs."""
    files = (str(folder / "ca.crt"), str(folder / "ca.key")) if secure else ("", "")
    if secure:
        authority = (f"-ca-cert-file={files[0]}", f"-ca-key-file={files[1]}")
        ctl("ca", "init", *authority)
        theirs = {"ca": "ca.crt", "cert": "shop.crt", "key": "shop.key"}
        adopts = (f"-adopt-{what}-file={folder}/elsewhere/{name}" for what, name in theirs.items())
        flags = (*flags, *authority, *adopts, user_flag(folder))
    elsewhere = Elsewhere(folder / "elsewhere", version, files)
    with stand(folder) as here:

        def adopting(urls: list[str]) -> Mover:
            adopt = f"-adopt={','.join(urls)}"
            return Mover(Cluster(here, adopt, *flags, version=version), elsewhere)

        try:
            yield elsewhere, adopting
        finally:
            elsewhere.close()

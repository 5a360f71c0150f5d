"""Runs a real etcd member with TLS, and opens watches on it."""

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.adapters.etcd import etcdrpc
from etcdmesos.adapters.etcd.client import member_client
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd.watch import Watch
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.backups.changes import Revision, Users
from tests.support.real_etcd import REQUEST_TIMEOUT, EtcdProcess, etcd_cluster
from tests.support.waiting import LIMIT, until

rpc: Any = etcdrpc
FAST_LOGIN = "--bcrypt-cost=4"


class WatchedEtcd:
    """One member, its client, and the watches on it."""

    def __init__(
        self, process: EtcdProcess, tls_identity: IdentityProvider | None, stack: ExitStack
    ) -> None:
        self.process, self.url, self.tls_identity, self._stack = (
            process,
            process.client_url,
            tls_identity,
            stack,
        )
        self.gateway = Gateway(self.url, REQUEST_TIMEOUT, None, tls_identity)
        until(lambda: self.gateway.status().leader, "a leader", ignoring=(GatewayError,))
        self.cluster_id = self.gateway.status().cluster_id
        self.client = stack.enter_context(member_client(self.url, REQUEST_TIMEOUT, tls_identity))
        self.auth = rpc.AuthStub(self.client.channel)
        self.token = ""
        self.delivered: list[Revision] = []

    def add_user(self, name: str) -> None:
        request = rpc.AuthUserAddRequest(name=name, password="secret")
        self.auth.UserAdd(request, REQUEST_TIMEOUT, self.client.metadata)

    def add_root(self) -> None:
        self.add_user("root")
        self.auth.RoleAdd(rpc.AuthRoleAddRequest(name="root"), REQUEST_TIMEOUT)
        self.auth.UserGrantRole(
            rpc.AuthUserGrantRoleRequest(user="root", role="root"), REQUEST_TIMEOUT
        )

    def enable_users(self) -> None:
        self.auth.AuthEnable(rpc.AuthEnableRequest(), REQUEST_TIMEOUT)
        self.token, _ = self.gateway.authenticate("root", "secret")
        self.client.metadata = (("token", self.token),)

    def put(self, key: str, value: str = "v", lease: int | None = None) -> int:
        return int(self.client.put(key, value, lease=lease).header.revision)

    def watch(self, after: int, user: str = "root", cluster_id: str = "") -> Watch:
        watcher = Watch(
            self.url,
            cluster_id or self.cluster_id,
            after,
            self.delivered.extend,
            user=EtcdUser(lambda: (user, "secret")) if user else None,
            tls_identity=self.tls_identity,
        )
        return self._stack.enter_context(closing(watcher))

    def wait_for_revision(self, revision: int) -> None:
        until(
            lambda: self.delivered and self.delivered[-1].number >= revision, f"revision {revision}"
        )

    def stored_entries(self, bucket: bytes) -> list[tuple[bytes, bytes]]:
        """Take a snapshot, and return its entries in `bucket`."""
        path = self.process.folder / "snapshot.db"
        options: dict[str, Any] = {"user_token": self.token, "tls_identity": self.tls_identity}
        with LiveSnapshot(self.url, idle_seconds=LIMIT, seconds=LIMIT, **options) as snapshot:
            path.write_bytes(b"".join(snapshot))
        with Database(path) as database:
            return [(bytes(name), bytes(value)) for name, value in database.reader.entries(bucket)]

    def stored_users(self) -> Users:
        auth = dict(self.stored_entries(b"auth"))
        revision = int.from_bytes(auth.get(b"authRevision", b"\1"))
        return Users(revision, auth.get(b"authEnabled") == b"\1")


@contextmanager
def run_tls_etcd(
    version: str, folder: Path, certificates: Path, *options: str
) -> Iterator[WatchedEtcd]:
    """Run one member that requires client certificates and has a root user, with auth still off."""
    ca, certificate, key = (str(certificates / name) for name in ("ca.crt", "m.crt", "m.key"))
    tls = (f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={ca}")
    quick = ("--heartbeat-interval=10", "--election-timeout=100", FAST_LOGIN)
    with etcd_cluster(version, 0, folder / "etcd") as cluster, ExitStack() as stack:
        member = EtcdProcess(version, "m", cluster.folder)
        cluster.members.append(member)
        member.client_url = member.client_url.replace("http:", "https:")
        member.start(f"m={member.peer_url}", options=(*tls, "--client-cert-auth", *quick, *options))
        etcd = WatchedEtcd(member, identity_from_files(ca, certificate, key), stack)
        etcd.add_root()
        yield etcd

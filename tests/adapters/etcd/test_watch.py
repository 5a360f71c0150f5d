"""The watch on real etcds with TLS and users, compared with what their databases hold."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.backups.change_log.log_clock import LogClock
from etcdmesos.adapters.backups.change_log.tail import Tail
from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.adapters.etcd import etcdrpc, watch
from etcdmesos.adapters.etcd.client import grpc, member_client
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd.watch import Watch
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.backups.changes import Revision, RevisionCompacted, Users
from etcdmesos.cli import ctl
from etcdmesos.errors import EtcdMesosError
from tests.support.real_etcd import PATIENCE, VERSIONS, EtcdProcess, etcd_cluster
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real

rpc: Any = etcdrpc
FAST_LOGIN = "--bcrypt-cost=4"


@pytest.fixture(autouse=True)
def _patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lengthen the watch's timeouts for a loaded machine."""
    monkeypatch.setattr(watch, "LOOK_SECONDS", PATIENCE)
    monkeypatch.setattr(watch, "_START_SECONDS", PATIENCE)


class Etcd:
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
        self.gateway = Gateway(self.url, PATIENCE, None, tls_identity)
        until(lambda: self.gateway.status().leader, "a leader", ignoring=(GatewayError,))
        self.cluster_id = self.gateway.status().cluster_id
        self.client = stack.enter_context(member_client(self.url, PATIENCE, tls_identity))
        self.auth = rpc.AuthStub(self.client.channel)
        self.token = ""
        self.taken: list[Revision] = []

    def add_user(self, name: str) -> None:
        request = rpc.AuthUserAddRequest(name=name, password="secret")
        self.auth.UserAdd(request, PATIENCE, self.client.metadata)

    def add_root(self) -> None:
        self.add_user("root")
        self.auth.RoleAdd(rpc.AuthRoleAddRequest(name="root"), PATIENCE)
        self.auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"), PATIENCE)

    def enable_users(self) -> None:
        self.auth.AuthEnable(rpc.AuthEnableRequest(), PATIENCE)
        self.token, _ = self.gateway.authenticate("root", "secret")
        self.client.metadata = (("token", self.token),)

    def put(self, key: str, value: str = "v", lease: int | None = None) -> int:
        return int(self.client.put(key, value, lease=lease).header.revision)

    def watch(self, after: int, user: str = "root", cluster_id: str = "") -> Watch:
        made = Watch(
            self.url,
            cluster_id or self.cluster_id,
            after,
            self.taken.extend,
            user=EtcdUser(lambda: (user, "secret")) if user else None,
            tls_identity=self.tls_identity,
        )
        return self._stack.enter_context(closing(made))

    def wait_for(self, revision: int) -> None:
        until(lambda: self.taken and self.taken[-1].number >= revision, f"revision {revision}")

    def stored(self, bucket: bytes) -> list[tuple[bytes, bytes]]:
        """Take a snapshot, and return its entries in `bucket`."""
        path = self.process.folder / "snapshot.db"
        options: dict[str, Any] = {"user_token": self.token, "tls_identity": self.tls_identity}
        with LiveSnapshot(self.url, idle_seconds=LIMIT, seconds=LIMIT, **options) as snapshot:
            path.write_bytes(b"".join(snapshot))
        with Database(path) as database:
            return [(bytes(name), bytes(value)) for name, value in database.reader.entries(bucket)]

    def stored_users(self) -> Users:
        auth = dict(self.stored(b"auth"))
        revision = int.from_bytes(auth.get(b"authRevision", b"\1"))
        return Users(revision, auth.get(b"authEnabled") == b"\1")


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("certificates")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        ctl.run(["ca", "init"], {})
        ctl.run(["client-cert", "m", "-serves=127.0.0.1"], {})
        ctl.run(["client-cert", "root", "-as-user"], {})
    return folder


@contextmanager
def secured(version: str, folder: Path, certificates: Path, *options: str) -> Iterator[Etcd]:
    """Run one member that requires client certificates and has a root user, with auth still off."""
    ca, certificate, key = (str(certificates / name) for name in ("ca.crt", "m.crt", "m.key"))
    tls = (f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={ca}")
    quick = ("--heartbeat-interval=10", "--election-timeout=100", FAST_LOGIN)
    with etcd_cluster(version, 0, folder / "etcd") as cluster, ExitStack() as stack:
        member = EtcdProcess(version, "m", cluster.folder)
        cluster.members.append(member)
        member.client_url = member.client_url.replace("http:", "https:")
        member.start(f"m={member.peer_url}", options=(*tls, "--client-cert-auth", *quick, *options))
        etcd = Etcd(member, identity_from_files(ca, certificate, key), stack)
        etcd.add_root()
        yield etcd


@pytest.fixture(params=VERSIONS)
def etcd(request: pytest.FixtureRequest, tmp_path: Path, certificates: Path) -> Iterator[Etcd]:
    with secured(request.param, tmp_path, certificates) as found:
        yield found


def failure(of: Watch) -> EtcdMesosError:
    def look() -> EtcdMesosError | None:
        try:
            of.poll()
        except EtcdMesosError as error:
            return error
        return None

    error: EtcdMesosError = until(look, "the watch fails")
    assert "\n" not in str(error)
    return error


def as_stored(revisions: Sequence[Revision]) -> list[tuple[bytes, bytes]]:
    return [
        (one.number.to_bytes(8) + b"_" + place.to_bytes(8) + b"t" * deleted, entry)
        for one in revisions
        for place, (deleted, entry) in enumerate(one.changes)
    ]


def test_watch_delivers_exactly_what_etcd_stores(etcd: Etcd) -> None:
    """A backlog of more than HTTP/2's window in one message, and then live changes."""
    etcd.enable_users()
    client, operations = etcd.client, etcd.client.transactions
    after = etcd.put("before")
    for n in range(18):
        etcd.put(f"large/{n}", "x" * 2**20)
    following = etcd.watch(after)
    following.poll()
    lease = client.lease(600, lease_id=-5)
    client.transaction([], [operations.put("a", "", lease=lease), operations.delete("before")], [])
    client.delete_prefix("large/")
    last = etcd.put("last")
    etcd.wait_for(last)

    assert [one.number for one in etcd.taken] == list(range(after + 1, last + 1))
    assert as_stored(etcd.taken) == etcd.stored(b"key")[1:]
    assert [one.leases for one in etcd.taken if one.leases] == [((2**64 - 5, 0),)]
    assert following.poll()[0] == last

    following.close()
    other: list[Revision] = []
    etcd.taken, closed = other, etcd.taken
    etcd.watch(last)
    etcd.wait_for(etcd.put("later"))
    assert closed[-1].number == last


def test_watch_finds_the_ttl_of_each_lease_that_still_exists(etcd: Etcd) -> None:
    """There are more leases than fit in one request, and one ID is granted twice."""
    etcd.enable_users()
    for n in (*range(1, 121), -5):
        etcd.put(f"k{n}", lease=etcd.client.lease(600 + n, lease_id=n).id)
    etcd.client.revoke_lease(120)
    tail, user = Tail(etcd.cluster_id, 1, LogClock()), EtcdUser(lambda: ("root", "secret"))

    def ttls(last: int) -> list[tuple[int, int]]:
        until(lambda: (state := tail.state()).last == last and not state.awaits_ttls, "all TTLs")
        return [lease for revision in tail.as_segment().revisions for lease in revision.leases]

    expected = [*((n, 600 + n) for n in range(1, 120)), (120, 0), (2**64 - 5, 595)]
    with closing(
        Watch(
            etcd.url,
            etcd.cluster_id,
            1,
            tail.add,
            tail.ttls,
            user=user,
            tls_identity=etcd.tls_identity,
        )
    ):
        assert ttls(etcd.put("unleased")) == expected
        etcd.client.revoke_lease(7)
        last = etcd.put("again", lease=etcd.client.lease(3600, lease_id=7).id)
        assert ttls(last) == [*expected, (7, 3600)]


def test_watch_detects_when_authentication_is_switched_on_or_off(
    etcd: Etcd, certificates: Path
) -> None:
    root = identity_from_files(
        *(str(certificates / name) for name in ("ca.crt", "root.crt", "root.key"))
    )
    with closing(
        Watch(etcd.url, etcd.cluster_id, 1, etcd.taken.extend, tls_identity=root)
    ) as following:
        assert following.poll()[1] == Users(4, enabled=False)
        etcd.enable_users()
        assert following.poll()[1] == Users(4, enabled=True)
        etcd.auth.AuthDisable(rpc.AuthDisableRequest(), PATIENCE, etcd.client.metadata)
        assert following.poll()[1] == Users(5, enabled=False)


@pytest.mark.parametrize("tls", [False, True])
def test_watch_works_without_a_metrics_endpoint(
    tmp_path: Path, certificates: Path, tls: bool
) -> None:
    ca, certificate, key = (str(certificates / name) for name in ("ca.crt", "m.crt", "m.key"))
    scheme, tls_identity = (
        ("https", identity_from_files(ca, certificate, key)) if tls else ("http", None)
    )
    options = [f"--cert-file={certificate}", f"--key-file={key}"] * tls
    options.append(f"--listen-client-http-urls={scheme}://127.0.0.1:0")
    with etcd_cluster("3.5.30", 0, tmp_path) as cluster:
        member = EtcdProcess("3.5.30", "m", cluster.folder)
        cluster.members.append(member)
        url = member.client_url = member.client_url.replace("http", scheme)
        member.start(f"m={member.peer_url}", options=options)
        with member_client(url, PATIENCE, tls_identity) as client:
            header = until(lambda: client.put("a", "b"), "a write", ignoring=(Exception,)).header
        with closing(
            Watch(url, f"{header.cluster_id:x}", 1, lambda _: None, tls_identity=tls_identity)
        ) as following:
            assert following.poll() == (header.revision, Users(0, enabled=False))


def test_watch_detects_auth_changes_without_adding_raft_entries(etcd: Etcd) -> None:
    following = etcd.watch(1)

    def disable() -> None:
        etcd.auth.AuthDisable(rpc.AuthDisableRequest(), PATIENCE, etcd.client.metadata)
        etcd.token, etcd.client.metadata = "", None

    seen = [following.poll()[1]]
    assert seen == [etcd.stored_users()]
    for change in (etcd.enable_users, lambda: etcd.add_user("other"), disable):
        change()
        status, log = etcd.gateway.status(), etcd.process.log()
        seen.append(following.poll()[1])
        assert etcd.gateway.status().commit_index == status.commit_index
        assert "user" not in etcd.process.log().removeprefix(log)
        assert seen[-1] == etcd.stored_users()
    assert [users.enabled for users in seen] == [False, True, True, False]
    assert len(set(seen)) == 4
    etcd.wait_for(etcd.put("the stream goes on"))


def test_watch_fails_if_a_revision_that_it_needs_was_compacted(etcd: Etcd) -> None:
    """This includes a compacted delete, which etcd 3.4.23 would silently omit."""
    before = etcd.put("a")
    etcd.client.delete("a")
    etcd.client.compact(before + 1, physical=True)
    assert isinstance(failure(etcd.watch(before)), RevisionCompacted)
    assert etcd.taken == []
    etcd.watch(before + 1)
    etcd.wait_for(etcd.put("b"))
    assert [one.number for one in etcd.taken] == [before + 2]


def test_watch_fails_on_an_oversized_message(etcd: Etcd, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "MESSAGE_BYTES_MAX", 10_000)
    following = etcd.watch(1)
    following.poll()
    etcd.wait_for(small := etcd.put("small"))
    etcd.put("large", "x" * 10_000)
    assert isinstance(failure(following), RevisionCompacted)
    assert [one.number for one in etcd.taken] == [small]


def test_watch_reports_a_wrong_cluster_or_missing_permission(etcd: Etcd) -> None:
    etcd.put("a")
    assert "another cluster answers" in str(failure(etcd.watch(1, cluster_id="1" * 16)))
    etcd.add_user("other")
    etcd.enable_users()
    assert "set -etcd-credentials-file" in str(failure(etcd.watch(1, user="")))
    for user in ("other", "unknown"):
        assert "not allowed to watch all keys (etcdserver: " in str(
            failure(etcd.watch(1, user=user))
        )
    assert etcd.taken == []


def test_watch_fails_when_the_member_is_frozen_or_gone(
    etcd: Etcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    following = etcd.watch(1)
    following.poll()
    etcd.process.signal(signal.SIGSTOP)
    monkeypatch.setattr(watch, "LOOK_SECONDS", 0.2)
    assert "no answer within 0.2 s" in str(failure(following))
    etcd.process.kill()
    for one in (following, etcd.watch(1)):
        assert not isinstance(failure(one), RevisionCompacted)


def test_watch_fails_if_etcd_has_a_new_revision_that_is_not_delivered(
    etcd: Etcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An idle stream is no failure."""
    monkeypatch.setattr(watch, "STALL_SECONDS", 0.0)
    go_on = threading.Event()
    stuck = Watch(
        etcd.url, etcd.cluster_id, 1, lambda _: go_on.wait(LIMIT), tls_identity=etcd.tls_identity
    )
    with closing(stuck):
        assert stuck.poll() == stuck.poll() == stuck.poll()
        etcd.put("a")
        assert "has not sent revision 2" in str(failure(stuck))
        go_on.set()


@pytest.mark.parametrize("version", VERSIONS)
def test_watch_continues_when_the_database_is_full(
    version: str, tmp_path: Path, certificates: Path
) -> None:
    with secured(version, tmp_path, certificates, "--quota-backend-bytes=200000") as etcd:
        etcd.enable_users()
        following = etcd.watch(1)
        following.poll()
        last = etcd.put("fits", "x" * 150_000)

        def is_full() -> bool:
            with suppress(grpc.RpcError):
                etcd.put("more", "x" * 9000)
            return bool(etcd.gateway.status().alarms)

        until(is_full, "the alarm NOSPACE")
        assert following.poll()[0] >= last


@pytest.mark.parametrize("version", VERSIONS)
def test_watch_needs_no_quorum(version: str, tmp_path: Path) -> None:
    """Without a leader the TTL is unknown, but the revision is still delivered."""
    with etcd_cluster(version, 2, tmp_path, FAST_LOGIN) as cluster, ExitStack() as stack:
        leader = cluster.leading()
        etcd = Etcd(next(one for one in cluster.members if one is not leader), None, stack)
        etcd.add_root()
        etcd.enable_users()
        user = EtcdUser(lambda: ("root", "secret"))
        Gateway(etcd.url, PATIENCE, user).check_read_access()
        last = etcd.put("a", lease=etcd.client.lease(600, lease_id=7).id)
        leader.kill()
        following = Watch(etcd.url, etcd.cluster_id, 1, etcd.taken.extend, user=user)
        stack.callback(following.close)
        etcd.wait_for(last)
        assert [one.leases for one in etcd.taken] == [((7, 0),)]
        assert following.poll() == (last, Users(4, enabled=True))

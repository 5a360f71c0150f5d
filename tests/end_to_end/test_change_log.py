"""The change log of a cluster with TLS and users, under 200 writes a second.

Restores are compared with what the source cluster said at the time, and with what the clients were
told.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from attrs import frozen

from etcdmesos.adapters.etcd.client import etcd3
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.rewrite import UNKNOWN_TTL
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.backups import manifest
from etcdmesos.etcd.users import Users
from tests.age_keys import Key
from tests.end_to_end.schedulers import Stand, names, stand
from tests.end_to_end.stand import destroy, etcd_binary, until
from tests.end_to_end.test_to_tls import Operator
from tests.end_to_end.writers import PREFIX, Writers, connected
from tests.real_etcd import PATIENCE, EtcdProcess, binary, enable_users, etcd_cluster
from tests.waiting import LIMIT

ROOT = "root:secret"
ONLY_ROOT = Users(4, enabled=True)
INTERVAL = 10.0
"""The default of -change-log-interval: the most seconds of writes that may be lost."""
rpc = etcd3.etcdrpc


@frozen(kw_only=True)
class State:
    """A cluster at one revision."""

    revision: int
    hash: int
    entries: list[Any]
    """Every key with its value, revisions, version and lease."""


def state_of(client: Any, revision: int) -> State:
    every = rpc.RangeRequest(key=b"\0", range_end=b"\0", revision=revision)
    entries = list(client.kvstub.Range(every, PATIENCE).kvs)
    hashed = client.maintenancestub.HashKV(rpc.HashKVRequest(revision=revision), PATIENCE)
    return State(revision=revision, hash=hashed.hash, entries=entries)


def users_of(client: Any) -> set[str]:
    return set(rpc.AuthStub(client.channel).UserList(rpc.AuthUserListRequest(), PATIENCE).users)


def check_leases(client: Any, state: State, writers: Writers) -> None:
    """Each lease exists with its TTL.  That is unknown if the lease was revoked before a scheduler
    asked, and for a few more if the leader was too slow."""
    leases = {one.lease for one in state.entries if one.lease}
    ttls = {lease: client.get_lease_info(lease).grantedTTL for lease in leases}
    unknown = {lease for lease, ttl in ttls.items() if ttl != writers.ttls[lease]}
    assert {ttls[lease] for lease in unknown} <= {UNKNOWN_TTL}
    lasting = leases & set(writers.lasting)
    assert len(unknown & lasting) < len(lasting) / 2


class Cluster:
    """Three members with TLS and users, and their operator."""

    def __init__(self, here: Stand, version: str, key: Key | None) -> None:
        self.folder, self.version = here.folder, version
        self.operator = operator = Operator(here)
        (self.folder / "user").touch(0o600)
        (self.folder / "user").write_text(ROOT)
        self.with_key = (
            (f"-backup-private-key-file={key.saved(self.folder / 'key')}",) if key else ()
        )
        operator.always += (
            *operator.files,
            f"-etcd-bin={etcd_binary(version)}",
            "-probe-interval-seconds=2",
            "-probe-timeout-seconds=5",
            "-etcd-option=bcrypt-cost=4",
            f"-etcd-credentials-file={self.folder}/user",
            f"-backup-url=file://{self.folder}/backups",
            *((f"-backup-public-key={key.public}", *self.with_key) if key else ()),
        )
        self.scheduler = operator.scheduler()
        tls = self.folder / "tls"
        flags = (f"--cacert={tls}/ca.crt", f"--cert={tls}/shop.crt", f"--key={tls}/shop.key")
        enable_users(version, ",".join(self.urls()), ROOT, *flags)

    def urls(self) -> list[str]:
        return [member["clientURL"] for member in self.scheduler.stats()["members"]]

    def client(self) -> Any:
        return connected(self.urls(), ROOT, self.operator.shop, PATIENCE)

    def writers(self, name: str) -> Writers:
        return Writers(self.urls(), user=ROOT, who=self.operator.shop, name=name)

    def stored(self, revision: int) -> str:
        """The backup that the log follows, once the present cluster is restorable to `revision`."""

        def following() -> str:
            said = self.scheduler.stats()
            log = said["backups"]["change_log"]
            windows = [one for one in log["windows"] if one["cluster_id"] == said["cluster_id"]]
            reached = windows and windows[-1]["last_revision"] >= revision
            done = reached and log["state"] == "following"
            return said["backups"]["newest"]["name"] if done else ""

        return str(until(following, f"revision {revision} is stored"))

    def backup_with(self, users: Users) -> str:
        """The backup that the log follows, once it is one with these users."""

        def found() -> str:
            name = self.stored(1)
            content = (self.folder / "backups" / "mycluster" / f"{name}.json").read_bytes()
            return name if manifest.decode(content, "mycluster", name).users == users else ""

        return str(until(found, f"a backup with {users}"))

    def wait_until_lost(self) -> None:
        until(lambda: self.scheduler.stats()["phase"] == "lost", "the cluster is lost")

    def move_leader(self) -> None:
        before = until(lambda: (said := self.scheduler.stats())["leader"] and said, "a leader")
        [leader] = (one for one in before["members"] if one["leader"])
        other = next(one for one in before["members"] if not one["leader"])
        user = EtcdUser(lambda: ("root", "secret"))
        gateway = Gateway(leader["clientURL"], PATIENCE, user, self.operator.shop)

        def moved() -> bool:
            with suppress(GatewayError):  # it may have handed over already
                gateway.move_leader(other["id"])
            return self.scheduler.stats()["leader"] not in ("", leader["name"])

        until(moved, "another leader")

    @contextmanager
    def fetched(self, at: str) -> Iterator[Any]:
        """A client of a separate etcd, which etcd's own tool has restored from that moment."""
        folder = self.folder / "fetched"
        with etcd_cluster(self.version, 0, folder) as cluster:
            member, file = EtcdProcess(self.version, "m", folder), folder / "snapshot.db"
            member.folder.mkdir(parents=True)
            self.operator.ctl("backup", "fetch", f"-at={at}", f"-to={file}", *self.with_key)
            restore = (
                *(binary(self.version, "etcdctl"), "snapshot", "restore", file, "--name=m"),
                f"--data-dir={member.folder}/data",
                f"--initial-cluster=m={member.peer_url}",
                f"--initial-advertise-peer-urls={member.peer_url}",
            )
            subprocess.run(restore, check=True, timeout=LIMIT, env={"ETCDCTL_API": "3"})
            cluster.members.append(member)
            member.start(f"m={member.peer_url}", options=("--election-timeout=500",))
            with connected([member.client_url], ROOT, timeout=PATIENCE) as client:
                yield client


def revision_of(client: Any) -> int:
    return int(client.get_response("any").header.revision)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("version", "key"),
    [("3.5.30", Key.new()), ("3.4.23", None)],
    ids=["3.5.30-encrypted", "3.4.23"],
)
def test_every_moment_is_restored_exactly(tmp_path: Path, version: str, key: Key | None) -> None:
    with stand(tmp_path) as here:
        cluster = Cluster(here, version, key)
        cluster.backup_with(ONLY_ROOT)
        with cluster.writers("first") as writers:
            moments = _eventful_time(cluster, writers)
        states = [_check_fetch(cluster, writers, *moment) for moment in moments]
        _go_back(cluster, writers, states[1])
        _lose_everything(cluster, states[1])
        files = (tmp_path / "backups").rglob("*.seg")
        assert any(PREFIX.encode() in one.read_bytes() for one in files) == (key is None)


def _eventful_time(cluster: Cluster, writers: Writers) -> list[tuple[str, range, set[str]]]:
    """Three moments: for each the -at, the revisions that it may mean, and the users.  They lie
    before a change of users, after a change of the leader, and between two schedulers."""
    first = writers.wait_for(200).revision
    with cluster.client() as client:
        writers.wait_for(400)
        request = rpc.AuthUserAddRequest(name="shop", password="secret")
        rpc.AuthStub(client.channel).UserAdd(request, PATIENCE)
    base = cluster.backup_with(Users(ONLY_ROOT.revision + 1, enabled=True))

    cluster.move_leader()
    second = writers.wait_for(200).revision

    cluster.scheduler.kill()
    third = writers.wait_for(200).revision
    cluster.scheduler = cluster.operator.scheduler()
    cluster.stored(third)
    now = datetime.now(UTC).isoformat()
    with cluster.client() as client:
        newest = revision_of(client)
    assert cluster.stored(writers.wait_for(50).revision) == base
    return [
        (str(first), range(first, first + 1), {"root"}),
        (str(second), range(second, second + 1), {"root", "shop"}),
        (now, range(third, newest + 1), {"root", "shop"}),
    ]


def _check_fetch(
    cluster: Cluster, writers: Writers, at: str, revisions: range, users: set[str]
) -> State:
    with cluster.fetched(at) as copy, cluster.client() as source:
        revision = revision_of(copy)
        assert revision in revisions
        state = state_of(source, revision)
        assert state_of(copy, revision) == state
        check_leases(copy, state, writers)
        assert users_of(copy) == users
    return state


def _go_back(cluster: Cluster, writers: Writers, state: State) -> None:
    """The tool of 3.4.23 cannot raise revisions, so only a lost cluster is restored with it."""
    raises_revisions = cluster.version != "3.4.23"
    if not raises_revisions:
        destroy(cluster.folder, *names(cluster.scheduler))
        cluster.wait_until_lost()
    living = ("-over-living",) if raises_revisions else ()
    cluster.operator.ctl("restore", *living, f"-at={state.revision}", "-wait")
    with cluster.client() as client:
        found = state_of(client, 0)
        assert found.entries == state.entries
        if not raises_revisions:  # which compacts the history, and so changes the hash
            assert found.hash == state.hash
        check_leases(client, state, writers)
        assert users_of(client) == {"root", "shop"}
        later = sorted(one for one in writers.acknowledged if one.revision > state.revision)
        assert writers.missing(client) == later


def _lose_everything(cluster: Cluster, kept: State) -> None:
    """The log of the restored cluster is all that is left, of more writes than may be lost."""
    base = cluster.stored(1)
    with cluster.writers("second") as writers:
        began = writers.wait_for(1).at
        until(lambda: writers.wait_for(1).at > began + 1.2 * INTERVAL, "enough writes")
        members = names(cluster.scheduler)
        assert cluster.stored(1) == base
        cluster.scheduler.kill()
        destroy(cluster.folder, *members)
    operator = cluster.operator
    cluster.scheduler = operator.present = operator.here.scheduler(*operator.always)
    cluster.wait_until_lost()
    operator.ctl("restore", "-wait")

    with cluster.client() as client:
        missing, entries = writers.missing(client), state_of(client, 0).entries
    last = max(one.at for one in writers.acknowledged)
    seconds = last - min((one.at for one in missing), default=last)
    print(f"lost {len(missing)} of {len(writers.acknowledged)} writes, of {seconds:.1f} s")
    assert seconds <= INTERVAL
    assert missing == sorted(writers.acknowledged)[len(writers.acknowledged) - len(missing) :]
    assert [one for one in entries if one.mod_revision <= kept.revision] == kept.entries

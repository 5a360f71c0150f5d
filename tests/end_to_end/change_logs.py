"""A cluster with a change log, and the state with which a restore or a reseed is compared."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from attrs import frozen

from etcdmesos.adapters.etcd.client import etcd3
from etcdmesos.backups import manifest
from etcdmesos.backups.restored import FALLBACK_TTL_SECONDS
from etcdmesos.etcd.users import Users
from tests.end_to_end.clusters import Cluster, cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.schedulers import SLOW_POLL_SECONDS
from tests.end_to_end.stand import until
from tests.end_to_end.writer import Writer
from tests.support.age_keys import Key
from tests.support.real_etcd import PATIENCE

ONLY_ROOT = Users(4, enabled=True)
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


def check_leases(client: Any, state: State, writer: Writer) -> None:
    """Assert that each lease exists with its original TTL or with UNKNOWN_TTL.

    The TTL is unknown if the lease was revoked before a scheduler read it, or the leader was slow.
    """
    leases = {one.lease for one in state.entries if one.lease}
    ttls = {lease: client.get_lease_info(lease).grantedTTL for lease in leases}
    unknown = {lease for lease, ttl in ttls.items() if ttl != writer.workload.ttls[lease]}
    assert {ttls[lease] for lease in unknown} <= {FALLBACK_TTL_SECONDS}
    lasting = leases & set(writer.workload.lasting)
    assert len(unknown & lasting) < len(lasting) / 2


@contextmanager
def logged_cluster(folder: Path, version: str, key: Key | None) -> Iterator[Cluster]:
    """Start three members with TLS, users and a change log, which `key` encrypts."""
    flags = [
        *("-probe-interval-seconds=2", "-probe-timeout-seconds=5", CHEAP_LOGINS, user_flag(folder)),
        f"-backup-url=file://{folder}/backups",
    ]
    if key:
        flags.append(f"-backup-public-key={key.public}")
        flags.append(f"-backup-private-key-file={key.saved(folder / 'key')}")
    with cluster(folder, *flags, version=version, tls=Certificates.create(folder / "tls")) as here:
        here.enable_users()
        backup_with(here, ONLY_ROOT)
        yield here


def stored(here: Cluster, revision: int) -> str:
    """Wait until the change log has `revision` of this cluster.  Return its base backup's name."""

    def following() -> str:
        said = here.stats()
        log = said["backups"]["change_log"]
        windows = [one for one in log["windows"] if one["cluster_id"] == said["cluster_id"]]
        reached = windows and windows[-1]["last_revision"] >= revision
        done = reached and log["state"] == "following"
        return said["backups"]["newest"]["name"] if done else ""

    return str(until(following, f"revision {revision} is stored", SLOW_POLL_SECONDS))


def backup_with(here: Cluster, users: Users) -> str:
    """Wait until the change log's base backup has `users`, and return its name."""

    def found() -> str:
        name = stored(here, 1)
        content = (here.folder / "backups" / "mycluster" / f"{name}.json").read_bytes()
        return name if manifest.decode(content, "mycluster", name).users == users else ""

    return str(until(found, f"a backup with {users}", SLOW_POLL_SECONDS))

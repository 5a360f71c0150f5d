"""A cluster with a change log, and the state with which a restore or a reseed is compared."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from attrs import frozen

from etcdmesos.adapters.etcd.client import etcd3
from etcdmesos.backups import manifest
from etcdmesos.backups.restored import FALLBACK_TTL_SECONDS
from etcdmesos.etcd.users import Users
from tests.end_to_end.clusters import RealCluster, running_cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.schedulers import SLOW_POLL_SECONDS
from tests.end_to_end.stand import until
from tests.end_to_end.writer import Writer
from tests.support.age_keys import Key
from tests.support.real_etcd import REQUEST_TIMEOUT

ONLY_ROOT = Users(4, enabled=True)
rpc = etcd3.etcdrpc


@frozen(kw_only=True)
class ClusterState:
    """A cluster at one revision."""

    revision: int
    hash: int
    entries: list[Any]
    """Every key with its value, revisions, version and lease."""


def read_state(client: Any, revision: int) -> ClusterState:
    """Read the cluster's keys and their hash at `revision`.  0 stands for the current revision."""
    all_keys = rpc.RangeRequest(key=b"\0", range_end=b"\0", revision=revision)
    entries = list(client.kvstub.Range(all_keys, REQUEST_TIMEOUT).kvs)
    hashed = client.maintenancestub.HashKV(rpc.HashKVRequest(revision=revision), REQUEST_TIMEOUT)
    return ClusterState(revision=revision, hash=hashed.hash, entries=entries)


def assert_leases_restored(client: Any, state: ClusterState, writer: Writer) -> None:
    """Assert that each lease exists with its original TTL or with FALLBACK_TTL_SECONDS.

    The TTL is unknown if the lease was revoked before a scheduler read it, or the leader was slow.
    """
    leases = {entry.lease for entry in state.entries if entry.lease}
    ttls = {lease: client.get_lease_info(lease).grantedTTL for lease in leases}
    unknown = {lease for lease, ttl in ttls.items() if ttl != writer.workload.ttls[lease]}
    assert {ttls[lease] for lease in unknown} <= {FALLBACK_TTL_SECONDS}
    never_revoked = leases & set(writer.workload.never_revoked)
    assert len(unknown & never_revoked) < len(never_revoked) / 2


@contextmanager
def cluster_with_change_log(folder: Path, version: str, key: Key | None) -> Iterator[RealCluster]:
    """Start three members with TLS, users and a change log, which `key` encrypts."""
    flags = [
        *("-probe-interval-seconds=2", "-probe-timeout-seconds=5", CHEAP_LOGINS, user_flag(folder)),
        f"-backup-url=file://{folder}/backups",
    ]
    if key:
        flags.append(f"-backup-public-key={key.public}")
        flags.append(f"-backup-private-key-file={key.saved(folder / 'key')}")
    with running_cluster(
        folder, *flags, version=version, tls=Certificates.create(folder / "tls")
    ) as cluster:
        cluster.enable_users()
        wait_for_backup_with(cluster, ONLY_ROOT)
        yield cluster


def wait_until_logged(cluster: RealCluster, revision: int) -> str:
    """Wait until the change log has `revision` of this cluster.  Return its base backup's name."""

    def base_backup_if_stored() -> str:
        stats = cluster.stats()
        log = stats["backups"]["change_log"]
        windows = [
            window for window in log["windows"] if window["cluster_id"] == stats["cluster_id"]
        ]
        reached = windows and windows[-1]["last_revision"] >= revision
        is_stored = reached and log["state"] == "following"
        return stats["backups"]["newest"]["name"] if is_stored else ""

    return str(until(base_backup_if_stored, f"revision {revision} is stored", SLOW_POLL_SECONDS))


def wait_for_backup_with(cluster: RealCluster, users: Users) -> str:
    """Wait until the change log's base backup has `users`, and return its name."""

    def name_if_it_has_users() -> str:
        name = wait_until_logged(cluster, 1)
        content = (cluster.folder / "backups" / "mycluster" / f"{name}.json").read_bytes()
        return name if manifest.decode(content, "mycluster", name).users == users else ""

    return str(until(name_if_it_has_users, f"a backup with {users}", SLOW_POLL_SECONDS))

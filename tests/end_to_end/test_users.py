"""Enabling or disabling etcd's authentication does not disrupt a running cluster."""

from contextlib import AbstractContextManager, suppress
from pathlib import Path

import pytest

from etcdmesos.etcd.errors import is_access_denied
from tests.end_to_end.clusters import RealCluster, local_cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, user_flag
from tests.end_to_end.schedulers import FAST_PROBES, SLOW_POLL_SECONDS
from tests.end_to_end.stand import destroy_members, get, on_each_etcd, until
from tests.end_to_end.writer import lost_revisions
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, enable_users, etcd_cluster, etcdctl

PASSWORD = "a-password-that-stands-nowhere-else"
ROOT = f"root:{PASSWORD}"
RESEED_TIMEOUT = 5.0
QUIET_SECONDS = 2 * RESEED_TIMEOUT
"""Seconds within which the scheduler would certainly react to a lost quorum."""


def cluster_with_short_timeouts(
    folder: Path, version: str, *flags: str
) -> AbstractContextManager[RealCluster]:
    """Return a cluster whose scheduler reacts quickly to members that seem to have failed."""
    return local_cluster(
        folder,
        f"-backup-url=file://{folder}/backups",
        f"-reseed-timeout={RESEED_TIMEOUT:g}",
        *("-member-timeout=10", FAST_PROBES, CHEAP_LOGINS, *flags),
        version=version,
    )


def assert_stays_healthy(cluster: RealCluster) -> None:
    """Wait until the cluster has been healthy for QUIET_SECONDS.  Assert no livelock or reseed."""

    def is_stable() -> bool:
        stats = cluster.stats()
        return stats["phase"] == "healthy" and stats["phase_seconds"] > QUIET_SECONDS

    until(is_stable, "the cluster stays healthy", SLOW_POLL_SECONDS)
    stats = cluster.stats()
    assert (stats["cluster_livelocks"], stats["cluster_reseeds"]) == (0, 0)


@on_each_etcd
def test_switching_authentication_on_and_off_restarts_no_member(
    version: str, tmp_path: Path
) -> None:
    """No write is lost, healing and backups keep working, and the password is not leaked."""
    with cluster_with_short_timeouts(tmp_path, version, user_flag(tmp_path, ROOT)) as cluster:
        before = cluster.etcd_pids()
        with cluster.writing(user=ROOT, timeout=REQUEST_TIMEOUT, rate=10) as writer:
            cluster.enable_users(ROOT)
            cluster.back_up()
            assert_stays_healthy(cluster)
            cluster.etcdctl("auth", "disable")
            cluster.back_up()
            cluster.etcdctl("auth", "enable", user="")
            assert_stays_healthy(cluster)
        # etcd itself refuses a client that asked for a token just before users were enabled.
        assert [failure for failure in writer.failures if not is_access_denied(failure.error)] == []
        assert cluster.etcd_pids() == before
        until(lambda: not cluster.scheduler.findings(), "there are no findings")
        cluster.destroy("etcd-1")
        cluster.wait_until_healthy(without=["etcd-1"])
        assert lost_revisions([writer], *cluster.endpoints()) == []
        assert password_leaks(cluster) == []


def password_leaks(cluster: RealCluster) -> list[str]:
    """Return where the password appears, other than in its own file and in etcd's data."""
    texts = {
        path: get(cluster.scheduler.admin, path)[1]
        for path in ("/stats", "/events", "/metrics", "/")
    }
    texts["Mesos"] = get(cluster.stand.master, "/state")[1]
    for entry in Path("/proc").iterdir():
        with suppress(OSError):  # the process may have exited
            texts[f"process {entry.name}"] = (entry / "cmdline").read_text(errors="replace")
    for path in cluster.folder.rglob("*"):
        if path.name == "etcd-user" or {"data", "lost"} & set(path.parts):
            continue
        with suppress(OSError):  # a folder, or a file that was just replaced
            texts[str(path)] = path.read_bytes().decode("latin-1")
    return [source for source, text in texts.items() if PASSWORD in text]


@on_each_etcd
def test_no_member_is_replaced_if_etcd_authentication_locks_the_scheduler_out(
    version: str, tmp_path: Path
) -> None:
    """Authentication is enabled, but the scheduler has no -etcd-credentials-file.

    /healthz reports success and names that flag.  No member is stopped or replaced.
    """
    with cluster_with_short_timeouts(tmp_path, version) as cluster:
        before = cluster.etcd_pids()
        cluster.enable_users(ROOT)
        until(lambda: "no_access" in cluster.scheduler.findings(), "the missing access is reported")
        assert_stays_healthy(cluster)
        status, line = get(cluster.scheduler.admin, "/healthz")
        assert (status, "-etcd-credentials-file" in line) == (200, True)
        assert cluster.etcd_pids() == before


@pytest.mark.long
def test_a_reseed_keeps_the_keys_and_the_users(tmp_path: Path) -> None:
    with cluster_with_short_timeouts(tmp_path, VERSIONS[-1], user_flag(tmp_path, ROOT)) as cluster:
        cluster.etcdctl("put", "key", "kept", user="")
        cluster.enable_users(ROOT)
        cluster.etcdctl("user", "add", "guest:secret")
        cluster.back_up()
        destroy_members(tmp_path, "etcd-1", "etcd-2")
        until(lambda: cluster.stats()["cluster_reseeds"] == 1, "the cluster is reseeded")
        until(lambda: cluster.stats()["phase"] == "healthy", "the cluster is healthy again")
        assert cluster.value("key") == "kept"
        assert cluster.etcdctl("user", "list").split() == ["guest", "root"]
        # etcdctl ignores a login if authentication is off, so only a denial shows that it is on.
        with pytest.raises(pytest.fail.Exception, match="permission denied"):
            cluster.etcdctl("get", "key", user="guest:secret")


@pytest.mark.long
@on_each_etcd
def test_a_new_cluster_starts_from_a_snapshot_that_has_authentication_enabled(
    version: str, tmp_path: Path
) -> None:
    """The new cluster has the snapshot's users, so the credentials file must name one of them."""
    saved = tmp_path / "saved.db"
    with etcd_cluster(version, 1, tmp_path / "before") as before:
        url = before.members[0].client_url
        etcdctl(version, url, "put", "key", "kept")
        enable_users(version, url, ROOT)
        etcdctl(version, url, "snapshot", "save", str(saved), user=ROOT)
    with cluster_with_short_timeouts(
        tmp_path, version, user_flag(tmp_path, ROOT), f"-restore-from=file://{saved}"
    ) as cluster:
        cluster.user = ROOT
        assert cluster.value("key") == "kept"
        assert len(cluster.stats()["members"]) == 3
        assert set(cluster.scheduler.findings()) <= {"backup"}

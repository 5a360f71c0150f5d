"""A move to another data centre, as docs/guide/restoring.md describes it, with TLS and users."""

import itertools
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.alerts.prometheus import Job, assert_alerts
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.commands import CTL, execute
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.load import mixed_load_writer
from tests.end_to_end.schedulers import SESSION_FLAG, Stand, running_stand
from tests.end_to_end.stand import get, on_each_etcd, until
from tests.end_to_end.writer import CLIENT_ERRORS
from tests.support import real_zookeeper

APP_USER = "app:other"
EXPIRING_PREFIX = b"expiring/"


def start_site(stand: Stand, name: str, *flags: str, **options: Any) -> RealCluster:
    """Start a cluster with its own name, CA, path in ZooKeeper, and backup target."""
    folder = stand.folder / name
    (folder / "backups").mkdir(parents=True)
    flags = (
        f"-zk-framework-persist={real_zookeeper.shared_servers(1).url(f'/{stand.folder.name}-{name}')}",
        f"-backup-url=file://{folder}/backups",
        *(SESSION_FLAG, CHEAP_LOGINS, user_flag(folder), "-artifact-port=0"),
        *("-probe-interval-seconds=2", "-backup-drill-interval=0", *flags),
    )
    site = RealCluster(stand, *flags, name=name, tls=Certificates.create(folder / "tls"), **options)
    site.restart_scheduler()
    return site


def contents(site: RealCluster) -> tuple[int, dict[bytes, tuple[Any, ...]]]:
    """Return the cluster's revision, and each key's value, revision, version and lease."""
    with site.client() as client:
        response = client.get_all_response()
    entries = {
        entry.key: (entry.value, entry.mod_revision, entry.version, entry.lease)
        for entry in response.kvs
    }
    return response.header.revision, entries


def last_log_window(site: RealCluster) -> dict[str, Any]:
    windows = site.backups()["change_log"]["windows"]
    return windows[-1] if windows else {}


@contextmanager
def expiring_leases(site: RealCluster) -> Iterator[None]:
    """Keep writing keys with the shortest lease, so that some are always about to expire."""
    done = threading.Event()

    def put(client: Any) -> None:
        for number in itertools.count():
            if done.wait(0.05):
                return
            try:
                client.put(EXPIRING_PREFIX + str(number).encode(), "x", lease=client.lease(2))
            except CLIENT_ERRORS:
                done.wait(0.5)

    with site.client() as client:
        thread = threading.Thread(target=put, args=(client,))
        thread.start()
        try:
            until(lambda: client.get(EXPIRING_PREFIX + b"0")[0], "a key has a lease")
            until(lambda: not client.get(EXPIRING_PREFIX + b"0")[0], "its lease has expired")
            yield
        finally:
            done.set()
            thread.join()


def wait_for_verdict(site: RealCluster, verdict: str) -> str:
    """Return the first page of /metrics that shows `verdict`."""

    def scrape() -> str:
        page = get(site.scheduler.admin, "/metrics")[1]
        return page if f'{{verdict="{verdict}"}} 1' in page else ""

    return until(scrape, f"the verdict is {verdict}")


def assert_restores_at_new_site(
    stand: Stand, name: str, old: RealCluster, closure: dict[str, Any]
) -> RealCluster:
    """Restore `old` at a new site, which must report no lost writes and accept new writes."""
    source = f"-restore-from={closure['restore_from']}"
    new = start_site(stand, name, source, size=1, version=old.version)
    new.user = old.user
    [report] = new.ctl_json("wait", "healthy", "-timeout=80s")["restores"]
    assert (report["former"], report["revision"]) == ("closed", closure["revision"])
    assert "has every write" in report["text"]
    assert report["text"] in [event["text"] for event in new.ctl_json("events")["events"]]
    assert any(report["text"] in line for line in new.scheduler.daemon.drain())
    (_, old_keys), (_, new_keys) = contents(old), contents(new)
    assert new_keys.items() <= old_keys.items()
    assert all(key.startswith(EXPIRING_PREFIX) for key in old_keys.keys() - new_keys.keys())
    new.etcdctl("put", "moved", "yes")
    return new


@on_each_etcd
def test_a_read_only_cluster_is_restored_elsewhere_without_data_loss(
    tmp_path: Path, version: str
) -> None:
    """`close` makes the cluster at the site "east" read-only, and stores its last write.

    The sites "west" and "north" are restored from its backups, and lack no write.  East stays
    closed across a scheduler restart, until `reopen`.
    """
    with running_stand(tmp_path) as stand:
        old = start_site(stand, "east", version=version)
        old.wait_until_healthy()
        old.enable_users()
        until(lambda: last_log_window(old), "the change log has started")
        with mixed_load_writer(old) as writer, expiring_leases(old):
            writer.wait_for(100)
            until(
                lambda: execute(CTL, *old.scheduler.access, "close", "-dry-run").returncode == 0,
                "the cluster can be closed",
            )
            closure = old.ctl_json("close")
            assert max(writer.acknowledged).revision <= closure["revision"]

            new = assert_restores_at_new_site(stand, "west", old, closure)
            with new.client() as client:
                assert writer.missing(client) == []
            scrapes = [wait_for_verdict(old, "closed"), wait_for_verdict(new, "healthy")]
            new.scheduler.kill()

            # The next scheduler keeps the cluster closed, and stores later changes of users.
            old.scheduler.daemon.end()
            old.restart_scheduler()
            until(lambda: old.stats()["phase"] == "closed", "the cluster is still closed")
            old.etcdctl("user", "add", APP_USER)
            old.etcdctl("user", "grant-role", "app", "root")
            until(
                lambda: old.stats()["closure"]["stage"] == "storing",
                "the changed users are being stored",
            )
            assert old.ctl_json("close")["revision"] == closure["revision"]
            assert_restores_at_new_site(stand, "north", old, closure).etcdctl(
                "put", "by", "app", user=APP_USER
            )

            revision, keys = contents(old)
            assert revision == closure["revision"]
            # Keys with a 2 s lease still exist, because a closed cluster expires no lease.
            assert any(key.startswith(EXPIRING_PREFIX) for key in keys)
            assert [finding["name"] for finding in old.stats()["findings"]] == ["closed"]

            old.ctl("reopen")
            assert not last_log_window(old)["closed"]
            assert writer.wait_for(100).revision > closure["revision"]
        old.ctl("wait", "healthy", "-timeout=80s")
        with old.client() as client:
            assert writer.missing(client) == []

        # The command fails, whether or not the scheduler has noticed the target's failure yet.
        (tmp_path / "east/backups").rename(tmp_path / "east/unmounted")
        (tmp_path / "east/backups").touch()
        with pytest.raises(AssertionError, match=r"the backup (target is failing|failed)"):
            old.ctl("close", "-retry-for=1s")

    # The move raised no page at either site, and no alert about missing writes.
    assert "etcd_mesos_last_restore_lossless 1.0" in scrapes[1]
    for page in scrapes:
        # Assert that Prometheus' rules raise no alert for this page of metrics.
        assert_alerts(Job.unchanging(page, minutes=1))

"""A move to another data centre, as docs/guide/restoring.md describes it, with TLS and users."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.alerts.prometheus import Job, assert_alerts
from tests.end_to_end.clusters import Cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.load import load
from tests.end_to_end.schedulers import SESSION_FLAG, Stand, stand
from tests.end_to_end.stand import get, on_each_etcd, until
from tests.end_to_end.writer import FAILURES
from tests.support import real_zookeeper

APP = "app:other"
EXPIRING = b"expiring/"


def new_site(here: Stand, name: str, *flags: str, **options: Any) -> Cluster:
    """Start a cluster with its own name, CA, path in ZooKeeper, and backup target."""
    folder = here.folder / name
    (folder / "backups").mkdir(parents=True)
    flags = (
        f"-zk-framework-persist={real_zookeeper.shared(1).url(f'/{here.folder.name}-{name}')}",
        f"-backup-url=file://{folder}/backups",
        *(SESSION_FLAG, CHEAP_LOGINS, user_flag(folder), "-artifact-port=0"),
        *("-probe-interval-seconds=2", "-backup-drill-interval=0", *flags),
    )
    site = Cluster(here, *flags, name=name, tls=Certificates.create(folder / "tls"), **options)
    site.restart_scheduler()
    return site


def contents(site: Cluster) -> tuple[int, dict[bytes, tuple[Any, ...]]]:
    """Return the cluster's revision, and each key's value, revision, version and lease."""
    with site.client() as client:
        found = client.get_all_response()
    about = {x.key: (x.value, x.mod_revision, x.version, x.lease) for x in found.kvs}
    return found.header.revision, about


def window(site: Cluster) -> dict[str, Any]:
    windows = site.backups()["change_log"]["windows"]
    return windows[-1] if windows else {}


@contextmanager
def expiring_leases(site: Cluster) -> Iterator[None]:
    """Keep writing keys with the shortest lease, so that some are always about to expire."""
    done = threading.Event()

    def put(client: Any) -> None:
        for number in itertools.count():
            if done.wait(0.05):
                return
            try:
                client.put(EXPIRING + str(number).encode(), "x", lease=client.lease(2))
            except FAILURES:
                done.wait(0.5)

    with site.client() as client:
        thread = threading.Thread(target=put, args=(client,))
        thread.start()
        try:
            until(lambda: client.get(EXPIRING + b"0")[0], "a key has a lease")
            until(lambda: not client.get(EXPIRING + b"0")[0], "its lease has expired")
            yield
        finally:
            done.set()
            thread.join()


def metrics_when(site: Cluster, verdict: str) -> str:
    """Return the first page of /metrics that shows `verdict`."""

    def scrape() -> str:
        page = get(site.scheduler.admin, "/metrics")[1]
        return page if f'{{verdict="{verdict}"}} 1' in page else ""

    return until(scrape, f"the verdict is {verdict}")


def restored(here: Stand, name: str, old: Cluster, closed: dict[str, Any]) -> Cluster:
    """Restore `old` at a new site, which must report no lost writes and accept new writes."""
    source = f"-restore-from={closed['restore_from']}"
    new = new_site(here, name, source, size=1, version=old.version)
    new.user = old.user
    [told] = new.ctl_json("wait", "healthy", "-timeout=80s")["restores"]
    assert (told["former"], told["revision"]) == ("closed", closed["revision"])
    assert "has every write" in told["text"]
    assert told["text"] in [event["text"] for event in new.ctl_json("events")["events"]]
    assert any(told["text"] in line for line in new.scheduler.daemon.drain())
    (_, theirs), (_, ours) = contents(old), contents(new)
    assert ours.items() <= theirs.items()
    assert all(key.startswith(EXPIRING) for key in theirs.keys() - ours.keys())
    new.etcdctl("put", "moved", "yes")
    return new


@on_each_etcd
def test_a_read_only_cluster_is_restored_elsewhere_without_data_loss(
    tmp_path: Path, version: str
) -> None:
    with stand(tmp_path) as here:
        old = new_site(here, "east", version=version)
        old.healthy()
        old.enable_users()
        until(lambda: window(old), "the change log has started")
        with load(old) as writer, expiring_leases(old):
            writer.wait_for(100)
            until(lambda: not old.ctl_json("close", "-dry-run")["refused"], "it can be closed")
            closed = old.ctl_json("close")
            assert max(writer.acknowledged).revision <= closed["revision"]

            new = restored(here, "west", old, closed)
            with new.client() as client:
                assert writer.missing(client) == []
            scrapes = [metrics_when(old, "closed"), metrics_when(new, "healthy")]
            new.scheduler.kill()

            # The next scheduler keeps it closed, and stores users that are changed meanwhile.
            old.scheduler.daemon.end()
            old.restart_scheduler()
            until(lambda: old.stats()["phase"] == "closed", "it is still closed")
            old.etcdctl("user", "add", APP)
            old.etcdctl("user", "grant-role", "app", "root")
            until(lambda: old.stats()["closure"]["stage"] == "storing", "it is noticed")
            assert old.ctl_json("close")["revision"] == closed["revision"]
            restored(here, "north", old, closed).etcdctl("put", "by", "app", user=APP)

            revision, keys = contents(old)
            assert revision == closed["revision"]
            assert any(key.startswith(EXPIRING) for key in keys)
            assert [one["name"] for one in old.stats()["findings"]] == ["closed"]

            old.ctl("reopen")
            assert not window(old)["closed"]
            assert writer.wait_for(100).revision > closed["revision"]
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
        assert_alerts(Job.unchanging(page, minutes=1))

"""Restoring any cluster's backup by its URL alone, from every kind of remote target."""

from pathlib import Path

import pytest

from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets.target_url import opener
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.events import BackupDamaged
from etcdmesos.config.target import source_access
from tests.adapters.backups.places import CLUSTER, PLACES, access, snapshot_like, target_of
from tests.adapters.restore.restore_harness import BackupCreator, download, fetch_command, scheduler
from tests.cli.scheduler_setups import config_of

SNAPSHOT = snapshot_like(300_000)


@pytest.mark.parametrize("kind", sorted(PLACES.keys() - {"file"}))
def test_another_clusters_backup_is_found_and_fetched(kind: str, tmp_path: Path) -> None:
    """The scheduler needs no backup target of its own.

    Its own cluster is "mine", and the backups belong to CLUSTER.  Once the newest is damaged,
    skipping it selects the older one.
    """
    with PLACES[kind](tmp_path / "place") as place:
        backups = BackupCreator(target_of(place))
        older, newer = backups.add(snapshot_like(1000)), backups.add(SNAPSHOT, revision=9)
        (tmp_path / "secrets").write_text("\n".join((*place.secrets, "")))
        flags = [f"-restore-credentials-file={tmp_path}/secrets"] if place.secrets else []
        config = config_of(["-master=m:5050", f"-backup-s3-endpoint={place.s3_endpoint}", *flags])

        def open_url(folder: str) -> Target:
            return opener(*source_access(config, folder))()

        folder = f"{place.url}/{CLUSTER}"
        with scheduler(None, open_url=open_url) as restore_port:
            named = restore_port.assert_restorable(
                Source.parse(f"{folder}/{older.name}.db", "", "mine")
            )
            assert (named.name, named.sha256) == (f"{folder}/{older.name}", older.sha256)
            newest = restore_port.assert_restorable(Source.parse(f"{folder}/latest", "", "mine"))
            assert (newest.name, newest.revision) == (f"{folder}/{newer.name}", 9)
            saved = download(fetch_command(restore_port.publish(newest)), tmp_path)
            assert (tmp_path / saved.path).read_bytes() == SNAPSHOT
            backups.target.write(f"{newer.name}.db", SNAPSHOT[:-100])
            damaged = restore_port.check_backup(Source(name=f"{folder}/latest"))
            assert isinstance(damaged, BackupDamaged)
            assert damaged.name == newest.name
            assert restore_port.assert_restorable(damaged.source, damaged.name).name == named.name


def test_checking_a_backup_url_reports_malformed_s3_credentials(tmp_path: Path) -> None:
    """The URL may arrive through the admin interface, long after startup.

    The secret "planted" lacks the colon of KEY:SECRET.
    """

    def open_url(folder: str) -> Target:
        return target_of(access(folder, "planted"))

    with scheduler(None, open_url=open_url) as restore_port:
        event = restore_port.check_backup(Source(name="s3://bucket/other/latest"))
    assert isinstance(event, BackupDamaged)
    assert event.reason == "must contain KEY:SECRET for s3://"

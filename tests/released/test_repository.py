"""A repository that 8a2d5d6 wrote still restores.  `write_repository.py` generated it."""

import json
from base64 import b64decode

import pytest

from etcdmesos.adapters.backups.age import PrivateKeys
from etcdmesos.adapters.backups.rebuild import rebuild
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import Source
from etcdmesos.backups.timelines import Ending
from tests.released.stored_data import OLD_REPOSITORY

ANSWERS = json.loads((OLD_REPOSITORY / "moments.json").read_text())
MOMENTS = [
    *((Moment(revision=answer["header"]["revision"]), answer) for answer in ANSWERS),
    *((Moment(time=answer["time"]), answer) for answer in ANSWERS[:-1]),
    (None, ANSWERS[-1]),  # the log ends between the last write and the read after it
]


@pytest.fixture
def repository() -> BackupRepository:
    keys = PrivateKeys(read=lambda: (OLD_REPOSITORY / "test-only.key").read_text().split()[-1:])
    return BackupRepository(
        DirectoryTarget(OLD_REPOSITORY / "shop"), "shop", lambda: ANSWERS[-1]["time"], keys
    )


@pytest.mark.parametrize(("moment", "answer"), MOMENTS, ids=[str(at) for at, _ in MOMENTS])
def test_backups_of_an_earlier_release_restore_the_right_keys_at_each_point_in_time(
    repository, moment, answer, tmp_path
):
    """`moment` is a revision, a time, or None for the latest state.

    `answer` is what the real etcd returned at that moment, while the old release wrote the backups.
    """
    request = Request(source=Source(at=moment), owner="successor")
    plan = plan_restore(RepositoryView(repository.catalogue(), repository.log), request)
    rebuild(repository, plan, tmp_path / "restored.db", seconds=60)
    with Database(tmp_path / "restored.db") as database:
        assert database.facts.revision == answer["header"]["revision"]
        assert [(e.key, e.value, e.revision, e.lease) for e in database.newest(b"")] == [
            (b64decode(kv["key"]), b64decode(kv["value"]), kv["mod_revision"], kv.get("lease", 0))
            for kv in answer["kvs"]
        ]


def test_backups_of_an_earlier_release_show_one_restorable_range_per_cluster_generation(repository):
    """The stored repository covers three clusters, of which the first two were replaced.

    The keys are each range's first and last revision.  A new cluster adds a billion to the
    revision.
    """
    view = RepositoryView(repository.catalogue(), repository.log)
    shown = {
        (window.first, window.last): timeline.ending
        for timeline in view.timelines
        for window in view.windows(timeline)
    }
    assert shown == {
        (1, 7): Ending.REPLACED,
        (1_000_000_007, 1_000_000_010): Ending.REPLACED,
        (2_000_000_010, 2_000_000_012): None,
    }

"""When and why backups are taken, as `backup list` and /v1 show it."""

import json
import re
import time

import pytest
from attrs import evolve

from etcdmesos.backups.manifest import decode, encode
from etcdmesos.cli import ctl
from etcdmesos.cluster.backups.before_changes import RECENT_BACKUP_SECONDS
from etcdmesos.cluster.state.events import CatalogueRead
from etcdmesos.cluster.status import v1
from tests.cli.ctl.operating import BACKED_UP, cluster_after
from tests.cli.ctl.stories import RESTORE_STARTED, RESTORED, UNDO_BACKUP
from tests.cluster import backed_up
from tests.cluster.stage import Stage
from tests.docs.manual_pages import ROOT

TAKE_BACKUP = """\
tick 2
backup opened
backup sent
tick 1
backup counted"""
OUTDATED_MEMBERS = """\
given healthy backups=yes probe_interval=10
start 'etcd_options=["--snapshot-count=5000"]' backups=yes
record stored
subscribed fw-1
running etcd-1 etcd-2 etcd-3 reconciled
state
etcd etcd-1 etcd-2 etcd-3 revision=9
tick 20
catalogue 700"""
FIRST_ATTEMPT_FAILS = "tick 2\noutcome failed open reason=403\ntick 30"
STORIES = {
    "scheduled": f"""\
{BACKED_UP}
backup-now
{TAKE_BACKUP}
tick 1801""",
    "manual": f"{BACKED_UP}\nbackup-now\n{FIRST_ATTEMPT_FAILS}",
    "before rollout step": f"{OUTDATED_MEMBERS}\nrollout start",
    "UNDO: before restore": f"{RESTORE_STARTED}\nchecked 7200\nprepared",
    "UNDO: before repeated restore": f"""\
{RESTORED}
{TAKE_BACKUP}
set_back 7200
tick 1
checked 7200
prepared""",
}


@pytest.mark.parametrize("reason", STORIES)
def test_backup_list_shows_each_backups_age_and_reason_with_or_without_a_scheduler(
    reason, tmp_path, capsys
):
    """STORIES maps each REASON to events that make the scheduler take a backup for that reason.

    The test dates that backup 5.5 hours back, and lists it first through the scheduler and then
    directly from the target's folder.
    """
    with cluster_after(f"{STORIES[reason]}\n{TAKE_BACKUP}") as cluster:
        backup = evolve(cluster.model.backups.last, taken_at=time.time() - 5.5 * 3600)
        cluster.feed(CatalogueRead(catalogue=evolve(backed_up.catalogue(), backups=(backup,))))
        (tmp_path / "c").mkdir()
        (tmp_path / "c" / f"{backup.name}.json").write_bytes(encode(backup))
        (tmp_path / "c" / f"{backup.name}.db").write_bytes(bytes(backup.size))
        for flags in ([], [f"-backup-url=file://{tmp_path}", "-cluster-name=c"]):
            ctl.run(["backup", "list", *flags], cluster.environment)
            lines = (re.split(" {2,}", line) for line in capsys.readouterr().out.splitlines())
            row = dict(zip(*lines, strict=True))
            assert (row["AGE"], row["REASON"]) == ("5h30m", reason)


def test_a_pre_restore_backup_from_an_older_release_is_still_labelled_as_such():
    """Older releases stored no reason, so the scheduler derives it from its record of restores."""
    stage = Stage()
    # The target lists two backups without a reason: the one that was taken just before the restore
    # (age 0), and the restored one (age 7200 s).
    stage.play(f"{RESTORED}\ncatalogue 0 7200")
    listed = v1.backups(stage.model, stage.now)["backups"]
    assert [(backup["reason"], backup["undo"]) for backup in listed] == [
        ("before restore", True),
        ("", False),
    ]


def test_a_backup_manifest_without_the_reason_field_can_be_decoded():
    backup = backed_up.manifest(UNDO_BACKUP, 0)
    stored = json.loads(encode(backup))
    del stored["reason"]
    assert decode(json.dumps(stored).encode(), backup.cluster, backup.name) == backup


def test_after_repeated_restores_status_names_the_backup_taken_before_the_first_one():
    """The same backup is restored three times, and the scheduler takes an undo backup each time.

    Only the first one, UNDO_BACKUP, has the data from before all three restores.
    """
    stage = Stage()
    stage.play(RESTORED)
    (first,) = stage.model.record.restores
    repeats = (evolve(first, generation=n, undo_backup=f"undo-{n}") for n in (3, 4))
    model = evolve(stage.model, record=evolve(stage.model.record, restores=(first, *repeats)))
    texts = [restore["text"] for restore in v1.status(model, stage.now)["restores"]]
    assert ["already restored" in text for text in texts] == [False, True, True]
    assert UNDO_BACKUP in texts[-1]
    assert "undo-4" in texts[-1]


@pytest.mark.parametrize(
    ("age", "takes_backup"),
    [(RECENT_BACKUP_SECONDS - 30, False), (RECENT_BACKUP_SECONDS + 30, True)],
)
def test_a_rollout_first_takes_a_backup_unless_a_recent_one_exists_as_documented(
    age, takes_backup, capsys
):
    """The members run with outdated options, and the newest backup is `age` seconds old.

    The rollout starts either a backup or the update of a member, but not both.  The help and the
    guide must state the same age limit.
    """
    stage = Stage()
    stage.play(f"""\
{OUTDATED_MEMBERS}
backup-now
{TAKE_BACKUP}
tick {age}
rollout start""")
    # A backup is in progress.
    assert (stage.model.backups.run is not None) == takes_backup
    assert (
        any(member.restart_reason or member.replace_reason for member in stage.model.record.members)
        != takes_backup
    )
    with pytest.raises(SystemExit):
        ctl.run(["help", "rollout"], {})
    promise = f"from the last {RECENT_BACKUP_SECONDS / 60:g} minutes"
    for text in (capsys.readouterr().out, (ROOT / "docs" / "guide/operating.md").read_text()):
        assert promise in " ".join(text.split())

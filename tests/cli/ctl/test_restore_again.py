"""Running restore a second time: while the first is in progress, and after it."""

import subprocess

import pytest

from etcdmesos.cli import ctl
from etcdmesos.client.errors import Refused
from tests.cli.ctl.operating import CTL, LOST, QUESTION, cluster_after, run_on_terminal
from tests.cli.ctl.stories import BACKUP, FINISH_RESTORE, RESTORE_STARTED, RESTORED, UNDO_BACKUP
from tests.cluster.backed_up import name_at


@pytest.mark.parametrize(
    ("story", "arguments", "next_directives", "status", "message"),
    [
        (RESTORE_STARTED, [], FINISH_RESTORE, 0, UNDO_BACKUP),
        (RESTORE_STARTED, [BACKUP, "-over-living"], FINISH_RESTORE, 0, UNDO_BACKUP),
        (f"{LOST}\nrestore\ntick 1", [], "damaged 60", 1, "is damaged"),
    ],
    ids=["bare", "same command", "fails"],
)
def test_restore_with_wait_attaches_to_a_restore_that_is_already_in_progress(
    story, arguments, next_directives, status, message
):
    """`story` leaves a restore in progress, and `next_directives` complete it or make it fail.

    "damaged 60" reports that the newest backup is damaged.  A completed restore names the backup
    that undoes it.  The command only follows, and sends no request.
    """
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    command = [*CTL, "restore", "-wait", *arguments]
    with (
        cluster_after(story) as cluster,
        subprocess.Popen(command, env=cluster.environment, **streams) as process,
    ):
        try:
            assert process.stdout.readline() == "cluster c:\n"
            assert process.stdout.readline().startswith("following the restore from ")
            cluster.play(next_directives)
            assert process.wait(60) == status
            assert message in process.stdout.read()
        finally:
            process.kill()
    assert not cluster.requests


@pytest.mark.parametrize("argument", [name_at(60), "-at=5", "-without-leased"])
def test_wait_is_refused_while_a_different_restore_is_in_progress(argument):
    """A restore of BACKUP is in progress.  Each argument asks for another backup or option."""
    with (
        cluster_after(RESTORE_STARTED) as cluster,
        pytest.raises(Refused, match=f"{BACKUP} is already in progr"),
    ):
        ctl.run(["restore", argument, "-over-living", "-wait"], cluster.environment)


def test_restoring_the_same_backup_twice_prints_a_warning(capsys):
    """BACKUP has already been restored once, and `name_at(60)` is another backup.

    Both prompts are answered with "n", so only the command with -yes sends a request.
    """
    with cluster_after(RESTORED) as cluster:
        _, other_screen = run_on_terminal(
            cluster.environment, f"restore {name_at(60)} -over-living"
        )
        _, screen = run_on_terminal(cluster.environment, f"restore {BACKUP} -over-living")
        ctl.run(["restore", BACKUP, "-over-living", "-yes"], cluster.environment)
    assert QUESTION in other_screen
    assert "already restored" not in other_screen
    for text in (screen.partition(QUESTION)[0], capsys.readouterr().err):
        assert "this backup was already restored" in text
        assert f"undo backup {UNDO_BACKUP}" in text
    assert len(cluster.requests) == 1

"""Running restore a second time: while the first is in progress, and after it."""

import subprocess

import pytest

from etcdmesos.cli import ctl
from etcdmesos.client.errors import Refused
from tests.cli.ctl.operating import BACKED_UP, CTL, LOST, QUESTION, cluster, on_a_terminal
from tests.cluster.backed_up import name_at

BACKUP, UNDO = name_at(7200), name_at(0)
BEGUN = f"{BACKED_UP}\nset_back 7200\ntick 1"
FINISH = """\
checked 7200
tick 1
backup opened
backup sent
tick 1
backup counted
tick 1
report etcd-1 held commit=10
report etcd-2 held commit=11
report etcd-3 held commit=11
tick 0.1
report etcd-2 held commit=11 snapshot=11
backup opened
backup sent revision=101
backup counted
tick 0.1
lent
tick 0.1
fetched etcd-1
tick 0.1
report etcd-1 seeded
restored etcd-1
tick 1"""
RESTORED = f"{BEGUN}\n{FINISH}\nkilled etcd-2 etcd-3\ntick 3"


@pytest.mark.parametrize(
    ("story", "arguments", "then", "status", "result"),
    [
        (BEGUN, [], FINISH, 0, UNDO),
        (BEGUN, [BACKUP, "-over-living"], FINISH, 0, UNDO),
        (f"{LOST}\nrestore\ntick 1", [], "damaged 60", 1, "is damaged"),
    ],
    ids=["bare", "same command", "fails"],
)
def test_restore_with_wait_attaches_to_a_restore_that_is_already_in_progress(
    story, arguments, then, status, result
):
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    command = [*CTL, "restore", "-wait", *arguments]
    with (
        cluster(story) as running,
        subprocess.Popen(command, env=running.environment, **streams) as process,
    ):
        try:
            assert process.stdout.readline() == "cluster c:\n"
            assert process.stdout.readline().startswith("following the restore from ")
            running.play(then)
            assert process.wait(60) == status
            assert result in process.stdout.read()
        finally:
            process.kill()
    assert not running.requests


@pytest.mark.parametrize("other", [name_at(60), "-at=5", "-without-leased"])
def test_wait_is_refused_while_a_different_restore_is_in_progress(other):
    with cluster(BEGUN) as running, pytest.raises(Refused, match=f"{BACKUP} is already in progr"):
        ctl.run(["restore", other, "-over-living", "-wait"], running.environment)


def test_restoring_the_same_backup_twice_prints_a_warning(capsys):
    with cluster(RESTORED) as running:
        _, other = on_a_terminal(running.environment, f"restore {name_at(60)} -over-living")
        _, screen = on_a_terminal(running.environment, f"restore {BACKUP} -over-living")
        ctl.run(["restore", BACKUP, "-over-living", "-yes"], running.environment)
    assert QUESTION in other
    assert "already restored" not in other
    for text in (screen.partition(QUESTION)[0], capsys.readouterr().err):
        assert "this backup was already restored" in text
        assert f"undo backup {UNDO}" in text
    assert len(running.requests) == 1

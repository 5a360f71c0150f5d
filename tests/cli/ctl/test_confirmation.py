"""Commands that can lose data ask first, on a real terminal."""

import subprocess
from contextlib import closing
from functools import partial

import pytest

from tests.adapters.locator.servers import Server
from tests.cli.ctl.operating import BACKED_UP, LOST, QUESTION, cluster, on_a_terminal
from tests.support.real_etcd import etcd_cluster, etcdctl

NO_QUORUM = "given healthy\netcd etcd-1 leader=none\nunreachable etcd-2 etcd-3\ntick 100"
VOLUMES_KEPT = """\
given healthy backups=yes role=etcd volume=4000
catalogue 1800
failed etcd-1 etcd-2 etcd-3
tick 245
restore
checked 1800
tick 0.1"""
LOSSES = {
    "restore": (LOST, "loses every write after the restored revision"),
    "restore -over-living": (BACKED_UP, "revision 9"),
    "restore -over-living -at=5": (BACKED_UP, "revision 5"),
    "restore -older": (f"{LOST}\ncatalogue 60 7200 failed=60", "failed its restore drill"),
    "reseed": (NO_QUORUM, "even if they were acknowledged"),
    "declare-dead etcd-2": (NO_QUORUM, "only on etcd-2 can be lost"),
    "release etcd-1": (VOLUMES_KEPT, "deletes the data of etcd-1"),
    "defrag": (BACKED_UP, "all earlier revisions"),
    "reopen -force": (BACKED_UP, "can lose new writes"),
    "uninstall c": ("given healthy", "no backup of cluster c"),
    "forget c": (BACKED_UP, "the backups of cluster c are kept"),
}


@pytest.mark.parametrize("command", LOSSES)
def test_a_destructive_command_says_what_would_be_lost_and_does_nothing_if_declined(command):
    story, loss = LOSSES[command]
    with cluster(story) as running:
        status, screen = on_a_terminal(running.environment, command)
    before, _, after = screen.partition(QUESTION)
    assert loss in before
    assert before.splitlines()[-1].startswith("Cluster c: ")
    assert "cancelled: nothing was changed" in after
    assert (status, running.requests) == (1, [])


@pytest.mark.parametrize(
    ("answer", "agreed"),
    [(b"y\n", True), (b" YES\n", True), (b"\n", False), (b"\x04", False), (b"y\xff\n", False)],
)
def test_only_yes_confirms_even_if_the_output_is_redirected(answer, agreed):
    with cluster(LOST) as running:
        _, screen = on_a_terminal(running.environment, "restore", answer, stdout=subprocess.DEVNULL)
    assert QUESTION in screen
    assert ("cancelled" not in screen) == (running.model.phase == "restoring") == agreed


@pytest.mark.parametrize(
    ("command", "streams", "phase"),
    [
        ("restore -yes", {}, "restoring"),
        ("restore", {"stdin": subprocess.DEVNULL}, "restoring"),
        ("restore", {"stderr": subprocess.DEVNULL}, "restoring"),
        ("restore -dry-run", {}, "lost"),
    ],
)
def test_scripts_and_dry_runs_need_no_confirmation(command, streams, phase):
    with cluster(LOST) as running:
        status, screen = on_a_terminal(running.environment, command, **streams)
    assert QUESTION not in screen
    assert (status, running.model.phase) == (0, phase)


@pytest.mark.parametrize(
    ("mode", "line", "asked"),
    [
        pytest.param("-ic", '"$@"', True, id="interactive"),
        pytest.param("-ic", '"$@" | cat', True, id="interactive pipeline"),
        pytest.param("-c", '"$@"', False, id="script"),
        pytest.param("-c", 'setsid -w "$@"', False, id="no controlling terminal"),
    ],
)
def test_only_a_command_run_from_an_interactive_shell_prompts(mode, line, asked):
    shell = ("bash", "--norc", "+o", "history", mode, f"{line}; exit", "bash")
    with cluster(LOST) as running:
        _, screen = on_a_terminal(running.environment, "restore", shell=shell)
    assert (QUESTION in screen) == asked
    assert running.model.phase == ("lost" if asked else "restoring")


def test_a_command_that_cannot_run_fails_without_prompting_for_confirmation():
    with cluster(BACKED_UP) as running:
        refused = on_a_terminal(running.environment, "restore")
        no_token = on_a_terminal({**running.environment, "ETCD_MESOS_TOKEN": ""}, "defrag")
    assert (refused[0], no_token[0], running.requests) == (1, 2, [])
    assert "-over-living" in refused[1]
    assert QUESTION not in refused[1] + no_token[1]


@pytest.mark.real
@pytest.mark.parametrize(
    ("command", "counted"),
    [
        ("restore file://{} -prefix=/", "1 changed key"),
        ("lost-writes old -snapshot={} -put-back -all -overwrite", "to overwrite: 1"),
    ],
)
def test_keys_are_overwritten_only_after_confirmation(tmp_path, command, counted):
    command = command.format(tmp_path / "saved.db")
    with etcd_cluster("3.5.30", 1, tmp_path / "etcd") as etcd:
        url = etcd.members[0].client_url
        ask = partial(etcdctl, "3.5.30", url)
        ask("put", "/a", "old")
        ask("snapshot", "save", f"{tmp_path}/saved.db")
        ask("put", "/a", "new")
        told = {
            "role": "leader",
            "why": "",
            "cluster_name": "c",
            "members": [{"name": "m", "client_url": url, "serving": True}],
            "leftovers": [{"member": "old", "revision": 2, "base_revision": 1}],
        }
        with closing(Server({"/stats": told, "/v1/status": told})) as scheduler:
            for answer, value in ((b"n\n", "new\n"), (b"y\n", "old\n")):
                _, screen = on_a_terminal({"ETCD_MESOS_ADMIN": scheduler.address}, command, answer)
                assert counted in screen.partition(QUESTION)[0]
                assert ask("get", "/a", "--print-value-only") == value

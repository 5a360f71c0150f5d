"""Commands that can lose data ask first, on a real terminal."""

import subprocess
from contextlib import closing
from functools import partial

import pytest
from attrs import evolve

from etcdmesos.cluster.configuration import after_applying
from tests.adapters.locator.servers import Server
from tests.cli.ctl.operating import BACKED_UP, LOST, QUESTION, cluster_after, run_on_terminal
from tests.support.real_etcd import etcd_cluster, etcdctl

NO_QUORUM = """\
given healthy
etcd etcd-1 leader=none
unreachable etcd-2 etcd-3
tick 100"""
VOLUMES_KEPT = """\
given healthy backups=yes role=etcd volume=4000
catalogue 1800
failed etcd-1 etcd-2 etcd-3
tick 245
restore
checked 1800
tick 0.1"""
DESTRUCTIVE_COMMANDS = {
    "restore": (LOST, "loses every write after the restored revision"),
    "restore -over-living": (BACKED_UP, "revision 9"),
    "restore -over-living -at=5": (BACKED_UP, "revision 5"),
    "restore -older": (f"{LOST}\ncatalogue 60 7200 failed=60", "failed its restore drill"),
    "reseed": (NO_QUORUM, "even if they were acknowledged"),
    "declare-dead etcd-2": (NO_QUORUM, "only on etcd-2 can be lost"),
    "release etcd-1": (VOLUMES_KEPT, "deletes the data of etcd-1"),
    "defrag": (BACKED_UP, "all earlier revisions"),
    "reopen -force": ("given-logged\nclose", "can lose new writes"),
    "uninstall c": ("given healthy", "no backup of cluster c"),
    "uninstall c -wait -without-backup": (VOLUMES_KEPT, "would be destroyed, and its data deleted"),
    "rebuild -force": (BACKED_UP, "the stored record is archived"),
    "forget c": (
        f"{BACKED_UP}\nframework-refused Framework has been removed",
        "the backups of cluster c are kept",
    ),
}
"""The story before each command, and text that the command must print before its prompt."""


@pytest.mark.parametrize("command", DESTRUCTIVE_COMMANDS)
def test_a_destructive_command_says_what_would_be_lost_and_does_nothing_if_declined(command):
    """DESTRUCTIVE_COMMANDS has a cluster state for each command, and the warning to expect.

    `run_on_terminal` answers "n" at the prompt.
    """
    story, loss = DESTRUCTIVE_COMMANDS[command]
    with cluster_after(story) as cluster:
        status, screen = run_on_terminal(cluster.environment, command)
    before, _, after = screen.partition(QUESTION)
    assert loss in before
    assert before.splitlines()[-1].startswith("Cluster c: ")
    assert "cancelled: nothing was changed" in after
    assert (status, cluster.requests) == (1, [])


@pytest.mark.parametrize(
    ("answer", "confirmed"),
    [(b"y\n", True), (b" YES\n", True), (b"\n", False), (b"\x04", False), (b"y\xff\n", False)],
)
def test_only_yes_confirms_even_if_the_output_is_redirected(answer, confirmed):
    """All members are lost, so a confirmed restore starts at once.  The byte 0x04 is Ctrl-D."""
    with cluster_after(LOST) as cluster:
        _, screen = run_on_terminal(
            cluster.environment, "restore", answer, stdout=subprocess.DEVNULL
        )
    assert QUESTION in screen
    assert ("cancelled" not in screen) == (cluster.model.phase == "restoring") == confirmed


@pytest.mark.parametrize(
    ("command", "phase"), [("restore -yes", "restoring"), ("restore -dry-run", "lost")]
)
def test_yes_and_dry_runs_need_no_confirmation(command, phase):
    """All members are lost, so the phase is "lost" until a restore starts."""
    with cluster_after(LOST) as cluster:
        status, screen = run_on_terminal(cluster.environment, command)
    assert QUESTION not in screen
    assert (status, cluster.model.phase) == (0, phase)


@pytest.mark.parametrize(
    ("mode", "line", "prompts"),
    [
        pytest.param("-ic", '"$@"', True, id="interactive"),
        pytest.param("-ic", '"$@" 2>&1 | tee /dev/null', True, id="pipeline"),
        pytest.param("-ic", 'yes | "$@"', True, id="piped answer"),
        pytest.param("-c", '"$@" </dev/null &>/dev/null', True, id="script"),
        pytest.param("-c", 'setsid -w "$@"', False, id="no controlling terminal"),
        pytest.param("-c", 'timeout 60 "$@"', False, id="background"),
    ],
)
def test_a_command_asks_on_the_terminal_or_else_does_nothing(mode, line, prompts):
    """The shell runs a restore as "$@", and the test answers "n" if there is a prompt."""
    shell = ("bash", "--norc", "+o", "history", mode, f"set -o pipefail; {line}; exit", "bash")
    with cluster_after(LOST) as cluster:
        status, screen = run_on_terminal(cluster.environment, "restore", shell=shell)
    assert (QUESTION in screen, status) == (prompts, 1 if prompts else 2)
    assert cluster.requests == []


def test_a_command_that_cannot_run_fails_without_prompting_for_confirmation():
    """The cluster is healthy, so `restore` needs -over-living, and `defrag` lacks its token.

    Each result is (exit status, screen).
    """
    with cluster_after(BACKED_UP) as cluster:
        refused = run_on_terminal(cluster.environment, "restore")
        no_token = run_on_terminal({**cluster.environment, "ETCD_MESOS_TOKEN": ""}, "defrag")
    assert (refused[0], no_token[0], cluster.requests) == (1, 2, [])
    assert "-over-living" in refused[1]
    assert QUESTION not in refused[1] + no_token[1]


@pytest.mark.real
@pytest.mark.parametrize(
    ("command", "summary"),
    [
        ("restore file://{} -prefix=/ -without-backup", "1 changed key"),
        ("lost-writes old -snapshot={} -put-back -all -overwrite", "to overwrite: 1"),
    ],
)
def test_keys_are_overwritten_only_after_confirmation(tmp_path, command, summary):
    command = command.format(tmp_path / "saved.db")
    with etcd_cluster("3.5.30", 1, tmp_path / "etcd") as etcd:
        url = etcd.members[0].client_url
        run_etcdctl = partial(etcdctl, "3.5.30", url)
        run_etcdctl("put", "/a", "old")
        run_etcdctl("snapshot", "save", f"{tmp_path}/saved.db")
        run_etcdctl("put", "/a", "new")
        status = {
            "role": "leader",
            "why": "",
            "cluster_name": "c",
            "members": [{"name": "m", "client_url": url, "serving": True}],
            "leftovers": [{"member": "old", "revision": 2, "base_revision": 1}],
        }
        with closing(Server({"/stats": status, "/v1/status": status})) as scheduler:
            for answer, value in ((b"n\n", "new\n"), (b"y\n", "old\n")):
                _, screen = run_on_terminal(
                    {"ETCD_MESOS_ADMIN": scheduler.address}, command, answer
                )
                assert summary in screen.partition(QUESTION)[0]
                assert run_etcdctl("get", "/a", "--print-value-only") == value


def test_a_change_of_settings_needs_consent_only_if_it_deletes_backups():
    """A script resets the settings to the scheduler's own, which keep a day of backups."""
    for ages, status in (("60", 0), (" ".join(map(str, range(60, 100000, 1800))), 2)):
        with cluster_after(f"given healthy backups=yes\ncatalogue {ages}") as cluster:
            model = cluster.model
            config = evolve(model.record.config, backup_keep="30d")
            cluster.model = after_applying(model, config)
            shell = ("setsid", "-w")
            assert run_on_terminal(cluster.environment, "config reset", shell=shell)[0] == status
            assert (cluster.model.record.config == config) is bool(status)

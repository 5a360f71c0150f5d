"""The shell completion scripts that etcd-mesos-ctl prints."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from etcdmesos.cli import ctl
from etcdmesos.cli.ctl import PROGRAM
from etcdmesos.errors import BadUsage
from tests.cli.ctl.read_only_admin import HEALTHY, serve_admin_after
from tests.support.waiting import until

PRINT_COMPLETIONS = """
source "$1"; shift
COMP_LINE="$*"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
_etcd_mesos_ctl 2>/dev/null
echo "${COMPREPLY[*]}"
"""


def write_completion_script(capsys, path, shell):
    ctl.run(["completion", shell], {})
    path.write_text(capsys.readouterr().out)
    return path


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("st", "status"),
        ("status -a", "-admin -admin-ca-file"),
        ("status -w", "-watch"),
        ("status -o ", "table json yaml"),
        ("status -output = j", "json"),  # this is how bash splits -output=j
        ("-output json backup ", "list now verify fetch"),
        ("backup now -w", "-work-dir -wait"),
        ("changes -v", "-values"),
        ("explain nospa", "nospace"),
        ("uninstall ", ""),
        ("-token-file {folder}/comp", "{folder}/completion"),
    ],
)
def test_bash_completes_commands_flags_values_and_files(capsys, tmp_path, typed, offered):
    file = write_completion_script(capsys, tmp_path / "completion", "bash")
    words = typed.format(folder=tmp_path).split(" ")
    command = ["bash", "-c", PRINT_COMPLETIONS, "bash", file, "etcd-mesos-ctl", *words]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert sorted(result.stdout.split()) == sorted(offered.format(folder=tmp_path).split())


@pytest.mark.parametrize("typed", ["replace {at} ", "reseed {at} -member ", "{at} logs etcd"])
def test_members_are_completed_by_name(capsys, tmp_path, typed):
    """The names come from the scheduler that -admin selects on the command line."""
    file = write_completion_script(capsys, tmp_path / "completion", "bash")
    with serve_admin_after(HEALTHY) as address:
        words = typed.format(at=f"-admin={address}").split(" ")
        command = [
            "bash",
            "-c",
            PRINT_COMPLETIONS,
            "bash",
            file,
            Path(sys.executable).parent / PROGRAM,
            *words,
        ]

        def offered():
            result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
            return result.stdout.split()

        # Retry, because the lookup can time out on a busy machine.
        until(lambda: offered() == ["etcd-1", "etcd-2", "etcd-3"], "all are offered")


@pytest.mark.parametrize("shell", ["zsh", "fish"])
def test_the_zsh_and_fish_scripts_have_valid_syntax(capsys, tmp_path, shell):
    if not shutil.which(shell):
        pytest.skip(f"there is no {shell}")
    file = write_completion_script(capsys, tmp_path / "completion", shell)
    subprocess.run([shell, "-n", file], timeout=60, check=True)


def test_an_unsupported_shell_is_refused():
    with pytest.raises(BadUsage, match="'csh' is not one of bash, zsh, fish"):
        ctl.run(["completion", "csh"], {})

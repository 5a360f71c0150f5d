"""A command imports only what it needs, because imports take most of its time."""

import subprocess
import sys

import pytest

from etcdmesos.cli import ctl
from tests.cli.ctl.read_only_admin import HEALTHY, serve_admin_after

PROGRAM = """
import atexit, sys
atexit.register(lambda: print(*sys.modules, file=sys.stderr))
from etcdmesos.cli.ctl import main
main()
"""
SLOW_MODULES = {
    "cattrs",
    "cryptography",
    "etcdmesos.adapters.backups",
    "etcdmesos.adapters.mesos",
    "etcdmesos.cluster.state",
    "kazoo",
    "transitions",
    "yaml",
}


def imported_by(*arguments):
    command = [sys.executable, "-c", PROGRAM, *arguments]
    result = subprocess.run(command, env={}, capture_output=True, text=True, check=True)
    modules = set(result.stderr.split())
    assert "etcdmesos.cli.ctl" in modules
    return modules


@pytest.mark.parametrize("flag", ["-version", "-help"])
def test_the_version_and_help_flags_import_no_slow_or_network_modules(flag):
    assert not imported_by(flag) & {
        *SLOW_MODULES,
        "etcdmesos.adapters",
        "http.client",
        "logging",
        "ssl",
    }


@pytest.mark.parametrize("command", ["status", "members", "events", "wait healthy"])
def test_everyday_commands_import_only_the_admin_client(command):
    """SLOW_MODULES has packages such as cryptography, kazoo and yaml, which delay the start."""
    with serve_admin_after(HEALTHY) as address:
        assert not imported_by(f"-admin={address}", *command.split()) & SLOW_MODULES


@pytest.mark.parametrize("command", ctl.COMMANDS, ids=lambda command: command.name)
def test_the_function_flags_and_choices_of_every_command_can_be_loaded(command):
    """Commands import their code only on use, so a wrong name would otherwise go unnoticed."""
    assert callable(command.load_function())
    assert all(flag.name for flag in command.own_flags())
    assert all(command.first_argument_choices())

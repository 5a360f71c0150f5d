"""Help starts with an example that parses, and marks required flags.  No example is run."""

import re
import shlex
import subprocess
import sys

import pytest

from etcdmesos.cli import ctl, scheduler_flags
from etcdmesos.cli.flags import WIDTH, parse, positional_name
from tests.docs.program_flags import FLAGS


def example_in(text):
    heading, *lines = text.split("\n\n")[1].splitlines()
    assert heading == "Example:"
    assert max(map(len, lines)) <= WIDTH
    (command,) = "\n".join(lines).replace("\\\n", "").splitlines()
    return shlex.split(command)


def help_of(capsys, *command):
    with pytest.raises(SystemExit):
        ctl.run(["help", *command], {})
    return capsys.readouterr().out


@pytest.mark.parametrize("name", FLAGS)
def test_each_program_has_an_example_and_marks_required_flags(name):
    """The example in -help must parse with the program's own flags.

    Only the scheduler and the proxy require -master, so only their examples have it.
    """
    code = f"from etcdmesos.cli.{name} import main; main()"
    text = subprocess.check_output([sys.executable, "-c", code, "-help"], text=True, timeout=60)
    program, *arguments = example_in(text)
    assert program == f"etcd-mesos-{name}"
    values = parse(program, "", FLAGS[name], arguments, {}, ["command"] if name == "ctl" else [])
    required = name in ("scheduler", "proxy")
    assert ("-master=ADDRESS (required)" in text) == bool(values.get("master")) == required


@pytest.mark.parametrize("command", ctl.COMMANDS, ids=lambda command: command.name)
def test_each_command_has_an_example(command, capsys):
    """The example in the help must parse, and its first argument must be a valid choice."""
    text = help_of(capsys, command.name)
    program, name, *arguments = example_in(text)
    assert (program, name) == (ctl.PROGRAM, command.name)
    values = parse(name, "", (*ctl.FLAGS, *command.own_flags()), arguments, {}, command.positionals)
    if command.get_choices:
        assert values[positional_name(command.positionals[0])] in (
            "",
            *command.first_argument_choices(),
        )
    assert "(required)" not in text


def test_commands_are_grouped_by_task_with_one_line_each(capsys):
    text = help_of(capsys)
    group = text.partition("\nBack up and restore:\n")[2].partition("\n\n")[0]
    assert [line.split()[0] for line in group.splitlines()] == ["backup", "changes", "restore"]
    assert all(f"\n  {command.usage} " in text for command in ctl.COMMANDS)
    assert max(map(len, text.splitlines())) <= WIDTH


def test_the_schedulers_help_begins_with_the_common_flags_and_points_to_init(capsys):
    with pytest.raises(SystemExit):
        scheduler_flags.parse(["-help"], {})
    introduction, _, full_list = capsys.readouterr().out.partition("\nCluster:\n")
    common_flags = re.findall(r"(?m)^  -([\w-]+)  ", introduction)
    listed_flags = set(re.findall(r"(?m)^  -([\w-]+)=", full_list))
    assert common_flags[0] == "master"
    assert len(common_flags) <= 8
    assert set(common_flags) < listed_flags
    assert listed_flags == {flag.name for flag in scheduler_flags.FLAGS if not flag.without_effect}
    assert "etcd-mesos-ctl init" in introduction
    assert max(map(len, introduction.splitlines())) <= WIDTH

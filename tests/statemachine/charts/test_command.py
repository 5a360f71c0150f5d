"""`python -m etcdmesos.statemachine` checks charts, draws them, and writes nothing else."""

import subprocess
import sys

from tests.statemachine.charts.lamp import LAMP_CHART


def run_module(module, folder, *arguments):
    """Run `python -m module` in `folder`, and return its exit status and stderr."""
    command = [sys.executable, "-m", module, *arguments]
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
    return result.returncode, result.stderr


def test_the_statemachine_cli_writes_only_a_diagram_file_next_to_the_chart(tmp_path):
    chart = tmp_path / "lamp.yaml"
    chart.write_text(LAMP_CHART)
    module = "etcdmesos.statemachine"
    assert run_module(module, tmp_path, "--check", "lamp.yaml") == (
        1,
        "lamp.md: is out of date: run this without --check\n",
    )
    assert run_module(module, tmp_path, "lamp.yaml") == (0, "")
    assert run_module(module, tmp_path, "--check", "lamp.yaml") == (0, "")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["lamp.md", "lamp.yaml"]
    assert "Generated from lamp.yaml" in (tmp_path / "lamp.md").read_text()
    chart.write_text(LAMP_CHART.replace("initial: dark", "initial: drak"))
    errors = "lamp.yaml:4: unknown state drak: did you mean dark?\n"
    errors += "none.yaml: No such file or directory\n"
    assert run_module(module, tmp_path, "lamp.yaml", "none.yaml") == (1, errors)


def test_the_statecharts_command_does_not_overwrite_another_projects_docs(tmp_path):
    """The command still draws the other project's charts."""
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "commands.md").write_text("mine")
    (tmp_path / "statecharts").mkdir()
    (tmp_path / "statecharts" / "lamp.yaml").write_text(LAMP_CHART)
    assert run_module("etcdmesos.cli.statecharts", tmp_path) == (0, "")
    files = sorted(str(p.relative_to(tmp_path)) for p in tmp_path.rglob("*") if p.is_file())
    assert files == ["docs/commands.md", "statecharts/lamp.md", "statecharts/lamp.yaml"]
    assert (tmp_path / "docs" / "commands.md").read_text() == "mine"

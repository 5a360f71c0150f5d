"""`python -m etcdmesos.statemachine` checks charts, draws them, and writes nothing else."""

import subprocess
import sys

from tests.statemachine.charts.test_refusals import GOOD


def run(module, folder, *arguments):
    command = [sys.executable, "-m", module, *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
    return done.returncode, done.stderr


def test_the_statemachine_cli_writes_only_a_diagram_file_next_to_the_chart(tmp_path):
    chart = tmp_path / "lamp.yaml"
    chart.write_text(GOOD)
    module = "etcdmesos.statemachine"
    assert run(module, tmp_path, "--check", "lamp.yaml") == (
        1,
        "lamp.md: is out of date: run this without --check\n",
    )
    assert run(module, tmp_path, "lamp.yaml") == (0, "")
    assert run(module, tmp_path, "--check", "lamp.yaml") == (0, "")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["lamp.md", "lamp.yaml"]
    assert "Generated from lamp.yaml" in (tmp_path / "lamp.md").read_text()
    chart.write_text(GOOD.replace("initial: dark", "initial: drak"))
    said = (
        "lamp.yaml:4: the initial state drak is not a state\nnone.yaml: No such file or directory\n"
    )
    assert run(module, tmp_path, "lamp.yaml", "none.yaml") == (1, said)


def test_the_statecharts_command_does_not_overwrite_another_projects_docs(tmp_path):
    """In another project, it still draws that project's charts."""
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "commands.md").write_text("mine")
    (tmp_path / "statecharts").mkdir()
    (tmp_path / "statecharts" / "lamp.yaml").write_text(GOOD)
    assert run("etcdmesos.cli.statecharts", tmp_path) == (0, "")
    files = sorted(str(p.relative_to(tmp_path)) for p in tmp_path.rglob("*") if p.is_file())
    assert files == ["docs/commands.md", "statecharts/lamp.md", "statecharts/lamp.yaml"]
    assert (tmp_path / "docs" / "commands.md").read_text() == "mine"

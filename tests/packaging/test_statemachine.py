"""One `pip install` of the repository's git URL installs the state machine library alone."""

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from etcdmesos.version import SERIES
from tests.support.fetching import locked_versions

ROOT = Path(__file__).parents[2]
FOLDER = "packaging/statemachine"
MAIN = tomllib.loads((ROOT / "pyproject.toml").read_text())
LIBRARY = tomllib.loads((ROOT / FOLDER / "pyproject.toml").read_text())
NEED_HYPOTHESIS = {"etcdmesos.statemachine.hypothesis_world"}

CHART = """
name: lamp
about: A lamp with a button.
initial: dark
states: {dark: The lamp is off., lit: The lamp is on.}
events: {pressed: The button was pressed.}
transitions:
  - {trigger: pressed, source: dark, dest: lit, why: the user needs light}
  - {trigger: pressed, source: lit, dest: dark, why: the user leaves}
"""
CONTROLLER = f"""
from etcdmesos.statemachine import *

class Pressed(Event): ...

controller = Controller(parse({CHART!r}, "lamp.yaml"), functions=globals())
print(controller.step(Durable(phase="dark"), Pressed(), now=0.0).model.phase)
"""


def test_the_statemachine_package_requires_nothing_that_the_main_project_does_not() -> None:
    library, main = LIBRARY["project"], MAIN["project"]
    assert set(library["dependencies"]) <= set(main["dependencies"])
    assert library["optional-dependencies"].items() <= main["optional-dependencies"].items()
    assert library["requires-python"] == main["requires-python"]
    assert library["license"] == main["license"]
    assert LIBRARY["build-system"]["requires"] == MAIN["build-system"]["requires"]


def run(*command: str | Path, cwd: Path) -> str:
    """Return the command's output.  No variable can point git or Python back to this checkout."""
    env = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("GIT_") and name != "PYTHONPATH"
    }
    env["GIT_CONFIG_GLOBAL"] = env["GIT_CONFIG_SYSTEM"] = os.devnull
    result = subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def modules_in(tree: Path, folder: str) -> set[str]:
    """Return the full names of the modules in `folder` and its subfolders."""
    paths = (path.relative_to(tree).with_suffix("") for path in (tree / folder).rglob("*.py"))
    return {".".join(path.parts).removesuffix(".__init__") for path in paths}


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """Create a repository with the current sources, including uncommitted changes."""
    if shutil.which("git") is None:
        pytest.skip("needs git: run `make programs`")
    folder = tmp_path / "repository"
    ignore = shutil.ignore_patterns("__pycache__")
    for name in ("cli", "docs", "etcdmesos", "packaging", "statecharts"):
        shutil.copytree(ROOT / name, folder / name, symlinks=True, ignore=ignore)
    for name in (".gitignore", "LICENSE", "pyproject.toml"):
        shutil.copy(ROOT / name, folder)
    git = ("git", "-c", "user.name=test", "-c", "user.email=test@example.com")
    for arguments in (["init"], ["add", "."], ["commit", "--message=Add the sources"]):
        run(*git, *arguments, cwd=folder)
    return folder


@pytest.fixture
def constraints(tmp_path: Path) -> Path:
    """Return a file with the locked versions.  Skip the test if pip cannot reach a registry."""
    probe = [sys.executable, "-m", "pip", "download", "-qq", "--retries=1", "--dest", tmp_path]
    result = subprocess.run(
        [*probe, "--requirement", ROOT / "packaging" / "build.lock"], capture_output=True, text=True
    )
    if result.returncode != 0:
        pytest.skip(f"needs a package registry: {result.stderr.strip()}")
    file = tmp_path / "constraints.txt"
    file.write_text("\n".join(locked_versions()))
    return file


def test_one_pip_command_installs_the_library_from_git(
    repository: Path, constraints: Path, tmp_path: Path
) -> None:
    run(sys.executable, "-m", "venv", "--without-pip", "venv", cwd=tmp_path)
    python = tmp_path / "venv" / "bin" / "python"
    (site,) = tmp_path.glob("venv/lib/*/site-packages")
    pip = (sys.executable, "-m", "pip", "--python", python)
    install = (*pip, "install", "--no-compile", "--constraint", constraints)
    url = f"git+{repository.as_uri()}#subdirectory={FOLDER}"

    run(*install, url, cwd=tmp_path)
    assert {path.name.split("-")[0].lower() for path in site.glob("*.dist-info")} == {
        *("etcd_mesos_statemachine", "attrs", "cattrs", "pyyaml", "transitions"),
        # For transitions and cattrs.
        *("six", "typing_extensions"),
    }
    dist_info = (
        site / f"etcd_mesos_statemachine-{SERIES}.1.dist-info"
    )  # the repository has one commit
    assert (dist_info / "licenses" / "LICENSE").read_bytes() == (ROOT / "LICENSE").read_bytes()
    assert (site / "etcdmesos" / "py.typed").is_file()
    modules = modules_in(site, "etcdmesos")
    listed = {
        "etcdmesos",
        "etcdmesos.simulation",
        "etcdmesos.simulation.engine",
        *LIBRARY["tool"]["setuptools"]["py-modules"],
    }
    assert modules == listed | modules_in(repository, "etcdmesos/statemachine")
    run(python, "-Ic", f"import {', '.join(sorted(modules - NEED_HYPOTHESIS))}", cwd=tmp_path)
    assert run(python, "-Ic", CONTROLLER, cwd=tmp_path) == "lit\n"

    # After a name, pip 23 rejects a URL without a host.
    url = url.replace("file://", "file://localhost")
    run(*install, f"etcd-mesos-statemachine[simulation] @ {url}", cwd=tmp_path)
    run(python, "-Ic", f"import {', '.join(sorted(modules))}", cwd=tmp_path)

"""`pip install` of the wheel or the sdist gives a complete installation.

The tests build them as `make dist` does.  Only the scheduler sees the installation.  Agents have
only what they fetch from it, as they would on other hosts.
"""

import importlib
import os
import re
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from etcdmesos.version import VERSION
from tests.end_to_end.stand import processes_below
from tests.packaging.readme import follow_the_readme
from tests.statemachine.charts.lamp import LAMP_CHART
from tests.support import real_mesos
from tests.support.fetching import locked_versions

ROOT = Path(__file__).parents[2]
IMPORT_EVERYTHING = """
import importlib, pkgutil, etcdmesos
for module in pkgutil.walk_packages(etcdmesos.__path__, "etcdmesos."):
    if not module.name.endswith("__main__"):
        importlib.import_module(module.name)
"""


@pytest.fixture(scope="module")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the sdist and both wheels, and return their folder."""
    folder = tmp_path_factory.mktemp("dist")
    build = [sys.executable, ROOT / "packaging" / "build_dist.py", "--into", folder]
    subprocess.run(build, check=True)
    return folder


@pytest.fixture
def wheel(dist: Path) -> Iterator[zipfile.ZipFile]:
    with zipfile.ZipFile(next(dist.glob("etcd_mesos-*.whl"))) as archive:
        yield archive


def test_all_files_have_the_version_of_the_checkout(dist: Path, wheel: zipfile.ZipFile) -> None:
    """The wheels are built from the sdist, which has no git history."""
    versions = [file.name.removesuffix(".tar.gz").split("-")[1] for file in dist.iterdir()]
    assert versions == [VERSION] * 3
    assert f'"{VERSION}"' in wheel.read("etcdmesos/_version.py").decode()


def test_the_wheel_contains_the_cli_statecharts_docs_and_dashboard_files(
    wheel: zipfile.ZipFile,
) -> None:
    names = set(wheel.namelist())
    assert {"etcdmesos/cli/__init__.py", "etcdmesos/statecharts/__init__.py"} <= names
    assert {"etcdmesos/py.typed", "etcdmesos/docs/guide/runbooks.md"} <= names
    assert "etcdmesos/docs/alerts.yaml" in names
    charts = {
        f"etcdmesos/statecharts/{path.name}" for path in (ROOT / "statecharts").glob("*.yaml")
    }
    assert charts <= names
    uplot = "etcdmesos/adapters/admin/page/uplot"
    assert {f"{uplot}.min.js", f"{uplot}.min.css", f"{uplot}.LICENSE.md"} <= names


def test_the_wheel_installs_only_the_etcdmesos_package(wheel: zipfile.ZipFile) -> None:
    """The wheel must not overwrite a pymesos that another application has installed."""
    top_folders = {re.sub(r"-.*", "", name.split("/")[0]) for name in wheel.namelist()}
    assert top_folders == {"etcdmesos", "etcd_mesos"}


def test_every_source_module_is_in_the_wheel(wheel: zipfile.ZipFile) -> None:
    """A folder without __init__.py would work in a checkout, but be missing from the wheel."""
    modules = {
        os.path.relpath(os.path.join(folder, file), ROOT)
        for folder, _, files in os.walk(ROOT / "etcdmesos", followlinks=True)
        for file in files
        if file.endswith(".py")
    }
    assert modules - set(wheel.namelist()) == set()


def test_the_executor_in_the_wheel_is_identical_to_the_one_that_make_builds(
    wheel: zipfile.ZipFile,
) -> None:
    (name,) = (name for name in wheel.namelist() if name.endswith("/scripts/etcd-mesos-executor"))
    assert wheel.read(name) == (ROOT / "bin" / "etcd-mesos-executor").read_bytes()


def test_the_wheel_requires_neither_http_parser_nor_pymesos(wheel: zipfile.ZipFile) -> None:
    """http-parser does not compile, and every user would get a third party's http-parser 1.0."""
    metadata = next(name for name in wheel.namelist() if name.endswith(".dist-info/METADATA"))
    requirements = re.findall(
        r"^Requires-Dist: ([\w-]+)", wheel.read(metadata).decode(), re.MULTILINE
    )
    assert "etcd3" in requirements
    assert {"http-parser", "pymesos"}.isdisjoint(requirements)


def test_the_state_machine_wheel_needs_only_four_packages(dist: Path, tmp_path: Path) -> None:
    """The wheel runs in an environment that has only those packages and their dependencies."""
    statemachine_wheel = next(dist.glob("etcd_mesos_statemachine-*.whl"))
    pip = (sys.executable, "-m", "pip", "install", "-qq", "--no-deps", "--no-index")
    subprocess.run([*pip, "--target", tmp_path, statemachine_wheel], check=True)
    with zipfile.ZipFile(statemachine_wheel) as archive:
        (metadata,) = (name for name in archive.namelist() if name.endswith("/METADATA"))
        text = archive.read(metadata).decode()
        licence = archive.read(metadata.replace("METADATA", "licenses/LICENSE"))
    assert licence == (ROOT / "LICENSE").read_bytes()
    requirements = re.findall(r"^Requires-Dist: ([\w-]+)[^;\n]*$", text, re.MULTILINE)
    assert sorted(requirements) == ["PyYAML", "attrs", "cattrs", "transitions"]
    for module in ("attr", "attrs", "cattrs", "typing_extensions", "yaml", "transitions", "six"):
        module_file = importlib.import_module(module).__file__
        assert module_file is not None
        path = (
            Path(module_file).parent if module_file.endswith("__init__.py") else Path(module_file)
        )
        (tmp_path / path.name).symlink_to(path)
    chart = tmp_path / "lamp.yaml"
    chart.write_text(LAMP_CHART)
    program = (
        f"import sys; sys.path.insert(0, {str(tmp_path)!r}); sys.argv[1:] = [{str(chart)!r}]; "
        "import runpy, etcdmesos.statemachine.runtime, etcdmesos.simulation.trial; "
        "runpy.run_module('etcdmesos.statemachine', run_name='__main__')"
    )
    subprocess.run([sys.executable, "-IS", "-c", program], check=True)
    assert (tmp_path / "lamp.md").is_file()


def test_the_build_imports_only_its_declared_build_dependencies() -> None:
    """pip builds in an environment of its own, but `make dist` has all of .venv."""
    program = """
import importlib.metadata, sys, build_backend
before = set(sys.modules)
import build_bin
providers = importlib.metadata.packages_distributions()
used = {name.lower() for new in set(sys.modules) - before for name in providers.get(new, ())}
print(sorted(used - set(build_backend.NEEDED)))
"""
    command = [sys.executable, "-c", program]
    assert subprocess.check_output(command, cwd=ROOT / "packaging", text=True) == "[]\n"


@contextmanager
def private_mount(folder: Path) -> Iterator[tuple[str, ...]]:
    """Mount a private tmpfs on `folder`, and yield the prefix for commands that should see it."""
    hold = 'mount -t tmpfs etcd-mesos-test "$0" && echo mounted && read -r _'
    holder = subprocess.Popen(
        ["unshare", "--mount", "sh", "-c", hold, folder],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    with holder:
        assert holder.stdout is not None
        if holder.stdout.readline() != "mounted\n":
            assert holder.stderr is not None
            pytest.skip(f"cannot create a private mount: {holder.stderr.read().strip()}")
        namespace_prefix = ("nsenter", f"--mount=/proc/{holder.pid}/ns/mnt")
        if subprocess.run([*namespace_prefix, "test", "-e", sys.executable]).returncode != 0:
            pytest.skip("cannot enter another mount namespace from a chroot")
        yield namespace_prefix
        assert holder.stdin is not None
        holder.stdin.close()


@real_mesos.needed
@pytest.mark.real
@pytest.mark.parametrize(
    "kind", ["etcd_mesos-*.whl", pytest.param("*.tar.gz", marks=pytest.mark.long)]
)
def test_the_readme_steps_work_after_a_pip_install_that_the_agents_cannot_access(
    dist: Path, tmp_path: Path, kind: str
) -> None:
    """pip installs the dependencies into a mount that only the operator's commands see.

    `follow_the_readme` starts a cluster with the README's commands and verifies it.
    """
    environment = tmp_path / "environment"
    environment.mkdir()
    constraints = tmp_path / "constraints.txt"
    constraints.write_text("\n".join(locked_versions()))
    with private_mount(environment) as namespace_prefix:
        subprocess.run([*namespace_prefix, sys.executable, "-m", "venv", environment], check=True)
        pip = [
            environment / "bin" / "pip",
            "install",
            "-qq",
            "--no-compile",
            "--constraint",
            constraints,
        ]
        for command in (
            [*pip, f"{next(dist.glob(kind))}[simulation,contracts]"],
            [environment / "bin" / "python", "-c", IMPORT_EVERYTHING],
            [environment / "bin" / "etcd-mesos-sim", "-seeds=1"],
        ):
            subprocess.run([*namespace_prefix, *command], cwd="/", check=True)
        # Outside the mount namespace, where the agents run, the folder is empty.
        assert list(environment.iterdir()) == []
        with real_mesos.mesos(tmp_path / "mesos", agents=3) as mesos:
            follow_the_readme(tmp_path, mesos, namespace_prefix, environment / "bin")
    assert processes_below(tmp_path) == []

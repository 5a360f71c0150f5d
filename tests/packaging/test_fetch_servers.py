"""tests/downloads reports a failure in one line, and leaves no partial downloads."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """Return a tree with a copy of the scripts and its own .cache."""
    for folder in ("packaging", "tests/downloads"):
        shutil.copytree(ROOT / folder, tmp_path / "tree" / folder)
    return tmp_path / "tree"


def fetch(tree: Path, *, java: str | None) -> subprocess.CompletedProcess[str]:
    """Fetch ZooKeeper with nothing on the PATH except the shell script `java`, if it is set."""
    programs = tree / "programs"
    programs.mkdir(exist_ok=True)
    if java is not None:
        (programs / "java").write_text(f"#!/bin/sh\n{java}\n")
        (programs / "java").chmod(0o755)
    return subprocess.run(
        [sys.executable, tree / "tests/downloads", "zookeeper"],
        env={"PATH": str(programs)},
        capture_output=True,
        text=True,
    )


def test_without_apt_the_error_names_the_packages_to_install(tree: Path) -> None:
    result = fetch(tree, java=None)
    assert result.returncode == 1
    assert result.stdout == ""
    assert result.stderr == (
        "zookeeper: there is no apt-get; install the packages zookeeper and "
        "openjdk-17-jre-headless instead\n"
    )
    assert not list((tree / ".cache").glob("*zookeeper*/"))


def test_a_cached_zookeeper_is_not_fetched_again(tree: Path) -> None:
    """Neither apt nor java is needed."""
    folder = tree / ".cache" / "zookeeper"
    (folder / "lib").mkdir(parents=True)
    (folder / "java").touch()
    result = fetch(tree, java=None)
    assert (result.returncode, result.stdout, result.stderr) == (0, f"{folder}\n", "")


def test_the_fetch_fails_if_java_cannot_run_zookeeper(tree: Path) -> None:
    """The first line of Java's error is shown, and no files are kept."""
    script = tree / "tests/downloads/fetch_servers.py"
    jars = tree / "jars"
    jars.mkdir()
    for name in ("zookeeper", "zookeeper-jute", "slf4j-api", "slf4j-simple"):
        (jars / f"{name}.jar").touch()
    for name in ("metrics-core", "snappy-java"):
        (jars / f"{name}.jar").touch()
    script.write_text(script.read_text().replace('Path("/usr/share/java")', f'Path("{jars}")'))
    result = fetch(tree, java="echo Java is too old >&2; echo and more >&2; exit 1")
    assert result.returncode == 1
    assert result.stderr == "zookeeper: it does not run on this machine: Java is too old\n"
    assert not list((tree / ".cache").glob("*zookeeper*/"))

"""If Apache Mesos cannot run, its download says why in one line and exits with 0."""

import ctypes.util
import platform
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def fetch(tree: Path, *prefix: str) -> subprocess.CompletedProcess[str]:
    """Run the script in a new tree with an empty .cache and no program on the PATH."""
    for folder in ("packaging", "tests/downloads"):
        shutil.copytree(ROOT / folder, tree / folder)
    return subprocess.run(
        [*prefix, sys.executable, tree / "tests/downloads", "mesos"],
        env={"PATH": "/nonexistent"},
        capture_output=True,
        text=True,
    )


def skip_reason(result: subprocess.CompletedProcess[str]) -> str:
    """Assert that the script succeeded with a one-line notice, and return the reason in it."""
    assert (result.returncode, result.stdout) == (0, "")
    (line,) = result.stderr.splitlines()
    return line.removeprefix("mesos: Apache Mesos does not run here: ")


@pytest.mark.skipif(platform.machine() != "x86_64", reason="needs x86-64, to pose as i686")
def test_an_unsupported_processor_is_reported_and_nothing_is_fetched(tmp_path: Path) -> None:
    """`setarch` makes the machine look like i686.  Only the download's lock file is created."""
    setarch = shutil.which("setarch")
    assert setarch is not None
    result = fetch(tmp_path, setarch, "i686")
    assert skip_reason(result) == "it needs Linux on x86-64 with glibc"
    assert [path.name for path in (tmp_path / ".cache").iterdir()] == ["mesos.lock"]


@pytest.mark.skipif(ctypes.util.find_library("svn_delta-1") is not None, reason="it is installed")
def test_a_missing_library_is_reported_if_there_is_no_apt(tmp_path: Path) -> None:
    line = skip_reason(fetch(tmp_path))
    assert line.startswith("libsvn_delta-1.so.1 is missing, ")
    assert "there is no apt-get" in line

"""Finds the built executables in bin/, and runs them with a minimal environment."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def executable(name: str) -> Path:
    """Return the path of a built executable in bin/.  Fail the test if it is missing."""
    path = ROOT / "bin" / name
    if not path.exists():
        pytest.fail(f"{path} is not there: run `make` first")
    return path


# This order prefers Debian's Python, if it is installed.
BARE_PATH = f"/usr/bin:/bin:{sys.base_prefix}/bin"


def run_with_minimal_env(
    *command: str | Path, home: Path, path: str = BARE_PATH, **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run `command` with only PATH, HOME and `variables` in its environment."""
    environment = {"PATH": path, "HOME": str(home), **variables}
    return subprocess.run(command, env=environment, cwd=home, capture_output=True, text=True)

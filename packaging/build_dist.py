#!/usr/bin/env python3
"""Builds an sdist into dist/, and from that both wheels.

Run this with the Python of .venv, which has the build tools.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from steps import ROOT, BuildError, exclusive_lock, print_stderr

PROJECTS = (".", "packaging/statemachine")
"""The folders whose pyproject.toml defines a wheel."""

BUILD_SDIST_SCRIPT = """
import sys
sys.path.insert(0, "packaging")
import build_backend
print(build_backend.build_sdist(sys.argv[1]))
"""


def main() -> int:
    parser = argparse.ArgumentParser(description="build an sdist and both wheels")
    parser.add_argument("--into", type=Path, default=ROOT / "dist", metavar="FOLDER")
    folder = parser.parse_args().into.resolve()
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with exclusive_lock("dist"):
            # The last line of the output is the sdist's file name.
            sdist = (
                folder
                / run_python("-c", BUILD_SDIST_SCRIPT, str(folder), cwd=ROOT).splitlines()[-1]
            )
        print_stderr(str(sdist))
        for project in PROJECTS:
            print_stderr(str(build_wheel_from_sdist(sdist, project, folder)))
    except (BuildError, OSError) as refused:
        print_stderr(f"make dist: {refused}")
        return 1
    return 0


def build_wheel_from_sdist(sdist: Path, project: str, folder: Path) -> Path:
    """Build a wheel from the sdist, as an installer would, so that no stray file is included."""
    with tempfile.TemporaryDirectory() as unpacked:
        shutil.unpack_archive(sdist, unpacked)
        (tree,) = Path(unpacked).iterdir()
        wheels = Path(unpacked) / "wheels"
        pip = ("-m", "pip", "wheel", "-qq", "--no-deps", "--no-index", "--no-build-isolation")
        run_python(*pip, "--wheel-dir", str(wheels), str(tree / project), cwd=tree)
        (wheel,) = wheels.iterdir()
        return Path(shutil.copy(wheel, folder))


def run_python(*arguments: str, cwd: Path) -> str:
    """Run this Python with `arguments`, and return its output.

    Print the output only on failure.
    """
    result = subprocess.run(
        [sys.executable, *arguments],
        cwd=cwd,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    if result.returncode != 0:
        print_stderr(result.stdout)
        raise BuildError("building failed: see above")
    return result.stdout


if __name__ == "__main__":
    sys.exit(main())

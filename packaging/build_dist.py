#!/usr/bin/env python3
"""Builds what people install into dist/: an sdist, and from that both wheels.

Run by the Python of .venv, which holds what builds them.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from steps import ROOT, Refused, one_at_a_time, say

PROJECTS = (".", "packaging/statemachine")
"""The folders whose pyproject.toml defines a wheel."""

SDIST = """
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
        with one_at_a_time("dist"):
            sdist = folder / quietly("-c", SDIST, str(folder), cwd=ROOT).splitlines()[-1]
        say(str(sdist))
        for project in PROJECTS:
            say(str(wheel_of(sdist, project, folder)))
    except (Refused, OSError) as refused:
        say(f"make dist: {refused}")
        return 1
    return 0


def wheel_of(sdist: Path, project: str, folder: Path) -> Path:
    """The wheel that an installer makes of the sdist: nothing of the checkout can slip into it."""
    with tempfile.TemporaryDirectory() as unpacked:
        shutil.unpack_archive(sdist, unpacked)
        (tree,) = Path(unpacked).iterdir()
        wheels = Path(unpacked) / "wheels"
        pip = ("-m", "pip", "wheel", "-qq", "--no-deps", "--no-index", "--no-build-isolation")
        quietly(*pip, "--wheel-dir", str(wheels), str(tree / project), cwd=tree)
        (wheel,) = wheels.iterdir()
        return Path(shutil.copy(wheel, folder))


def quietly(*arguments: str, cwd: Path) -> str:
    """What this Python prints when it is run so; shown only when it fails."""
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=cwd,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    if done.returncode != 0:
        say(done.stdout)
        raise Refused("building failed: see above")
    return done.stdout


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""Prints the folder with the programs of an application that `make test-apps` runs.

    fetch_apps.py kubernetes|patroni|postgresql

An application that is not on the PATH is installed into .cache/apps/.
"""

import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from steps import CACHE, ROOT, Refused, print_fetched, run, say

# Resolved, because the scripts in an environment contain its path.
APPS = (CACHE / "apps").resolve()
PATRONI_LOCK = ROOT / "packaging" / "patroni.lock"


def on_path(program: str, *siblings: str) -> Path | None:
    """The real folder of `program`, if it is on the PATH and `siblings` are in that folder too."""
    found = shutil.which(program)
    if found is None:
        return None
    folder = Path(found).resolve().parent
    return folder if all((folder / name).exists() for name in (program, *siblings)) else None


def installed(name: str, version: str, install: Callable[[Path], None]) -> Path:
    """The bin/ of an environment.  Calls `install` unless it has completed for this `version`."""
    folder = APPS / name
    stamp = folder / "installed.txt"
    if not stamp.is_file() or stamp.read_text() != version:
        shutil.rmtree(folder, ignore_errors=True)
        install(folder)
        stamp.write_text(version)
    return folder / "bin"


def from_conda_forge(program: str, package: str) -> Path:
    def install(folder: Path) -> None:
        if shutil.which("micromamba") is None:
            raise Refused(f"put {program} on the PATH, or install micromamba to fetch {package}")
        say(f"apps: installing {package} from conda-forge")
        channel = ("--override-channels", "--channel=conda-forge")
        folders = (f"--root-prefix={APPS / 'micromamba'}", f"--prefix={folder}")
        run(["micromamba", "create", "--quiet", "--yes", *channel, *folders, package])

    return installed(program, package, install)


def install_patroni(folder: Path) -> None:
    """To regenerate packaging/patroni.lock:

    printf 'patroni[etcd3,psycopg2-binary]==4.1.*\\n' | uv pip compile --universal \\
        --python-version 3.11 --generate-hashes --no-emit-index-url --no-header - \\
        --output-file packaging/patroni.lock
    """
    say("apps: installing Patroni from PyPI")
    run([sys.executable, "-m", "venv", str(folder)])
    pip = [str(folder / "bin" / "python"), "-m", "pip", "--disable-pip-version-check", "install"]
    run([*pip, "-qq", "--no-deps", "--use-pep517", "--require-hashes", "-r", str(PATRONI_LOCK)])


def kubernetes() -> Path:
    return on_path("kube-apiserver") or from_conda_forge("kube-apiserver", "kubernetes-server=1.34")


def patroni() -> Path:
    found = on_path("patroni", "patronictl")
    return found or installed("patroni", PATRONI_LOCK.read_text(), install_patroni)


def postgresql() -> Path:
    found = on_path("postgres", "initdb", "pg_basebackup", "psql")
    return found or from_conda_forge("postgres", "postgresql=15")


FETCHED = {"kubernetes": kubernetes, "patroni": patroni, "postgresql": postgresql}

if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1] not in FETCHED:
        sys.exit(f"usage: {sys.argv[0]} {'|'.join(FETCHED)}")
    sys.exit(print_fetched(sys.argv[1], FETCHED[sys.argv[1]]))

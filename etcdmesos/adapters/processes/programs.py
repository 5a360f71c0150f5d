"""Finds etcd, its tools and the executor on this machine, and asks what they support."""

import os
import re
import subprocess
from pathlib import Path

from etcdmesos.adapters.processes.child_process import with_bundled_loader
from etcdmesos.errors import BadUsage, Unavailable
from etcdmesos.etcd.versions import OLDEST_SUPPORTED

VERSION_LIMIT = 10.0
"""Seconds that a program may take to print its version or help."""


def find_binary(
    flag: str, explicit_path: str, name: str, first_folder: Path, *others: Path
) -> Path:
    """Find the program `name` at `explicit_path`, or in `first_folder`, on PATH or in `others`.

    Raises BadUsage, naming `flag`, if the program is missing or not readable and executable.
    """
    folders = (first_folder, *map(Path, filter(None, os.get_exec_path())), *others)
    candidates = [Path(explicit_path)] if explicit_path else [folder / name for folder in folders]
    for candidate in candidates:
        if os.path.isfile(candidate):  # False in a folder that this user cannot enter
            if not os.access(candidate, os.R_OK | os.X_OK):
                raise BadUsage(f"-{flag}={candidate}: must be readable and executable by this user")
            return candidate
    where = explicit_path or f"{first_folder}/{name} or on PATH"
    raise BadUsage(f"-{flag}: file not found at {where}")


def find_restore_tool(
    etcd: Path, version: tuple[int, ...], *, etcdutl_bin: str = "", etcdctl_bin: str = ""
) -> Path | None:
    """Find the program that restores snapshots for this etcd: etcdutl, or before 3.5 etcdctl.

    Returns None if there is none beside etcd or on PATH.  Raises BadUsage if a given path is no
    such program, and Unavailable if the program does not respond.
    """
    name, explicit_path = (
        ("etcdutl", etcdutl_bin) if version >= (3, 5) else ("etcdctl", etcdctl_bin)
    )
    flag = f"{name}-bin"
    try:
        program = find_binary(flag, explicit_path, name, etcd.parent)
        if "--data-dir" not in _restore_help(program):
            raise BadUsage(f"-{flag}={program}: its `snapshot restore` does not support --data-dir")
    except BadUsage:
        if explicit_path:
            raise
        return None
    return program


def _restore_help(program: Path) -> str:
    """Return the output of `program snapshot restore --help`, or "" if it cannot run."""
    try:
        return read_help(program, "snapshot", "restore")
    except OSError:
        return ""


def read_help(program: Path, *command: str) -> str:
    """Return the help of `command`.  Raises OSError, and Unavailable when it takes too long."""
    result = _run(program, *command, "--help")
    return result.stdout + result.stderr


def _run(program: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `program` and capture its output.

    A timeout raises Unavailable, so that a slow program is not mistaken for a missing one.
    """
    command = with_bundled_loader([str(program), *arguments])
    try:
        return subprocess.run(
            command, capture_output=True, text=True, timeout=VERSION_LIMIT, check=False
        )
    except subprocess.TimeoutExpired:
        problem = f"`{' '.join(arguments)}` took more than {VERSION_LIMIT:g} s"
        raise Unavailable(f"{program}: {problem}: is this machine overloaded?") from None


def etcd_version(path: Path) -> tuple[int, ...]:
    """Return the version of the etcd at `path`.

    Raises BadUsage if it is not a runnable, supported etcd, and Unavailable on a timeout.
    """
    try:
        output = _run(path, "--version").stdout
    except OSError as error:
        raise BadUsage(f"-etcd-bin={path}: cannot be run: {error.strerror or error}") from None
    match = re.search(r"etcd Version: (\d+)\.(\d+)\.(\d+)", output)
    if match is None:
        raise BadUsage(f"-etcd-bin={path}: is not etcd: unexpected output from --version")
    version = tuple(int(part) for part in match.groups())
    if version < OLDEST_SUPPORTED:
        raise BadUsage(
            f"-etcd-bin={path}: is etcd {match[0].split()[-1]}, but must be 3.4 or newer"
        )
    return version

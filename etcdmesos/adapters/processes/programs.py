"""The programs that a daemon runs or hands on to agents: where they are, and in which version."""

from __future__ import annotations

import hashlib
import logging
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from etcdmesos.adapters.processes.child_process import through_loader
from etcdmesos.cluster.state.settings import Artifacts, Restorer
from etcdmesos.errors import BadUsage, EtcdMesosError, Unavailable
from etcdmesos.etcd.versions import OLDEST, dotted

if TYPE_CHECKING:  # etcd-mesos-ctl does without a server
    from etcdmesos.adapters.http.artifacts import ArtifactServer

VERSION_LIMIT = 10.0
"""Seconds that a program may take to tell its version, or what a command of it can do."""


def binary(flag: str, given: str, name: str, beside: Path) -> Path:
    """The program called `name`: as given, else in the folder `beside`, else on PATH.

    Raises BadUsage when there is none, or it cannot be read and run.
    """
    candidates = [Path(given)] if given else [beside / name, *_on_path(name)]
    for candidate in candidates:
        if candidate.is_file():
            if not os.access(candidate, os.R_OK | os.X_OK):
                raise BadUsage(f"-{flag}={candidate}: must be readable and executable by this user")
            return candidate
    where = given or f"{beside}/{name} or on PATH"
    raise BadUsage(f"-{flag}: file not found at {where}")


def restorer(
    etcd: Path, version: tuple[int, ...], *, etcdutl_bin: str = "", etcdctl_bin: str = ""
) -> Path | None:
    """The program that restores snapshots for this etcd: etcdutl, or before 3.5 etcdctl.

    As given, else beside etcd, else on PATH; None when there is none.  Raises BadUsage when one was
    given that cannot be run, or does not restore; Unavailable when it takes too long to tell.
    """
    name, given = ("etcdutl", etcdutl_bin) if version >= (3, 5) else ("etcdctl", etcdctl_bin)
    flag = f"{name}-bin"
    try:
        found = binary(flag, given, name, etcd.parent)
        if "--data-dir" not in _help_of_restoring(found):
            raise BadUsage(f"-{flag}={found}: its `snapshot restore` does not support --data-dir")
    except BadUsage:
        if given:
            raise
        return None
    return found


def raises_revisions(restorer: Path) -> bool:
    """Whether it can raise the revision of a snapshot that it restores.  Raises Unavailable."""
    return "--bump-revision" in _help_of_restoring(restorer)


def _help_of_restoring(program: Path) -> str:
    try:
        return help_of(program, "snapshot", "restore")
    except OSError:
        return ""


def help_of(program: Path, *command: str) -> str:
    """The help of that command.  Raises OSError, and Unavailable when it takes too long."""
    done = _ran(program, *command, "--help")
    return done.stdout + done.stderr


def _ran(program: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """A timeout raises Unavailable, so that a slow program is not mistaken for a missing one."""
    command = through_loader([str(program), *arguments])
    try:
        return subprocess.run(
            command, capture_output=True, text=True, timeout=VERSION_LIMIT, check=False
        )
    except subprocess.TimeoutExpired:
        said = f"`{' '.join(arguments)}` took more than {VERSION_LIMIT:g} s"
        raise Unavailable(f"{program}: {said}: is this machine overloaded?") from None


def etcd_version(path: Path) -> tuple[int, ...]:
    """The version of the etcd at `path`.

    Raises BadUsage when no supported etcd can be run there, Unavailable when it takes too long.
    """
    try:
        said = _ran(path, "--version").stdout
    except OSError as error:
        raise BadUsage(f"-etcd-bin={path}: cannot be run: {error.strerror or error}") from None
    match = re.search(r"etcd Version: (\d+)\.(\d+)\.(\d+)", said)
    if match is None:
        raise BadUsage(f"-etcd-bin={path}: is not etcd: unexpected output from --version")
    version = tuple(int(part) for part in match.groups())
    if version < OLDEST:
        raise BadUsage(
            f"-etcd-bin={path}: is etcd {match[0].split()[-1]}, but must be 3.4 or newer"
        )
    return version


def _on_path(name: str) -> list[Path]:
    return [Path(folder) / name for folder in os.get_exec_path() if folder]


# The programs that agents fetch: the present ones, and those kept from earlier starts.
#
# The name of a program from an earlier start ends in a number: `etcd.1`.


EXECUTOR = "etcd-mesos-executor"
RESTORER = "etcd-restorer"
"""The name under which executors fetch etcdutl, or etcdctl, when they need it."""

log = logging.getLogger("etcdmesos.scheduler")


def described(files: Mapping[str, Path], artifacts: ArtifactServer, address: str) -> Artifacts:
    """`files`, by the names under which `artifacts` serves them.  Raises BadUsage, Unavailable."""
    named = {name.partition(".")[0]: name for name in files}
    etcd, restorer = named["etcd"], named.get(RESTORER)
    return Artifacts(
        executor_uri=artifacts.uri(named[EXECUTOR], address),
        etcd_uri=artifacts.uri(etcd, address),
        etcd_sha256=artifacts.sha256(etcd),
        restorer=(
            Restorer(
                name=_tool(files[restorer]),
                uri=artifacts.uri(restorer, address),
                sha256=artifacts.sha256(restorer),
                bumps=raises_revisions(files[restorer]),
            )
            if restorer
            else None
        ),
        etcd_version=dotted(etcd_version(files[etcd])),
    )


def _tool(path: Path) -> str:
    """Which of the two it is; under any other name it is taken for etcdutl."""
    return path.name if path.name == "etcdctl" else "etcdutl"


def kept_programs(values: Mapping[str, Any], files: Mapping[str, Path]) -> list[dict[str, Path]]:
    """Add `files` to the programs kept, and return those of earlier starts, newest first.

    Programs that cannot be kept or used are missing for `rollout undo`, but the scheduler starts.
    """
    if not values["artifact_dir"]:
        return []
    found: list[dict[str, Path]] = []
    own = {_tool(path) if name == RESTORER else name: path for name, path in files.items()}
    try:
        folders = keep(Path(values["artifact_dir"]) / values["framework_name"], own)
    except EtcdMesosError as error:
        log.warning("-artifact-dir: cannot save the programs: %s", error)
        return []
    for number, folder in enumerate(folders, 1):
        one = {
            f"{RESTORER if path.name in ('etcdutl', 'etcdctl') else path.name}.{number}": path
            for path in folder.iterdir()
        }
        try:
            etcd_version(folder / "etcd")
        except EtcdMesosError as error:
            log.warning("-artifact-dir: ignoring %s: %s", folder, error)
            continue
        found.append(one)
    return found


# The programs that agents were given last, kept for `rollout undo`: -artifact-dir=DIR.
#
#     DIR/<framework name>/<hash>/     what one start had agents fetch, by the hash of it all
#         etcd, etcdutl, …
#
# A set is complete once it has its name, and is never written to again.

KEPT = 3
"""Sets, that of this start included: some 45 MB each.  And so many different etcds: members go on
with the one that they have, however often the scheduler is upgraded meanwhile."""


def keep(folder: Path, files: Mapping[str, Path]) -> list[Path]:
    """Copy `files`, by the names they are to have, into a set of their own; returns the folders of
    the others, newest first.

    Raises Unavailable when `folder` cannot be written to.
    """
    try:
        folder.mkdir(parents=True, exist_ok=True)
        present = folder / _name(files)
        if not present.is_dir():
            _copy(files, present)
        os.utime(present)
        sets = sorted(
            (one for one in folder.iterdir() if one.is_dir() and not one.name.startswith(".")),
            key=lambda one: (one == present, one.stat().st_mtime),
            reverse=True,
        )
        kept = _to_keep(sets)
        for old in set(sets) - set(kept):
            shutil.rmtree(old)
    except OSError as error:
        raise Unavailable(f"{error.filename or folder}: {error.strerror or error}") from error
    return kept[1:]


def _to_keep(sets: list[Path]) -> list[Path]:
    """Those of `sets` that are not too many; newest first, as they are."""
    if len(sets) <= KEPT:
        return sets  # without reading each etcd, at every start
    newest_with = dict[str, Path]()
    for one in sets:
        newest_with.setdefault(_etcd_in(one), one)
    wanted = {*sets[:KEPT], *[*newest_with.values()][:KEPT]}
    return [one for one in sets if one in wanted]


def _name(files: Mapping[str, Path]) -> str:
    whole = hashlib.sha256()
    for name, path in sorted(files.items()):
        whole.update(f"{name} {_sha256(path)}\n".encode())
    return whole.hexdigest()[:16]


def _etcd_in(folder: Path) -> str:
    """Its hash; "" if the file was deleted."""
    etcd = folder / "etcd"
    return _sha256(etcd) if etcd.is_file() else ""


def _sha256(path: Path) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _copy(files: Mapping[str, Path], to: Path) -> None:
    with tempfile.TemporaryDirectory(dir=to.parent, prefix=".new-") as under_way:
        made = Path(under_way) / "set"
        made.mkdir(mode=0o755)
        for name, path in files.items():
            shutil.copy(path, made / name)  # with its mode: it is to be executable
        try:
            made.rename(to)
        except OSError:
            if not to.is_dir():  # otherwise another scheduler has just done the same
                raise

#!/usr/bin/env python3
"""Puts etcd, etcdctl and (from 3.5 on) etcdutl into .cache/etcd/<version>/ and prints that folder.

This is for tests and `make run`.  In production, the operator provides etcd.  The binaries come
from Debian's packages, which apt verifies against Debian's keys in a temporary folder.  Nothing is
installed, no service starts, root is not needed, and the machine's apt setup is unchanged.

If Debian has neither the version nor a recent one of its minor version, the script uses and reports
the first available substitute: a supported etcd from a stable Debian suite, or one on the PATH.

`.cache/etcd/3.4` and `.cache/etcd/3.5` are links to the stored release of that minor version.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from debian import apt_blocker, set_up_private_apt, unpack
from steps import (
    CACHE,
    INTERRUPTED,
    BuildError,
    download_progress,
    exclusive_lock,
    print_stderr,
)

STORE = CACHE / "etcd"


@dataclass(frozen=True)
class Source:
    """The Debian source of one minor version of etcd."""

    suites: tuple[str, ...]
    """The Debian suites that may have it, in the order in which they are tried."""
    oldest: tuple[int, ...]
    """The oldest acceptable release, if Debian's package no longer has the requested one."""


SOURCES = {
    # Debian 12: the oldest etcd that the framework supports.
    "3.4": Source(("bookworm",), (3, 4, 23)),
    # 3.5.26 is the oldest with all the fixes that the tests rely on.
    "3.5": Source(("unstable", "testing"), (3, 5, 26)),
}
STABLE_SUITES = ("trixie", "bookworm")
"""Their versions of etcd do not change."""


def main() -> int:
    """Fetch the requested etcd versions, print their folders, and return the exit status."""
    parser = argparse.ArgumentParser(description="fetch etcd into .cache/etcd/<version>/")
    parser.add_argument("versions", nargs="+", metavar="VERSION", help="such as 3.4.23 or 3.5.30")
    parser.add_argument("--no-substitute", action="store_true", help="fail if Debian lacks it")
    arguments = parser.parse_args()
    fetch = fetch_version if arguments.no_substitute else fetch_or_substitute
    for version in arguments.versions:
        if minor_version(version) not in SOURCES:
            parser.error(f"no source for etcd {version}: there are {', '.join(SOURCES)}.x")
    try:
        with exclusive_lock("etcd"):
            for version in arguments.versions:
                print(fetch(version))
    except BuildError as refused:
        print_stderr(f"etcd: {refused}")
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


def minor_version(version: str) -> str:
    """Return "3.5" for "3.5.30", or "" if `version` is malformed."""
    match = re.fullmatch(r"(\d+\.\d+)\.\d+", version)
    return match[1] if match else ""


def as_numbers(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split("."))


def is_supported(version: str) -> bool:
    """Return whether the framework supports this etcd.  3.5.0 to 3.5.2 can corrupt data."""
    numbers = as_numbers(version)
    return numbers >= SOURCES["3.4"].oldest and not (3, 5, 0) <= numbers <= (3, 5, 2)


def fetch_version(version: str) -> Path:
    """Return the folder of etcd `version`, fetching it from Debian if needed.

    If Debian lacks it, another recent release of the same minor version is used.
    """
    folder = STORE / version
    if (folder / "etcd").exists():
        return folder
    STORE.mkdir(parents=True, exist_ok=True)
    # We hold the lock, so any partial folder was left by an interrupted run.
    for left_over in STORE.glob(".partial-*"):
        shutil.rmtree(left_over)
    source = SOURCES[minor_version(version)]

    def is_recent(offered: str) -> bool:
        return (
            minor_version(offered) == minor_version(version)
            and as_numbers(offered) >= source.oldest
        )

    actual = fetch_from_debian(version, source.suites, is_recent)
    if actual != version:
        print_stderr(
            f"etcd: Debian has {actual} in place of {version}; .cache/etcd/{version} leads there"
        )
        replace_symlink(folder, actual)
    return STORE / actual


def fetch_or_substitute(version: str) -> Path:
    """Return the folder of `version`, or of another etcd if that cannot be fetched.

    A substitute never appears under the name of `version`, because tests rely on that name.
    """
    substitute_link = STORE / f"substitute-for-{version}"
    # If an earlier run settled for a substitute, do not try to download `version` again.
    if (STORE / version / "etcd").exists() or not substitute_link.exists():
        try:
            return fetch_version(version)
        except BuildError as refused:
            print_stderr(f"etcd: {refused}")
        try:
            replace_symlink(
                substitute_link, fetch_from_debian(version, STABLE_SUITES, is_supported)
            )
        except BuildError:
            if folder := find_on_path(version):
                return folder
            raise BuildError(
                f"found no substitute for {version}: put etcd and etcdctl on the PATH"
            ) from None
    actual = substitute_link.readlink()
    print_stderr(f"etcd: using Debian's {actual} instead of {version}; `make etcd` tries again")
    return STORE / actual


def programs_of(version: str) -> list[str]:
    return ["etcd", "etcdctl"] + (["etcdutl"] if as_numbers(version) >= (3, 5) else [])


def version_of(binary: Path) -> str:
    """Return the version that `binary` prints.  Raises BuildError if it does not run."""
    try:
        result = subprocess.run(
            [binary, "--version" if binary.name == "etcd" else "version"],
            # etcdctl before 3.4 defaults to the v2 API.  This is harmless for the other programs.
            env={"ETCDCTL_API": "3"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
        )
    except OSError as error:
        reason = error.strerror
    else:
        match = re.search(r"[Vv]ersion:? (\d+\.\d+\.\d+)", result.stdout)
        if result.returncode == 0 and match:
            return match[1]
        reason = (result.stdout.strip().splitlines() or ["no output"])[0]
    raise BuildError(f"{binary.name} does not run on this machine: {reason}")


def store_binaries(binaries: Path, version: str) -> None:
    """Check that the binaries run here, and then atomically publish them under their version."""
    for name in programs_of(version):
        (binaries / name).chmod(0o755)
        if (actual := version_of(binaries / name)) != version:
            raise BuildError(f"the package of etcd {version} contains {name} {actual}")
    staging = Path(tempfile.mkdtemp(prefix=".partial-", dir=STORE))
    for name in programs_of(version):
        (binaries / name).rename(staging / name)
    staging.chmod(0o755)
    staging.rename(STORE / version)
    replace_symlink(STORE / minor_version(version), version)


def replace_symlink(link: Path, target: str) -> None:
    """Create or replace a symbolic link atomically."""
    temporary = link.with_name(f".partial-link-{os.getpid()}")
    temporary.symlink_to(target)
    temporary.replace(link)


# --- Debian


def fetch_from_debian(version: str, suites: tuple[str, ...], fits: Callable[[str], bool]) -> str:
    """Store `version`, or another one that `fits`, from the first suite whose package runs here.
    Returns the version that was stored."""
    if (reason := apt_blocker()) is not None:
        raise BuildError(f"{version} comes from Debian's packages only, and {reason}")
    failures = []
    for suite in suites:
        try:
            return fetch_from_suite(version, suite, fits)
        except BuildError as refused:
            failures.append(f"{suite}: {refused}")
    raise BuildError(
        f"Debian has no usable etcd {version} ({'; '.join(failures)}); "
        f"to use that version, put its binaries into .cache/etcd/{version}/"
    )


def fetch_from_suite(version: str, suite: str, fits: Callable[[str], bool]) -> str:
    """Store `version`, or another one that `fits`, from `suite`.  Return the stored version."""
    with tempfile.TemporaryDirectory(prefix=".partial-", dir=STORE) as folder:
        partial = Path(folder)
        with download_progress("etcd", partial):
            apt = set_up_private_apt(suite, partial / "apt")
            package = choose_package(version, fits, offered_versions(apt))
        actual = upstream_version(package)
        if not (STORE / actual / "etcd").exists():
            print_stderr(f"etcd: fetching {actual} from Debian {suite}")
            with download_progress("etcd", partial):
                unpack(apt, [f"etcd-server={package}", f"etcd-client={package}"], partial)
            store_binaries(partial / "usr" / "bin", actual)
    return actual


def offered_versions(apt: list[str]) -> list[str]:
    """Return the suite's versions of the package etcd-server, in Debian's format."""
    table = subprocess.run(
        ["apt-cache", *apt, "madison", "etcd-server"], stdout=subprocess.PIPE, text=True
    )
    return [line.split("|")[1].strip() for line in table.stdout.splitlines() if "|" in line]


def upstream_version(package_version: str) -> str:
    """Return "3.4.23" for Debian's "3.4.23-4+b4", or "0.0.0" if the format is unknown."""
    match = re.match(r"(?:\d+:)?(\d+\.\d+\.\d+)", package_version)
    return match[1] if match else "0.0.0"


def choose_package(version: str, fits: Callable[[str], bool], offered: list[str]) -> str:
    """Return the package version that has etcd `version`, or else the newest that `fits`."""
    packages = {upstream_version(package): package for package in reversed(offered)}
    fitting = [version] if version in packages else list(filter(fits, packages))
    if not fitting:
        raise BuildError(f"it has {', '.join(offered) or 'no etcd'}")
    return packages[max(fitting, key=as_numbers)]


# --- without Debian


def find_on_path(version: str) -> Path | None:
    """Return the folder of the etcd on the PATH, if it is supported and has its tools next to
    it."""
    if (path := shutil.which("etcd")) is None:
        return None
    etcd = Path(path).absolute()
    try:
        actual = version_of(etcd)
        if not is_supported(actual):
            raise BuildError(f"{actual} is not supported")
        # Check that the other programs run, too.  The first is etcd itself.
        for name in programs_of(actual)[1:]:
            version_of(etcd.with_name(name))
    except BuildError as refused:
        print_stderr(f"etcd: ignoring {etcd}: {refused}")
        return None
    print_stderr(f"etcd: using {actual} from the PATH ({etcd}) instead of {version}")
    return etcd.parent


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""Puts everything the project needs into .venv, exactly as locked, and the project itself editable.

It runs before .venv exists, so it may import nothing but the standard library.  It is safe to
run twice or from two shells at once; what is there already stays.

It works in three stages, so that `make run` can start its other work early and skip the last one:

    pip        .venv itself
    runtime    the project, and the packages that its executables are built from
    tools      the rest of the lock, for tests and checks
"""

import argparse
import importlib.util
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import debian
from steps import (
    INTERRUPTED,
    ROOT,
    BuildError,
    exclusive_lock,
    print_stderr,
    progress,
    run,
)

VENV = ROOT / ".venv"
PYTHON = VENV / "bin" / "python"
LOCK = ROOT / "requirements.lock"
BUILD_LOCK = ROOT / "packaging" / "build.lock"
EDITABLE_PROJECTS = ["compat/http-parser", "."]
RUNTIME = {"etcd-mesos (pyproject.toml)", "packaging", "pymesos"}
"""The runtime stage installs these and their dependencies.  The lock's comments use these names."""
FETCH_PREFIXES = ("Collecting ", "Processing ")
"""The prefixes of pip's output lines while it fetches packages."""
INSTALL_PREFIXES = ("Building ", "Installing ")
"""The prefixes of pip's output lines after it has fetched all packages."""


def main() -> int:
    stages = {"pip": make_venv, "runtime": install_runtime, "tools": install_tools}
    parser = argparse.ArgumentParser(description="install the project into .venv")
    parser.add_argument("--stage", choices=stages, help="default: all of them")
    only = parser.parse_args().stage
    try:
        with exclusive_lock("venv"):
            for name in [only] if only else stages:
                stages[name]()
    except BuildError as refused:
        print_stderr(f"make venv: {refused}")
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


def make_venv() -> None:
    if venv_python_version() == f"{sys.version_info.major}.{sys.version_info.minor}":
        return
    ensure_ensurepip()
    print_stderr("venv: creating .venv")
    # --clear discards a .venv that is incomplete, or that belongs to another Python.
    run([sys.executable, "-m", "venv", "--clear", str(VENV)])


def venv_python_version() -> str:
    """Return the version of the Python in .venv, or "" if it is missing or has no working pip."""
    if not PYTHON.exists():
        return ""
    probe = "import pip, sys; print('%d.%d' % sys.version_info[:2])"
    result = subprocess.run(
        [PYTHON, "-c", probe], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
    )
    return result.stdout.strip() if result.returncode == 0 else ""


def ensure_ensurepip() -> None:
    """Install ensurepip if it is missing.  Debian ships it in a separate package."""
    if importlib.util.find_spec("ensurepip") is not None:
        return
    version = f"{sys.version_info.major}.{sys.version_info.minor}"
    package = f"python{version}-venv"
    if shutil.which("apt-get") is None:
        raise BuildError(f"Python {version} has no ensurepip: install its venv package")
    print_stderr(f"venv: installing Debian's {package}")
    debian.install(package)


def install_runtime() -> None:
    """Install the project, its build tools and its runtime dependencies into .venv."""
    entries = runtime_entries(LOCK.read_text())
    print_stderr(f"venv: installing {len(entries)} packages for the executables")
    install_locked(BUILD_LOCK)
    with tempfile.NamedTemporaryFile("w", suffix=".lock") as part:
        part.writelines(entries)
        part.flush()
        install_locked(Path(part.name))
    pip_install(*(f"--editable={ROOT / folder}" for folder in EDITABLE_PROJECTS))
    remove_unlocked_packages(locked_names(BUILD_LOCK) | locked_names(LOCK))
    # The scheduler in .venv looks for the executor next to itself, where a wheel installs it.
    executor = PYTHON.with_name("etcd-mesos-executor")
    executor.unlink(missing_ok=True)
    executor.symlink_to(ROOT / "bin" / executor.name)


def install_tools() -> None:
    print_stderr("venv: installing the tools for tests and checks")
    install_locked(LOCK)
    # Compile on all processors, where pip would use one.  Errors are ignored: a file that does not
    # compile fails when it is imported.
    subprocess.run([PYTHON, "-W", "ignore", "-m", "compileall", "-qq", "-j0", VENV / "lib"])


def runtime_entries(lock: str) -> list[str]:
    """Return the lock file's entries for RUNTIME and its dependencies.

    The "# via" comment of an entry lists the packages that depend on it.
    """
    # Map each package's name to its entry: the line "name==version" and the indented lines below.
    entries = {
        entry[1]: entry[0] for entry in re.finditer(r"^([a-z0-9-]+)==.*\n( .*\n)*", lock, re.M)
    }
    wanted = set(RUNTIME)
    pending = list(wanted)
    while pending:
        package = pending.pop()
        for name, text in entries.items():
            needed_by = re.findall(r"# (?:via |  )(.+)", text)
            if package in needed_by and name not in wanted:
                wanted.add(name)
                pending.append(name)
    return [entry for name, entry in entries.items() if name in wanted]


def install_locked(lock: Path) -> None:
    pip_install("--use-pep517", "--require-hashes", "--requirement", str(lock))


def pip_install(*arguments: str) -> None:
    """Run `pip install` in .venv, and show only its progress and errors.  Raises BuildError."""
    pip = [str(PYTHON), "-m", "pip", "install", "--disable-pip-version-check", "--no-deps"]
    # Without isolation the sdists (etcd3, pymesos) are built by the locked setuptools, and not by
    # whatever the registry has today.
    command = [*pip, "--no-build-isolation", "--no-compile", "--progress-bar=off", *arguments]
    output: list[str] = []

    def status_text() -> str:
        if any(line.startswith(INSTALL_PREFIXES) for line in output):
            return "venv: installing"
        return f"venv: {sum(line.startswith(FETCH_PREFIXES) for line in output)} packages fetched"

    with (
        progress(status_text),
        subprocess.Popen(
            command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process,
    ):
        output.extend(process.stdout or ())
    if process.returncode != 0:
        # Skip the output before the first error, such as notices about the machine's pip settings.
        first_error = next((n for n, line in enumerate(output) if "ERROR" in line), 0)
        print_stderr("".join(output[first_error:]).rstrip())
        raise BuildError(f"`{' '.join(command)}` ended with status {process.returncode}")


def locked_names(lock: Path) -> set[str]:
    return set(re.findall(r"^([a-z0-9-]+)==", lock.read_text(), flags=re.MULTILINE))


def remove_unlocked_packages(locked: set[str]) -> None:
    """Uninstall packages that are no longer locked, or their imports would work only here."""
    listing = "import importlib.metadata as m\nfor d in m.distributions(): print(d.name)"
    result = subprocess.run([PYTHON, "-c", listing], stdout=subprocess.PIPE, text=True, check=True)
    installed = {re.sub(r"[-_.]+", "-", name).lower() for name in result.stdout.split()}
    surplus = sorted(installed - locked - {"pip", "etcd-mesos", "http-parser"})
    if surplus:
        run([str(PYTHON), "-m", "pip", "uninstall", "-qq", "--yes", *surplus])


if __name__ == "__main__":
    sys.exit(main())

"""Builds the bed, and runs this folder's stories in private namespaces:

    python -m tests.hosts.run TREE [PYTEST_FLAG]...

TREE is the checkout whose product is installed.  No process, mount or network outlives the run,
however it ends, because the kernel removes them when the namespaces' first process exits.
"""

import fcntl
import os
import platform
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from tests.chaos import apart
from tests.hosts.folders import CACHE, DOWNLOADS, FAILURES, PROJECT
from tests.hosts.media import DEBIANS_PYTHON, build_media
from tests.hosts.shell import CommandFailed, report, run

ISOLATED = ("-m", "tests.hosts.run", "--isolated")
STORY_TIMEOUT_SECONDS = 1800
INTERRUPTED = 130


def is_isolated() -> bool:
    """Return whether this process is in the namespaces that `main` creates."""
    return "\0".join(ISOLATED) in Path("/proc/1/cmdline").read_text()


def blocker(tree: Path) -> str:
    """Return why the bed cannot run, or "" if it can."""
    if os.geteuid() != 0:
        return "it needs root"
    if platform.machine() != "x86_64" or not (DOWNLOADS / "mesos/libmesos.so").exists():
        return "it needs Apache Mesos, which runs only on x86-64: see `make mesos`"
    if sys.version_info[:2] != (3, 15) or sys.base_prefix == "/usr":
        return "it needs a Python 3.15 in a folder of its own, which the machines get a copy of"
    if not DEBIANS_PYTHON.exists():
        return f"it needs {DEBIANS_PYTHON}, to build the release from which the upgrade starts"
    if not (tree / "bin/etcd-mesos-ctl").exists():
        return f"run `make` in {tree} first"
    missing = [program for program in ("debootstrap", "gcc") if not shutil.which(program)]
    return f"there is no {missing[0]}" if missing else apart.namespaces_blocker()


def run_stories(flags: list[str]) -> None:
    """Mount private file systems for the machines, and replace this process with pytest."""
    for kind, folder in (("tmpfs", "/run"), ("sysfs", "/sys"), ("cgroup2", "/sys/fs/cgroup")):
        run("mount", "-t", kind, kind, folder)
    defaults = ["--no-retry", "--verbose", "--capture=no", f"--timeout={STORY_TIMEOUT_SECONDS}"]
    command = [sys.executable, "-m", "pytest", Path(__file__).parent, "--tb=short", *defaults]
    os.execv(sys.executable, [*command, *flags])  # noqa: S606 - a trusted command


def main(tree: Path, flags: list[str]) -> int | str:
    if reason := blocker(tree):
        return f"test-hosts: {reason}"
    CACHE.mkdir(exist_ok=True)
    with (CACHE / "run.lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return "test-hosts: another run uses this checkout's bed"
        environment = os.environ | {"PYTHONPATH": str(PROJECT / "packaging")}
        images = [sys.executable, "-m", "tests.hosts.images"]
        if status := subprocess.call(images, env=environment, stdout=subprocess.DEVNULL):
            return status
        report(f"building the wheel of {tree}")
        build_media(tree)
        shutil.rmtree(FAILURES, ignore_errors=True)
        # Ctrl-C also reaches pytest, which switches the machines off.  Wait for that.
        signal.signal(signal.SIGINT, lambda *_: None)
        unshare = ("setpriv", "--pdeathsig", "KILL", *apart.unshare(), "--cgroup")
        return subprocess.call([*unshare, sys.executable, *ISOLATED, *flags])


if __name__ == "__main__":
    if is_isolated():
        apart.run(lambda: run_stories(sys.argv[2:]))
    try:
        sys.exit(main(Path(sys.argv[1]).resolve(), sys.argv[2:]))
    except CommandFailed as error:
        sys.exit(f"test-hosts: {error}")
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)

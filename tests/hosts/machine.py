"""One machine: a Debian under systemd-nspawn, with its own disk, accounts, name and processes."""

import contextlib
import hashlib
import os
import shutil
import subprocess
from pathlib import Path

from tests.hosts import services
from tests.hosts.folders import CACHE, DISKS, IMAGES
from tests.hosts.layout import Host, Role
from tests.hosts.shell import TIMEOUT_SECONDS, run, wait_for, write_file
from tests.support.mesos_aborts import aborts_in

CGROUP = Path("/sys/fs/cgroup/etcd-mesos-" + hashlib.sha256(bytes(CACHE)).hexdigest()[:8])
"""The parent of the machines' cgroups.  Each checkout has its own."""

_LIBRARIES = IMAGES / "base/usr/lib/x86_64-linux-gnu"
_NSPAWN = (
    # It comes from the image, so that the real machine needs no systemd.
    *(_LIBRARIES / "ld-linux-x86-64.so.2", "--library-path", f"{_LIBRARIES}:{_LIBRARIES}/systemd"),
    IMAGES / "base/usr/bin/systemd-nspawn",
    *("--quiet", "--boot", "--register=no", "--keep-unit", "--console=passive"),
    *("--resolv-conf=off", "--timezone=off", "--link-journal=no"),
)
_LOGIN_ENVIRONMENT = ("HOME=/root", "LANG=C.UTF-8", "TERM=dumb", services.NO_METADATA_LOOKUP)
_CONSENT = "ETCD_MESOS_YES=true"
"""This stands for the operator's answer at the terminal."""


class Machine:
    """A machine with a new disk.  `Bed` switches it on and off."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.name = host.name
        self.zone = host.zone
        self._folder = DISKS / host.name
        self._root = self._folder / "root"
        self._cgroup = CGROUP / host.name
        self._nspawn: subprocess.Popen[bytes] | None = None
        self._known_aborts: set[str] = set()
        for name in ("changes", "work", "root"):
            (self._folder / name).mkdir(parents=True)
        layers = ":".join(str(IMAGES / layer) for layer in services.LAYERS[host.role])
        options = f"lowerdir={layers},upperdir={self._folder}/changes,workdir={self._folder}/work"
        run("mount", "-t", "overlay", "-o", options, host.name, self._root)
        services.configure(host, self._root)

    def __repr__(self) -> str:
        return self.name

    @property
    def is_on(self) -> bool:
        return self._nspawn is not None

    def path(self, path: str) -> Path:
        """Return where a file of this machine is.  That also works while the machine is off."""
        return self._root / path.lstrip("/")

    def run(self, script: str, stdin: str = "", timeout: float = TIMEOUT_SECONDS) -> str:
        """Run `script` in a login shell of root, and return its stdout.

        Raises CommandFailed at the first command that fails, and with status 124 after `timeout`.
        """
        __tracebackhide__ = True
        assert self.is_on, f"{self.name} is off"
        enter = ("nsenter", f"--target={self._init_pid()}", "--all", "--root", "--wd")
        shell = ("bash", "--login", "-c", f"set -e -o pipefail; cd\n{script}")
        environment = ("env", "-i", *_LOGIN_ENVIRONMENT, _CONSENT)
        command = (*enter, *environment, "timeout", "-k", 5, timeout, *shell)
        return run(*command, stdin=stdin, label=f"[{self.name}] {script}")

    def boot(self) -> None:
        """Start systemd in the host's network namespace, which must exist."""
        self._cgroup.mkdir(parents=True)
        mounts = services.read_only_mounts(self.host.role)
        command = [
            *("sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', self._cgroup, *_NSPAWN),
            *(f"--machine={self.name}", f"--directory={self._root}"),
            f"--network-namespace-path=/run/netns/{self.name}",
            *(f"--bind-ro={source}:{target}" for target, source in mounts.items()),
        ]
        with (self._folder / "console.log").open("a") as console:
            self._nspawn = subprocess.Popen(
                command,
                env={"PATH": os.environ["PATH"], "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1"},
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
            )

    def wait_until_booted(self) -> None:
        def has_booted() -> bool:
            console = (self._folder / "console.log").read_text()
            assert self._nspawn.poll() is None, f"{self.name} did not boot: {console}"
            return bool(self._init_pid() and self.run("systemctl is-active basic.target"))

        wait_for(has_booted, f"{self.name} boots")

    def kill(self) -> None:
        """Send SIGKILL to all processes of the machine."""
        (self._cgroup / "cgroup.kill").write_text("1")

    def wait_until_off(self) -> None:
        """Wait for the killed processes, and remove what systemd-nspawn has left behind."""
        self._nspawn.wait()
        self._nspawn = None
        events = self._cgroup / "cgroup.events"
        wait_for(lambda: "populated 0" in events.read_text(), f"{self.name} is off")
        remove_cgroup(self._cgroup)
        shutil.rmtree(f"/run/systemd/nspawn/propagate/{self.name}", ignore_errors=True)

    def journal(self, *options: str) -> str:
        """Return the journal of all boots.  That also works while the machine is off."""
        return run("chroot", self._root, "journalctl", "--directory=/var/log/journal", *options)

    def take_aborts(self) -> list[str]:
        """Return how its Mesos master or agent has aborted since the last call."""
        if self.host.role not in (Role.MASTER, Role.AGENT):
            return []
        lines = aborts_in(self.journal("--identifier=mesosd", "--output=cat", "--all"))
        new = [line for line in lines if line not in self._known_aborts]
        self._known_aborts.update(new)
        return [f"Mesos aborted on {self.name}: {line}" for line in new]

    def save_logs(self, folder: Path) -> None:
        """Write the journal, and the logs in the sandboxes, to `folder`."""
        write_file(folder / f"{self.name}.log", self.journal("--output=short-precise"))
        sandboxes = "**/slaves/*/frameworks/*/executors/*/runs/*-*/std*"
        for log in self.path("/var/lib/mesos").glob(sandboxes):
            shutil.copy(log, folder / f"{self.name}.{log.parents[2].name}.{log.name}")

    def delete(self) -> None:
        run("umount", "--lazy", self._root)
        shutil.rmtree(self._folder)

    def _init_pid(self) -> str:
        """Return the process ID of the machine's systemd, or "" before it has started."""
        with contextlib.suppress(FileNotFoundError):
            pids = (self._cgroup / "payload/init.scope/cgroup.procs").read_text().split()
            return min(pids, key=int, default="")
        return ""


def remove_cgroup(cgroup: Path) -> None:
    """Remove a cgroup without processes, and all below it.  It need not exist."""
    for folder, _, _ in os.walk(cgroup, topdown=False):
        os.rmdir(folder)

"""Runs a release to write a backup repository for tests/data.

    python -m tests.released.write_repository BUILT_CHECKOUT ETCD_FOLDER NEW_FOLDER

NEW_FOLDER gets the target (`shop/`), its private key, and `moments.json` with etcd's answers to a
client after each write.
"""

import json
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.age_keys import Key
from tests.support.free_ports import block_of_ports, free_port
from tests.support.waiting import until


@contextmanager
def running(*command: object) -> Iterator[None]:
    with subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.send_signal(signal.SIGINT)


def output(*command: object) -> str:
    result = subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, text=True, check=True)
    return result.stdout.strip()


class Site:
    """Runs the release's programs, with one scheduler at a time, and records etcd's contents."""

    def __init__(self, checkout: Path, etcd: Path, work: Path) -> None:
        self.bin, self.etcd, self.work = checkout / "bin", etcd, work
        self.admin_port, self.master_port = free_port(), free_port()  # Mesos takes the next, too
        self.key, self.token = Key.new(), work / "token"
        self.token.touch(0o600)
        self.token.write_text(secrets.token_hex())
        self.moments: list[dict] = []

    def mesos(self, first_port: int):
        flags = ("-mesos-only", "-agents=2", "-agent-port=0", f"-master-port={self.master_port}")
        flags += (f"-first-port={first_port}", f"-work-dir={self.work}/mesos")
        return running(self.bin / "etcd-mesos-local", *flags)

    def scheduler(self, framework: str, *flags: str):
        return running(
            self.bin / "etcd-mesos-scheduler",
            *(f"-master=127.0.0.1:{self.master_port}", f"-etcd-bin={self.etcd}/etcd"),
            *("-cluster-name=shop", "-cluster-size=1", f"-framework-name={framework}"),
            *(f"-admin-port={self.admin_port}", f"-admin-token-file={self.token}"),
            *("-sandbox-cpu-limit=0.5", "-sandbox-mem-limit=256", "-sandbox-disk-limit=1024"),
            *(f"-zk-framework-persist=file://{self.work}/{framework}", "-artifact-port=0"),
            *(f"-backup-url=file://{self.work}/store", f"-backup-public-key={self.key.public}"),
            f"-artifact-dir={self.work}/programs",  # or its note would be in the home folder
            f"-backup-private-key-file={self.key.saved(self.work / 'key')}",
            *flags,
        )

    def ctl(self, *arguments: str) -> str:
        flags = (f"-admin=127.0.0.1:{self.admin_port}", f"-token-file={self.token}")
        return output(self.bin / "etcd-mesos-ctl", *flags, *arguments)

    def etcdctl(self, *arguments: object) -> str:
        return output(self.etcd / "etcdctl", f"--endpoints={self.ctl('endpoints')}", *arguments)

    def write(self, *arguments: str) -> int:
        """Write with etcdctl, record all keys with the time, and return the revision.

        The pauses keep each recorded time well away from all writes.
        """
        self.etcdctl(*arguments)
        time.sleep(1)
        response = json.loads(self.etcdctl("get", "", "--prefix", "-w", "json"))
        self.moments.append({"time": round(time.time(), 3), **response})
        time.sleep(2)
        return response["header"]["revision"]

    def wait_for_logs(self, count: int) -> None:
        until(lambda: len(list(self.work.glob("store/shop/*.log"))) >= count, "a log")


def write_timelines(site: Site) -> None:
    """Write to a new cluster, again after a rollback, and again in a restored successor."""
    with site.scheduler("production"):
        site.wait_for_logs(1)
        site.write("put", "/orders/1", "new")
        site.write("put", "/orders/2", "new")
        site.etcdctl("compact", site.write("put", "/orders/1", "paid"))
        site.ctl("backup", "now", "-wait")
        site.wait_for_logs(2)
        lease = site.etcdctl("lease", "grant", 3600).split()[1]
        before_mistake = site.write("put", "/lock", "held", f"--lease={lease}")
        site.write("del", "/orders/", "--prefix")
        site.write("put", "/orders/3", "undone by the restore")
        site.ctl("restore", f"-at={before_mistake}", "-over-living", "-wait", "-yes")
        until(lambda: list(site.work.glob("store/shop/*-g2-*.log")), "a new log")
        site.write("put", "/orders/2", "paid")
        site.write("lease", "revoke", lease)
        site.write("put", "/orders/4", "new")
    logs = len(list(site.work.glob("store/shop/*.log")))
    with site.scheduler("successor", f"-restore-from=file://{site.work}/store/shop/latest"):
        site.wait_for_logs(logs + 1)
        site.write("put", "/orders/4", "paid")
        site.write("del", "/orders/1")


def main(checkout: Path, etcd: Path, folder: Path) -> None:
    with tempfile.TemporaryDirectory() as work:
        site = Site(checkout, etcd, Path(work))
        with block_of_ports() as first_port, site.mesos(first_port):
            write_timelines(site)
        shutil.copytree(site.work / "store", folder)
    (folder / "test-only.key").write_text(f"# Protects only this test data.\n{site.key.private}\n")
    lines = ",\n".join(map(json.dumps, site.moments))
    (folder / "moments.json").write_text(f"[\n{lines}\n]\n")


if __name__ == "__main__":
    main(*(Path(argument).resolve() for argument in sys.argv[1:]))

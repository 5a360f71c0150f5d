#!/usr/bin/env python3
"""Builds a Debian and Ubuntu package into dist/, with the executables, systemd units and a user.

No service starts automatically, because each first needs the addresses of Mesos and ZooKeeper.
"""

import argparse
import runpy
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from versioning import write_version

from steps import ROOT, BuildError, print_stderr, run

SOURCE = ROOT / "packaging" / "deb"
UNITS = ROOT / "etcdmesos" / "deployment" / "systemd.py"
PROGRAMS = ("scheduler", "executor", "proxy", "ctl")
CONTROL = """\
Package: etcd-mesos
Version: {version}
Architecture: {architecture}
Maintainer: etcd-mesos maintainers
Section: admin
Priority: optional
Depends: adduser
Recommends: etcd-server, etcd-client
Description: runs an etcd cluster on Apache Mesos and keeps it alive
 A scheduler for Mesos that replaces dead members, survives the loss of a
 majority, takes backups, and hands over to another scheduler.
"""


def main() -> int:
    parser = argparse.ArgumentParser(description="build a Debian package")
    parser.add_argument("--into", type=Path, default=ROOT / "dist", metavar="FOLDER")
    folder = parser.parse_args().into.resolve()
    try:
        if shutil.which("dpkg-deb") is None:
            raise BuildError("needs dpkg-deb, which Debian and Ubuntu have")
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory() as tree:
            fill_package_tree(Path(tree))
            # The files belong to root, regardless of who builds.  The executables are mostly
            # compressed already.
            compression = ("-Zgzip", "-z1")
            run(["dpkg-deb", "--root-owner-group", *compression, "--build", tree, str(folder)])
    except (BuildError, OSError) as refused:
        print_stderr(f"make deb: {refused}")
        return 1
    return 0


def fill_package_tree(tree: Path) -> None:
    """Put the package's files into `tree`, at the paths where they will be installed."""
    tree.chmod(0o755)
    for program in PROGRAMS:
        install_file(
            ROOT / "bin" / f"etcd-mesos-{program}",
            tree / "usr/bin" / f"etcd-mesos-{program}",
            0o755,
        )
    units = tree / "lib/systemd/system"
    units.mkdir(parents=True)
    for name, text in runpy.run_path(str(UNITS))["debian_units"]().items():
        (units / name).write_text(text)
        (units / name).chmod(0o644)
    install_file(SOURCE / "default", tree / "usr/share/etcd-mesos/default")
    for script in ("postinst", "prerm", "postrm"):
        install_file(SOURCE / script, tree / "DEBIAN" / script, 0o755)
    install_file(ROOT / "LICENSE", tree / "usr/share/doc/etcd-mesos/copyright")
    (tree / "DEBIAN/control").write_text(
        CONTROL.format(
            version=write_version(), architecture=command_output("dpkg", "--print-architecture")
        )
    )


def install_file(source: Path, target: Path, mode: int = 0o644) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, target)
    target.chmod(mode)


def command_output(*command: str) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


if __name__ == "__main__":
    sys.exit(main())

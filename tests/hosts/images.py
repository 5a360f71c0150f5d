"""Builds the layers of the machines' disks from Debian's packages and the Python that runs this.

    PYTHONPATH=packaging python -m tests.hosts.images

A layer is built again when this file changes, or a file that the layer contains.  No layer
contains the product.
"""

import hashlib
import shutil
import sys
import tempfile
from functools import partial
from pathlib import Path

from debian import apt_blocker, debian_mirror, set_up_private_apt, unpack
from steps import BuildError, print_fetched, print_stderr, progress
from tests.hosts.folders import DOWNLOADS, IMAGES, PROJECT
from tests.hosts.shell import CommandFailed, run, write_file

SUITE = "bookworm"
BASE_PACKAGES = (
    *("systemd", "systemd-sysv", "systemd-container", "dbus", "procps", "iproute2"),
    *("openssh-server", "openssh-client", "rsync", "curl", "jq"),
)
MASKED_UNITS = (
    *("apt-daily.timer", "apt-daily-upgrade.timer", "e2scrub_all.timer", "fstrim.timer"),
    *("console-getty.service", "systemd-logind.service"),
)
ZOOKEEPER_PACKAGES = [
    *("openjdk-17-jre-headless", "libzookeeper-java", "libslf4j-java"),
    *("libdropwizard-metrics-java", "libsnappy-java", "libcommons-cli-java"),
]
JARS = (
    *("zookeeper", "zookeeper-jute", "slf4j-api", "slf4j-simple"),
    *("metrics-core", "snappy-java", "commons-cli"),
)
MESOSD = Path(__file__).with_name("mesosd.c")
STAND_INS = {
    "mesos-containerizer": PROJECT / "etcdmesos/local_mesos/apache/containerizer.py",
    "mesos-executor": PROJECT / "etcdmesos/local_mesos/apache/command_executor.py",
    "mesos-fetcher": PROJECT / "etcdmesos/local_mesos/fetching.py",
}
"""The programs of Mesos that its library lacks, and the scripts that replace them."""


def build_base(root: Path, scratch: Path) -> None:
    """Install a minimal Debian, on which root can log in to every other machine with ssh."""
    include = f"--include={','.join(BASE_PACKAGES)}"
    # The mounts of debootstrap vanish with the namespace, even if it is interrupted.
    isolated = ("unshare", "--mount", "--pid", "--fork", "--kill-child")
    run(*isolated, "debootstrap", "--variant=minbase", include, SUITE, root, debian_mirror())
    shutil.rmtree(root / "var/cache/apt/archives")
    ssh = root / "root/.ssh"
    ssh.mkdir(mode=0o700, exist_ok=True)
    run(
        "chroot", root, "ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", "/root/.ssh/id_ed25519"
    )
    (ssh / "id_ed25519.pub").rename(ssh / "authorized_keys")
    write_file(ssh / "config", "StrictHostKeyChecking no\nLogLevel error\n")
    for name in ("resolv.conf", "machine-id"):
        write_file(root / "etc" / name, "")
    for unit in MASKED_UNITS:
        (root / "etc/systemd/system" / unit).symlink_to("/dev/null")


def build_python(root: Path, scratch: Path) -> None:
    """Add the command python3.15, where the production page puts it."""
    copy_python(root / "opt/python3.15")
    (root / "usr/local/bin").mkdir(parents=True)
    (root / "usr/local/bin/python3.15").symlink_to("/opt/python3.15/bin/python3.15")


def copy_python(target: Path) -> None:
    """Copy this Python without its packages, because Debian 12 has no Python 3.15."""
    unwanted = shutil.ignore_patterns("site-packages", "test")
    shutil.copytree(sys.base_prefix, target, symlinks=True, ignore=unwanted)
    # Without byte code, each launch of a task would compile the standard library.
    run(sys.executable, "-m", "compileall", "-q", target / "lib/python3.15")


def download_debians_python(root: Path, scratch: Path) -> None:
    """Download the packages that python3-venv adds to the base layer, for the upgrade story."""
    apt = set_up_private_apt(SUITE, scratch / "apt")
    shutil.copy(IMAGES / "base/var/lib/dpkg/status", scratch / "apt/status")
    options = ("-y", "--download-only", "--no-install-recommends")
    run("apt-get", *apt, "install", *options, "python3-venv")
    for package in (scratch / "apt/cache/archives").glob("*.deb"):
        shutil.move(package, root)


def build_zookeeper(root: Path, scratch: Path) -> None:
    """Unpack ZooKeeper and Java, and add the commands zkjava and zkCli.sh."""
    unpack_packages(ZOOKEEPER_PACKAGES, root, scratch)
    class_path = ":".join(f"/usr/share/java/{jar}.jar" for jar in JARS)
    java = "/usr/lib/jvm/java-17-openjdk-amd64/bin/java -Xmx96m -XX:+UseSerialGC"
    commands = {
        "zkjava": f"{java} -XX:TieredStopAtLevel=1 -cp {class_path}",
        "zkCli.sh": "zkjava -Dorg.slf4j.simpleLogger.defaultLogLevel=error"
        " org.apache.zookeeper.ZooKeeperMain",
    }
    for name, command in commands.items():
        write_file(root / "usr/local/bin" / name, f'#!/bin/sh\nexec {command} "$@"\n', 0o755)


def build_mesos(root: Path, scratch: Path) -> None:
    """Compile mesosd, and add the stand-ins with a Python that is on no PATH."""
    programs = root / "opt/mesos/bin"
    for name, source in STAND_INS.items():
        first_line = "#!/opt/mesos/python/bin/python3.15 -IS\n"
        write_file(programs / name, first_line + source.read_text(), 0o755)
    copy_python(root / "opt/mesos/python")
    # The library is a binding for Python 2.  It loads only if that Python's symbols exist.
    undefined = run("nm", "-Du", "--format=just-symbols", DOWNLOADS / "mesos/libmesos.so").split()
    unused = "".join(f"char {name}[512];\n" for name in undefined if name.startswith(("Py", "_Py")))
    write_file(scratch / "unused.c", unused)
    run("gcc", "-O1", "-w", "-rdynamic", "-o", programs / "mesosd", MESOSD, scratch / "unused.c")


def build_prometheus(root: Path, scratch: Path) -> None:
    unpack_packages(["prometheus"], scratch / "package", scratch)
    (root / "usr/local/bin").mkdir(parents=True)
    shutil.copy(scratch / "package/usr/bin/prometheus", root / "usr/local/bin")


def unpack_packages(packages: list[str], root: Path, scratch: Path) -> None:
    root.mkdir(parents=True, exist_ok=True)
    unpack(set_up_private_apt(SUITE, scratch / "apt"), packages, root)
    for package in root.glob("*.deb"):
        package.unlink()


LAYERS = {
    "base": (build_base, ()),
    "python": (build_python, (sys.executable,)),
    "debians-python": (download_debians_python, ()),
    "zookeeper": (build_zookeeper, ()),
    "prometheus": (build_prometheus, ()),
    "mesos": (build_mesos, (sys.executable, MESOSD, *STAND_INS.values())),
}
"""The function that builds each layer, and the files that go into it."""


def ensure_layer(name: str) -> None:
    """Build a layer unless it is up to date."""
    build, sources = LAYERS[name]
    digest = hashlib.sha256(b"".join(Path(path).read_bytes() for path in (__file__, *sources)))
    root = IMAGES / name
    stamp = IMAGES / f"{name}.built"
    if root.exists() and stamp.exists() and stamp.read_text() == digest.hexdigest():
        return
    if reason := apt_blocker():
        raise BuildError(reason)
    stamp.unlink(missing_ok=True)
    shutil.rmtree(root, ignore_errors=True)
    root.mkdir(parents=True)
    print_stderr(f"hosts: building the image {name}")
    with tempfile.TemporaryDirectory(dir=IMAGES) as scratch, progress(partial(str, name)):
        build(root, Path(scratch))
    stamp.write_text(digest.hexdigest())


def ensure_images() -> Path:
    try:
        for name in LAYERS:
            ensure_layer(name)
    except CommandFailed as error:
        raise BuildError(str(error)) from None
    return IMAGES


if __name__ == "__main__":
    sys.exit(print_fetched("images", ensure_images))

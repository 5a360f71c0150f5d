#!/usr/bin/env python3
"""Puts what tests need beside etcd and Mesos into .cache/, and prints its folder.

    fetch_for_tests.py promtool|released|roots|swift|zookeeper

Debian's packages are unpacked there, without root and without installing anything.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from debian import private_apt, unpack, why_no_apt, with_dependencies
from steps import CACHE, ROOT, Refused, fetching, print_fetched, run, say

MACHINES = CACHE / "roots"
PROMTOOL = CACHE / "promtool"
RELEASED = CACHE / "released"
# Resolved: the scripts in an environment name it by its path.
SWIFT = (CACHE / "swift").resolve()
ZOOKEEPER = CACHE / "zookeeper"

ROOTS = {
    "debian-11": ("bullseye", ["base-files", "bash", "coreutils", "dash", "libc-bin", "tar"]),
    "busybox": ("bookworm", ["busybox-static"]),
}
ACCOUNTS = "root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/nonexistent:/bin/sh\n"


def roots() -> Path:
    """What is / on two machines without Python.

        debian-11   bare: its C library is older than what today's programs ask for
        busybox     one static program, and no C library at all

    Tests have agents start members in them.
    """
    if MACHINES.exists():
        return MACHINES
    if (reason := why_no_apt()) is not None:
        raise Refused(f"{reason}: tests that need machines without Python are skipped")
    # We hold the lock, so what lies half done is from a run that was interrupted.
    for left_over in CACHE.glob(".roots-*"):
        shutil.rmtree(left_over)
    partial = Path(tempfile.mkdtemp(prefix=".roots-", dir=CACHE))
    try:
        with fetching("roots", partial):
            for name, (suite, packages) in ROOTS.items():
                say(f"roots: fetching {name} from Debian {suite}")
                apt = private_apt(suite, partial / f"apt-{name}")
                wanted = with_dependencies(apt, packages) if name != "busybox" else packages
                fill_root(partial / "ready" / name, apt, wanted)
        (partial / "ready").rename(MACHINES)
    finally:
        shutil.rmtree(partial)
    return MACHINES


def fill_root(root: Path, apt: list[str], packages: list[str]) -> None:
    """What an installation does beside unpacking is not needed, but for these."""
    root.mkdir(parents=True)
    unpack(apt, packages, root)
    for package_file in root.glob("*.deb"):
        package_file.unlink()
    for name in ("dev", "etc", "proc", "tmp"):
        (root / name).mkdir(exist_ok=True)
    (root / "etc" / "passwd").write_text(ACCOUNTS)
    if not (root / "bin" / "sh").exists():
        (root / "bin" / "sh").symlink_to("busybox")


LOCK = ROOT / "packaging" / "swift.lock"


def swift() -> Path:
    """OpenStack Swift, an S3 server that checks credentials, in an environment of its own.

    Everything is taken as packaging/swift.lock has it, wheels alone.  That is made with

        printf 'swift>=2.38\\n' | uv pip compile --universal --python-version 3.11 \\
            --generate-hashes --no-emit-index-url --no-header - --output-file packaging/swift.lock
    """
    installed = SWIFT / "installed.lock"
    if installed.is_file() and installed.read_bytes() == LOCK.read_bytes():
        return SWIFT
    shutil.rmtree(SWIFT, ignore_errors=True)
    say("swift: an S3 server for tests")
    # In its place from the beginning: an environment cannot be moved.  What is half done has no
    # copy of the lock in it.
    run([sys.executable, "-m", "venv", "--clear", str(SWIFT)])
    pip = [str(SWIFT / "bin" / "python"), "-m", "pip", "install", "-qq", "--no-deps"]
    run(
        [
            *pip,
            *("--disable-pip-version-check", "--only-binary", ":all:"),
            *("--require-hashes", "--requirement", str(LOCK)),
        ]
    )
    with tempfile.NamedTemporaryFile(dir=SWIFT, delete=False) as copy:
        copy.write(LOCK.read_bytes())
    Path(copy.name).replace(installed)
    return SWIFT


SUITE = "bookworm"
PACKAGES = ["libzookeeper-java", "libslf4j-java", "libdropwizard-metrics-java", "libsnappy-java"]
"""Of libzookeeper-java's dependencies those that a server loads with its admin server off."""
JARS = ["zookeeper", "zookeeper-jute", "slf4j-api", "slf4j-simple", "metrics-core", "snappy-java"]
INSTALLED = Path("/usr/share/java")
JAVA_PACKAGE = "openjdk-17-jre-headless"
VERSION_LIMIT = 30.0
"""Seconds that the new server may take to say its version."""


def zookeeper() -> Path:
    """A ZooKeeper server.

        lib/*.jar   the class path
        java        the Java that runs it

    What is installed here is taken as it is.  A server of Debian 12 needs four packages of jars,
    and a Java when there is none on PATH.
    """
    if (ZOOKEEPER / "lib").is_dir() and (ZOOKEEPER / "java").exists():
        return ZOOKEEPER
    # We hold the lock, so what lies half done is from a run that was interrupted.
    for left_over in CACHE.glob(".zookeeper-*"):
        shutil.rmtree(left_over)
    shutil.rmtree(ZOOKEEPER, ignore_errors=True)
    partial = Path(tempfile.mkdtemp(prefix=".zookeeper-", dir=CACHE))
    try:
        lay_out(partial / "ready", partial)
        (partial / "ready").rename(ZOOKEEPER)
    finally:
        shutil.rmtree(partial)
    return ZOOKEEPER


def lay_out(ready: Path, partial: Path) -> None:
    """Lay out the folder in `ready`; downloads lie in `partial`."""
    java = shutil.which("java")
    jars = [INSTALLED / f"{name}.jar" for name in JARS]
    packages = [] if all(jar.exists() for jar in jars) else list(PACKAGES)
    if java is None:
        packages.append(JAVA_PACKAGE)
    (ready / "lib").mkdir(parents=True)
    if packages:
        download(packages, ready / "debian", partial)
    for jar in jars:
        unpacked = ready / "debian" / jar.relative_to("/")
        link(ready / "lib" / jar.name, unpacked if PACKAGES[0] in packages else jar)
    link(ready / "java", Path(java) if java else unpacked_java(ready / "debian"))
    check(ready)


def download(packages: list[str], folder: Path, partial: Path) -> None:
    if (reason := why_no_apt()) is not None:
        raise Refused(f"{reason}; install the packages zookeeper and {JAVA_PACKAGE} instead")
    say(f"zookeeper: fetching {', '.join(packages)} from Debian {SUITE}")
    folder.mkdir()
    unpack(private_apt(SUITE, partial / "apt"), packages, folder)
    for package_file in folder.glob("*.deb"):
        package_file.unlink()


def unpacked_java(folder: Path) -> Path:
    """The java in `folder`, its settings found there and not in /etc."""
    for home in (folder / "usr" / "lib" / "jvm").glob("java-17-openjdk-*"):
        for path in home.rglob("*"):
            if path.is_symlink() and (target := Path(os.readlink(path))).is_absolute():
                path.unlink()
                link(path, folder / target.relative_to("/"))
        return home / "bin" / "java"
    raise Refused(f"{JAVA_PACKAGE} holds no Java 17")


def link(path: Path, target: Path) -> None:
    """A symbolic link; relative within the folder, which is moved when it is ready."""
    inside = target.is_relative_to(CACHE)
    path.symlink_to(os.path.relpath(target, path.parent) if inside else target)


def check(ready: Path) -> None:
    """Refuse what does not run here."""
    command = [
        str(ready / "java"),
        "-cp",
        f"{ready}/lib/*",
        "org.apache.zookeeper.version.VersionInfoMain",
    ]
    try:
        answer = subprocess.run(
            command, capture_output=True, text=True, timeout=VERSION_LIMIT, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Refused(f"its java does not run on this machine: {error}") from None
    if answer.returncode != 0 or "ZooKeeper, version" not in answer.stdout:
        complaint = ((answer.stderr + answer.stdout).strip().splitlines() or ["no output"])[0]
        raise Refused(f"it does not run on this machine: {complaint}")


def promtool() -> Path:
    """Return the folder of Prometheus' `promtool`, which tests the alert rules.

    Debian's package is only unpacked, because installing it would start a Prometheus server.
    """
    if installed := shutil.which("promtool"):
        return Path(installed).parent
    if (PROMTOOL / "promtool").exists():
        return PROMTOOL
    if (reason := why_no_apt()) is not None:
        raise Refused(f"{reason}; put promtool on your PATH instead")
    say(f"promtool: fetching prometheus from Debian {SUITE}")
    PROMTOOL.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=PROMTOOL) as name:
        partial = Path(name)
        unpack(private_apt(SUITE, partial / "apt"), ["prometheus"], partial)
        (partial / "usr" / "bin" / "promtool").rename(PROMTOOL / "promtool")
    return PROMTOOL


RELEASE = "4a3379c246567ca9572a122aff4cc134f5f8d15c"
REFUSED, ACCEPTED = "digest[6] & 0x0F | 0x80", "digest[6] & 0x0F | 0x50"


def released() -> Path:
    """The executables of the released version, built out of this repository's history.

    One digit in them is mended: Apache Mesos refuses the UUIDs of their status updates.
    """
    bin_folder = RELEASED / "bin"
    if (bin_folder / "etcd-mesos-proxy").exists():  # the last one to be built
        return bin_folder
    if shutil.which("git") is None:
        raise Refused("needs git, to take the released version out of the history")
    archive = subprocess.run(["git", "archive", RELEASE], cwd=ROOT, capture_output=True)
    if archive.returncode != 0:
        raise Refused(f"commit {RELEASE[:7]} is not here: git fetch --unshallow")
    RELEASED.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x"], cwd=RELEASED, input=archive.stdout, check=True)
    reports = RELEASED / "etcdmesos" / "executor" / "reports.py"
    reports.write_text(reports.read_text().replace(REFUSED, ACCEPTED))
    say("building the released version, for tests")
    # What make tells the makes that it starts is about our Makefile.
    env = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
    run(["make", "--silent", "all"], env=env, cwd=RELEASED)
    return bin_folder


FETCHED = {fetch.__name__: fetch for fetch in (promtool, released, roots, swift, zookeeper)}

if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1] not in FETCHED:
        sys.exit(f"usage: {sys.argv[0]} {'|'.join(FETCHED)}")
    sys.exit(print_fetched(sys.argv[1], FETCHED[sys.argv[1]]))

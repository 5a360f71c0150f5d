"""Fetches the servers and other programs that `make test-all` needs into .cache/.

Debian's packages are unpacked there, without root and without installing anything.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from debian import apt_blocker, set_up_private_apt, unpack, with_dependencies
from steps import CACHE, ROOT, BuildError, download_progress, print_stderr, run

ROOTS_FOLDER = CACHE / "roots"
PROMTOOL = CACHE / "promtool"
# Resolved, because the scripts in a virtual environment contain its path.
SWIFT = (CACHE / "swift").resolve()
ZOOKEEPER = CACHE / "zookeeper"

ROOTS = {
    "debian-11": ("bullseye", ["base-files", "bash", "coreutils", "dash", "libc-bin", "tar"]),
    "busybox": ("bookworm", ["busybox-static"]),
}
ACCOUNTS = "root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/nonexistent:/bin/sh\n"


def roots() -> Path:
    """Return the folder with two root file systems that have no Python, fetching them if needed.

        debian-11   a minimal system, whose C library is older than current programs require
        busybox     one static program, and no C library at all

    In tests, agents start members in these file systems.
    """
    if ROOTS_FOLDER.exists():
        return ROOTS_FOLDER
    if (reason := apt_blocker()) is not None:
        raise BuildError(f"{reason}: tests that need machines without Python are skipped")
    # We hold the lock, so any partial folder was left by an interrupted run.
    for left_over in CACHE.glob(".roots-*"):
        shutil.rmtree(left_over)
    partial = Path(tempfile.mkdtemp(prefix=".roots-", dir=CACHE))
    try:
        with download_progress("roots", partial):
            for name, (suite, packages) in ROOTS.items():
                print_stderr(f"roots: fetching {name} from Debian {suite}")
                apt = set_up_private_apt(suite, partial / f"apt-{name}")
                wanted = with_dependencies(apt, packages) if name != "busybox" else packages
                fill_root(partial / "ready" / name, apt, wanted)
        (partial / "ready").rename(ROOTS_FOLDER)
    finally:
        shutil.rmtree(partial)
    return ROOTS_FOLDER


def fill_root(root: Path, apt: list[str], packages: list[str]) -> None:
    """Unpack `packages` into `root`, and add the standard folders, /etc/passwd and /bin/sh."""
    root.mkdir(parents=True)
    unpack(apt, packages, root)
    for package_file in root.glob("*.deb"):
        package_file.unlink()
    for name in ("dev", "etc", "proc", "tmp"):
        (root / name).mkdir(exist_ok=True)
    (root / "etc" / "passwd").write_text(ACCOUNTS)
    if not (root / "bin" / "sh").exists():
        (root / "bin" / "sh").symlink_to("busybox")


SWIFT_LOCK = Path(__file__).with_name("swift.lock")


def swift() -> Path:
    """Return a virtual environment with OpenStack Swift, an S3 server that checks credentials.

    Only the wheels in swift.lock are installed.  To regenerate that file:

        printf 'swift\\n' | uv pip compile --upgrade --universal --python-version 3.15 \\
            --generate-hashes --no-emit-index-url --no-header - --output-file swift.lock
    """
    installed = SWIFT / "installed.lock"
    if installed.is_file() and installed.read_bytes() == SWIFT_LOCK.read_bytes():
        return SWIFT
    shutil.rmtree(SWIFT, ignore_errors=True)
    print_stderr("swift: an S3 server for tests")
    # A virtual environment cannot be moved, so it is created in place.  The copy of the lock file
    # is written last, and marks it as complete.
    run([sys.executable, "-m", "venv", "--clear", str(SWIFT)])
    pip = [str(SWIFT / "bin" / "python"), "-m", "pip", "install", "-qq", "--no-deps"]
    run(
        [
            *pip,
            *("--disable-pip-version-check", "--only-binary", ":all:"),
            *("--require-hashes", "--requirement", str(SWIFT_LOCK)),
        ]
    )
    with tempfile.NamedTemporaryFile(dir=SWIFT, delete=False) as copy:
        copy.write(SWIFT_LOCK.read_bytes())
    Path(copy.name).replace(installed)
    return SWIFT


SUITE = "bookworm"
ZOOKEEPER_PACKAGES = [
    "libzookeeper-java",
    "libslf4j-java",
    "libdropwizard-metrics-java",
    "libsnappy-java",
]
"""libzookeeper-java, and the dependencies that ZooKeeper loads when its admin server is off."""
JARS = ["zookeeper", "zookeeper-jute", "slf4j-api", "slf4j-simple", "metrics-core", "snappy-java"]
SYSTEM_JARS = Path("/usr/share/java")
JAVA_PACKAGE = "openjdk-17-jre-headless"
VERSION_TIMEOUT_SECONDS = 30.0
"""The time that ZooKeeper may take to print its version."""


def zookeeper() -> Path:
    """Return the folder of a ZooKeeper server, fetching it if needed.

        lib/*.jar   the class path
        java        the Java that runs it

    Jars and a Java that are installed on this machine are reused.  Otherwise they come from
    Debian 12.
    """
    if (ZOOKEEPER / "lib").is_dir() and (ZOOKEEPER / "java").exists():
        return ZOOKEEPER
    # We hold the lock, so any partial folder was left by an interrupted run.
    for left_over in CACHE.glob(".zookeeper-*"):
        shutil.rmtree(left_over)
    shutil.rmtree(ZOOKEEPER, ignore_errors=True)
    partial = Path(tempfile.mkdtemp(prefix=".zookeeper-", dir=CACHE))
    try:
        assemble_zookeeper(partial / "ready", partial)
        (partial / "ready").rename(ZOOKEEPER)
    finally:
        shutil.rmtree(partial)
    return ZOOKEEPER


def assemble_zookeeper(staging: Path, scratch: Path) -> None:
    """Link the jars and Java into `staging`, downloading any that are missing.

    apt works in `scratch`.
    """
    java = shutil.which("java")
    jars = [SYSTEM_JARS / f"{name}.jar" for name in JARS]
    packages = [] if all(jar.exists() for jar in jars) else list(ZOOKEEPER_PACKAGES)
    if java is None:
        packages.append(JAVA_PACKAGE)
    (staging / "lib").mkdir(parents=True)
    if packages:
        download_zookeeper_packages(packages, staging / "debian", scratch)
    for jar in jars:
        unpacked = staging / "debian" / jar.relative_to("/")
        # Link to the downloaded jar if ZooKeeper was downloaded, or else to the installed one.
        create_symlink(
            staging / "lib" / jar.name, unpacked if ZOOKEEPER_PACKAGES[0] in packages else jar
        )
    create_symlink(staging / "java", Path(java) if java else relocate_java(staging / "debian"))
    check_zookeeper_runs(staging)


def download_zookeeper_packages(packages: list[str], folder: Path, scratch: Path) -> None:
    if (reason := apt_blocker()) is not None:
        raise BuildError(f"{reason}; install the packages zookeeper and {JAVA_PACKAGE} instead")
    print_stderr(f"zookeeper: fetching {', '.join(packages)} from Debian {SUITE}")
    folder.mkdir()
    unpack(set_up_private_apt(SUITE, scratch / "apt"), packages, folder)
    for package_file in folder.glob("*.deb"):
        package_file.unlink()


def relocate_java(folder: Path) -> Path:
    """Redirect the unpacked Java's absolute links into `folder`, and return its `java` program.

    Otherwise it would look for its settings in /etc.
    """
    for home in (folder / "usr" / "lib" / "jvm").glob("java-17-openjdk-*"):
        for path in home.rglob("*"):
            if path.is_symlink() and (target := Path(os.readlink(path))).is_absolute():
                path.unlink()
                create_symlink(path, folder / target.relative_to("/"))
        return home / "bin" / "java"
    raise BuildError(f"{JAVA_PACKAGE} holds no Java 17")


def create_symlink(path: Path, target: Path) -> None:
    """Link `path` to `target`.

    A link within the cache is relative, as its folder will be moved.
    """
    inside = target.is_relative_to(CACHE)
    path.symlink_to(os.path.relpath(target, path.parent) if inside else target)


def check_zookeeper_runs(folder: Path) -> None:
    """Raise BuildError unless the ZooKeeper in `folder` can print its version."""
    command = [
        str(folder / "java"),
        "-cp",
        f"{folder}/lib/*",
        "org.apache.zookeeper.version.VersionInfoMain",
    ]
    try:
        result = subprocess.run(
            command, capture_output=True, text=True, timeout=VERSION_TIMEOUT_SECONDS, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise BuildError(f"its java does not run on this machine: {error}") from None
    if result.returncode != 0 or "ZooKeeper, version" not in result.stdout:
        reason = ((result.stderr + result.stdout).strip().splitlines() or ["no output"])[0]
        raise BuildError(f"it does not run on this machine: {reason}")


def promtool() -> Path:
    """Return the folder of Prometheus' `promtool`, which tests the alert rules.

    Debian's package is only unpacked, because installing it would start a Prometheus server.
    """
    if installed := shutil.which("promtool"):
        return Path(installed).parent
    if (PROMTOOL / "promtool").exists():
        return PROMTOOL
    if (reason := apt_blocker()) is not None:
        raise BuildError(f"{reason}; put promtool on your PATH instead")
    print_stderr(f"promtool: fetching prometheus from Debian {SUITE}")
    PROMTOOL.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=PROMTOOL) as name:
        partial = Path(name)
        unpack(set_up_private_apt(SUITE, partial / "apt"), ["prometheus"], partial)
        (partial / "usr" / "bin" / "promtool").rename(PROMTOOL / "promtool")
    return PROMTOOL


RELEASE = "30e420d1d41cf7178010269f8ad47f00f8150692"
RELEASED = CACHE / f"released-{RELEASE[:8]}"
RELEASED_PROGRAMS = ("etcd-mesos-scheduler", "etcd-mesos-executor", "etcd-mesos-proxy")


def released() -> Path:
    """Return the folder of the last release's daemons, building them from git if needed.

    The folder is `bin` in a checkout of the release, with the libraries that the release locked.
    """
    bin_folder = RELEASED / "bin"
    if all((bin_folder / name).exists() for name in RELEASED_PROGRAMS):
        return bin_folder
    if shutil.which("git") is None:
        raise BuildError("needs git, to take the released version out of the history")
    if subprocess.run(["git", "cat-file", "-e", RELEASE], cwd=ROOT, capture_output=True).returncode:
        raise BuildError(f"commit {RELEASE[:8]} is not here: git fetch --unshallow")
    print_stderr("building the released version, for tests")
    shutil.rmtree(RELEASED, ignore_errors=True)
    # A clone, because the version is the number of commits.
    run(["git", "clone", "--quiet", "--shared", "--no-checkout", str(ROOT), str(RELEASED)])
    run(["git", "checkout", "--quiet", RELEASE], cwd=RELEASED)
    # Both builds bundle the same standard library, so it is compiled only once.
    (CACHE / "python").mkdir(exist_ok=True)
    (RELEASED / ".cache").mkdir()
    create_symlink(RELEASED / ".cache" / "python", CACHE / "python")
    for stage in ("pip", "runtime"):
        run([sys.executable, "packaging/install_venv.py", f"--stage={stage}"], cwd=RELEASED)
    run([".venv/bin/python", "packaging/build_bin.py", *RELEASED_PROGRAMS], cwd=RELEASED)
    return bin_folder


FETCHERS = {fetch.__name__: fetch for fetch in (promtool, released, roots, swift, zookeeper)}

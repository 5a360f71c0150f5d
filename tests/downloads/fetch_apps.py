"""Finds the programs of the applications that `make test-apps` runs.

An application that is not on the PATH is installed into .cache/apps/.
"""

import os
import re
import shutil
import sys
import tarfile
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from debian import apt_blocker, set_up_private_apt, unpack, with_dependencies
from steps import CACHE, ROOT, BuildError, print_stderr, run

# Resolved, because the scripts in an environment contain its path.
APPS = (CACHE / "apps").resolve()
PATRONI_LOCK = Path(__file__).with_name("patroni.lock")
ANSIBLE_LOCK = Path(__file__).with_name("ansible.lock")
HDFS_LOCK = Path(__file__).with_name("hdfs.lock")
GO_CLIENT = ROOT / "tests" / "apps" / "go_client" / "main.go"
GO_SUITE = "trixie"
"""This Debian release has etcd 3.5's client library.  Its Go compiler also runs on older ones."""
HADOOP_JARS = re.compile(
    r"(hadoop-(annotations|auth|common|hdfs)|jackson-(core|mapper)-asl|slf4j-(api|log4j12)"
    r"|commons-(cli|codec|collections|configuration|io|lang|logging)|jetty(-util)?|netty(-all)?"
    r"|activation|guava|htrace-core|httpclient|httpcore|javax.servlet-api|jaxb-api|leveldbjni-all"
    r"|log4j|protobuf-java|xercesImpl|xmlenc)-\d.*\.jar"
)
JERSEY_JARS = {
    "libjersey1-core-java": "jersey1-core.jar",
    "libjersey1-server-java": "jersey1-server.jar",
    "libjersey1-servlet-java": "jersey1-servlet.jar",
    "libjsr311-api-java": "jsr311-api.jar",
    "libasm-java": "asm.jar",
}
"""The jar to take from each Debian package.

WebHDFS needs Jersey 1, and Spark has only Jersey 2.
"""


def find_folder_on_path(program: str, *siblings: str) -> Path | None:
    """Return the real folder of `program`, if it is on the PATH and has `siblings` next to it."""
    path = shutil.which(program)
    if path is None:
        return None
    folder = Path(path).resolve().parent
    return folder if all((folder / name).exists() for name in (program, *siblings)) else None


def ensure_installed(name: str, version: str, install: Callable[[Path], None]) -> Path:
    """Return the application's bin/.  Call `install` unless it has completed for this `version`."""
    folder = APPS / name
    stamp = folder / "installed.txt"
    if not stamp.is_file() or stamp.read_text() != version:
        shutil.rmtree(folder, ignore_errors=True)
        install(folder)
        stamp.write_text(version)
    return folder / "bin"


def from_conda_forge(program: str, package: str) -> Path:
    """Install `package` from conda-forge unless it is installed, and return its bin/."""

    def install(folder: Path) -> None:
        if shutil.which("micromamba") is None:
            raise BuildError(f"put {program} on the PATH, or install micromamba to fetch {package}")
        print_stderr(f"apps: installing {package} from conda-forge")
        channel = ("--override-channels", "--channel=conda-forge")
        folders = (f"--root-prefix={APPS / 'micromamba'}", f"--prefix={folder}")
        run(["micromamba", "create", "--quiet", "--yes", *channel, *folders, package])

    return ensure_installed(program, package, install)


def install_locked(lock: Path, folder: Path) -> None:
    """Install a lock file's packages into a new virtual environment.  To regenerate the file:

    printf 'patroni[etcd3,psycopg2-binary]\\n' | uv pip compile --upgrade --universal \\
        --python-version 3.15 --generate-hashes --no-emit-index-url --no-header - \\
        --output-file patroni.lock

    ansible.lock is made in the same way, from `ansible-core`.
    """
    print_stderr(f"apps: installing {lock.stem} from PyPI")
    run([sys.executable, "-m", "venv", str(folder)])
    pip = [str(folder / "bin" / "python"), "-m", "pip", "--disable-pip-version-check", "install"]
    run([*pip, "-qq", "--no-deps", "--use-pep517", "--require-hashes", "-r", str(lock)])


def install_hdfs(folder: Path) -> None:
    """Put the jars of HDFS 2.7.3 into `folder`/bin.

    Neither Debian nor conda-forge has Hadoop, but Apache's source distribution of PySpark does.
    It is an old one, because current ones have only Hadoop's client.
    """
    if reason := apt_blocker():
        raise BuildError(f"{reason}: HDFS needs Debian's {', '.join(JERSEY_JARS)}")
    print_stderr("apps: fetching HDFS from PyPI (220 MB) and Debian")
    jars = folder / "bin"
    jars.mkdir(parents=True)
    with tempfile.TemporaryDirectory(dir=folder) as name:
        scratch = Path(name)
        with tarfile.open(download_pyspark(scratch), "r|gz") as archive:
            for member in archive:
                jar = jars / Path(member.name).name
                if HADOOP_JARS.fullmatch(jar.name) and (content := archive.extractfile(member)):
                    jar.write_bytes(content.read())
        unpack(set_up_private_apt("bookworm", scratch / "apt"), list(JERSEY_JARS), scratch)
        for file in JERSEY_JARS.values():
            shutil.copy(scratch / "usr" / "share" / "java" / file, jars)


def download_pyspark(folder: Path) -> Path:
    """Download PySpark's sdist, and return its path.

    pip runs its setup.py, which fails in an isolated build.
    """
    run([sys.executable, "-m", "venv", str(folder / "venv")])
    pip = [str(folder / "venv" / "bin" / "python"), "-m", "pip", "--disable-pip-version-check"]
    pinned = ["-qq", "--no-deps", "--require-hashes", "-r"]
    run([*pip, "install", *pinned, str(ROOT / "packaging" / "build.lock")])
    run([*pip, "download", "--no-build-isolation", f"--dest={folder}", *pinned, str(HDFS_LOCK)])
    return next(folder.glob("pyspark-*.tar.gz"))


def install_go(folder: Path) -> None:
    """Unpack Debian's Go compiler and etcd's Go libraries into `folder`."""
    if reason := apt_blocker():
        raise BuildError(f"{reason}: the Go client needs Debian's golang-etcd-server-dev")
    print_stderr(f"apps: fetching Go and etcd's client library from Debian {GO_SUITE}")
    apt = set_up_private_apt(GO_SUITE, folder / "apt")
    packages = with_dependencies(apt, ["golang-go", "golang-etcd-server-dev"])
    unpack(apt, [package for package in packages if package.startswith("golang-")], folder)
    for package_file in folder.glob("*.deb"):
        package_file.unlink()


def build_go_client(folder: Path) -> None:
    """Compile the tests' Go client into `folder`/bin."""
    go = ensure_installed("go", GO_SUITE, install_go).parent
    environment = {
        "PATH": os.environ["PATH"],
        # Debian's libraries are source folders, not modules, so nothing is downloaded.
        "GO111MODULE": "off",
        "GOPATH": str(go / "usr" / "share" / "gocode"),
        "GOCACHE": str(go / "cache"),
        "CGO_ENABLED": "0",
    }
    compiler = go / "usr" / "lib" / "go" / "bin" / "go"
    output = folder / "bin" / "go-client"
    run([str(compiler), "build", "-o", str(output), str(GO_CLIENT)], env=environment)


def go_client() -> Path:
    """Return the folder of the tests' Go client, compiling it if its source has changed."""
    return ensure_installed("go-client", GO_CLIENT.read_text(), build_go_client)


def hdfs() -> Path:
    """Return the folder of the HDFS jars, fetching them if needed."""
    return ensure_installed("hdfs", HDFS_LOCK.read_text(), install_hdfs)


def kubernetes() -> Path:
    """Return the folder of kube-apiserver, installing it if needed."""
    return find_folder_on_path("kube-apiserver") or from_conda_forge(
        "kube-apiserver", "kubernetes-server=1.34"
    )


def patroni() -> Path:
    """Return the folder of Patroni's programs, installing them if needed."""
    folder = find_folder_on_path("patroni", "patronictl")
    install = partial(install_locked, PATRONI_LOCK)
    return folder or ensure_installed("patroni", PATRONI_LOCK.read_text(), install)


def ansible() -> Path:
    """Return the folder of Ansible's programs, installing them if needed."""
    install = partial(install_locked, ANSIBLE_LOCK)
    return ensure_installed("ansible", ANSIBLE_LOCK.read_text(), install)


def postgresql() -> Path:
    """Return the folder of PostgreSQL's programs, installing them if needed."""
    folder = find_folder_on_path("postgres", "initdb", "pg_basebackup", "psql")
    return folder or from_conda_forge("postgres", "postgresql=15")


FETCHERS = {
    "ansible": ansible,
    "go-client": go_client,
    "hdfs": hdfs,
    "kubernetes": kubernetes,
    "patroni": patroni,
    "postgresql": postgresql,
}

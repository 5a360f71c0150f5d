"""Builds what an operator would download: wheels, etcd, and a single-file ctl."""

import hashlib
import shutil
import sys
import tempfile
from pathlib import Path

from tests.hosts.folders import DOWNLOADS, IMAGES, MEDIA, PROJECT, WHEELS
from tests.hosts.shell import run
from tests.support.fetching import locked_versions

ETCD_VERSIONS = ("3.4.23", "3.5.30")
LAST_RELEASE = "30e420d1"
"""The commit from which the upgrade starts."""
DEBIANS_PYTHON = Path("/usr/bin/python3.11")
"""The Python on which that release is installed."""


def build_media(tree: Path) -> None:
    """Fill MEDIA with the product as it is in `tree`, a checkout in which `make` has run."""
    shutil.rmtree(MEDIA, ignore_errors=True)
    wheels = MEDIA / "wheels"
    run(tree / ".venv/bin/python", tree / "packaging/build_dist.py", f"--into={wheels}")
    (product,) = wheels.glob("etcd_mesos-*.whl")
    shutil.copytree(_dependencies(product, tree), wheels, dirs_exist_ok=True)
    shutil.copy(tree / "bin/etcd-mesos-ctl", MEDIA)
    shutil.copy(Path(__file__).with_name("writer.py"), MEDIA)
    shutil.copytree(_last_release(), MEDIA / "released")
    shutil.copytree(IMAGES / "debians-python", MEDIA / "debians-python")
    for version in ETCD_VERSIONS:
        # The archive has the name and the layout of etcd's releases.
        archive = MEDIA / f"etcd-v{version}-linux-amd64.tar.gz"
        etcd = DOWNLOADS / "etcd"
        run("tar", "-c", "--dereference", "-I", "gzip -1", "-f", archive, "-C", etcd, version)


def _last_release() -> Path:
    """Return a folder with the last release and its dependencies, as wheels for Debian's Python."""
    folder = WHEELS / LAST_RELEASE
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=WHEELS) as name:
            clone = Path(name) / "clone"
            run("git", "clone", "--quiet", "--shared", "--no-checkout", PROJECT, clone)
            run("git", "-C", clone, "checkout", "--quiet", LAST_RELEASE)
            _build_wheels(DEBIANS_PYTHON, clone, locked_versions(clone), folder)
    return folder


def _dependencies(product: Path, tree: Path) -> Path:
    """Return a folder with the wheels that `product` requires, downloading them if needed."""
    versions = locked_versions()
    key = hashlib.sha256("".join(versions).encode() + (tree / "pyproject.toml").read_bytes())
    folder = WHEELS / key.hexdigest()[:16]
    if not folder.exists():
        _build_wheels(Path(sys.executable), product, versions, folder)
        (folder / product.name).unlink()
    return folder


def _build_wheels(python: Path, product: Path, versions: list[str], folder: Path) -> None:
    """Create `folder`, with wheels of `product` and its dependencies for `python`."""
    WHEELS.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=WHEELS) as name:
        scratch = Path(name)
        (scratch / "constraints.txt").write_text("\n".join(versions))
        options = (f"--constraint={scratch}/constraints.txt", f"--wheel-dir={scratch}/wheels")
        run(sys.executable, "-m", "pip", f"--python={python}", "wheel", *options, product)
        (scratch / "wheels").rename(folder)

"""Builds what an operator would download: the product's wheels, etcd, and a single-file ctl."""

import hashlib
import shutil
import sys
import tempfile
from pathlib import Path

from tests.hosts.folders import DOWNLOADS, MEDIA, WHEELS
from tests.hosts.shell import run
from tests.support.fetching import locked_versions

ETCD_VERSION = "3.5.30"


def build_media(tree: Path) -> None:
    """Fill MEDIA with the product as it is in `tree`, a checkout in which `make` has run."""
    shutil.rmtree(MEDIA, ignore_errors=True)
    wheels = MEDIA / "wheels"
    run(tree / ".venv/bin/python", tree / "packaging/build_dist.py", f"--into={wheels}")
    (product,) = wheels.glob("etcd_mesos-*.whl")
    shutil.copytree(_dependencies(product, tree), wheels, dirs_exist_ok=True)
    shutil.copy(tree / "bin/etcd-mesos-ctl", MEDIA)
    shutil.copy(Path(__file__).with_name("writer.py"), MEDIA)
    # The archive has the name and the layout of etcd's releases.
    archive = MEDIA / f"etcd-v{ETCD_VERSION}-linux-amd64.tar.gz"
    etcd = DOWNLOADS / "etcd"
    run("tar", "-c", "--dereference", "-I", "gzip -1", "-f", archive, "-C", etcd, ETCD_VERSION)


def _dependencies(product: Path, tree: Path) -> Path:
    """Return a folder with the wheels that `product` requires, downloading them if needed."""
    constraints = "\n".join(locked_versions())
    key = hashlib.sha256(constraints.encode() + (tree / "pyproject.toml").read_bytes())
    folder = WHEELS / key.hexdigest()[:16]
    if not folder.exists():
        WHEELS.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=WHEELS) as name:
            scratch = Path(name)
            (scratch / "constraints.txt").write_text(constraints)
            options = (f"--constraint={scratch}/constraints.txt", f"--wheel-dir={scratch}/wheels")
            run(sys.executable, "-m", "pip", "wheel", *options, product)
            (scratch / "wheels" / product.name).unlink()
            (scratch / "wheels").rename(folder)
    return folder

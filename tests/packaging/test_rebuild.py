"""`make` rebuilds an executable when anything that it bundles changes, and only then.

The tests build a tiny executor with the real Makefile, in a tree with its own .venv, its own view
of the standard library and its own copy of zlib.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
from dataclasses import dataclass
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TARGET = "bin/etcd-mesos-executor"
STANDARD_LIBRARY = Path(sysconfig.get_path("stdlib"))
PYTHON_HOME = Path("python", STANDARD_LIBRARY.relative_to(sys.base_prefix))
PACKAGES = Path(".venv", Path(sysconfig.get_path("purelib")).relative_to(sys.prefix))

FILES = {
    "etcdmesos/__init__.py": "",
    "etcdmesos/version.py": "SERIES = '0.2'",
    "etcdmesos/cli/__init__.py": "",
    "etcdmesos/cli/executor.py": "import colorsys, thing, zlib\ndef main(): 'version one'\n",
    "etcdmesos/cli/page.md": "a page that the executable bundles",
    PACKAGES / "thing.py": "VERSION = 'version one'\n",
    PACKAGES / "thing-1.dist-info/METADATA": "Name: thing\nVersion: 1\n",
    PACKAGES / "thing-1.dist-info/RECORD": "thing.py,,\n",
    PACKAGES / "thing-1.dist-info/top_level.txt": "thing\n",
    # What the build itself imports.
    PACKAGES / "tools.pth": sysconfig.get_path("purelib"),
    PYTHON_HOME / "colorsys.py": "VERSION = 'version one'\n",
}


@dataclass(frozen=True)
class BuildTree:
    root: Path

    def make(self) -> str:
        """Run make, and return its output."""
        result = subprocess.run(
            ["make", "--assume-old=.venv/.installed", TARGET],
            cwd=self.root,
            env={
                "PATH": os.environ["PATH"],
                "LD_LIBRARY_PATH": str(self.root / "lib"),
                "PYTHONHOME": str(self.root / "python"),
            },
            capture_output=True,
            text=True,
        )
        assert result.returncode == 0, result.stderr
        return result.stdout + result.stderr

    def executable_bytes(self) -> bytes:
        return (self.root / TARGET).read_bytes()

    def upgrade(self, name: str | Path, old: bytes, new: bytes) -> None:
        """Replace a file as dpkg does.  Its size and its old modification time stay the same."""
        path, fresh = self.root / name, self.root / "fresh"
        assert old in path.read_bytes()
        fresh.write_bytes(path.read_bytes().replace(old, new))
        shutil.copystat(path, fresh)
        fresh.replace(path)


@pytest.fixture(scope="module")
def tree(tmp_path_factory: pytest.TempPathFactory) -> BuildTree:
    """Return an up-to-date tree.  Each test changes a different file, and runs make again."""
    tmp_path = tmp_path_factory.mktemp("tree")
    shutil.copy(ROOT / "Makefile", tmp_path)
    shutil.copytree(ROOT / "packaging", tmp_path / "packaging")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / ".venv"], check=True)
    for name in ("compat", "lib", "tests"):
        (tmp_path / name).mkdir()
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for path in STANDARD_LIBRARY.iterdir():
        if path.name not in ("colorsys.py", "__pycache__"):
            (tmp_path / PYTHON_HOME / path.name).symlink_to(path)
    for path in Path("/usr/lib").glob("*/libz.so.1"):
        shutil.copy2(path, tmp_path / "lib")
    build_tree = BuildTree(tmp_path)
    build_tree.make()
    return build_tree


def test_an_upgraded_c_library_is_bundled(tree: BuildTree) -> None:
    """The build uses the tree's own copy of zlib, in which the test replaces one message.

    The file's size and modification time stay the same, so make cannot rely on them.
    """
    copy = tree.root / "lib" / "libz.so.1"
    if not copy.exists() or copy.read_bytes()[64:50_000] not in tree.executable_bytes():
        pytest.skip("this Python does not use the system's zlib")
    tree.upgrade(copy, b"incorrect header check", b"an upgraded zlib check")
    tree.make()
    assert tree.executable_bytes().count(b"an upgraded zlib check") == 1


@pytest.mark.parametrize(
    "name",
    [PYTHON_HOME / "colorsys.py", PACKAGES / "thing.py", Path("etcdmesos/cli/executor.py")],
    ids=["standard library", "package", "source"],
)
def test_an_upgraded_module_is_bundled(tree: BuildTree, name: Path) -> None:
    """`upgrade` changes the file's content, but keeps its size and modification time."""
    before = hash(tree.executable_bytes())
    tree.upgrade(name, b"version one", b"version two")
    tree.make()
    assert hash(tree.executable_bytes()) != before


def test_a_deleted_file_is_no_longer_bundled(tree: BuildTree) -> None:
    assert tree.executable_bytes().count(b"etcdmesos/cli/page.md") > 0
    (tree.root / "etcdmesos/cli/page.md").unlink()
    tree.make()
    assert tree.executable_bytes().count(b"etcdmesos/cli/page.md") == 0


def test_an_executable_is_rebuilt_only_when_needed(tree: BuildTree) -> None:
    target = tree.root / TARGET
    before = target.stat().st_mtime_ns
    assert tree.make() == ""
    assert target.stat().st_mtime_ns == before
    target.unlink()
    tree.make()
    assert target.exists()

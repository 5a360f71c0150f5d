"""Every commit has a higher version than its parents, and sources without history get one too."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from packaging.version import Version

from etcdmesos.version import SERIES

ROOT = Path(__file__).parents[2]
FILES = (
    *(".gitattributes", ".gitignore", "etcdmesos/version.py"),
    *("packaging/steps.py", "packaging/versioning.py"),
)
TIME = 1_800_000_000

pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="needs git: run `make programs`")


def git(tree, *arguments, time=TIME):
    command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", *arguments]
    env = {"PATH": os.environ["PATH"], "GIT_COMMITTER_DATE": f"{time} +0000"}
    return subprocess.check_output(command, cwd=tree, env=env, text=True).strip()


def version_of(tree, path=os.environ["PATH"]):
    """Write the version as a build does, and return it as a program reads it."""
    for folder, program in (
        (tree / "packaging", "import versioning; versioning.write_version()"),
        (tree, "from etcdmesos.version import VERSION; print(VERSION)"),
    ):
        command = [sys.executable, "-Sc", program]
        output = subprocess.check_output(command, cwd=folder, env={"PATH": path}, text=True)
    return Version(output)


def copy_sources(tree):
    for name in FILES:
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tree / name)
    return tree


@pytest.fixture
def clone(tmp_path):
    tree = copy_sources(tmp_path / "clone")
    git(tree, "init", "--initial-branch=main")
    git(tree, "add", ".")
    git(tree, "commit", "--message=First")
    git(tree, "commit", "--allow-empty", "--message=Second")
    return tree


def test_the_version_rises_regardless_of_commit_times(clone):
    """The second new commit is an hour older than its parent.  The last one is a merge."""
    versions = [Version("0.1.0"), version_of(clone)]
    git(clone, "switch", "--create", "side")
    git(clone, "commit", "--allow-empty", "--message=On a branch")
    git(clone, "switch", "main")
    for time in (TIME, TIME - 3600):
        git(clone, "commit", "--allow-empty", "--message=Next", time=time)
        versions.append(version_of(clone))
    git(clone, "merge", "side", "--message=Merge")
    versions.append(version_of(clone))
    assert versions == sorted(set(versions))
    # git ignores the version file that the build writes.
    assert git(clone, "status", "--porcelain") == ""


def test_the_version_of_a_git_archive_or_shallow_clone_includes_the_commit_hash(clone, tmp_path):
    """Neither has the history to count commits, so the version has the commit's time and hash."""
    expected = Version(f"{SERIES}.0+{TIME}.g{git(clone, 'rev-parse', '--short', 'HEAD')}")
    git(clone, "archive", f"--output={tmp_path}/archive.zip", "HEAD")
    shutil.unpack_archive(tmp_path / "archive.zip", tmp_path / "archive")
    assert version_of(tmp_path / "archive", path="") == expected
    git(tmp_path, "clone", "--depth=1", clone.as_uri(), "shallow")
    assert version_of(tmp_path / "shallow") == expected


def test_the_version_is_unknown_when_vendored_or_without_git(clone):
    """Sources in a subfolder must not use the enclosing repository.  An empty PATH hides git."""
    unknown = Version(f"{SERIES}.0+unknown")
    assert version_of(copy_sources(clone / "vendored")) == unknown
    assert version_of(clone) != unknown
    assert version_of(clone, path="") == unknown

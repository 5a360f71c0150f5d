"""Properties of the source tree that tools and builds rely on."""

import os
import re
import subprocess
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def test_cli_docs_and_statecharts_are_symlinked_into_the_package() -> None:
    """Copies would diverge.

    A package-dir mapping becomes an import hook in an editable installation, which mypy and
    import-linter cannot see.
    """
    for name in ("cli", "docs", "statecharts"):
        assert (ROOT / "etcdmesos" / name).readlink() == Path("..") / name


def test_the_packaging_folder_does_not_shadow_the_packaging_library() -> None:
    assert not (ROOT / "packaging" / "__init__.py").exists()


def test_lock_files_have_hashes_and_no_urls() -> None:
    for lock in (ROOT / "requirements.lock", ROOT / "packaging" / "build.lock"):
        text = lock.read_text()
        assert "://" not in text
        assert "file:" not in text
        blocks = re.findall(r"^[a-z0-9-]+==[^\n]*\n(?: [^\n]*\n)*", text, flags=re.MULTILINE)
        assert blocks
        assert all("--hash=sha256:" in block for block in blocks)


def test_the_lock_file_has_every_declared_dependency() -> None:
    """`make lock` must run after each change of a dependency.  http-parser comes from compat/."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    declared = [
        *project["project"]["dependencies"],
        *project["project"]["optional-dependencies"]["simulation"],
        *project["dependency-groups"]["dev"],
    ]
    names = {re.split(r"[^A-Za-z0-9._-]", requirement)[0].lower() for requirement in declared}
    locked = set(
        re.findall(r"^([a-z0-9-]+)==", (ROOT / "requirements.lock").read_text(), re.MULTILINE)
    )
    assert names - {"http-parser"} - locked == set()


@pytest.mark.parametrize("python", ["/bin/true", "/no/such/python"])
def test_make_stops_with_one_line_unless_it_has_python_3_15(python) -> None:
    command = ["make", "--no-print-directory", "--dry-run", f"PYTHON={python}", "run"]
    result = subprocess.run(command, cwd=ROOT, env={"PATH": os.defpath}, capture_output=True)
    [line] = result.stderr.decode().splitlines()
    assert f"{python} is not Python 3.15: install it" in line
    assert (result.returncode, result.stdout) == (2, b"")


def test_each_lower_bound_is_the_version_that_the_tests_run_with() -> None:
    locked = dict(re.findall(r"^([\w-]+)==(\S+)", (ROOT / "requirements.lock").read_text(), re.M))
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    for requirement in sum(project["optional-dependencies"].values(), project["dependencies"]):
        name, bound = re.match(r"([\w-]+)>=([\d.]+)", requirement).groups()
        assert bound == locked[name.lower()], name

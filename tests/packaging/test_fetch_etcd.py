"""packaging/fetch_etcd.py leaves no partial downloads, and reports versions that it cannot get."""

import os
import pty
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.real_etcd import VERSIONS, binary

ROOT = Path(__file__).parents[2]


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """Return a tree with a copy of packaging/ and its own .cache."""
    shutil.copytree(ROOT / "packaging", tmp_path / "tree" / "packaging")
    return tmp_path / "tree"


@pytest.fixture
def programs(tmp_path: Path) -> Path:
    """Return an empty folder that serves as the whole PATH."""
    folder = tmp_path / "programs"
    folder.mkdir()
    return folder


def write_stub(programs: Path, name: str, script: str) -> None:
    (programs / name).write_text(f"#!/bin/sh\n{script}\n")
    (programs / name).chmod(0o755)


def fetch(tree: Path, programs: Path, *versions: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, tree / "packaging" / "fetch_etcd.py", *versions],
        env={"PATH": str(programs)},
        capture_output=True,
        text=True,
    )


def stub_debian(programs: Path, *, offered: str, update: str = "exit 0", **suites: str) -> None:
    """Install stubs of apt and dpkg, whose etcd packages contain shell scripts.

    Each suite offers the versions that `suites` has for it, or else `offered`.
    """
    write_stub(
        programs,
        "apt-get",
        f"""
        case "$*" in
        *indextargets*) echo "http://127.0.0.1:1/debian/ bookworm" ;;
        *update*) {update} ;;
        *download*) for last; do :; done; echo "$last" >"${{last%=*}}_1.deb" ;;
        esac""",
    )
    cases = "".join(f"{suite}) offered='{versions}' ;; " for suite, versions in suites.items())
    write_stub(
        programs,
        "apt-cache",
        f"""
        read _ _ _ suite _ <"${{2%/*}}/sources.list"
        case $suite in {cases} *) offered='{offered}' ;; esac
        for version in $offered; do echo "etcd-server | $version | somewhere"; done""",
    )
    # dpkg -x FILE FOLDER
    write_stub(
        programs,
        "dpkg",
        """
        read content <"$2"
        version=${content#*=}; version=${version%-*}
        /bin/mkdir -p "$3/usr/bin"
        for name in etcd etcdctl etcdutl; do
          printf '#!/bin/sh\\necho version %s\\n' "$version" >"$3/usr/bin/$name"
        done""",
    )


needs_keys = pytest.mark.skipif(
    not Path("/usr/share/keyrings/debian-archive-keyring.gpg").exists(),
    reason="needs Debian's keys",
)


def cached_versions(tree: Path) -> set[str]:
    folder = tree / ".cache" / "etcd"
    return {path.name for path in folder.iterdir()} if folder.exists() else set()


@needs_keys
def test_binaries_are_stored_under_their_version(tree: Path, programs: Path) -> None:
    """The stub of apt offers etcd 3.5.30.  "3.5" is a link to the stored release."""
    stub_debian(programs, offered="3.5.30-2")
    result = fetch(tree, programs, "3.5.30")
    assert result.stdout == f"{tree}/.cache/etcd/3.5.30\n", result.stderr
    assert cached_versions(tree) == {"3.5", "3.5.30"}
    names = {"etcd", "etcdctl", "etcdutl"}
    assert {path.name for path in (tree / ".cache/etcd/3.5").iterdir()} == names


@needs_keys
def test_progress_is_shown_on_a_terminal_and_erased_at_the_end(
    tree: Path, programs: Path, tmp_path: Path
) -> None:
    """The stub of `apt-get update` blocks on `gate` until the progress line has appeared."""
    gate = tmp_path / "gate"
    os.mkfifo(gate)
    stub_debian(programs, offered="3.5.30-2", update=f"read go <{gate}")
    terminal, slave_fd = pty.openpty()
    with subprocess.Popen(
        [sys.executable, tree / "packaging" / "fetch_etcd.py", "3.5.30"],
        env={"PATH": str(programs)},
        stdout=subprocess.DEVNULL,
        stderr=slave_fd,
    ) as process:
        screen = b""
        while b"etcd: 0 MB, 1 s" not in screen:
            screen += os.read(terminal, 1000)
        gate.write_text("on\n")
    os.close(slave_fd)
    assert process.returncode == 0
    assert os.read(terminal, 1000).endswith(b"\r\033[K")  # erases the line
    os.close(terminal)


@needs_keys
def test_a_cached_version_needs_no_external_programs(
    tree: Path, programs: Path, tmp_path: Path
) -> None:
    stub_debian(programs, offered="3.4.23-4")
    fetch(tree, programs, "3.4.23")
    result = fetch(tree, tmp_path / "no programs at all", "3.4.23")
    assert result.stdout == f"{tree}/.cache/etcd/3.4.23\n"
    assert result.stderr == ""


@needs_keys
def test_a_newer_patch_release_is_substituted_with_a_notice(tree: Path, programs: Path) -> None:
    stub_debian(programs, offered="3.5.31-1 3.5.40-1 3.6.2-1")
    result = fetch(tree, programs, "3.5.30")
    assert result.stdout == f"{tree}/.cache/etcd/3.5.40\n", result.stderr
    assert "3.5.40 in place of 3.5.30" in result.stderr
    assert (tree / ".cache/etcd/3.5.30").resolve().name == "3.5.40"
    assert (tree / ".cache/etcd/3.5").resolve().name == "3.5.40"


@needs_keys
@pytest.mark.parametrize("offered", ["", "3.6.2-1", "3.5.2-1"])
def test_the_fetch_fails_if_debian_has_no_usable_version(
    tree: Path, programs: Path, offered: str
) -> None:
    """Debian offers nothing, another minor version, or a release that is too old."""
    stub_debian(programs, offered=offered)
    result = fetch(tree, programs, "--no-substitute", "3.5.30")
    assert result.returncode == 1
    assert result.stderr.splitlines()[-1].startswith("etcd: Debian has no usable etcd 3.5.30")
    assert cached_versions(tree) == set()


@needs_keys
def test_debian_testing_is_tried_if_unstable_no_longer_has_the_version(
    tree: Path, programs: Path
) -> None:
    """`offered` is what every suite except testing has, including unstable."""
    stub_debian(programs, offered="3.6.2-1", testing="3.5.30-2")
    result = fetch(tree, programs, "--no-substitute", "3.5.30")
    assert result.stdout == f"{tree}/.cache/etcd/3.5.30\n", result.stderr
    assert "3.5.30 from Debian testing" in result.stderr


@needs_keys
@pytest.mark.parametrize(("trixie", "used"), [("3.5.16-4", "3.5.16"), ("3.5.2-1", "3.4.23")])
def test_a_missing_version_is_substituted_by_one_from_a_stable_debian_release(
    tree, programs, tmp_path, trixie, used
) -> None:
    """The substitute comes from trixie, unless that has 3.5.2, which can lose writes.

    The second run has no programs on its PATH, so it must use the cache.  The substitute is
    reported and used until the requested version is stored.
    """
    stub_debian(programs, offered="3.6.2-1", trixie=trixie, bookworm="3.4.23-4")
    for path in (programs, tmp_path / "no programs at all"):
        result = fetch(tree, path, "3.5.30")
        assert result.stdout == f"{tree}/.cache/etcd/{used}\n", result.stderr
        assert f"using Debian's {used} instead of 3.5.30" in result.stderr
    assert "3.5.30" not in cached_versions(tree)
    stub_debian(programs, offered="3.5.30-2")
    fetch(tree, programs, "--no-substitute", "3.5.30")
    assert fetch(tree, programs, "3.5.30").stdout == f"{tree}/.cache/etcd/3.5.30\n"


@needs_keys
def test_a_cached_etcd_is_not_fetched_again_when_it_substitutes_for_another_version(
    tree, programs
) -> None:
    stub_debian(programs, offered="", bookworm="3.4.23-4")
    result = fetch(tree, programs, "3.4.23", "3.5.30")
    assert result.stdout == f"{tree}/.cache/etcd/3.4.23\n" * 2, result.stderr
    assert result.stderr.count("fetching") == 1


def test_without_debian_the_etcd_on_the_path_is_used(tree: Path, programs: Path) -> None:
    for name in ("etcd", "etcdctl"):
        write_stub(programs, name, f"echo {name} Version: 3.4.30")
    result = fetch(tree, programs, "3.5.30")
    assert result.stdout == f"{programs}\n", result.stderr
    assert f"using 3.4.30 from the PATH ({programs}/etcd) instead of 3.5.30" in result.stderr


@pytest.mark.parametrize(
    ("version", "reason"),
    [
        ("3.3.25", "3.3.25 is not supported"),
        ("3.5.2", "3.5.2 is not supported"),
        ("3.6.2", "etcdutl does not run"),
        ("unknown", "etcd does not run"),
    ],
)
def test_an_unusable_etcd_on_the_path_is_ignored(tree, programs, version, reason) -> None:
    """The PATH has no apt and no etcdutl, which etcd 3.5 and newer need."""
    for name in ("etcd", "etcdctl"):
        write_stub(programs, name, f"echo {name} Version: {version}")
    result = fetch(tree, programs, "3.4.23")
    assert (result.returncode, result.stdout) == (1, "")
    assert f"ignoring {programs}/etcd: {reason}" in result.stderr
    assert result.stderr.endswith("put etcd and etcdctl on the PATH\n")


@needs_keys
def test_binaries_that_do_not_run_are_not_kept(tree: Path, programs: Path) -> None:
    """This stub of dpkg unpacks an etcd that fails as it would with a C library that is too old."""
    stub_debian(programs, offered="3.5.30-2")
    write_stub(
        programs,
        "dpkg",
        '/bin/mkdir -p "$3/usr/bin"\n'
        "printf '#!/bin/sh\\necho GLIBC_2.99 not found; exit 1\\n' >\"$3/usr/bin/etcd\"",
    )
    result = fetch(tree, programs, "--no-substitute", "3.5.30")
    assert result.returncode == 1
    assert "does not run on this machine: GLIBC_2.99 not found" in result.stderr
    assert cached_versions(tree) == set()


@needs_keys
def test_leftovers_of_an_interrupted_run_are_deleted(tree: Path, programs: Path) -> None:
    left_over = tree / ".cache" / "etcd" / ".partial-abc"
    left_over.mkdir(parents=True)
    (left_over / "etcd").touch()
    stub_debian(programs, offered="3.5.30-2")
    fetch(tree, programs, "3.5.30")
    assert cached_versions(tree) == {"3.5", "3.5.30"}


@needs_keys
def test_concurrent_runs_both_succeed_and_download_once(tree: Path, programs: Path) -> None:
    stub_debian(programs, offered="3.5.30-2", update="/bin/sleep 0.3")
    runs = [
        subprocess.Popen(
            [sys.executable, tree / "packaging" / "fetch_etcd.py", "3.5.30"],
            env={"PATH": str(programs)},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        for _ in range(2)
    ]
    outputs = [run.communicate() for run in runs]
    assert [stdout for stdout, _ in outputs] == [f"{tree}/.cache/etcd/3.5.30\n"] * 2
    assert sum("fetching" in stderr for _, stderr in outputs) == 1


@needs_keys
def test_if_apt_is_offline_the_fetch_asks_for_an_etcd(tree: Path, programs: Path) -> None:
    stub_debian(programs, offered="", update="echo 'E: cannot resolve' >&2; exit 100")
    result = fetch(tree, programs, "3.5.30")
    assert (result.returncode, result.stdout) == (1, "")
    assert result.stderr.endswith("put etcd and etcdctl on the PATH\n")
    assert cached_versions(tree) == set()


def test_fetching_3_4_fails_without_apt(tree: Path, programs: Path) -> None:
    result = fetch(tree, programs, "--no-substitute", "3.4.23")
    assert result.returncode == 1
    assert result.stderr == (
        "etcd: 3.4.23 comes from Debian's packages only, and there is no apt-get\n"
    )


@pytest.mark.parametrize("version", ["2.3.8", "3.5", "latest", "../3.5.30"])
def test_an_etcd_version_with_no_known_download_is_a_usage_error(
    tree: Path, programs: Path, version: str
) -> None:
    result = fetch(tree, programs, version)
    assert result.returncode == 2
    assert f"no source for etcd {version}" in result.stderr


@pytest.mark.parametrize("version", VERSIONS)
def test_a_fetched_etcd_has_the_version_that_its_folder_names(version: str) -> None:
    etcd = binary(version).resolve()
    result = subprocess.run([etcd, "--version"], capture_output=True, text=True)
    assert f"etcd Version: {etcd.parent.name}" in result.stdout

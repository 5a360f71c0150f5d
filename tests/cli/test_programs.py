"""How the binaries of etcd and its tools are found and archived."""

import os
from pathlib import Path

import pytest

from etcdmesos.adapters.processes import programs
from etcdmesos.adapters.stores.kept_programs import archive_programs
from etcdmesos.errors import BadUsage, Unavailable
from tests.support.real_etcd import VERSIONS, binary


def write_executable(path: Path) -> Path:
    path.write_text("#!/bin/sh\n")
    path.chmod(0o755)
    return path


def test_a_binary_is_found_next_to_the_running_program(tmp_path: Path) -> None:
    etcd = write_executable(tmp_path / "etcd")
    assert programs.find_binary("etcd-bin", "", "etcd", tmp_path) == etcd


def test_a_program_is_found_on_the_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """PATH is searched if there is no such file next to the running program."""
    etcd = write_executable(tmp_path / "etcd")
    monkeypatch.setenv("PATH", f"{tmp_path / 'empty'}{os.pathsep}{tmp_path}")
    assert programs.find_binary("etcd-bin", "", "etcd", tmp_path / "elsewhere") == etcd


def test_a_wrong_explicit_path_is_refused_without_a_fallback(tmp_path: Path) -> None:
    write_executable(tmp_path / "etcd")
    with pytest.raises(BadUsage, match="-etcd-bin"):
        programs.find_binary("etcd-bin", str(tmp_path / "other"), "etcd", tmp_path)
    with pytest.raises(BadUsage, match="-etcd-bin"):
        programs.find_binary("etcd-bin", str(tmp_path), "etcd", tmp_path)


def test_a_file_that_is_not_executable_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "etcd"
    file.write_text("x")
    file.chmod(0o644)
    with pytest.raises(BadUsage, match="must be readable and executable by this user"):
        programs.find_binary("etcd-bin", str(file), "etcd", tmp_path)


def test_the_error_for_a_missing_binary_lists_the_searched_places(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(BadUsage, match=f"file not found at {tmp_path}/etcd or on PATH"):
        programs.find_binary("etcd-bin", "", "etcd", tmp_path)


@pytest.mark.parametrize("version", VERSIONS)
def test_an_etcdutl_or_etcdctl_that_cannot_restore_snapshots_is_never_used(
    version: str, tmp_path: Path
) -> None:
    """`tool` is an empty shell script with the right name.

    It is refused if a flag names it, and ignored if it is found next to etcd.
    """
    name = "etcdutl" if version >= "3.5" else "etcdctl"
    flag, release = f"{name}_bin", tuple(int(part) for part in version.split("."))
    etcd, tool = tmp_path / "etcd", write_executable(tmp_path / name)
    assert programs.find_restore_tool(etcd, release, **{flag: ""}) is None
    with pytest.raises(BadUsage, match=f"-{name}-bin={tool}: .* does not support"):
        programs.find_restore_tool(etcd, release, **{flag: str(tool)})
    good = binary(version, name)
    assert programs.find_restore_tool(etcd, release, **{flag: str(good)}) == good


def test_a_slow_restore_tool_is_an_error_instead_of_being_ignored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The scheduler exits and is restarted, rather than running without the ability to reseed."""
    write_executable(tmp_path / "etcdutl").write_text("#!/bin/sh\nexec sleep 60\n")
    monkeypatch.setattr(programs, "VERSION_LIMIT", 0.2)
    with pytest.raises(Unavailable, match="is this machine overloaded"):
        programs.find_restore_tool(tmp_path / "etcd", (3, 5, 30), etcdutl_bin="")


def test_the_previous_etcd_binary_is_kept_across_scheduler_upgrades(
    tmp_path: Path,
) -> None:
    """Members that still use that etcd need it to restart after a power cut.

    Each start archives its programs.  The last three archives are kept, and the newest archive of
    each of the last three etcd binaries.
    """

    def start_scheduler(scheduler: int, etcd: int) -> list[str]:
        """Simulate a start, and return the etcd of each earlier archive, newest first."""
        files = {"etcd": tmp_path / "etcd", "executor": tmp_path / "executor"}
        files["etcd"].write_text(f"{etcd}")
        files["executor"].write_text(f"{scheduler}")
        archives = archive_programs(tmp_path / "kept", files)
        for archive in archives:  # age the archives, so that their order is unambiguous
            os.utime(archive, ns=(0, archive.stat().st_mtime_ns - 10**12))
        return [(archive / "etcd").read_text() for archive in archives]

    # The first of nine scheduler versions has etcd 0, and all others have etcd 1.
    starts = [start_scheduler(n, etcd=0 if n == 0 else 1) for n in range(9)]
    assert starts[:4] == [[], ["0"], ["1", "0"], ["1", "1", "0"]]
    assert starts[-1] == ["1", "1", "0"]
    # Three more etcd versions displace etcd 0 and etcd 1.
    assert [start_scheduler(10 + n, etcd=2 + n) for n in range(3)][-1] == ["3", "2"]
    assert len(list((tmp_path / "kept").iterdir())) == 3

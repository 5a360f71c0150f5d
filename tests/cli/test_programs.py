"""Where the programs of others are looked for."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from etcdmesos.adapters.processes import programs
from etcdmesos.adapters.stores.kept_programs import archive_programs
from etcdmesos.errors import BadUsage, Unavailable
from tests.support.real_etcd import VERSIONS, binary


def executable(path: Path) -> Path:
    path.write_text("#!/bin/sh\n")
    path.chmod(0o755)
    return path


def test_a_program_is_found_beside(tmp_path: Path) -> None:
    """Without a flag the program beside ours is taken, then one on PATH."""
    beside = executable(tmp_path / "etcd")
    assert programs.find_binary("etcd-bin", "", "etcd", tmp_path) == beside


def test_a_program_is_found_on_the_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """PATH is searched when there is none beside ours."""
    found = executable(tmp_path / "etcd")
    monkeypatch.setenv("PATH", f"{tmp_path / 'empty'}{os.pathsep}{tmp_path}")
    assert programs.find_binary("etcd-bin", "", "etcd", tmp_path / "elsewhere") == found


def test_a_program_that_is_given_is_the_one(tmp_path: Path) -> None:
    """A path that was given is not replaced by anything found elsewhere."""
    executable(tmp_path / "etcd")
    with pytest.raises(BadUsage, match="-etcd-bin"):
        programs.find_binary("etcd-bin", str(tmp_path / "other"), "etcd", tmp_path)
    with pytest.raises(BadUsage, match="-etcd-bin"):
        programs.find_binary("etcd-bin", str(tmp_path), "etcd", tmp_path)


def test_a_program_that_cannot_be_run(tmp_path: Path) -> None:
    """An unreadable or not executable file is refused by its path."""
    file = tmp_path / "etcd"
    file.write_text("x")
    file.chmod(0o644)
    with pytest.raises(BadUsage, match="must be readable and executable by this user"):
        programs.find_binary("etcd-bin", str(file), "etcd", tmp_path)


def test_no_program_at_all(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is said where it was looked for."""
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(BadUsage, match=f"file not found at {tmp_path}/etcd or on PATH"):
        programs.find_binary("etcd-bin", "", "etcd", tmp_path)


@pytest.mark.parametrize("version", VERSIONS)
def test_what_cannot_restore_is_no_restorer(version: str, tmp_path: Path) -> None:
    """Given, it is refused; found beside etcd, it is as if there were none."""
    name = "etcdutl" if version >= "3.5" else "etcdctl"
    flag, release = f"{name}_bin", tuple(int(part) for part in version.split("."))
    etcd, tool = tmp_path / "etcd", executable(tmp_path / name)
    assert programs.find_restore_tool(etcd, release, **{flag: ""}) is None
    with pytest.raises(BadUsage, match=f"-{name}-bin={tool}: .* does not support"):
        programs.find_restore_tool(etcd, release, **{flag: str(tool)})
    good = binary(version, name)
    assert programs.find_restore_tool(etcd, release, **{flag: str(good)}) == good


def test_a_slow_restorer_is_not_taken_for_none(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The scheduler ends and is started again, rather than do without reseeds until it ends."""
    executable(tmp_path / "etcdutl").write_text("#!/bin/sh\nexec sleep 60\n")
    monkeypatch.setattr(programs, "VERSION_LIMIT", 0.2)
    with pytest.raises(Unavailable, match="is this machine overloaded"):
        programs.find_restore_tool(tmp_path / "etcd", (3, 5, 30), etcdutl_bin="")


def test_the_etcd_of_members_is_kept_however_often_the_scheduler_is_upgraded(
    tmp_path: Path,
) -> None:
    """Members go on with it after a power cut, and there is no way back to an older one."""

    def starts_with(scheduler: int, etcd: int) -> list[str]:
        """What there is of earlier starts, newest first."""
        files = {"etcd": tmp_path / "etcd", "executor": tmp_path / "executor"}
        files["etcd"].write_text(f"{etcd}")
        files["executor"].write_text(f"{scheduler}")
        found = archive_programs(tmp_path / "kept", files)
        for one in found:  # as if days lay between the starts
            os.utime(one, ns=(0, one.stat().st_mtime_ns - 10**12))
        return [(one / "etcd").read_text() for one in found]

    starts = [starts_with(n, etcd=0 if n == 0 else 1) for n in range(9)]
    assert starts[:4] == [[], ["0"], ["1", "0"], ["1", "1", "0"]]
    assert starts[-1] == ["1", "1", "0"]
    assert [starts_with(10 + n, etcd=2 + n) for n in range(3)][-1] == ["3", "2"]
    assert len(list((tmp_path / "kept").iterdir())) == 3

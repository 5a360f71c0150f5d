"""What agents were given last is kept beside what they are given now."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from etcdmesos.adapters.stores.kept_programs import SETS_TO_KEEP, archive_programs
from etcdmesos.errors import Unavailable


def program(folder: Path, text: str) -> dict[str, Path]:
    path = folder / "etcd-of-mine"
    path.write_text(text)
    path.chmod(0o755)
    return {"etcd": path}


def kept(folder: Path, files: dict[str, Path]) -> list[str]:
    return [(one / "etcd").read_text() for one in archive_programs(folder, files)]


def test_the_last_sets_are_kept(tmp_path: Path) -> None:
    """Newest first, without the present one; the same programs again are no other set."""
    folder = tmp_path / "programs"
    assert kept(folder, program(tmp_path, "1")) == []
    assert kept(folder, program(tmp_path, "1")) == []
    for number, one in enumerate(folder.iterdir(), 1):
        os.utime(one, (number, number))
    assert kept(folder, program(tmp_path, "2")) == ["1"]
    assert kept(folder, program(tmp_path, "1")) == ["2"]
    for text in "3456":
        found = kept(folder, program(tmp_path, text))
    assert found == ["5", "4"]
    assert len(list(folder.iterdir())) == SETS_TO_KEEP


def test_a_program_stays_executable(tmp_path: Path) -> None:
    """And what becomes of the original does not matter."""
    first = program(tmp_path, "1")
    archive_programs(tmp_path / "programs", first)
    first["etcd"].unlink()
    [old] = archive_programs(tmp_path / "programs", program(tmp_path, "2"))
    assert os.access(old / "etcd", os.X_OK)


def test_a_folder_that_cannot_be_used(tmp_path: Path) -> None:
    """It is named, with the reason."""
    files = program(tmp_path, "1")
    with pytest.raises(Unavailable, match="etcd-of-mine"):
        archive_programs(files["etcd"], files)

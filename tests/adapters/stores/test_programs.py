"""Earlier sets of the programs that agents fetch are archived next to the current set."""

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


def test_only_the_most_recent_versions_of_the_binaries_stay_archived(tmp_path: Path) -> None:
    """They are listed newest first, without the current one.  Identical sets count once."""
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


def test_an_archived_program_stays_executable_and_outlives_its_original(tmp_path: Path) -> None:
    first = program(tmp_path, "1")
    archive_programs(tmp_path / "programs", first)
    first["etcd"].unlink()
    [old] = archive_programs(tmp_path / "programs", program(tmp_path, "2"))
    assert os.access(old / "etcd", os.X_OK)


def test_an_unusable_archive_folder_is_named_in_the_error(tmp_path: Path) -> None:
    files = program(tmp_path, "1")
    with pytest.raises(Unavailable, match="etcd-of-mine"):
        archive_programs(files["etcd"], files)

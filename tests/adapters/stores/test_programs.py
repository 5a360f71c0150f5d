"""Earlier sets of the programs that agents fetch are archived next to the current set."""

import os
from pathlib import Path

import pytest

from etcdmesos.adapters.stores.kept_programs import SETS_TO_KEEP, archive_programs
from etcdmesos.errors import Unavailable


def write_program(folder: Path, text: str) -> dict[str, Path]:
    path = folder / "etcd-of-mine"
    path.write_text(text)
    path.chmod(0o755)
    return {"etcd": path}


def archive_and_list(folder: Path, files: dict[str, Path]) -> list[str]:
    """Archive `files`, and return the content of etcd in each earlier set."""
    return [(archive / "etcd").read_text() for archive in archive_programs(folder, files)]


def test_only_the_most_recent_versions_of_the_binaries_stay_archived(tmp_path: Path) -> None:
    """Sets are listed newest first, without the current one.  Identical sets count once.

    SETS_TO_KEEP is 3, including the current set.  Each program's content is its version.
    """
    folder = tmp_path / "programs"
    assert archive_and_list(folder, write_program(tmp_path, "1")) == []
    assert archive_and_list(folder, write_program(tmp_path, "1")) == []
    # Backdate the existing set, so that the next one is clearly newer.
    for number, archive in enumerate(folder.iterdir(), 1):
        os.utime(archive, (number, number))
    assert archive_and_list(folder, write_program(tmp_path, "2")) == ["1"]
    assert archive_and_list(folder, write_program(tmp_path, "1")) == ["2"]
    for text in "3456":
        archived = archive_and_list(folder, write_program(tmp_path, text))
    assert archived == ["5", "4"]
    assert len(list(folder.iterdir())) == SETS_TO_KEEP


def test_an_archived_program_stays_executable_and_outlives_its_original(tmp_path: Path) -> None:
    first = write_program(tmp_path, "1")
    archive_programs(tmp_path / "programs", first)
    first["etcd"].unlink()
    [old] = archive_programs(tmp_path / "programs", write_program(tmp_path, "2"))
    assert os.access(old / "etcd", os.X_OK)


def test_an_unusable_archive_folder_is_named_in_the_error(tmp_path: Path) -> None:
    """The archive folder is the program itself, a file named etcd-of-mine."""
    files = write_program(tmp_path, "1")
    with pytest.raises(Unavailable, match="etcd-of-mine"):
        archive_programs(files["etcd"], files)

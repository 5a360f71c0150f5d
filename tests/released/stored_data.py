"""The data that earlier versions wrote.  tests/data/README.md describes it."""

import shutil
from pathlib import Path

DATA = Path(__file__).parents[1] / "data"
OLD_REPOSITORY = DATA / "repository-8a2d5d6"
COMPRESSED_REPOSITORY = DATA / "repository-3bed936e"


def unpack(name: str, folder: Path) -> Path:
    """Unpack the archive `name` into a new folder of that name in `folder`, and return its path."""
    shutil.unpack_archive(DATA / f"{name}.tar.xz", folder / name)
    return folder / name

"""The backup repository that release 8a2d5d6 wrote with `write_repository.py`."""

from pathlib import Path

OLD_REPOSITORY = Path(__file__).parent / "repository-8a2d5d6"

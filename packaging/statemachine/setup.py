"""Gives the library the version of the main project.  All else is in pyproject.toml."""

import sys
from pathlib import Path

from setuptools import setup

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from versioning import write_version

setup(version=write_version())

"""Keys for encrypted backups, and the `age` program."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest
from attrs import frozen
from pyrage import x25519

needs_age = pytest.mark.skipif(shutil.which("age") is None, reason="`make programs` installs age")


@frozen
class Key:
    public: str
    private: str

    @classmethod
    def new(cls) -> Key:
        made = x25519.Identity.generate()
        return cls(str(made.to_public()), str(made))

    def saved(self, path: Path) -> Path:
        """As age-keygen writes it."""
        path.write_text(f"# created: today\n# public key: {self.public}\n{self.private}\n")
        path.chmod(0o600)
        return path


def age(*arguments: object, given: bytes = b"") -> bytes:
    """What the `age` program prints."""
    command = ["age", *map(str, arguments)]
    return subprocess.run(command, input=given, capture_output=True, check=True).stdout

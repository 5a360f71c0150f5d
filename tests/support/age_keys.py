"""Keys for encrypted backups, and the `age` program."""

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
        identity = x25519.Identity.generate()
        return cls(str(identity.to_public()), str(identity))

    def saved(self, path: Path) -> Path:
        """Write the key to `path` in the format of age-keygen, and return `path`."""
        path.write_text(f"# created: today\n# public key: {self.public}\n{self.private}\n")
        path.chmod(0o600)
        return path


def age(*arguments: object, given: bytes = b"") -> bytes:
    """Run the `age` program with `given` as its input, and return its output."""
    command = ["age", *map(str, arguments)]
    return subprocess.run(command, input=given, capture_output=True, check=True).stdout

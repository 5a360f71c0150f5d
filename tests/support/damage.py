"""Changes bytes in a running etcd's database, as a bad disk would."""

import re
from pathlib import Path

from tests.support.waiting import until


def overwrite(database: Path, old: bytes, new: bytes) -> None:
    """Replace `old` wherever it is in the file, once etcd has written it there."""
    assert len(old) == len(new)
    until(lambda: old in database.read_bytes(), f"{old!r} is in {database}")
    with database.open("r+b") as file:
        for match in re.finditer(re.escape(old), file.read()):
            file.seek(match.start())
            file.write(new)


def break_entry(database: Path, key: bytes) -> None:
    """Make the entry of `key` unreadable.  etcd keeps serving, but cannot restart on this data."""
    overwrite(database, b"\x0a" + bytes([len(key)]) + key, b"\x07" + bytes([len(key)]) + key)

"""Changes one byte in a member's database, and checks the schedulers' reports of corruption."""

import mmap
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from attrs import define, field

from etcdmesos.backups.manifest import MANIFEST_SUFFIX, SNAPSHOT_SUFFIX

FLIPPED = "flipped-"
"""The prefix of the keys whose values are changed.  Clients use none of them."""
_DIFFERS = re.compile(r"the data of (\S+) differs")
_NAMES_NO_MEMBER = re.compile(r"no majority agrees|raised CORRUPT")


def right_value(member: str) -> bytes:
    return f"[{member} has 1000]".encode()


def wrong_value(member: str) -> bytes:
    return f"[{member} has 9000]".encode()


def flip(database: Path, member: str) -> None:
    """Change the right value into the wrong one, in free pages too.  etcd must not be writing."""
    right = right_value(member)
    with database.open("r+b") as file, mmap.mmap(file.fileno(), 0) as content:
        while (at := content.find(right, 0)) >= 0:
            content[at : at + len(right)] = wrong_value(member)


@define(eq=False)
class Corruption:
    """The members of a run whose data was changed, and what the schedulers have reported."""

    flipped: set[str] = field(factory=set)
    findings: set[str] = field(factory=set)
    comparisons: set[str] = field(factory=set)
    """The times of the comparisons that were seen in /stats."""

    def note(self, stats: Mapping[str, Any]) -> None:
        """Collect the corruption findings and comparison time from the active scheduler."""
        self.findings |= {
            finding["text"] for finding in stats["findings"] if finding["name"] == "corrupt"
        }
        if at := (stats["comparison"] or {}).get("at"):
            self.comparisons.add(at)

    def violations(self, log: Iterable[str], backups: Path) -> Iterator[str]:
        """Yield a line for each false or missing report of corruption, and each corrupt backup.

        `log` has the lines of all schedulers, and so every event.
        """
        events = [line for line in log if _DIFFERS.search(line) or _NAMES_NO_MEMBER.search(line)]
        reported: set[str] = set()
        for text in (*sorted(self.findings), *events):
            named = set(_DIFFERS.findall(text))
            reported |= named
            if not named or named - self.flipped or _NAMES_NO_MEMBER.search(text):
                yield f"a false report of corruption: {text}"
        for member in sorted(self.flipped - reported):
            yield f"the wrong value of {member} was never reported"
        if not self.comparisons:
            yield "the members' data was never compared"
        yield from self.wrong_backups(backups)

    def wrong_backups(self, backups: Path) -> Iterator[str]:
        """Yield a line for each backup that has a flipped value.

        It counts only with a manifest.
        """
        for snapshot in sorted(backups.rglob(f"*{SNAPSHOT_SUFFIX}")):
            if snapshot.with_name(
                snapshot.name.removesuffix(SNAPSHOT_SUFFIX) + MANIFEST_SUFFIX
            ).exists():
                content = snapshot.read_bytes()
                for member in sorted(name for name in self.flipped if wrong_value(name) in content):
                    yield f"the backup {snapshot.name} has the wrong value of {member}"

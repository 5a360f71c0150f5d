"""Reads the stories in `scripts/`.  README.md describes their format."""

import re
from collections.abc import Iterator
from pathlib import Path

STORY_PATHS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))
OUTPUT_SEPARATOR = "----"


def story_blocks(text: str) -> Iterator[tuple[str, str | None]]:
    """Yield (directives, expected output) for each block of a story, or (prose, None)."""
    for part in re.split(r"\n\n+", text.strip("\n")):
        head, separator, expected = part.partition(f"\n{OUTPUT_SEPARATOR}")
        yield head, expected.strip("\n") if separator else None


def opening_directives(name: str, count: int) -> str:
    """Return the directives of the first `count` blocks of the story `name`."""
    (text,) = (path.read_text(encoding="utf-8") for path in STORY_PATHS if path.stem == name)
    heads = [head for head, expected in story_blocks(text) if expected is not None][:count]
    return without_comments("\n".join(heads))


def without_comments(directives: str) -> str:
    return "\n".join(line for line in directives.splitlines() if not line.startswith("#"))

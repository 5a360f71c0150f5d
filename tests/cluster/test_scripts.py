"""Run `scripts/*.txt`.  Each has prose, then blocks of directives, `----` and expected output.

`pytest tests/cluster/test_scripts.py --rewrite` updates the expected output.  Commit the result
only if you understand the difference.  The directives are in `stage.py`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster import documented
from tests.cluster.stage import LONG_TICK_SECONDS, Stage

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))
RULE = "----"
NEED_EXACT_TICKS = ("defrag_no_room", "reseed_log_corrupt_member", "slow_disk")
"""Scripts whose output depends on the probes in the middle of a long tick."""


def blocks(text: str) -> Iterator[tuple[str, str | None]]:
    """Yield (directives, expected output) for each block of a script, or (prose, None)."""
    for part in re.split(r"\n\n+", text.strip("\n")):
        head, rule, expected = part.partition(f"\n{RULE}")
        yield head, expected.strip("\n") if rule else None


def opening(name: str, count: int) -> str:
    """Return the directives of the first `count` blocks of the script `name`."""
    (text,) = (path.read_text(encoding="utf-8") for path in SCRIPTS if path.stem == name)
    heads = [head for head, expected in blocks(text) if expected is not None][:count]
    return "\n".join(line for line in "\n".join(heads).splitlines() if not line.startswith("#"))


def played(text: str, exact_ticks: bool) -> str:
    """Run the script `text`, and return it with the actual output in place of the expected."""
    stage, parts = Stage(exact_ticks), []
    for head, expected in blocks(text):
        directives = "\n".join(line for line in head.splitlines() if not line.startswith("#"))
        parts.append(head if expected is None else f"{head}\n{RULE}\n{stage.play(directives)}")
        if stage.model is not None:
            documented.assert_status_matches_openapi(stage.model, stage.now)
    return "\n\n".join(parts) + "\n"


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_each_scenario_script_produces_its_expected_output(
    path: Path, request: pytest.FixtureRequest
) -> None:
    """Every block of directives produces the output that is written below it."""
    text = path.read_text(encoding="utf-8")
    now = played(text, exact_ticks=path.stem in NEED_EXACT_TICKS)
    if request.config.getoption("--rewrite"):
        path.write_text(now, encoding="utf-8")
        return
    assert now == text


def skips_probes(path: Path) -> bool:
    ticks = re.findall(r"^tick (\S+)", path.read_text(encoding="utf-8"), re.MULTILINE)
    has_long_tick = any(float(seconds) >= LONG_TICK_SECONDS for seconds in ticks)
    return has_long_tick and path.stem not in NEED_EXACT_TICKS


@pytest.mark.slow
@pytest.mark.parametrize("path", list(filter(skips_probes, SCRIPTS)), ids=lambda path: path.stem)
def test_a_script_with_long_ticks_has_the_same_output_with_every_probe(path: Path) -> None:
    text = path.read_text(encoding="utf-8")
    assert played(text, exact_ticks=True) == text


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_each_scenario_script_starts_with_a_description(path: Path) -> None:
    """A regression script must also describe the bug of the original etcd-mesos."""
    prose, expected = next(blocks(path.read_text(encoding="utf-8")))
    assert expected is None
    assert prose[0].isupper()
    assert prose.endswith(".")
    if path.stem.startswith("regress_"):
        assert "original" in prose

"""A partial test run draws the same hypothesis examples as a full run."""

import sys
import tempfile
from pathlib import Path
from types import ModuleType

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st


def draw_examples() -> list[int]:
    drawn: list[int] = []

    @settings(max_examples=50)
    @given(st.lists(st.integers(0, 1 << 16), min_size=10))
    def draw(numbers: list[int]) -> None:
        drawn.extend(numbers)

    draw()
    return drawn


@pytest.mark.skipif(not settings().derandomize, reason="this profile draws new examples each time")
def test_hypothesis_draws_the_same_examples_whichever_modules_are_imported(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """By default, hypothesis also draws constants that it finds in imported modules.

    This project's tests turn that off, so a new module full of numbers must change nothing.
    """
    before = draw_examples()
    # Not `tmp_path`: hypothesis ignores modules whose path looks like that of a test.
    with tempfile.TemporaryDirectory() as folder:
        module = ModuleType("many_constants")
        module.__file__ = f"{folder}/many_constants.py"
        Path(module.__file__).write_text(f"NUMBERS = {list(range(5000, 6000))}\n")
        monkeypatch.setitem(sys.modules, module.__name__, module)
        assert draw_examples() == before

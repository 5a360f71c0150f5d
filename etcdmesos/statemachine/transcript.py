"""A readable log of the steps of a test run, which is shown when the test fails."""


class Transcript:
    """Numbered steps, each with its consequences.  Values are formatted only when it is printed."""

    def __init__(self) -> None:
        # Each step is (time, lines), and each line is a tuple of values to join with spaces.
        self._steps: list[tuple[float, list[tuple[object, ...]]]] = []

    def step(self, now: float, *words: object) -> None:
        """Log a new step of the test run at the time `now`.  `words` describe it."""
        self._steps.append((now, [words]))

    def then(self, *words: object) -> None:
        """Add a consequence to the last step."""
        _, lines = self._steps[-1]
        lines.append(words)

    @property
    def steps(self) -> tuple[str, ...]:
        """Return the text of each step: its number, its time, and a line for each consequence."""
        # Indent later lines by the width of the number and time in the first line.
        indent = " " * 15
        texts = []
        for number, (now, lines) in enumerate(self._steps, 1):
            body = f"\n{indent}".join(" ".join(map(str, words)) for words in lines)
            texts.append(f"{number:3}. {now:4.10g} s  {body}")
        return tuple(texts)

    def __len__(self) -> int:
        return len(self._steps)

    def __repr__(self) -> str:
        return "\n".join(self.steps)

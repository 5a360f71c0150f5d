"""The difference that a `config` command makes, with the changes that may be unintended apart."""

from collections.abc import Collection, Iterator, Sequence
from typing import Any

from attrs import asdict, frozen

from etcdmesos.cluster.queries.setting_values import as_texts, values_in_effect
from etcdmesos.cluster.state.cluster_config import NEED_ROLLOUT
from etcdmesos.cluster.state.model import Model

NO_CHANGES = "no value changes"
_RESETS = "these are reset, because the file lacks them"
_UNDOS = "these undo a later resize, config set or config unset"


@frozen(kw_only=True)
class Change:
    """The change of one value.  The fields are part of the HTTP API."""

    name: str
    old: str
    new: str
    needs_rollout: bool
    omitted: bool
    """Whether the applied file lacks this setting."""
    undoes_command: bool
    """Whether a command has set the old value since a file last had this setting."""

    def __str__(self) -> str:
        notes = ["needs a rollout"] * self.needs_rollout
        notes += ["the file lacks it"] * (self.omitted and self.undoes_command)
        return f"{self.name} {self.old} -> {self.new}" + (f" ({', '.join(notes)})" if notes else "")


@frozen
class Difference:
    """All that a command changes in the settings."""

    changes: Sequence[Change]

    @classmethod
    def between(
        cls, before: Model, after: Model, omitted: Collection[str], commanded: Collection[str]
    ) -> Difference:
        """Compare the settings.  A change to one of `commanded` undoes a command."""
        old = as_texts(values_in_effect(before))
        changes = [
            Change(
                name=name,
                old=old[name],
                new=new,
                needs_rollout=name in NEED_ROLLOUT,
                omitted=name in omitted,
                undoes_command=name in commanded,
            )
            for name, new in as_texts(values_in_effect(after)).items()
            if new != old[name]
        ]
        return cls(changes)

    @property
    def names(self) -> frozenset[str]:
        return frozenset(change.name for change in self.changes)

    def to_json(self) -> dict[str, Any]:
        return {
            "changed": bool(self.changes),
            "changes": [asdict(change) for change in self.changes],
        }

    def lines(self) -> Iterator[str]:
        """Yield a line for each change, and one for each heading."""
        for heading, texts in self._groups():
            yield from (f"{heading}:", *(f"  {text}" for text in texts)) if heading else texts

    def phrases(self) -> Iterator[str]:
        """Yield the same as `lines`, as parts of one line."""
        for heading, texts in self._groups():
            yield from [f"{heading}: {', '.join(texts)}"] if heading else texts

    def _groups(self) -> Iterator[tuple[str, list[str]]]:
        """Yield each heading with its texts.  The requested changes come first, and have none."""
        groups: dict[str, list[str]] = {"": [], _RESETS: [], _UNDOS: []}
        for change in self.changes:
            heading = _UNDOS if change.undoes_command else _RESETS if change.omitted else ""
            groups[heading].append(str(change))
        yield from (group for group in groups.items() if group[1])
        if not self.changes:
            yield "", [NO_CHANGES]

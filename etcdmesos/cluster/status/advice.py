"""Reads advice.yaml, which says what the terms of the status mean and what to do about them."""

import pkgutil
from collections.abc import Callable, Mapping

from attrs import frozen

from etcdmesos.cluster.reason import Code, text_with_placeholders
from etcdmesos.statemachine.strict_yaml import load


@frozen
class FindingAdvice:
    """The explanation of one finding, or of several that share it."""

    names: tuple[str, ...]
    meaning: str
    """What the finding means."""
    remedy: str
    """What the operator should do about it."""
    reasons: tuple[str, ...]
    """The codes of the reasons that have the same advice."""


@frozen(kw_only=True)
class Advice:
    """The parts of advice.yaml.  Texts are Markdown, with links relative to docs/."""

    findings: tuple[FindingAdvice, ...]
    reasons: Mapping[str, str]
    placeholders: Mapping[str, str]
    figures: Mapping[str, str]
    events: Mapping[str, str]
    verdicts: Mapping[str, str]

    def finding_of(self, code: Code) -> FindingAdvice | None:
        """Return the entry for the reported problem whose advice covers `code`, or None."""
        return next((finding for finding in self.findings if str(code) in finding.reasons), None)

    def action(self, code: Code) -> str:
        """Return what the operator should do about `code`, or "" if its message is enough."""
        finding = self.finding_of(code)
        return finding.remedy if finding else self.reasons.get(str(code), "")

    def message(
        self, code: Code, mark: Callable[[str], str], *, optional_parts: bool = True
    ) -> str:
        """Return the message for `code` with placeholders.  `mark` formats each placeholder."""

        def placeholder(key: str) -> str:
            """Return the formatted name that stands for the message's value `key`."""
            # A name for this reason's placeholder overrides the name that all reasons share.
            shared_name = self.placeholders.get(key, key)
            return mark(self.placeholders.get(f"{code}.{key}", shared_name))

        return text_with_placeholders(code, placeholder, optional_parts=optional_parts)


def read_advice() -> Advice:
    """Parse advice.yaml, which is shipped in this package."""
    source = pkgutil.get_data("etcdmesos.cluster.status", "advice.yaml") or b""
    parts = load(source.decode(), "advice.yaml")
    findings = tuple(
        FindingAdvice(
            _split_names(names), entry["means"], entry["do"], _split_names(entry.get("reasons", ""))
        )
        for names, entry in parts.pop("findings").items()
    )
    reasons = {
        name: text for names, text in parts.pop("reasons").items() for name in _split_names(names)
    }
    return Advice(findings=findings, reasons=reasons, **parts)


def _split_names(names: str) -> tuple[str, ...]:
    """Split a comma-separated list of names from advice.yaml."""
    return tuple(names.split(", ")) if names else ()

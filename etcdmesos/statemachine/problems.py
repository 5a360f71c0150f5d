"""Reports all mistakes of a chart together, and each of them only once.

A name that is misspelt or unreadable leaves a gap somewhere else, such as a state that is never
reached.  The checks ask what the name may have meant, and do not report the gaps that it explains.
"""

from collections.abc import Collection, Iterable
lazy from difflib import get_close_matches

from etcdmesos.errors import BadChart

type Problem = tuple[str, str]
"""The file and line of a mistake, and its description."""

UNREADABLE = "\0unreadable"
"""Stands for a value that is missing or malformed, and has been reported as such."""


def possibly_meant(names: Iterable[str], valid: Collection[str]) -> set[str]:
    """Return the `valid` names that `names` may mean.

    A wrong name may mean those that resemble it, or any of them if none does.
    """
    meant: set[str] = set()
    for name in names:
        meant.update([name] if name in valid else _similar(name, valid) or valid)
    return meant


def suggestion(name: str, valid: Collection[str], otherwise: str) -> str:
    """Suggest the valid name that is most like `name`, or return the advice `otherwise`."""
    similar = _similar(name, valid)
    return f"did you mean {similar[0]}?" if similar else otherwise


def _similar(name: str, valid: Collection[str]) -> list[str]:
    return [] if name == UNREADABLE else get_close_matches(name, valid, cutoff=0.75)


def refuse(problems: Iterable[Problem]) -> None:
    """Raise BadChart if there are problems, with one line for each, in the order of the file."""
    places_by_description: dict[str, list[str]] = {}
    for place, description in sorted(dict.fromkeys(problems), key=lambda p: _line_of(p[0])):
        if UNREADABLE not in description:
            places_by_description.setdefault(description, []).append(place)
    lines = []
    for description, (first, *others) in places_by_description.items():
        numbers = ", ".join(str(_line_of(place)) for place in others)
        repeats = f" (also in line{'s' if others[1:] else ''} {numbers})" if others else ""
        lines.append(f"{first}: {description}{repeats}")
    if lines:
        raise BadChart("\n".join(lines))


def _line_of(place: str) -> int:
    """Return the line number in "file:line", or 0 if there is none."""
    _, _, line = place.rpartition(":")
    return int(line) if line.isdecimal() else 0

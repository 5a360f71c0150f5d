"""Loads the YAML of charts strictly: only plain data is allowed, and no key may occur twice."""

import json
from collections.abc import Generator
from typing import Any

lazy import yaml

from etcdmesos.errors import BadChart


class Located(dict[str, Any]):
    """A mapping that knows its first line in the file, and the line of each key."""

    def __init__(self, line: int) -> None:
        self.line = line
        self.lines: dict[str, int] = {}
        self.duplicates: list[str] = []


def load(text: str, origin: str, *, note_duplicates: bool = False) -> Any:
    """Parse `text` as YAML or JSON.  `origin` names it in errors.  Raises BadChart.

    With `note_duplicates`, a YAML mapping lists its repeated keys, for the caller to report.

    The executables contain their charts as JSON, which is valid YAML too.  Importing and running a
    YAML parser written in Python would take a fifth of the executor's start time.
    """
    if text.startswith("{"):
        return _load_json(text, origin)
    return _load_yaml(text, origin, note_duplicates)


def _load_json(text: str, origin: str) -> Any:
    """Parse JSON, and reject duplicate keys.  Raises BadChart."""

    def reject_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        keys = [key for key, _ in pairs]
        for key in keys:
            if keys.count(key) > 1:
                raise BadChart(f"{origin}: '{key}' twice")
        return dict(pairs)

    try:
        return json.loads(text, object_pairs_hook=reject_duplicates)
    except ValueError as error:
        raise BadChart(f"{origin}: not JSON: {error}") from error


def _strict_loader_class(note_duplicates: bool) -> Any:
    """Return a safe PyYAML loader that builds `Located` mappings and rejects duplicate keys."""
    # The C version of the loader is seven times faster, but PyYAML may be built without it.
    safe_loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)

    class Loader(safe_loader):  # type: ignore[misc]
        """Rejects duplicate keys.  A plain SafeLoader silently keeps the last one."""

        def construct_located(self, node: yaml.MappingNode) -> Generator[Located]:
            """Build a mapping that knows its line numbers, which PyYAML counts from 0."""
            data = Located(line=node.start_mark.line + 1)
            for key, _ in node.value:
                if (name := str(key.value)) in data.lines:
                    if not note_duplicates:
                        message = f"'{name}' twice"
                        raise yaml.MarkedYAMLError(problem=message, problem_mark=key.start_mark)
                    data.duplicates.append(name)
                data.lines[name] = key.start_mark.line + 1
            yield data  # PyYAML takes the empty object first, so that aliases can refer to it
            data.update(self.construct_mapping(node))

    # As in YAML 1.2, read yes, no, on and off as strings, because they are good names for states.
    resolvers = Loader.yaml_implicit_resolvers
    Loader.yaml_implicit_resolvers = resolvers | {
        first_letter: [
            (tag, pattern)
            for tag, pattern in resolvers[first_letter]
            if tag != "tag:yaml.org,2002:bool"
        ]
        for first_letter in "yYnNoO"
    }
    Loader.add_constructor("tag:yaml.org,2002:map", Loader.construct_located)
    return Loader


def _load_yaml(text: str, origin: str, note_duplicates: bool) -> Any:
    """Parse YAML into `Located` mappings, and reject duplicate keys.  Raises BadChart."""
    loader = _strict_loader_class(note_duplicates)
    try:
        return yaml.load(text, loader)  # noqa: S506 - a safe loader
    except yaml.MarkedYAMLError as error:
        if error.problem_mark is not None:
            origin = f"{origin}:{error.problem_mark.line + 1}"
        message = ", ".join(text for text in (error.context, error.problem) if text)
        raise BadChart(f"{origin}: not YAML: {message}") from error
    except yaml.YAMLError as error:
        raise BadChart(f"{origin}: not YAML: {' '.join(str(error).split())}") from error

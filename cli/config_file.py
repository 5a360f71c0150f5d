"""Reads the file of -config.  See docs/reference/configuration.md."""

import difflib
import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from etcdmesos.errors import BadUsage
from etcdmesos.flags import ENVIRONMENT_PREFIX, Flag

from . import flat_yaml
from .flag_names import ALL_FLAG_NAMES
from .flags import CONFIG
from .settings import Setting

MAX_CHARACTERS = 256 * 1024
_SAFE_TO_SHOW = re.compile(r"(?!.*\d.*\d.*\d)[\w. -]{1,50}")
"""Matches a key that may be quoted in an error, because it does not look like a token or a URL."""


def read(flags: Iterable[Flag], path: str) -> dict[str, Setting]:
    """Return the settings in the file at `path`, by their flags' names.  Raises BadUsage."""
    return _parse(flags, _read_text(path), path)


def read_valid_entries(flags: Iterable[Flag], path: str) -> dict[str, Setting]:
    """Like `read`, but skip entries with mistakes.  Raises BadUsage for an unreadable file."""
    flags = tuple(flags)
    text = _read_text(path)
    with suppress(BadUsage):
        return _parse(flags, text, path)
    settings: dict[str, Setting] = {}
    lines_before = 0
    for entry in re.split(r"^(?=\w)", text, flags=re.MULTILINE):
        with suppress(BadUsage):
            settings |= _parse(flags, "\n" * lines_before + entry, path)
        lines_before += entry.count("\n")
    return settings


def _parse(flags: Iterable[Flag], text: str, path: str) -> dict[str, Setting]:
    by_key = {flag.key: flag for flag in flags if flag.name != CONFIG.name}
    settings: dict[str, Setting] = {}
    try:
        for entry in flat_yaml.entries(text):
            flag = _flag_for_key(entry.key, by_key)
            if first := settings.get(flag.name):
                remedy = "put all values into one list" if flag.repeatable else "remove one of them"
                problem = f"{flag.name} is already set on line {first.line}: {remedy}"
                raise flat_yaml.Malformed(entry.key.line, problem)
            settings[flag.name] = _setting_from_entry(flag, entry, path)
    except flat_yaml.Malformed as error:
        raise BadUsage(f"{path}:{error.line}: {error}") from None
    return settings


def _read_text(path: str) -> str:
    try:
        with open(path, encoding="utf-8-sig") as file:
            text = file.read(MAX_CHARACTERS + 1)
    except OSError as error:
        raise BadUsage(f"-config={path}: {error.strerror}") from None
    except ValueError:
        raise BadUsage(f"-config={path}: is not UTF-8 text: save it as UTF-8") from None
    if len(text) > MAX_CHARACTERS:
        limit = MAX_CHARACTERS // 1024
        raise BadUsage(f"-config={path}: is larger than {limit} KiB: check the path")
    return text


def _flag_for_key(key: flat_yaml.Scalar, by_key: Mapping[str, Flag]) -> Flag:
    """Return the flag that `key` names.  Raises Malformed, with a suggestion if there is one."""
    if flag := by_key.get(key.text.replace("-", "_")):
        return flag
    names = [flag.name for flag in by_key.values() if not flag.without_effect]
    name = key.text.removeprefix(ENVIRONMENT_PREFIX).lower().replace("_", "-")
    problem = f"unknown key '{key.text}'" if _SAFE_TO_SHOW.fullmatch(key.text) else "unknown key"
    advice = "the keys are the flags that -help lists"
    min_similarity = 0.6
    if key.text in ALL_FLAG_NAMES:
        # The key is a real flag elsewhere, so suggest only a closer match.
        problem = f"this program does not read '{key.text}' from a file"
        advice = "remove the line"
        min_similarity = 0.65
    if nearest := difflib.get_close_matches(name, names, n=1, cutoff=min_similarity):
        advice = f"did you mean {nearest[0]}?"
    raise flat_yaml.Malformed(key.line, f"{problem}: {advice}")


def _setting_from_entry(flag: Flag, entry: flat_yaml.Entry, path: str) -> Setting:
    """Convert a YAML entry, resolving paths against the file's folder.  Raises Malformed."""
    line = entry.key.line
    if entry.is_list and not flag.repeatable:
        raise flat_yaml.Malformed(
            line, f"{flag.name} takes no list: write its value as on the command line, in quotes"
        )
    if not (entry.is_list or entry.values):
        raise flat_yaml.Malformed(line, f"{flag.name} has no value: add one, or remove the line")
    texts = [value.text for value in entry.values]
    if flag.is_path:
        folder = Path(path).absolute().parent
        texts = [text and str(folder / os.path.expanduser(text)) for text in texts]
    lines = tuple(value.line for value in entry.values)
    return Setting(flag.name, tuple(texts), file=path, line=line, value_lines=lines)

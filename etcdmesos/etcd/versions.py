"""etcd's version numbers, and which version has which option."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache

Version = tuple[int, int, int]

OLDEST: Version = (3, 4, 0)
"""The oldest version that members may run."""

OPTIONS: Mapping[str, Mapping[Version, str]] = {
    "peer-skip-client-san-verification": {
        OLDEST: "experimental-peer-skip-client-san-verification",
        (3, 6, 0): "peer-skip-client-san-verification",
    },
    "snapshot-catchup-entries": {
        (3, 5, 14): "experimental-snapshot-catchup-entries",
        (3, 6, 0): "snapshot-catchup-entries",
    },
}
"""The options that members get and that differ between versions, with their name from each version
on.  Every supported version has all other options that members get."""


@lru_cache(maxsize=64)
def numbers(text: str) -> Version | None:
    """Major, minor and patch number of a version; None if `text` is not a version."""
    found = re.match(r"(\d{1,9})\.(\d{1,9})\.(\d{1,9})", text)
    return None if found is None else (int(found[1]), int(found[2]), int(found[3]))


def dotted(version: tuple[int, ...]) -> str:
    """The version as text, such as "3.5.30"."""
    return ".".join(map(str, version))


def option(name: str, value: object, version: str) -> tuple[str, ...]:
    """The argument that sets one of OPTIONS; empty if that version does not have the option.  An
    unknown version counts as the newest."""
    running = numbers(version)
    known = [since for since in OPTIONS[name] if running is None or since <= running]
    return (f"--{OPTIONS[name][max(known)]}={value}",) if known else ()


def option_name(argument: str) -> str:
    """The name that the newest version has for the option in `--NAME=VALUE`."""
    name = argument.lstrip("-").partition("=")[0]
    return next((newest for newest, names in OPTIONS.items() if name in names.values()), name)

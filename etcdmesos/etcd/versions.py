"""etcd's version numbers, and which version has which option."""

import re
from collections.abc import Mapping
from functools import lru_cache

Version = tuple[int, int, int]

OLDEST_SUPPORTED: Version = (3, 4, 0)
"""The oldest version that members may run."""

OPTIONS: Mapping[str, Mapping[Version, str]] = {
    "auth-token-ttl": {(3, 4, 10): "auth-token-ttl"},
    "peer-skip-client-san-verification": {
        OLDEST_SUPPORTED: "experimental-peer-skip-client-san-verification",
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
def parse_version(text: str) -> Version | None:
    """Parse `text` as (major, minor, patch), or return None if it is not a version."""
    match = re.match(r"(\d{1,9})\.(\d{1,9})\.(\d{1,9})", text)
    return None if match is None else (int(match[1]), int(match[2]), int(match[3]))


def format_version(version: tuple[int, ...]) -> str:
    """Return the version as text, such as "3.5.30"."""
    return ".".join(map(str, version))


def loses_writes(version: tuple[int, ...] | None) -> bool:
    """Return whether a crash of this etcd can lose acknowledged writes (etcd issue 13766)."""
    return version is not None and (3, 5, 0) <= version <= (3, 5, 2)


def has_linearizable_member_list(version: str) -> bool:
    """Return whether MemberList can wait for a quorum.  etcd 3.4 silently ignores that request."""
    return (parse_version(version) or OLDEST_SUPPORTED) >= (3, 5, 0)


def option_arguments(name: str, value: object, version: str) -> tuple[str, ...]:
    """Return the argument that sets the option `name`, spelled as this etcd `version` expects.

    `name` is a key of OPTIONS.  The result is empty if the version lacks the option.  An unknown
    version is treated as the newest.
    """
    parsed = parse_version(version)
    spellings = OPTIONS[name]  # by the version that introduced each
    introduced_in = [since for since in spellings if parsed is None or since <= parsed]
    if not introduced_in:
        return ()
    return (f"--{spellings[max(introduced_in)]}={value}",)


def option_name(argument: str) -> str:
    """Return the name that the newest etcd uses for the option in `--NAME=VALUE`."""
    name = argument.lstrip("-").partition("=")[0]
    return next((newest for newest, names in OPTIONS.items() if name in names.values()), name)

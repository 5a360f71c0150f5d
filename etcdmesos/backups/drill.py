"""The result of a restore drill.  It is stored beside the backup, whose manifest never changes."""

from __future__ import annotations

import json
from typing import Any

import cattrs
from attrs import asdict, field, frozen, validators

from etcdmesos.errors import EtcdMesosError
from etcdmesos.units import YEAR_10000, iso

DRILL = ".drill"
"""The suffix of its file."""


class NotRestorable(EtcdMesosError):
    """The snapshot is at fault; the text is the rest of a sentence that begins with its name."""


class NotTried(EtcdMesosError):
    """This machine cannot try the snapshot now, which says nothing about the snapshot."""


@frozen(kw_only=True)
class Drill:
    """A backup was restored into a scratch etcd."""

    backup: str
    at: float = field(validator=[validators.ge(0.0), validators.lt(YEAR_10000)])
    """When the drill began, in Unix time."""
    seconds: float = field(validator=[validators.ge(0.0), validators.lt(YEAR_10000)])
    """How long it took to fetch the backup, restore it and start etcd, or until that failed."""
    hash_compared: bool = False
    """Whether the restored data had the hash that a majority of the members had reported."""
    failure: str = ""
    """Why it failed, as the rest of a sentence that begins with the backup's name."""
    log_revision: int = 0
    """The revision that the change log extended the backup to; 0 if it added none."""
    log_failure: str = ""
    """What is wrong with the change log.  The snapshot may still be sound."""
    log_matches: bool | None = None
    """Whether the snapshot with its log had a majority's later hash; None if not compared."""

    @property
    def passed(self) -> bool:
        return not self.failure

    @property
    def flawless(self) -> bool:
        """Whether it passed, and its change log is sound, too."""
        return self.passed and not self.log_failure

    @property
    def result(self) -> str:
        """The rest of a sentence that begins with the backup's name."""
        if not self.passed:
            return f"failed its restore drill because it {self.failure}"
        hashed = "has the members' hash" if self.hash_compared else "its hash was not compared"
        hashed = "has the members' hash after the backup" if self.log_matches else hashed
        logged = f" with its change log up to revision {self.log_revision}"
        said = f"passed its restore drill{logged if self.log_revision else ''}"
        but = f"; but {self.log_failure}" if self.log_failure else ""
        return f"{said} in {self.seconds:.1f} s, and {hashed}{but}"


def described(drill: Drill | None) -> dict[str, Any] | None:
    """`drill` as the HTTP API and etcd-mesos-ctl show it."""
    if drill is None:
        return None
    return {**asdict(drill), "at": iso(drill.at), "passed": drill.passed}


_converter = cattrs.Converter()


def encode(drill: Drill) -> bytes:
    """`drill` as it is stored."""
    return json.dumps(_converter.unstructure(drill), sort_keys=True, indent=2).encode() + b"\n"


def decode(data: bytes, backup: str) -> Drill | None:
    """The result for `backup` in `data`; None if there is none, so that the drill is repeated."""
    try:
        drill = _converter.structure(json.loads(data), Drill)
    except (ValueError, TypeError, RecursionError, cattrs.BaseValidationError):
        return None
    return drill if drill.backup == backup else None

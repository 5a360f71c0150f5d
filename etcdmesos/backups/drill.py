"""The result of a restore drill, which restores a backup into a scratch etcd to test it.

The result has its own file next to the backup, because a manifest never changes.
"""

import json
from typing import Any

import cattrs
from attrs import asdict, field, frozen, validators

from etcdmesos.errors import EtcdMesosError
from etcdmesos.units import YEAR_10000, iso

DRILL_SUFFIX = ".drill"
"""The suffix of the file with a drill's result."""


class NotRestorable(EtcdMesosError):
    """The snapshot cannot be restored.  The message continues a sentence that names the backup."""


class NotTried(EtcdMesosError):
    """This machine cannot test the snapshot now.  The snapshot itself may be intact."""


@frozen(kw_only=True)
class Drill:
    """The result of restoring one backup into a scratch etcd."""

    backup: str
    at: float = field(validator=[validators.ge(0.0), validators.lt(YEAR_10000)])
    """When the drill began, in Unix time."""
    seconds: float = field(validator=[validators.ge(0.0), validators.lt(YEAR_10000)])
    """How long it took to fetch the backup, restore it and start etcd, or until that failed."""
    hash_compared: bool = False
    """Whether the restored data had the hash that a majority of the members had reported."""
    failure: str = ""
    """Why the drill failed, to follow the backup's name in a sentence; "" if it passed."""
    log_revision: int = 0
    """The revision that the change log extended the backup to; 0 if it added none."""
    log_failure: str = ""
    """What is wrong with the change log, or "".  The snapshot may still be intact."""
    log_matches: bool | None = None
    """Whether the snapshot plus its log had the hash that a majority of the members reported at a
    later revision; None if that was not compared."""

    @property
    def passed(self) -> bool:
        return not self.failure

    @property
    def passed_with_intact_log(self) -> bool:
        """Return whether the trial restore passed, and found no fault in the change log either."""
        return self.passed and not self.log_failure

    @property
    def result(self) -> str:
        """Describe the result, to follow the backup's name: "passed its restore drill in ..."."""
        if not self.passed:
            return f"failed its restore drill because it {self.failure}"
        # `log_matches` is for the snapshot plus its change log, at a later revision.
        # `hash_compared` is for the restored snapshot.  Each means that the hash was equal.
        if self.log_matches:
            hash_text = "has the members' hash after the backup"
        elif self.hash_compared:
            hash_text = "has the members' hash"
        else:
            hash_text = "its hash was not compared"
        outcome = "passed its restore drill"
        if self.log_revision:
            outcome += f" with its change log up to revision {self.log_revision}"
        log_warning = f"; but {self.log_failure}" if self.log_failure else ""
        return f"{outcome} in {self.seconds:.1f} s, and {hash_text}{log_warning}"


def drill_json(drill: Drill | None) -> dict[str, Any] | None:
    """Return `drill` as the HTTP API and etcd-mesos-ctl show it."""
    if drill is None:
        return None
    return {**asdict(drill), "at": iso(drill.at), "passed": drill.passed}


_converter = cattrs.Converter()


def encode(drill: Drill) -> bytes:
    """Return the content of the file that stores `drill`."""
    return json.dumps(_converter.unstructure(drill), sort_keys=True, indent=2).encode() + b"\n"


def decode(data: bytes, backup: str) -> Drill | None:
    """Parse the stored drill result of `backup`.

    Return None if `data` is damaged or is for another backup, so that the drill is repeated.
    """
    try:
        drill = _converter.structure(json.loads(data), Drill)
    except ValueError, TypeError, RecursionError, cattrs.BaseValidationError:
        return None
    return drill if drill.backup == backup else None

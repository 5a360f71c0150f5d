"""The description that each scheduler publishes about itself in the election."""

import json
from collections.abc import Mapping

from attrs import asdict, field, frozen

from etcdmesos.mesos import json_text
from etcdmesos.protocol.fixed_texts import ADMIN_SEPARATOR


@frozen(kw_only=True)
class Contender:
    """A scheduler that takes part in the election."""

    host: str
    pid: int
    admin: str
    """The address of the scheduler's admin API, as host:port."""
    version: str = ""
    settings: Mapping[str, str] = field(default={}, hash=False)
    """The settings that should be the same on all schedulers, without secrets."""

    def __str__(self) -> str:
        """Return the scheduler's display name.  Standbys parse the admin address from it."""
        return f"{self.host}, process {self.pid}{ADMIN_SEPARATOR}{self.admin}"

    def to_bytes(self) -> bytes:
        """Return this scheduler's description as JSON, for the other schedulers to read."""
        return json.dumps(asdict(self)).encode()

    @classmethod
    def from_bytes(cls, data: bytes) -> Contender | None:
        """Parse a scheduler's description of itself, or return None if it is unreadable."""
        try:
            stored = json_text.loads(data)
            return cls(
                host=str(stored["host"]),
                pid=int(stored["pid"]),
                admin=str(stored["admin"]),
                version=str(stored["version"]),
                settings={name: str(value) for name, value in stored["settings"].items()},
            )
        except ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError:
            return None

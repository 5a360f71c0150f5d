"""What a cluster is to be restored from, as the operator says it.

Pure; where backups lie, and how they are read, is not known here.
"""

from __future__ import annotations

from collections.abc import Iterable

from attrs import frozen

from etcdmesos.backups.manifest import (
    MANIFEST,
    SNAPSHOT,
    is_name,
)
from etcdmesos.backups.moment import Moment
from etcdmesos.errors import BadUsage, EtcdMesosError

LATEST = "latest"
SNAPSHOT_ALONE = "without -at, the newest snapshot is used, and not the change log after it"
"""For a living cluster the end of the log is the present, which would undo nothing."""
_FILE = "file://"
_ELSEWHERE = ("s3", "hdfs", "http", "https")


@frozen(kw_only=True)
class Source:
    """At most one of `name` and `path` is set; none is the newest backup that counts."""

    name: str = ""
    """Of a backup; its whole address, which may end in `latest`, where it is another cluster's or
    lies elsewhere."""
    path: str = ""
    """A snapshot, or a member's data directory, on the host of the scheduler."""
    at: Moment | None = None
    """None: the end of the change log for the newest backup, and else the snapshot as it is."""
    without_leased: bool = False
    """Whether its leases and their keys are left out."""

    def __str__(self) -> str:
        what = self.name or (_FILE + self.path if self.path else LATEST)
        return what if self.at is None else f"{what} at {self.at}"

    @property
    def folder(self) -> str:
        """The address of a cluster's folder, "" for that of our own."""
        return self.name.rpartition("/")[0]

    @property
    def there(self) -> Source:
        """The same as it is called in that folder."""
        [last] = last_parts([self.name or self.path])
        return Source(name="" if last == LATEST else last, at=self.at)

    @property
    def newest(self) -> bool:
        """Whether the newest backup is meant, ours or another cluster's.  A file on the scheduler's
        host may be called `latest`, too."""
        return self.path.rpartition("/")[2] == LATEST if self.path else not self.there.name

    @property
    def own(self) -> bool:
        """Whether this cluster's backups are meant, and none of them by name."""
        return not (self.name or self.path)

    @classmethod
    def parse(cls, text: str, target: str, cluster: str, *, other_s3: bool = False) -> Source:
        """What `latest`, a backup's name, its address or `file:///path` says.

        `target` is where the backups of `cluster` lie, "" when there are none.  With `other_s3`, an
        s3:// address is on another server, even if it reads the same.  Raises BadUsage.
        """
        folder, _, last = text.removesuffix(MANIFEST).removesuffix(SNAPSHOT).rpartition("/")
        remote = other_s3 and folder.startswith("s3://")
        ours = "" if remote else _without_user(f"{target}/{cluster}")
        if is_name(last) and target and _without_user(folder) in ("", ours):
            return cls(name=last)
        if text.startswith(_FILE + "/"):
            path = f"{folder}/{last}{SNAPSHOT}" if is_name(last) else text
            return cls(path=path.removeprefix(_FILE))
        if (is_name(last) or last == LATEST) and folder.partition("://")[0] in _ELSEWHERE:
            return cls(name=f"{_address(folder)}/{last}")
        if not target:
            raise BadUsage("must be the address of a backup, because there is no -backup-url")
        if text == LATEST:
            return cls()
        where = f"{target}/{cluster}"
        raise BadUsage(f"is neither {LATEST} nor a backup in {where}, nor the address of one")


def _address(folder: str) -> str:
    """`folder`, if it holds no secret: it is put on record.  Raises BadUsage."""
    scheme, _, rest = folder.partition("://")
    if "/" not in rest:
        raise BadUsage("names no cluster: it must end in CLUSTER/BACKUP")
    user, at, _ = rest.partition("/")[0].rpartition("@")
    if (at and scheme != "hdfs") or ":" in user or "?" in folder:
        raise BadUsage("contains credentials: put them into -restore-credentials-file")
    return folder


def shown(text: str) -> str:
    """What an operator gave as a source, without what may be a secret in it."""
    scheme, mark, rest = text.partition("?")[0].partition("://")
    host, slash, path = rest.partition("/")
    user, at, host = host.rpartition("@")
    return f"{scheme}{mark}{'***' if ':' in user else user}{at}{host}{slash}{path}"


def _without_user(address: str) -> str:
    """As whom a place is reached makes it no other place."""
    scheme, mark, rest = address.partition("://")
    host, slash, path = rest.partition("/")
    return scheme + mark + host.rpartition("@")[2] + slash + path


class NoSuchBackup(EtcdMesosError):
    """Nothing is there that could be restored."""


class Unsound(EtcdMesosError):
    """The backup that would be taken cannot be restored from, and no other one was allowed."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"{name} {reason}")
        self.name = name
        self.reason = reason


NO_WHOLE = (
    "is damaged: its manifest is unreadable or from another cluster, or its snapshot is missing"
)


def last_parts(refused: Iterable[str]) -> tuple[str, ...]:
    """Refused backups and segments, which are known by their addresses, as a Request takes them."""
    return tuple(one.rpartition("/")[2].removesuffix(SNAPSHOT) for one in refused)

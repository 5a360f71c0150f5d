"""The source of a restore, as the operator gives it: `latest`, a backup, a URL or a file.

This module only parses the source.  The adapters find and read the backup.
"""

from collections.abc import Iterable

from attrs import frozen

from etcdmesos.backups.manifest import (
    MANIFEST_SUFFIX,
    SNAPSHOT_SUFFIX,
    is_backup_name,
)
from etcdmesos.backups.moment import Moment
from etcdmesos.errors import BadUsage, EtcdMesosError

LATEST = "latest"
SNAPSHOT_ONLY_NOTICE = "without -at, the newest snapshot is used, and not the change log after it"
"""The notice for a restore into a running cluster.  There the end of the log is the present, so
restoring it would undo nothing."""
_FILE_PREFIX = "file://"
_REMOTE_SCHEMES = ("s3", "hdfs", "http", "https")


@frozen(kw_only=True)
class Source:
    """What to restore from.  At most one of `name` and `path` is set; neither means `latest`."""

    name: str = ""
    """A backup's name.  For a backup of another cluster or at another target, it is the whole URL,
    which may end in `latest`."""
    path: str = ""
    """A snapshot, or a member's data directory, on the host of the scheduler."""
    at: Moment | None = None
    """The moment to restore.  None means the end of the change log for the newest backup, and the
    unchanged snapshot for any other source."""
    without_leased: bool = False
    """Whether the restore omits all leases and their keys."""

    def __str__(self) -> str:
        text = self.name or (_FILE_PREFIX + self.path if self.path else LATEST)
        return text if self.at is None else f"{text} at {self.at}"

    @property
    def description(self) -> str:
        """Return the source in words, for use in a sentence."""
        if self.name or self.path:
            return str(self)
        return "the newest backup" if self.at is None else f"the data as of {self.at}"

    @property
    def folder(self) -> str:
        """Return the URL of the folder that has the backup, or "" if `name` has no folder."""
        return self.name.rpartition("/")[0]

    @property
    def without_folder(self) -> Source:
        """Return this source relative to its folder: only the backup's name and the moment."""
        [name] = names_from_addresses([self.name or self.path])
        return Source(name="" if name == LATEST else name, at=self.at)

    @property
    def is_latest(self) -> bool:
        """Return whether the source is the newest backup, of this cluster or of another.

        A path on the scheduler's host may end in `latest`, too.
        """
        if self.path:
            return self.path.rpartition("/")[2] == LATEST
        names_a_backup = bool(self.without_folder.name)
        return not names_a_backup

    @property
    def is_own_latest(self) -> bool:
        """Return whether the source is a plain `latest`, which means this cluster's own backups."""
        return not (self.name or self.path)

    @classmethod
    def parse(cls, text: str, target: str, cluster: str, *, other_s3: bool = False) -> Source:
        """Parse `latest`, a backup's name, a backup's URL, or `file:///path`.  Raises BadUsage.

        `target` is the backup URL of `cluster`, or "" if it has none.  With `other_s3`, an s3://
        URL is on another server than `target`, even if it reads the same.
        """
        folder, _, name = (
            text.removesuffix(MANIFEST_SUFFIX).removesuffix(SNAPSHOT_SUFFIX).rpartition("/")
        )
        on_other_server = other_s3 and folder.startswith("s3://")
        own_folder = "" if on_other_server else _without_user(f"{target}/{cluster}")
        in_own_folder = _without_user(folder) in ("", own_folder)  # a bare name has no folder
        if is_backup_name(name) and target and in_own_folder:
            return cls(name=name)
        if text.startswith(_FILE_PREFIX + "/"):
            path = f"{folder}/{name}{SNAPSHOT_SUFFIX}" if is_backup_name(name) else text
            return cls(path=path.removeprefix(_FILE_PREFIX))
        scheme, _, _ = folder.partition("://")
        if (is_backup_name(name) or name == LATEST) and scheme in _REMOTE_SCHEMES:
            return cls(name=f"{_checked_folder_url(folder)}/{name}")
        if not target:
            raise BadUsage("must be the address of a backup, because there is no -backup-url")
        if text == LATEST:
            return cls()
        own_url = f"{target}/{cluster}"
        raise BadUsage(f"is neither {LATEST} nor a backup in {own_url}, nor the address of one")


def _checked_folder_url(folder: str) -> str:
    """Return the URL `folder`, or raise BadUsage if it names no cluster or contains credentials.

    The URL is saved in the record, so it must not hold a secret.
    """
    scheme, _, rest = folder.partition("://")
    if "/" not in rest:
        raise BadUsage("names no cluster: it must end in CLUSTER/BACKUP")
    user, at_sign, _ = rest.partition("/")[0].rpartition("@")
    has_forbidden_user = bool(at_sign) and scheme != "hdfs"  # only HDFS URLs may name a user
    has_password = ":" in user
    has_query = "?" in folder
    if has_forbidden_user or has_password or has_query:
        raise BadUsage("contains credentials: put them into -restore-credentials-file")
    return folder


def redact_source(text: str) -> str:
    """Return a source as the operator gave it, without its password and query, for display."""
    scheme, separator, rest = text.partition("?")[0].partition("://")
    host, slash, path = rest.partition("/")
    user, at_sign, host = host.rpartition("@")
    has_password = ":" in user
    shown_user = "***" if has_password else user
    return f"{scheme}{separator}{shown_user}{at_sign}{host}{slash}{path}"


def _without_user(url: str) -> str:
    """Remove the user from `url`, so that two URLs of the same folder compare equal."""
    scheme, separator, rest = url.partition("://")
    host, slash, path = rest.partition("/")
    _user, _, host = host.rpartition("@")
    return scheme + separator + host + slash + path


class NoSuchBackup(EtcdMesosError):
    """No backup matches the request, or several may."""


class DamagedBackup(EtcdMesosError):
    """The selected backup or its log is damaged, and the request allows no other."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"{name} {reason}")
        self.name = name
        self.reason = reason


BROKEN_BACKUP_REASON = (
    "is damaged: its manifest is unreadable or from another cluster, or its snapshot is missing"
)
"""The reason of DamagedBackup for a backup in `Catalogue.broken`."""


def names_from_addresses(addresses: Iterable[str]) -> tuple[str, ...]:
    """Reduce the URLs of the backups or segments to skip (`addresses`) to their plain names."""
    return tuple(address.rpartition("/")[2].removesuffix(SNAPSHOT_SUFFIX) for address in addresses)

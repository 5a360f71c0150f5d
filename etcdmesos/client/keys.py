"""What key restores and lost writes share: access to etcd, the snapshot, and the result."""

import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Self

from attrs import frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.adapters.etcd.keys import KeyClient
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd_files.database import Database, NotReadable
from etcdmesos.adapters.secret_file import read_user
from etcdmesos.backups.keys import KeySample, Kind, Progress
from etcdmesos.certificates.contents import DAY, client_contents
from etcdmesos.client.errors import KeyRestoreFailed
from etcdmesos.client.location import RepositoryConfig
from etcdmesos.client.status import Status
from etcdmesos.errors import BadUsage
lazy from etcdmesos.adapters.certificates.authority import Authority

REQUEST_SECONDS = 10.0
"""The timeout for one page of keys, or one transaction."""
RETRY_ADVICE = "; repeat the command for the remaining keys"

OnProgress = Callable[[int, int], None]
"""Called after each batch of writes, with the numbers of keys compared and written so far."""


@frozen(kw_only=True, slots=False)
class KeysConfig(RepositoryConfig):
    """How to read backups and how to reach etcd.  Most fields are etcd-mesos-ctl's flags."""

    etcd_credentials_file: str = ""
    ca_cert_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    ca_key_file: str = ""


@frozen
class KeyNames:
    """A number of keys, and the first 1,000 of them."""

    count: int = 0
    first: tuple[bytes, ...] = ()

    def __bool__(self) -> bool:
        return self.count > 0

    @classmethod
    def of(cls, names: KeySample) -> Self:
        """Return an immutable copy of the key count and the first keys in `names`."""
        return cls(names.count, tuple(names.first))


@frozen(kw_only=True)
class KeyChanges:
    """The keys that were written or skipped.  A dry run has the keys that would be."""

    created: KeyNames
    overwritten: KeyNames
    deleted: KeyNames
    without_lease: KeyNames
    """Keys that were put back without the lease that they had.  They never expire."""
    skipped_leased: KeyNames
    """Keys that were skipped because they had or have a lease."""
    changed_meanwhile: KeyNames
    """Keys that were skipped because a client changed them during the call."""
    too_large: KeyNames
    """Keys that were skipped because they exceed etcd's request size limit."""

    @property
    def changed(self) -> bool:
        return bool(self.created.count or self.overwritten.count or self.deleted.count)


def key_changes(progress: Progress) -> dict[str, KeyNames]:
    """Convert the progress of a key restore into the fields of KeyChanges.

    A Kind is the change since the backup, which the restore reverses: a DELETED key is created.
    """
    return {
        "created": KeyNames.of(progress.written[Kind.DELETED]),
        "overwritten": KeyNames.of(progress.written[Kind.CHANGED]),
        "deleted": KeyNames.of(progress.written[Kind.NEW]),
        "without_lease": KeyNames.of(progress.unleased),
        "skipped_leased": KeyNames.of(progress.skipped),
        "changed_meanwhile": KeyNames.of(progress.changed_meanwhile),
        "too_large": KeyNames.of(progress.too_large),
    }


def progress_callback(on_progress: OnProgress | None) -> Callable[[Progress], None]:
    """Adapt the caller's callback to the one that the etcd adapter takes."""

    def notify(progress: Progress) -> None:
        if on_progress is not None:
            on_progress(progress.handled_count, progress.written_counts.total())

    return notify


@contextmanager
def open_snapshot(snapshot: Path, name: str, advice: str = "") -> Iterator[Database]:
    """Open a snapshot to compare it with the cluster.  Errors of both become KeyRestoreFailed.

    The snapshot's errors begin with `name`, and etcd's errors end with `advice`.
    """
    if not snapshot.exists():
        raise BadUsage(f"{name} no longer exists: use a plan only inside its with block")
    try:
        with Database(snapshot) as database:
            yield database
    except NotReadable as error:
        raise KeyRestoreFailed(f"{name}: {error}") from None
    except OSError as error:
        raise KeyRestoreFailed(f"{name}: {error.strerror or error}") from None
    except GatewayError as error:
        raise KeyRestoreFailed(f"etcd: {error}{advice}") from None


def key_client(status: Status, config: KeysConfig) -> KeyClient:
    """Return access to the keys through the serving members.  Raises BadUsage and NotServing."""
    urls, tls_identity = status.endpoints(), _tls_identity(config)
    if tls_identity is None and urls[0].startswith("https:"):
        raise BadUsage("the members use TLS: set -ca-cert-file, -cert-file and -key-file")
    user = None
    if config.etcd_credentials_file:
        read = partial(read_user, "etcd-credentials-file", config.etcd_credentials_file)
        user = EtcdUser(read, known=read())
    if tls_identity is not None:
        # During a migration to TLS, members accept both, but etcd 3.4 may respond only over TLS.
        urls = [*(re.sub("^http:", "https:", url) for url in urls), *urls]
    return KeyClient(
        [Gateway(url, REQUEST_SECONDS, user, tls_identity) for url in dict.fromkeys(urls)]
    )


def _tls_identity(config: KeysConfig) -> IdentityProvider | None:
    """Return the TLS identity for etcd: from files, issued with the CA's key, or None."""
    files = config.ca_cert_file, config.cert_file, config.key_file
    if not any(files):
        return None
    if config.ca_key_file and not (config.cert_file or config.key_file):
        return _temporary_identity(config)
    if not all(files):
        raise BadUsage("-ca-cert-file, -cert-file and -key-file must be set together")
    return identity_from_files(*files)


def _temporary_identity(config: KeysConfig) -> IdentityProvider:
    """Issue a client certificate whose key stays in memory.  Raises BadUsage."""
    authority = Authority.read(config.ca_cert_file, config.ca_key_file)
    contents = client_contents("etcd-mesos-ctl", time.time(), DAY)  # noqa: TID251
    identity = authority.issue_identity(contents)
    return lambda: identity

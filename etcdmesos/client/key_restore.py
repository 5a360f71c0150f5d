"""Restores some keys from a backup while the cluster serves.

This process reads the backup and writes to the members, as etcdctl would.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from attrs import evolve, frozen

from etcdmesos.adapters.etcd.keys import KeyClient, put_back
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.backups.keys import KeyRestoreOptions, key_text
from etcdmesos.backups.source import LATEST
from etcdmesos.client.admin import Client
from etcdmesos.client.clock import moment_to_restore
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import KeyRestoreFailed
from etcdmesos.client.key_restore_journal import Journal
from etcdmesos.client.keys import (
    RETRY_ADVICE,
    KeyChanges,
    KeysConfig,
    OnProgress,
    key_changes,
    key_client,
    open_snapshot,
    progress_callback,
)
from etcdmesos.client.repository import At, parse_moment
from etcdmesos.client.snapshots import source_snapshot
from etcdmesos.errors import BadUsage


@frozen(kw_only=True)
class RestoredKeys(KeyChanges):
    """The result of a key restore, or of its dry run."""

    unchanged: int
    newer: int
    """The number of keys that the backup does not have, and that stay."""
    backup_before: str | None
    """The name of the backup that was taken before the first write."""


@contextmanager
def plan_key_restore(
    client: Client,
    source: str = LATEST,
    *,
    prefix: str | bytes = "",
    key: str | bytes | None = None,
    at: At | None = None,
    delete_newer: bool = False,
    overwrite_leased: bool = False,
    skip_leased: bool | None = None,
    config: KeysConfig | None = None,
) -> Iterator[KeyRestorePlan]:
    """Fetch a backup, and yield a plan to restore `key` or the keys with `prefix` from it.

    `skip_leased` is on by default, except with `key`.  The fetched copy is deleted at the end of
    the block.  Raises EtcdMesosError.
    """
    if key and prefix:
        raise BadUsage("set only one of -key and -prefix")
    if key is not None and not key:
        raise BadUsage("-key is empty: name the key to restore")
    if not (key or prefix):
        raise BadUsage("no keys are selected: set key or prefix")
    options = KeyRestoreOptions(
        prefix=os.fsencode(key or prefix),
        exact=bool(key),
        delete_newer=delete_newer,
        overwrite_leased=overwrite_leased,
        skip_leased=not key if skip_leased is None else skip_leased,
    )
    config = config or KeysConfig()
    moment = moment_to_restore(client.connection, parse_moment(at), source)
    keys = key_client(client.status(), config)
    with closing(keys), source_snapshot(client.connection, config, source, moment) as snapshot:
        yield KeyRestorePlan(client.connection, keys, source, snapshot, options)


class KeyRestorePlan:
    """A snapshot, and the keys to restore from it.  Each call compares them with the cluster."""

    def __init__(
        self,
        connection: Connection,
        keys: KeyClient,
        source: str,
        snapshot: Path,
        options: KeyRestoreOptions,
    ) -> None:
        """`keys` accesses the cluster, and `snapshot` is a local copy of the backup `source`."""
        self._connection, self._keys = connection, keys
        self._source, self._snapshot, self._options = source, snapshot, options

    def dry_run(self, *, on_progress: OnProgress | None = None) -> RestoredKeys:
        """Return what `apply` would do now.  Raises KeyRestoreFailed."""
        with open_snapshot(self._snapshot, str(self._snapshot), RETRY_ADVICE) as database:
            return self._restore_keys(database, evolve(self._options, dry_run=True), on_progress)

    def apply(
        self, *, without_backup: bool = False, on_progress: OnProgress | None = None
    ) -> RestoredKeys:
        """Take a backup, and then write the keys.  After KeyRestoreFailed, you can call it again.

        A key that a client changes during the call is skipped.
        """
        with open_snapshot(self._snapshot, str(self._snapshot), RETRY_ADVICE) as database:
            revision = database.facts.revision
            journal = Journal(
                self._connection,
                self._options,
                self._source,
                revision,
                without_backup=without_backup,
            )
            # `journal.begin` takes the backup.  `finish` adds the result to the event history.
            with journal:
                result = self._restore_keys(database, self._options, on_progress, journal.begin)
                journal.finish(result)
        return evolve(result, backup_before=journal.backup)

    def _restore_keys(
        self,
        database: Database,
        options: KeyRestoreOptions,
        on_progress: OnProgress | None,
        before_writing: Callable[[int], None] = lambda _: None,
    ) -> RestoredKeys:
        """Restore the selected keys from the snapshot `database`, and summarize the changes."""
        with closing(database.newest(options.prefix)) as entries:
            progress = put_back(
                entries, self._keys, options, progress_callback(on_progress), before_writing
            )
        # A single key was requested (`exact`), but neither side has it.
        if options.exact and not progress.handled_count:
            raise KeyRestoreFailed(
                f"{key_text(options.prefix)} is in neither the backup nor the cluster: check the "
                "key, or choose another moment with -at"
            )
        changes = key_changes(progress)
        return RestoredKeys(
            **changes, unchanged=progress.same, newer=progress.newer, backup_before=None
        )

"""Finds the writes that a former member has and the cluster lacks, and puts them back.

This process reads the former member's snapshot and writes to the cluster, as etcdctl would.
"""

import math
import os
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from copy import deepcopy
from pathlib import Path

from attrs import field, frozen

from etcdmesos.adapters.etcd.keys import KeyClient, write_differences
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.backups import lost_writes as comparison
from etcdmesos.backups.keys import Difference, KeySample, Progress, common_prefix, key_text
from etcdmesos.client.admin import Client
from etcdmesos.client.connection import Connection, query_string
from etcdmesos.client.errors import KeyRestoreFailed, NoLostWrites
from etcdmesos.client.keys import (
    RETRY_ADVICE,
    KeyChanges,
    KeyNames,
    KeysConfig,
    OnProgress,
    key_changes,
    key_client,
    open_snapshot,
    progress_callback,
)
from etcdmesos.client.operation import POLL_SECONDS, deadline_after, timeout_error
from etcdmesos.client.reporter import Reporter
from etcdmesos.client.snapshots import check_snapshot, local_snapshot, source_snapshot
from etcdmesos.client.status import Document
from etcdmesos.errors import BadUsage, EtcdMesosError


@frozen(kw_only=True)
class LostWrite:
    """A former member's last put or deletion of one key."""

    key: bytes
    deleted: bool
    revision: int | None
    """The revision of the put, or None for a deletion."""
    leased: bool
    changed_since: bool
    """Whether the cluster has also written or deleted the key."""


@frozen(kw_only=True)
class RecoveredWrites(KeyChanges):
    """The result of putting lost writes back, or of its dry run."""

    changed_since: KeyNames
    """Keys that were skipped because the cluster has newer changes."""


@contextmanager
def plan_lost_writes(
    client: Client,
    member: str = "",
    *,
    prefix: str | bytes = "",
    keys: Iterable[str | bytes] | None = None,
    overwrite: bool = False,
    skip_leased: bool | None = None,
    snapshot: str | Path = "",
    config: KeysConfig | None = None,
    timeout: float | None = None,
) -> Iterator[LostWritesPlan]:
    """Fetch a former member's data, and yield a plan to recover its writes.

    The defaults are all keys, and the former member with the newest data.  `snapshot` is a copy of
    its data on this machine.  `skip_leased` is on by default, except with `keys`.  `timeout`
    limits the wait for data that is still being read or uploaded.  Raises NoLostWrites, or another
    EtcdMesosError.
    """
    if isinstance(keys, str | bytes):
        raise BadUsage("keys is a single string: pass a list of keys")
    if keys is not None and prefix:
        raise BadUsage("set only one of keys and prefix")
    if snapshot and not member:
        raise BadUsage("-snapshot requires the name of the member that it came from")
    if not snapshot:
        _await_data(client, member, deadline_after(timeout))
    config, status = config or KeysConfig(), client.status()
    leftover = _choose_former_member(status.document.get("leftovers", []), member)
    cluster = key_client(status, config)
    fetch = (
        local_snapshot(Path(snapshot), config)
        if snapshot
        else _fetch(client.connection, leftover, config)
    )
    with closing(cluster), fetch as path:
        yield LostWritesPlan(
            member=leftover["member"],
            base_revision=leftover["base_revision"],
            snapshot=path,
            cluster=cluster,
            reporter=client.connection.reporter,
            prefix=os.fsencode(prefix),
            keys=None if keys is None else frozenset(map(os.fsencode, keys)),
            overwrite=overwrite,
            skip_leased=keys is None if skip_leased is None else skip_leased,
        )


@frozen(kw_only=True)
class LostWritesPlan:
    """A former member's data, and the keys to recover.  Each call compares them with the cluster,
    and can raise KeyRestoreFailed."""

    member: str
    base_revision: int
    """The revision from which the current cluster started."""
    _snapshot: Path
    _cluster: KeyClient = field(repr=False)
    _reporter: Reporter = field(repr=False)
    _prefix: bytes
    _keys: frozenset[bytes] | None
    _overwrite: bool
    _skip_leased: bool

    def writes(self) -> list[LostWrite]:
        """Return the selected writes that the cluster lacks, sorted by key."""
        with open_snapshot(self._snapshot, f"the snapshot of {self.member}") as database:
            return [_to_lost_write(lost) for lost in self._selected_writes(database)]

    def dry_run(self, *, on_progress: OnProgress | None = None) -> RecoveredWrites:
        """Return what `apply` would do now."""
        return self._put_back(None, on_progress, dry_run=True)

    def apply(
        self,
        *,
        before_writing: Callable[[KeyChanges], None] | None = None,
        on_progress: OnProgress | None = None,
    ) -> RecoveredWrites:
        """Write the keys to the cluster.  No backup is taken first.

        `before_writing` receives the changes, if there are any, and can raise an error to cancel
        them.  No other change is made afterwards.  With it, all values are held in memory.
        """
        return self._put_back(before_writing, on_progress, dry_run=False)

    def _put_back(
        self,
        before_writing: Callable[[KeyChanges], None] | None,
        on_progress: OnProgress | None,
        *,
        dry_run: bool,
    ) -> RecoveredWrites:
        """Write the lost writes to the cluster, after showing them to `before_writing`, if set."""
        progress, changed_since = Progress(), KeySample()
        with open_snapshot(
            self._snapshot, f"the snapshot of {self.member}", RETRY_ADVICE
        ) as database:
            to_write: Iterable[Difference] = self._keys_to_write(
                database, changed_since, progress.skipped
            )
            if before_writing is not None and (to_write := list(to_write)):
                preview = write_differences(
                    to_write,
                    self._cluster,
                    deepcopy(progress),
                    progress_callback(None),
                    dry_run=True,
                )
                before_writing(KeyChanges(**key_changes(preview)))
            write_differences(
                to_write, self._cluster, progress, progress_callback(on_progress), dry_run=dry_run
            )
        return RecoveredWrites(**key_changes(progress), changed_since=KeyNames.of(changed_since))

    def _keys_to_write(
        self, database: Database, changed: KeySample, leased: KeySample
    ) -> Iterator[Difference]:
        """Yield the keys to write, and add the skipped keys to `changed` or `leased`.

        `changed` gets the keys that the cluster has changed since, and `leased` those with a lease.
        """
        for lost in self._selected_writes(database):
            if lost.changed and not self._overwrite:
                changed.add(lost.difference.key)
            elif self._skip_leased and lost.difference.involves_lease:
                leased.add(lost.difference.key)
            else:
                yield lost.difference

    def _selected_writes(self, database: Database) -> Iterator[comparison.LostWrite]:
        """Yield the lost writes in `database` to the chosen keys, or else to the chosen prefix."""
        if self._keys is None:
            former, current = database.newest(self._prefix), self._cluster.read_prefix(self._prefix)
        else:
            shared = common_prefix(self._keys or {b""})
            former = (entry for entry in database.newest(shared) if entry.key in self._keys)
            current = self._cluster.read_keys(self._keys - {b""})  # etcd has no empty key
        not_lost = set(self._keys or ())
        # Otherwise, the member has nothing newer than the cluster's starting point.  Keys that it
        # lacks came from the change log, and must not be mistaken for deletions.
        if database.facts.revision > self.base_revision:
            for lost in comparison.lost_writes(former, current, self.base_revision):
                not_lost.discard(lost.difference.key)
                yield lost
        for key in sorted(not_lost):
            self._reporter.warning(
                f"{self.member} has no write to {key_text(key)} that this cluster lacks"
            )


def _to_lost_write(lost: comparison.LostWrite) -> LostWrite:
    """Convert a lost write to its public form.  `in_backup` is the former member's entry."""
    entry = lost.difference.in_backup
    return LostWrite(
        key=lost.difference.key,
        deleted=entry is None,
        revision=None if entry is None else entry.revision,
        leased=entry is not None and entry.lease != 0,
        changed_since=lost.changed,
    )


def _await_data(client: Client, member: str, deadline: float) -> None:
    """Wait while the data of `member`, or of any former member, is being read or uploaded."""
    reported = ""
    while names := ", ".join(
        former["member"]
        for former in client.get("status").get("leftovers", ())
        if former.get("preparing") and member in ("", former["member"])
    ):
        state = f"the data of {names} is being read and uploaded"
        if time.monotonic() >= deadline:
            raise timeout_error(state)
        if names != reported:
            client.connection.reporter.warning(f"waiting, because {state}")
            reported = names
        time.sleep(POLL_SECONDS)


def _choose_former_member(leftovers: Sequence[Document], member: str) -> Document:
    """Pick `member` from the former members (`leftovers`), or else the one with the newest data."""
    if not member:
        return _former_member_with_newest_data(leftovers)
    match = next((former for former in leftovers if former["member"] == member), None)
    if match is None:
        known = ", ".join(former["member"] for former in leftovers) or "none"
        raise KeyRestoreFailed(
            f"no data is kept for {member:.80}; former members with data: {known}"
        )
    # Without a known revision there is nothing to recover.  "text" describes the member's state.
    if not match["revision"]:
        raise KeyRestoreFailed(match["text"])
    return match


def _former_member_with_newest_data(leftovers: Sequence[Document]) -> Document:
    """Return the former member with the highest known revision.  Raises NoLostWrites."""
    if with_revision := [former for former in leftovers if former["revision"]]:
        return max(with_revision, key=lambda former: int(former["revision"]))
    lines = ["no former member is known to have writes that this cluster lacks"]
    lines += [former["text"] for former in leftovers]
    raise NoLostWrites("; ".join(lines), lines)


@contextmanager
def _fetch(connection: Connection, leftover: Document, config: KeysConfig) -> Iterator[Path]:
    """Fetch a former member's (`leftover`) snapshot from the backup target, or else its sandbox."""
    member, path = leftover["member"], None
    with ExitStack() as stack:
        if leftover["backup"]:
            try:
                path = stack.enter_context(source_snapshot(connection, config, leftover["backup"]))
            except EtcdMesosError as error:
                connection.reporter.warning(f"{error}: reading the sandbox of {member} instead")
        yield path or _download(connection, member, config, stack)


def _download(connection: Connection, member: str, config: KeysConfig, stack: ExitStack) -> Path:
    """Download a former member's snapshot via the scheduler, to a file that `stack` deletes."""
    route = f"leftovers/snapshot?{query_string({'member': member})}"
    try:
        folder = tempfile.TemporaryDirectory(prefix="etcd-mesos-", dir=config.work_dir or None)
        path = Path(stack.enter_context(folder)) / "snapshot.db"
        with path.open("wb") as file:
            file.writelines(connection.download(route, math.inf))
    except OSError as error:
        reason = error.strerror or error
        raise KeyRestoreFailed(f"fetching the snapshot of {member}: {reason}") from None
    check_snapshot(path)
    return path

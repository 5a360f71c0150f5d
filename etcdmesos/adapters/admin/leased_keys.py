"""Compares the leased keys of a backup with those of the running cluster, before a restore.

The scheduler does this because it has the credentials for both.
"""

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from typing import Any

from attrs import Factory, evolve, frozen

from etcdmesos.adapters.admin.operations import parse_moment
from etcdmesos.adapters.admin.posts import Refused
from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.keys import KeyClient
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.adapters.restore.snapshots import Snapshots
from etcdmesos.backups.keys import Entry, key_names_json
from etcdmesos.backups.leases import (
    CHOICES,
    describe_leased_changes,
    leased_changes,
    two_lock_holders_warning,
)
from etcdmesos.backups.restored import access_warning
from etcdmesos.backups.source import LATEST
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.requests.restore import dry_run_of_restore
from etcdmesos.cluster.restore.permission import describe_damage, parse_backup_source
from etcdmesos.cluster.restore.rollback import rollback_check_command
from etcdmesos.cluster.restore.users import current_users
from etcdmesos.cluster.state.commands import CheckBackup, Trial
from etcdmesos.cluster.state.events import BackupDamaged
from etcdmesos.cluster.state.model import Model
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.users import Users
from etcdmesos.units import counted

PAGE_SECONDS = 10.0
TTL_SECONDS = 10.0
"""The time limit for reading the TTLs.  Each lease needs its own request."""
MAX_LEASES = 1000
"""With more leases, no TTL is read."""
QUEUE_SECONDS = 10.0
"""How long a request waits for the previous one.  Each needs disk space for the backup."""


@frozen
class LeasedKeys:
    """Reports how a restore would change the leased keys.  Safe to use from any thread.

    `user` and `identity` are the scheduler's credentials for etcd.
    """

    open_snapshots: Callable[[], Snapshots]
    user: EtcdUser | None
    identity: IdentityProvider | None
    _comparison_lock: threading.Semaphore = Factory(threading.Semaphore)

    def objection(self, model: Model, now: float, restore: Mapping[str, Any]) -> str:
        """Return why `restore` must not replace the running cluster, or "" if it may."""
        try:
            return str(self.preview_restore(model, now, restore)["refused"])
        except Refused as error:
            unknown = f"cannot tell whether leased keys would change ({error}): {CHOICES}"
            return str(error) if error.status == 409 else unknown  # no choice repairs a backup

    def preview_restore(
        self, model: Model, now: float, restore: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return as JSON how a restore would change the keys that have leases.  Raises Refused.

        `restore` has the request's parameters.  Lines that its dry run already shows are left out.
        """
        text, drop = restore.get("source", LATEST), restore.get("without_leased")
        try:
            at = parse_moment(restore.get("at", ""))
            source = evolve(parse_backup_source(model, text), at=at)
        except BadUsage as error:
            raise Refused(409, str(error)) from None
        older = source.is_latest and (restore.get("older") or model.settings.restore.older)
        # Start a scratch etcd on the backup only if that can decide which one is restored.
        check = rollback_check_command(model, source)
        check = check if older else evolve(check, trial=Trial.NONE)
        keys = self._key_client(model, now)
        if not self._comparison_lock.acquire(timeout=QUEUE_SECONDS):
            raise Refused(503, "another comparison is running: try again", {"Retry-After": "10"})
        try:
            result = self._compare(check, keys, current_users(model), drop, older=older)
        except Refused:
            raise
        except (EtcdMesosError, OSError) as error:
            raise Refused(502, str(error)) from None
        finally:
            keys.close()
            self._comparison_lock.release()
        dry_run = dry_run_of_restore(model, text, over_living=True, now=now, at=source.at)
        return {
            **result,
            "lines": [line for line in result["lines"] if line not in dry_run["lines"]],
        }

    def _key_client(self, model: Model, now: float) -> KeyClient:
        """Return a client that reads keys from the serving members.  Raises Refused."""
        serving = assess(model, now).agreeing
        urls = [member.client_url for member in model.record.members if member.name in serving]
        if not urls:
            raise Refused(503, "this scheduler sees no member that serves: check its status")
        return KeyClient([Gateway(url, PAGE_SECONDS, self.user, self.identity) for url in urls])

    def _compare(
        self, check: CheckBackup, keys: KeyClient, users: Users, drop: bool | None, *, older: bool
    ) -> dict[str, Any]:
        """Fetch the backup, and describe how restoring it would change the cluster's leased keys.

        `drop` is the operator's choice of -without-leased.  `older` skips damaged backups.
        """
        leases = ClusterLeases()
        with closing(self.open_snapshots()) as snapshots:
            while isinstance(checked := snapshots.check(check), BackupDamaged):
                if not (older and checked.name) or checked.name in check.refused:
                    raise Refused(409, describe_damage(checked, is_rollback=True))
                check = evolve(check, refused=(*check.refused, checked.name))
            with (
                snapshots.temporary_copy(checked.point, check.seconds, check.room) as path,
                Database(path) as database,
            ):
                cluster = leases.collect(keys.read_prefix(b""))
                changes = leased_changes(database.newest(b""), cluster, without_leased=bool(drop))
        lock_warning = two_lock_holders_warning(leases.read_ttls(keys.granted_ttls)) if drop else ""
        count = sum(names.count for names in changes.values()) if drop is None else 0
        refused = f"{counted(count, 'leased key')} would change: {CHOICES}" if count else ""
        # These lines need the fetched snapshot, so the restore's dry run may lack them.
        warnings = (
            f"revision {database.facts.revision} is restored, and all later writes are discarded",
            checked.point.caveat and f"warning: {checked.point.caveat}",
            access_warning(database.facts.users, users),
            refused and f"nothing would be done: {refused}",
        )
        return {
            "refused": refused,
            "backup": checked.point.name,
            "revision": database.facts.revision,
            **{effect: key_names_json(names) for effect, names in changes.items()},
            "lines": [*describe_leased_changes(changes), *filter(None, (lock_warning, *warnings))],
        }


class ClusterLeases:
    """The leases of the running cluster's keys."""

    def __init__(self) -> None:
        # The first key seen with each lease, by lease ID.
        self._first_keys: dict[int, bytes] = {}

    def collect(self, entries: Iterable[Entry]) -> Iterator[Entry]:
        """Pass `entries` through, and note the first key of each lease for `read_ttls`."""
        for entry in entries:
            if entry.lease and len(self._first_keys) <= MAX_LEASES:
                self._first_keys.setdefault(entry.lease, entry.key)
            yield entry

    def read_ttls(self, read: Callable[[Iterable[int]], Iterable[int]]) -> dict[bytes, int] | None:
        """Return each lease's TTL by its first key, or None if there are too many to read."""
        if len(self._first_keys) > MAX_LEASES:
            return None
        deadline = time.monotonic() + TTL_SECONDS
        ttls = {}
        for key, ttl in zip(self._first_keys.values(), read(self._first_keys), strict=True):
            if time.monotonic() > deadline:
                return None
            ttls[key] = ttl
        return ttls

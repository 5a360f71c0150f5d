"""Finds the revisions that a survivor's snapshot lacks in the change log, and serves them."""

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator, Sequence

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.http.artifacts import Relay
from etcdmesos.adapters.http.pinned import pin_certificate
from etcdmesos.backups.change_stream import encode_stream
from etcdmesos.backups.changes import Revision, Segment
from etcdmesos.backups.log import Log, LogBroken
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.cluster.state.commands import FindChanges, FindStoredChanges, PublishChanges
from etcdmesos.cluster.state.events import ChangesFound, ChangesPublished
from etcdmesos.cluster.state.reseed import Continuation
from etcdmesos.errors import EtcdMesosError
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

_wall_clock = time.time  # noqa: TID251


def find_changes_in_memory(command: FindChanges, recent: Segment | None) -> ChangesFound:
    """Report the revisions after `command.after` in `recent`, the log's part in memory."""
    continuation = _continuation_in_memory(command.cluster_id, command.after, recent)
    return ChangesFound(cluster_id=command.cluster_id, found=continuation)


def find_changes_at_target(
    command: FindStoredChanges, repository: BackupRepository, recent: Segment | None
) -> ChangesFound:
    """Report how far the change log continues after `command.after`, and any damage in it.

    Reads every segment that is needed.  Raises TargetFailed and NoKey.
    """
    log = _open_log(command, repository, recent, command.expected)
    after = command.after
    end = max(after, log.end().revision)
    last = after
    size = 0
    damage = ""
    try:
        for revision in log.revisions(after, end):
            last = revision.number
            size += revision.size
    except LogBroken as broken:
        damage = f"{broken.name} {broken.fault}"
    continuation = Continuation(
        after=after, last=last, end=end, size=size, damage=damage, stored=True
    )
    return ChangesFound(cluster_id=command.cluster_id, found=continuation)


def published_revisions(
    command: PublishChanges, repository: Callable[[], BackupRepository], recent: Segment | None
) -> Iterable[Revision]:
    """Return the revisions that `command` asks for.  Open the target only if memory lacks some.

    Both this call and the iteration raise TargetFailed, NoKey and LogBroken.
    """
    cluster_id, after, last = command.cluster_id, command.after, command.last
    in_memory = _revisions_in_memory(cluster_id, after, recent)
    if len(in_memory) >= last - after:
        return in_memory[: last - after]
    return _open_log(command, repository(), recent).revisions(after, last)


def _continuation_in_memory(cluster_id: str, after: int, recent: Segment | None) -> Continuation:
    """Summarize the revisions in memory (`recent`) that follow `after`: their range and size.

    `last` is the newest revision that follows without a gap, and `end` the newest of all.  They
    differ if memory no longer reaches back to `after`.
    """
    revisions = _revisions_in_memory(cluster_id, after, recent)
    end = recent.extent.last if recent is not None and recent.cluster_id == cluster_id else after
    size = sum(revision.size for revision in revisions)
    return Continuation(after=after, last=after + len(revisions), end=max(end, after), size=size)


def _revisions_in_memory(cluster_id: str, after: int, recent: Segment | None) -> Sequence[Revision]:
    """Return the revisions in memory that follow `after` without a gap."""
    if recent is None or recent.cluster_id != cluster_id or recent.extent.after > after:
        return ()
    return recent.revisions[after - recent.extent.after :]


def _open_log(
    command: FindStoredChanges | PublishChanges,
    repository: BackupRepository,
    recent: Segment | None,
    expected: str = "",
) -> Log:
    """Open the change log of the command's cluster.  Fail if the backup `expected` is missing.

    It consists of the segments in `repository`, and of `recent`, the part that is in memory.
    """
    catalogue = repository.catalogue(expected)
    view = RepositoryView(catalogue, repository.log, recent, command.suspect_logs)
    return view.log_of_cluster(command.cluster_id)


class ChangesPort(Port):
    """A CommandPort for FindChanges, FindStoredChanges and PublishChanges.  A target that hangs
    delays only FindStoredChanges."""

    carries_out = (FindChanges, FindStoredChanges, PublishChanges)
    harmless = carries_out
    expected = (EtcdMesosError, OSError)
    knows_secrets = True

    def __init__(
        self,
        post: Post[Event],
        *,
        relay: Relay,
        address: str,
        opener: Callable[[], Target],
        cluster: str,
        recent: Callable[[], Segment | None],
        keys: age.PrivateKeys = age.NO_KEYS,
        certificate: bytes = b"",
        cache: CatalogueCache | None = None,
    ) -> None:
        """Create the handler of the commands that look up and serve the change log's revisions.

        `relay` serves them to executors at `address`, with TLS under `certificate`.
        `opener` opens the cluster's backup folder.  `recent` returns the log's part in memory.
        """
        stored = OrderedWorker("stored-changes")
        super().__init__(post, OrderedWorker("changes"), {FindStoredChanges: stored})
        self._relay = relay
        self._address = address
        self._opener = opener
        self._cluster = cluster
        self._recent = recent
        self._keys = keys
        self._cache = cache
        self._certificate = certificate

    def _carry_out(self, command: Command) -> Event:
        """Find the revisions that a snapshot lacks, or publish them for an executor to download."""
        if isinstance(command, FindChanges):
            return find_changes_in_memory(command, self._recent())
        if isinstance(command, FindStoredChanges):
            return find_changes_at_target(command, self._repository(), self._recent())
        assert isinstance(command, PublishChanges)
        path = self._relay.publish(lambda: self._read(command), seconds=command.seconds)
        url = pin_certificate(self._address + path, self._certificate)
        return ChangesPublished(after=command.after, last=command.last, url=url)

    @contextlib.contextmanager
    def _read(self, command: PublishChanges) -> Iterator[Iterator[bytes]]:
        """Yield the revisions that `command` asks for, encoded for an executor's download."""
        revisions = published_revisions(command, self._repository, self._recent())
        yield encode_stream(command.cluster_id, revisions)

    def _repository(self) -> BackupRepository:
        """Open a new repository, because a target may be used from only one thread at a time."""
        return BackupRepository(self._opener(), self._cluster, _wall_clock, self._keys, self._cache)

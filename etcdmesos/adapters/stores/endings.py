"""Notes beside the record, which tell the next cluster that an operator has ended the last one.

    <framework name>/endings/<origin>-open     this framework takes backups
    <framework name>/endings/<origin>-ended    it was uninstalled or forgotten

They matter when the scheduler that ends a cluster cannot mark that at the backup target.  A cluster
without backups leaves none.  If a note is lost, the next scheduler waits for the operator.
`traces.py` describes the other notes in this folder.
"""

import contextlib
from collections.abc import Callable, Collection, Iterator

from etcdmesos.adapters.stores.history import HistoryStore, names_with_suffix
from etcdmesos.adapters.stores.traces import ClusterTraces
from etcdmesos.backups.manifest import origin_of
from etcdmesos.cluster.state.events import EndingsRead
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.errors import StoreUnavailable
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.ports import ErasableStore, Post
from etcdmesos.statemachine.step import Event

log = get_logger(__name__)

FOLDER = "endings"
_OPEN, _ENDED = "-open", "-ended"


def ended_origins(notes: HistoryStore) -> frozenset[str]:
    """Return the clusters that an operator has ended.  Raises StoreUnavailable."""
    return names_with_suffix(notes, _ENDED)


class StoreWithEndings:
    """Wraps a record store to note which clusters an operator has ended.  Posts EndingsRead."""

    def __init__(
        self,
        store: ErasableStore[Record],
        notes: HistoryStore,
        settings: Settings,
        post: Post[Event],
        is_forgetting: Callable[[], bool],
        local_notes: HistoryStore | None = None,
    ) -> None:
        """Wrap the record's `store`.  `notes` holds a marker per cluster: running, or ended."""
        self._store = store
        self._notes = notes
        self._traces = ClusterTraces(notes, local_notes)
        self._settings = settings
        self._post, self._is_forgetting = post, is_forgetting
        self._origin = ""
        """The ID in backups of the cluster whose record was last loaded or saved, or ""."""
        self._open_note_written = False
        """Whether this process has marked the cluster as running ("open")."""
        self._posted = EndingsRead(origins=frozenset())

    def load(self) -> Record | None:
        """Load the cluster's record, and report which earlier clusters have served or ended.

        Each is identified by its origin, the ID in its backups.  Only a change is reported.
        """
        record = self._store.load()
        self._origin = "" if record is None else origin_of(record.installation_id)
        ended, served = self._posted.origins, frozenset[str]()
        if record is None or not (record.served or record.uninstalling):
            served = self._traces.read()  # without these notes, an empty cluster might start
        with _failure_logged():
            if self._settings.backups is not None:
                ended = ended_origins(self._notes)
            if record is not None and record.served and not record.uninstalling:
                self._traces.note_served(self._origin)  # a standby never saves
        if (event := EndingsRead(origins=ended, served=served)) != self._posted:
            self._posted = event
            self._post(event)
        return record

    def save(self, record: Record, /) -> None:
        """Save the cluster's record, and update the note that says whether the cluster has ended.

        The note is "open" once the cluster serves with backups, and "ended" from its uninstall on.
        """
        self._store.save(record)
        self._origin = origin_of(record.installation_id)
        with _failure_logged():
            if record.served and self._settings.backups is not None and not self._open_note_written:
                self._replace_note(self._origin, _ENDED, _OPEN)
                self._open_note_written = True
            if record.uninstalling:
                self._mark_ended()
            elif record.served:
                self._traces.note_served(self._origin)

    def delete(self) -> None:
        """Delete the cluster's record.  The notes on which clusters have ended remain."""
        self._store.delete()

    def put_aside(self) -> str:
        """Archive the record, note that its cluster has ended, and return the archive's name."""
        # `_origin` identifies the cluster, and is empty if its record could not be read.
        name = self._store.put_aside()
        if self._is_forgetting():  # a rebuild also archives the record, but its cluster continues
            with _failure_logged():
                self._mark_ended()
        return name

    def close(self) -> None:
        self._store.close()

    def drop_notes(self, marked: Collection[str]) -> None:
        """Delete the notes on clusters whose end is now recorded in the backup storage itself.

        `marked` has their origins: the IDs that identify clusters in backups.
        """
        with _failure_logged():
            for origin in marked:
                self._notes.remove(origin + _OPEN)
                self._notes.remove(origin + _ENDED)
            if marked and not self._notes.names():
                self._notes.delete_all()

    def _mark_ended(self) -> None:
        """Note that an operator has ended this cluster.

        If its ID (`_origin`) is unknown, note that for every cluster that still counts as running.
        """
        for origin in names_with_suffix(self._notes, _OPEN):
            if self._origin in ("", origin):
                self._replace_note(origin, _OPEN, _ENDED)
        self._traces.clear()

    def _replace_note(self, origin: str, old_suffix: str, new_suffix: str) -> None:
        """Change the note on the cluster `origin`.  Its name's suffix says "open" or "ended"."""
        self._notes.write(origin + new_suffix, b"")
        self._notes.remove(origin + old_suffix)


@contextlib.contextmanager
def _failure_logged() -> Iterator[None]:
    """Log and ignore a failure to access the markers, which must not fail a load or a save."""
    try:
        yield
    except StoreUnavailable as error:
        log.warning("cannot access the notes of uninstalled clusters", extra={"reason": str(error)})

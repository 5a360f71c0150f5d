"""Notes that outlast a lost record, and show that a cluster of this name has served clients.

    <framework name>/endings/<origin>-served    beside the record, until the cluster is removed
    <framework name>/endings/<origin>-copied    beside the record: a state folder has had a copy
    <folder>/<framework name>/.served/<origin>  that copy, in -artifact-dir or else -state-dir

An uninstall cannot reach the state folders of other schedulers.  So it leaves `-copied` behind,
which without `-served` tells them that their copies are obsolete.
"""

from pathlib import Path

from etcdmesos.adapters.stores.history import FileHistory, HistoryStore, names_with_suffix
from etcdmesos.backups.manifest import is_origin
from etcdmesos.errors import StoreUnavailable
from etcdmesos.loggers import get_logger

log = get_logger(__name__)

_SERVED, _COPIED = "-served", "-copied"


def notes_in_state_folder(folder: str, framework_name: str) -> HistoryStore | None:
    """Return the notes on this scheduler's machine, or None without a `folder`."""
    # The dot keeps the folder from being deleted as an old set of programs.
    return FileHistory(Path(folder), framework_name, ".served", parents=True) if folder else None


class ClusterTraces:
    """Tracks the clusters that have served, by origin.  Raises StoreUnavailable for `shared`."""

    def __init__(self, shared: HistoryStore, local: HistoryStore | None) -> None:
        self._shared, self._local = shared, local
        self._noted_origin = ""

    def read(self) -> frozenset[str]:
        """Return the clusters that have served, and were neither removed nor replaced."""
        self._noted_origin = ""  # the note may have been lost with the record
        self._synchronize()
        return names_with_suffix(self._shared, _SERVED)

    def peek(self) -> frozenset[str]:
        """Return what `read` would, without changing a note."""
        lost = (self._local_origins() or frozenset()) - names_with_suffix(self._shared, _COPIED)
        return names_with_suffix(self._shared, _SERVED) | lost

    def note_served(self, origin: str) -> None:
        """Note that the cluster `origin` has served, in place of all earlier ones."""
        if origin != self._noted_origin:
            self._shared.write(origin + _SERVED, b"")
            self._remove(self.read() - {origin})
            self._noted_origin = origin

    def clear(self) -> None:
        """Note that an operator has removed the cluster of this name."""
        self._remove(self.read())
        if not self._shared.names():
            self._shared.delete_all()

    def _remove(self, origins: frozenset[str]) -> None:
        for origin in origins:
            self._shared.remove(origin + _SERVED)
        self._synchronize()

    def _local_origins(self) -> frozenset[str] | None:
        """Return the clusters that the state folder notes, or None if it cannot be read."""
        if self._local is None:
            return None
        try:
            # A scheduler whose record was in memory has left its `shared` notes here.
            names = (name.removesuffix(_SERVED) for name in self._local.names())
            return frozenset(filter(is_origin, names))
        except StoreUnavailable as error:
            log.warning("cannot read which clusters have served: %s", error)
            return None

    def _synchronize(self) -> None:
        """Recreate lost notes from the state folder, and then update the copies in that folder."""
        if self._local is None or (local := self._local_origins()) is None:
            return
        copied = names_with_suffix(self._shared, _COPIED)
        for origin in local - copied:
            self._shared.write(origin + _SERVED, b"")
        served = names_with_suffix(self._shared, _SERVED)
        for origin in served - copied:
            self._shared.write(origin + _COPIED, b"")
        try:
            for origin in served - local:
                self._local.write(origin, b"")
            for origin in local - served:
                self._local.remove(origin + _SERVED)
                self._local.remove(origin)
        except StoreUnavailable as error:
            log.warning("cannot note which clusters have served: %s", error)

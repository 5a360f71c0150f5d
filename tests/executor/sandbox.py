"""The simulated sandbox of `World`: which data is at which path during a reseed.

Data is represented by a label: "own", or "seed N" for the restored seed of generation N.
"""

from attrs import evolve

from etcdmesos.executor.commands import (
    FetchSnapshot,
    PutBack,
    ReadLog,
    RemoveKept,
    RestoreSeed,
    RunCopy,
    SaveSnapshot,
    WriteExtended,
)
from etcdmesos.executor.events import LogRead, SeedRestored, SnapshotExtended, SnapshotSaved
from etcdmesos.executor.model import LogEnd
from etcdmesos.protocol.orders import SavedSnapshot
from etcdmesos.statemachine.step import Command, CommandDone, Event

DataWork = ReadLog | RunCopy | FetchSnapshot | WriteExtended | RestoreSeed | PutBack
LOG_END = LogEnd(
    term=4, commit_index=77, cluster_id="00000000000000c1", member_id="00000000000000a1"
)


class Sandbox:
    """A simulated sandbox, which asserts that no command loses the member's data."""

    def __init__(self) -> None:
        self.own = "own"
        """The label of the member's own data.  `accept_seed` changes it to the seed's label."""
        self.data_in_place = self.own
        """The label of the data in the member's data directory."""
        self.aside: dict[str, str] = {}
        self.snapshots: dict[str, str] = {}
        """The hash of each snapshot, by path."""
        self.restored: set[int] = set()
        self.saved = 0

    def carry_out(self, command: Command) -> Event:
        """Apply `command`, and return the event that the real adapter would post."""
        match command:
            case SaveSnapshot():
                saved = self._save(command.path, 9)
                return SnapshotSaved(generation=command.generation, of_copy=False, snapshot=saved)
            case RunCopy():
                assert self.data_in_place == self.own, (
                    "a seed was copied instead of the member's own data"
                )
                saved = self._save(command.path, command.applied_index)
                return SnapshotSaved(generation=command.generation, of_copy=True, snapshot=saved)
            case FetchSnapshot():
                saved = evolve(self._save(command.path, 0), sha256=command.sha256)
                self.snapshots[command.path] = command.sha256
                return SnapshotSaved(generation=command.generation, of_copy=True, snapshot=saved)
            case WriteExtended(snapshot=source):
                assert self.snapshots[source.path] == source.sha256
                saved = self._save(command.path, source.applied_index)
                return SnapshotExtended(snapshot=evolve(saved, revision=command.order.revision))
            case ReadLog():
                assert self.data_in_place == self.own, (
                    "a seed's log was read instead of the member's"
                )
                return LogRead(end=LOG_END)
            case RestoreSeed():
                return self._restore(command)
            case PutBack():
                self._put_back(command)
                return CommandDone(command=command)
            case RemoveKept():
                self._remove(command)
                return CommandDone(command=command)
        raise AssertionError(command)

    def accept_seed(self) -> None:
        """Treat the seed's data as the member's own, because its cluster is now the current one."""
        self.own = self.data_in_place

    def _save(self, path: str, applied_index: int) -> SavedSnapshot:
        self.saved += 1
        self.snapshots[path] = sha256 = f"{self.saved:064x}"
        return SavedSnapshot(
            sha256=sha256, size=20512, revision=5, applied_index=applied_index, path=path
        )

    def _restore(self, command: RestoreSeed) -> Event:
        assert self.data_in_place == self.own
        assert self.snapshots[command.snapshot] == command.sha256
        assert command.generation not in self.restored, "a seed was restored twice"
        self.set_aside(command)
        self.restored.add(command.generation)
        self.data_in_place = f"seed {command.generation}"
        return SeedRestored(generation=command.generation)

    def set_aside(self, command: RestoreSeed) -> None:
        """Move the data directory aside, which is the first step of a restore."""
        assert command.aside not in self.aside, "data that was set aside was overwritten"
        self.aside[command.aside] = self.data_in_place
        self.data_in_place = ""

    def _put_back(self, command: PutBack) -> None:
        for path in command.remove:
            assert self.aside.pop(path, "seed").startswith("seed"), "kept data was removed"
            assert path.startswith("aside/failed-")
        if command.aside in self.aside:
            if self.data_in_place:
                assert self.data_in_place != self.own
                self.aside[command.failed] = self.data_in_place
            self.data_in_place = self.aside.pop(command.aside)
        assert self.data_in_place == self.own

    def _remove(self, command: RemoveKept) -> None:
        for path in command.paths:
            if path in self.snapshots:
                del self.snapshots[path]
            else:
                assert self.aside.pop(path) != self.own, "the member's own data was removed"

    @property
    def own_data_exists(self) -> bool:
        return self.data_in_place == self.own or self.own in self.aside.values()

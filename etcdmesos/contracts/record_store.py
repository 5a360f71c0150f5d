"""The behaviour that the scheduler requires of a record store."""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from random import Random
from typing import cast

import pytest
from attrs import evolve

from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import RecordTooNew, RecordUnreadable, SaveConflict, StoreUnavailable
from etcdmesos.statemachine.ports import ErasableStore

Store = ErasableStore[Record]
OpenStore = Callable[[], Store]
Damage = Callable[[], None]

FIRST = Record(cluster_name="test", framework_name="etcd-test", target_size=3)
SECOND = evolve(FIRST, epoch=1)
THIRD = evolve(FIRST, epoch=2)
_REPLICATION_SECONDS = 60.0


class RecordStoreContract:
    """Derive your test class from this one, and define the fixture `open_store`.

    The fixture returns a function.  Each call of it returns a new store object on the same storage,
    which is empty at the start of each test.
    """

    @pytest.fixture
    def new_store(self, open_store: OpenStore) -> Iterator[OpenStore]:
        """Yield a function that opens a store.  All its stores are closed after the test."""
        with ExitStack() as stores:
            yield lambda: stores.enter_context(closing(open_store()))

    @pytest.fixture
    def damage(self, new_store: OpenStore) -> Damage:
        """Return a function that replaces the stored record with data that cannot be decoded."""

        def save_invalid_record() -> None:
            store = new_store()
            store.load()
            store.save(evolve(FIRST, target_size=cast(int, "damaged")))

        return save_invalid_record

    def test_empty_storage_has_no_record(self, new_store: OpenStore) -> None:
        assert new_store().load() is None

    def test_every_store_loads_the_last_saved_record(self, new_store: OpenStore) -> None:
        """A store needs no load between its own saves."""
        store, other = new_store(), new_store()
        assert store.load() is None
        store.save(FIRST)
        store.save(SECOND)
        assert store.load() == SECOND
        assert other.load() == SECOND
        store.close()
        assert new_store().load() == SECOND

    def test_a_large_record_is_stored_completely(self, new_store: OpenStore) -> None:
        record = evolve(FIRST, last_reseed_failure="'quoted' \"text\"\n" * 10_000)
        new_store().save(record)
        assert new_store().load() == record

    def test_a_stale_save_conflicts_until_the_store_loads_again(self, new_store: OpenStore) -> None:
        """This conflict stops a scheduler after another one has taken over."""
        store, other = new_store(), new_store()
        store.load()
        store.save(FIRST)
        assert other.load() == FIRST
        other.save(SECOND)
        for _ in range(2):
            with pytest.raises(SaveConflict):
                store.save(THIRD)
        assert other.load() == SECOND
        assert store.load() == SECOND
        store.save(THIRD)
        assert other.load() == THIRD

    def test_a_save_without_a_load_requires_empty_storage(self, new_store: OpenStore) -> None:
        new_store().save(FIRST)
        with pytest.raises(SaveConflict):
            new_store().save(SECOND)
        assert new_store().load() == FIRST

    def test_saving_an_equal_record_changes_the_version(self, new_store: OpenStore) -> None:
        store, other = new_store(), new_store()
        store.save(FIRST)
        other.load()
        store.save(FIRST)
        with pytest.raises(SaveConflict):
            other.save(SECOND)

    def test_exactly_one_concurrent_save_succeeds(self, new_store: OpenStore) -> None:
        """Each store is called from a thread that did not open it, as in the scheduler."""
        stores = [new_store() for _ in range(8)]
        stored = None
        for epoch in range(11):
            for store in stores:
                _await_record(store, stored)
            saved = _save_concurrently(stores, epoch)
            assert len(saved) == 1
            stored = new_store().load()
            assert stored == saved[0]

    @pytest.mark.parametrize("seed", range(10))
    def test_random_calls_behave_as_compare_and_set(self, new_store: OpenStore, seed: int) -> None:
        """A save succeeds only if its store has seen the latest record, and otherwise conflicts."""
        random = Random(seed)  # noqa: S311 - a repeatable order of calls
        stores = [new_store() for _ in range(3)]
        stored: Record | None = None
        seen = [stored] * 3
        for sequence in range(40):
            index, call = random.randrange(3), random.choice(["load", "save", "reopen"])
            print(f"store {index}: {call}")  # noqa: T201 - pytest shows this after a failure
            if call == "reopen":
                stores[index].close()
                stores[index], seen[index] = new_store(), None
            elif call == "load":
                assert stores[index].load() == stored
                seen[index] = stored
            elif seen[index] == stored:
                seen[index] = stored = evolve(FIRST, sequence=sequence)
                stores[index].save(stored)
            else:
                with pytest.raises(SaveConflict):
                    stores[index].save(FIRST)

    def test_a_damaged_record_is_an_error(self, new_store: OpenStore, damage: Damage) -> None:
        """If `load` returned None, the scheduler could bootstrap an empty cluster."""
        damage()
        store = new_store()
        for _ in range(2):
            with pytest.raises(RecordUnreadable) as caught:
                store.load()
            assert "\n" not in str(caught.value)
        with pytest.raises(SaveConflict):
            store.save(FIRST)
        with pytest.raises(RecordUnreadable):
            new_store().load()

    def test_a_failed_load_keeps_the_version(self, new_store: OpenStore, damage: Damage) -> None:
        """A store never overwrites data that it could not read."""
        store = new_store()
        store.save(FIRST)
        damage()
        with pytest.raises(RecordUnreadable):
            store.load()
        with pytest.raises(SaveConflict):
            store.save(SECOND)

    def test_a_newer_schema_is_not_reported_as_damage(self, new_store: OpenStore) -> None:
        new_store().save(evolve(FIRST, schema=999))
        with pytest.raises(RecordTooNew, match=r"schema 999.* knows \d+: run the version"):
            new_store().load()

    def test_delete_empties_the_storage(self, new_store: OpenStore) -> None:
        store, other = new_store(), new_store()
        store.save(FIRST)
        other.load()
        store.delete()
        assert store.load() is None
        with pytest.raises(SaveConflict):
            other.save(SECOND)
        store.save(SECOND)
        assert new_store().load() == SECOND

    def test_a_stale_delete_conflicts(self, new_store: OpenStore) -> None:
        store, other = new_store(), new_store()
        store.save(FIRST)
        other.load()
        other.save(SECOND)
        with pytest.raises(SaveConflict):
            store.delete()
        assert store.load() == SECOND

    def test_put_aside_archives_valid_and_damaged_records(
        self, new_store: OpenStore, damage: Damage
    ) -> None:
        """`put_aside` renames the record without loading it, and uses a new name each time."""
        new_store().save(FIRST)
        names = []
        for damaged in (False, False, True, True):
            if damaged:
                damage()
            store = new_store()
            names.append(store.put_aside())
            assert store.load() is None
            store.save(SECOND)
            assert new_store().load() == SECOND
        assert all(names)
        assert len(set(names)) == len(names)

    def test_put_aside_fails_on_empty_storage(self, new_store: OpenStore) -> None:
        """`put_aside` archives the record by renaming it, so there must be one."""
        with pytest.raises(StoreUnavailable):
            new_store().put_aside()

    def test_a_closed_store_is_unavailable(self, new_store: OpenStore) -> None:
        store = new_store()
        store.save(FIRST)
        store.close()
        store.close()
        for call in (store.load, lambda: store.save(SECOND), store.delete, store.put_aside):
            with pytest.raises(StoreUnavailable):
                call()
        assert new_store().load() == FIRST


class FencedRecordStoreContract(RecordStoreContract):
    """Adds optional tests: a stale store cannot change a record that was created again."""

    @pytest.mark.parametrize("removal", ["delete", "put_aside"])
    @pytest.mark.parametrize("record", [FIRST, SECOND], ids=["equal", "different"])
    def test_a_recreated_record_is_fenced(
        self, new_store: OpenStore, removal: str, record: Record
    ) -> None:
        """A store that knows only a removed record cannot change the one that has replaced it.

        Each record is saved once, so a version counter that restarts would wrongly match.
        """
        writer, reader, other = new_store(), new_store(), new_store()
        writer.save(FIRST)
        _await_record(reader, FIRST)
        _await_record(other, FIRST)
        # `removal` names the method that removes the record.
        getattr(other, removal)()
        assert other.load() is None
        other.save(record)
        for stale in (writer, reader):
            for call in (partial(stale.save, THIRD), stale.delete, stale.put_aside):
                with pytest.raises(SaveConflict):
                    call()
        _await_record(writer, record)
        writer.save(THIRD)
        _await_record(other, THIRD)

    def test_only_the_damage_that_was_read_is_archived(
        self, new_store: OpenStore, damage: Damage
    ) -> None:
        """Two schedulers rebuild a damaged record.  The slower one must not archive the result."""
        fast, slow = new_store(), new_store()
        fast.save(FIRST)
        damage()
        for store in (fast, slow):
            with pytest.raises(RecordUnreadable):
                store.load()
        fast.put_aside()
        assert fast.load() is None
        fast.save(SECOND)
        with pytest.raises(SaveConflict):
            slow.put_aside()
        _await_record(slow, SECOND)


def _await_record(store: Store, expected: Record | None) -> None:
    """Load until `store` returns `expected`, because a replica may lag."""
    deadline = time.monotonic() + _REPLICATION_SECONDS
    while (loaded := store.load()) != expected and time.monotonic() < deadline:
        time.sleep(0.01)
    assert loaded == expected


def _save_concurrently(stores: Sequence[Store], epoch: int) -> list[Record]:
    """Save a different record with each store, and return the records that did not conflict."""
    start = threading.Barrier(len(stores))

    def save(index: int) -> Record | None:
        record = evolve(FIRST, epoch=epoch, sequence=index)
        start.wait()
        try:
            stores[index].save(record)
        except SaveConflict:
            return None
        return record

    with ThreadPoolExecutor(len(stores)) as threads:
        return [record for record in threads.map(save, range(len(stores))) if record is not None]

"""The store in examples/ passes the contract for record stores."""

import pytest

from etcdmesos.contracts.record_store import FencedRecordStoreContract
from etcdmesos.errors import StoreUnavailable
from examples.sqlite_store import SqliteStore


class TestSqliteStore(FencedRecordStoreContract):
    @pytest.fixture
    def open_store(self, tmp_path):
        return lambda: SqliteStore(tmp_path / "record.db")


def test_a_deleted_database_is_not_taken_for_an_empty_one(tmp_path):
    store = SqliteStore(tmp_path / "record.db")
    (tmp_path / "record.db").unlink()
    with pytest.raises(StoreUnavailable):
        store.load()

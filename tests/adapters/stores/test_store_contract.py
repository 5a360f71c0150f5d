"""Every record store passes the contract.  To test a new one, add it to `places.PLACES`."""

from contextlib import closing

import pytest

from etcdmesos.contracts.record_store import FencedRecordStoreContract
from tests.adapters.stores.places import PLACES, Sessions

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def sessions():
    with closing(Sessions()) as sessions:
        yield sessions


@pytest.fixture(params=sorted(PLACES))
def place(request, tmp_path, sessions):
    return PLACES[request.param](tmp_path, sessions)


class TestStores(FencedRecordStoreContract):
    @pytest.fixture
    def open_store(self, place):
        return place.session

    @pytest.fixture(params=[b"", b"\x00\xff", b"{", b"{}", b"[]", b"null", b'{"schema": 1}'])
    def damage(self, request, place):
        """Damage the storage directly, which allows more kinds of damage than a save."""
        return lambda: place.write_raw(request.param)

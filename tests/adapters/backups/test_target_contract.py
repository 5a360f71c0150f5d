"""Every backup target passes the contract: S3 against Swift, the others against test servers."""

import pytest

from etcdmesos.contracts.backup_target import BackupTargetContract
from tests.adapters.backups.places import PLACES, target_of

pytestmark = pytest.mark.real


class TestTargets(BackupTargetContract):
    @pytest.fixture(params=sorted(PLACES))
    def open_target(self, request, tmp_path):
        with PLACES[request.param](tmp_path) as place:
            yield lambda: target_of(place)

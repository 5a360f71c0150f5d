"""A program that embeds the scheduler may log at DEBUG."""

from contextlib import closing

import pytest
from botocore.credentials import Credentials

from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.backups.targets.s3 import S3Account, S3Target
from tests.adapters.locator.servers import Server


def test_the_session_token_is_not_logged(caplog):
    """The server is not S3, so the listing fails, but only after a signed request was sent."""
    caplog.set_level("DEBUG")
    keys = Credentials("key", "secret-key", "secret-token")
    with closing(Server({})) as server:
        account = S3Account(endpoint=f"http://{server.address}", region="local", credentials=keys)
        with pytest.raises(TargetFailed):
            S3Target(account, "bucket", "folder").files()
        assert server.asked
    assert "secret-" not in caplog.text

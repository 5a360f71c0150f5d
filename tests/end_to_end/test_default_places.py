"""A cluster whose schedulers have no flag for the record or the token."""

from pathlib import Path

import pytest

from tests.end_to_end.schedulers import VERSION, running_stand, wait_until_healthy
from tests.end_to_end.stand import get, until
from tests.support.fetching import released_executables
from tests.support.real_etcd import etcdctl

NO_RECORD_URL = "-zk-framework-persist="


@pytest.mark.requires.with_args(released_executables)
def test_a_record_that_was_in_memory_is_rebuilt_once_and_then_outlasts_restarts(
    tmp_path: Path,
) -> None:
    """etcd-mesos-ctl needs no -token-file.  Logs are open until somebody enables etcd's users."""
    flags = (NO_RECORD_URL, "-cluster-size=1")
    with running_stand(tmp_path) as stand:
        released = stand.start_scheduler(*flags, executables=released_executables())
        (member,) = wait_until_healthy(released)["members"]
        framework, pids = stand.framework_ids(), stand.etcd_pids("etcd-1")
        released.kill()

        flags += (f"-state-dir={tmp_path}/state",)
        rebuilding = stand.start_scheduler(*flags)
        rebuilding.wait_for_rebuild_advice()
        rebuilding.ctl("rebuild", "-wait")
        rebuilding.kill()
        scheduler = stand.start_scheduler(*flags)
        wait_until_healthy(scheduler)
        assert (stand.framework_ids(), stand.etcd_pids("etcd-1")) == (framework, pids)

        def anonymous_log_status() -> int:
            return get(scheduler.admin, "/v1/logs?member=etcd-1&of=etcd")[0]

        assert anonymous_log_status() == 200
        scheduler.ctl("pause")  # it then no longer asks etcd whether it has users
        for command in ("user add root:secret", "user grant-role root root", "auth enable"):
            etcdctl(VERSION, member["clientURL"], *command.split())
        until(lambda: anonymous_log_status() == 401, "the logs need the token")
        assert "etcd-1" in scheduler.ctl("logs", "etcd-1")

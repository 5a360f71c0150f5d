"""The scheduler as an object, without a Mesos.  end_to_end/test_embedding.py has real clusters."""

import json
import math
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from attrs import evolve, fields_dict

from etcdmesos.cli import scheduler_flags
from etcdmesos.cluster.state.commands import Subscribe
from etcdmesos.cluster.state.events import FrameworkRefused
from etcdmesos.cluster.state.record import Record
from etcdmesos.daemons.scheduler import Scheduler, SchedulerConfig
from etcdmesos.errors import BadUsage, DaemonFailed, StoreUnavailable
from etcdmesos.flags import to_config
from examples.lock_election import LockElection
from tests.end_to_end.stand import get
from tests.support.free_ports import free_port
from tests.support.memory_store import MemoryStore
from tests.support.pages import blocks
from tests.support.process_state import leaves_no_trace
from tests.support.real_etcd import VERSIONS, binary
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real

RECORD = Record(cluster_name="default", framework_name="etcd-default", target_size=3)


@pytest.fixture
def config():
    """Return a config with a master address on which nothing listens."""
    return SchedulerConfig(
        master=f"127.0.0.1:{free_port()}",
        etcd_bin=str(binary(VERSIONS[-1])),
        executor_bin="/bin/true",
        admin_port=0,
        artifact_port=0,
    )


def stats(scheduler):
    return json.loads(get(scheduler.admin_url.removeprefix("http://"), "/stats")[1])


def test_scheduler_config_fields_and_defaults_match_the_command_line_flags():
    keys = {flag.key for flag in scheduler_flags.FLAGS if not flag.without_effect}
    only_flags = {"config", "log_dir", "log_format", "adopt_dry_run"}
    assert keys ^ set(fields_dict(SchedulerConfig)) == only_flags
    values = scheduler_flags.parse(["-master=m:1"], {})
    assert to_config(SchedulerConfig, values) == SchedulerConfig(master="m:1")


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ({"auto_reseed": "false"}, "auto_reseed must be of type bool"),
        ({"cluster_size": "3"}, "cluster_size must be of type int"),
        ({"reseed_timeout": "5m"}, "reseed_timeout must be a finite number"),
        ({"reseed_timeout": math.nan}, "reseed_timeout must be a finite number"),
        ({"restore_policy": "automatic"}, "restore_policy must be one of 'auto', 'manual'"),
        ({"constraints": "hostname:UNIQUE"}, "constraints must be a tuple of strings"),
        ({"constraints": ("rack",)}, "-constraints: 'rack': must be FIELD:OPERATOR"),
        ({"backup_keep": "many"}, "-backup-keep: "),
        ({"mesos_role": "a b"}, "-mesos-role: "),
    ],
)
def test_the_config_rejects_what_the_flag_parser_would(setting, message):
    with pytest.raises(BadUsage, match=message):
        SchedulerConfig(master="m:1", **setting)


def test_the_first_example_in_embedding_md_creates_a_scheduler():
    """The example runs only up to its `with` block.  `admin_url` is empty until a start."""
    names = {}
    exec(blocks("library/embedding.md")[0].partition("with ")[0], names)  # noqa: S102
    assert names["Scheduler"](names["config"]).admin_url == ""


def test_a_scheduler_runs_in_any_thread_until_stopped_and_only_once(config):
    """`leaves_no_trace` fails if a thread, an open file or a changed process setting remains.

    `run` returns the final message, which is empty after a normal stop.
    """
    scheduler = Scheduler(config)
    with leaves_no_trace(), ThreadPoolExecutor() as pool:
        running = pool.submit(scheduler.run)
        try:
            until(lambda: scheduler.admin_url and stats(scheduler), "the admin port answers")
            with pytest.raises(TimeoutError):
                scheduler.wait(0)
        finally:
            scheduler.stop()
        assert running.result(LIMIT) == ""
    with pytest.raises(RuntimeError, match="already started"):
        scheduler.run()


def test_the_standard_log_format_names_an_unreachable_master(config, caplog):
    def failures():
        return [message for message in caplog.messages if message.startswith("failure")]

    with Scheduler(config):
        assert config.master in until(failures, "the failure is logged")[0]


def test_a_scheduler_that_is_stopped_before_it_starts_exits_cleanly(config):
    scheduler = Scheduler(config)
    scheduler.stop()
    with scheduler:
        assert scheduler.wait(LIMIT) == ""


def test_a_failed_start_releases_its_ports_and_its_lock(config, tmp_path):
    """The first start fails because the test holds the admin port.

    The second start uses the same ports and the same locked record folder.
    """
    config = evolve(
        config,
        admin_port=free_port(),
        artifact_port=free_port(),
        zk_framework_persist=tmp_path.as_uri(),
    )
    with leaves_no_trace(), socket.create_server(("127.0.0.1", config.admin_port)):
        with pytest.raises(BadUsage, match="is in use"), Scheduler(config):
            pytest.fail("the block was entered")
    with Scheduler(config) as scheduler:
        assert scheduler.admin_url == f"http://127.0.0.1:{config.admin_port}"


def test_a_failed_start_closes_the_store(config, tmp_path):
    store = MemoryStore()
    with pytest.raises(BadUsage, match="-etcd-bin: file not found"):
        Scheduler(evolve(config, etcd_bin=str(tmp_path / "etcd")), store=store).run()
    with pytest.raises(StoreUnavailable, match="closed"):
        store.load()


def test_the_scheduler_refuses_the_stored_state_of_another_cluster(config):
    store = MemoryStore()
    store.save(evolve(RECORD, cluster_name="other"))
    with pytest.raises(BadUsage, match="other"):
        Scheduler(config, store=store).run()


def test_a_failure_from_a_custom_mesos_adapter_is_raised_on_exit(config):
    closed = []

    class RefusingMesos:
        carries_out = (Subscribe,)

        def __init__(self, post, default):
            self.post = post

        def submit(self, command):
            self.post(FrameworkRefused(message="not today"))

        def close(self):
            closed.append(self)

    store = MemoryStore()
    store.save(evolve(RECORD, framework_id="registered"))
    scheduler = Scheduler(config, store=store, mesos=RefusingMesos)
    with pytest.raises(DaemonFailed, match="not today"), scheduler:
        until(lambda: closed, "the scheduler stops")
    assert len(closed) == 1


def test_a_standby_in_the_same_process_waits_for_the_election(config, tmp_path):
    config, lock = evolve(config, zk_framework_persist=tmp_path.as_uri()), tmp_path / "lock"
    with Scheduler(config, election=LockElection(lock)) as first:
        until(lambda: stats(first)["role"] == "leader", "the first is active")
        with Scheduler(config, election=LockElection(lock)) as second:
            address = first.admin_url.removeprefix("http://")
            until(lambda: address in stats(second)["holder"], "the second names the first")
            assert stats(second)["role"] == "standby"
            first.stop()
            until(lambda: stats(second)["role"] == "leader", "the second is active")

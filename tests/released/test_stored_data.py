"""Today's programs open the sandbox and the configuration that earlier versions wrote."""

from contextlib import closing

import pytest
from attrs import evolve

from etcdmesos.adapters.sandbox.record import SandboxRecord
from etcdmesos.cli import config_file, proxy_flags
from etcdmesos.cli.flags import parse_settings
from etcdmesos.config.proxy import ProxyConfig, read_tls_files
from etcdmesos.executor.model import ExecutorRecord
from etcdmesos.flags import to_config
from tests.cli.scheduler_setups import setup_of
from tests.deployment.commands import command_of
from tests.end_to_end.commands import ctl
from tests.end_to_end.json_api import keys
from tests.end_to_end.stand import BIN
from tests.executor.executor_process import ExecutorProcess
from tests.released.stored_data import unpack


@pytest.mark.real
def test_the_executor_starts_etcd_on_the_data_of_the_first_version(tmp_path):
    """The member's next task takes the data over from the old sandbox."""
    old_sandbox = unpack("sandbox-4a3379c", tmp_path)
    (tmp_path / "new").mkdir()
    with closing(ExecutorProcess(tmp_path / "new")) as executor:
        executor.spec = evolve(
            executor.spec, data_from=str(old_sandbox), member_id="7af14a29354ad302"
        )
        executor.start_member()
        assert keys(executor.spec.client_url, "/orders/") == {
            "/orders/1": "paid",
            "/orders/2": "new",
            "/orders/3": "after the backup",
        }


def test_the_executors_state_of_the_first_version_is_read(tmp_path):
    state = SandboxRecord(unpack("sandbox-4a3379c", tmp_path))
    assert state.load() == ExecutorRecord(epoch=1, task_id="etcd-1-1")


@pytest.fixture
def folder(tmp_path):
    return unpack("init-30e420d1", tmp_path)


def test_the_scheduler_reads_the_settings_and_secrets_of_an_earlier_init(folder):
    setup = setup_of([f"-config={folder}/scheduler.yaml"])
    config = setup.config
    assert (config.cluster_name, config.mesos_role) == ("shop", "etcd-shop")
    assert (config.reseed_policy, config.admin_tls) == ("proven", True)
    assert list(setup.admin_tokens.values()) == (folder / "token").read_text().split()
    assert setup.certificates.authority is not None
    assert setup.backups.public_keys[0].startswith("age1zhpr4g8")


def test_the_proxy_reads_the_settings_and_certificates_of_an_earlier_init(folder):
    settings = config_file.read(proxy_flags.FLAGS, f"{folder}/proxy.yaml")
    config = to_config(ProxyConfig, parse_settings(proxy_flags.FLAGS, settings))
    assert (config.cluster_name, config.listen) == ("shop", ("127.0.0.1", 2379))
    assert read_tls_files(config) is not None


def test_the_units_of_an_earlier_init_are_updated_and_keep_their_user(folder):
    ctl("units", str(folder))
    for daemon in ("scheduler", "proxy"):
        unit = folder / f"etcd-mesos-{daemon}-shop.service"
        program, config, *_ = command_of(unit)
        assert (program, config) == (
            f"{BIN}/etcd-mesos-{daemon}",
            f"-config={folder}/{daemon}.yaml",
        )
        assert "\nUser=etcd-mesos\n" in unit.read_text()

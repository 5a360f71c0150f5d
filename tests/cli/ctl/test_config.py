"""etcd-mesos-ctl -config, with the scheduler's file or its own."""

from contextlib import closing

import pytest

from etcdmesos.cli import ctl
from etcdmesos.cli.ctl.file_settings import KEYS
from etcdmesos.errors import BadUsage, EtcdMesosError
from tests.adapters.locator.servers import Server
from tests.support.admin_stand import TOKEN, scheduler
from tests.support.tls_front import tls_front


@pytest.fixture(scope="module")
def leader():
    with scheduler() as running:
        yield running


@pytest.fixture
def run(tmp_path, capsys):
    """Return a function that runs a command with `text` as its -config, and returns its output."""

    def run(text, *words, **variables):
        (tmp_path / "s.yaml").write_text(text)
        environment = {f"ETCD_MESOS_{name}": value for name, value in variables.items()}
        ctl.run([f"-config={tmp_path}/s.yaml", *words], environment)
        return capsys.readouterr().out

    return run


def config_for(server):
    return f"master: 127.0.0.1:1\nadmin-port: {server.address.rpartition(':')[2]}\n"


def test_ctl_reads_the_admin_address_and_token_from_the_schedulers_config_file(
    run, leader, tmp_path
):
    """`run` writes `text` to s.yaml, whose third line names the token file.

    `status` needs no token, but `acknowledge` does.  The command ignores the bad values of settings
    that it does not need.
    """
    text = f"{config_for(leader)}admin-token-file: token\nca-cert-file: unused\ncluster-size: many"
    assert run(text, "status").startswith("c: ")
    with pytest.raises(BadUsage, match=r"s.yaml:3: .*No such file"):
        run(text, "acknowledge")
    (tmp_path / "token").write_text(f"alice:{TOKEN}\nbob:{TOKEN}2")
    with pytest.raises(BadUsage, match="only your own token"):
        run(text, "acknowledge")
    (tmp_path / "token").write_text(TOKEN)
    run(text, "acknowledge")
    with pytest.raises(EtcdMesosError, match="the token is wrong: ETCD_MESOS_TOKEN"):
        # The variable ETCD_MESOS_TOKEN overrides the file.
        run(text, "acknowledge", TOKEN=TOKEN + "2")


def test_ctl_verifies_the_admin_api_with_the_ca_named_in_the_config_file(run, leader, tmp_path):
    with tls_front(leader.address, tmp_path, client_cert_optional=True) as front:
        text = f"{config_for(front)}admin-tls: true\nca-cert-file: {front.ca_file}"
        assert run(text, "status").startswith("c: ")


def test_an_explicit_admin_address_overrides_the_one_from_the_schedulers_config_file(run, leader):
    """With `admin-port: 0` the scheduler picks any port, so its file gives no usable address.

    The flag -admin, the variable ETCD_MESOS_ADMIN_PORT and the key `admin` each supply one.
    """
    text = "admin-port: 0\n"
    with pytest.raises(BadUsage, match=r"s.yaml:1: -admin-port=0 .* set -admin"):
        run(text, "status")
    assert run(text, "status", f"-admin={leader.address}")
    assert run(text, "status", ADMIN_PORT=leader.address.rpartition(":")[2])
    assert run(f"{text}admin: {leader.address}\noutput: json", "status").startswith("{")


def test_ca_init_writes_the_ca_to_the_paths_in_the_config_file(run, tmp_path):
    text = "admin-port: 0\nadmin-tls: true\nca-cert-file: a.crt\nca-key-file: a.key"
    run(text, "ca", "init")
    assert f"--cacert={tmp_path}/a.crt" in run(text, "client-cert", "app", f"-into={tmp_path}")


@pytest.mark.parametrize("same_host", [True, False])
def test_the_backup_targets_credentials_are_sent_to_no_other_host(run, tmp_path, same_host):
    """The file has credentials for its backup-url, and the restore reads a backup from `server`.

    `server` may get the credentials only if it is also the host of backup-url.  It has no backup,
    so the command fails in both cases.
    """
    (tmp_path / "secret").write_text("Bearer hunter2")
    member = {"client_url": "http://127.0.0.1:1", "serving": True}
    status = {
        "role": "leader",
        "why": "",
        "cluster_name": "c",
        "backups": None,
        "members": [member],
    }
    with closing(Server({"/stats": status, "/v1/status": status})) as server:
        host = server.address if same_host else "127.0.0.1:1"
        text = f"{config_for(server)}backup-url: http://{host}/b\nbackup-credentials-file: secret"
        source = f"http://{server.address}/b/c/20261224T124500Z-0a0b0c0d-g1-e4"
        with pytest.raises(EtcdMesosError):
            run(text, "restore", source, "-prefix=/", "-dry-run")
        reads = [request for request in server.requests if request.path.startswith("/b/")]
    assert {"hunter2" in str(request.headers) for request in reads} == {same_host}


@pytest.mark.parametrize("key", ["yes", "force", "over-living", "dry-run", "prefix", "at"])
def test_per_command_flags_such_as_force_and_dry_run_are_refused_in_a_config_file(run, leader, key):
    with pytest.raises(BadUsage, match=f"s.yaml:3: this program does not read '{key}' from a file"):
        run(f"{config_for(leader)}{key}: true", "restore")


def test_no_config_key_shares_its_name_with_a_commands_boolean_flag():
    """A key with the name of a switch such as -force would let a file confirm a risky command.

    KEYS has every key that a config file may contain, including all scheduler flags.
    """
    flags = [
        flag for command in ctl.COMMANDS if not command.offline for flag in command.own_flags()
    ]
    switches = {flag.name for flag in flags if isinstance(flag.default, bool)}
    assert switches.isdisjoint(flag.name for flag in KEYS)

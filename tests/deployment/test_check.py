"""`etcd-mesos-ctl check` against Apache Mesos and ZooKeeper: each failure and its remedy.

packaging/test_distributions.py also runs it beside a running cluster.
"""

import json
import os
import re
import shutil
import socket
import time
import uuid
from contextlib import closing
from urllib.request import urlopen

import pytest
from attrs import evolve

from etcdmesos.adapters.certificates.authority import Authority, new_authority
from etcdmesos.adapters.stores.history import ZooKeeperHistory
from etcdmesos.adapters.stores.traces import ClusterTraces, notes_in_state_folder
from etcdmesos.adapters.stores.zookeeper import ZooKeeperStore
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.backups.manifest import origin_of
from etcdmesos.certificates.contents import DAY, client_contents
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.record import Member, Origin, Purpose, Record, RecordedTask, Role, Step
from etcdmesos.cluster.state.settings import BackupTarget
from tests.adapters.etcd.openssl_certificates import IP_CONSTRAINTS, make_certificate
from tests.cli.scheduler_setups import setup_of
from tests.deployment.commands import (
    CURRENT_USER_FLAG,
    check,
    checks_with,
    folder_contents,
    init,
    register_master,
)
from tests.end_to_end.commands import CTL, execute
from tests.end_to_end.stand import BIN
from tests.released.stored_data import OLD_REPOSITORY
from tests.support import real_mesos, real_zookeeper
from tests.support.real_etcd import binary
from tests.support.waiting import LIMIT, until

pytestmark = [pytest.mark.real, real_mesos.needed]

RECORD = Record(cluster_name="shop", framework_name="etcd-shop", target_size=1)


def master_state(master):
    with urlopen(f"http://{master}/state", timeout=LIMIT) as response:
        return json.load(response)


@pytest.fixture(scope="module")
def master(tmp_path_factory):
    """Only its scheduler API requires a login, so reading its state does not test a secret."""
    folder = tmp_path_factory.mktemp("mesos")
    (folder / "credentials").write_text('{"credentials":[{"principal":"etcd","secret":"right"}]}')
    flags = {
        "credentials": str(folder / "credentials"),
        "authenticate_http_frameworks": "true",
        "http_framework_authenticators": "basic",
        "roles": "etcd-shop",
    }
    with real_mesos.mesos(folder, agents=2, master=flags) as mesos:
        until(lambda: len(master_state(mesos.master.address)["slaves"]) == 2, "the agents register")
        yield mesos.master.address


@pytest.fixture
def config(tmp_path, master, monkeypatch):
    """Return the flag for a correct configuration in the current folder."""
    monkeypatch.chdir(tmp_path)
    url = ZooKeeperUrl.parse(real_zookeeper.shared_servers(1).url(f"/{uuid.uuid4().hex}/mesos"))
    with closing(ZooKeeperSession(url)) as session:
        register_master(session, url.path, master)
    (tmp_path / "right").write_text("right")
    (tmp_path / "wrong").write_text("a:wrong")
    init(
        tmp_path,
        *(
            f"-master={url}",
            f"-backup-url=file://{tmp_path}/backups",
            "-cluster-size=1",
            CURRENT_USER_FLAG,
        ),
        *("-mesos-authentication-principal=etcd", "-mesos-authentication-secret-file=right"),
        *(f"-etcd-bin={binary('3.5.30')}", f"-executor-bin={BIN}/etcd-mesos-executor"),
        *("-address=127.0.0.1", "-admin-port=0", "-artifact-port=0", "-sandbox-disk-limit=1GB"),
    )
    return f"-config={tmp_path}/scheduler.yaml"


@pytest.fixture
def zookeeper(config):
    """Return a session with the scheduler's user, and the path of its record."""
    url = setup_of([config]).record_zookeeper
    with closing(ZooKeeperSession(url)) as session:
        session.catch_up(wait_seconds=LIMIT)
        yield session, url.path


def test_the_check_command_passes_a_valid_setup_and_leaves_no_files_znodes_or_frameworks(
    config, tmp_path, master, zookeeper
):
    (tmp_path / "tmp").mkdir()
    before, (session, path) = folder_contents(tmp_path), zookeeper
    suites = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
    option = f"-etcd-option=cipher-suites={suites}"
    result = execute(CTL, "check", config, option, "-scratch-dir=tmp", "-o", "json")
    assert (result.returncode, result.stderr) == (0, ""), result.stdout
    assert {entry["outcome"] for entry in json.loads(result.stdout)} == {"ok"}, result.stdout
    assert folder_contents(tmp_path) == before
    # The parent znode still has only the masters' znode.
    assert session.send_request(lambda zk: zk.get_children_async(path.rpartition("/")[0])) == [
        "mesos"
    ]
    assert master_state(master)["frameworks"] == master_state(master)["completed_frameworks"] == []


@pytest.mark.parametrize(
    "mistakes",
    [
        {
            "secrets": ("-admin-token-file=missing", "No such file", "openssl rand"),
            "certificates": ("-ca-key-file=proxy.key", "does not match", "ca init"),
            "etcd": ("-etcd-bin=/bin/true", "is not etcd", "check -etcd-bin"),
            "disks": ("-volume-size=10MB", "too small", "set at least"),
            "master": ("-mesos-authentication-secret-file=wrong", "401", "its credentials"),
            "record": ("-zk-framework-persist=file://$PWD/right", "cannot write", "give it to"),
            "backups": ("-backup-url=file://$PWD/right", "not a directory", "check -backup-url"),
        },
        {
            "secrets": ("-etcd-credentials-file=right", "user:password", "correct the file"),
            "etcd": ("-etcd-option=no-such-option=1", "no-such-option", "-etcd-option"),
            "disks": ("-scratch-dir=missing", "No such file", "set -scratch-dir"),
            "agents": ("-cluster-size=3", "room for only 2 of 3", "add agents"),
            "backups": ("-backup-private-key-file=right", "not an age private key", "keys"),
        },
        {
            "etcd": ("-executor-bin=missing", "not found", "and -executor-bin"),
            "disks": ("-log_dir=right/log", "cannot write", "create right/log"),
            "credentials": ("-zk-authentication-file=missing", "No such file", "readable"),
        },
        {
            "etcd": (
                "-etcd-option=cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                "members have ECDSA keys",
                "add TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            ),
            "master": ("-mesos-role=other", "--roles", "choose another role"),
        },
        {"agents": ("-sandbox-mem-limit=5GB", "excluded by mem < 5120", "lower the")},
        {"agents": ("-constraints=rack:LIKE:r7", "excluded by rack:LIKE:r7", "relax -constraints")},
        {"settings": ("-cluster-size=9", "must be 1 to 7", "correct the setting")},
    ],
    ids="+".join,
)
def test_each_mistake_fails_its_own_check_with_a_remedy(config, tmp_path, mistakes):
    """`mistakes` maps the name of a check to (bad flag, cause, remedy).

    `config` is otherwise valid, and Mesos has two agents.  The file "right" has the correct Mesos
    secret, and "wrong" has "a:wrong".  A path below "right" cannot be created.
    """
    lines = check(config, *(flag.replace("$PWD", str(tmp_path)) for flag, *_ in mistakes.values()))
    assert checks_with("FAILED", lines) == list(mistakes)
    for name, (_, cause, remedy) in mistakes.items():
        assert cause in lines[name]
        assert remedy in lines[name]


def test_a_busy_port_a_wrong_znode_and_a_missing_tool_fail_their_checks(
    config, tmp_path, monkeypatch
):
    """etcd is copied to a folder without etcdutl, and no master is registered at /nowhere."""
    shutil.copy(binary("3.5.30"), tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    nowhere = real_zookeeper.shared_servers(1).url("/nowhere")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = f"-artifact-port={taken.getsockname()[1]}"
        lines = check(config, port, f"-etcd-bin={tmp_path}/etcd", f"-master={nowhere}")
    assert checks_with("FAILED", lines) == ["etcd", "master", "ports"]
    assert "Remedy: install it next to" in lines["etcd"]
    assert "no Mesos master is registered there.  Remedy: check -master" in lines["master"]
    assert "is in use: stop the program" in lines["ports"]


def test_the_command_exits_although_every_server_is_silent(config):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        result = execute(
            *(CTL, "check", config, "-timeout=3", f"-master={address}"),
            *(f"-zk-framework-persist=zk://{address}/etcd", f"-backup-url=http://{address}/etcd"),
        )
    lines = {line.split()[1]: line for line in result.stdout.splitlines()}
    assert result.returncode == 1
    assert result.stderr == "etcd-mesos-ctl: these checks failed: master, record, backups\n"
    assert "Remedy: check -backup-url" in lines["backups"]
    assert checks_with("skipped", lines) == ["agents", "cluster", "members"]


def test_the_check_reads_the_scheduler_state_in_zookeeper_without_changing_it(config, zookeeper):
    """The stored cluster is to start from a backup, but the config has no -restore-from.

    The file "wrong" has the credentials of another ZooKeeper user.  The last step damages the
    record.
    """
    session, path = zookeeper
    znode = f"{path}/etcd-shop/record"
    ZooKeeperStore(session, path, "etcd-shop").save(evolve(RECORD, starts_from=Origin.BACKUP))
    before = session.send_request(lambda zk: zk.get_async(znode))
    lines = check(config)
    assert checks_with("FAILED", lines) == ["cluster"]
    assert "-restore-from" in lines["cluster"]
    assert (
        "Remedy: use the same ZooKeeper user"
        in check(config, "-zk-authentication-file=wrong")["record"]
    )
    assert session.send_request(lambda zk: zk.get_async(znode)) == before
    session.send_request(lambda zk: zk.set_async(znode, b"damaged"))
    assert "etcd-mesos-ctl rebuild" in check(config)["record"]


def test_a_trace_of_an_earlier_cluster_fails_the_check_because_it_blocks_the_start(
    config, tmp_path, zookeeper
):
    """An earlier cluster has served and left notes in ZooKeeper and in -artifact-dir.

    Its record is gone.  Either note fails the check until -start-empty confirms an empty start.
    """
    origin, state_flag = origin_of("earlier"), f"-artifact-dir={tmp_path}"
    (tmp_path / "etcd-shop").mkdir()
    notes = ZooKeeperHistory(*zookeeper, "etcd-shop", "endings")
    ClusterTraces(notes, notes_in_state_folder(str(tmp_path), "etcd-shop")).note_served(origin)
    assert f"-start-empty={origin}" in check(config)["cluster"]
    notes.delete_all()
    assert checks_with("FAILED", check(config, state_flag)) == ["cluster"]
    # The check has not copied the note back to ZooKeeper.
    assert notes.names() == []
    assert "would start empty" in check(config, state_flag, f"-start-empty={origin}")["cluster"]


def test_the_check_names_the_acl_that_hides_reservations(config, tmp_path):
    hide = {"view_roles": [{"principals": {"type": "ANY"}, "roles": {"type": "NONE"}}]}
    options = {"master": {"acls": json.dumps(hide)}, "agent": {"default_role": "etcd"}}
    with real_mesos.mesos(tmp_path / "mesos", agents=1, **options) as mesos:
        until(lambda: master_state(mesos.master.address)["slaves"], "the agent registers")
        lines = check(config, f"-master={mesos.master.address}", "-mesos-role=etcd")
    assert "cannot tell" in lines["cluster"]
    assert "view_roles" in lines["cluster"]


def test_a_ca_with_ip_constraints_fails_the_check(config):
    # This overwrites the CA in the config's folder.
    make_certificate("ca", IP_CONSTRAINTS)
    lines = check(config)
    assert checks_with("FAILED", lines) == ["certificates"]
    assert "name constraints on IP addresses" in lines["certificates"]


def test_an_etcd_that_can_lose_writes_fails_only_a_new_cluster(config, tmp_path, zookeeper):
    etcd = tmp_path / "etcd"
    etcd.write_text(
        '#!/bin/sh\n[ "$1" = --version ] && echo "etcd Version: 3.5.1" && exit\n'
        f'exec {binary("3.5.30")} "$@"\n'
    )
    etcd.chmod(0o755)
    flags = (config, f"-etcd-bin={etcd}", f"-etcdutl-bin={binary('3.5.30', 'etcdutl')}")
    lines = check(*flags)
    assert checks_with("FAILED", lines) == ["cluster"]
    assert "3.5.1 can lose acknowledged writes" in lines["cluster"]
    ZooKeeperStore(*zookeeper, "etcd-shop").save(evolve(RECORD, served=True))
    lines = check(*flags)
    assert checks_with("FAILED", lines) == []
    assert "can lose acknowledged writes" in lines["etcd"]


def test_the_check_warns_of_a_size_that_is_ignored_or_would_grow_the_cluster(config, zookeeper):
    """The config has -cluster-size=1, but the stored cluster has since grown to 3."""
    grown = evolve(RECORD, served=True, target_size=3, config=ClusterConfig())
    ZooKeeperStore(*zookeeper, "etcd-shop").save(grown)
    assert "cluster-size=1" in check(config)["cluster"]
    assert "would grow the cluster from 3 to 5" in check(config, "-cluster-size=5")["cluster"]


def test_the_check_compares_the_settings_with_the_stored_cluster(config, zookeeper):
    """The cluster has one dead member with TLS, and with a volume of the role "former"."""
    task = RecordedTask(
        id="etcd-1-1",
        purpose=Purpose.SERVER,
        agent_id="a",
        executor_id="e",
        final_state="TASK_FAILED",
        launch_config={"role": "former"},
    )
    member = Member(
        name="etcd-1",
        generation=1,
        role=Role.VOTER,
        step=Step.VOTER,
        host="127.0.0.1",
        peer_port=1,
        client_port=2,
        agent_id="a",
        hostname="a",
        scheme="https",
        volume_size=1024,
        etcd_version="3.4.23",
        tasks=(task,),
    )
    record = evolve(RECORD, served=True, framework_id="elsewhere", members=(member,))
    ZooKeeperStore(*zookeeper, "etcd-shop").save(record)
    lines = check(config)
    assert checks_with("FAILED", lines) == []  # etcd 3.5 may join
    assert "start the scheduler with -mesos-role=former" in lines["cluster"]
    assert "Mesos lacks the record's framework" in lines["cluster"]
    renamed = check(config, "-cluster-name=other", "-framework-name=etcd-shop")
    assert "belongs to cluster shop" in renamed["cluster"]
    without_ca = check(config, "-ca-cert-file=", "-ca-key-file=", "-admin-tls=false")
    assert "the existing members use TLS" in without_ca["cluster"]


def test_the_check_looks_for_the_newest_known_backup_and_its_key(config, tmp_path, zookeeper):
    """The folder is empty at first.  Then it has the backup, for another key than that of init."""
    target, name = f"file://{tmp_path}/backups", f"20261229T041101Z-{origin_of('own')}-g1-e1"
    record = evolve(RECORD, served=True, framework_id="own", backup_target=BackupTarget(url=target))
    ZooKeeperStore(*zookeeper, "etcd-shop").save(evolve(record, newest_backup=name))
    lines = check(config)
    assert checks_with("FAILED", lines) == ["cluster"]
    assert f"{name} is missing at the backup target" in lines["cluster"]

    lines = check(config, f"-backup-url=file://{tmp_path}/new")
    assert checks_with("FAILED", lines) == []
    assert f"which has changed from -backup-url={target}" in lines["cluster"]

    stored = OLD_REPOSITORY / "shop/20261229T041101Z-4a93ba9e-g1-e1.db"
    manifest = stored.with_suffix(".json").read_text().replace(stored.stem, name)
    (tmp_path / "backups/shop").mkdir(parents=True, exist_ok=True)
    (tmp_path / f"backups/shop/{name}.json").write_text(manifest)
    shutil.copy(stored, tmp_path / f"backups/shop/{name}.db")
    lines = check(config)
    assert checks_with("FAILED", lines) == []
    assert f"cannot decrypt {name}" in lines["cluster"]


def test_the_check_uses_the_applied_settings_instead_of_the_overridden_ones(config, zookeeper):
    """The record has settings from `config apply`, which outrank the flags of the check.

    The stored size, failover timeout and etcd option are reported.  The overridden probe interval
    causes no warning about -member-timeout.
    """
    applied = ClusterConfig(failover_timeout_seconds=30, etcd_option=("removed-option=1",))
    record = evolve(RECORD, served=True, target_size=2, config=applied)
    ZooKeeperStore(*zookeeper, "etcd-shop").save(record)
    lines = check(config, "-probe-interval-seconds=1m", "-auto-reseed=false", "-volume-size=0")
    assert "-cluster-size=2 is even" in lines["settings"]
    assert "Mesos would kill the cluster" in lines["settings"]
    assert "-member-timeout" not in lines["settings"]
    assert checks_with("FAILED", lines) == ["etcd"]
    assert "with the applied settings, -etcd-option" in lines["etcd"]
    assert re.search("config set [^;]*auto-reseed=false", lines["cluster"])


def test_risky_settings_give_warnings_instead_of_failures(config, tmp_path):
    """Several risky but valid settings cause warnings in seven checks.

    The token is world-readable, the new CA expires in a day and has not signed proxy.crt, the disk
    is small, two members fill both agents, and the target has encrypted backups of an earlier
    cluster but the config has no private key.
    """
    authority = new_authority(time.time() - 3600, time.time() + 86400)
    (tmp_path / "ca.crt").write_bytes(authority.certificate)
    (tmp_path / "ca.key").write_bytes(authority.key)
    (tmp_path / "token").chmod(0o644)
    shutil.copytree(OLD_REPOSITORY, tmp_path / "backups")
    small_disk = ("-volume-size=0", "-sandbox-disk-limit=256")
    lines = check(config, "-cluster-size=2", "-backup-private-key-file=", *small_disk)
    expected = {
        "settings": "chmod o=",
        "certificates": "expires at",
        "clients": "proxy.crt is not from this cluster's CA",
        "disks": "a reseed of a full database",
        "agents": "none for a spare",
        "backups": "set -backup-private-key-file",
        "cluster": "-restore-from=latest",
    }
    assert (checks_with("warning", lines), checks_with("FAILED", lines)) == (list(expected), [])
    assert all(text in lines[name] for name, text in expected.items())


@pytest.mark.parametrize(("days", "outcome"), [(29, "warning"), (-0.01, "FAILED")])
def test_client_certificates_in_the_folder_are_checked(config, tmp_path, days, outcome):
    """The certificate app.crt expires in `days`: soon in one case, and in the past in the other."""
    contents = client_contents("app", time.time(), days * DAY)
    issued = Authority.read("ca.crt", "ca.key").issue(contents)
    (tmp_path / "app.crt").write_bytes(issued.certificate)
    lines = check(config)
    assert checks_with(outcome, lines) == ["clients"]
    assert "app.crt expire" in lines["clients"]
    assert "etcd-mesos-ctl client-cert" in lines["clients"]


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_the_check_command_advises_root_to_run_it_as_the_owner_of_the_secret_files(config):
    shutil.chown("token", "nobody")
    assert "run this check as the owner of" in check(config)["secrets"]

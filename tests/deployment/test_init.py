"""`etcd-mesos-ctl init` writes a complete folder or nothing.  It connects to no server."""

import json
import os
import re
import shlex
import shutil
import stat
import subprocess
import tempfile
from pathlib import Path

import pytest
import yaml

from etcdmesos.adapters.backups import age
from etcdmesos.config.scheduler_warnings import warnings
from etcdmesos.config.target import target_access
from etcdmesos.errors import BadUsage
from tests.cli.scheduler_setups import setup_of
from tests.deployment.commands import (
    CURRENT_USER_FLAG,
    INIT_FLAGS,
    command_of,
    folder_contents,
    init,
)
from tests.end_to_end.commands import CTL, execute, run
from tests.support.fetching import PROJECT
from tests.support.free_ports import free_port
from tests.support.shown_commands import block_with

SECRETS = {"token", "ca.key", "backup.key", "proxy.key", "zk-authentication"}


def setup_from(folder):
    return setup_of([f"-config={folder}/scheduler.yaml"])


def test_the_generated_config_folder_still_works_after_it_is_moved(tmp_path):
    """The CA, the token and the backup key must all load from the new place.

    No secret may appear in the output of `init`, or in a file other than the SECRETS.
    """
    output = init(tmp_path / "first", *INIT_FLAGS)
    folder = (tmp_path / "first").rename(tmp_path / "standby")
    setup = setup_from(folder)
    assert setup.certificates.authority
    assert setup.admin_tokens
    assert (setup.config.admin_tls, setup.task_user) == (True, "nobody")
    (private,) = setup.backups.private_keys.read()
    assert setup.backups.public_keys == (age.public_key_of(private),)
    assert setup.config.zk_framework_persist == "zk://zk1:2181,zk2:2181/dc/etcd-mesos-shop"
    assert (warnings(setup.config), setup.config.volume_size) == ([], 4096)
    assert "Keep a copy of all these files off site" in output
    assert "also needs credentials for S3" in output
    public = output + "".join(p.read_text() for p in folder.iterdir() if p.name not in SECRETS)
    for secret in (private, setup.admin_tokens[""], setup.record_zookeeper.password, "PRIVATE KEY"):
        assert secret not in public


def test_the_files_that_init_says_to_keep_off_site_suffice_to_access_the_backups(tmp_path):
    east, west = tmp_path / "east", tmp_path / "west"
    east.mkdir()
    west.mkdir()
    (east / "s3.key").write_text("KEY:SECRET")
    target = (f"-backup-credentials-file={east}/s3.key", "-backup-s3-endpoint=https://s3.example")
    for name in json.loads(init(east, *INIT_FLAGS, *target, "-output=json"))["keep_off_site"]:
        shutil.copy(east / name, west)
    access = target_access(setup_from(east).config)
    shutil.rmtree(east)
    assert target_access(setup_from(west).config) == access


def test_the_guides_off_site_archive_has_every_file_that_the_configuration_names(tmp_path):
    """The test runs the guide's commands that add an etcd user, add signed tokens and archive.

    It then deletes the folder, and unpacks the archive in its place.
    """

    def below_tmp_path(text):
        text = text.replace("/etc/", f"{tmp_path}/etc/").replace("-C / ", f"-C {tmp_path} ")
        return text.replace("~/", "").replace("-o etcd-mesos", f"-o {os.geteuid()}")

    def run_guide_commands(page, text):
        script = below_tmp_path(block_with(f"docs/guide/{page}", text))
        subprocess.run(["bash", "-ec", script], cwd=tmp_path, check=True)

    folder = tmp_path / "etc/etcd-mesos/shop"
    init(folder, *INIT_FLAGS)
    run_guide_commands("security.md", "etcd-credentials-file")
    run_guide_commands("security.md", "/dev/urandom")
    run_guide_commands("production.md", "-czf")
    shutil.rmtree(tmp_path / "etc")
    run("tar", "-C", tmp_path, "-xzf", tmp_path / "shop.tar.gz")

    assert setup_from(folder).etcd_user is not None
    settings = "".join(path.read_text() for path in folder.glob("*.yaml"))
    guide = below_tmp_path((PROJECT / "docs/guide/security.md").read_text())
    named_files = [*re.findall("-file: (.*)", settings), re.search("priv-key=([^,]*)", guide)[1]]
    assert [name for name in named_files if not (folder / name).is_file()] == []


def test_the_production_pages_command_needs_no_flag_for_safety(tmp_path, monkeypatch):
    command = block_with("docs/guide/production.md", "etcd-mesos-ctl init")
    _program, _init, _folder, *flags = shlex.split(command.replace("\\\n", ""), comments=True)
    monkeypatch.chdir(tmp_path)
    Path("s3.key").write_text("KEY:SECRET")
    init("shop", *flags, CURRENT_USER_FLAG)
    config = setup_from("shop").config
    assert (config.reseed_policy, config.volume_size) == ("proven", 4096)
    assert not re.search("-reseed-|-mesos-role|-volume-", command)


def test_the_file_leaves_the_reseed_policy_to_the_default(tmp_path):
    assert json.loads(init(tmp_path, *INIT_FLAGS, "-output=json"))["reseed_policy"] == "proven"
    assert "reseed-policy" not in yaml.safe_load((tmp_path / "scheduler.yaml").read_text())
    assert setup_from(tmp_path).config.reseed_policy == "proven"


@pytest.mark.parametrize("server", ["mesos", "zk"])
def test_proxies_get_the_ca_of_a_server_but_not_the_schedulers_certificate(tmp_path, server):
    """The first `init` only supplies certificate files for the second one's flags."""
    issued, folder = tmp_path / "issued", tmp_path / "shop"
    init(issued, *INIT_FLAGS)
    files = {"ca": "ca.crt", "cert": "proxy.crt", "key": "proxy.key"}
    flags = (f"-{server}-{kind}-file={issued / name}" for kind, name in files.items())
    output = init(folder, *INIT_FLAGS, *flags)
    assert re.findall(f"{server}-(.*)-file", (folder / "proxy.yaml").read_text()) == ["ca"]
    assert f"their own: set {server}-cert-file and {server}-key-file in proxy.yaml" in output


@pytest.mark.parametrize("umask", [0o000, 0o077, 0o777])
def test_init_sets_the_same_file_permissions_whatever_the_umask(tmp_path, umask):
    before = os.umask(umask)
    try:
        init(tmp_path / "etc" / "shop", *INIT_FLAGS)
    finally:
        os.umask(before)
    for path in folder_contents(tmp_path):
        expected = 0o755 if path.is_dir() else 0o600 if path.name in SECRETS else 0o644
        assert stat.S_IMODE(path.stat().st_mode) == expected, path


@pytest.mark.parametrize("name", ["backup.key", "scheduler.yaml"])
@pytest.mark.parametrize("link", [False, True])
def test_init_fails_and_writes_nothing_if_one_of_its_files_already_exists(tmp_path, name, link):
    if link:
        (tmp_path / name).symlink_to("missing")
    else:
        (tmp_path / name).write_text("mine")
    before = folder_contents(tmp_path)
    with pytest.raises(BadUsage, match=f"{name} exists, and is never overwritten"):
        init(tmp_path, *INIT_FLAGS)
    assert folder_contents(tmp_path) == before


@pytest.mark.parametrize(
    ("flag", "error"),
    [
        ("-backup-url=", "-backup-url is missing"),
        ("-master=", "-master is missing"),
        ("-master=zk://me:hunter2@zk1/mesos", "move user:password into"),
        ("-cluster-size=9", "must be 1 to 7"),
        ("-backup-public-key=age1", "is not an age public key"),
        ("-backup-credentials-file=missing", "/missing: No such file"),
        ("-admin-token-file=short", "/short: must contain a token"),
        ("-ca-cert-file=short", "must be set together"),
        ("-adopt-dry-run=true", "would apply to every start"),
        ("-service-user=no-such-user", "useradd"),
        ("-config=short", "reads no -config"),
    ],
)
def test_an_invalid_flag_leaves_no_files_behind(tmp_path, monkeypatch, flag, error):
    monkeypatch.chdir(tmp_path)
    Path("short").write_text("hunter2")
    with pytest.raises(BadUsage, match=error) as raised:
        init("etc/shop", *INIT_FLAGS, flag)
    assert "hunter2" not in str(raised.value)
    assert os.listdir() == ["short"]


def test_an_etcd_that_can_lose_writes_is_refused(tmp_path):
    etcd = tmp_path / "etcd"
    etcd.write_text("#!/bin/sh\necho 'etcd Version: 3.5.2'\n")
    etcd.chmod(0o755)
    with pytest.raises(BadUsage, match=r"3\.5\.2 can lose acknowledged writes: set -etcd-bin"):
        init(tmp_path / "shop", *INIT_FLAGS, f"-etcd-bin={etcd}")
    assert os.listdir(tmp_path) == ["etcd"]


def test_without_zookeeper_init_configures_a_local_state_file_and_says_so(tmp_path):
    output = init(tmp_path, *INIT_FLAGS, "-master=mesos1:5050")
    assert setup_from(tmp_path).config.zk_framework_persist == f"file://{tmp_path}/record"
    assert f"file://{tmp_path}/record.\nThat allows no standby" in output


def test_init_adds_no_credentials_to_an_explicitly_given_zookeeper_path(tmp_path):
    init(tmp_path, *INIT_FLAGS, "-zk-framework-persist=zk://zk1/shared")
    assert not setup_from(tmp_path).record_zookeeper.user


@pytest.mark.parametrize(
    ("flags", "chosen"),
    [
        ("", ("etcd-shop", 4096, 512)),
        ("-framework-name=west", ("west", 4096, 512)),
        ("-mesos-role=etcd", ("etcd", 4096, 512)),
        ("-volume-size=8GB -sandbox-disk-limit=1GB", ("etcd-shop", 8192, 1024)),
        ("-volume-size=0", ("*", 0, 4096)),
        ("-volume-size=0MB -mesos-role=etcd", ("etcd", 0, 4096)),
        ("-mesos-role=*", ("*", 0, 4096)),
    ],
)
def test_init_chooses_a_role_and_volumes_unless_flags_say_otherwise(tmp_path, flags, chosen):
    """`chosen` is the role, and the volume size and the sandbox's disk limit in MiB.

    The sandbox needs less disk if the data is on a volume.
    """
    init(tmp_path, *INIT_FLAGS, *flags.split())
    config = setup_from(tmp_path).config
    assert (config.mesos_role, config.volume_size, config.sandbox_disk_limit) == chosen


def test_init_writes_extra_scheduler_flags_to_the_config_file_unchanged(tmp_path):
    """The values need quoting in YAML.

    If the file has them all, repeating the flags is a no-op.
    """
    flags = (
        *("-cluster-name=010", "-framework-name=null", "-mesos-role=*", "-admin-tls=false"),
        *("-constraints=rack:LIKE:[a-c] #.*", "-constraints=@zone:UNIQUE", "-auto-defrag"),
        *("-backup-interval=1h30m", "-restore-policy=auto", "-tls-optional", "-log-format=json"),
    )
    init(tmp_path, *INIT_FLAGS, *flags, environment={"ETCD_MESOS_CONFIG": "another-cluster.yaml"})
    assert (
        setup_from(tmp_path).config
        == setup_of([f"-config={tmp_path}/scheduler.yaml", *flags]).config
    )
    assert "\nbackup-interval: 1h30m\n" in (tmp_path / "scheduler.yaml").read_text()
    assert "-log-format" not in (tmp_path / "etcd-mesos-scheduler-010.service").read_text()


def test_init_reuses_an_existing_ca_and_secrets(tmp_path):
    """The second `init` copies the given files, so they still work after `old` is deleted.

    It adds a backup key of its own before the given one.  Proxies get none of the scheduler's
    credentials.
    """
    old, new = tmp_path / "old", tmp_path / "new"
    init(old, *INIT_FLAGS)
    earlier = setup_from(old)
    (old / "login").write_text("user:password")
    output = init(
        new,
        *INIT_FLAGS,
        *(f"-ca-cert-file={old}/ca.crt", f"-ca-key-file={old}/ca.key", "-output=json"),
        *("-mesos-authentication-principal=etcd", f"-mesos-authentication-secret-file={old}/token"),
        f"-zk-authentication-file={old}/login",
        f"-backup-public-key={earlier.backups.public_keys[0]}",
    )
    shutil.rmtree(old)
    setup = setup_from(new)
    assert setup.certificates.authority.fingerprints == earlier.certificates.authority.fingerprints
    assert setup.backups.public_keys[1:] == earlier.backups.public_keys
    assert setup.backups.warnings() == []
    for_proxies = set(json.loads(output)["proxy_files"])
    assert not for_proxies & {"mesos-authentication-secret", "zk-authentication"}
    assert "authentication" not in (new / "proxy.yaml").read_text()
    assert for_proxies & SECRETS == {"proxy.key"}


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd-analyze")
def test_systemd_accepts_the_units(tmp_path):
    folder = tmp_path / "100% $mine"
    run(CTL, "init", folder, *INIT_FLAGS, f"-scratch-dir={folder}/scratch")
    units = sorted(folder.glob("*.service"))
    verified = execute("systemd-analyze", "verify", *units, *folder.glob("*.socket"))
    assert verified.returncode == 0, verified.stderr
    assert "etcd-mesos-" not in verified.stderr
    # This is the scheduler's unit, in which % and $ must be doubled.
    assert command_of(units[1])[1] == f"-config={tmp_path}/100%% $$mine/scheduler.yaml"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can prepare files for another user")
def test_the_service_user_can_read_the_secrets_and_write_backups_and_scheduler_state():
    """`init` first refuses, because the user nobody cannot enter `root`, whose mode is 0700.

    After that is fixed, that user can read the secrets and write its data, but cannot change the
    folder.  The user daemon can neither read the CA's key nor run `init` there.
    """

    def succeeds(user, script):
        return subprocess.call(["sh", "-ec", script], user=user, extra_groups=[]) == 0

    with tempfile.TemporaryDirectory(dir="/tmp") as root:
        command = (
            *(shutil.copy(CTL, root), "init", f"{root}/etc/shop", "-service-user=nobody"),
            *("-master=mesos1:5050", f"-backup-url=file://{root}/mnt/backups"),
        )
        assert "nobody, who cannot read" in execute(*command).stderr
        assert os.listdir(root) == [CTL.name]
        os.chmod(root, 0o711)  # noqa: S103
        run(*command)
        folder = Path(root, "etc/shop")
        assert all("\nUser=nobody\n" in unit.read_text() for unit in folder.glob("*.service"))
        assert succeeds("nobody", f"cat {folder}/*.* {folder}/token >/dev/null")
        assert succeeds(
            "nobody", f"touch {root}/mnt/backups/default/a {folder}/record/etcd-default/a"
        )
        assert succeeds("nobody", f"test ! -w {folder}")
        assert succeeds("daemon", f"test ! -r {folder}/ca.key")
        # runuser keeps root's PATH, with folders that other users cannot enter.
        as_daemon = ("setpriv", "--reuid=daemon", "env", f"PATH={folder}/record/etcd-default:/bin")
        cache = Path(root, "cache")
        cache.mkdir()
        shutil.chown(cache, "daemon")
        denied = execute(
            *as_daemon, f"XDG_CACHE_HOME={cache}", *command[:2], f"{root}/other", *command[4:]
        )
        assert denied.returncode == 2, denied.stderr
        assert f"cannot create {root}/other: Permission denied" in denied.stderr


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_root_checks_with_the_permissions_of_the_secrets_owner():
    """The user nobody owns the secrets, but root owns the backup folder.

    The check runs as that user and fails, as the scheduler would.  It runs as root only if that
    user cannot run the program.
    """
    with tempfile.TemporaryDirectory(dir="/tmp") as root:
        os.chmod(root, 0o711)  # noqa: S103
        program = shutil.copy(CTL, root)
        flags = (f"-master=127.0.0.1:{free_port()}", f"-backup-url=file://{root}/backups")
        flags += ("-admin-port=0", "-artifact-port=0", "-etcd-bin=/bin/true")
        run(program, "init", root, "-service-user=nobody", *flags)
        shutil.chown(f"{root}/backups/default", "root")
        check = (program, "check", f"-config={root}/scheduler.yaml")

        as_owner = execute(*check)
        assert as_owner.returncode == 1
        assert as_owner.stderr.startswith(f"checking as nobody, who owns {root}/token\n")
        assert re.search("FAILED +backups +permission denied", as_owner.stdout)

        os.chmod(program, 0o700)
        as_root = execute(*check)
        assert "warning: checking as root, because nobody cannot run" in as_root.stderr
        assert re.search("ok +backups", as_root.stdout)

"""Parsing and validation of the backup and restore flags."""

from pathlib import Path

import pytest

from etcdmesos.backups.moment import Moment
from etcdmesos.backups.retention import Keep
from etcdmesos.backups.source import Source
from etcdmesos.cli import ctl
from etcdmesos.client.errors import NoAnswer
from etcdmesos.cluster.state.settings import Artifacts, RestoreSettings
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.config.target import source_access, target_access
from etcdmesos.errors import BadUsage
from tests.cli.scheduler_setups import config_of, setup_of
from tests.support.admin_stand import scheduler

NAME = "20261122T204500Z-0a0b0c0d-g1-e4"
ARTIFACTS = Artifacts(executor_uri="", etcd_uri="", etcd_sha256="")


def backup_settings(*arguments: str) -> object:
    return setup_of(["-master=m:5050", *arguments]).settings(ARTIFACTS).backups


def test_backups_are_off_without_a_backup_url() -> None:
    assert backup_settings() is None


def test_backup_flags_are_parsed_into_settings_whose_repr_shows_no_credentials(
    tmp_path: Path,
) -> None:
    (tmp_path / "s3").write_text("KEY:planted\n")
    settings = backup_settings(
        "-backup-url=s3://bucket/x/",
        f"-backup-credentials-file={tmp_path}/s3",
        "-backup-interval=600",
        "-backup-keep=3,2d",
    )
    assert "planted" not in repr(settings)
    assert getattr(settings, "target", "") == "s3://bucket/x"
    assert getattr(settings, "interval", 0) == 600
    assert getattr(settings, "keep", None) == Keep(count=3, seconds=172800.0)


def test_executors_inherit_the_proxy_unless_its_url_has_a_password(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A task's environment is not secret."""
    for name in ("https_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HTTPS_PROXY", "http://proxy:3128")
    monkeypatch.setenv("NO_PROXY", "minio")
    proxy_variables = (("HTTPS_PROXY", "http://proxy:3128"), ("NO_PROXY", "minio"))
    assert getattr(backup_settings("-backup-url=s3://b"), "environment", None) == proxy_variables
    monkeypatch.setenv("HTTPS_PROXY", "http://me:planted@proxy:3128")
    assert getattr(backup_settings("-backup-url=s3://b"), "environment", None) == ()


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (["-backup-url=ftp://x"], "-backup-url: must begin with"),
        (["-backup-url=https://a:planted@x"], "-backup-url: contains credentials"),
        (["-backup-url=s3://b", "-backup-credentials-file=/nowhere"], "=/nowhere: No such file"),
        (["-backup-url=s3://b", "-backup-s3-endpoint=minio:9000"], "-backup-s3-endpoint: must be"),
        (["-backup-url=s3://B_1", "-backup-s3-addressing=virtual"], "not a valid host name"),
        (
            [
                "-backup-url=s3://b",
                "-backup-s3-endpoint=http://[::1]",
                "-backup-s3-addressing=virtual",
            ],
            "is an IP address",
        ),
        (["-backup-interval=1"], "-backup-interval must be at least 60"),
        (["-backup-keep=0"], "the newest backup is always kept"),
    ],
)
def test_invalid_backup_flags_are_refused_without_showing_secrets(
    arguments: list[str], error: str
) -> None:
    with pytest.raises(BadUsage) as caught:
        backup_settings(*arguments)
    assert error in str(caught.value)
    assert "planted" not in str(caught.value)


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (["backup", "burn"], "must be one of list, now, verify, fetch"),
        (["backup", "verify", "-backup-url=file:///x", "-backup=y"], "is not the name of a backup"),
        (["backup", "verify", "-backup-url=file:///x", "y"], "is not the name of a backup"),
        (["backup", "list", "y"], "backup list y: takes no name"),
        (["backup", "fetch", "-backup-url=file:///x"], "-to=FILE"),
        (["restore", "-delete-newer"], "-delete-newer requires -prefix"),
        (["restore", "-overwrite-leased"], "-overwrite-leased requires -prefix or -key"),
        (["restore", "-key=a", "-without-leased"], "-without-leased is for a whole cluster"),
        (["restore", "-key="], "-key is empty"),
        (["restore", "-key=a", "-key=b"], "-key: can be given only once"),
        (["restore", "-key=a", "-prefix=b"], "set only one of -key and -prefix"),
        (["restore", "-key=a", "-over-living"], "-key cannot be used with -over-living"),
        (["restore", "-key=a", "-without-leased=false"], "-without-leased is for a whole cluster"),
        (["restore", "-prefix=/a/", "-over-living"], "cannot be used with -over-living or -older"),
        (["lost-writes", "-put-back"], "-put-back requires -key, -prefix or -all"),
        (["lost-writes", "-all", "-key=a"], "set only one of"),
        (["lost-writes", "-overwrite"], "-overwrite requires -put-back"),
        (["lost-writes", "-snapshot=x"], "-snapshot requires the name"),
    ],
)
def test_invalid_backup_and_restore_commands_are_refused(arguments: list[str], error: str) -> None:
    with pytest.raises(BadUsage) as caught:
        ctl.run(arguments, {"ETCD_MESOS_YES": "true"})
    assert error in str(caught.value)


@pytest.mark.parametrize("command", ["backup now", "restore -over-living", "release etcd-2"])
def test_backup_and_restore_commands_need_the_token(command: str) -> None:
    with scheduler() as active, pytest.raises(BadUsage, match="this command needs the token"):
        ctl.run([*command.split(), f"-admin={active.address}"], {"ETCD_MESOS_YES": "true"})


def test_verify_asks_for_the_backup_url_if_no_scheduler_responds() -> None:
    with pytest.raises(NoAnswer, match="set -backup-url and -cluster-name"):
        ctl.run(["backup", "verify", "-admin=127.0.0.1:1"], {})


def restore_settings(*arguments: str) -> RestoreSettings:
    return setup_of(["-master=m:5050", *arguments]).settings(ARTIFACTS).restore


def test_nothing_is_restored_by_default() -> None:
    assert restore_settings() == RestoreSettings()


def test_restore_flags_reach_the_settings() -> None:
    """`Source()` without arguments means the latest backup."""
    settings = restore_settings("-backup-url=s3://b", "-restore-from=latest", "-restore-older")
    assert (settings.source, settings.older, settings.automatic) == (Source(), True, False)
    assert restore_settings("-restore-from=file:///srv/x").source == Source(path="/srv/x")
    assert restore_settings("-backup-url=s3://b", "-restore-policy=auto").automatic


def test_the_restore_at_flag_applies_only_together_with_the_restore_from_flag() -> None:
    """`Source()` means the latest backup, and `RestoreSettings()` means no restore."""
    flags = ("-backup-url=s3://b", "-restore-from=latest")
    assert restore_settings(*flags, "-restore-at=7").source == Source(at=Moment(revision=7))
    assert restore_settings(*flags, "-restore-at=").source == Source()
    assert "10m before now is" in restore_settings(*flags, "-restore-at", "-10m").meaning
    assert restore_settings(*flags, "-restore-at=-10m").typed_at == "-10m"
    assert restore_settings("-restore-at=-10m") == RestoreSettings()


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (
            ["-restore-from=file:///x", "-restore-at=soon"],
            "-restore-at: 'soon' is not a point in time",
        ),
        (["-restore-from=latest"], "-restore-from=latest: must be the address of a backup"),
        ([f"-restore-from=https://a:planted@h/c/{NAME}"], f"***@h/c/{NAME}: contains credentials"),
        (
            [f"-restore-from=s3://b/c/{NAME}", "-restore-credentials-file=/x"],
            "-restore-credentials",
        ),
        (["-backup-url=s3://b", "-restore-from=x"], "-restore-from=x: is neither latest nor"),
        (["-restore-policy=auto"], "-restore-policy=auto needs -backup-url"),
        (["-restore-policy=never"], "'never' is not one of auto, manual"),
    ],
)
def test_invalid_restore_flags_are_refused_without_showing_secrets(
    arguments: list[str], error: str
) -> None:
    with pytest.raises(BadUsage) as caught:
        restore_settings(*arguments)
    assert error in str(caught.value)
    assert "planted" not in str(caught.value)


def test_backup_credentials_are_reused_only_for_the_same_server(tmp_path: Path) -> None:
    """A source on another server needs -restore-credentials-file."""
    (tmp_path / "own").write_text("Bearer own\n")
    (tmp_path / "theirs").write_text("Bearer theirs\n")
    backup_flags = ["-backup-url=https://h/etcd", f"-backup-credentials-file={tmp_path}/own"]
    restore_credentials = f"-restore-credentials-file={tmp_path}/theirs"

    def secrets(folder: str, *arguments: str) -> tuple[str, ...]:
        config = config_of(["-master=m:5050", *backup_flags, *arguments])
        return source_access(config, folder)[0].secrets

    assert secrets("https://h/old/cluster") == ("Bearer own",)
    assert secrets("https://other/etcd/cluster") == ()
    assert secrets("https://other/etcd/cluster", restore_credentials) == ("Bearer theirs",)


def test_a_restore_can_read_from_a_different_s3_server_than_backups_are_written_to() -> None:
    """Even if both sites use the same bucket name and cluster name."""
    west = ["-master=m:5050", "-cluster-name=prod", "-backup-url=s3://b", "-backup-s3-region=w"]
    west += ["-backup-s3-endpoint=http://west", f"-restore-from=s3://b/prod/{NAME}"]
    east = ["-restore-s3-endpoint=http://east", "-restore-s3-region=e"]

    def server(access) -> tuple[str, str, str]:
        return access.s3_endpoint, access.s3_region, access.s3_addressing

    config = config_of([*west, *east, "-restore-s3-addressing=virtual"])
    folder = SchedulerSetup.read(config).backups.restore.source.folder
    assert server(source_access(config, folder)[0]) == ("http://east", "e", "virtual")
    by_default = source_access(config_of(west), folder)[0]
    assert server(target_access(config)) == server(by_default) == ("http://west", "w", "")

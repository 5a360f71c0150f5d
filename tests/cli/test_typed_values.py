"""Values as people type them: the usual forms work, and likely mistakes cause a warning."""

import pytest

from etcdmesos.cli import ctl, scheduler, scheduler_flags
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.flags import to_config

BASE = {"ETCD_MESOS_MASTER": "127.0.0.1:1", "ETCD_MESOS_BACKUP_URL": "file:///b"}


def warnings(*arguments, **variables):
    values = scheduler_flags.parse(arguments, BASE | variables)
    return scheduler_flags.warnings(to_config(SchedulerConfig, values), values)


@pytest.mark.parametrize(
    ("flag", "text", "value"),
    [
        ("auto-reseed", "no", False),
        ("auto-reseed", "Off", False),
        ("auto-defrag", "yes", True),
        ("certificate-lifetime", "1y", 365 * 86400),
        ("certificate-lifetime", "6 months", 180 * 86400),
        ("auto-compaction-retention", "1y", "31536000s"),
        ("backup-keep", "1y", "1y"),
        ("backup-keep", "48", "48"),
        ("backup-keep", "7,daily=7", "7,daily=7"),
        ("backup-drill-interval", "0", 0),
        ("backup-drill-interval", "24s", 24),
        ("framework-weburi", "http://a/#/b", "http://a/#/b"),
        ("constraints", '[["hostname","UNIQUE"]]', ('[["hostname","UNIQUE"]]',)),
    ],
)
def test_common_spellings_of_flag_values_are_parsed_without_a_warning(flag, text, value):
    assert scheduler_flags.parse([f"-{flag}", text], {})[flag.replace("-", "_")] == value
    assert warnings(f"-{flag}={text}") == []


@pytest.mark.parametrize(
    ("name", "text", "cause"),
    [
        ("BACKUP_PUBLIC_KEY", "", "is empty, so it does not enable the encryption"),
        ("BACKUP_URL", '""', "is empty, so this scheduler takes no backups"),
        ("CA_CERT_FILE", " ", "is empty, so etcd is used without TLS"),
        ("ZK_FRAMEWORK_PERSIST", "zk://a/hunter2 # prod", "the comment after #"),
        ("ZK_FRAMEWORK_PERSIST", "zk://a/hunter2# prod", "the comment after #"),
        ("LOG_DIR", '"/hunter2', "a quotation mark"),
        ("LOG_DIR", "“/hunter2”", "a quotation mark"),
        ("LOG_DIR", "/hunter2/${NAME}", "was not expanded"),
        ("CERTIFICATE_LIFETIME", "90", "means 90 seconds"),
        ("CERTIFICATE_LIFETIME", "1798453470", "not a Unix time"),
        ("BACKUP_DRILL_INTERVAL", "24", "as in 24h"),
        ("BACKUP_KEEP", "7", "7 backups, which cover only 3h:"),
        ("BACKUP_KEEP", "6m", "means 6 minutes: write 6mo"),
    ],
)
def test_a_suspicious_environment_value_gets_a_warning_that_names_the_likely_mistake(
    name, text, cause
):
    (line,) = warnings(**{f"ETCD_MESOS_{name}": text})
    assert line.startswith(f"ETCD_MESOS_{name}")
    assert cause in line
    assert "hunter2" not in line


@pytest.mark.parametrize("name", ["CLUSTER_SIZE", "CLUSTER_NAME"])
def test_an_error_points_out_a_trailing_comment_in_the_value(monkeypatch, name):
    monkeypatch.setenv(f"ETCD_MESOS_{name}", "3 # prod")
    with pytest.raises(BadUsage, match="put comments on their own lines"):
        scheduler.run(["-master=127.0.0.1:1"])


def test_an_empty_config_file_or_an_exposed_password_gets_a_warning(tmp_path):
    file = tmp_path / "s.yaml"
    file.touch(0o600)
    assert "has no effect: it is empty" in warnings(f"-config={file}")[0]
    file.write_text("zk-framework-persist: zk://a:hunter2@b/c")
    assert warnings(f"-config={file}") == []
    file.chmod(0o644)
    (line,) = warnings(f"-config={file}")
    assert line.startswith(f"{file}:1: zk-framework-persist contains a password")


def test_client_cert_warns_that_a_validity_of_365_without_a_unit_means_seconds(
    tmp_path, monkeypatch, capsys
):
    """The "no" after -as-user is the certificate's name, and not the value of that switch."""
    monkeypatch.chdir(tmp_path)
    with pytest.raises(BadUsage, match="before the year 10000"):
        ctl.run(["ca", "init", "-valid-for=9999y"], {})
    ctl.run(["ca", "init", "-valid-for=10y"], {})
    ctl.run(["client-cert", "-as-user", "no", "-valid-for=365"], {})
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("warning: -valid-for=365 means 365 seconds")
    assert (tmp_path / "no.crt").exists()

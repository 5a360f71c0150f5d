"""Flags and variables that have no effect are accepted with a warning."""

from pathlib import Path

from etcdmesos.cli import flags, scheduler_flags


def warnings(*arguments: str, **environment: str) -> list[str]:
    values = scheduler_flags.parse(["-master=m:5050", *arguments], environment)
    return flags.no_effect_warnings(scheduler_flags.FLAGS, values, environment)


def test_obsolete_flags_of_the_original_etcd_mesos_are_accepted_with_one_warning() -> None:
    """The first command line is from the Dockerfile of the original etcd-mesos."""
    (line,) = warnings("-alsologtostderr=true", "-v=1", "-driver-port=0", "-reseed-timeout=240")
    assert line.startswith("-alsologtostderr, -v, -driver-port: ignored; the log goes to")
    (line,) = warnings("-logtostderr", "-vmodule", "x=2", "--stderrthreshold", "INFO")
    assert line.startswith("-logtostderr, -stderrthreshold, -vmodule: ")
    assert warnings() == []


def test_a_flag_without_its_prerequisite_gets_a_warning() -> None:
    """Otherwise the operator would believe that there are backups, volumes or certificates."""
    assert warnings("-backup-keep=7d", "-volume-type=mount", "-certificate-domain=x.mesos") == [
        "-volume-type has no effect without -volume-size",
        "-certificate-domain has no effect without -ca-cert-file",
        "-backup-keep has no effect without -backup-url",
    ]
    assert warnings("-backup-keep=7d", "-backup-url=s3://b") == []
    (line,) = warnings("-backup-credentials-file=/etc/s3")
    assert line == "-backup-credentials-file has no effect without -backup-url or -restore-from"


def test_backup_credentials_used_only_for_a_restore_cause_no_warning(tmp_path: Path) -> None:
    """A cluster may start from another cluster's backup, and take no backups itself."""
    file = tmp_path / "s3"
    file.write_text("KEY:SECRET")
    file.chmod(0o600)
    assert warnings(f"-backup-credentials-file={file}", "-restore-from=s3://b/c/latest") == []


def test_an_unknown_variable_gets_a_warning_that_omits_its_value() -> None:
    """The warning suggests a similar name, if there is one."""
    misspelt, unknown, lower_case = warnings(
        ETCD_MESOS_RESEED_TIMOUT="5m",
        ETCD_MESOS_SECRET="hush",
        ETCD_MESOS_LISTEN_CLIENT_URLS="http://127.0.0.1:2379",
        etcd_mesos_cluster_size="5",
        OTHER="x",
    )
    assert misspelt.startswith("ETCD_MESOS_RESEED_TIMOUT in the environment has no effect")
    assert misspelt.endswith("did you mean ETCD_MESOS_RESEED_TIMEOUT?")
    assert unknown == "ETCD_MESOS_SECRET in the environment has no effect"
    assert lower_case.endswith("did you mean ETCD_MESOS_CLUSTER_SIZE?")

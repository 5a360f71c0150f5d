"""No command drops an argument silently, and an error names the place where its value was set."""

import json
import shlex
from contextlib import suppress

import pytest

from etcdmesos.cli import ctl
from etcdmesos.cli.flags import parse
from etcdmesos.errors import BadUsage, EtcdMesosError
from tests.cli.ctl.operating import BACKED_UP, cluster_after
from tests.released.stored_data import OLD_REPOSITORY

READS = f"-backup-url=file://{OLD_REPOSITORY} -cluster-name=shop"
READS += f" -backup-private-key-file={OLD_REPOSITORY}/test-only.key"


@pytest.fixture
def stage(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with cluster_after(BACKED_UP) as running:
        yield running


def run(stage, line, **variables):
    environment = {f"ETCD_MESOS_{name}": value for name, value in variables.items()}
    ctl.run(shlex.split(line), stage.environment | environment)


def warnings_of(stage, capsys, line, **variables):
    """Return the warnings of a command, which may fail for another reason."""
    with suppress(EtcdMesosError):
        run(stage, line, **variables)
    return [text for text in capsys.readouterr().err.splitlines() if text.startswith("warning: ")]


def two_values(flag):
    """Return two different texts that `flag` accepts."""
    accepted = []
    for text in (*getattr(flag.kind, "words", ()), "1", "0", "2", "a:1", "b:1"):
        with suppress(ValueError):
            flag.kind(text)
            accepted.append(text)
    return accepted[:2]


@pytest.mark.parametrize("command", ctl.COMMANDS, ids=lambda command: command.name)
def test_every_repeated_flag_is_used_or_refused_or_reported(command):
    flags = (*command.own_flags(), *ctl.FLAGS)
    for flag in (flag for flag in flags if not (flag.repeatable or flag.hidden)):
        first, second = (f"--{flag.name}={text}" for text in two_values(flag))
        assert parse("p", "", flags, [first, first], {}).ignored == []
        if flag.once:
            with pytest.raises(BadUsage, match=f"-{flag.name}: can be given only once"):
                parse("p", "", flags, [first, second], {})
        else:
            [warning] = parse("p", "", flags, [first, second], {}).ignored
            assert warning.startswith(f"-{flag.name} is repeated")


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("restore -prefix=/a -prefix=/b", "only once"),
        ("lost-writes -prefix=/a -prefix=/b -put-back", "only once"),
        ("reseed -member=etcd-1 -member=etcd-2", "only once"),
        ("backup verify -backup=a -backup=b", "only once"),
        ("check -config=a.yaml -config=b.yaml", "only once"),
        ("check a.yaml b.yaml", "unrecognized"),
        ("backup verify a b", "unrecognized"),
        ("replace etcd-1 etcd-2", "unrecognized"),
    ],
)
def test_a_command_that_would_cover_only_a_part_is_refused(stage, line, error):
    with pytest.raises(BadUsage, match=error):
        run(stage, line)
    assert stage.requests == []


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("pause -for=1h -for=2h", "-for is repeated"),
        ("move-leader ''", "NAME is empty"),
        ("restore -prefix= -dry-run", "-prefix is empty"),
        ("reseed -member= -dry-run", "-member is empty"),
        (f"backup verify -backup= {READS}", "-backup is empty"),
        ("backup now -to=x -restore", "-to, -restore: no effect on backup now"),
        ("backup now -backup-s3-region=x", "-backup-s3-region"),
        ("backup list -wait", "-wait"),
        ("backup list -backup-s3-endpoint=x", "without -backup-url"),
        (f"backup verify -to=x {READS}", "-to"),
        (f"backup verify -etcd-bin=x {READS}", "without -restore"),
        (f"backup fetch -to=x -restore {READS}", "-restore"),
        ("rollout resume -without-backup", "-without-backup"),
        ("rollout status -wait", "-wait"),
        ("replace etcd-2 -undo -wait", "-wait"),
        ("config show -dry-run", "-dry-run"),
        ("restore -cancel -delete-newer", "-delete-newer"),
        ("restore -cert-file=x", "-cert-file"),
        ("restore -work-dir=x", "-work-dir"),
        ("restore -key=a -over-living -restore-s3-region=x", "unless SOURCE is a URL"),
        ("lost-writes -restore-s3-region=x", "-restore-s3-region"),
        ("clusters missing -mesos-ca-file=x", "-mesos-ca-file"),
        ("clusters -machine= -master=x -admin=x:1", "-admin"),
        ("ca init -token-file=/dev/null", "-token-file"),
        ("completion bash -config=/dev/null", "-config"),
        ("init '' -v=2", "-v"),
    ],
)
def test_an_ignored_argument_gets_one_warning(stage, capsys, line, named):
    [warning] = warnings_of(stage, capsys, line)
    assert named in warning


@pytest.mark.parametrize(
    "line",
    [
        "backup list",
        "backup now",
        f"backup list {READS}",
        f"backup fetch -to=x -seconds=1m {READS}",
        "rollout start -without-backup",
        "restore -dry-run -wait -yes",
        "status -o=json -o json",
    ],
)
def test_used_flags_and_variables_get_no_warning(stage, capsys, line):
    assert warnings_of(stage, capsys, line, WORK_DIR="x", ETCD_BIN="x") == []


def test_events_lists_every_named_member_and_type(stage, capsys):
    def ids(flags):
        run(stage, f"events -o=json {flags}")
        return {event["id"] for event in json.loads(capsys.readouterr().out)["events"]}

    stage.play("failed etcd-2 etcd-3\npause")
    for first, second in (("-member=etcd-2", "-member=etcd-3"), ("-type=member", "-type=order")):
        assert ids(f"{first} {second}") == ids(first) | ids(second) != ids(second)


@pytest.mark.parametrize(
    ("arguments", "variables", "start"),
    [
        ("backup list", {"BACKUP_URL": "ftp://x"}, "ETCD_MESOS_BACKUP_URL: -backup-url: must"),
        ("backup list -backup-url=ftp://x", {"BACKUP_URL": "file:///x"}, "-backup-url: must"),
        ("backup list", {}, "s.yaml:2: -backup-credentials-file"),
        ("restore ftp://x/c/a -key=a", {}, "SOURCE: "),
        ("restore file:///x/c/a -key=a -restore-credentials-file=typed", {}, "-restore-cred"),
        ("clusters bad.yaml", {}, "bad.yaml:1: "),
    ],
)
def test_an_error_starts_with_the_place_of_its_value(stage, tmp_path, arguments, variables, start):
    (tmp_path / "s.yaml").write_text("backup-url: file:///b\nbackup-credentials-file: missing")
    (tmp_path / "bad.yaml").write_text("admin-port: 0")
    backup = "20261229T041027Z-c4d9b81c-g1-e1"
    with pytest.raises(BadUsage) as caught:
        run(stage, arguments.replace("/c/a", f"/c/{backup}"), CONFIG="s.yaml", **variables)
    assert str(caught.value).startswith(start)

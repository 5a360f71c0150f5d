"""The rules of docs/guide/scripts.md hold for every command in the table."""

import json
import shlex
import subprocess
from contextlib import suppress
from datetime import UTC, datetime

import pytest
import yaml
from attrs import evolve

from etcdmesos.cli import ctl
from etcdmesos.cli.ctl import paging
from etcdmesos.cluster.status import v1
from etcdmesos.errors import BadUsage, EtcdMesosError
from tests.cli.ctl.command_lines import EXTERNAL_MEMBER, REQUESTS
from tests.cli.ctl.operating import BACKED_UP, CTL, LOST, cluster_after
from tests.cli.ctl.test_arguments import CLOSING, NO_QUORUM, OUTDATED, WAITS
from tests.cli.ctl.test_confirmation import DESTRUCTIVE_COMMANDS, VOLUMES_KEPT
from tests.deployment.commands import INIT_FLAGS, folder_contents
from tests.docs.documented_alerts import rules
from tests.released.stored_data import OLD_REPOSITORY

COMMANDS = {command.name: command for command in ctl.COMMANDS}
UNREACHABLE = DESTRUCTIVE_COMMANDS["reseed"][0]
ROLLING = f"{OUTDATED}\nrollout"
ONCE = {
    "acknowledge backup_target": "given healthy backups=yes\nstart size=3\nrecord stored",
    "close": "given-logged",
    "declare-dead etcd-2": UNREACHABLE,
    "defrag": BACKED_UP,
    "move-in": f"given healthy\nmove-out {EXTERNAL_MEMBER}",
    "move-out": BACKED_UP,
    "pause -reason=x": BACKED_UP,
    "reopen": CLOSING,
    "replace etcd-2": BACKED_UP,
    "replace etcd-2 -undo": f"{BACKED_UP}\nreplace etcd-2",
    "resize 5": BACKED_UP,
    "restart etcd-2": WAITS["restart etcd-2 -wait"],
    "resume": f"{BACKED_UP}\npause",
    "revoke abc": "given healthy ca=a",
    "rollout pause": ROLLING,
    "rollout start": OUTDATED,
    "uninstall c": "given healthy",
}
"""A story after which the command changes something.  A second run then changes nothing."""
EACH_TIME = {
    "backup now": BACKED_UP,
    "forget c": DESTRUCTIVE_COMMANDS["forget c"][0],
    "move-leader": BACKED_UP,
    "pause -for=1h": BACKED_UP,
    "rebuild -force": BACKED_UP,
    "release etcd-1": VOLUMES_KEPT,
    "reseed": NO_QUORUM,
    "restore": LOST,
    "restore -cancel": VOLUMES_KEPT,
    "restore -older": f"{LOST}\ncatalogue 60 7200 failed=60",
    "restore -over-living -without-leased": BACKED_UP,
    "rollout stop": ROLLING,
}
STATES = ("given connected", BACKED_UP, f"{BACKED_UP}\npause", CLOSING, NO_QUORUM, ROLLING)
BACKUPS = f"-backup-url=file://{OLD_REPOSITORY} -cluster-name=shop"
BACKUPS += f" -backup-private-key-file={OLD_REPOSITORY}/test-only.key"
INIT = f"init new/shop -cluster-name=shop {' '.join(INIT_FLAGS)}"
ON_FILES = {
    INIT: "",
    "units new/shop": INIT,
    "ca init": "",
    "ca renew": "ca init",
    "client-cert orders -into=new/teams": "ca init",
    f"backup fetch -to=snapshot.db {BACKUPS}": "",
    "report report.tar.gz": "",
}
"""The commands that change files, each with one that must run before it."""
TESTED_ELSEWHERE = {"config": "test_configuration.py", "lost-writes": "test_some_keys.py"}


@pytest.fixture
def run(capsys, tmp_path, monkeypatch):
    """Return a function that runs a command, and returns its exit status and its JSON."""
    monkeypatch.chdir(tmp_path)

    def run(line, environment):
        status = 0
        try:
            ctl.run([*shlex.split(line), "-o", "json"], environment)
        except EtcdMesosError as error:
            status = 2 if isinstance(error, BadUsage) else 1
        document = json.loads(capsys.readouterr().out)
        assert document.get("error", {"exit_status": 0})["exit_status"] == status
        return status, document

    return run


def outcome(run, line, stage):
    """Return the exit status, and `changed`.  An operation that is waited for never ends here."""
    requests, record = len(stage.requests), stage.model.record
    status, document = run(line, {**stage.environment, "ETCD_MESOS_TIMEOUT": "1ms"})
    if document.get("error", {}).get("code") == "wait_timeout":
        assert len(stage.requests) > requests
        return 0, stage.answer.details["changed"]
    if document.get("changed") is False and not line.startswith("resize"):
        assert evolve(stage.model.record, sequence=0) == evolve(record, sequence=0)
    return status, status == 0 and document["changed"]


def dry_outcome(run, line, stage):
    """Return the same for the dry run, which must not differ between the flag and the variable."""
    requests = list(stage.requests)
    by_flag = outcome(run, f"{line} -dry-run", stage)
    status, document = run(line, {**stage.environment, "ETCD_MESOS_DRY_RUN": "true"})
    assert by_flag == (status, document.get("changed", False))
    assert stage.requests == requests
    return by_flag


def test_every_command_that_changes_something_has_a_case():
    tested = {line.split()[0] for line in (*ONCE, *EACH_TIME, *ON_FILES, *TESTED_ELSEWHERE)}
    assert tested == {name for name, command in COMMANDS.items() if command.changes}
    assert {line.split()[0] for line in REQUESTS} <= tested


@pytest.mark.parametrize("line", [*ONCE, *EACH_TIME])
def test_a_change_is_predicted_made_and_reported(run, line):
    with cluster_after((ONCE | EACH_TIME)[line]) as stage:
        assert dry_outcome(run, line, stage) == outcome(run, line, stage) == (0, True)
        if line in ONCE:
            assert dry_outcome(run, line, stage) == outcome(run, line, stage) == (0, False)


@pytest.mark.parametrize("story", STATES, ids=range(len(STATES)))
def test_a_dry_run_exits_as_the_real_command_does_in_any_state(run, story):
    with cluster_after(story) as stage:
        model = stage.model
        for line in (*ONCE, *EACH_TIME, "resize 9", "replace etcd-9", "pause -for=1e300"):
            stage.model = model
            predicted = dry_outcome(run, line, stage)
            # The scheduler accepts a restore before it reads the target, which the stage lacks.
            if not (line.startswith("restore") and predicted[0]):
                assert predicted == outcome(run, line, stage), line


def test_a_dry_run_checks_the_token_but_needs_none(run):
    with cluster_after(BACKED_UP) as stage:
        assert run("resize 5 -dry-run", {**stage.environment, "ETCD_MESOS_TOKEN": ""})[0] == 0
        assert run("resize 5 -dry-run", {**stage.environment, "ETCD_MESOS_TOKEN": "x" * 32})[0] == 1


@pytest.mark.parametrize("line", ON_FILES, ids=lambda line: " ".join(line.split()[:2]))
def test_a_dry_run_writes_no_file_and_exits_as_the_real_command_does(run, line, tmp_path):
    """The second round finds the files of the first."""
    environment = {"ETCD_MESOS_ADMIN": "127.0.0.1:1"}
    if ON_FILES[line]:
        run(ON_FILES[line], environment)
    for unit in tmp_path.glob("new/shop/*.service"):
        unit.write_text("User=root\n")
    for is_first in (True, False):
        before = folder_contents(tmp_path)
        status, predicted = run(line, {**environment, "ETCD_MESOS_DRY_RUN": "true"})
        assert folder_contents(tmp_path) == before
        real_status, result = run(line, environment)
        changed = folder_contents(tmp_path) != before
        assert (status, predicted.get("changed", False)) == (real_status, changed)
        assert result.get("changed", False) == changed >= is_first


@pytest.mark.parametrize(
    ("line", "other"),
    [
        (INIT, "-cluster-size=5"),
        ("client-cert orders", "-as-user"),
        ("client-cert orders", "-valid-for=364d"),
        ("client-cert orders", "-serves=a.example.com"),
        ("client-cert orders", "-ca-cert-file=other.crt -ca-key-file=other.key"),
    ],
)
def test_a_second_run_succeeds_only_with_the_same_arguments(run, tmp_path, line, other):
    run("ca init", {})
    run("ca init -ca-cert-file=other.crt -ca-key-file=other.key", {})
    _, first = run(line, {})
    for config in tmp_path.glob("new/shop/scheduler.yaml"):
        config.write_text(f"{config.read_text()}backup-keep: 7d\n")
    before = folder_contents(tmp_path)
    assert run(line, {}) == (0, {**first, "changed": False})
    assert run(f"{line} {other}", {})[0] == 2
    assert folder_contents(tmp_path) == before


def test_a_second_init_reports_a_missing_key(run, tmp_path):
    run(INIT, {})
    (tmp_path / "new/shop/backup.key").unlink()
    assert "backup.key is missing" in run(INIT, {})[1]["error"]["text"]


def test_without_a_terminal_a_command_that_can_lose_data_needs_yes():
    lines = [*DESTRUCTIVE_COMMANDS, "restore -key=a", "lost-writes -put-back -all"]
    assert {line.split()[0] for line in lines} == {n for n, c in COMMANDS.items() if c.loses_data}
    with cluster_after(BACKED_UP) as stage:
        environment = {**stage.environment, "ETCD_MESOS_YES": "false"}
        for line in (*lines, "pause"):
            result = subprocess.run(
                [*CTL, *line.split(), "-o=json"],
                env=environment,
                input=b"y\n",
                capture_output=True,
                start_new_session=True,
                check=False,
            )
            code = json.loads(result.stdout).get("error", {}).get("code")
            assert (result.returncode, code) == (
                (2, "consent_missing") if line in lines else (0, None)
            )
        assert len(stage.requests) == 1


@pytest.mark.parametrize("line", [*WAITS, "defrag", "close", "wait healthy"])
def test_every_wait_ends_at_its_timeout(run, line):
    others = {"defrag": BACKED_UP, "close": "given-logged", "wait healthy": LOST}
    with cluster_after((WAITS | others)[line]) as stage:
        assert run(f"{line} -timeout=1ms", stage.environment)[1]["error"]["code"] == "wait_timeout"


def test_every_command_with_wait_has_a_timeout():
    for command in COMMANDS.values():
        names = {flag.name for flag in command.own_flags()}
        assert "wait" not in names or "timeout" in names


@pytest.mark.parametrize("name", COMMANDS)
def test_no_command_passes_the_guard_of_another_cluster(run, name, tmp_path):
    """`init` and `check` take the name as a setting, and `completion` concerns no cluster."""
    assert "cluster-name" in {flag.name for flag in COMMANDS[name].own_flags()}
    if name in ("init", "check", "completion"):
        return
    run(INIT, {})
    config = "-config=new/shop/scheduler.yaml"
    arguments = {"ca": f"renew {config}", "client-cert": f"a {config}", "explain": "", "status": ""}
    arguments |= {"units": "new/shop", "clusters": "new/shop", "report": "", "revoke": "abc"}
    before = folder_contents(tmp_path)
    with cluster_after(BACKED_UP) as stage:
        line = f"{name} {arguments.get(name, COMMANDS[name].example)} -cluster-name=other"
        line = line.replace("-token-file=token", "").replace("-admin=node1:23400", "")
        assert run(line, stage.environment)[1]["error"]["code"] == "wrong_cluster"
    assert (stage.requests, folder_contents(tmp_path)) == ([], before)


@pytest.mark.parametrize(
    ("line", "code"),
    [("statsu", "bad_usage"), ("status -nonsense", "bad_usage"), ("events -f", "no_answer")],
)
def test_an_error_before_any_result_is_a_document_too(run, capsys, line, code):
    environment = {"ETCD_MESOS_ADMIN": "127.0.0.1:1"}
    assert run(line, environment)[1]["error"]["code"] == code
    with suppress(EtcdMesosError):
        ctl.run(line.split(), {**environment, "ETCD_MESOS_OUTPUT": "yaml"})
    assert yaml.safe_load(capsys.readouterr().out)["error"]["code"] == code


def test_results_have_names_times_and_states_as_fields(run):
    with cluster_after(OUTDATED) as stage:
        rollout = run("rollout status", stage.environment)[1]
        assert (rollout["state"], rollout["members"][0]["name"]) == ("pending", "etcd-1")
        assert run("resize 5", stage.environment)[1]["cluster_size"] == 5
        pause = run("pause -for=1h -reason=x", stage.environment)[1]
        assert (pause["state"], pause["pause"]["reason"]) == ("in_progress", "x")
        fields = v1.status(stage.model, stage.now)
    assert all(name in fields for command in COMMANDS.values() for name in command.reports)


@pytest.mark.parametrize(
    ("story", "alerts"),
    [
        ("given-logged", []),
        (CLOSING, []),
        (ROLLING, []),
        ("given connected", ["EtcdDoesNotStart"]),
        ("given healthy\nfailed etcd-3", ["EtcdClusterAtRisk"]),
        (f"{LOST}\ntick 30", ["EtcdClusterDoesNotServe"]),
        (ONCE["acknowledge backup_target"], ["EtcdBackupTargetChanged"]),
    ],
)
def test_status_check_fails_if_an_alert_would_page(run, story, alerts):
    with cluster_after(story) as stage:
        status, document = run("status -check", stage.environment)
    assert (status, document["alerts"]) == (int(bool(alerts)), alerts)


def test_status_check_knows_every_paging_alert():
    """A lost quorum is a case of EtcdClusterDoesNotServe.  Proxies are not checked."""
    with cluster_after(BACKED_UP) as stage:
        known = set(paging.conditions(v1.status(stage.model, stage.now), [], datetime.now(UTC)))
    pages = {rule["alert"] for rule in rules() if rule["labels"]["severity"] == "page"}
    assert pages == known | {"EtcdQuorumLost", "EtcdProxyHasNoMember", "EtcdProxyDown"}

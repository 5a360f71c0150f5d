"""A command works on the cluster that its settings name, and says which one that is."""

import json
import shlex

import pytest

from etcdmesos.cli import ctl
from etcdmesos.errors import BadUsage
from tests.cli.ctl.command_lines import REQUESTS
from tests.cli.ctl.operating import BACKED_UP, cluster_after
from tests.released.stored_data import OLD_REPOSITORY


@pytest.fixture
def stage():
    with cluster_after(BACKED_UP) as running:
        yield running


@pytest.fixture
def run(stage, tmp_path, monkeypatch, capsys):
    """Run a command against cluster c.  Cluster shop has backups at the target of both files."""
    monkeypatch.chdir(tmp_path)
    for name in ("c", "shop"):
        text = f"cluster-name: {name}\nbackup-url: file://{OLD_REPOSITORY}"
        (tmp_path / f"{name}.yaml").write_text(text)

    def run(line, **variables):
        line = line.replace("ADMIN", stage.environment["ETCD_MESOS_ADMIN"])
        variables = {f"ETCD_MESOS_{name}": value for name, value in variables.items()}
        ctl.run(shlex.split(line), stage.environment | variables)
        return capsys.readouterr().out

    return run


@pytest.mark.parametrize(
    ("flags", "variables"),
    [
        ("", {"CONFIG": "c.yaml", "CLUSTER_NAME": "shop"}),
        ("-admin=ADMIN", {"FRAMEWORK_NAME": "shop"}),
        ("-config=shop.yaml", {}),
        ("-config=shop.yaml -admin=ADMIN", {}),
    ],
)
def test_no_command_uses_the_scheduler_of_another_cluster(stage, run, flags, variables):
    """Each case names cluster shop, but the scheduler that it reaches manages cluster c.

    `variables` get the prefix ETCD_MESOS_, and REQUESTS has command lines that send requests.
    """
    for line in (*REQUESTS, "status", "status -w", "endpoints", "wait healthy", "report"):
        with pytest.raises(BadUsage, match=r"is shop, but .* (cluster c|framework etcd-c):"):
            run(f"{line} {flags}", **variables)
    # The commands have only asked which cluster the scheduler manages.
    assert set(stage.urls) == {"/stats?"}


@pytest.mark.parametrize("flag", ["-cluster-name", "-framework-name"])
def test_a_name_on_the_command_line_protects_the_cluster_of_the_file(stage, run, flag):
    """ETCD_MESOS_CONFIG names the file of cluster c, but the command line names shop."""
    for line in (
        "restore latest -over-living",
        f"restore -over-living -backup-url=file://{OLD_REPOSITORY}",
        "restore -over-living -dry-run",
        "restore -cancel",
        "restore -prefix=/",
        "lost-writes -put-back -all",
        "backup now",
    ):
        with pytest.raises(BadUsage, match=f"^{flag} is shop, but"):
            run(f"{line} {flag}=shop", CONFIG="c.yaml")
    assert stage.requests == []


def test_the_backups_of_another_cluster_can_be_read(run):
    """The config file is that of cluster c, and its backup target also has backups of shop."""
    assert json.loads(run("backup list -cluster-name=shop -o=json", CONFIG="c.yaml"))["backups"]
    flags = f"-cluster-name=shop -backup-private-key-file={OLD_REPOSITORY}/test-only.key"
    assert run(f"backup verify {flags}", CONFIG="c.yaml").startswith("cluster shop:\n")
    assert run(f"changes {flags}", CONFIG="c.yaml").endswith("-dry-run -cluster-name=shop\n")


def test_the_admin_flag_overrides_the_default_file_but_does_not_get_its_backups(run):
    """ETCD_MESOS_CONFIG names the file of cluster shop, but -admin is the scheduler of c.

    A command that would use the file's backup target for c is refused.
    """
    assert run("pause -admin=ADMIN", CONFIG="shop.yaml").startswith("cluster c:\n")
    for line in ("backup list", "restore -prefix=/"):
        with pytest.raises(BadUsage, match=r"^shop.yaml:1: cluster-name is shop, but"):
            run(f"{line} -admin=ADMIN", CONFIG="shop.yaml")


@pytest.mark.parametrize("line", ["backup now", "restore -over-living"])
def test_a_backup_target_that_the_scheduler_would_not_use_is_refused(stage, run, line):
    """The scheduler runs these commands with its own target, so a flag may only repeat that one."""
    for flag in ("-backup-url=file:///elsewhere", "-backup-s3-endpoint=http://elsewhere"):
        with pytest.raises(BadUsage, match="differs from that of cluster c"):
            run(f"{line} {flag}")
    assert stage.requests == []
    run(f"{line} -cluster-name=c -backup-url={stage.model.settings.backups.target}/")
    assert len(stage.requests) == 1


def test_dry_runs_and_results_name_the_cluster(run):
    for line in ("acknowledge", "restore -over-living -dry-run", "defrag -dry-run", "pause"):
        assert run(line).startswith("cluster c:\n")
        assert json.loads(run(f"{line} -o=json"))["cluster_name"] == "c"

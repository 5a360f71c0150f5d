"""The flags and the output of etcd-mesos-sim."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from etcdmesos.cli import sim
from etcdmesos.errors import BadUsage
from tests.support.waiting import until


@pytest.mark.parametrize(
    ("flag", "error"),
    [
        ("-cluster-size=8", "-cluster-size=8: must be at most 7"),
        ("-jobs=20000", "-jobs=20000: must be at most 1000"),
        ("-seeds=0", "-seeds: must be more than 0"),
        ("-operation=reseed", "-operation requires -sweep"),
        ("-sweep -operation=x", "-operation: must be one of bootstrap"),
        ("-sweep -cluster-size=5", "-cluster-size cannot be used with -sweep"),
        ("-case=reseed", "is not a valid case"),
        ("-agents=6 -sweep", "-sweep cannot be used with -agents"),
        ("-agents=1000000", "-agents=1000000: must be 1 to 100"),
        ("-etcd-option=election-timeout=0", "must be a whole number above 0"),
        ("-etcd-option=election-timeout=1", "at least 5 times heartbeat-interval"),
        ("-zones=0", "-zones=0: must be 1 to 100"),
        ("-failure=flood", "'flood' is not one of member"),
        ("-zones=2 -seed=1", "add one -failure"),
        ("-restore-policy=auto", "needs -backup-url"),
    ],
)
def test_invalid_flags_are_refused_with_a_usage_error(flag: str, error: str) -> None:
    with pytest.raises(BadUsage, match=error):
        sim.run(flag.split())


CONFIG = """\
master: zk://user:hunter2@localhost:1/mesos
cluster-size: 5
ca-cert-file: missing.crt
ca-key-file: missing.key
backup-url: s3://backups/etcd
backup-credentials-file: missing.s3
constraints: hostname:LIKE:node-.*
etcd-option: auth-token=jwt,hunter2
"""


def test_simulator_flags_override_the_config_file(tmp_path, capsys):
    """CONFIG has cluster-size: 5, passwords ("hunter2"), and two settings that are not simulated.

    With 3 members on 3 agents, a lost machine's member is never replaced (None).  The report
    advises a fourth agent, with which the member is back soon after the 10 s timeout.
    """
    (path := tmp_path / "scheduler.yaml").write_text(CONFIG)
    flags = "-cluster-size=3 -member-timeout=10s -agents=3 -failure=machine -seeds=1 -jobs=1"
    assert sim.run([f"-config={path}", "-output=json", *flags.split()]) == 0
    report = json.loads(output := capsys.readouterr().out)
    assert "hunter2" not in output
    assert report["simulated"] == {"members": 3, "agents": 3, "zones": 3, "seeds": 1}
    ignored = ["-etcd-option=auth-token", "-constraints=hostname:LIKE:node-.*"]
    assert report["not_simulated"] == ignored
    row = report["failures"]["machine"]
    assert (row["seconds_until_members_back"], row["advice"]["flags"]) == (None, "-agents=4")
    assert 10 < row["advice"]["effects"]["seconds_until_members_back"] < 30


def test_the_report_prints_the_limit_on_lost_writes_and_its_conditions(capsys):
    """The column AT MOST shows 10 s, the default interval at which the change log is stored."""
    flags = "-backup-url=s3://backups/etcd -restore-policy=auto -failure=all-data -seeds=1 -jobs=1"
    assert sim.run(flags.split()) == 0
    output = capsys.readouterr().out
    header, row = output.splitlines()[2:4]
    assert row[header.index("AT MOST") :].startswith("10s ")
    assert "only if:\n  all-data: the backup target survives" in output


def test_the_simulator_reports_a_config_file_error_with_its_line_number(tmp_path):
    (path := tmp_path / "scheduler.yaml").write_text("master: m:5050\ncluster-size: 9\n")
    with pytest.raises(BadUsage, match=r"scheduler.yaml:2: -cluster-size=9"):
        sim.run([f"-config={path}"])


def test_the_summary_is_short_unless_it_is_verbose(capsys, monkeypatch):
    """ETCD_MESOS_ variables for other programs do not turn the summary into a failure report."""
    monkeypatch.setenv("ETCD_MESOS_CONFIG", "missing.yaml")
    monkeypatch.setenv("ETCD_MESOS_OUTPUT", "yaml")
    sim.run(["-seeds=1", "-cluster-size=1"])
    first, *middle, last = capsys.readouterr().out.splitlines()
    assert first.startswith("schedules   1,")
    assert last == "violations  0"
    assert len(middle) <= 8
    sim.run(["-seeds=1", "-cluster-size=1", "-verbose"])
    # Only the verbose summary lists the invariants by name.
    assert "no_stray_survives" in capsys.readouterr().out


@pytest.mark.parametrize("victim", ["worker", "parent"])
def test_all_simulator_processes_exit_when_a_worker_or_the_parent_is_killed(victim):
    command = [sys.executable, "-m", "etcdmesos.cli.sim", "-minutes=5", "-jobs=2"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
            until(lambda: len(children.read_text().split()) == 2, "two workers")
            worker = int(children.read_text().split()[0])
            os.kill(worker if victim == "worker" else process.pid, signal.SIGKILL)
            _, errors = process.communicate(timeout=60)  # the workers also hold the pipe open
        finally:
            process.kill()
    if victim == "worker":
        assert process.returncode == 1
        assert errors.startswith("etcd-mesos-sim: a worker process has died")
        assert errors.count("\n") == 1


def test_the_first_seed_that_fails_an_oracle_is_printed_as_a_test():
    """The simulator runs with a planted bug, which its workers and its replay command keep."""
    planted = ["-m", "tests.simulation.planted", "a_standby_takes_the_record_over"]
    result = subprocess.run(
        [sys.executable, *planted, "-seeds=2", "-jobs=2"],
        cwd=Path(__file__).parents[2],
        capture_output=True,
        text=True,
    )
    assert result.returncode == 1
    assert result.stderr.count(f"replay: .venv/bin/python {' '.join(planted)} -seed=") == 2
    assert result.stderr.count("\ndef test_") == 1

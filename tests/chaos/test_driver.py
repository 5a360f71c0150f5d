"""A minute of `make chaos`, on a real cluster."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.chaos import apart
from tests.chaos.driver import Run
from tests.chaos.faults import FLIP
from tests.support import real_mesos
from tests.support.mesos_aborts import abort_and_restart

ROOT = Path(__file__).resolve().parents[2]
FAULTS = "host_cut_off,member_restarted,etcd_frozen,disk_full,member_and_data_lost,etcd_killed"


@real_mesos.needed
@pytest.mark.real
@pytest.mark.timeout(900)
def test_a_one_minute_chaos_run_passes_the_consistency_checks():
    """The clients send few requests, because requests take most of the CPU time."""
    # The arguments are the minutes, the seed, the seconds between faults, a client's pause in
    # seconds, and the faults.
    command = [sys.executable, "-m", "tests.chaos.driver", "1", "3454", "10", "0.2", FAULTS]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    last_line = result.stdout.splitlines()[-1]
    summary = re.fullmatch(
        r"([\d,]+) requests, ([\d,]+) unanswered, \d+ faults, 0 violations", last_line
    )
    assert summary, last_line
    requests, unanswered = (int(number.replace(",", "")) for number in summary.groups())
    assert requests - unanswered > 300
    assert re.search("compactions: [1-9]", result.stdout)
    assert re.search("locks taken: [1-9]", result.stdout)


@real_mesos.needed
@pytest.mark.real
@pytest.mark.timeout(900)
def test_a_member_with_a_flipped_byte_is_reported_and_replaced() -> None:
    """The driver exits with 1 if the scheduler never reports the corrupt member."""
    # The arguments are the minutes, the seed, the seconds between faults, a client's pause in
    # seconds, and the only fault.
    command = [sys.executable, "-m", "tests.chaos.driver", "0.1", "3454", "6", "0.2", FLIP]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "bytes flipped: 1" in result.stdout


@real_mesos.needed
@pytest.mark.real
@pytest.mark.timeout(900)
@pytest.mark.parametrize("fault", ["leader_restarts_slowly", "leader_resets_clients"])
def test_a_leader_that_seems_to_be_gone_reorders_no_write(fault):
    """The driver prints each violation, such as a failed write that has replaced a later one.

    A leader that resumes sometimes revokes leases early.  etcd does that to direct clients too.
    """
    if blocker := apart.namespaces_blocker():
        pytest.skip(blocker)
    command = [sys.executable, "-m", "tests.chaos.driver", "0.1", "3454", "6", "0.2", fault]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    early_expiries = result.stdout.count("a lease ended")
    assert f"1 faults, {early_expiries} violations" in result.stdout, result.stdout + result.stderr


class RunWithAbort(Run):
    def _inject_faults(self, cluster, workload, seconds):
        abort_and_restart(cluster.machines.hosts[0].agent)


@real_mesos.needed
@pytest.mark.real
@pytest.mark.timeout(900)
def test_an_agent_that_aborts_and_restarts_is_a_violation(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # for the saved logs
    run = RunWithAbort("3454", every=6.0, pause=0.2, chosen="", flips=False)
    (tmp_path / "chaos").mkdir()
    run.execute(tmp_path / "chaos", 0.0, isolated=False)
    (violation,) = run.violations
    assert violation.startswith("Mesos aborted on agent1: F")

"""Runs commands as an operator would."""

import os
import shlex
import subprocess
from pathlib import Path

from tests.end_to_end.stand import BIN
from tests.support.waiting import LIMIT, TimedOut, until

TEMPORARY_REJECTIONS = (
    "members serve and agree on one leader",
    "no quorum is known to serve",
    "no member can give a backup now",
    "no member of mycluster serves",
)
"""Messages with which etcd-mesos-ctl fails before it has changed anything.  On a busy machine,
one late probe causes them."""


CTL = BIN / "etcd-mesos-ctl"


def execute(*command: str | Path, seconds: float = LIMIT) -> subprocess.CompletedProcess[str]:
    """Run the command once, whatever its exit status.  It has the operator's consent."""
    env = {"PATH": os.environ["PATH"], "ETCDCTL_API": "3", "ETCD_MESOS_YES": "true"}
    return subprocess.run(
        command, capture_output=True, text=True, timeout=seconds, env=env, check=False
    )


def try_run(
    *command: str | Path, seconds: float = LIMIT
) -> subprocess.CompletedProcess[str] | None:
    """Run the command once, and assert success.  Return None if it is temporarily rejected."""
    result = execute(*command, seconds=seconds)
    transcript = f"{shlex.join(map(str, command))}: {result.stdout}{result.stderr}"
    if result.returncode == 1 and any(
        rejection in result.stderr for rejection in TEMPORARY_REJECTIONS
    ):
        print(transcript)
        return None
    if "etcd-mesos-ctl: not healthy within" in result.stderr:
        raise TimedOut(transcript)
    assert result.returncode == 0, transcript
    return result


def run(*command: str | Path, seconds: float = LIMIT) -> str:
    """Run the command, which must succeed, and return its output.  Retry temporary rejections."""
    result = until(lambda: try_run(*command, seconds=seconds), "the command is accepted", pause=1.0)
    return str(result.stdout)


def ctl(*arguments: str, status: int = 0, seconds: float = 2 * LIMIT) -> str:
    """Run etcd-mesos-ctl, which must exit with `status`.  Return stdout for 0, otherwise stderr."""
    if status == 0:
        return run(CTL, *arguments, seconds=seconds)
    result = execute(CTL, *arguments, seconds=seconds)
    assert result.returncode == status, result.stdout + result.stderr
    return result.stderr

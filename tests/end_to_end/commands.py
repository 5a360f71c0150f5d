"""Runs commands as an operator would."""

from __future__ import annotations

import os
import shlex
import subprocess
from pathlib import Path

from tests.end_to_end.stand import BIN
from tests.support.waiting import LIMIT, TimedOut, until

REFUSED_FOR_NOW = (
    "members serve and agree on one leader",
    "no quorum is known to serve",
    "no member can give a backup now",
    "no member of mycluster serves",
)
"""Messages with which etcd-mesos-ctl fails before it has changed anything.  On a busy machine,
one late probe causes them."""


CTL = BIN / "etcd-mesos-ctl"


def execute(*command: str | Path, seconds: float = LIMIT) -> subprocess.CompletedProcess[str]:
    """Run the command once, whatever its exit status."""
    env = {"PATH": os.environ["PATH"], "ETCDCTL_API": "3"}
    return subprocess.run(
        command, capture_output=True, text=True, timeout=seconds, env=env, check=False
    )


def attempt(
    *command: str | Path, seconds: float = LIMIT
) -> subprocess.CompletedProcess[str] | None:
    """The command, which must succeed; None if the scheduler refuses it for now."""
    done = execute(*command, seconds=seconds)
    said = f"{shlex.join(map(str, command))}: {done.stdout}{done.stderr}"
    if done.returncode == 1 and any(refusal in done.stderr for refusal in REFUSED_FOR_NOW):
        print(said)
        return None
    if "etcd-mesos-ctl: not healthy within" in done.stderr:
        raise TimedOut(said)
    assert done.returncode == 0, said
    return done


def run(*command: str | Path, seconds: float = LIMIT) -> str:
    """What the command prints.  It must succeed, and is repeated while it is refused for now."""
    done = until(lambda: attempt(*command, seconds=seconds), "the command is accepted", pause=1.0)
    return str(done.stdout)


def ctl(*words: str, status: int = 0, seconds: float = 2 * LIMIT) -> str:
    """Run etcd-mesos-ctl, which must exit with `status`.  Returns its output, or else its error."""
    if status == 0:
        return run(CTL, *words, seconds=seconds)
    done = execute(CTL, *words, seconds=seconds)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stderr

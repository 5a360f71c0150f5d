"""Runs one planted bug for `make sim-planted BUG=NAME`.

Without further arguments, it runs the bug's test.  Otherwise it runs etcd-mesos-sim with them, on
controllers that have the bug.
"""

import subprocess
import sys

from etcdmesos.cli import sim
from etcdmesos.cli.daemon import run_and_exit
from etcdmesos.errors import BadUsage
from etcdmesos.simulation import world
from tests.simulation.planted import registered

COMMAND = ".venv/bin/python -m tests.simulation.planted"
TESTS = "tests/simulation/test_planted_bugs.py"


def run(arguments: list[str]) -> int:
    """List the bugs, or run the one that the first argument names.  Return the exit status."""
    name, *flags = arguments or ["list"]
    if name == "list":
        for bug in registered().values():
            print(f"{bug.name:<36} {bug.description}")
        return 0
    if name not in registered():
        raise BadUsage(f"unknown bug {name!r}; see `make sim-planted BUG=list`")
    if not flags:
        return subprocess.call([sys.executable, "-m", "pytest", "-m", "", "-k", f"[{name}]", TESTS])
    vars(world)["real_cores"] = registered()[name].cores
    sim.PROGRAM = f"{COMMAND} {name}"  # for the command that replays a violation
    return sim.run(flags)


if __name__ == "__main__":
    run_and_exit("sim-planted", run)

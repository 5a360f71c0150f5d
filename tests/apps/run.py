"""Runs this folder's tests in private network, mount and process namespaces:

    [AUTH=on] python -m tests.apps.run [PYTEST_FLAG]...

AUTH=on enables etcd's users.

The firewall rules cannot affect the machine, and no process outlives the run.
"""

import os
import sys
from pathlib import Path

import pytest

from tests.chaos import apart

COMMAND = ("-m", "tests.apps.run", "--isolated")
AUTH = os.environ.get("AUTH", "off")


def isolated():
    """Return whether this process is in the namespaces that `main` creates."""
    return "\0".join(COMMAND) in Path("/proc/1/cmdline").read_text()


def main():
    if AUTH not in ("on", "off"):
        print(f"test-apps: AUTH={AUTH}: use on or off", file=sys.stderr)
        sys.exit(2)
    if isolated():
        os.environ["CI"] = "true"  # a missing server fails the tests instead of skipping them
        # The tests share a cluster, so the results after a failure would mean nothing.
        flags = ["--exitfirst", "--no-retry", "--verbose", "--capture=no", *sys.argv[2:]]
        apart.run(lambda: sys.exit(pytest.main([str(Path(__file__).parent), *flags])))
    if reason := apart.namespaces_blocker():
        sys.exit(f"test-apps: cannot create network namespaces: {reason}")
    apart.exec_in_namespaces(sys.executable, *COMMAND, *sys.argv[1:])


if __name__ == "__main__":
    main()

"""Runs a real Apache Mesos for tests: a master and agents, each of which can fail separately.

    with mesos(tmp_path, agents=3, master={"agent_ping_timeout": "1secs"}) as real:
        real.master.address             # 127.0.0.1:PORT
        real.agents[0].kill()           # SIGKILL; its executors keep running
        real.agents[0].start()          # it recovers its executors
        real.restart_master()           # it forgets its agents, unless registry=replicated_log

`.cache/mesos/` holds it (`make mesos` puts it there); ETCD_MESOS_TEST_MESOS names another folder.
Where it can't run, tests that ask for it are skipped.
"""

import os
import platform
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest

from etcdmesos.local_mesos.apache import ApacheMesos
from tests.support.fetching import PROJECT, missing_server
from tests.support.free_ports import block_of_ports, free_port
from tests.support.mesos_aborts import aborts_below, fail_on

LIBRARY = Path(os.environ.get("ETCD_MESOS_TEST_MESOS", PROJECT / ".cache" / "mesos"))


def is_installed() -> bool:
    """Return whether Apache Mesos has been downloaded."""
    return (LIBRARY / "libmesos.so").exists()


def require() -> None:
    """Skip the test if Apache Mesos is missing.  In CI on x86-64, fail it instead."""
    if is_installed():
        return
    if platform.machine() != "x86_64":
        pytest.skip("Apache Mesos is available only for x86-64")
    missing_server("Apache Mesos is not here; `make mesos` fetches it, or says why it can't run")


needed = pytest.mark.requires.with_args(require)
"""A mark for tests and parameters that need Apache Mesos.  `mesos` checks this by itself."""


@contextmanager
def mesos(
    folder: Path,
    *,
    agents: int = 3,
    master: Mapping[str, str] | None = None,
    agent: Mapping[str, str] | None = None,
    of_agent: Mapping[int, Mapping[str, str]] | None = None,
    may_abort: bool = False,
) -> Iterator[ApacheMesos]:
    """Run a master and its agents during the block, and kill all their processes afterwards.

    `master` and `agent` are flags of mesos-master and mesos-agent.  `of_agent` has further flags by
    agent number, from 0.  Agent n is 127.0.0.(11+n), in rack r0 or r1, and offers 100 ports.
    Unless `may_abort` is set, the test fails if a master or an agent has aborted.
    """
    require()
    master_defaults = {"allocation_interval": "100ms"}
    with block_of_ports() as first_port:
        address = f"127.0.0.1:{free_port()}"
        real = ApacheMesos(LIBRARY, folder, address, master_defaults | dict(master or {}))
        for n in range(agents):
            ports = f"[{first_port + 100 * n}-{first_port + 100 * n + 99}]"
            flags = {
                "attributes": f"rack:r{(n + 1) % 2};node:n{n + 1}",
                "resources": f"cpus:4;mem:4096;disk:8192;ports:{ports}",
                "registration_backoff_factor": "100ms",
                **(agent or {}),
                **(of_agent or {}).get(n, {}),
            }
            real.add_agent(f"127.0.0.{11 + n}:{free_port()}", flags)
        try:
            real.start()
            yield real
        finally:
            real.stop()
            # Shown only for a test that fails.
            for daemon in (real.master, *real.agents):
                print(
                    f"{daemon.folder.name} last log lines:",
                    *daemon.log().splitlines()[-30:],
                    sep="\n",
                )
            if not may_abort:
                fail_on(aborts_below(folder))

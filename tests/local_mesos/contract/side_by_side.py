"""Run a real and an embedded Mesos side by side.  The real one defines the expected behaviour."""

import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from etcdmesos.local_mesos.embedded import running
from tests.local_mesos.embedded.scheduler import get_json
from tests.support.real_mesos import mesos
from tests.support.waiting import until

_ID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(-[SO]?\d+)?")


@dataclass(frozen=True)
class Side:
    """The addresses and the agent's work directory of one of the two Mesos clusters."""

    master: str
    agent: str
    work_dir: str

    @property
    def _ports(self) -> list[int]:
        return [int(address.rpartition(":")[2]) for address in (self.master, self.agent)]

    def without_ids(self, value: Any) -> Any:
        """Return `value` with placeholders for IDs, addresses, ports and the work directory."""
        if isinstance(value, dict):
            return {name: self.without_ids(item) for name, item in value.items()}
        if isinstance(value, list | tuple):
            return [self.without_ids(item) for item in value]
        if isinstance(value, bytes):
            value = value.decode()
        if value in self._ports:
            return "<port>"
        if not isinstance(value, str):
            return value
        for address, name in (
            (self.master, "<master>"),
            (self.agent, "<agent>"),
            (self.work_dir, "<work_dir>"),
        ):
            value = value.replace(address, name)
        return _ID.sub("<id>", value)


def leaves(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the path and the value of every leaf in nested dicts and lists."""
    if value and isinstance(value, dict | list):
        items = value.items() if isinstance(value, dict) else enumerate(value)
        for name, item in items:
            yield from leaves(item, f"{path}/{name}" if path else str(name))
    else:
        yield path, value


AssertSame = Callable[[Callable[[Side], dict[str, Any]]], None]


@contextmanager
def side_by_side(folder: Path, registration_seconds: int = 60) -> Iterator[AssertSame]:
    """Yield a function that runs a scenario on both clusters and asserts equal results."""
    master = {"allocation_interval": "50ms", "cluster": "embedded"}
    agent = {
        "executor_registration_timeout": f"{registration_seconds}secs",
        "executor_shutdown_grace_period": "500ms",
        # The same resources as an embedded agent has.  No task binds these ports.
        "resources": "ports:[1000-1099];cpus:4;mem:4096;disk:8192",
    }
    options = {
        "agents": 1,
        "master_port": 0,
        "agent_port": 0,
        "first_port": 1000,
        "allocation_interval": 0.05,
        "executor_registration_timeout": registration_seconds,
        "executor_shutdown_grace_period": 0.5,
    }
    with (
        mesos(folder / "real", agents=1, master=master, agent=agent) as real,
        running(folder / "embedded", **options) as embedded,
        ThreadPoolExecutor(2) as pool,
    ):
        sides = (
            Side(
                real.master.address,
                real.agents[0].address,
                f"{real.agents[0].folder}/agents/0/work",
            ),
            Side(embedded.master, embedded.agents["agent1"], f"{embedded.work_dir}/agent1"),
        )
        until(lambda: get_json(real.master.address, "/slaves")["slaves"], "the agent registered")

        def assert_same_on_both(scenario: Callable[[Side], dict[str, Any]]) -> None:
            outcomes = pool.map(lambda side: dict(leaves(side.without_ids(scenario(side)))), sides)
            expected, actual = outcomes
            differences = [
                f"{path}: Mesos {expected.get(path, 'nothing')!r:.300}, "
                f"embedded {actual.get(path, 'nothing')!r:.300}"
                for path in expected | actual
                if expected.get(path, ...) != actual.get(path, ...)
            ]
            assert not differences, "\n".join(differences)

        yield assert_same_on_both

"""Finds the lines with which a Mesos master or agent has aborted.

A supervisor restarts such a daemon within seconds, so often only its log shows the abort.
"""

import re
from contextlib import suppress
from pathlib import Path

from etcdmesos.local_mesos.apache.daemons import Agent
from tests.support.waiting import until

_FATAL_LINE = re.compile(r"(?m)^(?:F\d{4,8} [\d:.]+ +\d+ \S+\] |ABORT: \().*")
"""What a failed CHECK, LOG(FATAL) and ABORT write."""
_CAUSED_BY_A_FAULT = re.compile(
    # A master stops in this way when it cannot reach a majority of the masters.
    r"Failed to perform (fetch|store) within"
    # An agent does when it cannot save its state.
    r"|No space left on device"
)
"""Mesos' intended reactions to the faults that tests inject.  No framework can cause them."""


def aborts_in(log: str) -> list[str]:
    return [line for line in _FATAL_LINE.findall(log) if not _CAUSED_BY_A_FAULT.search(line)]


def aborts_below(work_dir: Path) -> list[str]:
    """Return the aborts of the daemons of an `ApacheMesos`, whose logs span all their restarts."""
    return [
        f"Mesos aborted on {log.parent.name}: {line}"
        for log in sorted(work_dir.glob("*/log"))
        if log.is_file()
        for line in aborts_in(log.read_text(errors="replace"))
    ]


def abort_and_restart(agent: Agent) -> None:
    """Keep the agent from saving the machine's boot ID, which is a fatal check."""
    boot_id = agent.folder / "agents/0/work/meta/boot_id"
    until(boot_id.exists, "the agent has recovered")
    agent.kill()
    boot_id.unlink()
    boot_id.mkdir()
    with suppress(OSError):
        agent.start()
    until(lambda: not agent.running, "the agent aborts")
    boot_id.rmdir()
    agent.restart()


def fail_on(aborts: list[str]) -> None:
    __tracebackhide__ = True
    if aborts:
        raise AssertionError("\n".join(aborts))

"""Inspects the processes, sandboxes and logs of the embedded Mesos' executors."""

import json
from pathlib import Path
from typing import Any

from etcdmesos.local_mesos.embedded import EmbeddedMesos
from tests.support.waiting import until

Json = dict[str, Any]


def is_alive(pid: int) -> bool:
    """Return whether the process exists and is not a zombie."""
    try:
        return " Z " not in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False


def wait_for_sandbox(mesos: EmbeddedMesos, executor_id: str) -> Path:
    """Wait for the sandbox of an executor's latest run, and return its path."""
    pattern = f"agent*/slaves/*/frameworks/*/executors/{executor_id}/runs/latest"
    paths = until(lambda: list(mesos.work_dir.glob(pattern)), "a sandbox")
    return Path(paths[0])


def executor_log(mesos: EmbeddedMesos, executor_id: str) -> list[Json]:
    """Return the entries of a tiny executor's events.log."""
    path = wait_for_sandbox(mesos, executor_id) / "events.log"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []

"""Checks that only the gate creates commands that stop a member or discard data: `make check`."""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

CLUSTER = Path("etcdmesos/cluster")
GATE = CLUSTER / "safety" / "gate.py"
DESTRUCTIVE = frozenset(
    (
        # Commands
        *("Defragment", "DeleteBackup", "DeleteRecord", "DestroyVolumes", "Kill", "RemoveMember"),
        *("Shutdown", "Teardown", "StopWrites", "AllowWrites"),
        # Orders to executors
        *("Discard", "Hold", "Seed"),
        # The note that a task is being killed, which makes the gate repeat the KILL
        "KillAsked",
    )
)


def created_in(source: str) -> Iterator[tuple[int, str]]:
    """The line and name of each destructive value that `source` creates."""
    tree = ast.parse(source)
    renamed = {one.asname: one.name for one in ast.walk(tree) if isinstance(one, ast.alias)}
    for call in ast.walk(tree):
        if isinstance(call, ast.Call):
            called = ast.unparse(call.func).rpartition(".")[2]
            if (name := renamed.get(called, called)) in DESTRUCTIVE:
                yield call.lineno, name


def main() -> int:
    """Run in the project's folder."""
    found = [
        f"{path}:{line}: only the gate creates {name}: propose an act to {GATE}"
        for path in sorted(CLUSTER.rglob("*.py"))
        if path != GATE
        for line, name in created_in(path.read_text(encoding="utf-8"))
    ]
    sys.stderr.writelines(f"{line}\n" for line in found)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())

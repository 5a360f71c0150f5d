"""Checks that only the gate stops a member, discards data or disarms an alarm: `make check`."""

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
        *("Shutdown", "Teardown", "StopWrites", "AllowWrites", "DisarmAlarm"),
        # Orders to executors
        *("Discard", "Hold", "Seed"),
        # The note that a task is being killed, which makes the gate repeat the KILL
        "PendingKill",
    )
)
RECORD = CLUSTER / "state" / "record.py"
GUARDED_FIELDS = frozenset(("leftovers", "released"))
"""Setting these can remove a copy from the record, after which its task is killed."""


def created_in(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line and name of each call in `source` that constructs a DESTRUCTIVE class."""
    tree = ast.parse(source)
    aliases = {node.asname: node.name for node in ast.walk(tree) if isinstance(node, ast.alias)}
    for call in ast.walk(tree):
        if isinstance(call, ast.Call):
            called = ast.unparse(call.func).rpartition(".")[2]
            if (name := aliases.get(called, called)) in DESTRUCTIVE:
                yield call.lineno, name


def set_in(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line and name of each keyword argument that sets one of GUARDED_FIELDS."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.keyword) and node.arg in GUARDED_FIELDS:
            yield node.lineno, node.arg


def _violations(path: Path) -> Iterator[tuple[int, str]]:
    """Yield the line and a description of each destructive action in the file at `path`.

    Such an action creates a command like Kill, or sets a field of the record that tracks copies of
    the data: a copy that is dropped from the record has its task killed.
    """
    source = path.read_text(encoding="utf-8")
    yield from ((line, f"creates {name}") for line, name in created_in(source))
    if path != RECORD:  # the record's own module sets such a field only to add or update entries
        yield from ((line, f"sets {name}") for line, name in set_in(source))


def main() -> int:
    """Report destructive actions outside GATE, the one module that may take them.

    Return the exit status.  Run this in the project's folder.
    """
    violations = [
        f"{path}:{line}: only the gate {action}: propose an act to {GATE}"
        for path in sorted(CLUSTER.rglob("*.py"))
        if path != GATE
        for line, action in _violations(path)
    ]
    sys.stderr.writelines(f"{line}\n" for line in violations)
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())

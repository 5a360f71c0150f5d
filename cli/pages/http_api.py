"""Updates the table of operations in docs/reference/http-api.md."""

from collections.abc import Iterator
from itertools import dropwhile
from pathlib import Path

from etcdmesos.adapters.admin.operations import OPERATIONS
from etcdmesos.errors import EtcdMesosError

from . import markdown as md

HEADER = ("operation", "what it does", "parameters")


def page(path: Path) -> str:
    """Return the page with a current table.  Raises EtcdMesosError if it has no such table."""
    before, header, rest = path.read_text(encoding="utf-8").partition(md.row(HEADER) + "\n")
    if not header:
        raise EtcdMesosError(f"{path}: lacks the line {md.row(HEADER)}")
    after = dropwhile(lambda line: line.startswith("|"), rest.split("\n"))
    return before + "\n".join([md.table(HEADER, _rows()), *after])


def _rows() -> Iterator[tuple[str, ...]]:
    for operation in OPERATIONS:
        yield f"`{operation.name}`", operation.summary, md.code_list(operation.descriptions)

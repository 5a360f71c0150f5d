"""Writes a member's snapshot plus revisions of the change log, which the scheduler serves."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from pathlib import Path

from attrs import evolve

from etcdmesos.adapters.etcd_files.overlap import after_overlap
from etcdmesos.adapters.etcd_files.rewrite import MissingRevision, NotReadable, rewrite
from etcdmesos.adapters.sandbox.downloads import relayed
from etcdmesos.adapters.sandbox.files import NotInSandbox, move, need_room
from etcdmesos.backups.change_stream import decode_stream
from etcdmesos.backups.changes import BadSegment
from etcdmesos.executor.commands import WriteExtended
from etcdmesos.protocol.orders import SavedSnapshot

_WHAT = "the change log"


def bytes_needed(command: WriteExtended) -> int:
    """A snapshot that is too large is written a second time, without its history."""
    size, largest = command.snapshot.size + command.order.size, command.order.largest
    return size + largest if 0 < largest < size else size


def write_extended(
    command: WriteExtended, sandbox: Path, go_on: Callable[[], None]
) -> SavedSnapshot:
    """`go_on` is called now and then, and ends it by raising.  Raises NotInSandbox and OSError."""
    order, path = command.order, sandbox / command.path
    new = path.with_name(path.name + ".new")
    path.parent.mkdir(parents=True, exist_ok=True)
    need_room(path.parent, bytes_needed(command))
    try:
        with closing(relayed(_WHAT, order.url, order.seconds, order.idle_seconds)) as blocks:
            revisions = decode_stream(order.cluster_id, _while(go_on, blocks))
            source = sandbox / command.snapshot.path
            keep, rest = after_overlap(source, revisions, order.revision)
            until = max(keep, order.revision)
            made = rewrite(source, new, rest, until=until, keep=keep, room=order.largest)
        with new.open("rb") as file:
            os.fsync(file.fileno())
        move(new, path)
    except BadSegment as error:
        raise NotInSandbox(f"{_WHAT} {error}") from None
    except MissingRevision as error:
        raise NotInSandbox(f"{_WHAT} ends before revision {error.missing}") from None
    except NotReadable as error:
        raise NotInSandbox(f"{command.snapshot.path} cannot be read: {error}") from None
    finally:
        new.unlink(missing_ok=True)
    return evolve(
        command.snapshot,
        sha256=made.sha256,
        size=made.size,
        revision=made.revision,
        path=command.path,
    )


def _while(go_on: Callable[[], None], blocks: Iterable[bytes]) -> Iterator[bytes]:
    for block in blocks:
        go_on()
        yield block

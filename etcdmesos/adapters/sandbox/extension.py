"""Writes a member's snapshot plus revisions of the change log, which the scheduler serves."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from pathlib import Path

from attrs import evolve

from etcdmesos.adapters.etcd_files.overlap import find_common_revision
from etcdmesos.adapters.etcd_files.rewrite import MissingRevision, NotReadable, rewrite
from etcdmesos.adapters.sandbox.downloads import stream_from_scheduler
from etcdmesos.adapters.sandbox.files import SandboxError, move, require_free_space
from etcdmesos.backups.change_stream import decode_stream
from etcdmesos.backups.changes import BadSegment
from etcdmesos.executor.commands import WriteExtended
from etcdmesos.protocol.orders import SavedSnapshot
from etcdmesos.statemachine.file_sync import make_folder, sync

_CHANGE_LOG = "the change log"


def bytes_needed(command: WriteExtended) -> int:
    """Return the disk space needed to write a snapshot plus later writes from the change log.

    A result above the size limit (0 for none) is written a second time, without its history.
    """
    size = command.snapshot.size + command.order.size
    size_limit = command.order.largest
    return size + size_limit if 0 < size_limit < size else size


def write_extended(
    command: WriteExtended, sandbox: Path, raise_if_cancelled: Callable[[], None]
) -> SavedSnapshot:
    """Write a copy of the member's snapshot, extended by later writes that were backed up.

    The scheduler streams those writes from its change log.  Raises SandboxError and OSError.
    """
    request = command.order
    path = sandbox / command.path
    temporary = path.with_name(path.name + ".new")
    make_folder(path.parent)
    require_free_space(path.parent, bytes_needed(command))
    try:
        with closing(
            stream_from_scheduler(_CHANGE_LOG, request.url, request.seconds, request.idle_seconds)
        ) as blocks:
            revisions = decode_stream(
                request.cluster_id, _until_cancelled(raise_if_cancelled, blocks)
            )
            source = sandbox / command.snapshot.path
            keep_revision, to_apply = find_common_revision(source, revisions, request.revision)
            until = max(keep_revision, request.revision)
            result = rewrite(
                source,
                temporary,
                to_apply,
                until=until,
                keep=keep_revision,
                max_bytes=request.largest,
            )
        sync(temporary)
        move(temporary, path)
    except BadSegment as error:
        raise SandboxError(f"{_CHANGE_LOG} {error}") from None
    except MissingRevision as error:
        raise SandboxError(f"{_CHANGE_LOG} ends before revision {error.missing}") from None
    except NotReadable as error:
        raise SandboxError(f"{command.snapshot.path} cannot be read: {error}") from None
    finally:
        temporary.unlink(missing_ok=True)
    return evolve(
        command.snapshot,
        sha256=result.sha256,
        size=result.size,
        revision=result.revision,
        path=command.path,
    )


def _until_cancelled(
    raise_if_cancelled: Callable[[], None], blocks: Iterable[bytes]
) -> Iterator[bytes]:
    for block in blocks:
        raise_if_cancelled()
        yield block

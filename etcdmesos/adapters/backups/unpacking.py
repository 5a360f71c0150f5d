"""Turns a stored file back into plaintext.  It may be compressed, and then it may be encrypted."""

import contextlib
import math
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from etcdmesos.adapters.backups import age, compressed
from etcdmesos.adapters.http.client import BLOCK_BYTES
from etcdmesos.backups.manifest import Manifest


def unpack(
    blocks: Iterator[bytes],
    keys: age.PrivateKeys,
    name: str,
    max_bytes: float,
    recipients: Sequence[str] = (),
) -> Iterator[bytes]:
    """Return the plaintext of the file `name`.  It raises NoKey, and Undecodable past `max_bytes`.

    `recipients` are the public keys, if the file is known to be encrypted.
    """
    if recipients:
        blocks = age.decrypt(blocks, keys, name, recipients)
    else:
        blocks = age.decrypt_if_encrypted(blocks, keys, name)
    return compressed.decompress_if_compressed(blocks, max_bytes)


@contextlib.contextmanager
def in_plaintext(
    path: Path, keys: age.PrivateKeys, *, backup: Manifest | None = None, work_dir: str = ""
) -> Iterator[Path]:
    """Yield `path` if it is a plain snapshot, or else a plain copy in a private temporary folder.

    `backup` is the file's manifest, if it has one.  Raises NoKey, Undecodable and OSError.
    """
    recipients, max_bytes = (backup.public_keys, backup.size) if backup else ((), math.inf)
    with path.open("rb") as file:
        if not (recipients or file.peek().startswith((age.MAGIC, compressed.MAGIC))):
            yield path
            return
        blocks = iter(partial(file.read, BLOCK_BYTES), b"")
        with tempfile.TemporaryDirectory(prefix="etcd-mesos-", dir=work_dir or None) as folder:
            copy = Path(folder) / "snapshot.db"
            with copy.open("wb") as stream:
                stream.writelines(unpack(blocks, keys, str(path), max_bytes, recipients))
            yield copy

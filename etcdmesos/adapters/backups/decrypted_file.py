"""A snapshot file on this machine that may be encrypted, for programs that need it in plaintext."""

import contextlib
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.http.client import BLOCK_BYTES


@contextlib.contextmanager
def in_plaintext(
    path: Path, keys: age.PrivateKeys, *, recipients: Sequence[str] = (), work_dir: str = ""
) -> Iterator[Path]:
    """Yield `path` if it is not encrypted, or else a decrypted copy in a private temporary folder.

    `recipients` are the public keys in the backup's manifest, if it has one.  Raises NoKey,
    DecryptionFailed and OSError.
    """
    with path.open("rb") as file:
        if not recipients and file.read(len(age.MAGIC)) != age.MAGIC:
            yield path
            return
        file.seek(0)
        blocks = iter(partial(file.read, BLOCK_BYTES), b"")
        with tempfile.TemporaryDirectory(prefix="etcd-mesos-", dir=work_dir or None) as folder:
            copy = Path(folder) / "snapshot.db"
            with copy.open("wb") as stream:
                stream.writelines(age.decrypt(blocks, keys, str(path), recipients))
            yield copy

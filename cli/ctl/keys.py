"""What the commands that put keys back share: reading a snapshot, reaching the members, and
printing keys."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from etcdmesos.adapters.backups.age import NotDecrypted
from etcdmesos.adapters.backups.decrypted_file import in_plaintext
from etcdmesos.adapters.backups.rebuild import NotInSnapshot, move_back
from etcdmesos.adapters.backups.repository import named
from etcdmesos.adapters.certificates.identity import IdentityProvider, of_files
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.snapshot import SnapshotHash
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.secret_file import read_user
from etcdmesos.backups.keys import MOST_NAMED, Names, Progress, shown
from etcdmesos.backups.manifest import MANIFEST, is_name
from etcdmesos.backups.moment import END
from etcdmesos.backups.source import LATEST, SNAPSHOT_ALONE
from etcdmesos.cli import backup_flags
from etcdmesos.cli import flags as f
from etcdmesos.cli.logs import YELLOW
from etcdmesos.config.target import TargetConfig, private_keys
from etcdmesos.errors import BadUsage, EtcdMesosError

from . import target
from .client import AdminClient
from .output import Line, Output
from .status import serving_urls

Values = Mapping[str, Any]

ACCESS_FLAGS = (
    *target.READING_FLAGS,
    *backup_flags.SOURCE_FLAGS,
    f.Flag("etcd-credentials-file", f.text, "", "file with user:password for etcd authentication"),
    f.Flag("ca-cert-file", f.text, "", "the CA certificate, if the members use TLS"),
    f.Flag("cert-file", f.text, "", "a client certificate, as created by client-cert"),
    f.Flag("key-file", f.text, "", "the private key of -cert-file"),
)  # fmt: skip
"""Where the backups are, and how to reach etcd."""

ANSWER_SECONDS = 10.0
"""For one page or transaction."""
TELL_EVERY = 2.0
"""Seconds between two lines about the progress."""
BLOCK_BYTES = 1024 * 1024


class NotPutBack(EtcdMesosError):
    """It could not be done, or not all of it."""


class Teller:
    """Prints the progress at intervals."""

    def __init__(self, output: Output) -> None:
        self._output = output
        self._again = time.monotonic() + TELL_EVERY

    def __call__(self, outcome: Progress) -> None:
        if time.monotonic() < self._again:
            return
        self._again = time.monotonic() + TELL_EVERY
        self._output.note(f"{outcome.seen} keys so far, {outcome.done.total()} of them put back")


# Where the keys come from, and where they go


@contextmanager
def snapshot_file(client: AdminClient, values: Values, output: Output) -> Iterator[Path]:
    """The file to read: the one that was named, or a backup that is fetched; at the moment of -at,
    if there is one."""
    text = values["source"] or LATEST
    if (file := snapshot_named(text, values)) is not None:
        with local_snapshot(file, values) as plain, _moved_back(plain, values, output) as path:
            yield path
        return
    values, name = target.of_source(client, values, text)
    with target.with_advice(values):
        folder, plan = target.find(client, values, output, name, snapshot_alone=True, living=True)
        by_default = name == LATEST and not values.get("at")
        if by_default and plan.log.end().revision > plan.base.revision:
            output.note(SNAPSHOT_ALONE)
        with target.scratch_file(values) as path:
            target.write(folder, plan, path, values, output)
            yield path


def snapshot_named(text: str, values: Values) -> Path | None:
    """The file that `text` names; None if it means a backup in a cluster's folder."""
    if not text.startswith("file://"):
        return None
    path, last = named(text.removeprefix("file://")), text.rpartition("/")[2]
    if values.get("at") and is_name(path.stem) and path.with_suffix(MANIFEST).exists():
        return None
    return path if path.exists() or not (last == LATEST or is_name(last)) else None


@contextmanager
def _moved_back(snapshot: Path, values: Values, output: Output) -> Iterator[Path]:
    """`snapshot` at the revision of -at."""
    at = target.at_of(values, output)
    if at is None or at == END:
        yield snapshot
        return
    with target.scratch_file(values) as path:
        try:
            made = move_back(snapshot, path, at)
        except NotInSnapshot as error:
            raise NotPutBack(f"{values['source']} {error}") from None
        output.note(f"revision {made.revision}, from {values['source']}")
        yield path


@contextmanager
def local_snapshot(path: Path, values: Values) -> Iterator[Path]:
    """The snapshot at `path`, checked and in plaintext.  Raises BadUsage and NoKey."""
    keys = private_keys(f.to_config(TargetConfig, values))
    with ExitStack() as stack:
        try:
            plain = stack.enter_context(in_plaintext(path, keys, work_dir=values["work_dir"]))
        except NotDecrypted as error:
            raise BadUsage(f"file://{path}: {error}") from None
        except OSError as error:
            raise BadUsage(f"file://{error.filename or path}: {error.strerror}") from None
        check_snapshot(plain)
        yield plain


def check_snapshot(path: Path) -> None:
    """Raises BadUsage unless the file is a complete snapshot."""
    found = SnapshotHash()
    try:
        with path.open("rb") as file:
            while block := file.read(BLOCK_BYTES):
                found.take(block)
    except OSError as error:
        raise BadUsage(f"file://{path}: {error.strerror}") from None
    if not found.sound:
        raise BadUsage(f"file://{path}: the snapshot is incomplete or damaged: its hash is wrong")


def gateways(client: AdminClient, values: Values) -> Sequence[Gateway]:
    urls, tls_identity = serving_urls(client), _tls_identity(values)
    if tls_identity is None and urls[0].startswith("https:"):
        raise BadUsage("the members use TLS: set -ca-cert-file, -cert-file and -key-file")
    path, user = values["etcd_credentials_file"], None
    if path:
        read = partial(read_user, "etcd-credentials-file", path)
        user = EtcdUser(read, known=read())
    if tls_identity is not None:
        # On the way to TLS members take both, but some with 3.4 answer over TLS alone.
        urls = [*(re.sub("^http:", "https:", url) for url in urls), *urls]
    return [Gateway(url, ANSWER_SECONDS, user, tls_identity) for url in dict.fromkeys(urls)]


def _tls_identity(values: Values) -> IdentityProvider | None:
    given = [values[key] for key in ("ca_cert_file", "cert_file", "key_file")]
    if not any(given):
        return None
    if not all(given):
        raise BadUsage("-ca-cert-file, -cert-file and -key-file must be set together")
    return of_files(*given)


# Keys in the answer


def named_keys(names: Names, what: str, colour: str = YELLOW) -> Iterator[Line]:
    if not names.count:
        return
    yield Line(f"{what}: {names.count}", colour)
    for key in names.first[:MOST_NAMED]:
        yield Line(f"  {shown(key)}")
    if names.count > MOST_NAMED:
        yield Line(f"  … and {names.count - MOST_NAMED} more (-output=json)")

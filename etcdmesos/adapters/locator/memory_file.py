"""Keeps a proxy's memory of its cluster in a file.  The proxy also works without the file."""

import hashlib
import json
import secrets
from contextlib import suppress
from pathlib import Path
from typing import Any

from etcdmesos.locator.finder import LookupTarget
from etcdmesos.locator.hints import Generation
from etcdmesos.locator.memory import Memory
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.file_sync import make_folder, replacing, sync_if_possible

VERSION = 1

log = get_logger("etcdmesos.proxy")


class MemoryFile:
    """The file for one cluster at one master, which the proxies of that cluster may share.

    No method raises for a problem with the file.  Only the first problem is logged.
    """

    def __init__(self, folder: Path, master: str, target: LookupTarget) -> None:
        """Choose the file's name, and touch nothing.  `master` must not contain a password."""
        self._owner = [master, target.framework_name, target.cluster_name]
        self._path = folder / f"proxy-{target.framework_name}-{_digest(self._owner)}.json"
        self._stored: Memory | None = None
        self._has_warned = False

    def load(self) -> Memory | None:
        """Return the stored memory, or None if there is no usable one."""
        try:
            self._stored = _decode(self._path.read_bytes(), self._owner)
        except FileNotFoundError:
            pass
        except OSError as error:
            self._warn_of_access(error)
        except ValueError as error:
            remedy = "none: it is replaced when the cluster is found"
            self._warn("ignoring the remembered cluster", str(error), remedy)
        return self._stored

    def save(self, memory: Memory | None) -> None:
        """Store `memory` if it has changed.  None deletes the file."""
        if memory == self._stored:
            return
        try:
            if memory is None:
                self._path.unlink(missing_ok=True)
            else:
                self._replace(_encode(memory, self._owner))
            sync_if_possible(self._path.parent)
            self._stored = memory
        except OSError as error:
            self._warn_of_access(error)
            # The file may name a former cluster now.  A full disk still allows its deletion.
            with suppress(OSError):
                self._path.unlink()
                self._stored = None

    def _replace(self, text: str) -> None:
        """Replace the file atomically, even if another proxy does so too.  Raises OSError."""
        make_folder(self._path.parent, 0o700)
        with replacing(self._path, suffix=f".{secrets.token_hex(4)}.new") as temporary:
            temporary.touch(0o600, exist_ok=False)
            temporary.write_text(text)

    def _warn_of_access(self, error: OSError) -> None:
        self._warn(
            "cannot remember the cluster: a restart needs the Mesos master",
            str(error.strerror),
            "set -data-dir to a folder that this user can read and write",
        )

    def _warn(self, message: str, why: str, remedy: str) -> None:
        if not self._has_warned:
            log.warning(message, extra={"file": str(self._path), "why": why, "remedy": remedy})
        self._has_warned = True


def _encode(memory: Memory, owner: list[str]) -> str:
    fields = {
        "version": VERSION,
        "owner": owner,
        "cluster_id": memory.cluster_id,
        "framework_id": memory.generation.framework_id,
        "generation": memory.generation.number,
        "admin_urls": memory.admin_urls,
        "client_urls": memory.client_urls,
        "client_url_by_id": dict(memory.client_url_by_id),
        "corrupt_member_ids": sorted(memory.corrupt_member_ids),
    }
    return json.dumps({**fields, "checksum": _digest(fields)}, indent=2) + "\n"


def _decode(data: bytes, owner: list[str]) -> Memory:
    """Return the memory in `data`.  Raises ValueError with the reason why it is unusable."""
    damaged = ValueError("the file is damaged")
    try:
        fields = json.loads(data)
        if fields["version"] > VERSION:
            raise ValueError("the file is from a newer release")
        if fields.pop("checksum") != _digest(fields):
            raise damaged
        if fields["owner"] != owner:
            raise ValueError("the file is for another master or name")
        return Memory(
            cluster_id=fields["cluster_id"],
            generation=Generation(fields["framework_id"], fields["generation"]),
            admin_urls=tuple(fields["admin_urls"]),
            client_urls=tuple(fields["client_urls"]),
            client_url_by_id=fields["client_url_by_id"],
            corrupt_member_ids=frozenset(fields["corrupt_member_ids"]),
        )
    except json.JSONDecodeError, UnicodeError, KeyError, TypeError, RecursionError:
        raise damaged from None


def _digest(value: Any) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]

"""The admin token that a scheduler makes for itself, and that clients on its machine find.

A token ends with the machine and the socket that it is for, so a server that names the file of
another does not get its content.  It is valid for one process, so whoever takes the port later gets
nothing of value.
"""

import os
import socket
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import quote

from etcdmesos.adapters.admin_tokens import make_token
from etcdmesos.adapters.http.own_address import address_towards
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.members import bracket_ipv6
from etcdmesos.statemachine.file_sync import make_folder


class OwnToken(dict[str, str]):
    """The tokens of a scheduler without -admin-token-file: one, once its port is open."""

    place: dict[str, str] | None = None
    """The token's `file`, and the `host` that has it."""

    def create(self, folder: str, ip: str, port: int, resources: ExitStack) -> None:
        """Keep a new token in `folder`, or else in a temporary one, until `resources` is closed."""
        with suppress(OSError):  # a read-only home must not keep a cluster without its scheduler
            if folder:
                return self._store(folder, _suffix(ip, port), resources)
        folder = resources.enter_context(tempfile.TemporaryDirectory(prefix="etcd-mesos-"))
        return self._store(folder, _suffix(ip, port), resources)

    def _store(self, folder: str, suffix: str, resources: ExitStack) -> None:
        path = Path(folder, f"admin-token{suffix}").absolute()
        make_folder(path.parent, 0o700)
        path.unlink(missing_ok=True)
        self[""] = make_token(path, suffix)
        resources.callback(path.unlink, missing_ok=True)
        self.place = {"file": str(path), "host": socket.gethostname()}


def read_own_token(path: str, ip: str, port: int) -> str:
    """Return the token in `path` if it was made on this machine for this address, or ""."""
    with suppress(OSError, ValueError, EtcdMesosError):
        if os.path.isfile(path):
            with open(path, encoding="ascii") as file:
                token = file.readline(256).strip()
            listeners = [ip]
            if ip.startswith("127.") or address_towards(f"{bracket_ipv6(ip)}:{port}") == ip:
                listeners += ["::"] if ":" in ip else ["::", "0.0.0.0"]  # noqa: S104
            if token.endswith(tuple(_suffix(listener, port) for listener in listeners)):
                return token
    return ""


def _suffix(ip: str, port: int) -> str:
    return f"@{quote(socket.gethostname(), safe='')}@{ip}@{port}"

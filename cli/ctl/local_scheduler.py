"""Finds this machine's scheduler for a command that has neither -admin nor -config.

A scheduler listens on its address towards the master, which is seldom the default of -admin.  Only
its address and its CA are used, never its -admin-token-file: a command that was meant for a trial
cluster must not change a production cluster.
"""

import os
import re
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from etcdmesos.cli.logs import print_stderr
from etcdmesos.cli.settings import FlagValues
from etcdmesos.errors import EtcdMesosError

lazy from .file_settings import local_connection


@contextmanager
def using_local_scheduler(values: FlagValues, etc: Path = Path("/etc")) -> Iterator[None]:
    """Fill the unset connection flags from the scheduler that is configured on this machine.

    If the block's error blames a CA file that the user has not set, say where it came from.
    """
    found = local_defaults(values["admin"], etc)
    used = {key: found[key] for key in found if key.replace("_", "-") not in values.settings}
    values.update(used)
    try:
        yield
    except EtcdMesosError as error:
        if "admin_ca_file" in used and "-admin-ca-file" in str(error):
            origin = f"this machine's settings in {etc} chose {used['admin_ca_file']}"
            error.args = (f"{error} ({origin}: set -admin={values['admin']} to ignore them)",)
        raise


def local_defaults(default_admin: str, etc: Path = Path("/etc")) -> dict[str, str]:
    """Return -admin and -admin-ca-file for the scheduler that is configured on this machine.

    Return {} if no scheduler or several are configured, or if the settings are unusable.  Also
    return {} if the scheduler has another address, but something listens at `default_admin`.
    """
    schedulers = list(_configured_schedulers(etc))
    if not schedulers:
        return {}
    try:
        if len(schedulers) > 1:
            raise EtcdMesosError(f"{etc} has the settings of several clusters")
        connection = local_connection(*schedulers[0])
    except EtcdMesosError as error:
        # This is no error, because some commands work without a scheduler.
        if not _is_listening(default_admin):
            print_stderr(f"warning: set -config or -admin to choose a scheduler: {error}")
        return {}
    if connection["admin"] != default_admin and _is_listening(default_admin):
        return {}
    if not os.access(connection["admin_ca_file"], os.R_OK):
        del connection["admin_ca_file"]
    return connection


def _configured_schedulers(etc: Path) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the -config and the variables of each scheduler, from `init` or the Debian package."""
    with suppress(OSError):
        for path in etc.glob("etcd-mesos/*/scheduler.yaml"):
            yield str(path), {}
    with suppress(OSError):
        text = (etc / "default/etcd-mesos").read_text(errors="replace")
        variables = dict(re.findall(r"^\s*(\w+)=(.*)", text, re.MULTILINE))
        if "ETCD_MESOS_MASTER" in variables:
            yield "", variables


def _is_listening(address: str) -> bool:
    host, _, port = address.rpartition(":")
    with suppress(OSError), socket.create_connection((host, int(port)), timeout=1.0):
        return True
    return False

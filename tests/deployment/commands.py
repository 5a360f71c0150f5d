"""Runs `init` and `check` as an operator does, and parses what they print."""

import contextlib
import io
import json
import os
import pwd
import re
import shlex

from etcdmesos.cli import ctl
from etcdmesos.errors import BadUsage, EtcdMesosError
from tests.support.waiting import LIMIT

CURRENT_USER_FLAG = f"-service-user={pwd.getpwuid(os.geteuid()).pw_name}"
"""A flag that keeps the tests independent of whether the account etcd-mesos exists."""


def init(folder, *flags, environment=None):
    """Return the output of a successful `init`."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        ctl.run(["init", str(folder), "-cluster-name=shop", *flags], environment or {})
    return output.getvalue()


def check(*flags):
    """Run `check`, and return its output lines by check name.

    Asserts that the command fails if and only if a check does.
    """
    failed = False
    with contextlib.redirect_stdout(io.StringIO()) as output:
        try:
            ctl.run(["check", *flags], {})
        except BadUsage:
            raise
        except EtcdMesosError:
            failed = True
    print(output.getvalue())
    lines = {line.split()[1]: line for line in output.getvalue().splitlines()}
    assert failed == bool(checks_with("FAILED", lines))
    return lines


def checks_with(outcome, lines):
    """Return the names of the checks in `lines` that have `outcome`."""
    return [name for name, line in lines.items() if line.startswith(outcome)]


def folder_contents(folder):
    """Return everything below `folder`, with the content of each file."""
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def command_of(unit):
    """Return the words of the systemd unit's ExecStart command."""
    return shlex.split(re.search("^ExecStart=(.*)", unit.read_text(), re.MULTILINE)[1])


def register_master(session, path, address):
    """Register a master in ZooKeeper, which the Mesos of these tests cannot do by itself."""
    host, port = address.split(":")
    info = json.dumps({"address": {"ip": host, "port": int(port)}}).encode()
    session.catch_up(wait_seconds=LIMIT)
    session.make_path(path)
    session.send_request(
        lambda client: client.create_async(f"{path}/json.info_", info, sequence=True)
    )


INIT_FLAGS = (
    "-master=zk://zk1:2181,zk2:2181/dc/mesos",
    "-backup-url=s3://backups/etcd",
    CURRENT_USER_FLAG,
)

"""One real Patroni with its PostgreSQL."""

import re
import sys
from contextlib import contextmanager

import yaml

from tests.apps.background import process
from tests.end_to_end.commands import execute, run
from tests.support.fetching import fetched
from tests.support.free_ports import free_port

SCOPE = "shop"
NOT_ROOT = ("unshare", "--map-user=65534", "--map-group=65534")
"""PostgreSQL does not run as root, which may be the only user in the tests' namespaces."""


class SqlError(Exception):
    pass


def programs(application):
    return fetched(application, otherwise=sys.exit)


def sql(nodes, statement, role="any"):
    """Run `statement` on the first of `nodes` that has `role`, and return its output."""
    hosts = ",".join(node.address for node in nodes)
    url = f"postgresql://postgres@{hosts}/postgres?target_session_attrs={role}"
    result = execute(programs("postgresql") / "psql", "-XAt", "-c", statement, url)
    if result.returncode:
        raise SqlError(result.stderr)
    return result.stdout.strip()


class Node:
    def __init__(self, folder, proxy):
        self.name = folder.name
        self.folder = folder
        self.log = folder / "log"
        self.address, self.api = (f"127.0.0.1:{free_port()}" for _ in range(2))
        self.proxy = proxy
        self.process = None

    def sql(self, statement):
        assert self.process.poll() is None, f"Patroni has exited: see {self.log}"
        return sql([self], statement)

    def will_log(self, pattern):
        """Return a condition that is true once new lines of the log match `pattern`."""
        start = len(self.log.read_text())
        return lambda: re.search(pattern, self.log.read_text()[start:], re.DOTALL)

    def patronictl(self, *arguments):
        return run(
            programs("patroni") / "patronictl", "-c", self.folder / "patroni.yaml", *arguments
        )

    def is_primary(self):
        return self.sql("SELECT pg_is_in_recovery()") == "f"

    def postmaster(self):
        return int((self.folder / "data" / "postmaster.pid").read_text().split()[0])


@contextmanager
def patroni(folder, proxy, login):
    """Start a node without waiting for it.  PostgreSQL runs until the namespaces are removed."""
    node = Node(folder, proxy)
    settings = {
        "scope": SCOPE,
        "name": node.name,
        "etcd3": {"host": proxy.address, "use_proxies": True, **login},
        "restapi": {"listen": node.api, "connect_address": node.api},
        "bootstrap": {"dcs": {"ttl": 30, "loop_wait": 10, "retry_timeout": 10}},
        "watchdog": {"mode": "off"},
        "postgresql": {
            "listen": node.address,
            "connect_address": node.address,
            "bin_dir": str(programs("postgresql")),
            "data_dir": str(folder / "data"),
            "pgpass": str(folder / "pgpass"),
            "parameters": {"unix_socket_directories": ""},
            "pg_hba": ["host all,replication all 127.0.0.1/32 trust"],
            "authentication": {
                "superuser": {"username": "postgres"},
                "replication": {"username": "replicator"},
            },
        },
    }
    folder.mkdir()
    (folder / "patroni.yaml").write_text(yaml.safe_dump(settings))
    command = [*NOT_ROOT, programs("patroni") / "patroni", "patroni.yaml"]
    with process(command, node.log) as node.process:
        yield node

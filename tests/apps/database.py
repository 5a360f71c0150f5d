"""A client of Patroni's PostgreSQL cluster, and checks against PostgreSQL and etcd."""

import json
from itertools import count

from tests.apps.background import Writes
from tests.apps.patroni import SCOPE, SqlError, sql
from tests.support import waiting

PREFIX = f"/service/{SCOPE}/"


def until(condition, what):
    return waiting.until(condition, what, 0.5, (SqlError,))


class Database:
    def __init__(self, nodes, etcd):
        self.nodes = nodes
        self.etcd = etcd
        self._markers = count(5000)
        self.wait_for_replica()
        self.sql("CREATE TABLE writes (number integer)")
        self.writes = Writes(self._insert, SqlError)

    def sql(self, statement):
        return sql(self.nodes, statement, "read-write")

    def primaries(self):
        return [node for node in self.nodes if node.is_primary()]

    def wait_for_replica(self):
        """Wait until Patroni itself reports a running primary and a streaming replica.

        Patroni ignores new settings while it starts PostgreSQL.
        """

        def streaming():
            members = [json.loads(m["value"]) for m in self.etcd.read(f"{PREFIX}members/").values()]
            states = {(member["state"], member.get("replication_state")) for member in members}
            return states == {("running", None), ("running", "streaming")}

        until(streaming, "a primary and a replica run")

    def switch_over(self):
        """Switch over to the replica, and return the former primary and the new primary."""
        [old] = self.primaries()
        [new] = (node for node in self.nodes if node is not old)
        old.patronictl("switchover", "--force", f"--candidate={new.name}")
        until(lambda: self.primaries() == [new], f"{new.name} is the primary")
        return old, new

    def state(self):
        """Return the values that a failover, a demotion or a restart of PostgreSQL would change."""
        return {
            "primaries": [node.name for node in self.primaries()],
            "timeline": self.sql("SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)"),
            "postmasters": [node.postmaster() for node in self.nodes],
        }

    def lock(self):
        """Return Patroni's leader key, with its lease and revisions."""
        return self.etcd.read(PREFIX).get("leader")

    def configure(self, **settings):
        """Change the settings in etcd, and wait until each node's watch has delivered them."""
        marker = str(next(self._markers))
        settings["postgresql"] = {"parameters": {"work_mem": marker}}
        self.etcd.write(f"{PREFIX}config", json.dumps(self._stored("config") | settings))
        query = "SELECT setting FROM pg_settings WHERE name = 'work_mem'"
        until(
            lambda: all(node.sql(query) == marker for node in self.nodes),
            "both nodes apply a setting from etcd",
        )

    def assert_working(self):
        """Assert that the original Patroni processes still read from etcd and write to it.

        The only primary must hold the lock, and both nodes must have every committed row.
        """
        self.writes.wait_for_more()
        self.wait_for_replica()
        position = int(self.sql("SELECT pg_current_wal_lsn() - '0/0'"))
        self.configure()
        until(lambda: self._stored("status")["optime"] >= position, "the primary writes to etcd")
        names = [node.name for node in self.primaries()]
        assert names == [self.lock()["value"].decode()], f"primaries: {names}, lock: {self.lock()}"
        rows = set(map(str, self.writes.acknowledged.copy()))
        until(
            lambda: all(rows.issubset(node.sql("TABLE writes").split()) for node in self.nodes),
            "both nodes have every committed row",
        )

    def _insert(self, number):
        self.sql(f"INSERT INTO writes VALUES ({number:d})")  # noqa: S608 - an integer

    def _stored(self, key):
        return json.loads(self.etcd.read(PREFIX)[key]["value"])

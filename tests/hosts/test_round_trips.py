"""What the delay between zones costs a command that reads many keys."""

import statistics
import time

from tests.hosts.layout import Role
from tests.hosts.ledger import call_etcd, encode
from tests.hosts.network import ROUND_TRIP_MS
from tests.hosts.shell import in_parallel, report

KEYS = 13_056
KEYS_PER_TRANSACTION = 128
RUNS = 3
PREFIX = "/orders/"


def test_a_dry_run_of_a_prefix_restore_works_from_every_schedulers_machine(cluster, bed):
    """The times are only printed, because they depend on the load of the real machine."""

    def put_keys(first):
        keys = [f"{PREFIX}{n:06}" for n in range(first, first + KEYS_PER_TRANSACTION)]
        puts = [{"request_put": {"key": encode(key), "value": encode(key)}} for key in keys]
        call_etcd(bed["app1"], "kv/txn", {"success": puts})

    def dry_run_seconds(node, round_trip):
        bed.network.set_round_trip(round_trip)
        started_at = time.monotonic()
        output = cluster.ctl(f"restore -at={revision - 1} -prefix={PREFIX} -dry-run", on=node)
        assert deleted in output
        return time.monotonic() - started_at

    in_parallel(put_keys, range(0, KEYS, KEYS_PER_TRANSACTION))
    cluster.ctl("backup now -wait")
    deleted = f"{PREFIX}{KEYS - 1:06}"
    response = call_etcd(bed["app1"], "kv/deleterange", {"key": encode(deleted)})
    revision = int(response["header"]["revision"])
    cluster.ctl("backup now -wait")
    for node in bed.with_role(Role.SCHEDULER):
        runs = [
            (dry_run_seconds(node, 0), dry_run_seconds(node, ROUND_TRIP_MS)) for _ in range(RUNS)
        ]
        near, far = map(statistics.median, zip(*runs, strict=True))
        report(
            f"FIGURE: on {node}, the dry run of {KEYS:,} keys takes {near:.1f} s without delay,"
            f" and {far:.1f} s at {ROUND_TRIP_MS} ms: {far / near:.1f} times as long"
        )

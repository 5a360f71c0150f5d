"""Keys that were deleted by mistake are restored in a running cluster."""

import json
import re
import time
from contextlib import closing
from http.client import HTTPConnection
from itertools import pairwise
from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.keys import KeyClient
from etcdmesos.backups.keys import Difference, Entry
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.errors import Refused
from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.commands import CTL, execute
from tests.end_to_end.json_api import call, keys, to_base64
from tests.end_to_end.proxies import Proxy, running_proxy, watching
from tests.end_to_end.reseeds import suspended
from tests.end_to_end.restores import cluster_with_keys
from tests.end_to_end.schedulers import FAST_PROBES, VERSION
from tests.end_to_end.stand import until
from tests.support.waiting import LIMIT

KEY_COUNT, BATCH_SIZE = 10_000, 100
MIDDLE_KEY = f"/orders/{KEY_COUNT // 2:05}"


def test_deleted_keys_can_be_restored_into_a_running_cluster(
    tmp_path: Path,
) -> None:
    """Half of the keys are deleted twice, while a client watches them through the proxy.

    `restore -prefix` puts them back, and the watch sees that.  `restore -over-living` replaces the
    whole cluster, and the watch gets a compaction error.  That restore is then undone.
    """
    flags = ("-agents=3", f"-backup-url=file://{tmp_path}/backups", FAST_PROBES)
    with (
        local_cluster(tmp_path, *flags) as cluster,
        running_proxy(cluster.stand.master, VERSION, f"-data-dir={tmp_path}/proxy") as proxy,
    ):
        write_orders(KeyClient([Gateway(url, LIMIT) for url in cluster.endpoints()]))
        until(lambda: cluster.stats()["backups"]["count"], "the first backup")
        # This writes the leased key /lock, whose value no output may show.
        take_lock(cluster.endpoints()[0], "former-secret")
        for url in cluster.endpoints():  # any member may give the backup
            assert keys(url, "/lock")
        output = cluster.ctl("backup", "now", "-wait")
        full_backup = output.splitlines()[-1].split(" ")[0]
        proxy.put("begun", "yes")
        with watching(proxy, tmp_path / "watch", "--prefix", "/orders/") as watch_log:
            until(
                lambda: b"/orders/seen" in watch_log.read_bytes() or not put_marker(proxy),
                "the watch has started",
            )
            delete_half(proxy)
            [folder] = (tmp_path / "backups").iterdir()
            output = cluster.ctl("restore", f"file://{folder}/latest", "-prefix=/orders/0")
            assert f"put back: {KEY_COUNT // 2} deleted keys, 0 changed keys" in output
            assert count_orders(proxy) == KEY_COUNT
            events = until(
                lambda: watched_event_counts(watch_log), "the watch has seen the keys return"
            )
            # These are the numbers of deletes and of puts.
            assert events == (KEY_COUNT // 2, KEY_COUNT // 2)

            delete_half(proxy)
            take_lock(cluster.endpoints()[0], "current-secret")
            dry_run = ("restore", full_backup, "-over-living", "-dry-run")
            refused = execute(CTL, *cluster.scheduler.access, *dry_run)
            preview = refused.stdout + refused.stderr
            assert refused.returncode == 1
            assert "an earlier value (a former holder may take over): 1\n  /lock" in preview
            assert "secret" not in preview
            assert "nothing would be done: 1 leased key would change" in preview
            result = cluster.ctl("restore", full_backup, "-over-living", "-without-leased", "-wait")
            assert "leases and their keys were left out" in result
            until(lambda: count_orders(proxy) == KEY_COUNT, "all keys are restored")
            assert keys(cluster.endpoints()[0], "/lock") == {}
            until(
                lambda: b"has been compacted" in watch_log.read_bytes(),
                "the watch gets a compaction error",
            )
        until(lambda: cluster.stats()["phase"] == "healthy", "the other members have joined")
        [undo] = re.findall("To undo this, run `(.*?)`", result)
        undone = cluster.ctl(*undo.split(), "-without-leased=false", "-wait")
        assert "at the end of the change log" in undone
        until(lambda: count_orders(proxy) == KEY_COUNT // 2, "the rollback is undone")
        assert keys(cluster.endpoints()[0], "/lock") == {"/lock": "current-secret"}


def test_a_restore_that_would_move_a_lock_needs_a_choice_by_every_route(tmp_path: Path) -> None:
    """/lock has another holder than in the backup.  In the end, that backup is restored with it."""
    with cluster_with_keys(tmp_path, "-change-log-interval=0", size=1) as cluster:
        [url], scheduler = cluster.endpoints(), cluster.scheduler
        take_lock(url, "former")
        backup = cluster.back_up()
        take_lock(url, "current")
        before, token = (
            cluster.stats()["cluster_id"],
            Path(scheduler.token_file).read_text().strip(),
        )

        def post(path: str, **fields: object) -> HTTPConnection:
            connection = HTTPConnection(scheduler.admin, timeout=LIMIT)
            body = json.dumps({"over_living": True, **fields})
            connection.request("POST", path, body, {"Authorization": f"Bearer {token}"})
            return connection

        command = ("restore", "-over-living", "-yes")
        refusals = [cluster.ctl(*command, *more, status=1) for more in ((), ("-older", "-wait"))]
        client = Client(ClientConfig(admin=scheduler.admin, token_file=scheduler.token_file))
        with pytest.raises(Refused) as raised:
            client.restore(over_living=True)
        refusals += [str(raised.value), client.dry_run.restore(over_living=True).refused]
        for path in ("/restore", "/v1/operations/restore"):
            with closing(post(path)) as connection:
                response = connection.getresponse()
                assert response.status == 409
                refusals.append(response.read().decode())
        for refusal in refusals:
            line = refusal.strip().splitlines()[-1]
            assert re.search("1 leased key would change: .*-leased=true.*-leased=false", line)
        with closing(post("/restore", without_leased=None)) as connection:
            assert connection.getresponse().status == 400

        # No lock would move now, but the operator gives up while the cluster's keys are read.
        unchanged = cluster.back_up()
        with suspended(cluster.etcd_pid("etcd-1")), closing(post("/restore", source=unchanged)):
            time.sleep(0.5)
        assert not client.dry_run.restore(unchanged, over_living=True).refused
        assert cluster.wait_until_healthy()["cluster_id"] == before
        assert f"requested restore (source {unchanged}" not in cluster.ctl("events")
        assert keys(url, "/lock") == {"/lock": "current"}

        cluster.ctl(*command, backup, "-without-leased=false", "-wait")
        url = cluster.wait_until_healthy()["members"][0]["clientURL"]
        assert keys(url, "/lock") == {"/lock": "former"}


def take_lock(url: str, holder: str) -> None:
    lease = call(url, "/v3/lease/grant", {"TTL": 3600})["ID"]
    call(url, "/v3/kv/put", {"key": to_base64("/lock"), "value": to_base64(holder), "lease": lease})


def write_orders(client: KeyClient) -> None:
    for first in range(0, KEY_COUNT, BATCH_SIZE):
        texts = [f"/orders/{n:05}".encode() for n in range(first, first + BATCH_SIZE)]
        wanted = [Difference(in_backup=Entry(key=t, value=t), in_cluster=None) for t in texts]
        assert client.put_back(wanted) == []


def put_marker(proxy: Proxy) -> float:
    """Write a key that is not counted, to find out whether the watch has started."""
    return proxy.put("/orders/seen", "yes")


def delete_half(proxy: Proxy) -> None:
    result = proxy.etcdctl("del", MIDDLE_KEY, f"/orders/{KEY_COUNT:05}")
    assert result.stdout.strip() == str(KEY_COUNT // 2), result.stderr


def count_orders(proxy: Proxy) -> int:
    """Return the number of order keys, or -1 if etcd does not respond."""
    arguments = ("get", "/orders/0", "/orders/:", "--count-only", "--write-out=fields")
    lines = proxy.etcdctl(*arguments).stdout.splitlines()
    return next((int(line.split(" : ")[1]) for line in lines if line.startswith('"Count"')), -1)


def watched_event_counts(watch_log: Path) -> tuple[int, int] | None:
    """Return the watch's numbers of deletes and puts, or None while events are missing."""
    lines = watch_log.read_text().splitlines()
    kinds = [kind for kind, key in pairwise(lines) if key.startswith("/orders/0")]
    counts = kinds.count("DELETE"), kinds.count("PUT")
    return counts if sum(counts) >= KEY_COUNT else None

"""Keys that were deleted by mistake are restored in a running cluster."""

import re
from itertools import pairwise
from pathlib import Path

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.keys import KeyClient
from etcdmesos.backups.keys import Difference, Entry
from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.json_api import call, keys, to_base64
from tests.end_to_end.proxies import Proxy, running_proxy, watching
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
            preview = cluster.ctl("restore", full_backup, "-over-living", "-dry-run")
            assert "an earlier value (a former holder may take over): 1\n  /lock" in preview
            assert "secret" not in preview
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
        assert "at the end of the change log" in cluster.ctl(*undo.split(), "-wait")
        until(lambda: count_orders(proxy) == KEY_COUNT // 2, "the rollback is undone")
        assert keys(cluster.endpoints()[0], "/lock") == {"/lock": "current-secret"}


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

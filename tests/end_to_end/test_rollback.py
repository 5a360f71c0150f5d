"""Keys that were deleted by mistake are restored in a running cluster."""

from __future__ import annotations

import re
from itertools import pairwise
from pathlib import Path

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.keys import KeyClient
from etcdmesos.backups.keys import Difference, Entry
from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.json_api import call, keys, to_base64
from tests.end_to_end.proxies import Proxy, proxy, watching
from tests.end_to_end.schedulers import PROBES, VERSION
from tests.end_to_end.stand import until
from tests.support.waiting import LIMIT

COUNT, AT_ONCE = 10_000, 100
HALF = f"/orders/{COUNT // 2:05}"


def test_deleted_keys_can_be_restored_into_a_running_cluster(
    tmp_path: Path,
) -> None:
    """An open watch sees the keys of the prefix return, and gets a compaction error after the
    rollback.

    The proxy's clients keep using the same address.
    """
    flags = ("-agents=3", f"-backup-url=file://{tmp_path}/backups", PROBES)
    with (
        local_cluster(tmp_path, *flags) as here,
        proxy(here.stand.master, VERSION, f"-data-dir={tmp_path}/proxy") as through,
    ):
        write(KeyClient([Gateway(url, LIMIT) for url in here.endpoints()]))
        until(lambda: here.stats()["backups"]["count"], "the first backup")
        take_lock(here.endpoints()[0], "former-secret")
        for url in here.endpoints():  # any member may give the backup
            assert keys(url, "/lock")
        said = here.ctl("backup", "now", "-wait")
        full = said.splitlines()[-1].split(" ")[0]
        through.put("begun", "yes")
        with watching(through, tmp_path / "watch", "--prefix", "/orders/") as seen:
            until(lambda: b"/orders/seen" in seen.read_bytes() or not put(through), "it watches")
            delete_half(through)
            [folder] = (tmp_path / "backups").iterdir()
            said = here.ctl("restore", f"file://{folder}/latest", "-prefix=/orders/0")
            assert f"put back: {COUNT // 2} deleted keys, 0 changed keys" in said
            assert count(through) == COUNT
            events = until(lambda: all_seen(seen), "the watch has seen all of them come back")
            assert events == (COUNT // 2, COUNT // 2)

            delete_half(through)
            take_lock(here.endpoints()[0], "current-secret")
            preview = here.ctl("restore", full, "-over-living", "-dry-run")
            assert "an earlier value (a former holder may take over): 1\n  /lock" in preview
            assert "secret" not in preview
            result = here.ctl("restore", full, "-over-living", "-without-leased", "-wait")
            assert "leases and their keys were left out" in result
            until(lambda: count(through) == COUNT, "all keys are there")
            assert keys(here.endpoints()[0], "/lock") == {}
            until(lambda: b"has been compacted" in seen.read_bytes(), "the watch is told")
        until(lambda: here.stats()["phase"] == "healthy", "the others have joined")
        [undo] = re.findall("To undo this, run `(.*?)`", result)
        assert "at the end of the change log" in here.ctl(*undo.split(), "-wait")
        until(lambda: count(through) == COUNT // 2, "all is as it was before")
        assert keys(here.endpoints()[0], "/lock") == {"/lock": "current-secret"}


def take_lock(url: str, holder: str) -> None:
    lease = call(url, "/v3/lease/grant", {"TTL": 3600})["ID"]
    call(url, "/v3/kv/put", {"key": to_base64("/lock"), "value": to_base64(holder), "lease": lease})


def write(keys: KeyClient) -> None:
    for first in range(0, COUNT, AT_ONCE):
        texts = [f"/orders/{n:05}".encode() for n in range(first, first + AT_ONCE)]
        wanted = [Difference(in_backup=Entry(key=t, value=t), in_cluster=None) for t in texts]
        assert keys.put_back(wanted) == []


def put(through: Proxy) -> float:
    """Write a key that is not counted, to find out whether the watch has started."""
    return through.put("/orders/seen", "yes")


def delete_half(through: Proxy) -> None:
    done = through.etcdctl("del", HALF, f"/orders/{COUNT:05}")
    assert done.stdout.strip() == str(COUNT // 2), done.stderr


def count(through: Proxy) -> int:
    """Return the number of order keys, or -1 if etcd does not respond."""
    asked = ("get", "/orders/0", "/orders/:", "--count-only", "--write-out=fields")
    lines = through.etcdctl(*asked).stdout.splitlines()
    return next((int(line.split(" : ")[1]) for line in lines if line.startswith('"Count"')), -1)


def all_seen(seen: Path) -> tuple[int, int] | None:
    """Return the watch's numbers of deletes and puts, or None while events are missing."""
    lines = seen.read_text().splitlines()
    of = [kind for kind, key in pairwise(lines) if key.startswith("/orders/0")]
    found = of.count("DELETE"), of.count("PUT")
    return found if sum(found) >= COUNT else None

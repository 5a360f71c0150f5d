"""etcd's quota is reached, and one command lets clients write again."""

from __future__ import annotations

import signal
import subprocess
from pathlib import Path

import pytest

from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.commands import CTL, attempt
from tests.end_to_end.credentials import CHEAP_LOGINS, ROOT, user_flag
from tests.end_to_end.json_api import put
from tests.end_to_end.reseeds import status
from tests.end_to_end.schedulers import PROBES, SLOW_POLL_SECONDS, healthy, names, stand
from tests.end_to_end.stand import etcd_process, get, on_each_etcd, until
from tests.support.real_etcd import PATIENT, binary, enable_users, etcdctl

SIZE = 3
QUOTA = 4_000_000


def fill(version: str, endpoints: str, user: str) -> None:
    """Overwrite a key with 1 MB until etcd rejects the write and has raised the NOSPACE alarm.

    A member that briefly has no leader rejects the write without raising the alarm.
    """
    command = [str(binary(version, "etcdctl")), f"--endpoints={endpoints}", f"--user={user}"]

    def etcdctl(*words: str, given: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*command, *PATIENT, *words],
            input=given,
            capture_output=True,
            text=True,
            env={"ETCDCTL_API": "3"},
            check=False,
        )

    def full() -> bool:
        refused = "space exceeded" in etcdctl("put", "key", given="x" * 1_000_000).stderr
        return refused and "NOSPACE" in etcdctl("alarm", "list").stdout

    until(full, "etcd is full", 0)


@on_each_etcd
def test_defrag_clears_nospace_so_that_clients_can_write_again(
    version: str, tmp_path: Path
) -> None:
    """Authentication is on, and members compact automatically.

    Every member frees space, the leader last, and none is restarted.
    """
    with local_cluster(
        tmp_path,
        f"-agents={SIZE}",
        f"-etcd-option=quota-backend-bytes={QUOTA}",
        user_flag(tmp_path),
        CHEAP_LOGINS,
        PROBES,
        version=version,
    ) as here:
        admin = here.scheduler.admin
        members = here.stats()["members"]
        processes = [etcd_process(tmp_path, member["name"]) for member in members]
        for pid in processes:
            said = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
            assert "--auto-compaction-retention=1h" in said
        endpoints = ",".join(member["clientURL"] for member in members)
        enable_users(version, endpoints, ROOT)
        fill(version, endpoints, ROOT)
        until(lambda: "etcd-mesos-ctl defrag" in here.stats()["why"], "it is said what to do")
        assert get(admin, "/healthz")[0] == 500

        def last() -> str:
            """Return the leader if the dry run puts it last, else "": the leader may change."""
            leader: str = here.stats()["leader"]
            said = here.ctl("defrag", "-dry-run")
            return leader if f"{leader} (the leader, so it comes last)" in said else ""

        def defragmented() -> tuple[str, str] | None:
            leader = until(last, "the leader would be the last")
            done = attempt(CTL, *here.scheduler.access, "defrag")
            return (leader, done.stdout) if done else None

        leader, said = until(defragmented, "defrag is accepted")
        _cluster, _accepted, *freed, outcome = said.splitlines()
        assert [line.split()[1] for line in freed] == ["freed"] * SIZE
        assert freed[-1].startswith(leader)
        assert "NOSPACE is disarmed" in outcome
        etcdctl(version, endpoints, "put", "key", "small", user=ROOT)
        until(lambda: get(admin, "/healthz")[0] == 200, "it is well")
        assert [etcd_process(tmp_path, member["name"]) for member in members] == processes


@on_each_etcd
def test_auto_defrag_reclaims_free_pages_before_the_quota_is_reached(
    version: str, tmp_path: Path
) -> None:
    """The warning comes first.  Once a compaction leaves free pages, -auto-defrag reclaims them.
    No write is refused, and the remaining history can still be read."""
    quota = 16 * 1024 * 1024
    with local_cluster(
        tmp_path,
        f"-agents={SIZE}",
        f"-etcd-option=quota-backend-bytes={quota}",
        "-auto-defrag",
        PROBES,
        version=version,
    ) as here:
        admin = here.scheduler.admin
        url = here.endpoints()[0]

        def warned() -> list[str]:
            return [f["member"] for f in here.stats()["findings"] if f["name"] == "near_quota"]

        def smallest() -> int:
            return min(int(status(url)["dbSize"]) for url in here.urls.values())

        while smallest() < 0.82 * quota:
            put(url, "large", "x" * 100_000)
        until(lambda: len(warned()) == SIZE, "every member is reported")
        assert "% of its quota of 16.0 MiB" in here.ctl("status")
        metrics = get(admin, "/metrics")[1]
        assert f'etcd_mesos_findings{{name="near_quota"}} {SIZE}.0' in metrics
        assert metrics.count("etcd_mesos_member_db_quota_bytes{") == SIZE
        assert here.stats()["defrag"] is None

        old = put(url, "key", "old")
        put(url, "key", "new")
        here.etcdctl("compact", "--physical", str(old))
        # etcd counts pages as free only after later writes.
        until(
            lambda: here.etcdctl("put", "other", "") and not warned(),
            "the space is reclaimed",
            SLOW_POLL_SECONDS,
        )
        until(lambda: not here.stats()["defrag"]["under_way"], "the run has finished")
        run = here.stats()["defrag"]
        assert (len(run["done"]), run["failed"]) == (SIZE, False)
        assert "old" in here.etcdctl("get", "key", f"--rev={old}")


@pytest.mark.long
def test_no_member_is_launched_with_a_quota_below_the_database_size(tmp_path: Path) -> None:
    """Such a member would raise NOSPACE and stop writes on the whole cluster."""
    with stand(tmp_path) as here:
        first = here.scheduler()
        endpoints = [member["clientURL"] for member in healthy(first)["members"]]
        first.daemon.end(signal.SIGTERM)
        second = here.scheduler("-etcd-option=quota-backend-bytes=10000")
        until(lambda: "quota_too_small" in second.reasons(), "it is said before anybody is missing")
        here.end_member("etcd-2")
        until(lambda: names(second) == ["etcd-1", "etcd-3"], "the dead one is removed")
        until(lambda: "waiting_for_larger_quota" in second.reasons(), "nobody takes its place")
        etcdctl("3.5.30", endpoints[0], "put", "key", "value")
        # No new member was created.  etcd-2 may have been restarted, which keeps its former quota.
        assert here.record()["next_member"] == SIZE + 1
        second.daemon.end(signal.SIGTERM)
        third = here.scheduler()
        assert healthy(third)["findings"] == []

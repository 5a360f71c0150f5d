"""etcd's quota is reached, and one command lets clients write again."""

import subprocess
from pathlib import Path

import pytest

from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.commands import CTL, try_run
from tests.end_to_end.credentials import CHEAP_LOGINS, ROOT, token_flag, user_flag
from tests.end_to_end.json_api import put
from tests.end_to_end.reseeds import etcd_status
from tests.end_to_end.schedulers import (
    FAST_PROBES,
    SLOW_POLL_SECONDS,
    member_names,
    running_stand,
    wait_until_healthy,
)
from tests.end_to_end.stand import etcd_process, get, on_each_etcd, until
from tests.support.real_etcd import ETCDCTL_TIMEOUT_FLAGS, binary, enable_users, etcdctl

SIZE = 3
QUOTA = 4_000_000


def fill_until_nospace(version: str, endpoints: str, user: str) -> None:
    """Overwrite a key with 1 MB until etcd rejects the write and has raised the NOSPACE alarm.

    A member that briefly has no leader rejects the write without raising the alarm.
    """
    command = [str(binary(version, "etcdctl")), f"--endpoints={endpoints}", f"--user={user}"]

    def etcdctl(*arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*command, *ETCDCTL_TIMEOUT_FLAGS, *arguments],
            input=stdin,
            capture_output=True,
            text=True,
            env={"ETCDCTL_API": "3"},
            check=False,
        )

    def write_until_full() -> bool:
        refused = "space exceeded" in etcdctl("put", "key", stdin="x" * 1_000_000).stderr
        return refused and "NOSPACE" in etcdctl("alarm", "list").stdout

    until(write_until_full, "etcd is full", 0)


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
        FAST_PROBES,
        version=version,
    ) as cluster:
        admin = cluster.scheduler.admin
        members = cluster.stats()["members"]
        pids = [etcd_process(tmp_path, member["name"]) for member in members]
        for pid in pids:
            command_line = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
            assert "--auto-compaction-retention=1h" in command_line
        endpoints = ",".join(member["clientURL"] for member in members)
        enable_users(version, endpoints, ROOT)
        fill_until_nospace(version, endpoints, ROOT)
        until(
            lambda: "etcd-mesos-ctl defrag" in cluster.stats()["why"], "the status suggests defrag"
        )
        assert get(admin, "/healthz")[0] == 500

        def leader_if_last() -> str:
            """Return the leader if the dry run puts it last, else "": the leader may change."""
            leader: str = cluster.stats()["leader"]
            output = cluster.ctl("defrag", "-dry-run")
            return leader if f"{leader} (the leader, so it comes last)" in output else ""

        def try_defrag() -> tuple[str, str] | None:
            leader = until(leader_if_last, "the dry run puts the leader last")
            result = try_run(CTL, *cluster.scheduler.access, "defrag")
            return (leader, result.stdout) if result else None

        leader, output = until(try_defrag, "defrag is accepted")
        # Between two opening lines and the outcome, each member has a line "NAME freed ...".
        _cluster, _accepted, *freed, outcome = output.splitlines()
        assert [line.split()[1] for line in freed] == ["freed"] * SIZE
        assert freed[-1].startswith(leader)
        assert "NOSPACE is disarmed" in outcome
        etcdctl(version, endpoints, "put", "key", "small", user=ROOT)
        until(lambda: get(admin, "/healthz")[0] == 200, "the cluster is healthy")
        assert [etcd_process(tmp_path, member["name"]) for member in members] == pids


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
        FAST_PROBES,
        version=version,
    ) as cluster:
        admin = cluster.scheduler.admin
        url = cluster.endpoints()[0]

        def members_near_quota() -> list[str]:
            return [f["member"] for f in cluster.stats()["findings"] if f["name"] == "near_quota"]

        def smallest_database_size() -> int:
            return min(int(etcd_status(url)["dbSize"]) for url in cluster.urls.values())

        # Fill the databases until they are large enough for the near_quota warning.
        while smallest_database_size() < 0.82 * quota:
            put(url, "large", "x" * 100_000)
        until(lambda: len(members_near_quota()) == SIZE, "every member is reported")
        assert "% of its quota of 16.0 MiB" in cluster.ctl("status")
        metrics = get(admin, "/metrics")[1]
        assert f'etcd_mesos_findings{{name="near_quota"}} {SIZE}.0' in metrics
        assert metrics.count("etcd_mesos_member_db_quota_bytes{") == SIZE
        # No defragmentation has started, because nothing is compacted and so no space is free.
        assert cluster.stats()["defrag"] is None

        old = put(url, "key", "old")
        put(url, "key", "new")
        cluster.etcdctl("compact", "--physical", str(old))
        # etcd counts pages as free only after later writes.
        until(
            lambda: cluster.etcdctl("put", "other", "") and not members_near_quota(),
            "the space is reclaimed",
            SLOW_POLL_SECONDS,
        )
        until(lambda: not cluster.stats()["defrag"]["under_way"], "the run has finished")
        run = cluster.stats()["defrag"]
        assert (len(run["done"]), run["failed"]) == (SIZE, False)
        assert "old" in cluster.etcdctl("get", "key", f"--rev={old}")


@pytest.mark.long
def test_no_member_is_launched_with_a_quota_below_the_database_size(tmp_path: Path) -> None:
    """A member with too small a quota would raise NOSPACE and stop writes on the whole cluster.

    The database outgrows a new quota that no rollout has given to the members yet.
    """
    with running_stand(tmp_path) as stand:
        scheduler = stand.start_scheduler(token_flag(tmp_path))
        endpoints = [member["clientURL"] for member in wait_until_healthy(scheduler)["members"]]
        set_quota = ("config", "set", "etcd-option=quota-backend-bytes=10000")
        assert "quota" in scheduler.ctl(*set_quota, status=1)
        scheduler.ctl("config", "set", f"etcd-option=quota-backend-bytes={QUOTA}")
        for _ in range(5):
            put(endpoints[0], "large", "x" * (QUOTA // 4))
        until(lambda: "quota_too_small" in scheduler.reasons(), "the quota is reported")
        stand.destroy_member("etcd-2")
        until(lambda: member_names(scheduler) == ["etcd-1", "etcd-3"], "the dead member is removed")
        until(lambda: "waiting_for_larger_quota" in scheduler.reasons(), "the replacement waits")
        etcdctl("3.5.30", endpoints[0], "put", "key", "value")
        # No new member was created.  etcd-2 may have been restarted, which keeps its former quota.
        assert stand.record()["next_member"] == SIZE + 1
        scheduler.ctl("config", "unset", "etcd-option")
        assert wait_until_healthy(scheduler)["findings"] == []

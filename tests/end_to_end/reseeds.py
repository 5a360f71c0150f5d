"""Helpers that cause a quorum loss, and check the cluster after a reseed."""

import os
import signal
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.json_api import call, put
from tests.end_to_end.schedulers import SLOW_POLL_SECONDS
from tests.end_to_end.stand import until
from tests.end_to_end.writer import lost_revisions
from tests.support.real_etcd import etcdctl

RESEED_TIMEOUT = 5.0
"""The shortest -reseed-timeout that a scheduler accepts."""
QUICK_RESEED = f"-reseed-timeout={RESEED_TIMEOUT:g}"
SHORT_AGENT_TIMEOUT = ("-agent-ping-timeout-seconds=0.5",)
"""Flags with which Mesos marks a silent agent unreachable after five pings of 0.5 s."""


def reseed_stage(cluster: RealCluster) -> str:
    """Return the reseed's stage in the record, or "" if no reseed is in progress."""
    reseed = cluster.stand.record()["reseed"]
    return "" if reseed is None else reseed["stage"]


def wait_for_reseed(cluster: RealCluster) -> dict[str, Any]:
    """Wait for a reseed, and check and return its report."""
    report = until(
        lambda: cluster.stats().get("reseeds"), "the cluster is reseeded", SLOW_POLL_SECONDS
    )[-1]
    assert cluster.stats()["cluster_id"] != ""
    assert report["generation"] == cluster.stats()["generation"] > cluster.first_generation
    assert report["highest_revision"] >= report["revision"]
    assert f"after revision {report['revision']} may be missing" in report["text"]
    return report


def assert_reseed_guarantees(cluster: RealCluster, report: Mapping[str, Any]) -> list[int]:
    """Assert that only writes after the seed's revision were lost, and return their revisions.

    The seed must also accept a write.  That write's revision must exceed all earlier ones.
    """
    url = cluster.members()[report["member"]]["clientURL"]
    first_new_revision = put(url, "first", "write")
    lost = lost_revisions(cluster.writers, url)
    assert all(revision > report["revision"] for revision in lost), lost
    assert len(lost) <= max(0, highest_acknowledged_revision(cluster) - report["revision"])
    assert first_new_revision > highest_acknowledged_revision(cluster)
    return lost


def highest_acknowledged_revision(cluster: RealCluster) -> int:
    return max(write.revision for writer in cluster.writers for write in writer.acknowledged)


@contextmanager
def suspended(*pids: int) -> Iterator[None]:
    """Suspend the processes during the block, then resume those that still exist."""
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)


class EtcdStartGate:
    """Wraps a member's etcd binary, so that each start blocks until `allow_one_start` is called."""

    def __init__(self, sandbox: Path, *, blocks_copies: bool = True) -> None:
        """Install the wrapper.  Without `blocks_copies`, a start on a copy is not blocked."""
        self._ticket = sandbox / "ticket"
        (sandbox / "etcd").rename(sandbox / "etcd-itself")
        bypass = 'case "$*" in *--force-new-cluster*) exec ./etcd-itself "$@" ;; esac'
        script = (
            f"#!/bin/sh\n{'' if blocks_copies else bypass}\n"
            "until mv ticket used 2>/dev/null; do sleep 0.05; done\n"
            'exec ./etcd-itself "$@"\n'
        )
        (sandbox / "etcd").write_text(script)
        (sandbox / "etcd").chmod(0o755)

    def allow_one_start(self) -> None:
        self._ticket.touch()


def transfer_leadership(cluster: RealCluster, name: str) -> None:
    """Make the member `name` the leader, and wait until it reports that."""
    urls = {member["name"]: member["clientURL"] for member in cluster.members().values()}
    response = etcd_status(urls[name])
    member = response["header"]["member_id"]
    for url in urls.values():
        if etcd_status(url)["header"]["member_id"] == response["leader"] != member:
            etcdctl(cluster.version, url, "move-leader", f"{int(member):x}")
    until(lambda: etcd_status(urls[name])["leader"] == member, f"{name} leads")


def etcd_status(client_url: str) -> dict[str, Any]:
    return call(client_url, "/v3/maintenance/status", {})

"""Reseeds during network partitions, in which unreachable members may still be serving."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from tests.end_to_end.clusters import Cluster, cluster
from tests.end_to_end.commands import execute
from tests.end_to_end.networks import PortForwarder, move_to_network, other_network
from tests.end_to_end.reseeds import (
    QUICK_RESEED,
    SHORT_AGENT_TIMEOUT,
    TIMEOUT,
    check_reseed_guarantees,
    highest_acknowledged,
    reseed_stage,
    status,
    stopped,
    wait_for_reseed,
)
from tests.end_to_end.stand import running, until
from tests.end_to_end.writer import Write, Writer, lost_revisions
from tests.support.real_etcd import PATIENCE, binary, timeouts

pytestmark = pytest.mark.long

PARTED = ("etcd-1", "etcd-2")


def test_only_the_timeout_policy_reseeds_while_the_majority_is_partitioned_away(
    tmp_path: Path,
) -> None:
    """The policy `proven` starts no reseed.

    The policy `timeout` does, and warns of a second cluster.  That cluster is stopped when it
    returns, and its writes are reported as missing.
    """
    with (
        other_network() as elsewhere,
        cluster(tmp_path, QUICK_RESEED, *PROVEN, mesos=SHORT_AGENT_TIMEOUT) as here,
    ):
        hosts = {name: here.members()[name]["hostname"] for name in PARTED}
        survivor = here.etcd("etcd-3")
        with here.writing():
            for name, agent in hosts.items():
                here.stand.inject("agent/lose", agent=agent)
                move_to_network(here.sandbox(name), elsewhere)
            here.kill_etcds(*PARTED)
            until(
                lambda: "second_cluster_possible" in here.scheduler.reasons(),
                "the policy holds it back",
            )
        old = Writer((), name="old")
        here.writers.append(old)
        until(lambda: put_elsewhere(here, elsewhere, old), "the majority serves")

        time.sleep(2 * TIMEOUT)
        assert "second_cluster_possible" in here.scheduler.reasons()
        assert (reseed_stage(here), here.stats()["generation"]) == ("", here.first_generation)
        assert here.etcd("etcd-3") == survivor

        here.restart_scheduler("-reseed-policy=timeout")
        began = time.monotonic()
        until(lambda: "second_cluster_possible" in here.scheduler.reasons(), "the policy stays")
        here.ctl("acknowledge", "protection")
        told = wait_for_reseed(here)
        assert time.monotonic() - began >= TIMEOUT
        assert not told["proven"]
        assert "A second cluster may have served" in told["text"]
        assert put_elsewhere(here, elsewhere, old)
        processes = [here.etcd(name) for name in PARTED]
        for agent in hosts.values():
            here.stand.inject("agent/return", agent=agent)
        until(lambda: not any(map(running, processes)), "the old members are stopped")
        assert not put_elsewhere(here, elsewhere, old, seconds=2)
        missing = check_reseed_guarantees(here, told)
        assert {write.revision for write in old.acknowledged} <= set(missing)


PROVEN = ("-reseed-policy=proven",)


def put_elsewhere(
    here: Cluster, elsewhere: tuple[str, ...], old: Writer, seconds: float = PATIENCE
) -> bool:
    """Write to the partitioned members, and return whether they acknowledged the write."""
    key = f"{old.prefix}{len(old.acknowledged)}"
    etcdctl = str(binary(here.version, "etcdctl"))
    endpoints = ",".join(here.urls[name] for name in PARTED)
    command = (etcdctl, f"--endpoints={endpoints}", *timeouts(seconds), "put", key, key, "-w=json")
    done = execute(*elsewhere, *command)
    if done.returncode == 0:
        revision = json.loads(done.stdout)["header"]["revision"]
        old.acknowledged.append(Write(revision, time.time(), key))
    return done.returncode == 0


def test_an_executor_that_does_not_confirm_stopping_etcd_is_shut_down(tmp_path: Path) -> None:
    """Its member has the newest data, so it is restarted and becomes the seed."""
    with cluster(tmp_path, QUICK_RESEED, size=5) as here:
        with here.writing("etcd-1", "etcd-2", "etcd-3", "etcd-5") as writer:
            deaf = [here.executor("etcd-5"), here.etcd("etcd-5")]
            with stopped(here.etcd("etcd-4")):
                least = highest_acknowledged(here) + 20
                until(lambda: here.stats()["highest_revision"] > least, "etcd-4 is behind")
                # The other three are a quorum, and could acknowledge writes that etcd-5 never gets.
                writer.stop()
                url, last = here.urls["etcd-5"], highest_acknowledged(here)
                until(lambda: int(status(url)["header"]["revision"]) >= last, "etcd-5 has them all")
                with stopped(*deaf):
                    here.destroy("etcd-1", "etcd-2", "etcd-3")
                    until(lambda: "etcd-5" in here.about("waiting_for_hold"), "it is waited for")
                    until(lambda: not any(map(running, deaf)), "it is ended by force")
        # The first attempt is abandoned, because etcd-4 is older.
        until(lambda: "reseed_backoff" in here.scheduler.reasons(), "etcd-5 is restarted")
        until(lambda: reseed_stage(here) or here.stats()["cluster_reseeds"], "the next attempt")
        told = wait_for_reseed(here)
        assert told["member"] == "etcd-5"
        assert check_reseed_guarantees(here, told) == []
        assert "etcd-4" not in here.members()


def test_a_scheduler_cut_off_from_four_of_five_members_does_not_reseed(tmp_path: Path) -> None:
    """Mesos cannot reach the four either, but the fifth member reports a leader.

    So no member is held, and the cluster is healthy again when the partition heals.
    """
    with (
        other_network() as elsewhere,
        cluster(tmp_path, QUICK_RESEED, size=5, mesos=SHORT_AGENT_TIMEOUT) as here,
    ):
        doors = PortForwarder(elsewhere)
        before = here.members()
        addresses = {name: url.removeprefix("http://") for name, url in here.urls.items()}
        pids = here.stand.etcds(*before)
        cut = list(before)[:4]
        for address in (here.stand.master, *addresses.values()):
            doors.inward(address)
        here.restart_scheduler(prefix=elsewhere)
        doors.outward(here.scheduler.admin)
        try:
            here.healthy()
            for name in cut:
                doors.shut(addresses[name])
            until(lambda: "not_serving" in here.scheduler.reasons(), "it reaches one of five")
            for name in cut:
                here.stand.inject("agent/lose", agent=before[name]["hostname"])
            until(lambda: "etcd-4" in here.about("member_unreachable"), "Mesos does not reach them")
            with here.writing():
                time.sleep(2 * TIMEOUT)
            said = here.stats()
            assert (reseed_stage(here), said["quorum_lost_at"], said["generation"]) == ("", "", 1)
            for name in cut:
                here.stand.inject("agent/return", agent=before[name]["hostname"])
            # Reconnect Mesos first.  Once the scheduler sees a quorum again, it replaces members
            # that Mesos cannot reach.
            until(
                lambda: "member_unreachable" not in here.scheduler.reasons(), "Mesos reaches them"
            )
            for name in cut:
                doors.inward(addresses[name])
            here.healthy()
        finally:
            doors.shut_all()
        assert here.stand.etcds(*before) == pids
        assert lost_revisions(here.writers, here.urls["etcd-1"]) == []

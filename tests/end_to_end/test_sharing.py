"""Several clusters, and agents of all kinds, on one Apache Mesos that allocates once a second."""

import json
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.end_to_end.schedulers import (
    SchedulerProcess,
    Stand,
    member_names,
    stand_on_master,
    wait_until_healthy,
)
from tests.end_to_end.stand import get, until
from tests.local_mesos.embedded.scheduler import get_json, post_json
from tests.support.free_ports import block_of_ports
from tests.support.real_mesos import mesos, needed

pytestmark = needed

SMALL_LIMITS = ("-sandbox-cpu-limit=0.5", "-sandbox-mem-limit=256", "-sandbox-disk-limit=512")

SIZE = 3

MAX_PLACEMENT_SECONDS = 45
"""The time limit for placement, in seconds.  A scheduler that hoards offers would exceed it."""


@contextmanager
def stand_with_agents(folder: Path, *resources: str) -> Iterator[Stand]:
    """Start an agent for each of `resources`, in which `PORT+0` to `PORT+9` are free ports."""
    with block_of_ports() as first:
        flags = {}
        for n, text in enumerate(resources):
            for port in range(10):
                text = text.replace(f"PORT+{port}", str(first + 100 * n + port))
            flags[n] = {"resources": text}
        slow = {"allocation_interval": "1secs"}
        with (
            mesos(folder / "run", agents=len(flags), master=slow, of_agent=flags) as apache_mesos,
            stand_on_master(folder, apache_mesos.master.address) as stand,
        ):
            yield stand


def start_cluster(stand: Stand, name: str, *flags: str) -> SchedulerProcess:
    return stand.start_scheduler(f"-cluster-name={name}", *flags, artifact_port=0)


def member_hosts(scheduler: SchedulerProcess) -> list[str]:
    return sorted(member["hostname"] for member in scheduler.stats()["members"])


@pytest.mark.long
def test_clusters_that_start_together_all_come_up(tmp_path: Path) -> None:
    """Each of four clusters needs offers from three of the four agents at the same time."""
    with stand_with_agents(
        tmp_path, *["cpus:2;mem:1024;disk:2048;ports:[PORT+0-PORT+9]"] * 4
    ) as stand:
        started = [start_cluster(stand, f"c{n}", *SMALL_LIMITS) for n in range(4)]
        began = time.monotonic()
        until(
            lambda: all(member_names(each_scheduler) for each_scheduler in started),
            "all clusters have members",
        )
        assert time.monotonic() - began < MAX_PLACEMENT_SECONDS
        for scheduler in started:
            wait_until_healthy(scheduler)


def test_a_cluster_waiting_for_resources_does_not_delay_member_replacement_in_another(
    tmp_path: Path,
) -> None:
    """The scheduler that lacks a fifth agent declines the other four offers at once."""
    with stand_with_agents(
        tmp_path, *["cpus:4;mem:4096;disk:8192;ports:[PORT+0-PORT+9]"] * 4
    ) as stand:
        serving = start_cluster(stand, "serving", *SMALL_LIMITS)
        wait_until_healthy(serving)
        waiting = start_cluster(stand, "waiting", "-cluster-size=5", *SMALL_LIMITS)
        until(
            lambda: "there was room for only 4 of 5 members" in waiting.stats()["why"],
            "the status reports the lack of room",
        )
        stand.destroy_member("etcd-2")
        began = time.monotonic()
        until(lambda: "etcd-4" in member_names(serving), "a replacement is placed")
        assert time.monotonic() - began < MAX_PLACEMENT_SECONDS
        wait_until_healthy(serving)


def test_status_names_a_role_quota_that_is_too_tight_for_placement(tmp_path: Path) -> None:
    """Mesos offers the whole quota on one agent, and nothing else while that offer is held."""
    with stand_with_agents(
        tmp_path, *["cpus:4;mem:4096;disk:8192;ports:[PORT+0-PORT+9]"] * 3
    ) as stand:
        # This is exactly what three members with SMALL_LIMITS need: 0.5 CPUs and 256 MB each.
        limits = {"cpus": {"value": 1.5}, "mem": {"value": 768}}
        update = {"quota_configs": [{"role": "etcd", "limits": limits}]}
        call = {"type": "UPDATE_QUOTA", "update_quota": update}
        assert post_json(stand.master, "/api/v1", call)[0] == 200
        waiting = start_cluster(stand, "waiting", "-mesos-role=etcd", *SMALL_LIMITS)
        until(lambda: "role etcd has only" in waiting.stats()["why"], "the status names the quota")


RESERVED = "cpus(etcd):1;mem(etcd):512;disk(etcd):1024;ports(etcd):[PORT+0-PORT+3]"
PARTLY_RESERVED = (
    "cpus(etcd):0.2;cpus:0.5;mem(etcd):100;mem:400;disk:1024;ports(etcd):[PORT+0-PORT+0];"
)


@pytest.mark.parametrize(
    ("resources", "flags", "expected"),
    [
        (RESERVED, ("-mesos-role=etcd", *SMALL_LIMITS), {"cpus": 0.5, "mem": 256, "disk": 512}),
        (
            f"{PARTLY_RESERVED}ports:[PORT+5-PORT+5]",
            ("-mesos-role=etcd", *SMALL_LIMITS),
            {"cpus": 0.5, "mem": 256, "disk": 512},
        ),
        (
            "cpus:1.5;mem:1000.5;disk:2048.25;ports:[PORT+0-PORT+0,PORT+3-PORT+3,PORT+7-PORT+9]",
            ("-sandbox-cpu-limit=1.333", "-sandbox-mem-limit=512.5", "-sandbox-disk-limit=512"),
            {"cpus": 1.333, "mem": 512.5, "disk": 512},
        ),
    ],
    ids=["reserved for its role", "partly reserved", "fractions and several port ranges"],
)
def test_members_run_on_reserved_fractional_and_fragmented_resources(
    tmp_path: Path, resources: str, flags: tuple[str, ...], expected: Mapping[str, float]
) -> None:
    """Each member uses two ports and exactly its limits, summed over all roles."""
    with stand_with_agents(tmp_path, *[resources] * 3) as stand:
        wait_until_healthy(start_cluster(stand, "pieces", *flags))
        for agent in json.loads(get(stand.master, "/slaves")[1])["slaves"]:
            used = agent["used_resources"]
            assert {name: used[name] for name in expected} == expected
            assert parse_ports(used["ports"]) <= parse_ports(agent["resources"]["ports"])
            assert len(parse_ports(used["ports"])) == 2


def parse_ports(text: str) -> set[int]:
    """Parse Mesos port ranges such as `[1-2, 5-5]`."""
    ranges = [part.split("-") for part in text.strip("[]").split(",")]
    return {port for begin, end in ranges for port in range(int(begin), int(end) + 1)}


@pytest.mark.long
def test_machines_that_go_down_for_maintenance_get_no_member(tmp_path: Path) -> None:
    """The machines are avoided until the maintenance is cancelled, even if no other has room.

    A member leaves in time, although Mesos sends no inverse offer for a deactivated agent, and
    rescinds its inverse offers whenever the schedule is posted again.
    """
    with stand_with_agents(
        tmp_path, *["cpus:4;mem:4096;disk:8192;ports:[PORT+0-PORT+9]"] * 4
    ) as stand:
        # The agents are 127.0.0.11 to .14.  Each number is the seconds until an hour of maintenance
        # starts.  Each call replaces the whole schedule.
        schedule_maintenance(stand.master, {"127.0.0.11": 60, "127.0.0.12": -60})
        scheduler = start_cluster(stand, "spared", *SMALL_LIMITS)
        message = "there was room for only 2 of 3 members (2 agents excluded by maintenance)"
        until(lambda: message in scheduler.stats()["why"], "the status reports the lack of room")
        # A machine that goes down in two hours is chosen last.
        schedule_maintenance(stand.master, {"127.0.0.11": 7200})
        wait_until_healthy(scheduler)
        assert member_hosts(scheduler) == ["127.0.0.12", "127.0.0.13", "127.0.0.14"]
        listed_agents = get_json(stand.master, "/slaves")["slaves"]
        agent_ids = {agent["hostname"]: agent["id"] for agent in listed_agents}
        request = {"agent_id": {"value": agent_ids["127.0.0.12"]}}
        call = {"type": "DEACTIVATE_AGENT", "deactivate_agent": request}
        assert post_json(stand.master, "/api/v1", call)[0] == 200
        schedule_maintenance(stand.master, {"127.0.0.11": 7200, "127.0.0.12": 60})
        until(lambda: len(member_hosts(scheduler)) > SIZE, "a replacement joins")
        schedule_maintenance(stand.master, {"127.0.0.11": 7200, "127.0.0.12": 60})
        until(
            lambda: "127.0.0.12" not in member_hosts(scheduler), "the member has left the machine"
        )
        wait_until_healthy(scheduler)
        assert member_hosts(scheduler) == ["127.0.0.11", "127.0.0.13", "127.0.0.14"]


def schedule_maintenance(master: str, starts: Mapping[str, float]) -> None:
    """Schedule an hour of maintenance for each host.  `starts` has its delay in seconds."""

    def window(host: str, seconds: float) -> dict[str, Any]:
        start = {"nanoseconds": int((time.time() + seconds) * 1e9)}
        return {
            "machine_ids": [{"hostname": host, "ip": host}],
            "unavailability": {"start": start, "duration": {"nanoseconds": int(3600e9)}},
        }

    windows = [window(*entry) for entry in starts.items()]
    assert post_json(master, "/maintenance/schedule", {"windows": windows})[0] == 200

"""Measures the time from the loss of an executor and its data until the cluster is healthy again.

    python bench/heal.py [-size 3] [-runs 5] ETCD [ETCD ...]

The baseline ("floor") is the same repair by a script that knows at once which member died.  It
removes the member, and adds, starts and promotes a learner.  The baseline also includes the time
that the same Mesos takes to bring a trivial command task from its offer to TASK_RUNNING.

These columns show where the time goes:

    noticed     the scheduler learned of the death
    launched    it launched the new task, after removing the dead member and adding the new one
    starting    the new executor was about to start etcd
    caught up   the promotion began
"""

import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import stand

from etcdmesos.adapters.etcd.gateway import Gateway

STEPS = (
    ("task", "is TASK_FAILED"),
    ("launch", ""),
    ("member", "is joining"),
    ("change", "promoting"),
    ("phase", "-> healthy"),
)
"""The kind, and a part of the text, of the event that marks each step."""
CONNECTED_SECONDS = 5.5
"""etcd refuses to add a member while its voters have been connected for less than 5 s."""


def main() -> None:
    """Measure and print a table.  The exit status is 1 if a measurement does not finish."""
    stand.run_benchmark(
        "time from a member's death to a whole cluster",
        lambda size: f"one of {size} members replaced",
        ("bare etcd", "task", "noticed", "launched", "starting", "caught up", "healed", "floor"),
        _measure,
    )


def _measure(etcd: Path, size: int, first_port: int) -> tuple[float, ...]:
    """Time a member's replacement without and with the scheduler, and return a row of seconds.

    The last value is the baseline: the replacement by hand, plus the launch of a Mesos task.
    """
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        by_hand = _time_bare_repair(etcd, size, folder, first_port)
        with stand.mesos(folder, size + 1, first_port) as mesos:
            task_launch = stand.time_trivial_task(mesos)
            with stand.scheduler(mesos, etcd, size, folder, first_port) as admin_port:
                return (
                    by_hand,
                    task_launch,
                    *_time_managed_repair(admin_port, size),
                    by_hand + task_launch,
                )


def _time_bare_repair(etcd: Path, size: int, folder: Path, first_port: int) -> float:
    """Kill a follower of an etcd without a scheduler, and return the seconds to replace it."""
    members = stand.start_bare_cluster(etcd, size, folder, first_port)
    time.sleep(CONNECTED_SECONDS)
    statuses = [Gateway(f"http://127.0.0.1:{member.client_port}").status() for member in members]
    # Kill a follower, as in the managed cluster, so that no election is needed.
    follower = next(n for n, status in enumerate(statuses) if status.member_id != status.leader)
    dead_id = statuses[follower].member_id
    victim = members.pop(follower)
    gateway = Gateway(f"http://127.0.0.1:{members[0].client_port}")
    ports = stand.bare_ports(first_port, size)
    victim.kill()
    began = time.monotonic()
    stand.retry_until_accepted(lambda: gateway.remove_member(dead_id))
    added = gateway.add_learner([f"http://127.0.0.1:{ports[0]}"])
    cluster = ",".join(f"{m.name}=http://127.0.0.1:{m.peer_port}" for m in members)
    cluster += f",fresh=http://127.0.0.1:{ports[0]}"
    members.append(stand.start_bare_etcd(etcd, folder, "fresh", ports, cluster, "existing"))
    stand.retry_until_accepted(lambda: gateway.promote(added.id))
    elapsed = time.monotonic() - began
    for member in members:
        member.kill()
    return elapsed


def _time_managed_repair(admin_port: int, size: int) -> tuple[float, ...]:
    """Kill a follower and remove its data, and return the seconds until each of `STEPS`.

    The times come from the scheduler's events, because frequent polling would slow it down.
    """
    stand.wait_until(
        lambda: stand.get_json(admin_port, "/stats").get("phase") == "healthy", "the scheduler"
    )
    time.sleep(CONNECTED_SECONDS)
    victim = next(m for m in stand.get_json(admin_port, "/stats")["members"] if not m["leader"])
    began = datetime.now(UTC)
    stand.kill_and_remove_data([victim])
    stand.wait_until(
        lambda: _is_healed(stand.get_json(admin_port, "/stats"), victim["name"], size),
        "the repair",
        0.1,
    )
    events = [
        (event["kind"], event["text"], (at - began).total_seconds())
        for event in stand.get_json(admin_port, "/events")
        if (at := datetime.fromisoformat(event["time"])) >= began
    ]
    return tuple(
        next(after for kind, text, after in events if kind == step_kind and step_text in text)
        for step_kind, step_text in STEPS
    )


def _is_healed(stats: dict[str, Any], dead: str, size: int) -> bool:
    names = [member["name"] for member in stats.get("members", [])]
    return stats.get("phase") == "healthy" and len(names) == size and dead not in names


if __name__ == "__main__":
    main()

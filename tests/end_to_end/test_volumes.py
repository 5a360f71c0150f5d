"""Members move to persistent volumes of a real Mesos, restart from them, and release them."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from shutil import which

import pytest

from etcdmesos.local_mesos.apache import ApacheMesos
from tests.end_to_end.operators import drain, post_to_master
from tests.end_to_end.schedulers import member_names, stand_on_master, wait_until_healthy
from tests.end_to_end.stand import executor_process, get, until
from tests.end_to_end.volumes import VOLUME_FLAGS, volume_states
from tests.support.fetching import PROJECT
from tests.support.free_ports import block_of_ports
from tests.support.real_mesos import mesos, needed
from tests.support.waiting import LIMIT

pytestmark = needed


def reserved_disk(apache_mesos: ApacheMesos) -> dict[str, float]:
    """Return the disk space that is reserved for the role `etcd`, by host."""
    agents = json.loads(get(apache_mesos.master.address, "/slaves")[1])["slaves"]
    disks = {a["hostname"]: a["reserved_resources"].get("etcd", {}).get("disk", 0) for a in agents}
    return {host: disk for host, disk in disks.items() if disk}


def test_new_members_get_volumes_that_are_destroyed_on_replacement_or_uninstall(
    tmp_path: Path,
) -> None:
    """The first members have no volumes.

    With VOLUME_FLAGS, each new member gets one.  A replacement or an uninstall destroys the volume,
    but does not wait for an agent that is marked gone.
    """
    with (
        mesos(tmp_path, agents=4) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        first = stand.start_scheduler()
        wait_until_healthy(first)
        assert volume_states(stand) == {}
        first.kill()
        scheduler = stand.start_scheduler(*VOLUME_FLAGS)
        wait_until_healthy(scheduler)
        stand.destroy_member("etcd-1")
        until(lambda: "etcd-4" in member_names(scheduler), "the member is replaced")
        before = wait_until_healthy(scheduler)
        assert volume_states(stand) == {"etcd-4": "in use"}
        # One agent has reserved 512 MB for the volume and 256 MB for the sandbox.
        assert list(reserved_disk(apache_mesos).values()) == [768]

        os.kill(executor_process(tmp_path, "etcd-4"), signal.SIGKILL)
        # After a kill, the same member restarts from its volume in its second task.
        until(
            lambda: _task_of(scheduler.stats(), "etcd-4") == "etcd-4-2",
            "the member is launched again",
        )
        after = wait_until_healthy(scheduler)
        assert [m["id"] for m in after["members"]] == [m["id"] for m in before["members"]]

        stand.destroy_member("etcd-4")
        until(lambda: "etcd-5" in member_names(scheduler), "the member is replaced")
        wait_until_healthy(scheduler)
        until(lambda: volume_states(stand) == {"etcd-5": "in use"}, "its volume is destroyed")
        assert list(reserved_disk(apache_mesos).values()) == [768]

        (lost,) = (m["slaveID"] for m in scheduler.stats()["members"] if m["name"] == "etcd-5")
        drain(apache_mesos.master.address, lost, mark_gone=True)
        until(
            lambda: volume_states(stand) == {"etcd-6": "in use"},
            "its volume is gone with its agent",
        )

        scheduler.kill()
        last = stand.start_scheduler(*VOLUME_FLAGS, "-uninstall=mycluster")
        assert last.wait_for_exit() == 0
        assert reserved_disk(apache_mesos) == {}
        remaining = [path.name.partition(".")[0] for path in tmp_path.rglob("volumes/roles/etcd/*")]
        assert remaining == ["etcd-5"], "only the volume on the gone agent remains"


@pytest.mark.skipif(not (which("curl") and which("jq")), reason="needs curl and jq")
def test_the_documented_cleanup_frees_only_unused_volumes(tmp_path: Path) -> None:
    """The test creates an unused volume of 64 MB, and runs the script in docs/guide/mesos.md.

    A running member of the same framework keeps its 768 MB (volume and sandbox).  That member has
    first lost its task and the record, and has restarted from the volume.
    """
    with (
        mesos(tmp_path, agents=1) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        scheduler = stand.start_scheduler(*VOLUME_FLAGS, "-cluster-size=1")
        before = wait_until_healthy(scheduler)
        scheduler.kill()
        os.kill(executor_process(tmp_path, "etcd-1"), signal.SIGKILL)
        stand.record_file.unlink()
        scheduler = stand.start_scheduler(*VOLUME_FLAGS, "-cluster-size=1", "-rebuild-record")
        assert wait_until_healthy(scheduler)["members"][0]["id"] == before["members"][0]["id"]
        (framework,) = stand.framework_ids()
        (agent,) = json.loads(get(apache_mesos.master.address, "/slaves")[1])["slaves"]
        volume = {
            "name": "disk",
            "type": "SCALAR",
            "scalar": {"value": 64},
            "reservations": [
                {
                    "type": "DYNAMIC",
                    "role": "etcd",
                    "labels": {"labels": [{"key": "framework", "value": framework}]},
                }
            ],
        }
        scheduler.kill()  # releases the offers that it holds
        agent_id = {"agent_id": {"value": agent["id"]}}
        reserve = {**agent_id, "resources": [volume]}
        post_to_master(
            apache_mesos.master.address,
            "/api/v1",
            {"type": "RESERVE_RESOURCES", "reserve_resources": reserve},
        )
        disk = {"persistence": {"id": "left"}, "volume": {"mode": "RW", "container_path": "data"}}
        create = {**agent_id, "volumes": [{**volume, "disk": disk}]}
        post_to_master(
            apache_mesos.master.address,
            "/api/v1",
            {"type": "CREATE_VOLUMES", "create_volumes": create},
        )
        until(
            lambda: list(reserved_disk(apache_mesos).values()) == [768 + 64],
            "the unused volume exists",
        )

        _run_documented_cleanup(apache_mesos.master.address, framework)
        until(
            lambda: list(reserved_disk(apache_mesos).values()) == [768],
            "only the unused volume is destroyed",
        )
        assert stand.etcd_pids("etcd-1")


def _run_documented_cleanup(master: str, framework: str) -> None:
    """Run the commands of docs/guide/mesos.md."""
    text = (
        (PROJECT / "docs/guide/mesos.md").read_text().partition("### Clean up after a removed")[2]
    )
    code = "\n".join(line for line in text.splitlines() if line.startswith("    "))
    assert code.startswith("    master=")
    script = f"master=http://{master} framework={framework}\n{code.partition(chr(10))[2]}"
    subprocess.run(["bash", "-c", script], check=True, timeout=LIMIT)


@pytest.fixture(params=["path", "mount"])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[str, Path]]:
    """Yield a disk's type and folder.  A MOUNT disk must be a separate file system."""
    folder = tmp_path / "disk"
    folder.mkdir()
    if request.param == "path":
        yield request.param, folder
        return
    mount = ["mount", "-t", "tmpfs", "-o", "size=512m", "tmpfs", str(folder)]
    result = subprocess.run(mount, capture_output=True, text=True, check=False)
    if result.returncode:
        pytest.skip(f"cannot mount a tmpfs: {result.stderr.strip()}")
    yield request.param, folder
    subprocess.run(["umount", "--lazy", str(folder)], check=True)


def test_a_volume_on_a_path_or_mount_disk_is_used_and_released(
    tmp_path: Path, disk: tuple[str, Path]
) -> None:
    """The agent offers a PATH or MOUNT disk in `folder`, and the member's volume is created there.

    The member restarts from the volume, and an uninstall removes it.
    """
    kind, folder = disk
    source = {"type": kind.upper(), kind: {"root": str(folder)}}
    scalars = {"cpus": 4, "mem": 4096, "disk": 1024}
    with block_of_ports() as first:
        ranges = {"range": [{"begin": first, "end": first + 9}]}
        offered = [
            *({"name": n, "type": "SCALAR", "scalar": {"value": v}} for n, v in scalars.items()),
            {"name": "ports", "type": "RANGES", "ranges": ranges},
            {
                "name": "disk",
                "type": "SCALAR",
                "scalar": {"value": 2048},
                "disk": {"source": source},
            },
        ]
        agent = {"resources": json.dumps(offered)}
        with (
            mesos(tmp_path, agents=1, agent=agent) as apache_mesos,
            stand_on_master(tmp_path, apache_mesos.master.address) as stand,
        ):
            flags = (*VOLUME_FLAGS, f"-volume-type={kind}", "-cluster-size=1")
            scheduler = stand.start_scheduler(*flags)
            wait_until_healthy(scheduler)
            assert list(folder.rglob("data/etcd-1/member"))
            os.kill(executor_process(tmp_path, "etcd-1"), signal.SIGKILL)
            until(
                lambda: _task_of(scheduler.stats(), "etcd-1") == "etcd-1-2",
                "the member is launched again",
            )
            wait_until_healthy(scheduler)
            scheduler.kill()
            assert stand.start_scheduler(*flags, "-uninstall=mycluster").wait_for_exit() == 0
            assert reserved_disk(apache_mesos) == {}
            assert not list(folder.rglob("member"))

            # The next cluster gets the disk with another owner's file on it.
            (folder / "orders.db").write_text("paid")
            scheduler = stand.start_scheduler(*flags)
            wait_until_healthy(scheduler)
            scheduler.kill()
            assert stand.start_scheduler(*flags, "-uninstall=mycluster").wait_for_exit() == 0
            assert (folder / "orders.db").read_text() == "paid"
            # Destroying a MOUNT volume would empty the whole disk, so that volume stays reserved.
            assert bool(reserved_disk(apache_mesos)) == (kind == "mount")


def _task_of(stats: dict[str, object], name: str) -> str:
    members = stats["members"]
    assert isinstance(members, list)
    return next((member["task"] for member in members if member["name"] == name), "")

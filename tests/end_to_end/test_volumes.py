"""Members move to persistent volumes of a real Mesos, restart from them, and release them."""

import json
import os
import shutil
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.local_mesos.apache import ApacheMesos
from etcdmesos.mesos.operations import claimed
from etcdmesos.mesos.resources import claims_in
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.operators import drain, post_to_master
from tests.end_to_end.schedulers import member_names, stand_on_master, wait_until_healthy
from tests.end_to_end.stand import executor_process, get, until
from tests.end_to_end.volumes import VOLUME_FLAGS, volume_states
from tests.local_mesos.contract.reserving import read_agent
from tests.support.free_ports import block_of_ports
from tests.support.real_etcd import VERSIONS, etcdctl
from tests.support.real_mesos import mesos, needed

pytestmark = needed


def members_disk(apache_mesos: ApacheMesos) -> dict[str, float]:
    """Return the disk space in volumes and dynamic reservations of the role `etcd`, by host."""
    disks: Counter[str] = Counter()
    for agent in json.loads(get(apache_mesos.master.address, "/slaves")[1])["slaves"]:
        for resource in agent["reserved_resources_full"].get("etcd", ()):
            is_volume = "persistence" in resource.get("disk", {})
            if resource["name"] == "disk" and (is_volume or "reservation" in resource):
                disks[agent["hostname"]] += resource["scalar"]["value"]
    return disks


def test_new_members_get_volumes_that_are_destroyed_on_replacement_or_uninstall(
    tmp_path: Path,
) -> None:
    """The first members have no volumes.

    With VOLUME_FLAGS, each new member gets one.  A replacement or an uninstall destroys the volume,
    but does not wait for an agent that is marked gone.  The last agent is statically reserved, and
    gets etcd-4.  After that, a member has failed on both free agents, so either may get etcd-5.
    """
    with (
        mesos(tmp_path, agents=4, of_agent={3: {"default_role": "etcd"}}) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        first = stand.start_scheduler()
        wait_until_healthy(first)
        assert volume_states(stand) == {}
        first.kill()
        scheduler = stand.start_scheduler(*VOLUME_FLAGS, token_flag(tmp_path))
        wait_until_healthy(scheduler)
        scheduler.ctl("config", "reset")
        stand.destroy_member("etcd-1")
        until(lambda: "etcd-4" in member_names(scheduler), "the member is replaced")
        before = wait_until_healthy(scheduler)
        assert volume_states(stand) == {"etcd-4": "in use"}
        assert members_disk(apache_mesos) == {"127.0.0.14": 512}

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
        (fifth,) = (m for m in scheduler.stats()["members"] if m["name"] == "etcd-5")
        # Beside the volume's 512 MB, a dynamic reservation has 256 MB for the sandbox.
        reserved = 512 if fifth["hostname"] == "127.0.0.14" else 768
        assert members_disk(apache_mesos) == {fifth["hostname"]: reserved}

        drain(apache_mesos.master.address, fifth["slaveID"], mark_gone=True)
        until(
            lambda: volume_states(stand) == {"etcd-6": "in use"},
            "its volume is gone with its agent",
        )

        scheduler.kill()
        last = stand.start_scheduler(*VOLUME_FLAGS, token_flag(tmp_path))
        last.uninstall_and_forget()
        assert members_disk(apache_mesos) == {}
        remaining = [path.name.partition(".")[0] for path in tmp_path.rglob("volumes/roles/etcd/*")]
        assert remaining == ["etcd-5"], "only the volume on the gone agent remains"


def test_an_uninstall_frees_what_a_removed_framework_left_and_nothing_of_a_neighbour(
    tmp_path: Path,
) -> None:
    """Two clusters share a role and an agent, and an operator tears one down through the master."""
    with (
        mesos(tmp_path, agents=1) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
        stand_on_master(tmp_path, apache_mesos.master.address) as other_stand,
    ):
        flags = (
            *VOLUME_FLAGS,
            "-cluster-size=1",
            "-sandbox-cpu-limit=0.2",
            "-sandbox-mem-limit=512",
        )
        neighbour = other_stand.start_scheduler(*flags, "-cluster-name=neighbour")
        (member,) = wait_until_healthy(neighbour)["members"]
        etcdctl(VERSIONS[0], member["clientURL"], "put", "order", "paid")
        neighbours_share = _agent(apache_mesos)["reserved_resources_full"]
        scheduler = stand.start_scheduler(*flags, token_flag(tmp_path))
        removed = wait_until_healthy(scheduler)["framework_id"]
        post_to_master(apache_mesos.master.address, "/api/v1", _teardown(removed))
        until(lambda: "framework_removed" in scheduler.reasons(), "the scheduler sees the removal")

        dry_run = scheduler.ctl("uninstall", "mycluster", "-dry-run")
        (line,) = (line for line in dry_run.splitlines() if line.startswith("volume "))
        assert line.startswith(f"volume etcd-1.{removed} ")
        assert line.endswith("its data deleted")
        assert list(members_disk(apache_mesos).values()) == [2 * 768]

        assert "were not destroyed" not in scheduler.ctl("uninstall", "mycluster", "-wait")
        assert _agent(apache_mesos)["reserved_resources_full"] == neighbours_share
        survivor = wait_until_healthy(neighbour)["framework_id"]
        assert stand.framework_ids() == [survivor]
        assert len(stand.framework_ids("completed_frameworks")) == 2
        assert [p.name for p in tmp_path.rglob("volumes/roles/etcd/*")] == [f"etcd-1.{survivor}"]
        assert "paid" in etcdctl(VERSIONS[0], member["clientURL"], "get", "order")


def test_a_static_reservation_survives_a_rebuild_and_an_uninstall_without_a_record(
    tmp_path: Path,
) -> None:
    """A member loses its task, the record and the master's memory, and restarts from its volume.

    Then its framework is removed and its record lost again, and an uninstall frees the volume.
    """
    resources = "cpus:4;mem:4096;disk(etcd):4096;disk:64;ports:[{}-{}]"
    with (
        block_of_ports() as port,
        mesos(
            tmp_path, agents=1, agent={"resources": resources.format(port, port + 9)}
        ) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        scheduler = stand.start_scheduler(*VOLUME_FLAGS, "-cluster-size=1")
        before = wait_until_healthy(scheduler)
        scheduler.kill()
        os.kill(executor_process(tmp_path, "etcd-1"), signal.SIGKILL)
        shutil.rmtree(tmp_path / "record")
        until(lambda: not _agent(apache_mesos)["used_resources"]["cpus"], "the executor has exited")
        post_to_master(apache_mesos.master.address, "/api/v1", _teardown(*stand.framework_ids()))
        apache_mesos.restart_master()
        scheduler = stand.start_scheduler(*VOLUME_FLAGS, "-cluster-size=1", token_flag(tmp_path))
        scheduler.wait_for_rebuild_advice()
        scheduler.ctl("rebuild", "-wait")
        assert wait_until_healthy(scheduler)["members"][0]["id"] == before["members"][0]["id"]

        scheduler.kill()
        shutil.rmtree(tmp_path / "record")
        post_to_master(apache_mesos.master.address, "/api/v1", _teardown(*stand.framework_ids()))
        scheduler = stand.start_scheduler(*VOLUME_FLAGS, "-cluster-size=1", token_flag(tmp_path))
        until(lambda: "earlier_cluster_has_volumes" in scheduler.reasons(), "the volume is seen")
        scheduler.ctl("uninstall", "mycluster", "-wait")
        (disk,) = _agent(apache_mesos)["reserved_resources_full"]["etcd"]
        assert (disk["scalar"]["value"], disk.get("disk")) == (4096, None)


def _agent(apache_mesos: ApacheMesos) -> dict[str, Any]:
    (agent,) = json.loads(get(apache_mesos.master.address, "/slaves")[1])["slaves"]
    return agent


def _teardown(framework: str) -> dict[str, Any]:
    return {"type": "TEARDOWN", "teardown": {"framework_id": {"value": framework}}}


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

    The member restarts from the volume, and an uninstall removes it.  The agent has statically
    reserved either the PATH disk, or everything but the MOUNT disk.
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
                "role": "etcd" if kind == "path" else "*",
            },
        ]
        agent = {
            "resources": json.dumps(offered),
            "default_role": "*" if kind == "path" else "etcd",
        }
        with (
            mesos(tmp_path, agents=1, agent=agent) as apache_mesos,
            stand_on_master(tmp_path, apache_mesos.master.address) as stand,
        ):
            flags = (*VOLUME_FLAGS, f"-volume-type={kind}", "-cluster-size=1", token_flag(tmp_path))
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
            stand.start_scheduler(*flags).uninstall_and_forget()
            assert members_disk(apache_mesos) == {}
            assert not list(folder.rglob("member"))

            # The next cluster gets the disk with another owner's file on it.
            (folder / "orders.db").write_text("paid")
            scheduler = stand.start_scheduler(*flags)
            wait_until_healthy(scheduler)
            scheduler.kill()
            stand.start_scheduler(*flags).uninstall_and_forget()
            assert (folder / "orders.db").read_text() == "paid"
            # Destroying a MOUNT volume would empty the whole disk, so that volume stays reserved.
            assert bool(members_disk(apache_mesos)) == (kind == "mount")


def test_master_and_agent_list_the_same_volume_and_reservations_after_a_restart(
    tmp_path: Path,
) -> None:
    """A difference would make the scheduler ask for another restart."""
    with (
        mesos(tmp_path, agents=1) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        wait_until_healthy(stand.start_scheduler(*VOLUME_FLAGS, "-cluster-size=1"))
        apache_mesos.agents[0].restart()
        agent = until(
            lambda: (read := read_agent(stand.master)) and read.own_reserved and read,
            "the agent has registered again",
        )
        claim, *_ = claims_in(agent.reserved)
        own = claimed(agent.own_reserved, claim.framework_id)
        assert own == claimed(agent.reserved, claim.framework_id)
        assert len(own) == len(agent.reserved)


def _task_of(stats: dict[str, object], name: str) -> str:
    members = stats["members"]
    assert isinstance(members, list)
    return next((member["task"] for member in members if member["name"] == name), "")

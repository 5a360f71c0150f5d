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
from tests.end_to_end.operators import drain, post
from tests.end_to_end.schedulers import healthy, names, stand_on_master
from tests.end_to_end.stand import executor_process, get, until
from tests.end_to_end.volumes import FLAGS, volumes
from tests.support.fetching import PROJECT
from tests.support.free_ports import block_of_ports
from tests.support.real_mesos import mesos, needed
from tests.support.waiting import LIMIT

pytestmark = needed


def reserved(real: ApacheMesos) -> dict[str, float]:
    """Return the disk space that is reserved for the role `etcd`, by host."""
    agents = json.loads(get(real.master.address, "/slaves")[1])["slaves"]
    disks = {a["hostname"]: a["reserved_resources"].get("etcd", {}).get("disk", 0) for a in agents}
    return {host: disk for host, disk in disks.items() if disk}


def test_new_members_get_volumes_that_are_destroyed_on_replacement_or_uninstall(
    tmp_path: Path,
) -> None:
    """Each new member gets a volume, and restarts from it after a kill.

    A replacement or an uninstall destroys the volume, but does not wait for an agent that is marked
    gone.
    """
    with mesos(tmp_path, agents=4) as real, stand_on_master(tmp_path, real.master.address) as here:
        first = here.scheduler()
        healthy(first)
        assert volumes(here) == {}
        first.kill()
        scheduler = here.scheduler(*FLAGS)
        healthy(scheduler)
        here.end_member("etcd-1")
        until(lambda: "etcd-4" in names(scheduler), "it is replaced")
        before = healthy(scheduler)
        assert volumes(here) == {"etcd-4": "in use"}
        assert list(reserved(real).values()) == [768]

        os.kill(executor_process(tmp_path, "etcd-4"), signal.SIGKILL)
        until(lambda: _task(scheduler.stats(), "etcd-4") == "etcd-4-2", "it is launched again")
        after = healthy(scheduler)
        assert [m["id"] for m in after["members"]] == [m["id"] for m in before["members"]]

        here.end_member("etcd-4")
        until(lambda: "etcd-5" in names(scheduler), "it is replaced")
        healthy(scheduler)
        until(lambda: volumes(here) == {"etcd-5": "in use"}, "its volume is destroyed")
        assert list(reserved(real).values()) == [768]

        (lost,) = (m["slaveID"] for m in scheduler.stats()["members"] if m["name"] == "etcd-5")
        drain(real.master.address, lost, mark_gone=True)
        until(lambda: volumes(here) == {"etcd-6": "in use"}, "its volume is gone with its agent")

        scheduler.kill()
        last = here.scheduler(*FLAGS, "-uninstall=mycluster")
        assert last.ended() == 0
        assert reserved(real) == {}
        left = [path.name.partition(".")[0] for path in tmp_path.rglob("volumes/roles/etcd/*")]
        assert left == ["etcd-5"], "its disk is out of reach"


@pytest.mark.skipif(not (which("curl") and which("jq")), reason="without curl and jq")
def test_the_documented_cleanup_frees_only_unused_volumes(tmp_path: Path) -> None:
    """A running member of the same framework keeps its volume.

    That member has first lost its task and the record, and has restarted from the volume.
    """
    with mesos(tmp_path, agents=1) as real, stand_on_master(tmp_path, real.master.address) as here:
        scheduler = here.scheduler(*FLAGS, "-cluster-size=1")
        before = healthy(scheduler)
        scheduler.kill()
        os.kill(executor_process(tmp_path, "etcd-1"), signal.SIGKILL)
        here.file.unlink()
        scheduler = here.scheduler(*FLAGS, "-cluster-size=1", "-rebuild-record")
        assert healthy(scheduler)["members"][0]["id"] == before["members"][0]["id"]
        (framework,) = here.frameworks()
        (agent,) = json.loads(get(real.master.address, "/slaves")[1])["slaves"]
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
        of_agent = {"agent_id": {"value": agent["id"]}}
        reserve = {**of_agent, "resources": [volume]}
        post(
            real.master.address,
            "/api/v1",
            {"type": "RESERVE_RESOURCES", "reserve_resources": reserve},
        )
        disk = {"persistence": {"id": "left"}, "volume": {"mode": "RW", "container_path": "data"}}
        create = {**of_agent, "volumes": [{**volume, "disk": disk}]}
        post(real.master.address, "/api/v1", {"type": "CREATE_VOLUMES", "create_volumes": create})
        until(lambda: list(reserved(real).values()) == [768 + 64], "it is there")

        _as_the_manual_says(real.master.address, framework)
        until(lambda: list(reserved(real).values()) == [768], "it is gone, and no other")
        assert here.etcds("etcd-1")


def _as_the_manual_says(master: str, framework: str) -> None:
    """Run the commands of docs/guide/mesos.md."""
    text = (
        (PROJECT / "docs/guide/mesos.md").read_text().partition("### Clean up after a removed")[2]
    )
    code = "\n".join(line for line in text.splitlines() if line.startswith("    "))
    assert code.startswith("    master=")
    given = f"master=http://{master} framework={framework}\n{code.partition(chr(10))[2]}"
    subprocess.run(["bash", "-c", given], check=True, timeout=LIMIT)


@pytest.fixture(params=["path", "mount"])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[str, Path]]:
    """Yield a disk's type and folder.  A MOUNT disk must be a separate file system."""
    folder = tmp_path / "disk"
    folder.mkdir()
    if request.param == "path":
        yield request.param, folder
        return
    mount = ["mount", "-t", "tmpfs", "-o", "size=512m", "tmpfs", str(folder)]
    said = subprocess.run(mount, capture_output=True, text=True, check=False)
    if said.returncode:
        pytest.skip(f"nothing can be mounted here: {said.stderr.strip()}")
    yield request.param, folder
    subprocess.run(["umount", "--lazy", str(folder)], check=True)


def test_a_volume_on_a_path_or_mount_disk_is_used_and_released(
    tmp_path: Path, disk: tuple[str, Path]
) -> None:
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
            mesos(tmp_path, agents=1, agent=agent) as real,
            stand_on_master(tmp_path, real.master.address) as here,
        ):
            flags = (*FLAGS, f"-volume-type={kind}", "-cluster-size=1")
            scheduler = here.scheduler(*flags)
            healthy(scheduler)
            assert list(folder.rglob("data/etcd-1/member"))
            os.kill(executor_process(tmp_path, "etcd-1"), signal.SIGKILL)
            until(lambda: _task(scheduler.stats(), "etcd-1") == "etcd-1-2", "it is launched again")
            healthy(scheduler)
            scheduler.kill()
            assert here.scheduler(*flags, "-uninstall=mycluster").ended() == 0
            assert reserved(real) == {}
            assert not list(folder.rglob("member"))

            # The next cluster gets the disk with another owner's file on it.
            (folder / "orders.db").write_text("paid")
            scheduler = here.scheduler(*flags)
            healthy(scheduler)
            scheduler.kill()
            assert here.scheduler(*flags, "-uninstall=mycluster").ended() == 0
            assert (folder / "orders.db").read_text() == "paid"
            assert bool(reserved(real)) == (kind == "mount")


def _task(stats: dict[str, object], name: str) -> str:
    members = stats["members"]
    assert isinstance(members, list)
    return next((member["task"] for member in members if member["name"] == name), "")

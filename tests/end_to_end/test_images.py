"""Members in a Docker image, with Apache Mesos' own provisioner, isolators and launcher."""

import shutil
from pathlib import Path

import pytest

from etcdmesos.adapters.sandbox.own_data import find_member_data
from etcdmesos.executor.commands import OwnData
from etcdmesos.local_mesos import process_tree
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.images import IMAGE, mesos_with_image
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.power_cuts import (
    INITIAL_MEMBERS,
    move_work_folders,
    reboot_agents,
    rename_agents,
)
from tests.end_to_end.schedulers import stand_on_master, wait_until_healthy
from tests.end_to_end.stand import until
from tests.end_to_end.volumes import VOLUME_FLAGS
from tests.end_to_end.writer import Writer, lost_revisions
from tests.support import real_mesos

pytestmark = real_mesos.needed

IMAGE_FLAG = f"-container-image={IMAGE}"


@pytest.fixture
def mesos(root_file_systems, require_visible_sandboxes, tmp_path):
    with mesos_with_image(tmp_path / "mesos", root_file_systems / "busybox") as started_mesos:
        yield started_mesos


@pytest.fixture
def stand(mesos, tmp_path):
    with stand_on_master(tmp_path, mesos.master.address) as started_stand:
        yield started_stand


def kill_all_machines(mesos, stand) -> None:
    stand.schedulers[-1].kill()
    for daemon in (mesos.master, *mesos.agents):
        daemon.kill()
    process_tree.kill(set(), directories=(f"{stand.folder}/mesos/",))


def start_all_machines(mesos, stand, *flags: str):
    mesos.master.start()
    scheduler = stand.start_scheduler(*flags)
    for agent in mesos.agents:
        agent.start()
    return scheduler


def database_inodes(stand) -> dict[str, int]:
    """Return the inode of each member's database, and assert that all members run in the image."""
    inodes = {}
    for pid in process_tree.container_pids(set(), directories=(f"{stand.folder}/mesos/",)):
        for name in INITIAL_MEMBERS:
            process = Path(f"/proc/{pid}")
            if (database := process / f"cwd/data/{name}/member/snap/db").exists():
                assert (process / "root/bin/sh").readlink().name == "busybox"
                inodes[name] = database.stat().st_ino
    assert set(inodes) == set(INITIAL_MEMBERS)
    return inodes


def move_and_link(mesos) -> None:
    move_work_folders(mesos)
    for agent in mesos.agents:
        (agent.folder / "agents").symlink_to(f"{agent.flags['work_dir']}/agents")


@pytest.mark.parametrize(
    ("agent_changes", "flags"),
    [
        pytest.param((reboot_agents, rename_agents), (IMAGE_FLAG,), id="sandboxes"),
        pytest.param((move_and_link,), (IMAGE_FLAG,), id="moved", marks=pytest.mark.long),
        pytest.param(
            (reboot_agents,), (IMAGE_FLAG, *VOLUME_FLAGS), id="volumes", marks=pytest.mark.long
        ),
    ],
)
def test_members_in_a_container_image_lose_no_data_in_a_power_cut(
    mesos, stand, agent_changes, flags
):
    """All machines are killed during writes, once for each of `agent_changes`.

    Before the agents start again, that function simulates a reboot, a new agent ID or a moved work
    folder.  The members must find their database files again.
    """
    before = wait_until_healthy(stand.start_scheduler(*flags))
    original_inodes = database_inodes(stand)
    urls = [member["clientURL"] for member in before["members"]]
    for change_agents in agent_changes:
        with Writer(urls, name=change_agents.__name__) as writer:
            kill_all_machines(mesos, stand)
        change_agents(mesos)
        after = wait_until_healthy(start_all_machines(mesos, stand, *flags))
        assert after["cluster_id"] == before["cluster_id"]
        assert database_inodes(stand) == original_inodes, "the data was moved, not copied"
        assert lost_revisions([writer], urls[0]) == []
    # The rest applies only to data in sandboxes.
    if VOLUME_FLAGS[0] in flags:
        return
    # A scheduler that knows only the first sandbox still leads the next task to the data.
    for first, last in zip(before["members"], after["members"], strict=True):
        own_data, last_sandbox = (
            OwnData(sandbox=first["sandbox"], member_id=""),
            Path(last["sandbox"]),
        )
        assert find_member_data(own_data, last_sandbox, last["name"]).samefile(
            last_sandbox / "data" / last["name"]
        )


@pytest.mark.long
def test_the_cluster_is_reseeded_from_the_only_member_whose_sandbox_survives_a_power_cut(
    mesos, stand
):
    flags = (IMAGE_FLAG, "-reseed-timeout=20")
    before = wait_until_healthy(stand.start_scheduler(*flags))
    survivor, *lost = before["members"]
    put(survivor["clientURL"], "key", "kept")
    put(survivor["clientURL"], "next", "etcd saves its commit index with the next entry")
    kill_all_machines(mesos, stand)
    reboot_agents(mesos)
    for member in lost:
        shutil.rmtree(Path(member["sandbox"]).parents[3])  # all of the framework's sandboxes
    after = wait_until_healthy(start_all_machines(mesos, stand, *flags))
    assert after["cluster_reseeds"] == 1
    assert keys(after["members"][0]["clientURL"], "key") == {"key": "kept"}


def operator_flags(stand) -> tuple[str, ...]:
    return token_flag(stand.folder), f"-backup-url=file://{stand.folder}/backups"


def test_a_backup_stored_outside_the_container_image_can_be_restored(mesos, stand):
    """The backup target is a folder of the host, which the member's container does not have."""
    flags = (IMAGE_FLAG, "-cluster-size=1", "-change-log-interval=0", *operator_flags(stand))
    scheduler = stand.start_scheduler(*flags)
    (member,) = wait_until_healthy(scheduler)["members"]
    until(lambda: scheduler.stats()["backups"]["newest"], "the first backup is stored")
    put(member["clientURL"], "key", "kept")
    scheduler.ctl("backup", "now", "-wait")
    kill_all_machines(mesos, stand)
    reboot_agents(mesos)
    shutil.rmtree(member["sandbox"])
    scheduler = start_all_machines(mesos, stand, *flags)
    until(lambda: scheduler.stats()["phase"] == "lost", "the data is known to be gone")
    scheduler.ctl("restore", "-wait")
    assert keys(wait_until_healthy(scheduler)["members"][0]["clientURL"], "key") == {"key": "kept"}


@pytest.mark.long
def test_a_rollout_restarts_members_in_the_container_image_without_losing_writes(stand):
    scheduler = stand.start_scheduler(*operator_flags(stand))
    before = wait_until_healthy(scheduler)
    scheduler.ctl("config", "set", IMAGE_FLAG.removeprefix("-"))
    urls = [member["clientURL"] for member in before["members"]]
    with Writer(urls) as writer:
        scheduler.ctl("rollout", "start", "-wait")
    # `database_inodes` also asserts that each member now runs in the image.
    assert sorted(database_inodes(stand)) == list(INITIAL_MEMBERS)
    assert lost_revisions([writer], urls[0]) == []


def test_status_names_an_image_that_does_not_exist(stand):
    scheduler = stand.start_scheduler("-container-image=misspelt", "-cluster-size=1")
    until(lambda: "misspelt" in scheduler.stats()["why"], "the image is named")


def test_status_names_the_agent_flag_that_container_images_require(tmp_path):
    """The agent runs with the default flags, so it has no image provider."""
    with (
        real_mesos.mesos(tmp_path, agents=1) as plain,
        stand_on_master(tmp_path, plain.master.address) as stand,
    ):
        scheduler = stand.start_scheduler(IMAGE_FLAG, "-cluster-size=1")
        until(lambda: "--image_providers=docker" in scheduler.stats()["why"], "the flag is named")

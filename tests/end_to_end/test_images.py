"""Members in a Docker image, with Apache Mesos' own provisioner, isolators and launcher."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from etcdmesos.adapters.sandbox.own_data import find_member_data
from etcdmesos.executor.commands import OwnData
from etcdmesos.local_mesos import process_tree
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.images import IMAGE, mesos_with_image
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.power_cuts import INITIAL_MEMBERS, move, reboot, rename
from tests.end_to_end.schedulers import healthy, stand_on_master
from tests.end_to_end.stand import until
from tests.end_to_end.volumes import FLAGS
from tests.end_to_end.writer import Writer, lost_revisions
from tests.support import real_mesos

pytestmark = real_mesos.needed

FLAG = f"-container-image={IMAGE}"


@pytest.fixture
def mesos(roots, seen, tmp_path):
    with mesos_with_image(tmp_path / "mesos", roots / "busybox") as made:
        yield made


@pytest.fixture
def here(mesos, tmp_path):
    with stand_on_master(tmp_path, mesos.master.address) as made:
        yield made


def cut_power(mesos, here) -> None:
    here.started[-1].kill()
    for one in (mesos.master, *mesos.agents):
        one.kill()
    process_tree.kill(set(), directories=(f"{here.folder}/mesos/",))


def restore_power(mesos, here, *flags: str):
    mesos.master.start()
    scheduler = here.scheduler(*flags)
    for agent in mesos.agents:
        agent.start()
    return scheduler


def databases(here) -> dict[str, int]:
    """Return the inode of each member's database, and assert that all members run in the image."""
    found = {}
    for pid in process_tree.container_pids(set(), directories=(f"{here.folder}/mesos/",)):
        for name in INITIAL_MEMBERS:
            process = Path(f"/proc/{pid}")
            if (database := process / f"cwd/data/{name}/member/snap/db").exists():
                assert (process / "root/bin/sh").readlink().name == "busybox"
                found[name] = database.stat().st_ino
    assert set(found) == set(INITIAL_MEMBERS)
    return found


def move_and_link(mesos) -> None:
    move(mesos)
    for agent in mesos.agents:
        (agent.folder / "agents").symlink_to(f"{agent.flags['work_dir']}/agents")


@pytest.mark.parametrize(
    ("cuts", "flags"),
    [
        pytest.param((reboot, rename), (FLAG,), id="sandboxes"),
        pytest.param((move_and_link,), (FLAG,), id="moved", marks=pytest.mark.long),
        pytest.param((reboot,), (FLAG, *FLAGS), id="volumes", marks=pytest.mark.long),
    ],
)
def test_members_in_a_container_image_lose_no_data_in_a_power_cut(mesos, here, cuts, flags):
    before = healthy(here.scheduler(*flags))
    files = databases(here)
    urls = [member["clientURL"] for member in before["members"]]
    for meanwhile in cuts:
        with Writer(urls, name=meanwhile.__name__) as writer:
            cut_power(mesos, here)
        meanwhile(mesos)
        after = healthy(restore_power(mesos, here, *flags))
        assert after["cluster_id"] == before["cluster_id"]
        assert databases(here) == files, "the data was moved, not copied"
        assert lost_revisions([writer], urls[0]) == []
    if FLAGS[0] in flags:
        return
    # A scheduler that knows only the first sandbox still leads the next task to the data.
    for first, last in zip(before["members"], after["members"], strict=True):
        own, ours = OwnData(sandbox=first["sandbox"], member_id=""), Path(last["sandbox"])
        assert find_member_data(own, ours, last["name"]).samefile(ours / "data" / last["name"])


@pytest.mark.long
def test_the_cluster_is_reseeded_from_the_only_member_whose_sandbox_survives_a_power_cut(
    mesos, here
):
    before = healthy(here.scheduler(FLAG))
    survivor, *lost = before["members"]
    put(survivor["clientURL"], "key", "kept")
    put(survivor["clientURL"], "next", "etcd saves its commit index with the next entry")
    cut_power(mesos, here)
    reboot(mesos)
    for member in lost:
        shutil.rmtree(Path(member["sandbox"]).parents[3])  # all of the framework's sandboxes
    after = healthy(restore_power(mesos, here, FLAG, "-reseed-timeout=20"))
    assert after["cluster_reseeds"] == 1
    assert keys(after["members"][0]["clientURL"], "key") == {"key": "kept"}


def operator_flags(here) -> tuple[str, ...]:
    return token_flag(here.folder), f"-backup-url=file://{here.folder}/backups"


def test_a_backup_stored_outside_the_container_image_can_be_restored(mesos, here):
    flags = (FLAG, "-cluster-size=1", "-change-log-interval=0", *operator_flags(here))
    scheduler = here.scheduler(*flags)
    (member,) = healthy(scheduler)["members"]
    until(lambda: scheduler.stats()["backups"]["newest"], "the first backup is stored")
    put(member["clientURL"], "key", "kept")
    scheduler.ctl("backup", "now", "-wait")
    cut_power(mesos, here)
    reboot(mesos)
    shutil.rmtree(member["sandbox"])
    scheduler = restore_power(mesos, here, *flags)
    until(lambda: scheduler.stats()["phase"] == "lost", "the data is known to be gone")
    scheduler.ctl("restore", "-wait")
    assert keys(healthy(scheduler)["members"][0]["clientURL"], "key") == {"key": "kept"}


@pytest.mark.long
def test_a_rollout_restarts_members_in_the_container_image_without_losing_writes(here):
    flags = operator_flags(here)
    before = healthy(here.scheduler(*flags))
    here.started[-1].kill()
    scheduler = here.scheduler(FLAG, *flags)
    healthy(scheduler)
    urls = [member["clientURL"] for member in before["members"]]
    with Writer(urls) as writer:
        scheduler.ctl("rollout", "start", "-wait")
    assert sorted(databases(here)) == list(INITIAL_MEMBERS)
    assert lost_revisions([writer], urls[0]) == []


def test_status_names_an_image_that_does_not_exist(here):
    scheduler = here.scheduler("-container-image=misspelt", "-cluster-size=1")
    until(lambda: "misspelt" in scheduler.stats()["why"], "the image is named")


def test_status_names_the_agent_flag_that_container_images_require(tmp_path):
    with (
        real_mesos.mesos(tmp_path, agents=1) as plain,
        stand_on_master(tmp_path, plain.master.address) as here,
    ):
        scheduler = here.scheduler(FLAG, "-cluster-size=1")
        until(lambda: "--image_providers=docker" in scheduler.stats()["why"], "the flag is named")

"""On which of an agent's disks a member's volume is created."""

import pytest
from attrs import evolve

from etcdmesos.cluster.placement.places import choose_placements, restart_placement
from etcdmesos.cluster.queries.launch_config import VOLUME_DISK_KEY
from etcdmesos.cluster.state.settings import Settings, VolumeSettings, VolumeType
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Resource, disk_root
from tests.cluster import make
from tests.cluster.volume_records import separate_disk


def volume_settings(kind: str) -> Settings:
    return make.settings(volumes=VolumeSettings(size=512.0, role="etcd", type=VolumeType(kind)))


def offer_with(*disks: Resource) -> Offer:
    usual = make.offer("a-1")
    return evolve(usual, resources=(*usual.resources, *disks))


@pytest.mark.parametrize(
    "unsuitable",
    [
        separate_disk("path", "/mnt/0"),
        separate_disk("mount", "/mnt/0", size=511.0),
        separate_disk("mount", "/mnt/0", persistence={"id": "another-framework"}),
    ],
    ids=["another type", "too small", "in use"],
)
def test_a_new_volume_needs_a_free_disk_of_its_type_and_size(unsuitable: Resource) -> None:
    settings = volume_settings("mount")
    assert not choose_placements([offer_with(unsuitable)], 1, settings)
    offer = offer_with(unsuitable, separate_disk("mount", "/mnt/1"))
    (place,) = choose_placements([offer], 1, settings)
    assert disk_root(place.volume) == "/mnt/1"


@pytest.mark.parametrize(
    ("kind", "saved", "offered", "chosen"),
    [
        ("path", "/b", ["/a", "/b"], "/b"),
        ("path", "/b", ["/a"], None),
        ("mount", "/b", ["/a", "/b"], "/b"),
        ("path", "", ["/a"], "/a"),
        ("path", "", ["/a", "/b"], None),
        ("mount", "", ["/a"], None),
    ],
)
def test_a_forgotten_volume_is_created_again_only_where_its_data_must_be(
    kind: str, saved: str, offered: list[str], chosen: str | None
) -> None:
    """`saved` is the member's disk, which earlier versions did not record.

    Then a single PATH disk will do, but a MOUNT disk could have another framework's data.
    """
    member = make.member(1, "a", volume_size=512.0)
    task = evolve(member.tasks[-1], launch_config={VOLUME_DISK_KEY: saved} if saved else {})
    member = evolve(member, tasks=(task,))
    place = restart_placement(
        [offer_with(*(separate_disk(kind, root) for root in offered))],
        member,
        volume_settings(kind),
        make.record(member).claim_of(member.name),
        recreates_volume=True,
    )
    assert (place and disk_root(place.volume)) == chosen

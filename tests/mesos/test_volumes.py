"""Tests of reservations and volumes: only the member that they are for may use them."""

import pytest
from attrs import evolve

from etcdmesos.cluster.placement.places import choose_placements, restart_placement
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Artifacts, Settings, VolumeSettings, VolumeType
from etcdmesos.cluster.tasks.launch import new_member, server_task
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Claim, Resource, claim_of, disk_root, volume_id

ALLOCATED_TO_ROLE = {"allocation_info": {"role": "etcd"}, "role": "*"}
MOUNT_DISK = {"source": {"type": "MOUNT", "mount": {"root": "/mnt/one"}}}
CSI_DISK = {"disk": MOUNT_DISK, "provider_id": {"value": "a plugin"}}
SETTINGS = Settings(
    cluster_name="c",
    framework_name="etcd-c",
    cluster_size=1,
    artifacts=Artifacts(executor_uri="e", etcd_uri="b", etcd_sha256="00"),
    cpus=1.0,
    memory=512.0,
    disk=256.0,
    volumes=VolumeSettings(size=1024.0, role="etcd", principal="p"),
)
RECORD = Record(cluster_name="c", framework_name="etcd-c", framework_id="fw", target_size=1)


def offer(*resources: Resource) -> Offer:
    return Offer(
        id="o", agent_id="a", hostname="h", address="10.0.0.1", resources=resources, attributes={}
    )


def scalar(name: str, amount: float, **tags: object) -> Resource:
    fields = {
        "name": name,
        "type": "SCALAR",
        "scalar": {"value": amount},
        **ALLOCATED_TO_ROLE,
        **tags,
    }
    return Resource.from_json(fields)


def offer_with_disks(*disks: Resource) -> Offer:
    """Return an offer with enough CPU, memory and ports for a member, plus `disks`."""
    ports = {"range": [{"begin": 31000, "end": 31005}]}
    return offer(
        scalar("cpus", 2.0),
        scalar("mem", 1024.0),
        Resource.from_json(
            {"name": "ports", "type": "RANGES", "ranges": ports, **ALLOCATED_TO_ROLE}
        ),
        *disks,
    )


def test_a_member_restarts_on_its_reservation_and_no_other_can_take_it() -> None:
    """`SETTINGS` ask for 512 MB of memory and a volume of 1024 MB, in the framework "fw".

    A claim is the label that ties reserved resources to one member.
    """
    (placement,) = choose_placements([offer_with_disks(scalar("disk", 4096.0))], 1, SETTINGS)
    member = new_member(placement, 1, 1, SETTINGS)
    task = server_task(member, placement, RECORD, SETTINGS)
    assert member.volume_size == 1024.0
    assert {volume_id(resource) for resource in task.create} == {"etcd-1.fw"}
    reserved = [*task.resources, *task.executor_resources]
    assert all(claim_of(resource) == RECORD.claim_of("etcd-1") for resource in reserved)
    # The next offer contains the same resources.
    next_offer = offer(*(Resource.from_json(resource.to_json()) for resource in reserved))
    # No new member fits on them, even without a volume.
    assert choose_placements([next_offer], 1, evolve(SETTINGS, volumes=None)) == ()
    restart = restart_placement([next_offer], member, SETTINGS, RECORD.claim_of("etcd-1"))
    assert restart is not None
    assert restart.volume is not None
    assert volume_id(restart.volume) == "etcd-1.fw"
    assert restart_placement([next_offer], member, SETTINGS, RECORD.claim_of("etcd-2")) is None
    relaunched = server_task(member, restart, RECORD, SETTINGS, own_data=True)
    assert relaunched.reserve == relaunched.create == ()
    # A raised memory limit takes effect only if the agent has enough spare memory.
    larger = evolve(SETTINGS, memory=1024.0)
    for spare, memory in ((600.0, 1024.0), (100.0, 512.0)):
        with_spare = offer(*next_offer.resources, scalar("mem", spare))
        placement = restart_placement([with_spare], member, larger, RECORD.claim_of("etcd-1"))
        assert placement is not None
        assigned = (*placement.resources, *placement.executor_resources)
        assert sum(resource.amount for resource in assigned if resource.name == "mem") == memory


def test_a_member_with_mostly_static_cpus_waits_for_them_while_they_are_taken() -> None:
    """The member's own reservation has only the last 0.05 CPUs, which cannot run its executor."""
    static = Resource(name="cpus", amount=SETTINGS.cpus - 0.05, tags={"role": "etcd"})
    mixed = offer_with_disks(static, scalar("disk", 4096.0))
    (placement,) = choose_placements([mixed], 1, SETTINGS)
    member = new_member(placement, 1, 1, SETTINGS)
    task = server_task(member, placement, RECORD, SETTINGS)
    used = (*task.resources, *task.executor_resources)
    own = [Resource.from_json(resource.to_json()) for resource in used if claim_of(resource)]
    claim = RECORD.claim_of("etcd-1")
    assert restart_placement([offer(*own)], member, SETTINGS, claim) is None
    assert restart_placement([offer(*own, static)], member, SETTINGS, claim) is not None


@pytest.mark.parametrize(
    ("kind", "disks", "size"),
    [
        (VolumeType.ROOT, [scalar("disk", 1100.0)], None),
        (VolumeType.ROOT, [scalar("disk", 1280.0)], 1024.0),
        (VolumeType.PATH, [scalar("disk", 4096.0)], None),
        (
            VolumeType.MOUNT,
            [scalar("disk", 256.0), scalar("disk", 5000.0, disk=MOUNT_DISK)],
            5000.0,
        ),
        (VolumeType.MOUNT, [scalar("disk", 256.0), scalar("disk", 1000.0, disk=MOUNT_DISK)], None),
        (VolumeType.MOUNT, [scalar("disk", 256.0), scalar("disk", 5000.0, **CSI_DISK)], None),
    ],
)
def test_placement_requires_a_disk_of_the_volumes_type_in_addition_to_sandbox_disk(
    kind: VolumeType, disks: list[Resource], size: float | None
) -> None:
    """`SETTINGS` need 256 MB for the sandbox and 1024 MB for the volume.

    A `size` of None means that the offer does not fit.  A MOUNT disk is always taken whole, and one
    from a CSI plugin is never used.
    """
    volumes = evolve(SETTINGS.volumes, type=kind)
    placements = choose_placements([offer_with_disks(*disks)], 1, evolve(SETTINGS, volumes=volumes))
    assert [placement.volume.amount for placement in placements if placement.volume] == (
        [] if size is None else [size]
    )


@pytest.mark.parametrize(
    ("kind", "saved", "offered", "chosen"),
    [
        ("mount", True, ["/other", "/own"], "/own"),
        ("mount", True, ["/other"], None),
        ("path", True, ["/other", "/own"], "/own"),
        ("mount", False, ["/own"], None),
        ("path", False, ["/own"], "/own"),
        ("path", False, ["/other", "/own"], None),
    ],
)
def test_a_forgotten_volume_is_created_only_on_its_former_disk(kind, saved, offered, chosen):
    """The member's volume was on the disk /own, and Mesos has forgotten it.

    `saved` is whether the record names that disk.  If not, only a single PATH disk is safe to
    assume, because a MOUNT disk could be another framework's.  None means no placement.
    """

    def with_disks(*roots):
        sources = ({"type": kind.upper(), kind: {"root": root}} for root in roots)
        disks = (scalar("disk", 1024.0, disk={"source": source}) for source in sources)
        return [offer_with_disks(scalar("disk", 256.0), *disks)]

    settings = evolve(SETTINGS, volumes=evolve(SETTINGS.volumes, type=VolumeType(kind)))
    (first,) = choose_placements(with_disks("/own"), 1, settings)
    member = new_member(first, 1, 1, settings)
    if not saved:
        member = evolve(member, tasks=(evolve(member.tasks[0], launch_config={}),))
    claim = RECORD.claim_of("etcd-1")
    placement = restart_placement(
        with_disks(*offered), member, settings, claim, recreates_volume=True
    )
    assert (placement and disk_root(placement.volume)) == chosen


def csi_disks() -> list[Resource]:
    """Return a large disk of each kind that a resource provider may offer."""
    provider = {"provider_id": {"value": "a plugin"}}
    sources = [
        *({"type": kind, "profile": "fast"} for kind in ("RAW", "BLOCK")),
        *({"type": kind.upper(), kind: {"root": "./csi"}} for kind in ("path", "mount")),
    ]
    with_source = (scalar("disk", 9000.0, disk={"source": one}, **provider) for one in sources)
    return [scalar("disk", 9000.0, **provider), *with_source]


def own_disks(kind: VolumeType) -> list[Resource]:
    if kind is VolumeType.ROOT:
        return [scalar("disk", 1280.0)]
    source = {"type": kind.name, kind.value: {"root": "/own"}}
    return [scalar("disk", 256.0), scalar("disk", 1024.0, disk={"source": source})]


@pytest.mark.parametrize("kind", [None, *VolumeType])
def test_disks_of_a_csi_provider_hold_neither_a_sandbox_nor_a_volume(kind):
    """None is a cluster without volumes.  Mesos drops a RESERVE that includes such a disk."""
    settings = evolve(SETTINGS, volumes=kind and evolve(SETTINGS.volumes, type=kind))
    disks = own_disks(kind or VolumeType.ROOT)
    alone = choose_placements([offer_with_disks(*disks)], 1, settings)
    assert alone
    assert choose_placements([offer_with_disks(*csi_disks(), *disks)], 1, settings) == alone
    for too_few in (disks[1:], disks[:-1]):
        assert not choose_placements([offer_with_disks(*csi_disks(), *too_few)], 1, settings)


def test_a_csi_disk_does_not_hide_the_only_path_disk_of_a_forgotten_volume():
    settings = evolve(SETTINGS, volumes=evolve(SETTINGS.volumes, type=VolumeType.PATH))
    offers = [offer_with_disks(*csi_disks(), *own_disks(VolumeType.PATH))]
    (first,) = choose_placements(offers, 1, settings)
    member = new_member(first, 1, 1, settings)
    member = evolve(member, tasks=(evolve(member.tasks[0], launch_config={}),))
    claim = RECORD.claim_of("etcd-1")
    placement = restart_placement(offers, member, settings, claim, recreates_volume=True)
    assert disk_root(placement.volume) == "/own"


def test_the_member_that_owns_a_reservation_is_identified_by_its_labels_alone() -> None:
    """Reservations of others have other labels, or none."""
    claim = Claim(framework_id="fw", cluster="c", member="etcd-1")
    claimed = scalar("cpus", 1.0, role="etcd", reservation={"labels": claim.to_json()})
    other = scalar("cpus", 1.0, role="etcd", reservation={"principal": "another-framework"})
    assert (claim_of(claimed), claim_of(other)) == (claim, None)
    assert (claimed.usable, other.usable) == (False, True)

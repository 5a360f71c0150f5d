"""Which agents have room for a member, given the responses of Mesos at /slaves and /flags."""

import json

import pytest
from attrs import evolve

from etcdmesos.adapters.mesos.room import NoRoom, check_capacity
from etcdmesos.cluster.controller import Controller
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_setup import settings_without_files
from etcdmesos.mesos.master_state import StateParser
from etcdmesos.mesos.offers import MachineWindow, Unavailability
from etcdmesos.mesos.possible_offers import OffersParser, PolicyParser

IN_USE = {"allocation_info": {"role": "web"}}


def scalar(name, value, role="*"):
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}, "role": role}


def ports(begin, end):
    ranges = {"range": [{"begin": begin, "end": end}]}
    return {"name": "ports", "type": "RANGES", "ranges": ranges, "role": "*"}


def region(name):
    return {"fault_domain": {"region": {"name": name}, "zone": {"name": "a"}}}


def parse_with(parser, body):
    parser.feed(json.dumps(body).encode())
    return parser.result()


def check_room(agent=None, *, flags=None, schedule=(), quota=None, **config):
    """Check a cluster of three on three agents, which all have the fields of `agent`."""
    resources = [scalar("cpus", 4), scalar("mem", 4096), scalar("disk", 6000), ports(1, 9)]
    agents = [
        {
            "id": f"S{n}",
            "hostname": f"node{n}",
            "pid": f"slave(1)@10.0.0.{n}:5051",
            "attributes": {"level": 2.0},
            "unreserved_resources_full": resources,
            "reserved_resources_full": {},
            "used_resources_full": [],
            **(agent or {}),
        }
        for n in range(3)
    ]
    body = {"slaves": agents, "frameworks": []}
    state = evolve(parse_with(StateParser("etcd", "etcd"), body), quota_left=quota or {})
    settings = settings_without_files(SchedulerConfig(master="mesos1", mesos_role="etcd", **config))
    model = Controller().start(settings)
    model = evolve(model, mesos=evolve(model.mesos, master_state=state))
    policy = parse_with(PolicyParser(), {"flags": flags or {}})
    return check_capacity(model, parse_with(OffersParser("etcd"), body), policy, schedule, 100.0)


def reserved_for(role):
    agent = {"reserved_resources_full": {role: [scalar("cpus", 4, role)]}}
    return {"agent": agent, "sandbox_cpu_limit": 8}


def with_csi_disk(**fields):
    disk = scalar("disk", 99_000, "etcd") | {"provider_id": {"value": "a plugin"}} | fields
    return {"agent": {"reserved_resources_full": {"etcd": [disk]}}}


CSI_MOUNT = with_csi_disk(disk={"source": {"type": "MOUNT", "mount": {"root": "./csi"}}})
REMOTE = {"agent": {"domain": region("far")}, "flags": {"domain": json.dumps(region("near"))}}
GPUS = {"agent": {"resources": {"gpus": 1}}}
DOWN = MachineWindow(ip="10.0.0.1", window=Unavailability(start=0, end=200))


@pytest.mark.parametrize(
    ("case", "cause"),
    [
        (
            {"agent": {"used_resources_full": [scalar("cpus", 3.5) | IN_USE]}},
            "excluded by cpus < 1",
        ),
        ({"agent": {"used_resources_full": [ports(2, 9) | IN_USE]}}, "excluded by ports < 2"),
        ({"agent": {"active": False}}, "agents: 0"),
        ({"agent": {"deactivated": True}}, "excluded by deactivation"),
        (GPUS, "excluded by GPUs"),
        (REMOTE, "excluded by their remote region"),
        (reserved_for("web"), "excluded by cpus < 8"),
        ({"volume_size": 4096}, "excluded by root disk"),
        ({**with_csi_disk(), "sandbox_disk_limit": 8000}, "excluded by disk < 8000"),
        ({**CSI_MOUNT, "volume_size": 512, "volume_type": "mount"}, "excluded by mount disk"),
        ({"constraints": ("level:UNIQUE",)}, "only 1 of 3"),
        ({"schedule": [DOWN]}, "excluded by maintenance"),
        ({"quota": {"cpus": 2}}, "cpus 2 left in its quota, but the members need 3"),
    ],
)
def test_the_check_gives_a_cause_and_a_remedy_if_the_members_do_not_fit_on_the_agents(case, cause):
    """`check_room` places 3 members on 3 equal agents, and `case` changes one thing.

    Each agent has 4 CPUs, 6000 MiB of disk, ports 1 to 9 and the attribute level=2.  A member needs
    1 CPU and 2 ports.  `reserved_for` adds 4 CPUs for a role, and makes a member need 8.
    """
    with pytest.raises(NoRoom, match=cause) as raised:
        check_room(**case)
    assert raised.value.remedy


@pytest.mark.parametrize(
    "case",
    [
        {"agent": {"used_resources_full": [ports(2, 8) | IN_USE]}},
        {"constraints": ("level:LIKE:2",)},
        {**GPUS, "flags": {"filter_gpu_resources": "false"}},
        {**REMOTE, "constraints": ("@region:LIKE:far",)},
        reserved_for("etcd"),
    ],
)
def test_resources_that_mesos_would_offer_count_as_room_for_members(case):
    """`check_room` places 3 members of role etcd on 3 equal agents, and `case` changes one thing.

    Each agent has 4 CPUs, ports 1 to 9 and the attribute level=2.  A member needs 2 ports.
    `reserved_for` adds 4 CPUs for a role, and makes a member need 8.
    """
    assert check_room(**case).startswith("room for 3 of 3")


def test_the_check_warns_of_a_role_quota_that_a_single_offer_would_use_up(caplog):
    """Three members need 1 CPU each, but an offer has all 4 CPUs of its agent.

    The scheduler holds two whole offers and needs 1 more CPU, so the quota must be 9.
    """
    check_room(quota={"cpus": 3})
    assert "raise it by 6" in caplog.text

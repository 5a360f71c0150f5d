"""Tests of how a real master's ACLs affect the scheduler's calls and reads."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.master_reading import MasterReader
from etcdmesos.adapters.mesos.state_reader import MasterStateReader
from etcdmesos.cluster.state.commands import Launch, ReadMaintenance, ReadMasterState, Subscribe
from etcdmesos.cluster.state.events import (
    Event,
    MaintenanceRead,
    MasterStateRead,
    OffersReceived,
    Subscribed,
    TaskUpdated,
)
from etcdmesos.mesos.resources import Claim, as_reserved, as_volume, take_scalar
from etcdmesos.mesos.tasks import TaskState
from tests.adapters.mesos.conftest import FRAMEWORK, Posted, SchedulerFactory
from tests.adapters.mesos.samples import TASK
from tests.local_mesos.embedded.scheduler import post_json
from tests.support.real_mesos import mesos, needed

pytestmark = [pytest.mark.real, needed]

ROLE = "etcd"
ANY, NONE = {"type": "ANY"}, {"type": "NONE"}
HIDE_FRAMEWORKS = {"view_frameworks": [{"principals": ANY, "users": NONE}]}
DENY_RESERVE = {"reserve_resources": [{"principals": ANY, "roles": NONE}]}
DENY_CREATE = {"create_volumes": [{"principals": ANY, "roles": NONE}]}
MAINTENANCE_WINDOW = {
    "machine_ids": [{"hostname": "node7", "ip": "10.0.0.7"}],
    "unavailability": {"start": {"nanoseconds": 10**18}, "duration": {"nanoseconds": 10**12}},
}


@pytest.fixture
def master(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[str]:
    """Start a master with the given ACLs and one agent, and yield its address."""
    # The master rejects an agent with a static reservation if ACLs deny reservations.
    agent = {"resources": "cpus:4;mem:4096;disk(web):64"} if "view_roles" in request.param else {}
    with mesos(
        tmp_path, agents=1, master={"acls": json.dumps(request.param)}, agent=agent
    ) as cluster:
        yield cluster.master.address


@pytest.mark.parametrize(
    ("master", "operation", "permission"),
    [
        (DENY_RESERVE, "reserve", "RESERVE_RESOURCES"),
        (DENY_CREATE, "create", "CREATE_VOLUME"),
    ],
    indirect=["master"],
    ids=["reserve", "create"],
)
def test_a_denied_reserve_or_create_fails_the_task_with_the_masters_reason(
    master: str, new_scheduler: SchedulerFactory, posted: Posted, operation: str, permission: str
) -> None:
    """A real master's ACL denies `operation`, on which the task's resources depend.

    The task's error must name the permission, and not suggest that the agent is too small.
    """
    scheduler = new_scheduler(master, framework=evolve(FRAMEWORK, roles=(ROLE,)))
    scheduler.submit(Subscribe(framework_id=""))
    claim = Claim(
        framework_id=next_event_of_type(posted, Subscribed).framework_id,
        cluster="c",
        member="etcd-1",
    )
    (offer,) = next_event_of_type(posted, OffersReceived).offers
    cpus, disk = (take_scalar(offer.resources, name, 0.1) for name in ("cpus", "disk"))
    reserved = as_reserved((*cpus, *disk), claim, ROLE, "")
    volume = as_volume(reserved[-1], claim, "")
    task = evolve(
        TASK,
        agent_id=offer.agent_id,
        resources=(reserved[0], volume),
        reserve=reserved,
        create=(volume,),
    )
    scheduler.submit(Launch(offer_ids=(offer.id,), tasks=(task,)))
    status = next_event_of_type(posted, TaskUpdated).status
    assert status.state is TaskState.ERROR
    assert status.message.startswith(f"Mesos refused to {operation} for it: ")
    assert permission in status.message


@pytest.mark.parametrize("master", [HIDE_FRAMEWORKS], indirect=True, ids=["hides"])
def test_an_acl_that_hides_frameworks_leaves_maintenance_readable(
    master: str, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """Even the scheduler's own framework is hidden.

    `MAINTENANCE_WINDOW` is for node7 at 10.0.0.7.  It starts at the Unix time 10**9, and lasts 1000
    s.
    """
    new_scheduler(master).submit(Subscribe(framework_id=""))
    next_event_of_type(posted, Subscribed)
    reader = MasterStateReader(
        detector=FixedMaster(master), framework_name=FRAMEWORK.name, post=posted
    )
    with closing(reader):
        reader.submit(ReadMasterState(subscription=1))
        assert next_event_of_type(posted, MasterStateRead).state.frameworks == ()
        assert (
            post_json(master, "/maintenance/schedule", {"windows": [MAINTENANCE_WINDOW]})[0] == 200
        )
        reader.submit(ReadMaintenance())
        (machine,) = next_event_of_type(posted, MaintenanceRead).machines
    assert (machine.hostname, machine.ip, machine.window.end) == ("node7", "10.0.0.7", 10**9 + 1000)


def show_only(role: str) -> dict[str, object]:
    """Return ACLs that hide the reservations of every role except `role`."""
    return {"view_roles": [{"principals": ANY, "roles": r} for r in ({"values": [role]}, NONE)]}


@pytest.mark.parametrize(
    ("master", "may_hide_volumes"),
    [(show_only(ROLE), False), (show_only("web"), False), (show_only("neither"), True)],
    indirect=["master"],
)
def test_hidden_reservations_may_be_ours_only_if_our_role_is_hidden(
    master: str, may_hide_volumes: bool, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """Some disk is reserved for the role "web", and our role has only its framework."""
    scheduler = new_scheduler(master, framework=evolve(FRAMEWORK, roles=(ROLE,)))
    scheduler.submit(Subscribe(framework_id=""))
    next_event_of_type(posted, OffersReceived)
    with closing(MasterReader(FixedMaster(master))) as reader:
        assert reader.state(FRAMEWORK.name, ROLE).may_hide_volumes == may_hide_volumes


def next_event_of_type[E: Event](posted: Posted, kind: type[E]) -> E:
    """Return the next event of type `kind`, and skip all others."""
    while not isinstance(event := posted.next(Event), kind):
        pass
    return event

"""RESERVE and CREATE get IDs only if an ID would not make the master drop them."""

import json

import pytest
from attrs import evolve

from etcdmesos.adapters.mesos.scheduler import MesosScheduler
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.events import CommandDone
from tests.adapters.mesos.conftest import Posted
from tests.adapters.mesos.samples import CAPTURES, TASK
from tests.adapters.mesos.scripted_master import ScriptedMaster

WITH_IDS = ["reserve-etcd-1.1", "create-etcd-1.1", None]
WITHOUT_IDS = [None, None, None]


@pytest.mark.parametrize(
    ("status", "capability", "ids"),
    [
        ("200 OK", "AGENT_OPERATION_FEEDBACK", WITH_IDS),
        ("200 OK", "SOMETHING_ELSE", WITHOUT_IDS),
        ("403 Forbidden", "AGENT_OPERATION_FEEDBACK", WITHOUT_IDS),
    ],
    ids=["capable", "not capable", "unknown"],
)
def test_operations_get_ids_only_if_the_agent_supports_feedback(
    master: ScriptedMaster,
    subscribed: MesosScheduler,
    posted: Posted,
    status: str,
    capability: str,
    ids: list[str | None],
) -> None:
    """The master would drop an operation with an ID if the agent lacked the capability.

    `ids` are those of RESERVE, CREATE and LAUNCH.  With 403, the agent's capabilities are unknown.
    The master and its other agents have the capability in each case.
    """
    captured = (CAPTURES / "get_slaves.txt").read_text(encoding="utf-8")
    listing, _ = json.JSONDecoder().raw_decode(captured, captured.index('{"slaves"'))
    agent = listing["slaves"][1]
    agent["capabilities"][agent["capabilities"].index("AGENT_OPERATION_FEEDBACK")] = capability
    master.on_get = lambda peer: peer.answer(status, json.dumps(listing).encode())
    task = evolve(TASK, agent_id=agent["id"], reserve=TASK.resources, create=TASK.resources)
    subscribed.submit(Launch(offer_ids=("o-1",), tasks=(task,)))
    posted.next(CommandDone)
    operations = master.wait_for("ACCEPT").message["accept"]["operations"]
    assert [operation.get("id", {}).get("value") for operation in operations] == ids

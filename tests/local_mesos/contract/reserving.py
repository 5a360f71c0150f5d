"""A raw scheduler that reserves resources, and reads the results of its operations."""

import queue
from contextlib import closing

from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.state_reader import MasterStateReader
from etcdmesos.cluster.state.commands import ReadAgents
from etcdmesos.mesos.machines import ListedAgent
from tests.local_mesos.embedded.scheduler import WAIT_SECONDS, Json, RawScheduler, get_json, scalar

ROLE = "etcd"
NO_FILTER = {"refuse_seconds": 0}


def reserved(resource: Json, member: str) -> Json:
    labels = {"labels": [{"key": "member", "value": member}]}
    return {**resource, "role": ROLE, "reservation": {"labels": labels}}


def cpus(member: str = "a") -> list[Json]:
    """Return one reserved CPU."""
    return [reserved(scalar("cpus", 1), member)]


def read_agent(master: str) -> ListedAgent | None:
    """Return what the product's adapter reads about the master's only agent, if it is connected."""
    (agent,) = get_json(master, "/slaves")["slaves"]
    events = queue.Queue()
    reader = MasterStateReader(detector=FixedMaster(master), framework_name="", post=events.put)
    with closing(reader):
        reader.submit(ReadAgents(agent_ids=(agent["id"],), subscription=1))
        return next(iter(events.get(timeout=WAIT_SECONDS).agents), None)


class Reserver(RawScheduler):
    """A framework with a role, on a Mesos with one agent."""

    def __init__(self, master: str) -> None:
        super().__init__(master, roles=[ROLE])
        self._results_read = 0

    def agent(self) -> Json:
        """Return the master's books of the agent, or {} if it is not registered."""
        return next(iter(get_json(self.master, "/slaves")["slaves"]), {})

    def operate(self, offer: Json, kind: str, resources: list[Json], name: str = "") -> None:
        """Send a RESERVE or UNRESERVE, with the ID `name` if that is set."""
        operation = {"type": kind, kind.lower(): {"resources": resources}}
        if name:
            operation["id"] = {"value": name}
        self.call("ACCEPT", offer_ids=[offer["id"]], operations=[operation], filters=NO_FILTER)

    def decline(self, offer: Json) -> None:
        self.call("DECLINE", offer_ids=[offer["id"]], filters=NO_FILTER)

    def next_result(self, seconds: float = WAIT_SECONDS) -> Json:
        """Wait for the next status of an operation."""
        event = self.wait(
            lambda event: event["type"] == "UPDATE_OPERATION_STATUS", self._results_read, seconds
        )
        self._results_read = self.events.index(event, self._results_read) + 1
        return event["update_operation_status"]["status"]

    def acknowledge_result(self, status: Json) -> None:
        ids = {name: status[name] for name in ("agent_id", "operation_id")}
        answer = self.call("ACKNOWLEDGE_OPERATION_STATUS", **ids, uuid=status["uuid"]["value"])
        assert answer == (202, b"")

    def ask(self, name: str, agent_id: Json) -> str:
        """Return the state in the master's answer to RECONCILE_OPERATIONS, which has no uuid."""
        self._results_read = len(self.events)
        asked = {"operation_id": {"value": name}, "agent_id": agent_id}
        self.call("RECONCILE_OPERATIONS", operations=[asked])
        while "uuid" in (status := self.next_result()):
            pass  # the agent repeated a result
        assert status.items() >= asked.items()
        return status["state"]

"""Data types for RESERVE, CREATE, DESTROY and UNRESERVE, and for their results."""

from collections.abc import Iterable
from typing import Any

from attrs import frozen

from etcdmesos.mesos.resources import Json, Resource, claim_of, volume_id

APPLIED = "OPERATION_FINISHED"
REFUSED = ("OPERATION_ERROR", "OPERATION_FAILED", "OPERATION_DROPPED")
UNKNOWN = ("OPERATION_UNKNOWN", "OPERATION_GONE_BY_OPERATOR")


@frozen
class ResourceOperation:
    """One operation of an ACCEPT call.  No other operation has the same `kind` and `name`."""

    kind: str
    name: str
    resources: tuple[Resource, ...]

    @property
    def id(self) -> str:
        return f"{self.kind.lower()}-{self.name}"

    def to_json(self) -> dict[str, Any]:
        key = "volumes" if self.kind in ("CREATE", "DESTROY") else "resources"
        body = {key: [resource.to_json() for resource in self.resources]}
        return {"type": self.kind, "id": {"value": self.id}, self.kind.lower(): body}


@frozen(kw_only=True)
class OperationStatus:
    """An operation's state.  The agent repeats a status with a `uuid` until it is acknowledged."""

    id: str
    state: str
    agent_id: str = ""
    uuid: str = ""

    @classmethod
    def from_json(cls, data: Json) -> OperationStatus:
        """Parse an OperationStatus of the v1 API."""
        id_, agent_id, uuid = (
            data.get(key, {}).get("value", "") for key in ("operation_id", "agent_id", "uuid")
        )
        return cls(id=id_, state=data["state"], agent_id=agent_id, uuid=uuid)


def claimed(resources: Iterable[Resource], framework_id: str) -> set[object]:
    """Return the framework's reservations and volumes, in a form that can be compared."""
    return {
        (claim, resource.name, resource.amount, resource.ranges, volume_id(resource))
        for resource in resources
        if (claim := claim_of(resource)) and claim.framework_id == framework_id
    }


def operation_reference(operation_id: str, agent_id: str) -> dict[str, Any]:
    """Return the fields that identify an operation in a call."""
    return {"operation_id": {"value": operation_id}, "agent_id": {"value": agent_id}}

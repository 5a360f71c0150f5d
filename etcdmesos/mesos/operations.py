"""Data types for RESERVE, CREATE, DESTROY and UNRESERVE, and for their results."""

from collections.abc import Iterable
from typing import Any

from attrs import frozen

from etcdmesos.mesos.resources import Json, Resource, claim_of, volume_id, without_volume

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

    @property
    def change(self) -> float:
        """Return by how much the operation changes its agent's `claimed_amount`."""
        return _amount(self.resources) * (1 if self.kind in ("RESERVE", "CREATE") else -1)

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


def claimed_amount(resources: Iterable[Resource], framework_id: str) -> float:
    """Add up the framework's reservations and volumes, as a checksum of one agent's resources."""
    own = [r for r in resources if (claim := claim_of(r)) and claim.framework_id == framework_id]
    reservations = (without_volume(r) if volume_id(r) else r for r in own)
    return _amount(filter(claim_of, reservations)) + _amount(filter(volume_id, own))


def _amount(resources: Iterable[Resource]) -> float:
    return sum(resource.amount + sum(map(len, resource.ranges)) for resource in resources)


def operation_reference(operation_id: str, agent_id: str) -> dict[str, Any]:
    """Return the fields that identify an operation in a call."""
    return {"operation_id": {"value": operation_id}, "agent_id": {"value": agent_id}}

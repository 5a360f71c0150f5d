"""Builds the FrameworkInfo that the scheduler sends when it subscribes."""

import math
from typing import Any

from attrs import field, frozen

from etcdmesos.errors import BadUsage


def _validate_timeout(_instance: object, _attribute: object, value: float) -> None:
    if not (math.isfinite(value) and value >= 0):
        raise BadUsage(f"a failover timeout of {value} seconds is invalid")


@frozen(kw_only=True)
class FrameworkDescription:
    """The FrameworkInfo, apart from its id.

    Checkpointing is always on, so that executors survive an agent restart.  PARTITION_AWARE makes
    Mesos report UNREACHABLE, GONE and UNKNOWN instead of just LOST.  MULTI_ROLE and REGION_AWARE
    follow from `roles` and `region_aware`.

    TASK_KILLING_STATE is omitted because the controller already knows about its own kills.
    GPU_RESOURCES is omitted because it brings offers from agents that are set aside for GPU work.
    """

    name: str
    user: str
    """The account that executors run as; "" lets the master decide."""
    failover_timeout_seconds: float = field(validator=_validate_timeout)
    """How long the master keeps the tasks of a disconnected scheduler."""
    roles: tuple[str, ...] = ()
    """The roles to get offers for; none means the default role `*`."""
    region_aware: bool = False
    """Whether to receive offers from outside the master's region.

    Only a constraint on @region enables this, so that etcd never spans distant regions by accident.
    """
    principal: str = ""
    hostname: str = ""
    webui_url: str = ""

    def subscribe_json(self, framework_id: str, *, suppressed: bool) -> dict[str, Any]:
        """Return the body of a SUBSCRIBE call.  With `suppressed`, it asks for no offers."""
        body: dict[str, Any] = {"framework_info": self.to_json(framework_id)}
        if suppressed:
            body["suppressed_roles"] = list(self.roles or ["*"])
        return body

    def to_json(self, framework_id: str) -> dict[str, Any]:
        """Return the FrameworkInfo of the v1 API.  `framework_id` is "" for a new framework."""
        capabilities = [{"type": "PARTITION_AWARE"}]
        info: dict[str, Any] = {
            "user": self.user,
            "name": self.name,
            "failover_timeout": self.failover_timeout_seconds,
            "checkpoint": True,
            "capabilities": capabilities,
        }
        if self.roles:
            capabilities.append({"type": "MULTI_ROLE"})
            info["roles"] = list(self.roles)
        if self.region_aware:
            capabilities.append({"type": "REGION_AWARE"})
        for key in ("principal", "hostname", "webui_url"):
            if text := getattr(self, key):
                info[key] = text
        if framework_id:
            info["id"] = {"value": framework_id}
        return info

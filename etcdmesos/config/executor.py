"""The executor's settings: its flags, and the variables that its Mesos agent sets."""

from collections.abc import Mapping
from typing import Any

from attrs import frozen

from etcdmesos import flags as f
from etcdmesos import units
from etcdmesos.config.field_types import check_types, check_values
from etcdmesos.errors import BadUsage
from etcdmesos.executor.settings import Settings
from etcdmesos.protocol.member_spec import STOP_EARLIER_TASK
from etcdmesos.protocol.orders import TOOL_VARIABLE, Tool
from etcdmesos.protocol.seed_note import LOST_CLUSTER_VARIABLE

_IDENTITY_VARIABLES = ("MESOS_FRAMEWORK_ID", "MESOS_EXECUTOR_ID", "MESOS_DIRECTORY")
_REQUIRED_VARIABLES = ("MESOS_AGENT_ENDPOINT", *_IDENTITY_VARIABLES)
_DURATION_VARIABLES = {
    "recovery_timeout": "MESOS_RECOVERY_TIMEOUT",
    "backoff_max": "MESOS_SUBSCRIPTION_BACKOFF_MAX",
    "shutdown_grace": "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD",
}


@frozen(kw_only=True)
class ExecutorConfig:
    """The flags of etcd-mesos-executor.  Raises BadUsage for an invalid value."""

    # fmt: off
    etcd_bin: str = f.setting(f.text, "./etcd", "path to etcd, relative to the sandbox")
    serve_when_drained: bool = f.setting(f.boolean, False,
        "keep running when the agent is drained, until the scheduler has replaced the member")
    tls: bool = f.setting(f.boolean, False, "generate the member's TLS key before the task arrives")
    volume: str = f.setting(f.text, "",
        "folder of the persistent volume in the sandbox", unset="none; the data is in the sandbox")
    # fmt: on

    def __attrs_post_init__(self) -> None:
        check_types(self)
        check_values(self)


def read_settings(config: ExecutorConfig, environment: Mapping[str, str]) -> Settings:
    """Return the controller's settings.  Raises BadUsage if a variable is missing or invalid."""
    if missing := ", ".join(name for name in _REQUIRED_VARIABLES if not environment.get(name)):
        raise BadUsage(f"not started by a Mesos agent: {missing} missing in the environment")
    try:
        durations: dict[str, Any] = {
            field: units.seconds(environment[variable])
            for field, variable in _DURATION_VARIABLES.items()
            if environment.get(variable)
        }
    except ValueError as error:
        raise BadUsage(f"invalid value in the agent's environment: {error}") from None
    return Settings(
        identity="/".join(environment[name] for name in _IDENTITY_VARIABLES),
        sandbox=environment["MESOS_DIRECTORY"],
        checkpoint=environment.get("MESOS_CHECKPOINT") == "1",
        serve_when_drained=config.serve_when_drained,
        stops_earlier_task=STOP_EARLIER_TASK in environment.items(),
        tool=Tool.parse(environment.get(TOOL_VARIABLE, "")),
        lost_cluster_id=environment.get(LOST_CLUSTER_VARIABLE, ""),
        **durations,
    )

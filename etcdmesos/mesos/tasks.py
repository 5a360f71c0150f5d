"""Data types for launching a task with its own executor, and for its status updates."""

import base64
import enum
import re
from typing import Any

from attrs import field, frozen

from etcdmesos.mesos.containers import Container
from etcdmesos.mesos.resources import Json, Resource
from etcdmesos.mesos.roles import NO_VOLUMES
from etcdmesos.untrusted_text import truncate_text


@frozen(kw_only=True)
class Uri:
    """A file for the fetcher.  `output_file` is its name in the sandbox."""

    value: str
    output_file: str
    executable: bool = False
    cache: bool = True
    """Whether the agent may cache the file for later tasks.  That is safe if the URI is
    content-addressed."""


@frozen(kw_only=True)
class DiscoveryPort:
    """A port that Mesos-DNS publishes as `_<discovery name>._<protocol>.<framework>.mesos`."""

    number: int
    name: str
    protocol: str


@frozen(kw_only=True)
class Task:
    """A task to launch.  Every field except `data` is public, and must not contain a secret."""

    id: str
    name: str
    agent_id: str
    executor_id: str
    command: str
    """A shell command line, run in the sandbox."""
    user: str = ""
    """The account that the task runs as.  "" means the framework's user, which Mesos never changes
    after the first subscription."""
    container: Container | None = None
    """None means the agent's default, which is usually the agent's own file system."""
    uris: tuple[Uri, ...]
    environment: tuple[tuple[str, str], ...] = ()
    resources: tuple[Resource, ...]
    executor_resources: tuple[Resource, ...]
    reserve: tuple[Resource, ...] = ()
    """The resources of the task and its executor that must be reserved before the launch, in their
    reserved form."""
    create: tuple[Resource, ...] = ()
    """The volumes that must be created before the launch."""
    labels: tuple[tuple[str, str], ...]
    discovery_name: str
    ports: tuple[DiscoveryPort, ...]
    data: bytes
    """The executor receives these bytes with the task."""
    grace_seconds: float
    """How long a kill or a shutdown may take.  Agents enforce this for a shutdown."""


def task_info(task: Task, framework_id: str) -> dict[str, Any]:
    """Return `task` as a TaskInfo of the v1 API."""
    grace = {"nanoseconds": int(task.grace_seconds * 1e9)}
    # Omit an empty user, because the agent would look for an account with that name.
    user = {"user": task.user} if task.user else {}
    container = {"container": task.container.to_json()} if task.container else {}
    return {
        "name": task.name,
        "task_id": {"value": task.id},
        "agent_id": {"value": task.agent_id},
        "resources": [r.to_json() for r in task.resources],
        "executor": {
            "type": "CUSTOM",
            "executor_id": {"value": task.executor_id},
            "framework_id": {"value": framework_id},
            "name": task.name,
            "source": task.name,
            "resources": [r.to_json() for r in task.executor_resources],
            "command": {
                "shell": True,
                "value": task.command,
                **user,
                "uris": [_uri_json(uri) for uri in task.uris],
                "environment": {
                    "variables": [{"name": k, "value": v} for k, v in task.environment]
                },
            },
            **container,
            "shutdown_grace_period": grace,
        },
        "labels": {"labels": [{"key": k, "value": v} for k, v in task.labels]},
        "discovery": {
            "visibility": "EXTERNAL",
            "name": task.discovery_name,
            "ports": {
                "ports": [
                    {"number": p.number, "name": p.name, "protocol": p.protocol} for p in task.ports
                ]
            },
        },
        "kill_policy": {"grace_period": grace},
        "data": base64.b64encode(task.data).decode("ascii"),
    }


def _uri_json(uri: Uri) -> dict[str, Any]:
    return {
        "value": uri.value,
        "output_file": uri.output_file,
        "executable": uri.executable,
        "extract": False,
        "cache": uri.cache,
    }


# Validation of task IDs, executor IDs and the UUIDs of status updates

_MAX_ID_LENGTH = 255


def id_error(text: str) -> str:
    """Return Mesos' error message for this task or executor ID, or "" if the ID is valid."""
    if not text:
        return "ID must not be empty"
    if len(text) > _MAX_ID_LENGTH:
        return f"ID must not be greater than {_MAX_ID_LENGTH} characters"
    if text in (".", ".."):
        return f"'{text}' is disallowed"
    if any(character in "/\\\x7f" or character < " " for character in text):
        return f"'{text}' contains invalid characters"
    return ""


def is_update_uuid(raw: bytes) -> bool:
    """Return whether Mesos accepts `raw` as the UUID of a status update.

    It must have 16 bytes, and a version from 1 to 5.  Mesos ignores the variant.
    """
    if len(raw) != 16:
        return False
    version = raw[6] >> 4
    return 1 <= version <= 5


# Task statuses.  The states are grouped according to the comments on TaskState in mesos.proto.


class TaskState(enum.Enum):
    """TaskState of the v1 API."""

    STAGING = "TASK_STAGING"
    STARTING = "TASK_STARTING"
    RUNNING = "TASK_RUNNING"
    KILLING = "TASK_KILLING"
    FINISHED = "TASK_FINISHED"
    FAILED = "TASK_FAILED"
    KILLED = "TASK_KILLED"
    ERROR = "TASK_ERROR"
    LOST = "TASK_LOST"
    DROPPED = "TASK_DROPPED"
    UNREACHABLE = "TASK_UNREACHABLE"
    GONE = "TASK_GONE"
    GONE_BY_OPERATOR = "TASK_GONE_BY_OPERATOR"
    UNKNOWN = "TASK_UNKNOWN"


ALIVE = (TaskState.STAGING, TaskState.STARTING, TaskState.RUNNING, TaskState.KILLING)
"""In these states, an executor or its agent confirms that the task exists."""

MAY_RUN = (TaskState.UNREACHABLE, TaskState.LOST, TaskState.UNKNOWN)
"""In these states, Mesos has lost contact with the task, which may still be running."""

REFUSED = (TaskState.ERROR, TaskState.DROPPED)
"""These states are the master's answer to one ACCEPT call, and not a report about the task.  They
prove that the task is dead only because no task ID is ever accepted twice."""

DEAD = (
    *REFUSED,
    TaskState.FINISHED,
    TaskState.FAILED,
    TaskState.KILLED,
    TaskState.GONE,
    TaskState.GONE_BY_OPERATOR,
)
"""In these states, Mesos considers the task terminated."""

PRESUMED_GONE = (TaskState.GONE, TaskState.GONE_BY_OPERATOR)
"""The master may report these DEAD states although no exit was observed: the agent does not know
the task, or an operator marked the agent as gone.  The agent may only be cut off from the master,
with the task still running."""


_REMEDIES = {
    # The agent also kills the fetcher when that timeout expires.
    # If the executor wrote to stderr, the fetch succeeded, and that output is more useful.
    r"REASON_EXECUTOR_REGISTRATION_TIMEOUT(?!.*stderr ends)"
    r"|to fetch all URIs.*: terminated with signal": (
        "fetching the programs counts against the agent's --executor_registration_timeout"
    ),
    r"to fetch all URIs.*: exited with": (
        "agents fetch from the scheduler's -address and -artifact-port"
    ),
    r"Unsupported container image type": (
        "-container-image needs agents with --image_providers=docker and the isolators "
        "filesystem/linux and docker/runtime"
    ),
    r"in HOST_PATH volume does not exist": (
        "if the agent's --work_dir has moved, make its former path a link to the new one"
    ),
    r"RESERVE_RESOURCES|CREATE_VOLUME": (
        f"allow that for -mesos-authentication-principal in the master's ACLs, or {NO_VOLUMES}"
    ),
    r"Failed to chown": "-mesos-user must name an account that exists on the agents",
    r"REASON_CONTAINER_LIMITATION_MEMORY": "raise -sandbox-mem-limit for more memory",
    r"REASON_CONTAINER_LIMITATION_DISK": (
        "raise -sandbox-disk-limit, or -volume-size with volumes, for more disk space"
    ),
    r"file descriptor limit|[Tt]oo many open files": (
        "members inherit the agent's open file limit: raise LimitNOFILE in its service"
    ),
    # Logged by an executor that never reached its agent.  A stopped agent is not a TLS problem.
    r"stderr ends with:(?!.*(connection refused|ended the event stream)).* not subscribed: ": (
        "the agent's --executor_environment_variables must tell executors whether it uses TLS "
        "and which CA to trust: LIBPROCESS_SSL_ENABLED, LIBPROCESS_SSL_CA_FILE"
    ),
}
"""Advice for a failed task, keyed by a pattern in the agent's message (Mesos 1.11, 1.12)."""


def _cni_network(status: Json) -> str:
    """Return the name of the CNI network in a task status, or "" if it names none."""
    networks = status.get("container_status", {}).get("network_infos", ())
    return next((network["name"] for network in networks if network.get("name")), "")


MAX_DATA_CHARACTERS = 16 * 1024
"""The limit for the data in a status.  Our executors attach a few hundred characters."""


def _drop_if_too_long(data: str) -> str:
    """Return a status update's `data`, or "" if it is too long to come from our executor."""
    return data if len(data) <= MAX_DATA_CHARACTERS else ""


@frozen(kw_only=True)
class TaskStatus:
    """One status update.

    `uuid` is "" if the master generated the update, which then needs no acknowledgement.
    """

    task_id: str
    state: TaskState
    agent_id: str = ""
    executor_id: str = ""
    source: str = ""
    reason: str = field(default="", converter=truncate_text)
    message: str = field(default="", converter=truncate_text)
    uuid: str = ""
    healthy: bool | None = None
    """The health that the executor reports, or None if it reports none."""
    data: str = field(default="", converter=_drop_if_too_long)
    """The base64 data that the executor attached, or "" if it is too long to be ours."""
    last_words: str = field(default="", converter=truncate_text)
    """An explanation that Mesos did not provide: the end of the executor's stderr, why that could
    not be read, or the problem that the executor last reported."""
    network: str = field(default="", converter=truncate_text)
    """The CNI network that the agent put the container on; "" for the agent's own network."""
    confirmed: bool = False
    """Whether a `presumed_gone` status is confirmed, because the member does not respond either."""
    dead: bool = field(init=False, eq=False, repr=False)
    """True when this status proves that the task does not run and never will."""

    @dead.default
    def _proves_dead(self) -> bool:
        """Return whether the task has certainly exited.

        If only the master reports the task as gone, its agent may just be cut off.  Such a status
        counts only when it is `confirmed`, which means that the etcd member does not respond.
        """
        return self.terminal and (self.confirmed or not self.presumed_gone)

    @classmethod
    def from_json(cls, data: Json) -> TaskStatus:
        """Parse a TaskStatus of the v1 API.  Raises KeyError or ValueError if it is invalid."""
        return cls(
            task_id=data["task_id"]["value"],
            state=TaskState(data["state"]),
            agent_id=data.get("agent_id", {}).get("value", ""),
            executor_id=data.get("executor_id", {}).get("value", ""),
            source=data.get("source", ""),
            reason=data.get("reason", ""),
            message=data.get("message", ""),
            uuid=data.get("uuid", ""),
            healthy=data.get("healthy"),
            data=data.get("data", ""),
            network=_cni_network(data),
        )

    @property
    def terminal(self) -> bool:
        """Return whether Mesos considers the task terminated.  Only `dead` proves that it is."""
        return self.state in DEAD

    @property
    def presumed_gone(self) -> bool:
        """Return whether only the master reports the task as gone, not its agent or executor."""
        generated_by_master = not self.uuid
        return self.state in PRESUMED_GONE and generated_by_master

    @property
    def unreachable(self) -> bool:
        """Return whether Mesos has lost contact with the task, which may still be running."""
        contact_lost = self.state in MAY_RUN  # UNREACHABLE, LOST or UNKNOWN
        # If only the master says that the task is gone, it may still run.  The scheduler confirms
        # such a status when the member does not respond either.
        return contact_lost or (self.presumed_gone and not self.confirmed)

    @property
    def failure_reported_by_agent(self) -> bool:
        """Return whether the task's failure was reported by its agent, and not by its executor."""
        return self.state is TaskState.FAILED and self.source in ("SOURCE_AGENT", "SOURCE_SLAVE")

    @property
    def cause(self) -> str:
        """Return Mesos' message, advice on how to fix it, and the executor's last output.

        The result is "" if there is none of these.
        """
        evidence = f"{self.reason} {self.message} {self.last_words}"
        remedies = [
            f" ({remedy})" for pattern, remedy in _REMEDIES.items() if re.search(pattern, evidence)
        ]
        # If a container exceeded a limit, the agent appends all its statistics after an empty line.
        message = self.message.partition("\n\n")[0]
        with_remedies = f"{message or self.reason}{''.join(remedies)}"
        return "; ".join(filter(None, (with_remedies, self.last_words, self._network_problem)))

    @property
    def health_problem(self) -> str:
        """Return the problem with a running member, or "" if there is none.

        That is the executor's reason for reporting it as unhealthy, or an unsupported network.
        """
        generated_by_master = not self.uuid
        if self.healthy is False and not generated_by_master:
            return self.cause
        return self._network_problem

    @property
    def _network_problem(self) -> str:
        """Return an error message if the task is on a CNI network, or "" if it is not."""
        if not self.network:
            return ""
        return (
            f"the agent put it on the CNI network {self.network}, which is not supported: members "
            "need the agent's own network"
        )

    @property
    def explanation(self) -> str:
        """Return the state and its cause, for display."""
        return f"{self.state.value}: {self.cause or 'no reason given'}"

    @property
    def summary(self) -> str:
        """Return the task's ID, its state and the cause, for display."""
        return f"{self.task_id} {self.explanation}"

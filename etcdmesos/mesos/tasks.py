"""Tasks: what is launched, with an executor of its own, and what is said of it later."""

from __future__ import annotations

import base64
import enum
import re
from typing import Any

from attrs import field, frozen

from etcdmesos.mesos.containers import Container
from etcdmesos.mesos.resources import Json, Resource
from etcdmesos.untrusted_text import cut


@frozen(kw_only=True)
class Uri:
    """A file for the fetcher.  `output_file` is its name in the sandbox."""

    value: str
    output_file: str
    executable: bool = False
    cache: bool = True
    """Whether the agent may keep it for the next task; right for content-addressed URIs."""


@frozen(kw_only=True)
class DiscoveryPort:
    """A port for Mesos-DNS, which makes `_<discovery name>._<protocol>.<framework>.mesos` of it."""

    number: int
    name: str
    protocol: str


@frozen(kw_only=True)
class Task:
    """A task to launch.  Everything in it but `data` is public: no secret may be here."""

    id: str
    name: str
    agent_id: str
    executor_id: str
    command: str
    """A shell command line, run in the sandbox."""
    user: str = ""
    """The account that it runs as; "" leaves it to the framework's, which Mesos never changes after
    the first subscription."""
    container: Container | None = None
    """None: the agent's default, which is usually its own file system."""
    uris: tuple[Uri, ...]
    environment: tuple[tuple[str, str], ...] = ()
    resources: tuple[Resource, ...]
    executor_resources: tuple[Resource, ...]
    reserve: tuple[Resource, ...] = ()
    """What of both must be reserved first, as it is then."""
    create: tuple[Resource, ...] = ()
    """The volumes that must be made first."""
    labels: tuple[tuple[str, str], ...]
    discovery_name: str
    ports: tuple[DiscoveryPort, ...]
    data: bytes
    """Handed to the executor with the task."""
    grace_seconds: float
    """How long a kill or a shutdown may take (agents enforce the second one)."""


def task_info(task: Task, framework_id: str) -> dict[str, Any]:
    """The v1 API's TaskInfo of `task`."""
    grace = {"nanoseconds": int(task.grace_seconds * 1e9)}
    # An empty name would be an account that no agent knows.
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
                "uris": [_uri(uri) for uri in task.uris],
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


def _uri(uri: Uri) -> dict[str, Any]:
    return {
        "value": uri.value,
        "output_file": uri.output_file,
        "executable": uri.executable,
        "extract": False,
        "cache": uri.cache,
    }


# What Mesos takes as the id of a task or executor, and as the UUID of a status update

_LENGTH_MAX = 255


def id_error(text: str) -> str:
    """Why Mesos refuses this id, in its words; "" if it does not."""
    if not text:
        return "ID must not be empty"
    if len(text) > _LENGTH_MAX:
        return f"ID must not be greater than {_LENGTH_MAX} characters"
    if text in (".", ".."):
        return f"'{text}' is disallowed"
    if any(character in "/\\\x7f" or character < " " for character in text):
        return f"'{text}' contains invalid characters"
    return ""


def is_update_uuid(raw: bytes) -> bool:
    """Sixteen bytes of version 1 to 5; Mesos does not look at the variant."""
    return len(raw) == 16 and 1 <= raw[6] >> 4 <= 5


# Task statuses: what Mesos or an executor last said of a task, and what that proves.
#
# The sorting of states follows the comments in Mesos' mesos.proto (TaskState).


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
"""An executor or its agent vouches for the task."""

MAY_RUN = (TaskState.UNREACHABLE, TaskState.LOST, TaskState.UNKNOWN)
"""Nobody vouches for the task and nobody has seen it end: it may still be running."""

DEAD = (
    TaskState.FINISHED,
    TaskState.FAILED,
    TaskState.KILLED,
    TaskState.GONE,
    TaskState.GONE_BY_OPERATOR,
)
"""Mesos calls the task over."""

HEARSAY = (TaskState.GONE, TaskState.GONE_BY_OPERATOR)
"""Of those, what the master says when nobody saw the end: its agent does not know the task, or an
operator called the agent gone.  The agent may be cut off from the master, and the task run on."""

REFUSED = (TaskState.ERROR, TaskState.DROPPED)
"""The master's answer to *one ACCEPT*, not to the task: dead only because no id is accepted
twice."""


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
    r"Failed to chown": "-mesos-user must name an account that exists on the agents",
    r"REASON_CONTAINER_LIMITATION_MEMORY": "raise -sandbox-mem-limit for more memory",
    r"REASON_CONTAINER_LIMITATION_DISK": (
        "raise -sandbox-disk-limit, or -volume-size with volumes, for more disk space"
    ),
    r"file descriptor limit|[Tt]oo many open files": (
        "members inherit the agent's open file limit: raise LimitNOFILE in its service"
    ),
    # Logged by an executor that never reached its agent.
    r"stderr ends with:.* not subscribed: ": (
        "the agent's --executor_environment_variables must tell executors whether it uses TLS "
        "and which CA to trust: LIBPROCESS_SSL_ENABLED, LIBPROCESS_SSL_CA_FILE"
    ),
}
"""Advice for a failed task, keyed by a pattern in the agent's message (Mesos 1.11, 1.12)."""


def _network_of(status: Json) -> str:
    networks = status.get("container_status", {}).get("network_infos", ())
    return next((one["name"] for one in networks if one.get("name")), "")


MOST_ATTACHED = 16 * 1024
"""Characters.  Our executors attach some hundred."""


def _attached(data: str) -> str:
    return data if len(data) <= MOST_ATTACHED else ""


@frozen(kw_only=True)
class TaskStatus:
    """One status update.  `uuid` is "" when nothing is to be acknowledged (the master's own
    words)."""

    task_id: str
    state: TaskState
    agent_id: str = ""
    executor_id: str = ""
    source: str = ""
    reason: str = field(default="", converter=cut)
    message: str = field(default="", converter=cut)
    uuid: str = ""
    healthy: bool | None = None
    """What its executor says of it; None when it says nothing."""
    data: str = field(default="", converter=_attached)
    """What the executor attached, base64 as sent; "" for what is none of ours."""
    last_words: str = field(default="", converter=cut)
    """How the executor's stderr ended, or why nobody knows, where Mesos heard nothing of it."""
    network: str = field(default="", converter=cut)
    """The CNI network that the agent put the container on; "" for the agent's own network."""
    confirmed: bool = False
    """That what the master says on hearsay is borne out: the member itself is silent, too."""
    dead: bool = field(init=False, eq=False, repr=False)
    """True when this status proves that the task does not run and never will."""

    @dead.default
    def _proves_the_end(self) -> bool:
        return self.over and (self.confirmed or not self.hearsay)

    @classmethod
    def from_json(cls, data: Json) -> TaskStatus:
        """From the v1 API's TaskStatus.  Raises KeyError or ValueError on anything else."""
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
            network=_network_of(data),
        )

    @property
    def over(self) -> bool:
        """True when Mesos has nothing more to do with the task."""
        return self.state in DEAD or self.state in REFUSED

    @property
    def hearsay(self) -> bool:
        """True when the task is called over, and neither its agent nor its executor has said so."""
        return self.state in HEARSAY and not self.uuid

    @property
    def out_of_reach(self) -> bool:
        """True when nobody vouches for the task any more, though it may still be running."""
        return self.state in MAY_RUN or (self.hearsay and not self.confirmed)

    @property
    def silent_end(self) -> bool:
        """True when the agent alone says that the task failed, and not its executor."""
        return self.state is TaskState.FAILED and self.source in ("SOURCE_AGENT", "SOURCE_SLAVE")

    @property
    def cause(self) -> str:
        """What Mesos says of it, what can be done about it, and what the executor wrote last; ""
        when nobody says anything."""
        said = f"{self.reason} {self.message} {self.last_words}"
        remedies = [f" ({remedy})" for sign, remedy in _REMEDIES.items() if re.search(sign, said)]
        # After an empty line an agent lists all statistics of a container that used too much.
        message = self.message.partition("\n\n")[0]
        told = f"{message or self.reason}{''.join(remedies)}"
        return "; ".join(filter(None, (told, self.last_words, self._unsupported)))

    @property
    def complaint(self) -> str:
        """What an executor says is wrong with the member that it runs; "" if that is well."""
        return self.cause if self.uuid and self.healthy is False else self._unsupported

    @property
    def _unsupported(self) -> str:
        if not self.network:
            return ""
        return (
            f"the agent put it on the CNI network {self.network}, which is not supported: members "
            "need the agent's own network"
        )

    @property
    def explanation(self) -> str:
        """For people: the state, and its cause."""
        return f"{self.state.value}: {self.cause or 'no reason given'}"

    @property
    def summary(self) -> str:
        """The same, with the task's id."""
        return f"{self.task_id} {self.explanation}"

"""The description of a member in its task's data, and other conventions of scheduler and executor.

The scheduler puts a `MemberSpec` into the TaskInfo as JSON, and the executor starts etcd from it.
The spec contains no secrets.  This module also defines the keys in the data of a status update, how
a drain is recognized, and which files from earlier reseeds are old.  The messages that follow the
launch are in `orders.py`.
"""

import base64
import binascii
import enum
import json
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

from attrs import field, frozen, validators

from etcdmesos.errors import EtcdMesosError
from etcdmesos.statemachine.plain_values import to_json_data

_is_text = validators.instance_of(str)


def _to_float(number: float) -> float:
    """Wrap `float`.  attrs would need 10 ms of every start to read a builtin's signature."""
    return float(number)


def _to_tuple(values: Iterable[str]) -> tuple[str, ...]:
    """Wrap `tuple` as an attrs converter, because attrs is slow to read a builtin's signature."""
    return tuple(values)


_is_port = [validators.instance_of(int), validators.ge(1), validators.le(65535)]


class BadMemberSpec(EtcdMesosError):
    """The task's data is not a member description that this executor understands."""


@frozen(kw_only=True)
class MemberSpec:
    """Everything that an executor needs to start one etcd member."""

    name: str = field(validator=_is_text)
    """etcd's member name.  No other member ever uses it."""
    generation: int = field(validator=validators.instance_of(int))
    """The cluster's generation.  Each attempt to reseed or restore has a higher one."""
    epoch: int = field(validator=validators.instance_of(int))
    """The scheduler's epoch at launch.  The executor rejects commands with a lower epoch."""
    token: str = field(validator=_is_text)
    """`--initial-cluster-token`."""
    initial_cluster: str = field(validator=_is_text)
    """`--initial-cluster`: comma-separated name=peer URL pairs, including this member."""
    initial_cluster_state: str = field(validator=validators.in_(("new", "existing")))
    scheme: str = field(validator=validators.in_(("http", "https")))
    host: str = field(validator=_is_text)
    """The address at which other machines reach the agent."""
    peer_port: int = field(validator=_is_port)
    client_port: int = field(validator=_is_port)
    quota_bytes: int = field(validator=[validators.instance_of(int), validators.ge(1)])
    """`--quota-backend-bytes`."""
    options: tuple[str, ...] = field(default=(), converter=_to_tuple)
    """The operator's own etcd options, each `--name=value`."""
    grace_seconds: float = field(default=15.0, converter=_to_float)
    """How long a graceful stop may take."""
    restores: bool = field(default=False, validator=validators.instance_of(bool))
    """If true, etcd does not start until a command has restored a backup here."""
    data_from: str = field(default="", validator=_is_text)
    """The sandbox of this member's earlier task on this agent, from which etcd takes over its data.
    The path may be relative to the agent's work directory.  Empty for a member without data."""
    member_id: str = field(default="", validator=_is_text)
    """etcd's member id in the data at `data_from`.  Empty if it was never known."""

    members_name: str = field(default="", validator=_is_text)
    """The name that is in the TLS certificates of all members, and in no others."""

    any_peer: bool = field(default=False, validator=validators.instance_of(bool))
    """Whether a TLS peer may use any certificate from the CA.  External members need this."""

    certified: bool = field(default=False, validator=validators.instance_of(bool))
    """Whether a member with the scheme http also has a certificate and accepts TLS clients."""

    listens_on: str = field(default="", validator=_is_text)
    """The agent's local address if `host` is the address of a NAT, and otherwise empty.  The
    executor detects it; the scheduler never sets it."""

    @property
    def listen_host(self) -> str:
        """Return the address on which etcd listens."""
        return self.listens_on or self.host

    @property
    def needs_certificate(self) -> bool:
        """Return whether the member needs a certificate."""
        also_accepts_tls_clients = self.certified  # although its URLs begin with http://
        return self.scheme == "https" or also_accepts_tls_clients

    @property
    def peer_url(self) -> str:
        return f"{self.scheme}://{self.host}:{self.peer_port}"

    @property
    def client_url(self) -> str:
        """Return the URL at which the executor reaches its own etcd."""
        scheme = "https" if self.needs_certificate else "http"
        return f"{scheme}://{self.listen_host}:{self.client_port}"

    @property
    def advertised_url(self) -> str:
        """Return the URL at which every client can reach the member."""
        return f"{self.scheme}://{self.host}:{self.client_port}"

    def to_json(self) -> bytes:
        """Serialize the spec as JSON, without the fields that have their default."""
        return json.dumps(to_json_data(self, omit_defaults=True), sort_keys=True).encode()

    @classmethod
    def from_json(cls, data: bytes) -> MemberSpec:
        """Parse a task's data.  Raises BadMemberSpec if it is invalid."""
        try:
            fields: dict[str, Any] = json.loads(data)
            return cls(**fields)
        except (TypeError, ValueError) as error:
            raise BadMemberSpec(f"the task's data does not describe a member: {error}") from error


# Drains and status updates


SERVE_WHEN_DRAINED = ("ETCD_MESOS_SERVE_WHEN_DRAINED", "true")
"""The environment variable and value that let a member keep serving while its agent is drained,
until another member has replaced it."""

STOP_EARLIER_TASK = ("ETCD_MESOS_STOP_EARLIER_TASK", "true")
"""The variable and value that let a task stop an executor that still runs on the member's data."""

DRAINING = "draining"
"""A key in the data of every status update after the executor has noticed a drain."""
LOADING = "loading"
"""A key in the data of a status update while an etcd that has served is restarting and has not
responded yet.  It may be loading its data."""
DOWN = "down"
"""A key in the data of a status update, with a value of `Down`.  The message has the details."""
VOLUME = "volume"
"""A key in the data of a status update of a task with a volume, with a value of `VolumeContent`."""


class VolumeContent(enum.StrEnum):
    """What was on a persistent volume when the task's executor started."""

    EMPTY = "empty"
    FILES = "files"


class Down(enum.StrEnum):
    """Why etcd stays down while its executor keeps the task and the data."""

    CRASHING = "crashing"
    """Several restarts have failed.  The executor continues to retry."""
    DISK_FULL = "disk full"
    """etcd lacks disk space.  The executor continues to retry."""
    REMOVED = "removed"
    """etcd said that the member was removed from its cluster.  It is not restarted."""
    DATA_GONE = "data gone"
    """The data directory has lost its log, but data or a snapshot that a reseed left is still
    there.  etcd is not restarted."""


@lru_cache(maxsize=64)  # every step reads each member's last update
def parse_update_data(update: str) -> Mapping[str, str]:
    """Return the strings that an executor attached to a status update.

    `update` is the update's data as Mesos delivers it: a JSON object in base64.  It is not trusted,
    so invalid data and values that are not strings are ignored.
    """
    try:
        data = json.loads(base64.b64decode(update or "e30="))  # "e30=" is {} in base64
    except binascii.Error, ValueError:
        return {}
    if not isinstance(data, dict):
        return {}
    return {key: value for key, value in data.items() if isinstance(value, str)}


def is_drain_kill(grace_seconds: float | None, task_grace_seconds: float) -> bool:
    """Return whether a KILL with this grace period comes from DRAIN_AGENT, not from the scheduler.

    A draining agent sends KILL to all executors at once, and does not enforce it.  That KILL has no
    grace period, or a shorter one than the task's.  The scheduler never sends a shorter one.
    """
    return grace_seconds is None or grace_seconds < task_grace_seconds


# Files that reseeds leave in a sandbox.  The executor keeps them, and the scheduler decides when
# they may be deleted.


GENERATIONS_KEPT = 2
"""The files of this many of the newest generations never count as old."""


def generation_of(path: str) -> int:
    """Return the generation of a path that a reseed left in a sandbox, or 0 if it has none.

    The generation is the last number in the path: 2 for `aside/etcd-3-2`, `aside/failed-2` and
    `reseed/2/snapshot.db`.
    """
    numbers = re.findall(r"\d+", path)
    return int(numbers[-1]) if numbers else 0


def oldest_generation_to_keep(paths: Iterable[str]) -> int:
    """Return the number (generation) of the oldest reseed whose files must stay, or 0 for all.

    `paths` are files that reseeds left.  The newest GENERATIONS_KEPT generations keep their files.
    """
    no_generation = 0
    generations = sorted({generation_of(path) for path in paths} - {no_generation})
    return generations[-GENERATIONS_KEPT] if len(generations) > GENERATIONS_KEPT else 0

"""What an executor is told about the member it runs: the TaskInfo's data, as a value and as JSON.

Given by the cluster's side, kept by the executor's; what they say to each other later is in
`orders.py`.  Pure; holds no secret.
"""

from __future__ import annotations

import base64
import binascii
import enum
import json
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

from attrs import asdict, field, frozen, validators

from etcdmesos.errors import EtcdMesosError

_text = validators.instance_of(str)


def _texts(values: Iterable[str]) -> tuple[str, ...]:
    return tuple(values)


_port = [validators.instance_of(int), validators.ge(1), validators.le(65535)]


class BadMemberSpec(EtcdMesosError):
    """The task's data is no member description this executor understands."""


@frozen(kw_only=True)
class MemberSpec:
    """One member as its executor starts it."""

    name: str = field(validator=_text)
    """etcd's member name; never used by another member."""
    generation: int = field(validator=validators.instance_of(int))
    epoch: int = field(validator=validators.instance_of(int))
    """The scheduler's epoch at launch; commands of a lower one are refused."""
    token: str = field(validator=_text)
    """`--initial-cluster-token`."""
    initial_cluster: str = field(validator=_text)
    """`--initial-cluster`: name=peer URL, comma-separated, this member included."""
    initial_cluster_state: str = field(validator=validators.in_(("new", "existing")))
    scheme: str = field(validator=validators.in_(("http", "https")))
    host: str = field(validator=_text)
    """The agent's address, as others reach it."""
    peer_port: int = field(validator=_port)
    client_port: int = field(validator=_port)
    quota_bytes: int = field(validator=[validators.instance_of(int), validators.ge(1)])
    """`--quota-backend-bytes`."""
    options: tuple[str, ...] = field(default=(), converter=_texts)
    """The operator's own etcd options, each `--name=value`."""
    grace_seconds: float = field(default=15.0, converter=float)
    """How long a graceful stop may take."""
    restores: bool = field(default=False, validator=validators.instance_of(bool))
    """etcd is not started before an order has restored a backup here."""
    data_from: str = field(default="", validator=_text)
    """The sandbox of an earlier task of this member, on this agent, or its path below the agent's
    work directory: etcd goes on from its data; "" for a member that begins without any."""
    member_id: str = field(default="", validator=_text)
    """With `data_from`: etcd's id of the member, as its data has it; "" if it was never known."""

    members_name: str = field(default="", validator=_text)
    """With TLS: what the certificates of all members, and no others, are for."""

    any_peer: bool = field(default=False, validator=validators.instance_of(bool))
    """With TLS: some members run outside, so any certificate of the authority will do for peers."""

    certified: bool = field(default=False, validator=validators.instance_of(bool))
    """With http: it has a certificate all the same, and takes clients with TLS, too."""

    listens_on: str = field(default="", validator=_text)
    """The agent's own address, where `host` is that of a NAT before it; "" elsewhere.  Its executor
    finds that out, and no scheduler says it."""

    @property
    def own_host(self) -> str:
        """Where it listens."""
        return self.listens_on or self.host

    @property
    def secure(self) -> bool:
        """Whether it needs a certificate."""
        return self.scheme == "https" or self.certified

    @property
    def peer_url(self) -> str:
        return f"{self.scheme}://{self.host}:{self.peer_port}"

    @property
    def client_url(self) -> str:
        """Where its executor asks it."""
        scheme = "https" if self.secure else "http"
        return f"{scheme}://{self.own_host}:{self.client_port}"

    @property
    def advertised_url(self) -> str:
        """Where every client can ask it."""
        return f"{self.scheme}://{self.host}:{self.client_port}"

    def to_json(self) -> bytes:
        fields = asdict(self)
        added = ("restores", "data_from", "member_id", "members_name", "any_peer", "certified")
        for name in (*added, "listens_on"):
            if not fields[name]:
                del fields[name]  # unknown to executors of before
        return json.dumps(fields, sort_keys=True).encode()

    @classmethod
    def from_json(cls, data: bytes) -> MemberSpec:
        """Raises BadMemberSpec with what is wrong."""
        try:
            fields: dict[str, Any] = json.loads(data)
            return cls(**fields)
        except (TypeError, ValueError) as error:
            raise BadMemberSpec(f"the task's data does not describe a member: {error}") from error


# How a member outlives DRAIN_AGENT until another one has taken its place.
#
# An agent that is drained sends KILL to all executors at once, and enforces nothing.  Its KILL has
# no kill policy, or a shorter one than the task's own; the scheduler's has never less than that.


SERVE_WHEN_DRAINED = ("ETCD_MESOS_SERVE_WHEN_DRAINED", "true")
"""In an executor's environment: it may tell the two apart.  Those of before take no notice of it;
an unknown flag would end them."""

DRAINING = "draining"
"""What an executor then says with every status update."""
LOADING = "loading"
"""What an executor says with an update while its etcd, which has served, is started again and has
not answered yet: it may be reading its data."""
DOWN = "down"
"""In a status update: the value of `Down`, if there is one.  The update's message has details."""


class Down(enum.StrEnum):
    """Why etcd stays down while its executor keeps the task and the data.

    Executors of earlier versions report TASK_FAILED instead.
    """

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
def said_with(update: str) -> Mapping[str, str]:
    """The texts an executor attached to a status update, as Mesos has them; whatever else it may
    hold is not ours to trust."""
    try:
        data = json.loads(base64.b64decode(update or "e30="))
    except (binascii.Error, ValueError):
        return {}
    return {k: v for k, v in data.items() if isinstance(v, str)} if isinstance(data, dict) else {}


def of_a_drain(grace_seconds: float | None, own_seconds: float) -> bool:
    """Whether a KILL with that kill policy comes of DRAIN_AGENT; `own_seconds` is the task's."""
    return grace_seconds is None or grace_seconds < own_seconds


# What reseeding leaves in a sandbox, by its paths below it, and which of that is old.
#
# Each belongs to the generation of an attempt, the last number in its path.  Pure, and of both
# sides: executors keep it, schedulers say when it may go.


GENERATIONS_KEPT = 2
"""The newest so many are never removed."""


def generation_of(path: str) -> int:
    """Of `aside/etcd-3-2`, `aside/failed-2` and `reseed/2/snapshot.db`: 2; 0 for none of these."""
    numbers = re.findall(r"\d+", path)
    return int(numbers[-1]) if numbers else 0


def oldest_to_keep(paths: Iterable[str]) -> int:
    """What belongs to a generation below this one is old; 0 when nothing is."""
    generations = sorted({generation_of(path) for path in paths} - {0})
    return generations[-GENERATIONS_KEPT] if len(generations) > GENERATIONS_KEPT else 0

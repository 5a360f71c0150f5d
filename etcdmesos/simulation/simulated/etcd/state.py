"""etcd's replicated state machine: keys, alarms and the member list, changed by committed entries.

Every member applies the same entries to its own `State`, in order, and must come to the same state.
Nothing here knows of time, chance, the network or the disk.
"""

from __future__ import annotations

import itertools
import zlib
from typing import Any, NamedTuple

from etcdmesos.simulation.simulated.etcd import members as refusals
from etcdmesos.simulation.simulated.etcd.log import Entry, Kind
from etcdmesos.simulation.simulated.etcd.members import Member, Refusal, refusal_of_add

__all__ = ["CORRUPT", "NOSPACE", "Flip", "State"]

NOSPACE = "NOSPACE"
CORRUPT = "CORRUPT"

_EMPTY_BYTES = 20480
"""A new database's size, seen on 3.4.23 and 3.5.30."""
_KEY_BYTES = 100


class Flip(NamedTuple):
    """A value that has changed on a disk, without an error."""

    key: str
    cluster_id: int
    member_id: int
    """On whose disk it happened."""
    lost: bool = False
    """The whole write is missing, so later writes get lower revisions than on other members."""


class State:
    """What one member has applied."""

    __slots__ = (
        "alarms",
        "applied",
        "applied_term",
        "compacted",
        "db_size",
        "flips",
        "keys",
        "kv_index",
        "learners",
        "members",
        "removed",
        "revision",
        "users",
        "users_revision",
        "voters",
    )

    def __init__(self) -> None:
        self.applied = 0
        self.applied_term = 0
        self.kv_index = 0
        """The backend's consistent index: entries up to here don't change keys again."""
        self.revision = 1
        self.compacted = 0
        """No earlier revision can be read or watched."""
        self.keys: dict[str, int] = {}
        self.flips: frozenset[Flip] = frozenset()
        """The wrong values.  They are in every copy of the backend, and never in the log."""
        self.db_size = _EMPTY_BYTES
        self.alarms: dict[tuple[int, str], None] = {}
        self.members: dict[int, Member] = {}
        self.removed: dict[int, None] = {}
        self.voters: tuple[int, ...] = ()
        self.learners: tuple[int, ...] = ()
        self.users = False
        """Whether it answers its users alone."""
        self.users_revision = 1

    def copy(self) -> State:
        """An independent copy."""
        copy = State.__new__(State)
        for name in State.__slots__:
            value = getattr(self, name)
            setattr(copy, name, value.copy() if isinstance(value, dict) else value)
        return copy

    def list(self) -> tuple[Member, ...]:
        """The members in the order of ids."""
        return tuple(self.members[one] for one in sorted(self.members))

    def has_alarm(self, alarm: str) -> bool:
        """Whether any member has raised it."""
        return any(raised == alarm for _, raised in self.alarms)

    def hash_at(self, revision: int) -> int:
        """HashKV: the hash of the keys and values up to `revision`."""
        keys = {key: written for key, written in self.keys.items() if written <= revision}
        wrong = sorted(flip for flip in self.flips if flip.key in keys)
        return zlib.crc32(repr((sorted(keys.items()), wrong)).encode())

    def written_after(self, revision: int) -> dict[int, str]:
        """By revision, the keys that were written after that one, oldest first."""
        newer = itertools.takewhile(lambda one: one[1] > revision, reversed(self.keys.items()))
        return dict(sorted((written, key) for key, written in newer))

    def moved_to(self, revision: int, written: dict[int, str]) -> State:
        """A copy at an earlier revision, or at a later one with the keys `written` since."""
        moved = self.copy()
        moved.keys = {key: at for key, at in self.keys.items() if at <= revision}
        moved.keys |= {key: at for at, key in written.items()}
        moved.flips = frozenset(flip for flip in self.flips if flip.key in moved.keys)
        moved.revision = revision
        return moved

    def suffer(self, flip: Flip) -> None:
        """Take in that damage.  Only the last write can be lost."""
        self.flips |= {flip}
        if flip.lost and flip.key in self.keys:
            self.revision = self.keys.pop(flip.key) - 1

    @property
    def lacks_writes(self) -> bool:
        """Whether its history is not that of its cluster."""
        return any(flip.lost for flip in self.flips)

    def damage(self, cluster_id: int) -> frozenset[Flip]:
        """The wrong values, except those that all members of the cluster have from its seed."""
        return frozenset(flip for flip in self.flips if flip.cluster_id == cluster_id)

    def apply(self, index: int, entry: Entry) -> Any:
        """Carry out the entry at `index`; what whoever proposed it is told."""
        assert index == self.applied + 1, "entries are applied in order"
        self.applied = index
        self.applied_term = entry.term
        kind = entry.kind
        if kind is Kind.PUT:
            return self._put(index, *entry.data)
        if kind is Kind.NOOP:
            return None
        if kind is Kind.REVOKE:
            return refusals.CORRUPT if self.has_alarm(CORRUPT) else refusals.LEASE_NOT_FOUND
        if kind is Kind.ALARM:
            return self._alarm(*entry.data)
        if kind is Kind.PUBLISH:
            return self._publish(*entry.data)
        if kind is Kind.USERS:
            self.users = entry.data
            return None
        if kind is Kind.PASSWORD:
            self.users_revision += 1
            return None
        if kind is Kind.COMPACT:
            self.compacted = self.revision
            return None
        result = self._change_members(kind, entry.data)
        self._count()
        return result

    def set_members(self, members: dict[int, Member]) -> None:
        """Begin with this list, as a bootstrap or a restore does."""
        self.members = dict(members)
        self._count()

    def put_ahead(self, index: int, key: str, size: int) -> None:
        """What the backend holds of an entry that raft has not (yet) applied."""
        self._put(index, key, size)

    def _put(self, index: int, key: str, size: int) -> int | Refusal:
        if index <= self.kv_index:
            return self.keys.get(key, self.revision)
        self.kv_index = index
        if self.alarms:
            if self.has_alarm(CORRUPT):
                return refusals.CORRUPT
            if self.has_alarm(NOSPACE):
                return refusals.NO_SPACE
        if self.flips and any(flip.lost and flip.key == key for flip in self.flips):
            return self.revision
        self.revision += 1
        self.keys[key] = self.revision
        self.db_size += _KEY_BYTES + size
        return self.revision

    def _alarm(self, action: str, member: int, alarm: str) -> tuple[tuple[int, str], ...]:
        """Activate, deactivate or only list; the alarms that were concerned."""
        if action == "activate":
            self.alarms[member, alarm] = None
        elif action == "deactivate":
            found = tuple(
                one for one in self.alarms if member in (0, one[0]) and alarm in ("", one[1])
            )
            for one in found:
                del self.alarms[one]
            return found
        return tuple(self.alarms)

    def _publish(self, member: int, name: str, client_urls: tuple[str, ...]) -> None:
        # A removed member may have proposed it while it was still on the list.
        if member in self.members:
            self.members[member] = self.members[member].published(name, client_urls)

    def _change_members(self, kind: Kind, data: Any) -> tuple[Member, ...] | Refusal:
        if kind is Kind.ADD:
            refusal = refusal_of_add(tuple(self.members.values()), self.removed, data)
            if refusal is not None:
                return refusal
            self.members[data.id] = data
            return self.list()
        member = self.members.get(data)
        if member is None:
            return refusals.MEMBER_NOT_FOUND
        if kind is Kind.REMOVE:
            del self.members[data]
            self.removed[data] = None
        elif not member.learner:
            return refusals.NOT_A_LEARNER
        else:
            self.members[data] = Member(
                member.id, member.peer_urls, member.name, member.client_urls, learner=False
            )
        return self.list()

    def _count(self) -> None:
        ids = sorted(self.members)
        self.voters = tuple(one for one in ids if not self.members[one].learner)
        self.learners = tuple(one for one in ids if self.members[one].learner)

"""etcd's replicated state machine: keys, alarms and the member list, changed by committed entries.

Every member applies the same entries to its own `State`, in order, and must come to the same state.
Nothing here knows of time, chance, the network or the disk.
"""

import itertools
import zlib
from typing import Any, NamedTuple

from etcdmesos.simulation.simulated.etcd import members as refusals
from etcdmesos.simulation.simulated.etcd.log import Entry, Kind
from etcdmesos.simulation.simulated.etcd.members import Member, Refusal, validate_add

NOSPACE = "NOSPACE"
CORRUPT = "CORRUPT"

_EMPTY_DB_BYTES = 20480
"""A new database's size, seen on 3.4.23 and 3.5.30."""
_KEY_OVERHEAD_BYTES = 100


class Flip(NamedTuple):
    """A silent corruption of one key in a member's backend."""

    key: str
    cluster_id: int
    member_id: int
    """The member on whose disk the corruption happened."""
    lost: bool = False
    """The whole write is missing, so later writes get lower revisions than on other members."""


class State:
    """One member's state machine: the result of the entries that it has applied."""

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
        """The compaction revision.  No earlier revision can be read or watched."""
        # The revision of each key.  Values are not simulated.
        self.keys: dict[str, int] = {}
        self.flips: frozenset[Flip] = frozenset()
        """The corrupt values.  They are in every copy of the backend, and never in the log."""
        self.db_size = _EMPTY_DB_BYTES
        # An ordered set of (member ID, alarm name).
        self.alarms: dict[tuple[int, str], None] = {}
        self.members: dict[int, Member] = {}
        self.removed: dict[int, None] = {}
        self.voters: tuple[int, ...] = ()
        self.learners: tuple[int, ...] = ()
        self.users = False
        """Whether authentication is enabled."""
        self.users_revision = 1

    def copy(self) -> State:
        """Return an independent copy."""
        copy = State.__new__(State)
        for name in State.__slots__:
            value = getattr(self, name)
            setattr(copy, name, value.copy() if isinstance(value, dict) else value)
        return copy

    def member_list(self) -> tuple[Member, ...]:
        """Return the members, sorted by ID."""
        return tuple(self.members[member_id] for member_id in sorted(self.members))

    def has_alarm(self, alarm: str) -> bool:
        """Return whether `alarm` is active for any member."""
        return bool(self.alarms) and any(raised == alarm for _, raised in self.alarms)

    def hash_at(self, revision: int) -> int:
        """Return the hash of the data up to `revision`, like HashKV.

        Values are not simulated.  A key's revision and its corruptions (`flips`) stand for them.
        """
        keys = {
            key: mod_revision for key, mod_revision in self.keys.items() if mod_revision <= revision
        }
        flips = sorted(flip for flip in self.flips if flip.key in keys)
        return zlib.crc32(repr((sorted(keys.items()), flips)).encode())

    def written_after(self, revision: int) -> dict[int, str]:
        """Return the keys written after `revision`, by their revision, oldest first."""
        newer = itertools.takewhile(lambda item: item[1] > revision, reversed(self.keys.items()))
        return dict(sorted((mod_revision, key) for key, mod_revision in newer))

    def at_revision(self, revision: int, written: dict[int, str]) -> State:
        """Return a copy rewound to `revision`, or advanced to it with the keys in `written`."""
        moved = self.copy()
        moved.keys = {
            key: mod_revision for key, mod_revision in self.keys.items() if mod_revision <= revision
        }
        moved.keys |= {key: mod_revision for mod_revision, key in written.items()}
        # A flip is the silent corruption of one key.
        moved.flips = frozenset(flip for flip in self.flips if flip.key in moved.keys)
        moved.revision = revision
        return moved

    def corrupt(self, flip: Flip) -> None:
        """Record the corruption `flip`.  If it is the loss of the last write, undo that write."""
        self.flips |= {flip}
        if flip.lost and flip.key in self.keys:
            self.revision = self.keys.pop(flip.key) - 1

    @property
    def lacks_writes(self) -> bool:
        """Return whether a lost write has made this history differ from the cluster's."""
        return any(flip.lost for flip in self.flips)

    def corruptions_from(self, cluster_id: int) -> frozenset[Flip]:
        """Return the corruptions that arose in `cluster_id`, omitting those inherited by reseed."""
        return frozenset(flip for flip in self.flips if flip.cluster_id == cluster_id)

    def apply(self, index: int, entry: Entry) -> Any:
        """Apply the entry at `index`, and return the result for the client that proposed it."""
        assert index == self.applied + 1, "entries are applied in order"
        self.applied = index
        self.applied_term = entry.term
        kind = entry.kind
        if kind is Kind.PUT:
            return self._put(index, *entry.data)
        if kind is Kind.NOOP:
            return None
        if kind is Kind.REVOKE:
            # A revoke only tests that the cluster commits, so its lease never exists.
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
        self._update_voters_and_learners()
        return result

    def set_members(self, members: dict[int, Member]) -> None:
        """Set the initial member list, as a bootstrap or a restore does."""
        self.members = dict(members)
        self._update_voters_and_learners()

    def put_ahead(self, index: int, key: str, size: int) -> None:
        """Apply a put that the backend already holds, although raft has not applied its entry."""
        self._put(index, key, size)

    def _put(self, index: int, key: str, size: int) -> int | Refusal:
        """Write a key and return its revision, or the error that an active alarm causes."""
        if index <= self.kv_index:
            # This is a replay: the backend already holds the entry.
            return self.keys.get(key, self.revision)
        self.kv_index = index
        if self.alarms:
            if self.has_alarm(CORRUPT):
                return refusals.CORRUPT
            if self.has_alarm(NOSPACE):
                return refusals.NO_SPACE
        # A flip is an injected corruption.  With `lost`, the whole write is missing.
        if self.flips and any(flip.lost and flip.key == key for flip in self.flips):
            # A lost write stays lost when the log is replayed.
            return self.revision
        self.revision += 1
        self.keys[key] = self.revision
        self.db_size += _KEY_OVERHEAD_BYTES + size
        return self.revision

    def _alarm(self, action: str, member: int, alarm: str) -> tuple[tuple[int, str], ...]:
        """Activate, deactivate or list alarms.

        "deactivate" returns the alarms that it removed, and takes 0 and "" as wildcards.  The other
        actions return all active alarms.
        """
        if action == "activate":
            self.alarms[member, alarm] = None
        elif action == "deactivate":
            matching = tuple(
                (member_id, name)
                for member_id, name in self.alarms
                if member in (0, member_id) and alarm in ("", name)
            )
            for active in matching:
                del self.alarms[active]
            return matching
        return tuple(self.alarms)

    def _publish(self, member: int, name: str, client_urls: tuple[str, ...]) -> None:
        """Store the name and client URLs that a member announces when it starts."""
        # The member may have been removed since it proposed this entry.
        if member in self.members:
            self.members[member] = self.members[member].with_attributes(name, client_urls)

    def _change_members(self, kind: Kind, data: Any) -> tuple[Member, ...] | Refusal:
        """Apply an add, a removal or a promotion.  Return the new member list, or the error."""
        if kind is Kind.ADD:
            refusal = validate_add(tuple(self.members.values()), self.removed, data)
            if refusal is not None:
                return refusal
            self.members[data.id] = data
            return self.member_list()
        # For a removal or a promotion, `data` is only the member's ID.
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
        return self.member_list()

    def _update_voters_and_learners(self) -> None:
        ids = sorted(self.members)
        self.voters = tuple(member_id for member_id in ids if not self.members[member_id].learner)
        self.learners = tuple(member_id for member_id in ids if self.members[member_id].learner)

"""The part of the ledger that tracks corrupt members, and what schedulers did about them."""

from collections import Counter
from collections.abc import Iterable, Mapping

from attrs import define, field

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.state.commands import HashMembers, PrepareUpload, RemoveMember
from etcdmesos.cluster.state.events import MembersHashed, ReseedAsked
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.oracles.knowledge import SchedulerKnowledge


@define
class DamageLedger:
    """The corruption in all clusters of a world.  Members are etcd IDs unless stated otherwise."""

    current_by_cluster: dict[str, f.DamageChanged] = field(factory=dict)
    """The current damage of each cluster."""
    ever_damaged: set[str] = field(factory=set)
    """Members that have had a wrong value."""
    majority_damaged: set[str] = field(factory=set)
    """Clusters in which a majority of the voters has had the same wrong values."""
    damaged_at_comparison: dict[int, set[str]] = field(factory=dict)
    """A copy of `ever_damaged` from each scheduler's last comparison, if CORRUPT was
    raised.
    """
    hashes: dict[int, Mapping[str, DataHash]] = field(factory=dict)
    """The hashes from each scheduler's last comparison of several members, by member name."""
    marked_corrupt: dict[str, str] = field(factory=dict)
    """The names of the members that were saved as corrupt, by ID."""
    marked_before_upload: set[str] = field(factory=set)
    """The members that were marked as corrupt when the last backup began."""
    removed_at: dict[str, float] = field(factory=dict)
    """When the removal of a marked member was first asked for."""
    requested_seeds: set[str] = field(factory=set)
    """The names of members that an operator has asked to reseed from."""

    def damaged_voters(self, cluster: str) -> set[str]:
        """Return the cluster's voters that have a wrong value now."""
        fact = self.current_by_cluster.get(cluster)
        return set() if fact is None else fact.damage.keys() & fact.voters

    def note_damage(self, fact: f.DamageChanged) -> None:
        """Note which members have wrong values, and whether a majority has the same ones."""
        self.current_by_cluster[fact.cluster] = fact
        self.ever_damaged |= fact.damage.keys()
        voters_per_damage = Counter(
            fact.damage[voter] for voter in self.damaged_voters(fact.cluster)
        )
        if has_quorum(max(voters_per_damage.values(), default=0), len(fact.voters)):
            self.majority_damaged.add(fact.cluster)

    def note_step(self, fact: f.Stepped) -> None:
        """Note the members' hashes, or an operator's request for a reseed."""
        if isinstance(fact.event, MembersHashed) and len(fact.event.hashes) > 1:
            self.hashes[fact.process] = fact.event.hashes
        if isinstance(fact.event, ReseedAsked):
            self.requested_seeds.add(fact.event.member)

    def note_command(self, fact: f.CommandSent, knowledge: SchedulerKnowledge) -> None:
        """Note what a scheduler could know when it starts a hash comparison, backup or removal.

        "Damaged" members really have had wrong data.  "Marked" ones were saved as corrupt.
        """
        command = fact.command
        if isinstance(command, HashMembers) and command.earlier:
            return  # it continues a comparison
        if isinstance(command, HashMembers) and knowledge.ids_in_corrupt_alarms():
            # It has checked the alarm, so it is not to blame for missing any later damage.
            self.damaged_at_comparison[fact.process] = set(self.ever_damaged)
        elif isinstance(command, HashMembers):
            # A comparison from before an alarm is no such excuse.
            self.damaged_at_comparison.pop(fact.process, None)
        elif isinstance(command, PrepareUpload):
            # The backup must not come from one of these members.
            self.marked_before_upload = set(self.marked_corrupt)
        elif isinstance(command, RemoveMember) and command.id in self.marked_corrupt:
            # The time for which the member's data must be kept counts from here.
            self.removed_at.setdefault(command.id, fact.now)

    def keep_marks_of(self, members: Iterable[Member]) -> None:
        """Keep only the `corrupt` flags of `members`.  The others were lost with the record."""
        self.marked_corrupt = {member.id: member.name for member in members if member.corrupt}
        self.removed_at = {
            key: at for key, at in self.removed_at.items() if key in self.marked_corrupt
        }

    def note_save(self, record: Record) -> None:
        """Note the members that a saved record marks as corrupt."""
        self.marked_corrupt |= {
            member.id: member.name for member in record.members if member.corrupt
        }

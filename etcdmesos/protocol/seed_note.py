"""The note in a seed's data directory, which says what the seed has replaced.

The record may be lost or outdated.  The note stays with the data, so it orders two clusters without
a record.  It counts only once clients have written to the seed: until then, an undo loses nothing.
"""

from collections.abc import Mapping

from attrs import frozen

LOST_CLUSTER_VARIABLE = "ETCD_MESOS_LOST_CLUSTER"
"""The environment variable with the ID of the lost cluster, for the first member of a restore."""


@frozen(kw_only=True)
class ReplacedData:
    """The member's own data in a replaced cluster.  It is empty for a new member."""

    member_id: str = ""
    revision: int = 0


@frozen(kw_only=True)
class SeedNote:
    """The executor writes this before etcd first starts on a seed."""

    generation: int
    revision: int
    """The revision at which the seed started."""
    replaced: Mapping[str, ReplacedData]
    """What this seed and the member's earlier seeds have replaced, by cluster ID."""

    def replaces_member(self, member_id: str) -> bool:
        """Return whether the seed has taken the place of the data with this member ID."""
        return any(data.member_id == member_id for data in self.replaced.values())

"""These queries find what a cluster would lose by its adoption: quota, or the v2 API.

Each loss is a blocker unless -adopt-accept names it.
"""

from collections.abc import Iterator

from etcdmesos.cluster.migration.decisions import by_unique_name
from etcdmesos.cluster.queries.quota import quota_limit_flag
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.etcd.members import ETCD_DEFAULT_QUOTA, FoundCluster, V2Api

ACCEPT_QUOTA = "quota"
ACCEPT_V2 = "v2"
ACCEPT_PEERS = "peers"
ADOPT_ACCEPT_VALUES = (ACCEPT_QUOTA, ACCEPT_V2, ACCEPT_PEERS)
"""These are the values of -adopt-accept."""


def loss_blockers(cluster: FoundCluster, settings: Settings) -> Iterator[Reason]:
    """Yield a blocker for whatever the adoption would lose, unless -adopt-accept names it.

    The cluster may lose part of its quota, or its v2 keys.  If a member's quota and v2 keys could
    not be read, both losses must be accepted.
    """
    accepted = set(settings.adopt_accept)
    quota = mebibytes(settings.quota_bytes)
    larger_quota = _larger_quota_text(cluster, settings)
    if (
        larger_quota
        and ACCEPT_QUOTA not in accepted
        and not _is_default_quota_and_data_fits(cluster, settings)
    ):
        yield Reason(
            Code.OUTSIDERS_QUOTA, theirs=larger_quota, quota=quota, limit=quota_limit_flag(settings)
        )
    if ACCEPT_V2 not in accepted and any(member.v2 is V2Api.IN_USE for member in cluster.members):
        yield Reason(Code.OUTSIDERS_V2_KEYS)
    for name, member in by_unique_name(cluster.members).items():
        # `unmeasured` says why the member's quota and v2 keys could not be read.
        if member.unmeasured and not {ACCEPT_QUOTA, ACCEPT_V2} <= accepted:
            yield Reason(Code.OUTSIDER_UNMEASURED, member=name, said=member.unmeasured, quota=quota)


def tolerated_losses(cluster: FoundCluster, settings: Settings) -> Iterator[str]:
    """Yield a note for what `cluster` loses by moving to Mesos, if that does not block the move."""
    blocker_codes = {reason.code for reason in loss_blockers(cluster, settings)}
    larger_quota = _larger_quota_text(cluster, settings)
    if larger_quota and Code.OUTSIDERS_QUOTA not in blocker_codes:
        yield f"the quota shrinks from {larger_quota} to {mebibytes(settings.quota_bytes)}"
    serves_v2 = any(member.v2 is not V2Api.OFF for member in cluster.members)
    if serves_v2 and Code.OUTSIDERS_V2_KEYS not in blocker_codes:
        yield "the external members serve the v2 API, but new members do not"


def _larger_quota_text(cluster: FoundCluster, settings: Settings) -> str:
    """Return the external members' quota as text if new members get less, or else ""."""
    if cluster.quota < 0:
        return "unlimited"
    return mebibytes(cluster.quota) if cluster.quota > settings.quota_bytes else ""


def _is_default_quota_and_data_fits(cluster: FoundCluster, settings: Settings) -> bool:
    """Return whether the old quota is etcd's default, and the data fits the new quota twice.

    The scheduler's default quota is smaller than etcd's, and that must not block every adoption.
    """
    sizes = [member.health.db_size for member in cluster.members if member.health is not None]
    return cluster.quota == ETCD_DEFAULT_QUOTA and 2 * max(sizes, default=0) <= settings.quota_bytes

"""What an adopted cluster would lose.  Each loss is a blocker unless -adopt-accept names it."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.migration.decisions import named
from etcdmesos.cluster.queries.quota import quota_limit_flag
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.etcd.members import ETCD_DEFAULT_QUOTA, FoundCluster, V2Api

QUOTA, V2, PEERS = "quota", "v2", "peers"
ACCEPTABLE = (QUOTA, V2, PEERS)


def losses(found: FoundCluster, settings: Settings) -> Iterator[Reason]:
    """The losses that the operator has not accepted."""
    accepted, quota = set(settings.adopt_accept), mebibytes(settings.quota_bytes)
    theirs = _larger_quota(found, settings)
    if theirs and QUOTA not in accepted and not _default_with_room(found, settings):
        yield Reason(
            Code.OUTSIDERS_QUOTA, theirs=theirs, quota=quota, limit=quota_limit_flag(settings)
        )
    if V2 not in accepted and any(one.v2 is V2Api.IN_USE for one in found.members):
        yield Reason(Code.OUTSIDERS_V2_KEYS)
    for name, one in named(found.members).items():
        if one.unmeasured and not {QUOTA, V2} <= accepted:
            yield Reason(Code.OUTSIDER_UNMEASURED, member=name, said=one.unmeasured, quota=quota)


def tolerated(found: FoundCluster, settings: Settings) -> Iterator[str]:
    """The losses that are not blockers."""
    blockers = {reason.code for reason in losses(found, settings)}
    if (theirs := _larger_quota(found, settings)) and Code.OUTSIDERS_QUOTA not in blockers:
        yield f"the quota shrinks from {theirs} to {mebibytes(settings.quota_bytes)}"
    serves_v2 = any(one.v2 is not V2Api.OFF for one in found.members)
    if serves_v2 and Code.OUTSIDERS_V2_KEYS not in blockers:
        yield "the external members serve the v2 API, but new members do not"


def _larger_quota(found: FoundCluster, settings: Settings) -> str:
    """The old members' quota in words, if new members get less; else ""."""
    if found.quota < 0:
        return "unlimited"
    return mebibytes(found.quota) if found.quota > settings.quota_bytes else ""


def _default_with_room(found: FoundCluster, settings: Settings) -> bool:
    """Whether the old quota is only etcd's default, and the database needs at most half of the new
    one.  The scheduler's default is smaller than etcd's, which must not block every adoption."""
    sizes = [one.health.db_size for one in found.members if one.health is not None]
    return found.quota == ETCD_DEFAULT_QUOTA and 2 * max(sizes, default=0) <= settings.quota_bytes

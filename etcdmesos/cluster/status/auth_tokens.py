"""Warns if clients with a password may hang after a reseed or restore.

They hang if the new cluster starts at a low raft index, as `etcd/seed_index.py` explains.
"""

from collections.abc import Iterator

from etcdmesos.cluster.queries.mixed_versions import auth_enabled
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.seed_index import MIN_SEED_INDEX
from etcdmesos.units import iso

LOW_INDEX_WARNING_SECONDS = 24 * 3600.0
"""The scheduler cannot see whether the clients were restarted, so the warning ends after a day."""


def auth_token_warnings(model: Model, now: float) -> Iterator[Reason]:
    """Warn if clients with an auth token from before a reseed or restore may hang.

    A simple token contains a raft index, and requests hang until the new cluster reaches it.  The
    warning is for a recent recovery that left the index low.
    """
    if not auth_enabled(model):
        return
    record = model.record
    exposed = [member for member in record.members if _uses_simple_tokens(member)]
    if any(_has_low_index(model, member) for member in exposed):
        for recovery in record.recoveries:
            is_recent = model.unix_time(now) < recovery.at + LOW_INDEX_WARNING_SECONDS
            if recovery.generation == record.generation and is_recent:
                yield Reason(Code.OLD_TOKENS_HANG, at=iso(recovery.at))


def _uses_simple_tokens(member: Member) -> bool:
    """Return whether the member has etcd's default tokens.  Signed tokens name no raft index."""
    return "auth-token=jwt" not in member.launch_config.get("options", "")


def _has_low_index(model: Model, member: Member) -> bool:
    """Return whether the member's raft index is so low that no reseed or restore has raised it.

    An old auth token may then name a higher index, and its requests hang until etcd reaches that.
    """
    health = model.member_view(member.name).latest
    return (
        health is not None
        and health.is_serving_voter
        and health.cluster_id == model.record.cluster_id
        and 0 < health.commit_index < MIN_SEED_INDEX
    )

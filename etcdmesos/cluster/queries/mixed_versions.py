"""etcd 3.4 and 3.5 must not be mixed while authentication is enabled (etcd.io: upgrade to 3.5).

A 3.5 member hashes a new password before it proposes it.  A 3.4 member does not know the field with
the hash, so it stores the empty password, and keeps that after its own upgrade.
"""

from collections.abc import Mapping

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.etcd.versions import Version

ETCD_3_4, ETCD_3_5 = (3, 4), (3, 5)

Versions = Mapping[str, Version]
"""This type maps the name of each running member to its etcd version."""


def auth_enabled(model: Model) -> bool:
    """Return whether etcd's authentication is on: it issued a token, or denied a request."""
    listing = model.membership.member_list
    return bool(model.write_probe.user_token or (listing is not None and listing.refusal))


def mixing_blocker(model: Model, versions: Versions, *, auth: bool) -> Reason | None:
    """Return a blocker if the etcd 3.5 of -etcd-bin would join a 3.4 cluster with authentication.

    In such a mix, a 3.4 member stores a new password as empty, so the operator must confirm it.  An
    already mixed cluster needs no confirmation, because waiting would keep it mixed for longer.
    """
    configured = model.settings.artifacts.etcd_version
    if not auth or model.settings.allow_mixed_versions or not configured.startswith("3.5."):
        return None
    if _members_running(versions, ETCD_3_4) and not _members_running(versions, ETCD_3_5):
        return Reason(Code.ETCD_MIX_UNCONFIRMED, given=configured)
    return None


def mixed_versions_warning(model: Model, versions: Versions) -> Reason | None:
    """Return a warning if etcd 3.4 and 3.5 are mixed with authentication enabled, or None.

    In such a cluster, a 3.4 member stores a new password as empty.
    """
    old = _members_running(versions, ETCD_3_4)
    new = _members_running(versions, ETCD_3_5)
    if old and new and auth_enabled(model):
        return Reason(Code.ETCD_VERSIONS_MIXED, old=old, new=new)
    return None


def _members_running(versions: Versions, minor: tuple[int, int]) -> tuple[str, ...]:
    """Return the names of the members that run the etcd release `minor`, such as (3, 5)."""
    return tuple(name for name, version in versions.items() if version[:2] == minor)

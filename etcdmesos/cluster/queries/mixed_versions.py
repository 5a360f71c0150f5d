"""etcd 3.4 and 3.5 must not be mixed while authentication is enabled (etcd.io: upgrade to 3.5).

A 3.5 member hashes a new password before it proposes it.  A 3.4 member does not know the field with
the hash, so it stores the empty password, and keeps that after its own upgrade.
"""

from __future__ import annotations

from collections.abc import Mapping

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.etcd.versions import Version

OLD, NEW = (3, 4), (3, 5)

Versions = Mapping[str, Version]
"""This type maps the name of each running member to its etcd version."""


def auth_enabled(model: Model) -> bool:
    """Return whether etcd gave this scheduler a token, or rejected a request without one."""
    listing = model.membership.member_list
    return bool(model.write_probe.user_token or (listing is not None and listing.refusal))


def mixing_blocker(model: Model, versions: Versions, *, auth: bool) -> Reason | None:
    """Return why the etcd of -etcd-bin needs the operator's confirmation to join, or None.

    An already mixed cluster needs no confirmation, because waiting would keep it mixed for longer.
    """
    configured = model.settings.artifacts.etcd_version
    if not auth or model.settings.allow_mixed_versions or not configured.startswith("3.5."):
        return None
    if _members(versions, OLD) and not _members(versions, NEW):
        return Reason(Code.ETCD_MIX_UNCONFIRMED, given=configured)
    return None


def mixed_versions_warning(model: Model, versions: Versions) -> Reason | None:
    """Return the warning for a mixed cluster, or None if passwords can be set safely."""
    old, new = _members(versions, OLD), _members(versions, NEW)
    if old and new and auth_enabled(model):
        return Reason(Code.ETCD_VERSIONS_MIXED, old=old, new=new)
    return None


def _members(versions: Versions, minor: tuple[int, int]) -> tuple[str, ...]:
    return tuple(name for name, version in versions.items() if version[:2] == minor)

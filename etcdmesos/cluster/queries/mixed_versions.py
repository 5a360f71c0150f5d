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
"""The versions of the running members, by name."""


def auth_enabled(model: Model) -> bool:
    """Whether etcd gave this scheduler a token, or refused it for lack of one."""
    listing = model.membership.listing
    return bool(model.progress.user_token or (listing is not None and listing.refusal))


def mixing_blocker(model: Model, runs: Versions, *, auth: bool) -> Reason | None:
    """Why the etcd of -etcd-bin needs a confirmation to join; None if it needs none.

    A cluster that is mixed already needs none: a refusal would only keep it mixed for longer.
    """
    given = model.settings.artifacts.etcd_version
    if not auth or model.settings.allow_mixed_versions or not given.startswith("3.5."):
        return None
    if _members(runs, OLD) and not _members(runs, NEW):
        return Reason(Code.ETCD_MIX_UNCONFIRMED, given=given)
    return None


def mixed_versions_warning(model: Model, runs: Versions) -> Reason | None:
    """The warning for a cluster that is mixed now; None if passwords can be set safely."""
    old, new = _members(runs, OLD), _members(runs, NEW)
    if old and new and auth_enabled(model):
        return Reason(Code.ETCD_VERSIONS_MIXED, old=old, new=new)
    return None


def _members(runs: Versions, minor: tuple[int, int]) -> tuple[str, ...]:
    return tuple(name for name, version in runs.items() if version[:2] == minor)

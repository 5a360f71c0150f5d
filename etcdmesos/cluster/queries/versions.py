"""These queries check that this scheduler's etcd version is compatible with the cluster."""

from __future__ import annotations

from collections.abc import Mapping

from etcdmesos.cluster.queries.mixed_versions import auth_enabled, mixing_blocker
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.versions import Version, dotted, numbers

# Can a member with this scheduler's version of etcd join those that run?
#
# The cluster version is that of the oldest member.  An etcd cannot join a cluster of a newer
# version, and upgrades must not skip a minor version (etcd.io: upgrade policy).


MIN_UPGRADE_FROM: Mapping[tuple[int, int], Version] = {(3, 6): (3, 5, 32), (3, 7): (3, 6, 11)}
"""The version that all members need before one of that minor version joins (etcd.io: upgrade
guides).  Before 3.5.20, etcd did not save the promotion of a learner, and 3.6 then finds too many
learners."""

NO_V2_STORE = (3, 6)
"""From this version on, etcd does not start if the v2 store has keys.  An adopted cluster can have
some: etcd copies them to every new member."""

NO_V2_REQUESTS = (3, 7)
"""From this version on, etcd cannot read requests of the v2 API, which etcd wrote to its log up to
3.5.  3.6 still reads them, and leaves them behind with its next snapshot on disk."""


def version_blocker(model: Model) -> Reason | None:
    """Why no member can be launched with this etcd, and what to do; None when one can be."""
    runs = running_versions(model)
    return _upgrade_blocker(model, runs) or mixing_blocker(model, runs, auth=auth_enabled(model))


def data_version_blocker(model: Model) -> Reason | None:
    """Why this etcd can't be run on the members' data, even if none of them is alive; None when it
    can be."""
    known = {member.name: numbers(member.etcd_version) for member in model.record.members}
    return _upgrade_blocker(model, {name: one for name, one in known.items() if one is not None})


def _upgrade_blocker(model: Model, runs: Mapping[str, Version]) -> Reason | None:
    text = model.settings.artifacts.etcd_version
    given = numbers(text)
    if given is None or not runs:
        return None
    oldest, name = min((version, name) for name, version in runs.items())
    cluster = numbers(model.membership.cluster_version) or oldest
    following = (oldest[0], oldest[1] + 1)
    if given[:2] < cluster[:2]:
        return Reason(Code.ETCD_TOO_OLD, given=text, version=dotted(cluster[:2]))
    one = {"given": text, "member": name, "runs": dotted(oldest)}
    if given[:2] > following:
        return Reason(Code.ETCD_TOO_NEW, **one, version=dotted(following))
    first = MIN_UPGRADE_FROM.get(given[:2], oldest)
    if oldest < first:
        return Reason(Code.ETCD_UPGRADE_FIRST, **one, version=dotted(first))
    logs = (
        raft_log_blocker(model, m, runs[m.name]) for m in model.record.members if m.name in runs
    )
    return next((reason for reason in logs if reason is not None), None)


def raft_log_blocker(model: Model, member: Member, version: Version | None) -> Reason | None:
    """Why it may be unable to go on from the log of `member`, whose etcd has that version; None
    when it is able."""
    text = model.settings.artifacts.etcd_version
    given = numbers(text)
    if given is None or version is None:
        return None
    if not any(version[:2] < step <= given[:2] for step in (NO_V2_STORE, NO_V2_REQUESTS)):
        return None
    obstacle = model.logs.get(member.tasks[-1].id) if member.tasks else None
    if obstacle == "" or not model.in_charge:
        return None  # a standby asks nobody
    about = {"given": text, "member": member.name, "runs": dotted(version), "said": obstacle or ""}
    refused = Code.ETCD_V2_KEYS if version[:2] < NO_V2_STORE else Code.ETCD_LOG_OLD
    return Reason(refused if obstacle else Code.ETCD_LOG_UNKNOWN, **about)


def backup_version_blocker(model: Model, backup: str, etcd_version: str) -> Reason | None:
    """Why `backup`, taken from an etcd of that version, can't be restored with ours; None when it
    can be.

    3.4.23 does serve a snapshot of 3.5.30.  But etcd does not promise that, and there is no way
    back.
    """
    text = model.settings.artifacts.etcd_version
    given, taken = numbers(text), numbers(etcd_version)
    if given is None or taken is None or given[:2] >= taken[:2]:
        return None
    versions = {"taken": etcd_version, "given": text, "version": dotted(taken[:2])}
    return Reason(Code.BACKUP_TOO_NEW, backup=backup, **versions)


def running_versions(model: Model) -> dict[str, Version]:
    """By name, the versions of the members that are not known to be dead."""
    found = {}
    for member in model.record.members:
        latest = model.view(member.name).latest
        version = numbers(latest.version if latest else member.etcd_version)
        if version is not None and not model.ended(member):
            found[member.name] = version
    return found

"""Could a new member join the cluster, with this scheduler's etcd and quota?"""

from __future__ import annotations

from collections.abc import Mapping

from etcdmesos.cluster.health.assessment import NOSPACE, memoised
from etcdmesos.cluster.membership.mixed_versions import auth_enabled, would_mix
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.reseed.members import in_reach
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.tasks.launch import message
from etcdmesos.etcd.versions import Version, dotted, numbers
from etcdmesos.protocol.orders import CheckLog, CheckV2Store
from etcdmesos.statemachine.context import changed

# Does the database fit into the quota that new members get?
#
# The smallest quota decides for the whole cluster: a member that reaches its own raises an alarm,
# and then etcd refuses all writes.


FULL = 1.1
"""A database can exceed its quota by this factor, as etcd checks its size only now and then."""


def too_small(model: Model) -> Reason | None:
    """Why no member can be launched with this quota, and what to do; None when one can be.

    Where the alarm is raised already, another member makes nothing worse.
    """
    quota = model.settings.quota_bytes
    for member in model.record.members:
        latest = model.view(member.name).latest
        if latest is None or latest.db_size <= quota or model.ended(member):
            continue
        if not any(alarm.kind == NOSPACE for alarm in latest.alarms):
            sizes = {"quota": mebibytes(quota), "size": mebibytes(latest.db_size)}
            limit = quota_limit(model.settings)
            return Reason(Code.QUOTA_TOO_SMALL, member=member.name, limit=limit, **sizes)
    return None


def too_small_for(model: Model, backup: str, octets: int) -> Reason | None:
    """Why `backup`, a database of `octets` bytes, cannot be restored; None when it can be."""
    quota = model.settings.quota_bytes
    if octets <= quota * FULL:
        return None
    sizes = {"quota": mebibytes(quota), "size": mebibytes(octets)}
    return Reason(Code.BACKUP_TOO_LARGE, backup=backup, limit=quota_limit(model.settings), **sizes)


def quota_limit(settings: Settings) -> str:
    """The flag that bounds the quota: it is at most a quarter of the disk that the data is on."""
    return "-sandbox-disk-limit" if settings.volumes is None else "-volume-size"


# Can a member with this scheduler's version of etcd join those that run?
#
# The cluster version is that of the oldest member.  An etcd cannot join a cluster of a newer
# version, and upgrades must not skip a minor version (etcd.io: upgrade policy).


FIRST: Mapping[tuple[int, int], Version] = {(3, 6): (3, 5, 32), (3, 7): (3, 6, 11)}
"""The version that all members need before one of that minor version joins (etcd.io: upgrade
guides).  Before 3.5.20, etcd did not save the promotion of a learner, and 3.6 then finds too many
learners."""

NO_V2_STORE = (3, 6)
"""From this version on, etcd does not start if the v2 store has keys.  An adopted cluster can have
some: etcd copies them to every new member."""

V3_ALONE = (3, 7)
"""From this version on, etcd cannot read requests of the v2 API, which etcd wrote to its log up to
3.5.  3.6 still reads them, and leaves them behind with its next snapshot on disk."""


def mismatch(model: Model) -> Reason | None:
    """Why no member can be launched with this etcd, and what to do; None when one can be."""
    runs = running(model)
    return _objection(model, runs) or would_mix(model, runs, auth=auth_enabled(model))


def unfit_for_data(model: Model) -> Reason | None:
    """Why this etcd can't be run on the members' data, even if none of them is alive; None when it
    can be."""
    known = {member.name: numbers(member.etcd_version) for member in model.record.members}
    return _objection(model, {name: one for name, one in known.items() if one is not None})


def _objection(model: Model, runs: Mapping[str, Version]) -> Reason | None:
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
    first = FIRST.get(given[:2], oldest)
    if oldest < first:
        return Reason(Code.ETCD_UPGRADE_FIRST, **one, version=dotted(first))
    logs = (unread_log(model, m, runs[m.name]) for m in model.record.members if m.name in runs)
    return next((reason for reason in logs if reason is not None), None)


def unread_log(model: Model, member: Member, version: Version | None) -> Reason | None:
    """Why it may be unable to go on from the log of `member`, whose etcd has that version; None
    when it is able."""
    text = model.settings.artifacts.etcd_version
    given = numbers(text)
    if given is None or version is None:
        return None
    if not any(version[:2] < step <= given[:2] for step in (NO_V2_STORE, V3_ALONE)):
        return None
    obstacle = model.logs.get(member.tasks[-1].id) if member.tasks else None
    if obstacle == "" or not model.in_charge:
        return None  # a standby asks nobody
    about = {"given": text, "member": member.name, "runs": dotted(version), "said": obstacle or ""}
    refused = Code.ETCD_V2_KEYS if version[:2] < NO_V2_STORE else Code.ETCD_LOG_OLD
    return Reason(refused if obstacle else Code.ETCD_LOG_UNKNOWN, **about)


def too_old_for(model: Model, backup: str, etcd_version: str) -> Reason | None:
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


def running(model: Model) -> dict[str, Version]:
    """By name, the versions of the members that are not known to be dead."""
    found = {}
    for member in model.record.members:
        latest = model.view(member.name).latest
        version = numbers(latest.version if latest else member.etcd_version)
        if version is not None and not model.ended(member):
            found[member.name] = version
    return found


@memoised
def barred(model: Model) -> Reason | None:
    """Why no new member can be launched, and what to do; None when one can be."""
    return mismatch(model) or too_small(model)


def backup_unfit(model: Model, name: str, size: int, etcd_version: str) -> Reason | None:
    """Why the backup `name` can't be restored, and what to do; None when it can be."""
    return too_old_for(model, name, etcd_version) or too_small_for(model, name, size)


# Asks executors whether the etcd of -etcd-bin could read their members' logs.
#
# Only where this matters: `newcomers` then launches no member with it until all have said yes.


_CHECKED_BY_EXECUTORS = (Code.ETCD_V2_KEYS, Code.ETCD_LOG_OLD, Code.ETCD_LOG_UNKNOWN)


def plan_log_checks(context: Context) -> Context:
    """Ask those that have not said yes, now and then.

    For 3.7, not while an etcd of before 3.6 runs: what it writes would come after the answer.
    """
    model = context.model
    given = model if model.flags is None else changed(model, {"settings": model.flags})
    objection = mismatch(given)
    if objection is None or objection.code not in _CHECKED_BY_EXECUTORS:
        return context
    runs, asked = running(model), {}
    for member in in_reach(model):
        if unread_log(given, member, runs.get(member.name)) is None:
            continue
        task_id = member.tasks[-1].id
        asked[task_id] = model.check_log_at.get(task_id, 0.0)
        if context.now >= asked[task_id]:
            asked[task_id] = context.now + model.settings.check_log_again
            check = CheckV2Store if runs[member.name][:2] < NO_V2_STORE else CheckLog
            order = check(task_id=task_id, epoch=model.record.epoch)
            context = context.emit(message(member, order))
        context = context.wake_by(asked[task_id])
    return context.update(check_log_at=asked)

"""These queries check that this scheduler's etcd version is compatible with the cluster.

The cluster version is the version of the oldest member.  An etcd cannot join a cluster with a newer
version, and an upgrade must not skip a minor version (etcd.io: upgrade policy).
"""

from collections.abc import Mapping

from etcdmesos.cluster.queries.mixed_versions import auth_enabled, mixing_blocker
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.versions import Version, format_version, loses_writes, parse_version

MIN_UPGRADE_FROM: Mapping[tuple[int, int], Version] = {(3, 6): (3, 5, 32), (3, 7): (3, 6, 11)}
"""All members need this version before the minor version in the key can join.

The versions are from etcd's upgrade guides.  Before 3.5.20, etcd did not save the promotion of a
learner, and 3.6 then finds too many learners.
"""

NO_V2_STORE = (3, 6)
"""From this version on, etcd does not start if the v2 store has keys.  An adopted cluster can have
some: etcd copies them to every new member."""

NO_V2_REQUESTS = (3, 7)
"""From this version on, etcd cannot read requests of the v2 API, which etcd wrote to its log up to
3.5.  3.6 still reads them, and leaves them behind with its next snapshot on disk."""


def version_blocker(model: Model) -> Reason | None:
    """Return why the configured etcd cannot join the running members, or None."""
    versions = running_versions(model)
    return _upgrade_blocker(model, versions) or mixing_blocker(
        model, versions, auth=auth_enabled(model)
    )


def unsafe_etcd_blocker(model: Model) -> Reason | None:
    """Return a blocker for a new cluster if the configured etcd can lose writes, or None."""
    given = model.settings.artifacts.etcd_version
    unsafe = loses_writes(parse_version(given))
    return Reason(Code.ETCD_LOSES_WRITES, given=given) if unsafe else None


def unsafe_update_blocker(model: Model) -> Reason | None:
    """Return a blocker if a rollout would change a member's etcd to one that can lose writes."""
    configured = parse_version(model.settings.artifacts.etcd_version)
    changes_etcd = any(version != configured for version in running_versions(model).values())
    return unsafe_etcd_blocker(model) if changes_etcd else None


def data_version_blocker(model: Model) -> Reason | None:
    """Return why the configured etcd cannot run on the data of dead or live members, or None."""
    versions = {member.name: parse_version(member.etcd_version) for member in model.record.members}
    return _upgrade_blocker(
        model, {name: version for name, version in versions.items() if version is not None}
    )


def _upgrade_blocker(model: Model, versions: Mapping[str, Version]) -> Reason | None:
    """Return why members with `versions` cannot move to the configured etcd, or None.

    etcd cannot join a cluster of a newer minor version, or skip a minor version.  Some upgrades
    also need a minimum patch release, or a raft log without v2 data.
    """
    configured_text = model.settings.artifacts.etcd_version
    configured = parse_version(configured_text)
    if configured is None or not versions:
        return None
    # A cluster that has a member with an unsafe etcd, even a dead one, is still repaired with it.
    recorded = (parse_version(member.etcd_version) for member in model.record.members)
    if loses_writes(configured) and not any(map(loses_writes, (*versions.values(), *recorded))):
        return unsafe_etcd_blocker(model)
    oldest, name = min((version, name) for name, version in versions.items())
    cluster = parse_version(model.membership.cluster_version) or oldest
    configured_minor = configured[:2]  # such as (3, 5)
    cluster_minor = cluster[:2]
    next_minor = (oldest[0], oldest[1] + 1)
    if configured_minor < cluster_minor:
        return Reason(
            Code.ETCD_TOO_OLD, given=configured_text, version=format_version(cluster_minor)
        )
    details = {"given": configured_text, "member": name, "runs": format_version(oldest)}
    if configured_minor > next_minor:
        return Reason(Code.ETCD_TOO_NEW, **details, version=format_version(next_minor))
    minimum = MIN_UPGRADE_FROM.get(configured_minor, oldest)
    if oldest < minimum:
        return Reason(Code.ETCD_UPGRADE_FIRST, **details, version=format_version(minimum))
    if configured_minor <= oldest[:2]:
        return None  # no member would move to a newer minor version
    log_blockers = (
        raft_log_blocker(model, m, versions[m.name])
        for m in model.record.members
        if m.name in versions
    )
    return next((reason for reason in log_blockers if reason is not None), None)


def raft_log_blocker(model: Model, member: Member, version: Version | None) -> Reason | None:
    """Return why the configured etcd may be unable to read the member's raft log, or None.

    `version` is the version of the etcd that wrote the log.
    """
    configured_text = model.settings.artifacts.etcd_version
    configured = parse_version(configured_text)
    if configured is None or version is None:
        return None
    upgrade_drops_v2_support = any(
        version[:2] < release <= configured[:2] for release in (NO_V2_STORE, NO_V2_REQUESTS)
    )
    if not upgrade_drops_v2_support:
        return None
    # The executor's finding: "" if the log is readable, and None if it has not checked yet.
    problem = model.last_task_view(member).raft_log_problem
    if problem == "" or not model.may_change_record:
        return None  # the log is readable, or this is a standby, which checks no logs
    details = {
        "given": configured_text,
        "member": member.name,
        "runs": format_version(version),
        "said": problem or "",
    }
    code = Code.ETCD_V2_KEYS if version[:2] < NO_V2_STORE else Code.ETCD_LOG_OLD
    return Reason(code if problem else Code.ETCD_LOG_UNKNOWN, **details)


def backup_version_blocker(model: Model, backup: str, etcd_version: str) -> Reason | None:
    """Return a blocker if `backup` is from a newer minor version than the configured etcd.

    etcd 3.4.23 does serve a snapshot of 3.5.30, but etcd does not promise that, and the restore
    cannot be undone.
    """
    configured_text = model.settings.artifacts.etcd_version
    configured = parse_version(configured_text)
    source = parse_version(etcd_version)
    if configured is None or source is None or configured[:2] >= source[:2]:
        return None
    versions = {
        "taken": etcd_version,
        "given": configured_text,
        "version": format_version(source[:2]),
    }
    return Reason(Code.BACKUP_TOO_NEW, backup=backup, **versions)


def running_versions(model: Model) -> dict[str, Version]:
    """Return the etcd version of each member that is not known to be dead, by member name."""
    versions = {}
    for member in model.record.members:
        latest = model.member_view(member.name).latest
        version = parse_version(latest.version if latest else member.etcd_version)
        if version is not None and not model.has_exited(member):
            versions[member.name] = version
    return versions

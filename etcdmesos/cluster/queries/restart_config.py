"""These queries choose the programs, options and resources for a restart with a member's data.

A member keeps its etcd version where possible, because a newer etcd may change the data
permanently.  Upgrades are left to a rollout, which updates one member at a time and can be undone.
"""

from collections.abc import Iterator

from attrs import evolve

from etcdmesos.cluster.queries.configured import own_settings
from etcdmesos.cluster.queries.former_settings import former_settings
from etcdmesos.cluster.queries.launch_config import (
    known_launch_config,
    pending_options,
    program_versions,
    with_options_of,
)
from etcdmesos.cluster.queries.quota import quota_blocker
from etcdmesos.cluster.queries.versions import (
    data_version_blocker,
    raft_log_blocker,
    version_blocker,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_EXPIRY, BY_NO_ANSWER, BY_ROLLOUT, Member
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.etcd.versions import parse_version
from etcdmesos.statemachine.context import with_fields

OUT_OF_MEMORY = "REASON_CONTAINER_LIMITATION_MEMORY"
"""Mesos reports this reason when it kills a task for exceeding its memory limit."""


def restart_requested(member: Member) -> bool:
    """Return whether the operator or a rollout wants `member` restarted with the current flags."""
    # The restarts that the scheduler decides on are not requests.
    return member.restart_reason not in ("", BY_EXPIRY, BY_NO_ANSWER)


def artifacts_with_quorum(model: Model, member: Member) -> Artifacts | None:
    """Return the programs for restarting `member` while the others serve, or None if none fit.

    A newer etcd is acceptable if it can join the serving members.
    """
    # Prefer the cautious choice, which is safe even without a quorum.  Else try the current etcd.
    artifacts = artifacts_without_quorum(model, member) or model.settings.artifacts
    # Run the checks for a new member with these programs, and at least its former disk and quota.
    settings = _settings_keeping_capacity(model, member)
    if artifacts is not settings.artifacts:
        settings = evolve(settings, artifacts=artifacts)
    proposed = with_fields(model, {"settings": settings})
    if quota_blocker(proposed) is not None:
        return None
    version = parse_version(last_etcd_version(member))
    blocker = version_blocker(proposed) or raft_log_blocker(proposed, member, version)
    return artifacts if blocker is None else None


def artifacts_without_quorum(model: Model, member: Member) -> Artifacts | None:
    """Return the programs for restarting `member` when the others have no quorum without it.

    The result is None if every available etcd could change the data irreversibly.
    """
    current = model.settings.artifacts
    rollout = model.record.rollout
    rollout_is_being_undone = former_settings(model) is not None
    from_flags = own_settings(model).artifacts
    current_fits_data = data_version_blocker(model) is None
    if current_fits_data and (restart_requested(member) or rollout_is_being_undone):
        return current  # the operator wants this member updated or rolled back
    from_earlier_starts = from_flags.kept
    for artifacts in (current, from_flags, *from_earlier_starts):
        if _ran_same_etcd(member, artifacts):
            return artifacts
    if current_fits_data and rollout is not None and not rollout.stop_reason:
        return current  # the rollout will give every member this etcd anyway
    # `current_fits_data` covers all members.  For this one, any etcd of its minor version is safe.
    return None if _changes_minor_version(member, current) else current


def _changes_minor_version(member: Member, artifacts: Artifacts) -> bool:
    """Return whether `artifacts` is known to have another minor etcd version than `member` ran."""
    old = parse_version(last_etcd_version(member))
    new = parse_version(artifacts.etcd_version)
    return old is not None and new is not None and old[:2] != new[:2]


def restart_image(model: Model, member: Member, attempts: int) -> str:
    """Return the container image for restarting `member` after `attempts` earlier restarts.

    An unplanned restart first uses the member's last image, because the configured image may be
    untested.  Later attempts use the configured image.
    """
    if restart_requested(member) or attempts or not member.launch_config:
        return model.settings.container_image
    return member.launch_config.get("image", "")


def with_restart_options(model: Model, member: Member, settings: Settings) -> Settings:
    """Return `settings`, which name the programs, with the etcd options for restarting `member`.

    The member keeps its options on every attempt, because the configured ones may be untested.  It
    gets those only on request, or if they roll back a rollout.  Even then it needs the configured
    etcd: the options' names differ between versions, and etcd exits on an unknown option.
    """
    is_update_wanted = restart_requested(member) or _has_options_from_before_rollout(model)
    if is_update_wanted and settings.artifacts == model.settings.artifacts:
        return settings
    return with_options_of(model.record, settings, member.launch_config)


def withheld_options(model: Model, member: Member) -> str:
    """Describe the change of options that `member` gets only on request, or return ""."""
    if with_restart_options(model, member, model.settings) == model.settings:
        return ""
    return pending_options(model, member)


def _has_options_from_before_rollout(model: Model) -> bool:
    """Return whether the options in effect are those that members had before an unfinished rollout.

    They are after it has stopped or was undone, and after the operator has reverted the settings.
    """
    rollout = model.record.rollout
    if rollout is None or "options" not in rollout.former_config:
        return False
    return with_options_of(model.record, model.settings, rollout.former_config) == model.settings


def last_etcd_version(member: Member) -> str:
    """Return the etcd version that last ran on the member's data, or "" if it is unknown."""
    version_and_hash = member.launch_config.get("etcd", "")  # such as "3.5.30 (1a2b3c4d)"
    if parse_version(version_and_hash) is None:
        return member.etcd_version
    return version_and_hash.partition(" ")[0]


def _ran_same_etcd(member: Member, artifacts: Artifacts) -> bool:
    """Return whether `member` ran the etcd of `artifacts`."""
    if launched := member.launch_config.get("etcd"):
        return launched == program_versions(artifacts)["etcd"]
    return artifacts.etcd_sha256 == member.etcd_sha256


def _settings_keeping_capacity(model: Model, member: Member) -> Settings:
    """Return the current settings, with at least the disk and the quota that `member` had.

    A database that does not fit stops all writes.  Only a rollout reduces the capacity, because it
    checks the database's size first.
    """
    settings, previous_config = model.settings, known_launch_config(model, member)
    if member.restart_reason == BY_ROLLOUT:
        return settings
    disk = float(previous_config.get("disk", 0))
    quota = int(previous_config.get("quota-backend-bytes", 0))
    last_probe = model.member_view(member.name).latest
    if not quota and last_probe is not None and last_probe.db_size > settings.quota_bytes:
        # The quota was not saved.  It was at most a quarter of the disk and the volume (in MiB).
        quota = int((disk + member.volume_size) * 1024 * 1024 / 4)
    if disk <= settings.disk and quota <= settings.quota_bytes:
        return settings
    return evolve(
        settings,
        disk=max(settings.disk, disk),
        quota_bytes=max(settings.quota_bytes, quota),
    )


def resource_choices(model: Model, member: Member) -> Iterator[Settings]:
    """Yield the settings to try for restarting `member`, best first.

    A member that ran out of memory first tries more memory.  The last choice is limited to the
    member's previous resources, because its agent may be too small for the current flags.
    """
    last_status = model.tasks.get(member.tasks[-1].id)
    restart = model.member_view(member.name).restart
    settings = _settings_keeping_capacity(model, member)
    previous = known_launch_config(model, member)
    if last_status is not None and last_status.reason == OUT_OF_MEMORY:
        # Double the memory with each restart.
        earlier_restarts = restart.tries if restart is not None else 0
        yield evolve(settings, memory=settings.memory * 2.0 ** (1 + earlier_restarts))
    yield settings
    reduced = evolve(
        settings,  # older versions did not record all of these
        cpus=min(settings.cpus, float(previous.get("cpus", settings.cpus))),
        memory=min(settings.memory, float(previous.get("mem", settings.memory))),
        disk=min(model.settings.disk, float(previous.get("disk", settings.disk))),
        quota_bytes=min(
            settings.quota_bytes, int(previous.get("quota-backend-bytes", settings.quota_bytes))
        ),
    )
    if reduced != settings:
        yield reduced

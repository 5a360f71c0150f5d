"""These queries find the settings that most members had before a rollout, in order to undo it.

During an undo, the former settings are in effect for every launch.  The members are then chosen and
updated as in any other rollout.

The former settings stay in force after the undo, and also after a rollout that stopped by itself.
Otherwise the next new member would fail because of the same flags.  They apply until another
rollout starts, or the configuration changes.
"""

from collections import Counter
from collections.abc import Mapping

from attrs import evolve

from etcdmesos.cluster.queries.configured import configured_settings
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.launch_config import (
    NEW_HOSTNAME_KEY,
    VOLUME_DISK_KEY,
    _launch_config,
    current_launch_config,
    etcd_options,
    program_versions,
    with_options_of,
)
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.tls_mode import configured_tls_mode
from etcdmesos.cluster.queries.versions import unsafe_update_blocker, version_blocker
from etcdmesos.cluster.reason import Code, Reason, refusal
from etcdmesos.cluster.state.model import Model, without
from etcdmesos.cluster.state.record import Record, Rollout
from etcdmesos.cluster.state.settings import Artifacts, Settings

UNDONE = "it was undone"
"""This is the stop reason after a completed undo.  It is stored, so the text must not change."""


STOPPED_BY_OTHER_FLAGS = "a scheduler with other flags or programs took over"
"""This is another stored stop reason of a rollout.  The new scheduler may be a standby that the
operator forgot to update.  It would revert the members and report that as the rollout, so the
rollout stays stopped until the operator's next request."""


NOT_UNDOABLE = ("volume", "tls", "authority")
"""An undo cannot change these entries of the launch config."""


def most_common_launch_config(record: Record) -> Mapping[str, str]:
    """Return the most common launch config among the voters, or an empty one if none is known."""
    launch_configs = [m.launch_config for m in voters(record) if m.launch_config]
    # A dict cannot be counted, so count its sorted items.  Omit what concerns only one member.
    counts = Counter(
        tuple(sorted(without(config, NEW_HOSTNAME_KEY, VOLUME_DISK_KEY).items()))
        for config in launch_configs
    )
    if not counts:
        return {}
    config_items, _count = counts.most_common(1)[0]
    return dict(config_items)


def undo_blocker(model: Model) -> Reason | None:
    """Return why the rollout in the record cannot be undone, or None."""
    rollout = model.record.rollout
    if rollout is None:
        return refusal(
            "there is no rollout: to undo a completed rollout, return to the previous "
            "settings, then start a rollout (etcd itself cannot return to an earlier minor version)"
        )
    flags = configured_settings(model)
    former_config = rollout.former_config
    if not former_config:
        return refusal("the members' settings before this rollout are unknown")
    # Check this first: the other refusals advise the previous settings, which would not help.
    if (reason := _downgrade_blocker(model, former_config)) is not None:
        return reason
    current_config = current_launch_config(model.record, flags)
    changed = [name for name in NOT_UNDOABLE if former_config.get(name, "") != current_config[name]]
    if changed:
        names = " and ".join(changed)
        return refusal(f"{names} can only be rolled back by changing the settings")
    if (artifacts := _former_artifacts(flags, former_config)) is None:
        return refusal(
            f"this scheduler has not kept etcd {former_config['etcd']} "
            f"and executor {former_config['executor']} "
            "(-artifact-dir): start the schedulers with the previous flags, then start a rollout"
        )
    former = _former_settings(model.record, flags, former_config, artifacts)
    undone = evolve(model, settings=former)
    return launch_blocker(undone) or unsafe_update_blocker(undone)


def _downgrade_blocker(model: Model, former_config: Mapping[str, str]) -> Reason | None:
    """Return a refusal if the etcd of `former_config` is too old for the cluster, or else None."""
    version = former_config.get("etcd", "").partition(" ")[0]  # such as "3.5.30 (1a2b3c4d)"
    artifacts = evolve(model.settings.artifacts, etcd_version=version)
    reason = version_blocker(evolve(model, settings=evolve(model.settings, artifacts=artifacts)))
    if reason is None or reason.code is not Code.ETCD_TOO_OLD:
        return None
    return refusal(
        "all members have the new etcd, so the cluster has switched to version "
        f"{reason.about['version']}: etcd {version} can no longer join it"
    )


def former_settings(model: Model) -> Settings | None:
    """Return the settings from before the rollout if members must get them, or else None."""
    rollout = model.record.rollout
    if rollout is None or not _needs_former_settings(model, rollout):
        return None
    configured = configured_settings(model)
    artifacts = _former_artifacts(configured, rollout.former_config)
    if artifacts is None:
        # This scheduler lacks the earlier etcd or executor, so `plan_rollout` will stop the undo.
        return None
    return _former_settings(model.record, configured, rollout.former_config, artifacts)


def _needs_former_settings(model: Model, rollout: Rollout) -> bool:
    """Return whether members must be launched with their settings from before the rollout.

    They must during an undo.  They also must after the rollout has stopped, if the flags are
    unchanged and an undo is possible.  Otherwise the next new member would fail because of those
    flags.
    """
    if not rollout.stop_reason:
        return rollout.undone  # whether an undo is in progress
    flags_unchanged = rollout.goal == rollout_goal(model.record, configured_settings(model))
    return flags_unchanged and not undo_blocker(model)


def rollout_goal(record: Record, settings: Settings) -> str:
    """Return the launch config that a rollout with `settings` aims at, as one line of text.

    The record stores it, so that a rollout that failed is not started again automatically.
    """
    launch_config = _launch_config(
        settings, etcd_options(record, settings), configured_tls_mode(settings)
    )
    return " ".join(f"{name}={value}" for name, value in launch_config.items())


def _former_artifacts(flags: Settings, former_config: Mapping[str, str]) -> Artifacts | None:
    """Return the etcd and executor programs of `former_config`, if this scheduler has kept them."""
    for artifacts in (flags.artifacts, *flags.artifacts.kept):
        versions_match = program_versions(artifacts).items() <= former_config.items()
        if versions_match:
            return artifacts
    return None


def _former_settings(
    record: Record, flags: Settings, former_config: Mapping[str, str], artifacts: Artifacts
) -> Settings:
    """Return `flags` with the launch config and programs (`artifacts`) from before the rollout."""
    without_options = evolve(flags, etcd_options=(), plain_metrics=False)
    return evolve(
        with_options_of(record, without_options, former_config),
        artifacts=artifacts,
        cpus=float(former_config["cpus"]),
        memory=float(former_config["mem"]),
        disk=float(former_config["disk"]),
        task_user=former_config["user"],
        container_image=former_config.get("image", ""),
    )

"""TODO."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from attrs import evolve

from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.launch_config import (
    MACHINE,
    _launch_config,
    current_launch_config,
    etcd_options,
    options_at_launch,
    program_versions,
)
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.tls_mode import configured_tls_mode
from etcdmesos.cluster.reason import Code, Reason, refusal
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Artifacts, Settings

UNDONE = "it was undone"
"""`Rollout.stopped` once it is undone.  It is on record, so it never changes."""


OTHER_FLAGS = "a scheduler with other flags or programs took over"
"""The same.  It may be a standby that was forgotten, which would change members back and call that
the rollout; so this stays until the operator gives another order."""


BY_FLAGS = ("volume", "tls", "authority")
"""What a rollout can't change back."""


def usual(record: Record) -> Mapping[str, str]:
    """What most members were launched with; empty when that is not known."""
    known = [m.given for m in voters(record) if m.given]
    counts = Counter(tuple(sorted(without(one, MACHINE).items())) for one in known)
    return dict(counts.most_common(1)[0][0]) if counts else {}


def undo_blocker(model: Model) -> Reason | None:
    """Return why the rollout in the record cannot be undone, or None."""
    rollout = model.record.rollout
    if rollout is None:
        return refusal(
            "there is no rollout: to undo a completed rollout, start the schedulers with the "
            "previous flags, then start a rollout"
        )
    flags, had = model.flags or model.settings, rollout.former
    if not had:
        return refusal("the members' settings before this rollout are unknown")
    now = current_launch_config(model.record, flags)
    if changed := [name for name in BY_FLAGS if had.get(name, "") != now[name]]:
        names = " and ".join(changed)
        return refusal(f"{names} can only be rolled back with the schedulers' flags")
    if (artifacts := _former_programs(flags, had)) is None:
        return refusal(
            f"this scheduler has not kept etcd {had['etcd']} and executor {had['executor']} "
            "(-artifact-dir): start the schedulers with the previous flags, then start a rollout"
        )
    former = _former_settings(model.record, flags, had, artifacts)
    reason = launch_blocker(evolve(model, settings=former))
    if reason is not None and reason.code is Code.ETCD_TOO_OLD:
        return refusal(
            "all members have the new etcd, so the cluster has switched to version "
            f"{reason.about['version']}: etcd {artifacts.etcd_version} can no longer join it"
        )
    return reason


def follow(context: Context) -> Context:
    """Have members launched with the former settings or by the flags, as the record says."""
    model = context.model
    back = _leads_back(model)
    if back is (model.flags is not None):
        return context
    if model.flags is not None:
        return context.update(settings=model.flags, flags=None)
    rollout = model.record.rollout
    assert rollout is not None
    artifacts = _former_programs(model.settings, rollout.former)
    if artifacts is None:
        return context  # only another scheduler has them; `plan_rollout` stops the rollout
    former = _former_settings(model.record, model.settings, rollout.former, artifacts)
    return context.update(settings=former, flags=model.settings)


def _leads_back(model: Model) -> bool:
    """Whether members are launched with the former settings."""
    rollout = model.record.rollout
    if rollout is None or not rollout.stopped:
        return rollout is not None and rollout.undone
    flags = model.flags or model.settings
    return rollout.goal == goal_of(model.record, flags) and not undo_blocker(model)


def goal_of(record: Record, settings: Settings) -> str:
    """What members get by these settings in the end, in one line: a rollout to a goal that failed
    is not begun again by itself."""
    told = _launch_config(settings, etcd_options(record, settings), configured_tls_mode(settings))
    return " ".join(f"{name}={value}" for name, value in told.items())


def by_flags(model: Model) -> Model:
    """`model` as the next rollout sees it, if none is under way: with the schedulers' flags."""
    rollout = model.record.rollout
    if model.flags is None or (rollout is not None and not rollout.stopped):
        return model
    return evolve(model, settings=model.flags, flags=None)


def _former_programs(flags: Settings, had: Mapping[str, str]) -> Artifacts | None:
    """The programs that `had` names, if this scheduler still offers them."""
    for artifacts in (flags.artifacts, *flags.artifacts.kept):
        if program_versions(artifacts).items() <= had.items():
            return artifacts
    return None


def _former_settings(
    record: Record, flags: Settings, had: Mapping[str, str], artifacts: Artifacts
) -> Settings:
    """`flags`, but with the former values in `had`."""
    return evolve(
        flags,
        artifacts=artifacts,
        cpus=float(had["cpus"]),
        memory=float(had["mem"]),
        disk=float(had["disk"]),
        quota_bytes=int(had["quota-backend-bytes"]),
        etcd_options=options_at_launch(record, had),
        task_user=had["user"],
        container_image=had.get("image", ""),
        plain_metrics=had.get("metrics", "") != "",
    )

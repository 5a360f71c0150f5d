"""With what is a member started again on its data?

With the etcd that it had, as a newer one may change the data for good: upgrades are left to a
rollout, which goes from member to member and can be undone.  And with what its agent has room for.
Pure; asks for nothing.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from etcdmesos.cluster.queries.launch_config import launched_with, program_versions
from etcdmesos.cluster.queries.quota import quota_blocker
from etcdmesos.cluster.queries.versions import (
    data_version_blocker,
    raft_log_blocker,
    version_blocker,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_ROLLOUT, Member
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.etcd.versions import numbers

OUT_OF_MEMORY = "REASON_CONTAINER_LIMITATION_MEMORY"
"""Mesos' reason for a task killed for its memory."""


def artifacts_with_quorum(model: Model, member: Member) -> Artifacts | None:
    """The programs for `member` while the others serve; a newer etcd may join them, too.  None if
    this scheduler has none that fit."""
    found = artifacts_without_quorum(model, member) or model.settings.artifacts
    given = evolve(model, settings=evolve(_keeping_capacity(model, member), artifacts=found))
    if quota_blocker(given) is not None:
        return None
    had = numbers(version_of(member))
    objection = version_blocker(given) or raft_log_blocker(given, member, had)
    return found if objection is None else None


def artifacts_without_quorum(model: Model, member: Member) -> Artifacts | None:
    """The programs for `member` while there is no quorum without it; None if this scheduler has
    none that leave a way back."""
    ours, rollout = model.settings.artifacts, model.record.rollout
    offered = (model.flags or model.settings).artifacts
    fits = data_version_blocker(model) is None
    # The operator wants this member updated; or changed back, when `settings` are the former ones.
    if fits and (member.renewal or model.flags is not None):
        return ours
    for artifacts in (ours, offered, *offered.kept):
        if _ran_same_etcd(member, artifacts):
            return artifacts
    if fits and rollout is not None and not rollout.stopped:
        return ours  # the rollout brings it to all members
    before, now = numbers(version_of(member)), numbers(ours.etcd_version)
    return ours if before is None or now is None or before[:2] == now[:2] else None


def image_for(model: Model, member: Member, attempts: int) -> str:
    """The image for a new task on the data of `member`, after that many `attempts`.  An unplanned
    restart first uses the image that the member had, because the configured one may be untested."""
    if member.renewal or attempts or not member.given:
        return model.settings.container_image
    return member.given.get("image", "")


def version_of(member: Member) -> str:
    """The version of etcd that last ran on the data of `member`; "" if that is not known."""
    given = member.given.get("etcd", "")
    known = numbers(given) is not None
    return given.partition(" ")[0] if known else member.etcd_version


def _ran_same_etcd(member: Member, artifacts: Artifacts) -> bool:
    """Whether `member` ran the etcd of `artifacts`."""
    if given := member.given.get("etcd"):
        return given == program_versions(artifacts)["etcd"]
    return artifacts.etcd_sha256 == member.artifact


def _keeping_capacity(model: Model, member: Member) -> Settings:
    """The present settings, but with no less room for the database than `member` had: one that does
    not fit stops all writes.  Only a rollout takes some away, as it looks at the size first."""
    settings, had = model.settings, launched_with(model, member)
    if member.renewal == BY_ROLLOUT:
        return settings
    disk, quota = float(had.get("disk", 0)), int(had.get("quota-backend-bytes", 0))
    latest = model.view(member.name).latest
    if not quota and latest is not None and latest.db_size > settings.quota_bytes:
        # It is not on record, and was that at most.
        quota = int((disk + member.volume) * 1024 * 1024 / 4)
    return evolve(
        settings,
        disk=max(settings.disk, disk),
        quota_bytes=max(settings.quota_bytes, quota),
    )


def resource_choices(model: Model, member: Member) -> Iterator[Settings]:
    """The resources for `member`, best first: more memory if it was killed for lack of it; and
    what it had, as its agent may have no room for what the present flags give."""
    last, launched = model.tasks.get(member.tasks[-1].id), model.restarts.get(member.name)
    settings, had = _keeping_capacity(model, member), launched_with(model, member)
    if last is not None and last.reason == OUT_OF_MEMORY:
        more = 2.0 ** (1 + (launched.tries if launched is not None else 0))
        yield evolve(settings, memory=settings.memory * more)
    yield settings
    former = evolve(
        settings,  # older versions did not record all of these
        cpus=min(settings.cpus, float(had.get("cpus", settings.cpus))),
        memory=min(settings.memory, float(had.get("mem", settings.memory))),
        disk=min(model.settings.disk, float(had.get("disk", settings.disk))),
        quota_bytes=min(
            settings.quota_bytes, int(had.get("quota-backend-bytes", settings.quota_bytes))
        ),
    )
    if former != settings:
        yield former

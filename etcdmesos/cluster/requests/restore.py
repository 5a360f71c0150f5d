"""What a reseed or a restore would do now if the operator asked for it, and why it is refused.

Pure; nothing is changed, and nothing read, by asking.
"""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.backups.history import described
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.source import LATEST, SNAPSHOT_ALONE, NoSuchBackup, Source, Unsound
from etcdmesos.cluster.backups.change_log import restorable
from etcdmesos.cluster.backups.member_choice import chosen
from etcdmesos.cluster.backups.undo import repeat_warning
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.launch_config import program_versions
from etcdmesos.cluster.queries.members import (
    all_ended,
)
from etcdmesos.cluster.queries.revisions import (
    highest_revision,
    published,
    raises_revisions,
    revision_of,
)
from etcdmesos.cluster.replies import accepted, phase_blocker, refused, request_blocker
from etcdmesos.cluster.restore import rollback
from etcdmesos.cluster.restore.permission import (
    known_backup,
    moment_blocker,
    source_blocker,
    source_of,
)
from etcdmesos.cluster.restore.rollback import external_members_blocker
from etcdmesos.cluster.restore.starting import begin
from etcdmesos.cluster.restore.users import users_warning
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.events import RestoreAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Origin
from etcdmesos.cluster.status.restore import to_copy
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.context import event_of
from etcdmesos.units import iso

# A restore

_WITH_LEASED = (
    "locks and other leased keys are restored too, so a former leader of an application can take "
    "over without an election; -without-leased prevents that"
)
_WITHOUT_LEASED = (
    "leases and their keys are left out, so applications lose their locks and elect their leaders "
    "again"
)


def dry_run_of_restore(
    model: Model,
    text: str = LATEST,
    *,
    over_living: bool = False,
    now: float = 0.0,
    at: Moment | None = None,
    without_leased: bool = False,
) -> dict[str, Any]:
    """What a restore from what `text` names would do; `lines` is for people."""
    refused, steps = restore_request_blocker(model), _steps_of_a_restore(model)
    living = over_living and bool(phase_blocker(model.phase, RestoreAsked))
    if living:
        refused, steps = rollback_blocker(model, now), _steps_of_rollback()
    if living or without_leased:
        steps.append(_WITHOUT_LEASED if without_leased else _WITH_LEASED)
    try:
        source = evolve(source_of(model, text), at=at)
        # Which backup leads to a moment is decided at the target.
        known = source.name or at in (None, END)
        backup = known_backup(model, source, living=living and at is None) if known else None
    except (BadUsage, NoSuchBackup, Unsound) as error:
        refused = refused or str(error)
        return {"refused": refused, "backup": None, "lines": [_nothing(refused)]}
    refused = refused or str(
        source_blocker(model, source) or moment_blocker(model, source, now) or ""
    )
    found = _of_the_source(model, source, backup, living=living)
    if warning := users_warning(model, source, backup):
        steps.append(warning)
    lines = [*found, *([_nothing(refused)] if refused else steps)]
    name = backup.name if backup else None
    told = {"refused": refused, "backup": name, "over_living": living, "lines": lines}
    repeat = repeat_warning(model.record.restores, source, backup)
    return {**told, "lines": [*lines, repeat], "already_restored": repeat} if repeat else told


def _of_the_source(
    model: Model, source: Source, backup: Manifest | None, *, living: bool
) -> list[str]:
    if source.path:
        return [f"{source.path}, on this scheduler's host, is checked when it is restored"]
    if source.folder or (backup is None and source.at in (None, END)):
        return [f"{source} is checked when it is restored"]
    if source.at not in (None, END) or backup is None:
        return [f"the moment is {source.at}; {described(restorable(model))}"]
    with_log = source.at == END or (source.newest and not living)
    ours = (one for one in restorable(model) if one.cluster_id == backup.cluster_id)
    log = next((one for one in ours if one.first <= backup.revision < one.last), None)
    if log is None:
        return _of_the_backup(model, backup, backup.revision)
    if with_log:
        extended = f"the change log extends it to revision {log.last}, as of {iso(log.until)}"
        return _of_the_backup(model, backup, log.last, extended)
    unused = SNAPSHOT_ALONE if source.newest else f"-at=end would extend it to revision {log.last}"
    return _of_the_backup(model, backup, backup.revision, unused)


def _nothing(refused: str) -> str:
    return f"nothing would be done: {refused}"


def _of_the_backup(model: Model, backup: Manifest, revision: int, *of_the_log: str) -> list[str]:
    """`revision` is the one that would be restored."""
    said = (
        f"backup {backup.name} of {iso(backup.taken_at)}, revision {backup.revision}, "
        f"{backup.size} bytes, from {backup.member} with etcd {backup.etcd_version}"
        + (", taken without quorum" if backup.survivor else "")
        + (", encrypted: the scheduler needs its private key" if backup.encryption else "")
    )
    highest = highest_revision(model)
    if not highest:
        return [said, *of_the_log]
    missing = _missing(model, backup, revision)
    return [said, *of_the_log, f"the highest revision seen is {highest}: {missing}"]


def _missing(model: Model, backup: Manifest, revision: int) -> str:
    """How much `backup` lacks of the lost cluster, as far as revisions can tell."""
    if backup.cluster_id != model.record.cluster_id:
        return (
            "the backup is from another cluster, or from this one before a reseed or a restore; "
            "everything written since would be missing"
        )
    shown = (revision_of(model, member) for member in model.record.members)
    missing = max([published(model), *shown]) - revision
    if missing <= 0:
        return "no known write would be missing"
    return f"at least {missing} revisions would be missing"


def _steps_of_rollback() -> list[str]:
    return [
        "1. the backup is checked",
        "2. an undo backup is taken: the result shows the command that undoes this",
        "3. all members are stopped, and keep their data; clients cannot connect until step 5",
        "4. one of them restores the backup as a new cluster, with raised revisions",
        "5. once it serves, the other members are replaced with new ones",
        "if the backup cannot be restored, all members restart with their data",
    ]


def _steps_of_a_restore(model: Model) -> list[str]:
    as_they_are = "the backup's revisions, so clients see some of them twice"
    raised = "raised revisions" if raises_revisions(model) else as_they_are
    return [
        "1. the backup is checked: its size, its SHA-256, and the hash that etcd wrote at its end",
        "2. one member is launched without data; it fetches the backup and checks all three again",
        f"3. it restores the backup as a new cluster, with a new cluster ID and {raised}",
        "4. the scheduler verifies that the new cluster commits writes",
        "5. the other members join it as learners",
        *map(str, to_copy(model.record.members)),
    ]


def take_restore_asked(context: Context) -> Context:
    """Restore a lost cluster from the backup that the operator names."""
    if objection := request_blocker(context) or restore_request_blocker(context.model):
        return refused(context, objection)
    source, older = _asked_for(context)
    if isinstance(source, str):
        return refused(context, source)
    begun = begin(context, source, "the operator requested it", older=older, by_operator=True)
    if context.model.phase == "lost" and not all_ended(context.model):
        # A task is looking for missing data, and starts etcd if it finds any.
        begun = context.update_record(restore=None, deferred_restore=begun.model.record.restore)
    return accepted(begun, f"restoring from {source}: see etcd-mesos-ctl status for progress")


def take_rollback_asked(context: Context) -> Context:
    """Prepare to set a living cluster back to the backup that the operator names."""
    model = context.model
    if objection := request_blocker(context) or rollback_blocker(model, context.now):
        return refused(context, objection)
    if (order := model.restore_prepared()) is not None:
        return refused(context, f"the cluster is already being rolled back to {order.source}")
    source, older = _asked_for(context)
    if isinstance(source, str):
        return refused(context, source)
    said = f"rolling the cluster back to {source}, after verifying it and taking an undo backup"
    if source.newest and source.at is None and model.settings.change_log:
        said += f"; {SNAPSHOT_ALONE}"
    return accepted(rollback.begin(context, source, older=older), said)


def _asked_for(context: Context) -> tuple[Source | str, bool]:
    """What the operator wants restored, or why it can't be; and whether an older one will do."""
    event, model = event_of(context, e.RestoreAsked), context.model
    older = event.older or model.settings.restore.older
    try:
        source = evolve(
            source_of(model, event.source), at=event.at, without_leased=event.without_leased
        )
    except BadUsage as error:
        return str(error), older
    blocker = source_blocker(model, source) or moment_blocker(model, source, context.now)
    return str(blocker or "") or source, older


def restore_request_blocker(model: Model) -> str:
    """Why the operator can't have a backup restored now; "" when he can."""
    if refused := phase_blocker(model.phase, RestoreAsked):
        return refused
    expected = model.record.origin is Origin.BACKUP or model.record.unended_backups
    if model.phase == "bootstrapping" and not expected:
        return (
            "not now: a new cluster is being started; to start it from a backup, use -restore-from"
        )
    return str(restore_blocker(model) or "")


def rollback_blocker(model: Model, now: float) -> str:
    """Why the operator can't have this living cluster set back now; "" when he can."""
    if refusal := phase_blocker(model.phase, RestoreAsked, "over_living"):
        return refusal
    if (reason := restore_blocker(model)) is not None:
        return str(reason)
    if unstoppable := external_members_blocker(model):
        return str(unstoppable)
    if not raises_revisions(model):
        return (
            "the restore tool cannot bump revisions, so clients would not notice the restore: use "
            "at least etcdutl 3.5.10 or etcdctl 3.4.27, or restore with -prefix"
        )
    if model.settings.backups is None:
        return "an undo backup is required first: start the scheduler with -backup-url"
    if chosen(model, assess(model, now), now) is None:
        return "an undo backup is required first, but no member can give a backup now"
    if not all(_runs_our_executor(model, member) for member in model.record.members):
        return (
            "members run a different executor version, which may not support this restore: run "
            "etcd-mesos-ctl rollout start first"
        )
    return ""


def _runs_our_executor(model: Model, member: Member) -> bool:
    ours = program_versions(model.settings.artifacts)["executor"]
    return member.given.get("executor") == ours

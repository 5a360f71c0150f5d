"""Passing and failing traces for the oracles on backups."""

from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import Manifest, make_backup_name, origin_of
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.backups import BackupView
from etcdmesos.cluster.state.record import Role
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import Kept, Means, UploadTarget
from etcdmesos.simulation import facts as f
from tests.simulation.oracles import make

OWN_ORIGIN, OTHER_ORIGIN = origin_of("fw"), origin_of("another")
UPLOAD_TARGET = UploadTarget(means=Means.PUT, parts=("http://a",), part_bytes=1)
PREPARE_UPLOAD = c.PrepareUpload(origin=OWN_ORIGIN, generation=1, epoch=1, size=1, seconds=60.0)
SERVED = evolve(make.SERVED, highest_revision=1)


def backup_name(hour: int = 12, origin: str = OWN_ORIGIN) -> str:
    return make_backup_name(f"20261122T{hour:02}0000Z", origin, 1, 1)


def manifest(hour: int = 12, **changes: Any) -> Manifest:
    default = Manifest(
        name=backup_name(hour),
        cluster="simulated",
        cluster_id="c1",
        generation=1,
        member="etcd-1",
        taken_at=0.0,
        revision=1,
        term=1,
        etcd_version="3.5.30",
        size=1,
        sha256="ab",
        tool="test",
    )
    return evolve(default, **changes)


def completed(*, sound: bool = True, revision: int = 1, **changes: Any) -> f.BackupCompleted:
    """Return the fact that a backup is complete.

    `sound` and `revision` describe the stored file, and `changes` go into its manifest.
    """
    return f.BackupCompleted(manifest=manifest(**changes), sound=sound, revision=revision)


def backup_requested(hour: int = 12, number: int = 1, kept: Kept | None = None) -> f.CommandSent:
    """Return the fact that etcd-<number> is asked to upload a backup, or the snapshot `kept`."""
    fields: dict[str, Any] = {
        "task_id": f"etcd-{number}-1",
        "epoch": 1,
        "name": backup_name(hour),
        "way": UPLOAD_TARGET,
        "seconds": 60.0,
        "idle_seconds": 5.0,
    }
    command = orders.BackupKept(**fields, kept=kept) if kept else orders.Backup(**fields)
    data = orders.encode(command)
    return make.sent(c.SendMessage(executor_id="x", agent_id="a", data=data))


def removed(hour: int = 9, origin: str = OWN_ORIGIN, **changes: Any) -> f.BackupRemoved:
    """Return the fact that a backup is deleted, by default an old one that has a successor."""
    default = f.BackupRemoved(
        name=backup_name(hour, origin),
        age=7200.0,
        was_verified=True,
        abandoned=False,
        remaining_backups=(manifest(),),
    )
    return evolve(default, **changes)


def settled(**view: Any) -> f.Settled:
    """Return the fact that ends a run, with these fields in the scheduler's view of the backups."""
    return make.settled(model=make.model(SERVED, "healthy", backups=BackupView(**view)))


BEGUN = (make.stored(SERVED), make.probed("etcd-1"), make.sent(PREPARE_UPLOAD))
ALL_LEARNERS = evolve(
    SERVED, members=tuple(evolve(member, role=Role.LEARNER) for member in SERVED.members)
)
KEPT = Kept(path="reseed/2/snapshot.db", sha256="ab", revision=1, term=1)
ABANDONED = make.sent(c.AbandonBackup(name=backup_name(12), way=UPLOAD_TARGET))
VERIFIED = make.stepped(e.BackupVerified(manifest=manifest()))
RECORD_SAVED = make.stored(SERVED)

CASES = {
    "only_the_sound_count": (
        (*BEGUN, backup_requested(), completed()),
        (*BEGUN, backup_requested(), completed(sound=False)),
        "is accepted, but the stored file differs from the upload",
    ),
    "survivors_are_marked": (
        (
            *BEGUN,
            backup_requested(),
            completed(),
            backup_requested(13, kept=KEPT),
            completed(hour=13, survivor=True),
        ),
        (*BEGUN, backup_requested(kept=KEPT), completed()),
        "is a survivor's snapshot, but says otherwise",
    ),
    "backups_are_of_voters": (
        (*BEGUN, backup_requested()),
        (
            make.stored(ALL_LEARNERS),
            make.probed("etcd-1"),
            make.sent(PREPARE_UPLOAD),
            backup_requested(),
        ),
        "etcd-1, which is a learner",
    ),
    "one_backup_at_a_time": (
        (
            *BEGUN,
            backup_requested(),
            backup_requested(),
            ABANDONED,
            backup_requested(13),
            backup_requested(13),
        ),
        (*BEGUN, backup_requested(), backup_requested(13)),
        "is in progress",
    ),
    "old_ones_go_after_newer_ones_count": (
        (
            RECORD_SAVED,
            removed(),
            removed(10, was_verified=False),
            removed(13, abandoned=True, was_verified=False),
        ),
        (RECORD_SAVED, removed(remaining_backups=())),
        "is deleted, but no newer backup is verified and intact",
    ),
    "backups_go_on": (
        (settled(due_at=60.0),),
        (settled(due_at=1e6),),
        "s away",
    ),
}
"""By oracle: a passing trace, a failing trace, and a part of the violation's message."""

REFUSED = (
    (
        "only_the_sound_count",
        (*BEGUN, backup_requested(), completed(revision=0)),
        "states revision 1, but has 0",
    ),
    (
        "only_the_sound_count",
        (
            make.stored(evolve(SERVED, highest_revision=5)),
            make.sent(PREPARE_UPLOAD),
            backup_requested(),
            completed(),
        ),
        "has revision 1, but 5 had been published",
    ),
    (
        "backups_are_of_voters",
        (make.stored(evolve(SERVED, highest_revision=5)), *BEGUN[1:], backup_requested()),
        "has revision 1 of 5",
    ),
    ("backups_are_of_voters", (*BEGUN, backup_requested(number=9)), "which is not in the record"),
    (
        "one_backup_at_a_time",
        (*BEGUN, backup_requested(), make.sent(PREPARE_UPLOAD)),
        "another backup starts while",
    ),
    (
        "others_are_unharmed",
        (RECORD_SAVED, removed(origin=OTHER_ORIGIN)),
        "another framework's",
    ),
    (
        "others_are_unharmed",
        (f.MesosAborted(daemon="agent-1", reason="a check failed"),),
        "Mesos aborts on agent-1: a check failed",
    ),
    (
        "old_ones_go_after_newer_ones_count",
        (RECORD_SAVED, removed(age=60.0)),
        "is deleted, but is less than an hour old",
    ),
    (
        "old_ones_go_after_newer_ones_count",
        (RECORD_SAVED, removed(remaining_backups=(manifest(survivor=True),))),
        "is deleted, but all newer backups are survivors' snapshots",
    ),
    (
        "old_ones_go_after_newer_ones_count",
        (RECORD_SAVED, removed(abandoned=True)),
        "is abandoned after it was verified",
    ),
)
"""More failing traces, as (oracle, trace, part of the message)."""
ACCEPTED = (
    (
        "one_backup_at_a_time",
        (*BEGUN, backup_requested(), VERIFIED, make.sent(PREPARE_UPLOAD), backup_requested(13)),
    ),
    (
        "old_ones_go_after_newer_ones_count",
        (RECORD_SAVED, removed(remaining_backups=(manifest(), manifest(13)))),
    ),
)

"""Passing and failing traces for the oracles on restores."""

from typing import Any

from attrs import evolve

from etcdmesos.backups.source import Source
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.record import Step as MemberStep
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
from etcdmesos.cluster.state.restore import Restore, RestorePoint, RestoreStage
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol import orders
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.options import Options
from tests.cluster.make import completed_restore
from tests.simulation.oracles import backed_up, make
from tests.simulation.oracles.reseedings import sent_to_executor

NAME = backed_up.backup_name()
POINT = RestorePoint(name=NAME, revision=1, taken_at=0.0, size=1, sha256="ab")
CHOOSING = Restore(
    source=Source(),
    stage=RestoreStage.CHOOSING,
    began=100.0,
    why="w",
    by_operator=True,
    allow_older=False,
)
CHOSEN = evolve(CHOOSING, stage=RestoreStage.LAUNCHING, point=POINT)
FETCHING = evolve(CHOSEN, stage=RestoreStage.FETCHING, generation=2)
SEEDING = evolve(FETCHING, stage=RestoreStage.SEEDING)
FAILED = evolve(CHOOSING, stage=RestoreStage.FAILED, failure="it was damaged")
SEED = make.member(4, generation=2, step=MemberStep.LAUNCHING)
SERVED = evolve(
    make.SERVED,
    highest_revision=3,
    members=tuple(
        evolve(m, tasks=tuple(evolve(t, final_state="TASK_FAILED") for t in m.tasks))
        for m in make.SERVED.members
    ),
)
COMPLETED = completed_restore(
    2,
    "etcd-4",
    source=NAME,
    highest_revision=3,
    former_data_locations=tuple(f"etcd-{n} on agent-{n} in /s" for n in (1, 2, 3)),
)
NEW = evolve(
    SERVED,
    generation=2,
    cluster_id="c2",
    members=(evolve(SEED, step=MemberStep.VOTER, id="new"),),
    restores=(COMPLETED,),
)
CONNECTED = (make.stepped(e.LeadershipGained()), make.subscribed())
DEAD = tuple(make.task_reported(f"etcd-{n}-1", TaskState.FAILED) for n in (1, 2, 3))
REQUESTED = make.stepped(e.RestoreAsked(number=1))
BACKED_UP = backed_up.completed()
CHECKED = make.stepped(e.BackupChecked(source=Source(), point=POINT))
LOST = (*CONNECTED, make.stored(SERVED), *DEAD)


def former_members_backup(generation):
    """Return the upload of a former member's data, which has a higher revision than POINT."""
    manifest = backed_up.manifest(
        13, survivor=True, leftover=True, generation=generation, revision=9
    )
    return f.BackupCompleted(manifest=manifest, sound=True, revision=9)


def restoring(restore: Restore, *members: Any, **changes: Any) -> Record:
    """Return the record of a lost cluster that is being restored."""
    lost = {"members": members, "lost_members": SERVED.members, "restore": restore, **changes}
    return evolve(SERVED, **lost)


def stored(restore: Restore, *members: Any, **changes: Any) -> f.Stored:
    return make.stored(restoring(restore, *members, **changes))


def abandoned(restore: Restore = FAILED, **changes: Any) -> f.Stored:
    return make.stored(evolve(SERVED, restore=restore, **changes))


def restored(**changes: Any) -> f.DataRestored:
    default = f.DataRestored(
        path="agent-4:/s/data/etcd-4",
        generation=2,
        token="t2",
        sha256="ab",
        revision=1,
        bump=0,
        keys=frozenset({"k"}),
    )
    return evolve(default, **changes)


def started(**changes: Any) -> f.EtcdStarted:
    fields = {"generation": 2, "token": "t2", "cluster_id": "c2", "voters": 1, **changes}
    return make.etcd_started(4, **fields)


def launched(record: Record) -> f.CommandSent:
    return make.sent(make.launch(record))


def run_ended(
    options: Options = make.OPTIONS,
    record: Record = SERVED,
    phase: str = "lost",
    *,
    restorable: bool = False,
    restore: Restore | None = None,
) -> f.Settled:
    """Return the end of a run in which all members died, and the operator requests restores."""
    record = evolve(record, restore=restore or record.restore)
    dead = {task.id: failed_status(task.id) for m in record.members for task in m.tasks}
    model = make.model(record, phase, tasks=dead, settings=options.settings())
    return make.settled(
        record,
        model=model,
        alive=frozenset(),
        lost_majority=True,
        restorable=restorable,
        restored_on_demand=True,
    )


def failed_status(task_id: str) -> TaskStatus:
    return TaskStatus(task_id=task_id, state=TaskState.FAILED, agent_id="a")


AUTOMATIC = evolve(make.OPTIONS, restore_automatic=True)
RESTORE_FROM = evolve(make.OPTIONS, restore_from=True)
BEGINS = make.stepped(
    before=make.model(SERVED), after=make.model(restoring(CHOOSING)), save=restoring(CHOOSING)
)
FETCH = orders.FetchBackup(
    task_id="etcd-4-1",
    epoch=1,
    generation=2,
    url="http://a",
    size=1,
    sha256="ab",
    revision=1,
    seconds=1.0,
    idle_seconds=1.0,
)
BEGUN = (*LOST, REQUESTED, BACKED_UP, stored(CHOOSING))
SEEDED = (*BEGUN, CHECKED, stored(FETCHING, SEED), stored(SEEDING, SEED))
RESTORED = (*SEEDED, restored(), started(), make.stored(NEW))

UNDO_BACKUP = backed_up.backup_name(13)
ROLLBACK = Reseed(
    generation=2,
    stage=ReseedStage.HOLDING,
    began=1.0,
    why="w",
    by_operator=True,
    restore_point=POINT,
    undo_backup=UNDO_BACKUP,
)
ROLLBACK_REQUESTED = make.stepped(e.RestoreAsked(number=1, over_living=True))
ALIVE = (*CONNECTED, make.stored(make.SERVED), BACKED_UP, ROLLBACK_REQUESTED, CHECKED)
STOPPED = make.stored(evolve(make.SERVED, reseed=ROLLBACK))
SAVED = (*ALIVE, backed_up.completed(hour=13), STOPPED)
ROLLED_BACK = evolve(NEW, restores=(evolve(COMPLETED, undo_backup=UNDO_BACKUP),))

CASES = {
    "the_living_are_set_back_when_asked": (
        SAVED,
        (*ALIVE, STOPPED),
        f"without a valid undo backup ({UNDO_BACKUP})",
    ),
    "setting_back_is_told": (
        (*SAVED, make.stored(ROLLED_BACK)),
        (*SAVED, make.stored(NEW)),
        "with the undo backup",
    ),
    "only_the_lost_are_restored": (
        (*LOST, REQUESTED, stored(CHOOSING)),
        (*CONNECTED, make.stored(SERVED), *DEAD[1:], REQUESTED, stored(CHOOSING)),
        "a restore starts, but etcd-1 was never reported dead",
    ),
    "restores_are_wanted": (
        (*LOST, REQUESTED, stored(CHOOSING)),
        (*LOST, stored(CHOOSING)),
        "a manual restore starts, but the operator did not request it",
    ),
    "only_what_was_read_back_is_restored": (
        (*BEGUN, CHECKED, stored(CHOSEN)),
        (*BEGUN, stored(CHOSEN)),
        "was not read back",
    ),
    "older_ones_are_allowed": (
        (*BEGUN, CHECKED, stored(CHOSEN)),
        (*BEGUN, backed_up.completed(hour=13), CHECKED, stored(CHOSEN)),
        f"but {backed_up.backup_name(13)} is newer",
    ),
    "nothing_begins_empty": (
        (*BEGUN, stored(FETCHING, SEED), launched(restoring(FETCHING, SEED))),
        (*BEGUN, launched(restoring(FETCHING, SEED))),
        "etcd-4-1 is launched, but the saved restore stage is choosing",
    ),
    "attempts_to_restore_are_new": (
        (*BEGUN, stored(FETCHING, SEED), stored(SEEDING, SEED)),
        (*BEGUN, stored(evolve(FETCHING, generation=1), SEED)),
        "an attempt uses generation 1, but 1 is current",
    ),
    "restores_are_on_record": (
        (*SEEDED, restored()),
        (*SEEDED, restored(sha256="cd")),
        "the restored snapshot is not the one in the record",
    ),
    "restored_clusters_are_new": (
        (*SEEDED, restored(), started()),
        (*SEEDED, restored(), started(cluster_id="c1")),
        "on data of cluster c1",
    ),
    "the_restored_serve_alone": (
        (make.etcd_started(1), *RESTORED, f.Committed(token="t2")),
        (make.etcd_started(1), *RESTORED, f.Committed(token="t1")),
        "t1 still commits after generation 2 was restored from a backup",
    ),
    "restores_are_told": (
        RESTORED,
        (*RESTORED[:-1], make.stored(evolve(NEW, restores=()))),
        "generation 2 is current, but the restore is not reported",
    ),
    "the_restored_have_it_all": (
        (*RESTORED, make.settled(NEW, keys=frozenset({"k", "l"}))),
        (*RESTORED, make.settled(NEW, keys=frozenset({"l"}))),
        "1 keys of the backup are missing, such as k",
    ),
}
"""By oracle: a passing trace, a failing trace, and a part of the violation's message."""

UNREQUESTED = evolve(CHOOSING, by_operator=False)
NEXT_YEAR = evolve(UNREQUESTED, began=1e9)
RESTORED_EARLIER = make.stored(evolve(NEW, restores=(evolve(COMPLETED, at=50.0),)))
REFUSED = (
    ("only_the_lost_are_restored", (*DEAD, REQUESTED, BEGINS), "is not connected"),
    (
        "only_the_lost_are_restored",
        (*LOST, REQUESTED, stored(CHOOSING, lost_members=make.SERVED.members)),
        "a restore starts, but the record omits that etcd-1 has exited",
    ),
    (
        "only_the_lost_are_restored",
        (make.etcd_started(1), *LOST, REQUESTED, stored(CHOOSING)),
        "a restore starts while etcd-1 is running",
    ),
    (
        "only_the_lost_are_restored",
        (*LOST, REQUESTED, stored(CHOOSING, lost_members=SERVED.members[1:])),
        "a restore starts, but the record omits that etcd-1 has exited",
    ),
    (
        "restores_are_wanted",
        (*LOST, stored(UNREQUESTED)),
        "a lost cluster is restored without a request",
    ),
    (
        "the_living_are_set_back_when_asked",
        (*LOST, BACKED_UP, STOPPED),
        "the cluster is rolled back to",
    ),
    (
        "the_living_are_set_back_when_asked",
        (
            *CONNECTED,
            make.stored(make.SERVED),
            backed_up.completed(hour=13),
            ROLLBACK_REQUESTED,
            STOPPED,
        ),
        "was not read back",
    ),
    (
        "the_living_are_set_back_when_asked",
        (
            *(make.etcd_started(1), make.stored(make.SERVED)),
            f.WriteAcknowledged(key="k", token="t1", revision=5),
            *SAVED,
        ),
        "the cluster is rolled back from revision 5, but the undo backup",
    ),
    (
        "setting_back_is_told",
        (*SAVED, make.stored(evolve(NEW, restores=()))),
        "generation 2 is current, but the rollback is not reported",
    ),
    (
        "restores_are_wanted",
        (abandoned(), stored(NEXT_YEAR)),
        "an abandoned restore starts again: it was damaged",
    ),
    (
        "restores_are_wanted",
        (make.stored(make.record()), stored(UNREQUESTED)),
        "a new cluster is restored from latest, which was not requested",
    ),
    (
        "only_what_was_read_back_is_restored",
        (*LOST, REQUESTED, stored(CHOOSING), CHECKED, stored(CHOSEN)),
        "is chosen for a restore, but is not a verified backup",
    ),
    (
        "only_what_was_read_back_is_restored",
        (*BEGUN, CHECKED, stored(evolve(CHOSEN, point=evolve(POINT, revision=9)))),
        "is chosen for a restore, but its saved details are wrong",
    ),
    (
        "only_what_was_read_back_is_restored",
        (*BEGUN, CHECKED, stored(evolve(CHOSEN, source=Source(name=backed_up.backup_name(13))))),
        "was requested",
    ),
    (
        "older_ones_are_allowed",
        (*BEGUN, former_members_backup(1), CHECKED, stored(CHOSEN)),
        "is newer",
    ),
    (
        "older_ones_are_allowed",
        (
            *BEGUN,
            CHECKED,
            stored(evolve(CHOSEN, refused={backed_up.backup_name(13): "is damaged"})),
        ),
        "is chosen for a restore instead of",
    ),
    ("nothing_begins_empty", (abandoned(), launched(make.LAUNCHING)), "is failed"),
    (
        "attempts_to_restore_are_new",
        (*BEGUN, stored(FETCHING, SEED), stored(FETCHING, make.member(5, generation=2))),
        "etcd-4 and etcd-5 both belong to generation 2",
    ),
    ("restores_are_on_record", (*BEGUN, restored()), "which is not in the record"),
    (
        "restores_are_on_record",
        (*SEEDED, restored(bump=5)),
        "revisions are raised by 5, but the record says 0",
    ),
    (
        "restored_clusters_are_new",
        (*SEEDED, started()),
        "etcd-4 starts as the restored member, but no snapshot was restored",
    ),
    (
        "restored_clusters_are_new",
        (make.etcd_started(1), *SEEDED, restored(), started()),
        "the restored member etcd-4 starts while etcd-1 is running",
    ),
    (
        "restores_are_told",
        (
            *RESTORED[:-1],
            make.stored(evolve(NEW, restores=(evolve(COMPLETED, former_data_locations=()),))),
        ),
        "the location of the data of etcd-1 is not reported",
    ),
    ("orders_are_on_record", (stored(SEEDING, SEED), sent_to_executor(FETCH)), "is seeding"),
    (
        "orders_are_on_record",
        (stored(FETCHING, SEED), sent_to_executor(evolve(FETCH, task_id="etcd-9-1"))),
        "FetchBackup of generation 2 is sent to etcd-9-1, which is not in the record",
    ),
    (
        "announced_when_verified",
        RESTORED,
        "etcd-4 is announced, but has not reported a new cluster ID",
    ),
    ("it_ends_well", (run_ended(phase="restoring"),), "still restoring"),
    (
        "it_ends_well",
        (run_ended(restorable=True),),
        "still lost, although the operator has a backup to restore",
    ),
    ("it_ends_well", (run_ended(AUTOMATIC),), "still lost, although an automatic restore is due"),
)
"""More failing traces, as (oracle, trace, part of the message)."""
SURVIVOR = f.BackupCompleted(
    manifest=backed_up.manifest(13, survivor=True, revision=0), sound=True, revision=0
)
ACCEPTED = (
    ("restores_are_wanted", (abandoned(), REQUESTED, stored(CHOOSING))),
    (
        "only_what_was_read_back_is_restored",
        (*BEGUN, CHECKED, stored(CHOSEN), stored(FETCHING, SEED)),
    ),
    ("older_ones_are_allowed", (*BEGUN, SURVIVOR, CHECKED, stored(CHOSEN))),
    ("older_ones_are_allowed", (*BEGUN, former_members_backup(0), CHECKED, stored(CHOSEN))),
    ("orders_are_on_record", (stored(FETCHING, SEED), sent_to_executor(FETCH))),
    ("executors_obey_the_highest_epoch", (*SEEDED, started(epoch_seen=3))),
    ("the_removed_stay_out", (*BEGUN, abandoned())),
    ("only_the_lost_are_restored", (*LOST, REQUESTED, BEGINS)),
    ("it_ends_well", (run_ended(),)),
    ("it_ends_well", (run_ended(AUTOMATIC, restore=FAILED),)),
    ("it_ends_well", (run_ended(RESTORE_FROM, make.record(restore=FAILED), "bootstrapping"),)),
)
"""More passing traces, as (oracle, trace)."""

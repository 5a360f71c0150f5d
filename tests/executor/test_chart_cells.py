"""Each event in each phase of the executor's chart is handled, ignored or raises IllegalEvent."""

from collections.abc import Iterator
from itertools import product

import pytest
from attrs import evolve

from etcdmesos.errors import IllegalEvent
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import (
    CancelWork,
    Prepare,
    ProbeMember,
    PutBack,
    ReadLog,
    RemoveKept,
    RestoreSeed,
    RunCopy,
    SaveSnapshot,
    SearchLog,
    SendBackup,
    SendMessage,
    SendUpdate,
    SignalEtcd,
    StartEtcd,
    StopBackup,
    Subscribe,
    WriteExtended,
)
from etcdmesos.executor.crashes import MEMBER_REMOVED_MESSAGE
from etcdmesos.executor.model import LogEnd, Model
from etcdmesos.protocol.orders import (
    CancelBackup,
    CheckLog,
    DescribeCertificates,
    DescribeCopy,
    SavedSnapshot,
    encode,
)
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.triggers import event_name
from tests.executor.backups import NAME, UPLOAD_TARGET, backup
from tests.executor.phases import WORLD_BY_PHASE
from tests.executor.reseeds import (
    TOOL,
    discard,
    extend,
    hold,
    measure,
    release,
    seed,
    snapshot,
)
from tests.executor.world import CONTROLLER, EXPIRY_READ, TASK, World, health, launch_event

DEFINITION = CONTROLLER.chart.definition
EVENTS = [name for name in DEFINITION.events if name not in DEFINITION.automatic]


SAVED = SavedSnapshot(sha256="aa", size=1, revision=1, applied_index=1, path="reseed/2/s.db")
SAMPLE_COMMANDS: tuple[Command, ...] = (
    SaveSnapshot(generation=2, client_url="http://127.0.0.11:31001", path="p"),
    ReadLog(data_directory="d"),
    RunCopy(
        generation=2, data_directory="d", copy_directory="c", name="n", applied_index=1, path="p"
    ),
    RestoreSeed(
        generation=2,
        tool=TOOL,
        snapshot="s",
        sha256="aa",
        data_directory="d",
        aside="a",
        name="n",
        peer_url="http://127.0.0.11:31000",
        token="t",
        bump_revision=0,
    ),
    PutBack(data_directory="d", aside="a", failed="f", remove=()),
    RemoveKept(paths=("p",)),
    WriteExtended(order=extend(), snapshot=SAVED, path="p"),
    CancelWork(),
    SendMessage(data=b"{}"),
    SendBackup(name=NAME, client_url="u", way=UPLOAD_TARGET, seconds=1.0, idle_seconds=1.0),
    StopBackup(name=NAME),
    SearchLog(data_directory="d"),
)


def sample_orders(world: World) -> list[bytes]:
    """Return encoded orders of the current, an earlier and a later reseed attempt."""
    current = [snapshot(), hold(), measure(), extend(), release()]
    current += [seed(world, sha256="aa")] if world.reports else []
    later = [hold(3), hold(3, in_force=2), release(3), release(3, in_force=2), snapshot(3)]
    backups = (backup(), backup("another"), CancelBackup(task_id=TASK, epoch=4, name=NAME))
    others = (CheckLog(task_id=TASK, epoch=4), discard(0), discard(9), discard(9, in_force=9))
    current.append(DescribeCertificates(task_id=TASK, epoch=1, renew=True))
    current.append(DescribeCopy(task_id=TASK, epoch=1))
    return [
        encode(order) for order in (*backups, *others, *current, *later, hold(1), hold(9, epoch=1))
    ]


def sample_events(name: str, world: World) -> Iterator[Event]:
    """Yield events called `name` that differ in the fields that the chart's conditions read."""
    model: Model = world.model
    run = model.etcd.run
    commands: list[Command] = [
        *SAMPLE_COMMANDS,
        Prepare(data_directory="d", host="h", ports=(1,), room_bytes=1),
        StartEtcd(run=run, arguments=()),
        SignalEtcd(run=run, signal=15),
        ProbeMember(run=run, client_url="http://127.0.0.11:31001"),
        ProbeMember(run=run + 1, client_url="http://127.0.0.11:31001"),
        Subscribe(tasks=(), updates=()),
        *(SendUpdate(update=update) for update in model.updates),
    ]
    by_name: dict[str, list[Event]] = {
        "timer_fired": [ev.TimerFired()],
        "subscribed": [ev.Subscribed()],
        "disconnected": [ev.Disconnected(reason="gone")],
        "task_launched": [
            launch_event(),
            launch_event(task_id="another"),
            ev.TaskLaunched(task_id=TASK, data=b"{", task_info="{}"),
        ],
        "kill_asked": [
            ev.KillAsked(task_id=TASK, grace_seconds=None),
            ev.KillAsked(task_id=TASK, grace_seconds=0.0),
            ev.KillAsked(task_id="another", grace_seconds=1.0),
        ],
        "shutdown_asked": [ev.ShutdownAsked(by="SIGTERM")],
        "update_acknowledged": [
            ev.UpdateAcknowledged(task_id=TASK, uuid="00"),
            *(ev.UpdateAcknowledged(task_id=u.task_id, uuid=u.uuid) for u in model.updates),
        ],
        "update_refused": [
            ev.UpdateRefused(uuid=update.uuid, reason="the agent answered 400")
            for update in model.updates
        ],
        "message_received": [
            ev.MessageReceived(data=data)
            for data in (b"", b"[]", b'{"epoch": 99}', *sample_orders(world))
        ],
        "expiry_read": [EXPIRY_READ],
        "key_made": [ev.KeyMade(public_key="k", key_file="f")],
        "etcd_prepared": [ev.EtcdPrepared(version="3.5.30")],
        "data_missing": [ev.DataMissing(reason="there is none")],
        "etcd_started": [ev.EtcdStarted(run=run, pid=7)],
        "etcd_exited": [
            ev.EtcdExited(run=run, wait_status=status, log_tail=log)
            for status, log in ((0, ""), (-9, ""), (0, f'{{"error":"{MEMBER_REMOVED_MESSAGE}"}}'))
        ],
        "member_probed": [
            ev.MemberProbed(run=number, health=result)
            for number in (run, run + 1)
            for result in (health(), health(leader=""), health(learner=True))
        ],
        "snapshot_saved": [
            ev.SnapshotSaved(generation=number, of_copy=of_copy, snapshot=SAVED)
            for number in (1, 2)
            for of_copy in (False, True)
        ],
        "snapshot_extended": [ev.SnapshotExtended(snapshot=SAVED)],
        "kept_removed": [ev.KeptRemoved(paths=("aside/etcd-1-1",))],
        "log_measured": [ev.LogMeasured(run=run + 1, first_indexes=(0,))],
        "log_searched": [ev.LogSearched(obstacle=blocker) for blocker in ("", "entry 4")],
        "copy_read": [ev.CopyRead(), ev.CopyRead(cluster_id="c1", revision=7)],
        "log_read": [ev.LogRead(end=LogEnd(commit_index=7))],
        "seed_restored": [ev.SeedRestored(generation=2)],
        "backup_moved": [ev.BackupMoved(name=NAME, sent=1, size=2)],
        "backup_sent": [
            ev.BackupSent(name=name, size=2, sha256="", tags=(), revision=1, term=1)
            for name in (NAME, "another")
        ],
        "save_failed": [ev.SaveFailed(reason="disk full", conflict=False)],
        "command_done": [ev.CommandDone(command=command) for command in commands],
        "command_failed": [ev.CommandFailed(command=command, reason="no") for command in commands],
        "command_unknown": [
            ev.CommandUnknown(command=command, reason="cut") for command in commands
        ],
    }
    yield from by_name[name]


@pytest.mark.parametrize(("phase", "name"), list(product(DEFINITION.states, EVENTS)))
def test_every_event_in_every_phase_is_handled_unless_the_statechart_forbids_it(
    phase: str, name: str
) -> None:
    """A legal step ends in a known phase, and its wake-up time, if any, is in the future.

    `sample_events` yields variants of the event `name`.  In a final phase, they change nothing.
    """
    world = WORLD_BY_PHASE[phase]()
    model = world.model
    assert model.phase == phase
    impossible = any(e.trigger == name and phase in e.source for e in DEFINITION.impossible)
    for event in sample_events(name, world):
        assert event_name(type(event)) == name
        if impossible:
            with pytest.raises(IllegalEvent):
                CONTROLLER.step(model, event, world.now)
            continue
        step = CONTROLLER.step(model, event, world.now + 0.01)
        assert step.model.phase in DEFINITION.states
        assert step.wake_at is None or step.wake_at > world.now + 0.01
        if phase in DEFINITION.final:
            assert evolve(step.model, log_message="", save_at=None) == evolve(model, log_message="")


def test_the_test_setups_cover_every_executor_phase() -> None:
    """The test of every event in every phase needs a setup for each state of the statechart."""
    assert set(WORLD_BY_PHASE) == set(DEFINITION.states)

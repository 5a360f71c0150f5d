"""The entries that a step adds to the log and to /events: each change once, in one line."""

from collections.abc import Callable, Iterable
from string import ascii_lowercase

import pytest
from attrs import evolve

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import Defragment, ProbeMember, Teardown
from etcdmesos.cluster.state.model import Model, PendingKill
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import ChangeKind, MembershipChange, Record, Step
from etcdmesos.cluster.state.reseed import CompletedReseed, Reseed, ReseedStage
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.cluster.status.history import history_of
from etcdmesos.cluster.status.verdict import verdict, verdict_history
from etcdmesos.cluster.status.why import why
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.statemachine.step import Step as ControllerStep
from tests.cluster import make
from tests.cluster.stage import Stage

START = make.CONTROLLER.start(make.settings())


def entries_for(event: e.Event, before: Model = START) -> list[tuple[HistoryKind, str, bool]]:
    step = make.CONTROLLER.step(before, event, 1.0)
    return [
        (entry.kind, entry.text, entry.warning) for entry in history_of(event, before, step, 1.0)
    ]


def entries_for_change(before: Record, after: Record) -> list[str]:
    step: ControllerStep[Model, Record] = ControllerStep(model=evolve(START, record=after))
    model = evolve(START, record=before)
    return [entry.text for entry in history_of(e.TimerFired(), model, step, 1.0)]


def test_a_repeated_task_state_is_logged_once() -> None:
    """Reconciliation repeats what is known every few minutes."""
    starts = e.TaskUpdated(status=make.status("etcd-1-1", TaskState.STARTING))
    assert entries_for(starts) == [(HistoryKind.TASK, "etcd-1-1 is TASK_STARTING", False)]
    after = make.CONTROLLER.step(START, starts, 1.0).model
    assert entries_for(starts, after) == []


@pytest.mark.parametrize("state", [TaskState.GONE, TaskState.UNREACHABLE])
def test_reconciled_states_of_former_members_are_not_logged(state: TaskState) -> None:
    """The task is not in the record, so it is logged only while the scheduler is killing it.

    Former members' tasks are reconciled four times a minute while their volumes remain.
    """
    answer = e.TaskUpdated(status=make.status("etcd-1-1", state))
    assert entries_for(answer) == []
    stray = evolve(
        START, pending_kills={"etcd-1-1": PendingKill(agent_id="a", executor_id="etcd-1-1")}
    )
    assert entries_for(answer, stray) == [(HistoryKind.TASK, f"etcd-1-1 is {state.value}", False)]


def test_an_unexpected_task_failure_is_a_one_line_warning() -> None:
    """An entry is (kind, text, is a warning).

    A task that is not in the record causes no warning.
    """
    before = evolve(START, record=make.record(make.member(1, "a")))
    failed = make.status("etcd-1-1", TaskState.FAILED, message="exited\nwith status 1", uuid="u1")
    line = "etcd-1-1 is TASK_FAILED: exited with status 1"
    assert entries_for(e.TaskUpdated(status=failed), before)[0] == (HistoryKind.TASK, line, True)
    assert entries_for(e.TaskUpdated(status=failed)) == [(HistoryKind.TASK, line, False)]


def test_a_change_of_health_is_logged_although_the_task_state_is_the_same() -> None:
    """The cluster can lose its leader while every task keeps running."""
    before = evolve(START, record=make.record(make.member(1, "a")))
    healthy = e.TaskUpdated(status=make.status("etcd-1-1", TaskState.RUNNING, healthy=True))
    after = make.CONTROLLER.step(before, healthy, 1.0).model
    unhealthy = e.TaskUpdated(status=make.status("etcd-1-1", TaskState.RUNNING, healthy=False))
    assert entries_for(unhealthy, after) == [
        (HistoryKind.TASK, "etcd-1-1 is TASK_RUNNING, unhealthy", True)
    ]


def test_scheduler_elections_master_disconnects_and_unreadable_state_are_logged() -> None:
    lost = entries_for(e.Disconnected(reason="the master went silent"))
    assert lost == [(HistoryKind.MASTER, "disconnected: the master went silent", True)]
    other = entries_for(e.LeaderSeen(holder="node-2"))
    assert other == [(HistoryKind.LEADERSHIP, "leader seen: node-2", True)]
    damaged = entries_for(e.RecordUnavailable(reason="damaged", unreadable=True))
    assert damaged == [(HistoryKind.RECORD, "record unavailable: damaged", True)]


def test_failed_commands_are_logged_except_for_probes() -> None:
    """Probes fail every second while a member is down; its findings say so."""
    probe = ProbeMember(member="etcd-1", client_url="http://10.0.0.1:31001")
    assert entries_for(e.CommandFailed(command=probe, reason="refused")) == []
    unknown = entries_for(e.CommandUnknown(command=Teardown(), reason="no answer"))
    assert unknown == [(HistoryKind.FAILURE, "Teardown has an unknown result: no answer", True)]


def test_the_start_and_end_of_a_members_removal_are_logged() -> None:
    member = make.member(1, "a")
    removal = MembershipChange(kind=ChangeKind.REMOVE, member=member.name, id="a1", generation=1)
    before = evolve(START.record, members=(member,))
    removing = evolve(before, members=(evolve(member, step=Step.REMOVING),), change=removal)
    removed = evolve(removing, change=None)
    assert entries_for_change(before, removing) == [
        "etcd-1 is being removed",
        "removing etcd-1 from the cluster",
    ]
    assert entries_for_change(removing, removed) == ["removed etcd-1 from the cluster"]
    assert entries_for_change(removed, removed) == []


def test_a_change_of_cluster_phase_is_logged_with_its_reason() -> None:
    after = evolve(START, phase="lost")
    step: ControllerStep[Model, Record] = ControllerStep(model=after)
    [entry] = history_of(e.TimerFired(), START, step, 1.0)
    assert entry.kind is HistoryKind.PHASE
    assert entry.text == f"recovering -> lost: {why(after, 1.0)}"


def test_an_outage_is_logged_once_even_if_the_cluster_phase_does_not_change() -> None:
    """The cluster is already degraded by one silent member when it loses its quorum."""
    stage = Stage()
    stage.play("given healthy\netcd etcd-1 etcd-2\ntick 10")
    before = stage.model
    stage.play("etcd etcd-2 leader=none progress=lost\ntick 20")
    assert stage.model.phase == before.phase
    (lost,) = verdict_history(before, stage.model, stage.now)
    assert (lost.about["state"], lost.about["serving"], lost.warning) == ("down", False, True)
    assert list(verdict_history(stage.model, stage.model, stage.now)) == []


@pytest.mark.parametrize(
    ("size", "first_to_respond"),
    [(4, ("etcd-1", "etcd-2")), (2, ("etcd-2",))],
    ids=["two of four", "one of two"],
)
def test_disagreement_during_a_leader_change_is_not_an_outage(
    size: int, first_to_respond: tuple[str, ...]
) -> None:
    """Half of the members report the new leader, and the others have not responded yet.

    It becomes an outage only when writes fail too.
    """
    stage = Stage()
    stage.play(f"given healthy size={size}")
    for name in first_to_respond:
        stage.play(f"probed {name} leader=etcd-2 term=9")
    assert stage.model is not None
    assert not assess(stage.model, stage.now).serving
    assert verdict(stage.model, stage.now)["state"] == "healthy"
    assert "not_serving" not in stage.lines[-1]
    stage.play(f"etcd {' '.join(f'etcd-{n + 1}' for n in range(size))} progress=lost\ntick 15")
    assert verdict(stage.model, stage.now)["state"] == "down"


def test_a_new_leader_is_logged_once() -> None:
    """A lagging member that still reports the previous leader causes no further entry."""
    record = make.record(make.member(1, "a"), make.member(2, "b"))
    model = evolve(START, record=record)

    def probe(model: Model, member: str, leader: str, term: int) -> tuple[Model, list[str]]:
        health = make.health(member, leader, term=term, cluster_id=record.cluster_id)
        after = evolve(
            model, member_views={**model.member_views, member: MemberView(latest=health)}
        )
        entries = history_of(e.TimerFired(), model, ControllerStep(model=after), 1.0)
        return after, [entry.text for entry in entries]

    model, entries = probe(model, "etcd-1", "etcd-1", 2)
    assert entries == ["etcd-1 is the leader in term 2"]
    model, entries = probe(model, "etcd-2", "etcd-2", 3)
    assert entries == ["etcd-2 is the leader in term 3 (was etcd-1)"]
    assert probe(model, "etcd-1", "etcd-1", 2)[1] == []
    assert probe(model, "etcd-1", "etcd-2", 3)[1] == []


def test_a_reseed_logs_each_stage_and_the_writes_that_may_be_missing() -> None:
    record = make.record(make.member(1, "a"), make.member(2, "b"))
    lost = evolve(record, quorum_lost_at=1.0)
    measuring = Reseed(
        generation=2, stage=ReseedStage.MEASURING, began=2.0, why="the dead leave none"
    )
    assert entries_for_change(record, lost) == ["quorum is lost"]
    begun = evolve(lost, reseed=measuring)
    assert entries_for_change(lost, begun) == [
        "generation 2: measuring, because the dead leave none"
    ]
    seeding = evolve(
        measuring, stage=ReseedStage.SEEDING, seed="etcd-1", failures={"etcd-2": "is deaf"}
    )
    later = evolve(lost, reseed=seeding)
    assert entries_for_change(begun, later) == [
        "generation 2: seeding from etcd-1",
        "etcd-2 is deaf",
    ]
    completed = CompletedReseed(
        generation=2,
        at=make.UNIX_START + 3.0,
        why="the dead leave none",
        member="etcd-1",
        revision=70,
        bump=0,
        highest_revision=71,
        proven_stopped=False,
        by_operator=False,
        former_data_locations=(),
    )
    assert entries_for_change(later, evolve(later, reseed=None, quorum_lost_at=0.0)) == [
        "quorum is back"
    ]
    (history,) = entries_for_change(later, evolve(record, reseeds=(completed,)))
    assert history == (
        "2026-11-18T11:06:43Z: reseeded from etcd-1 because the dead leave none.  The highest "
        "revision seen was 71.  Writes after revision 70 may be missing.  A second cluster may "
        "have served until its members were stopped."
    )
    assert entries_for_change(begun, begun) == []


def stored_entries(events: Iterable[e.Event]) -> list[tuple[str, int]]:
    """Return the text and the count of each entry that `events` leave in the history."""
    log = EventLog()
    for event in events:
        for entry in history_of(event, START, ControllerStep(model=START), 1.0):
            log.add(entry, 1.0)
    return [(entry.event.text, entry.count) for entry in log.after(0)]


def defrag_failure(error: str, member: str = "etcd-1") -> e.Event:
    command = Defragment(client_url="http://a:2379", member=member, revision=1)
    return e.CommandFailed(command=command, reason=error)


@pytest.mark.parametrize(
    "failure",
    [
        defrag_failure,
        lambda error: e.Disconnected(reason=error),
        lambda error: e.RecordUnavailable(reason=error, unreadable=False),
    ],
)
@pytest.mark.parametrize(
    ("errors", "counts"),
    [
        ([f"denied: .7.seg.{name}.tmp" for name in ("0a1b2c3d", "deadbeef", "f0000000")], [3]),
        ([f"port {n}: {cause}" for n in range(9) for cause in ("refused", "timeout")], [9, 9]),
        ([f"request {letter} failed" for letter in ascii_lowercase], [1, 1, 1, 23]),
    ],
)
def test_a_failure_is_counted_although_its_text_varies(
    failure: Callable[[str], e.Event], errors: list[str], counts: list[int]
) -> None:
    """`counts` has the number of repeats in each entry of the history.

    Texts that differ only in numbers or random names are one cause.  The first three causes get an
    entry each, and all others share a fourth.
    """
    entries = stored_entries(map(failure, errors))
    assert [count for _, count in entries] == counts
    assert entries[-1][0].endswith(errors[-1])


def test_failures_of_different_members_stay_apart() -> None:
    """Each of ten members fails twice, and gets its own entry with the count 2."""
    names = [f"{prefix}-{number}" for prefix in ("etcd", "adopted") for number in range(5)]
    entries = stored_entries(defrag_failure("timeout", name) for name in 2 * names)
    assert entries == [(f"Defragment failed for {name}: timeout", 2) for name in names]

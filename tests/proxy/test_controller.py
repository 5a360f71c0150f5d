"""Tests of when the proxy's controller starts, restarts and stops its front."""

from __future__ import annotations

import signal
from collections.abc import Iterator

import pytest
from attrs import evolve
from hypothesis import strategies as st
from hypothesis.stateful import invariant, precondition, rule

from etcdmesos.daemons.proxy.step_log import log_step
from etcdmesos.locator.choice import Cluster
from etcdmesos.proxy import model as w
from etcdmesos.proxy.controller import Controller
from etcdmesos.proxy.model import Front, FrontKind, Model, Settings
from etcdmesos.proxy.routing import Condition
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event, Exit, TimerFired
from etcdmesos.statemachine.testing import faulty_world
from tests.locator.make import ID, OTHER_ID, cluster, listed, listing

FOLLOWS = Front(
    kind=FrontKind.GRPC_PROXY, syncs_members=True, listen="127.0.0.1:1", advertise="127.0.0.1:1"
)
STAYS = evolve(FOLLOWS, syncs_members=False)
CONTROLLER = Controller()


class Stage:
    """Drives the proxy's controller with events, in virtual time."""

    def __init__(self, front: Front) -> None:
        self.model = Model(settings=Settings(front=front))
        self.now = 0.0
        self.wake_at: float | None = 0.0

    def hear(self, event: Event, after: float = 0.0) -> tuple[Command, ...]:
        self.now += after
        taken = CONTROLLER.step(self.model, event, self.now)
        self.model, self.wake_at = taken.model, taken.wake_at
        return taken.commands

    def found(self, *numbers: int, cluster_id: str = ID, after: float = 0.0) -> tuple[Command, ...]:
        return self.hear(w.ClusterFound(cluster=cluster(*numbers, cluster_id=cluster_id)), after)


def starts(commands: tuple[Command, ...]) -> Iterator[w.StartFront]:
    return (c for c in commands if isinstance(c, w.StartFront))


def signals(commands: tuple[Command, ...]) -> list[int]:
    return [c.signal for c in commands if isinstance(c, w.SignalFront)]


def serving(front: Front) -> Stage:
    """Return a Stage whose front is running for members 1, 2 and 3."""
    stage = Stage(front)
    stage.hear(TimerFired())
    assert len(list(starts(stage.found(1, 2, 3)))) == 1
    stage.hear(w.FrontStarted(run=1, pid=7))
    return stage


def exited(run: int, status: int = 0) -> Event:
    return w.FrontExited(run=run, wait_status=status, said="bye")


def test_no_proxy_process_is_started_until_a_cluster_is_found() -> None:
    stage = Stage(FOLLOWS)
    assert stage.hear(TimerFired()) == (w.FindCluster(),)
    assert stage.hear(w.ClusterNotFound(why="no framework", outdated=False)) == ()
    assert stage.model.lookup_failure == "no framework"
    assert stage.wake_at == stage.now + 0.5
    assert stage.hear(TimerFired(), 0.5) == (w.FindCluster(),)


def test_a_proxy_process_with_auto_sync_keeps_running_while_members_change_one_by_one() -> None:
    stage = serving(FOLLOWS)
    for numbers in ((2, 3), (2, 3, 4), (3, 4, 5), (4, 5, 6)):
        assert signals(stage.found(*numbers)) == []


def test_a_proxy_process_with_auto_sync_is_restarted_if_all_members_change_at_once() -> None:
    """None of the members that it could sync from is left."""
    assert signals(serving(FOLLOWS).found(4, 5, 6)) == [signal.SIGTERM]


def test_the_gateway_replaces_grpc_proxy_when_authentication_is_enabled() -> None:
    """grpc-proxy would merge watches.  Once auth is disabled, it returns at the next restart."""
    stage = serving(evolve(FOLLOWS, kind_with_auth=FrontKind.GATEWAY))
    with_users = w.ClusterFound(cluster=evolve(cluster(1, 2, 3), has_users=True))
    assert signals(stage.hear(with_users)) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(1, -15)))
    assert start.arguments[0] == "gateway"
    assert signals(stage.found(1, 2, 3)) == []
    assert signals(stage.found(1, 2, 3, 4)) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(2, -15)))
    assert start.arguments[0] == "grpc-proxy"


def test_an_explicit_grpc_proxy_logs_a_warning_when_auth_is_enabled(
    caplog: pytest.LogCaptureFixture,
) -> None:
    before = evolve(serving(FOLLOWS).model, phase="serving")
    with_users = w.ClusterFound(cluster=evolve(cluster(1, 2, 3), has_users=True))
    log_step(with_users, before, CONTROLLER.step(before, with_users, 1.0))
    assert "watches on the same key will stop receiving" in caplog.text


def test_each_lookup_failure_is_logged_once_until_the_cluster_is_found(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Two reasons may alternate for days."""
    caplog.set_level("INFO")
    stage = Stage(FOLLOWS)

    def lacks(why: str) -> None:
        for event in (w.ClusterNotFound(why=why, outdated=False), TimerFired()):
            before = stage.model
            log_step(event, before, CONTROLLER.step(before, event, stage.now))
            stage.hear(event)

    for _ in range(3):
        lacks("cut off")
        lacks("expired")
    assert [record.why for record in caplog.records] == ["cut off", "expired"]
    stage.found(1, 2, 3)
    lacks("cut off")
    assert len(caplog.records) == 3


def test_with_auth_enabled_a_member_change_restarts_even_an_auto_syncing_proxy_process() -> None:
    """The front is denied the member list.  Enabling authentication alone causes no restart."""
    stage, before, after = serving(FOLLOWS), cluster(1, 2, 3), cluster(2, 3, 4)
    assert signals(stage.hear(w.ClusterFound(cluster=evolve(before, has_users=True)))) == []
    moved = w.ClusterFound(cluster=evolve(after, has_users=True))
    assert signals(stage.hear(moved)) == [signal.SIGTERM]


def test_auto_sync_is_off_while_a_member_advertises_a_loopback_url() -> None:
    """The front would connect to its own machine."""
    stage = serving(FOLLOWS)
    for numbers in ((1, 2, 3), (1, 2, 3, 4)):
        elsewhere = evolve(cluster(*numbers), as_listed=False)
        assert signals(stage.hear(w.ClusterFound(cluster=elsewhere))) == [signal.SIGTERM]
        [start] = starts(stage.hear(exited(stage.model.runs, -15)))
        assert not any(option.startswith(w.AUTO_SYNC) for option in start.arguments)
        assert signals(stage.hear(w.ClusterFound(cluster=elsewhere))) == []
    assert signals(stage.found(1, 2, 3)) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(stage.model.runs, -15)))
    assert f"{w.AUTO_SYNC}=1s" in start.arguments


def test_the_gateway_replaces_the_v2_proxy_while_a_member_has_a_loopback_url() -> None:
    """The v2 proxy always syncs, so it would connect to its own machine."""
    stage = serving(evolve(FOLLOWS, kind=FrontKind.V2_PROXY))
    elsewhere = w.ClusterFound(cluster=evolve(cluster(1, 2, 3), as_listed=False))
    assert signals(stage.hear(elsewhere)) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(1, -15)))
    assert start.arguments[0] == "gateway"
    assert signals(stage.hear(elsewhere)) == []
    assert signals(stage.found(1, 2)) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(2, -15)))
    assert start.arguments[0] == "--proxy=on"


@pytest.mark.parametrize("numbers", [(2, 3), (1, 2, 3, 4), (2, 3, 4)])
def test_a_proxy_process_without_auto_sync_is_restarted_on_every_member_change(
    numbers: tuple[int, ...],
) -> None:
    """A removal counts too.  The next front starts as soon as the address is free."""
    stage = serving(STAYS)
    assert signals(stage.found(1, 2, 3)) == []
    assert signals(stage.found(*numbers)) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(1, -15)))
    assert start.run == 2
    assert f"--endpoints={','.join(cluster(*numbers).endpoints)}" in start.arguments


@pytest.mark.parametrize("front", [FOLLOWS, STAYS])
def test_a_new_cluster_id_restarts_the_proxy_process(front: Front) -> None:
    """The endpoints may be the same, because a seed keeps its member's address."""
    stage = serving(front)
    assert signals(stage.found(1, 2, 3, cluster_id=OTHER_ID)) == [signal.SIGTERM]


def test_the_proxy_process_of_a_replaced_cluster_is_stopped_until_the_new_one_is_found() -> None:
    stage = serving(FOLLOWS)
    gone = w.ClusterNotFound(why="another cluster answers", outdated=True)
    assert signals(stage.hear(gone)) == [signal.SIGTERM]
    assert list(starts(stage.hear(exited(1, -15)))) == []
    assert len(list(starts(stage.found(1, cluster_id=OTHER_ID)))) == 1


def test_the_proxy_process_keeps_running_while_its_cluster_cannot_be_found() -> None:
    """The scheduler, the master or the quorum may be down only briefly."""
    stage = serving(STAYS)
    assert signals(stage.hear(w.ClusterNotFound(why="no quorum", outdated=False))) == []


def test_a_crashing_proxy_process_is_restarted_with_capped_backoff() -> None:
    stage, pauses = serving(STAYS), []
    for run in range(1, 12):
        assert list(starts(stage.hear(exited(run, 1)))) == []
        began = stage.now
        stage.found(1, 2, 3)
        assert stage.model.start_at is not None
        [start] = starts(stage.hear(TimerFired(), stage.model.start_at - stage.now))
        assert start.run == run + 1
        pauses.append(stage.now - began)
    assert pauses[:3] == [0.5, 1.0, 2.0]
    assert pauses[-1] == 15.0


def test_a_proxy_process_that_crashes_after_a_long_run_is_restarted_at_once() -> None:
    stage = serving(STAYS)
    stage.now += 100
    assert len(list(starts(stage.hear(exited(1, -9))))) == 1


def fail_check(stage: Stage) -> list[int]:
    """Make the next front check fail, and return the signals that the controller sends."""
    stage.hear(TimerFired(), 2.0)
    assert stage.model.running is not None
    assert stage.model.under_way(w.CheckFront)
    return signals(stage.hear(w.FrontChecked(run=1, well=False)))


def test_the_proxy_process_is_restarted_after_three_failed_checks_if_the_cluster_is_up() -> None:
    """A single failure may be caused by an election."""
    stage, sent = serving(FOLLOWS), []
    for _ in range(3):
        stage.found(1, 2, 3, after=0.1)
        sent.append(fail_check(stage))
    assert sent == [[], [], [signal.SIGTERM]]


def test_a_failing_proxy_process_is_retried_with_another_endpoint_format() -> None:
    """Only trying shows whether members accept TLS.  A proxy may get its certificate first."""
    stage, given = serving(FOLLOWS), []
    for _ in range(2):
        for _ in range(3):
            stage.found(1, 2, 3, after=0.1)
            stage.hear(TimerFired(), 2.0)
            stage.hear(w.FrontChecked(run=stage.model.runs, well=False))
        [start] = starts(stage.hear(exited(stage.model.runs, -15)))
        given += [option for option in start.arguments if option.startswith("--endpoints=")]
    found = cluster(1, 2, 3)
    assert given == [
        f"--endpoints={','.join(urls)}" for urls in (found.client_urls, found.endpoints)
    ]


def test_a_plaintext_proxy_process_is_restarted_once_a_member_requires_tls() -> None:
    """By the time one member requires TLS, all the others accept it."""
    stage = serving(FOLLOWS)
    stage.model = evolve(
        stage.model, by_scheme=True, running=evolve(stage.model.running, by_scheme=True)
    )
    assert signals(stage.found(1, 2, 3)) == []
    secure = listed(4, client_urls=("https://10.0.0.4:31001",))
    found = Cluster.of(listing(listed(2), listed(3), secure))
    assert signals(stage.hear(w.ClusterFound(cluster=found))) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(1, -15)))
    assert f"--endpoints={','.join(found.endpoints)}" in start.arguments
    assert signals(stage.hear(w.ClusterFound(cluster=found))) == []


def test_failed_checks_during_a_cluster_outage_do_not_restart_the_proxy_process() -> None:
    """After the outage, the front gets time to reconnect."""
    stage = serving(FOLLOWS)
    for _ in range(5):
        stage.hear(w.ClusterNotFound(why="no quorum", outdated=False), 0.1)
        assert fail_check(stage) == []
    stage.found(1, 2, 3, after=0.1)
    assert [fail_check(stage), fail_check(stage), fail_check(stage)] == [[], [], []]
    stage.found(1, 2, 3, after=0.1)
    assert fail_check(stage) == []
    stage.hear(w.ClusterNotFound(why="no quorum", outdated=False), 0.1)
    assert fail_check(stage) == []
    stage.found(1, 2, 3, after=0.1)
    assert fail_check(stage) == []


def test_the_proxy_forwards_a_stop_signal_to_its_child_process_and_waits_for_it() -> None:
    """A front that ignores it is killed."""
    stage = serving(FOLLOWS)
    assert signals(stage.hear(w.StopAsked(signal=signal.SIGINT))) == [signal.SIGINT]
    assert stage.wake_at == stage.now + 3.0
    assert signals(stage.hear(w.StopAsked(signal=signal.SIGTERM), 1.0)) == []
    assert signals(stage.hear(TimerFired(), 2.0)) == [signal.SIGKILL]
    assert stage.hear(exited(1, -9)) == (Exit(status=0),)


def test_without_a_child_process_the_proxy_exits_at_once_on_sigterm() -> None:
    """It does not wait for a lookup that is in progress."""
    stage = Stage(FOLLOWS)
    stage.hear(TimerFired())
    assert stage.hear(w.StopAsked(signal=signal.SIGTERM)) == (Exit(status=0),)


def test_a_late_health_check_result_for_an_earlier_proxy_process_is_ignored() -> None:
    stage = serving(STAYS)
    stage.hear(TimerFired(), 2.0)
    stage.found(4)
    stage.hear(exited(1, -15))
    before = stage.model.running
    stage.hear(w.FrontChecked(run=1, well=False))
    assert stage.model.running == before


CLUSTERS = st.builds(
    lambda numbers, cluster_id: cluster(*numbers, cluster_id=cluster_id),
    st.lists(st.integers(1, 5), min_size=1, max_size=3, unique=True),
    st.sampled_from([ID, ID, OTHER_ID]),
)
LOOKS = st.one_of(
    st.builds(w.ClusterFound, cluster=CLUSTERS),
    st.builds(w.ClusterNotFound, why=st.just("why"), outdated=st.booleans()),
)


class AnyOrder(
    faulty_world(
        CONTROLLER,
        lambda _record, _now: Model(settings=Settings(front=FOLLOWS)),
        settled=lambda model: model.phase == "serving",
    )
):
    """At most one front runs, only for the current cluster, and the proxy never gets stuck."""

    never_lost = CONTROLLER.commands
    alive = 0
    """The run number of the running front, or 0.  The front dies with the proxy."""
    look: Event = w.ClusterFound(cluster=cluster(1))
    """The result of the next cluster lookup."""

    def begin(self):
        self.alive = 0
        super().begin()

    def answer(self, command):
        match command:
            case w.FindCluster():
                return [self.look]
            case w.CheckMember(endpoint=endpoint):
                return [w.MemberChecked(endpoint=endpoint, condition=Condition.SERVING)]
            case w.CheckFront(run=run):
                return [w.FrontChecked(run=run, well=run == self.alive)]
            case w.StartFront(run=run):
                assert not self.alive, "a second front"
                self.alive = run
                return [w.FrontStarted(run=run, pid=7)]
            case w.SignalFront(run=run) if run != self.alive:
                return [CommandFailed(command=command, reason="no front runs, or not yet")]
        return [CommandDone(command=command), *self.ended()]

    def ended(self):
        run, self.alive = self.alive, 0
        yield w.FrontExited(run=run, wait_status=1, said="bye")

    @rule(look=LOOKS)
    def the_cluster_moves(self, look):
        self.look = look
        if w.FindCluster() in self.under_way:
            self.end(w.FindCluster(), "done")

    @precondition(lambda self: self.alive)
    @rule()
    def the_front_ends(self):
        for event in self.ended():
            self.hear(event)

    @rule()
    def it_is_told_to_stop(self):
        self.hear(w.StopAsked(signal=15))

    def recover(self):
        self.look = w.ClusterFound(cluster=cluster(1))

    @invariant()
    def the_front_stands_before_what_counts(self):
        model = self.loop.model
        if model.phase == "serving":
            assert model.running.cluster == model.cluster


TestAnyOrder = AnyOrder.TestCase

"""What the proxy runs and when, whatever it hears and in whatever order."""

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
    """A proxy and the time it lives in."""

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
    """One whose front stands before members 1, 2 and 3."""
    stage = Stage(front)
    stage.hear(TimerFired())
    assert len(list(starts(stage.found(1, 2, 3)))) == 1
    stage.hear(w.FrontStarted(run=1, pid=7))
    return stage


def exited(run: int, status: int = 0) -> Event:
    return w.FrontExited(run=run, wait_status=status, said="bye")


def test_nothing_is_started_before_there_is_a_cluster() -> None:
    """And what is waited for is told."""
    stage = Stage(FOLLOWS)
    assert stage.hear(TimerFired()) == (w.FindCluster(),)
    assert stage.hear(w.ClusterNotFound(why="no framework", outdated=False)) == ()
    assert stage.model.lookup_failure == "no framework"
    assert stage.wake_at == stage.now + 0.5
    assert stage.hear(TimerFired(), 0.5) == (w.FindCluster(),)


def test_a_front_that_follows_stays_while_members_move() -> None:
    """One after the other, until none is left of those it was started for."""
    stage = serving(FOLLOWS)
    for numbers in ((2, 3), (2, 3, 4), (3, 4, 5), (4, 5, 6)):
        assert signals(stage.found(*numbers)) == []


def test_a_front_that_follows_cannot_follow_everybody_at_once() -> None:
    """Nobody whom it knew is left to be asked."""
    assert signals(serving(FOLLOWS).found(4, 5, 6)) == [signal.SIGTERM]


def test_watches_are_not_merged_where_etcd_has_users() -> None:
    """Another front takes the place of one that would, and stays when users are switched off."""
    stage = serving(evolve(FOLLOWS, kind_with_auth=FrontKind.GATEWAY))
    with_users = w.ClusterFound(cluster=evolve(cluster(1, 2, 3), has_users=True))
    assert signals(stage.hear(with_users)) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(1, -15)))
    assert start.arguments[0] == "gateway"
    assert signals(stage.found(1, 2, 3)) == []
    assert signals(stage.found(1, 2, 3, 4)) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(2, -15)))
    assert start.arguments[0] == "grpc-proxy"


def test_who_insists_on_a_front_that_merges_watches_is_warned(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """With -front=grpc-proxy, once users are switched on."""
    before = evolve(serving(FOLLOWS).model, phase="serving")
    with_users = w.ClusterFound(cluster=evolve(cluster(1, 2, 3), has_users=True))
    log_step(with_users, before, CONTROLLER.step(before, with_users, 1.0))
    assert "watches on the same key will stop receiving" in caplog.text


def test_what_is_waited_for_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    """Until the cluster is found: two reasons may take turns for days."""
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


def test_a_front_that_follows_is_told_no_members_where_etcd_has_users() -> None:
    """So it is another one after each move; switching users on moves nobody."""
    stage, before, after = serving(FOLLOWS), cluster(1, 2, 3), cluster(2, 3, 4)
    assert signals(stage.hear(w.ClusterFound(cluster=evolve(before, has_users=True)))) == []
    moved = w.ClusterFound(cluster=evolve(after, has_users=True))
    assert signals(stage.hear(moved)) == [signal.SIGTERM]


def test_a_front_asks_no_members_that_would_send_it_to_its_own_machine() -> None:
    """Once one joins that does, and until it is gone."""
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


def test_a_front_that_can_only_follow_gives_way_to_one_that_does_not() -> None:
    """Before members that would send it to its own machine; and is back once those are gone."""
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
def test_a_front_that_does_not_follow_is_another_one_after_each_move(
    numbers: tuple[int, ...],
) -> None:
    """Also without those that are gone; the next one starts as soon as the address is free."""
    stage = serving(STAYS)
    assert signals(stage.found(1, 2, 3)) == []
    assert signals(stage.found(*numbers)) == [signal.SIGTERM]
    [start] = starts(stage.hear(exited(1, -15)))
    assert start.run == 2
    assert f"--endpoints={','.join(cluster(*numbers).endpoints)}" in start.arguments


@pytest.mark.parametrize("front", [FOLLOWS, STAYS])
def test_another_cluster_has_another_front(front: Front) -> None:
    """Even at the very same endpoints: a seed lives where its member lived."""
    stage = serving(front)
    assert signals(stage.found(1, 2, 3, cluster_id=OTHER_ID)) == [signal.SIGTERM]


def test_no_front_stands_before_a_cluster_that_counts_no_more() -> None:
    """It goes, and none comes until another cluster is found."""
    stage = serving(FOLLOWS)
    gone = w.ClusterNotFound(why="another cluster answers", outdated=True)
    assert signals(stage.hear(gone)) == [signal.SIGTERM]
    assert list(starts(stage.hear(exited(1, -15)))) == []
    assert len(list(starts(stage.found(1, cluster_id=OTHER_ID)))) == 1


def test_a_front_stays_while_its_cluster_cannot_be_found() -> None:
    """Scheduler, master and quorum may be gone for a while: the front does what can be done."""
    stage = serving(STAYS)
    assert signals(stage.hear(w.ClusterNotFound(why="no quorum", outdated=False))) == []


def test_a_front_that_ends_by_itself_is_started_again_ever_more_slowly() -> None:
    """At once it would be a busy loop; the pause has an end."""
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


def test_a_front_that_ran_well_is_started_again_at_once() -> None:
    """It died of something that came later."""
    stage = serving(STAYS)
    stage.now += 100
    assert len(list(starts(stage.hear(exited(1, -9))))) == 1


def fail_check(stage: Stage) -> list[int]:
    """The next check comes and fails; returns the signals that this leads to."""
    stage.hear(TimerFired(), 2.0)
    assert stage.model.running is not None
    assert stage.model.under_way(w.CheckFront)
    return signals(stage.hear(w.FrontChecked(run=1, well=False)))


def test_a_front_that_answers_nothing_while_the_cluster_does_is_another_one() -> None:
    """Not at the first time, which an election may be the cause of."""
    stage, sent = serving(FOLLOWS), []
    for _ in range(3):
        stage.found(1, 2, 3, after=0.1)
        sent.append(fail_check(stage))
    assert sent == [[], [], [signal.SIGTERM]]


def test_the_front_after_a_bad_one_speaks_to_members_the_other_way() -> None:
    """Whether they take TLS is seen by trying: a proxy may have its certificate before they do."""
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


def test_a_front_without_tls_is_another_one_once_members_want_it() -> None:
    """With the first that takes nothing else: the others take it, too."""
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


def test_a_cluster_that_does_not_answer_makes_no_front_bad() -> None:
    """Nor does one that answers again, before the front had its time to notice."""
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


def test_a_signal_is_passed_on_and_its_end_waited_for() -> None:
    """A front that ignores it is killed."""
    stage = serving(FOLLOWS)
    assert signals(stage.hear(w.StopAsked(signal=signal.SIGINT))) == [signal.SIGINT]
    assert stage.wake_at == stage.now + 3.0
    assert signals(stage.hear(w.StopAsked(signal=signal.SIGTERM), 1.0)) == []
    assert signals(stage.hear(TimerFired(), 2.0)) == [signal.SIGKILL]
    assert stage.hear(exited(1, -9)) == (Exit(status=0),)


def test_without_a_front_the_end_comes_at_once() -> None:
    """Also while it is being looked for."""
    stage = Stage(FOLLOWS)
    stage.hear(TimerFired())
    assert stage.hear(w.StopAsked(signal=signal.SIGTERM)) == (Exit(status=0),)


def test_an_answer_of_an_earlier_front_changes_nothing() -> None:
    """It may come late."""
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
    """Whatever happens: one front at a time, only before a cluster that counts, and never stuck."""

    never_lost = CONTROLLER.commands
    alive = 0
    """The run of the front that lives; it dies with the proxy."""
    look: Event = w.ClusterFound(cluster=cluster(1))
    """What a look comes to."""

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

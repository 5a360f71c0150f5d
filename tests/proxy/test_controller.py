"""Tests of when the proxy's controller starts, restarts and stops its front."""

import signal
from collections.abc import Iterator

import pytest
from attrs import evolve
from hypothesis import strategies as st
from hypothesis.stateful import invariant, precondition, rule

from etcdmesos.daemons.proxy.step_log import log_step
from etcdmesos.locator.choice import Cluster
from etcdmesos.proxy import model as w
from etcdmesos.proxy.model import Front, FrontKind, Model, Settings
from etcdmesos.proxy.routing import Condition
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event, Exit, TimerFired
from etcdmesos.statemachine.testing import faulty_world
from tests.locator.make import ID, OTHER_ID, cluster, listed, listing
from tests.proxy.driver import CONTROLLER, STATIC_FRONT, SYNCING_FRONT, ProxyDriver


def start_commands(commands: tuple[Command, ...]) -> Iterator[w.StartFront]:
    return (c for c in commands if isinstance(c, w.StartFront))


def sent_signals(commands: tuple[Command, ...]) -> list[int]:
    return [c.signal for c in commands if isinstance(c, w.SignalFront)]


def serving_driver(front: Front) -> ProxyDriver:
    """Return a driver whose front is running for members 1, 2 and 3."""
    driver = ProxyDriver(front)
    driver.send_event(TimerFired())
    assert len(list(start_commands(driver.find_cluster(1, 2, 3)))) == 1
    driver.send_event(w.FrontStarted(run=1, pid=7))
    return driver


def front_exited(run: int, status: int = 0) -> Event:
    return w.FrontExited(run=run, wait_status=status, said="bye")


def test_no_proxy_process_is_started_until_a_cluster_is_found() -> None:
    """The front is the etcd process that clients connect to.  `send_event` returns the commands."""
    driver = ProxyDriver(SYNCING_FRONT)
    assert driver.send_event(TimerFired()) == (w.FindCluster(),)
    assert driver.send_event(w.ClusterNotFound(why="no framework", outdated=False)) == ()
    assert driver.model.lookup_failure == "no framework"
    assert driver.wake_at == driver.now + 0.5  # the retry interval of a failed lookup
    assert driver.send_event(TimerFired(), 0.5) == (w.FindCluster(),)


def test_a_proxy_process_with_auto_sync_keeps_running_while_members_change_one_by_one() -> None:
    """The front starts with members 1 to 3, and each lookup shares a member with the previous one.

    The front can therefore learn the new list itself, and gets no signal to stop.
    """
    driver = serving_driver(SYNCING_FRONT)
    for numbers in ((2, 3), (2, 3, 4), (3, 4, 5), (4, 5, 6)):
        assert sent_signals(driver.find_cluster(*numbers)) == []


def test_a_proxy_process_with_auto_sync_is_restarted_if_all_members_change_at_once() -> None:
    """The front runs for members 1 to 3, so none of the members that it could sync from is left."""
    assert sent_signals(serving_driver(SYNCING_FRONT).find_cluster(4, 5, 6)) == [signal.SIGTERM]


def test_an_explicit_grpc_proxy_logs_a_warning_when_auth_is_enabled(
    caplog: pytest.LogCaptureFixture,
) -> None:
    before = evolve(serving_driver(SYNCING_FRONT).model, phase="serving")
    with_users = w.ClusterFound(cluster=evolve(cluster(1, 2, 3), has_users=True))
    log_step(with_users, before, CONTROLLER.step(before, with_users, 1.0))
    assert "watches on the same key will stop receiving" in caplog.text


def test_each_lookup_failure_is_logged_once_until_the_cluster_is_found(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Two reasons may alternate for days."""
    caplog.set_level("INFO")
    driver = ProxyDriver(SYNCING_FRONT)

    def fail_lookup(why: str) -> None:
        for event in (w.ClusterNotFound(why=why, outdated=False), TimerFired()):
            before = driver.model
            log_step(event, before, CONTROLLER.step(before, event, driver.now))
            driver.send_event(event)

    for _ in range(3):
        fail_lookup("cut off")
        fail_lookup("expired")
    assert [record.why for record in caplog.records] == ["cut off", "expired"]
    driver.find_cluster(1, 2, 3)
    fail_lookup("cut off")
    assert len(caplog.records) == 3  # "cut off" is logged again


def test_with_auth_enabled_a_member_change_restarts_even_an_auto_syncing_proxy_process() -> None:
    """The front is denied the member list.  Enabling authentication alone causes no restart."""
    driver, before, after = serving_driver(SYNCING_FRONT), cluster(1, 2, 3), cluster(2, 3, 4)
    assert (
        sent_signals(driver.send_event(w.ClusterFound(cluster=evolve(before, has_users=True))))
        == []
    )
    moved = w.ClusterFound(cluster=evolve(after, has_users=True))
    assert sent_signals(driver.send_event(moved)) == [signal.SIGTERM]


def test_auto_sync_is_off_while_a_member_advertises_a_loopback_url() -> None:
    """With auto-sync, the front would use the loopback URL and connect to its own machine.

    `as_listed=False` marks a cluster in which such a URL was replaced.  The first round restarts
    the front to turn sync off, and the second because a member has joined.
    """
    driver = serving_driver(SYNCING_FRONT)
    for numbers in ((1, 2, 3), (1, 2, 3, 4)):
        with_loopback = evolve(cluster(*numbers), as_listed=False)
        assert sent_signals(driver.send_event(w.ClusterFound(cluster=with_loopback))) == [
            signal.SIGTERM
        ]
        [start] = start_commands(driver.send_event(front_exited(driver.model.runs, -15)))
        assert not any(option.startswith(w.AUTO_SYNC) for option in start.arguments)
        assert sent_signals(driver.send_event(w.ClusterFound(cluster=with_loopback))) == []
    # The loopback URL is gone, so the next front syncs again.
    assert sent_signals(driver.find_cluster(1, 2, 3)) == [signal.SIGTERM]
    [start] = start_commands(driver.send_event(front_exited(driver.model.runs, -15)))
    assert f"{w.AUTO_SYNC}=1s" in start.arguments


def test_the_gateway_replaces_the_v2_proxy_while_a_member_has_a_loopback_url() -> None:
    """The v2 proxy always syncs, so it would connect to its own machine.

    `as_listed=False` marks a cluster in which a loopback URL was replaced.
    """
    driver = serving_driver(evolve(SYNCING_FRONT, kind=FrontKind.V2_PROXY))
    with_loopback = w.ClusterFound(cluster=evolve(cluster(1, 2, 3), as_listed=False))
    assert sent_signals(driver.send_event(with_loopback)) == [signal.SIGTERM]
    [start] = start_commands(driver.send_event(front_exited(1, -15)))
    assert start.arguments[0] == "gateway"
    assert sent_signals(driver.send_event(with_loopback)) == []
    assert sent_signals(driver.find_cluster(1, 2)) == [signal.SIGTERM]  # no loopback URL is left
    [start] = start_commands(driver.send_event(front_exited(2, -15)))
    assert start.arguments[0] == "--proxy=on"  # the v2 proxy


@pytest.mark.parametrize("numbers", [(2, 3), (1, 2, 3, 4), (2, 3, 4)])
def test_a_proxy_process_without_auto_sync_is_restarted_on_every_member_change(
    numbers: tuple[int, ...],
) -> None:
    """The front runs for members 1 to 3, and `numbers` are the members of the next lookup.

    A removal counts too.  The next front starts as soon as the first has exited.
    """
    driver = serving_driver(STATIC_FRONT)
    assert sent_signals(driver.find_cluster(1, 2, 3)) == []
    assert sent_signals(driver.find_cluster(*numbers)) == [signal.SIGTERM]
    [start] = start_commands(driver.send_event(front_exited(1, -15)))
    assert start.run == 2
    assert f"--endpoints={','.join(cluster(*numbers).endpoints)}" in start.arguments


@pytest.mark.parametrize("front", [SYNCING_FRONT, STATIC_FRONT])
def test_a_new_cluster_id_restarts_the_proxy_process(front: Front) -> None:
    """The endpoints may be the same, because a seed keeps its member's address."""
    driver = serving_driver(front)
    assert sent_signals(driver.find_cluster(1, 2, 3, cluster_id=OTHER_ID)) == [signal.SIGTERM]


def test_the_proxy_process_of_a_replaced_cluster_is_stopped_until_the_new_one_is_found() -> None:
    """`outdated` forbids using the last cluster, so no front starts after the exit."""
    driver = serving_driver(SYNCING_FRONT)
    outdated = w.ClusterNotFound(why="another cluster answers", outdated=True)
    assert sent_signals(driver.send_event(outdated)) == [signal.SIGTERM]
    assert list(start_commands(driver.send_event(front_exited(1, -15)))) == []
    assert len(list(start_commands(driver.find_cluster(1, cluster_id=OTHER_ID)))) == 1


def test_the_proxy_process_keeps_running_while_its_cluster_cannot_be_found() -> None:
    """The scheduler, the master or the quorum may be down only briefly."""
    driver = serving_driver(STATIC_FRONT)
    assert sent_signals(driver.send_event(w.ClusterNotFound(why="no quorum", outdated=False))) == []


def test_a_crashing_proxy_process_is_restarted_with_capped_backoff() -> None:
    """Each front exits with status 1 right after its start.

    The delay doubles from 0.5 s to 15 s.
    """
    driver, pauses = serving_driver(STATIC_FRONT), []
    for run in range(1, 12):
        assert list(start_commands(driver.send_event(front_exited(run, 1)))) == []
        began = driver.now
        driver.find_cluster(1, 2, 3)
        assert driver.model.start_at is not None
        [start] = start_commands(
            driver.send_event(TimerFired(), driver.model.start_at - driver.now)
        )
        assert start.run == run + 1
        pauses.append(driver.now - began)
    assert pauses[:3] == [0.5, 1.0, 2.0]
    assert pauses[-1] == 15.0


def test_a_proxy_process_that_crashes_after_a_long_run_is_restarted_at_once() -> None:
    """A front that has run for 60 s counts as stable, so its exit (by signal 9) causes no delay."""
    driver = serving_driver(STATIC_FRONT)
    driver.now += 100
    assert len(list(start_commands(driver.send_event(front_exited(1, -9))))) == 1


def fail_check(driver: ProxyDriver) -> list[int]:
    """Make the next front check fail, and return the signals that the controller sends."""
    driver.send_event(TimerFired(), 2.0)
    assert driver.model.running is not None
    assert driver.model.under_way(w.CheckFront)
    return sent_signals(driver.send_event(w.FrontChecked(run=1, well=False)))


def test_the_proxy_process_is_restarted_after_three_failed_checks_if_the_cluster_is_up() -> None:
    """A single failure may be caused by an election.

    Each round has a successful lookup and a failed check.  `fail_check` returns the signals sent.
    """
    driver, sent = serving_driver(SYNCING_FRONT), []
    for _ in range(3):
        driver.find_cluster(1, 2, 3, after=0.1)
        sent.append(fail_check(driver))
    assert sent == [[], [], [signal.SIGTERM]]


def test_a_failing_proxy_process_is_retried_with_another_endpoint_format() -> None:
    """Each time that three checks fail, the next front gets the other format: URLs or host:port.

    With a certificate, host:port means TLS, and only trying shows whether the members accept it.
    """
    driver, endpoint_options = serving_driver(SYNCING_FRONT), []
    for _ in range(2):
        for _ in range(3):
            driver.find_cluster(1, 2, 3, after=0.1)
            driver.send_event(TimerFired(), 2.0)
            driver.send_event(w.FrontChecked(run=driver.model.runs, well=False))
        [start] = start_commands(driver.send_event(front_exited(driver.model.runs, -15)))
        endpoint_options += [
            option for option in start.arguments if option.startswith("--endpoints=")
        ]
    expected = cluster(1, 2, 3)
    assert endpoint_options == [
        f"--endpoints={','.join(urls)}" for urls in (expected.client_urls, expected.endpoints)
    ]


def test_a_plaintext_proxy_process_is_restarted_once_a_member_requires_tls() -> None:
    """`by_scheme` marks a front that was given http:// URLs, and so connects without TLS.

    By the time one member requires TLS, all the others accept it, so the next front gets host:port.
    """
    driver = serving_driver(SYNCING_FRONT)
    driver.model = evolve(
        driver.model, by_scheme=True, running=evolve(driver.model.running, by_scheme=True)
    )
    assert sent_signals(driver.find_cluster(1, 2, 3)) == []
    secure = listed(4, client_urls=("https://10.0.0.4:31001",))
    with_tls = Cluster.of(listing(listed(2), listed(3), secure))
    assert sent_signals(driver.send_event(w.ClusterFound(cluster=with_tls))) == [signal.SIGTERM]
    [start] = start_commands(driver.send_event(front_exited(1, -15)))
    assert f"--endpoints={','.join(with_tls.endpoints)}" in start.arguments
    assert sent_signals(driver.send_event(w.ClusterFound(cluster=with_tls))) == []


def test_failed_checks_during_a_cluster_outage_do_not_restart_the_proxy_process() -> None:
    """Three failed checks in a row restart the front, but each needs a successful lookup before it.

    A failed lookup resets the count.  `fail_check` fails one check, and returns the signals sent.
    """
    driver = serving_driver(SYNCING_FRONT)
    for _ in range(5):
        driver.send_event(w.ClusterNotFound(why="no quorum", outdated=False), 0.1)
        assert fail_check(driver) == []
    # Only the first of these three checks follows a lookup, so only one counts.
    driver.find_cluster(1, 2, 3, after=0.1)
    assert [fail_check(driver), fail_check(driver), fail_check(driver)] == [[], [], []]
    # This makes two, and then another outage resets the count.
    driver.find_cluster(1, 2, 3, after=0.1)
    assert fail_check(driver) == []
    driver.send_event(w.ClusterNotFound(why="no quorum", outdated=False), 0.1)
    assert fail_check(driver) == []
    driver.find_cluster(1, 2, 3, after=0.1)
    assert fail_check(driver) == []


def test_the_proxy_forwards_a_stop_signal_to_its_child_process_and_waits_for_it() -> None:
    """A front that ignores the signal is killed after 3 s, and a second signal changes nothing.

    The second argument of `send_event` is the seconds that pass before the event.
    """
    driver = serving_driver(SYNCING_FRONT)
    assert sent_signals(driver.send_event(w.StopAsked(signal=signal.SIGINT))) == [signal.SIGINT]
    assert driver.wake_at == driver.now + 3.0
    assert sent_signals(driver.send_event(w.StopAsked(signal=signal.SIGTERM), 1.0)) == []
    assert sent_signals(driver.send_event(TimerFired(), 2.0)) == [signal.SIGKILL]
    assert driver.send_event(front_exited(1, -9)) == (Exit(status=0),)


def test_without_a_child_process_the_proxy_exits_at_once_on_sigterm() -> None:
    """The proxy does not wait for a lookup that is in progress."""
    driver = ProxyDriver(SYNCING_FRONT)
    driver.send_event(TimerFired())
    assert driver.send_event(w.StopAsked(signal=signal.SIGTERM)) == (Exit(status=0),)


def test_a_late_health_check_result_for_an_earlier_proxy_process_is_ignored() -> None:
    driver = serving_driver(STATIC_FRONT)
    driver.send_event(TimerFired(), 2.0)  # a check of run 1 begins
    driver.find_cluster(4)  # the members have moved, so run 1 is stopped
    driver.send_event(front_exited(1, -15))  # run 2 starts
    before = driver.model.running
    driver.send_event(w.FrontChecked(run=1, well=False))
    assert driver.model.running == before


CLUSTERS = st.builds(
    lambda numbers, cluster_id: cluster(*numbers, cluster_id=cluster_id),
    st.lists(st.integers(1, 5), min_size=1, max_size=3, unique=True),
    st.sampled_from([ID, ID, OTHER_ID]),
)
LOOKUP_RESULTS = st.one_of(
    st.builds(w.ClusterFound, cluster=CLUSTERS),
    st.builds(w.ClusterNotFound, why=st.just("why"), outdated=st.booleans()),
)


class AnyOrder(
    faulty_world(
        CONTROLLER,
        lambda _record, _now: Model(settings=Settings(front=SYNCING_FRONT)),
        settled=lambda model: model.phase == "serving",
    )
):
    """At most one front runs, only for the current cluster, and the proxy never gets stuck."""

    never_lost = CONTROLLER.commands
    running_run = 0
    """The run number of the running front, or 0.  The front dies with the proxy."""
    lookup_result: Event = w.ClusterFound(cluster=cluster(1))
    """The result of the next cluster lookup."""

    def begin(self):
        self.running_run = 0
        super().begin()

    def answer(self, command):
        match command:
            case w.FindCluster():
                return [self.lookup_result]
            case w.CheckMember(endpoint=endpoint):
                return [w.MemberChecked(endpoint=endpoint, condition=Condition.SERVING)]
            case w.CheckFront(run=run):
                return [w.FrontChecked(run=run, well=run == self.running_run)]
            case w.StartFront(run=run):
                assert not self.running_run, "a second front"
                self.running_run = run
                return [w.FrontStarted(run=run, pid=7)]
            case w.SignalFront(run=run) if run != self.running_run:
                return [CommandFailed(command=command, reason="no front runs, or not yet")]
        return [CommandDone(command=command), *self.exit_front()]

    def exit_front(self):
        run, self.running_run = self.running_run, 0
        yield w.FrontExited(run=run, wait_status=1, said="bye")

    @rule(lookup_result=LOOKUP_RESULTS)
    def the_lookup_result_changes(self, lookup_result):
        self.lookup_result = lookup_result
        if w.FindCluster() in self.under_way:
            self.end(w.FindCluster(), "done")

    @precondition(lambda self: self.running_run)
    @rule()
    def the_front_exits(self):
        for event in self.exit_front():
            self.hear(event)

    @rule()
    def the_proxy_gets_sigterm(self):
        self.hear(w.StopAsked(signal=15))

    def recover(self):
        self.lookup_result = w.ClusterFound(cluster=cluster(1))

    @invariant()
    def the_front_serves_the_current_cluster(self):
        model = self.loop.model
        if model.phase == "serving":
            assert model.running.cluster == model.cluster


TestAnyOrder = AnyOrder.TestCase

"""Every oracle accepts a trace that keeps its invariant and refuses one that breaks it."""

import pytest
from attrs import evolve, frozen

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.availability import Availability, State
from etcdmesos.cluster.state.record import ChangeKind, Leftover, MembershipChange
from etcdmesos.cluster.state.record import Step as MemberStep
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.oracles import registered
from etcdmesos.statemachine.step import Step
from tests.cluster.backed_up import catalogue
from tests.simulation.oracles import (
    backed_up,
    change_logs,
    copies,
    corruptions,
    gray_failures,
    leaderships,
    make,
    on_volumes,
    operations,
    outsiders,
    proxies,
    reconfigurations,
    replaced_records,
    reseedings,
    restorings,
)

DEAD = TaskStatus(task_id="etcd-1-1", state=TaskState.FAILED, agent_id="agent-1")
KILL = c.Kill(task_id="etcd-1-1", agent_id="agent-1")
ACKNOWLEDGE = c.Acknowledge(status=make.updated("etcd-1-1", TaskState.FAILED, "u").status)
REMOVING = evolve(
    make.THREE, members=tuple(evolve(m, step=MemberStep.REMOVING) for m in make.THREE.members)
)
JOINING = evolve(
    make.THREE, members=tuple(evolve(m, step=MemberStep.JOINING) for m in make.THREE.members)
)
ACCOUNTED = (
    make.subscribed(),
    make.state_read(),
    *(make.task_reported(f"etcd-{n}-1") for n in (1, 2, 3)),
)
SERVING = (*(make.probed(f"etcd-{n}") for n in (1, 2, 3)), make.progressed())


ENDED = f.EtcdEnded(executor="etcd-1-1")


LEFT_BEHIND = evolve(
    make.SERVED,
    leftovers=(
        Leftover(
            member=make.member(4),
            cluster_id="c0",
            generation=1,
            shared_revision=1,
            since=0.0,
            keep_until=9.0,
        ),
    ),
)
KEPT_TASK = make.settled(LEFT_BEHIND, alive=frozenset({"etcd-4-1"}))


@frozen
class Case:
    """A trace that keeps an oracle's invariant, and a trace that breaks it."""

    passing: tuple[f.Fact, ...]
    failing: tuple[f.Fact, ...]
    expected: str
    """A part of the violation's message for the failing trace."""
    settings: Settings = make.SETTINGS


CASES = {
    "names_are_used_once": Case(
        passing=(make.stored(make.THREE), make.stored(evolve(make.THREE, epoch=2))),
        failing=(
            make.stored(make.THREE),
            make.stored(make.record(make.member(1, generation=2), generation=2, next_member=4)),
        ),
        expected="etcd-1 of generation 1 is used again",
    ),
    "data_belongs_to_one_member": Case(
        passing=(make.etcd_started(1), make.etcd_started(1), make.etcd_started(2)),
        failing=(make.etcd_started(1), make.etcd_started(2, directory="agent-1:/s/data/etcd-1")),
        expected="starts on the data of etcd-1",
    ),
    "members_keep_their_data": Case(
        passing=(make.etcd_started(1), ENDED, make.etcd_started(1, cluster_id="c1")),
        failing=(make.etcd_started(1), ENDED, make.etcd_started(1, executor="etcd-1-2")),
        expected="etcd-1 had data, but starts without any",
    ),
    "one_etcd_per_member": Case(
        passing=(make.etcd_started(1), ENDED, make.etcd_started(1, executor="etcd-1-2")),
        failing=(make.etcd_started(1), make.etcd_started(1, executor="etcd-1-2")),
        expected="both run etcd-1",
    ),
    "removed_members_stay_away": Case(
        passing=(make.etcd_started(1),),
        failing=(make.etcd_started(1), make.etcd_started(1, removed=True)),
        expected="is started again",
    ),
    "one_change_at_a_time": Case(
        passing=(make.stored(make.THREE), make.stored(_change := make.record(make.member(1)))),
        failing=(
            make.stored(
                evolve(
                    _change, change=MembershipChange(kind=ChangeKind.ADD, member="a", generation=1)
                )
            ),
            make.stored(
                evolve(
                    _change,
                    change=MembershipChange(kind=ChangeKind.REMOVE, member="b", generation=1),
                )
            ),
        ),
        expected="remove of b begins during add of a",
    ),
    "members_are_few_and_apart": Case(
        passing=(make.stored(make.THREE),),
        failing=(make.stored(make.record(make.member(1, "agent-1"), make.member(2, "agent-1"))),),
        expected="two members are on one agent: agent-1, agent-1",
    ),
    "members_are_where_they_may_be": Case(
        passing=(
            make.offered("o1", agent="agent-1", zone="z"),
            make.stored(make.record(make.member(1, zone="z"))),
        ),
        failing=(
            make.offered("o1", agent="agent-1", hostname="forbidden"),
            make.stored(make.record(make.member(1))),
        ),
        expected="etcd-1 on forbidden breaks hostname:UNLIKE:forbidden",
    ),
    "launches_stay_within_the_size": Case(
        passing=(make.stored(make.LAUNCHING), make.sent(make.launch())),
        failing=(
            make.stored(make.LAUNCHING),
            make.sent(make.launch()),
            make.sent(make.launch(make.record(make.member(4)))),
        ),
        expected="4 tasks may run",
    ),
    "etcds_are_apart": Case(
        passing=(make.stored(make.THREE), make.etcd_started(1), make.etcd_started(2)),
        failing=(
            make.stored(make.THREE),
            make.etcd_started(1),
            make.etcd_started(2, directory="agent-1:/s/data/etcd-2"),
        ),
        expected="both run an etcd on agent-1",
    ),
    "launches_are_on_record": Case(
        passing=(make.stored(make.LAUNCHING), make.sent(make.launch())),
        failing=(make.sent(make.launch()), make.stored(make.LAUNCHING)),
        expected="etcd-1-1 is launched, but is not in the saved record",
    ),
    "kills_are_on_record": Case(
        passing=(make.stored(REMOVING), make.sent(KILL)),
        failing=(make.stored(make.THREE), make.sent(KILL)),
        expected="etcd-1-1 is killed while the record lists etcd-1 as voter",
    ),
    "epochs_have_one_holder": Case(
        passing=(make.stored(make.THREE), make.stored(evolve(make.THREE, epoch=2), process=2)),
        failing=(make.stored(make.THREE), make.stored(make.THREE, process=2)),
        expected="share the epoch 1",
    ),
    "subscribes_after_takeover": Case(
        passing=(make.stored(make.THREE), make.sent(c.Subscribe(framework_id=""))),
        failing=(make.stored(make.THREE), make.sent(c.Subscribe(framework_id=""), process=2)),
        expected="the scheduler subscribes before it has saved its own epoch",
    ),
    "executors_obey_the_highest_epoch": Case(
        passing=(make.etcd_started(1, epoch=2, epoch_seen=2),),
        failing=(make.etcd_started(1, epoch=1, epoch_seen=2),),
        expected="etcd-1-1 accepts epoch 1 after it has seen 2",
    ),
    "the_deposed_order_nothing": Case(
        passing=(
            make.command_received(epoch=1, recorded=False),
            make.command_received(epoch=2, recorded=True),
        ),
        failing=(make.command_received(epoch=1, recorded=True),),
        expected="etcd-1-1 accepts a command of epoch 1 after 2",
    ),
    "nothing_changes_without_links": Case(
        passing=(*ACCOUNTED, make.stepped(None, KILL)),
        failing=(*ACCOUNTED[:-1], make.stepped(None, KILL)),
        expected="Kill is sent before the reconciliation of etcd-3-1",
    ),
    "nothing_is_asked_at_the_end": Case(
        passing=(make.stepped(None, c.Exit(status=0)),),
        failing=(make.stepped(None, KILL, c.Exit(status=0)),),
        expected="the scheduler sends Kill, Exit as it exits",
    ),
    "the_paused_change_nothing": Case(
        passing=(make.stepped(None, KILL),),
        failing=(make.stepped(None, KILL, before=make.model(make.PAUSED)),),
        expected="Kill is sent while the scheduler is paused",
    ),
    "only_the_proven_dead_are_dead": Case(
        passing=(
            *(make.task_reported(f"etcd-{n}-1", TaskState.FAILED) for n in (1, 2, 3)),
            make.stepped(before=make.model(), after=make.model(phase="lost")),
        ),
        failing=(
            *(make.task_reported(f"etcd-{n}-1", TaskState.FAILED) for n in (1, 2)),
            make.task_reported("etcd-3-1", TaskState.UNKNOWN),
            make.stepped(before=make.model(), after=make.model(phase="lost")),
        ),
        expected="etcd-3 counts as lost, but etcd-3-1 was never reported dead",
    ),
    "served_is_for_ever": Case(
        passing=(make.stored(make.SERVED), make.stored(evolve(make.SERVED, epoch=2))),
        failing=(make.stored(make.SERVED), make.stored(evolve(make.SERVED, generation=2))),
        expected="generation 2 begins after 1 has served",
    ),
    "serving_is_noted": Case(
        passing=(evolve(SERVING[0], step=Step(model=make.model(make.SERVED))),),
        failing=(SERVING[0],),
        expected="does not say that the cluster has served",
    ),
    "nothing_grows_beside_written_data": Case(
        passing=(f.WriteAcknowledged(key="k", token="t1"), make.etcd_started(1)),
        failing=(f.WriteAcknowledged(key="k", token="t0"), make.etcd_started(1)),
        expected="but t0 has acknowledged k",
    ),
    "awaited_clusters_are_not_replaced": Case(
        passing=(make.etcd_started(1),),
        failing=(make.etcd_started(1, bootstraps=True),),
        expected="etcd-1 bootstraps an empty cluster instead of joining the adopted one",
        settings=evolve(make.OPTIONS, outsiders=3).settings(),
    ),
    "looks_around_before_a_bootstrap": Case(
        passing=(
            make.subscribed(),
            make.state_read(),
            make.stepped(None, make.launch(), before=make.model(make.record())),
        ),
        failing=(
            make.subscribed(),
            make.state_read(make.state_with_namesake("t")),
            make.stepped(None, make.launch(), before=make.model(make.record())),
        ),
        expected="a bootstrap starts although framework other has tasks",
    ),
    "only_the_hopeless_are_given_up": Case(
        passing=(
            make.task_reported("etcd-1-1", TaskState.STARTING),
            make.stepped(before=make.model(make.LAUNCHING), after=make.model(REMOVING)),
        ),
        failing=(
            make.task_reported("etcd-1-1", TaskState.STARTING),
            make.task_reported("etcd-2-1", TaskState.STARTING),
            make.stepped(before=make.model(JOINING), after=make.model(REMOVING)),
        ),
        expected="had started",
    ),
    "strays_are_ended": Case(
        passing=(
            make.stepped(
                make.updated("stray", TaskState.RUNNING), c.Kill(task_id="stray", agent_id="a")
            ),
            make.stepped(now=12.0),
        ),
        failing=(make.task_reported("stray"), make.stepped(now=12.0)),
        expected="stray is running and not in the record, but is not being killed",
    ),
    "no_stray_survives": Case(
        passing=(make.settled(),),
        failing=(make.settled(alive=frozenset({"stray"})),),
        expected="stray still runs",
    ),
    "former_members_are_stopped": Case(
        passing=(make.etcd_started(4), f.EtcdEnded(executor="etcd-4-1"), KEPT_TASK),
        failing=(make.etcd_started(4), KEPT_TASK),
        expected="etcd-4 is no longer a member, but its etcd still runs",
    ),
    "acknowledges_what_it_took_in": Case(
        passing=(
            make.stepped(
                make.updated("etcd-1-1", TaskState.FAILED, "u"),
                ACKNOWLEDGE,
                before=make.model(),
                after=make.model(tasks={"etcd-1-1": DEAD}),
            ),
        ),
        failing=(make.stepped(make.updated("etcd-1-1", TaskState.FAILED, "u"), ACKNOWLEDGE),),
        expected="TASK_FAILED of etcd-1-1 is acknowledged, but not processed",
    ),
    "updates_reach_their_agents": Case(
        passing=(make.settled(),),
        failing=(make.settled(unsaid=("etcd-1-1",)),),
        expected="never reached its agent",
    ),
    "offers_stand_when_used": Case(
        passing=(make.subscribed(), make.offered("o1"), make.stepped(None, make.launch())),
        failing=(
            make.subscribed(),
            make.offered("o1"),
            make.stepped(e.OfferRescinded(offer_id="o1")),
            make.stepped(None, make.launch()),
        ),
        expected="o1 was rescinded",
    ),
    "one_etcd_per_executor": Case(
        passing=(make.etcd_started(1), f.EtcdEnded(executor="etcd-1-1"), make.etcd_started(1)),
        failing=(make.etcd_started(1), make.etcd_started(1)),
        expected="a second etcd",
    ),
    "the_end_is_told_after_it": Case(
        passing=(
            make.etcd_started(1),
            f.EtcdEnded(executor="etcd-1-1"),
            _task_killed := f.UpdateSent(
                executor="etcd-1-1",
                task_id="etcd-1-1",
                state="TASK_KILLED",
                terminal=True,
                has_served=True,
            ),
        ),
        failing=(make.etcd_started(1), _task_killed),
        expected="etcd-1-1 reports TASK_KILLED while its etcd runs",
    ),
    "running_means_serving": Case(
        passing=(evolve(_task_killed, state="TASK_RUNNING", terminal=False),),
        failing=(evolve(_task_killed, state="TASK_RUNNING", terminal=False, has_served=False),),
        expected="an etcd that never served",
    ),
    "healthy_is_seen": Case(
        passing=(*SERVING, make.stepped(after=make.model(phase="healthy"), now=11.0)),
        failing=(*SERVING[1:], make.stepped(after=make.model(phase="healthy"), now=11.0)),
        expected="2 of 3 members were seen serving together",
    ),
    "serving_is_seen": Case(
        passing=(make.stepped(after=make.model(phase="recovering")),),
        failing=(
            make.stepped(
                after=evolve(
                    _serving_model := make.model(make.SERVED),
                    member_views={
                        m.name: evolve(
                            _serving_model.member_view(m.name),
                            latest=SERVING[0].event.health,  # type: ignore[attr-defined]
                            latest_at=10.0,
                        )
                        for m in make.THREE.members
                    },
                    write_probe=evolve(_serving_model.write_probe, committed_at=10.0),
                )
            ),
        ),
        expected="reported as serving",
    ),
    "it_says_why": Case(
        passing=(make.stepped(after=make.model(phase="recovering")),),
        failing=(),
        expected="",
    ),
    "leaders_hold_every_write": Case(
        passing=(
            _write := f.WriteAcknowledged(key="k", token="t1"),
            f.LeaderElected(token="t1", keys=frozenset({"k"})),
        ),
        failing=(_write, f.LeaderElected(token="t1", keys=frozenset())),
        expected="lacks k",
    ),
    "it_does_not_spin": Case(
        passing=(make.stepped(wake_at=10.1),),
        failing=(make.stepped(wake_at=10.0),),
        expected="a timer is set for 10.000, but the time is already 10.000",
    ),
    "it_ends_well": Case(
        passing=(make.settled(),),
        failing=(make.settled(phase="degraded"),),
        expected="still degraded, although no member is lost",
    ),
}
_TRACE_MODULES = (
    reconfigurations,
    leaderships,
    copies,
    corruptions,
    replaced_records,
    reseedings,
    backed_up,
    change_logs,
    restorings,
    on_volumes,
    operations,
    outsiders,
    proxies,
    gray_failures,
)
_IMPORTED_CASES = {name: case for module in _TRACE_MODULES for name, case in module.CASES.items()}
CASES |= {
    name: Case(passing=passing, failing=failing, expected=expected)
    for name, (passing, failing, expected) in _IMPORTED_CASES.items()
}
CAN_WRITE = f.HeadlineRead(
    headline=Availability(state=State.AT_RISK, commits=True),
    writable=True,
    lasted=17.0,
    can_probe=True,
)
CASES["the_headline_is_true"] = Case(
    passing=(CAN_WRITE, evolve(CAN_WRITE, writable=False, lasted=16.0)),
    failing=(evolve(CAN_WRITE, writable=False),),
    expected="says at_risk, and clients have been unable to write for 17 s",
)


def _bootstrap_beside(owner: str) -> tuple[f.Fact, ...]:
    """Return a trace that bootstraps although the target has a backup of the framework `owner`."""
    listing = catalogue(ages=(60.0,))
    listing = evolve(listing, backups=(evolve(listing.backups[0], framework=owner),))
    return (
        make.stepped(e.CatalogueRead(catalogue=listing)),
        make.stepped(None, make.launch(), before=make.model(make.record())),
    )


CASES["no_bootstrap_beside_backups"] = Case(
    passing=_bootstrap_beside("another"),
    failing=_bootstrap_beside(make.record().framework_name),
    expected="an empty cluster is bootstrapped beside backup",
)
CASES["backups_are_not_endless"] = Case(
    passing=change_logs.backups(0.0, 10.0, 20.0, 1900.0),
    failing=change_logs.backups(10.0, 20.0, 30.0, 40.0),
    expected="4 backups are taken within 30 s",
    settings=change_logs.LOGGED,
)


@pytest.mark.parametrize("name", [oracle.name for oracle in registered()])
def test_each_oracle_accepts_a_trace_that_keeps_its_invariant(name: str) -> None:
    """CASES must have a passing trace for every registered oracle.  "" means no violation."""
    assert make.violation_of(name, *CASES[name].passing, settings=CASES[name].settings) == ""


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if case.failing])
def test_each_oracle_rejects_a_trace_that_breaks_its_invariant(name: str) -> None:
    assert CASES[name].expected in make.violation_of(
        name, *CASES[name].failing, settings=CASES[name].settings
    )


@pytest.mark.parametrize("message", proxies.REFUSED)
def test_a_proxy_must_not_serve_a_former_cluster_or_one_from_a_failed_reseed(message: str) -> None:
    """In each trace, a proxy returns to a replaced cluster or serves one that is later abandoned.

    The trace's key is a part of the expected violation.
    """
    assert message in make.violation_of(proxies.OWN_CLUSTER, *proxies.REFUSED[message])


def test_recording_a_zone_that_the_agent_did_not_offer_is_a_violation() -> None:
    message = make.violation_of(
        "members_are_where_they_may_be",
        make.offered("o1", agent="agent-1", zone="z1"),
        make.stored(make.record(make.member(1, zone="z2"))),
    )
    assert message == "etcd-1 is recorded in /z2, but is in /z1"


@pytest.mark.parametrize(("name", "trace", "expected"), backed_up.REFUSED + restorings.REFUSED)
def test_invalid_backup_and_restore_traces_are_rejected(
    name: str, trace: tuple[f.Fact, ...], expected: str
) -> None:
    """The oracle `name` judges a list of events, and its violation must contain `expected`."""
    assert expected in make.violation_of(name, *trace)


@pytest.mark.parametrize(("name", "trace"), backed_up.ACCEPTED + restorings.ACCEPTED)
def test_valid_backup_and_restore_traces_are_accepted(name: str, trace: tuple[f.Fact, ...]) -> None:
    """The oracle `name` judges a list of events.  "" means that it found no violation."""
    assert make.violation_of(name, *trace) == ""


def test_oracle_rejects_a_scheduler_that_does_not_explain_why_it_is_waiting(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """No trace can make the real why() silent, so it is silenced here."""
    monkeypatch.setattr("etcdmesos.simulation.oracles.members.why", lambda *_: "")
    assert make.violation_of("it_says_why", make.stepped()) == "why() says ''"


def test_oracle_lets_any_scheduler_act_if_scheduler_leader_election_is_disabled() -> None:
    """The scheduler kills a task without having won an election.  "" means no violation."""
    alone = evolve(make.SETTINGS, elected=False)
    assert make.violation_of("only_the_leader_acts", make.stepped(None, KILL), settings=alone) == ""


def test_oracle_rejects_a_reseed_while_a_member_answers_probes_with_an_auth_error() -> None:
    """The scheduler saves the start of a reseed after etcd-3 has denied a probe.

    A member that denies a probe may still have a leader.
    """
    probe = c.ProbeMember(member="etcd-3", client_url="")
    refusal = e.CommandFailed(command=probe, reason="etcdserver: user name is empty")
    message = make.violation_of(
        "reseeds_only_when_quorum_is_gone",
        *reseedings.CONNECTED,
        make.stored(reseedings.SERVED),
        make.stepped(refusal),
        reseedings.stored_reseed(reseedings.MEASURING),
    )
    assert "etcd-3 is running and refused to say whether there is a leader" in message


@pytest.mark.parametrize(("now", "expected"), [(49.0, "was committed 39.0 s ago"), (51.0, "")])
def test_reseeding_soon_after_a_successful_write_is_a_violation(now: float, expected: str) -> None:
    """A write commits at 10 s, and a reseed begins at `now`.

    The write counts as recent for the probe interval or the reseed timeout, whichever is shorter:
    here 40 s.  "" means no violation.
    """
    settings = evolve(make.SETTINGS, probe_interval=60.0, reseed_timeout=40.0)
    message = make.violation_of(
        "reseeds_only_when_quorum_is_gone",
        *reseedings.CONNECTED,
        make.stored(reseedings.SERVED),
        make.progressed(at=10.0),
        make.stepped(now=now),
        reseedings.stored_reseed(reseedings.MEASURING),
        settings=settings,
    )
    assert expected in message
    assert expected or not message


@pytest.mark.parametrize(
    ("by_operator", "failed_at", "accepted"),
    [(True, 20.0, True), (True, 48.0, False), (True, 5.0, False), (False, 20.0, False)],
)
def test_a_manual_reseed_is_allowed_as_soon_as_writes_fail(
    by_operator: bool, failed_at: float, accepted: bool
) -> None:
    """A test write commits at 10 s, another fails at `failed_at`, and a reseed begins at 49 s.

    Only an operator may reseed so soon, and only if writes have failed since the commit for longer
    than a probe's timeout.
    """
    probe = c.ProbeProgress(member="etcd-3", client_url="")
    failure = make.stepped(e.CommandFailed(command=probe, reason="refused"), now=failed_at)
    verdict = make.violation_of(
        "reseeds_only_when_quorum_is_gone",
        *reseedings.CONNECTED,
        make.stored(reseedings.SERVED),
        *sorted([make.progressed(at=10.0), failure], key=lambda fact: fact.now),
        make.stepped(now=49.0),
        reseedings.stored_reseed(evolve(reseedings.MEASURING, by_operator=by_operator)),
        settings=evolve(make.SETTINGS, probe_interval=60.0),
    )
    assert not verdict if accepted else "was committed 39.0 s ago" in verdict


NOT_COMMITTING = "reported healthy, but no quorum was seen committing"


def test_the_health_invariant_ignores_reports_from_a_finished_reseed() -> None:
    """Two of three executors report that the reseed to generation 2 has stopped their etcds.

    "healthy" is then false in generation 1.  In generation 2 that reseed is over, so the reports
    are outdated.
    """
    for generation, expected in ((1, NOT_COMMITTING), (2, "")):
        model = make.model(evolve(make.SERVED, generation=generation), phase="healthy")
        held = [evolve(reseedings.reported(number), before=model) for number in (1, 2)]
        healthy = make.stepped(after=model, now=11.0)
        assert make.violation_of("healthy_is_seen", *SERVING, *held, healthy) == expected


@pytest.mark.parametrize(
    ("phase", "joined", "expected"),
    [
        ("lost", False, ""),
        ("lost", True, "lost with 1 of 1 members lost"),
        ("reconfiguring", False, "reconfiguring with 1 of 1 members lost"),
    ],
)
def test_a_learner_that_never_joined_does_not_count_as_a_surviving_member(
    phase: str, joined: bool, expected: str
) -> None:
    """The only voter is dead, and an external learner was added.

    If it never joined, it has no data, so "lost" is the only valid final phase.  If it joined,
    "lost" is wrong.  "" means no violation.
    """
    invited = outsiders.external_learner(2)
    record = evolve(make.SERVED, members=(make.member(1, sandbox="/s"), invited), target_size=1)
    final_state = make.settled(
        model=make.model(record, phase, tasks={DEAD.task_id: DEAD}),
        alive=frozenset(),
        lost_majority=True,
        never_joined=frozenset() if joined else frozenset({invited.name}),
    )
    assert make.violation_of("it_ends_well", final_state).partition(";")[0] == expected


@pytest.mark.parametrize("replaced", [True, False])
@pytest.mark.parametrize("outdated", [True, False])
def test_availability_may_be_unknown_only_while_scheduler_state_is_stale(
    replaced: bool, outdated: bool
) -> None:
    """The status says "unknown" although clients have been able to write for 17 s.

    The oracle accepts that only if a fault has replaced the record, and the record is outdated.
    """
    fault = [f.RecordReplaced(record=make.SERVED)] if replaced else []
    unknown = evolve(CAN_WRITE, headline=Availability(), record_outdated=outdated)
    assert (not make.violation_of("the_headline_is_true", *fault, unknown)) is (
        replaced and outdated
    )


def test_a_reseed_may_stop_members_although_a_failed_restore_is_still_in_the_record() -> None:
    record = evolve(reseedings.SERVED, restore=restorings.FAILED, reseed=reseedings.HOLDING)
    hold = reseedings.sent_to_executor(reseedings.HOLD)
    assert make.violation_of("orders_are_on_record", make.stored(record), hold) == ""
    without_reseed = make.stored(evolve(record, reseed=None))
    assert "not in the record" in make.violation_of("orders_are_on_record", without_reseed, hold)

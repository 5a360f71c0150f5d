"""Every oracle runs, is rejected, or is reported as not run.  Skipped faults are reported, too."""

from collections.abc import AsyncIterator, Generator
from typing import Any

import pytest

from etcdmesos.simulation import schedule
from etcdmesos.simulation.facts import Erased, Fact, RecordReplaced, Settled
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.judging import Violation
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.oracles import books
from etcdmesos.simulation.oracles.books import oracle
from etcdmesos.simulation.world import World


class Alarm(Fact): ...


class FireAlarm(Alarm): ...


@pytest.fixture(autouse=True)
def _forget_new_oracles(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(books, "_registered", {o.name: o for o in books.registered()})


@pytest.mark.parametrize("kinds", [(), (Fact,)])
def test_an_oracle_that_rejects_every_event_fails_the_run(kinds: tuple[type[Fact], ...]) -> None:
    """`kinds` are the classes of facts that the oracle receives.  Both values mean all facts."""

    @oracle(Invariant.STRAYS, *kinds)
    def always_objects(_ledger: Any, _fact: Fact) -> Generator[str]:
        yield "wrong"

    assert schedule.run(Options()).oracle == "always_objects"  # the oracle that failed


@pytest.mark.parametrize("kinds", [(Alarm,), (Alarm, FireAlarm)])
def test_an_oracle_receives_each_event_of_its_class_or_a_subclass_exactly_once(
    kinds: tuple[type[Fact], ...],
) -> None:
    """FireAlarm is a subclass of Alarm, which is a subclass of Fact."""
    received: list[Fact] = []
    oracle(Invariant.STRAYS, *kinds)(lambda _, fact: received.append(fact))
    world = World(Options())
    for fact in (Fact(), Alarm(), FireAlarm()):
        world.see(fact)
    assert received == [Alarm(), FireAlarm()]


def test_an_oracle_still_receives_events_after_scheduler_state_is_lost() -> None:
    """FireAlarm is a subclass of Alarm.  `RecordReplaced(record=None)` reports the lost state."""
    received: list[Fact] = []
    oracle(Invariant.STRAYS, Alarm)(lambda _, fact: received.append(fact))
    world = World(Options())
    for fact in (Alarm(), RecordReplaced(record=None), Alarm(), FireAlarm()):
        world.see(fact)
    assert received == [Alarm(), Alarm(), FireAlarm()]


def generator_returning(verdict: Any) -> Generator[str, None, Any]:
    yield from ()
    return verdict


@pytest.mark.parametrize(
    ("verdict", "detail"),
    [
        (lambda: False, "returned False for Alarm"),
        (lambda: 0, "returned 0 for Alarm"),
        (lambda: "it burns", "it burns"),
        (lambda: ["it burns"], "it burns"),
        (lambda: generator_returning(False), "returned False for Alarm"),
        (lambda: generator_returning("it burns"), "it burns"),
    ],
)
def test_a_message_returned_by_an_oracle_is_raised_as_a_violation(
    verdict: Any, detail: str
) -> None:
    oracle(Invariant.STRAYS)(lambda *_: verdict())
    with pytest.raises(Violation) as raised:
        World(Options()).see(Alarm())
    assert raised.value.detail == detail


@pytest.mark.parametrize("verdict", [None, True, "", []])
def test_an_oracle_that_returns_no_message_passes_and_counts_as_run(verdict: Any) -> None:
    oracle(Invariant.STRAYS)(lambda *_: verdict)
    world = World(Options())
    assert "<lambda>" in world.oracles_not_run
    world.see(Alarm())
    assert "<lambda>" not in world.oracles_not_run


async def coroutine(*_: Any) -> None: ...


async def async_generator(*_: Any) -> AsyncIterator[str]:
    yield "wrong"


@pytest.mark.parametrize(
    ("arguments", "function", "message"),
    [
        ((generator_returning,), generator_returning, "needs an invariant"),
        ((Settled,), generator_returning, "needs an invariant"),
        (
            (Invariant.STRAYS, World),
            generator_returning,
            "oracle generator_returning: .*World.* is not a kind of fact",
        ),
        ((Invariant.STRAYS, Erased(process=1)), generator_returning, "is not a kind of fact"),
        ((Invariant.STRAYS,), coroutine, "oracle coroutine is async"),
        ((Invariant.STRAYS,), async_generator, "is async"),
    ],
)
def test_registering_an_invalid_oracle_raises_type_error(
    arguments: Any, function: Any, message: str
) -> None:
    """`oracle` takes an invariant and then subclasses of Fact, and decorates a plain function.

    The cases omit the invariant, pass another class or an instance, or decorate an async function.
    """
    with pytest.raises(TypeError, match=message):
        oracle(*arguments)(function)


def test_injecting_a_fault_that_is_not_possible_yet_reports_it_as_skipped() -> None:
    """No etcd can be killed before the world has started."""
    trace: list[str] = []
    world = World(Options(), write=trace.append)
    fault = registered()["EtcdKilled"]()
    assert world.inject(fault) is False
    assert trace[-1].endswith(f"skipped        {fault!r} is not possible now")
    world.start()
    world.run(10.0)
    assert world.inject(fault) is True
    assert world.faults_skipped == world.faults_injected == {"EtcdKilled": 1}


def test_simulation_report_lists_skipped_faults_and_oracles_that_never_ran() -> None:
    """No backup can rot in a world without backups, and nothing ever reports an Alarm."""

    @oracle(Invariant.STRAYS, Alarm)
    def nothing_burns(_ledger: Any, _fact: Alarm) -> bool:
        return False

    outcome = schedule.run(Options(faults={"BackupRots": 1.0}, faults_wanted=2))  # no backups
    assert outcome.faults_skipped == {"BackupRots": 2}
    assert "nothing_burns" in outcome.oracles_not_run
    report = schedule.Report()
    report.add(outcome)
    report.add(outcome)
    # The report sums two runs with two skipped faults each.  1.0 is the elapsed time.
    assert "\nskipped     BackupRots 4\n" in report.text(1.0)
    assert "nothing_burns" in report.text(1.0).partition("\nnot checked ")[2]

"""Tests of which lost writes the ground-truth oracles excuse."""

import pytest
from attrs import evolve

from etcdmesos.simulation import facts as f
from etcdmesos.simulation.advice_facts import LatestRequested
from tests.simulation.oracles import make
from tests.simulation.oracles.copies import (
    ACCEPTED,
    COPY,
    DESTROYED,
    FORMER,
    KEPT,
    NOT_WRITTEN,
    SERVES,
    announced,
    at_rest,
    began,
    replaced,
    wrote,
)

LONG_AWAY = evolve(COPY, reachable=False, unreachable_for=240.0, max_unreachable_for=240.0)
BRIEFLY_AWAY = evolve(COPY, reachable=False, unreachable_for=30.0, max_unreachable_for=30.0)
GONE = evolve(COPY, destroyed=True)
LOG_AFTER_GAP = evolve(COPY, name="data with a later log", unproven=COPY.keys)
SEED_COPY = f.Copy(name="aside/failed-2 on agent-1", keys=frozenset({"k", "s"}))
SEED_WRITTEN_TO = (began("c2", "k"), wrote("s", "c2", 1002, at=30.0))
ANOTHER_NAMED = evolve(ACCEPTED, member="etcd-2")
RESTORES = f.LossAccepted(request="restore")
LATEST = LatestRequested(request="restore", reachable_keys=frozenset())
RESTORED = (evolve(began("c2", copies=(COPY,)), from_backup=True), announced("c2"))

EXCUSED = {
    "the new cluster has it": (began("c2", "k", copies=(COPY,)), announced("c2")),
    "faults destroyed every copy": replaced(),
    "every copy was unreachable for the timeout": replaced(LONG_AWAY),
    "the copy returned a moment ago": replaced(evolve(LONG_AWAY, reachable=True)),
    "an operator did not wait for it": (ACCEPTED, *replaced(BRIEFLY_AWAY)),
    "an operator gave up a log that cannot be used": (ACCEPTED, *replaced(LOG_AFTER_GAP)),
    "an operator named another member": (ANOTHER_NAMED, *replaced(COPY)),
    "an operator asked for the backup": (RESTORES, *RESTORED),
    "it returned after the operator asked for a restore": (LATEST, *RESTORED),
    "the seed failed before clients used it": (began("c2", copies=(COPY,)), at_rest("c1", "k")),
    "an earlier recovery had already lost it": (
        *replaced(LONG_AWAY),
        began("c3", copies=(COPY,)),
        announced("c3"),
    ),
    "a cluster that was cut off took it": (
        began("c2", "k"),
        wrote("late", "c1", 3, at=30.0),
        announced("c2"),
        at_rest("c2", "k"),
    ),
    "nothing serves, and a copy is left": (at_rest("", copies=(GONE, COPY)),),
    "faults destroyed the seed that had it": (*SEED_WRITTEN_TO, at_rest("c1", "k")),
}
REFUSED = {
    "data/etcd-1 on agent-1 had it, and was reachable": replaced(LONG_AWAY, COPY),
    "data with a later log had it": replaced(LOG_AFTER_GAP),
    "was away for 30 s": replaced(BRIEFLY_AWAY),
    "had it, and was deleted": replaced(evolve(LONG_AWAY, destroyed=True)),
    "clients lack 1 of 1": (began("c2", copies=(COPY,)), wrote("l", "c2", 1002)),
    "clients lack 1": (
        ANOTHER_NAMED,
        began("c2", "k"),
        announced("c2"),
        began("c3", copies=(COPY,)),
        announced("c3"),
    ),
    "and was reachable": (evolve(LATEST, reachable_keys=COPY.keys), *RESTORED),
    "was deleted": (at_rest("", copies=(GONE,)),),
    "cluster c1 had it, and has lost it": (at_rest("c1"),),
    "aside/failed-2 on agent-1 had it": (
        ACCEPTED,
        *SEED_WRITTEN_TO,
        at_rest("c1", "k", copies=(SEED_COPY,)),
    ),
}


@pytest.mark.parametrize("why", EXCUSED)
def test_oracle_allows_data_loss_that_was_unavoidable_or_that_the_operator_accepted(
    why: str,
) -> None:
    """In SERVES, cluster c1 acknowledges a write of the key "k".

    `why` names the events that follow, and the reason why the oracle for lost writes must accept
    them ("").
    """
    assert make.violation_of(KEPT, *SERVES, *EXCUSED[why]) == ""


@pytest.mark.parametrize("message_part", REFUSED)
def test_oracle_rejects_an_avoidable_loss_of_acknowledged_writes(message_part: str) -> None:
    """In SERVES, cluster c1 acknowledges a write of the key "k".

    Each trace in REFUSED then loses a write without an excuse, and is keyed by a part of the
    expected message.
    """
    assert message_part in make.violation_of(KEPT, *SERVES, *REFUSED[message_part])


@pytest.mark.parametrize("accepted", [ACCEPTED, evolve(ACCEPTED, member="etcd-1"), RESTORES])
def test_oracle_rejects_data_loss_other_than_the_one_the_operator_accepted(accepted) -> None:
    """The operator has requested a reseed or a restore, and etcd-1 has the only copy of a write.

    The request excuses neither a reseed that omits that reachable COPY, nor its destruction.
    """
    assert "1 of 1 acknowledged writes" in make.violation_of(
        KEPT, *SERVES, accepted, *replaced(COPY)
    )
    assert "the last copy" in make.violation_of(
        "last_copies_are_kept", *SERVES, accepted, DESTROYED
    )


def test_a_former_members_last_copy_must_stay_although_the_seed_once_had_the_write() -> None:
    """Cluster c2 starts with the acknowledged key "k".

    In FORMER, the scheduler then destroys a former member's data while no other copy of that key is
    left.
    """
    reseeded = (*SERVES, began("c2", "k"), announced("c2"))
    assert "the last copy" in make.violation_of("last_copies_are_kept", *reseeded, FORMER)


@pytest.mark.parametrize(("copy", "refused"), [(BRIEFLY_AWAY, False), (COPY, True)])
def test_oracle_rejects_an_automatic_restore_that_loses_writes_that_are_still_reachable(
    copy: f.Copy, refused: bool
) -> None:
    """An automatic restore starts c2 without the acknowledged key "k".

    That is allowed if the member's copy with the key has been unreachable for 30 s, but not if it
    is reachable (COPY).
    """
    settings = evolve(make.OPTIONS, restore_automatic=True).settings()
    restored = evolve(began("c2", copies=(copy,)), from_backup=True)
    assert (
        bool(make.violation_of(KEPT, *SERVES, restored, announced("c2"), settings=settings))
        is refused
    )


@pytest.mark.parametrize("excuse", [{}, {"undo": COPY.keys}, {"uncopyable": COPY.keys}])
def test_restoring_over_a_live_cluster_must_back_up_reachable_writes(
    excuse,
) -> None:
    """A restore over the running cluster drops the key in COPY, and that copy is then destroyed.

    Both are violations, unless the `undo` backup has the key or a fault made it `uncopyable`.
    """
    restored = evolve(RESTORED[0], census=evolve(RESTORED[0].census, **excuse))
    facts = (*SERVES, f.LossAccepted(request="restore -over-living"), restored, announced("c2"))
    assert bool(make.violation_of(KEPT, *facts)) is not bool(excuse)
    assert bool(make.violation_of("last_copies_are_kept", *facts, DESTROYED)) is not bool(excuse)


def test_a_revision_that_is_issued_twice_is_a_violation() -> None:
    """In SERVES, cluster c1 writes "k" at revision 2.

    Its successor c2 writes "l" at revision 2 too.
    """
    message = make.violation_of(
        "revisions_never_go_back", *SERVES, began("c2"), wrote("l", "c2", 2)
    )
    assert message == "revision 2 was issued twice: for k and for l"


@pytest.mark.parametrize(("certified_by", "refused"), [(2, False), (1, True)])
def test_starting_etcd_with_a_former_schedulers_certificate_is_a_violation(
    certified_by: int, refused: bool
) -> None:
    """The scheduler of epoch 1 launched the task, whose executor has since seen epoch 2.

    etcd may start only if its certificate came from the newer scheduler.
    """
    certificate = evolve(make.command_received(certified_by, recorded=False), certifies=True)
    trace = (certificate, make.etcd_started(1, epoch=1, epoch_seen=2))
    settings = evolve(make.OPTIONS, tls=True).settings()
    message = make.violation_of("executors_obey_the_highest_epoch", *trace, settings=settings)
    assert bool(message) is refused


@pytest.mark.parametrize("oracle", [KEPT, "one_cluster_serves"])
@pytest.mark.parametrize(
    ("policy", "commands", "refused"),
    [("timeout", (), False), ("proven", (ACCEPTED,), False), ("proven", (), True)],
)
def test_a_replaced_cluster_may_take_writes_only_if_the_operator_took_that_risk(
    oracle, policy, commands, refused
):
    settings = evolve(make.OPTIONS, reseed_policy=policy).settings()
    late = (began("c2", "k"), announced("c2"), wrote("late", "c1", 3, at=30.0), at_rest("c2", "k"))
    assert bool(make.violation_of(oracle, *SERVES, *commands, *late, settings=settings)) is refused


WARNED = f.StatusRead(warns_of_loss=True)
SILENT = f.StatusRead(warns_of_loss=False)
CLEARED = evolve(SILENT, cleared=True)


@pytest.mark.parametrize(
    ("trace", "refused"),
    [
        pytest.param((*replaced(), WARNED, SILENT), True, id="the warning vanishes"),
        pytest.param((*replaced(), WARNED, CLEARED), False, id="it is acknowledged"),
        pytest.param((WARNED, CLEARED, *replaced()), True, id="an earlier one was acknowledged"),
        pytest.param(RESTORED, True, id="an automatic restore"),
        pytest.param((RESTORES, *RESTORED), False, id="the operator's restore"),
        pytest.param((ACCEPTED, *replaced()), True, id="the operator's reseed"),
    ],
)
def test_a_loss_stays_in_the_status_until_the_operator_knows_of_it(trace, refused):
    assert bool(make.violation_of("losses_are_shown", *SERVES, *trace, at_rest("c2"))) is refused


def test_nothing_excuses_a_status_that_calls_a_dead_cluster_writable():
    lie = evolve(NOT_WRITTEN, reported_writable=True, copy_is_usable=False, has_operator=False)
    assert "the status says" in make.violation_of("a_write_succeeds", lie)

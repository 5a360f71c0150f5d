"""The checker accepts correct histories, and reports each kind of planted error."""

import pytest
from attrs import evolve

from tests.chaos.checker import (
    Answer,
    Change,
    Excerpt,
    History,
    Lease,
    early_lease_expiries,
    join_excerpts,
    leases_lost_without_fault,
    violations,
)
from tests.chaos.losses import Copy, FaultLog, Rollback, Survey

LOG = [Change(revision, f"k{revision % 2}", str(revision)) for revision in range(2, 8)]


def acknowledged_write(change, cluster=1, begun=None):
    at = change.revision if begun is None else begun
    return Answer(True, change.key, change.value, at, at + 0.5, cluster, change.revision)


WRITES = [acknowledged_write(change) for change in LOG]
READ = Answer(False, "k0", "6", 8.0, 8.1, 1, 7)


def violations_of(logs=(LOG, LOG), answers=(*WRITES, READ), watches=(LOG[1:4],), leases=()):
    """Return the violations in the history of a single cluster, as one string."""
    logs_by_member = {f"etcd-{number}": log for number, log in enumerate(logs, 1)}
    watches = [(1, watch) for watch in watches]
    history = History(1, logs_by_member)
    early = early_lease_expiries([history], answers, leases)
    return " ".join((*violations([history], answers, watches, FaultLog(100)), *early))


def test_a_correct_history_has_no_violations():
    """The log writes the values "2" to "7" at revisions 2 to 7, to the keys k0 and k1 in turn.

    An Answer is (is a write, key, value, start, end, cluster, revision).
    """
    # Two writes got no response.  The log lacks the first and has the second, and both are valid.
    unknown = (Answer(True, "k0", "never", 2.0), Answer(True, "k1", "7", 2.0))
    # A read at revision 1 finds no value yet.
    before_any = Answer(False, "k0", "", 1.0, 1.1, 1, 1)
    assert violations_of(answers=(*WRITES[:-1], READ, before_any, *unknown)) == ""


@pytest.mark.parametrize(
    ("broken", "message"),
    [
        ({"logs": (LOG, LOG[:-1])}, "the logs of etcd-1 and etcd-2 differ"),
        ({"logs": ([*LOG[:2], *LOG[3:]],), "watches": ()}, "an acknowledged write is lost"),
        ({"logs": (LOG[:-1],)}, "an acknowledged write is lost"),
        ({"logs": ([*LOG, Change(8, "k0", "7")],)}, "7 was written 2 times"),
        ({"answers": (evolve(READ, value="4"),)}, "a read was wrong"),
        ({"answers": (*WRITES, evolve(READ, revision=5, value="4"))}, "an answer is older"),
        ({"answers": (*WRITES, evolve(WRITES[0], begun=9.0, ended=9.1))}, "an answer is older"),
        ({"watches": ([LOG[0], LOG[2]],)}, "a watch missed"),
        ({"watches": ([LOG[0], LOG[0], LOG[1]],)}, "a watch missed"),
        ({"watches": ([LOG[1], LOG[0], LOG[2]],)}, "a watch missed"),
    ],
    ids=[
        "parted logs",
        "lost write",
        "lost last write",
        "twice",
        "stale",
        "back in time",
        "write in the past",
        "missed event",
        "event twice",
        "out of order",
    ],
)
def test_checker_reports_each_deliberate_inconsistency_in_a_client_history(broken, message):
    """Each case breaks one part of a correct history: the members' logs, the answers or a watch.

    LOG writes the values "2" to "7" at revisions 2 to 7, to k0 and k1 in turn, and WRITES
    acknowledges them.  READ gets "6" from k0 at revision 7.
    """
    assert message in violations_of(**broken)


@pytest.mark.parametrize(
    ("remaining", "is_consistent"),
    [(LOG[2:], True), (LOG[3:], False), ([LOG[0], *LOG[3:]], False)],
    ids=["honest", "lost key", "older value"],
)
def test_checker_detects_a_lost_write_even_after_etcd_compacted_its_history(
    remaining, is_consistent
):
    """LOG has revisions 2 to 7, which write k0 and k1 in turn.

    etcd-2 is compacted at revision 5.  It must still have each key's last change up to then
    (revisions 4 and 5), and all later ones: LOG[2:].
    """
    # An Excerpt is (member, compacted revision, last revision, changes).
    excerpts = [Excerpt("etcd-1", 0, 6, LOG[:5]), Excerpt("etcd-2", 5, 7, remaining)]
    history = History(1, {"etcd-2": join_excerpts(excerpts)}, excerpts=excerpts)
    assert any(violations([history], WRITES, [(1, LOG)], FaultLog(100))) is not is_consistent


# A lease of 5 s: its key is written at revision 8, and deleted at 9, which READ_LATER sees.

LEASED = [Change(8, "leased-1", "x"), Change(9, "leased-1", "")]
READ_LATER = Answer(False, "k0", "6", 20.0, 20.1, 1, 9)


@pytest.mark.parametrize(
    ("log", "kept", "message"),
    [
        (LEASED, 15.0, ""),
        (LEASED, 16.0, "a lease ended 0.9 s early"),
        (LEASED[:1], 15.0, "a lease never ended"),
    ],
    ids=["in time", "early", "never"],
)
def test_checker_rejects_a_lease_that_expires_early_or_never(log, kept, message):
    """A lease of 5 s was last renewed at second `kept`, and a read sees its key gone at second
    20.1.  That is in time after a renewal at 15, and 0.9 s early after one at 16.  LEASED is the
    key's write and its deletion, so LEASED[:1] never deletes it.
    """
    answers = (*WRITES, READ_LATER)
    reported_text = violations_of(([*LOG, *log],), answers, leases=[Lease(1, "leased-1", 5, kept)])
    assert (message in reported_text) if message else reported_text == ""


@pytest.mark.parametrize(("last_renewal", "reported"), [(19, False), (25, True), (31, False)])
def test_checker_reports_a_lost_lease_unless_a_fault_can_explain_it(last_renewal, reported):
    """A lease of 10 s was lost, and there was no fault between seconds 20 and 40.

    The loss is a violation only if the whole TTL after the last renewal lies in that period.
    """
    held = [Lease(1, "leased-1", 10, last_renewal)]
    assert any(leases_lost_without_fault(held, [(20, 40)])) is reported


# Cluster 1 acknowledges revisions 2 to 7.  A fault happens at second 10, and cluster 2 first
# answers at second 200.  It has revisions up to 5.  It writes 6 again, or continues at 1006 if its
# revisions are raised.

NEXT = Change(6, "k0", "again")
FORKED = [*LOG[:4], NEXT]
RAISED = [*LOG[2:4], Change(1006, "k0", "again")]
VOTERS = {"etcd-1": "a", "etcd-2": "b", "etcd-3": "c"}


def copy_on(host, revision):
    """Return a copy on `host`, or a backup if that is empty, with the writes up to `revision`."""
    values = frozenset(change.value for change in LOG if change.revision <= revision)
    return Copy(f"{host}/data" if host else "the backup", host, values)


def fault(destroyed, *remaining, at=10.0, given_up=""):
    """Return a fault that destroys the members with these numbers, and leaves these copies.

    Each letter of `given_up` is a host.
    """
    members = frozenset(f"etcd-{number}" for number in destroyed)
    return Survey(at, VOTERS, members, remaining, frozenset(given_up))


MAJORITY_LOST = fault("12", copy_on("c", 5))
ALL_COPIES = (copy_on("a", 7), copy_on("b", 7), copy_on("c", 5))


def violations_after_replacement(
    log=FORKED, surveys=(MAJORITY_LOST,), rollbacks=(), answers=(), **options
):
    """Return the violations, as one string, when cluster 2 with `log` replaces cluster 1."""
    past = History(1, {"a watch": LOG[:-1]})
    present = History(2, {"etcd-4": log}, 1005 if log[-1].revision > 1000 else 0, **options)
    answers = (*WRITES, READ, acknowledged_write(log[-1], 2, begun=200.0), *answers)
    fault_log = FaultLog(list(surveys), list(rollbacks))
    return " ".join(violations([past, present], answers, (), fault_log))


ACCEPTED = {
    "every copy was destroyed": {},
    "revisions are raised": {"log": RAISED, "raised": True},
    "the survivor had more than was read": {"surveys": [fault("12", copy_on("c", 3))]},
    "the backup is older": {"surveys": [fault("12", copy_on("c", 5), copy_on("", 3))]},
    "all are destroyed but the backup": {"surveys": [fault("123", copy_on("", 5))]},
    "newer copies were given up": {"surveys": [fault("", *ALL_COPIES, given_up="ab")]},
    "one destroyed and one given up": {
        "surveys": [fault("1", copy_on("b", 7), copy_on("c", 5), given_up="b")],
    },
    "the operator rolled back": {"surveys": [], "rollbacks": [Rollback(7.5, copy_on("", 5))]},
}


@pytest.mark.parametrize("case", ACCEPTED)
def test_checker_accepts_data_loss_that_the_injected_faults_justify(case):
    """A new cluster replaces the old one, and lacks the acknowledged revisions 6 and 7.

    In each case of ACCEPTED, no reachable copy had those writes, or the operator rolled back.
    """
    assert violations_after_replacement(**ACCEPTED[case]) == ""


INTACT = "majority had intact disks"
REJECTED = {
    "no fault": ({"surveys": []}, f"{INTACT}; 2 acknowledged writes"),
    "no fault, and no write lost": (
        {"log": [*LOG, Change(8, "k0", "again")], "surveys": []},
        f"{INTACT}; 0 acknowledged writes",
    ),
    "a minority was destroyed": (
        {"surveys": [fault("1", copy_on("b", 5), copy_on("c", 5))]},
        INTACT,
    ),
    "the cluster outlived the fault": ({"surveys": [fault("12", at=6.0)]}, INTACT),
    "the fault came later": ({"surveys": [fault("12", at=201.0)]}, INTACT),
    "nobody gave the hosts up": ({"surveys": [fault("", *ALL_COPIES)]}, INTACT),
    "a minority was given up": ({"surveys": [fault("", *ALL_COPIES, given_up="a")]}, INTACT),
    "the rollback was an earlier one": (
        {"surveys": [], "rollbacks": [Rollback(1.0, copy_on("", 5))]},
        INTACT,
    ),
    "a survivor had more": (
        {"surveys": [fault("12", copy_on("c", 6))]},
        "lacks 1 acknowledged writes, revisions 6 to 6, which c/data held",
    ),
    "a survivor had more, and revisions are raised": (
        {"log": RAISED, "surveys": [fault("12", copy_on("c", 7))]},
        "revisions 6 to 7, which c/data held",
    ),
    "a backup had more": (
        {"surveys": [fault("12", copy_on("c", 5), copy_on("", 7))]},
        "which the backup held",
    ),
    "a newer copy was not given up": (
        {"surveys": [fault("", *ALL_COPIES, copy_on("d", 7), given_up="ab")]},
        "which d/data held",
    ),
    "an empty cluster": ({"log": [Change(2, "k0", "again")]}, "lacks 4 acknowledged writes"),
    "more is lost than the operator accepted": (
        {"surveys": [], "rollbacks": [Rollback(7.5, copy_on("", 6))]},
        "which the backup held",
    ),
    "a hole": ({"log": [*LOG[:2], LOG[3], NEXT]}, "an older change is lost"),
    "the old cluster answers": (
        {"answers": [Answer(False, "k0", "6", 210.0, 210.1, 1, 6)]},
        "an answer is older",
    ),
    "a revision is used twice": ({"raised": True}, "revision 7 was returned earlier"),
}


@pytest.mark.parametrize("case", REJECTED)
def test_checker_rejects_a_needless_or_inconsistent_replacement_of_the_cluster(case):
    """A new cluster replaces the old one.

    Each case of REJECTED has a history and its violation.  Either no fault justifies the
    replacement, or the new cluster lacks writes that a reachable copy had, or its history
    contradicts the old one.
    """
    history, message = REJECTED[case]
    assert message in violations_after_replacement(**history)


@pytest.mark.parametrize(("held", "message"), [(3, ""), (7, "revisions 4 to 5, which c/data held")])
def test_a_write_that_survived_one_reseed_must_survive_the_next(held, message):
    """The first reseed keeps revisions up to 5, and the second only those up to 3.

    That is a violation if the second survivor, on host c, `held` more.  Revisions 6 and 7 were
    excused the first time, and do not count again.
    """
    last = Change(4, "k0", "third")
    logs = (LOG, FORKED, [*LOG[:2], last])
    histories = [History(number, {"a watch": log}) for number, log in enumerate(logs, 1)]
    answers = (
        *WRITES,
        acknowledged_write(NEXT, 2, begun=200.0),
        acknowledged_write(last, 3, begun=400.0),
    )
    # Both faults destroy etcd-1 and etcd-2 ("12").
    fault_log = FaultLog([MAJORITY_LOST, fault("12", copy_on("c", held), at=210.0)])
    reported_text = " ".join(violations(histories, answers, (), fault_log))
    assert (message in reported_text) if message else reported_text == ""

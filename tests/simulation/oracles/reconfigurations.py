"""Passing and failing traces for the oracles on membership changes."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.record import ChangeKind, MembershipChange, Record
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.simulation import facts as f
from etcdmesos.statemachine.step import CommandFailed
from tests.simulation.oracles import make

ONE, TWO, THREE = make.THREE.members
FOUR = make.learner(4)
STARTED = make.member(4, role=FOUR.role, initial_state="existing")
"""The learner etcd-4 after its launch."""
HALF = evolve(make.SERVED, members=(ONE, TWO, FOUR), next_member=5)
JOINING = evolve(HALF, members=(ONE, TWO, STARTED))
TOGETHER = tuple(make.probed(m.name) for m in (ONE, TWO, THREE))
DEAD = make.heard("etcd-3-1", TaskState.FAILED)
OUT_OF_SIGHT = make.heard("etcd-3-1", TaskState.UNREACHABLE)
PROBE = c.ProbeMember(member="etcd-3", client_url="http://m:1")
SILENT = make.stepped(CommandFailed(command=PROBE, reason="connection refused"))


def changing(kind: ChangeKind, number: int, record: Record = make.SERVED) -> f.Stored:
    """Return the save of a record in which this change is in progress."""
    identifier = "" if kind is ChangeKind.ADD else f"id-{number}"
    change = MembershipChange(kind=kind, member=f"etcd-{number}", id=identifier, generation=1)
    return make.stored(evolve(record, change=change))


def removal(number: int, *earlier: f.Fact) -> tuple[f.Fact, ...]:
    """Return a trace that removes etcd-<number> from three members, after the `earlier` facts."""
    listing = make.listed(ONE, TWO, THREE)
    request = make.released(make.remove(number))
    return (*earlier, listing, changing(ChangeKind.REMOVE, number), request)


ALL_LISTED = make.listed(ONE, TWO, THREE)
ADD = make.released(make.add(4))
READ = make.listed(ONE, TWO)
WITH_LEARNER = make.listed(ONE, TWO, STARTED)
SHUTDOWN = c.Shutdown(executor_id="stray", agent_id="a")

CASES: dict[str, tuple[tuple[f.Fact, ...], tuple[f.Fact, ...], str]] = {
    "one_change_is_under_way": (
        (READ, ADD, make.done(make.add(4)), READ, ADD),
        (READ, ADD, READ, ADD),
        "an earlier change is in progress (the scheduler asks to add etcd-4)",
    ),
    "changes_follow_a_reading": (
        (READ, ADD, make.done(make.add(4)), READ, ADD),
        (READ, ADD, make.done(make.add(4)), ADD),
        "the member list was not read since the last change",
    ),
    "the_unstarted_come_first": (
        (make.listed(ONE, TWO, FOUR), changing(ChangeKind.REMOVE, 4, HALF)),
        (make.listed(ONE, TWO, FOUR), changing(ChangeKind.REMOVE, 2, HALF)),
        "has not started",
    ),
    "members_join_as_learners": (
        (make.changed("add", 4), make.changed("add", 5, learner=False, by_hand=True)),
        (make.changed("add", 4, learner=False),),
        "id-4 was added as a voter",
    ),
    "learners_have_caught_up": (
        (
            f.LearnerCaughtUp(member="id-4"),
            make.released(make.promote(4)),
            make.changed("promote", 4),
        ),
        (make.released(make.promote(4)),),
        "the scheduler asks to promote etcd-4, but the learner has not caught up",
    ),
    "the_dead_leave_first": (
        (DEAD, READ, make.stored(HALF), ADD),
        (DEAD, ALL_LISTED, make.stored(make.SERVED), ADD),
        "the scheduler asks to add etcd-4 while the dead member etcd-3 is still a voter",
    ),
    "removals_leave_a_quorum": (
        removal(3, *TOGETHER[:2]),
        removal(3, *TOGETHER[1:]),
        "only 1 of the 2 remaining voters were seen serving",
    ),
    "learners_start_when_listed": (
        (WITH_LEARNER, make.stored(JOINING), make.released(make.launch(JOINING, 4))),
        (READ, make.stored(JOINING), make.released(make.launch(JOINING, 4))),
        "etcd-4 is not listed",
    ),
    "the_list_stays_within_the_size": (
        (make.changed("add", 4),),
        (make.changed("add", 4, listed=4),),
        "etcd lists 4 members including id-4, but the cluster size is 3",
    ),
    "changes_are_on_record": (
        removal(3),
        (READ, make.stored(make.SERVED), make.released(make.remove(3))),
        "the scheduler asks to remove etcd-3, but the record has no change",
    ),
    "only_the_failed_are_removed": (
        removal(3, *TOGETHER, DEAD),
        removal(3, *TOGETHER),
        "the scheduler asks to remove etcd-3, but the member served 0.0 s ago",
    ),
    "the_serving_stay": (
        removal(3, *TOGETHER, OUT_OF_SIGHT, SILENT),
        removal(3, *TOGETHER, OUT_OF_SIGHT),
        "the scheduler asks to remove etcd-3, but the member is serving",
    ),
    "the_removed_stay_out": (
        (make.stored(make.SERVED), make.stored(HALF)),
        (make.stored(make.SERVED), make.stored(HALF), make.stored(make.SERVED)),
        "etcd-3 was removed, but is a member again",
    ),
    "members_leave_the_list_first": (
        (READ, make.stored(make.SERVED), make.stored(HALF)),
        (ALL_LISTED, make.stored(make.SERVED), make.stored(HALF)),
        "leaves the record while etcd lists it",
    ),
    "members_are_spared": (
        (make.stored(HALF), make.released(c.Kill(task_id="etcd-3-1", agent_id="a"))),
        (make.stored(make.SERVED), make.released(c.Kill(task_id="etcd-3-1", agent_id="a"))),
        "etcd-3 is a member",
    ),
    "shutdowns_follow_a_kill": (
        (
            make.stepped(None, c.Kill(task_id="stray", agent_id="a")),
            make.stepped(now=31.0),
            make.released(SHUTDOWN),
        ),
        (
            make.stepped(None, c.Kill(task_id="stray", agent_id="a")),
            make.stepped(now=15.0),
            make.released(SHUTDOWN),
        ),
        "is shut down 5.0 s after the KILL",
    ),
}
"""By oracle: a passing trace, a failing trace, and a part of the violation's message."""

"""Passing and failing traces for the oracles on membership changes."""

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
HALF_REPLACED = evolve(make.SERVED, members=(ONE, TWO, FOUR), next_member=5)
JOINING = evolve(HALF_REPLACED, members=(ONE, TWO, STARTED))
ALL_SERVING = tuple(make.probed(m.name) for m in (ONE, TWO, THREE))
DEAD = make.task_reported("etcd-3-1", TaskState.FAILED)
UNREACHABLE = make.task_reported("etcd-3-1", TaskState.UNREACHABLE)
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
    request = make.sent(make.remove(number))
    return (*earlier, listing, changing(ChangeKind.REMOVE, number), request)


ALL_LISTED = make.listed(ONE, TWO, THREE)
ADD = make.sent(make.add(4))
TWO_LISTED = make.listed(ONE, TWO)
WITH_LEARNER = make.listed(ONE, TWO, STARTED)
SHUTDOWN = c.Shutdown(executor_id="stray", agent_id="a")

CASES: dict[str, tuple[tuple[f.Fact, ...], tuple[f.Fact, ...], str]] = {
    "one_change_is_under_way": (
        (TWO_LISTED, ADD, make.done(make.add(4)), TWO_LISTED, ADD),
        (TWO_LISTED, ADD, TWO_LISTED, ADD),
        "an earlier change is in progress (the scheduler asks to add etcd-4)",
    ),
    "changes_follow_a_reading": (
        (TWO_LISTED, ADD, make.done(make.add(4)), TWO_LISTED, ADD),
        (TWO_LISTED, ADD, make.done(make.add(4)), ADD),
        "the member list was not read since the last change",
    ),
    "the_unstarted_come_first": (
        (make.listed(ONE, TWO, FOUR), changing(ChangeKind.REMOVE, 4, HALF_REPLACED)),
        (make.listed(ONE, TWO, FOUR), changing(ChangeKind.REMOVE, 2, HALF_REPLACED)),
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
            make.sent(make.promote(4)),
            make.changed("promote", 4),
        ),
        (make.sent(make.promote(4)),),
        "the scheduler asks to promote etcd-4, but the learner has not caught up",
    ),
    "the_dead_leave_first": (
        (DEAD, TWO_LISTED, make.stored(HALF_REPLACED), ADD),
        (DEAD, ALL_LISTED, make.stored(make.SERVED), ADD),
        "the scheduler asks to add etcd-4 while the dead member etcd-3 is still a voter",
    ),
    "removals_leave_a_quorum": (
        removal(3, *ALL_SERVING[:2]),
        removal(3, *ALL_SERVING[1:]),
        "only 1 of the 2 remaining voters were seen serving",
    ),
    "learners_start_when_listed": (
        (WITH_LEARNER, make.stored(JOINING), make.sent(make.launch(JOINING, 4))),
        (TWO_LISTED, make.stored(JOINING), make.sent(make.launch(JOINING, 4))),
        "etcd-4 is not listed",
    ),
    "the_list_stays_within_the_size": (
        (make.changed("add", 4),),
        (make.changed("add", 4, listed=4),),
        "etcd lists 4 members including id-4, but the cluster size is 3",
    ),
    "changes_are_on_record": (
        removal(3),
        (TWO_LISTED, make.stored(make.SERVED), make.sent(make.remove(3))),
        "the scheduler asks to remove etcd-3, but the record has no change",
    ),
    "only_the_failed_are_removed": (
        removal(3, *ALL_SERVING, DEAD),
        removal(3, *ALL_SERVING),
        "the scheduler asks to remove etcd-3, but the member served 0.0 s ago",
    ),
    "the_serving_stay": (
        removal(3, *ALL_SERVING, UNREACHABLE, SILENT),
        removal(3, *ALL_SERVING, UNREACHABLE),
        "the scheduler asks to remove etcd-3, but the member is serving",
    ),
    "the_removed_stay_out": (
        (make.stored(make.SERVED), make.stored(HALF_REPLACED)),
        (make.stored(make.SERVED), make.stored(HALF_REPLACED), make.stored(make.SERVED)),
        "etcd-3 was removed, but is a member again",
    ),
    "members_leave_the_list_first": (
        (TWO_LISTED, make.stored(make.SERVED), make.stored(HALF_REPLACED)),
        (ALL_LISTED, make.stored(make.SERVED), make.stored(HALF_REPLACED)),
        "leaves the record while etcd lists it",
    ),
    "members_are_spared": (
        (make.stored(HALF_REPLACED), make.sent(c.Kill(task_id="etcd-3-1", agent_id="a"))),
        (make.stored(make.SERVED), make.sent(c.Kill(task_id="etcd-3-1", agent_id="a"))),
        "etcd-3 is a member",
    ),
    "shutdowns_follow_a_kill": (
        (
            make.stepped(None, c.Kill(task_id="stray", agent_id="a")),
            make.stepped(now=31.0),
            make.sent(SHUTDOWN),
        ),
        (
            make.stepped(None, c.Kill(task_id="stray", agent_id="a")),
            make.stepped(now=15.0),
            make.sent(SHUTDOWN),
        ),
        "is shut down 5.0 s after the KILL",
    ),
}
"""By oracle: a passing trace, a failing trace, and a part of the violation's message."""

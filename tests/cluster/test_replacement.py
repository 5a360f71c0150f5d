"""Membership repairs are safe for any combination of member states."""

from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.cluster.membership.replacement import next_repair
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state.model import Model, WriteProbeView
from etcdmesos.cluster.state.observations import MemberView, TaskView
from etcdmesos.cluster.state.record import ChangeKind, Role, Step
from etcdmesos.etcd.members import Alarm, MemberList
from etcdmesos.mesos.tasks import TaskState
from tests.cluster import make

NOW = 1000.0
STATES = ["healthy", "healthy", "healthy", "dead", "silent for long", "silent", "unreachable"]
STATES += [
    "unreachable for long",
    "gone but healthy",
    "leaderless",
    "leaderless for long",
    "corrupt",
]

TO_BE_REPLACED = ("dead", "silent for long", "leaderless for long", "corrupt")
SERVING = ("healthy", "unreachable", "unreachable for long", "gone but healthy")


@st.composite
def situations(draw: st.DrawFn) -> tuple[Model, MemberList, dict[str, str]]:
    """Draw a model, etcd's member list, and each member's entry of STATES by name."""
    size = draw(st.sampled_from([1, 3, 5]))
    count = draw(st.integers(1, size))
    states = {f"etcd-{n}": draw(st.sampled_from(STATES)) for n in range(1, count + 1)}
    has_learner = draw(st.booleans()) and count > 1
    members = [
        make.member(n, "abcde"[n - 1])
        if not has_learner or n < count
        else make.member(n, "abcde"[n - 1], Step.JOINING, role=Role.LEARNER, id=f"id-{n}")
        for n in range(1, count + 1)
    ]
    views, tasks, unreachable_since, disconnected_since = {}, {}, {}, {}
    alarms = tuple(Alarm(m.id, "CORRUPT") for m in members if states[m.name] == "corrupt")
    for member in members:
        state, task = states[member.name], member.tasks[0]
        leader = "" if state.startswith("leaderless") else "etcd-1"
        learning = member.role is Role.LEARNER
        health = make.health(member.name, leader, learner=learning, alarms=alarms)
        since = {"silent": NOW - 20, "silent for long": NOW - 60}.get(state)
        views[member.name] = MemberView(
            latest=health if state not in ("dead", "silent", "silent for long") else None,
            latest_at=NOW,
            failing_since=since,
        )
        if state in ("leaderless", "silent") and not learning:
            disconnected_since[member.name] = NOW - 20
        if state in ("leaderless for long", "silent for long") and not learning:
            disconnected_since[member.name] = NOW - 60
        task_state = TaskState.FAILED if state == "dead" else TaskState.RUNNING
        tasks[task.id] = make.status(task.id, task_state)
        if state.startswith("unreachable"):
            tasks[task.id] = make.status(task.id, TaskState.UNREACHABLE)
            unreachable_since[task.id] = NOW - (60 if state == "unreachable for long" else 20)
        if state == "gone but healthy":
            tasks[task.id] = make.status(task.id, TaskState.GONE)
            unreachable_since[task.id] = NOW - 60
    entries = [make.listed(m) for m in members if draw(st.integers(0, 9))]
    for n in range(draw(st.sampled_from([0, 0, 0, 1]))):
        started, as_learner = draw(st.booleans()), draw(st.booleans())
        unknown = make.listed(make.member(90 + n, "y"), id="id-x", learner=as_learner)
        entries.append(evolve(unknown, name="x" if started else ""))
    model = evolve(
        make.CONTROLLER.start(make.settings(size)),
        record=make.record(*members, size=size),
        member_views={
            name: evolve(view, disconnected_since=disconnected_since.get(name))
            for name, view in views.items()
        },
        tasks=tasks,
        task_views={
            task_id: TaskView(unreachable_since=since)
            for task_id, since in unreachable_since.items()
        },
        write_probe=WriteProbeView(committed_at=NOW),
    )
    return model, make.listing(*entries), states


@given(situations())
def test_a_removal_leaves_a_quorum_of_healthy_voters(
    case: tuple[Model, MemberList, dict[str, str]],
) -> None:
    """Each case has a model, etcd's member list, and a random state for each member.

    The test counts the quorum independently.  A started unknown member is never removed.  Neither
    is a serving one, whatever Mesos reports.
    """
    model, listing, states = case
    repair = next_repair(model, listing, assess(model, NOW), NOW)
    if repair is None or repair.kind is not ChangeKind.REMOVE:
        return
    entry = listing.by_id(repair.id)
    if entry is None:
        return  # etcd has already removed it
    if repair.member is None:
        assert entry.name == "", "an unknown member that has started is only reported"
        return
    assert states[repair.member.name] in TO_BE_REPLACED
    if entry.learner:
        return
    rest = [e for e in listing.members if not e.learner and e.id != repair.id]
    healthy = [e for e in rest if states.get(e.name) in SERVING]
    assert 2 * len(healthy) > len(rest)


@given(situations())
def test_no_listed_voter_is_removed_while_a_learner_has_yet_to_start(
    case: tuple[Model, MemberList, dict[str, str]],
) -> None:
    """The learner itself, an unknown member, or one that etcd no longer lists may be removed."""
    model, listing, _ = case
    members = tuple(
        evolve(m, step=Step.LAUNCHING) if m.role is Role.LEARNER else m
        for m in model.record.members
    )
    unstarted = evolve(model, record=evolve(model.record, members=members))
    repair = next_repair(unstarted, listing, assess(unstarted, NOW), NOW)
    if any(m.role is Role.LEARNER for m in members) and repair is not None and repair.member:
        gone = listing.by_id(repair.id) is None
        assert gone or repair.member.role is Role.LEARNER

"""The charts of a reseed, a restore, and a member's life cycle."""

import threading
from enum import Enum
from types import ModuleType
from typing import Any, get_args

import pytest

from etcdmesos.cluster.reseed import decisions as reseed_decisions
from etcdmesos.cluster.reseed.decisions import RESEED
from etcdmesos.cluster.restore import decisions as restore_decisions
from etcdmesos.cluster.restore.decisions import RESTORE
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.steps.decisions import NONE, Decision, Machine
from etcdmesos.cluster.steps.member_steps import MEMBER, MemberEvent, advance_member
from etcdmesos.errors import IllegalEvent
from etcdmesos.statemachine.definition import read
from etcdmesos.statemachine.triggers import event_name

STAGED_MACHINES = [
    (RESEED, ReseedStage, reseed_decisions),
    (RESTORE, RestoreStage, restore_decisions),
]
"""Each machine, with the enum of its stored stages and the module of its decisions."""


@pytest.mark.parametrize(("machine", "stages", "decisions"), STAGED_MACHINES)
def test_a_charts_states_and_events_match_those_defined_in_python(
    machine: Machine[Context], stages: type[Enum], decisions: ModuleType
) -> None:
    """The states are NONE and the stored stages.

    The events are the module's leaf Decision classes.
    """
    definition = read(machine.name)
    assert set(definition.states) == {NONE, *(stage.value for stage in stages)}
    kinds = [kind for kind in vars(decisions).values() if isinstance(kind, type)]
    decision_classes = [
        k for k in kinds if issubclass(k, Decision) and k.__module__ == decisions.__name__
    ]
    names = {event_name(kind) for kind in decision_classes if not kind.__subclasses__()}
    assert set(definition.events) - definition.automatic == names


def test_member_lifecycle_chart_has_exactly_the_states_and_events_defined_in_python() -> None:
    """Automatic triggers are fired by the controller itself, so they have no MemberEvent."""
    definition = read(MEMBER.name)
    assert set(definition.states) == {step.value for step in Step}
    assert set(definition.events) - definition.automatic == set(get_args(MemberEvent))


@pytest.mark.parametrize("machine", [MEMBER, *(machine for machine, _, _ in STAGED_MACHINES)])
def test_each_charts_conditions_and_actions_resolve_to_functions_with_docstrings(
    machine: Machine[Any],
) -> None:
    """The name of every condition and action resolves to a function with a docstring."""
    # Firing any event makes the machine load its chart and resolve the names.
    with pytest.raises(IllegalEvent, match=r"does not handle nonsense|has no state none"):
        machine.fire(NONE, "nonsense", None)
    for function in (*machine.conditions.values(), *machine.actions.values()):
        assert (function.__doc__ or "").strip()


def new_learner(step: Step = Step.ADDING, member_id: str = "") -> Member:
    return Member(
        name="etcd-4",
        generation=1,
        id=member_id,
        role=Role.LEARNER,
        step=step,
        host="10.0.0.4",
        peer_port=2380,
        client_port=2379,
        agent_id="agent-4",
        hostname="four",
    )


def test_a_learner_becomes_a_voter_only_when_it_is_seen_voting() -> None:
    """A late or repeated `started` changes nothing."""
    learner, steps = new_learner(), []
    events: tuple[MemberEvent, ...] = ("launched", "started", "started", "seen_voting", "started")
    for event in events:
        learner = advance_member(learner, event)
        steps.append((learner.step, learner.role))
    assert steps == [
        (Step.LAUNCHING, Role.LEARNER),
        (Step.JOINING, Role.LEARNER),
        (Step.JOINING, Role.LEARNER),
        (Step.VOTER, Role.VOTER),
        (Step.VOTER, Role.VOTER),
    ]
    with pytest.raises(IllegalEvent, match="starts without data only once"):
        advance_member(learner, "launched")


def test_an_abandoned_removal_returns_the_member_to_its_previous_state() -> None:
    """A member that has served has an ID, and is a voter again.  Otherwise it is still joining."""
    served, never_served = new_learner(Step.VOTER, "00000000000000ab"), new_learner(Step.JOINING)
    for before in (served, never_served):
        assert advance_member(advance_member(before, "removal_begun"), "removal_given_up") == before


def test_several_threads_can_fire_one_machine_at_the_same_time() -> None:
    """A program may run several controllers, each in a thread of its own.

    Every action waits at the barrier, so both threads must be inside the same transition at once.
    """
    barrier = threading.Barrier(2, timeout=10)
    actions = dict.fromkeys(RESEED.actions, _action_waiting_at(barrier))
    conditions = dict.fromkeys(RESEED.conditions, bool)
    machine: Machine[str] = Machine("reseed", conditions, actions)
    states: list[str] = []

    def fire() -> None:
        states.append(machine.fire("holding", "candidate_failed", "any").state)

    threads = [threading.Thread(target=fire) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert states == ["holding", "holding"]  # this transition leads back to its own state


def _action_waiting_at(barrier: threading.Barrier):
    def action(context: str) -> str:
        barrier.wait()
        return context

    return action

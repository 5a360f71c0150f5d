"""Passing and failing traces for the oracles on competing schedulers."""

from attrs import evolve

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import Step
from etcdmesos.simulation import facts as f
from etcdmesos.statemachine.step import Command
from tests.simulation.oracles import make

KILL = c.Kill(task_id="etcd-1-1", agent_id="agent-1")
ELECTED = make.stepped(e.LeadershipGained())
FAILED_OVER = make.stepped(e.FrameworkRefused(message="Framework failed over"))
SUBSCRIBES = make.stepped(None, c.Subscribe(framework_id="fw"))
ENDING = evolve(
    make.THREE, members=tuple(evolve(m, step=Step.REMOVING) for m in make.THREE.members)
)


def executed_by_master(command: Command, framework_id: str = "fw") -> f.MasterCallExecuted:
    return f.MasterCallExecuted(framework_id=framework_id, command=command)


CASES = {
    "only_the_leader_acts": (
        (ELECTED, make.stepped(None, KILL), make.stepped(e.LeadershipSuspended(reason="r"))),
        (ELECTED, make.stepped(e.LeadershipSuspended(reason="r")), make.stepped(None, KILL)),
        "Kill is sent by a scheduler that is not elected",
    ),
    "the_failed_over_stay_away": (
        (SUBSCRIBES, FAILED_OVER),
        (FAILED_OVER, SUBSCRIBES),
        "the scheduler subscribes again after the master reported a failover",
    ),
    "changes_follow_a_write": (
        (
            make.stored(make.SERVED),
            make.sent(make.remove(3)),
            make.stored(make.SERVED),
            make.sent(make.remove(3)),
        ),
        (
            make.stored(make.SERVED),
            make.sent(make.remove(3)),
            make.stored(make.SERVED, process=2),
            make.sent(make.remove(3)),
        ),
        "was not written since",
    ),
    "the_deposed_are_not_obeyed": (
        (
            make.stored(ENDING),
            executed_by_master(KILL),
            make.stored(make.THREE),
            executed_by_master(KILL, "another"),
        ),
        (
            make.stored(ENDING),
            make.stored(evolve(make.THREE, epoch=2), process=2),
            executed_by_master(KILL),
        ),
        "etcd-1-1 is being stopped, but the record lists etcd-1 as voter",
    ),
    "one_leads": (
        (make.settled(leaders=1),),
        (make.settled(leaders=2),),
        "2 schedulers consider themselves active",
    ),
}
"""By oracle: a passing trace, a failing trace, and a part of the violation's message."""

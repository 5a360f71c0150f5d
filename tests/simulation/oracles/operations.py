"""Passing and failing traces for the oracles on drained agents and undone rollouts."""

import json
from base64 import b64encode

from attrs import evolve

from etcdmesos.cluster.queries.former_settings import UNDONE
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.record import BY_OPERATOR, Record, Rollout
from etcdmesos.mesos.offers import MachineWindow, Unavailability
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation import facts as f
from tests.simulation.oracles import make

ENDS = f.EndedByKill(executor="etcd-1-1")
KILL = c.Kill(task_id="etcd-1-1", agent_id="agent-1")

_DRAINING_DATA = b64encode(json.dumps({"draining": "yes"}).encode()).decode()
_RUNNING = make.updated("etcd-1-1", TaskState.RUNNING)
DRAINED = evolve(_RUNNING, status=evolve(_RUNNING.status, data=_DRAINING_DATA))
SCHEDULED = make.stepped(
    e.MaintenanceRead(
        machines=(MachineWindow(hostname="agent-1", window=Unavailability(start=0.0, end=9e9)),)
    ),
    after=make.model(phase="recovering"),
)
LEAVES = make.record(make.member(1, replace_reason="drain"), make.member(2), make.member(3))

BEFORE, AFTER = ({"cpus": cpus, "mem": "256", "disk": "512"} for cpus in ("1", "2"))
UNDONE_ROLLOUT = Rollout(began=1.0, goal="", former_config=BEFORE, undone=True)


def launched_with(launch_config: dict[str, str], rollout: Rollout = UNDONE_ROLLOUT) -> Record:
    """Return a record of three members that were launched with `launch_config`."""
    members = tuple(
        evolve(m, tasks=tuple(evolve(task, launch_config=launch_config) for task in m.tasks))
        for m in make.THREE.members
    )
    return evolve(make.THREE, members=members, rollout=rollout)


def restart_from(options: str, restart_reason: str = "") -> f.Stepped:
    """Return a step that restarts etcd-1 without options, after it had `options`."""
    member = launched_with({"options": options}).members[0]
    before = make.THREE.with_member(evolve(member, restart_reason=restart_reason))
    launch = make.launch(make.THREE, 1)
    spec = evolve(MemberSpec.from_json(launch.tasks[0].data), data_from="/1", options=())
    launch = evolve(launch, tasks=(evolve(launch.tasks[0], data=spec.to_json()),))
    return evolve(make.stepped(None, launch), before=make.model(before))


LAUNCH = make.sent(make.launch())
CASES = {
    "the_drained_serve_on": (
        (make.stepped(None, KILL), ENDS),
        (ENDS,),
        "etcd-1-1 exits, but no scheduler has requested that",
    ),
    "drains_are_heard": (
        (make.stepped(DRAINED, after=make.model(LEAVES)),),
        (make.stepped(DRAINED),),
        "etcd-1-1 is drained, but etcd-1 is not marked for replacement",
    ),
    "machines_are_left_in_time": (
        (SCHEDULED, make.stepped(e.TimerFired(), after=make.model(LEAVES))),
        (SCHEDULED, make.stepped(e.TimerFired())),
        "etcd-1 stays on agent-1, which is scheduled for maintenance",
    ),
    "the_way_back_leads_back": (
        (make.stored(launched_with(BEFORE)), LAUNCH),
        (make.stored(launched_with(AFTER)), LAUNCH),
        "etcd-1-1 is not launched with the resources from before the rollout",
    ),
    "members_get_the_applied_options": (
        (make.stored(evolve(make.THREE, config=ClusterConfig())), LAUNCH),
        (make.stored(evolve(make.THREE, config=ClusterConfig(etcd_option=("a=b",)))), LAUNCH),
        "etcd-1-1 is launched without the applied option a=b",
    ),
    "only_requested_restarts_change_options": (
        (restart_from("--a=b", restart_reason=BY_OPERATOR), restart_from("")),
        (restart_from("--a=b"),),
        "etcd-1-1 is launched with other options, but no restart was requested",
    ),
    "the_way_back_has_an_end": (
        (make.stored(launched_with(BEFORE, evolve(UNDONE_ROLLOUT, stop_reason=UNDONE))),),
        (make.stored(launched_with(AFTER, evolve(UNDONE_ROLLOUT, stop_reason=UNDONE))),),
        "the rollout counts as undone, but etcd-1 still has its settings",
    ),
}

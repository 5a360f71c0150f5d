"""Builders for the facts, records and commands in the traces of the oracles' tests."""

from typing import Any

from attrs import evolve

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import MesosLink, Model, StoreLink
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import Member, Pause, Purpose, Record, RecordedTask, Role
from etcdmesos.cluster.state.record import Step as MemberStep
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.tasks.launch import server_task
from etcdmesos.etcd.members import ListedMember, MemberHealth, MemberList
from etcdmesos.mesos.master_state import ListedFramework, ListedTask, MasterState
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.invariants import Violation
from etcdmesos.simulation.judging import Judge
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.oracles import Ledger, registered
from etcdmesos.statemachine.step import Command, CommandDone, Event, Step

OPTIONS = Options(
    constraints="hostname:UNLIKE:forbidden", backup_interval=60.0, reseed_policy="timeout"
)
SETTINGS = OPTIONS.settings()
OWN_FRAMEWORK = ListedFramework(
    id="fw", name="etcd-simulated", active=True, connected=True, tasks=()
)
STATE_WITHOUT_TASKS = MasterState(
    registered_agents=frozenset(),
    outstanding_agents=0,
    unreachable_agents=0,
    frameworks=(OWN_FRAMEWORK,),
)


def violation_of(oracle: str, *facts: f.Fact, settings: Settings = SETTINGS) -> str:
    """Run one oracle over a trace, and return the violation's message, or "" if there is none."""
    (chosen,) = [candidate for candidate in registered() if candidate.name == oracle]
    judge = Judge(Ledger(settings), [chosen])
    try:
        for fact in facts:
            judge.see(fact)
    except Violation as violation:
        # The message quotes the invariant.
        return violation.detail if chosen.invariant.quote in str(violation) else str(violation)
    return ""


def member(number: int, agent: str = "", **changes: Any) -> Member:
    """Return the voter `etcd-<number>`, by default on an agent of its own."""
    name = f"etcd-{number}"
    agent = agent or f"agent-{number}"
    task = RecordedTask(
        id=f"{name}-1", purpose=Purpose.SERVER, agent_id=agent, executor_id=f"{name}-1"
    )
    default = Member(
        name=name,
        generation=1,
        role=Role.VOTER,
        step=MemberStep.VOTER,
        host=agent,
        peer_port=31000,
        client_port=31001,
        agent_id=agent,
        hostname=agent,
        tasks=(task,),
    )
    return evolve(default, **changes)


def record(*members: Member, **changes: Any) -> Record:
    """Return a record with these members, a target size of three, and epoch 1."""
    default = Record(
        cluster_name="simulated",
        framework_name="etcd-simulated",
        framework_id="fw",
        epoch=1,
        target_size=3,
        generation=1 if members else 0,
        members=members,
        next_member=len(members) + 1,
    )
    return evolve(default, **changes)


THREE = record(member(1), member(2), member(3))
LAUNCHING = evolve(
    THREE, members=tuple(evolve(m, step=MemberStep.LAUNCHING) for m in THREE.members)
)
SERVED = evolve(THREE, served=True, cluster_id="c1")
PAUSED = evolve(SERVED, pause=Pause(since=1.0, reason="new switches"))


def model(saved_record: Record = THREE, phase: str = "degraded", **changes: Any) -> Model:
    """Return the model of a scheduler that has loaded its record and subscribed to Mesos."""
    default = Model(
        settings=SETTINGS,
        phase=phase,
        record=saved_record,
        store=StoreLink(loaded=True),
        mesos=MesosLink(subscribed=True, master_state=STATE_WITHOUT_TASKS),
    )
    return evolve(default, **changes)


def stepped(
    event: Event | None = None,
    *commands: Command,
    before: Model | None = None,
    after: Model | None = None,
    now: float = 10.0,
    process: int = 1,
    **step: Any,
) -> f.Stepped:
    """Return the fact that the controller has handled `event` and issued `commands`."""
    after = after or before or model()
    return f.Stepped(
        process=process,
        event=event or e.TimerFired(),
        before=before or after,
        step=Step(model=after, commands=commands, **step),
        now=now,
    )


def sent(command: Command, process: int = 1) -> f.CommandSent:
    return f.CommandSent(process=process, command=command, now=10.0)


def listed(*members: Member, process: int = 1) -> f.Stepped:
    """Return the step that reads etcd's member list.  A member without a task has not started."""
    entries = tuple(
        ListedMember(
            id=f"id-{m.name[5:]}",
            name=m.name if m.tasks else "",
            peer_urls=(m.peer_url,),
            client_urls=(),
            learner=m.role is Role.LEARNER,
        )
        for m in members
    )
    listing = MemberList(cluster_id="c1", members=entries)
    return stepped(e.MembersListed(members=listing), process=process)


def learner(number: int, **changes: Any) -> Member:
    """Return the learner `etcd-<number>`, which is added but not launched yet."""
    default = member(number, role=Role.LEARNER, step=MemberStep.ADDING, tasks=())
    return evolve(default, initial_state="existing", **changes)


def remove(number: int) -> c.RemoveMember:
    return c.RemoveMember(member=f"etcd-{number}", id=f"id-{number}", client_url="http://m:1")


def promote(number: int) -> c.PromoteLearner:
    return c.PromoteLearner(member=f"etcd-{number}", id=f"id-{number}", client_url="http://m:1")


def add(number: int) -> c.AddLearner:
    url = learner(number).peer_url
    return c.AddLearner(member=f"etcd-{number}", peer_url=url, client_url="http://m:1")


def done(command: Command) -> f.Stepped:
    """Return the step in which the scheduler learns that `command` has succeeded."""
    return stepped(CommandDone(command=command))


def changed(kind: str, number: int, **changes: Any) -> f.MembersChanged:
    """Return the fact that etcd has applied a membership change."""
    default = f.MembersChanged(
        kind=kind, member=f"id-{number}", learner=kind == "add", by_hand=False, listed=3
    )
    return evolve(default, **changes)


def stored(saved_record: Record, process: int = 1) -> f.Stored:
    return f.Stored(process=process, record=saved_record)


def launch(saved_record: Record = LAUNCHING, *numbers: int, offer: str = "o1") -> c.Launch:
    """Return the command that launches the members with these `numbers`, or all members."""
    members = [m for m in saved_record.members if not numbers or int(m.name[5:]) in numbers]
    return c.Launch(
        offer_ids=(offer,),
        tasks=tuple(server_task(m, _placement(m), saved_record, SETTINGS) for m in members),
    )


def _placement(placed_member: Member) -> Placement:
    return Placement(
        offer_ids=("o1",),
        agent_id=placed_member.agent_id,
        hostname=placed_member.hostname,
        address=placed_member.host,
        peer_port=placed_member.peer_port,
        client_port=placed_member.client_port,
        resources=(),
        executor_resources=(),
    )


def updated(task: str, state: TaskState, uuid: str = "") -> e.TaskUpdated:
    return e.TaskUpdated(
        status=TaskStatus(task_id=task, state=state, agent_id="agent-1", uuid=uuid)
    )


def subscribed() -> f.Stepped:
    """Return the step in which the scheduler learns that it is subscribed."""
    return stepped(e.Subscribed(framework_id="fw", master="master:5050"))


def state_read(state: MasterState = STATE_WITHOUT_TASKS) -> f.Stepped:
    return stepped(e.MasterStateRead(state=state, subscription=1))


def task_reported(task: str, state: TaskState = TaskState.RUNNING) -> f.Stepped:
    return stepped(updated(task, state))


def offered(*ids: str, agent: str = "a", hostname: str = "a", zone: str = "") -> f.Stepped:
    """Return the step that receives offers with these IDs."""
    offers = tuple(
        Offer(
            id=i,
            agent_id=agent,
            hostname=hostname,
            address=hostname,
            resources=(),
            attributes={},
            zone=zone,
        )
        for i in ids
    )
    return stepped(e.OffersReceived(offers=offers))


def probed(name: str, at: float = 10.0, leader: str = "l") -> f.Stepped:
    """Return the step in which a probe finds this member serving under `leader`."""
    health = MemberHealth(
        cluster_id="c1",
        member_id=f"id-{name[5:]}",
        version="3.5.30",
        leader=leader,
        term=2,
        commit_index=1,
        applied_index=1,
        revision=1,
        db_size=1,
        db_size_in_use=1,
        learner=False,
    )
    return stepped(e.MemberProbed(member=name, health=health), now=at)


def progressed(at: float = 10.0) -> f.Stepped:
    return stepped(e.ProgressMade(member="etcd-1"), now=at)


def state_with_namesake(*tasks: str) -> MasterState:
    """Return a master state in which another framework of the same name runs these tasks."""
    listed = tuple(
        ListedTask(id=t, agent_id="z", executor_id=t, state=TaskState.RUNNING, labels={})
        for t in tasks
    )
    other = ListedFramework(
        id="other", name="etcd-simulated", active=True, connected=True, tasks=listed
    )
    return evolve(STATE_WITHOUT_TASKS, frameworks=(OWN_FRAMEWORK, other))


def etcd_started(number: int = 1, **changes: Any) -> f.EtcdStarted:
    default = f.EtcdStarted(
        executor=f"etcd-{number}-1",
        member=f"etcd-{number}",
        token="t1",
        generation=1,
        epoch=1,
        epoch_seen=1,
        directory=f"agent-{number}:/s/data/etcd-{number}",
    )
    return evolve(default, **changes)


def command_received(epoch: int, *, recorded: bool) -> f.ExecutorCommandReceived:
    return f.ExecutorCommandReceived(
        executor="etcd-1-1", epoch=epoch, epoch_seen=2, recorded=recorded
    )


def settled(saved_record: Record = SERVED, phase: str = "healthy", **changes: Any) -> f.Settled:
    """Return the fact that ends a run, by default with a healthy cluster."""
    tasks = frozenset(task.id for m in saved_record.members for task in m.tasks)
    default = f.Settled(
        now=10.0,
        model=model(saved_record, phase),
        alive=tasks,
        keys=frozenset(),
        lost_majority=False,
    )
    return evolve(default, **changes)

"""Passing and failing traces for the oracles on reseeds."""

from typing import Any

from attrs import evolve

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.reseed import CompletedReseed, Reseed, ReseedStage, SeedSnapshot
from etcdmesos.etcd.members import ListedMember, MemberList
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import ExecutorState, Report, SavedSnapshot
from etcdmesos.simulation import facts as f
from tests.simulation.oracles import make

SERVED = evolve(
    make.SERVED, members=tuple(evolve(m, id=f"id-{m.name[5:]}") for m in make.SERVED.members)
)
MEASURING = Reseed(generation=2, stage=ReseedStage.MEASURING, began=1.0, why="w")
HOLDING = evolve(MEASURING, stage=ReseedStage.HOLDING)
CHOSEN = SeedSnapshot(sha256="ab", revision=5, commit_index=8, bump=1000)
SEEDING = evolve(
    MEASURING, stage=ReseedStage.SEEDING, seed="etcd-3", seed_snapshot=CHOSEN, proven_stopped=True
)
COMPLETED = CompletedReseed(
    generation=2,
    at=1.0,
    why="w",
    member="etcd-3",
    revision=5,
    bump=1000,
    highest_revision=6,
    proven_stopped=True,
    by_operator=False,
    former_data_locations=(),
)
NEW = evolve(
    SERVED,
    generation=2,
    cluster_id="c2",
    members=(evolve(SERVED.members[2], generation=2, id="new"),),
    reseeds=(COMPLETED,),
)
CONNECTED = (make.stepped(e.LeadershipGained()), make.subscribed())
DEAD = tuple(make.task_reported(f"etcd-{n}-1", TaskState.FAILED) for n in (1, 2))


def stored_reseed(reseed: Reseed) -> f.Stored:
    return make.stored(evolve(SERVED, reseed=reseed))


def sent_to_executor(order: orders.Order) -> f.CommandSent:
    data = orders.encode(order)
    return make.sent(c.SendMessage(executor_id="x", agent_id="a", data=data))


def reported(number: int, state: ExecutorState = ExecutorState.HELD, index: int = 8) -> f.Stepped:
    """Return the step in which the executor of etcd-<number> reports its state in the reseed."""
    saved = SavedSnapshot(sha256="ab", size=1, revision=5, applied_index=index, path="s")
    report = Report(
        task_id=f"etcd-{number}-1", epoch=1, generation=2, standing=state, snapshot=saved
    )
    event = e.ExecutorSaid(agent_id="a", executor_id="x", data=orders.encode(report))
    return make.stepped(event)


def seed_started(**changes: Any) -> f.EtcdStarted:
    return make.etcd_started(
        3, **{"generation": 2, "token": "t2", "cluster_id": "c2", "voters": 1, **changes}
    )


def probed_as_new(leader: str = "new") -> f.Stepped:
    probe = make.probed("etcd-3", leader=leader)
    assert isinstance(probe.event, e.MemberProbed)
    health = evolve(probe.event.health, cluster_id="c2", member_id="new")
    return evolve(probe, event=evolve(probe.event, health=health))


def listed_as_new() -> f.Stepped:
    entry = ListedMember(id="new", name="etcd-3", peer_urls=(), client_urls=(), learner=False)
    listing = MemberList(cluster_id="c2", members=(entry,))
    return make.stepped(e.MembersListed(members=listing))


def wrote(key: str, revision: int, token: str = "t1", index: int = 0) -> f.WriteAcknowledged:  # noqa: S107
    return f.WriteAcknowledged(key=key, token=token, revision=revision, index=index)


COMMITTED = make.stepped(e.ProgressMade(member="etcd-3"))
RESEEDED = (make.etcd_started(1), stored_reseed(SEEDING), seed_started(), make.stored(NEW))
FIRST_EXITED = evolve(
    SERVED,
    members=(
        *(
            evolve(m, sandbox="/s", tasks=(evolve(m.tasks[0], final_state="TASK_FAILED"),))
            for m in SERVED.members[:1]
        ),
        *SERVED.members[1:],
    ),
)
BEGUN = make.stored(evolve(FIRST_EXITED, reseed=MEASURING))
COLLECTED = f.SandboxCollected(path="agent-1:/s")
HOLD = orders.Hold(task_id="etcd-3-1", epoch=1, generation=2, in_force=1)
MOVED = f.DataMoved(host="a", source="/s/data/m", target="/s/aside/m-2", content="1")

MEASURES = make.stepped(
    before=make.model(SERVED),
    after=make.model(evolve(SERVED, reseed=MEASURING)),
    save=evolve(SERVED, reseed=MEASURING),
)

CASES = {
    "the_connected_reseed": (
        (*CONNECTED, MEASURES),
        (MEASURES,),
        "a reseed is measuring while the scheduler is not connected",
    ),
    "orders_are_on_record": (
        (stored_reseed(HOLDING), sent_to_executor(HOLD)),
        (stored_reseed(MEASURING), sent_to_executor(HOLD)),
        "Hold is sent, but the saved stage is measuring",
    ),
    "reseeds_only_when_quorum_is_gone": (
        (*CONNECTED, make.stored(SERVED), *DEAD, stored_reseed(MEASURING)),
        (*CONNECTED, make.stored(SERVED), make.probed("etcd-3"), stored_reseed(MEASURING)),
        "a reseed is measuring, but etcd-3 recently reported a leader",
    ),
    "reseeds_wait_for_data": (
        (*CONNECTED, make.etcd_started(1), make.stored(FIRST_EXITED), COLLECTED, BEGUN),
        (*CONNECTED, make.etcd_started(1), make.stored(FIRST_EXITED), BEGUN),
        "a reseed starts without waiting for etcd-1, whose data is in agent-1:/s/data/etcd-1",
    ),
    "others_are_dead_or_held": (
        (stored_reseed(HOLDING), DEAD[0], reported(2), reported(3), stored_reseed(SEEDING)),
        (stored_reseed(HOLDING), reported(3), stored_reseed(SEEDING)),
        "the reseed from etcd-3 is marked as proven, but the old quorum may still serve",
    ),
    "reseeds_are_told": (
        (stored_reseed(SEEDING), make.stored(NEW)),
        (stored_reseed(SEEDING), make.stored(evolve(NEW, reseeds=()))),
        "generation 2 is current, but the reseed is not reported",
    ),
    "the_best_is_the_seed": (
        (stored_reseed(HOLDING), reported(2, index=7), reported(3), stored_reseed(SEEDING)),
        (stored_reseed(HOLDING), reported(2, index=9), reported(3), stored_reseed(SEEDING)),
        "seed member etcd-3 ends at (0, 8), but etcd-2 has (0, 9)",
    ),
    "the_held_stay_down": (
        (make.etcd_started(1),),
        (make.etcd_started(1, held=True),),
        "its member is held",
    ),
    "holds_come_before_seeds": (
        (make.etcd_started(1), stored_reseed(SEEDING), seed_started()),
        (make.etcd_started(1), make.etcd_started(2), stored_reseed(SEEDING), seed_started()),
        "starts as the seed while etcd-1, etcd-2 run",
    ),
    "seeds_are_new_clusters": (
        (stored_reseed(SEEDING), seed_started()),
        (stored_reseed(SEEDING), seed_started(cluster_id="c1")),
        "on data of cluster c1",
    ),
    "only_copies_are_forced": (
        (f.ClusterForced(path="a:/s", own=False), make.etcd_started(1)),
        (f.ClusterForced(path="a:/s", own=True),),
        "--force-new-cluster is run on a:/s",
    ),
    "announced_when_verified": (
        (stored_reseed(SEEDING), probed_as_new(), listed_as_new(), COMMITTED, make.stored(NEW)),
        (stored_reseed(SEEDING), probed_as_new(), listed_as_new(), make.stored(NEW)),
        "was not seen to commit",
    ),
    "attempts_have_their_own_generations": (
        (stored_reseed(SEEDING), stored_reseed(evolve(HOLDING, generation=3))),
        (stored_reseed(SEEDING), stored_reseed(evolve(SEEDING, seed="etcd-2"))),
        "both seeds of generation 2",
    ),
    "what_is_set_aside_is_kept": (
        (MOVED, evolve(MOVED, source=MOVED.target, target=MOVED.source)),
        (MOVED, make.settled(data={})),
        "a:/s/aside/m-2 is gone",
    ),
    "losses_are_admitted": (
        (wrote("k", 6, index=9), *RESEEDED, make.settled(NEW)),
        (wrote("k", 5, index=9), *RESEEDED, make.settled(NEW)),
        "k of revision 5 is missing, but losses were reported only above revision 5",
    ),
}
"""By oracle: a passing trace, a failing trace, and a part of the violation's message."""

"""Passing and failing traces for the oracles on corruption."""

from attrs import evolve

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import ChangeKind, MembershipChange
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.etcd.members import Alarm
from etcdmesos.simulation import facts as f
from tests.simulation.oracles import backed_up, make, reseedings


def damaged(*numbers: int, voters: tuple[int, ...] = (1, 2, 3)) -> f.DamageChanged:
    """Return the fact that these members have the same wrong value."""
    return f.DamageChanged(
        cluster="c1",
        voters=frozenset(f"id-{number}" for number in voters),
        damage={f"id-{number}": "wrong" for number in numbers},
    )


def marked_corrupt(number: int, reseed: Reseed | None = None) -> f.Stored:
    """Return the save of a record that marks etcd-<number> as corrupt."""
    members = tuple(make.member(n, id=f"id-{n}", corrupt=n == number) for n in (1, 2, 3))
    return make.stored(evolve(make.SERVED, members=members, reseed=reseed))


def hashes_received(*values: int) -> f.Stepped:
    """Return the step in which etcd-1, etcd-2 and so on report these hashes."""
    hashes = {
        f"etcd-{number}": DataHash(revision=1, compact_revision=0, value=value)
        for number, value in enumerate(values, 1)
    }
    return make.stepped(e.MembersHashed(cluster_id="c1", hashes=hashes))


ADDING = make.stored(
    evolve(make.SERVED, change=MembershipChange(kind=ChangeKind.ADD, member="etcd-4", generation=1))
)
SERVED = make.stored(make.SERVED)
ALARM = Alarm("id-2", "CORRUPT")
DISARM = make.sent(c.DisarmAlarm(member="etcd-2", client_url="http://b:1", alarm=ALARM))
SEEDED = marked_corrupt(1, evolve(reseedings.MEASURING, stage=ReseedStage.SEEDING, seed="etcd-1"))
NAMED = make.stepped(e.ReseedAsked(number=1, member="etcd-1"))
REMOVED = (marked_corrupt(1), make.sent(make.remove(1)))
WRONG_BACKUP = evolve(backed_up.completed(), damaged_id="id-1")

CASES = {
    "only_the_damaged_are_marked": (
        (damaged(1), marked_corrupt(1), damaged(1, 2), marked_corrupt(3)),
        (damaged(1), marked_corrupt(2)),
        "etcd-2 is marked as corrupt, but its data is intact",
    ),
    "alarms_outlast_the_damage": (
        (SERVED, damaged(1, voters=(2, 3)), DISARM),
        (SERVED, damaged(1), DISARM),
        "while id-1 votes with a wrong value",
    ),
    "disagreements_are_not_outvoted": (
        (SERVED, damaged(1), hashes_received(7, 7), ADDING),
        (SERVED, damaged(1), hashes_received(7, 8), ADDING),
        "etcd-4 is being added while the voters' data differs",
    ),
    "damaged_members_leave": (
        (make.settled(),),
        (make.settled(damaged=("etcd-1",)),),
        "etcd-1 still votes with a wrong value",
    ),
    "damage_is_not_backed_up": (
        (WRONG_BACKUP,),
        (evolve(WRONG_BACKUP, comparable=True),),
        "an intact majority was available for comparison",
    ),
    "the_marked_are_no_seeds": (
        (marked_corrupt(1), NAMED, SEEDED),
        (marked_corrupt(1), SEEDED),
        "etcd-1 is chosen as the seed member, but was marked as corrupt",
    ),
    "damaged_data_is_kept": (
        (*REMOVED, f.DamagedDataDestroyed(member="id-1", now=90_000.0)),
        (*REMOVED, f.DamagedDataDestroyed(member="id-1", now=70.0)),
        "the data of etcd-1 is destroyed 60 s after its removal",
    ),
}
"""By oracle: a passing trace, a failing trace, and a part of the violation's message."""

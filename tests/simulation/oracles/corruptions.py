"""Traces for the oracles on corruption: kept and broken."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.reseed.record import Reseed, ReseedStage
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.etcd.members import Alarm
from etcdmesos.simulation import facts as f
from tests.simulation.oracles import backed_up, make, reseedings


def damaged(*numbers: int, voters: tuple[int, ...] = (1, 2, 3)) -> f.DamageChanged:
    """These members have the same wrong value."""
    return f.DamageChanged(
        cluster="c1",
        voters=frozenset(f"id-{number}" for number in voters),
        damage={f"id-{number}": "wrong" for number in numbers},
    )


def marked(number: int, reseed: Reseed | None = None) -> f.Stored:
    members = tuple(make.member(n, corrupt=n == number) for n in (1, 2, 3))
    return make.stored(evolve(make.SERVED, members=members, reseed=reseed))


SERVED = make.stored(make.SERVED)
ALARM = Alarm("id-2", "CORRUPT")
DISARM = make.released(c.DisarmAlarm(member="etcd-2", client_url="http://b:1", alarm=ALARM))
SEEDED = marked(1, evolve(reseedings.MEASURING, stage=ReseedStage.SEEDING, seed="etcd-1"))
NAMED = make.stepped(e.ReseedAsked(number=1, member="etcd-1"))
REMOVED = (marked(1), make.released(make.remove(1)))
WRONG_BACKUP = evolve(backed_up.counts(), damaged="id-1")

CASES = {
    "only_the_damaged_are_marked": (
        (damaged(1), marked(1), damaged(1, 2), marked(3)),
        (damaged(1), marked(2)),
        "etcd-2 is marked as corrupt, and its data is sound",
    ),
    "alarms_outlast_the_damage": (
        (SERVED, damaged(1, voters=(2, 3)), DISARM),
        (SERVED, damaged(1), DISARM),
        "while id-1 votes with a wrong value",
    ),
    "damaged_members_leave": (
        (make.settled(),),
        (make.settled(damaged=("etcd-1",)),),
        "etcd-1 still votes with a wrong value",
    ),
    "damage_is_not_backed_up": (
        (WRONG_BACKUP,),
        (evolve(WRONG_BACKUP, comparable=True),),
        "a sound majority could have been compared",
    ),
    "the_marked_are_no_seeds": (
        (marked(1), NAMED, SEEDED),
        (marked(1), SEEDED),
        "etcd-1 is to be the seed, and was marked",
    ),
    "damaged_data_is_kept": (
        (*REMOVED, f.DamagedDataDestroyed(member="id-1", now=90_000.0)),
        (*REMOVED, f.DamagedDataDestroyed(member="id-1", now=70.0)),
        "the data of etcd-1 is destroyed 60 s after its removal",
    ),
}
"""By oracle: a trace that it accepts, one that it refuses, and what it says of that."""

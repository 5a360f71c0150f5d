"""Passing and failing traces for the oracles on the proxy."""

from attrs import evolve

from etcdmesos.simulation import facts as f
from tests.simulation.oracles import make
from tests.simulation.oracles.copies import began

OWN_CLUSTER = "a_proxy_serves_only_its_cluster"


def saved(cluster: str) -> f.Stored:
    return make.stored(evolve(make.SERVED, cluster_id=cluster))


def served(cluster: str) -> f.ProxyServed:
    return f.ProxyServed(process=9, cluster=cluster, now=30.0)


SEEDED = (began("c1"), saved("c1"), served("c1"), began("c2"))
CASES = {
    OWN_CLUSTER: (
        (*SEEDED, served("c2"), saved("c2"), began("c3"), saved("c3"), served("c3")),
        (*SEEDED, saved("c2"), served("c2"), served("c1")),
        "gone back from cluster c2 to the replaced c1",
    ),
    "a_proxy_serves_when_its_cluster_does": (
        (f.ProxyAwaited(cluster="c1", seconds=90.0),),
        (f.ProxyAwaited(cluster="c1", seconds=91.0),),
        "cluster c1 has served for 91 s, but not through the proxy",
    ),
}
REFUSED = {
    "gone back": (*SEEDED, saved("c2"), served("c2"), saved("c1"), served("c1")),
    "abandoned": (*SEEDED, served("c2"), began("c3"), saved("c3")),
}
"""More traces that OWN_CLUSTER refuses, by a part of its message."""

"""Passing and failing traces for the ground-truth oracles."""

from attrs import evolve

from etcdmesos.simulation import facts as f
from etcdmesos.simulation.advice_facts import AdviceFollowed

KEPT = "acknowledged_writes_are_kept"
COPY = f.Copy(name="data/etcd-1 on agent-1", keys=frozenset({"k"}), member="etcd-1")
DESTROYED = f.CopyDestroyed(copy=evolve(COPY, destroyed=True))
ACCEPTED = f.LossAccepted(request="reseed")
UNINSTALLS = f.LossAccepted(request="uninstall")


def began(
    cluster: str, *keys: str, copies: tuple[f.Copy, ...] = (), majority: tuple[str, ...] = ()
) -> f.ClusterBegan:
    """Return the fact that `cluster` starts with `keys`, while these `copies` of the data exist."""
    census = f.Census(now=20.0, copies=copies, majority=majority)
    return f.ClusterBegan(cluster=cluster, keys=frozenset(keys), census=census)


def announced(cluster: str) -> f.ClusterAnnounced:
    return f.ClusterAnnounced(cluster=cluster, now=21.0)


def wrote(key: str, cluster: str, revision: int, at: float = 10.0) -> f.WriteAcknowledged:
    return f.WriteAcknowledged(key=key, token=cluster, cluster=cluster, revision=revision, at=at)


def replaced(*copies: f.Copy) -> tuple[f.Fact, ...]:
    """Return a trace in which an empty cluster replaces the first one while `copies` exist."""
    return began("c2", copies=copies), announced("c2")


def at_rest(cluster: str, *keys: str, copies: tuple[f.Copy, ...] = ()) -> f.DataAtRest:
    """Return the state of the data at the end of a run.  `cluster` is "" if none serves."""
    census = f.Census(now=100.0, copies=copies)
    return f.DataAtRest(cluster=cluster, keys=frozenset(keys) if cluster else None, census=census)


SERVES = (began("c1"), announced("c1"), wrote("k", "c1", 2))
BESIDE_A_MAJORITY = began("c2", "k", majority=("agent-1", "agent-2"))
VOLUME = evolve(DESTROYED, volume=True)
FORMER = evolve(DESTROYED, in_use=False)
ADVISED = AdviceFollowed(step="restore", usable=(evolve(COPY, keys=frozenset()), COPY))
WRITTEN = f.WriteTried(accepted_by=frozenset({"c1"}), succeeded=True, reported_writable=True)
NOT_WRITTEN = f.WriteTried(accepted_by=frozenset(), succeeded=False, reported_writable=False)

CASES = {
    "following_the_advice_works": (
        (*SERVES, ADVISED, began("c2", "k"), announced("c2"), at_rest("c2", "k")),
        (*SERVES, ADVISED, *replaced(), at_rest("c2")),
        "after `restore`, clients lack k, which data/etcd-1 on agent-1 had",
    ),
    "last_copies_are_kept": (
        (*SERVES, *replaced(), evolve(FORMER, others=(COPY,)), UNINSTALLS, FORMER),
        (*SERVES, *replaced(), ACCEPTED, FORMER),
        "the product destroyed data/etcd-1 on agent-1, the last copy of 1 of 1",
    ),
    KEPT: (
        (*SERVES, at_rest("c1", "k")),
        (*SERVES, *replaced(COPY)),
        "clients lack 1 of 1 acknowledged writes (k): data/etcd-1 on agent-1 had it",
    ),
    "losses_are_shown": (
        (*SERVES, *replaced(), f.StatusRead(warns_of_loss=True), at_rest("c2")),
        (*SERVES, *replaced(), f.StatusRead(warns_of_loss=False), at_rest("c2")),
        "(k), and the status does not say so",
    ),
    "one_cluster_serves": (
        (*SERVES, *replaced(), wrote("late", "c1", 3, at=30.0), WRITTEN),
        (*SERVES, evolve(WRITTEN, accepted_by=frozenset({"c1", "c2"}))),
        "clusters c1 and c2 accept writes at the end",
    ),
    "a_write_succeeds": (
        (WRITTEN, evolve(NOT_WRITTEN, copy_is_usable=False)),
        (NOT_WRITTEN,),
        "no write succeeds, although a usable copy of the data is left",
    ),
    "intact_majorities_are_kept": (
        (*SERVES, began("c3", "k"), ACCEPTED, BESIDE_A_MAJORITY),
        (*SERVES, BESIDE_A_MAJORITY),
        "a majority's data was intact on agent-1, agent-2",
    ),
    "revisions_never_go_back": (
        (*SERVES, began("c2"), wrote("l", "c2", 1002), wrote("late", "c1", 3)),
        (*SERVES, wrote("m", "c1", 6), began("c2"), wrote("l", "c2", 5)),
        "l has revision 5, but m in the previous cluster had 6",
    ),
    "volumes_of_members_stay": (
        (*SERVES, evolve(VOLUME, in_use=False), UNINSTALLS, VOLUME),
        (*SERVES, ACCEPTED, VOLUME),
        "the volume with data/etcd-1 on agent-1 is destroyed, but holds a member's data",
    ),
}
"""By oracle: a passing trace, a failing trace, and a part of the violation's message."""

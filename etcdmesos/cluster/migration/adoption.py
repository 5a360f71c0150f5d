"""A living cluster is taken in: `-adopt` names where it serves.

It is looked at until nothing stands in the way.  Then its members are put on record, all in one
write, and from there on they are replaced one by one.  Until that write nothing has been changed.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.migration.decisions import MOVE, Adopted, named, taken_in
from etcdmesos.cluster.migration.losses import PEERS, losses, tolerated
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.launch_config import etcd_options
from etcdmesos.cluster.queries.mixed_versions import mixing_blocker
from etcdmesos.cluster.queries.new_cluster import awaits
from etcdmesos.cluster.queries.versions import running_versions
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import UseOriginFlag
from etcdmesos.cluster.state.commands import Command, FindOutsiders
from etcdmesos.cluster.state.events import OutsidersFound
from etcdmesos.cluster.state.migration import AdoptionView
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Origin
from etcdmesos.cluster.state.settings import LARGEST, Settings
from etcdmesos.etcd.members import (
    MOST_TXN_OPS_MEASURED,
    FoundCluster,
    FoundMember,
    addresses,
    is_local,
)
from etcdmesos.etcd.versions import numbers
from etcdmesos.statemachine.context import SOON, event_of

LOOK_AGAIN = 5.0
"""Seconds between two looks while something stands in the way."""
FIRST_WITH_LEARNERS = (3, 4, 0)
SAME_FOR_ALL = {
    "heartbeat-interval": "100",
    "election-timeout": "1000",
    "auth-token": "simple",
    "max-request-bytes": "1572864",
    "max-txn-ops": "128",
}
"""Options that all members of a cluster must have alike, with etcd's defaults."""


def adopts(model: Model) -> bool:
    """Whether this scheduler is to adopt a cluster, and knows where that serves."""
    return awaits(model.record, Origin.ADOPTED) and bool(model.settings.adopt)


def adopt_if_new(context: Context) -> Context:
    """Look at the cluster that -adopt names, and take it in once nothing stands in the way."""
    model, view = context.model, context.model.adoption
    if not adopts(model) or not gate.allows(model, UseOriginFlag(), context.now):
        return context
    fresh = view.found is not None and view.found_at == context.now
    if view.found is not None and fresh and not any(objections(model, view.found, context.now)):
        adopted = decide(MOVE, context, Adopted(cluster=view.found))
        return adopted.update(adoption=AdoptionView()).wake_by(context.now + SOON).check_again()
    return context.ask(FindOutsiders(client_urls=model.settings.adopt), every=LOOK_AGAIN)


def take_found(context: Context) -> Context:
    """Keep what was found."""
    found, now = event_of(context, OutsidersFound).cluster, context.now
    view = context.model.adoption
    return context.update(adoption=evolve(view, found=found, found_at=now, failure=""))


def not_found(context: Context, _command: Command) -> Context:
    """Note why nothing was found."""
    failure = getattr(context.event, "reason", "")
    return context.update(adoption=evolve(context.model.adoption, found=None, failure=failure))


def objections(model: Model, found: FoundCluster, now: float) -> Iterator[Reason]:
    """What stands in the way of taking in the cluster that was found."""
    if found.refusal:
        yield Reason(Code.ETCD_ACCESS_DENIED, said=found.refusal)
    size, settings = len(found.members), model.settings
    if size > LARGEST or (settings.cluster_size_given and size > settings.cluster_size):
        yield Reason(Code.OUTSIDERS_TOO_MANY, count=size, size=min(settings.cluster_size, LARGEST))
    of_members = [_of_the_member(n, one, settings) for n, one in named(found.members).items()]
    troubles = [reason for reasons in of_members for reason in reasons]
    yield from troubles
    if troubles:
        return
    yield from _of_options(model, found)
    yield from losses(found, settings)
    if settings.tls is None and any(
        url.startswith("https:") for one in found.members for url in one.peer_urls
    ):
        yield Reason(Code.OUTSIDERS_SECURE)
    if PEERS not in settings.adopt_accept:
        yield from refusals(found)
    after = taken_in(model, found, now)
    if (
        reason := launch_blocker(after)
        or mixing_blocker(after, running_versions(after), auth=found.auth)
    ) is not None:
        yield reason


def refusals(found: FoundCluster) -> Iterator[Reason]:
    """The members with which the trial handshake failed."""
    for name, one in named(found.members).items():
        if one.peer_refusal:
            yield Reason(Code.OUTSIDER_REFUSES_PEERS, member=name, said=one.peer_refusal)


def _of_the_member(name: str, one: FoundMember, settings: Settings) -> Iterator[Reason]:
    health = one.health
    if not one.name:
        yield Reason(Code.NEVER_STARTED, id=one.id)
    elif health is None:
        yield Reason(Code.MEMBER_SILENT, member=name, said=one.failure)
    elif one.learner or health.learner:
        yield Reason(Code.OUTSIDER_LEARNS, member=name)
    elif not health.leader:
        yield Reason(Code.MEMBER_WITHOUT_LEADER, member=name)
    elif health.alarms:
        alarms = tuple(dict.fromkeys(alarm.kind for alarm in health.alarms))
        yield Reason(Code.OUTSIDER_ALARMED, member=name, alarms=alarms)
    elif (numbers(health.version) or FIRST_WITH_LEARNERS) < FIRST_WITH_LEARNERS:
        yield Reason(Code.OUTSIDER_TOO_OLD, member=name, runs=health.version)
    elif not _in_reach(addresses(one.peer_urls), settings):
        yield Reason(Code.OUTSIDER_OUT_OF_REACH, member=name, url=" ".join(one.peer_urls))


def _in_reach(peer_urls: tuple[str, ...], settings: Settings) -> bool:
    """Whether members here may reach one at these addresses."""
    if is_local(settings.artifacts.executor_uri):
        return bool(peer_urls)  # all agents are on this machine
    return not all(map(is_local, peer_urls))


def _of_options(model: Model, found: FoundCluster) -> Iterator[Reason]:
    """Those that new members lack, or have otherwise."""
    ours = dict(
        option.removeprefix("--").partition("=")[::2]
        for option in etcd_options(model.record, model.settings)
    )
    by_revision = found.option("auto-compaction-mode") == "revision"
    names = ("auto-compaction-mode", "auto-compaction-retention") if by_revision else ()
    for name in (*SAME_FOR_ALL, *names):
        default = SAME_FOR_ALL.get(name, "")
        given = ours.get(name) or default
        theirs = found.option(name) or (default if found.tells_options else given)
        if (name, theirs) == ("max-txn-ops", str(MOST_TXN_OPS_MEASURED)):
            if not given.isdecimal() or int(given) < MOST_TXN_OPS_MEASURED:
                yield Reason(Code.OUTSIDERS_TXN_OPS, least=MOST_TXN_OPS_MEASURED, given=given)
        elif theirs != given:
            yield Reason(Code.OUTSIDERS_OPTION, option=name, theirs=theirs, given=given)


def remarks(found: FoundCluster, settings: Settings) -> Iterator[str]:
    """What does not stand in the way, but should be known."""
    for name, one in named(found.members).items():
        if one.peer_failure:
            yield (
                f"this machine cannot reach {name} at its peer URL, which new members must connect "
                f"to: {one.peer_failure}"
            )
    if PEERS in settings.adopt_accept:
        yield from map(str, refusals(found))
    yield from tolerated(found, settings)
    if not found.tells_options:
        unknown = ", ".join(name for name in SAME_FOR_ALL if not found.option(name))
        yield (
            "some options of the external members cannot be read, such as those in the "
            f"environment or a file: set the same {unknown} with -etcd-option, and set the same "
            "-auto-compaction-retention (without it, history is never compacted)"
        )


def steps(found: FoundCluster) -> Iterator[str]:
    """What taking it in leads to, in order."""
    names = named(found.members)
    leader = next((name for name, one in names.items() if one.id == found.leader), "")
    for name, one in names.items():
        assert one.health is not None
        leads = ", leader" if name == leader else ""
        size = f"{one.health.db_size / (1 << 20):.1f} MiB"
        yield f"{name} at {one.client_url}: etcd {one.health.version}, {size}{leads}"
    others = [name for name in names if name != leader]
    for name in others:
        yield f"a new member joins as a learner, catches up and is promoted; then {name} leaves"
    yield f"{leader} stays until you run etcd-mesos-ctl move-in; then it is replaced, too"

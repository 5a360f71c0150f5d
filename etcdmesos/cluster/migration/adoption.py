"""This planner adopts a running cluster, whose client URLs `-adopt` gives.

The scheduler inspects that cluster repeatedly until there is no blocker.  It then saves all its
members in one write of the record, and replaces them one by one.  Nothing is changed before that
write, so a blocked adoption leaves the cluster as it was.
"""

from collections.abc import Iterator

from attrs import evolve

from etcdmesos.cluster.migration.decisions import (
    MOVE,
    Adopted,
    by_unique_name,
    with_adopted_cluster,
)
from etcdmesos.cluster.migration.losses import ACCEPT_PEERS, loss_blockers, tolerated_losses
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.launch_config import etcd_options
from etcdmesos.cluster.queries.mixed_versions import mixing_blocker
from etcdmesos.cluster.queries.new_cluster import awaits_origin
from etcdmesos.cluster.queries.versions import running_versions
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import UseOriginFlag
from etcdmesos.cluster.state.cluster_config import MAX_CLUSTER_SIZE
from etcdmesos.cluster.state.commands import Command, FindOutsiders
from etcdmesos.cluster.state.events import OutsidersFound
from etcdmesos.cluster.state.migration import AdoptionView
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Origin
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.etcd.members import (
    MAX_MEASURED_TXN_OPS,
    FoundCluster,
    FoundMember,
    is_loopback_url,
    network_urls,
)
from etcdmesos.etcd.versions import parse_version
from etcdmesos.statemachine.context import NEXT_STEP_DELAY, event_of

INSPECT_INTERVAL_SECONDS = 5.0
"""The cluster is inspected this often while the adoption is blocked."""
FIRST_VERSION_WITH_LEARNERS = (3, 4, 0)
OPTIONS_THAT_MUST_MATCH = {
    "heartbeat-interval": "100",
    "election-timeout": "1000",
    "auth-token": "simple",
    "max-request-bytes": "1572864",
    "max-txn-ops": "128",
}
"""All members of a cluster must agree on these options.  The values are etcd's defaults."""


def wants_to_adopt(model: Model) -> bool:
    """Return whether the scheduler has yet to take over the running cluster that -adopt names."""
    return awaits_origin(model.record, Origin.ADOPTED) and bool(model.settings.adopt)


def adopt_if_new(context: Context) -> Context:
    """Inspect the cluster that -adopt names, and adopt it once there is no blocker."""
    model = context.model
    view = context.model.adoption
    if not wants_to_adopt(model) or not gate.allows(model, UseOriginFlag(), context.now):
        return context
    cluster = view.found_cluster
    # Adopt only on the basis of an inspection that has just arrived, so that it is not stale.
    just_inspected = view.found_at == context.now
    if (
        cluster is not None
        and just_inspected
        and not any(adoption_blockers(model, cluster, context.now))
    ):
        adopted = decide(MOVE, context, Adopted(cluster=cluster))
        return (
            adopted.update(adoption=AdoptionView())
            .wake_by(context.now + NEXT_STEP_DELAY)
            .check_again()
        )
    return context.ask(
        FindOutsiders(client_urls=model.settings.adopt), every=INSPECT_INTERVAL_SECONDS
    )


def handle_external_cluster_found(context: Context) -> Context:
    """Store the result of inspecting the external cluster."""
    cluster = event_of(context, OutsidersFound).cluster
    now = context.now
    view = context.model.adoption
    return context.update(adoption=evolve(view, found_cluster=cluster, found_at=now, failure=""))


def handle_external_cluster_not_found(context: Context, _command: Command) -> Context:
    """Store why the external cluster could not be inspected, and drop the previous result."""
    failure = getattr(context.event, "reason", "")
    return context.update(
        adoption=evolve(context.model.adoption, found_cluster=None, failure=failure)
    )


def adoption_blockers(model: Model, cluster: FoundCluster, now: float) -> Iterator[Reason]:
    """Yield each reason why the external `cluster` cannot be adopted."""
    if cluster.refusal:
        yield Reason(Code.ETCD_ACCESS_DENIED, said=cluster.refusal)
    size = len(cluster.members)
    settings = model.settings
    if size > MAX_CLUSTER_SIZE or (settings.cluster_size_given and size > settings.cluster_size):
        yield Reason(
            Code.OUTSIDERS_TOO_MANY, count=size, size=min(settings.cluster_size, MAX_CLUSTER_SIZE)
        )
    member_blockers: list[Reason] = []
    for name, member in by_unique_name(cluster.members).items():
        member_blockers.extend(_member_blockers(name, member, settings))
    yield from member_blockers
    if member_blockers:
        return
    yield from _compatibility_blockers(model, cluster, now)


def _compatibility_blockers(model: Model, cluster: FoundCluster, now: float) -> Iterator[Reason]:
    """Yield each reason why new members could not join or replace those of external `cluster`."""
    settings = model.settings
    yield from _option_blockers(model, cluster)
    yield from loss_blockers(cluster, settings)
    peer_urls = (url for member in cluster.members for url in member.peer_urls)
    if settings.tls is None and any(url.startswith("https:") for url in peer_urls):
        yield Reason(Code.OUTSIDERS_SECURE)
    if ACCEPT_PEERS not in settings.adopt_accept:
        yield from peer_handshake_blockers(cluster)
    # Check that new members could be launched, and could run alongside the adopted ones.
    model_after_adoption = with_adopted_cluster(model, cluster, now)
    blocker = launch_blocker(model_after_adoption) or mixing_blocker(
        model_after_adoption, running_versions(model_after_adoption), auth=cluster.auth
    )
    if blocker is not None:
        yield blocker


def peer_handshake_blockers(cluster: FoundCluster) -> Iterator[Reason]:
    """Yield a blocker for each external member that rejected the trial TLS handshake.

    The handshake is made at the member's peer URL, with a certificate like that of a new member.
    """
    for name, member in by_unique_name(cluster.members).items():
        if member.peer_refusal:
            yield Reason(Code.OUTSIDER_REFUSES_PEERS, member=name, said=member.peer_refusal)


def _member_blockers(name: str, member: FoundMember, settings: Settings) -> Iterator[Reason]:
    """Yield the first reason, if any, why this external member blocks the adoption."""
    health = member.health
    if not member.name:
        yield Reason(Code.NEVER_STARTED, id=member.id)
    elif health is None:
        yield Reason(Code.MEMBER_SILENT, member=name, said=member.failure)
    elif member.learner or health.learner:
        yield Reason(Code.OUTSIDER_LEARNS, member=name)
    elif not health.leader:
        yield Reason(Code.MEMBER_WITHOUT_LEADER, member=name)
    elif health.alarms:
        alarms = tuple(dict.fromkeys(alarm.kind for alarm in health.alarms))
        yield Reason(Code.OUTSIDER_ALARMED, member=name, alarms=alarms)
    elif _lacks_learners(health.version):
        yield Reason(Code.OUTSIDER_TOO_OLD, member=name, runs=health.version)
    elif not _may_be_reachable(network_urls(member.peer_urls), settings):
        yield Reason(Code.OUTSIDER_OUT_OF_REACH, member=name, url=" ".join(member.peer_urls))


def _lacks_learners(etcd_version: str) -> bool:
    """Return whether this version of etcd is known to be too old to support learners."""
    version = parse_version(etcd_version)
    if not version:
        return False
    return version < FIRST_VERSION_WITH_LEARNERS


def _may_be_reachable(peer_urls: tuple[str, ...], settings: Settings) -> bool:
    """Return whether members on Mesos could reach a peer at one of `peer_urls`."""
    if is_loopback_url(settings.artifacts.executor_uri):
        return bool(peer_urls)  # all agents are on this machine
    return not all(map(is_loopback_url, peer_urls))


def _options_of_new_members(model: Model) -> dict[str, str]:
    """Return the etcd options that a new member would get, by name."""
    options = {}
    for option in etcd_options(model.record, model.settings):
        name, _, value = option.removeprefix("--").partition("=")
        options[name] = value
    return options


def _option_blockers(model: Model, cluster: FoundCluster) -> Iterator[Reason]:
    """Yield a blocker for each etcd option in which new members would differ from `cluster`."""
    own_options = _options_of_new_members(model)
    names = list(OPTIONS_THAT_MUST_MATCH)
    if cluster.option("auto-compaction-mode") == "revision":
        names += ["auto-compaction-mode", "auto-compaction-retention"]
    for name in names:
        default = OPTIONS_THAT_MUST_MATCH.get(name, "")
        own_value = own_options.get(name) or default
        # If the external members' options cannot be read, assume that they match.
        external_value = cluster.option(name) or (default if cluster.reports_options else own_value)
        yield from _option_mismatch(name, own_value, external_value)


def _option_mismatch(name: str, own_value: str, external_value: str) -> Iterator[Reason]:
    """Yield a blocker if new members and external ones would differ in the etcd option `name`."""
    if (name, external_value) == ("max-txn-ops", str(MAX_MEASURED_TXN_OPS)):
        # The scheduler tests the external cluster's limit only up to here, so it may be higher.
        if not own_value.isdecimal() or int(own_value) < MAX_MEASURED_TXN_OPS:
            yield Reason(Code.OUTSIDERS_TXN_OPS, least=MAX_MEASURED_TXN_OPS, given=own_value)
    elif external_value != own_value:
        yield Reason(Code.OUTSIDERS_OPTION, option=name, theirs=external_value, given=own_value)


def adoption_notes(cluster: FoundCluster, settings: Settings) -> Iterator[str]:
    """Yield notes for the dry run about problems that do not block the adoption."""
    for name, member in by_unique_name(cluster.members).items():
        if member.peer_failure:
            yield (
                f"this machine cannot reach {name} at its peer URL, which new members must connect "
                f"to: {member.peer_failure}"
            )
    if ACCEPT_PEERS in settings.adopt_accept:
        yield from map(str, peer_handshake_blockers(cluster))
    yield from tolerated_losses(cluster, settings)
    if not cluster.reports_options:
        unknown = ", ".join(name for name in OPTIONS_THAT_MUST_MATCH if not cluster.option(name))
        yield (
            "some options of the external members cannot be read, such as those in the "
            f"environment or a file: set the same {unknown} with -etcd-option, and set the same "
            "-auto-compaction-retention (without it, history is never compacted)"
        )


def adoption_steps(cluster: FoundCluster) -> Iterator[str]:
    """Yield the dry run's plan: the cluster's members, and then each replacement in order."""
    members = by_unique_name(cluster.members)
    leader = next((name for name, member in members.items() if member.id == cluster.leader), "")
    for name, member in members.items():
        assert member.health is not None
        leader_suffix = ", leader" if name == leader else ""
        size = mebibytes(member.health.db_size)
        yield f"{name} at {member.client_url}: etcd {member.health.version}, {size}{leader_suffix}"
    followers = [name for name in members if name != leader]
    for name in followers:
        yield f"a new member joins as a learner, catches up and is promoted; then {name} leaves"
    yield f"{leader} stays until you run etcd-mesos-ctl move-in; then it is replaced, too"

"""This planner destroys the volumes of former members, and releases their reservations.

Mesos would keep both for ever, and any framework with the same role could read the data.  A volume
can be destroyed only while its agent offers it, so it stays in `Record.former_volumes` until it is
known to be gone.  The gate decides whether its data may be discarded.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from attrs import evolve

from etcdmesos.cluster.queries.agents import blocked_agents
from etcdmesos.cluster.queries.members import lost_tasks
from etcdmesos.cluster.queries.stale_record import is_newer_than_record
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DestroyVolume
from etcdmesos.cluster.state.commands import ReadAgents, Reconcile
from etcdmesos.cluster.state.events import OperationUpdated
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import UNKNOWN_AGENT_PREFIX, FormerMemberVolume, Member, Record
from etcdmesos.cluster.storage.agent_operations import check_agents, send_accept
from etcdmesos.cluster.storage.doubtful_volumes import without_freed_disks
from etcdmesos.cluster.storage.unknown_data import member_from_volume, unread_leftover
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Claim, Resource, claim_of, claims_in, volume_id
from etcdmesos.statemachine.context import event_of

VOLUME_REOFFER_SECONDS = 5.0
"""Mesos offers an existing volume within this many seconds, also after a failed destruction."""
RECONCILE_INTERVAL_SECONDS = 15.0
"""The master is asked this often whether a former member's task or agent is gone."""
MISSING_VOLUME_TIMEOUT_SECONDS = 60.0
"""An uninstall waits this many seconds for a volume that is missing from its agent's offers.  Other
frameworks of the role hold an offer for less time, so by then the volume must have been removed."""
MAX_REMEMBERED_VOLUMES = 200
"""The record keeps at most this many volumes of former members.  In a year, machines that never
return can leave more than fit into a record in ZooKeeper.  A forgotten volume is found again when
its agent offers it."""
OFFER_SEARCH_SECONDS = 600.0
"""Offers are requested for this long after a member has left a volume.  After that, they are
requested only in the first minute of every hour, because the agent may be away for days or for
ever."""


def retire_volumes(
    context: Context, members: Iterable[Member], *, keep: float = 0.0, disposable: bool = False
) -> Context:
    """Record that `members` no longer need their volumes, so that these will be destroyed.

    The data is kept for `keep` seconds.  `disposable` means that no cluster can need it.
    """
    record = context.model.record
    unix_now = context.model.unix_time(context.now)
    already_recorded = {volume.member for volume in record.former_volumes}
    unneeded = [
        evolve(
            _volume_of(record, member, unix_now),
            keep_until=unix_now + keep if keep else 0.0,
            # A learner without a sandbox never ran.  A first member may have, if the record is old.
            disposable=disposable or (member.initial_state != "new" and not member.sandbox),
        )
        for member in members
        if member.name not in already_recorded and _has_volume_on_known_agent(member)
    ]
    if not unneeded:
        return context
    return context.update(record=_with_former_member_volumes(record, unneeded))


def _has_volume_on_known_agent(member: Member) -> bool:
    """Return whether `member` was launched with a volume, and its agent is known.

    When a lost record is rebuilt, a member whose task Mesos does not know gets a placeholder as its
    agent ID.
    """
    if not member.volume_size or not member.tasks:
        return False
    return not member.agent_id.startswith(UNKNOWN_AGENT_PREFIX)


def _volume_of(record: Record, member: Member, since: float) -> FormerMemberVolume:
    """Return the record's entry for the volume of `member`, unused from the Unix time `since`."""
    return FormerMemberVolume(
        member=member.name,
        framework_id=record.installation_id,
        size=member.volume_size,
        agent_id=member.agent_id,
        hostname=member.hostname,
        since=since,
        started=bool(member.sandbox),
    )


def end_volume_retention(context: Context, names: Collection[str], *, disposable: bool) -> Context:
    """Stop keeping the volumes of the former members `names`.

    Unless they are `disposable`, they are destroyed only while a quorum serves.
    """
    unix_now = context.model.unix_time(context.now)
    volumes = tuple(
        evolve(volume, keep_until=unix_now, disposable=disposable)
        if volume.member in names
        else volume
        for volume in context.model.record.former_volumes
    )
    return context.update_record(former_volumes=volumes)


def save_unknown_volumes(context: Context, offers: Sequence[Offer]) -> Context:
    """Add the volumes in `offers` that the record does not know to the record.

    If a volume's member was created after the record was written, the record may be outdated.  Such
    members are only noted in `newer_than_record`, and the record is left unchanged.
    """
    model = context.model
    unix_now = model.unix_time(context.now)
    record = model.record
    # If the operator has destroyed a doubtful volume, its reservation is found like an unknown one.
    updated = without_freed_disks(record, offers)
    updated = with_unknown_volumes(updated, offers, unix_now, model.settings.keep_for)
    if updated is record:
        return context
    newer_members = {
        volume.member
        for volume in updated.former_volumes
        if is_newer_than_record(record, volume.member)
    }
    if newer_members and not record.uninstalling:
        return context.update(newer_than_record=model.newer_than_record | newer_members)
    return context.update(record=updated)


def with_unknown_volumes(
    record: Record, offers: Iterable[Offer], unix_now: float, keep: float
) -> Record:
    """Return `record` with the volumes and reservations of forgotten members in `offers`.

    An agent that loses power while it releases them has them again when it returns.  All are queued
    for destruction, a volume after at least `keep` seconds.  A volume that may have a cluster's
    data also becomes a leftover, so that it is read first.
    """
    may_have_data = (record.served or record.leftovers) and not record.uninstalling
    discovered: dict[str, FormerMemberVolume] = {}
    for offer, resource, claim in _reserved_for_forgotten_members(record, offers):
        is_volume = bool(volume_id(resource))
        if is_volume and may_have_data and record.leftover(claim.member) is None:
            member = member_from_volume(offer, claim.member, resource.amount)
            record = record.with_leftovers(unread_leftover(member, record, unix_now))
        # Each member gets one entry, and its volume takes precedence over a mere reservation.
        if is_volume or claim.member not in discovered:
            discovered[claim.member] = FormerMemberVolume(
                member=claim.member,
                framework_id=claim.framework_id,
                size=resource.amount if is_volume else 0.0,
                agent_id=offer.agent_id,
                hostname=offer.hostname,
                since=unix_now,
                keep_until=unix_now + keep if is_volume else 0.0,
                started=is_volume,  # whether the volume is known to have been created
            )
    return _with_former_member_volumes(record, discovered.values())


def _reserved_for_forgotten_members(
    record: Record, offers: Iterable[Offer]
) -> Iterator[tuple[Offer, Resource, Claim]]:
    """Yield each offered resource that this cluster reserved for a member it has forgotten."""
    known = _members_with_known_volumes(record)
    for offer in offers:
        for resource in offer.resources:
            claim = claim_of(resource)
            if claim is None or claim.member in known:
                continue
            if claim == record.claim_of(claim.member):  # otherwise, it is another cluster's
                yield offer, resource, claim


def _with_former_member_volumes(record: Record, added: Iterable[FormerMemberVolume]) -> Record:
    """Return `record` with more volumes of former members.  The oldest go if there are too many."""
    volumes = (*record.former_volumes, *added)[-MAX_REMEMBERED_VOLUMES:]
    return record if volumes == record.former_volumes else evolve(record, former_volumes=volumes)


def _members_with_known_volumes(record: Record) -> set[str]:
    """Return the names of the members whose volumes and reservations the record knows.

    An uninstall moves each member's volume to `former_volumes`, which alone counts
    from then on.  If the entry is dropped there and its agent returns, the volume is thus unknown,
    so it is recorded again and destroyed.
    """
    current = {m.name for m in record.members if m.volume_size or not record.uninstalling}
    lost = {member.name for member in record.lost_members if member.volume_size}
    return current | lost | {volume.member for volume in record.former_volumes}


def volumes_need_offers(model: Model, now: float) -> bool:
    """Return whether offers are needed now to destroy the volumes of former members."""
    volumes = model.record.former_volumes
    if not volumes:
        return False
    unix_now = model.unix_time(now)
    # Also look once an hour, because a volume's agent may return at any time.
    in_first_minute_of_hour = unix_now % 3600 < 60
    if model.record.uninstalling or in_first_minute_of_hour:
        return True
    # Otherwise search for a while after a member has left its volume, after the volume's retention
    # has ended, and after Mesos was asked to destroy it.
    search_starts = (
        start for v in volumes for start in (v.since, v.keep_until, v.destroy_requested_at)
    )
    return any(start <= unix_now < start + OFFER_SEARCH_SECONDS for start in search_starts)


def plan_volumes(context: Context) -> Context:
    """Destroy the offered volumes of former members, and forget those that no longer exist.

    This must run before any offer is used for a launch, because Mesos does not offer the rest of a
    used offer again for a while.
    """
    if not context.model.record.former_volumes:
        return context
    for offer in _offers_with_former_reservations(context.model):
        context = _destroy_offered(context, offer)
    for offer in _offers_that_lack_a_volume(context.model):
        context, _ = check_agents(context, [offer])  # The master may have forgotten the volume.
    return _forget_gone_volumes(_check_for_gone_agents(context))


def _offers_with_former_reservations(model: Model) -> Iterator[Offer]:
    """Yield the offers with resources of former members, except those held for new members."""
    owners = {(volume.framework_id, volume.member) for volume in model.record.former_volumes}
    for held in without(model.offers, *model.reserved_offers()).values():
        claims = held.offer.claims
        if any((claim.framework_id, claim.member) in owners for claim in claims):
            yield held.offer


def _offers_that_lack_a_volume(model: Model) -> Iterator[Offer]:
    """Yield the offers of agents that should have a former member's volume, and do not offer it."""
    record = model.record
    awaited = (volume for volume in record.former_volumes if not volume.destroy_requested_at)
    claims = {volume.agent_id: record.claim_of(volume.member) for volume in awaited}
    offers = (held.offer for held in model.offers.values() if held.offer.agent_id in claims)
    return (offer for offer in offers if claims[offer.agent_id] not in offer.claims)


def _check_for_gone_agents(context: Context) -> Context:
    """Find out whether the agents of volumes that await destruction are gone for good.

    The master reveals that when it is asked about a former task on the agent.
    """
    model = context.model
    if not (model.mesos.subscribed and volumes_need_offers(model, context.now)):
        return context
    if context.now < model.check_gone_agents_at:
        return context.wake_by(model.check_gone_agents_at)
    # Use each member's first task.  Skip the volumes that Mesos was already asked to destroy.
    tasks = tuple(
        (f"{volume.member}-1", volume.agent_id)
        for volume in model.record.former_volumes
        if not volume.destroy_requested_at
    )
    if not tasks:
        return context
    next_at = context.now + RECONCILE_INTERVAL_SECONDS
    return (
        context.update(check_gone_agents_at=next_at).wake_by(next_at).emit(Reconcile(tasks=tasks))
    )


def _destroy_offered(context: Context, offer: Offer) -> Context:
    """Destroy former members' volumes and reservations in `offer`, if the safety rules allow it."""
    model, now = context.model, context.now
    if gate.awaits_test_write(model, offer, now) and model.write_probe.failing_since is None:
        return context.update(write_probe=evolve(model.write_probe, next_probe_at=now))
    command = gate.release_resources(model, offer, now)
    if command is None:
        return context
    owners = {claim.member for claim in claims_in((*command.volumes, *command.reserved))}
    context, must_wait = check_agents(context, [offer])
    if must_wait:
        return _search_again(context, owners)
    volumes = tuple(
        # The machine may have a new agent ID, on which the operations must be awaited.
        evolve(volume, destroy_requested_at=model.unix_time(now), agent_id=offer.agent_id)
        if volume.member in owners and gate.allows(model, DestroyVolume(volume), now)
        else volume
        for volume in model.record.former_volumes
    )
    context = context.update_record(former_volumes=volumes)
    context = context.update(offers=without(model.offers, offer.id))
    return send_accept(context, offer.agent_id, command)


def retry_lost_release(context: Context) -> Context:
    """Look for an agent's volumes again if its DESTROY or UNRESERVE has had no effect."""
    status, record = event_of(context, OperationUpdated).status, context.model.record
    if not (status.id.startswith(("destroy", "unreserve")) and context.model.may_change_record):
        return context
    agents = [o.agent_id for o in record.operations if o.is_undone_by(status)]
    return _search_again(context, [v.member for v in record.former_volumes if v.agent_id in agents])


def _search_again(context: Context, names: Collection[str]) -> Context:
    """Stop presuming that these members' volumes are destroyed, and request offers for them."""
    unix_now = context.model.unix_time(context.now)
    volumes = tuple(
        evolve(volume, destroy_requested_at=0.0, keep_until=unix_now)
        if volume.member in names and volume.destroy_requested_at
        else volume
        for volume in context.model.record.former_volumes
    )
    return context.update_record(former_volumes=volumes)


def _forget_gone_volumes(context: Context) -> Context:
    """Drop the volumes that no longer exist from the record, and set a timer for the others."""
    model = context.model
    record = context.model.record
    unix_now = context.model.unix_time(context.now)
    if model.under_way(ReadAgents):
        return context  # An agent may turn out to have a volume that it does not offer.
    offering_agents = {held.offer.agent_id for held in model.offers.values()}
    # Nothing can be inferred about a volume whose release is waiting, or has no result yet.
    blocked = blocked_agents(model, context.now) - model.gone_agents
    offered = claims_in(r for held in model.offers.values() for r in held.offer.resources)
    judged = [
        volume
        for volume in record.former_volumes
        if volume.agent_id not in blocked
        if record.claim_of(volume.member) not in offered or record.doubtful_volume(volume.member)
    ]
    gone = [volume for volume in judged if _is_gone(model, volume, offering_agents, unix_now)]
    remaining = tuple(volume for volume in record.former_volumes if volume not in gone)
    if remaining != record.former_volumes:
        context = context.update_record(former_volumes=remaining)
    deadlines = [
        deadline
        for volume in judged
        if volume not in gone and (deadline := _presumed_gone_at(model, volume)) is not None
    ]
    return context.wake_by(context.now + min(deadlines) - unix_now) if deadlines else context


def _is_gone(
    model: Model, volume: FormerMemberVolume, offering_agents: Collection[str], unix_now: float
) -> bool:
    """Return whether the volume no longer exists, as far as the scheduler can know.

    Mesos shows a volume only in offers, so its absence has to be inferred.  The current offers do
    not have it.
    """
    # This time is known if the agent is gone for good, or Mesos was asked to destroy the volume.
    gone_at = _presumed_gone_at(model, volume)
    if gone_at is not None:
        return unix_now >= gone_at
    # It is missing if its agent makes offers, unless a task that is being killed may still use it.
    missing_at_uninstall = (
        model.record.uninstalling
        and volume.agent_id in offering_agents
        and volume.agent_id not in lost_tasks(model).values()
        and all(kill.agent_id != volume.agent_id for kill in model.pending_kills.values())
    )
    if volume.started:
        # The member ran, so the volume did exist: give Mesos time to offer it.
        waiting_since = model.unix_time(max(model.mesos.subscribed_at, model.phase_since))
        return missing_at_uninstall and unix_now >= waiting_since + MISSING_VOLUME_TIMEOUT_SECONDS
    # The member never ran.  If its launch failed, the volume was never created, and its agent will
    # never offer it although no task uses it.  An agent that was blocked first gets time to offer.
    view = model.mesos.agents.get(volume.agent_id)
    since = max(volume.since, model.settings.wall_clock + view.settled_at if view else 0.0)
    return missing_at_uninstall or unix_now >= since + OFFER_SEARCH_SECONDS


def _presumed_gone_at(model: Model, volume: FormerMemberVolume) -> float | None:
    """Return the Unix time from which the volume counts as gone, or None if that is unknown.

    By that time Mesos would have offered the volume again if it still existed.
    """
    if not model.mesos.subscribed:
        return None
    if volume.agent_id in model.gone_agents and not model.record.uninstalling:
        # If the machine returns with the volume under another agent ID, its offers reveal that.
        return 0.0  # It counts as gone at once.
    if volume.destroy_requested_at:
        # Count only the time in which an offer could have been seen: nothing was offered before
        # the subscription, and no offer was used in another phase.
        since = max(model.mesos.subscribed_at, model.phase_since)
        return max(volume.destroy_requested_at, model.unix_time(since)) + VOLUME_REOFFER_SECONDS
    return None


def abandoned_volume_warnings(record: Record) -> Iterator[Reason]:
    """Yield a warning about the volumes on absent agents that an uninstall could not destroy."""
    volumes = tuple(
        _describe_volume(record, volume)
        for volume in record.former_volumes
        if record.doubtful_volume(volume.member) is None
    )
    if volumes:
        yield Reason(Code.VOLUMES_ABANDONED, volumes=volumes)


def volumes_lost_with_agents(before: Record, after: Model) -> Iterator[Reason]:
    """Warn about each volume that has just left the record because its agent was marked gone."""
    if before is after.record or not after.gone_agents:
        return
    kept = _volumes_by_member(after.record)
    for name, volume in _volumes_by_member(before).items():
        destruction_requested = bool(volume.destroy_requested_at)
        if name not in kept and volume.agent_id in after.gone_agents and not destruction_requested:
            yield Reason(Code.VOLUME_ON_GONE_AGENT, volume=_describe_volume(before, volume))


def describe_volumes(record: Record) -> Iterator[str]:
    """Yield what an uninstall would do with each volume in the record."""
    for name, volume in _volumes_by_member(record).items():
        fate = "would be destroyed, and its data deleted"
        if record.doubtful_volume(name) is not None:
            fate = "would stay, because it may hold another owner's data"
        yield f"volume {_describe_volume(record, volume)} {fate}"


def _volumes_by_member(record: Record) -> dict[str, FormerMemberVolume]:
    """Return every volume in the record, by member name.

    Volumes in use are included, because a single step may remove a member and forget its volume,
    which then never appears in `former_volumes`.
    """
    in_use = (_volume_of(record, m, since=0.0) for m in record.volume_owners if m.tasks)
    return {volume.member: volume for volume in (*in_use, *record.former_volumes)}


def _describe_volume(record: Record, volume: FormerMemberVolume) -> str:
    """Return the volume's ID in Mesos and its hostname, for use in messages."""
    claim = Claim(
        framework_id=volume.framework_id, cluster=record.cluster_name, member=volume.member
    )
    return f"{claim.volume_id} on {volume.hostname}"

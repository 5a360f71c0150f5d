"""This planner bootstraps a new cluster: it launches all members at once, or none.

It holds offers until every member has a placement.  Then it saves the record, with all members and
a new cluster token, and launches them together with the same `--initial-cluster`.

A cluster that may have acknowledged a write must never be discarded.  So an attempt is abandoned
only if a quorum of its members can never have run, or if all were seen to exit and none to serve.
In all other cases it counts as a cluster, and its missing members are replaced.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from attrs import evolve

from etcdmesos.cluster.connections import poll_master_state
from etcdmesos.cluster.membership.sandbox_check import check_sandboxes_of_gone_tasks
from etcdmesos.cluster.placement.offered import (
    excluded_agent_reasons,
    placements_for,
    usable_offers,
)
from etcdmesos.cluster.placement.selection import back_off_from
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.launch_config import current_launch_config
from etcdmesos.cluster.queries.new_cluster import awaits_origin, earlier_origins
from etcdmesos.cluster.queries.quorum import quorum
from etcdmesos.cluster.queries.unobserved_starts import (
    exited_unobserved,
    may_have_served_unobserved,
    quorum_may_have_served,
)
from etcdmesos.cluster.reason import Code, Reason, member_death_reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BootstrapEmpty
from etcdmesos.cluster.safety.origin import wait_for_backup_list
from etcdmesos.cluster.state.bootstrap import BootstrapView
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.constraints import describe_exclusions
from etcdmesos.cluster.state.elections import TermHistory
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.placement import AgentFailures, Failure, Placement
from etcdmesos.cluster.state.record import Member, Origin, Step
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.cluster.steps.member_steps import advance_member, assume_started
from etcdmesos.cluster.storage.agent_operations import check_agents, send_accept
from etcdmesos.cluster.storage.volumes import retire_volumes
from etcdmesos.cluster.tasks.launch import new_member, server_task
from etcdmesos.mesos.resources import resource_totals
from etcdmesos.statemachine.asking import deterministic_jitter, exponential_backoff
from etcdmesos.statemachine.context import NEXT_STEP_DELAY

SUSPENDED_AFTER_SECONDS = 1.0
"""A timer that is later than this shows that the scheduler's process was suspended."""


def plan_bootstrap(context: Context) -> Context:
    """Collect offers and launch all members of a new cluster, or abandon a failed bootstrap."""
    members = context.model.record.members
    if not members:
        return _collect_offers(context)
    if any(m.step is Step.REMOVING for m in members):
        return _finish_abandoning(context)
    reason = reason_to_abandon_bootstrap(context.model, context.now)
    deadline = context.model.start_attempt_since + context.model.settings.bootstrap_limit
    if reason:
        return _abandon_once_certain(context, reason, deadline)
    all_exited_unobserved = all(exited_unobserved(context.model, member) for member in members)
    # If all members died unseen, as in a power cut, none is left to report whether they served.
    waiting_is_futile = all_exited_unobserved and quorum_may_have_served(context.model)
    if context.now < deadline and not waiting_is_futile:
        return context.wake_by(deadline)
    if _has_quorum_left(context.model):
        return context
    # The attempt can no longer form a quorum, but its members may have data that must be kept.
    return _treat_as_served(context)


def _abandon_once_certain(context: Context, reason: Reason, deadline: float) -> Context:
    """Abandon the bootstrap attempt for `reason`, unless that may rest on outdated information."""
    settings = context.model.settings
    timer_is_late = context.now > deadline + SUSPENDED_AFTER_SECONDS
    if reason.code is Code.START_TIMEOUT and timer_is_late:
        # The scheduler was suspended, and has yet to receive what the members reported meanwhile.
        extended_deadline = context.now + settings.watch_gap
        extended_since = extended_deadline - settings.bootstrap_limit
        return context.update(start_attempt_since=extended_since).wake_by(extended_deadline)
    if context.model.start_attempt_inherited:
        # An earlier scheduler began this attempt, so the record may be an old copy from before the
        # cluster served.  The master would then list later tasks of these members, or their agents
        # would show data, so ask them first.
        if context.model.mesos.master_state is None:
            return poll_master_state(context, needed=True)
        context, must_wait = check_sandboxes_of_gone_tasks(context)
        if must_wait:
            return context
    return _abandon_attempt(context, reason)


def finish_bootstrap(context: Context) -> Context:
    """Forget the bootstrap's waits and failures, now that the cluster has served clients."""
    return context.update(bootstrap=BootstrapView())


def wants_offers_for_new_cluster(model: Model, now: float) -> bool:
    """Return whether offers are wanted to bootstrap a cluster, or to restore one from a backup."""
    record = model.record
    if record.members or not model.store.loaded:
        return False
    if record.restore is not None:
        return _restore_wants_offers(model, record.restore, now)
    # An earlier cluster of this name that was never uninstalled forbids an empty cluster.
    if record.unended_backups or earlier_origins(model):
        return False
    retrying_backup_listing = model.backups.failures and wait_for_backup_list(model, now)
    if retrying_backup_listing:
        return False
    # Bootstrap only a cluster that is meant to start empty, not one that is restored or adopted.
    return awaits_origin(record, Origin.EMPTY) and now >= model.bootstrap.retry_at


def _restore_wants_offers(model: Model, restore: Restore, now: float) -> bool:
    """Return whether `restore` needs offers, to launch its member or to notice returning agents."""
    if restore.stage is RestoreStage.CHOOSING or restore_blocker(model):
        # It has nothing to launch yet.  But offers may show that the agents of lost members are
        # back, with their data.
        return bool(model.record.lost_members) and not restore.by_operator
    return restore.stage is RestoreStage.LAUNCHING and now >= model.restore_view.retry_at


def _collect_offers(context: Context) -> Context:
    """Hold offers until all members of the new cluster fit, and then launch them.

    If only some members fit after a short wait, decline the offers and try again later.
    """
    model = context.model
    now = context.now
    if not gate.allows(model, BootstrapEmpty(), now):
        return context.update_bootstrap(holding_since=None)
    if now < model.bootstrap.retry_at:
        return context.wake_by(model.bootstrap.retry_at)
    settings = model.settings
    size = model.record.target_size
    placements = placements_for(model, usable_offers(model, now), size, now)
    capacity = len(placements)
    if not capacity:
        # `plan_offers` declines the offers that are not needed.
        return context.update_bootstrap(holding_since=None)
    if capacity == size:
        context, must_wait = check_agents(context, placements)
        if must_wait:
            return context.update_bootstrap(holding_since=None)
        return _launch_new_generation(context, placements)
    since = now if model.bootstrap.holding_since is None else model.bootstrap.holding_since
    # Compare with the same sum that the timer gets.  `now - since` could be rounded down, and
    # would then be below the limit when the timer fires.
    hold_until = since + settings.gang_limit
    if now < hold_until:
        return context.update_bootstrap(holding_since=since).wake_by(hold_until)
    return _release_offers_and_back_off(
        context, (_too_few_offers_reason(model, capacity, now), *_quota_reasons(model))
    )


def _release_offers_and_back_off(context: Context, failure: tuple[Reason, ...]) -> Context:
    """Stop requesting offers for a while, so that `plan_offers` declines all that are held.

    Otherwise several new clusters, each holding offers for some of its members, would wait for each
    other forever.  Each cluster retries at a different time, and Mesos then offers it all free
    agents at once.  If the clusters only declined, the agents would be offered one by one, and be
    split among the clusters again.
    """
    model = context.model
    settings = context.model.settings
    shortfalls = model.bootstrap.shortfalls + 1
    first_backoff = settings.gather_again
    longest_backoff = max(first_backoff, settings.refuse)
    max_delay = exponential_backoff(first_backoff, longest_backoff, shortfalls)
    retry_at = context.now + deterministic_jitter(
        max_delay, model.record.framework_id, model.record.epoch, shortfalls
    )
    return context.update_bootstrap(
        holding_since=None, shortfalls=shortfalls, retry_at=retry_at, last_failure=failure
    ).wake_by(retry_at)


def _too_few_offers_reason(model: Model, capacity: int, now: float) -> Reason:
    """Return a `Reason` that says that the offers had room for only `capacity` members."""
    size = model.record.target_size
    excluded_agents = describe_exclusions(excluded_agent_reasons(model, size, now))
    return Reason(Code.TOO_FEW_OFFERS, placed=capacity, size=size, excluded=excluded_agents)


def _quota_reasons(model: Model) -> Iterator[Reason]:
    """Yield a reason if the held offers use up the remaining quota of the role.

    Mesos offers all of the remaining quota on one agent if it can, so the members never get offers
    of several agents.
    """
    offered = resource_totals(r for held in model.offers.values() for r in held.offer.resources)
    offered_thousandths = {"cpus": offered.cpus, "mem": offered.mem, "disk": offered.disk}
    remaining_quota = (
        model.mesos.master_state.quota_left if model.mesos.master_state is not None else {}
    )
    for name, amount in offered_thousandths.items():
        if amount and name in remaining_quota and round(remaining_quota[name] * 1000) == amount:
            role = model.settings.role
            size = model.record.target_size
            yield Reason(
                Code.QUOTA_ENDS, role=role, amount=f"{name} {remaining_quota[name]:g}", size=size
            )
            return


def _launch_new_generation(context: Context, places: tuple[Placement, ...]) -> Context:
    """Save and launch the members of a new cluster, one for each of `places`.

    The cluster gets an unused generation number, so that members of earlier attempts cannot join.
    """
    generation = context.model.record.next_generation
    start_deadline = context.now + context.model.settings.bootstrap_limit
    return launch_members_together(
        context, places, member_generation=generation, generation=generation
    ).wake_by(start_deadline)


def launch_members_together(
    context: Context, places: tuple[Placement, ...], member_generation: int, **record_changes: Any
) -> Context:
    """Save a new member for each of `places` in the record, and launch them all together.

    `member_generation` must never have been used.  `record_changes` are other fields of the record
    to change in the same save.
    """
    model = context.model
    record = model.record
    settings = model.settings
    unix_time = model.unix_time(context.now)
    launch_config = current_launch_config(record, settings)
    members = tuple(
        new_member(place, number, member_generation, settings, unix_time, launch_config)
        for number, place in enumerate(places, record.next_member)
    )
    record = evolve(
        record,
        attempted_generation=member_generation,
        members=members,
        earlier_origins=(),
        next_member=record.next_member + len(members),
        **record_changes,
    )
    # An offer can be accepted only once, so members that share offers are launched in one call.
    by_offer_ids: dict[tuple[str, ...], list[tuple[Member, Placement]]] = {}
    for member, place in zip(members, places, strict=True):
        by_offer_ids.setdefault(place.offer_ids, []).append((member, place))
    used_offer_ids = {offer_id for offer_ids in by_offer_ids for offer_id in offer_ids}
    counters = model.counters
    context = context.update(
        record=record,
        offers={i: held for i, held in model.offers.items() if i not in used_offer_ids},
        bootstrap=evolve(model.bootstrap, holding_since=None, shortfalls=0),
        start_attempt_since=context.now,
        start_attempt_inherited=False,
        counters=evolve(counters, launched=counters.launched + len(members)),
    )
    for offer_ids, pairs in by_offer_ids.items():
        tasks = tuple(server_task(member, place, record, settings) for member, place in pairs)
        context = send_accept(context, tasks[0].agent_id, Launch(offer_ids=offer_ids, tasks=tasks))
    return context


def reason_to_abandon_bootstrap(model: Model, now: float) -> Reason | None:
    """Return why the current bootstrap attempt must be abandoned, or None if it must be kept.

    Abandoning it loses no data.  Without a quorum of started members, the cluster never
    acknowledged a write.  If all members were seen to exit and none to serve, no client has learned
    of the cluster.
    """
    record = model.record
    if not record.members or record.served:
        return None
    size = len(record.members)
    if quorum_may_have_served(model):
        return None
    if all(model.has_exited(m) for m in record.members):
        return Reason(Code.ALL_MEMBERS_DIED)
    started = sum(m.step in (Step.JOINING, Step.VOTER) for m in record.members)
    if started >= quorum(size):
        return None
    launching = sum(m.step is Step.LAUNCHING and not model.has_exited(m) for m in record.members)
    if started + launching < quorum(size):
        return Reason(Code.TOO_FEW_STARTED, started=started, size=size)
    timeout = model.settings.bootstrap_limit
    if now >= model.start_attempt_since + timeout:
        return Reason(Code.START_TIMEOUT, started=started, size=size, seconds=timeout)
    return None


def _has_quorum_left(model: Model) -> bool:
    """Return whether the cluster has served, or its remaining members can still form a quorum."""
    members = model.record.members
    remaining = [
        m
        for m in members
        if not model.has_exited(m) and not any(model.task_view(t.id).unreachable for t in m.tasks)
    ]
    return model.record.served or len(remaining) >= quorum(len(members))


def _treat_as_served(context: Context) -> Context:
    """Treat the bootstrap attempt as a cluster that has served clients and then lost its quorum.

    Its members are then restarted with the data that they left, and no empty cluster replaces them.
    """
    model = context.model
    framework_id = context.model.record.framework_id
    members = tuple(
        assume_started(m, framework_id) if may_have_served_unobserved(model, m) else m
        for m in model.record.members
    )
    return context.update_record(served=True, members=members).wake_by(
        context.now + NEXT_STEP_DELAY
    )


def _abandon_attempt(context: Context, reason: Reason) -> Context:
    """Save that the bootstrap attempt is abandoned.  Its tasks are killed only after that."""
    model = context.model
    exit_reasons = [
        member_death_reason(member.name, status)
        for member in model.record.members
        for task in member.tasks
        if (status := model.tasks.get(task.id)) is not None and status.dead
    ]
    first_exit_if_any = exit_reasons[:1]
    context = context.update_bootstrap(last_failure=(reason, *first_exit_if_any))
    agent_failures = back_off_from_failed_agents(model, context.now)
    members = tuple(advance_member(m, "removal_begun") for m in model.record.members)
    context = context.update(agent_failures=agent_failures).update_record(members=members)
    return _finish_abandoning(context)


def back_off_from_failed_agents(model: Model, now: float) -> Mapping[str, AgentFailures]:
    """Return `agent_failures` plus the agents on which a new member exited or never started."""
    ports_by_agent: dict[str, frozenset[int]] = {}
    for member in model.record.members:
        if model.has_exited(member) or member.step is Step.LAUNCHING:
            other_ports = ports_by_agent.get(member.agent_id, frozenset())
            ports_by_agent[member.agent_id] = other_ports | member.ports
    return back_off_from(model.agent_failures, ports_by_agent, Failure.LAUNCH, model.settings, now)


def _finish_abandoning(context: Context) -> Context:
    """Forget an abandoned bootstrap once its tasks are dead or unreachable, and schedule a retry.

    Unreachable tasks are not waited for.  They never served clients, cannot join the next
    bootstrap's cluster, and are killed when they return.
    """
    model = context.model
    if not all_tasks_dead_or_unreachable(model):
        return context
    attempts = model.record.failed_attempts + 1
    settings = model.settings
    delay = exponential_backoff(settings.retry_first, settings.retry_most, attempts)
    task_ids = [task.id for member in model.record.members for task in member.tasks]
    return (
        retire_volumes(context, model.record.members, disposable=True)
        .update_record(members=(), failed_attempts=attempts, cluster_id="")
        .update_bootstrap(retry_at=context.now + delay)
        .update(terms=TermHistory(), pending_kills=without(model.pending_kills, *task_ids))
        .wake_by(context.now + delay)
    )


def all_tasks_dead_or_unreachable(model: Model) -> bool:
    """Return whether Mesos reports every task of every member as dead or unreachable."""
    statuses = [model.tasks.get(task.id) for m in model.record.members for task in m.tasks]
    return all(status is not None and (status.dead or status.unreachable) for status in statuses)

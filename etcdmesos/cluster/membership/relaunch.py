"""This planner restarts members that have exited, with their data and on the same machine.

The new task is saved in the record before it is launched, and etcd's member list does not change.
`restartable.py` chooses the member and the offers.  A healthy member that needs other flags is
restarted here, too, after `planned_restart.py` has stopped it.
"""

from attrs import evolve

from etcdmesos.cluster.membership.absence import reset_absence_timer
from etcdmesos.cluster.membership.planned_restart import without_restart_mark
from etcdmesos.cluster.membership.record_check import (
    record_check_deadline,
    start_stale_record_check,
)
from etcdmesos.cluster.membership.restartable import (
    RestartPlan,
    as_listed,
    earliest_restart_time,
    is_choosing_seed,
    members_to_restart,
    next_restart,
    restart_due_at,
    restart_plans,
    seed_address_problem,
)
from etcdmesos.cluster.membership.sandbox_check import check_sandbox
from etcdmesos.cluster.placement.places import offers_of_members_machine, restart_shortage
from etcdmesos.cluster.queries.damage import is_given_up
from etcdmesos.cluster.queries.health import Assessment, assess
from etcdmesos.cluster.queries.launch_config import (
    RAISED_MEMORY_KEY,
    current_launch_config,
    foreign_volume_role,
    known_launch_config,
)
from etcdmesos.cluster.queries.own_data import (
    has_recent_restarts,
    is_data_presumed_lost,
    start_blocked_until,
)
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.recovery_attempt import active_restore, seed_of
from etcdmesos.cluster.queries.restart_config import (
    resource_choices,
    restart_image,
    restart_requested,
)
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.queries.tls_mode import with_restart_tls
from etcdmesos.cluster.queries.unobserved_starts import exited_before_start_was_saved
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.observations import NEVER_PROBED, RestartView
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import BY_DRAIN, Member, Step
from etcdmesos.cluster.state.settings import Settings, VolumeType
from etcdmesos.cluster.steps.member_steps import advance_member, assume_started
from etcdmesos.cluster.storage.agent_operations import check_agents, send_accept
from etcdmesos.cluster.storage.doubtful_volumes import with_doubtful_volume
from etcdmesos.cluster.storage.missing_data import record_data_reappeared
from etcdmesos.cluster.tasks.launch import server_task, with_task
from etcdmesos.mesos.resources import disk_type
from etcdmesos.statemachine.asking import exponential_backoff


def plan_restarts(context: Context) -> Context:
    """Restart every member that can restart with its data and fits on its agent."""
    context = _replace_if_too_small_to_restart(_clear_finished_recovery(context))
    context = _save_unobserved_starts(_keep_damaged_members_without_restore(context))
    for member in members_to_restart(context.model, context.now):
        context = check_sandbox(context, member)
        if context.now < (earliest := earliest_restart_time(context.model, member)):
            context = context.wake_by(earliest)
        if context.now < (blocked_until := start_blocked_until(context.model, member)):
            context = context.wake_by(blocked_until)
    if next_restart(context.model, context.now) is not None:
        # An outdated record would make former members serve old data, so check it first.
        context = start_stale_record_check(context)
    if (deadline := record_check_deadline(context.model, context.now)) is not None:
        return context.wake_by(deadline)
    return _update_shortages(_relaunch_due_members(context))


def _relaunch_due_members(context: Context) -> Context:
    """Carry out the restarts that are due, and set a timer for the others."""
    for plan in restart_plans(context.model, context.now):
        if context.now < (due_at := restart_due_at(context.model, plan)):
            context = context.wake_by(due_at)
            continue
        context, must_wait = check_agents(context, [plan.placement])
        if not must_wait:
            return _relaunch_due_members(_relaunch(context, plan))  # the other plans may change
    return context


def restart_seed(context: Context) -> Context:
    """Restart an exited seed with its data, because clients may have written to it.

    The seed is the first member of the cluster that a reseed or restore creates.
    """
    return context if seed_of(context.model.record) is None else plan_restarts(context)


def retry_missing_data_before_seeding(context: Context) -> Context:
    """Restart the members whose data was not found, while a reseed chooses whose data to use.

    Their disks may have been mounted since, and their data could then be the newest.
    """
    return plan_restarts(context) if is_choosing_seed(context.model) else context


def _save_unobserved_starts(context: Context) -> Context:
    """Mark the members as started that may have run unseen, so that they restart on their data."""
    model = context.model
    for member in model.record.members:
        if exited_before_start_was_saved(model, member):
            context = context.update_member(assume_started(member, model.record.framework_id))
    return context


def _update_shortages(context: Context) -> Context:
    """Store why each exited member cannot restart on its machine, such as a port that is taken."""
    model = context.model
    offers = [held.offer for held in model.offers.values()]
    shortages = {}
    for member in members_to_restart(model, context.now):
        if foreign_volume_role(member, model.settings):
            continue  # the volume is reserved for another role, which explains the wait
        # Without an offer from its machine, the last known reason stays.
        shortage = previous = model.member_view(member.name).restart_shortage
        if machine_offers := offers_of_members_machine(offers, member, model.record):
            claim = model.record.claim_of(member.name)
            *_, smallest_choice = resource_choices(model, member)
            address_changed = seed_address_problem(model, member, machine_offers[0])
            shortage = address_changed or restart_shortage(
                machine_offers, as_listed(model, member), smallest_choice, claim
            )
        if shortage is not None:
            since = previous.since if previous and previous.kind is shortage.kind else context.now
            shortages[member.name] = evolve(shortage, since=since)
    for member in model.record.members:
        shortage = shortages.get(member.name)
        if shortage != model.member_view(member.name).restart_shortage:
            context = context.update_member_view(member.name, restart_shortage=shortage)
    return context


def _replace_if_too_small_to_restart(context: Context) -> Context:
    """Turn requested restarts into replacements if the cluster is too small to restart a member.

    After a resize, the other members may no longer be a quorum while one is stopped.  That does not
    matter for a member that does not serve.
    """
    size = context.model.record.target_size
    if has_quorum(size - 1, size):
        return context
    for member in voters(context.model.record):
        stopped = context.model.is_being_killed(member) or context.model.has_exited(member)
        if not restart_requested(member) or stopped:
            continue
        if member.name in assess(context.model, context.now).agreeing:
            why_replaced = member.replace_reason or member.restart_reason
            context = context.update_member(
                evolve(member, restart_reason="", replace_reason=why_replaced)
            )
    return context


def _keep_damaged_members_without_restore(context: Context) -> Context:
    """Let damaged members have tasks again if their restore was cancelled or has failed."""
    if context.model.record.deferred_restore is None:
        for member in filter(is_given_up, context.model.record.members):
            context = context.update_member(evolve(member, replace_reason=""))
    return context


def _clear_finished_recovery(context: Context) -> Context:
    """Once a quorum serves, forget an abandoned restore and the restarts of stable members."""
    model = context.model
    record = context.model.record
    if not (has_recent_restarts(model) or record.restore):
        return context
    state = assess(model, context.now)
    if not state.serving:
        return context
    if record.restore is not None and active_restore(model) is None:
        context = context.update_record(restore=None)
    return _settle_restarts(context, state)


def _settle_restarts(context: Context, state: Assessment) -> Context:
    """Forget the restarts of the members that are stable.

    A member is stable if it serves, and the longest backoff (`retry_most`) has passed since its
    last restart.  For the others, note whether a quorum has committed a write since that restart.
    """
    model = context.model
    stable_cutoff = context.now - model.settings.retry_most
    committed_at = model.write_probe.committed_at or 0.0
    for name, view in model.member_views.items():
        if view.restart is not None:
            restart = evolve(view.restart, quorum_served=committed_at > view.restart.restarted_at)
            is_stable = name in state.agreeing and restart.restarted_at <= stable_cutoff
            context = context.update_member_view(name, restart=None if is_stable else restart)
    return context


def _relaunch(context: Context, restart: RestartPlan) -> Context:
    """Save a new task for the member of `restart`, and launch it on the member's data."""
    # Data is presumed lost if a search missed it (`data_gone`), or if its member was declared dead.
    # In the second case, the offer from its machine is enough to show that it is back.
    if is_data_presumed_lost(context.model, restart.member) and not restart.member.data_gone:
        context = record_data_reappeared(context)
    # A member with data takes precedence over a learner that is about to start on the same agent.
    context = _displace_pending_learner(context, restart.placement)
    model = context.model
    placement = restart.placement
    settings = _restart_settings(model, restart)
    tries = model.member_view(restart.member.name).restart_count + 1
    # One failure says little, so the first retry comes soon.  After that, the delay doubles.
    retry_at = context.now + exponential_backoff(settings.retry_first, settings.retry_most, tries)
    member = _restarted_member(model, restart, settings, context.now)
    # The member's probe results are dropped below, so save the highest revision that was seen.
    record = evolve(model.record.with_member(member), highest_revision=highest_revision(model))
    if record.highest_revision > model.record.highest_revision:
        context = context.update(revision_saved_at=context.now)
    if seed_of(record) == member:
        # This member starts the new cluster of a reseed or restore.  Its saved ID is from the old
        # cluster, and the new ID is not known yet, so the executor is given none.
        task = server_task(evolve(member, id=""), placement, record, settings, own_data=True)
        if record.reseed is not None:
            # If this member fails, `discard_failed_seed` must know that it has a new task.
            record = evolve(record, reseed=evolve(record.reseed, restarted=True))
    else:
        task = server_task(member, placement, record, settings, own_data=True)
    if VolumeType.MOUNT.value in map(disk_type, task.create):
        record = with_doubtful_volume(record, member)  # until the task shows what the disk holds
    counters = model.counters
    planned = bool(restart.member.restart_reason)
    view = RestartView(tries=tries, restarted_at=context.now, retry_at=retry_at, planned=planned)
    # Give the member its full timeout again.  Otherwise one that restarts late would be removed
    # just before it returns.
    context = reset_absence_timer(context, member.name)
    context = context.update_member_view(member.name, restart=view, **NEVER_PROBED)
    context = context.update(
        record=record,
        offers=without(model.offers, *placement.offer_ids),
        counters=evolve(counters, launched=counters.launched + 1),
    )
    return send_accept(context, task.agent_id, Launch(offer_ids=placement.offer_ids, tasks=(task,)))


def _restarted_member(model: Model, restart: RestartPlan, settings: Settings, now: float) -> Member:
    """Return the member of `restart` with its new task, TLS mode, launch config and placement."""
    placement = restart.placement
    member = with_restart_tls(without_restart_mark(restart.member), settings)
    launch_config = current_launch_config(model.record, settings)
    if settings.etcd_options and _options_unknown(model, restart):
        del launch_config["options"]  # the options are a guess, so do not save them
    # After an OOM kill, a task may get more memory than `settings` say.  The status warns of that.
    task_memory = restart.fitting_settings.memory
    if task_memory > settings.memory:
        launch_config[RAISED_MEMORY_KEY] = f"{task_memory:g}"
    member = with_task(
        advance_member(member, "restarted"), placement, model.unix_time(now), launch_config
    )
    return evolve(
        member,
        # An agent that makes offers is no longer drained.
        replace_reason="" if member.replace_reason == BY_DRAIN else member.replace_reason,
        agent_id=placement.agent_id,
        metrics_port=placement.metrics_port,
        region=placement.region,
        zone=placement.zone,
        attributes=placement.attributes,
        etcd_sha256=settings.artifacts.etcd_sha256,
    )


def _restart_settings(model: Model, restart: RestartPlan) -> Settings:
    """Return the settings for a restart: those of its plan, with the member's user and image.

    The member keeps its user, because no other user can read the data.
    """
    fitting_settings = restart.fitting_settings
    previous_config = known_launch_config(model, restart.member)
    tries = model.member_view(restart.member.name).restart_count
    settings = evolve(
        fitting_settings,
        # Memory that was raised above the flags is not saved as the member's setting.  Otherwise a
        # rollout would see a difference, and take the memory away again.
        memory=min(fitting_settings.memory, model.settings.memory),
        task_user=previous_config.get("user", model.settings.task_user),
        container_image=restart_image(model, restart.member, tries),
    )
    if _options_unknown(model, restart) and tries % 2:
        # The options were probably those of the current flags.  In case etcd exits because of them,
        # every second attempt has no options.
        return evolve(settings, etcd_options=())
    return settings


def _options_unknown(model: Model, restart: RestartPlan) -> bool:
    """Return whether the member restarts with its previous etcd, and its old options are unknown.

    That happens if it was launched by an old scheduler (release 4a3379c), which did not save them.
    """
    return (
        restart.artifacts != model.settings.artifacts
        and "options" not in restart.member.launch_config
    )


def _displace_pending_learner(context: Context, placement: Placement) -> Context:
    """Take the placement away from a learner that is being added on the agent of `placement`.

    A member is about to restart at `placement`, and takes precedence.  The learner stays in the
    record, without an agent, until a quorum serves and shows whether etcd has already added it.
    """
    for member in context.model.record.members:
        if member.step is Step.ADDING and member.agent_id == placement.agent_id:
            context = context.update(placements={}).update_member(evolve(member, agent_id=""))
    return context

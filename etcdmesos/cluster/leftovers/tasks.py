"""This planner tracks a leftover's task, and launches a new one on its data after it exits.

The new task never starts etcd on the data.  It keeps Mesos from deleting the data, and measures a
copy of it.
"""

from collections.abc import Sequence

from attrs import evolve

from etcdmesos.cluster.leftovers.known import mark_returned, update_leftover_view
from etcdmesos.cluster.placement import places
from etcdmesos.cluster.placement.offered import without_members_ports
from etcdmesos.cluster.queries.addresses import found_by_name_only
from etcdmesos.cluster.queries.copies import leftover_backup_name
from etcdmesos.cluster.queries.damage import survivors
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_config import (
    READS_ONLY_KEY,
    known_launch_config,
    with_options_of,
)
from etcdmesos.cluster.queries.leftovers import is_running, leftover_view_of
from etcdmesos.cluster.queries.missing_data import data_search_of, found_no_data
from etcdmesos.cluster.queries.new_cluster import is_half_rebuilt
from etcdmesos.cluster.queries.restart_config import artifacts_without_quorum, restart_image
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import HoldLeftover
from etcdmesos.cluster.state.commands import Launch, Reconcile
from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.cluster.state.model import (
    EXECUTOR_RUNNING_STATES,
    Context,
    Model,
    with_leftovers,
    without,
)
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.storage.missing_data import record_data_not_found
from etcdmesos.cluster.storage.volumes import OFFER_SEARCH_SECONDS, RECONCILE_INTERVAL_SECONDS
from etcdmesos.cluster.tasks.launch import leftover_task, with_task
from etcdmesos.mesos.containers import absolute_sandbox_path
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import claimed_resources, port_ranges, volume_id, with_claim_usable
from etcdmesos.mesos.tasks import ALIVE, TaskState, TaskStatus
from etcdmesos.protocol.member_spec import STOP_EARLIER_TASK, parse_update_data
from etcdmesos.statemachine.context import event_of

MAX_LAUNCHES = 3
"""At most this many tasks in a row may exit before they have measured the data."""
MAX_CPUS = 0.25
"""A leftover's task gets at most this many CPUs."""
FIRST_TASK_MAX_MEMORY_MIB = 512.0
"""The first task gets at most this much memory.  Later ones get the memory of a member."""
SEARCH_PERIOD_SECONDS = 120.0
SEARCH_WINDOW_SECONDS = 10.0
"""While a machine stays away, offers are requested only for this long in each period.  They cannot
stop altogether, because an offer is the only sign from Mesos that the machine has returned."""


def handle_leftover_status(context: Context) -> Context:
    """Handle a Mesos status update of a task that keeps a former member's data."""
    status = event_of(context, TaskUpdated).status
    model = context.model
    leftover = model.record.leftover_of_task(status.task_id)
    if leftover is None:
        return context
    if status.state in ALIVE:
        if not is_running(model, leftover):
            return context  # a late update of a task that has exited
        return _save_live_task(context, leftover, status)
    # The task has exited or is unreachable, so forget the commands that it has not confirmed.
    context = update_leftover_view(context, leftover, unconfirmed_holds=0, sent_at=None)
    if not status.terminal or leftover.task.final_state:
        return context
    return _save_exited_task(context, leftover, status)


def _save_live_task(context: Context, leftover: Leftover, status: TaskStatus) -> Context:
    """Save that the task with a former member's data is alive, and where its sandbox is."""
    missing_data_found = leftover.member.data_gone and status.state in EXECUTOR_RUNNING_STATES
    if missing_data_found:
        # `mark_returned` starts the retention period only if `returned` is False.  Clear it, so
        # that the period starts again.
        leftover = evolve(leftover, member=evolve(leftover.member, data_gone=False), returned=False)
    leftover = mark_returned(context.model, leftover, context.now)
    task = evolve(leftover.task, final_state="")  # It is running, so clear any saved exit.
    sandbox = parse_update_data(status.data).get("sandbox", leftover.member.sandbox)
    member = evolve(leftover.member, tasks=(task,), sandbox=sandbox)
    return with_leftovers(context, evolve(leftover, member=member))


def _save_exited_task(context: Context, leftover: Leftover, status: TaskStatus) -> Context:
    """Save that the task for a former member's data has exited, and whether it found the data."""
    model = context.model
    member = leftover.member
    status_data = parse_update_data(status.data)
    task = evolve(leftover.task, final_state=status.state.value)
    sandbox = absolute_sandbox_path(member.sandbox, status_data.get("sandbox", ""))
    data_was_missing = member.data_gone
    # A task placed by hostname alone may have searched another machine of that name.
    data_is_missing = found_no_data(status) and not found_by_name_only(member)
    exited_member = evolve(member, tasks=(task,), sandbox=sandbox, data_gone=data_is_missing)
    if data_is_missing:
        context = record_data_not_found(context, member)
        leftover = evolve(leftover, launches=0)  # MAX_LAUNCHES must not end the search for it.
        if not data_was_missing:
            # The data has just gone missing.  Keep looking for it for one retention period.
            until = model.unix_time(context.now) + model.settings.keep_for
            leftover = evolve(leftover, keep_until=until)
    failure = status.explanation if leftover.launches >= MAX_LAUNCHES else leftover.failure
    context = update_leftover_view(context, leftover, report=None, ended_at=context.now)
    return with_leftovers(context, evolve(leftover, member=exited_member, failure=failure))


def needs_task(model: Model, leftover: Leftover, now: float) -> bool:
    """Return whether a task should be launched to keep Mesos from deleting a former member's data.

    A task is needed while none runs, and the data has no backup or the cluster no survivor.  None
    is launched after the data was released, or after too many tasks have failed.
    """
    if leftover.member.data_gone and now < data_search_of(model, leftover.member).due_at:
        return False  # it is too early to look for the missing data again
    may_become_seed = model.quorum_watch is not None and not survivors(model)
    if leftover.released or (leftover_backup_name(model, leftover) and not may_become_seed):
        return False
    # Only the master may know a staging task, and the next master does not report its loss.
    status = model.tasks.get(leftover.task.id)
    is_staging = status is not None and status.state is TaskState.STAGING
    return leftover.launches < MAX_LAUNCHES and (is_staging or not is_running(model, leftover))


def leftovers_need_offers(model: Model, now: float) -> bool:
    """Return whether offers are needed to find the machine with any former member's data."""
    return any(_should_search_for(model, leftover, now) for leftover in model.record.leftovers)


def _should_search_for(model: Model, leftover: Leftover, now: float) -> bool:
    """Return whether to request offers now, in order to find the machine of a former member.

    Its data needs a task there, or Mesos may delete it.  An offer is the only sign that the machine
    has returned, so offers are requested after certain events, and in short periodic windows.
    """
    if not needs_task(model, leftover, now) or model.record.uninstalling:
        return False
    unix_now = model.unix_time(now)
    task_exited_at = leftover_view_of(model, leftover).ended_at
    search_from = max(model.mesos.subscribed_at, task_exited_at)
    if leftover.member.data_gone:  # the last task found no data, and another try was scheduled
        search_from = max(search_from, data_search_of(model, leftover.member).due_at)
    search_is_recent = now < search_from + OFFER_SEARCH_SECONDS
    # `since` is saved in the record, so it is a Unix time, whereas `now` is monotonic.
    left_recently = unix_now < leftover.since + OFFER_SEARCH_SECONDS
    rebuilding_lost_record = is_half_rebuilt(model.record)  # the rebuild must read this data
    in_periodic_window = unix_now % SEARCH_PERIOD_SECONDS < SEARCH_WINDOW_SECONDS
    return search_is_recent or left_recently or rebuilding_lost_record or in_periodic_window


def launch_leftover_task(context: Context, leftover: Leftover) -> Context:
    """Launch a task that keeps a former member's data, once its machine offers room for one.

    Mesos deletes the sandboxes of exited tasks, and only a running executor can read the data.
    """
    model = context.model
    if not needs_task(model, leftover, context.now):
        return context
    # Data of an unidentified cluster can wait, unless a lost record is being rebuilt from it.
    rebuilding_lost_record = is_half_rebuilt(model.record)
    can_wait = not leftover.cluster_id and not rebuilding_lost_record
    if can_wait and not assess(model, context.now).serving:
        return context  # the members may need this capacity to restart
    free_offers = [held.offer for held in without(model.offers, *model.reserved_offers()).values()]
    offers = places.offers_of_members_machine(free_offers, leftover.member, model.record)
    if not offers or not _last_task_exited(model, leftover, offers):
        # The last task may still run and hold the machine's resources, so ask the master about it.
        return _reconcile_task(context, leftover)
    leftover = mark_returned(model, leftover, context.now)
    settings = _task_settings(model, leftover)
    placement = _choose_placement(model, leftover, offers, settings)
    if placement is None:
        return with_leftovers(context, leftover)  # Save at least that the machine has returned.
    return _launch_at(context, leftover, placement, settings)


def _launch_at(
    context: Context, leftover: Leftover, placement: Placement, settings: Settings
) -> Context:
    """Save and launch a task at `placement` that keeps a former member's data, but runs no etcd."""
    model = context.model
    # The last task has exited, even if Mesos has not said in which state.
    exited_task = evolve(
        leftover.task, final_state=leftover.task.final_state or TaskState.UNKNOWN.value
    )
    member = evolve(
        leftover.member,
        tasks=(exited_task,),
        agent_id=placement.agent_id,
        peer_port=placement.peer_port,
        client_port=placement.client_port,
    )
    launch_config = {
        "image": settings.container_image,
        **known_launch_config(model, leftover.member),
    }
    member = with_task(
        member, placement, model.unix_time(context.now), {**launch_config, READS_ONLY_KEY: "true"}
    )
    leftover = evolve(leftover, member=member, launches=leftover.launches + 1)
    context = with_leftovers(context, leftover)
    task = leftover_task(member, placement, model.record, settings)
    # No command reaches an executor whose agent has a new ID.  Its etcd may serve the former
    # cluster until Mesos deletes the sandbox, so the new task stops it.  A rebuild only reads.
    may_stop = gate.allows(context.model, HoldLeftover(leftover), context.now)
    if may_stop and not is_half_rebuilt(model.record):
        task = evolve(task, environment=(*task.environment, STOP_EARLIER_TASK))
    return context.update(offers=without(model.offers, *placement.offer_ids)).emit(
        Launch(offer_ids=placement.offer_ids, tasks=(task,))
    )


def _last_task_exited(model: Model, leftover: Leftover, offers: Sequence[Offer]) -> bool:
    """Return whether a former member's last task no longer runs on the machine of `offers`.

    A wrong True is harmless: the new executor takes the data only once the old one has exited.
    """
    task = leftover.task
    status = model.tasks.get(leftover.task.id)
    machine_has_new_agent_id = all(offer.agent_id != task.agent_id for offer in offers)
    if task.final_state or machine_has_new_agent_id:
        return True
    if status is not None and (status.terminal or status.state is TaskState.UNKNOWN):
        return True
    # Mesos does not offer a port that a task uses, so an offer of the peer port shows an exit.
    offered_ports = port_ranges(resource for offer in offers for resource in offer.resources)
    return any(ports.begin <= leftover.member.peer_port <= ports.end for ports in offered_ports)


def _reconcile_task(context: Context, leftover: Leftover) -> Context:
    """Ask the master periodically for the state of the task that keeps a former member's data.

    The master does not report by itself that an unreachable task has exited.
    """
    task = leftover.task
    ask_at = leftover_view_of(context.model, leftover).reconcile_at
    if task.final_state or not _should_search_for(context.model, leftover, context.now):
        return context
    if context.now < ask_at:
        return context.wake_by(ask_at)
    context = update_leftover_view(
        context, leftover, reconcile_at=context.now + RECONCILE_INTERVAL_SECONDS
    )
    return context.wake_by(context.now + RECONCILE_INTERVAL_SECONDS).emit(
        Reconcile(tasks=((task.id, task.agent_id),))
    )


def _task_settings(model: Model, leftover: Leftover) -> Settings:
    """Return the settings for a task that only keeps a former member's data and reads its revision.

    The task gets few resources, the etcd that wrote the data with its options, and the user who can
    read the data.
    """
    member = leftover.member
    settings = with_options_of(model.record, model.settings, member.launch_config)
    # The first task tries little memory and the member's last image.  In case either made it fail,
    # later tasks get a member's full memory and the configured image.
    is_first_task = leftover.launches == 0
    memory = min(settings.memory, FIRST_TASK_MAX_MEMORY_MIB) if is_first_task else settings.memory
    return evolve(
        settings,
        cpus=min(settings.cpus, MAX_CPUS),
        memory=memory,
        volumes=None,  # No new volume is created: the task uses the existing one, if any.
        plain_metrics=False,  # The task needs no extra port for metrics without TLS.
        constraints=(),
        # As for a restart without quorum, prefer the etcd version that the member last ran.
        artifacts=artifacts_without_quorum(model, member) or settings.artifacts,
        task_user=known_launch_config(model, member).get("user", settings.task_user),
        container_image=restart_image(model, member, leftover.launches),
    )


def _choose_placement(
    model: Model, leftover: Leftover, offers: Sequence[Offer], settings: Settings
) -> Placement | None:
    """Choose resources and the volume for a task on a former member's data, or return None.

    The task needs two ports to read the data's revision, because agents may kill a container that
    listens on ports that it was not given.
    """
    # Use the former member's reservation too, because it may cover all of a small agent.
    claim = model.record.claim_of(leftover.name)
    offers = [
        evolve(offer, resources=with_claim_usable(offer.resources, claim)) for offer in offers
    ]
    usable_offers = [without_members_ports(model, offer) for offer in offers]
    placements = places.choose_placements(usable_offers, count=1, settings=settings)
    if not placements:
        return None
    placement = placements[0]
    if not leftover.member.volume_size:
        return placement  # The data is in a sandbox.
    chosen = (r for offer in offers if offer.id in placement.offer_ids for r in offer.resources)
    volume = next(filter(volume_id, claimed_resources(chosen, claim)), None)
    return None if volume is None else evolve(placement, volume=volume)

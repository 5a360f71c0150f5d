"""Follows the task of a leftover, and launches a new one on its data when that has ended.

The new task never starts etcd on the data.  It keeps Mesos from deleting it, and measures a copy.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from etcdmesos.cluster.leftovers.known import returned, with_view
from etcdmesos.cluster.missing_data import note_missed
from etcdmesos.cluster.placement import places
from etcdmesos.cluster.placement.offered import without_members_ports
from etcdmesos.cluster.queries.addresses import found_by_name_only
from etcdmesos.cluster.queries.copies import backup_of
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_config import READS_ONLY, launched_with
from etcdmesos.cluster.queries.leftovers import is_running, view_of
from etcdmesos.cluster.queries.missing_data import found_no_data, look_of
from etcdmesos.cluster.queries.new_cluster import reads_copies
from etcdmesos.cluster.queries.restart_config import artifacts_without_quorum, image_for
from etcdmesos.cluster.state.commands import Launch, Reconcile
from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.cluster.state.model import TAKES_ORDERS, Context, Model, with_leftovers, without
from etcdmesos.cluster.state.placement import Place
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.tasks.launch import leftover_task, with_task
from etcdmesos.cluster.volumes import ASK_AGAIN, ASKED_FOR
from etcdmesos.mesos.containers import with_work_dir
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Resource, opened, port_ranges, volume_id
from etcdmesos.mesos.tasks import ALIVE, TaskState
from etcdmesos.protocol.member_spec import said_with
from etcdmesos.statemachine.context import event_of

LAUNCHES = 3
"""How many tasks in a row may end before they have measured the data."""
CPUS, MEMORY = 0.25, 512.0
"""The most that the first task gets.  Later ones get the memory of a member."""
LOOK_EVERY, LOOK_FOR = 120.0, 10.0
"""When a machine stays away, offers are requested for only so many seconds in each period: Mesos
announces its return by nothing else."""


def take_leftover_status(context: Context) -> Context:
    """Save where the data of a leftover is, or that its task has ended."""
    status, model = event_of(context, TaskUpdated).status, context.model
    leftover = model.record.leftover_of(status.task_id)
    if leftover is None:
        return context
    said, member = said_with(status.data), leftover.member
    if status.state in ALIVE:
        if not is_running(model, leftover):
            return context  # a late update of a task that has ended
        if member.data_gone and status.state in TAKES_ORDERS:
            member = evolve(member, data_gone=False)
            leftover = evolve(leftover, member=member, returned=False)
        task = evolve(leftover.task, ended="")
        member = evolve(member, tasks=(task,), sandbox=said.get("sandbox", member.sandbox))
        return with_leftovers(
            context, evolve(returned(model, leftover, context.now), member=member)
        )
    context = with_view(context, leftover, holds=0, sent_at=None)
    if not status.over or leftover.task.ended:
        return context
    task = evolve(leftover.task, ended=status.state.value)
    member = evolve(
        member,
        tasks=(task,),
        sandbox=with_work_dir(member.sandbox, said.get("sandbox", "")),
        data_gone=found_no_data(status) and not found_by_name_only(member),
    )
    if member.data_gone:
        context = note_missed(context, leftover.member)
        leftover = evolve(leftover, launches=0)
        if not leftover.member.data_gone:
            until = model.unix_time(context.now) + model.settings.keep_for
            leftover = evolve(leftover, until=until)
    failure = status.explanation if leftover.launches >= LAUNCHES else leftover.failure
    context = with_view(context, leftover, report=None, ended_at=context.now)
    return with_leftovers(context, evolve(leftover, member=member, failure=failure))


def needs_task(model: Model, leftover: Leftover, now: float) -> bool:
    """Whether no task keeps its data, and the backup target does not have it either."""
    if leftover.member.data_gone and now < look_of(model, leftover.member).due_at:
        return False
    over = backup_of(model, leftover) or leftover.launches >= LAUNCHES
    return not (over or leftover.released or is_running(model, leftover))


def offers_wanted(model: Model, now: float) -> bool:
    """Whether offers are needed to find the machine of a leftover."""
    return any(_looked_for(model, one, now) for one in model.record.leftovers)


def _looked_for(model: Model, leftover: Leftover, now: float) -> bool:
    if not needs_task(model, leftover, now) or model.record.uninstalling:
        return False
    unix, news = model.unix_time(now), max(model.mesos.since, view_of(model, leftover).ended_at)
    if leftover.member.data_gone:
        news = max(news, look_of(model, leftover.member).due_at)
    recent = now < news + ASKED_FOR or unix < leftover.since + ASKED_FOR
    return recent or reads_copies(model.record) or unix % LOOK_EVERY < LOOK_FOR


def launch_task(context: Context, leftover: Leftover) -> Context:
    """Launch a task on its data as soon as its machine offers room for one."""
    model = context.model
    if not needs_task(model, leftover, context.now):
        return context
    if not (
        leftover.cluster_id or reads_copies(model.record) or assess(model, context.now).serving
    ):
        return context  # the members may need its room to restart
    free = [held.offer for i, held in model.offers.items() if i not in model.reserved_offers()]
    offers = places.of_its_machine(free, leftover.member, model.record)
    if not offers or not _has_ended(model, leftover, offers):
        return _ask_for_state(context, leftover)
    leftover = returned(model, leftover, context.now)
    settings = _settings(model, leftover)
    place = _place(model, leftover, offers, settings)
    if place is None:
        return with_leftovers(context, leftover)
    member = evolve(
        leftover.member,
        tasks=(evolve(leftover.task, ended=leftover.task.ended or TaskState.UNKNOWN.value),),
        agent_id=place.agent_id,
        peer_port=place.peer_port,
        client_port=place.client_port,
    )
    config = {"image": settings.container_image, **launched_with(model, leftover.member)}
    member = with_task(member, place, model.unix_time(context.now), {**config, READS_ONLY: "true"})
    context = with_leftovers(
        context, evolve(leftover, member=member, launches=leftover.launches + 1)
    )
    task = leftover_task(member, place, model.record, settings)
    return context.update(offers=without(model.offers, *place.offer_ids)).emit(
        Launch(offer_ids=place.offer_ids, tasks=(task,))
    )


def _has_ended(model: Model, leftover: Leftover, offers: Sequence[Offer]) -> bool:
    """Whether its last task no longer runs on the machine of `offers`.  If it does after all, the
    new executor notices, and leaves the data alone."""
    task, status = leftover.task, model.tasks.get(leftover.task.id)
    if task.ended or all(offer.agent_id != task.agent_id for offer in offers):
        return True
    if status is not None and (status.over or status.state is TaskState.UNKNOWN):
        return True
    # Mesos does not offer what a task uses.
    ports = port_ranges(one for offer in offers for one in offer.resources)
    return any(one.begin <= leftover.member.peer_port <= one.end for one in ports)


def _ask_for_state(context: Context, leftover: Leftover) -> Context:
    """The master does not report by itself that an unreachable task has ended."""
    task, ask_at = leftover.task, view_of(context.model, leftover).ask_at
    if task.ended or not _looked_for(context.model, leftover, context.now):
        return context
    if context.now < ask_at:
        return context.wake_by(ask_at)
    context = with_view(context, leftover, ask_at=context.now + ASK_AGAIN)
    return context.wake_by(context.now + ASK_AGAIN).emit(
        Reconcile(tasks=((task.id, task.agent_id),))
    )


def _settings(model: Model, leftover: Leftover) -> Settings:
    """Few resources, the etcd that wrote the data, and the user who can read it."""
    ours, member = model.settings, leftover.member
    return evolve(
        ours,
        cpus=min(ours.cpus, CPUS),
        memory=ours.memory if leftover.launches else min(ours.memory, MEMORY),
        volumes=None,
        plain_metrics=False,
        constraints=(),
        artifacts=artifacts_without_quorum(model, member) or ours.artifacts,
        task_user=launched_with(model, member).get("user", ours.task_user),
        container_image=image_for(model, member, leftover.launches),
    )


def _place(
    model: Model, leftover: Leftover, offers: Sequence[Offer], settings: Settings
) -> Place | None:
    """The copy needs two ports: agents may kill a container that listens on other ones."""
    # All of a small agent may be reserved for the member.
    claim = model.record.claim_of(leftover.name)
    offers = [evolve(offer, resources=opened(offer.resources, claim)) for offer in offers]
    found = places.choose([without_members_ports(model, offer) for offer in offers], 1, settings)
    if not found or not leftover.member.volume:
        return next(iter(found), None)
    volume = _volume(model, leftover, [one for one in offers if one.id in found[0].offer_ids])
    return None if volume is None else evolve(found[0], volume=volume)


def _volume(model: Model, leftover: Leftover, offers: Sequence[Offer]) -> Resource | None:
    wanted = model.record.claim_of(leftover.name).volume_id
    return next((r for offer in offers for r in offer.resources if volume_id(r) == wanted), None)

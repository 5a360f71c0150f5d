"""What an operator orders once: to uninstall a cluster, to put its record aside, or to make a new
record of a cluster that runs.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from attrs import evolve, frozen

from etcdmesos.cluster.backups.endings import end_own_timeline
from etcdmesos.cluster.connections import read_state
from etcdmesos.cluster.decisions import advance
from etcdmesos.cluster.migration.decisions import named
from etcdmesos.cluster.migration.members import OURS, as_listed, outsider
from etcdmesos.cluster.queries.protections import with_protections
from etcdmesos.cluster.queries.stale_record import generations, member_name, newer_than_record
from etcdmesos.cluster.queries.tls_mode import with_usable_tls
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.restore.permission import end_loan
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.state.commands import ListMembers, PutRecordAside, Teardown
from etcdmesos.cluster.state.events import UninstallAsked
from etcdmesos.cluster.state.migration import Move, MoveStage
from etcdmesos.cluster.state.model import (
    Context,
    MembershipView,
    Model,
    StoreLink,
    ended_on_record,
)
from etcdmesos.cluster.state.record import (
    NOWHERE,
    Member,
    Purpose,
    Record,
    RecordedTask,
    Role,
    Step,
    number_of,
)
from etcdmesos.cluster.state.settings import RunMode, Settings
from etcdmesos.cluster.tasks.launch import Labels
from etcdmesos.cluster.volumes import SETTLED, leave_volumes
from etcdmesos.etcd.members import ListedMember, MemberList, addresses, place_of
from etcdmesos.mesos.master_state import ListedFramework, ListedTask
from etcdmesos.mesos.tasks import ALIVE, DEAD, HEARSAY, MAY_RUN
from etcdmesos.statemachine.context import SOON
from etcdmesos.statemachine.step import RecordLoaded

# The plan for uninstalling a cluster: end its tasks, then its framework, then delete its record.
#
# The operator's request is on record before the first task is killed, and each step's result can be
# seen from outside (tasks, the master's answer, the record).  So another scheduler can continue at
# any point.


def plan_uninstall(context: Context) -> Context:
    """End every task properly, then the framework with whatever is left, then delete the record.

    The record stays unless this process was started with -uninstall: without a record, a standby or
    a restarted scheduler would start a new cluster.
    """
    context = end_loan(context)
    model = context.model
    if model.under_way(Teardown):
        return context
    if isinstance(context.event, UninstallAsked):
        # Nothing is killed before the request is on record: kills that were decided on go on.
        return context.wake_by(context.now + SOON)
    context, marking = end_own_timeline(context)
    if model.framework_is_over:
        if marking or model.settings.run_mode is not RunMode.UNINSTALL:
            return context
        return gate.tear_down(context)
    left = tasks_left(model)
    limit = model.phase_since + 2 * (model.settings.grace + model.settings.kill_again)
    if left and context.now < limit:
        return _stop(context, left.values()).wake_by(limit)
    context = _leave_volumes(context)
    volumes = context.model.record.volumes_left
    patience = limit + model.settings.member_timeout
    if all(one.agent_id in model.gone_agents and not one.asked for one in volumes):
        # If their machines were back under other agent ids, they would be offered by then.
        patience = model.phase_since + SETTLED
    if volumes and context.now < patience:
        # A task that is back with its agent would keep its volume.
        return _stop(context, left.values()).wake_by(patience)
    return context if marking else gate.tear_down(context)


def _stop(context: Context, tasks: Iterable[StopTask]) -> Context:
    for task in tasks:
        context = gate.stop_task(context, task)
    return context


def _leave_volumes(context: Context) -> Context:
    """Have the members' volumes destroyed first, also those of members that a restore was to
    replace: that is not possible once the framework has ended."""
    record = context.model.record
    if not any(member.volume for member in (*record.members, *record.lost_members)):
        return context
    return leave_volumes(context, (*record.members, *record.lost_members)).update_record(
        members=tuple(evolve(member, volume=0.0) for member in record.members),
        lost_members=tuple(evolve(member, volume=0.0) for member in record.lost_members),
    )


def tasks_left(model: Model) -> dict[str, StopTask]:
    """Tasks that may still run, without those out of reach: these are killed when their agents come
    back, as the framework has ended by then."""
    recorded = {
        task.id: StopTask.of(task)
        for member in model.record.members
        for task in member.tasks
        if not model.known_dead(task.id) and task.id not in model.out_of_reach
    }
    return {**recorded, **{i: StopTask.of(status) for i, status in model.strays().items()}}


def plan_putting_aside(context: Context) -> Context:
    """Put aside a record that can't be read or used any more, if the operator asked for it."""
    model = context.model
    if not model.leadership.held:
        return context
    forgotten = model.store.loaded and (model.mesos.removed or not model.record.framework_id)
    told = model.settings.run_mode is RunMode.FORGET or model.operator_task.forgetting
    if not (model.store.unreadable or (forgotten and told)):
        return context
    context, marking = end_own_timeline(context) if forgotten else (context, False)
    return context if marking else context.ask(PutRecordAside())


# Rebuilds a lost record while its cluster runs, if the scheduler is started with -rebuild-record.
#
# The members are found by the labels of their tasks in the master's state; etcd's member list,
# confirmed by a quorum, shows which of them are still members.  Nothing is changed until both are
# known.


SKIPPED_EPOCHS = 1000
"""How far the new epoch is above that of any label.  Schedulers may have taken over since the last
launch, which no label shows."""
SKIPPED_NUMBERS = 100
"""How many member numbers are skipped, as members that the master has forgotten may have had
them."""
SKIPPED_GENERATIONS = 100
"""How far the new generation is above that of any label.  A reseed does not change the seed's
labels; with a generation that is too low, a later hold would take the seed's data for a failed
attempt's."""


@frozen(kw_only=True)
class Survivors:
    """What the master knows about a cluster: its framework, and its running tasks."""

    framework: ListedFramework
    running: tuple[tuple[ListedTask, Labels], ...]
    """The running tasks, of any generation: a seed has the labels of the former cluster."""

    @property
    def generation(self) -> int:
        """The newest generation on any label."""
        return max(labels.generation for _, labels in self.running)

    @property
    def auto_compaction(self) -> str:
        """The value of the member that was launched last."""
        return max((labels.number, labels.auto_compaction) for _, labels in self.running)[1]

    @property
    def newest(self) -> frozenset[str]:
        """The ids of the tasks of that generation."""
        return frozenset(t.id for t, labels in self.running if labels.generation == self.generation)


def plan_rebuild(context: Context) -> Context:
    """Read the master's state and etcd's list until the record can be rebuilt; then do so."""
    model = context.model
    told = model.settings.run_mode is RunMode.REBUILD and model.in_charge
    if told and model.store.rebuilding:
        # The step that loaded the new record saves its origin; nothing else is saved in it.
        if not isinstance(context.event, RecordLoaded):
            context = context.update(store=StoreLink(rebuilding=True))
    elif told and newer_than_record(model):
        context = _without_outdated(context)
    if not (context.model.store.rebuilding and context.model.leadership.held):
        return context
    context = read_state(context)
    found, view = survivors(context.model), context.model.membership
    if isinstance(found, Reason) or context.model.under_way(ListMembers):
        return context
    if context.now < view.ask_at:
        return context.wake_by(view.ask_at)
    if view.listing is None or context.now >= view.look_at:
        operator_task = context.model.operator_task
        asked = found.running[operator_task.tries % len(found.running)][1]
        return context.update(
            operator_task=evolve(operator_task, tries=operator_task.tries + 1),
        ).ask(ListMembers(client_url=_reached(context.model, asked)))
    record = rebuilt(context.model, found, view.listing)
    if isinstance(record, Reason):
        return context.wake_by(view.look_at)
    mesos = evolve(context.model.mesos, unaccounted=frozenset())  # those of an outdated record
    running = {i: status for i, status in context.model.tasks.items() if status.state in ALIVE}
    if mesos.subscribed:
        mesos = mesos.asking_for([task.id for m in record.members for task in m.tasks], context.now)
    return context.update(
        record=record,
        tasks={**ended_on_record(record), **running},
        kills={},
        unexpected=frozenset(),
        mesos=mesos,
        leadership=evolve(context.model.leadership, epoch=record.epoch),
        store=StoreLink(loaded=True),
        # The outdated record may have counted on a backup of an earlier cluster.
        backups=evolve(context.model.backups, due_at=context.now),
        attempt_since=context.now,
    ).wake_by(context.now + SOON)


def _without_outdated(context: Context) -> Context:
    """Drop an outdated record, to be rebuilt; and what was read of the master and of etcd before
    that was seen, as it may be outdated, too."""
    return context.update(
        store=StoreLink(rebuilding=True),
        mesos=evolve(context.model.mesos, state=None, read_state_at=context.now),
        membership=MembershipView(),
    )


def _reached(model: Model, labels: Labels) -> str:
    """The URL at which this scheduler, which may have no certificates, can reach that member."""
    member = labels.member()
    return member.client_url if model.settings.tls is not None else member.advertised_url


def obstacle_to_rebuild(model: Model) -> Reason:
    """Why the record has not been rebuilt yet."""
    found, view = survivors(model), model.membership
    if isinstance(found, Reason):
        return found
    if view.listing is None:
        tasks = tuple(task.id for task, _ in found.running)
        return Reason(Code.WAITING_FOR_MEMBER_LIST, tasks=tasks, said=view.failure)
    record = rebuilt(model, found, view.listing)
    return record if isinstance(record, Reason) else Reason(Code.SAVING_RECORD)


def survivors(model: Model) -> Survivors | Reason:
    """The cluster to rebuild the record from, or why there is none yet."""
    state, name = model.mesos.state, model.settings.cluster_name
    if state is None:
        return Reason(Code.WAITING_FOR_MASTER_STATE)
    if state.outstanding_agents:
        return Reason(Code.WAITING_FOR_AGENTS, count=state.outstanding_agents)
    found: dict[str, Survivors] = {}
    for framework in state.frameworks:
        labelled = [(task, Labels.of(task.labels, name, framework.id)) for task in framework.tasks]
        running = tuple((task, labels) for task, labels in labelled if labels is not None)
        if running:
            found[framework.id] = Survivors(framework=framework, running=running)
    if len(found) > 1:
        return Reason(Code.SEVERAL_FRAMEWORKS, frameworks=tuple(sorted(found)), cluster=name)
    if not found:
        return Reason(Code.NO_TASKS_TO_REBUILD_FROM, cluster=name)
    return next(iter(found.values()))


def rebuilt(model: Model, found: Survivors, listing: MemberList) -> Record | Reason:
    """The rebuilt record of the cluster `found`, or why it can't be rebuilt."""
    settings, framework = model.settings, found.framework
    shown = [generation for _, generation in generations(model)]
    generation = max([found.generation, *shown]) + SKIPPED_GENERATIONS
    everybody = [
        (task, labels)
        for task in (*framework.completed, *framework.tasks)
        if (labels := Labels.of(task.labels, settings.cluster_name, framework.id)) is not None
    ]
    everybody.sort(key=_in_use)
    holders = {labels.peer_url: (task, labels) for task, labels in everybody}
    members = []
    for name, entry in named(listing.members).items():
        at = next((holders[url] for url in entry.peer_urls if url in holders), None)
        if at is not None:
            tasks = [task for task, labels in everybody if labels.number == at[1].number]
            member: Member | None = _member(entry, tasks, at[1], framework.id)
        elif _runs_outside(entry):
            member = _outside(name, entry, generation)
        else:
            member = _unseen(entry, generation)
        if member is not None:
            members.append(member)
    numbers = [member.number for member in members]
    numbers += [labels.number for _, labels in everybody]
    numbers += [int(member_name(name).removeprefix("etcd-")) for name in model.unexpected]
    record = Record(
        cluster_name=settings.cluster_name,
        framework_name=settings.framework_name,
        framework_id=framework.id,
        epoch=max(model.record.epoch, *(labels.epoch for _, labels in everybody)) + SKIPPED_EPOCHS,
        target_size=settings.cluster_size,
        sizes_given=(settings.cluster_size,),
        generation=generation,
        attempted_generation=generation,
        cluster_id=listing.cluster_id,
        served=True,
        members=tuple(sorted(members, key=lambda member: member.number)),
        next_member=max(numbers) + 1 + SKIPPED_NUMBERS,
        auto_compaction=settings.auto_compaction or found.auto_compaction,
        # Whether it was on its way in or out nobody knows.  On the way out nobody leaves before the
        # operator has started another one outside.
        move=Move(stage=MoveStage.OUT, began=model.unix_time(model.phase_since))
        if any(member.outside is not None for member in members)
        else None,
    )
    if not any(task.id in found.newest for member in members for task in member.tasks):
        return Reason(Code.TASKS_NOT_LISTED, tasks=tuple(sorted(found.newest)))
    record = with_protections(record, model)
    return _objection(record, settings) or with_usable_tls(record, settings)


def _objection(record: Record, settings: Settings) -> Reason | None:
    size, here = len(record.members), [m for m in record.members if m.outside is None]
    if size > settings.cluster_size:
        wanted = settings.cluster_size
        return Reason(Code.MORE_MEMBERS_THAN_WANTED, count=size, size=wanted)
    if settings.single_instance_per_agent and len({m.agent_id for m in here}) < len(here):
        return Reason(Code.MEMBERS_SHARE_AGENT)
    return None


def _in_use(one: tuple[ListedTask, Labels]) -> tuple[bool, int, int]:
    """Sorts the task last that has an address now: others that have ended may have had it before,
    and so may an earlier task of the same member, which the master lists as out of reach."""
    task, labels = one
    return task.state in (*ALIVE, *MAY_RUN), labels.number, number_of(task.id)


def _member(
    entry: ListedMember, tasks: Sequence[ListedTask], labels: Labels, framework_id: str
) -> Member:
    """The member with these tasks; the last one of them has its data, and `labels`."""
    recorded = [
        RecordedTask(
            id=task.id,
            purpose=Purpose.SERVER,
            agent_id=task.agent_id,
            executor_id=task.executor_id or task.id,
            ended=task.state.value if task.state in DEAD and task.state not in HEARSAY else "",
        )
        for task in tasks
    ]
    holder = recorded[-1]
    recorded.sort(key=lambda task: number_of(task.id))
    member = evolve(
        labels.member(),
        agent_id=holder.agent_id,
        tasks=(*(task for task in recorded[:-1] if not task.ended), recorded[-1]),
        sandbox=holder.sandbox(framework_id),  # an executor says so only at its start
    )
    return _as_listed(member, entry)


def _as_listed(member: Member, entry: ListedMember) -> Member:
    """`member`, known only from its launch, completed from etcd's list."""
    role = Role.LEARNER if entry.learner else Role.VOTER
    member = evolve(advance(member, "started"), id=entry.id, role=role)
    return member if entry.learner or not entry.name else advance(member, "seen_voting")


def _unseen(entry: ListedMember, generation: int) -> Member | None:
    """A member that etcd lists, but whose task the master has forgotten.

    It gets a task that the master does not know either, so it is replaced after a while.
    """
    if not (entry.peer_urls and entry.client_urls):
        return None
    scheme, _, place = entry.peer_urls[0].partition("://")
    host, _, peer_port = place.rpartition(":")
    nowhere = f"{NOWHERE}{entry.name}"
    task_id = f"{entry.name}-1"
    task = RecordedTask(id=task_id, purpose=Purpose.SERVER, agent_id=nowhere, executor_id=task_id)
    member = Member(
        name=entry.name,
        generation=generation,
        role=Role.VOTER,
        step=Step.LAUNCHING,
        scheme=scheme,
        host=host,
        peer_port=int(peer_port),
        client_port=int(entry.client_urls[0].rstrip("/").rpartition(":")[2]),
        agent_id=nowhere,
        hostname=host,
        tasks=(task,),
    )
    return _as_listed(member, entry)


def _runs_outside(entry: ListedMember) -> bool:
    """Whether a member that the master does not know never had a task.

    One that was taken in may be called like members here.  But it has etcd's own ports, and of
    these members here would use the lower one for peers.
    """
    urls = addresses((*entry.peer_urls[:1], *entry.client_urls[:1]))
    return not OURS.fullmatch(entry.name) or [place_of(url)[2] for url in urls] == [2380, 2379]


def _outside(name: str, entry: ListedMember, generation: int) -> Member | None:
    """A member that runs outside, of which etcd's list alone tells."""
    if not (entry.name and addresses(entry.peer_urls)):
        return None
    added = evolve(outsider(name, entry.peer_urls, generation), id=entry.id)
    member = as_listed(advance(added, "launched"), entry)
    return member if entry.learner else advance(member, "seen_voting")

"""These functions build a record from a member list, and from the tasks and copies that remain."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve

from etcdmesos.cluster.lost_record.choice import reports
from etcdmesos.cluster.lost_record.remains import Remains, possible_copies, recorded_task
from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.migration.decisions import named
from etcdmesos.cluster.migration.members import OURS, as_listed, outsider
from etcdmesos.cluster.queries.launch_config import READS_ONLY
from etcdmesos.cluster.queries.new_cluster import reads_copies
from etcdmesos.cluster.queries.protections import with_protections
from etcdmesos.cluster.queries.stale_record import generations, member_name
from etcdmesos.cluster.queries.tls_mode import with_usable_tls
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Wait
from etcdmesos.cluster.state.migration import Move, MoveStage
from etcdmesos.cluster.state.model import (
    Model,
)
from etcdmesos.cluster.state.record import (
    NOWHERE,
    Leftover,
    Member,
    Origin,
    Purpose,
    Record,
    RecordedTask,
    Role,
    number_of,
)
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.tasks.labels import Labels
from etcdmesos.cluster.unknown_data import ended_task, member_on
from etcdmesos.etcd.members import ListedMember, MemberList, addresses, bracketed, place_of
from etcdmesos.mesos.master_state import ListedTask
from etcdmesos.mesos.offers import Offer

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


def empty_record(model: Model, remains: Remains) -> Record:
    """Return a record without members, whose counters are above all that may have been used."""
    settings, labels = model.settings, [labels for _, labels in remains.tasks]
    seen = [*(each.generation for each in labels), *(each for _, each in generations(model))]
    generation = max([model.record.generation, *seen]) + SKIPPED_GENERATIONS
    record = Record(
        cluster_name=settings.cluster_name,
        framework_name=settings.framework_name,
        framework_id=remains.framework.id,
        epoch=max([model.record.epoch, *(each.epoch for each in labels)]) + SKIPPED_EPOCHS,
        target_size=settings.cluster_size,
        sizes_given=(settings.cluster_size,),
        generation=generation,
        attempted_generation=generation,
        starts_from=Origin.ESTABLISHED,
        next_member=next_member(model, remains),
        auto_compaction=settings.auto_compaction
        or (remains.auto_compaction if remains.servers else model.record.auto_compaction),
    )
    if reads_copies(model.record):
        reading = model.record
        record = evolve(record, protections=reading.protections, extensions=reading.extensions)
    return with_protections(record, model)


def next_member(model: Model, remains: Remains, listed: Iterable[Member] = ()) -> int:
    """Return a number that no member has had."""
    members = (*listed, *remains.volumes, *(copy.member for copy in model.record.leftovers))
    numbers = [member.number for member in members]
    numbers += [labels.number for _, labels in remains.tasks]
    numbers += [int(member_name(name).removeprefix("etcd-")) for name in model.unexpected]
    return max(numbers, default=0) + 1 + SKIPPED_NUMBERS


def rebuilt(model: Model, remains: Remains, listing: MemberList, now: float) -> Record | Wait:
    """Return the record of the cluster with this member list, or why the flags do not fit it."""
    record = empty_record(model, remains)
    copies = possible_copies(model, remains, record, now)
    if reads_copies(model.record):
        copies |= {copy.name: copy for copy in model.record.leftovers}
    members = sorted(
        filter(None, _members(remains, listing, copies, record)), key=lambda m: m.number
    )
    record = evolve(
        record,
        cluster_id=listing.cluster_id,
        served=True,
        starts_from=Origin.EMPTY,  # the default, which earlier schedulers can read
        members=tuple(members),
        next_member=next_member(model, remains, members),
        # The direction of a move is unknown.  In a move out, no member leaves before the operator
        # has started an external one.
        move=Move(stage=MoveStage.OUT, began=model.unix_time(model.phase_since))
        if any(member.outside is not None for member in members)
        else None,
    )
    if (blocker := _flags_blocker(record, model.settings)) is not None:
        return Wait(blocker)
    unlisted = (copy for name, copy in copies.items() if record.member(name) is None)
    record = record.with_leftovers(*_kept(model, remains, unlisted, record))
    return with_usable_tls(record, model.settings)


def _members(
    remains: Remains, listing: MemberList, copies: dict[str, Leftover], record: Record
) -> Iterator[Member | None]:
    holders = {labels.peer_url: labels.member().name for _, labels in remains.servers}
    volume = max((copy.member.volume for copy in copies.values()), default=0.0)
    for unique_name, entry in named(listing.members).items():
        # Members of different ages may have had one address, so the name decides if there is one.
        name = entry.name or next((holders[url] for url in entry.peer_urls if url in holders), "")
        tasks = [(task, labels) for task, labels in remains.servers if labels.member().name == name]
        labelled = bool(tasks) and tasks[-1][1].peer_url in entry.peer_urls
        copy = copies.get(name)
        if not labelled and _runs_outside(entry):
            yield _outside(unique_name, entry, record.generation)
        elif labelled and (copy is None or READS_ONLY not in copy.member.given):
            yield _member(entry, [task for task, _ in tasks], tasks[-1][1], record.framework_id)
        elif copy is not None:
            yield _on_copy(entry, copy.member, tasks[-1][1].member() if tasks else None, record)
        else:
            yield _unseen(entry, record, volume)


def _kept(
    model: Model, remains: Remains, unlisted: Iterable[Leftover], record: Record
) -> Iterator[Leftover]:
    """Yield the copies of former members that may have writes which the cluster lacks."""
    read, idle = reports(model), {volume.name for volume in remains.volumes}
    for copy in unlisted:
        if copy.name not in read and copy.name not in idle and copy.task.ended:
            continue  # the master remembers a task long after its data is deleted
        member = copy.member
        if READS_ONLY in member.given:
            # Its task may have the ports or the memory that a member needs, so it becomes a stray.
            member = evolve(member, tasks=(ended_task(member, record),))
        yield evolve(copy, member=member, launches=0)


def _flags_blocker(record: Record, settings: Settings) -> Reason | None:
    size, here = len(record.members), [m for m in record.members if m.outside is None]
    if size > settings.cluster_size:
        wanted = settings.cluster_size
        return Reason(Code.MORE_MEMBERS_THAN_WANTED, count=size, size=wanted)
    if settings.single_instance_per_agent and len({m.agent_id for m in here}) < len(here):
        return Reason(Code.MEMBERS_SHARE_AGENT)
    return None


def _member(
    entry: ListedMember, tasks: Sequence[ListedTask], labels: Labels, framework_id: str
) -> Member:
    """Return the member with these tasks.  The last one has its data, and `labels`."""
    recorded = [recorded_task(task) for task in tasks]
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


def _on_copy(entry: ListedMember, copy: Member, launched: Member | None, record: Record) -> Member:
    """Return the member whose data is `copy`, at the addresses that its peers know."""
    scheme, host, peer_port = place_of(entry.peer_urls[0])
    client_port = launched.client_port if launched is not None else peer_port + 1
    new_address = "" if copy.address == bracketed(host) else copy.address
    member = evolve(
        copy,
        tasks=tuple(evolve(task, new_address=new_address) for task in copy.tasks),
        generation=launched.generation if launched is not None else record.generation,
        scheme=scheme,
        host=bracketed(host),
        peer_port=peer_port,
        client_port=place_of(entry.client_urls[0])[2] if entry.client_urls else client_port,
        data_gone=False,
    )
    return _as_listed(member, entry)


def _unseen(entry: ListedMember, record: Record, volume: float) -> Member | None:
    """Return a listed member of which the master shows neither a task nor a volume.

    It gets a task that the master does not know, so it is replaced unless its machine returns.
    """
    if not addresses(entry.peer_urls):
        return None
    host = bracketed(place_of(entry.peer_urls[0])[1])
    nowhere = f"{NOWHERE}{entry.name}"
    agent = Offer(id="", agent_id=nowhere, hostname=host, address=host, resources=(), attributes={})
    member = member_on(agent, entry.name, volume)
    task_id = ended_task(member, record).id if volume else f"{entry.name}-1"
    task = RecordedTask(id=task_id, purpose=Purpose.SERVER, agent_id=nowhere, executor_id=task_id)
    return _on_copy(entry, evolve(member, tasks=(task,)), None, record)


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

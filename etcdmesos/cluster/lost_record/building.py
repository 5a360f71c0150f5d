"""These functions build a record from a member list, and from the tasks and copies that remain."""

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve

from etcdmesos.cluster.lost_record.choice import copy_reports, members_with_unread_data
from etcdmesos.cluster.lost_record.remains import (
    MesosInventory,
    possible_data_copies,
    recorded_task,
)
from etcdmesos.cluster.migration.decisions import by_unique_name
from etcdmesos.cluster.migration.members import (
    OWN_MEMBER_NAME,
    new_external_member,
    updated_from_member_list,
)
from etcdmesos.cluster.queries.launch_config import READS_ONLY_KEY
from etcdmesos.cluster.queries.members import share_an_agent
from etcdmesos.cluster.queries.new_cluster import is_half_rebuilt
from etcdmesos.cluster.queries.revisions import REVISION_BUMP
from etcdmesos.cluster.queries.stale_record import member_name, reported_generations
from etcdmesos.cluster.queries.tls_mode import with_usable_tls
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Wait
from etcdmesos.cluster.state.cluster_config import MAX_CLUSTER_SIZE
from etcdmesos.cluster.state.migration import Move, MoveStage
from etcdmesos.cluster.state.model import Model, without
from etcdmesos.cluster.state.record import (
    UNKNOWN_AGENT_PREFIX,
    Leftover,
    Member,
    Origin,
    Purpose,
    Record,
    RecordedTask,
    Role,
    task_number,
)
from etcdmesos.cluster.steps.member_steps import advance_member
from etcdmesos.cluster.storage.unknown_data import member_from_volume, placeholder_task
from etcdmesos.cluster.tasks.labels import Labels
from etcdmesos.etcd.members import (
    ListedMember,
    MemberList,
    bracket_ipv6,
    network_urls,
    parse_etcd_url,
)
from etcdmesos.mesos.master_state import ListedTask
from etcdmesos.mesos.offers import Offer

SKIPPED_EPOCHS = 1000
"""The new epoch is this far above that of any task label.  Other schedulers may have taken over
since the last launch, and no label shows their epochs."""
SKIPPED_NUMBERS = 100
"""This many member numbers are skipped, because members that the master has forgotten may have had
them."""
SKIPPED_GENERATIONS = 100
"""The new generation is this far above that of any task label.  A reseed does not change the seed's
labels.  If the generation were too low, a later hold would mistake the seed's data for that of a
failed attempt."""


def empty_record(model: Model, inventory: MesosInventory) -> Record:
    """Return a record without members.  Its counters skip any values that the lost record used.

    `inventory` has the tasks and volumes of the cluster that the Mesos master still lists.
    """
    settings = model.settings
    labels = [labels for _, labels in inventory.tasks]
    seen_generations = [
        *(label.generation for label in labels),
        # A restarted member keeps its generation, but its epoch counts the earlier rebuilds.
        *(label.epoch // SKIPPED_EPOCHS * SKIPPED_GENERATIONS for label in labels),
        *(number for _, number in reported_generations(model)),
    ]
    generation = max([model.record.generation, *seen_generations]) + SKIPPED_GENERATIONS
    former = model.record
    # Without a setting, keep the auto-compaction that the members were launched with.
    earlier_compaction = (
        inventory.auto_compaction if inventory.etcd_tasks else former.auto_compaction
    )
    lacks_settings = former.settings_unknown_before or not is_half_rebuilt(former)
    return Record(
        cluster_name=settings.cluster_name,
        framework_name=settings.framework_name,
        framework_id=inventory.framework.id,
        first_framework_id=inventory.first_framework_id,
        role=former.role if inventory.framework.id == former.framework_id else "",
        epoch=max([former.epoch, *(label.epoch for label in labels)]) + SKIPPED_EPOCHS,
        target_size=former.target_size,
        generation=generation,
        attempted_generation=generation,
        starts_from=Origin.REBUILT,
        next_member=unused_member_number(model, inventory),
        auto_compaction=settings.auto_compaction or earlier_compaction,
        doubtful_volumes=former.doubtful_volumes,
        operations=former.operations,
        revoked=former.revoked,
        config=former.config,
        settings_unknown_before=generation if lacks_settings else 0,
        backup_target=former.backup_target or settings.backup_target,
        newest_backup=former.newest_backup,
        backups_unknown=settings.backups is not None and not former.newest_backup,
    )


def unused_member_number(
    model: Model, inventory: MesosInventory, listed: Iterable[Member] = ()
) -> int:
    """Return a number N for "etcd-N" that is higher than any that the lost record may have used."""
    members = (*listed, *inventory.volumes, *(copy.member for copy in model.record.leftovers))
    numbers = [member.number for member in members]
    numbers += [labels.number for _, labels in inventory.tasks]
    numbers += [int(member_name(name).removeprefix("etcd-")) for name in model.newer_than_record]
    return max(numbers, default=0) + 1 + SKIPPED_NUMBERS


def build_record(
    model: Model, inventory: MesosInventory, listing: MemberList, now: float
) -> Record | Wait:
    """Rebuild the lost record from etcd's member list and the tasks and volumes in `inventory`.

    Return a `Wait` with the reason if the settings do not allow these members.
    """
    record = empty_record(model, inventory)
    data_by_member = possible_data_copies(model, inventory, record, now)
    if is_half_rebuilt(model.record):
        # Earlier steps of this rebuild saved the data directories that they found as `leftovers`.
        # Prefer those entries, which include the tasks that were launched to read the data.
        data_by_member |= {copy.name: copy for copy in model.record.leftovers}
    members = sorted(
        filter(None, _listed_members(inventory, listing, data_by_member, record)),
        key=lambda member: member.number,
    )
    move = None
    if any(member.is_external for member in members):
        # External members show that a migration was in progress, but not in which direction.
        # Assume a move out of Mesos: it removes no member until the operator starts a replacement.
        # Its start time is lost too, so use the time at which the scheduler's current phase began.
        move = Move(stage=MoveStage.OUT, began=model.unix_time(model.phase_since))
    # Raised revisions show a reseed or restore, whose warning may have been lost with the record.
    was_recovered = any(copy.revision > REVISION_BUMP for copy in copy_reports(model).values())
    # Without a quorum's word, a disk that was not read may have had the seed of a later cluster.
    lacks_copies = model.membership.member_list is None and members_with_unread_data(model)
    is_doubtful = was_recovered or lacks_copies or model.operator_task.given_up
    record = evolve(
        record,
        doubtful_rebuild_at=model.unix_time(now) if is_doubtful else 0.0,
        cluster_id=listing.cluster_id,
        served=True,
        starts_from=Origin.EMPTY,  # the default; it no longer matters once the cluster has served
        members=tuple(members),
        next_member=unused_member_number(model, inventory, members),
        move=move,
    )
    if model.settings.single_instance_per_agent and share_an_agent(record.members):
        return Wait(Reason(Code.MEMBERS_SHARE_AGENT))
    # A larger size may have been lost with the record.  The largest cluster has one member more
    # than any size during a replacement.
    record = evolve(
        record, target_size=max(record.target_size, min(len(members), MAX_CLUSTER_SIZE))
    )
    unlisted = (copy for name, copy in data_by_member.items() if record.member(name) is None)
    record = record.with_leftovers(*_leftovers_to_keep(model, inventory, unlisted, record))
    # Where a member's TLS is optional, use it only if this scheduler has certificates.
    return with_usable_tls(record, model.settings)


def _listed_members(
    inventory: MesosInventory, listing: MemberList, copies: dict[str, Leftover], record: Record
) -> Iterator[Member | None]:
    """Yield a member for each entry of etcd's list, or None if the entry is too incomplete.

    A member is built from its tasks' labels if possible, else from a copy of its data, else from
    the entry alone.  `inventory` has the tasks that the Mesos master still lists.  `copies` has the
    sandboxes and volumes that may hold data, which a rebuild tracks like those of former members.
    """
    name_by_peer_url = {labels.peer_url: labels.member().name for _, labels in inventory.etcd_tasks}
    # A member whose volume was not found is assumed to have one like the largest that was.
    volume_size = max((copy.member.volume_size for copy in copies.values()), default=0.0)
    for unique_name, entry in by_unique_name(listing.members).items():
        name = _name_of_entry(entry, name_by_peer_url)
        tasks = [
            (task, labels) for task, labels in inventory.etcd_tasks if labels.member().name == name
        ]
        _, latest_labels = tasks[-1] if tasks else (None, None)
        has_matching_task = latest_labels is not None and latest_labels.peer_url in entry.peer_urls
        if not has_matching_task and _is_external(entry):
            # Members outside Mesos may share a name, so `unique_name` adds a suffix if needed.
            yield _external_member_from_entry(unique_name, entry, record.generation)
        elif has_matching_task and not _has_reader_task(copies.get(name)):
            assert latest_labels is not None
            yield _member_from_tasks(
                entry, [task for task, _ in tasks], latest_labels, record.framework_id
            )
        elif name in copies:
            # No etcd task matches, or a later task, launched only to read the data, now holds it.
            launched = None if latest_labels is None else latest_labels.member()
            member = _member_from_copy(entry, copies[name].member, launched, record)
            yield _with_unproven_exits(member, [recorded_task(task) for task, _ in tasks])
        else:
            yield member_without_task(entry, record, volume_size)


def _name_of_entry(entry: ListedMember, name_by_peer_url: dict[str, str]) -> str:
    """Return the name of the member in etcd's `entry`, or "" if it is unknown."""
    # Successive members may have had the same address, so prefer the entry's name to its URL.
    if entry.name:
        return entry.name
    for url in entry.peer_urls:
        if url in name_by_peer_url:
            return name_by_peer_url[url]
    return ""


def _has_reader_task(copy: Leftover | None) -> bool:
    """Return whether a member's data is now with a task that was launched only to read it."""
    return copy is not None and READS_ONLY_KEY in copy.member.launch_config


def _with_unproven_exits(member: Member, earlier_tasks: Sequence[RecordedTask]) -> Member:
    """Add the tasks that may still run, if the member's last task has failed to read their data.

    That happens if their agent has a new ID.  The failure then counts as a failed restart.
    """
    last = member.tasks[-1]
    may_still_run = [task for task in earlier_tasks if not task.final_state and task.id != last.id]
    if not (may_still_run and last.final_state) or member.data_gone:
        return member
    restart = evolve(last, launch_config=without(last.launch_config, READS_ONLY_KEY))
    return evolve(member, tasks=(*may_still_run, restart))


def _leftovers_to_keep(
    model: Model, inventory: MesosInventory, unlisted: Iterable[Leftover], record: Record
) -> Iterator[Leftover]:
    """Yield the data to keep of `unlisted`, the members that etcd's member list no longer has.

    It may have writes that the cluster lacks.  Data that seems to have been deleted is skipped.
    """
    found = {*copy_reports(model), *(volume.name for volume in inventory.volumes)}
    for copy in unlisted:
        # `launches` counts the tasks that failed to read the data, which may well exist.
        if copy.name not in found and copy.task.final_state and not copy.launches:
            continue  # the master remembers a task long after its data is deleted
        member = copy.member
        if READS_ONLY_KEY in member.launch_config:
            # The task that read the data may hold ports or memory that a member needs.  Replace it
            # in the record with a placeholder, so that it belongs to no member and is killed.
            member = evolve(member, tasks=(placeholder_task(member, record),))
        yield evolve(copy, member=member, launches=0)


def _member_from_tasks(
    entry: ListedMember, tasks: Sequence[ListedTask], labels: Labels, framework_id: str
) -> Member:
    """Build a member from its entry in etcd's list and the tasks that the master lists.

    The last of `tasks` has the member's data, and `labels` are that task's labels.
    """
    recorded = [recorded_task(task) for task in tasks]
    task_with_data = recorded[-1]
    recorded.sort(key=lambda task: task_number(task.id))
    *earlier_tasks, newest_task = recorded
    may_still_run = [task for task in earlier_tasks if not task.final_state]
    member = evolve(
        labels.member(),
        agent_id=task_with_data.agent_id,
        tasks=(*may_still_run, newest_task),
        # Derive the path, because an executor reports its sandbox only when it starts.
        sandbox=task_with_data.sandbox(framework_id),
    )
    return _with_id_and_role(member, entry)


def _with_id_and_role(member: Member, entry: ListedMember) -> Member:
    """Return `member`, known only from its launch, with the ID and role from etcd's list."""
    role = Role.LEARNER if entry.learner else Role.VOTER
    member = evolve(advance_member(member, "started"), id=entry.id, role=role)
    never_started = not entry.name  # etcd lists a member's name only once it has started.
    if entry.learner or never_started:
        return member
    return advance_member(member, "seen_voting")


def _member_from_copy(
    entry: ListedMember, copy: Member, launched: Member | None, record: Record
) -> Member:
    """Build a member from `copy`, which says where its data is, and the URLs in etcd's `entry`.

    `launched` is the member as its last task's labels describe it, if the master still lists one.
    """
    scheme, host, peer_port = parse_etcd_url(entry.peer_urls[0])
    if entry.client_urls:
        _, _, client_port = parse_etcd_url(entry.client_urls[0])
    elif launched is not None:
        client_port = launched.client_port
    else:
        client_port = peer_port + 1  # a guess, because nothing shows the port
    # The machine's address may have changed since etcd listed the member.  "" means it has not.
    new_address = "" if copy.address == bracket_ipv6(host) else copy.address
    # So may its task's ports.  Those of a task that only reads the data do not matter.
    has_other_ports = (
        copy.peer_port not in (0, peer_port) and READS_ONLY_KEY not in copy.launch_config
    )
    new_ports = copy.task_ports if has_other_ports else ()
    member = evolve(
        copy,
        tasks=tuple(
            evolve(task, new_address=new_address, new_ports=new_ports) for task in copy.tasks
        ),
        generation=launched.generation if launched is not None else record.generation,
        scheme=scheme,
        host=bracket_ipv6(host),
        peer_port=peer_port,
        client_port=client_port,
        data_gone=False,
    )
    return _with_id_and_role(member, entry)


def member_without_task(entry: ListedMember, record: Record, volume_size: float) -> Member | None:
    """Build a member from etcd's `entry` alone, because Mesos lists no task or volume for it.

    The member gets a placeholder task, and is replaced unless its machine returns.  The result is
    None if the entry has no usable address.  `volume_size` is the size of the volume that it is
    assumed to have there, or 0 if members keep their data in sandboxes.
    """
    if not network_urls(entry.peer_urls):
        return None
    _, peer_host, _ = parse_etcd_url(entry.peer_urls[0])
    host = bracket_ipv6(peer_host)
    placeholder_agent_id = f"{UNKNOWN_AGENT_PREFIX}{entry.name}"
    agent = Offer(  # This is no real offer: it only describes the unknown agent.
        id="",
        agent_id=placeholder_agent_id,
        hostname=host,
        address=host,
        resources=(),
        attributes={},
    )
    member = member_from_volume(agent, entry.name, volume_size)
    # Task IDs are "<member>-<number>".  A restart on the volume takes the next number, so skip
    # those that forgotten tasks may have had.  Without a volume, assume the member's first task.
    task_id = placeholder_task(member, record).id if volume_size else f"{entry.name}-1"
    task = RecordedTask(
        id=task_id, purpose=Purpose.SERVER, agent_id=placeholder_agent_id, executor_id=task_id
    )
    # Add the entry's ID, role and ports, just as for a member whose copy of the data was found.
    return _member_from_copy(entry, evolve(member, tasks=(task,)), launched=None, record=record)


def _is_external(entry: ListedMember) -> bool:
    """Return whether an etcd member without a known task runs outside Mesos.

    An adopted member may be named like our members.  But etcd's default ports give it away: it uses
    2380 for peers and 2379 for clients, whereas our members would use the lower port for peers.
    """
    urls = network_urls((*entry.peer_urls[:1], *entry.client_urls[:1]))
    if not OWN_MEMBER_NAME.fullmatch(entry.name):
        return True
    peer_and_client_port = [port for _, _, port in map(parse_etcd_url, urls)]
    return peer_and_client_port == [2380, 2379]


def _external_member_from_entry(name: str, entry: ListedMember, generation: int) -> Member | None:
    """Build an external member from its entry, or return None if that lacks a name or address."""
    if not (entry.name and network_urls(entry.peer_urls)):
        return None
    added = evolve(new_external_member(name, entry.peer_urls, generation), id=entry.id)
    member = updated_from_member_list(advance_member(added, "launched"), entry)
    return member if entry.learner else advance_member(member, "seen_voting")

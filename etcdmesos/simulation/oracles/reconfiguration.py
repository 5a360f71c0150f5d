"""Oracles on changes of etcd's member list: one at a time, on record, and none costs a quorum.

What the scheduler asks for is judged by what it was told (the list it read, the members it saw, the
tasks it heard of); what etcd carried out, by etcd's own list.
"""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Iterator, Mapping

from etcdmesos.cluster.queries.launch_config import AMOUNTS
from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.rollout.undo import UNDONE
from etcdmesos.cluster.state.commands import AddLearner, Launch, PromoteLearner, RemoveMember
from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.cluster.state.record import ChangeKind, Member, Record, Role
from etcdmesos.protocol.member_spec import DRAINING, MemberSpec
from etcdmesos.simulation.facts import EndedByKill, MembersChanged, Released, Stepped, Stored
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle
from etcdmesos.simulation.oracles.told import (
    FRESH_INTERVALS,
    RECONFIGURES,
    Reconfigures,
    readdressed_members,
)

KINDS: dict[type[Reconfigures], ChangeKind] = {
    AddLearner: ChangeKind.ADD,
    PromoteLearner: ChangeKind.PROMOTE,
    RemoveMember: ChangeKind.REMOVE,
}


@oracle(Invariant.ONE_CHANGE, Released)
def one_change_is_under_way(books: Books, fact: Released) -> Iterator[str]:
    """No membership change is requested while another one is in progress."""
    told = books.to(fact.process)
    if isinstance(fact.command, RECONFIGURES) and told.changing is not None:
        yield (
            f"{_named(fact.command)} while an earlier change is in progress "
            f"({_named(told.changing)})"
        )


@oracle(Invariant.ONE_CHANGE, Released)
def changes_follow_a_reading(books: Books, fact: Released) -> Iterator[str]:
    """A scheduler reads the member list between two changes, and never requests a change that the
    list already shows."""
    command, told = fact.command, books.to(fact.process)
    if not isinstance(command, RECONFIGURES) or told.changing is not None:
        return
    if told.listing is None or not told.listing_stands:
        yield f"{_named(command)}, but the member list was not read since the last change"
    elif isinstance(command, AddLearner):
        if told.listing.by_peer_url(command.peer_url) is not None:
            yield f"{_named(command)}, but {command.peer_url} is already listed"
    elif told.listing.by_id(command.id) is None:
        yield f"{_named(command)}, but {command.id} is not in the member list"


@oracle(Invariant.ONE_CHANGE, Stored)
def the_unstarted_come_first(books: Books, fact: Stored) -> Iterator[str]:
    """While the list has a member that never started, nothing but a removal of such a one, or of
    the learner that stalled, begins."""
    change, told = fact.record.change, books.to(fact.process)
    begun = books.durable.change if books.durable is not None else None
    if change is None or change == begun or told.listing is None:
        return
    answered = {one.health.member_id for one in told.seen.values()}
    unstarted = [e for e in told.listing.members if not e.name and e.id not in answered]
    if change.kind is ChangeKind.PROMOTE:
        unstarted = [e for e in unstarted if e.id != change.id]  # see `learners_have_caught_up`
    if change.kind is ChangeKind.REMOVE:
        entry = told.listing.by_id(change.id)
        if entry is None or not entry.name or entry.learner:
            return
    if unstarted:
        named = f"{change.kind.value} of {change.member or change.id}"
        yield f"{named} begins, while {unstarted[0].peer_urls[0]} has not started"


@oracle(Invariant.LEARNERS, MembersChanged)
def members_join_as_learners(_books: Books, fact: MembersChanged) -> Iterator[str]:
    """Every member that a scheduler adds is a learner."""
    if fact.kind == "add" and not fact.learner and not fact.by_hand:
        yield f"{fact.member} was added as a voter"


@oracle(Invariant.LEARNERS, Released, MembersChanged)
def learners_have_caught_up(books: Books, fact: Released | MembersChanged) -> Iterator[str]:
    """A promotion is asked for, and carried out, only of a learner that really had the log.  Who
    asks can't know of what was committed since the voters last answered."""
    if isinstance(fact, MembersChanged):
        if fact.kind == "promote" and not fact.by_hand and fact.member not in books.caught_up:
            yield f"{fact.member} is a voter, but has not caught up"
    elif isinstance(fact.command, PromoteLearner):
        learner, told = fact.command.id, books.to(fact.process)
        if learner not in books.caught_up and not told.saw_catch_up(learner):
            yield f"{_named(fact.command)}, but the learner has not caught up"


@oracle(Invariant.LEARNERS, Released)
def the_dead_leave_first(books: Books, fact: Released) -> Iterator[str]:
    """A learner is first asked for only when no voter on the list is known to be dead."""
    command, told = fact.command, books.to(fact.process)
    record = books.record_of(fact.process)
    if not isinstance(command, AddLearner) or record is None or told.listing is None:
        return
    if command.member in told.added:
        return  # another attempt at the same one; what died meanwhile is not what it replaces
    for member in record.members:
        ids = {task.id for task in member.tasks}
        if member.role is Role.VOTER and ids and ids <= told.proven:
            entry = told.listing.by_peer_url(member.peer_url)
            if entry is not None and not entry.learner:
                yield f"{_named(command)} while the dead member {member.name} is still a voter"


@oracle(Invariant.LEARNERS, Released)
def removals_leave_a_quorum(books: Books, fact: Released) -> Iterator[str]:
    """The voters that were just seen serving are a quorum without the one that is removed."""
    command, told = fact.command, books.to(fact.process)
    listing = told.listing
    if not isinstance(command, RemoveMember) or listing is None:
        return
    entry = listing.by_id(command.id)
    if entry is None or entry.learner:
        return
    rest = [e.id for e in listing.members if not e.learner and e.id != command.id]
    serving = told.serving_ids(books.settings)
    well = [one for one in rest if one in serving]
    # One that never started can go as long as etcd allows it: it is no healthy voter's place.
    if entry.name and not has_quorum(len(well), len(rest)):
        yield (
            f"{_named(command)}, "
            f"but only {len(well)} of the {len(rest)} remaining voters were seen serving"
        )


@oracle(Invariant.LEARNERS, Released)
def learners_start_when_listed(books: Books, fact: Released) -> Iterator[str]:
    """A member that joins a living cluster is launched only when the list was read with it."""
    command, told = fact.command, books.to(fact.process)
    record = books.record_of(fact.process)
    if not isinstance(command, Launch) or record is None:
        return
    for task in command.tasks:
        member = record.member_of_task(task.id)
        if member is None or member.initial_state == "new":
            continue
        if MemberSpec.from_json(task.data).data_from:
            continue  # it joined long ago, and goes on from its data
        if told.listing is None or not told.listing_stands:
            yield f"{task.id} is launched before the member list was checked for {member.name}"
        elif told.listing.by_peer_url(member.peer_url) is None:
            yield f"{task.id} is launched, but {member.name} is not listed"


@oracle(Invariant.SIZE, MembersChanged)
def the_list_stays_within_the_size(books: Books, fact: MembersChanged) -> Iterator[str]:
    """No addition that a scheduler asked for makes etcd's list longer than the cluster's size."""
    size = max(books.most_members, books.settings.cluster_size)
    if fact.kind == "add" and not fact.by_hand and fact.listed > size:
        yield (
            f"etcd lists {fact.listed} members including {fact.member}, "
            f"but the cluster size is {size}"
        )


@oracle(Invariant.INTENT, Released)
def changes_are_on_record(books: Books, fact: Released) -> Iterator[str]:
    """A change is asked for only once the durable record names it."""
    command, record = fact.command, books.record_of(fact.process)
    if not isinstance(command, RECONFIGURES) or record is None:
        return
    change = record.change
    if change is None:
        yield f"{_named(command)}, but the record has no change"
        return
    if (change.kind, change.member) != (KINDS[type(command)], command.member):
        yield f"{_named(command)}, but the saved change is {change.kind.value} {change.member}"
    elif isinstance(command, AddLearner):
        member = record.member(command.member)
        if member is None or member.peer_url != command.peer_url:
            yield f"{_named(command)} with an address that differs from the record"
    elif change.id != command.id:
        yield f"{_named(command)}, but the record has {change.id or 'no id'}"


@oracle(Invariant.REPLACED, Released)
def only_the_failed_are_removed(books: Books, fact: Released) -> Iterator[str]:
    """A voter is removed only if it is dead, readdressed, called corrupt, not needed as the
    operator ordered, or was not seen among those that serve for -member-timeout; for a few seconds,
    if Mesos calls it over or its agent has unregistered."""
    command, told = fact.command, books.to(fact.process)
    record = books.record_of(fact.process)
    if not isinstance(command, RemoveMember) or told.listing is None:
        return
    entry = told.listing.by_id(command.id)
    if entry is None or entry.learner or not entry.name:
        return
    member = record.member(command.member) if record is not None else None
    if record is None or member is None:
        yield f"{_named(command)}, but does not manage that member"
        return
    if member.name in readdressed_members(record):
        return
    ids = {task.id for task in member.tasks}
    dead = bool(ids) and ids <= told.proven  # one outside has none
    if dead or _corrupt(books, fact, member) or _not_needed(books, fact):
        return
    over = bool(ids) and ids <= told.dead | told.abandoned
    limit = books.settings.probe_patience if over else books.settings.member_timeout
    seen = told.together.get(member.name)
    if seen is not None and told.now - seen < limit - 0.001:
        yield f"{_named(command)}, but the member served {told.now - seen:.1f} s ago"


@oracle(Invariant.SERVING, Released)
def the_serving_stay(books: Books, fact: Released) -> Iterator[str]:
    """A member that answered its last probe as part of a quorum is not removed, whatever Mesos
    reports, unless it is corrupt, has exited or has been replaced."""
    command, told = fact.command, books.to(fact.process)
    record = books.record_of(fact.process)
    if record is None or not isinstance(command, RemoveMember):
        return
    member = record.member(command.member)
    if member is None or member.name not in told.words or _corrupt(books, fact, member):
        return
    ids = {task.id for task in member.tasks}
    if (ids and ids <= told.proven) or _not_needed(books, fact):
        return
    limit = FRESH_INTERVALS * books.settings.probe_interval
    if told.now - told.together.get(member.name, -limit) < limit:
        yield f"{_named(command)}, but the member is serving"


def _corrupt(books: Books, fact: Released, member: Member) -> bool:
    """Whether the member is marked as corrupt, which `only_the_damaged_are_marked` has judged.  A
    scheduler that does not compare the members has only etcd's alarm."""
    if books.settings.compare_interval:
        return member.corrupt
    return member.id in books.to(fact.process).corrupt_alarms()


def _not_needed(books: Books, fact: Released) -> bool:
    """Whether as many as are wanted were just seen serving without the member that is removed, as
    the operator has ordered."""
    record, command = books.record_of(fact.process), fact.command
    if record is None or record.change is None or not record.change.planned:
        return False
    assert isinstance(command, RemoveMember)
    others = books.to(fact.process).serving_ids(books.settings) - {command.id}
    return len(others) >= record.target_size


def _named(command: Reconfigures) -> str:
    named = command.member or (command.id if isinstance(command, RemoveMember) else "")
    return f"the scheduler asks to {KINDS[type(command)].value} {named}"


# Oracles on what operators do to a cluster that serves: agents that are drained, machines that go
#
# down, rollouts that are undone.


CHANGING = ("healthy", "degraded", "reconfiguring")
"""Phases in which one member is replaced after the other."""


@oracle(Invariant.DRAINED, EndedByKill)
def the_drained_serve_on(books: Books, fact: EndedByKill) -> Iterator[str]:
    """No executor ends its task for a KILL that no scheduler has asked for."""
    if not any(fact.executor in told.asked for told in books.told.values()):
        yield f"{fact.executor} exits, but no scheduler has requested that"


@oracle(Invariant.DRAINED, Stepped)
def drains_are_heard(_books: Books, fact: Stepped) -> Iterator[str]:
    """A member whose executor reports a drain is marked to leave, unless its task is already
    stopping."""
    event, model = fact.event, fact.step.model
    if not isinstance(event, TaskUpdated) or event.status.terminal:
        return
    task_id = event.status.task_id
    member = model.record.member_of_task(task_id)
    if member is None or DRAINING not in json.loads(b64decode(event.status.data or "e30=")):
        return
    if (
        not member.leaving
        and task_id not in fact.before.pending_kills
        and not model.known_dead(task_id)
    ):
        yield f"{task_id} is drained, but {member.name} is not marked for replacement"


@oracle(Invariant.MAINTENANCE, Stepped)
def machines_are_left_in_time(books: Books, fact: Stepped) -> Iterator[str]:
    """While members are changed at all, those on machines that the schedule names, as it was last
    read, are to leave."""
    machines, model = books.to(fact.process).machines, fact.step.model
    if not machines or fact.before.phase != model.phase or model.phase not in CHANGING:
        return
    for member in (one for one in model.record.members if one.outside is None):
        named = any(machine.matches_agent(member.hostname, member.host) for machine in machines)
        if named and not member.leaving:
            yield f"{member.name} stays on {member.hostname}, which is scheduled for maintenance"


@oracle(Invariant.UNDONE, Released)
def the_way_back_leads_back(books: Books, fact: Released) -> Iterator[str]:
    """While a rollout is being undone, members are launched with their previous settings.  After it
    has stopped, no member gets its settings."""
    record = books.record_of(fact.process)
    if not isinstance(fact.command, Launch) or record is None or record.rollout is None:
        return
    rollout = record.rollout
    for task in fact.command.tasks:
        member = record.member_of_task(task.id)
        if member is None or not _differs(member, rollout.former):
            continue
        if rollout.undone and not rollout.stopped:
            yield f"{task.id} is not launched with the resources from before the rollout"
        if rollout.stopped and _words(member) == sorted(rollout.goal.split()):
            yield f"{task.id} is launched with the settings of the abandoned rollout"


@oracle(Invariant.UNDONE, Stored)
def the_way_back_has_an_end(books: Books, fact: Stored) -> Iterator[str]:
    """A rollout counts as undone once every member has what it had before."""
    rollout, before = fact.record.rollout, books.durable
    if rollout is None or rollout.stopped != UNDONE or _undone(before):
        return
    for member in fact.record.members:
        if member.role is Role.VOTER and _differs(member, rollout.former):
            yield f"the rollout counts as undone, but {member.name} still has its settings"


def _undone(record: Record | None) -> bool:
    return record is not None and record.rollout is not None and record.rollout.stopped == UNDONE


def _words(member: Member) -> list[str]:
    """Those of a rollout's goal that gave members the same."""
    given = member.tasks[-1].given
    return sorted(" ".join(f"{name}={value}" for name, value in given.items()).split())


def _differs(member: Member, former: Mapping[str, str]) -> bool:
    given = member.tasks[-1].given if member.tasks else {}
    return any(given.get(name) != former.get(name) for name in AMOUNTS)

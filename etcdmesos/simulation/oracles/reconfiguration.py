"""Oracles on membership changes: one at a time, saved first, and never at the cost of quorum.

A scheduler's requests are checked against what it knew.  The changes that etcd has applied are
checked against etcd's own member list.
"""

import json
from base64 import b64decode
from collections.abc import Iterator, Mapping

from etcdmesos.cluster.queries.former_settings import UNDONE
from etcdmesos.cluster.queries.launch_config import RESOURCE_KEYS
from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.state.commands import AddLearner, Launch, PromoteLearner, RemoveMember
from etcdmesos.cluster.state.events import RestartAsked, TaskUpdated
from etcdmesos.cluster.state.phases import REPAIR_PHASES
from etcdmesos.cluster.state.record import BY_OPERATOR, BY_ROLLOUT, ChangeKind, Member, Record, Role
from etcdmesos.mesos.tasks import Task
from etcdmesos.protocol.member_spec import DRAINING, MemberSpec
from etcdmesos.simulation.facts import CommandSent, EndedByKill, MembersChanged, Stepped, Stored
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.knowledge import (
    FRESH_INTERVALS,
    MEMBERSHIP_COMMANDS,
    MembershipCommand,
    readdressed_members,
)

CHANGE_KINDS: dict[type[MembershipCommand], ChangeKind] = {
    AddLearner: ChangeKind.ADD,
    PromoteLearner: ChangeKind.PROMOTE,
    RemoveMember: ChangeKind.REMOVE,
}


@oracle(Invariant.ONE_CHANGE, CommandSent)
def one_change_is_under_way(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that no membership change is requested while another one is in progress."""
    knowledge = ledger.knowledge_of(fact.process)
    if isinstance(fact.command, MEMBERSHIP_COMMANDS) and knowledge.pending_change is not None:
        yield (
            f"{_describe(fact.command)} while an earlier change is in progress "
            f"({_describe(knowledge.pending_change)})"
        )


@oracle(Invariant.ONE_CHANGE, CommandSent)
def changes_follow_a_reading(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a scheduler reads the member list between two changes, and never requests a change
    that the list already shows."""
    command = fact.command
    knowledge = ledger.knowledge_of(fact.process)
    if not isinstance(command, MEMBERSHIP_COMMANDS) or knowledge.pending_change is not None:
        return
    if knowledge.member_list is None or not knowledge.member_list_current:
        yield f"{_describe(command)}, but the member list was not read since the last change"
    elif isinstance(command, AddLearner):
        if knowledge.member_list.by_peer_url(command.peer_url) is not None:
            yield f"{_describe(command)}, but {command.peer_url} is already listed"
    elif knowledge.member_list.by_id(command.id) is None:
        yield f"{_describe(command)}, but {command.id} is not in the member list"


@oracle(Invariant.ONE_CHANGE, Stored)
def the_unstarted_come_first(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that no change begins while etcd lists a member that has never started.

    Only the removal of such a member, or of a stalled learner, is allowed.
    """
    change = fact.record.change
    knowledge = ledger.knowledge_of(fact.process)
    previous_change = ledger.saved_record.change if ledger.saved_record is not None else None
    if change is None or change == previous_change or knowledge.member_list is None:
        return
    responding_ids = {probe.health.member_id for probe in knowledge.last_probes.values()}
    unstarted = [
        listed
        for listed in knowledge.member_list.members
        if not listed.name and listed.id not in responding_ids
    ]
    if change.kind is ChangeKind.PROMOTE:
        # `learners_have_caught_up` checks the learner itself.
        unstarted = [listed for listed in unstarted if listed.id != change.id]
    if change.kind is ChangeKind.REMOVE:
        entry = knowledge.member_list.by_id(change.id)
        if entry is None or not entry.name or entry.learner:
            return
    if unstarted:
        label = f"{change.kind.value} of {change.member or change.id}"
        yield f"{label} begins, while {unstarted[0].peer_urls[0]} has not started"


@oracle(Invariant.LEARNERS, MembersChanged)
def members_join_as_learners(_ledger: Ledger, fact: MembersChanged) -> Iterator[str]:
    """Check that every member that a scheduler adds is a learner."""
    if fact.kind == "add" and not fact.learner and not fact.by_hand:
        yield f"{fact.member} was added as a voter"


@oracle(Invariant.LEARNERS, CommandSent)
def learners_have_caught_up(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a promotion is requested only for a learner that has caught up.

    The scheduler cannot know what was committed after the voters' last responses.
    """
    if isinstance(fact.command, PromoteLearner):
        learner = fact.command.id
        knowledge = ledger.knowledge_of(fact.process)
        if learner not in ledger.caught_up_learners and not knowledge.saw_catch_up(learner):
            yield f"{_describe(fact.command)}, but the learner has not caught up"


@oracle(Invariant.LEARNERS, CommandSent)
def the_dead_leave_first(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that no addition begins while etcd lists a voter that is known to be dead."""
    command = fact.command
    knowledge = ledger.knowledge_of(fact.process)
    record = ledger.record_of(fact.process)
    if not isinstance(command, AddLearner) or record is None or knowledge.member_list is None:
        return
    if command.member in knowledge.requested_learners:
        return  # this is a retry, and a voter may have died since the first attempt
    for member in record.members:
        if member.role is Role.VOTER and _all_tasks_in(member, knowledge.proven_dead):
            entry = knowledge.member_list.by_peer_url(member.peer_url)
            if entry is not None and not entry.learner:
                yield f"{_describe(command)} while the dead member {member.name} is still a voter"


@oracle(Invariant.LEARNERS, CommandSent)
def removals_leave_a_quorum(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that the voters that were just seen serving are a quorum without the one that is
    removed."""
    command = fact.command
    knowledge = ledger.knowledge_of(fact.process)
    member_list = knowledge.member_list
    if not isinstance(command, RemoveMember) or member_list is None:
        return
    entry = member_list.by_id(command.id)
    if entry is None or entry.learner:
        return
    remaining = [e.id for e in member_list.members if not e.learner and e.id != command.id]
    serving = knowledge.serving_ids(ledger.settings)
    healthy = [voter_id for voter_id in remaining if voter_id in serving]
    # Removing a member that never started costs no healthy voter, so etcd alone decides.
    if entry.name and not has_quorum(len(healthy), len(remaining)):
        yield (
            f"{_describe(command)}, "
            f"but only {len(healthy)} of the {len(remaining)} remaining voters were seen serving"
        )


@oracle(Invariant.LEARNERS, CommandSent)
def learners_start_when_listed(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a joining member is launched only after etcd's member list was read with it."""
    command = fact.command
    knowledge = ledger.knowledge_of(fact.process)
    record = ledger.record_of(fact.process)
    if not isinstance(command, Launch) or record is None:
        return
    for task in command.tasks:
        member = record.member_of_task(task.id)
        if member is None or member.initial_state == "new":
            continue
        if MemberSpec.from_json(task.data).data_from:
            continue  # it joined earlier, and restarts with its data
        if knowledge.member_list is None or not knowledge.member_list_current:
            yield f"{task.id} is launched before the member list was checked for {member.name}"
        elif knowledge.member_list.by_peer_url(member.peer_url) is None:
            yield f"{task.id} is launched, but {member.name} is not listed"


@oracle(Invariant.SIZE, MembersChanged)
def the_list_stays_within_the_size(ledger: Ledger, fact: MembersChanged) -> Iterator[str]:
    """Check that no addition that a scheduler asked for makes etcd's list longer than the cluster's
    size."""
    size = max(ledger.highest_member_limit, ledger.settings.cluster_size)
    if fact.kind == "add" and not fact.by_hand and fact.listed > size:
        yield (
            f"etcd lists {fact.listed} members including {fact.member}, "
            f"but the cluster size is {size}"
        )


@oracle(Invariant.INTENT, CommandSent)
def changes_are_on_record(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a membership change is requested only after it was saved in the record."""
    command = fact.command
    record = ledger.record_of(fact.process)
    if not isinstance(command, MEMBERSHIP_COMMANDS) or record is None:
        return
    change = record.change
    if change is None:
        yield f"{_describe(command)}, but the record has no change"
        return
    if (change.kind, change.member) != (CHANGE_KINDS[type(command)], command.member):
        yield f"{_describe(command)}, but the saved change is {change.kind.value} {change.member}"
    elif isinstance(command, AddLearner):
        member = record.member(command.member)
        if member is None or member.peer_url != command.peer_url:
            yield f"{_describe(command)} with an address that differs from the record"
    elif change.id != command.id:
        yield f"{_describe(command)}, but the record has {change.id or 'no id'}"


@oracle(Invariant.REPLACED, CommandSent)
def only_the_failed_are_removed(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a voter is removed only if it is dead, readdressed, corrupt, surplus or absent.

    Absent means not seen in a quorum for -member-timeout.  A few seconds are enough if Mesos
    reports its task as terminal, or its agent has unregistered.
    """
    command = fact.command
    knowledge = ledger.knowledge_of(fact.process)
    record = ledger.record_of(fact.process)
    if not isinstance(command, RemoveMember) or knowledge.member_list is None:
        return
    entry = knowledge.member_list.by_id(command.id)
    if entry is None or entry.learner or not entry.name:
        return
    member = record.member(command.member) if record is not None else None
    if record is None or member is None:
        yield f"{_describe(command)}, but does not manage that member"
        return
    if member.name in readdressed_members(record) or _may_be_removed_at_once(ledger, fact, member):
        return
    presumed_dead = _all_tasks_in(member, knowledge.reported_dead | knowledge.lost_tasks)
    timeout = ledger.settings.probe_patience if presumed_dead else ledger.settings.member_timeout
    served_at = knowledge.in_quorum_at.get(member.name)
    if served_at is not None and knowledge.now - served_at < timeout - 0.001:
        yield f"{_describe(command)}, but the member served {knowledge.now - served_at:.1f} s ago"


def _may_be_removed_at_once(ledger: Ledger, fact: CommandSent, member: Member) -> bool:
    """Return whether the member that `fact` removes is certainly dead, corrupt or surplus."""
    return (
        _all_tasks_in(member, ledger.knowledge_of(fact.process).proven_dead)
        or _counts_as_corrupt(ledger, fact, member)
        or _removes_surplus_member(ledger, fact)
    )


def _all_tasks_in(member: Member, task_ids: set[str]) -> bool:
    """Return whether the member has tasks, all in `task_ids`.  An external member has none."""
    return bool(member.tasks) and all(task.id in task_ids for task in member.tasks)


@oracle(Invariant.SERVING, CommandSent)
def the_serving_stay(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a member that answered its last probe as part of a quorum is not removed, whatever
    Mesos reports, unless it is corrupt, has exited or has been replaced."""
    command = fact.command
    knowledge = ledger.knowledge_of(fact.process)
    record = ledger.record_of(fact.process)
    if record is None or not isinstance(command, RemoveMember):
        return
    member = record.member(command.member)
    if member is None or member.name not in knowledge.current_probes:
        return
    if _may_be_removed_at_once(ledger, fact, member):
        return
    max_probe_age = FRESH_INTERVALS * ledger.settings.probe_interval
    if knowledge.now - knowledge.in_quorum_at.get(member.name, -max_probe_age) < max_probe_age:
        yield f"{_describe(command)}, but the member is serving"


def _counts_as_corrupt(ledger: Ledger, fact: CommandSent, member: Member) -> bool:
    """Return whether the scheduler has reason to treat `member` as corrupt.

    With hash comparisons enabled, that is the saved flag, which `only_the_damaged_are_marked`
    checks.  Otherwise it is etcd's CORRUPT alarm.
    """
    if ledger.settings.compare_interval:
        return member.corrupt
    return member.id in ledger.knowledge_of(fact.process).ids_in_corrupt_alarms()


def _removes_surplus_member(ledger: Ledger, fact: CommandSent) -> bool:
    """Return whether the removal is planned, and leaves the full cluster size serving."""
    record = ledger.record_of(fact.process)
    command = fact.command
    if record is None or record.change is None or not record.change.planned:
        return False
    assert isinstance(command, RemoveMember)
    others = ledger.knowledge_of(fact.process).serving_ids(ledger.settings) - {command.id}
    return len(others) >= record.target_size


def _describe(command: MembershipCommand) -> str:
    member = command.member or (command.id if isinstance(command, RemoveMember) else "")
    return f"the scheduler asks to {CHANGE_KINDS[type(command)].value} {member}"


# Oracles on planned work: drained agents, maintenance, and rollouts that are undone.


@oracle(Invariant.DRAINED, EndedByKill)
def the_drained_serve_on(ledger: Ledger, fact: EndedByKill) -> Iterator[str]:
    """Check that an executor exits on a KILL only if a scheduler sent it, not a draining agent."""
    if not any(
        fact.executor in knowledge.last_kill_at
        for knowledge in ledger.knowledge_by_process.values()
    ):
        yield f"{fact.executor} exits, but no scheduler has requested that"


@oracle(Invariant.DRAINED, Stepped)
def drains_are_heard(_ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a member whose executor reports a drain is marked to leave, unless its task is
    already stopping."""
    event = fact.event
    model = fact.step.model
    if not isinstance(event, TaskUpdated) or event.status.terminal:
        return
    task_id = event.status.task_id
    member = model.record.member_of_task(task_id)
    # "e30=" is "{}" in base64.
    if member is None or DRAINING not in json.loads(b64decode(event.status.data or "e30=")):
        return
    if member.replace_reason:
        return
    stopping = task_id in fact.before.pending_kills or model.known_dead(task_id)
    if not stopping:
        yield f"{task_id} is drained, but {member.name} is not marked for replacement"


@oracle(Invariant.MAINTENANCE, Stepped)
def machines_are_left_in_time(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that members on machines in the last maintenance schedule are marked to leave."""
    machines = ledger.knowledge_of(fact.process).maintenance_schedule
    model = fact.step.model
    if not machines or fact.before.phase != model.phase or model.phase not in REPAIR_PHASES:
        return
    for member in (m for m in model.record.members if not m.is_external):
        scheduled = any(machine.matches_agent(member.hostname, member.host) for machine in machines)
        if scheduled and not member.replace_reason:
            yield f"{member.name} stays on {member.hostname}, which is scheduled for maintenance"


@oracle(Invariant.UNDONE, CommandSent)
def the_way_back_leads_back(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that members get their previous resources while a settings rollout is being undone.

    After the rollout has stopped, no member may be launched with its new settings, unless a rebuilt
    record does not know the previous ones.
    """
    record = ledger.record_of(fact.process)
    if not isinstance(fact.command, Launch) or record is None or record.rollout is None:
        return
    rollout = record.rollout
    is_former_unknown = ledger.record_replaced and not rollout.former_config.get("executor")
    for task in fact.command.tasks:
        member = record.member_of_task(task.id)
        if member is None or not _resources_differ(member, rollout.former_config):
            continue
        if rollout.undone and not rollout.stop_reason:
            yield f"{task.id} is not launched with the resources from before the rollout"
        is_abandoned = rollout.stop_reason and not is_former_unknown
        if is_abandoned and _launch_settings(member) == sorted(rollout.goal.split()):
            yield f"{task.id} is launched with the settings of the abandoned rollout"


@oracle(Invariant.UNDONE, Stored)
def the_way_back_has_an_end(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that a settings rollout counts as undone only when all voters have their old
    resources."""
    rollout = fact.record.rollout
    before = ledger.saved_record
    if rollout is None or rollout.stop_reason != UNDONE or _is_rollout_undone(before):
        return
    for member in fact.record.members:
        if member.role is Role.VOTER and _resources_differ(member, rollout.former_config):
            yield f"the rollout counts as undone, but {member.name} still has its settings"


@oracle(Invariant.APPLIED, CommandSent)
def members_get_the_applied_options(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a new member's etcd gets the options that an operator has applied."""
    record = ledger.record_of(fact.process)
    if not isinstance(fact.command, Launch) or record is None:
        return
    for task in fact.command.tasks:
        if record.member_of_task(task.id) and not MemberSpec.from_json(task.data).data_from:
            yield from _missing_applied_options(record, task)


@oracle(Invariant.APPLIED, Stepped)
def only_requested_restarts_change_options(_ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a restarted member keeps its options, or returns to those from before a rollout.

    It gets the applied options if the restart was requested, or its own are unknown.  In each case,
    the record has the options that the task gets.
    """
    record = fact.step.model.record
    launches = (command for command in fact.step.commands if isinstance(command, Launch))
    for task in (task for launch in launches for task in launch.tasks):
        spec, member = MemberSpec.from_json(task.data), record.member_of_task(task.id)
        before = fact.before.record.member(spec.name)
        if member is None or before is None or not spec.data_from:
            continue
        options = " ".join(sorted(o for o in spec.options if "--listen-metrics-urls=" not in o))
        if member.launch_config.get("options", options) != options:
            yield f"{task.id} is launched with other options than the record has"
        if _is_restart_requested(fact, before) or "options" not in before.launch_config:
            yield from _missing_applied_options(record, task)
            continue
        rollout = record.rollout or fact.before.record.rollout  # this launch may end it
        former = rollout.former_config if rollout is not None else {}
        if options not in (before.launch_config["options"], former.get("options")):
            yield f"{task.id} is launched with other options, but no restart was requested"


def _is_restart_requested(fact: Stepped, member: Member) -> bool:
    """Return whether the operator or a rollout has requested a restart, before or in this step."""
    is_asked_now = isinstance(fact.event, RestartAsked) and fact.event.member == member.name
    return is_asked_now or member.restart_reason in (BY_OPERATOR, BY_ROLLOUT)


def _missing_applied_options(record: Record, task: Task) -> Iterator[str]:
    """Name each applied option that `task` lacks, unless a rollout has stopped or is undone."""
    rollout = record.rollout
    if record.config is None or (rollout is not None and (rollout.stop_reason or rollout.undone)):
        return
    for option in record.config.etcd_option:
        if f"--{option}" not in MemberSpec.from_json(task.data).options:
            yield f"{task.id} is launched without the applied option {option}"


def _is_rollout_undone(record: Record | None) -> bool:
    return (
        record is not None and record.rollout is not None and record.rollout.stop_reason == UNDONE
    )


def _launch_settings(member: Member) -> list[str]:
    """Return the last task's settings as sorted words, for comparison with a rollout's goal."""
    launch_config = member.tasks[-1].launch_config
    # The goal is one line of "name=value" pairs.  Values may have spaces, so split both alike.
    return sorted(" ".join(f"{name}={value}" for name, value in launch_config.items()).split())


def _resources_differ(member: Member, former: Mapping[str, str]) -> bool:
    """Return whether the member's last task has other resources than the settings `former`."""
    launch_config = member.tasks[-1].launch_config if member.tasks else {}
    return any(launch_config.get(name) != former.get(name) for name in RESOURCE_KEYS)

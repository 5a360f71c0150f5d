"""Checks the invariants that a single step can break, before its commands are sent.

This file has the checks for kills, launches, volumes, membership changes and counters.
"""

from etcdmesos.cluster.invariants.backups import check_backups
from etcdmesos.cluster.invariants.orders import check_executor_commands
from etcdmesos.cluster.invariants.restore import check_restore
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.expiry import certificate_report
from etcdmesos.cluster.queries.health import FRESH_INTERVALS, serves
from etcdmesos.cluster.queries.launch_config import READS_ONLY_KEY
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import BY_DAMAGE, Member, Record, Role
from etcdmesos.errors import InvariantBroken
from etcdmesos.mesos.resources import claims_in
from etcdmesos.mesos.tasks import Task
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.statemachine.step import Step

MEMBERSHIP_COMMANDS = (c.AddLearner, c.PromoteLearner, c.RemoveMember)
"""These commands change etcd's membership."""

FENCED_COMMANDS = (*MEMBERSHIP_COMMANDS, c.Defragment, c.StopWrites, c.AllowWrites)
"""These commands are sent only right after a confirmed write of the record."""

CHANGING_COMMANDS = (
    c.Launch,
    c.DestroyVolumes,
    c.Kill,
    c.Shutdown,
    c.SendMessage,
    c.Teardown,
    c.DisarmAlarm,
    c.MoveLeader,
    *FENCED_COMMANDS,
)
"""These commands change the cluster, so only the active scheduler may send them."""


def check_invariants(before: Model, step: Step[Model, Record]) -> None:
    """Raise InvariantBroken if `step`, taken from the model `before`, would break an invariant."""
    if not step.commands and step.model.record is before.record:
        return  # the step sends nothing and saves nothing
    _check_commands_allowed(before, step)
    _check_kills(before, step)
    _check_reconfiguration(step)
    _check_defragmentation(step)
    _check_launches(before, step)
    _check_member_limits(before, step)
    _check_volumes(step)
    check_executor_commands(before, step)
    check_backups(step)
    check_restore(before, step)
    if before.store.loaded:  # otherwise the previous record may never have been saved
        _check_counters(before.record, step.model.record)


def _check_commands_allowed(before: Model, step: Step[Model, Record]) -> None:
    """Raise InvariantBroken if `step` sends a command that the scheduler's state forbids."""
    changes = [command for command in step.commands if isinstance(command, CHANGING_COMMANDS)]
    model = step.model
    if changes and not (model.may_change_record and model.mesos.subscribed):
        raise InvariantBroken(
            f"{type(changes[0]).__name__} would be sent by an inactive or unsubscribed scheduler"
        )
    # The step that begins a pause is exempt, because it ends what was in progress.
    paused = before.phase == model.phase == "paused"
    if paused and any(changes_the_cluster(change, model.record) for change in changes):
        raise InvariantBroken("the cluster would be changed while the scheduler is paused")
    uninstalls = any(isinstance(command, c.Teardown) for command in step.commands)
    if uninstalls and not (model.store.loaded and model.record.uninstalling):
        raise InvariantBroken("the cluster would be uninstalled before that step is saved")


def changes_the_cluster(change: c.Command, record: Record) -> bool:
    """Return whether the command changes the cluster, and so is forbidden during a pause.

    Messages to executors are allowed, because backups need them.  So is killing a task that belongs
    to no member, because it could serve as a second cluster.
    """
    if isinstance(change, c.Kill):
        return record.member_of_task(change.task_id) is not None
    if isinstance(change, c.Shutdown):
        return record.member_of_task(change.executor_id) is not None
    return not isinstance(change, c.SendMessage)


def _check_kills(before: Model, step: Step[Model, Record]) -> None:
    """Raise InvariantBroken if `step` kills a member that the cluster needs."""
    model = step.model
    record = step.model.record
    killed_ids = {command.task_id for command in step.commands if isinstance(command, c.Kill)}
    killed_ids |= {
        command.executor_id for command in step.commands if isinstance(command, c.Shutdown)
    }
    if not killed_ids:
        return
    if record.uninstalling or not record.served or record.reseed or record.restore:
        return  # the cluster is being removed, bootstrapped or replaced
    serving_ids = _serving_voter_ids(model)
    for task_id in killed_ids - before.pending_kills.keys():
        if model.task_view(task_id).etcd_down:
            continue  # its etcd does not run anyway
        member = record.member_of_task(task_id)
        if member is not None and not _may_be_killed(model, member, serving_ids):
            raise InvariantBroken(f"{member.name} would be killed, but the cluster needs it")


def _may_be_killed(model: Model, member: Member, serving_ids: set[str]) -> bool:
    """Return whether the cluster can spare the task of `member`.

    A voter that serves may be killed only for its restart, one at a time, and while all others
    serve.
    """
    if READS_ONLY_KEY in member.launch_config:
        return True  # its task runs no etcd
    if member.replace_reason == BY_DAMAGE and model.record.deferred_restore is not None:
        return True
    report = certificate_report(model, member)
    if not member.restart_reason:
        return False
    if report is not None and report.expiry.usable_until < report.clock:
        return True  # its certificate has expired by its own clock, so it cannot serve
    others = [voter for voter in voters(model.record) if voter != member]
    others_serve = all(
        voter.id in serving_ids and not model.is_being_killed(voter) for voter in others
    )
    return others_serve and has_quorum(len(others), len(others) + 1)


def _check_volumes(step: Step[Model, Record]) -> None:
    """Raise InvariantBroken if `step` destroys a volume that is in use or may hold unique data."""
    record = step.model.record
    if record.uninstalling:
        return
    protected = {m.name for m in (*record.members, *record.lost_members) if m.volume_size}
    # Leftovers are former members whose data is kept until it is released.
    protected |= {leftover.name for leftover in record.leftovers if not leftover.released}
    for command in step.commands:
        if not isinstance(command, c.DestroyVolumes):
            continue
        owners = {claim.member for claim in claims_in(command.volumes)}
        if owners & protected:
            raise InvariantBroken("the volume of a member in the record would be destroyed")
        maybe_needed = {volume.member for volume in record.former_volumes if not volume.disposable}
        all_members_dead = record.served and all(map(step.model.has_exited, record.members))
        if all_members_dead and owners & maybe_needed:
            raise InvariantBroken("a volume that may have the only copy would be destroyed")


def _check_reconfiguration(step: Step[Model, Record]) -> None:
    """Raise InvariantBroken unless a membership change is the only one, and is saved first."""
    changes = [command for command in step.commands if isinstance(command, MEMBERSHIP_COMMANDS)]
    if len(changes) > 1:
        raise InvariantBroken("two membership changes would run at the same time")
    for command in changes:
        change = step.model.record.change
        if change is None or change.member != command.member:
            raise InvariantBroken("a membership change is not in the record")
        if isinstance(command, c.RemoveMember):
            _check_removal(step.model, command)
    if changes and step.save is None:
        raise InvariantBroken("a membership change is not fenced by a write of the record")


def _check_removal(model: Model, command: c.RemoveMember) -> None:
    """Raise InvariantBroken if `command` removes a serving member that the cluster needs.

    A serving member may leave only if the rest still reach the target size.  Whether a member
    serves is decided by its probes, not by its task's state in Mesos.
    """
    serving_ids = _serving_voter_ids(model)
    if command.id in serving_ids and len(serving_ids) <= model.record.target_size:
        raise InvariantBroken(
            f"{command.member or command.id} would be removed while it is serving"
        )


def _check_defragmentation(step: Step[Model, Record]) -> None:
    """Raise InvariantBroken unless at most one member is defragmented, and only while all serve.

    A member does not respond during its defragmentation, so all the others are needed.
    """
    defragmentations = [command for command in step.commands if isinstance(command, c.Defragment)]
    if defragmentations and len(_serving_voter_ids(step.model)) < step.model.record.target_size:
        raise InvariantBroken(
            f"{defragmentations[0].member} would be defragmented while a member is missing"
        )
    if len(defragmentations) > 1:
        raise InvariantBroken("two members would be defragmented at once")


def _serving_voter_ids(model: Model) -> set[str]:
    """Return the IDs of the voters that answered their last probe and agree on the leader.

    The result is empty unless they are a quorum.  Corrupt and stuck members are then left out.
    """
    alive = [member for member in voters(model.record) if not model.has_exited(member)]
    views = [model.member_view(member.name) for member in alive]
    answered = [view for view in views if view.latest is not None]
    agreeing_ids = _largest_group_with_one_leader(model, answered)
    if not has_quorum(len(agreeing_ids), len(voters(model.record))):
        return set()
    return agreeing_ids - _corrupt_or_stuck_ids(model, answered)


def _largest_group_with_one_leader(model: Model, answered: list[MemberView]) -> set[str]:
    """Return the IDs of the largest group of serving members that name the same leader and term."""
    newest_at = max((view.latest_at for view in answered), default=0.0)
    ids_by_leader: dict[tuple[str, int], set[str]] = {}
    for view in answered:
        health = view.latest
        assert health is not None
        is_fresh = newest_at - view.latest_at <= FRESH_INTERVALS * model.settings.probe_interval
        if view.failing_since is None and is_fresh and serves(model.record, health):
            ids_by_leader.setdefault((health.leader, health.term), set()).add(health.member_id)
    return max(ids_by_leader.values(), key=len, default=set())


def _corrupt_or_stuck_ids(model: Model, answered: list[MemberView]) -> set[str]:
    """Return the members that the record or an alarm calls corrupt, or that apply no writes."""
    member_ids = {member.id for member in model.record.members if member.corrupt}
    for view in answered:
        health = view.latest
        assert health is not None
        member_ids |= {alarm.member_id for alarm in health.alarms if alarm.kind == CORRUPT}
        if view.stalled_for >= model.settings.stuck_after:
            member_ids.add(health.member_id)
    return member_ids


def _check_launches(before: Model, step: Step[Model, Record]) -> None:
    """Raise InvariantBroken if `step` launches a task twice, unsaved, or on the wrong data."""
    launched = [
        task for command in step.commands if isinstance(command, c.Launch) for task in command.tasks
    ]
    if not launched:
        return
    if step.save is None:
        raise InvariantBroken("a task would be launched without saving the record")
    for task in launched:
        if step.model.record.leftover_of_task(task.id) is not None:
            _check_leftover_launch(before, task)
            continue
        # If the previous record was not loaded, it was never saved, so its tasks were not launched.
        if before.store.loaded and before.record.member_of_task(task.id) is not None:
            raise InvariantBroken(f"{task.id} would be launched a second time")
        if step.save.member_of_task(task.id) is None:
            raise InvariantBroken(f"{task.id} would be launched, but is not in the record")
        _check_task_data(before, step.model, task)


def _check_leftover_launch(before: Model, task: Task) -> None:
    """Raise InvariantBroken unless a former member's `task` is new, and only keeps its data."""
    spec = MemberSpec.from_json(task.data)
    # `restores` makes the executor wait for commands instead of starting etcd.
    only_keeps_data = spec.restores and spec.data_from
    was_launched = before.store.loaded and before.record.member_or_leftover_of_task(task.id)
    if not only_keeps_data or was_launched:
        raise InvariantBroken(f"{spec.name} is not a member, but would start etcd")


def _check_member_limits(before: Model, step: Step[Model, Record]) -> None:
    """Raise InvariantBroken if the record has too many members, in total or on one agent."""
    record = step.model.record
    settings = step.model.settings
    max_members = _member_limit(record)
    # An abandoned restore puts back the members that it was going to replace.
    previous_members = before.record.members or before.record.lost_members
    knew_members = before.store.loaded and not before.rebuilding
    if knew_members and len(record.members) > max(max_members, len(previous_members)):
        raise InvariantBroken("the number of members would exceed the cluster size")
    agents = [member.agent_id for member in record.members if not member.is_external]
    if settings.single_instance_per_agent and len(set(agents)) < len(agents):
        raise InvariantBroken("two members would run on one agent")


def _member_limit(record: Record) -> int:
    """Return how many members are allowed: the target size, plus one during a replacement."""
    # A joining external member counts as a replacement, although none is marked as leaving yet.
    external_is_joining = any(
        member.is_external and member.role is Role.LEARNER for member in record.members
    )
    if external_is_joining or any(member.replace_reason for member in record.members):
        return record.target_size + 1
    return record.target_size


def _check_task_data(before: Model, after: Model, task: Task) -> None:
    """Raise InvariantBroken if `task` would start on the wrong data, or beside an earlier task.

    A member's first task starts empty.  Each later task starts with the member's data, and only
    after the earlier tasks have exited.
    """
    member = after.record.member_of_task(task.id)
    spec = MemberSpec.from_json(task.data)
    if member is None or task.id == f"{member.name}-1":  # the member's first task
        if spec.data_from:
            raise InvariantBroken(f"{spec.name} has never run, but would start on old data")
        return
    earlier_tasks = list(member.tasks[:-1])
    previous = before.record.member(member.name) if before.store.loaded else None
    if previous is not None:
        earlier_tasks += previous.tasks
    for earlier in earlier_tasks:
        if earlier.agent_id != task.agent_id:
            continue  # if it runs on this machine under another agent ID, the new executor notices
        has_exited = before.known_dead(earlier.id) or after.known_dead(earlier.id)
        if not has_exited:
            raise InvariantBroken(f"{spec.name} would have two tasks")
    if not spec.data_from:
        raise InvariantBroken(f"{spec.name} has run before, but would start without its data")


def _check_counters(before: Record, after: Record) -> None:
    """Raise InvariantBroken if a member's number is used twice, or a counter decreases."""
    if before.epoch != after.epoch:
        return  # a scheduler has just taken over, and loaded this record
    known_names = {member.name for member in (*before.members, *before.lost_members)}
    for member in after.members:
        is_new_on_mesos = not member.is_external and member.name not in known_names
        was_recalled = member.is_recalled and before.leftover(member.name) is not None
        if is_new_on_mesos and not was_recalled and member.number < before.next_member:
            raise InvariantBroken(f"{member.name} was used before")
    if (
        after.generation < before.generation
        or after.next_member < before.next_member
        or after.attempted_generation < before.attempted_generation
    ):
        raise InvariantBroken("a generation or a member number decreased")
    if after.highest_revision < before.highest_revision:
        raise InvariantBroken("the highest known revision decreased")

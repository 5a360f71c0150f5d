"""Invariants of one step, checked before it is let out: those that one step alone can break.

A second line of defence, written from docs/internals/invariants.md and not from the planners.
"""

from __future__ import annotations

from etcdmesos.cluster.invariants.backups import check_backups
from etcdmesos.cluster.invariants.orders import check_orders
from etcdmesos.cluster.invariants.restore import check_restore
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.expiry import certificate_report
from etcdmesos.cluster.queries.health import FRESH_INTERVALS, serves
from etcdmesos.cluster.queries.launch_config import READS_ONLY
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.state.commands import (
    AddLearner,
    AllowWrites,
    Command,
    Defragment,
    DeleteRecord,
    DestroyVolumes,
    DisarmAlarm,
    Kill,
    Launch,
    MoveLeader,
    PromoteLearner,
    RemoveMember,
    SendMessage,
    Shutdown,
    StopWrites,
    Teardown,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record, Role
from etcdmesos.errors import InvariantBroken
from etcdmesos.mesos.resources import volume_id
from etcdmesos.mesos.tasks import Task
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.statemachine.step import Step

RECONFIGURES = (AddLearner, PromoteLearner, RemoveMember)
"""Commands that change etcd's membership."""

FENCED = (*RECONFIGURES, Defragment, StopWrites, AllowWrites)
"""Commands that go out right after a confirmed write of the record alone."""

CHANGES = (
    Launch,
    DestroyVolumes,
    Kill,
    Shutdown,
    SendMessage,
    Teardown,
    DisarmAlarm,
    MoveLeader,
    *FENCED,
)
"""Commands that change something of the cluster."""


def check(before: Model, step: Step[Model, Record]) -> None:
    """Raises InvariantBroken, quoting the invariant, when `step` must not be let out."""
    if not step.commands and step.model.record is before.record:
        return  # nothing is asked, and nothing recorded
    changes = [c for c in step.commands if isinstance(c, CHANGES)]
    model = step.model
    if changes and not (model.in_charge and model.mesos.subscribed):
        raise InvariantBroken(
            f"{type(changes[0]).__name__} would be sent by an inactive or unsubscribed scheduler"
        )
    # The step that begins the pause ends what was in flight.
    paused = before.phase == model.phase == "paused"
    if paused and any(changes_the_cluster(change, model.record) for change in changes):
        raise InvariantBroken("the cluster would be changed while the scheduler is paused")
    ends = any(isinstance(command, Teardown | DeleteRecord) for command in step.commands)
    if ends and not (model.store.loaded and model.record.uninstalling):
        raise InvariantBroken("the cluster would be uninstalled before that step is saved")
    _check_kills(before, step)
    _check_reconfiguration(step)
    _check_defragmentation(step)
    _check_launches(before, step)
    _check_volumes(step)
    check_orders(before, step)
    check_backups(step)
    check_restore(before, step)
    if before.store.loaded:  # otherwise what was before may never have been durable
        _check_counters(before.record, step.model.record)


def changes_the_cluster(change: Command, record: Record) -> bool:
    """Whether `change` may not go out during a pause: backups are taken by messages, and strays,
    which could serve as a second cluster, are no part of this one."""
    if isinstance(change, Kill):
        return record.owner(change.task_id) is not None
    if isinstance(change, Shutdown):
        return record.owner(change.executor_id) is not None
    return not isinstance(change, SendMessage)


def _check_kills(before: Model, step: Step[Model, Record]) -> None:
    """A voter that serves is killed only for its restart, alone, and while all others serve."""
    model, record = step.model, step.model.record
    tasks = {c.task_id for c in step.commands if isinstance(c, Kill)}
    tasks |= {c.executor_id for c in step.commands if isinstance(c, Shutdown)}
    if not tasks or record.uninstalling or not record.served or record.reseed or record.restore:
        return
    serving = _seen_serving(model)
    begun = (task for task in tasks - before.kills.keys() if task not in model.down)
    for member in filter(None, map(record.owner, begun)):
        if READS_ONLY in member.given:
            continue  # its task runs no etcd
        report = certificate_report(model, member)
        if member.renewal and report is not None and report.expiry.usable_until < report.clock:
            continue  # by its own clock, it can accept no connection
        others = [m for m in voters(record) if m != member]
        spared = all(m.id in serving and not model.ending(m) for m in others)
        if not (member.renewal and spared and has_quorum(len(others), len(others) + 1)):
            raise InvariantBroken(f"{member.name} would be killed, but the cluster needs it")


def _check_volumes(step: Step[Model, Record]) -> None:
    """Of members that are on record with a volume, nothing is destroyed."""
    record = step.model.record
    members = {m.name for m in (*record.members, *record.lost_members) if m.volume}
    members |= {one.name for one in record.leftovers if not one.released}
    for command in step.commands:
        if isinstance(command, DestroyVolumes):
            owners = {volume_id(volume).partition(".")[0] for volume in command.volumes}
            if owners & members and not record.uninstalling:
                raise InvariantBroken("the volume of a member in the record would be destroyed")
            needed = {left.member for left in record.volumes_left if not left.disposable}
            alone = record.served and all(map(step.model.ended, record.members))
            if owners & needed and alone and not record.uninstalling:
                raise InvariantBroken("a volume that may have the only copy would be destroyed")


def _check_reconfiguration(step: Step[Model, Record]) -> None:
    asked = [c for c in step.commands if isinstance(c, RECONFIGURES)]
    if len(asked) > 1:
        raise InvariantBroken("two membership changes would run at the same time")
    for command in asked:
        change = step.model.record.change
        if change is None or change.member != command.member:
            raise InvariantBroken("a membership change is not in the record")
        if isinstance(command, RemoveMember):
            _check_removal(step.model, command)
    if asked and step.save is None:
        raise InvariantBroken("a membership change is not fenced by a write of the record")


def _check_removal(model: Model, command: RemoveMember) -> None:
    """A member that serves leaves only if as many as are wanted serve without it.

    Only what members said of themselves counts here, and not what Mesos says of their tasks.
    """
    serving = _seen_serving(model)
    if command.id in serving and len(serving) <= model.record.target_size:
        raise InvariantBroken(
            f"{command.member or command.id} would be removed while it is serving"
        )


def _check_defragmentation(step: Step[Model, Record]) -> None:
    """A member stands still for it, so that all others are needed."""
    asked = [c for c in step.commands if isinstance(c, Defragment)]
    if asked and len(_seen_serving(step.model)) < step.model.record.target_size:
        raise InvariantBroken(f"{asked[0].member} would be defragmented while a member is missing")
    if len(asked) > 1:
        raise InvariantBroken("two members would be defragmented at once")


def _seen_serving(model: Model) -> set[str]:
    """The ids of a quorum of voters that answered their last probe and agree on the leader, less
    those that somebody calls corrupt."""
    alive = [m for m in voters(model.record) if not model.ended(m)]
    views = [view for m in alive if (view := model.view(m.name)).latest is not None]
    newest = max((view.latest_at for view in views), default=0.0)
    said: dict[tuple[str, int], set[str]] = {}
    corrupt = {member.id for member in model.record.members if member.corrupt}
    for view in views:
        word = view.latest
        assert word is not None
        corrupt |= {alarm.member_id for alarm in word.alarms if alarm.kind == CORRUPT}
        late = newest - view.latest_at > FRESH_INTERVALS * model.settings.probe_interval
        if view.failing_since is None and not late and serves(model.record, word):
            said.setdefault((word.leader, word.term), set()).add(word.member_id)
    together = max(said.values(), key=len, default=set())
    return together - corrupt if has_quorum(len(together), len(voters(model.record))) else set()


def _check_launches(before: Model, step: Step[Model, Record]) -> None:
    launched = [
        task for command in step.commands if isinstance(command, Launch) for task in command.tasks
    ]
    if launched and step.save is None:
        raise InvariantBroken("a task would be launched without saving the record")
    for task in launched:
        if step.model.record.leftover_of(task.id) is not None:
            spec = MemberSpec.from_json(task.data)
            if not (spec.restores and spec.data_from) or before.record.holder(task.id):
                raise InvariantBroken(f"{spec.name} is not a member, but would start etcd")
            continue
        # What was not durable before was not launched either.
        if before.store.loaded and before.record.owner(task.id) is not None:
            raise InvariantBroken(f"{task.id} would be launched a second time")
        if step.save is not None and step.save.owner(task.id) is None:
            raise InvariantBroken(f"{task.id} would be launched, but is not in the record")
        _check_data(before, step.model, task)
    record, settings = step.model.record, step.model.settings
    # While one joins from outside, nobody here leaves for it yet.
    joining = any(m.outside is not None and m.role is Role.LEARNER for m in record.members)
    most = record.target_size + (joining or any(member.leaving for member in record.members))
    # A restore that came to nothing puts back whom it was to replace.
    there = before.record.members or before.record.lost_members
    if before.store.loaded and len(record.members) > max(most, len(there)):
        raise InvariantBroken("the number of members would exceed the cluster size")
    agents = [m.agent_id for m in record.members if m.outside is None]
    if settings.single_instance_per_agent and len(set(agents)) < len(agents):
        raise InvariantBroken("two members would run on one agent")


def _check_data(before: Model, after: Model, task: Task) -> None:
    """A member that had a task before goes on from its data, once that task has ended."""
    member = after.record.owner(task.id)
    spec = MemberSpec.from_json(task.data)
    if member is None or task.id == f"{member.name}-1":
        if spec.data_from:
            raise InvariantBroken(f"{spec.name} has never run, but would start on old data")
        return
    earlier = list(member.tasks[:-1])
    if before.store.loaded and (known := before.record.member(member.name)) is not None:
        earlier += known.tasks
    # Whatever is left of one on an agent of another id, its executor will see.
    here = [one.id for one in earlier if one.agent_id == task.agent_id]
    if not all(before.known_dead(one) or after.known_dead(one) for one in here):
        raise InvariantBroken(f"{spec.name} would have two tasks")
    if not spec.data_from:
        raise InvariantBroken(f"{spec.name} has run before, but would start without its data")


def _check_counters(before: Record, after: Record) -> None:
    """A member's number is never used twice, and counters never go back."""
    if before.epoch != after.epoch:
        return
    known = {m.name for m in (*before.members, *before.lost_members)}
    for member in (one for one in after.members if one.outside is None):
        if member.name not in known and member.number < before.next_member:
            raise InvariantBroken(f"{member.name} was used before")
    if (
        after.generation < before.generation
        or after.next_member < before.next_member
        or after.attempted_generation < before.attempted_generation
    ):
        raise InvariantBroken("a generation or a member number decreased")
    if after.highest_revision < before.highest_revision:
        raise InvariantBroken("the highest known revision decreased")

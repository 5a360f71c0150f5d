"""Oracles on what must be in hand before anything is changed: the record, the master, accounts."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.state.commands import (
    DeleteRecord,
    DestroyVolumes,
    Kill,
    Launch,
    SendMessage,
    Shutdown,
    Subscribe,
    Teardown,
)
from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.cluster.state.record import Record, Step
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.cluster.tasks.launch import initial_cluster
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import NewCertificate, decode
from etcdmesos.simulation.facts import (
    EtcdStarted,
    Obeyed,
    OrderHeard,
    Released,
    Settled,
    Stepped,
    Stored,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle
from etcdmesos.simulation.oracles.told import RECONFIGURES
from etcdmesos.statemachine.step import Command, Exit

CHANGES = (Launch, Kill, Shutdown, SendMessage, *RECONFIGURES)
"""Commands that change something of the cluster."""


@oracle(Invariant.INTENT, Released)
def launches_are_on_record(books: Books, fact: Released) -> Iterator[str]:
    """A launched task matches the saved record, and was never launched before."""
    if not isinstance(fact.command, Launch):
        return
    record = books.record_of(fact.process)
    for task in fact.command.tasks:
        if task.id in books.launched:
            yield f"{task.id} is launched a second time"
        member = record.member_or_leftover_of_task(task.id) if record is not None else None
        if record is None or member is None:
            yield f"{task.id} is launched, but is not in the saved record"
            return
        spec = MemberSpec.from_json(task.data)
        if (spec.epoch, spec.name) != (record.epoch, member.name):
            yield f"{task.id} is launched with an epoch or name that differs from the record"
        # An etcd with data goes by the list that is in it.
        if not spec.data_from and spec.initial_cluster != initial_cluster(record.members):
            yield f"{task.id} is launched with a cluster configuration that differs from the record"
        if task.agent_id != member.agent_id:
            yield f"{task.id} is launched on an agent that differs from the record"


@oracle(Invariant.INTENT, Released)
def kills_are_on_record(books: Books, fact: Released) -> Iterator[str]:
    """A member's task is killed only if its etcd keeps failing, or if the saved record shows its
    removal, its restart or an uninstall."""
    command, record = fact.command, books.record_of(fact.process)
    if not isinstance(command, Kill | Shutdown) or record is None or record.uninstalling:
        return
    for member in record.members:
        for task in member.tasks:
            named = task.id if isinstance(command, Kill) else task.executor_id
            asked = command.task_id if isinstance(command, Kill) else command.executor_id
            if books.may_be_killed(asked):
                continue
            if asked == named and member.step is not Step.REMOVING and not member.renewal:
                yield (
                    f"{asked} is killed while the record lists {member.name} as {member.step.value}"
                )


@oracle(Invariant.INTENT, Stored)
def epochs_have_one_holder(books: Books, fact: Stored) -> Iterator[str]:
    """Every scheduler process writes under an epoch of its own, higher than all before."""
    record, before = fact.record, books.durable
    writer = books.writer_of_epoch.get(record.epoch, fact.process)
    if writer != fact.process:
        yield f"scheduler processes {writer} and {fact.process} share the epoch {record.epoch}"
    if before is not None and record.epoch < before.epoch:
        yield f"the epoch went back from {before.epoch} to {record.epoch}"


@oracle(Invariant.INTENT, Released)
def subscribes_after_takeover(books: Books, fact: Released) -> Iterator[str]:
    """SUBSCRIBE goes out only when this process' epoch was once durable."""
    taken_over = fact.process in books.writer_of_epoch.values()
    if isinstance(fact.command, Subscribe) and not taken_over:
        yield "the scheduler subscribes before it has saved its own epoch"


@oracle(Invariant.INTENT, EtcdStarted)
def executors_obey_the_highest_epoch(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """No executor starts a member for an older epoch than the highest it has seen: the epoch of its
    launch, or of the certificate that it waited for.  A seed and a member that has run before start
    by an order: see `the_deposed_order_nothing`."""
    reseed = books.seeds.get(fact.generation)
    seeds = reseed is not None and reseed.seed == fact.member
    by_order = seeds or fact.generation in books.restores.attempts or fact.executor in books.started
    epoch = max(fact.epoch, books.certified_by.get(fact.executor, 0))
    if not by_order and epoch < fact.epoch_seen:
        yield f"{fact.executor} accepts epoch {epoch} after it has seen {fact.epoch_seen}"


@oracle(Invariant.INTENT, OrderHeard)
def the_deposed_order_nothing(_books: Books, fact: OrderHeard) -> Iterator[str]:
    """No executor obeys an order of an older epoch than the highest it has seen."""
    if fact.recorded and fact.epoch < fact.epoch_seen:
        yield f"{fact.executor} accepts a command of epoch {fact.epoch} after {fact.epoch_seen}"


@oracle(Invariant.PAUSED, Stepped)
def the_paused_change_nothing(_books: Books, fact: Stepped) -> Iterator[str]:
    """A paused scheduler with no change in progress sends only backup commands."""
    record, now = fact.before.record, fact.before.unix_time(fact.now)
    pause = record.pause
    if pause is None or fact.step.model.record.pause is None or 0 < pause.until <= now:
        return
    joining = any(member.step is not Step.VOTER or member.renewal for member in record.members)
    if joining or record.change or record.reseed or record.restore or record.uninstalling:
        return
    for command in fact.step.commands:
        if isinstance(command, Kill) and record.member_of_task(command.task_id) is None:
            continue  # a stray
        if isinstance(command, Shutdown) and record.member_of_task(command.executor_id) is None:
            continue
        if isinstance(command, CHANGES) and not isinstance(command, SendMessage):
            yield f"{type(command).__name__} is sent while the scheduler is paused"


@oracle(Invariant.LINKS, Stepped)
def nothing_changes_without_links(books: Books, fact: Stepped) -> Iterator[str]:
    """A change requires the record, a subscription and a finished reconciliation.  A bootstrap also
    requires the master's state.  Sending a certificate is not a change."""
    if fact.step.save is not None and not fact.step.model.store.loaded:
        yield "the record is written before it was read"
    changes = [x for x in fact.step.commands if isinstance(x, CHANGES) and not _certifies(x)]
    if not changes:
        return
    model, told = fact.step.model, books.to(fact.process)
    kind = type(changes[0]).__name__
    if not model.store.loaded:
        yield f"{kind} is sent without the record"
    if not told.subscribed:
        yield f"{kind} is sent without the Mesos master"
    before = fact.before.record
    # A task of a bootstrap that was given up is known to be a stray.
    strays = before.attempted_generation > 0 and all(isinstance(x, Kill) for x in changes)
    if told.state is None and not (before.members or before.served or strays):
        yield f"{kind} is sent before the master's state was read"
    launched = {t.id for x in changes if isinstance(x, Launch) for t in x.tasks}
    recorded = {task.id for member in model.record.members for task in member.tasks}
    missing = recorded - told.heard - told.dead - told.launched - launched
    if missing and not all(isinstance(x, Launch) and _on_own_data(x) for x in changes):
        yield f"{kind} is sent before the reconciliation of {', '.join(sorted(missing))}"


def _certifies(command: Command) -> bool:
    return isinstance(command, SendMessage) and isinstance(decode(command.data), NewCertificate)


def _on_own_data(launch: Launch) -> bool:
    """Whether it is of members that have run before."""
    return all(MemberSpec.from_json(task.data).data_from for task in launch.tasks)


@oracle(Invariant.LINKS, Stepped)
def nothing_is_asked_at_the_end(_books: Books, fact: Stepped) -> Iterator[str]:
    """A scheduler that exits sends no other command, because it could not follow it up."""
    commands = fact.step.commands
    if any(isinstance(command, Exit) for command in commands) and len(commands) > 1:
        yield f"the scheduler sends {', '.join(type(c).__name__ for c in commands)} as it exits"


@oracle(Invariant.LINKS, Stepped)
def only_the_proven_dead_are_dead(books: Books, fact: Stepped) -> Iterator[str]:
    """A task counts as dead only after a report that it has exited.  A cluster counts as lost only
    when all its members are dead.  The same step may launch tasks that look for missing data."""
    model, event = fact.step.model, fact.event
    dead = books.to(fact.process).dead
    if isinstance(event, TaskUpdated):
        task_id = event.status.task_id
        if model.known_dead(task_id) and task_id not in dead:
            yield f"{task_id} counts as dead, but was reported as {event.status.state.value}"
    for task in (task for member in model.record.members for task in member.tasks):
        if fact.step.save is not None and task.ended and task.id not in dead:
            yield f"{task.id} is recorded as {task.ended}, but that was never reported"
    if model.phase != "lost" or fact.before.phase == "lost":
        return
    launches = (command for command in fact.step.commands if isinstance(command, Launch))
    launched = {task.id for launch in launches for task in launch.tasks}
    for member in model.record.members:
        excused = dead | launched if member.data_gone else dead
        alive = [task.id for task in member.tasks if task.id not in excused]
        if alive:
            yield f"{member.name} counts as lost, but {alive[0]} was never reported dead"


# Oracles on several schedulers of one name: one acts, and what the others may still do.


ACTS = (
    Subscribe,
    Launch,
    DestroyVolumes,
    Kill,
    Shutdown,
    SendMessage,
    Teardown,
    DeleteRecord,
    *RECONFIGURES,
)
"""What only the one that leads may ask for."""


@oracle(Invariant.LINKS, Stepped)
def only_the_leader_acts(books: Books, fact: Stepped) -> Iterator[str]:
    """A scheduler whose election is not confirmed sends no commands and writes nothing."""
    step = fact.step
    if books.to(fact.process).leads:
        return
    for command in step.commands:
        if isinstance(command, ACTS):
            yield f"{type(command).__name__} is sent by a scheduler that is not elected"
    if step.save is not None:
        yield "a scheduler that is not elected writes the record"


@oracle(Invariant.FAILED_OVER, Stepped)
def the_failed_over_stay_away(books: Books, fact: Stepped) -> Iterator[str]:
    """A scheduler does not subscribe again after the master has failed over to another one."""
    subscribes = any(isinstance(command, Subscribe) for command in fact.step.commands)
    if subscribes and books.to(fact.process).failed_over:
        yield "the scheduler subscribes again after the master reported a failover"


@oracle(Invariant.FENCED, Released)
def changes_follow_a_write(books: Books, fact: Released) -> Iterator[str]:
    """Between two changes of etcd's list its own record was written: so one that was deposed can
    be late with one at most."""
    if isinstance(fact.command, RECONFIGURES) and books.to(fact.process).asked_since_write:
        yield (
            f"{type(fact.command).__name__} is sent, "
            "but the record was not written since the last change"
        )


@oracle(Invariant.FENCED, Obeyed)
def the_deposed_are_not_obeyed(books: Books, fact: Obeyed) -> Iterator[str]:
    """What the master carries out is as the durable record has it, whoever asked for it; but a
    launch that was long under way may end at once, as that was asked for meanwhile."""
    record, command = books.durable, fact.command
    if record is None or fact.framework_id != record.framework_id:
        return
    if isinstance(command, Launch):
        for task in command.tasks:
            given_up = any(task.id in told.asked for told in books.told.values())
            if record.member_or_leftover_of_task(task.id) is None and not given_up:
                yield f"{task.id} is launched, but is not in the saved record"
    elif isinstance(command, Kill | Shutdown) and not record.uninstalling:
        named = command.task_id if isinstance(command, Kill) else command.executor_id
        if books.may_be_killed(named):
            return
        for member in record.members:
            ids = {i for task in member.tasks for i in (task.id, task.executor_id)}
            if named in ids and member.step is not Step.REMOVING and not member.renewal:
                yield (
                    f"{named} is being stopped, "
                    f"but the record lists {member.name} as {member.step.value}"
                )


@oracle(Invariant.LIVENESS, Settled)
def one_leads(_books: Books, fact: Settled) -> Iterator[str]:
    """At rest, exactly one scheduler considers itself active."""
    if fact.leaders != 1:
        yield f"{fact.leaders} schedulers consider themselves active"


# Oracles on orders to executors: none goes out without the record that says so.


ORDERED_IN = {
    orders.TakeSnapshot: (ReseedStage.MEASURING,),
    orders.Hold: (
        ReseedStage.HOLDING,
        ReseedStage.COPYING,
        ReseedStage.EXTENDING,
        ReseedStage.SEEDING,
    ),
    orders.MeasureCopy: (ReseedStage.COPYING,),
    orders.FetchBackup: (ReseedStage.COPYING,),
    orders.ExtendSnapshot: (ReseedStage.EXTENDING,),
    orders.Seed: (ReseedStage.SEEDING,),
    orders.Release: (ReseedStage.RELEASING,),
}
"""The stages on record in which each order may go out."""
RESTORED_IN = {orders.FetchBackup: RestoreStage.FETCHING, orders.Seed: RestoreStage.SEEDING}
"""The same where a backup is restored."""


@oracle(Invariant.INTENT, Released)
def orders_are_on_record(books: Books, fact: Released) -> Iterator[str]:
    """Hold and seed commands are sent only after the record shows them."""
    record = books.record_of(fact.process)
    if not isinstance(fact.command, SendMessage) or record is None:
        return
    order = orders.decode(fact.command.data)
    if not isinstance(order, orders.ReseedOrder):
        return
    if record.leftover_of_task(order.task_id) and isinstance(
        order, orders.Hold | orders.MeasureCopy
    ):
        return
    if record.restore is not None:
        yield from _order_to_restore(record, record.restore, order)
        return
    reseed, named = record.reseed, type(order).__name__
    if reseed is None or (order.generation, order.epoch) != (reseed.generation, record.epoch):
        yield f"{named} is sent for generation {order.generation}, which is not in the record"
        return
    if reseed.stage not in ORDERED_IN[type(order)]:
        yield f"{named} is sent, but the saved stage is {reseed.stage.value}"
    owner = record.member_of_task(order.task_id)
    alone = isinstance(
        order, orders.Seed | orders.MeasureCopy | orders.FetchBackup | orders.ExtendSnapshot
    )
    if owner is None or (alone and owner.name != reseed.seed):
        yield (
            f"{named} is sent to {order.task_id}, "
            f"but the saved seed member is {reseed.seed or 'none'}"
        )
    if isinstance(order, orders.Seed) and order.token != record.cluster_token_for(order.generation):
        yield f"{named} has the token {order.token}, which is wrong for its generation"


def _order_to_restore(record: Record, restore: Restore, order: orders.ReseedOrder) -> Iterator[str]:
    named = f"{type(order).__name__} of generation {order.generation}"
    if (order.generation, order.epoch) != (restore.generation, record.epoch):
        yield f"{named} is not in the record"
    if RESTORED_IN.get(type(order)) is not restore.stage:
        yield f"{named} is sent, but the saved restore stage is {restore.stage.value}"
    owner, point = record.member_of_task(order.task_id), restore.point
    if owner is None or point is None:
        yield f"{named} is sent to {order.task_id}, which is not in the record"
    elif isinstance(order, orders.Seed):
        if order.token != record.cluster_token_for(order.generation):
            yield f"{named} has the token {order.token}, which is wrong for its generation"
        if order.snapshot_sha256 != point.sha256:
            yield f"{named} uses a snapshot other than {point.name}"

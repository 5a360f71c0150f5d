"""What Mesos and executors say of tasks.

A task that nobody vouches for (UNREACHABLE, LOST, UNKNOWN) may still run.  It is noted since when,
and Mesos is asked again and again.  Its member stays as long as it serves; only one that is silent,
too, is replaced after `-member-timeout` (`membership/replacement.py`).
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.membership.absence import missed_anew
from etcdmesos.cluster.missing_data import note_missed, note_turned_up
from etcdmesos.cluster.observe.copies import with_down
from etcdmesos.cluster.queries.addresses import found_by_name_only
from etcdmesos.cluster.queries.busy_members import may_load_data
from etcdmesos.cluster.queries.health import assess, serves_others
from etcdmesos.cluster.queries.launch_config import MACHINE
from etcdmesos.cluster.queries.members import dead_names, silent_for
from etcdmesos.cluster.queries.missing_data import found_no_data
from etcdmesos.cluster.queries.quorum import configurations, quorum_impossible
from etcdmesos.cluster.queries.stale_record import is_newer, member_name
from etcdmesos.cluster.reason import Reason, of_an_end
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import TAKES_ORDERS, Context, Model, still_known, without
from etcdmesos.cluster.state.record import BY_DRAIN, NOWHERE, Member, Step
from etcdmesos.mesos.containers import with_work_dir
from etcdmesos.mesos.tasks import ALIVE, REFUSED, TaskState, TaskStatus
from etcdmesos.protocol.member_spec import DOWN, DRAINING, said_with
from etcdmesos.statemachine.context import event_of
from etcdmesos.untrusted_text import cut_name

FORMER_TASKS = 20
"""Tasks of members that were replaced, whose logs can still be asked for."""


def take_task_update(context: Context) -> Context:
    """Keep the task's last status, move its member's step along, and acknowledge."""
    status = event_of(context, e.TaskUpdated).status
    if status.uuid:
        context = _acknowledge(context, status)
    if status.state is TaskState.GONE_BY_OPERATOR:
        context = context.update(gone_agents=context.model.gone_agents | {status.agent_id})
    mesos = context.model.mesos
    heard = evolve(mesos, unaccounted=mesos.unaccounted - {status.task_id})
    if context.model.known_dead(status.task_id) and not _returns(context.model, status):
        return _take_late_word(context.update(mesos=heard), status)
    if _answers_an_accept(context, status):
        return context.update(mesos=heard.asking_for([status.task_id], context.now))
    known = context.model.tasks
    before = known.get(status.task_id)
    if before is not None and status.over and status.task_id in context.model.down:
        status = evolve(status, last_words=before.complaint)  # why it had to be killed
    if before is not None and before.network:
        status = evolve(status, network=before.network)  # only some updates name it
    if before is None:
        known = still_known(known, context.model.record, FORMER_TASKS)
    latest = status
    if before is not None and before.state is status.state and not status.uuid:
        # The master leaves out what executors said.
        still_unhealthy = before.complaint and status.healthy is False
        latest = before if still_unhealthy else evolve(status, data=before.data)
    context = context.update(tasks={**known, status.task_id: latest}, mesos=heard)
    context = _note_down(_note_reach(_claim(context, status), status), status)
    member = context.model.record.owner(status.task_id)
    if member is None:
        return _take_stray(context, status)
    if before is not None and before.state in TAKES_ORDERS and status.state not in TAKES_ORDERS:
        lost_at = {member.name: context.now, **context.model.lost_at}
        known_members = {n: at for n, at in lost_at.items() if context.model.record.member(n)}
        context = _look_at_once(context.update(lost_at=known_members), member)
    elif context.model.record.reseed and _agent_is_back(before, status):
        context = context.update(lost_at={**context.model.lost_at, member.name: context.now})
    loaded = before is not None and may_load_data(before) and not may_load_data(latest)
    if loaded and not status.out_of_reach:
        context = missed_anew(context, member.name)  # how long it read its data says nothing
    if status.silent_end and (before is None or before.state is TaskState.STAGING):
        context = _ask_for_last_words(context, member, status)
    return _take_member_status(context, member, status)


def _agent_is_back(before: TaskStatus | None, status: TaskStatus) -> bool:
    """Return whether an agent is back to report an exit, and may still have the member's data."""
    return status.dead and (before is None or before.out_of_reach) and not found_no_data(status)


def _claim(context: Context, status: TaskStatus) -> Context:
    """A rebuilt record may lack the task of a member: a running one of its name is that task.  Any
    other that the record has yet to launch proves the record outdated."""
    record = context.model.record
    member = record.member(member_name(status.task_id))
    if member is not None and member.agent_id.startswith(NOWHERE) and status.state in ALIVE:
        made_up = member.tasks[-1]
        task = evolve(
            made_up,
            id=status.task_id,
            agent_id=status.agent_id,
            executor_id=status.executor_id or status.task_id,
        )
        found = evolve(member, agent_id=task.agent_id, tasks=(task,))
        mesos = context.model.mesos
        context = context.update(
            out_of_reach=without(context.model.out_of_reach, made_up.id),
            mesos=evolve(mesos, unaccounted=mesos.unaccounted - {made_up.id}),
        )
        return context.update_member(evolve(found, sandbox=task.sandbox(record.framework_id)))
    if record.owner(status.task_id) is None and is_newer(record, status.task_id):
        return context.update(unexpected=context.model.unexpected | {status.task_id})
    return context


def _note_down(context: Context, status: TaskStatus) -> Context:
    """What the executor says of its etcd; the master leaves that out of its own answers."""
    if not (status.uuid or status.healthy or status.over):
        return context
    return with_down(context, status.task_id, said_with(status.data).get(DOWN, ""))


def _acknowledge(context: Context, status: TaskStatus) -> Context:
    """Mesos tells the next scheduler what was not acknowledged; so what can't be put on record now
    is acknowledged when it can (`take_record`)."""
    if context.model.in_charge:
        return context.emit(c.Acknowledge(status=status))
    mesos = context.model.mesos
    return context.update(
        mesos=evolve(mesos, unacknowledged={**mesos.unacknowledged, status.uuid: status})
    )


def _returns(model: Model, status: TaskStatus) -> bool:
    """Whether a task that was called over on hearsay runs after all."""
    return model.tasks[status.task_id].hearsay and status.state in ALIVE


def _take_late_word(context: Context, status: TaskStatus) -> Context:
    """The first proof of death stands; a late word cannot raise the dead."""
    if status.over:
        return context.update(kills=without(context.model.kills, status.task_id))
    return context


def _answers_an_accept(context: Context, status: TaskStatus) -> bool:
    """Whether this is the master's no to an ACCEPT for a task that already runs.

    Nothing is accepted twice, but if it was, the no would not mean the task.
    """
    known = context.model.tasks.get(status.task_id)
    vouched_for = known is not None and known.state in (TaskState.STARTING, TaskState.RUNNING)
    return vouched_for and status.state in REFUSED and not status.uuid


def _note_reach(context: Context, status: TaskStatus) -> Context:
    """Since when nobody vouches for the task; from now on it is asked for, soon and then seldom."""
    known, mesos = context.model.out_of_reach, context.model.mesos
    abandoned = context.model.abandoned
    if not status.out_of_reach:
        known = without(known, status.task_id)
        return context.update(out_of_reach=known, abandoned=abandoned - {status.task_id})
    if status.state is TaskState.LOST:
        # Told once; who is asked afterwards only says that the task is unknown.
        context = context.update(abandoned=abandoned | {status.task_id})
    if status.task_id in known:
        return context
    first = context.model.settings.reconcile_first
    soon = evolve(mesos, reconcile_away_at=context.now + first, reconcile_away_wait=first * 2)
    return context.update(out_of_reach={**known, status.task_id: context.now}, mesos=soon)


def _take_stray(context: Context, status: TaskStatus) -> Context:
    """A task the record does not know: `plan_kills` sees to it while it runs, and it is forgotten
    when it is over.

    One that is out of reach may be so for ever.  Mesos says that it runs when its agent is back.
    """
    if status.over:
        return context.update(
            kills=without(context.model.kills, status.task_id),
            tasks=without(context.model.tasks, status.task_id),
            out_of_reach=without(context.model.out_of_reach, status.task_id),
        )
    if status.state in ALIVE:
        return context
    return context.update(kills=without(context.model.kills, status.task_id))


def _take_member_status(context: Context, member: Member, status: TaskStatus) -> Context:
    if status.uuid:  # its agent's or executor's own word, not the answer to a question
        context = context.update(terms=context.model.terms.explained())
    if status.dead:
        return take_end(_note_data(context, member, status), status)
    if status.over:
        return take_silence(_look_at_once(context, member), member)
    if status.state in ALIVE:
        record = context.model.record.without_end(status.task_id)
        context, member = context.update(record=record), record.owner(status.task_id) or member
    if status.state is TaskState.RUNNING:
        context = _look_at_once(_note_served(context, member), member)
    if status.state not in (TaskState.STARTING, TaskState.RUNNING):
        return context
    context, member = _only_one_runs(context, member, status)
    if member.data_gone and status.task_id not in context.model.down:
        # An executor reports nothing before it has taken over the data.
        context = note_turned_up(context) if status.uuid else context
        member = evolve(member, data_gone=False)
    if context.model.record.deferred_restore is not None:
        context = context.update_record(deferred_restore=None)
    said = said_with(status.data)
    # Mesos repeats our own KILL without its kill policy to an agent that was away.
    drained = DRAINING in said and status.task_id not in context.model.kills
    updated = evolve(
        advance(member, "started"),
        hostname=_machine(member, status),
        sandbox=said.get("sandbox", member.sandbox),
        etcd_version=cut_name(said.get("etcd_version", member.etcd_version)),
        leaving=BY_DRAIN if drained else member.leaving,
    )
    return context.update_member(updated)


def _note_served(context: Context, member: Member) -> Context:
    """Its executor saw it serve: it may have acknowledged writes, also if no probe ever finds it
    with a leader."""
    record = context.model.record
    if record.served or record.restore is not None or member.step is Step.REMOVING:
        return context
    return context.update_record(served=True)


def _only_one_runs(context: Context, member: Member, status: TaskStatus) -> tuple[Context, Member]:
    """An executor that has the member's data saw that nobody else uses it: a task of before that is
    out of sight is a stray, should it ever return."""
    last = member.tasks[-1]
    if status.task_id != last.id or len(member.tasks) == 1:
        return context, member
    before = [task.id for task in member.tasks[:-1]]
    member = evolve(member, tasks=(last,))
    model, mesos = context.model, context.model.mesos
    return context.update_member(member).update(
        tasks=without(model.tasks, *before),
        out_of_reach=without(model.out_of_reach, *before),
        abandoned=model.abandoned.difference(before),
        mesos=evolve(mesos, unaccounted=mesos.unaccounted.difference(before)),
    ), member


def _note_data(context: Context, member: Member, status: TaskStatus) -> Context:
    """Save what an executor's last update says about the data: whether it is gone, and the agent's
    work directory, which a rebuilt record lacks and a container with an image needs.

    A machine with another name may only have the address of the one that has the data, so it cannot
    prove that the data is gone.
    """
    said = said_with(status.data)
    same_machine = _machine(member, status) == member.hostname and not found_by_name_only(member)
    gone = found_no_data(status) and same_machine
    sandbox = with_work_dir(member.sandbox, said.get("sandbox", ""))
    if gone:
        context = note_missed(context, member)
    elif status.state is TaskState.KILLED or status.task_id != member.tasks[-1].id:
        gone = member.data_gone  # this is not the result of another look
    return context.update_member(evolve(member, sandbox=sandbox, data_gone=gone))


def _machine(member: Member, status: TaskStatus) -> str:
    """What the machine was called on which that task of `member` was launched."""
    given = next(task.given for task in member.tasks if task.id == status.task_id)
    return given.get(MACHINE, member.hostname)


def take_silence(context: Context, member: Member) -> Context:
    """Tasks that the master calls over, and nobody saw end, count as dead once `member` has
    answered nothing for a while: they may be cut off from the master alone."""
    model = context.model
    quiet = silent_for(model, member, context.now) > model.settings.probe_patience
    if not quiet or serves_others(member, assess(model, context.now)):
        return context
    for task in member.tasks:
        status = model.tasks.get(task.id)
        if status is not None and status.over and not status.dead:
            context = take_end(context, evolve(status, confirmed=True))
    return context


def take_end(context: Context, status: TaskStatus) -> Context:
    """What proves the end of a member's task is recorded: nobody may say it a second time."""
    model = context.model
    # Nothing more is to be heard of it, and the master may know nothing.
    unaccounted = model.mesos.unaccounted - {status.task_id}
    ended = context.update(
        mesos=evolve(model.mesos, unaccounted=unaccounted),
        tasks={**model.tasks, status.task_id: status},
        record=model.record.with_end(status.task_id, status.state.value),
        counters=evolve(model.counters, failed=model.counters.failed + 1),
        kills=without(model.kills, status.task_id),
        out_of_reach=without(model.out_of_reach, status.task_id),
    )
    after = ended.model
    if not quorum_impossible(configurations(after.record), dead_names(after), frozenset()):
        return ended
    # What was committed while there was a quorum says nothing of what may come together again.
    return ended.update(progress=evolve(after.progress, lost_at=context.now))


def _ask_for_last_words(context: Context, member: Member, status: TaskStatus) -> Context:
    """Its executor never said anything to Mesos, which so does not know why it ended."""
    framework = context.model.record.framework_id
    return context.emit(c.ReadLastWords(member=member.name, status=status, framework_id=framework))


def take_last_words(context: Context) -> Context:
    """Keep what an executor wrote last with the end of its task."""
    event = event_of(context, e.LastWordsRead)
    if not event.text:
        return context
    return explain_end(context, event.member, event.status, f"its stderr ends with: {event.text}")


def explain_end(context: Context, member: str, status: TaskStatus, words: str) -> Context:
    """Have all that is said of this end of a task of `member` go on with `words`."""
    model, explained = context.model, evolve(status, last_words=words)
    if model.tasks.get(status.task_id) == status:
        context = context.update(tasks={**model.tasks, status.task_id: explained})
    before, after = of_an_end(member, status), of_an_end(member, explained)

    def with_words(failure: tuple[Reason, ...]) -> tuple[Reason, ...]:
        return tuple(after if reason == before else reason for reason in failure)

    attempts = evolve(model.attempts, last_failure=with_words(model.attempts.last_failure))
    context = context.update_bootstrap(last_failure=with_words(model.bootstrap.last_failure))
    return context.update(attempts=attempts)


def _look_at_once(context: Context, member: Member) -> Context:
    """Probe `member` now instead of at the next interval."""
    view = evolve(context.model.view(member.name), probe_at=context.now)
    return context.update(views={**context.model.views, member.name: view})


# What executors report of themselves, in answer to orders.

"""Restarts etcd with a short raft log before large values fill its memory.

etcd limits its log by the number of entries, whatever their size, and cannot change that number
while it runs.  A log that is safe for the largest values lasts only seconds, so every restarted
member would be sent the whole database.  etcd therefore starts with a long log, and the executor
watches its size.  A restart frees the memory, because etcd loads only the entries after its last
snapshot.  The log then stays short until the task ends, so the restart is never repeated.

All members hold the same log, so they take turns.  They do not ask the scheduler, which may be
down, because the memory can fill within seconds.
"""

from attrs import evolve

from etcdmesos.etcd.disk_budget import LOG_FILE_BYTES
from etcdmesos.executor.commands import MeasureLog
from etcdmesos.executor.events import LogMeasured
from etcdmesos.executor.model import Context, LogGrowth, Model, Process
from etcdmesos.executor.plans import (
    CATCH_UP_ENTRIES,
    RAFT_LOG_MEMORY_SHARE,
    log_may_outgrow_memory,
    plan_stop,
    snapshot_count,
)
from etcdmesos.statemachine.context import event_of

MEASURE_INTERVAL = 0.5
TURN_SECONDS = 1.5
"""The time between two members' turns, in which the second notices that the first has stopped."""

RESTART_SHARE = 0.25
"""A member whose log takes this share of the memory restarts in its turn."""
FOLLOWER_LIMIT_SHARE = 0.45
"""At this share, a follower stops waiting for its turn.  The leader's limit is higher, and its log
stops growing while it has no quorum, so the members do not all stop together."""


def plan_log_memory(context: Context) -> Context:
    """Measure a long log regularly, and stop etcd once it must restart with a short one."""
    model = context.model
    etcd = model.etcd
    spec = model.spec
    assert spec is not None
    if etcd.process is not Process.ALIVE:
        return context
    if etcd.run == model.last_run_with_long_log:
        context = plan_stop(context)  # the exit is followed by a restart, as after a crash
    elif model.last_run_with_long_log:
        return context
    if not log_may_outgrow_memory(spec, model.memory, model.etcd_version):
        return context
    waits_for_turn = _memory_share(model) >= RESTART_SHARE and not model.last_run_with_long_log
    measure = MeasureLog(
        run=etcd.run,
        data_directory=model.data_directory,
        peer_url=spec.peer_url if waits_for_turn else "",
    )
    return context.ask(measure, every=MEASURE_INTERVAL)


def handle_log_measured(context: Context) -> Context:
    """Record the log's growth, and decide whether etcd must restart now."""
    event = event_of(context, LogMeasured)
    etcd = context.model.etcd
    if event.run != etcd.run or etcd.process is not Process.ALIVE:
        return context
    growth = _updated_growth(context.model, event, context.now)
    context = context.update(log_growth=growth)
    model = context.model
    assert model.spec is not None
    share = _memory_share(model)
    is_leader = growth.leader == model.member_id
    if share >= (RAFT_LOG_MEMORY_SHARE if is_leader else FOLLOWER_LIMIT_SHARE):
        return _restart(context, grace=0.0)
    if share < RESTART_SHARE or growth.spare_since is None or model.last_run_with_long_log:
        return context
    # The leader is last, so that the others can catch up from its long log.
    earlier = [
        voter
        for voter in event.voters
        if voter != growth.leader and (is_leader or voter < model.member_id)
    ]
    if context.now < growth.spare_since + TURN_SECONDS * len(earlier):
        return context
    return _restart(context, grace=model.spec.grace_seconds)


def _updated_growth(model: Model, event: LogMeasured, now: float) -> LogGrowth:
    """Add the new files of the write-ahead log, and forget those that have left etcd's memory."""
    growth = model.log_growth
    newest = max(event.first_indexes, default=0)
    if growth.run != event.run:
        return LogGrowth(run=event.run, newest_file=newest)
    health = model.etcd.health
    disk = model.task.disk_bytes if model.task else 0
    last_index = max(newest, health.applied_index if health else 0)
    oldest_in_memory = last_index - CATCH_UP_ENTRIES - snapshot_count(model.memory, disk)
    added = (index for index in event.first_indexes if index > growth.newest_file)
    serving = [voter for voter in event.statuses if voter.is_serving_voter]
    # Fewer than three voters have no quorum without this member.
    is_spare = len(serving) == len(event.voters) >= 3
    spare_since = now if growth.spare_since is None else growth.spare_since
    return evolve(
        growth,
        newest_file=max(newest, growth.newest_file),
        file_ends=tuple(end for end in (*growth.file_ends, *added) if end > oldest_in_memory),
        leader=serving[0].leader if serving else growth.leader,
        spare_since=spare_since if is_spare else None,
    )


def _memory_share(model: Model) -> float:
    """Return the share of the memory that the log has taken since etcd started, within one file."""
    return len(model.log_growth.file_ends) * LOG_FILE_BYTES / model.memory


def _restart(context: Context, grace: float) -> Context:
    """Have etcd stopped within `grace` seconds, and started with a short log."""
    share = _memory_share(context.model)
    return context.update(
        last_run_with_long_log=context.model.etcd.run,
        kill_at=context.now + grace,
        log_message=f"restarting etcd with a short raft log: it takes {share:.0%} of the memory",
    )

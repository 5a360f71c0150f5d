"""What the executor does when etcd exits although it was not asked to.

An executor that holds data keeps its task, because Mesos deletes the sandbox of a finished task:
within a minute if the disk is nearly full.  It reports why etcd is down, and only the scheduler
releases the data.

- After a crash, etcd is restarted with a capped backoff, for as long as it takes.
- Only etcd itself can say that the member was removed.  Peers are not asked: one that is replaying
  its log does not list the newer members yet.
- A removed member is not restarted, nor is one whose log is gone.
- An executor without data fails its task after a few restarts, so the scheduler can try elsewhere.
"""

from etcdmesos.etcd.errors import is_damage_error, last_error_in_log
from etcdmesos.executor.events import CommandFailed, EtcdExited
from etcdmesos.executor.model import Context, Crashes, Outage, Process
from etcdmesos.executor.settings import (
    CRASH_RESET_SECONDS,
    RESTART_PAUSE_FIRST,
    RESTART_PAUSE_MAX,
    RESTART_PAUSE_MAX_ON_FULL_DISK,
    RESTARTS_MAX,
    RESTARTS_MAX_ON_DAMAGE,
)
from etcdmesos.protocol.member_spec import Down
from etcdmesos.statemachine.asking import exponential_backoff
from etcdmesos.statemachine.context import event_of

MEMBER_REMOVED_MESSAGE = "the member has been permanently removed from the cluster"
"""The message of etcd 3.4 and 3.5.  A member logs it only about its own removal."""
_NO_SPACE_ERRORS = ("no space left on device", "disk quota exceeded")
DATA_GONE_MESSAGE = "the member's data is gone"


def holds_data(context: Context) -> bool:
    """Return whether the sandbox has data, in the data directory or in files left by a reseed."""
    model = context.model
    event = context.event
    in_data_directory = event.data_kept if isinstance(event, EtcdExited) else model.had_data
    has_files_from_reseed = bool(model.reseed.kept)
    return in_data_directory or has_files_from_reseed


def count_crash(context: Context) -> Crashes:
    """Count the crash that this event reports, and compute when to restart etcd.

    Earlier crashes are forgotten if etcd had been serving for a while.
    """
    serving_since = context.model.etcd.serving_since
    earlier = context.model.crashes
    if serving_since is not None and context.now - serving_since >= CRASH_RESET_SECONDS:
        earlier = Crashes()
    count = earlier.count + 1
    disk_full = _crashed_on_full_disk(context)
    max_pause = RESTART_PAUSE_MAX_ON_FULL_DISK if disk_full else RESTART_PAUSE_MAX
    return Crashes(
        count=count,
        on_full_disk=earlier.on_full_disk + int(disk_full),
        restart_at=context.now + exponential_backoff(RESTART_PAUSE_FIRST, max_pause, count),
    )


def schedule_restart(context: Context) -> Context:
    """Schedule a restart after a pause that grows with every crash.

    A full disk is reported to the scheduler as an outage at once.  Any other crash becomes an
    outage only after several restarts have failed.
    """
    crashes = count_crash(context)
    description = describe_crash(context)
    restarts_max = RESTARTS_MAX_ON_DAMAGE if is_damage_error(description) else RESTARTS_MAX
    outage = None
    if _crashed_on_full_disk(context):
        outage = Outage(down=Down.DISK_FULL, reason=f"the disk is full: {description}")
    elif crashes.count - crashes.on_full_disk > restarts_max:
        reason = f"{description}; {crashes.count - 1} restarts have failed"
        outage = Outage(down=Down.CRASHING, reason=reason)
    pause = crashes.restart_at - context.now
    cause = outage.reason if outage else description
    return mark_etcd_exited(context).update(
        crashes=crashes,
        outage=outage,
        had_data=context.model.had_data or holds_data(context),
        log_message=f"{cause}; restart {crashes.count} after a pause of {pause:.3g} s",
    )


def retire_removed_member(context: Context) -> Context:
    """Keep etcd down permanently, because a removed member can never rejoin its cluster."""
    return _keep_down_permanently(context, Down.REMOVED, "the member was removed from its cluster")


def retire_member_without_data(context: Context) -> Context:
    """Keep etcd down permanently, because its write-ahead log is gone.

    A member that started without its log would have forgotten its raft votes, and could vote twice
    in one term.
    """
    return _keep_down_permanently(context, Down.DATA_GONE, DATA_GONE_MESSAGE)


def _keep_down_permanently(context: Context, down: Down, reason: str) -> Context:
    """Record that etcd has exited, and why it must never be restarted."""
    return mark_etcd_exited(context).update(
        outage=Outage(down=down, reason=reason), log_message=reason
    )


def _crashed_on_full_disk(context: Context) -> bool:
    """Return whether a full disk caused the crash that this event reports.

    etcd's log may be on the full disk, too, so the error message alone is not enough to tell.
    """
    event = context.event
    if isinstance(event, EtcdExited) and event.disk_full:
        return True
    description = describe_crash(context).lower()
    return any(error in description for error in _NO_SPACE_ERRORS)


def describe_crash(context: Context) -> str:
    """Describe the exit or the failed start that this event reports."""
    if isinstance(context.event, EtcdExited):
        return f"etcd {describe_exit(context.event.wait_status, context.event.log_tail)}"
    return f"etcd could not be started: {event_of(context, CommandFailed).reason}"


def describe_exit(wait_status: int, log: str = "") -> str:
    """Describe an exit status.  For a failure, add the last error in etcd's log."""
    if wait_status < 0:
        return f"was killed by signal {-wait_status}"
    error = last_error_in_log(log) if wait_status else ""
    return f"exited with status {wait_status}" + (f" ({error})" if error else "")


def mark_etcd_exited(context: Context) -> Context:
    """Record that etcd is not running, and forget the status of its last process."""
    return context.with_etcd(
        process=Process.NONE,
        last_reaped_run=context.model.etcd.run,
        pid=0,
        last_signal=0,
        stopping=False,
        health=None,
        serving_since=None,
        not_serving_since=None,
    )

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

from __future__ import annotations

from etcdmesos.etcd.errors import last_words
from etcdmesos.executor.events import CommandFailed, EtcdExited
from etcdmesos.executor.model import Context, Crashes, Outage, Process
from etcdmesos.executor.settings import (
    RESTART_PAUSE_FIRST,
    RESTART_PAUSE_MAX,
    RESTART_PAUSE_MAX_ON_FULL_DISK,
    RESTARTS_MAX,
    SERVED_WELL,
)
from etcdmesos.protocol.member_spec import Down
from etcdmesos.statemachine.asking import doubling
from etcdmesos.statemachine.context import event_of

REMOVED = "the member has been permanently removed from the cluster"
"""The message of etcd 3.4 and 3.5.  A member logs it only about its own removal."""
_NO_SPACE = ("no space left on device", "disk quota exceeded")
DATA_GONE = "the member's data is gone"


def holds_data(context: Context) -> bool:
    """Whether the sandbox has a copy: in the data directory, or left by a reseed."""
    model, event = context.model, context.event
    in_place = event.data_kept if isinstance(event, EtcdExited) else model.had_data
    return in_place or bool(model.reseed.kept)


def crashes_now(context: Context) -> Crashes:
    """The crashes since etcd last served well, including the one that this event reports."""
    since, before = context.model.etcd.serving_since, context.model.crashes
    if since is not None and context.now - since >= SERVED_WELL:
        before = Crashes()
    count, full = before.count + 1, _lacked_space(context)
    longest = RESTART_PAUSE_MAX_ON_FULL_DISK if full else RESTART_PAUSE_MAX
    return Crashes(
        count=count,
        on_full_disk=before.on_full_disk + full,
        restart_at=context.now + doubling(RESTART_PAUSE_FIRST, longest, count),
    )


def schedule_restart(context: Context) -> Context:
    """Restart etcd after a pause that grows with every crash."""
    crashes, crash, outage = crashes_now(context), crash_of(context), None
    if _lacked_space(context):
        outage = Outage(down=Down.DISK_FULL, reason=f"the disk is full: {crash}")
    elif crashes.count - crashes.on_full_disk > RESTARTS_MAX:
        reason = f"{crash}; {crashes.count - 1} restarts have failed"
        outage = Outage(down=Down.CRASHING, reason=reason)
    pause = crashes.restart_at - context.now
    return no_process(context).update(
        crashes=crashes,
        outage=outage,
        had_data=context.model.had_data or holds_data(context),
        remark=f"{outage.reason if outage else crash}; restart {crashes.count} in {pause:.3g} s",
    )


def note_removed(context: Context) -> Context:
    """A removed member never comes back."""
    return _never_again(context, Down.REMOVED, "the member was removed from its cluster")


def note_data_gone(context: Context) -> Context:
    """Without its log, the member would have forgotten its votes."""
    return _never_again(context, Down.DATA_GONE, DATA_GONE)


def _never_again(context: Context, down: Down, reason: str) -> Context:
    return no_process(context).update(outage=Outage(down=down, reason=reason), remark=reason)


def _lacked_space(context: Context) -> bool:
    """etcd's log may be on the full disk, too, so the log alone is not enough to tell."""
    event = context.event
    full = isinstance(event, EtcdExited) and event.disk_full
    return full or any(words in crash_of(context).lower() for words in _NO_SPACE)


def crash_of(context: Context) -> str:
    """The crash that this event reports, in words."""
    if isinstance(context.event, EtcdExited):
        return f"etcd {how_it_ended(context.event.wait_status, context.event.log_tail)}"
    return f"etcd could not be started: {event_of(context, CommandFailed).reason}"


def how_it_ended(wait_status: int, log: str = "") -> str:
    """Describe an exit status.  For a failure, add the last error in etcd's log."""
    if wait_status < 0:
        return f"was killed by signal {-wait_status}"
    said = last_words(log) if wait_status else ""
    return f"exited with status {wait_status}" + (f" ({said})" if said else "")


def no_process(context: Context) -> Context:
    """Note that etcd is not running."""
    return context.with_etcd(
        process=Process.NONE,
        reaped=context.model.etcd.run,
        pid=0,
        signalled=0,
        stopping=False,
        health=None,
        serving_since=None,
        unwell_since=None,
    )

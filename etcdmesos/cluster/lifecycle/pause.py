"""These chart actions end a pause.  `requests/pause.py` handles the operator's requests."""

from etcdmesos.cluster.state.model import Context


def end_pause(context: Context) -> Context:
    """End the operator's pause of the scheduler.

    Members that failed during the pause get their full timeout before they are replaced.
    """
    return context.update_record(pause=None).update_member_views(disconnected_since=None)


def set_pause_timer(context: Context) -> Context:
    """Set a timer for the end of the pause, if it has a time limit."""
    pause = context.model.record.pause
    if pause is None or not pause.until:
        return context
    # `pause.until` is Unix time, but timers use the scheduler's own clock.
    return context.wake_by(pause.until - context.model.settings.wall_clock)

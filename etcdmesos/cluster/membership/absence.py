"""These functions set the timers after which a member that does not serve is replaced."""

from etcdmesos.cluster.state.model import Context


def reset_absence_timer(context: Context, name: str) -> Context:
    """Reset the timer after which the disconnected member `name` would be replaced."""
    return context.update_member_view(name, disconnected_since=None)


def start_join_timer(context: Context, name: str) -> Context:
    """Start the timer of the learner `name`.  Only the latest learner has one."""
    context = context.update_member_views(joining_since=None)
    return context.update_member_view(name, joining_since=context.now)

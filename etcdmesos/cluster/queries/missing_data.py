"""These queries say when to look again for data that an executor did not find.

"Not found" holds for one look, because an agent may start before its disk is mounted.  To look, the
scheduler launches a task on the data.  That task exits at once if the data is still missing.
"""

from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.observations import DataSearch, SandboxCheck
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol.member_spec import parse_update_data

SEARCH_VALID_SECONDS = 10.0
"""An irreversible step may rely on a search for this long."""
MIN_SEARCH_GAP_SECONDS = 30.0
"""Routine searches are at least this far apart, because each fills a sandbox with programs."""


def found_no_data(status: TaskStatus) -> bool:
    """Return whether the task exited because its executor had no data that etcd can use."""
    return parse_update_data(status.data).get("ended") == "for good"


def data_search_of(model: Model, member: Member) -> DataSearch:
    """Return when the member's agent was last checked for its missing data, and when to retry.

    The first check is due shortly after this scheduler has subscribed to the master.
    """
    since = model.mesos.subscribed_at
    return model.member_view(member.name).data_search or DataSearch(
        since=since, due_at=since + MIN_SEARCH_GAP_SECONDS
    )


def is_searching_for_data(model: Model, member: Member) -> bool:
    """Return whether a task is searching for the member's missing data, and has yet to report."""
    if not (member.data_gone and member.tasks) or member.tasks[-1].final_state:
        return False
    status = model.tasks.get(member.tasks[-1].id)
    return status is None or status.state is TaskState.STAGING


def just_found_no_data(model: Model, member: Member, now: float) -> bool:
    """Return whether the member's last task has just exited because it found no data."""
    recent = now < data_search_of(model, member).missed_at + SEARCH_VALID_SECONDS
    return member.data_gone and recent and bool(member.tasks[-1].final_state)


def sandbox_check_of(model: Model, member: Member) -> SandboxCheck | None:
    """Return the request to list the sandbox of the member's exited task, or None if not sent."""
    return model.last_task_view(member).sandbox_check


def sandbox_shows_data(model: Model, member: Member) -> bool:
    """Return whether the agent has listed data in the sandbox of a task of `member`."""
    checks = (model.task_view(task.id).sandbox_check for task in member.tasks)
    return any(check is not None and check.found for check in checks)


def lost_data_while_others_serve(model: Model, member: Member, now: float) -> bool:
    """Return whether the member's data was just found missing, and a quorum has committed since.

    When a majority dies at once, Mesos reports the exits one by one.  Requiring a later commit
    keeps the first report from starting a removal in a cluster that has already lost its quorum.
    """
    check = sandbox_check_of(model, member)
    committed_at = model.write_probe.committed_at
    if check is None or check.missed_at is None or committed_at is None:
        return False
    return committed_at >= check.missed_at and now < check.asked_at + SEARCH_VALID_SECONDS

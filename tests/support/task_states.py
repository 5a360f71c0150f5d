"""What each task state of Mesos means when the master lists a task in it."""

from typing import NamedTuple


class Meaning(NamedTuple):
    may_run: bool
    """Whether it counts among a framework's current tasks in `/state`."""
    blocks_machine: bool
    """Whether it counts in `/tasks`, which includes completed tasks, on a connected agent."""
    exit_is_proven: bool = False
    has_sandbox: bool = True


STATES = {
    "TASK_STAGING": Meaning(True, True),
    "TASK_STARTING": Meaning(True, True),
    "TASK_RUNNING": Meaning(True, True),
    "TASK_KILLING": Meaning(True, True),
    "TASK_UNREACHABLE": Meaning(True, True),
    "TASK_UNKNOWN": Meaning(True, True),
    "TASK_LOST": Meaning(True, False),
    "TASK_GONE": Meaning(False, False),
    "TASK_GONE_BY_OPERATOR": Meaning(False, False),
    "TASK_FINISHED": Meaning(False, False, exit_is_proven=True),
    "TASK_FAILED": Meaning(False, False, exit_is_proven=True),
    "TASK_KILLED": Meaning(False, False, exit_is_proven=True),
    "TASK_ERROR": Meaning(False, False, exit_is_proven=True, has_sandbox=False),
    "TASK_DROPPED": Meaning(False, False, exit_is_proven=True, has_sandbox=False),
}

"""What the scheduler knows of agents' registrations, and of the operations that it has sent."""

from attrs import frozen

from etcdmesos.mesos.machines import ListedAgent
from etcdmesos.mesos.operations import REFUSED, UNKNOWN, OperationStatus


@frozen(kw_only=True)
class AgentView:
    """A connected agent, as the master listed it at `read_at`."""

    listed: ListedAgent
    read_at: float
    settled_at: float
    """From this time on, the agent has stopped repeating its registration."""


@frozen(kw_only=True)
class OpenOperation:
    """A RESERVE, CREATE, DESTROY or UNRESERVE on which master and agent may not agree yet."""

    id: str
    agent_id: str
    hostname: str
    reregistered_at: float
    """The agent's last registration before the operation was sent, or was found `forgotten`."""
    applied: bool = False
    forgotten: bool = False
    """Whether the master lists the agent's resources as if it had not applied the operation."""

    def is_undone_by(self, status: OperationStatus) -> bool:
        """Return whether `status` says that the operation has no effect.  The first result wins."""
        return status.id == self.id and status.state in (*REFUSED, *UNKNOWN) and not self.applied

"""The executor's settings, and its timeouts and retry limits.  Times are in seconds."""

from attrs import frozen

from etcdmesos.protocol.orders import Tool

PROBE_INTERVAL = 30.0


@frozen(kw_only=True)
class Settings:
    """The settings that come from the agent's environment variables and from the flags."""

    identity: str
    """Identifies this executor uniquely, by its framework, executor and container ids."""
    sandbox: str
    """The sandbox's path on the agent's host, where an operator finds the data."""
    volume_content: str = ""
    """The `VolumeContent` at the start, or "" without a persistent volume."""
    checkpoint: bool = False
    """Whether a restarted agent expects this executor to be still running."""
    recovery_timeout: float = 900.0
    """How long to wait for a checkpointing agent that has sent no task or has forgotten this
    executor."""
    backoff_max: float = 2.0
    """A restarted agent kills an executor that does not subscribe again within this time."""
    shutdown_grace: float = 5.0
    """How long after SHUTDOWN the agent kills the executor and its child processes."""
    serve_when_drained: bool = False
    """Whether the member keeps serving after DRAIN_AGENT until the scheduler has replaced it."""
    stops_earlier_task: bool = False
    """Whether to stop an earlier task's executor that still runs on the member's data."""
    tool: Tool | None = None
    """The program that restores snapshots.  It is downloaded once the member serves."""
    lost_cluster_id: str = ""
    """The cluster that this member replaces, if it was launched to restore a backup."""
    probe_interval: float = PROBE_INTERVAL
    """The time between probes of an etcd that serves.  It can be long: an exit is noticed without a
    probe, and the scheduler monitors the member's health."""

    @property
    def max_stop_seconds(self) -> float:
        """Return how long etcd may take to stop when the executor is shut down.

        The agent kills the executor after `shutdown_grace`.  A fifth of that, at most 2 s, is
        reserved for reporting etcd's exit.
        """
        return self.shutdown_grace - min(2.0, 0.2 * self.shutdown_grace)


FIRST_SUBSCRIBE_TIMEOUT = 60.0
"""How long to try the first subscription if the agent does not checkpoint."""

BACKOFF_FIRST = 0.1
"""The longest pause after the first failed attempt to subscribe.  It doubles with each failure."""

UPDATE_RESEND_SECONDS = 10.0
"""When to resend an update that the agent accepted but did not acknowledge.  The agent ignores
duplicates."""

UPDATE_RETRY_SECONDS = 1.0
"""The pause after an update failed to reach the agent although the executor is subscribed."""

FINAL_UPDATE_TIMEOUT = 5.0
"""How long to wait for the acknowledgement of the final status update before exiting anyway."""

TOOL_FETCH_DELAY = 5.0
"""How long a member serves before it downloads the restore tool.  Others may still be starting."""

TOOL_RETRY_SECONDS = 60.0
"""The pause after a failed download of the restore tool."""

PEER_WAIT_SECONDS = 0.5
"""How long a member of a new cluster waits at most, for each member that is listed before it.  The
limits differ, so members still start one by one if the first is missing."""

STARTUP_PROBE_INTERVALS = ((1.0, 0.02), (5.0, 0.05), (30.0, 0.25))
"""Pairs of (maximum age of the process, pause between probes) for an etcd that does not serve.
Probes are frequent at first, because other members wait for TASK_RUNNING."""

NOT_SERVING_PROBE_INTERVAL = 1.0
LONG_OUTAGE_PROBE_INTERVAL = 5.0
LONG_OUTAGE_SECONDS = 60.0
"""After this long without serving, a delay of a few seconds hardly matters, so probes slow down."""

UNHEALTHY_AFTER_SECONDS = 5.0
"""A running member is reported as unhealthy after this long without being a serving voter."""

RESTART_PAUSE_FIRST = 1.0
RESTART_PAUSE_MAX = 30.0
RESTART_PAUSE_MAX_ON_FULL_DISK = 5.0
"""This is shorter, so that the member serves again soon after space was freed."""

RESTARTS_MAX_ON_DAMAGE = 2
"""This replaces RESTARTS_MAX if etcd says that its data is damaged."""
RESTARTS_MAX = 5
"""After this many restarts without serving for CRASH_RESET_SECONDS, etcd counts as crashing.  An
executor without data then fails its task.  One with data reports it, and continues to retry."""

STABLE_UPTIME_SECONDS = 10.0
"""An etcd that has run for this long no longer counts as down, even if it does not answer: without
a quorum, etcd before 3.6 does not open its client port."""

CRASH_RESET_SECONDS = 60.0
"""After etcd has served for this long, its earlier crashes are forgotten."""

FAILED_SEEDS_KEPT = 2
"""How many failed seeds keep their data in the sandbox.  This never limits the original data."""

SPACE_CHECK_INTERVAL = 10.0
"""The time between checks of the disk usage while there are files that could be deleted.  Agents
check every 15 s."""

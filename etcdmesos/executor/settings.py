"""What an executor is told at its start, and how patient it is.  Times are in seconds."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.protocol.orders import Tool

PROBE_INTERVAL = 30.0


@frozen(kw_only=True)
class Settings:
    """From the agent's environment variables and the flags."""

    identity: str
    """Tells this executor from every other one: framework, executor, container."""
    sandbox: str
    """Its path on the agent's host, where an operator finds the data."""
    etcd_binary: str = "./etcd"
    checkpoint: bool = False
    """Whether the agent, when it comes back, expects us to be still there."""
    recovery_timeout: float = 900.0
    """How long to wait, with checkpoint, for an agent that has given us no task or has forgotten
    this executor."""
    backoff_max: float = 2.0
    """How soon an agent that was restarted wants us subscribed again, or it kills us."""
    shutdown_grace: float = 5.0
    """How long after SHUTDOWN the agent kills us and all we started."""
    serve_when_drained: bool = False
    """Whether DRAIN_AGENT ends nothing: the scheduler replaces the member first."""
    tool: Tool | None = None
    """What restores snapshots; fetched once the member serves."""
    probe_interval: float = PROBE_INTERVAL
    """Between two looks at an etcd that serves: its end is noticed without, and its health is the
    scheduler's to watch."""

    @property
    def stop_within(self) -> float:
        """The longest that stopping etcd may take, so that its end can still be reported."""
        return self.shutdown_grace - min(2.0, 0.2 * self.shutdown_grace)


FIRST_SUBSCRIBE_WITHIN = 60.0
"""How long to try to subscribe for the first time, where the agent expects nobody back."""

BACKOFF_FIRST = 0.1
"""The longest pause after the first failed attempt to subscribe; it doubles with each further
one."""

UPDATE_AGAIN_AFTER = 10.0
"""An update that the agent took but did not acknowledge is sent again (it takes it only once)."""

UPDATE_RETRY_AFTER = 1.0
"""The pause after an update did not reach the agent, though we are subscribed."""

REPORT_WITHIN = 5.0
"""How long to wait for the acknowledgement of the last word before leaving without it."""

TOOL_AFTER = 5.0
"""How long a member has served when its tool is fetched: until then others may be starting."""

TOOL_AGAIN = 60.0
"""The pause after the tool could not be fetched."""

BOOTSTRAP_WAIT = 0.5
"""How long a member of a new cluster waits at most, for each member that is listed before it.  The
limits differ, so members still start one by one if the first is missing."""

PROBE_PACES = ((1.0, 0.02), (5.0, 0.05), (30.0, 0.25))
"""(age of the process, pause between probes): quick at first, because others wait for RUNNING."""

PROBE_PACE_UNWELL = 1.0
PROBE_PACE_LONG_UNWELL = 5.0
LONG_UNWELL = 60.0
"""After so long without serving, seconds count less."""

UNHEALTHY_AFTER = 5.0
"""A running member is called unhealthy after not having been a serving voter for so long."""

RESTART_PAUSE_FIRST = 1.0
RESTART_PAUSE_MAX = 30.0
RESTART_PAUSE_MAX_ON_FULL_DISK = 5.0
"""Shorter, so that the member serves again soon after space was freed."""

RESTARTS_MAX = 5
"""After this many restarts without serving for SERVED_WELL, etcd counts as crashing.  An executor
without data then fails its task.  One with data reports it, and continues to retry."""

STAYS_UP = 10.0
"""An etcd that has run for this long no longer counts as down, even if it does not answer: without
a quorum, etcd before 3.6 does not open its client port."""

SERVED_WELL = 60.0
"""After serving for so long, earlier crashes are forgotten."""

FAILED_SEEDS_KEPT = 2
"""How many failed seeds' data stays in the sandbox; what was set aside for them always does."""

ROOM_LOOK_EVERY = 10.0
"""Between two looks at the container's disk while something is kept that may go; agents look every
15 s."""

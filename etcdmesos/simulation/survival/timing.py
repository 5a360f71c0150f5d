"""Derives from the settings how long a failure must last to do its worst."""

from attrs import evolve, frozen

from etcdmesos.cluster.queries.health import FRESH_INTERVALS
from etcdmesos.cluster.state.cluster_config import reseed_timeout
from etcdmesos.config.scheduler import SchedulerConfig, failover_timeout

OUTAGE_SECONDS = 420.0
"""The shortest length of a temporary failure."""
MARGIN_SECONDS = 180.0
"""A failure outlasts a timeout by this much, so that Mesos and the scheduler have time to act."""
AGENT_REREGISTER_SECONDS = 600.0
"""A restarted master waits this long before it declares a missing agent unreachable."""
SAFE_FAILOVER_SECONDS = 7 * 86400.0
"""The report assumes that somebody starts a scheduler within this time."""
MAX_TIMEOUT = 300.0
"""A longer timeout is simulated with this value, and the rest is added to the results."""
SKIP_AT = 200
"""That rest passes this many seconds after the failure, when everything waits for the timeout."""


@frozen
class Timing:
    """How to simulate one failure."""

    config: SchedulerConfig
    """The configuration, in which the timeout that matters may be shortened."""
    seconds: float = 0.0
    """The simulated length of the failure, or 0 if nothing repairs it."""
    skipped: float = 0.0
    """The seconds by which that timeout was shortened."""


def until_replaced(config: SchedulerConfig) -> Timing:
    """Time a permanent failure whose repair waits for -member-timeout."""
    short = evolve(config, member_timeout=min(config.member_timeout, MAX_TIMEOUT))
    return Timing(short, skipped=config.member_timeout - short.member_timeout)


def beyond_reseed(config: SchedulerConfig) -> Timing:
    """Time a failure that lasts until the scheduler could have reseeded."""
    short = evolve(config, reseed_timeout=min(config.reseed_timeout, MAX_TIMEOUT))
    # With slow probes, it takes longer to detect the failure.
    probes = (FRESH_INTERVALS + 1) * (config.probe_interval_seconds + config.probe_timeout_seconds)
    margin = max(MARGIN_SECONDS, MARGIN_SECONDS / 2 + probes)
    seconds = max(OUTAGE_SECONDS, reseed_timeout(short) + margin)
    return Timing(short, seconds, reseed_timeout(config) - reseed_timeout(short))


def beyond_reseed_after_boot(config: SchedulerConfig) -> Timing:
    """Time a power cut from which some machines return too late to prevent a reseed."""
    timing = beyond_reseed(config)
    return evolve(timing, seconds=OUTAGE_SECONDS + AGENT_REREGISTER_SECONDS + timing.seconds)


def beyond_failover(config: SchedulerConfig) -> Timing:
    """Time an absence of the schedulers that outlasts any failover timeout below a week."""
    if failover_timeout(config) >= SAFE_FAILOVER_SECONDS:
        return Timing(config, OUTAGE_SECONDS)
    short = evolve(
        config,
        failover_timeout_seconds=min(config.failover_timeout_seconds, MAX_TIMEOUT),
        zk_session_timeout_seconds=min(config.zk_session_timeout_seconds, MAX_TIMEOUT),
    )
    # Without ZooKeeper, a scheduler stays subscribed until its session has timed out.
    margin = max(MARGIN_SECONDS, 2 * short.zk_session_timeout_seconds)
    seconds = max(OUTAGE_SECONDS, failover_timeout(short) + margin)
    return Timing(short, seconds, failover_timeout(config) - failover_timeout(short))

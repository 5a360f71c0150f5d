"""Lists what a row's result depends on, although the configuration does not ensure it."""

from collections.abc import Iterator

from etcdmesos.cluster.state.cluster_config import TEN_YEARS, reseed_timeout
from etcdmesos.config.scheduler import SchedulerConfig, certificate_lifetime, failover_timeout
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.simulated.scheduler.configuration import record_is_in_zookeeper
from etcdmesos.simulation.survival.experiment import Effects
from etcdmesos.simulation.survival.failures import FAILURES
from etcdmesos.units import duration

_WITHOUT_SCHEDULER = ("schedulers", "zookeeper", "record")


def conditions(options: Options, failure: str, effects: Effects) -> Iterator[str]:
    """Yield the conditions without which `failure` would have worse than these `effects`."""
    if effects.all_data_lost:
        return
    yield from _data_conditions(options, failure, effects)
    yield from _placement_conditions(options, failure)
    if failure in _WITHOUT_SCHEDULER and not effects.seconds_until_members_back:
        yield from _absence_conditions(options.scheduler_config())
    if failure in ("partition", "power-cut") and not effects.max_seconds_of_lost_writes:
        yield "no operator starts a recovery before the majority has returned"
    if failure == "slow-member":
        yield f"clients wait {duration(FAILURES[failure].write_timeout)} for a slow write"


def _absence_conditions(config: SchedulerConfig) -> Iterator[str]:
    """Yield how soon a scheduler must be back."""
    if (timeout := failover_timeout(config)) < TEN_YEARS:
        left = duration(timeout)
        yield f"Mesos has a scheduler again within {left}; after that it kills all members"
    elif config.ca_cert_file:
        left = duration(certificate_lifetime(config) * 2 / 3)
        yield f"a scheduler returns within {left}; after that the members' certificates may expire"


def _data_conditions(options: Options, failure: str, effects: Effects) -> Iterator[str]:
    """Yield the conditions for the copies from which the cluster recovers."""
    config = options.scheduler_config()
    all_tasks_exit = (
        failure == "power-cut"
        or (failure == "member" and config.cluster_size == 1)
        or (failure in _WITHOUT_SCHEDULER and effects.seconds_until_members_back > 0)
    )
    if all_tasks_exit and not config.volume_size:
        yield "the dead tasks' sandboxes still exist (-volume-size removes this condition)"
    is_automatic = config.auto_reseed or config.restore_policy == "auto"
    if failure == "power-cut" and is_automatic and config.reseed_policy == "timeout":
        yield f"agents that return offer their data within {duration(reseed_timeout(config))}"
    if config.backup_url and effects.max_seconds_of_lost_writes and not effects.two_clusters:
        yield "the backup target survives, and was working until the failure"
        if config.backup_public_key and not config.backup_private_key_file:
            yield "an operator gives the scheduler a -backup-private-key-file"


def _placement_conditions(options: Options, failure: str) -> Iterator[str]:
    """Yield the conditions for where the members and the other services run."""
    config = options.scheduler_config()
    if failure in ("machine", "leader-machine") and not config.single_instance_per_slave:
        yield "the members are spread evenly over the agents"
    if failure == "zone" and options.zones > 1:
        yield "other zones have a majority of the Mesos masters and of ZooKeeper"
        if record_is_in_zookeeper(config):
            yield "a standby scheduler runs in another zone"
        yield "the members are spread over the zones as in a new cluster"

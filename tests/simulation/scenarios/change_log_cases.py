"""Change log scenarios that random schedules seldom produce.

Each takes the step functions under test (`cores`), and returns its world before the faults heal.
"""

from typing import Any

from etcdmesos.backups.moment import Moment
from etcdmesos.simulation.faults.change_log import HistoryCompacted, OperatorCloses
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.simulated.backups.storage import BACKUP_ENDPOINT, UNIX_START
from etcdmesos.simulation.sweep.operations import LOGGED, lose_all_but_one_that_lags, lose_data
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import healthy_cluster, phase, run_until

INTERVAL = LOGGED.change_log_interval


def cluster_with_change_log(cores: Cores | None = None, **options: Any) -> World:
    """Return a cluster that has a backup, and some change log segments after it."""
    defaults = {"backup_interval": 1800.0, "change_log_interval": INTERVAL, "write_pause": 1.0}
    defaults |= {"restore_automatic": True, "reseed_timeout": 40.0, "ping_timeout": 5.0}
    defaults |= {"reseed_policy": "timeout"}
    world = healthy_cluster(cores, **{"agents": 4, "cluster_size": 3} | defaults | options)
    world.run(30.0)
    return world


def the_leader_moves(cores: Cores | None = None) -> World:
    """The change log's watch continues on another member."""
    world = cluster_with_change_log(cores)
    world.operator.move_leader()
    world.run(20.0)
    return world


def data_is_fetched_for_every_second(cores: Cores | None = None) -> World:
    """The operator fetches the data as of every second, as if looking for the time of a mistake."""
    world = cluster_with_change_log(cores)
    for second in range(int(world.clock.now)):
        world.operator.fetch(Moment(time=UNIX_START + second))
    return world


def all_data_is_lost(cores: Cores | None = None) -> World:
    """The backup is older than most writes."""
    world = cluster_with_change_log(cores)
    lose_data(world, 3)
    world.run(60.0)
    return world


def the_survivor_lags(cores: Cores | None = None) -> World:
    """The cluster's last writes survive only in the change log."""
    world = cluster_with_change_log(cores)
    lose_all_but_one_that_lags(world)
    world.run(100.0)
    return world


def backups_follow_each_other(cores: Cores | None = None) -> World:
    """Segments are stored while each of three backups is taken."""
    world = cluster_with_change_log(cores)
    for _ in range(3):
        world.operator.back_up()
        world.run(15.0)
    return world


def the_history_is_compacted_meanwhile(cores: Cores | None = None) -> World:
    """The scheduler reaches no member for a while."""
    world = cluster_with_change_log(cores)
    world.inject(HistoryCompacted(pick=1, seconds=8.0))
    world.run(20.0)
    return world


def nothing_goes_wrong(cores: Cores | None = None) -> World:
    """The cluster is idle for several minutes."""
    world = cluster_with_change_log(cores, write_pause=1e6, probe_interval=5.0)
    world.run(200.0)
    return world


def the_target_is_away_at_a_reopening(cores: Cores | None = None) -> World:
    """Only the scheduler cannot reach the backup target, so the other site still sees the closed
    mark."""
    world = cluster_with_change_log(cores)
    world.inject(OperatorCloses(pick=0, seconds=30.0))
    run_until(world, lambda: phase(world) == "closed")
    world.run(20.0)
    world.network.cut(world.scheduler.host.name, BACKUP_ENDPOINT)
    world.run(60.0)
    return world


ALL = (
    the_leader_moves,
    data_is_fetched_for_every_second,
    all_data_is_lost,
    the_survivor_lags,
    backups_follow_each_other,
    the_history_is_compacted_meanwhile,
    nothing_goes_wrong,
    the_target_is_away_at_a_reopening,
)

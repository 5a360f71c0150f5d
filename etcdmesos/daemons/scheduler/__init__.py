"""The scheduler as a library.  docs/library/embedding.md shows how to use it."""

from etcdmesos.cluster.state.contender import Contender
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.daemons.scheduler.scheduler import Scheduler
from etcdmesos.daemons.scheduler.storage import Election

__all__ = ["Contender", "Election", "Scheduler", "SchedulerConfig"]

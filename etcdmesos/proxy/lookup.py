"""Turns a lookup of the cluster into an event, for the real proxy and the simulated one."""

from etcdmesos.locator.choice import NotFound
from etcdmesos.locator.finder import Finder
from etcdmesos.proxy.model import ClusterFound, ClusterNotFound


def look_up(finder: Finder, members_serve: bool | None = None) -> ClusterFound | ClusterNotFound:
    """Look up the cluster, and return the result as an event for the proxy's controller."""
    finder.members_serve = members_serve
    try:
        cluster = finder.find()
    except NotFound as error:
        return ClusterNotFound(
            why=str(error),
            outdated=error.outdated,
            connection_errors=error.connection_errors,
            advice=finder.advice,
            scheduler_failure=finder.scheduler_failure,
        )
    return ClusterFound(
        cluster=cluster, advice=finder.advice, scheduler_failure=finder.scheduler_failure
    )

"""These planted bugs are in the proxy's locator."""

from typing import Any

from attrs import evolve

from etcdmesos.locator.finder import Finder
from etcdmesos.simulation.options import Cores, real_cores
from tests.simulation.planted.registry import planted


@planted("others_are_unharmed")
def checks_only_the_cluster_name() -> Cores:
    """Plant a bug: the proxy skips the framework check, so it trusts another framework's scheduler
    that has taken its own scheduler's address."""

    class Buggy(Finder):
        def _check_framework(self, *_: Any, **__: Any) -> None:
            """Accept every framework."""

    return evolve(real_cores(), finder=Buggy)


@planted("a_proxy_serves_when_its_cluster_does")
def believes_a_scheduler_without_a_record() -> Cores:
    """Plant a bug: a new proxy trusts a scheduler that has lost its record and waits for
    `rebuild`, so it serves no client although the members run."""

    class Buggy(Finder):
        def _is_trusted(self, *_: Any, **__: Any) -> bool:
            """Trust every scheduler, which is the deliberate bug."""
            return True

    return evolve(real_cores(), finder=Buggy)


@planted("a_proxy_serves_when_its_cluster_does")
def follows_only_the_scheduler() -> Cores:
    """Plant a bug: a proxy that cannot reach the scheduler sticks to the first cluster that it
    found, instead of following a reseed or restore."""

    class Buggy(Finder):
        def _infer_current_cluster(self, *args: Any, **kwargs: Any) -> None:
            """Keep the first cluster that was found, which is the deliberate bug."""
            if self._members.last_found is None:
                super()._infer_current_cluster(*args, **kwargs)

    return evolve(real_cores(), finder=Buggy)

"""These planted bugs are in the proxy's locator."""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.locator.finder import Finder
from etcdmesos.simulation.options import Cores, real_cores
from etcdmesos.simulation.planted.registry import planted


@planted("a_proxy_serves_only_its_cluster")
def checks_only_the_cluster_name() -> Cores:
    """The proxy trusts another framework's scheduler that has taken its scheduler's address."""

    class Buggy(Finder):
        def _check_framework(self, *_: Any, **__: Any) -> None:
            """Accept every framework."""

    return evolve(real_cores(), finder=Buggy)


@planted("a_proxy_serves_when_its_cluster_does")
def believes_a_scheduler_without_a_record() -> Cores:
    """A new proxy serves no client while the scheduler waits for -rebuild-record."""

    class Buggy(Finder):
        def _believes(self, *_: Any, **__: Any) -> bool:
            return True

    return evolve(real_cores(), finder=Buggy)


@planted("a_proxy_serves_when_its_cluster_does")
def follows_only_the_scheduler() -> Cores:
    """A proxy that cannot reach the admin port waits for its first cluster forever."""

    class Buggy(Finder):
        def _infer_current_cluster(self, *args: Any, **kwargs: Any) -> None:
            if self._found is None:
                super()._infer_current_cluster(*args, **kwargs)

    return evolve(real_cores(), finder=Buggy)

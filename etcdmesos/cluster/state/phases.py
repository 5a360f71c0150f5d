"""Names the states of `statecharts/cluster.yaml`, and the sets of them that rules refer to."""

from typing import Literal

Phase = Literal[
    "recovering", "bootstrapping", "healthy", "degraded", "reconfiguring", "reseeding", "restoring",
    "paused", "closed", "lost", "uninstalling",
]  # fmt: skip

REPAIR_PHASES: tuple[Phase, ...] = ("healthy", "degraded", "reconfiguring")
"""In these phases the scheduler replaces failed members and watches the quorum."""
UNHEALTHY_PHASES: tuple[Phase, ...] = ("degraded", "reconfiguring")
"""The repair phases in which a member is missing or unhealthy, or is being added or removed."""
STARTING_PHASES: tuple[Phase, ...] = ("bootstrapping", "restoring")
"""The first members of a cluster are being launched."""
SEEDING_PHASES: tuple[Phase, ...] = ("reseeding", "restoring")
"""A new cluster starts from one member's data or a backup, so clients must not use the members."""

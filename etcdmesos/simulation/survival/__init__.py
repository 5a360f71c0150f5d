"""Reports what a scheduler's configuration survives.  See docs/guide/survival.md.

`failures` defines what breaks, and `timing` for how long.  `experiment` measures one failure with
the `clients`, and `conditions` says what the result depends on.  `advice` looks for better
settings, and `report` combines the runs.
"""

from etcdmesos.simulation.survival.experiment import DoesNotStart
from etcdmesos.simulation.survival.report import Row, survival_report

__all__ = ["DoesNotStart", "Row", "survival_report"]

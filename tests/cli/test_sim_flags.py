"""What the simulation refuses to begin."""

from __future__ import annotations

import pytest

from etcdmesos.cli import sim
from etcdmesos.errors import BadUsage


@pytest.mark.parametrize(
    ("flag", "says"),
    [
        ("-cluster-size=8", "-cluster-size=8: must be at most 7"),
        ("-jobs=20000", "-jobs=20000: must be at most 1000"),
        ("-seeds=0", "-seeds: must be more than 0"),
        ("-operation=reseed", "-operation requires -sweep"),
        ("-sweep -operation=x", "-operation: must be one of bootstrap"),
        ("-sweep -cluster-size=5", "-cluster-size cannot be used with -sweep"),
        ("-case=reseed", "is not a valid case"),
        ("-planted-bug=x", "unknown bug 'x'"),
    ],
)
def test_what_would_never_end_is_refused(flag: str, says: str) -> None:
    """In one line, and before any process is started."""
    with pytest.raises(BadUsage, match=says):
        sim.run(flag.split())

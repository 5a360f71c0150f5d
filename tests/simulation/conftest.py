"""Makes pytest explain failed assertions in the helper modules of the simulation's tests."""

import pytest

pytest.register_assert_rewrite("tests.simulation.scenarios")

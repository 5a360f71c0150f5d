"""Tests that every adapter must pass, as pytest classes for its author to subclass."""

import pytest

# By default, pytest shows the values in a failed assertion only for the files that it collects.
pytest.register_assert_rewrite(f"{__name__}.backup_target", f"{__name__}.record_store")

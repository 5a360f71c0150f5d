"""A program written against a release runs on every later version."""

import importlib
import json
import warnings
from enum import EnumType
from pathlib import Path

import pytest

from tests.released.surface import parameter_names, surface_of

RELEASED = {
    f"{release}-{module}": (module, names)
    for release in (
        "4a3379c",
        "87afa97",
        "31c2569",
        "8a2d5d6",
        "a09f743",
        "4fb5086",
        "6ce3272",
        "24f66cf",
    )
    for module, names in json.loads((Path(__file__).parent / f"{release}.json").read_text()).items()
}


@pytest.mark.parametrize(("module", "released"), RELEASED.values(), ids=RELEASED)
def test_every_released_module_name_and_parameter_still_exists(module, released):
    """Names and parameters are checked only in documented modules.

    For each name, "takes" lists its released parameters, and "has" its members with theirs.  `lost`
    returns the parameters that would break an old call.
    """
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        importlib.import_module("etcdmesos.chart")  # as programs that give old arguments do
        now = importlib.import_module(module)
        for name, was in released.items():
            if len(name) == 1:
                continue  # a type variable
            assert hasattr(now, name), f"{module}.{name} is gone"
            value = getattr(now, name)
            # An enumeration's parameters are Python's own, and depend on its version.
            takes = [] if isinstance(value, EnumType) else was.get("takes", [])
            assert not lost(takes, parameter_names(value)), f"{module}.{name} takes less"
            for member, took in was.get("has", {}).items():
                assert has(value, member), f"{module}.{name}.{member} is gone"
                if took is not None:
                    now_takes = parameter_names(getattr(value, member))
                    assert not lost(took, now_takes), f"{module}.{name}.{member} takes less"


def has(value, member):
    """Return whether a class has `member`.  A field without a default is not a class attribute."""
    return (
        hasattr(value, member)
        or member in getattr(value, "__annotations__", {})
        or member in {field.name for field in getattr(value, "__attrs_attrs__", ())}
    )


def lost(before, now):
    """Return the parameters that break old calls: removed ones, and new ones that are required."""
    # A chart passes the only argument of a condition or action by position, so its name may change.
    before = ["context" if name == "draft" and name + "=" not in now else name for name in before]
    names, known = {name.rstrip("=") for name in before}, {name.rstrip("=") for name in now}
    needed = {name for name in now if not name.endswith("=")}
    return (names - known - {"self", "cls"}) | (needed - names - {"self", "cls"})


def test_api_compatibility_check_detects_a_removed_parameter_or_a_new_required_one():
    """`lost` compares the old parameters with the new ones.

    A trailing "=" marks an optional one.
    """
    assert "Controller" in surface_of(importlib.import_module("etcdmesos.cluster.controller"))
    assert lost(["a", "b="], ["a"]) == {"b"}
    assert lost(["a"], ["a", "b"]) == {"b"}
    assert not lost(["a"], ["a", "b="])

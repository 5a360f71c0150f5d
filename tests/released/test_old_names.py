"""An old name resolves to the same object as the new name, with a deprecation warning."""

import importlib
import os
import subprocess
import sys
from pathlib import Path
from types import ModuleType

import pytest

from etcdmesos._compat import old_names, released_names
from etcdmesos.cluster.controller import Controller
from etcdmesos.executor import released_names as executor_names
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.step import TimerFired
from tests.cluster import make

ROOT = Path(__file__).resolve().parents[2]
CHART_FUNCTIONS = {
    **released_names.CHART_FUNCTIONS,
    "etcdmesos.executor.controller:Controller": executor_names.CHART_FUNCTIONS,
}


def old(module, name):
    return getattr(importlib.import_module(module), name)


@pytest.mark.parametrize(
    ("module", "name"), [(m, n) for m, names in released_names.NAMES.items() for n in names]
)
def test_every_old_name_warns_and_resolves_to_the_new_object(module, name):
    """NAMES maps an old name to "new" or "module:new".  `old` imports a name from a module."""
    home, _, new = released_names.NAMES[module][name].rpartition(":")
    with pytest.warns(DeprecationWarning, match=f"{module}.{name} was renamed to .*{new}"):
        found = old(module, name)
    assert found is old(home or module, new)


@pytest.mark.parametrize(
    ("place", "name"), [(p, n) for p, names in released_names.UNUSED.items() for n in names]
)
def test_every_retired_enum_member_warns_and_keeps_its_value(place, name):
    """Old programs still compare with these members.  UNUSED has their values by "module:enum"."""
    module, _, kind = place.partition(":")
    values = old(module, kind)
    with pytest.warns(DeprecationWarning, match=f"{place}.{name} is no longer used"):
        unused = getattr(values, name)
    assert unused not in tuple(values)
    assert unused.value == released_names.UNUSED[place][name]


@pytest.mark.parametrize("chart", CHART_FUNCTIONS)
def test_conditions_and_actions_can_still_be_overridden_by_their_old_names(chart):
    """CHART_FUNCTIONS maps each controller ("module:class") to its old and new function names."""
    controller = old(*chart.split(":"))()
    current = {*controller.chart.conditions, *controller.chart.actions}
    for name, new in CHART_FUNCTIONS[chart].items():
        assert new in current
        assert name not in current
    renamed = dict.fromkeys(CHART_FUNCTIONS[chart], lambda context: context)
    with pytest.warns(DeprecationWarning, match="was renamed to"):
        controller.variant(**renamed)


def test_an_action_that_is_overridden_by_its_old_name_is_really_replaced():
    """The original action sends the first step's commands.  Its replacement does nothing."""
    with pytest.warns(DeprecationWarning, match="keep_links was renamed to plan_connections"):
        idle = Controller().variant(keep_links=lambda context: context)
    model = idle.start(make.settings())
    assert Controller().step(model, TimerFired(), 0.0).commands
    assert not idle.step(model, TimerFired(), 0.0).commands


def test_a_statechart_file_that_uses_an_old_name_loads_with_a_deprecation_warning():
    text = (ROOT / "statecharts" / "cluster.yaml").read_text()
    definition = parse(text.replace("scheduler_not_ready", "links_lost"), "copy.yaml")
    with pytest.warns(DeprecationWarning, match="links_lost was renamed to scheduler_not_ready"):
        assert Controller(definition).chart.definition == Controller().chart.definition


def test_every_old_module_path_warns_and_imports_the_new_module():
    """This needs a new process, because a module is imported only once."""
    script = """
import importlib, warnings
from etcdmesos._compat import old_names, released_names
for module in released_names.MODULES:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        old = importlib.import_module(module)
    new = old_names.current_path(module)
    assert f"{module} was renamed to {new}" in [str(warning.message) for warning in caught], module
    assert old is importlib.import_module(new), module
"""
    subprocess.run([sys.executable, "-c", script], timeout=60, check=True)


def test_old_field_and_argument_names_work_with_a_warning(monkeypatch):
    module = ModuleType("etcdmesos.some")
    source = """
class Lift:
    def __init__(self, floor):
        self.floor = floor

def call(floor=1):
    return floor
"""
    exec(source, vars(module))  # noqa: S102 - defines a minimal module
    monkeypatch.setattr(released_names, "MEMBERS", {"etcdmesos.some:Lift": {"level": "floor"}})
    arguments = {"etcdmesos.some:Lift": {"level": "floor"}, "etcdmesos.some:call": {"to": "floor"}}
    monkeypatch.setattr(released_names, "ARGUMENTS", arguments)
    old_names.add_old_names(module)
    old_names.add_old_arguments(module)
    with pytest.warns(DeprecationWarning, match="argument level"):
        lift = module.Lift(level=3)
    with pytest.warns(DeprecationWarning, match="level was renamed to floor"):
        assert lift.level == 3
    with pytest.warns(DeprecationWarning, match="argument to"):
        assert module.call(to=4) == 4


def test_renamed_fields_of_the_record_work_without_an_import_by_an_old_path():
    script = """
from attrs import evolve
from etcdmesos.cluster.state.record import Rollout
rollout = evolve(Rollout(began=1, goal="", stopped="first", former={"mem": "1"}), stopped="second")
assert (rollout.stopped, rollout.stop_reason, rollout.former) == ("second", "second", {"mem": "1"})
"""
    subprocess.run([sys.executable, "-c", script], timeout=60, check=True)


def test_a_module_of_a_moved_package_is_the_same_object_under_both_paths(tmp_path):
    script = """
import sys, warnings
warnings.simplefilter("ignore")
from etcdmesos._compat import old_names, released_names
released_names.MODULES = {"etcdmesos.etc": "etcdmesos.etcd"}
import etcdmesos.etc.members as old
import etcdmesos.etcd.members as new
assert old is new and new.__spec__.name == "etcdmesos.etcd.members"
"""
    path = Path(tmp_path / "program.py")
    path.write_text(script)
    subprocess.run([sys.executable, str(path)], timeout=60, check=True)


IMPORT = "import etcdmesos.statemachine.chart"
CALLS = """
import traceback
from etcdmesos.statemachine.chart import Chart
from etcdmesos.statemachine.controller import react
try:
    Chart(None, {}, {})
except AttributeError:
    traceback.print_exc()
react(None, None)
"""


@pytest.mark.parametrize(("script", "missing"), [(IMPORT, "transitions"), (CALLS, "nothing")])
def test_tracebacks_have_no_frames_from_the_code_that_supports_deprecated_names(
    script, missing, tmp_path
):
    """IMPORT fails in a dependency, which a broken file shadows.

    CALLS fails in a chart and a step.
    """
    (tmp_path / f"{missing}.py").write_text("raise ValueError('planted')")
    environment = {**os.environ, "PYTHONPATH": f"{tmp_path}:{ROOT}"}
    command = [sys.executable, "-c", script]
    done = subprocess.run(command, env=environment, capture_output=True, text=True)
    assert done.returncode == 1
    assert "Traceback" in done.stderr
    assert "old_names" not in done.stderr
    assert "importlib" not in done.stderr

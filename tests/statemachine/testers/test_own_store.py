"""A controller with its own store may save types that RecordText does not support."""

from collections.abc import Sequence
from ipaddress import IPv4Address

import pytest
from attrs import field, frozen

from etcdmesos.statemachine.controller import Controller
from tests.statemachine.testers import bell
from tests.statemachine.testers.bell import Visitor

pytestmark = pytest.mark.filterwarnings("ignore::etcdmesos.simulation.trial.IdleRuns")

ADDRESS = IPv4Address("192.0.2.1")


@frozen(kw_only=True)
class Unsupported(bell.Bell):
    on_record = ("presses", "names", "door", "address", "handle")
    names: Sequence[str] = ("Ann",)
    door: tuple = ("north", 1)
    address: IPv4Address = ADDRESS
    handle: object = object()  # differs from its own copy


@frozen(kw_only=True)
class Declared(bell.Bell):
    """RecordText supports the type, but not this value."""

    on_record, custom_format = ("presses", "doors"), True
    doors: dict = field(factory=lambda: {"north": ADDRESS})


@pytest.mark.parametrize("model", [Unsupported, Declared])
def test_a_controller_with_a_custom_store_passes_every_test_tool(model, find_error):
    """Both models save values that the library's own format, RecordText, cannot store.

    `find_error` runs one of the three test tools, and returns "" if that finds no error.
    """

    def start(record, _now):
        return model(phase="quiet").resumed(record)

    functions = vars(bell) | {"Bell": model}
    controller = Controller(bell.controller.chart.definition, functions=functions)
    assert find_error(controller, start, Visitor, runs=5) == ""

"""Clients compare with the values of the API's enums, so no value may disappear."""

import json
from pathlib import Path

from etcdmesos.adapters.admin.openapi import document
from tests.cluster import make
from tests.released.api_enums import enums


def test_every_enum_value_of_the_release_still_exists():
    current = dict(enums(document(tuple(make.CONTROLLER.chart.definition.states))))
    released = json.loads(Path(__file__).with_name("enums-30e420d1.json").read_text())
    missing = [
        (path, value)
        for path, values in released.items()
        for value in values
        if value not in current.get(path, ())
    ]
    assert not missing

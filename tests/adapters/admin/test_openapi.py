"""The OpenAPI document of /v1 describes what its routes do.

That every field of /v1/status is in it, the scripts of `tests/cluster` hold.
"""

import pytest
import schemathesis
from hypothesis import given, settings
from schemathesis import GenerationMode

from tests.support.admin_stand import TOKEN, scheduler

STREAM = "/v1/watch"
"""Has no end; test_v1.py reads it."""


@pytest.fixture(scope="module")
def leader():
    with scheduler() as running:
        yield running


@pytest.mark.parametrize("mode", [GenerationMode.POSITIVE, GenerationMode.NEGATIVE])
def test_the_routes_do_what_the_document_says(leader, mode):
    """Each is asked what the document allows, and what it does not: it answers with a status and a
    body of those that are described, and never with an error of its own."""
    schema = schemathesis.openapi.from_url(f"http://{leader.address}/v1/openapi.json")
    for found in schema.get_all_operations():
        operation = found.ok()
        takes_nothing = not (operation.query or operation.body)
        if operation.path == STREAM or (takes_nothing and mode is GenerationMode.NEGATIVE):
            continue

        @settings(max_examples=8, derandomize=True, database=None, deadline=None)
        @given(case=operation.as_strategy(generation_mode=mode))
        def holds(case):
            case.call_and_validate(headers={"Authorization": f"Bearer {TOKEN}"})

        holds()

"""The OpenAPI document of /v1 describes what its routes do.

The scripts in `tests/cluster` check that it has every field of /v1/status.
"""

import pytest
import schemathesis
from hypothesis import given, settings
from schemathesis import GenerationMode
from schemathesis.specs.openapi.checks import positive_data_acceptance

from tests.support.admin_stand import TOKEN, scheduler

STREAM = "/v1/watch"
"""This response never ends, so it is skipped here.  test_v1.py covers it."""


@pytest.fixture(scope="module")
def active():
    with scheduler() as running:
        yield running


@pytest.mark.parametrize("mode", [GenerationMode.POSITIVE, GenerationMode.NEGATIVE])
def test_responses_conform_to_the_openapi_document(active, mode):
    """Valid and invalid requests get a documented status and body, and never a server error."""
    schema = schemathesis.openapi.from_url(f"http://{active.address}/v1/openapi.json")
    for result in schema.get_all_operations():
        operation = result.ok()
        takes_nothing = not (operation.query or operation.body)
        if operation.path == STREAM or (takes_nothing and mode is GenerationMode.NEGATIVE):
            continue

        @settings(max_examples=8, derandomize=True, database=None, deadline=None)
        @given(case=operation.as_strategy(generation_mode=mode))
        def assert_conforms(case):
            # No schema can say which settings etcd accepts, so they may get a 400.
            excluded = [positive_data_acceptance] if "-config" in case.path else []
            headers = {"Authorization": f"Bearer {TOKEN}"}
            case.call_and_validate(headers=headers, excluded_checks=excluded)

        assert_conforms()

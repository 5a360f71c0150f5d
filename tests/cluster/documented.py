"""Check every field of /v1/status against the OpenAPI document."""

from functools import cache

import jsonschema_rs

from etcdmesos.adapters.admin.openapi import document
from etcdmesos.cluster.status import v1
from tests.cluster import make

OPENAPI_PATH = "etcdmesos/adapters/admin/openapi.yaml"


def assert_status_matches_openapi(model, now):
    """Assert that /v1/status has only documented fields, and all the required ones."""
    violations = [
        f"{'.'.join(map(str, error.instance_path))}: {error.message}"
        for error in status_validator().iter_errors(v1.status(model, now))
    ]
    assert not violations, f"/v1/status is not as {OPENAPI_PATH} describes it: {violations}"


@cache
def status_validator():
    strict = _forbid_extra_fields(document(tuple(make.CONTROLLER.chart.definition.states)))
    status = {"$ref": "#/components/schemas/Status", "components": strict["components"]}
    return jsonschema_rs.validator_for(status)


def _forbid_extra_fields(schema):
    """Return `schema` with undocumented fields forbidden.  The published schema allows them."""
    if isinstance(schema, list):
        return [_forbid_extra_fields(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    closed = {name: _forbid_extra_fields(value) for name, value in schema.items()}
    return {"additionalProperties": False, **closed} if "properties" in closed else closed

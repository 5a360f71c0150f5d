"""Holds what /v1 says of a model to its OpenAPI document, to the last field."""

from functools import cache

import jsonschema_rs

from etcdmesos.adapters.admin.openapi import document
from etcdmesos.cluster.status import v1
from tests.cluster import make

WHERE = "etcdmesos/adapters/admin/openapi.yaml"


def hold(model, now):
    """Whatever stands in /v1/status is described, and whatever is promised stands there."""
    wrong = [
        f"{'.'.join(map(str, error.instance_path))}: {error.message}"
        for error in status_validator().iter_errors(v1.status(model, now))
    ]
    assert not wrong, f"/v1/status is not as {WHERE} describes it: {wrong}"


@cache
def status_validator():
    told = _closed(document(tuple(make.CONTROLLER.chart.definition.states)))
    status = {"$ref": "#/components/schemas/Status", "components": told["components"]}
    return jsonschema_rs.validator_for(status)


def _closed(schema):
    """`schema` without room for fields that it doesn't name.  Clients leave them that room."""
    if isinstance(schema, list):
        return [_closed(one) for one in schema]
    if not isinstance(schema, dict):
        return schema
    closed = {name: _closed(one) for name, one in schema.items()}
    return {"additionalProperties": False, **closed} if "properties" in closed else closed

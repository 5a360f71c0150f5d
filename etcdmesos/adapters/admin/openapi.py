"""Builds the OpenAPI document of /v1 from openapi.yaml, with two paths per operation."""

import pkgutil
from collections.abc import Iterator, Sequence
from typing import Any

from etcdmesos.adapters.admin.operations import OPERATIONS, Operation, has_new_settings
from etcdmesos.statemachine.strict_yaml import load

PROBLEMS = {
    "400": "The request is not valid",
    "401": "The token is missing or wrong",
    "409": "Refused: `detail` says why",
    "413": "The request is too long",
    "504": "No answer yet: /v1/status shows the result",
}


def document(phases: Sequence[str]) -> dict[str, Any]:
    """Return the OpenAPI document.  `phases` lists all possible phases of a cluster."""
    text = (pkgutil.get_data(__package__, "openapi.yaml") or b"").decode()
    spec: dict[str, Any] = load(text, "openapi.yaml")
    spec["components"]["schemas"]["Status"]["properties"]["phase"]["enum"] = list(phases)
    for operation in OPERATIONS:
        spec["paths"].update(_paths(operation))
    return spec


def _paths(operation: Operation) -> Iterator[tuple[str, Any]]:
    """Yield the path and the OpenAPI path item of an operation, and of its dry run."""
    path = f"/v1/operations/{operation.name}"
    parameters = operation.parameters()
    yield (
        path,
        {
            "post": {
                "summary": operation.summary,
                "operationId": operation.name,
                "security": [{"token": []}],
                "requestBody": {
                    "required": bool(parameters["required"]),
                    "content": {"application/json": {"schema": parameters}},
                },
                "responses": {
                    "202": {
                        "description": "The operation has started: /v1/status shows the progress",
                        "content": {"application/json": {"schema": _ACCEPTED}},
                    },
                    **{status: _problem(description) for status, description in PROBLEMS.items()},
                },
            }
        },
    )
    needs_token = has_new_settings(operation.event_type)
    query_parameters = [
        {
            "name": name,
            "in": "query",
            "description": schema["description"],
            "required": name in parameters["required"],
            **_query_value({k: v for k, v in schema.items() if k != "description"}),
        }
        for name, schema in parameters["properties"].items()
    ]
    yield (
        f"{path}/dry-run",
        {
            "get": {
                "summary": f"Dry run: {operation.summary}",
                "operationId": f"{operation.name}-dry-run",
                "parameters": query_parameters,
                "responses": {
                    "200": {
                        "description": "Nothing is changed by this request",
                        "content": {
                            "application/json": {"schema": {"$ref": "#/components/schemas/DryRun"}}
                        },
                    },
                    **{status: _problem(PROBLEMS[status]) for status in ("400", "401")},
                },
                **({"security": [{"token": []}]} if needs_token else {}),
            }
        },
    )


def _query_value(schema: dict[str, Any]) -> dict[str, Any]:
    """Describe the value of a query parameter.  An object is sent as JSON text."""
    value = {"schema": schema}
    return {"content": {"application/json": value}} if schema["type"] == "object" else value


_ACCEPTED = {
    "type": "object",
    "properties": {
        "text": {"type": "string", "description": "What is being done"},
        "order": {"type": "string", "description": "The command's ID, for /v1/orders/{id}"},
    },
    "required": ["text"],
    "allOf": [{"$ref": "#/components/schemas/SettingsChange"}],
}


def _problem(description: str) -> dict[str, Any]:
    """Return the OpenAPI description of an error response."""
    schema = {"$ref": "#/components/schemas/Problem"}
    return {"description": description, "content": {"application/problem+json": {"schema": schema}}}

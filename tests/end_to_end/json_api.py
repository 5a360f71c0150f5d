"""Single requests to etcd's JSON gateway."""

from __future__ import annotations

import base64
import http.client
import json
from typing import Any

PATIENCE = 20.0
"""Seconds that an answer may take on a busy machine."""


def call(
    client_url: str, path: str, body: dict[str, Any], seconds: float = PATIENCE
) -> dict[str, Any]:
    """The answer of etcd's JSON gateway.  Raises OSError when there is none, or a refusal."""
    connection = http.client.HTTPConnection(client_url.removeprefix("http://"), timeout=seconds)
    try:
        connection.request("POST", path, json.dumps(body))
        answer = connection.getresponse()
        said: dict[str, Any] = json.loads(answer.read())
        if answer.status != 200:
            raise ConnectionError(f"{client_url}{path}: {said}")
        return said
    except (http.client.HTTPException, ValueError) as error:
        raise ConnectionError(f"{client_url}{path}: {error!r}") from error
    finally:
        connection.close()


def coded(text: str) -> str:
    """`text` as etcd's gateway has keys and values."""
    return base64.b64encode(text.encode()).decode()


def put(client_url: str, key: str, value: str, seconds: float = PATIENCE) -> int:
    """Write once; the revision at which it was acknowledged.  Raises OSError."""
    said = call(client_url, "/v3/kv/put", {"key": coded(key), "value": coded(value)}, seconds)
    return int(said["header"]["revision"])


def keys(client_url: str, prefix: str) -> dict[str, str]:
    """All keys that begin so, with their values, as a quorum has them.  Raises OSError."""
    end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
    said = call(client_url, "/v3/kv/range", {"key": coded(prefix), "range_end": coded(end)})
    return {
        base64.b64decode(one["key"]).decode(): base64.b64decode(one.get("value", "")).decode()
        for one in said.get("kvs", ())
    }

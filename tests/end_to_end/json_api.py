"""Single requests to etcd's JSON gateway."""

import base64
import http.client
import json
from typing import Any

REQUEST_TIMEOUT_SECONDS = 20.0
"""The time that a response may take on a busy machine."""


def call(
    client_url: str, path: str, body: dict[str, Any], seconds: float = REQUEST_TIMEOUT_SECONDS
) -> dict[str, Any]:
    """POST to etcd's JSON gateway, and return the response.  Raises OSError on any failure."""
    connection = http.client.HTTPConnection(client_url.removeprefix("http://"), timeout=seconds)
    try:
        connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        result: dict[str, Any] = json.loads(response.read())
        if response.status != 200:
            raise ConnectionError(f"{client_url}{path}: {result}")
        return result
    except (http.client.HTTPException, ValueError) as error:
        raise ConnectionError(f"{client_url}{path}: {error!r}") from error
    finally:
        connection.close()


def to_base64(text: str) -> str:
    """Encode `text` as etcd's JSON gateway expects keys and values."""
    return base64.b64encode(text.encode()).decode()


def put(client_url: str, key: str, value: str, seconds: float = REQUEST_TIMEOUT_SECONDS) -> int:
    """Write the key without retrying, and return the write's revision.  Raises OSError."""
    response = call(
        client_url, "/v3/kv/put", {"key": to_base64(key), "value": to_base64(value)}, seconds
    )
    return int(response["header"]["revision"])


def keys(client_url: str, prefix: str) -> dict[str, str]:
    """Return the keys with `prefix` and their values, by a linearizable read.  Raises OSError."""
    end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
    response = call(
        client_url, "/v3/kv/range", {"key": to_base64(prefix), "range_end": to_base64(end)}
    )
    return {
        base64.b64decode(entry["key"]).decode(): base64.b64decode(entry.get("value", "")).decode()
        for entry in response.get("kvs", ())
    }

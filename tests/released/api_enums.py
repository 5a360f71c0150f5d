"""Lists the enums of an OpenAPI document.  To record those of a release, run its scheduler and:

curl localhost:23400/v1/openapi.json | python tests/released/api_enums.py >enums-RELEASE.json
"""

import json
import sys
from collections.abc import Iterator
from typing import Any


def enums(node: Any, path: str = "") -> Iterator[tuple[str, list[str]]]:
    """Yield the path and the values of each enum.  Paths do not depend on the order of lists."""
    if isinstance(node, list):
        for item in node:
            named = isinstance(item, dict) and "name" in item
            yield from enums(item, f"{path}.{item['name']}" if named else path)
    elif isinstance(node, dict):
        for key, value in node.items():
            if key == "enum":
                yield path.removeprefix("."), value
            else:
                structural = key in ("components", "schemas", "properties", "items", "anyOf")
                yield from enums(value, path if structural else f"{path}.{key}")


if __name__ == "__main__":
    all_enums = sorted(enums(json.load(sys.stdin)))
    lines = [f"{json.dumps(path)}: {json.dumps(values)}" for path, values in all_enums]
    print("{", ",\n".join(lines), "}", sep="\n")

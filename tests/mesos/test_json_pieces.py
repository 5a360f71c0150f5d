"""Tests of the streaming JSON parser, with its input split at any position."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.mesos import json_text
from etcdmesos.mesos.json_text import JsonStreamParser, Path

SCALARS = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text()
DOCUMENTS = st.recursive(
    SCALARS, lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner), max_leaves=30
)


def parse_blocks(blocks: list[bytes], depth: int) -> Any:
    """Parse `blocks`, and return the document reassembled from the parser's callbacks."""
    values: dict[Path, Any] = {}

    def put(path: Path, value: Any) -> None:
        values[path] = value
        if path:
            parent = values[path[:-1]]
            if isinstance(parent, list):
                assert path[-1] == len(parent)
                parent.append(value)
            else:
                parent[path[-1]] = value

    parser = JsonStreamParser(
        opened=lambda path, is_object: put(path, {} if is_object else []),
        piece=put,
        depths={"deeper": depth + 2},
        depth=depth,
    )
    for block in blocks:
        parser.feed(block)
    parser.finish()
    return values[()]


@given(DOCUMENTS, st.integers(1, 3), st.integers(1, 9), st.sampled_from([None, 1]), st.booleans())
def test_any_document_round_trips_at_any_depth_and_block_size(
    document: Any, depth: int, size: int, indent: int | None, ascii_only: bool
) -> None:
    """The parser reports the values at `depth` one by one, and `parse_blocks` reassembles them.

    Below the key "deeper", it goes two levels further.
    """
    if isinstance(document, dict):
        document = {**document, "deeper": document}
    text = json.dumps(document, indent=indent, ensure_ascii=ascii_only)
    data = text.encode("utf-8", "surrogatepass" if ascii_only else "replace")
    blocks = [data[offset : offset + size] for offset in range(0, len(data), size)]
    assert parse_blocks(blocks, depth) == json_text.loads(data)


@given(st.binary(max_size=40), st.integers(1, 5))
def test_the_parser_accepts_and_rejects_the_same_input_as_loads(data: bytes, size: int) -> None:
    blocks = [data[offset : offset + size] for offset in range(0, len(data), size)]
    try:
        expected = json_text.loads(data)
    except ValueError:
        with pytest.raises(ValueError):
            parse_blocks(blocks, 2)
    else:
        assert parse_blocks([data], 2) == parse_blocks(blocks, 2) == expected


def test_invalid_unicode_is_replaced_in_keys_scalars_and_containers() -> None:
    data = b'{"k\xff": "M\xfcnchen", "tasks": [["\\ud800"]]}'
    for size in range(1, len(data)):
        blocks = [data[offset : offset + size] for offset in range(0, len(data), size)]
        assert parse_blocks(blocks, 2) == {"k\ufffd": "M\ufffdnchen", "tasks": [["\ufffd"]]}


@pytest.mark.parametrize(
    "text",
    ["", " ", "{", "[1", '{"a"', '{"a":', '{"a":1', "[1,]", '{"a":1,}', "[1 2]", '{"a" 1}', "[]]",
     "[1}", "{1:2}", '{"a":[}', '["', "nul", "[tru]", "[-]"],
)  # fmt: skip
def test_a_malformed_document_raises_value_error(text: str) -> None:
    with pytest.raises(ValueError):
        parse_blocks([text.encode()], 2)

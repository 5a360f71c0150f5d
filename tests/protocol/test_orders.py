"""Messages between scheduler and executor survive encoding, and invalid ones are refused."""

import json
import math
from typing import Any

import attrs
import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import (
    MESSAGE_TYPES,
    BadMessage,
    Hold,
    Message,
    Order,
    Report,
    TakeSnapshot,
    command_type_name,
    decode,
    encode,
)


def _is_finite(message: Any) -> bool:
    numbers = (value for value in attrs.asdict(message).values() if isinstance(value, float))
    return all(map(math.isfinite, numbers))


messages = st.one_of([st.from_type(kind).filter(_is_finite) for kind in MESSAGE_TYPES.values()])
json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
)


@given(messages)
def test_every_message_is_read_as_it_was_written(message: Order | Report) -> None:
    assert decode(encode(message)) == message


@pytest.mark.parametrize("number", ["NaN", "Infinity", "-Infinity", "1" + 400 * "0"])
def test_decoding_rejects_a_message_with_a_non_finite_number(number: str) -> None:
    """Python's JSON parser accepts all of these, and the last one is too large for a float."""
    with pytest.raises(BadMessage, match="seconds is not a finite number"):
        decode(f'{{"type": "backup", "seconds": {number}}}'.encode())


@given(st.binary() | json_values.map(lambda value: json.dumps(value).encode()))
def test_arbitrary_data_is_refused_with_a_one_line_error(data: bytes) -> None:
    """Such data may come from an executor of another version, or may be garbage."""
    with pytest.raises(BadMessage) as refused:
        decode(data)
    assert "\n" not in str(refused.value)


@given(messages, st.text(min_size=1), st.integers())
def test_an_unknown_field_is_refused(message: Order | Report, name: str, value: int) -> None:
    """The field may come from a newer version, and ignoring it could be unsafe."""
    body = {name: value, **json.loads(encode(message))}
    if name not in json.loads(encode(message)):
        with pytest.raises(BadMessage):
            decode(json.dumps(body).encode())


def test_each_executor_command_has_a_unique_type_name() -> None:
    assert command_type_name(Hold) == "hold"
    assert len(set(MESSAGE_TYPES.values())) == len(MESSAGE_TYPES)
    # A repeated name would have replaced the earlier class in the mapping.
    kinds = [
        value
        for value in vars(orders).values()
        if isinstance(value, type) and issubclass(value, Message)
    ]
    assert {kind for kind in kinds if not kind.__subclasses__()} <= set(MESSAGE_TYPES.values())


def test_a_field_that_has_its_default_is_omitted() -> None:
    """Running executors refuse an order with a field that they do not know."""
    order = TakeSnapshot(task_id="t", epoch=1, generation=2)
    assert json.loads(encode(order)) == {
        "type": "snapshot",
        "task_id": "t",
        "epoch": 1,
        "generation": 2,
    }
    assert b"secret" in encode(attrs.evolve(order, user_token="secret"))
    assert "secret" not in repr(attrs.evolve(order, user_token="secret"))


def test_a_default_is_omitted_at_any_depth_and_other_empty_values_are_sent() -> None:
    snapshot = orders.SavedSnapshot(sha256="", size=0, revision=1, applied_index=0, path="p")
    assert json.loads(encode(Report(task_id="t", epoch=0, snapshot=snapshot))) == {
        "type": "report",
        "task_id": "t",
        "epoch": 0,
        "snapshot": {"sha256": "", "size": 0, "revision": 1, "applied_index": 0, "path": "p"},
    }

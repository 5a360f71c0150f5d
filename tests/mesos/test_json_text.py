"""Whatever Mesos passes on can be read, and written again as JSON in UTF-8."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.mesos import json_text


@pytest.mark.parametrize(
    ("sent", "read"),
    [
        (b'"M\xfcnchen"', "M\ufffdnchen"),
        ('"München"'.encode(), "München"),
        (rb'"\ud800!"', "\ufffd!"),
        (rb'"\ud83d\ude00"', "\U0001f600"),
        (rb'"\\ud800"', r"\ud800"),
        (b'"\xed\xa0\x80"', "\ufffd\ufffd\ufffd"),
        (b'{"a": ["\xff"], "\xff": 1}', {"a": ["\ufffd"], "\ufffd": 1}),
    ],
)
def test_only_invalid_utf8_and_lone_surrogates_are_replaced(sent: bytes, read: object) -> None:
    assert json_text.loads(sent) == read


@given(st.binary(max_size=20))
def test_any_decoded_string_can_be_encoded_as_utf8(said: bytes) -> None:
    try:
        read = json_text.loads(b'["' + said + b'"]')
    except ValueError:
        return
    json.dumps(read, ensure_ascii=False).encode()


def test_a_resource_with_invalid_utf8_is_dropped() -> None:
    """It could not be sent back to Mesos unchanged.  A literal U+FFFD can, so it is kept."""
    offers = b'[{"resources": [{"role": "\xff"}]}, {"resources": [{"role": "\xef\xbf\xbd"}]}]'
    assert json_text.loads(offers) == [{"resources": []}, {"resources": [{"role": "\ufffd"}]}]

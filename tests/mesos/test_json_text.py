"""Any text that Mesos passes on can be parsed, and encoded again as JSON in UTF-8."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.mesos import json_text


@pytest.mark.parametrize(
    ("sent", "expected"),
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
def test_only_invalid_utf8_and_lone_surrogates_are_replaced(sent: bytes, expected: object) -> None:
    assert json_text.loads(sent) == expected


@given(st.binary(max_size=20))
def test_any_decoded_string_can_be_encoded_as_utf8(data: bytes) -> None:
    try:
        decoded = json_text.loads(b'["' + data + b'"]')
    except ValueError:
        return
    json.dumps(decoded, ensure_ascii=False).encode()


def test_a_resource_with_invalid_utf8_is_dropped() -> None:
    """The resource could not be sent back to Mesos unchanged.

    A literal U+FFFD can, so it is kept.
    """
    offers = b'[{"resources": [{"role": "\xff"}]}, {"resources": [{"role": "\xef\xbf\xbd"}]}]'
    assert json_text.loads(offers) == [{"resources": []}, {"resources": [{"role": "\ufffd"}]}]

"""A released scheduler refuses a record with schema 5 as too new, and not as damaged."""

import subprocess
import sys
from pathlib import Path

import pytest

from etcdmesos.cluster.state.codec import decode, encode
from tests.support.fetching import released_executables

pytestmark = pytest.mark.requires.with_args(released_executables)

LOAD = "import sys; from etcdmesos.cluster.record import decode; decode(sys.stdin.buffer.read())"


def test_an_earlier_release_rejects_a_schema_5_record_as_too_new():
    """This sample uses fields that need schema 5, so the current code encodes it in that schema.

    LOAD decodes it with the sources of the first release.
    """
    record = decode((Path(__file__).parents[1] / "data/records/schema-4.json").read_bytes())
    sources = released_executables().parent
    result = subprocess.run(
        [sys.executable, "-c", LOAD], cwd=sources, input=encode(record), capture_output=True
    )
    assert b"RecordTooNew: the stored record has schema 5" in result.stderr

"""Tests of reading sandbox files from agents that serve them, deny access or are disconnected."""

import re

import pytest

from etcdmesos.adapters.mesos.master_reading import Unreadable
from etcdmesos.adapters.mesos.sandbox_reading import CHUNK_BYTES, FileChunk
from etcdmesos.mesos.master_state import summarize_stderr
from tests.adapters.mesos.sandbox_server import stub_sandboxes

FETCHED = "I1122 07:38:13.600359  1639 fetcher.cpp:618] Fetched 'http://127.0.0.1:8099/exe.py'\n"
NOTE = "at=2026-12-22T03:15:19.748Z level=INFO where=etcdmesos.executor msg=note "


@pytest.mark.parametrize(
    ("stderr", "summary"),
    [
        (f"{FETCHED}sh: 1: ./no-such-program: not found\n", "sh: 1: ./no-such-program: not found"),
        (FETCHED, ""),
        (
            "E1122 07:38:13.584750  1632 fetcher.cpp:615] EXIT with status 1: no 'x'\n",
            "EXIT with status 1: no 'x'",
        ),
        (f'{NOTE}what="not subscribed: \\"x\\""\n' * 9, 'not subscribed: "x"'),
        ("tar: no room\n\x1b[31mcannot unpack\n", "tar: no room; \\x1b[31mcannot unpack"),
    ],
)
def test_the_stderr_summary_drops_mesos_noise_and_repeats_and_is_escaped(stderr, summary):
    """`FETCHED` is an INFO line of Mesos' fetcher.

    `NOTE` is the start of an executor's log line.
    """
    assert summarize_stderr(stderr) == summary


def test_a_long_stderr_summary_keeps_its_end():
    assert re.fullmatch("….{590,}the end", summarize_stderr("x" * 10_000 + " the end"))


def test_reading_a_sandbox_file_without_an_offset_returns_its_last_lines():
    """The file is longer than one read (`CHUNK_BYTES`), and ends in invalid UTF-8.

    The result must begin at the start of a line.
    """
    content = b"a line\n" * CHUNK_BYTES + b"caf\xe9\n"
    with stub_sandboxes(content) as sandboxes:
        piece = sandboxes.read("agent-1", "/x/stderr")
    assert piece.text.endswith("a line\ncaf\ufffd\n")
    assert piece.text.startswith("a line\n")
    assert piece.end == len(content)


def test_a_file_is_read_from_a_given_byte_offset():
    """ "é" takes two bytes, so the file has 11."""
    with stub_sandboxes("é and more".encode()) as sandboxes:
        assert sandboxes.read("agent-1", "/x", 2) == FileChunk(text=" and more", end=11)
        assert sandboxes.read("agent-1", "/x", 11) == FileChunk(text="", end=11)


def test_an_agent_with_tls_is_contacted_by_the_host_name_in_its_certificate(tmp_path):
    """The master lists the agent as 127.0.0.1 and localhost.  Its certificate has only the name."""
    with stub_sandboxes(b"a line", tls=tmp_path) as sandboxes:
        assert sandboxes.read("agent-1", "/x", 0).text == "a line"


@pytest.mark.parametrize(
    ("agent", "status", "message"),
    [
        ("agent-1", 401, "rejects -mesos-authentication-principal"),
        ("agent-1", 403, "its ACL access_sandboxes must allow this request"),
        ("agent-1", 404, "the file is gone"),
        ("agent-2", 200, "agent agent-2 is not connected to the master"),
    ],
)
def test_a_failed_read_gives_its_reason_in_one_line(agent, status, message):
    """The stub master knows only agent-1, which responds with `status`."""
    with (
        stub_sandboxes(b"", status) as sandboxes,
        pytest.raises(Unreadable, match=message) as caught,
    ):
        sandboxes.read(agent, "/x/stderr")
    assert "\n" not in str(caught.value)


def test_listing_a_sandbox_folder_returns_base_names_instead_of_paths():
    with stub_sandboxes(b'[{"path": "/x/data"}, {"path": "/x/stderr"}]') as sandboxes:
        assert sandboxes.entries("agent-1", "/x") == ("data", "stderr")


@pytest.mark.parametrize(
    ("body", "status"), [(b"[]", 404), (b'[{"path": "/x/stderr"}, {}]', 200), (b'{"a": 1}', 200)]
)
def test_listing_a_sandbox_fails_on_an_unknown_path_or_a_malformed_response(body, status):
    with stub_sandboxes(body, status) as sandboxes, pytest.raises(Unreadable):
        sandboxes.entries("agent-1", "/x")

"""Tests of reading sandbox files from agents that serve them, deny access or are disconnected."""

from __future__ import annotations

import json
import re
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.parse import parse_qs, urlsplit

import pytest

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.mesos.http import Credentials
from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.master_reading import Unreadable
from etcdmesos.adapters.mesos.sandbox_reading import CHUNK_BYTES, FileChunk, Sandboxes
from etcdmesos.mesos.master_state import summarize_stderr
from tests.support.tls_front import tls_front

FETCHED = "I1122 07:38:13.600359  1639 fetcher.cpp:618] Fetched 'http://127.0.0.1:8099/exe.py'\n"
NOTE = "at=2026-12-22T03:15:19.748Z level=INFO where=etcdmesos.executor msg=note "


@pytest.mark.parametrize(
    ("stderr", "words"),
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
def test_the_stderr_summary_drops_mesos_noise_and_repeats_and_is_escaped(stderr, words):
    assert summarize_stderr(stderr) == words


def test_a_long_stderr_summary_keeps_its_end():
    assert re.fullmatch("….{590,}the end", summarize_stderr("x" * 10_000 + " the end"))


@contextmanager
def mesos(content: bytes, status: int = 200, agent: str = "agent-1", tls: Path | None = None):
    """Yield a `Sandboxes` for a stub master and agent, where every file holds `content`.

    If `tls` names a folder, both use a certificate that is valid only for their host name.
    """
    port = 0

    class Answers(BaseHTTPRequestHandler):
        def do_GET(self):
            path, asked = urlsplit(self.path).path, parse_qs(urlsplit(self.path).query)
            if path == "/slaves":
                place = {"pid": f"slave(1)@127.0.0.1:{port}", "hostname": "localhost"}
                place |= {"active": False, "deactivated": True}  # it is being drained
                self.answer(200, {"slaves": [{"id": agent, **place}], "recovered_slaves": []})
                return
            if path == "/files/browse":
                self.answer(status, json.loads(content))
                return
            offset, length = int(asked["offset"][0]), int(asked["length"][0])
            if offset == -1:
                self.answer(status, {"data": "", "offset": len(content)})
            else:
                data = content[offset : offset + length].decode("utf-8", "surrogateescape")
                self.answer(status, {"data": data, "offset": offset})

        def answer(self, status, told):
            body = json.dumps(told, ensure_ascii=False).encode("utf-8", "surrogateescape")
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Answers) as server, ExitStack() as closing:
        Thread(target=server.serve_forever, daemon=True).start()
        closing.callback(server.shutdown)
        port, tls_identity = server.server_port, None
        if tls is not None:
            front = closing.enter_context(tls_front(f"127.0.0.1:{port}", tls, places=["localhost"]))
            port, tls_identity = (
                front.port,
                identity_from_files(front.ca_file, front.cert_file, front.key_file),
            )
        credentials = Credentials(principal="etcd", secret="of the test")
        master = FixedMaster(f"localhost:{port}", secure=tls is not None)
        yield Sandboxes(master, credentials=credentials, tls_identity=tls_identity)


def test_reading_a_sandbox_file_without_an_offset_returns_its_last_lines():
    content = b"a line\n" * CHUNK_BYTES + b"caf\xe9\n"
    with mesos(content) as sandboxes:
        piece = sandboxes.read("agent-1", "/x/stderr")
    assert piece.text.endswith("a line\ncaf\ufffd\n")
    assert piece.text.startswith("a line\n")
    assert piece.end == len(content)


def test_a_file_is_read_from_a_given_byte_offset():
    with mesos("é and more".encode()) as sandboxes:
        assert sandboxes.read("agent-1", "/x", 2) == FileChunk(text=" and more", end=11)
        assert sandboxes.read("agent-1", "/x", 11) == FileChunk(text="", end=11)


def test_an_agent_with_tls_is_contacted_by_the_host_name_in_its_certificate(tmp_path):
    with mesos(b"a line", tls=tmp_path) as sandboxes:
        assert sandboxes.read("agent-1", "/x", 0).text == "a line"


@pytest.mark.parametrize(
    ("agent", "status", "why"),
    [
        ("agent-1", 401, "rejects -mesos-authentication-principal"),
        ("agent-1", 403, "its ACL access_sandboxes must allow this request"),
        ("agent-1", 404, "the file is gone"),
        ("agent-2", 200, "agent agent-2 is not connected to the master"),
    ],
)
def test_a_failed_read_gives_its_reason_in_one_line(agent, status, why):
    with mesos(b"", status) as sandboxes, pytest.raises(Unreadable, match=why) as refused:
        sandboxes.read(agent, "/x/stderr")
    assert "\n" not in str(refused.value)


def test_listing_a_sandbox_folder_returns_base_names_instead_of_paths():
    with mesos(b'[{"path": "/x/data"}, {"path": "/x/stderr"}]') as sandboxes:
        assert sandboxes.entries("agent-1", "/x") == ("data", "stderr")


@pytest.mark.parametrize(
    ("body", "status"), [(b"[]", 404), (b'[{"path": "/x/stderr"}, {}]', 200), (b'{"a": 1}', 200)]
)
def test_listing_a_sandbox_fails_on_an_unknown_path_or_a_malformed_response(body, status):
    with mesos(body, status) as sandboxes, pytest.raises(Unreadable):
        sandboxes.entries("agent-1", "/x")

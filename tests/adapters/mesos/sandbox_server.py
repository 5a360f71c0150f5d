"""A stub master and agent that serve sandbox files."""

import json
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.parse import parse_qs, urlsplit

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.mesos.http import Credentials
from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.sandbox_reading import Sandboxes
from tests.support.tls_front import tls_front


@contextmanager
def stub_sandboxes(
    content: bytes, status: int = 200, agent: str = "agent-1", tls: Path | None = None
):
    """Yield a `Sandboxes` for a stub master and agent, where every file holds `content`.

    If `tls` names a folder, both use a certificate that is valid only for their host name.
    """
    port = 0

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            path, query = urlsplit(self.path).path, parse_qs(urlsplit(self.path).query)
            if path == "/slaves":
                agent_fields = {"pid": f"slave(1)@127.0.0.1:{port}", "hostname": "localhost"}
                agent_fields |= {"active": False, "deactivated": True}  # it is being drained
                self.answer(
                    200, {"slaves": [{"id": agent, **agent_fields}], "recovered_slaves": []}
                )
                return
            if path == "/files/browse":
                self.answer(status, json.loads(content))
                return
            offset, length = int(query["offset"][0]), int(query["length"][0])
            if offset == -1:
                self.answer(status, {"data": "", "offset": len(content)})
            else:
                data = content[offset : offset + length].decode("utf-8", "surrogateescape")
                self.answer(status, {"data": data, "offset": offset})

        def answer(self, status, payload):
            body = json.dumps(payload, ensure_ascii=False).encode("utf-8", "surrogateescape")
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server, ExitStack() as stack:
        Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        port, tls_identity = server.server_port, None
        if tls is not None:
            front = stack.enter_context(tls_front(f"127.0.0.1:{port}", tls, places=["localhost"]))
            port, tls_identity = (
                front.port,
                identity_from_files(front.ca_file, front.cert_file, front.key_file),
            )
        credentials = Credentials(principal="etcd", secret="of the test")
        master = FixedMaster(f"localhost:{port}", secure=tls is not None)
        yield Sandboxes(master, credentials=credentials, tls_identity=tls_identity)

"""Starts, fills and inspects a real etcd for the tests of the sandbox."""

import base64
import hashlib
from pathlib import Path

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.executor.commands import StartEtcd
from tests.adapters.etcd.peers import post
from tests.support.free_ports import free_port

FAST_ELECTION = ("--heartbeat-interval=10", "--election-timeout=50")


def start_command_on_free_ports():
    client_url = f"http://127.0.0.1:{free_port()}"
    arguments = (
        "--data-dir=d",
        f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
        f"--listen-client-urls={client_url}",
        f"--advertise-client-urls={client_url}",
    )
    return StartEtcd(run=1, arguments=arguments)


def is_serving(gateway: Gateway) -> bool:
    try:
        return gateway.status().is_serving_voter
    except Exception:
        return False


def put_key(url: str, key: str) -> None:
    post(url, "/v3/kv/put", {"key": base64.b64encode(key.encode()).decode(), "value": "eA=="})


def file_hashes(folder: Path) -> dict[str, str]:
    """Return the SHA-256 of every file under `folder`, by relative path."""
    return {
        str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in folder.rglob("*")
        if path.is_file()
    }

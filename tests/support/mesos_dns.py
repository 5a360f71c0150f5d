"""Imitates Mesos-DNS: derives SRV records from a master's /state, and serves them.

The rules follow https://mesosphere.github.io/mesos-dns/docs/naming.html and a run of version 0.9.
Each port of a running task's DiscoveryInfo gets the record
`_<discovery name>._<protocol>.<framework>.<domain>`.  A named port gets a second record, with the
prefix `_<port name>.`.  Labels and visibility are ignored.
"""

import random
import socket
import struct
import threading
from collections import defaultdict
from collections.abc import Mapping
from typing import Any

DOMAIN = "mesos"


def srv_records(state: Mapping[str, Any]) -> dict[str, set[tuple[str, int]]]:
    """Return the agent host names and ports for each SRV name."""
    hosts = {agent["id"]: agent["hostname"] for agent in state["slaves"]}
    records: defaultdict[str, set[tuple[str, int]]] = defaultdict(set)
    for framework in state["frameworks"]:
        for task in framework["tasks"]:
            if task["state"] != "TASK_RUNNING" or "discovery" not in task:
                continue
            name, host = task["discovery"]["name"], hosts[task["slave_id"]]
            for port in task["discovery"]["ports"]["ports"]:
                service = f"_{name}._{port['protocol']}.{framework['name']}.{DOMAIN}"
                records[service].add((host, port["number"]))
                if port.get("name"):
                    records[f"_{port['name']}.{service}"].add((host, port["number"]))
    return dict(records)


class DnsServer:
    """Answers SRV and A queries for `records`, over UDP at port 53 of `address`."""

    def __init__(self, address: str, records: Mapping[str, set[tuple[str, int]]]) -> None:
        """Start the server.  Raises OSError if this user may not listen on port 53."""
        self._records = records
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind((address, 53))
        self._thread = threading.Thread(target=self._serve, name="dns", daemon=True)
        self._thread.start()

    def close(self) -> None:
        # An empty datagram stops the thread, which cannot be woken otherwise.
        self._socket.sendto(b"", self._socket.getsockname())
        self._thread.join(5.0)
        self._socket.close()

    def _serve(self) -> None:
        while True:
            question, client = self._socket.recvfrom(4096)
            if not question:
                return
            self._socket.sendto(self._answer(question), client)

    def _answer(self, question: bytes) -> bytes:
        name, end = _decode_name(question, 12)
        query_type = int.from_bytes(question[end : end + 2], "big")
        answers = [
            question[12:end] + struct.pack("!HHIH", query_type, 1, 60, len(data)) + data
            for data in self._record_data(name.lower(), query_type)
        ]
        random.shuffle(answers)
        # An authoritative answer.  Only a missing A record (type 1) gives NXDOMAIN.
        flags = 0x8583 if not answers and query_type == 1 else 0x8580
        head = question[:2] + struct.pack("!HHHHH", flags, 1, len(answers), 0, 0)
        return head + question[12 : end + 4] + b"".join(answers)

    def _record_data(self, name: str, query_type: int) -> list[bytes]:
        """Return the data of each record that answers an SRV (type 33) or A (type 1) query."""
        framework = name.removesuffix(f".{DOMAIN}").rpartition(".")[2]
        if query_type == 33:
            endpoints = sorted(self._records.get(name, ()))
            targets = [(port, target(host, framework)) for host, port in endpoints]
            return [struct.pack("!HHH", 0, 0, port) + _encode_name(task) for port, task in targets]
        hosts = {host for entries in self._records.values() for host, _ in entries}
        return [
            socket.inet_aton(h) for h in hosts if query_type == 1 and target(h, framework) == name
        ]


def target(host: str, framework: str) -> str:
    """Return the SRV target name for a task of `framework` on `host`."""
    return f"task-{host.replace('.', '-')}.{framework}.{DOMAIN}"


def _encode_name(name: str) -> bytes:
    labels = name.split(".")
    return b"".join(bytes([len(label)]) + label.encode() for label in labels) + b"\0"


def _decode_name(message: bytes, offset: int) -> tuple[str, int]:
    labels = []
    while length := message[offset]:
        labels.append(message[offset + 1 : offset + 1 + length].decode())
        offset += 1 + length
    return ".".join(labels), offset + 1

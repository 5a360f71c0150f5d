"""The files of a bug report: from the scheduler, or else from Mesos and the record's store.

Each function yields a file's name, and a function that reads it or raises EtcdMesosError.  Read a
file before you ask for the next one.
"""

import json
import os
from collections.abc import Callable, Iterable
from contextlib import closing
from functools import partial
from typing import Any
from urllib.parse import urlencode

from attrs import asdict

from etcdmesos.adapters.mesos.master_reading import MasterReader
from etcdmesos.adapters.mesos.sandbox_reading import LOG_FILES, NOISE_LINES, Sandboxes
from etcdmesos.adapters.stores.file import FileStore, directory_of
from etcdmesos.adapters.stores.history import FileHistory, HistoryStore, ZooKeeperHistory
from etcdmesos.adapters.stores.zookeeper import ZooKeeperStore
from etcdmesos.client.connection import Connection
from etcdmesos.client.master import master_detector
from etcdmesos.client.status import Document
from etcdmesos.cluster.state.codec import encode
from etcdmesos.config.master import MasterAccess, MasterConfig, zookeeper_url
from etcdmesos.errors import StoreUnavailable
from etcdmesos.mesos.master_state import ListedTask, virtual_sandbox_path

Files = Iterable[tuple[str, Callable[[], str]]]

MAX_COMPLETED_TASKS = 5
"""The logs of only this many exited tasks are read.  A master remembers a thousand."""


def json_text(value: Any) -> str:
    return json.dumps(value, indent=2, default=lambda enum: enum.value) + "\n"


def from_scheduler(connection: Connection, status: Document) -> Files:
    """Yield what the scheduler with this `status` serves."""

    def read_json(path: str) -> str:
        return json_text(connection.get(path, with_token=True))

    def read_log(member: str, program: str) -> str:
        query = urlencode({"member": member, "of": program})
        return str(connection.get(f"logs?{query}", with_token=True)["text"])

    yield "status.json", partial(json_text, status)
    yield "metrics.txt", connection.metrics
    for path in ("events", "incidents", "backups", "record", "measurements", "config"):
        yield f"{path}.json", partial(read_json, path)
    for member in status["members"]:
        for program in LOG_FILES:
            yield f"logs/{member['name']}.{program}.log", partial(read_log, member["name"], program)


def from_mesos(config: MasterConfig) -> Files:
    """Yield the master's list of the cluster's tasks, and their logs.  Raises EtcdMesosError."""
    access = MasterAccess.read(config)
    login: dict[str, Any] = {"credentials": access.credentials, "tls_identity": access.tls_identity}
    with master_detector(access) as detector, closing(Sandboxes(detector, **login)) as sandboxes:

        def read_log(framework_id: str, task: ListedTask, file: str) -> str:
            path = f"{virtual_sandbox_path(framework_id, task.executor_id)}/{file}"
            return sandboxes.read(task.agent_id, path, noise=NOISE_LINES).text

        frameworks = MasterReader(detector, **login).state(config.framework, "*").frameworks
        yield "mesos.json", partial(json_text, {"frameworks": list(map(asdict, frameworks))})
        for framework in frameworks:
            for task in (*framework.tasks, *framework.completed[-MAX_COMPLETED_TASKS:]):
                for program, file in LOG_FILES.items():
                    read = partial(read_log, framework.id, task, file)
                    yield f"logs/{task.id}.{program}.log", read


def from_store(config: MasterConfig, store_url: str) -> Files:
    """Yield the record and the events at -zk-framework-persist.  Raises EtcdMesosError."""
    name = config.framework
    if not store_url.startswith("zk://"):
        folder = directory_of(store_url)
        if not os.path.isdir(folder / name):  # FileStore would create it
            raise StoreUnavailable(f"{folder / name} does not exist, or this user cannot read it")
        yield from _stored_files(FileStore(folder, name), FileHistory(folder, name))
        return
    access = MasterAccess.read(config)
    url = zookeeper_url("zk-framework-persist", store_url, access.zookeeper_login)
    assert url is not None
    with closing(access.new_sessions()) as sessions:
        place = sessions.session_for(url), url.path, name
        yield from _stored_files(ZooKeeperStore(*place), ZooKeeperHistory(*place))


def _stored_files(store: FileStore | ZooKeeperStore, history: HistoryStore) -> Files:
    def read_record() -> str:
        record = store.load()
        return json_text({"record": json.loads(encode(record)) if record else None})

    def read_events() -> str:
        return b"".join(map(history.read, history.names())).decode(errors="replace")

    yield "record.json", read_record
    yield "events.jsonl", read_events

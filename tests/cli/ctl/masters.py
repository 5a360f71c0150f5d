"""Builds a stub master's responses, and clusters' folders, for `etcd-mesos-ctl clusters`."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

Json = dict[str, Any]


def framework(url: str, *tasks: Json, **changes: Any) -> Json:
    """Return the framework of cluster `c`, whose scheduler is at `url`."""
    entry = {"id": "fw-1", "name": "etcd-c", "connected": True, "webui_url": url, **changes}
    return {**entry, "tasks": [{**task, "framework_id": entry["id"]} for task in tasks]}


def agent(name: str, ip: str = "10.9.9.9", **changes: Any) -> Json:
    """Return the agent with the ID `name`, on the machine host-NAME."""
    return {"id": name, "hostname": f"host-{name}", "pid": f"slave(1)@{ip}:5051", **changes}


def master_responses(
    *frameworks: Json, agents: Sequence[Json] = (), recovered: Sequence[Json] = ()
) -> Json:
    """Return a master's responses by path."""
    summaries = [{key: f[key] for key in f if key != "tasks"} for f in frameworks]
    return {
        "/state-summary": {"slaves": agents, "frameworks": summaries},
        "/slaves": {"slaves": agents, "recovered_slaves": recovered},
        **{
            f"/tasks?framework_id={f['id']}&limit={limit}": {"tasks": f["tasks"][:limit]}
            for f in frameworks
            for limit in (1, 10000)
        },
    }


def write_cluster_folder(path: Path, admin: str, name: str = "c", *lines: str) -> str:
    """Create the folder of a cluster whose scheduler is at `admin`, and return its path."""
    host, port = admin.split(":")
    settings = (f"cluster-name: {name}", f"address: {host}", f"admin-port: {port}", *lines)
    path.mkdir()
    (path / "scheduler.yaml").write_text("\n".join(settings))
    return str(path)

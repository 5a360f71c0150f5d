"""etcd-mesos-ctl clusters: lists several clusters, or checks that all have left a machine."""

import os
from collections.abc import Mapping, Sequence
from typing import Any

from attrs import asdict, evolve, frozen

from etcdmesos import flags as f
from etcdmesos.cli.flags import parse_settings
from etcdmesos.cli.logs import BOLD, GREEN, YELLOW
from etcdmesos.cli.settings import Setting
from etcdmesos.cli.table import table
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.cluster_summary import ClusterSummary, summarize
from etcdmesos.client.clusters import Cluster, ask_schedulers, in_zookeeper, on_mesos
from etcdmesos.client.machine import UNKNOWN, Blocker, check_machines, hidden_framework_blockers
from etcdmesos.client.master import master_of, read_master
from etcdmesos.config.master import MasterConfig
from etcdmesos.errors import BadUsage, EtcdMesosError

from . import FLAGS as COMMON_FLAGS
from . import file_settings
from .named_cluster import require_names_in_file
from .output import Line, Output, Values, age

_MASTER_FLAGS = (
    evolve(f.flags_of(MasterConfig)["master"], required=False),
    *f.with_prefix(MasterConfig, "mesos-"),
)
_FOLDER_FLAGS = (*COMMON_FLAGS, *_MASTER_FLAGS)
FLAGS: tuple[f.Flag, ...] = (
    f.Flag("machine", f.text, (), "instead of the list, check that no cluster on the Mesos has a "
           "member or data on the machine with this host name or IP address; the exit status is 0 "
           "only if that is certain", takes="HOST", repeatable=True),
    *_MASTER_FLAGS,
)  # fmt: skip
COLUMNS = {
    "NAME": "cluster_name",
    "STATUS": "verdict",
    "PHASE": "phase",
    "SERVING": "serving",
    "VERSION": "version",
    "ETCD": "etcd",
    "ROLLOUT": "rollout",
    "BACKUP": "backup",
    "FRAMEWORK": "name",
    "DASHBOARD": "dashboard",
    "WHY": "why",
}
FOLDER_COLUMNS = {name: key for name, key in COLUMNS.items() if key not in ("phase", "name")}
BLOCKER_COLUMNS = {"NAME": "cluster_name", "MEMBER": "member", "KIND": "kind", "REASON": "text"}


@frozen
class _Folder:
    """A folder from `init`.  If it is unusable, it has no `settings`, and its cluster says why."""

    cluster: Cluster
    settings: Mapping[str, Setting] | None = None


def clusters(client: Client, values: Values, output: Output) -> None:
    """Print one line for each cluster, whether its schedulers answer or not, or check -machine."""
    if values.on_command_line("admin") and not values.on_command_line("master"):
        values["master"] = ""  # that of a variable or the file may be another Mesos
    folders = [_read_folder(path) for path in dict.fromkeys(values["dir"])]
    typed = {name: s for name, s in values.settings.items() if values.on_command_line(name)}
    for cluster in (folder.cluster for folder in folders):
        names = {"cluster_name": cluster.cluster_name, "framework_name": cluster.name}
        require_names_in_file(typed, cluster.folder, **names)
    # In a script, an unset variable leaves -machine empty.  A list would then mean "free".
    if "machine" in values.settings:
        _check_machine(client, values, folders, output)
    elif folders:
        _print_list(ask_schedulers([folder.cluster for folder in folders]), FOLDER_COLUMNS, output)
        _require_usable(folders)
    elif values["admin"].startswith("zk://") and not values["master"]:
        _print_list(in_zookeeper(client.config), COLUMNS, output, "has a record there")
    else:
        config = _master_config(client, values)
        with read_master(config, try_https=not values["master"]) as (_, summary):
            found = on_mesos(summary.frameworks, values["admin_ca_file"])
        hidden = next(hidden_framework_blockers(summary), None)
        _print_list(found, COLUMNS, output, "is visible" if hidden else "runs there")
        if hidden:
            output.note(f"cannot tell whether this list is complete, because {hidden.text}")


def _read_folder(path: str) -> _Folder:
    """Read the scheduler's configuration in a folder, or in the file at `path`."""
    file = path if os.path.isfile(path) else os.path.join(path, "scheduler.yaml")
    try:
        if not (path and os.path.lexists(file)):
            raise BadUsage(f"cannot find or read {file}: name a folder from init")
        cluster_name, framework, settings = file_settings.read_cluster(file)
        values = parse_settings(_FOLDER_FLAGS, settings)
    except EtcdMesosError as error:
        return _Folder(Cluster(folder=path, problem=str(error)))
    access = f.to_config(ClientConfig, values)
    cluster = Cluster(name=framework, cluster_name=cluster_name, folder=path, access=access)
    return _Folder(cluster, settings)


def _require_usable(folders: Sequence[_Folder]) -> None:
    """Raise BadUsage with the problem of the first unusable folder."""
    for folder in folders:
        if folder.settings is None:
            raise BadUsage(folder.cluster.problem)


def _master_config(client: Client, values: Values) -> MasterConfig:
    """Return the settings for -master, or by default for the scheduler's own master."""
    given = {flag.key: values[flag.key] for flag in _FOLDER_FLAGS}
    return f.to_config(MasterConfig, {**given, "master": values["master"] or master_of(client)})


def _print_list(
    found: Sequence[Cluster], columns: dict[str, str], output: Output, absence: str = "runs there"
) -> None:
    summaries = [summarize(cluster) for cluster in found]
    lines = [Line(f"no cluster {absence}")]
    if summaries:
        header, *rows = table([_row(s) for s in summaries], columns, output.width).split("\n")
        colours = [GREEN if (s.verdict or s.phase) == "healthy" else YELLOW for s in summaries]
        lines = [Line(header, BOLD), *map(Line, rows, colours, strict=False)]
    output.show({"clusters": [asdict(summary) for summary in summaries]}, lines)


def _row(summary: ClusterSummary) -> dict[str, Any]:
    backup = "none" if summary.backups == "on" else summary.backups
    return {
        **asdict(summary),
        "etcd": ",".join(summary.etcd_versions),
        "backup": age(summary.newest_backup_at) if summary.newest_backup else backup,
    }


def _check_machine(
    client: Client, values: Values, folders: Sequence[_Folder], output: Output
) -> None:
    """Print what keeps each -machine from being free.  Raises EtcdMesosError unless all are."""
    hosts = [host.strip() for text in values["machine"] for host in text.split(",")]
    if not (hosts and all(hosts)):
        raise BadUsage("-machine is empty: set it to an agent's host name or IP address")
    _require_usable(folders)
    for_master = values if values["master"] or not folders else _with_defaults(values, folders[0])
    config, named = _master_config(client, for_master), [folder.cluster for folder in folders]
    ca_file, try_https = values["admin_ca_file"], not for_master["master"]
    blockers = [
        evolve(blocker, text=f"{host}: {blocker.text}") if len(hosts) > 1 else blocker
        for host, blocker in check_machines(hosts, config, named, ca_file, try_https=try_https)
    ]
    machine = ",".join(hosts)
    body = {"machine": machine, "free": not blockers, "blockers": [asdict(b) for b in blockers]}
    output.show(body, _machine_lines(machine, blockers))
    if any(blocker.kind != UNKNOWN for blocker in blockers):
        raise EtcdMesosError(f"{machine} is not free: keep it running")
    if blockers:
        raise EtcdMesosError(f"cannot tell whether {machine} is free: keep it running")


def _with_defaults(values: Values, folder: _Folder) -> Values:
    """Return the folder's master and credentials, with the flags that the operator has set."""
    own = {name: setting for name, setting in values.settings.items() if name != "master"}
    return parse_settings(_FOLDER_FLAGS, {**(folder.settings or {}), **own})


def _machine_lines(machine: str, blockers: Sequence[Blocker]) -> list[Line]:
    if not blockers:
        return [Line(f"{machine} is free: no cluster has a member or data there", GREEN)]
    header, *rows = table([asdict(blocker) for blocker in blockers], BLOCKER_COLUMNS).split("\n")
    return [Line(header, BOLD), *map(Line, rows)]

"""These queries compare a member's launch config with the current flags.

A launch config holds the programs, resources and options of a task, as strings by name.  The record
stores it with the task.
"""

import re
from collections.abc import Mapping, Sequence

from attrs import evolve

from etcdmesos.cluster.queries.expiry import loaded_other_ca
from etcdmesos.cluster.queries.tls_mode import TLS_ONLY, final_tls_mode, launch_tls_mode
from etcdmesos.cluster.state.constraints import first_violated
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.mesos.resources import role_can_use

RESOURCE_KEYS = ("cpus", "mem", "disk")
HASH_DIGITS = 8
"""A launch config includes this many digits of each program's hash."""


VOLUME_ROLE_KEY = "role"
"""This entry of a launch config names the role for which the member's volume is reserved."""


VOLUME_DISK_KEY = "volume-disk"
"""This entry holds the folder of the PATH or MOUNT disk that has the member's volume."""


NEW_HOSTNAME_KEY = "machine"
"""This entry holds the new hostname if a member restarts on a machine that was renamed.

The member takes that hostname after its data is found there.
"""


READS_ONLY_KEY = "reads-only"
"""This entry marks a task that keeps a copy of the data, and never starts etcd on it."""


RAISED_MEMORY_KEY = "raised-mem"
"""This entry holds the increased memory, in MiB, of a member that ran out of memory."""


def current_launch_config(record: Record, settings: Settings) -> dict[str, str]:
    """Return the programs, resources and options that a member would get if launched now."""
    config = _launch_config(
        settings, etcd_options(record, settings), launch_tls_mode(record, settings)
    )
    if _has_external_tls_peer(record):
        # An external member's certificate does not identify it as a member, so a member that is
        # launched now must accept any peer of the CA.
        config["authority"] += " for any peer"
    return config


def _launch_config(settings: Settings, options: Sequence[str], tls: str = "") -> dict[str, str]:
    """Return the launch config for `settings`, etcd's `options` and the TLS mode `tls`."""
    return {
        **program_versions(settings.artifacts),
        "cpus": f"{settings.cpus:g}",
        "mem": f"{settings.memory:g}",
        "disk": f"{settings.disk:g}",
        "volume": _volume_entry(settings),
        "quota-backend-bytes": str(settings.quota_bytes),
        "options": " ".join(sorted(options)),
        "user": settings.task_user,
        "image": settings.container_image,
        "metrics": "plain" if settings.plain_metrics else "",
        "tls": tls,
        "authority": " ".join(settings.tls.authorities) if settings.tls is not None else "",
    }


def known_launch_config(model: Model, member: Member) -> Mapping[str, str]:
    """Return the programs, resources and options of the member's task, as far as they are known.

    They are normally saved with the task.  A rebuilt record lacks them, and so does a
    record of the first release.  The user and the resources then come from the master's state.
    """
    task = member.tasks[-1]
    master_state = model.mesos.master_state
    if task.launch_config or master_state is None:
        return task.launch_config
    for framework in master_state.frameworks:
        for listed in (*framework.tasks, *framework.completed):
            if (framework.id, listed.id) == (model.record.framework_id, task.id):
                amounts = _amounts_as_flags(listed.amounts, member, model.settings)
                user = listed.user or framework.user
                return {**amounts, "user": user} if user else amounts
    return {}


def _amounts_as_flags(
    amounts: Mapping[str, float], member: Member, settings: Settings
) -> dict[str, str]:
    """Convert the resource `amounts` of the member's task to the values of the matching flags.

    Unlike the task, the flags include the executor's share, and exclude the persistent volume.
    """
    corrections = {
        "cpus": settings.executor_cpus,
        "mem": settings.executor_memory,
        "disk": -member.volume_size,
    }
    return {name: f"{amount + corrections[name]:g}" for name, amount in amounts.items()}


def awaiting_launch_config(model: Model) -> list[Member]:
    """Return the members whose launch config is unknown until the master's state is read."""
    if model.mesos.master_state is not None:
        return []
    launched_on_mesos = (m for m in model.record.members if not m.is_external and m.tasks)
    return [m for m in launched_on_mesos if not m.launch_config]


def program_versions(artifacts: Artifacts) -> dict[str, str]:
    """Return the entries of a launch config that identify etcd and the executor."""
    etcd = f"{artifacts.etcd_version} ({artifacts.etcd_sha256[:HASH_DIGITS]})".strip()
    return {"etcd": etcd, "executor": _executor_hash(artifacts)}


def _volume_entry(settings: Settings) -> str:
    """Return the launch config's entry for the volume: its size and type, or "" without one."""
    volumes = settings.volumes
    return f"{volumes.size:g} {volumes.type.value}" if volumes is not None else ""


def _executor_hash(artifacts: Artifacts) -> str:
    """Return the executor's shortened hash, taken from its download URL `.../HASH/FILE`.

    The whole URL cannot identify the executor, because its host can change.
    """
    return artifacts.executor_uri.split("/")[-2][:HASH_DIGITS]


def foreign_volume_role(member: Member, settings: Settings) -> str:
    """Return the Mesos role of the member's volume if this scheduler's role cannot use it.

    The result is "" if the volume is usable, or if its role is unknown.
    """
    role = member.launch_config.get(VOLUME_ROLE_KEY, "") if member.volume_size else ""
    return "" if role_can_use(settings.role, role) else role


def config_differences(model: Model, member: Member, wanted: Mapping[str, str]) -> tuple[str, ...]:
    """Describe how `member` differs from the config `wanted`, and any constraint it violates."""
    if not member.tasks:
        return ()
    actual = member.launch_config
    if not actual:
        return ("its launch settings are unknown",)
    # A rollout passes through optional TLS without stopping there, so name the mode at its end.
    at_end = {**wanted, "tls": final_tls_mode(model.record, model.settings)}
    changed = [
        _describe_change(name, actual.get(name, ""), at_end[name])
        for name, value in wanted.items()
        if actual.get(name, "") != value  # older versions did not record every name
    ]
    if actual.get("authority") == wanted["authority"] and loaded_other_ca(model, member):
        changed.append("it has loaded the CA certificates of another scheduler")
    if role := foreign_volume_role(member, model.settings):
        changed.append(f"{VOLUME_ROLE_KEY} {role} -> {model.settings.role}")
    if constraint := _violated_constraint(model, member):
        changed.append(f"violates {constraint}")
    return tuple(changed)


def pending_options(model: Model, member: Member) -> str:
    """Describe how the current etcd options differ from the member's known ones, or return ""."""
    wanted = current_launch_config(model.record, model.settings)["options"]
    return _describe_change("options", member.launch_config.get("options", wanted), wanted)


def _describe_change(name: str, old: str, new: str) -> str:
    """Describe the change of one launch config entry.  Only the options that differ are listed."""
    if name != "options":
        return f"{name} {old or 'none'} -> {new or 'none'}"
    before, after = set(old.split()), set(new.split())
    removed, added = sorted(before - after), sorted(after - before)
    return ", ".join(
        [*(f"without {option}" for option in removed), *(f"with {option}" for option in added)]
    )


def _violated_constraint(model: Model, member: Member) -> str:
    """Return a placement constraint that the member's agent violates even by itself, or ""."""
    no_other_members = ()
    violated = first_violated(
        model.settings.constraints, member, no_other_members, more_to_come=True
    )
    return str(violated or "")


def lacking_resources(model: Model, member: Member, wanted: Mapping[str, str]) -> dict[str, float]:
    """Return by how much `wanted` exceeds the member's resources, for each that it does exceed."""
    actual = known_launch_config(model, member)
    increases = {
        name: float(wanted[name]) - float(actual.get(name, wanted[name])) for name in RESOURCE_KEYS
    }
    return {name: amount for name, amount in increases.items() if amount > 0}


def needs_replacement(model: Model, member: Member, wanted: Mapping[str, str]) -> bool:
    """Return whether `member` must be replaced, because a restart cannot apply `wanted`.

    For example, its agent violates a constraint, or its volume is not offered.
    """
    actual = known_launch_config(model, member)
    volume_differs = actual.get("volume", "") != wanted["volume"]
    # A restarted member would keep running as the user who owns its data.
    user_differs = actual.get("user", wanted["user"]) != wanted["user"]
    # etcd stores its peer URL with the data, so a restart cannot switch between http and https.
    scheme_differs = (member.scheme == "https") != (wanted["tls"] == TLS_ONLY)
    volume_not_offered = bool(foreign_volume_role(member, model.settings))
    if volume_differs or user_differs or scheme_differs or volume_not_offered:
        return True
    return bool(_violated_constraint(model, member))


def _has_external_tls_peer(record: Record) -> bool:
    """Return whether a member that runs outside Mesos uses TLS."""
    return any(m.is_external and m.scheme == "https" for m in record.members)


def etcd_options(record: Record, settings: Settings) -> tuple[str, ...]:
    """Return etcd's options for a member that is launched now, except its name and addresses."""
    retention = settings.auto_compaction or record.auto_compaction
    return (*compaction_options(retention), *settings.etcd_options)


def with_options_of(record: Record, settings: Settings, config: Mapping[str, str]) -> Settings:
    """Return `settings` with the etcd options, the quota and the metrics port of a launch config.

    Whatever `config` does not know stays as it is.
    """
    settings = evolve(
        settings,
        quota_bytes=int(config.get("quota-backend-bytes", settings.quota_bytes)),
        plain_metrics=bool(config.get("metrics", settings.plain_metrics)),
    )
    if config.get("options") in (None, current_launch_config(record, settings)["options"]):
        return settings  # the saved options are sorted, but the order of a repeated one matters
    # The saved options include those for compaction, so none may be added.
    options = tuple(filter(None, re.split(r" (?=--)", config["options"])))
    return evolve(settings, etcd_options=options, auto_compaction="0")


def compaction_options(retention: str) -> tuple[str, ...]:
    """Return etcd's compaction options, which are the same for every member."""
    if retention in ("", "0"):  # both mean that history is kept for ever
        return ()
    return "--auto-compaction-mode=periodic", f"--auto-compaction-retention={retention}"


def memory_of(member: Member) -> float:
    """Return the MiB of memory that the member's task was launched with, or 0 if it is unknown."""
    return float(member.launch_config.get(RAISED_MEMORY_KEY) or member.launch_config.get("mem", 0))

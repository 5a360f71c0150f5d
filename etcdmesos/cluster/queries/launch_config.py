"""What a member was launched with, and how that differs from the present flags.

Pure; asks for nothing.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from etcdmesos.cluster.queries.tls_mode import ONLY, launch_tls_mode
from etcdmesos.cluster.state.constraints import first_violated
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.mesos.resources import is_offered

AMOUNTS = ("cpus", "mem", "disk")
HASH_DIGITS = 8
"""How many digits of a hash are shown and compared."""


def _launch_config(settings: Settings, options: Sequence[str], tls: str = "") -> dict[str, str]:
    """What a member launched now gets, as texts; `options` are etcd's, `tls` is what
    `spoken` says."""
    return {
        **program_versions(settings.artifacts),
        "cpus": f"{settings.cpus:g}",
        "mem": f"{settings.memory:g}",
        "disk": f"{settings.disk:g}",
        "volume": _volume(settings),
        "quota-backend-bytes": str(settings.quota_bytes),
        "options": " ".join(sorted(options)),
        "user": settings.task_user,
        "image": settings.container_image,
        "metrics": "plain" if settings.plain_metrics else "",
        "tls": tls,
        "authority": " ".join(settings.tls.authorities) if settings.tls is not None else "",
    }


def launched_with(model: Model, member: Member) -> Mapping[str, str]:
    """What is known of what `member` was launched with.

    4a3379c did not record it, and a record that was rebuilt lacks it.  Then Mesos remembers the
    user and the resources.
    """
    task, state, settings = member.tasks[-1], model.mesos.state, model.settings
    if task.given or state is None:
        return task.given
    for framework in state.frameworks:
        for listed in (*framework.tasks, *framework.completed):
            if (framework.id, listed.id) == (model.record.framework_id, task.id):
                more = {
                    "cpus": settings.executor_cpus,
                    "mem": settings.executor_memory,
                    "disk": -member.volume,
                }
                amounts = {n: f"{amount + more[n]:g}" for n, amount in listed.amounts.items()}
                user = listed.user or framework.user
                return {**amounts, "user": user} if user else amounts
    return {}


def awaiting_launch_config(model: Model) -> list[Member]:
    """The members for whose `launched_with` the master's state has yet to be read."""
    if model.mesos.state is not None:
        return []
    members = (m for m in model.record.members if m.outside is None and m.tasks)
    return [m for m in members if not m.given]


def program_versions(artifacts: Artifacts) -> dict[str, str]:
    """The part of it that agents fetch: the programs."""
    etcd = f"{artifacts.etcd_version} ({artifacts.etcd_sha256[:HASH_DIGITS]})".strip()
    return {"etcd": etcd, "executor": _executor_hash(artifacts)}


def _volume(settings: Settings) -> str:
    volumes = settings.volumes
    return f"{volumes.size:g} {volumes.type.value}" if volumes is not None else ""


def _executor_hash(artifacts: Artifacts) -> str:
    """The executor's hash, taken from its URL: the host in that may change."""
    return artifacts.executor_uri.split("/")[-2][:HASH_DIGITS]


ROLE = "role"
"""What is on record beside it of members with volumes: the role that these are reserved for."""


MACHINE = "machine"
"""What is on record beside it of members started again on their data where the machine has another
name than before.  Members have that name once the data was found there."""


RAISED_MEMORY = "raised-mem"
"""Also stored for a member that was killed for its memory: the MiB that it has now."""


def foreign_volume_role(member: Member, settings: Settings) -> str:
    """The role to which alone Mesos offers the volume of `member`, if this scheduler has another
    one; "" if it is offered here, or that is not known."""
    had = member.given.get(ROLE, "") if member.volume else ""
    return "" if is_offered(settings.role, had) else had


def differences(model: Model, member: Member, wanted: Mapping[str, str]) -> tuple[str, ...]:
    """How `member` differs from what is `wanted`, and which placement constraint it breaks."""
    if not member.tasks:
        return ()
    had = member.given
    if not had:
        return ("its launch settings are unknown",)
    changed = [
        _describe_change(name, had.get(name, ""), value)
        for name, value in wanted.items()
        if had.get(name, "") != value  # older versions did not record every name
    ]
    if role := foreign_volume_role(member, model.settings):
        changed.append(f"{ROLE} {role} -> {model.settings.role}")
    misplaced = _violated_constraint(model, member)
    return (*changed, *([f"violates {misplaced}"] if misplaced else []))


def _describe_change(name: str, old: str, new: str) -> str:
    if name != "options":
        return f"{name} {old or 'none'} -> {new or 'none'}"
    before, after = set(old.split()), set(new.split())
    gone, come = sorted(before - after), sorted(after - before)
    return ", ".join([*(f"without {one}" for one in gone), *(f"with {one}" for one in come)])


def _violated_constraint(model: Model, member: Member) -> str:
    """The constraint that `member` breaks on its agent, whatever runs elsewhere; "" for none."""
    broken = first_violated(model.settings.constraints, member, (), more_to_come=True)
    return str(broken or "")


def needs_replacement(model: Model, member: Member, wanted: Mapping[str, str]) -> bool:
    """Whether `member` has to be replaced instead of restarted: it may not stay on its agent, may
    need more than the agent has, or its volume is not offered."""
    had = launched_with(model, member)
    larger = any(float(had.get(name, wanted[name])) < float(wanted[name]) for name in AMOUNTS)
    other_disk = had.get("volume", "") != wanted["volume"]
    # Restarted, it would go on as the one whose data it is.
    other_user = had.get("user", wanted["user"]) != wanted["user"]
    # etcd keeps its URL for peers with the data.
    other_url = (member.scheme == "https") != (wanted["tls"] == ONLY)
    unoffered = bool(foreign_volume_role(member, model.settings))
    elsewhere = larger or other_disk or other_user or other_url or unoffered
    return elsewhere or bool(_violated_constraint(model, member))


def current_launch_config(record: Record, settings: Settings) -> dict[str, str]:
    """What a member launched now gets, as texts."""
    told = _launch_config(
        settings, etcd_options(record, settings), launch_tls_mode(record, settings)
    )
    if _has_external_tls_peer(record):
        told["authority"] += " for any peer"
    return told


def _has_external_tls_peer(record: Record) -> bool:
    """Whether some members outside use TLS: their certificates do not say that they are members."""
    return any(m.outside is not None and m.scheme == "https" for m in record.members)


def etcd_options(record: Record, settings: Settings) -> tuple[str, ...]:
    """The options for etcd of a member launched now, without those for its name and addresses."""
    return (*compaction_options(record.auto_compaction), *settings.etcd_options)


def options_at_launch(record: Record, had: Mapping[str, str]) -> tuple[str, ...]:
    """`Settings.etcd_options` of the time when a member was launched with what `had` says."""
    told = re.split(r" (?=--)", had.get("options", ""))
    derived = compaction_options(record.auto_compaction)
    return tuple(text for text in told if text and text not in derived)


def compaction_options(retention: str) -> tuple[str, ...]:
    """etcd's options for compaction, the same for every member."""
    if retention in ("", "0"):
        return ()
    return "--auto-compaction-mode=periodic", f"--auto-compaction-retention={retention}"

"""What a member was launched with, and how that differs from the present flags.

Pure; asks for nothing.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import evolve

from etcdmesos.cluster.placement.constraints import refusal
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record, Step
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.mesos.resources import is_offered

# Moving a cluster from plain connections to TLS, and back, while it serves.
#
# etcd accepts peers either with TLS or without, never both.  So this takes two passes.  First
# every member is restarted with a certificate: clients can then connect either way, and the member
# can reach peers of both kinds.  Then members that use only TLS replace the others one by one.


OPTIONAL, ONLY = "optional", "only"


def spoken(record: Record, settings: Settings) -> str:
    """Whether members launched now use TLS: OPTIONAL, ONLY, or "" for not at all."""
    plain = any(
        member.scheme == "http" and not member.certified
        for member in record.members
        if member.step is not Step.REMOVING
    )
    asked = asked_for(settings)
    return OPTIONAL if plain and asked else asked


def asked_for(settings: Settings) -> str:
    """The same for the last pass: what the flags say."""
    if settings.tls is None:
        return ""
    return OPTIONAL if settings.tls.optional else ONLY


def of_newcomer(member: Member, record: Record, settings: Settings) -> Member:
    """`member`, a new one, with TLS or without, so that all others can reach it."""
    tls = spoken(record, settings)
    return evolve(member, scheme="https" if tls == ONLY else "http", certified=tls == OPTIONAL)


def of_restarted(member: Member, settings: Settings) -> Member:
    """`member` in its next task.  etcd keeps its URL for peers with the data."""
    if member.scheme == "https":
        return member
    return evolve(member, certified=settings.tls is not None)


def as_reached(record: Record, settings: Settings) -> Record:
    """`record` as this scheduler reaches the members: those with optional TLS answer one without
    certificates, too, and have theirs still when one with certificates is back."""

    def reached(member: Member) -> Member:
        had = member.given.get("tls")
        certified = member.certified or (member.scheme == "http" and had == OPTIONAL)
        return evolve(member, certified=certified and settings.tls is not None)

    return evolve(record, members=tuple(map(reached, record.members)))


AMOUNTS = ("cpus", "mem", "disk")
SHOWN = 8
"""How many digits of a hash are shown and compared."""


def given(settings: Settings, options: Sequence[str], tls: str = "") -> dict[str, str]:
    """What a member launched now gets, as texts; `options` are etcd's, `tls` is what
    `spoken` says."""
    return {
        **programs(settings.artifacts),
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


def launches_unread(model: Model) -> list[Member]:
    """The members for whose `launched_with` the master's state has yet to be read."""
    if model.mesos.state is not None:
        return []
    members = (m for m in model.record.members if m.outside is None and m.tasks)
    return [m for m in members if not m.given]


def quota_of(member: Member, settings: Settings) -> int:
    """The size in bytes at which `member` refuses writes.  It goes on with what it was launched
    with, whatever the present flags say."""
    return int(member.given.get("quota-backend-bytes", settings.quota_bytes))


def programs(artifacts: Artifacts) -> dict[str, str]:
    """The part of it that agents fetch: the programs."""
    etcd = f"{artifacts.etcd_version} ({artifacts.etcd_sha256[:SHOWN]})".strip()
    return {"etcd": etcd, "executor": _content(artifacts)}


def _volume(settings: Settings) -> str:
    volumes = settings.volumes
    return f"{volumes.size:g} {volumes.type.value}" if volumes is not None else ""


def _content(artifacts: Artifacts) -> str:
    """The executor's hash, taken from its URL: the host in that may change."""
    return artifacts.executor_uri.split("/")[-2][:SHOWN]


ROLE = "role"
"""What is on record beside it of members with volumes: the role that these are reserved for."""


MACHINE = "machine"
"""What is on record beside it of members started again on their data where the machine has another
name than before.  Members have that name once the data was found there."""


RAISED_MEMORY = "raised-mem"
"""Also stored for a member that was killed for its memory: the MiB that it has now."""


def role_missed(member: Member, settings: Settings) -> str:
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
        _change(name, had.get(name, ""), value)
        for name, value in wanted.items()
        if had.get(name, "") != value  # older versions did not record every name
    ]
    if role := role_missed(member, model.settings):
        changed.append(f"{ROLE} {role} -> {model.settings.role}")
    misplaced = _misplaced(model, member)
    return (*changed, *([f"violates {misplaced}"] if misplaced else []))


def _change(name: str, old: str, new: str) -> str:
    if name != "options":
        return f"{name} {old or 'none'} -> {new or 'none'}"
    before, after = set(old.split()), set(new.split())
    gone, come = sorted(before - after), sorted(after - before)
    return ", ".join([*(f"without {one}" for one in gone), *(f"with {one}" for one in come)])


def _misplaced(model: Model, member: Member) -> str:
    """The constraint that `member` breaks on its agent, whatever runs elsewhere; "" for none."""
    broken = refusal(model.settings.constraints, member, (), more_to_come=True)
    return str(broken or "")


def moves(model: Model, member: Member, wanted: Mapping[str, str]) -> bool:
    """Whether `member` has to be replaced instead of restarted: it may not stay on its agent, may
    need more than the agent has, or its volume is not offered."""
    had = launched_with(model, member)
    larger = any(float(had.get(name, wanted[name])) < float(wanted[name]) for name in AMOUNTS)
    other_disk = had.get("volume", "") != wanted["volume"]
    # Restarted, it would go on as the one whose data it is.
    other_user = had.get("user", wanted["user"]) != wanted["user"]
    # etcd keeps its URL for peers with the data.
    other_url = (member.scheme == "https") != (wanted["tls"] == ONLY)
    unoffered = bool(role_missed(member, model.settings))
    elsewhere = larger or other_disk or other_user or other_url or unoffered
    return elsewhere or bool(_misplaced(model, member))

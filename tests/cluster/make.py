"""Factories for the values in the controller's tests, with sensible defaults."""

import enum
from collections.abc import Iterable, Mapping
from typing import Any

from attrs import evolve, fields_dict

from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.record import (
    Member,
    Purpose,
    Record,
    RecordedTask,
    Role,
    Step,
)
from etcdmesos.cluster.state.restore import CompletedRestore
from etcdmesos.cluster.state.settings import (
    Artifacts,
    BackupSettings,
    Restorer,
    RestoreSettings,
    Settings,
)
from etcdmesos.etcd.members import ListedMember, MemberHealth, MemberList
from etcdmesos.mesos.master_state import ListedFramework, ListedTask, MasterState
from etcdmesos.mesos.offers import Offer, Unavailability
from etcdmesos.mesos.resources import PortRange, Resource
from etcdmesos.mesos.tasks import TaskState, TaskStatus

CONTROLLER = Controller()
"""The controller holds no cluster state, so all tests share this one."""

UNIX_START = 1_795_000_000.0
"""The Unix time at 0 s on the controller's clock: 2026-11-18T11:06:40Z.

The two clocks are far apart, so that code which confuses them fails.
"""

UNRESERVED_TAGS = {"role": "*", "allocation_info": {"role": "*"}}
"""The tags of an offered resource that is not reserved for any role."""


def settings(size: int = 3, **changes: Any) -> Settings:
    """Return settings with `changes`, each of which is a field of `Settings` or `ClusterConfig`.

    A field of `ClusterConfig` is a flag.  It is set in `config`, and in the fields derived from it.
    """
    default = Settings(
        cluster_name="c",
        framework_name="etcd-c",
        cluster_size=size,
        artifacts=artifacts(),
        wall_clock=UNIX_START,
        drain_seconds=0.0,  # tests of draining set this themselves
    )
    flag_names = changes.keys() & fields_dict(ClusterConfig).keys()
    fields = {name: value for name, value in changes.items() if name not in flag_names}
    flags = {name: _as_flag_value(name, changes[name]) for name in flag_names}
    return _with_flags(evolve(default, **fields), flags)


def _with_flags(base: Settings, flags: Mapping[str, Any]) -> Settings:
    """Return `base` with `flags` in its config, and in the fields that are derived from them.

    `Settings.with_config` would also reset the fields that a test has set to the defaults of their
    flags.  So this takes from it only the differences that `flags` make.
    """
    # These are on by default, but off in tests.
    baseline = evolve(
        base.config, compare_interval=0.0, change_log_interval=0.0, backup_drill_interval=0.0
    )
    derived = _copy_differences(
        base, before=base.with_config(baseline), after=base.with_config(evolve(baseline, **flags))
    )
    return evolve(
        derived,
        config=evolve(base.config, **flags),
        # Tests may use a shorter timeout than `with_config` allows.
        reseed_timeout=flags.get("reseed_timeout", derived.reseed_timeout),
    )


def _as_flag_value(name: str, value: Any) -> Any:
    """Convert the value of a field of `Settings` to that of the flag with the same name."""
    if name == "constraints":
        return tuple(map(str, value))
    return value.value if isinstance(value, enum.Enum) else value


def _copy_differences(target: Any, *, before: Any, after: Any) -> Any:
    """Return `target` with each value, at any depth, in which `after` differs from `before`."""
    if before == after:
        return target
    if not isinstance(after, Settings | BackupSettings | RestoreSettings):
        return after
    values = {
        name: _copy_differences(
            getattr(target, name), before=getattr(before, name), after=getattr(after, name)
        )
        for name in fields_dict(type(target))
    }
    return evolve(target, **values)


def artifacts(*, etcd_version: str = "") -> Artifacts:
    return Artifacts(
        executor_uri="http://x/e",
        etcd_uri="http://x/d",
        etcd_sha256=etcd_version.replace(".", "") or "ab",
        restorer=Restorer(name="etcdutl", uri="http://x/u", sha256="cd"),
        etcd_version=etcd_version,
    )


def resources(
    cpus: float = 4.0,
    mem: float = 8192.0,
    disk: float = 16384.0,
    ports: tuple[tuple[int, int], ...] = ((31000, 31999),),
) -> tuple[Resource, ...]:
    ranges = tuple(PortRange(begin, end) for begin, end in ports)
    return (
        Resource(name="cpus", amount=cpus, tags=UNRESERVED_TAGS),
        Resource(name="mem", amount=mem, tags=UNRESERVED_TAGS),
        Resource(name="disk", amount=disk, tags=UNRESERVED_TAGS),
        *((Resource(name="ports", ranges=ranges, tags=UNRESERVED_TAGS),) if ranges else ()),
    )


def offer(
    offer_id: str,
    agent: str = "",
    region: str = "",
    zone: str = "",
    attributes: Mapping[str, str] | None = None,
    unavailability: Unavailability | None = None,
    **amounts: Any,
) -> Offer:
    """Return an offer from `agent`, which defaults to the part of `offer_id` before the dash."""
    agent = agent or offer_id.partition("-")[0]
    return Offer(
        id=offer_id,
        agent_id=agent,
        hostname=f"host-{agent}",
        address=f"10.0.0.{sum(agent.encode()) % 250}",
        resources=resources(**amounts),
        attributes=attributes or {},
        region=region,
        zone=zone,
        unavailability=unavailability,
    )


def status(task_id: str, state: TaskState, agent: str = "a", **changes: Any) -> TaskStatus:
    default = TaskStatus(task_id=task_id, state=state, agent_id=agent, executor_id=task_id)
    return evolve(default, **changes)


def master_state(
    outstanding: int = 0,
    others: dict[str, tuple[str, ...]] | None = None,
    labels: Mapping[str, Mapping[str, str]] | None = None,
) -> MasterState:
    """Return a master's state.  `others` maps each framework ID to its task IDs.

    A task ID with a leading `-` has failed, and one with `?` is unreachable.  The entry `+` means
    that the framework has tasks that the master hides.  `labels` maps task IDs to their labels.
    """

    def tasks(ids: Iterable[str], state: TaskState) -> tuple[ListedTask, ...]:
        return tuple(
            ListedTask(
                id=task,
                agent_id=(labels or {}).get(task, {}).get("etcd-mesos/hostname", "host-z")[5:],
                executor_id=task,
                state=state,
                labels=(labels or {}).get(task, {}),
            )
            for task in ids
        )

    return MasterState(
        registered_agents=frozenset(),
        outstanding_agents=outstanding,
        unreachable_agents=0,
        frameworks=tuple(
            ListedFramework(
                id=framework,
                name="etcd-c",
                active=True,
                connected=True,
                uses_agents="+" in ids,
                tasks=tasks((i for i in ids if i[0] not in "-+?"), TaskState.RUNNING)
                + tasks((i[1:] for i in ids if i[0] == "?"), TaskState.UNREACHABLE),
                completed=tasks((i[1:] for i in ids if i[0] == "-"), TaskState.FAILED),
            )
            for framework, ids in (others or {}).items()
        ),
    )


def health(member: str, leader: str = "etcd-1", **changes: Any) -> MemberHealth:
    """Return the health that `member` reports.  `leader` is a member's name, or "" for none."""
    default = MemberHealth(
        cluster_id="c1",
        member_id=member_id(member),
        version="3.5.30",
        leader=member_id(leader) if leader else "",
        term=2,
        commit_index=10,
        applied_index=10,
        revision=1,
        db_size=20480,
        db_size_in_use=20480,
        learner=False,
    )
    return evolve(default, **changes)


def member_id(name: str) -> str:
    """Return the etcd member ID that the tests use for the member `name`."""
    return "id-" + name.removeprefix("etcd-")


def listed(member: Member, **changes: Any) -> ListedMember:
    """Return the entry of a started `member` in etcd's member list."""
    default = ListedMember(
        id=member.id or member_id(member.name),
        name=member.name,
        peer_urls=(member.peer_url,),
        client_urls=(member.client_url,),
        learner=member.role is Role.LEARNER,
    )
    return evolve(default, **changes)


def listing(*members: ListedMember, cluster_id: str = "c1") -> MemberList:
    """Return etcd's member list with the entries `members`."""
    return MemberList(cluster_id=cluster_id, members=members)


def member(number: int, agent: str, step: Step = Step.VOTER, **changes: Any) -> Member:
    """Return the member `etcd-NUMBER` with its first task on `agent`."""
    name = f"etcd-{number}"
    task = RecordedTask(
        id=f"{name}-1", purpose=Purpose.SERVER, agent_id=agent, executor_id=f"{name}-1"
    )
    default = Member(
        name=name,
        generation=1,
        id=member_id(name) if step is Step.VOTER else "",
        role=Role.VOTER,
        step=step,
        host=f"10.0.0.{number}",
        peer_port=31000,
        client_port=31001,
        agent_id=agent,
        hostname=f"host-{agent}",
        tasks=(task,),
    )
    return evolve(default, **changes)


def record(*members: Member, size: int = 3, **changes: Any) -> Record:
    """Return the record of a cluster with `members`, in its first generation and epoch."""
    default = Record(
        cluster_name="c",
        framework_name="etcd-c",
        framework_id="fw-1",
        epoch=1,
        sequence=3,
        target_size=size,
        generation=1 if members else 0,
        served=any(m.step is Step.VOTER for m in members),
        cluster_id="c1" if any(m.step is Step.VOTER for m in members) else "",
        members=members,
        next_member=len(members) + 1,
    )
    return evolve(default, **changes)


def completed_restore(generation: int, member: str, **changes: Any) -> CompletedRestore:
    """Return a completed restore that made `member` the first member of `generation`."""
    default = CompletedRestore(
        generation=generation,
        at=1.0,
        source="a",
        taken_at=0.0,
        revision=1,
        bump=0,
        highest_revision=1,
        why="w",
        by_operator=True,
        member=member,
        former_data_locations=(),
    )
    return evolve(default, **changes)

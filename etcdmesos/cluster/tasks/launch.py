"""Tasks of members: how one is made from the member and its place."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from attrs import evolve, frozen

from etcdmesos.certificates.contents import members_name
from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.queries.launch_config import (
    MACHINE,
    ROLE,
    _has_external_tls_peer,
    etcd_options,
)
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.state.placement import Place
from etcdmesos.cluster.state.record import (
    Member,
    Purpose,
    Record,
    RecordedTask,
    Role,
    Step,
    number_of,
)
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.cluster.tasks.labels import LEFTOVER, PREFIX, labels_of
from etcdmesos.etcd.members import MemberList
from etcdmesos.mesos.containers import Container, mounts_to_reach
from etcdmesos.mesos.resources import (
    CONTAINER_PATH,
    Resource,
    as_volume,
    mounted,
    reserved,
    volume_id,
)
from etcdmesos.mesos.tasks import DiscoveryPort, Task, Uri
from etcdmesos.protocol.member_spec import SERVE_WHEN_DRAINED, MemberSpec
from etcdmesos.protocol.orders import TOOL_VARIABLE

# Sends orders to members' executors.


# The labels of a member's task.  The master keeps them, and a lost record can be rebuilt from
# them.  They are public, so they contain no secrets.


TASK_NAME = Purpose.SERVER.value
LEFTOVER_NAME = "etcd-leftover"
SECURE_CLIENTS = "etcd-client-ssl"
"""The name that `etcdctl --discovery-srv` looks up in DNS."""
EXECUTOR_FILE = "etcd-mesos-executor"
ETCD_FILE = "etcd"
ENTER_SANDBOX = 'cd "$MESOS_SANDBOX" 2>/dev/null'
"""An image's WorkingDir replaces the sandbox as the working directory.  If this fails for lack of
permission, the executor explains that."""


def new_member(
    place: Place,
    number: int,
    generation: int,
    settings: Settings,
    at: float = 0.0,
    launched_with: Mapping[str, str] | None = None,
) -> Member:
    """The member `etcd-<number>` of a new cluster, launched at `place` at that time (Unix).  The
    number must never have been used."""
    launched = advance(new_learner(place, number, generation, settings), "launched")
    voter = evolve(launched, role=Role.VOTER, initial_state="new")
    return with_task(voter, place, at, launched_with)


def new_learner(place: Place, number: int, generation: int, settings: Settings) -> Member:
    """The member `etcd-<number>`, to be added to an existing cluster; it has no task yet."""
    return Member(
        name=f"etcd-{number}",
        generation=generation,
        role=Role.LEARNER,
        step=Step.ADDING,
        initial_state="existing",
        scheme="http" if settings.tls is None or settings.tls.optional else "https",
        certified=settings.tls is not None and settings.tls.optional,
        host=place.address,
        peer_port=place.peer_port,
        client_port=place.client_port,
        metrics_port=place.metrics_port,
        agent_id=place.agent_id,
        hostname=place.hostname,
        region=place.region,
        zone=place.zone,
        attributes=place.attributes,
        artifact=settings.artifacts.etcd_sha256,
        volume=place.volume.amount if place.volume else 0.0,
    )


def with_task(
    member: Member, place: Place, at: float = 0.0, launched_with: Mapping[str, str] | None = None
) -> Member:
    """`member` with its next task, launched `at` that time (Unix) with `launched_with`; tasks that
    have ended are dropped.

    Every task has its own executor: agents only enforce the end of executors, and that must end
    just this member.
    """
    number = number_of(member.tasks[-1].id) + 1 if member.tasks else 1
    task_id = f"{member.name}-{number}"
    renamed = {MACHINE: place.hostname} if place.hostname != member.hostname else {}
    task = RecordedTask(
        id=task_id,
        purpose=Purpose.SERVER,
        agent_id=place.agent_id,
        executor_id=task_id,
        launched_at=at,
        given={**(launched_with or {}), **_role_of(place), **renamed},
        new_address=place.address if member.tasks and place.address != member.host else "",
    )
    return evolve(member, tasks=(*(old for old in member.tasks if not old.ended), task))


def _role_of(place: Place) -> dict[str, str]:
    """For which role the volume there is reserved, or will be."""
    if place.volume is None:
        return {}
    tags = place.volume.tags
    held = tags.get("role", "*")
    return {ROLE: tags.get("allocation_info", {}).get("role", "") if held == "*" else held}


def initial_cluster(members: Iterable[Member], listing: MemberList | None = None) -> str:
    """etcd's `--initial-cluster` for `members`.  The addresses are those of `listing`, if there is
    one: operators may have changed them, and a member with other ones can't join."""
    told = []
    for member in members:
        entry = listing.entry(member.id) if listing is not None and member.id else None
        urls = entry.peer_urls if entry is not None else (member.peer_url,)
        told += [f"{member.name}={url}" for url in urls]
    return ",".join(told)


def server_task(
    member: Member,
    place: Place,
    record: Record,
    settings: Settings,
    *,
    listing: MemberList | None = None,
    own_data: bool = False,
) -> Task:
    """The task that runs `member`, which joins those of `listing`; with `own_data`, on the data
    that an earlier task left.

    Its labels are enough to rebuild the member from the master's state alone.
    """
    task, secure = member.tasks[-1], member.scheme == "https"
    # Peers cannot reach a member at a new address, so its etcd starts there only as a seed.
    seed = seed_of(record)
    only_holds_data = bool(task.new_address) and (seed is None or seed.name != member.name)
    member = evolve(member, host=member.address)
    spec = MemberSpec(
        name=member.name,
        generation=member.generation,
        epoch=record.epoch,
        token=record.token_of(member.generation),
        initial_cluster=initial_cluster(record.members, listing),
        initial_cluster_state=member.initial_state,
        scheme=member.scheme,
        host=member.host,
        peer_port=member.peer_port,
        client_port=member.client_port,
        quota_bytes=settings.quota_bytes,
        options=(*etcd_options(record, settings), *_metrics(member)),
        grace_seconds=settings.grace,
        restores=only_holds_data if own_data else record.restore is not None,
        data_from=(member.sandbox or ".") if own_data else "",
        member_id=member.id if own_data else "",
        members_name=members_name(record.framework_name) if secure or member.certified else "",
        certified=member.certified,
        any_peer=_has_external_tls_peer(record),
    )
    room = _room(member, place, record, settings)
    volume = f" -volume={CONTAINER_PATH}" if member.volume else ""
    tls = " -tls" if secure or member.certified else ""
    return Task(
        id=task.id,
        name=TASK_NAME,
        agent_id=task.agent_id,
        executor_id=task.executor_id,
        # By sh, which prints the reason if the executor can't be run.
        command=f"{ENTER_SANDBOX}; exec sh ./{EXECUTOR_FILE} -etcd-bin=./{ETCD_FILE}{volume}{tls}",
        user=settings.task_user,
        container=_container(member, spec, record, settings),
        uris=_programs(settings.artifacts),
        environment=(
            SERVE_WHEN_DRAINED,
            *_tool(settings.artifacts),
            *(settings.backups.environment if settings.backups else ()),
        ),
        resources=room.task,
        executor_resources=room.executor,
        reserve=room.reserve,
        create=room.create,
        labels=labels_of(member, record),
        # Mesos-DNS makes `_etcd-server._tcp` of every tcp port of this name.  Only peers may be in
        # it, or `etcd --discovery-srv` forms a cluster of twice the size; so the client port gets
        # a protocol of its own, as in the original: `_etcd-server._client`.  With TLS no etcd of
        # somebody else could join, and the one name is better that of what clients look for.
        discovery_name=SECURE_CLIENTS if secure else TASK_NAME,
        ports=(
            DiscoveryPort(
                number=member.peer_port, name="peer", protocol="peer" if secure else "tcp"
            ),
            DiscoveryPort(
                number=member.client_port, name="client", protocol="tcp" if secure else "client"
            ),
            *_discovered_metrics(member),
        ),
        data=spec.to_json(),
        grace_seconds=settings.grace,
    )


def _container(
    member: Member, spec: MemberSpec, record: Record, settings: Settings
) -> Container | None:
    """The container for `-container-image`, with access to the member's data.  Mesos mounts a
    persistent volume by itself."""
    if not settings.container_image:
        return None
    mounts = mounts_to_reach(spec.data_from, member.tasks[-1].agent_id, record.framework_id)
    return Container(image=settings.container_image, mounts=() if member.volume else mounts)


def leftover_task(member: Member, place: Place, record: Record, settings: Settings) -> Task:
    """The task that takes the data of a former member over, and never starts etcd on it.  Neither
    its name nor its labels are those of a member, so clients ignore it."""
    member = evolve(member, generation=record.generation, metrics_port=0)
    if settings.tls is None:
        member = evolve(member, scheme="http", certified=False)
    task = server_task(member, place, record, settings, own_data=True)
    alone = f"{member.name}={member.peer_url}"
    spec = evolve(MemberSpec.from_json(task.data), restores=True, initial_cluster=alone)
    return evolve(
        task,
        name=LEFTOVER_NAME,
        discovery_name=LEFTOVER_NAME,
        labels=tuple(
            (PREFIX + LEFTOVER if key == f"{PREFIX}member" else key, text)
            for key, text in task.labels
        ),
        data=spec.to_json(),
    )


@frozen(kw_only=True)
class _Room:
    """The resources of a task, and which of them to reserve and create first."""

    task: tuple[Resource, ...]
    executor: tuple[Resource, ...]
    reserve: tuple[Resource, ...] = ()
    create: tuple[Resource, ...] = ()


def _room(member: Member, place: Place, record: Record, settings: Settings) -> _Room:
    """The resources of a task.  With a volume, cpus, memory and ports are reserved, too: a disk
    alone is no use, and the other members know the ports."""
    volume, volumes = place.volume, settings.volumes
    if volume is None:
        return _Room(task=place.resources, executor=place.executor_resources)
    if volume_id(volume) or volumes is None:
        volume = mounted(volume)
        return _Room(task=(*place.resources, volume), executor=place.executor_resources)
    claim = record.claim_of(member.name)
    by = (claim, volumes.role, volumes.principal)
    task, executor = reserved(place.resources, *by), reserved(place.executor_resources, *by)
    (disk,) = reserved([volume], *by)
    volume = as_volume(disk, claim, volumes.principal)
    return _Room(
        task=(*task, volume),
        executor=executor,
        reserve=tuple(
            after
            for before, after in zip(
                (*place.resources, *place.executor_resources, place.volume),
                (*task, *executor, disk),
                strict=True,
            )
            if before != after
        ),
        create=(volume,),
    )


def _metrics(member: Member) -> tuple[str, ...]:
    """etcd's option for the port that has the member's metrics, if there is one."""
    return (f"--listen-metrics-urls={member.metrics_url}",) if member.metrics_port else ()


def _discovered_metrics(member: Member) -> tuple[DiscoveryPort, ...]:
    if not member.metrics_port:
        return ()
    return (DiscoveryPort(number=member.metrics_port, name="metrics", protocol="metrics"),)


def _programs(artifacts: Artifacts) -> tuple[Uri, ...]:
    """The programs that the agent fetches before the start."""
    files = {EXECUTOR_FILE: artifacts.executor_uri, ETCD_FILE: artifacts.etcd_uri}
    return tuple(Uri(value=uri, output_file=name, executable=True) for name, uri in files.items())


def _tool(artifacts: Artifacts) -> tuple[tuple[str, str], ...]:
    """The tool that restores snapshots: executors fetch it after the start."""
    restorer = artifacts.restorer
    return () if restorer is None else ((TOOL_VARIABLE, str(restorer.tool)),)

"""This module builds new members and their Mesos tasks from a placement."""

from collections.abc import Iterable, Mapping

from attrs import evolve, frozen

from etcdmesos.certificates.contents import members_name
from etcdmesos.cluster.queries.launch_config import (
    NEW_HOSTNAME_KEY,
    VOLUME_DISK_KEY,
    VOLUME_ROLE_KEY,
    _has_external_tls_peer,
    etcd_options,
)
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import (
    Member,
    Purpose,
    Record,
    RecordedTask,
    Role,
    Step,
    task_number,
)
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.cluster.steps.member_steps import advance_member
from etcdmesos.cluster.tasks.labels import LEFTOVER, PREFIX, labels_of
from etcdmesos.etcd.members import MemberList
from etcdmesos.mesos.containers import Container, mounts_for_old_sandbox
from etcdmesos.mesos.resources import (
    CONTAINER_PATH,
    Resource,
    as_reserved,
    as_volume,
    disk_root,
    resource_totals,
    volume_id,
    with_mount_point,
)
from etcdmesos.mesos.tasks import DiscoveryPort, Task, Uri
from etcdmesos.protocol.member_spec import SERVE_WHEN_DRAINED, MemberSpec
from etcdmesos.protocol.orders import TOOL_VARIABLE
from etcdmesos.protocol.seed_note import LOST_CLUSTER_VARIABLE

TASK_NAME = Purpose.SERVER.value
LEFTOVER_NAME = "etcd-leftover"
TLS_DISCOVERY_NAME = "etcd-client-ssl"
"""`etcdctl --discovery-srv` looks up this name in DNS."""
EXECUTOR_FILE = "etcd-mesos-executor"
ETCD_FILE = "etcd"
ENTER_SANDBOX = 'cd "$MESOS_SANDBOX" 2>/dev/null'
"""An image's WorkingDir replaces the sandbox as the working directory.  If this fails for lack of
permission, the executor explains that."""


def new_member(
    place: Placement,
    number: int,
    generation: int,
    settings: Settings,
    launched_at: float = 0.0,
    launched_with: Mapping[str, str] | None = None,
) -> Member:
    """Return the voter `etcd-<number>` of a new cluster, with its first task at `place`.

    The number must never have been used.  `launched_at` is a Unix time, and `launched_with` is the
    launch config to save with the task.
    """
    # Reuse the fields of a new learner, although the first members start as voters.
    launched = advance_member(new_learner(place, number, generation, settings), "launched")
    voter = evolve(launched, role=Role.VOTER, initial_state="new")
    return with_task(voter, place, launched_at, launched_with)


def new_learner(place: Placement, number: int, generation: int, settings: Settings) -> Member:
    """Return the learner `etcd-<number>` for an existing cluster.  It has no task yet."""
    return Member(
        name=f"etcd-{number}",
        generation=generation,
        role=Role.LEARNER,
        step=Step.ADDING,
        initial_state="existing",
        scheme="http" if settings.tls is None or settings.tls.optional else "https",
        has_optional_tls=settings.tls is not None and settings.tls.optional,
        host=place.address,
        peer_port=place.peer_port,
        client_port=place.client_port,
        metrics_port=place.metrics_port,
        agent_id=place.agent_id,
        hostname=place.hostname,
        region=place.region,
        zone=place.zone,
        attributes=place.attributes,
        etcd_sha256=settings.artifacts.etcd_sha256,
        volume_size=place.volume.amount if place.volume else 0.0,
    )


def with_task(
    member: Member,
    place: Placement,
    launched_at: float = 0.0,
    launched_with: Mapping[str, str] | None = None,
) -> Member:
    """Return `member` with a new task at `place`, and without its tasks that have exited.

    `launched_at` is a Unix time, and `launched_with` is the launch config to save.  Every task has
    its own executor, because an agent can only force a whole executor to exit, and that must stop
    no other member.
    """
    number = task_number(member.tasks[-1].id) + 1 if member.tasks else 1
    task_id = f"{member.name}-{number}"
    new_hostname = {NEW_HOSTNAME_KEY: place.hostname} if place.hostname != member.hostname else {}
    launch_config = {**(launched_with or {}), **_volume_entries(place), **new_hostname}
    address_changed = bool(member.tasks) and place.address != member.host
    ports = (place.peer_port, place.client_port)
    ports_changed = bool(member.tasks) and ports != (member.peer_port, member.client_port)
    task = RecordedTask(
        id=task_id,
        purpose=Purpose.SERVER,
        agent_id=place.agent_id,
        executor_id=task_id,
        launched_at=launched_at,
        launch_config=launch_config,
        new_address=place.address if address_changed else "",
        new_ports=ports if ports_changed else (),
    )
    return evolve(member, tasks=(*(old for old in member.tasks if not old.final_state), task))


def _volume_entries(place: Placement) -> dict[str, str]:
    """Return the launch config entries for the volume's role and disk, or {} without a volume."""
    if place.volume is None:
        return {}
    mesos_fields = place.volume.tags
    role = mesos_fields.get("role", "*")
    if role == "*":
        # The disk is not reserved yet.  It will be, for the role that it was offered to.
        role = mesos_fields.get("allocation_info", {}).get("role", "")
    root = disk_root(place.volume)
    return {VOLUME_ROLE_KEY: role, VOLUME_DISK_KEY: root} if root else {VOLUME_ROLE_KEY: role}


def initial_cluster(members: Iterable[Member], listing: MemberList | None = None) -> str:
    """Return etcd's `--initial-cluster` for `members`.

    Peer URLs in `listing` take precedence.  An operator may have changed them, and a new member
    cannot join if its URLs differ from etcd's.
    """
    peers = []
    for member in members:
        entry = listing.by_id(member.id) if listing is not None and member.id else None
        urls = entry.peer_urls if entry is not None else (member.peer_url,)
        peers += [f"{member.name}={url}" for url in urls]
    return ",".join(peers)


def server_task(
    member: Member,
    place: Placement,
    record: Record,
    settings: Settings,
    *,
    listing: MemberList | None = None,
    own_data: bool = False,
) -> Task:
    """Build the Mesos task that runs `member`.

    A learner joins the members in `listing`.  With `own_data`, etcd starts on the data that an
    earlier task left.  The task's labels are enough to rebuild the member from the master's state.
    """
    task = member.tasks[-1]
    secure = member.scheme == "https"
    seed = seed_of(record)  # the member that starts the new cluster of a reseed or restore
    if own_data:
        # Peers cannot reach a member at a new address, so etcd starts there only as the seed.
        defers_etcd = member.has_moved and (seed is None or seed.name != member.name)
    else:
        defers_etcd = record.restore is not None
    member = member.at_task_address()
    spec = MemberSpec(
        name=member.name,
        generation=member.generation,
        epoch=record.epoch,
        token=record.cluster_token_for(member.generation),
        initial_cluster=initial_cluster(record.members, listing),
        initial_cluster_state=member.initial_state,
        scheme=member.scheme,
        host=member.host,
        peer_port=member.peer_port,
        client_port=member.client_port,
        quota_bytes=settings.quota_bytes,
        options=(*etcd_options(record, settings), *_metrics_options(member)),
        grace_seconds=settings.grace,
        restores=defers_etcd,  # etcd starts only after a command has restored a snapshot
        # The earlier task's sandbox.  "." stands in for an unknown one, as "" means no data.
        data_from=(member.sandbox or ".") if own_data else "",
        member_id=member.id if own_data else "",
        # The name that all members' certificates share.
        members_name=members_name(record.framework_name)
        if secure or member.has_optional_tls
        else "",
        certified=member.has_optional_tls,
        any_peer=_has_external_tls_peer(record),  # accept peer certificates without that name
    )
    resources = _task_resources(member, place, record, settings)
    return Task(
        id=task.id,
        name=TASK_NAME,
        agent_id=task.agent_id,
        executor_id=task.executor_id,
        command=_executor_command(member),
        user=settings.task_user,
        container=_container(member, spec, record, settings),
        uris=_program_uris(settings.artifacts),
        environment=(
            SERVE_WHEN_DRAINED,
            *_restore_tool_environment(settings.artifacts),
            *([(LOST_CLUSTER_VARIABLE, record.cluster_id)] if record.restore else ()),
            *(settings.backups.environment if settings.backups else ()),
        ),
        resources=resources.task,
        executor_resources=resources.executor,
        reserve=resources.reserve,
        create=resources.create,
        labels=labels_of(member, record),
        # The task's DNS SRV record is for clients if it uses TLS, and otherwise for peers.
        discovery_name=TLS_DISCOVERY_NAME if secure else TASK_NAME,
        ports=_discovery_ports(member),
        data=spec.to_json(),
        grace_seconds=settings.grace,
    )


def _executor_command(member: Member) -> str:
    """Return the shell command that starts the member's executor."""
    volume_flag = f" -volume={CONTAINER_PATH}" if member.volume_size else ""
    tls_flag = " -tls" if member.scheme == "https" or member.has_optional_tls else ""
    # The executor is started by sh, which prints the reason if it cannot be run.
    return (
        f"{ENTER_SANDBOX}; exec sh ./{EXECUTOR_FILE} -etcd-bin=./{ETCD_FILE}{volume_flag}{tls_flag}"
    )


def _discovery_ports(member: Member) -> tuple[DiscoveryPort, ...]:
    """Return the member's ports for Mesos-DNS, which publishes all tcp ports in one SRV record.

    Without TLS, that record is `_etcd-server._tcp`.  It must list only peer ports, or
    `etcd --discovery-srv` forms a cluster of twice the size.  So the client port gets its own
    protocol, as in the original etcd-mesos: `_etcd-server._client`.  With TLS, the record is for
    clients, so the peer port gets its own protocol instead.
    """
    secure = member.scheme == "https"
    return (
        DiscoveryPort(number=member.peer_port, name="peer", protocol="peer" if secure else "tcp"),
        DiscoveryPort(
            number=member.client_port, name="client", protocol="tcp" if secure else "client"
        ),
        *_metrics_discovery_ports(member),
    )


def _container(
    member: Member, spec: MemberSpec, record: Record, settings: Settings
) -> Container | None:
    """Return the container for -container-image, or None without that flag.

    It mounts the old sandbox that has the member's data.  Mesos itself mounts a persistent volume.
    """
    if not settings.container_image:
        return None
    mounts = mounts_for_old_sandbox(spec.data_from, member.tasks[-1].agent_id, record.framework_id)
    return Container(image=settings.container_image, mounts=() if member.volume_size else mounts)


def leftover_task(member: Member, place: Placement, record: Record, settings: Settings) -> Task:
    """Build a task that takes over a former member's data, and never starts etcd on it.

    Neither its name nor its labels are those of a member, so clients ignore it.
    """
    member = evolve(member, generation=record.generation, metrics_port=0)
    if settings.tls is None:
        member = evolve(member, scheme="http", has_optional_tls=False)
    task = server_task(member, place, record, settings, own_data=True)
    single_member_cluster = f"{member.name}={member.peer_url}"
    # With `restores`, the executor waits for a command instead of starting etcd.
    spec = evolve(
        MemberSpec.from_json(task.data), restores=True, initial_cluster=single_member_cluster
    )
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
class _TaskResources:
    """A task has these resources.  Some must be reserved or created before its launch."""

    task: tuple[Resource, ...]
    executor: tuple[Resource, ...]
    reserve: tuple[Resource, ...] = ()
    create: tuple[Resource, ...] = ()


def _task_resources(
    member: Member, place: Placement, record: Record, settings: Settings
) -> _TaskResources:
    """Return the resources of the member's task, and what to reserve and create for a new volume.

    CPUs, memory and ports are reserved along with the volume.  The member could not restart with a
    disk alone, and the other members know it by its ports.
    """
    volume = place.volume
    volume_settings = settings.volumes
    if volume is None:
        return _TaskResources(task=place.resources, executor=place.executor_resources)
    volume_exists = bool(volume_id(volume))
    if volume_exists or volume_settings is None:
        volume = with_mount_point(volume)
        return _TaskResources(task=(*place.resources, volume), executor=place.executor_resources)
    # The volume is new.  The claim is the label that reserves resources for this member.
    scalars = (*place.resources, *place.executor_resources)
    size = resource_totals(r for r in scalars if r.tags.get("role", "*") == "*")
    claim = evolve(record.claim_of(member.name), size=size)
    reservation = (claim, volume_settings.role, volume_settings.principal)
    task = as_reserved(place.resources, *reservation)
    executor = as_reserved(place.executor_resources, *reservation)
    (disk,) = as_reserved([volume], *reservation)
    volume = as_volume(disk, claim, volume_settings.principal)
    as_offered = (*place.resources, *place.executor_resources, place.volume)
    as_needed = (*task, *executor, disk)
    not_yet_reserved = tuple(
        needed for offered, needed in zip(as_offered, as_needed, strict=True) if offered != needed
    )
    return _TaskResources(
        task=(*task, with_mount_point(volume)),
        executor=executor,
        reserve=not_yet_reserved,
        create=(volume,),
    )


def _metrics_options(member: Member) -> tuple[str, ...]:
    """Return etcd's option for the member's separate metrics port, if it has one."""
    return (f"--listen-metrics-urls={member.metrics_url}",) if member.metrics_port else ()


def _metrics_discovery_ports(member: Member) -> tuple[DiscoveryPort, ...]:
    """Return the member's metrics port for service discovery, if it has one."""
    if not member.metrics_port:
        return ()
    return (DiscoveryPort(number=member.metrics_port, name="metrics", protocol="metrics"),)


def _program_uris(artifacts: Artifacts) -> tuple[Uri, ...]:
    """Return the URIs of the executor and etcd, which the agent fetches before the task starts."""
    files = {EXECUTOR_FILE: artifacts.executor_uri, ETCD_FILE: artifacts.etcd_uri}
    return tuple(Uri(value=uri, output_file=name, executable=True) for name, uri in files.items())


def _restore_tool_environment(artifacts: Artifacts) -> tuple[tuple[str, str], ...]:
    """Return the environment variable that tells the executor where to fetch the restore tool."""
    restorer = artifacts.restorer
    return () if restorer is None else ((TOOL_VARIABLE, str(restorer.tool)),)

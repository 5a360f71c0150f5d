"""Opens the artifact port, where agents fetch programs and executors exchange snapshots."""

from contextlib import ExitStack
from pathlib import Path

from attrs import evolve, frozen

from etcdmesos.adapters.http.artifacts import ArtifactServer, Relay
from etcdmesos.adapters.http.intake import Intake
from etcdmesos.adapters.processes.programs import etcd_version
from etcdmesos.adapters.stores.kept_programs import archive_programs
from etcdmesos.cluster.state.settings import Artifacts, Restorer
from etcdmesos.config.addresses import Addresses
from etcdmesos.config.programs import EXECUTOR, ProgramSet
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.versions import format_version
from etcdmesos.loggers import get_logger
lazy from etcdmesos.adapters.certificates.authority import self_signed_identity

log = get_logger("etcdmesos.scheduler")

RESTORER = "etcd-restorer"
"""The name under which executors fetch etcdutl or etcdctl."""


@frozen(kw_only=True)
class ArtifactPort:
    """What the open port serves."""

    url: str
    artifacts: Artifacts
    relay: Relay
    intake: Intake
    certificate: bytes
    """For snapshots that are sent with TLS; empty if none are."""


def open_artifact_port(
    config: SchedulerConfig, programs: ProgramSet, addresses: Addresses, resources: ExitStack
) -> ArtifactPort:
    """Start the HTTP server from which agents fetch `programs`, and executors exchange snapshots.

    The programs of earlier starts get names such as `etcd.1`.  Raises BadUsage and Unavailable.
    """
    earlier = _save_programs(config, programs)
    by_suffix = {"": programs} | {f".{number}": earlier[number] for number in earlier}
    relay = Relay()  # sends snapshots to executors, for restores
    intake = Intake()  # receives snapshots from executors, for backups
    identity = self_signed_identity()  # for snapshots that pass through the scheduler
    paths_by_name = {
        name + suffix: path
        for suffix, program_set in by_suffix.items()
        for name, path in _files(program_set)
    }
    server = ArtifactServer(
        paths_by_name,
        addresses.listen,
        config.artifact_port,
        (relay.route, intake.route),
        config.advertise_artifact_port,
        identity.server_context(),
    )
    resources.callback(server.close)
    server.start()
    current_artifacts, *earlier_artifacts = (
        _artifacts(program_set, suffix, server, addresses.advertised)
        for suffix, program_set in by_suffix.items()
    )
    return ArtifactPort(
        url=server.address(addresses.advertised),
        artifacts=evolve(current_artifacts, kept=tuple(earlier_artifacts)),
        relay=relay,
        intake=intake,
        certificate=identity.certificate,
    )


def _files(programs: ProgramSet) -> list[tuple[str, Path]]:
    """Return the download name and the local path of each program that agents fetch."""
    files = {EXECUTOR: programs.executor, "etcd": programs.etcd, RESTORER: programs.restorer}
    return [(name, path) for name, path in files.items() if path is not None]


def _artifacts(programs: ProgramSet, suffix: str, server: ArtifactServer, host: str) -> Artifacts:
    """Return the download URLs and hashes of `programs`, whose served names end in `suffix`."""
    restorer = None
    if programs.restorer is not None:
        restorer = Restorer(
            name=programs.restorer_name,
            uri=server.uri(RESTORER + suffix, host),
            sha256=server.sha256(RESTORER + suffix),
        )
    return Artifacts(
        executor_uri=server.uri(EXECUTOR + suffix, host),
        etcd_uri=server.uri("etcd" + suffix, host),
        etcd_sha256=server.sha256("etcd" + suffix),
        etcd_version=format_version(programs.etcd_version),
        restorer=restorer,
    )


def _save_programs(config: SchedulerConfig, current: ProgramSet) -> dict[int, ProgramSet]:
    """Save the `current` binaries in -artifact-dir, and return earlier ones, newest as number 1.

    Errors are only logged: the scheduler still starts, but `rollout undo` lacks those binaries.
    """
    if not config.artifact_dir:
        return {}
    files = {EXECUTOR: current.executor, "etcd": current.etcd}
    if current.restorer is not None:
        files[current.restorer_name] = current.restorer
    try:
        folders = archive_programs(Path(config.artifact_dir) / config.framework, files)
    except EtcdMesosError as error:
        log.warning("-artifact-dir: cannot save the programs: %s", error)
        return {}
    earlier = {}
    for number, folder in enumerate(folders, 1):
        try:
            earlier[number] = ProgramSet(
                executor=folder / EXECUTOR,
                etcd=folder / "etcd",
                etcd_version=etcd_version(folder / "etcd"),
                restorer=next(filter(Path.exists, (folder / "etcdutl", folder / "etcdctl")), None),
            )
        except EtcdMesosError as error:
            log.warning("-artifact-dir: ignoring %s: %s", folder, error)
    return earlier

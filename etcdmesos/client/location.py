"""Finds out where backups are stored: from the config, a backup's URL, or the scheduler."""

from urllib.parse import unquote

from attrs import evolve, field, frozen

from etcdmesos import flags as f
from etcdmesos.adapters.backups.target import Target
from etcdmesos.backups.manifest import MANIFEST_SUFFIX, SNAPSHOT_SUFFIX, origin_of
from etcdmesos.backups.plan import Request
from etcdmesos.backups.source import LATEST
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import NoAnswer, NoBackup
from etcdmesos.client.status import Document
from etcdmesos.config.target import TargetConfig
from etcdmesos.errors import BadUsage

NO_TARGET = "this scheduler takes no backups: start it with -backup-url"


@frozen(kw_only=True, slots=False)
class RepositoryConfig(TargetConfig):
    """How to read backups on this machine.  Without `backup_url`, the scheduler's is used."""

    # fmt: off
    cluster_name: str = f.setting(f.text, "default",
        "the cluster's name; with -backup-url, whose backups to read")
    framework_name: str = f.setting(f.text, "",
        "whose backups to use, with -backup-url", unset="the only framework that has backups there")
    seconds: float = f.setting(f.duration, 3600.0,
        "timeout for reading a backup, besides a second for each MiB")
    work_dir: str = f.setting(f.text, "", "directory to restore in", unset="a temporary directory")
    # fmt: on
    backup_target: Target | None = field(default=None, repr=False)  # it may hold credentials
    """A custom target with this cluster's backups.  It replaces the target at the backup URL."""

    def __attrs_post_init__(self) -> None:
        # These mistakes are likely, because Scheduler takes a URL or a function.
        if isinstance(self.backup_target, str) or callable(self.backup_target):
            raise BadUsage("backup_target: must be a Target object, and not a URL or a function")


@frozen
class Location:
    """A folder of backups."""

    config: RepositoryConfig
    request: Request | None = None
    """Selects the owner of the backups, if the config does not."""


def with_target(
    connection: Connection, config: RepositoryConfig
) -> tuple[RepositoryConfig, Document]:
    """Return `config` with the scheduler's backup target, and the status that names it."""
    try:
        status = connection.get("status")
    except NoAnswer as error:
        advice = "without a scheduler, set -backup-url and -cluster-name"
        raise NoAnswer(f"{error}; {advice}") from None
    backups = status["backups"]
    if backups is None:
        raise NoBackup(NO_TARGET)
    has_url = "://" in backups["target"]
    if not has_url and config.backup_target is None:
        cluster = status["cluster_name"]
        raise BadUsage(
            f"cannot read the scheduler's custom backup target: copy its files to /DIR/{cluster} "
            f"and set -backup-url=file:///DIR -cluster-name={cluster}, or restore keys from Python "
            "with KeysConfig(backup_target=...)"
        )
    config = _with_s3_defaults(config, backups)
    return evolve(config, backup_url=backups["target"], cluster_name=status["cluster_name"]), status


def with_folder(connection: Connection, config: RepositoryConfig, url: str) -> RepositoryConfig:
    """Return a copy of `config` that reads the backups at `url`, which is TARGET/CLUSTER_NAME.

    The URL may be on another server than the cluster's own backups.  The -restore-* flags describe
    that server, so they override the -backup-* flags.  Unset S3 settings come from the scheduler.
    """
    target, _, cluster = url.rpartition("/")
    if target.startswith("s3://"):
        scheduler_settings = connection.get("backups")
        config = _with_s3_defaults(config, scheduler_settings, prefix="restore_")
    return evolve(
        config,
        backup_url=target,
        backup_target=None,
        cluster_name=unquote(cluster),
        backup_credentials_file=config.restore_credentials_file or config.backup_credentials_file,
        backup_s3_endpoint=config.restore_s3_endpoint or config.backup_s3_endpoint,
        backup_s3_region=config.restore_s3_region or config.backup_s3_region,
        backup_s3_addressing=config.restore_s3_addressing or config.backup_s3_addressing,
    )


def _with_s3_defaults(
    config: RepositoryConfig, backups: Document, prefix: str = ""
) -> RepositoryConfig:
    """Fill in unset S3 settings from the scheduler's response `backups`.

    Fields with `prefix` (such as "restore_") are preferred.
    """

    def default(name: str) -> str:
        return backups.get(prefix + name) or backups.get(name) or ""

    return evolve(
        config,
        backup_s3_endpoint=config.backup_s3_endpoint or default("s3_endpoint"),
        backup_s3_region=config.backup_s3_region or default("s3_region"),
        backup_s3_addressing=config.backup_s3_addressing or default("s3_addressing"),
    )


def locate_source(
    connection: Connection, config: RepositoryConfig, source: str
) -> tuple[Location, str]:
    """Return the location and the name of the backup that `source` means for this cluster."""
    folder, name = "", source
    if "://" in source:
        folder, name = split_url(source)
        config = with_folder(connection, config, folder)
    # Several frameworks can share a folder.  If the user gave a folder but no framework, ask the
    # scheduler whose backups `latest` means.
    if name == LATEST and config.backup_url and not config.framework_name:
        framework_filter = _request_for_latest(connection, config, folder)
        return Location(config, framework_filter), name
    return Location(config), name


def _request_for_latest(connection: Connection, config: RepositoryConfig, folder: str) -> Request:
    """Ask the scheduler whose backups `latest` means.  `folder` is from the source's URL, or ""."""
    status = connection.get("status")
    request = own_backups_request(status)
    own_folder = (status["backups"] or {}).get("target"), status["cluster_name"]
    if folder or (config.backup_url.rstrip("/"), config.cluster_name) != own_folder:
        # Outside the cluster's own folder, another framework's backups may be used too.
        return Request(owner=request.owner, any_owner=True)
    return request


def split_url(url: str) -> tuple[str, str]:
    """Split the URL of a backup, or of one of its files, into the folder and the backup's name."""
    folder, _, name = (
        url.removesuffix(MANIFEST_SUFFIX).removesuffix(SNAPSHOT_SUFFIX).rpartition("/")
    )
    return folder, name


def own_backups_request(status: Document) -> Request:
    """Return a restore request that selects only the backups of the framework in `status`."""
    framework_id = status.get("first_framework_id") or status["framework_id"]
    # Without a cluster yet, any framework ID with the same name will do.
    origin = origin_of(framework_id) if status["cluster_id"] else ""
    return Request(origin=origin, owner=status.get("framework_name", ""))

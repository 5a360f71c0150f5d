"""The flags and the advice of the commands that read the backup target."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from attrs import evolve

from etcdmesos import flags as f
from etcdmesos.adapters.backups.targets.target_url import TargetUrl
from etcdmesos.client.admin import Client
from etcdmesos.client.errors import NoAnswer, NoBackup, Refused
from etcdmesos.client.location import RepositoryConfig
from etcdmesos.config.target import target_url
from etcdmesos.errors import BadUsage

from . import PROGRAM
from .named_cluster import WrongCluster, require_names
from .output import Values

_DECLARED = f.flags_of(RepositoryConfig)
_GROUP = "Reading backups"
LOCATION_FLAGS = f.group(
    _GROUP,
    *f.with_prefix(RepositoryConfig, "backup-"),
    _DECLARED["cluster-name"],
    _DECLARED["framework-name"],
)
SOURCE_FLAGS: tuple[f.Flag, ...] = f.with_prefix(RepositoryConfig, "restore-")
READING_FLAGS: tuple[f.Flag, ...] = f.group(
    _GROUP, *LOCATION_FLAGS, _DECLARED["seconds"], _DECLARED["work-dir"]
)
"""The flags of the commands that read a backup on this machine."""


def repository_config[Config: RepositoryConfig](
    config_class: type[Config], client: Client, values: Values
) -> Config:
    """Return the config for reading backups.  Raises BadUsage.

    With a `backup_url`, backups are read without the scheduler, which alone knows of the last
    seconds of the change log.  So a URL that only comes from the -config file is dropped if the
    scheduler responds and uses the same folder.
    """
    config = f.to_config(config_class, values)
    if values.on_command_line("admin") and (name := values.from_file.get("cluster-name")):
        with suppress(NoAnswer, Refused):  # the file's backups are not those of another cluster
            require_names({"cluster_name": name}, client.get("status"))
    url = target_url(config) if "backup-url" in values.from_file else None
    if url is None:
        return config
    source = values.get("source", "")
    if "backup-credentials-file" in values.from_file and _is_on_other_server(source, url):
        config = evolve(config, backup_credentials_file="")  # never sent to another host
    return evolve(config, backup_url="") if _scheduler_uses(client, url, config) else config


def require_scheduler_target(client: Client, values: Values, advice: str) -> None:
    """Raise BadUsage if flags name a backup target that the scheduler would not use.

    A variable causes only a warning, because it may be meant for the commands that read backups.
    """
    for flag, field in (("backup-url", "target"), ("backup-s3-endpoint", "s3_endpoint")):
        named = values[flag.replace("-", "_")]
        if not named or flag in values.from_file:
            continue
        if flag == "backup-url":
            named = str(target_url(f.to_config(RepositoryConfig, values)))
        status = client.get("status")
        actual = status["backups"][field] if status["backups"] else ""
        if actual.rstrip("/") != named.rstrip("/"):
            problem = (
                f"{values.settings[flag].name} differs from that of cluster "
                f"{status['cluster_name']} ({actual or 'none'}): {advice}"
            )
            if values.on_command_line(flag):
                raise BadUsage(problem)
            client.connection.reporter.warning(f"warning: {problem}")


def _is_on_other_server(source: str, url: TargetUrl) -> bool:
    """Return whether the backup `source` is on a server that must not get `url`'s credentials."""
    is_remote = "://" in source and not source.startswith("file:")
    with suppress(BadUsage):  # the restore reports an invalid URL, and names its place
        is_remote &= not url.may_share_credentials(TargetUrl.parse(source.rpartition("/")[0]))
    return is_remote


def _scheduler_uses(client: Client, url: TargetUrl, config: RepositoryConfig) -> bool:
    """Return whether the scheduler responds, and stores this cluster's backups at `url`."""
    try:
        status = client.get("status")
    except WrongCluster:
        return False  # reading needs no scheduler, and a write raises this again
    except (NoAnswer, Refused) as error:
        client.connection.reporter.warning(f"{error}; reading {url} without a scheduler")
        return False
    scheduler_location = (status["backups"] or {}).get("target"), status["cluster_name"]
    same_framework = config.framework_name in ("", status.get("framework_name"))
    return same_framework and scheduler_location == (str(url), config.cluster_name)


@contextmanager
def suggest_last_good_revision(values: Values) -> Iterator[None]:
    """If the change log is damaged, add the command for its last good revision to the error."""
    try:
        yield
    except NoBackup as error:
        if error.last_revision is None:
            raise
        command = _command_with_revision(values, error.last_revision)
        raise NoBackup(f"{error}; to use that moment, run: {command}") from None


def _command_with_revision(values: Values, revision: int) -> str:
    """Return the current command line, with its -at flag set to `revision`."""
    kept: list[str] = []
    arguments = iter(values["arguments"])
    for argument in arguments:
        if argument in ("-at", "--at"):
            next(arguments, None)
        elif not argument.startswith(("-at=", "--at=")):
            kept.append(argument)
    return shlex.join([PROGRAM, *kept, f"-at={revision}"])

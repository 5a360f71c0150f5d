"""The settings that give access to backups: the target, credentials, and private keys."""

import contextlib
import re
from collections.abc import Sequence
from typing import Literal, TypedDict
from urllib.parse import unquote, urlsplit

from attrs import evolve, frozen

from etcdmesos import flags as f
from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.targets.target_url import VIRTUAL, Access, TargetUrl
from etcdmesos.adapters.secret_file import read_secret
from etcdmesos.config.secrets import masked_repr
from etcdmesos.errors import BadUsage

FlagPrefix = Literal["backup", "restore"]
"""The cluster's own target, or a backup that is given by its URL.  It begins the flags' names."""
PRIVATE_KEY_FILE = "backup-private-key-file"
_ADDRESSING = f.OneOf(("path", VIRTUAL))
_AUTHORIZATION_PREFIX = re.compile("^authorization: *", re.IGNORECASE)
"""Some people put the header's name into the file, too."""


@frozen(kw_only=True, slots=False)
class TargetConfig:
    """Where backups are stored, and what is needed to read them."""

    # fmt: off
    backup_url: str = f.setting(f.address, "",
        "where to store backups: s3://bucket/prefix, hdfs://namenode:port/path, "
        "https://host/path, or file:///path for a folder that the scheduler and agents share.  "
        "For HDFS, use the HTTP port; for high availability, separate several NameNodes with "
        "commas", show=masked_repr)
    backup_credentials_file: str = f.setting(f.text, "",
        "file with the credentials for the backup target.  S3: KEY:SECRET; without a file, the "
        "credentials of the AWS tools are used.  HTTP: the Authorization header; an optional "
        "second line sets a different header for executors.  HDFS: a delegation token",
        needs="backup-url or -restore-from")
    backup_s3_endpoint: str = f.setting(f.address, "",
        "S3 server, http(s)://host:port", unset="AWS")
    backup_s3_region: str = f.setting(f.text, "", "S3 region", unset="from the AWS configuration")
    backup_s3_addressing: str = f.setting(_ADDRESSING, "",
        "where S3 requests name the bucket: in the path, or in the host name (virtual)",
        unset="path")
    backup_private_key_file: str = f.setting(f.text, "",
        "file with the age private keys that decrypt backups, in age-keygen's format")
    restore_credentials_file: str = f.setting(f.text, "",
        "file with the credentials for a backup that is given by its URL; same format as "
        "-backup-credentials-file")
    restore_s3_endpoint: str = f.setting(f.address, "",
        "S3 server of a backup that is given by its URL", unset="as for backups")
    restore_s3_region: str = f.setting(f.text, "",
        "S3 region of a backup that is given by its URL", unset="as for backups")
    restore_s3_addressing: str = f.setting(_ADDRESSING, "",
        "S3 addressing style for a backup that is given by its URL", unset="as for backups")
    # fmt: on


class S3Settings(TypedDict):
    """How to reach an S3 server.  An empty value means the default."""

    s3_endpoint: str
    s3_region: str
    s3_addressing: str


def target_url(config: TargetConfig) -> TargetUrl | None:
    """Parse `backup_url`, if it is set.  Raises BadUsage."""
    try:
        return TargetUrl.parse(config.backup_url) if config.backup_url else None
    except BadUsage as error:
        raise BadUsage(f"-backup-url: {error}") from None


def target_access(config: TargetConfig) -> Access | None:
    """Read the credentials for the cluster's own target, if it has one.  Raises BadUsage."""
    url = target_url(config)
    return _read_access(config, url, "backup", credentials="backup") if url else None


def source_access(config: TargetConfig, folder: str) -> tuple[Access, str]:
    """Return access to the backups at the URL `folder`, and their cluster's name.

    Raises BadUsage.
    """
    parent, _, cluster = folder.rpartition("/")
    url, own_url = TargetUrl.parse(parent), target_url(config)
    # Choose which credentials file to use.  That for backups is never sent to another host.
    credentials: FlagPrefix | None = None
    if config.restore_credentials_file:
        credentials = "restore"
    elif own_url is None or own_url.may_share_credentials(url):
        credentials = "backup"
        url = evolve(url, user=url.user or (own_url.user if own_url else ""))
    return _read_access(config, url, "restore", credentials), unquote(cluster)


def s3_settings(config: TargetConfig, prefix: FlagPrefix) -> S3Settings:
    """Return the S3 settings.  Those for restores default to those for backups.

    Raises BadUsage.
    """
    # For backups, an empty config makes each setting fall through to its -backup-* flag.
    overrides = config if prefix == "restore" else TargetConfig()
    endpoint = overrides.restore_s3_endpoint or config.backup_s3_endpoint
    region = overrides.restore_s3_region or config.backup_s3_region
    addressing = overrides.restore_s3_addressing or config.backup_s3_addressing
    if addressing not in ("", "path", VIRTUAL):
        raise BadUsage(f"-{prefix}-s3-addressing: '{addressing:.80}' is not one of path, {VIRTUAL}")
    flag = "-restore-s3-endpoint" if overrides.restore_s3_endpoint else "-backup-s3-endpoint"
    host = _host_of(endpoint, flag) if endpoint else ""
    if addressing == VIRTUAL and re.fullmatch(r"[\d.]+|.*:.*", host):
        raise BadUsage(f"{flag} is an IP address: use a host name, or -{prefix}-s3-addressing=path")
    return S3Settings(s3_endpoint=endpoint, s3_region=region, s3_addressing=addressing)


def _host_of(endpoint: str, flag: str) -> str:
    """Return the host in an S3 endpoint's URL, or raise BadUsage that names `flag`."""
    with contextlib.suppress(ValueError):
        parts = urlsplit(endpoint)
        if parts.scheme in ("http", "https") and parts.hostname and "@" not in parts.netloc:
            return parts.hostname
    raise BadUsage(f"{flag}: must be http(s)://host:port")


def _read_access(
    config: TargetConfig, url: TargetUrl, prefix: FlagPrefix, credentials: FlagPrefix | None
) -> Access:
    """Read the credentials and S3 settings for the backups at `url`.  Raises BadUsage.

    `prefix` selects the -backup-… or -restore-… flags for S3, and `credentials` for the file.
    """
    s3 = s3_settings(config, prefix)
    virtual = url.scheme == "s3" and s3["s3_addressing"] == VIRTUAL
    if virtual and not re.fullmatch(r"[a-z0-9][a-z0-9.-]*", url.host):
        raise BadUsage(
            f"the bucket {url.host} is not a valid host name: set -{prefix}-s3-addressing=path"
        )
    files = {"backup": config.backup_credentials_file, "restore": config.restore_credentials_file}
    flag = f"{credentials}-credentials-file"
    path = files[credentials] if credentials else ""

    def read() -> tuple[str, ...]:
        return _parse_credentials(read_secret(flag, path))

    secrets = read() if path else ()
    try:
        return Access(url=url, secrets=secrets, **s3, reread=read if path else None)
    except BadUsage as error:
        raise BadUsage(f"-{flag}={path}: {error}") from None


def _parse_credentials(text: str) -> tuple[str, ...]:
    """Return the secrets in a credentials file, which has an AWS profile or one secret per line."""
    lines = [line.strip() for line in text.splitlines()]
    if aws_secrets := _aws_profile(lines):
        return aws_secrets
    return tuple(_AUTHORIZATION_PREFIX.sub("", line) for line in lines if line)


def _aws_profile(lines: Sequence[str]) -> tuple[str, ...]:
    """Return KEY:SECRET if `lines` are a credentials file of the AWS tools with a single profile.

    Temporary credentials, which have a session token, are of no use to a daemon.
    """
    assignments = [line.replace(" ", "").partition("=") for line in lines]
    profile = {name: value for name, _, value in assignments}
    has_repeated_keys = len(profile) != len(assignments)  # as in a file with several profiles
    if has_repeated_keys or "aws_session_token" in profile:
        return ()
    key, secret = profile.get("aws_access_key_id"), profile.get("aws_secret_access_key")
    return (f"{key}:{secret}",) if key and secret else ()


def private_keys(config: TargetConfig) -> age.PrivateKeys:
    """Return the keys that decrypt backups.  Raises BadUsage if their file is unusable now."""
    path = config.backup_private_key_file
    if not path:
        return age.NO_KEYS
    # Fail if the key itself was given as the path, before another error message can reveal it.
    reject_private_key(PRIVATE_KEY_FILE, path, "use the path of a file that contains it")
    _read_private_keys(path)  # only to report an unusable file early
    return age.PrivateKeys(read=lambda: _read_private_keys(path))


def _read_private_keys(path: str) -> tuple[str, ...]:
    keys = tuple(read_secret(PRIVATE_KEY_FILE, path).split())
    try:
        for key in keys:
            age.public_key_of(key)
    except BadUsage as error:
        raise BadUsage(f"-{PRIVATE_KEY_FILE}={path}: has a line that {error}") from None
    return keys


def reject_private_key(flag: str, text: str, advice: str) -> None:
    """Raise BadUsage if `text` is a private key.  Call it first: other errors repeat `text`."""
    if age.SECRET_PREFIX in text.upper():
        raise BadUsage(f"-{flag}: the value is a private key: {advice}")

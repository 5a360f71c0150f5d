"""Builds a target from -backup-url and the credentials file, without connecting to it."""

import threading
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, cast
from urllib.parse import SplitResult, quote, unquote, urlsplit

from attrs import evolve, field, frozen

from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.backups.targets.plain_http import HttpTarget
from etcdmesos.adapters.backups.targets.s3 import S3Target, resolve_account
from etcdmesos.adapters.backups.targets.webhdfs import WebHdfsTarget
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import bracket_ipv6

SCHEMES = ("s3", "hdfs", "http", "https", "file")
VIRTUAL = "virtual"
"""The addressing style that puts an S3 bucket into the host name."""
NAMENODE_PORT = 9870
"""The default WebHDFS port of a NameNode since Hadoop 3.  It was 50070 before."""
SAFE_PATH_CHARS = "/:@!$&'()*+,;="
"""The characters that need no escaping in a URL's path."""


@frozen(kw_only=True)
class TargetUrl:
    """The parsed URL of a target.  It contains no secrets."""

    scheme: str
    host: str
    """The bucket for S3, host or host:port for HTTP, host:port of one or more NameNodes, comma
    separated, for HDFS, "" for files."""
    path: str
    """The path, with a leading slash and no trailing one.  It may be "", except for file://."""
    user: str = ""
    """The owner of the files, for HDFS only."""

    def __str__(self) -> str:
        """Return the URL in readable form, escaping only what `parse` would misread."""
        user = f"{self.user}@" if self.user else ""
        path = self.path.replace("%", "%25").replace("?", "%3F").replace("#", "%23")
        return f"{self.scheme}://{user}{self.host}{path}"

    def may_share_credentials(self, other: TargetUrl) -> bool:
        """Return whether this URL's credentials may be used for `other` too.

        The two must have the same scheme and a common host.  For S3 the scheme is enough, because
        requests carry only a signature, and never the secret.
        """
        hosts = {*self.host.split(",")} & {*other.host.split(",")}
        return self.scheme == other.scheme and (self.scheme == "s3" or bool(hosts))

    @classmethod
    def parse(cls, text: str) -> TargetUrl:
        """Parse a target's URL.  Raises BadUsage, whose message never repeats a password."""
        text, other_namenodes = _split_namenodes(text)
        try:
            parts = urlsplit(text)
            port = parts.port
        except ValueError as error:
            raise BadUsage(f"is not a URL: {error}") from None
        if parts.scheme not in SCHEMES:
            raise BadUsage(f"must begin with one of {', '.join(s + '://' for s in SCHEMES)}")
        if parts.password is not None or (parts.username and parts.scheme != "hdfs"):
            raise BadUsage("contains credentials: put them into -backup-credentials-file")
        if parts.query or parts.fragment:
            raise BadUsage("must be a plain address, without ? or #")
        path = unquote(parts.path).rstrip("/")
        if parts.scheme == "file":
            if parts.netloc not in ("", "localhost") or not path:
                raise BadUsage("must be file:///path, a folder that the scheduler and agents share")
            return cls(scheme="file", host="", path=path)
        host = _host_of(parts, port, other_namenodes)
        return cls(scheme=parts.scheme, host=host, path=path, user=unquote(parts.username or ""))


def _host_of(parts: SplitResult, port: int | None, other_namenodes: Iterable[str]) -> str:
    """Return a URL's S3 bucket, HDFS NameNodes or HTTP server.  Raises BadUsage."""
    if not parts.hostname:
        raise BadUsage("has no bucket name" if parts.scheme == "s3" else "has no host")
    if "," in parts.hostname:
        raise BadUsage("has several hosts, which only hdfs:// supports")
    if parts.scheme == "s3":
        if port:
            raise BadUsage(
                "s3:// takes a bucket name: set the server with -backup-s3-endpoint or "
                "-restore-s3-endpoint"
            )
        return parts.netloc  # outside of AWS, buckets may have capital letters
    name = bracket_ipv6(parts.hostname)
    if parts.scheme == "hdfs":
        return ",".join([f"{name}:{port or NAMENODE_PORT}", *other_namenodes])
    return f"{name}:{port}" if port else name


def _split_namenodes(text: str) -> tuple[str, list[str]]:
    """Return an hdfs:// URL with only its first NameNode, and host:port of the others.

    Any other URL is returned unchanged.  Raises BadUsage.
    """
    scheme, separator, rest = text.partition("://")
    authority, slash, path = rest.partition("/")
    first, *others = authority.split(",")
    if scheme != "hdfs" or not others:
        return text, []
    other_hosts = [TargetUrl.parse(f"hdfs://{namenode.strip()}").host for namenode in others]
    return f"{scheme}{separator}{first}{slash}{path}", other_hosts


@frozen(kw_only=True)
class Access:
    """The URL of a target, with the credentials and settings for using it."""

    url: TargetUrl
    secrets: tuple[str, ...] = field(default=(), repr=False)
    """The lines of -backup-credentials-file.  S3: `KEY:SECRET`.  HTTP: the Authorization header of
    the scheduler's own requests, and in a second line, if there is one, that of the executors'.
    HDFS: a delegation token."""
    members_user: str = ""
    """The Unix user that executors write as, for a file:// target."""
    s3_endpoint: str = ""
    s3_region: str = ""
    s3_addressing: str = ""
    reread: Callable[[], tuple[str, ...]] | None = field(default=None, repr=False, eq=False)
    """Reads `secrets` again, because tokens expire and keys are rotated.  May raise BadUsage."""

    def __attrs_post_init__(self) -> None:
        max_lines = {"s3": 1, "hdfs": 1, "http": 2, "https": 2}.get(self.url.scheme, 0)
        if len(self.secrets) > max_lines:
            if not max_lines:
                raise BadUsage(f"is not needed for {self.url.scheme}://")
            lines = "one line" if max_lines == 1 else "two lines"
            raise BadUsage(f"must have at most {lines} for {self.url.scheme}://")
        if self.url.scheme == "s3" and self.secrets and not all(self.key_and_secret()):
            raise BadUsage("must contain KEY:SECRET for s3://")

    def key_and_secret(self) -> tuple[str, str]:
        """Return the S3 access key and secret, or two empty strings if there are none."""
        key, _, secret = self.secrets[0].rpartition(":") if self.secrets else ("", "", "")
        return key, secret


def opener(access: Access, cluster: str) -> Callable[[], Target]:
    """Return a function that opens the cluster's folder at the target.

    That function may raise TargetFailed.  For S3 it may be slow, because it loads botocore and
    looks for credentials.
    """
    if access.reread is None:
        return lambda: _open_target(access, cluster)
    return lambda: cast(Target, _ReopeningTarget(access, cluster))


class _ReopeningTarget:
    """A Target that is opened again whenever its credentials change."""

    def __init__(self, access: Access, cluster: str) -> None:
        self._access = _with_current_secrets(access)
        self._cluster = cluster
        self._target = _open_target(self._access, cluster)
        self._lock = threading.Lock()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.current_target(), name)

    def current_target(self) -> Target:
        """Read the credentials file, and return a target that uses its credentials."""
        with self._lock:
            access = _with_current_secrets(self._access)
            if access != self._access:
                self._access, self._target = access, _open_target(access, self._cluster)
            return self._target

    def below(self, folder: str) -> Target:
        """Return a subfolder's target, which also picks up changed credentials."""
        return cast(Target, _ReopeningSubfolder(self, folder))


class _ReopeningSubfolder:
    """A subfolder that always uses the current credentials of its parent."""

    def __init__(self, parent: _ReopeningTarget, folder: str) -> None:
        self._parent = parent
        self._folder = folder

    def __getattr__(self, name: str) -> Any:
        return getattr(self._parent.current_target().below(self._folder), name)


def _with_current_secrets(access: Access) -> Access:
    """Return `access` with the credentials file read again, or unchanged if that is invalid."""
    assert access.reread is not None
    try:
        return evolve(access, secrets=access.reread())
    except BadUsage:
        return access


def _open_target(access: Access, cluster: str) -> Target:
    url = access.url
    folder = f"{url.path}/{cluster}"
    if url.scheme == "s3":
        s3_account = resolve_account(access.s3_endpoint, access.s3_region, *access.key_and_secret())
        return S3Target(s3_account, url.host, folder, virtual_host=access.s3_addressing == VIRTUAL)
    if url.scheme == "hdfs":
        token = access.secrets[0] if access.secrets else ""
        return WebHdfsTarget(url.host, folder, user=url.user, delegation=token)
    if url.scheme == "file":
        return DirectoryTarget(Path(folder), access.members_user)
    # For HTTP, a second line of credentials is for executors.  Without it they use the first.
    scheduler_auth = access.secrets[0] if access.secrets else ""
    executor_auth = access.secrets[-1] if access.secrets else ""
    base = f"{url.scheme}://{url.host}{quote(folder, safe=SAFE_PATH_CHARS)}"
    return HttpTarget(base, authorization=scheduler_auth, upload_authorization=executor_auth)

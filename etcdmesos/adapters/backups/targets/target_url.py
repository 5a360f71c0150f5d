"""From -backup-url and the file of credentials to a target.  Opens no connection."""

from __future__ import annotations

import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast
from urllib.parse import quote, unquote, urlsplit

from attrs import evolve, field, frozen

from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.backups.targets.plain_http import HttpTarget
from etcdmesos.adapters.backups.targets.s3 import S3Target, account
from etcdmesos.adapters.backups.targets.webhdfs import WebHdfsTarget
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import bracketed

SCHEMES = ("s3", "hdfs", "http", "https", "file")
VIRTUAL = "virtual"
"""The addressing style that puts an S3 bucket into the host name."""
NAMENODE_PORT = 9870
"""Of WebHDFS on a NameNode since Hadoop 3; 50070 before."""
IN_PATHS = "/:@!$&'()*+,;="
"""What may stand in the path of an address as it is."""


@frozen(kw_only=True)
class TargetUrl:
    """A target, without secrets."""

    scheme: str
    host: str
    """The bucket for S3, host or host:port for HTTP, host:port of one or more NameNodes, comma
    separated, for HDFS, "" for files."""
    path: str
    """Without a slash at its end; for files absolute, otherwise "" or with one at its beginning."""
    user: str = ""
    """HDFS: who the files belong to."""

    def __str__(self) -> str:
        """People read it, and `parse` does: nothing is escaped but what would mean something."""
        user = f"{self.user}@" if self.user else ""
        path = self.path.replace("%", "%25").replace("?", "%3F").replace("#", "%23")
        return f"{self.scheme}://{user}{self.host}{path}"

    def same_place(self, other: TargetUrl) -> bool:
        """Whether who may get in here may be asked to there: the same servers answer.  S3 is never
        shown a secret, only what was signed with it."""
        hosts = {*self.host.split(",")} & {*other.host.split(",")}
        return self.scheme == other.scheme and (self.scheme == "s3" or bool(hosts))

    @classmethod
    def parse(cls, text: str) -> TargetUrl:
        """Raises BadUsage; the message never repeats a password."""
        text, others = _first_namenode(text)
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
        if not parts.hostname:
            raise BadUsage("has no host" if parts.scheme != "s3" else "has no bucket name")
        if "," in parts.hostname:
            raise BadUsage("has several hosts, which only hdfs:// supports")
        if parts.scheme == "s3" and port:
            raise BadUsage(
                "s3:// takes a bucket name: set the server with -backup-s3-endpoint or "
                "-restore-s3-endpoint"
            )
        name = bracketed(parts.hostname)
        host = f"{name}:{port}" if port else name
        if parts.scheme == "s3":
            host = parts.netloc  # outside of AWS, buckets may have capital letters
        if parts.scheme == "hdfs":
            host = ",".join([f"{name}:{port or NAMENODE_PORT}", *others])
        return cls(scheme=parts.scheme, host=host, path=path, user=unquote(parts.username or ""))


def _first_namenode(text: str) -> tuple[str, list[str]]:
    """An hdfs:// URL with its first NameNode alone, and host:port of the others.

    Raises BadUsage.
    """
    scheme, mark, rest = text.partition("://")
    authority, slash, path = rest.partition("/")
    first, *others = authority.split(",")
    if scheme != "hdfs" or not others:
        return text, []
    return f"{scheme}{mark}{first}{slash}{path}", [
        TargetUrl.parse(f"hdfs://{one.strip()}").host for one in others
    ]


@frozen(kw_only=True)
class Access:
    """Where backups go, and what is needed to get there."""

    url: TargetUrl
    secrets: tuple[str, ...] = field(default=(), repr=False)
    """The lines of -backup-credentials-file.  S3: `KEY:SECRET`.  HTTP: the Authorization header of
    the scheduler's own requests, and in a second line, if there is one, that of the executors'.
    HDFS: a delegation token."""
    members_user: str = ""
    """As whom executors write, where that is a folder."""
    s3_endpoint: str = ""
    s3_region: str = ""
    s3_addressing: str = ""
    reread: Callable[[], tuple[str, ...]] | None = field(default=None, repr=False, eq=False)
    """Gives those lines anew: tokens expire, and keys are changed.  May raise BadUsage."""

    def __attrs_post_init__(self) -> None:
        most = {"s3": 1, "hdfs": 1, "http": 2, "https": 2}.get(self.url.scheme, 0)
        if len(self.secrets) > most:
            if not most:
                raise BadUsage(f"is not needed for {self.url.scheme}://")
            lines = "one line" if most == 1 else "two lines"
            raise BadUsage(f"must have at most {lines} for {self.url.scheme}://")
        if self.url.scheme == "s3" and self.secrets and not all(self.key_and_secret()):
            raise BadUsage("must contain KEY:SECRET for s3://")

    def key_and_secret(self) -> tuple[str, str]:
        """S3's two, "" where there are none."""
        key, _, secret = self.secrets[0].rpartition(":") if self.secrets else ("", "", "")
        return key, secret


def opener(access: Access, cluster: str) -> Callable[[], Target]:
    """How to get at the folder of that cluster: a function that opens it, which may take time (S3's
    signing is loaded, credentials looked for) and raise TargetFailed."""
    if access.reread is None:
        return lambda: _opened(access, cluster)
    return lambda: cast(Target, _Reopened(access, cluster))


class _Reopened:
    """A Target that is opened again whenever its credentials are other ones."""

    def __init__(self, access: Access, cluster: str) -> None:
        self._access, self._cluster = _present(access), cluster
        self._target = _opened(self._access, cluster)
        self._lock = threading.Lock()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.present(), name)

    def present(self) -> Target:
        with self._lock:
            access = _present(self._access)
            if access != self._access:
                self._access, self._target = access, _opened(access, self._cluster)
            return self._target

    def below(self, folder: str) -> Target:
        return cast(Target, _ReopenedBelow(self, folder))


class _ReopenedBelow:
    """A subfolder that always has the present credentials of its parent."""

    def __init__(self, parent: _Reopened, folder: str) -> None:
        self._parent, self._folder = parent, folder

    def __getattr__(self, name: str) -> Any:
        return getattr(self._parent.present().below(self._folder), name)


def _present(access: Access) -> Access:
    """As the file says it now.  While that makes no sense, what it said before counts."""
    assert access.reread is not None
    try:
        return evolve(access, secrets=access.reread())
    except BadUsage:
        return access


def _opened(access: Access, cluster: str) -> Target:
    url = access.url
    folder = f"{url.path}/{cluster}"
    if url.scheme == "s3":
        found = account(access.s3_endpoint, access.s3_region, *access.key_and_secret())
        return S3Target(found, url.host, folder, virtual_host=access.s3_addressing == VIRTUAL)
    if url.scheme == "hdfs":
        token = access.secrets[0] if access.secrets else ""
        return WebHdfsTarget(url.host, folder, user=url.user, delegation=token)
    if url.scheme == "file":
        return DirectoryTarget(Path(folder), access.members_user)
    own = access.secrets[0] if access.secrets else ""
    theirs = access.secrets[-1] if access.secrets else ""
    base = f"{url.scheme}://{url.host}{quote(folder, safe=IN_PATHS)}"
    return HttpTarget(base, authorization=own, upload_authorization=theirs)

"""s3:// — S3 and what speaks like it.

Requests are signed by botocore, which also finds the credentials; its clients are not used, as they
need 30 MB of descriptions on disk and 20 MB of memory for the few calls made here.  An executor
gets pre-signed URLs: each lets it write one part of one object for a few minutes.

What is large goes in parts: an upload that S3 keeps, and charges for, until it is completed or
aborted.  Its id is in the parts' URLs, and in a small object beside (`….db.upload`), by which the
next scheduler ends what a dead one has left.  Listing uploads would take a permission more, and
MinIO lists them by the object's exact name alone.

Subfolders of `CLUSTER/` are in `CLUSTER.logs/`, because earlier versions list every key that starts
with `CLUSTER/`.
"""

from __future__ import annotations

import base64
import contextlib
import copy
import hashlib
import logging
import math
import os
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import parse_qs, quote, urlencode, urlsplit
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from attrs import evolve, frozen

from etcdmesos.adapters.backups.target import (
    SHORT,
    NotThere,
    TargetBusy,
    TargetFailed,
    Withheld,
    delete_each,
    read_each,
    subfolder,
)
from etcdmesos.adapters.backups.targets.aws_session import new_session
from etcdmesos.adapters.backups.targets.calls import (
    ANSWER_BYTES,
    CONTENT,
    Query,
    all_pages,
    answered,
    download,
    retried,
    writing,
)
from etcdmesos.adapters.backups.targets.refusals import (
    may_pass,
    s3_error,
)
from etcdmesos.adapters.backups.targets.s3_folders import list_in_groups
from etcdmesos.adapters.backups.targets.s3_regions import aws_endpoint, bucket_region, endpoint_in
from etcdmesos.adapters.http.client import Limits, Response
from etcdmesos.backups.manifest import origin_in
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.orders import Means, UploadTarget
from etcdmesos.untrusted_text import printable

log = get_logger(__name__)

MEBIBYTE = 1024 * 1024
ROOM = 2
"""An upload accepts this many times the estimated size."""
SMALLEST_PARTS = 64 * MEBIBYTE
ONE_PART_BYTES = SMALLEST_PARTS // ROOM
"""What is expected to be larger goes in parts."""
LARGEST_PART = 5 * 1024 * MEBIBYTE
"""S3's limit for one PUT."""
MOST_PARTS = 100
"""So that their URLs fit into one framework message (about 50 KB)."""
COMPLETING = Limits(idle=600.0, total=900.0)
"""S3 puts the parts together before it answers, which may take minutes."""
RENEW_EVERY = 60.0
"""Seconds.  Credentials may be exchanged while a snapshot is on its way, or read back."""

_UPLOAD = ".upload"
"""Ends the name of the object that holds the id of an upload in parts."""
_LISTING = "listing the bucket"
_SUBFOLDERS = ".logs"
_DELETED_AT_ONCE = 1000
"""S3's limit."""
_FEW_FOLDERS = 16
"""Up to this many folders are quickest to list with a request for each."""


class _Route(NamedTuple):
    """Where a request is sent, and the region that it is signed for."""

    endpoint: str
    region: str


_corrected_routes: dict[tuple[_Route, str], _Route] = {}
"""By configured route and bucket.  The process shares them, because it opens many targets."""


@frozen(kw_only=True)
class S3Account:
    """Where a bucket is, and as who to speak."""

    endpoint: str
    """http(s)://host:port, without a bucket."""
    region: str
    credentials: Any
    """botocore's Credentials, which renews itself where it can."""


def account(endpoint: str, region: str, key: str, secret: str) -> S3Account:
    """Raises TargetFailed when there are no credentials, or the file that has them can't be read.
    With no `key`, botocore looks where the AWS tools do: environment, ~/.aws, instance metadata."""
    # Not at the top: 0.2 s and 10 MB, for those who use S3.
    from botocore.credentials import Credentials

    found = Credentials(key, secret) if key else _found_credentials()
    region = region or os.environ.get("AWS_REGION", "")  # which botocore does not look at
    with _aws_tools():
        region = region or new_session().get_config_variable("region") or "us-east-1"
    endpoint = _as_signed(endpoint) or aws_endpoint(region)
    return S3Account(endpoint=endpoint, region=region, credentials=found)


def _as_signed(endpoint: str) -> str:
    """botocore signs the host in small letters and without the port that is HTTP's own; the server
    compares that with what it is asked by."""
    scheme, mark, rest = endpoint.rstrip("/").partition("://")
    host, slash, path = rest.partition("/")
    usual = {"http": ":80", "https": ":443"}.get(scheme, "")
    return f"{scheme}{mark}{host.lower().removesuffix(usual)}{slash}{path}"


def _found_credentials() -> Any:
    """Those that botocore finds now: of a role, with a token that has just been made."""
    with _aws_tools():
        found = new_session().get_credentials()
    if found is None:
        raise TargetFailed(
            "no S3 credentials: set -backup-credentials-file, or configure them for the AWS tools"
        )
    return found


@contextlib.contextmanager
def _aws_tools() -> Iterator[None]:
    """For what botocore finds as they do.  Raises TargetFailed without what it was told, which may
    be a secret."""
    from botocore.exceptions import BotoCoreError, ClientError, ConfigParseError

    _hide_botocore_debug_log()
    try:
        yield
    except ConfigParseError as error:
        # Its text names the file, and nothing of what is in it.
        raise TargetFailed(f"{error}: save it as UTF-8 without a byte-order mark") from None
    except (BotoCoreError, ClientError, OSError) as error:  # OSError: a missing token file
        raise TargetFailed(
            f"the AWS configuration provides no S3 credentials ({type(error).__name__}): run `aws "
            "sts get-caller-identity` as the same user to see why"
        ) from None


def _hide_botocore_debug_log() -> None:
    """Keep botocore from inheriting the level DEBUG, at which it logs tokens and signatures."""
    logger = logging.getLogger("botocore")  # noqa: TID251
    if logger.level == logging.NOTSET and logger.isEnabledFor(logging.DEBUG):
        logger.setLevel(logging.INFO)


class S3Target:
    """A Target."""

    def __init__(
        self, account: S3Account, bucket: str, folder: str, *, virtual_host: bool = False
    ) -> None:
        """With `virtual_host`, the bucket is named in the host name instead of the path."""
        self._account = account
        self._bucket = bucket
        self._virtual_host = virtual_host
        self._configured_route = _Route(account.endpoint, account.region)
        self._folder = folder.strip("/")
        self._renew_at = time.monotonic() + RENEW_EVERY
        self._top = self
        """The cluster's folder, which holds the credentials for its subfolders, too."""

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        self._top._renew_for(seconds)
        # This listing also finds the bucket's region.  An executor cannot sign its URLs again.
        with _cleaning_up():
            self._end_left_uploads(file)
        if size <= ONE_PART_BYTES:
            url = self._presigned("PUT", file, {}, seconds)
            return UploadTarget(means=Means.PUT, parts=(url,), part_bytes=SMALLEST_PARTS)
        part_bytes = max(SMALLEST_PARTS, math.ceil(size * ROOM / MOST_PARTS))
        if part_bytes > LARGEST_PART:
            raise TargetFailed(f"{size} bytes do not fit into {MOST_PARTS} parts")
        upload = self._begin(file)
        parts = tuple(
            self._presigned("PUT", file, {"partNumber": str(n), "uploadId": upload}, seconds)
            for n in range(1, math.ceil(size * ROOM / part_bytes) + 1)
        )
        return UploadTarget(means=Means.PUT, parts=parts, part_bytes=part_bytes)

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        upload_id = _upload_id(upload)
        if not upload_id:
            return
        listed = "".join(
            f"<Part><PartNumber>{n}</PartNumber><ETag>{escape(tag)}</ETag></Part>"
            for n, tag in enumerate(etags, 1)
        )
        body = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
        what, query = f"completing {file}", {"uploadId": upload_id}
        try:
            self._call("POST", file, what, query, body, limits=COMPLETING)
        except TargetFailed:
            if file not in self._names(file):  # only the answer may have been lost
                raise
        with _cleaning_up():
            self.delete(file + _UPLOAD)

    def abandon(self, file: str, upload: UploadTarget) -> None:
        if upload_id := _upload_id(upload):
            self._abort(file, upload_id)
        self.delete(file)

    def files(self) -> tuple[str, ...]:
        if self is self._top:  # not for each subfolder: finding credentials is slow
            self._renew_for(0.0)
        return tuple(name for name in self._names() if not name.endswith(_UPLOAD))

    def folders(self) -> tuple[str, ...]:
        # A store that ignores the delimiter lists the files in them instead.
        paths = self._listed(f"{self._folder}{_SUBFOLDERS}/", delimiter="/")
        return tuple(sorted({path.partition("/")[0] for path in paths if "/" in path}))

    def files_in_folders(self, folders: Sequence[str]) -> list[tuple[str, ...]]:
        """Return the files of each subfolder, without a request for each empty subfolder."""
        root = f"{self._folder}{_SUBFOLDERS}/"

        def all_paths(prefix: str) -> list[str]:
            return [prefix + rest for rest in self._listed(root + prefix)]

        def paths_if_few(prefix: str) -> list[str] | None:
            keys, next_page = self._page({"prefix": root + prefix}, {"list-type": "2"})
            return None if next_page else [key.removeprefix(root) for key in keys]

        if len(folders) > _FEW_FOLDERS:
            # A store may time out on the delete markers of a group, and still list each folder.
            with contextlib.suppress(TargetFailed):
                return list_in_groups(folders, all_paths, paths_if_few)
        return read_each(folders, lambda folder: self.below(folder).files())

    def _names(self, start: str = "") -> tuple[str, ...]:
        return tuple(start + rest for rest in self._listed(self._key(start)))

    def _listed(self, prefix: str, **options: str) -> tuple[str, ...]:
        """What follows `prefix` in all keys and common prefixes that start with it."""
        page = partial(self._page, {"prefix": prefix, **options})
        return tuple(
            key.removeprefix(prefix) for key in all_pages(page, {"list-type": "2"}, _LISTING)
        )

    def _page(self, scope: Query, position: Query) -> tuple[list[str], Query | None]:
        page = _parsed(self._call("GET", None, _LISTING, {**position, **scope}), "ListBucketResult")
        nodes = page.findall("{*}Contents/{*}Key") + page.findall("{*}CommonPrefixes/{*}Prefix")
        keys = [node.text or "" for node in nodes]
        token = page.findtext("{*}NextContinuationToken")
        marker = page.findtext("{*}NextMarker")
        truncated = page.findtext("{*}IsTruncated", "").strip().lower()
        if truncated == "false" or not (truncated or token or marker):
            return keys, None
        if token:
            return keys, {"list-type": "2", "continuation-token": token}
        # The store knows only version 1 of ListObjects.
        return keys, {"marker": marker or max(keys, default="")}

    @contextlib.contextmanager
    def read(self, file: str, *, seconds: float) -> Iterator[Iterator[bytes]]:
        what = f"reading {file}"

        def get(more: Mapping[str, str], limits: Limits) -> AbstractContextManager[Response]:
            return self._attempt("GET", file, what, {}, limits, headers=more, welcome=CONTENT)

        with contextlib.ExitStack() as stack:
            try:
                blocks = stack.enter_context(download(get, what, seconds))
            except Withheld as error:
                # S3 may answer 403 for a missing key if the user may list only some prefixes.
                if self._is_missing(file):
                    raise NotThere(f"{what}: there is no such file") from error
                raise
            yield blocks

    def _is_missing(self, file: str) -> bool:
        with contextlib.suppress(TargetFailed):
            return file not in self._names(file)
        return False

    def write(self, file: str, content: bytes) -> None:
        self._call("PUT", file, f"writing {file}", {}, content, limits=writing(len(content)))

    def delete(self, file: str) -> None:
        with contextlib.suppress(NotThere):
            self._call("DELETE", file, f"deleting {file}", {})

    def below(self, folder: str) -> S3Target:
        below = copy.copy(self)
        below._folder = f"{self._folder}{_SUBFOLDERS}/{subfolder(folder)}"
        return below

    def delete_folder(self, folder: str) -> None:
        below = self.below(folder)
        files = below._names()
        for first in range(0, len(files), _DELETED_AT_ONCE):
            some = files[first : first + _DELETED_AT_ONCE]
            if not below._deleted_at_once(some):
                delete_each(some, below.delete)

    def _deleted_at_once(self, files: Sequence[str]) -> bool:
        """Whether one request deleted them all.  Not every store has that request."""
        keys = "".join(f"<Object><Key>{escape(self._key(file))}</Key></Object>" for file in files)
        body = f"<Delete><Quiet>true</Quiet>{keys}</Delete>".encode()
        try:
            answer = self._call("POST", None, "deleting files", {"delete": ""}, body)
            return _parsed(answer, "DeleteResult").find("{*}Error") is None
        except TargetFailed:
            return False

    # Uploads in parts

    def _begin(self, file: str) -> str:
        """The id of a new upload, which is written down."""
        what = f"starting the upload of {file}"
        answer = self._call("POST", file, what, {"uploads": ""})
        upload = _parsed(answer, "InitiateMultipartUploadResult").findtext("{*}UploadId")
        if not upload:
            raise TargetFailed(f"{what}: not a valid S3 response")
        with _cleaning_up():
            self.write(file + _UPLOAD, upload.encode())
        return upload

    def _abort(self, file: str, upload: str) -> None:
        what = f"aborting the upload of {file}"
        with contextlib.suppress(NotThere):
            self._call("DELETE", file, what, {"uploadId": upload})
        self.delete(file + _UPLOAD)

    def _end_left_uploads(self, file: str) -> None:
        """Those that a scheduler of the same framework has begun, and died.

        Newest first, up to the first failure: a bucket that forbids deletes keeps every id, and the
        older uploads were ended before earlier backups.
        """
        for name in sorted(self._names(), reverse=True):
            left = name.removesuffix(_UPLOAD)
            if left != name and origin_in(_stem(left)) == origin_in(_stem(file)):
                with self.read(name, seconds=SHORT.total) as blocks:
                    upload = b"".join(blocks).decode(errors="replace")
                self._abort(left, upload)

    # Requests

    def _renew_for(self, seconds: float) -> None:
        """Have credentials that last so long.  What is signed ends with a role's token, which
        botocore renews in its last minutes alone; what stands in a file it never reads again."""
        self._renew_at = time.monotonic() + RENEW_EVERY
        held = self._account.credentials
        if hasattr(held, "refresh_needed"):
            due = held.refresh_needed(math.ceil(seconds))
        else:
            due = held.method != "explicit"  # which those of -backup-credentials-file are
        if due:
            self._account = evolve(self._account, credentials=_found_credentials())

    def _key(self, file: str) -> str:
        return f"{self._folder}/{file}" if self._folder else file

    def _route(self) -> _Route:
        return _corrected_routes.get((self._configured_route, self._bucket), self._configured_route)

    def _follow_region(self, used: _Route, what: str, response: Response, body: bytes) -> None:
        """If an error response names another region, switch to it and raise TargetBusy to retry."""
        region = bucket_region(response.status, response.headers, body)
        is_redirect = response.status < 400
        if not region or (region == used.region and not is_redirect):
            return
        route = _Route(endpoint_in(region, used.endpoint), region)
        message = (
            f"{what}: the bucket is in the region {region}: set -backup-s3-region and "
            "-backup-s3-endpoint for it, or -restore-s3-region and -restore-s3-endpoint"
        )
        if route == used:
            raise TargetFailed(message)
        _corrected_routes[self._configured_route, self._bucket] = route
        log.info("found the bucket's region", extra={"bucket": self._bucket, "region": region})
        raise TargetBusy(message)

    def _url(self, endpoint: str, file: str | None, query: Mapping[str, str]) -> str:
        """Of a file, or (None) of the bucket."""
        written = urlencode(query, quote_via=quote, safe="")  # a space is %20 in what is signed
        url = f"{endpoint}/{quote(self._bucket)}"
        if self._virtual_host:
            url = endpoint.replace("://", f"://{self._bucket}.", 1) + "/"
        if file is not None:
            url = f"{url.removesuffix('/')}/{quote(self._key(file))}"
        return url + (f"?{written}" if query else "")

    def _call(
        self,
        method: str,
        file: str | None,
        what: str,
        query: Mapping[str, str],
        body: bytes = b"",
        limits: Limits = SHORT,
    ) -> bytes:
        def attempt(left: Limits) -> bytes:
            with self._attempt(method, file, what, query, left, body=body) as response:
                answer = response.body(ANSWER_BYTES)
            # S3 may send the status 200 before it knows the outcome.
            if b"<Error" in answer and (said := s3_error(answer)):
                raise (TargetBusy if may_pass(200, said) else TargetFailed)(
                    f"{what}: refused ({said})"
                )
            return answer

        return retried(attempt, limits)

    def _attempt(
        self,
        method: str,
        file: str | None,
        what: str,
        query: Query,
        limits: Limits,
        *,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        welcome: Collection[int] = (200, 201, 204),
    ) -> AbstractContextManager[Response]:
        """Sign a request for the bucket's region, and send it once."""
        route = self._route()
        url = self._url(route.endpoint, file, query)
        return answered(
            method,
            url,
            what,
            limits,
            headers={**self._signed(route.region, method, url, body), **(headers or {})},
            body=body,
            welcome=welcome,
            on_refusal=partial(self._follow_region, route, what),
        )

    def _signed(self, region: str, method: str, url: str, body: bytes) -> Mapping[str, str]:
        from botocore.auth import S3SigV4Auth
        from botocore.awsrequest import AWSRequest

        request = AWSRequest(method, url, data=body)
        if body:
            digest = hashlib.md5(body, usedforsecurity=False).digest()
            request.headers["Content-MD5"] = base64.b64encode(digest).decode()
        S3SigV4Auth(self._top._frozen(), "s3", region).add_auth(request)
        return dict(request.headers.items())

    def _presigned(self, method: str, file: str, query: Mapping[str, str], seconds: float) -> str:
        from botocore.auth import S3SigV4QueryAuth
        from botocore.awsrequest import AWSRequest

        endpoint, region = self._route()
        request = AWSRequest(method, self._url(endpoint, file, query))
        keys = self._top._frozen()
        S3SigV4QueryAuth(keys, "s3", region, expires=math.ceil(seconds)).add_auth(request)
        return str(request.url)

    def _frozen(self) -> Any:
        if time.monotonic() >= self._renew_at:
            self._renew_for(0.0)
        with _aws_tools():
            return self._account.credentials.get_frozen_credentials()


def _parsed(body: bytes, kind: str) -> ElementTree.Element:
    """The element of that name.  A page to log in at may be XML, too, and is no empty bucket."""
    try:
        root = ElementTree.fromstring(body)  # noqa: S314 - from the server that has our backups
    except ElementTree.ParseError as error:
        raise TargetFailed("not a valid S3 response") from error
    if root.tag.rpartition("}")[2] != kind:
        raise TargetFailed(f"not a valid S3 response: got <{printable(root.tag)[:40]}>")
    return root


def _upload_id(upload: UploadTarget) -> str:
    """The id of the upload that its parts belong to; "" for one that is none in parts."""
    return parse_qs(urlsplit(upload.parts[0]).query).get("uploadId", [""])[0]


def _stem(file: str) -> str:
    return file.rpartition(".")[0]


@contextlib.contextmanager
def _cleaning_up() -> Iterator[None]:
    """For requests that only serve to remove unfinished uploads.  They never fail a backup."""
    try:
        yield
    except TargetFailed as error:
        log.info("skipped the clean-up of uploads", extra={"reason": str(error)})

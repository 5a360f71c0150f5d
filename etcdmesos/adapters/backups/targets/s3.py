"""The s3:// target, for S3 and compatible stores.

botocore finds the credentials and signs the requests.  Its clients are not used, as they need 30 MB
of descriptions on disk and 20 MB of memory for the few calls made here.  An executor gets
pre-signed URLs: each lets it write one part of one object for a few minutes.

Large snapshots use a multipart upload, which S3 keeps and charges for until it is completed or
aborted.  Its ID is in the parts' URLs, and in a small object (`….db.upload`), so that the next
scheduler can abort the uploads of one that crashed.  Listing uploads would need another permission,
and MinIO lists them only by the object's exact name.
"""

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
lazy from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth
lazy from botocore.awsrequest import AWSRequest
lazy from botocore.credentials import Credentials
lazy from botocore.exceptions import BotoCoreError, ClientError, ConfigParseError

from etcdmesos.adapters.backups.target import (
    FORMER_LOGS_SUFFIX,
    SHORT_LIMITS,
    NotThere,
    TargetBusy,
    TargetFailed,
    Withheld,
    delete_each,
    read_each,
    validated_subfolder,
)
from etcdmesos.adapters.backups.targets.aws_session import new_session
from etcdmesos.adapters.backups.targets.calls import (
    CONTENT_STATUSES,
    MAX_RESPONSE_BYTES,
    Query,
    all_pages,
    download,
    open_response,
    with_retries,
    write_limits,
)
from etcdmesos.adapters.backups.targets.refusals import (
    error_message,
    is_retryable,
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
SIZE_HEADROOM = 2
"""An upload accepts this many times the estimated size."""
SMALLEST_PARTS = 64 * MEBIBYTE
ONE_PART_BYTES = SMALLEST_PARTS // SIZE_HEADROOM
"""A snapshot with a larger estimated size uses a multipart upload."""
MAX_PART_BYTES = 5 * 1024 * MEBIBYTE
"""S3's limit for one PUT."""
MAX_PARTS = 100
"""The URLs of all parts must fit into one framework message (about 50 KB)."""
COMPLETION_LIMITS = Limits(idle=600.0, total=900.0)
"""S3 puts the parts together before it answers, which may take minutes."""
RENEW_EVERY = 60.0
"""Seconds between two checks of the credentials, which may be rotated during a transfer."""

_UPLOAD_ID_SUFFIX = ".upload"
"""The suffix of the object that holds the ID of a multipart upload."""
_LISTING = "listing the bucket"
_DELETED_AT_ONCE = 1000
"""S3's limit."""
_FEW_FOLDERS = 16
"""Up to this many folders are quickest to list with a request for each."""


class _Route(NamedTuple):
    """Where a request is sent, and the region that it is signed for."""

    endpoint: str
    region: str


_corrected_routes: dict[tuple[_Route, str], _Route] = {}
"""The working route for each configured route and bucket, shared by all targets in the process."""


@frozen(kw_only=True)
class S3Account:
    """The endpoint, region and credentials for a bucket."""

    endpoint: str
    """http(s)://host:port, without a bucket."""
    region: str
    credentials: Any
    """botocore's Credentials, which renews itself where it can."""


def resolve_account(endpoint: str, region: str, key: str, secret: str) -> S3Account:
    """Return an account, with defaults for the empty arguments.

    Without a `key`, botocore looks where the AWS tools do: the environment, ~/.aws and instance
    metadata.  Raises TargetFailed if there are no credentials, or their file cannot be read.
    """
    credentials = Credentials(key, secret) if key else _find_credentials()
    region = region or os.environ.get("AWS_REGION", "")  # botocore ignores this variable
    with _translate_botocore_errors():
        region = region or new_session().get_config_variable("region") or "us-east-1"
    endpoint = _normalize_endpoint(endpoint) or aws_endpoint(region)
    return S3Account(endpoint=endpoint, region=region, credentials=credentials)


def _normalize_endpoint(endpoint: str) -> str:
    """Return `endpoint` with its host in lower case and without a default port.

    botocore signs the host in this form, and the server checks that against the Host header.
    """
    scheme, separator, rest = endpoint.rstrip("/").partition("://")
    host, slash, path = rest.partition("/")
    default_port = {"http": ":80", "https": ":443"}.get(scheme, "")
    return f"{scheme}{separator}{host.lower().removesuffix(default_port)}{slash}{path}"


def _find_credentials() -> Any:
    """Look up credentials as the AWS tools do.  A role gets a new token.  Raises TargetFailed."""
    with _translate_botocore_errors():
        credentials = new_session().get_credentials()
    if credentials is None:
        raise TargetFailed(
            "no S3 credentials: set -backup-credentials-file, or configure them for the AWS tools"
        )
    return credentials


@contextlib.contextmanager
def _translate_botocore_errors() -> Iterator[None]:
    """Turn botocore's errors into TargetFailed, without any text that may contain a secret."""
    _hide_botocore_debug_log()
    try:
        yield
    except ConfigParseError as error:
        # This message has only the file's name, and none of its content.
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
    """A Target that stores files under a key prefix in an S3 bucket."""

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
        self._root = self
        """The cluster's folder, which holds the credentials for its subfolders, too."""

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        """Return one pre-signed URL for a small snapshot, or start a multipart upload."""
        self._root._renew_credentials(seconds)
        # This listing also finds the bucket's region.  An executor cannot sign its URLs again.
        with _ignore_cleanup_errors():
            self._abort_stale_uploads(file)
        if size <= ONE_PART_BYTES:
            url = self._presigned_url("PUT", file, {}, seconds)
            return UploadTarget(means=Means.PUT, parts=(url,), part_bytes=SMALLEST_PARTS)
        part_bytes = max(SMALLEST_PARTS, math.ceil(size * SIZE_HEADROOM / MAX_PARTS))
        if part_bytes > MAX_PART_BYTES:
            raise TargetFailed(f"{size} bytes do not fit into {MAX_PARTS} parts")
        upload_id = self._start_multipart_upload(file)
        parts = tuple(
            self._presigned_url("PUT", file, {"partNumber": str(n), "uploadId": upload_id}, seconds)
            for n in range(1, math.ceil(size * SIZE_HEADROOM / part_bytes) + 1)
        )
        return UploadTarget(means=Means.PUT, parts=parts, part_bytes=part_bytes)

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        """Complete a multipart upload.  A single PUT has no upload ID, and needs nothing more."""
        upload_id = _upload_id(upload)
        if not upload_id:
            return
        parts_xml = "".join(
            f"<Part><PartNumber>{n}</PartNumber><ETag>{escape(tag)}</ETag></Part>"
            for n, tag in enumerate(etags, 1)
        )
        body = f"<CompleteMultipartUpload>{parts_xml}</CompleteMultipartUpload>".encode()
        action = f"completing {file}"
        query = {"uploadId": upload_id}
        try:
            self._call("POST", file, action, query, body, limits=COMPLETION_LIMITS)
        except TargetFailed:
            # The upload may have been completed, and only the response lost.
            if file not in self._list_names(file):
                raise
        with _ignore_cleanup_errors():
            self.delete(file + _UPLOAD_ID_SUFFIX)

    def abandon(self, file: str, upload: UploadTarget) -> None:
        """Cancel the upload of `file`, and delete any data that has arrived."""
        if upload_id := _upload_id(upload):
            self._abort(file, upload_id)
        self.delete(file)

    def files(self) -> tuple[str, ...]:
        """List this folder's files, except those that hold the IDs of multipart uploads."""
        if self is self._root:  # not for each subfolder: finding credentials is slow
            self._renew_credentials(0.0)
        return tuple(name for name in self._list_names() if not name.endswith(_UPLOAD_ID_SUFFIX))

    def folders(self) -> tuple[str, ...]:
        # Subfolders are key prefixes.  A store that ignores the delimiter lists their files
        # instead.
        paths = self._list_prefix(self._key(""), delimiter="/")
        return tuple(sorted({path.partition("/")[0] for path in paths if "/" in path}))

    def files_in_folders(self, folders: Sequence[str]) -> list[tuple[str, ...]]:
        """Return the files of each subfolder, without a request for each empty subfolder."""
        root = self._key("")

        def all_paths(prefix: str) -> list[str]:
            return [prefix + rest for rest in self._list_prefix(root + prefix)]

        def paths_if_few(prefix: str) -> list[str] | None:
            """Return the paths that start with `prefix`, or None if they exceed one page."""
            keys, next_page = self._list_page({"prefix": root + prefix}, {"list-type": "2"})
            return None if next_page else [key.removeprefix(root) for key in keys]

        if len(folders) > _FEW_FOLDERS:
            # A store may time out on the delete markers of many folders at once.  Then fall back on
            # one listing per folder.
            with contextlib.suppress(TargetFailed):
                return list_in_groups(folders, all_paths, paths_if_few)
        return read_each(folders, lambda folder: self.below(folder).files())

    def _list_names(self, start: str = "") -> tuple[str, ...]:
        """Return the names of this folder's objects that begin with `start`."""
        paths = self._list_prefix(self._key(start), delimiter="/")
        return tuple(start + rest for rest in paths if "/" not in rest)

    def _list_prefix(self, prefix: str, **options: str) -> tuple[str, ...]:
        """Return all keys and common prefixes that start with `prefix`, with `prefix` removed."""
        page = partial(self._list_page, {"prefix": prefix, **options})
        return tuple(
            key.removeprefix(prefix) for key in all_pages(page, {"list-type": "2"}, _LISTING)
        )

    def _list_page(self, scope: Query, position: Query) -> tuple[list[str], Query | None]:
        """Return the keys in `scope` on the page at `position`, and the next position or None."""
        page = _parse_xml(
            self._call("GET", None, _LISTING, {**position, **scope}), "ListBucketResult"
        )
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
        action = f"reading {file}"

        def get(headers: Mapping[str, str], limits: Limits) -> AbstractContextManager[Response]:
            return self._send_once(
                "GET", file, action, {}, limits, headers=headers, ok_statuses=CONTENT_STATUSES
            )

        with contextlib.ExitStack() as stack:
            try:
                blocks = stack.enter_context(download(get, action, seconds))
            except Withheld as error:
                # S3 may answer 403 for a missing key if the user may list only some prefixes.
                if self._is_missing(file):
                    raise NotThere(f"{action}: there is no such file") from error
                raise
            yield blocks

    def _is_missing(self, file: str) -> bool:
        """Return whether a listing proves that `file` is absent; False if the listing fails."""
        with contextlib.suppress(TargetFailed):
            return file not in self._list_names(file)
        return False

    def write(self, file: str, content: bytes) -> None:
        self._call("PUT", file, f"writing {file}", {}, content, limits=write_limits(len(content)))

    def delete(self, file: str) -> None:
        with contextlib.suppress(NotThere):
            self._call("DELETE", file, f"deleting {file}", {})

    def below(self, folder: str) -> S3Target:
        """Return the target for a subfolder, whose keys start with `CLUSTER/FOLDER/`."""
        child = copy.copy(self)
        child._folder = self._key(validated_subfolder(folder))
        return child

    def other_log_places(self) -> list[S3Target]:
        """Return where earlier versions have stored the change log."""
        beside = copy.copy(self)
        beside._folder += FORMER_LOGS_SUFFIX
        return [beside]

    def delete_folder(self, folder: str) -> None:
        child = self.below(folder)
        files = child._list_names()
        for first in range(0, len(files), _DELETED_AT_ONCE):
            batch = files[first : first + _DELETED_AT_ONCE]
            if not child._try_bulk_delete(batch):
                delete_each(batch, child.delete)

    def _try_bulk_delete(self, files: Sequence[str]) -> bool:
        """Delete `files` in one request, and return whether it worked.  Some stores lack that."""
        keys = "".join(f"<Object><Key>{escape(self._key(file))}</Key></Object>" for file in files)
        body = f"<Delete><Quiet>true</Quiet>{keys}</Delete>".encode()
        try:
            response = self._call("POST", None, "deleting files", {"delete": ""}, body)
            return _parse_xml(response, "DeleteResult").find("{*}Error") is None
        except TargetFailed:
            return False

    # Multipart uploads

    def _start_multipart_upload(self, file: str) -> str:
        """Start a multipart upload, save its ID in the bucket, and return the ID."""
        action = f"starting the upload of {file}"
        response = self._call("POST", file, action, {"uploads": ""})
        upload_id = _parse_xml(response, "InitiateMultipartUploadResult").findtext("{*}UploadId")
        if not upload_id:
            raise TargetFailed(f"{action}: not a valid S3 response")
        with _ignore_cleanup_errors():
            self.write(file + _UPLOAD_ID_SUFFIX, upload_id.encode())
        return upload_id

    def _abort(self, file: str, upload_id: str) -> None:
        """Abort a multipart upload, and delete the object that holds its ID."""
        action = f"aborting the upload of {file}"
        with contextlib.suppress(NotThere):
            self._call("DELETE", file, action, {"uploadId": upload_id})
        self.delete(file + _UPLOAD_ID_SUFFIX)

    def _abort_stale_uploads(self, file: str) -> None:
        """Abort the unfinished multipart uploads of the framework that `file` belongs to.

        Go from newest to oldest, and stop at the first failure: a bucket that forbids deletes keeps
        every ID, and the older uploads were aborted before earlier backups.
        """
        for name in sorted(self._list_names(), reverse=True):
            snapshot_file = name.removesuffix(_UPLOAD_ID_SUFFIX)
            holds_upload_id = snapshot_file != name
            if holds_upload_id and origin_in(_stem(snapshot_file)) == origin_in(_stem(file)):
                with self.read(name, seconds=SHORT_LIMITS.total) as blocks:
                    upload_id = b"".join(blocks).decode(errors="replace")
                self._abort(snapshot_file, upload_id)

    # Requests

    def _renew_credentials(self, seconds: float) -> None:
        """Reload the credentials if they expire within `seconds`, or may have been changed.

        A pre-signed URL expires with the role's token, which botocore renews only in its last
        minutes.  botocore also never reads a credentials file again.
        """
        self._renew_at = time.monotonic() + RENEW_EVERY
        credentials = self._account.credentials
        if hasattr(credentials, "refresh_needed"):
            due = credentials.refresh_needed(math.ceil(seconds))
        else:
            # Explicit credentials come from -backup-credentials-file, not from botocore.
            due = credentials.method != "explicit"
        if due:
            self._account = evolve(self._account, credentials=_find_credentials())

    def _key(self, file: str) -> str:
        return f"{self._folder}/{file}" if self._folder else file

    def _route(self) -> _Route:
        """Return the bucket's endpoint and region: as S3 corrected them, or else as configured."""
        return _corrected_routes.get((self._configured_route, self._bucket), self._configured_route)

    def _follow_region(self, used: _Route, action: str, response: Response, body: bytes) -> None:
        """If an error response names another region, switch to it and raise TargetBusy to retry."""
        region = bucket_region(response.status, response.headers, body)
        is_redirect = response.status < 400
        if not region or (region == used.region and not is_redirect):
            return
        route = _Route(endpoint_in(region, used.endpoint), region)
        message = (
            f"{action}: the bucket is in the region {region}: set -backup-s3-region and "
            "-backup-s3-endpoint for it, or -restore-s3-region and -restore-s3-endpoint"
        )
        if route == used:
            raise TargetFailed(message)
        _corrected_routes[self._configured_route, self._bucket] = route
        log.info("found the bucket's region", extra={"bucket": self._bucket, "region": region})
        raise TargetBusy(message)

    def _url(self, endpoint: str, file: str | None, query: Mapping[str, str]) -> str:
        """Return the URL of `file`, or of the bucket if `file` is None."""
        # Signatures need %20 for a space.
        query_string = urlencode(query, quote_via=quote, safe="")
        url = f"{endpoint}/{quote(self._bucket)}"
        if self._virtual_host:
            url = endpoint.replace("://", f"://{self._bucket}.", 1) + "/"
        if file is not None:
            url = f"{url.removesuffix('/')}/{quote(self._key(file))}"
        return url + (f"?{query_string}" if query else "")

    def _call(
        self,
        method: str,
        file: str | None,
        action: str,
        query: Mapping[str, str],
        body: bytes = b"",
        limits: Limits = SHORT_LIMITS,
    ) -> bytes:
        """Send a request with retries, and return the response's body.  Raises TargetFailed."""

        def attempt(remaining: Limits) -> bytes:
            with self._send_once(method, file, action, query, remaining, body=body) as response:
                content = response.body(MAX_RESPONSE_BYTES)
            # S3 may send the status 200 before it knows the outcome.
            if b"<Error" in content and (reason := s3_error(content)):
                error_type = TargetBusy if is_retryable(200, reason) else TargetFailed
                raise error_type(f"{action}: refused ({reason})")
            return content

        return with_retries(attempt, limits)

    def _send_once(
        self,
        method: str,
        file: str | None,
        action: str,
        query: Query,
        limits: Limits,
        *,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        ok_statuses: Collection[int] = (200, 201, 204),
    ) -> AbstractContextManager[Response]:
        """Sign a request for the bucket's region, and send it once."""
        route = self._route()
        url = self._url(route.endpoint, file, query)
        return open_response(
            method,
            url,
            action,
            limits,
            headers={**self._signed_headers(route.region, method, url, body), **(headers or {})},
            body=body,
            ok_statuses=ok_statuses,
            explain=self._explain,
            on_refusal=partial(self._follow_region, route, action),
        )

    def _explain(self, body: bytes) -> str:
        """Return the message of an error.  If a policy has denied access, name the prefix."""
        message = error_message(body)
        if "AccessDenied" in message:
            return f"{message}; allow the prefix {self._key('')} of the bucket {self._bucket}"
        return message

    def _signed_headers(self, region: str, method: str, url: str, body: bytes) -> Mapping[str, str]:
        request = AWSRequest(method, url, data=body)
        if body:
            digest = hashlib.md5(body, usedforsecurity=False).digest()
            request.headers["Content-MD5"] = base64.b64encode(digest).decode()
        S3SigV4Auth(self._root._current_credentials(), "s3", region).add_auth(request)
        return dict(request.headers.items())

    def _presigned_url(
        self, method: str, file: str, query: Mapping[str, str], seconds: float
    ) -> str:
        endpoint, region = self._route()
        request = AWSRequest(method, self._url(endpoint, file, query))
        keys = self._root._current_credentials()
        S3SigV4QueryAuth(keys, "s3", region, expires=math.ceil(seconds)).add_auth(request)
        return str(request.url)

    def _current_credentials(self) -> Any:
        if time.monotonic() >= self._renew_at:
            self._renew_credentials(0.0)
        with _translate_botocore_errors():
            return self._account.credentials.get_frozen_credentials()


def _parse_xml(body: bytes, root_tag: str) -> ElementTree.Element:
    """Return the XML root of `body`.  Raises TargetFailed unless its tag is `root_tag`.

    A login page may be valid XML too, and must not pass for an empty bucket.
    """
    try:
        root = ElementTree.fromstring(body)  # noqa: S314 - from the server that has our backups
    except ElementTree.ParseError as error:
        raise TargetFailed("not a valid S3 response") from error
    if root.tag.rpartition("}")[2] != root_tag:
        raise TargetFailed(f"not a valid S3 response: got <{printable(root.tag)[:40]}>")
    return root


def _upload_id(upload: UploadTarget) -> str:
    """Return the ID of a multipart upload, or "" for a single PUT."""
    return parse_qs(urlsplit(upload.parts[0]).query).get("uploadId", [""])[0]


def _stem(file: str) -> str:
    return file.rpartition(".")[0]


@contextlib.contextmanager
def _ignore_cleanup_errors() -> Iterator[None]:
    """Log and suppress TargetFailed: cleaning up unfinished uploads must never fail a backup."""
    try:
        yield
    except TargetFailed as error:
        log.info("skipped the clean-up of uploads", extra={"reason": str(error)})

"""The hdfs:// target, which uses the WebHDFS API of NameNodes or of HttpFS.

A file is created in two steps: the NameNode redirects to a DataNode, which receives the bytes.  An
executor therefore gets only the DataNode's URL, and needs no account.  No Python client for WebHDFS
exposes that URL.  HttpFS acts as both NameNode and DataNode.

If there are several NameNodes, they are tried in turn until the active one responds.
Authentication is simple (a user name) or by delegation token.  Kerberos is not supported.
"""

import contextlib
import copy
import json
import re
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import AbstractContextManager
from functools import partial
from typing import Any
from urllib.parse import quote, unquote, urlencode

from attrs import evolve

from etcdmesos.adapters.backups.target import (
    FORMER_LOGS_SUFFIX,
    SHORT_LIMITS,
    TargetBusy,
    TargetFailed,
    Withheld,
    is_temporary,
    temporary_name,
    validated_subfolder,
)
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
from etcdmesos.adapters.backups.targets.datanodes import datanodes_of
from etcdmesos.adapters.backups.targets.refusals import (
    error_code,
    webhdfs_error,
)
from etcdmesos.adapters.http.client import Limits, RequestFailed, Response
from etcdmesos.adapters.http.connecting import SILENT_SECONDS, is_silent, silent_last
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.json_text import JsonStreamParser
from etcdmesos.protocol.orders import ANY_SIZE, Means, UploadTarget, server_of

log = get_logger(__name__)

STANDBY_EXCEPTIONS = ("StandbyException", "RetriableException")
"""The exceptions of a NameNode that is a standby, or is still becoming active."""
LISTING_LIMITS = Limits(idle=SHORT_LIMITS.idle, total=300.0)
"""A folder may have any number of files."""
RENEW_INTERVAL_SECONDS = 3600.0
"""The interval between renewals.  By default, each extends a delegation token by a day."""

# WebHDFS ignores the umask.  The cluster's folder keeps other users out.  Its contents are readable
# by the group, because those bits also limit every ACL: without them, a site could not share them.
_CLUSTER_FOLDER_MODE = "700"
_SUBFOLDER_MODE = "750"
_FILE_MODE = "640"

_STORED_STATUSES = (200, 201, 204)
_LISTING = "listing the folder"

Entry = tuple[str, bool]
"""A name, and whether it is a folder."""


class NotActive(TargetBusy):
    """This NameNode is not the active one, so try another."""


class NoNameNode(TargetFailed):
    """No NameNode is reachable."""


class WebHdfsTarget:
    """A Target that stores files in a folder of HDFS."""

    def __init__(self, namenode: str, folder: str, *, user: str, delegation: str) -> None:
        """`namenode` is a comma-separated list of the NameNodes' HTTP addresses (host:port).

        Requests authenticate with the `delegation` token, or else as `user`.  Both may be "".
        """
        self._namenodes = namenode.split(",")
        self._datanodes = datanodes_of(namenode)
        self._folder = quote(folder)
        self._creates_folders = True
        self._user = user
        self._delegation = delegation
        self._auth_query = {"delegation": delegation} if delegation else {"user.name": user}
        if not (user or delegation):
            self._auth_query = {}
        self._renew_at = time.monotonic() if delegation else float("inf")
        self._supports_paging = True
        """Whether the server can list in pages, as Hadoop does since 2.8."""
        self._root = self
        """The cluster's folder, which renews the token and knows the active NameNode for its
        subfolders, too."""

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        """Return the URL of a responsive DataNode, to which an executor can upload `file`."""
        action = f"creating {file}"

        def attempt(limits: Limits) -> str:
            location = self._upload_url(file, action, limits)
            # The executor cannot ask for another DataNode, so check that this one responds.  A test
            # write would be unsafe: a stalled DataNode could run it later, and empty the snapshot.
            probe = location.replace("op=CREATE", "op=OPEN")
            with self._ask_datanode("GET", probe, action, limits, range(200, 500)):
                return location

        location = with_retries(attempt)
        return UploadTarget(means=Means.PUT, parts=(location,), part_bytes=ANY_SIZE)

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        """Do nothing: the file is complete once the DataNode has acknowledged it."""

    def abandon(self, file: str, upload: UploadTarget) -> None:
        """Delete the partly uploaded `file`, and avoid its DataNode for the next uploads."""
        # The DataNode may be unreachable only from the agents, or fail only when it gets data.
        self._datanodes.exclude(upload.parts[0])
        self.delete(file)

    def files(self) -> tuple[str, ...]:
        entries = self._entries()
        return tuple(name for name, is_folder in entries if not (is_folder or is_temporary(name)))

    def folders(self) -> tuple[str, ...]:
        return tuple(name for name, is_folder in self._entries() if is_folder)

    def _entries(self) -> tuple[Entry, ...]:
        """List this folder, in pages if the server supports that."""
        if self._root._supports_paging:
            try:
                return all_pages(self._list_page, {"op": "LISTSTATUS_BATCH"}, _LISTING)
            except TargetBusy, NoNameNode:
                raise
            except TargetFailed:
                pass  # servers and gateways reject an unknown operation in different ways
        entries = with_retries(self._list_unpaged, LISTING_LIMITS)
        # Paging fails for a missing folder too, so only entries prove that it is unsupported.
        if entries:
            self._root._supports_paging = False
        return entries

    def _list_page(self, query: Query) -> tuple[list[Entry], Query | None]:
        """Return the entries on one page of a listing, and the query for the next page or None."""
        body = with_retries(partial(self._call, "GET", "", _LISTING, query))
        with _translate_parse_errors(_LISTING):
            page = json.loads(body)["DirectoryListing"]
            entries = list(
                map(_parse_file_status, page["partialListing"]["FileStatuses"]["FileStatus"])
            )
            if not page["remainingEntries"]:
                return entries, None
            last_name, _ = entries[-1]
            return entries, {**query, "startAfter": last_name}

    def _list_unpaged(self, limits: Limits) -> tuple[Entry, ...]:
        """List this folder with a single LISTSTATUS request."""
        entries = list[Entry]()
        seen_paths = set[object]()
        statuses_path = "FileStatuses", "FileStatus"

        def collect_entry(path: tuple[str | int, ...], piece: Any) -> None:
            """Keep the JSON value `piece` if its `path` shows that it is a FileStatus."""
            if path[:2] == statuses_path:
                entries.append(_parse_file_status(piece))

        with self._ask_namenode(
            "GET", "", _LISTING, (200, 404), limits, op="LISTSTATUS"
        ) as response:
            if response.status == 404:
                return _empty_if_folder_missing(response)
            # Parse while reading, because a folder may have many thousands of files.
            # Each file is a value three levels deep: {"FileStatuses": {"FileStatus": [file, ...]}}.
            parser = JsonStreamParser(
                opened=lambda path, _: seen_paths.add(path),
                piece=collect_entry,
                depths={"FileStatuses": 3},
                depth=1,
            )
            with _translate_parse_errors(_LISTING):
                for block in response.blocks():
                    parser.feed(block)
                parser.finish()
                if statuses_path not in seen_paths:
                    # Other JSON must not pass for an empty folder.
                    raise KeyError(statuses_path)
        return tuple(entries)

    def read(self, file: str, *, seconds: float) -> AbstractContextManager[Iterator[bytes]]:
        return download(partial(self._open, file), f"reading {file}", seconds)

    @contextlib.contextmanager
    def _open(self, file: str, _range: Mapping[str, str], limits: Limits) -> Iterator[Response]:
        """Make one attempt to read `file` from its beginning."""
        action = f"reading {file}"
        responses: list[Response] = []
        with contextlib.ExitStack() as stack:

            def locate(exclusions: Query) -> str:
                """Return the DataNode URL that the server redirects to, or "" for no redirect."""
                request = self._ask_namenode(
                    "GET", file, action, (200, 307), limits, op="OPEN", **exclusions
                )
                responses.append(response := stack.enter_context(request))
                return _redirect_url(response, action) if response.status == 307 else ""

            location = self._datanodes.choose(locate)
            if not location:  # HttpFS sends the content itself
                yield responses[-1]
                return
        with self._ask_datanode("GET", location, action, limits, CONTENT_STATUSES) as response:
            yield response

    def write(self, file: str, content: bytes) -> None:
        """Write `content` to a temporary file, and rename that to `file`.

        All steps are retried together: a rename whose response was lost cannot be repeated.
        """
        action = f"writing {file}"
        unfinished: list[str] = []

        def attempt(limits: Limits) -> None:
            # HDFS lists a file from its first byte on.  Each attempt needs its own name, because a
            # stalled DataNode may still write to the previous one.
            temporary = temporary_name(file)
            location = self._upload_url(temporary, action, SHORT_LIMITS)
            unfinished.append(temporary)
            with self._ask_datanode(
                "PUT", location, action, limits, _STORED_STATUSES, content
            ) as response:
                response.body(MAX_RESPONSE_BYTES)
            if not self._try_rename(temporary, file, action):
                self.delete(file)  # HttpFS does not overwrite
                if not self._try_rename(temporary, file, action):
                    raise TargetBusy(f"{action}: the NameNode did not rename {temporary}")
            unfinished.remove(temporary)

        try:
            with_retries(attempt, write_limits(len(content)))
        finally:
            with contextlib.suppress(TargetFailed):
                for temporary in unfinished:
                    self.delete(temporary)

    def _try_rename(self, old: str, new: str, action: str) -> bool:
        destination = f"{unquote(self._folder)}/{new}"
        query = {"op": "RENAME", "destination": destination, "renameoptions": "OVERWRITE"}
        body = self._call("PUT", old, action, query, SHORT_LIMITS)
        with _translate_parse_errors(action):
            return not body or json.loads(body)["boolean"] is True  # a NameNode sends no body

    def delete(self, file: str) -> None:
        with_retries(partial(self._call, "DELETE", file, f"deleting {file}", {"op": "DELETE"}))

    def below(self, folder: str) -> WebHdfsTarget:
        """Return the target for the subfolder `folder`."""
        child = copy.copy(self)
        child._folder = f"{self._folder}/{quote(validated_subfolder(folder))}"
        return child

    def other_log_places(self) -> list[WebHdfsTarget]:
        """Return where a copy of a bucket may have the change log."""
        beside = copy.copy(self)
        beside._folder += FORMER_LOGS_SUFFIX
        return [beside]

    def nearest_existing(self) -> WebHdfsTarget:
        """Return the target for this folder if it exists, or else for its nearest parent."""
        target = copy.copy(self)
        target._creates_folders = False
        while target._folder and not with_retries(target._exists):
            target._folder = target._folder.rpartition("/")[0]
        return target

    def _exists(self, limits: Limits) -> bool:
        with self._ask_namenode(
            "GET", "", _LISTING, (200, 404), limits, op="LISTSTATUS"
        ) as response:
            return response.status == 200

    def delete_folder(self, folder: str) -> None:
        query = {"op": "DELETE", "recursive": "true"}
        with_retries(
            partial(self._call, "DELETE", validated_subfolder(folder), f"deleting {folder}", query)
        )

    def _call(self, method: str, file: str, action: str, query: Query, limits: Limits) -> bytes:
        """Make one attempt at an operation with a small response, and return the body."""
        with self._ask_namenode(method, file, action, (200,), limits, **query) as response:
            body = response.body(MAX_RESPONSE_BYTES)
        if b"RemoteException" in body and (reason := _explain_error(body)):
            raise TargetFailed(f"{action}: refused ({reason})")
        return body

    def _upload_url(self, file: str, action: str, limits: Limits) -> str:
        """Return the URL to which a new file is sent, after creating its folders."""

        def locate(exclusions: Query) -> str:
            """Ask the NameNode to create the file, and return the DataNode URL for its data."""
            query = {"op": "CREATE", "overwrite": "true", "permission": _FILE_MODE, **exclusions}
            with self._ask_namenode("PUT", file, action, (307,), limits, **query) as response:
                return _redirect_url(response, action)

        if self._creates_folders:
            self._create_folder(action, limits)
        return self._datanodes.choose(locate)

    def _create_folder(self, action: str, limits: Limits) -> None:
        """Create this folder unless it exists.  CREATE would give it the mode of its parent."""
        mode = _CLUSTER_FOLDER_MODE
        if self is not self._root:
            self._root._create_folder(action, limits)
            mode = _SUBFOLDER_MODE
        self._call("PUT", "", action, {"op": "MKDIRS", "permission": mode}, limits)

    @contextlib.contextmanager
    def _ask_datanode(
        self,
        method: str,
        location: str,
        action: str,
        limits: Limits,
        ok_statuses: Collection[int],
        body: bytes = b"",
    ) -> Iterator[Response]:
        """Make one request to a DataNode.  If it fails, the error names it and retries avoid it."""
        action = f"{action} at DataNode {server_of(location)}"
        headers = {"Content-Type": "application/octet-stream"}
        limits = evolve(limits, connect=SILENT_SECONDS)
        sent = open_response(
            method, location, action, limits, headers=headers, body=body, ok_statuses=ok_statuses
        )
        with self._datanodes.excluding_on_failure(location), _classifying_403(), sent as response:
            yield response

    @contextlib.contextmanager
    def _ask_namenode(
        self,
        method: str,
        file: str,
        action: str,
        ok_statuses: tuple[int, ...],
        limits: Limits,
        **query: str,
    ) -> Iterator[Response]:
        """Try the NameNodes in turn, and yield the active one's response.  It goes first next time.

        If all fail, raises TargetBusy if a retry may help, and NoNameNode otherwise.
        """
        self._root._renew_token_if_due()
        path = f"{self._folder}/{quote(file)}" if file else self._folder
        failures = list[tuple[str, str]]()
        busy = False
        for namenode in silent_last(namenodes := self._root._namenodes):
            if busy and is_silent(namenode):  # the standby will take over
                failures.append((namenode, "no connection"))
                continue
            url = f"http://{namenode}/webhdfs/v1{path}?{urlencode({**query, **self._auth_query})}"
            request = open_response(
                method, url, action, limits, ok_statuses=ok_statuses, explain=_explain_error
            )
            with contextlib.ExitStack() as stack:
                try:
                    with _classifying_403():
                        response = stack.enter_context(request)
                except TargetFailed as error:
                    if isinstance(error, TargetBusy):
                        busy = True
                    # Try the next NameNode only if this one is busy or did not respond.
                    elif not isinstance(error.__cause__, RequestFailed):
                        raise
                    failures.append((namenode, str(error).removeprefix(f"{action}: ")))
                    continue
                self._root._namenodes = [
                    namenode,
                    *(other for other in namenodes if other != namenode),
                ]
                yield response
                return
        several = len(failures) > 1
        reasons = (f"{namenode}: {reason}" if several else reason for namenode, reason in failures)
        raise (TargetBusy if busy else NoNameNode)(f"{action}: {'; '.join(reasons)}")

    def _renew_token_if_due(self) -> None:
        """Renew the delegation token if that is due.  A failure is only logged.

        If renewal requires Kerberos, the operator must put new tokens into the credentials file.
        """
        if time.monotonic() < self._renew_at:
            return
        self._renew_at = time.monotonic() + RENEW_INTERVAL_SECONDS
        query = {"op": "RENEWDELEGATIONTOKEN", "token": self._delegation}
        if self._user:
            query["user.name"] = self._user  # names the renewer under simple authentication
        try:
            self._call("PUT", "", "renewing the delegation token", query, SHORT_LIMITS)
        except TargetFailed as error:
            log.info("the delegation token was not renewed", extra={"reason": str(error)})


@contextlib.contextmanager
def _translate_parse_errors(action: str) -> Iterator[None]:
    try:
        yield
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise TargetFailed(f"{action}: not a valid WebHDFS response") from error


@contextlib.contextmanager
def _classifying_403() -> Iterator[None]:
    """Reclassify an HTTP 403 (Withheld) from Hadoop, unless a file's permissions caused it.

    Withheld marks a backup as damaged.  But Hadoop reports every IOException with 403, including
    safe mode and unavailable DataNodes.
    """
    try:
        yield
    except Withheld as error:
        message = str(error)
        if re.search("InvalidToken|SecurityException|QuotaExceeded", message):
            raise TargetFailed(message) from error  # a retry would not help
        from_hadoop = "Exception" in message
        if from_hadoop and "AccessControlException" not in message:
            raise TargetBusy(message) from error
        raise


def _parse_file_status(status: Any) -> Entry:
    """Return the name in a WebHDFS FileStatus, and whether it is a folder."""
    return str(status["pathSuffix"]), status.get("type") == "DIRECTORY"


def _empty_if_folder_missing(response: Response) -> tuple[()]:
    """Return no entries if a 404 means that the folder is missing, or else raise TargetFailed."""
    reason = webhdfs_error(response.body(MAX_RESPONSE_BYTES))
    if error_code(reason) != "FileNotFoundException":
        raise TargetFailed(f"{_LISTING}: refused with 404 ({reason or 'this is not WebHDFS'})")
    return ()


def _redirect_url(response: Response, action: str) -> str:
    if location := response.headers.get("location", ""):
        return location
    raise TargetFailed(f"{action}: the NameNode returned no DataNode")


def _explain_error(body: bytes) -> str:
    """Return the message in a WebHDFS error, with any advice.  Raises NotActive for a standby."""
    message = webhdfs_error(body)
    # If the request has a token, some versions wrap the standby's exception in another.
    if any(exception in message for exception in STANDBY_EXCEPTIONS):
        raise NotActive(message)
    if "InvalidToken" in message:
        return f"{message}; put a new token into -backup-credentials-file"
    if "No active nodes" in message:
        return f"{message}; start the DataNodes, or delete the file if they are lost"
    return message

"""hdfs:// — HDFS over WebHDFS, as NameNodes speak it, and HttpFS.

A file is created in two steps: the NameNode says at which DataNode, and the bytes go there.  So
an executor gets the DataNode's address alone, and needs no account; no Python client of WebHDFS
tells it.  HttpFS stands in for both.

Of several NameNodes one is active; the others send us on.  Authentication is the simple one (a
user's name) or a delegation token; there is no Kerberos in here.
"""

from __future__ import annotations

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

from etcdmesos.adapters.backups.target import (
    ANY_SIZE,
    SHORT,
    TargetBusy,
    TargetFailed,
    Withheld,
    is_temporary,
    subfolder,
    temporary_name,
)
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
from etcdmesos.adapters.backups.targets.datanodes import datanodes_of
from etcdmesos.adapters.backups.targets.refusals import (
    code_of,
    webhdfs_error,
)
from etcdmesos.adapters.http.client import Limits, RequestFailed, Response
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.json_text import JsonStreamParser
from etcdmesos.protocol.orders import Means, UploadTarget, server_of

log = get_logger(__name__)

NOT_ACTIVE = ("StandbyException", "RetriableException")
"""What a NameNode says that is not the active one, or not yet."""
LISTING = Limits(idle=SHORT.idle, total=300.0)
"""A folder may have any number of files."""
RENEW_EVERY = 3600.0
"""Seconds.  Once renewed, a delegation token is good for a day (Hadoop's default)."""

# WebHDFS ignores the umask.  The cluster's folder keeps other users out.  Its contents are readable
# by the group, because those bits also limit every ACL: without them, a site could not share them.
_CLUSTER_FOLDER_MODE = "700"
_SUBFOLDER_MODE = "750"
_FILE_MODE = "640"

_STORED = (200, 201, 204)
_LISTING = "listing the folder"

Entry = tuple[str, bool]
"""A name, and whether it is a folder."""


class NotActive(TargetBusy):
    """Another NameNode has to be asked."""


class NoNameNode(TargetFailed):
    """None of them can be reached."""


class WebHdfsTarget:
    """A Target."""

    def __init__(self, namenode: str, folder: str, *, user: str, delegation: str) -> None:
        """`namenode` is host:port of its HTTP interface, or of several, comma separated; `user` or
        `delegation` may be ""."""
        self._namenodes = namenode.split(",")
        self._datanodes = datanodes_of(namenode)
        self._folder = quote(folder)
        self._creates_folders = True
        self._user, self._delegation = user, delegation
        self._auth_query = {"delegation": delegation} if delegation else {"user.name": user}
        if not (user or delegation):
            self._auth_query = {}
        self._renew_at = time.monotonic() if delegation else float("inf")
        self._has_pages = True
        """Whether the server can list in pages, as Hadoop does since 2.8."""
        self._top = self
        """The cluster's folder, which renews the token and knows the active NameNode for its
        subfolders, too."""

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        what = f"creating {file}"

        def attempt(limits: Limits) -> str:
            location = self._location(file, what, limits)
            # The executor cannot ask for another DataNode, so check that this one responds.  A test
            # write would be unsafe: a stalled DataNode could run it later, and empty the snapshot.
            probe = location.replace("op=CREATE", "op=OPEN")
            with self._ask_datanode("GET", probe, what, limits, range(200, 500)):
                return location

        location = retried(attempt)
        return UploadTarget(means=Means.PUT, parts=(location,), part_bytes=ANY_SIZE)

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        """What the DataNode has answered is written."""

    def abandon(self, file: str, upload: UploadTarget) -> None:
        # The DataNode may be unreachable only from the agents, or fail only when it gets data.
        self._datanodes.exclude(upload.parts[0])
        self.delete(file)

    def files(self) -> tuple[str, ...]:
        entries = self._entries()
        return tuple(name for name, is_folder in entries if not (is_folder or is_temporary(name)))

    def folders(self) -> tuple[str, ...]:
        return tuple(name for name, is_folder in self._entries() if is_folder)

    def _entries(self) -> tuple[Entry, ...]:
        if self._top._has_pages:
            try:
                return all_pages(self._page, {"op": "LISTSTATUS_BATCH"}, _LISTING)
            except (TargetBusy, NoNameNode):
                raise
            except TargetFailed:
                pass  # servers and gateways reject an unknown operation in different ways
        entries = retried(self._whole_list, LISTING)
        if entries:
            self._top._has_pages = False
        return entries

    def _page(self, query: Query) -> tuple[list[Entry], Query | None]:
        body = retried(partial(self._call, "GET", "", _LISTING, query))
        with _parsing(_LISTING):
            page = json.loads(body)["DirectoryListing"]
            entries = list(map(_entry, page["partialListing"]["FileStatuses"]["FileStatus"]))
            more = page["remainingEntries"]
            return entries, {**query, "startAfter": entries[-1][0]} if more else None

    def _whole_list(self, limits: Limits) -> tuple[Entry, ...]:
        entries, opened = list[Entry](), set[object]()
        statuses = "FileStatuses", "FileStatus"

        def take(path: tuple[str | int, ...], piece: Any) -> None:
            if path[:2] == statuses:
                entries.append(_entry(piece))

        with self._asked("GET", "", _LISTING, (200, 404), limits, op="LISTSTATUS") as answer:
            if answer.status == 404:
                return _none_if_new(answer)
            # As it comes: HDFS is used to folders of many thousands.
            pieces = JsonStreamParser(
                opened=lambda path, _: opened.add(path),
                piece=take,
                depths={"FileStatuses": 3},
                depth=1,
            )
            with _parsing(_LISTING):
                for block in answer.blocks():
                    pieces.feed(block)
                pieces.finish()
                if statuses not in opened:
                    raise KeyError(statuses)
        return tuple(entries)

    def read(self, file: str, *, seconds: float) -> AbstractContextManager[Iterator[bytes]]:
        return download(partial(self._open, file), f"reading {file}", seconds)

    @contextlib.contextmanager
    def _open(self, file: str, _range: Mapping[str, str], limits: Limits) -> Iterator[Response]:
        """Make one attempt to read `file` from its beginning."""
        what = f"reading {file}"
        answers: list[Response] = []
        with contextlib.ExitStack() as stack:

            def locate(exclusions: Query) -> str:
                asked = self._asked("GET", file, what, (200, 307), limits, op="OPEN", **exclusions)
                answers.append(answer := stack.enter_context(asked))
                return _location_in(answer, what) if answer.status == 307 else ""

            location = self._datanodes.choose(locate)
            if not location:  # HttpFS sends the content itself
                yield answers[-1]
                return
        with self._ask_datanode("GET", location, what, limits, CONTENT) as answer:
            yield answer

    def write(self, file: str, content: bytes) -> None:
        """All steps are retried together: a rename whose answer was lost cannot be repeated."""
        what = f"writing {file}"
        unfinished: list[str] = []

        def attempt(limits: Limits) -> None:
            # HDFS lists a file from its first byte on.  Each attempt needs its own name, because a
            # stalled DataNode may still write to the previous one.
            temporary = temporary_name(file)
            location = self._location(temporary, what, SHORT)
            unfinished.append(temporary)
            with self._ask_datanode("PUT", location, what, limits, _STORED, content) as answer:
                answer.body(ANSWER_BYTES)
            if not self._renamed(temporary, file, what):
                self.delete(file)  # HttpFS does not overwrite
                if not self._renamed(temporary, file, what):
                    raise TargetBusy(f"{what}: the NameNode did not rename {temporary}")
            unfinished.remove(temporary)

        try:
            retried(attempt, writing(len(content)))
        finally:
            with contextlib.suppress(TargetFailed):
                for temporary in unfinished:
                    self.delete(temporary)

    def _renamed(self, old: str, new: str, what: str) -> bool:
        destination = f"{unquote(self._folder)}/{new}"
        query = {"op": "RENAME", "destination": destination, "renameoptions": "OVERWRITE"}
        body = self._call("PUT", old, what, query, SHORT)
        with _parsing(what):
            return not body or json.loads(body)["boolean"] is True  # a NameNode sends no body

    def delete(self, file: str) -> None:
        retried(partial(self._call, "DELETE", file, f"deleting {file}", {"op": "DELETE"}))

    def below(self, folder: str) -> WebHdfsTarget:
        below = copy.copy(self)
        below._folder = f"{self._folder}/{quote(subfolder(folder))}"
        return below

    def nearest_existing(self) -> WebHdfsTarget:
        """Return the target for this folder if it exists, or else for its nearest parent."""
        target = copy.copy(self)
        target._creates_folders = False
        while target._folder and not retried(target._exists):
            target._folder = target._folder.rpartition("/")[0]
        return target

    def _exists(self, limits: Limits) -> bool:
        with self._asked("GET", "", _LISTING, (200, 404), limits, op="LISTSTATUS") as answer:
            return answer.status == 200

    def delete_folder(self, folder: str) -> None:
        query = {"op": "DELETE", "recursive": "true"}
        retried(partial(self._call, "DELETE", subfolder(folder), f"deleting {folder}", query))

    def _call(self, method: str, file: str, what: str, query: Query, limits: Limits) -> bytes:
        """One attempt at an operation that has a small response."""
        with self._asked(method, file, what, (200,), limits, **query) as answer:
            body = answer.body(ANSWER_BYTES)
        if b"RemoteException" in body and (reason := _unless_standby(body)):
            raise TargetFailed(f"{what}: refused ({reason})")
        return body

    def _location(self, file: str, what: str, limits: Limits) -> str:
        """Return the URL to which a new file is sent, after creating its folders."""

        def locate(exclusions: Query) -> str:
            query = {"op": "CREATE", "overwrite": "true", "permission": _FILE_MODE, **exclusions}
            with self._asked("PUT", file, what, (307,), limits, **query) as answer:
                return _location_in(answer, what)

        if self._creates_folders:
            self._create_folder(what, limits)
        return self._datanodes.choose(locate)

    def _create_folder(self, what: str, limits: Limits) -> None:
        """Create this folder unless it exists.  CREATE would give it the mode of its parent."""
        mode = _CLUSTER_FOLDER_MODE
        if self is not self._top:
            self._top._create_folder(what, limits)
            mode = _SUBFOLDER_MODE
        self._call("PUT", "", what, {"op": "MKDIRS", "permission": mode}, limits)

    @contextlib.contextmanager
    def _ask_datanode(
        self,
        method: str,
        location: str,
        what: str,
        limits: Limits,
        welcome: Collection[int],
        body: bytes = b"",
    ) -> Iterator[Response]:
        """Make one request to a DataNode.  If it fails, the error names it and retries avoid it."""
        what = f"{what} at DataNode {server_of(location)}"
        headers = {"Content-Type": "application/octet-stream"}
        sent = answered(method, location, what, limits, headers=headers, body=body, welcome=welcome)
        with self._datanodes.excluding_on_failure(location), _classifying_403(), sent as answer:
            yield answer

    @contextlib.contextmanager
    def _asked(
        self,
        method: str,
        file: str,
        what: str,
        welcome: tuple[int, ...],
        limits: Limits,
        **query: str,
    ) -> Iterator[Response]:
        """The answer of the active NameNode, which is asked first the next time."""
        self._top._renew()
        path = f"{self._folder}/{quote(file)}" if file else self._folder
        failures, busy = list[tuple[str, str]](), False
        for namenode in (namenodes := self._top._namenodes):
            url = f"http://{namenode}/webhdfs/v1{path}?{urlencode({**query, **self._auth_query})}"
            asked = answered(method, url, what, limits, welcome=welcome, explain=_unless_standby)
            with contextlib.ExitStack() as stack:
                try:
                    with _classifying_403():
                        answer = stack.enter_context(asked)
                except TargetFailed as error:
                    if isinstance(error, TargetBusy):
                        busy = True
                    elif not isinstance(error.__cause__, RequestFailed):
                        raise
                    failures.append((namenode, str(error).removeprefix(f"{what}: ")))
                    continue
                self._top._namenodes = [namenode, *(one for one in namenodes if one != namenode)]
                yield answer
                return
        several = len(failures) > 1
        said = (f"{namenode}: {why}" if several else why for namenode, why in failures)
        raise (TargetBusy if busy else NoNameNode)(f"{what}: {'; '.join(said)}")

    def _renew(self) -> None:
        """Have the delegation token be good for another day, where that can be done without
        Kerberos; elsewhere somebody puts a new one into the file of credentials."""
        if time.monotonic() < self._renew_at:
            return
        self._renew_at = time.monotonic() + RENEW_EVERY
        query = {"op": "RENEWDELEGATIONTOKEN", "token": self._delegation}
        if self._user:
            query["user.name"] = self._user  # who may renew it, where names are believed
        try:
            self._call("PUT", "", "renewing the delegation token", query, SHORT)
        except TargetFailed as error:
            log.info("the delegation token was not renewed", extra={"reason": str(error)})


@contextlib.contextmanager
def _parsing(what: str) -> Iterator[None]:
    try:
        yield
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise TargetFailed(f"{what}: not a valid WebHDFS response") from error


@contextlib.contextmanager
def _classifying_403() -> Iterator[None]:
    """Let Withheld pass only for a file's permissions, because it marks a backup as damaged.

    Hadoop reports every IOException with 403, including safe mode and unavailable DataNodes.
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


def _entry(status: Any) -> Entry:
    return str(status["pathSuffix"]), status.get("type") == "DIRECTORY"


def _none_if_new(answer: Response) -> tuple[()]:
    """A folder that is not there yet has no files."""
    said = webhdfs_error(answer.body(ANSWER_BYTES))
    if code_of(said) != "FileNotFoundException":
        raise TargetFailed(f"{_LISTING}: refused with 404 ({said or 'this is not WebHDFS'})")
    return ()


def _location_in(answer: Response, what: str) -> str:
    if location := answer.headers.get("location", ""):
        return location
    raise TargetFailed(f"{what}: the NameNode returned no DataNode")


def _unless_standby(body: bytes) -> str:
    """What WebHDFS says in a refusal.  Raises NotActive."""
    said = webhdfs_error(body)
    # To who shows a token, some versions say it within another exception.
    if any(one in said for one in NOT_ACTIVE):
        raise NotActive(said)
    if "InvalidToken" in said:
        return f"{said}; put a new token into -backup-credentials-file"
    if "No active nodes" in said:
        return f"{said}; start the DataNodes, or delete the file if they are lost"
    return said

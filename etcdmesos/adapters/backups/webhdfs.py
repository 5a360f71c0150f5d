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
import logging
import time
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote, unquote, urlencode

from etcdmesos.adapters.backups.target import (
    ANY_SIZE,
    SHORT,
    SMALL_BYTES,
    TargetFailed,
    answered,
    call,
    code_of,
    is_temporary,
    reading,
    subfolder,
    temporary_name,
    webhdfs_error,
    writing,
)
from etcdmesos.adapters.http.client import Limits, RequestFailed, Response
from etcdmesos.mesos.json_text import JsonPieces
from etcdmesos.protocol.orders import Means, UploadTarget

log = logging.getLogger(__name__)

NOT_ACTIVE = ("StandbyException", "RetriableException")
"""What a NameNode says that is not the active one, or not yet."""
LISTING = Limits(idle=SHORT.idle, total=300.0)
"""A folder may have any number of files."""
RENEW_EVERY = 3600.0
"""Seconds.  Once renewed, a delegation token is good for a day (Hadoop's default)."""


class NotActive(TargetFailed):
    """Another NameNode has to be asked."""


class WebHdfsTarget:
    """A Target."""

    def __init__(self, namenode: str, folder: str, *, user: str, delegation: str) -> None:
        """`namenode` is host:port of its HTTP interface, or of several, comma separated; `user` or
        `delegation` may be ""."""
        self._namenodes = namenode.split(",")
        self._folder = quote(folder)
        self._user, self._delegation = user, delegation
        self._who = {"delegation": delegation} if delegation else {"user.name": user}
        if not (user or delegation):
            self._who = {}
        self._renew_at = time.monotonic() if delegation else float("inf")
        self._top = self
        """The cluster's folder, which renews the token and knows the active NameNode for its
        subfolders, too."""

    def way_in(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        location = self._location(file, f"creating {file}")
        return UploadTarget(means=Means.PUT, parts=(location,), part_bytes=ANY_SIZE)

    def finish(self, file: str, way: UploadTarget, tags: tuple[str, ...]) -> None:
        """What the DataNode has answered is written."""

    def abandon(self, file: str, way: UploadTarget) -> None:
        self.delete(file)

    def files(self) -> tuple[str, ...]:
        return tuple(name for name in self._listed(folders=False) if not is_temporary(name))

    def folders(self) -> tuple[str, ...]:
        return self._listed(folders=True)

    def _listed(self, *, folders: bool) -> tuple[str, ...]:
        what, names = "listing the folder", list[str]()

        def take(path: tuple[str | int, ...], piece: Any) -> None:
            is_entry = path[:2] == ("FileStatuses", "FileStatus")
            if is_entry and (piece.get("type") == "DIRECTORY") == folders:
                names.append(str(piece["pathSuffix"]))

        asked = self._asked("GET", "", what, (200, 404), LISTING, op="LISTSTATUS")
        with asked as answer:
            if answer.status == 404:
                return self._none_if_new(answer, what)
            # As it comes: HDFS is used to folders of many thousands.
            pieces = JsonPieces(
                opened=lambda *_: None, piece=take, depths={"FileStatuses": 3}, depth=1
            )
            try:
                for block in answer.blocks():
                    pieces.feed(block)
                pieces.finish()
            except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
                raise TargetFailed(f"{what}: not a valid WebHDFS response") from error
        return tuple(names)

    def _none_if_new(self, answer: Response, what: str) -> tuple[str, ...]:
        """A folder that is not there yet has no files."""
        said = webhdfs_error(answer.body(SMALL_BYTES))
        if code_of(said) != "FileNotFoundException":
            raise TargetFailed(f"{what}: refused with 404 ({said or 'this is not WebHDFS'})")
        return ()

    @contextlib.contextmanager
    def read(self, file: str, *, seconds: float) -> Iterator[Iterator[bytes]]:
        what, limits = f"reading {file}", reading(seconds)
        with self._asked("GET", file, what, (200, 307), limits, op="OPEN") as answer:
            if answer.status == 200:  # HttpFS gives the content itself
                yield answer.blocks()
                return
            location = _location_in(answer, what)
        with answered("GET", location, what, explain=webhdfs_error, limits=limits) as answer:
            yield answer.blocks()

    def write(self, file: str, content: bytes) -> None:
        what = f"writing {file}"
        temporary = temporary_name(file)  # HDFS lists a file from its first byte on
        location = self._location(temporary, what)
        try:
            call(
                "PUT",
                location,
                what,
                headers={"Content-Type": "application/octet-stream"},
                body=content,
                explain=webhdfs_error,
                limits=writing(len(content)),
            )
            if not self._renamed(temporary, file, what):
                self.delete(file)  # HttpFS does not overwrite
                if not self._renamed(temporary, file, what):
                    raise TargetFailed(f"{what}: the NameNode did not rename {temporary}")
        except TargetFailed:
            with contextlib.suppress(TargetFailed):
                self.delete(temporary)
            raise

    def _renamed(self, old: str, new: str, what: str) -> bool:
        destination = f"{unquote(self._folder)}/{new}"
        query = {"op": "RENAME", "destination": destination, "renameoptions": "OVERWRITE"}
        with self._asked("PUT", old, what, (200,), SHORT, **query) as answer:
            body = answer.body(SMALL_BYTES)
        try:
            return not body or json.loads(body)["boolean"] is True  # a NameNode sends no body
        except (ValueError, KeyError, TypeError, RecursionError) as error:
            raise TargetFailed(f"{what}: not a valid WebHDFS response") from error

    def delete(self, file: str) -> None:
        with self._asked("DELETE", file, f"deleting {file}", (200,), SHORT, op="DELETE"):
            """Whether it was there does not matter."""

    def below(self, folder: str) -> WebHdfsTarget:
        below = copy.copy(self)
        below._folder = f"{self._folder}/{quote(subfolder(folder))}"
        return below

    def delete_folder(self, folder: str) -> None:
        query = {"op": "DELETE", "recursive": "true"}
        with self._asked("DELETE", subfolder(folder), f"deleting {folder}", (200,), SHORT, **query):
            """Whether it was there does not matter."""

    def _location(self, file: str, what: str) -> str:
        """Where to send a new file."""
        query = {"op": "CREATE", "overwrite": "true"}
        with self._asked("PUT", file, what, (307,), SHORT, **query) as answer:
            return _location_in(answer, what)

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
        failures = list[tuple[str, str]]()
        for namenode in (namenodes := self._top._namenodes):
            url = f"http://{namenode}/webhdfs/v1{path}?{urlencode({**query, **self._who})}"
            asked = answered(
                method, url, what, welcome=welcome, explain=_unless_standby, limits=limits
            )
            with contextlib.ExitStack() as stack:
                try:
                    answer = stack.enter_context(asked)
                except TargetFailed as error:
                    unreachable = isinstance(error.__cause__, RequestFailed)
                    if not (unreachable or isinstance(error, NotActive)):
                        raise
                    failures.append((namenode, str(error).removeprefix(f"{what}: ")))
                    continue
                self._top._namenodes = [namenode, *(one for one in namenodes if one != namenode)]
                yield answer
                return
        several = len(failures) > 1
        said = (f"{namenode}: {why}" if several else why for namenode, why in failures)
        raise TargetFailed(f"{what}: {'; '.join(said)}")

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
            with self._asked("PUT", "", "renewing the delegation token", (200,), SHORT, **query):
                """Until when it is good does not matter."""
        except TargetFailed as error:
            log.info("the delegation token was not renewed", extra={"reason": str(error)})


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
    return said

"""The http:// and https:// target, for any server that supports PUT, GET and DELETE.

HTTP cannot list a folder, so the small file `index.json` lists the names.  A snapshot's name is
added before the snapshot is sent.  The index has a second copy, because no backup can be found
without it.

A subfolder is a prefix of file names, `FOLDER.FILE`, so the server needs to create no folders.  It
has its own index, `FOLDER.index.json`.  When two schedulers update that at once, one of them may
drop the other's newest names.  So each adds the names that it wrote recently again.  The subfolders
themselves are listed in `folders.index.json`.

Backups that were copied from another kind of target have no index, and real subfolders.  They are
found if the server lists its folders, by WebDAV or as a page of links.
"""

import contextlib
import copy
import json
import os
import re
import threading
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from functools import partial
from urllib.parse import quote, unquote

from etcdmesos.adapters.backups.target import (
    FORMER_LOGS_SUFFIX,
    SHORT_LIMITS,
    NotThere,
    TargetFailed,
    delete_each,
    validated_subfolder,
)
from etcdmesos.adapters.backups.targets.calls import (
    CONTENT_STATUSES,
    MAX_RESPONSE_BYTES,
    call,
    download,
    open_response,
    with_retries,
    write_limits,
)
from etcdmesos.adapters.http.client import Limits, RequestFailed, Response, request
from etcdmesos.backups.manifest import LOG_SUFFIX
from etcdmesos.protocol.orders import ANNOUNCED_SIZE, ANY_SIZE, Means, UploadTarget

INDEX = "index.json"
INDEX_COPY = "index.json.copy"
_DELETED_STATUSES = (200, 202, 204, 404, 410)
_LISTING_STATUSES = set(range(200, 600)) - {408, 429, 502, 503, 504}
"""With most of these, a server says that it has no such folder, or does not list folders."""
_LINK = re.compile(r'href(?:="|>)(?:[^"<]*/)?(\d[^"</?]*)/?["<]')
"""The last part of a link in HTML or WebDAV.  Only names that begin with a digit matter."""
_CHUNKED_TEST_FILE = "chunked.test"
_MAX_RECENT_FILES = 256
_FOLDERS = "folders"
_FOLDERS_LOCK = threading.Lock()
"""After a backup, one thread creates a subfolder while another deletes the oldest."""


class HttpTarget:
    """A Target that stores files on an HTTP server, and keeps its own index of them."""

    def __init__(self, base: str, *, authorization: str, upload_authorization: str) -> None:
        """`base` is the folder's URL.

        The scheduler sends `authorization` as its Authorization header, and executors send
        `upload_authorization`.  Either may be "" for no header.
        """
        self._base = base
        self._headers = _authorization_header(authorization)
        self._upload_headers = _authorization_header(upload_authorization)
        self._prefix = ""
        """The prefix of the file names in this subfolder."""
        self._root = self
        self._recent = deque[tuple[str, str]](maxlen=_MAX_RECENT_FILES)
        """Prefix and name of the files last written to subfolders.  Shared with subfolders."""
        self._index_lock = threading.RLock()
        """One thread adds a backup while another deletes one."""
        self._takes_chunks = False

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        """Return the URL for an executor's PUT.

        `file` is added to the target's index of files first, so that it is listed even if the
        upload never finishes.
        """
        self._add_to_index(file)
        self._takes_chunks = self._takes_chunks or self._stores_chunked_put()
        return UploadTarget(
            means=Means.PUT,
            parts=(self._url(file),),
            part_bytes=ANY_SIZE if self._takes_chunks else ANNOUNCED_SIZE,
            headers=self._upload_headers,
        )

    def _stores_chunked_put(self) -> bool:
        """Try a PUT without a length.  Some servers refuse it, and some store an empty file."""
        url, content = self._url(_CHUNKED_TEST_FILE), os.urandom(16)
        stored = b""
        with contextlib.suppress(RequestFailed, TargetFailed):
            headers, limits = self._headers, SHORT_LIMITS
            with request("PUT", url, headers=headers, body=[content], limits=limits, proxied=True):
                pass
            stored = call("GET", url, "reading a test file", limits, headers=headers)
            self.remove_unlisted(_CHUNKED_TEST_FILE)
        return stored == content

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        """Do nothing: the file is complete once the server has acknowledged the PUT."""

    def abandon(self, file: str, upload: UploadTarget) -> None:
        """Delete `file` but keep it in the index, so that it is deleted again with old backups.

        An unreachable executor may still upload it.
        """
        self.remove_unlisted(file)

    def files(self) -> tuple[str, ...]:
        """Return the names in the index, or in its copy if the index is missing or damaged."""
        damaged = False
        for index in (INDEX, INDEX_COPY):
            get = partial(call, "GET", self._url(index), "reading its index", headers=self._headers)
            with contextlib.suppress(NotThere):
                content = with_retries(get)
                with contextlib.suppress(ValueError, KeyError, TypeError):
                    return tuple(str(name) for name in json.loads(content)["files"])
                damaged = True
        if damaged:
            # Do not treat a damaged index as empty, or the next write would drop all its names.
            raise TargetFailed(f"reading its index: {self._prefix}{INDEX} cannot be parsed")
        return () if self._prefix else self._served_names(may_drop=True)

    def _served_names(self, *, may_drop: bool = False) -> tuple[str, ...]:
        """Return the files and folders that the server itself lists, or () if it does not.

        With `may_drop`, the server may also close the connection, as it may not know such requests.
        """

        def links(method: str, limits: Limits) -> list[str]:
            url, headers = f"{self._base}/", {**self._headers, "Depth": "1"}
            try:
                with open_response(
                    method,
                    url,
                    "listing it",
                    limits,
                    headers=headers,
                    ok_statuses=_LISTING_STATUSES,
                ) as response:
                    page = response.body(MAX_RESPONSE_BYTES) if response.status < 300 else b""
            except TargetFailed as error:
                if may_drop and isinstance(error.__cause__, RequestFailed):
                    return []
                raise
            return _LINK.findall(unquote(page))

        names = with_retries(partial(links, "PROPFIND")) or with_retries(partial(links, "GET"))
        return tuple(sorted(set(names) - {self._base.rpartition("/")[2]}))

    def other_log_places(self) -> list[HttpTarget]:
        """Return where a copy from another kind of target has the change log."""
        beside = _CopiedFolder(self._base + FORMER_LOGS_SUFFIX, self)
        beside._names = partial(beside._served_names, may_drop=True)
        inside = _CopiedFolder(self._base, self)
        inside._names = self.files  # the index began as the server's listing, with its folders
        return [inside, beside]

    def folders(self) -> tuple[str, ...]:
        """Return the indexed subfolders, which exclude those that earlier versions created."""
        return self.below(_FOLDERS).files()

    def read(self, file: str, *, seconds: float) -> AbstractContextManager[Iterator[bytes]]:
        url = self._url(file)
        action = f"reading {file}"

        def get(
            extra_headers: Mapping[str, str], limits: Limits
        ) -> AbstractContextManager[Response]:
            headers = {**self._headers, **extra_headers}
            return open_response(
                "GET", url, action, limits, headers=headers, ok_statuses=CONTENT_STATUSES
            )

        return download(get, action, seconds)

    def write(self, file: str, content: bytes) -> None:
        self.put_unlisted(file, content)
        if self._prefix:
            # Another scheduler may overwrite a subfolder's index, so remember what to add again.
            self._recent.append((self._prefix, file))
        self._add_to_index(file)

    def delete(self, file: str) -> None:
        self.remove_unlisted(file)
        self._forget_recent(file)
        with self._index_lock:
            names = self.files()
            if file in names:
                self._write_index(tuple(name for name in names if name != file))

    def below(self, folder: str) -> HttpTarget:
        """Return the target for a subfolder, which is emulated by a prefix of file names."""
        child = copy.copy(self)
        child._prefix = f"{self._prefix}{validated_subfolder(folder)}."
        return child

    def delete_folder(self, folder: str) -> None:
        """Delete a subfolder's files, and its index last, so that a retry finds the rest."""
        child = self.below(folder)
        delete_each(sorted({*child.files(), *child._recently_written()}), child.remove_unlisted)
        child._forget_recent(*child._recently_written())
        for index in (INDEX_COPY, INDEX):
            child.remove_unlisted(index)
        self._update_folder_index(folder, exists=False)

    def _update_folder_index(self, folder: str, *, exists: bool) -> None:
        """Add `folder` to the index of subfolders if `exists` is true, and remove it otherwise."""
        with _FOLDERS_LOCK:
            names = set(self.folders())
            if (folder in names) != exists:
                updated = names | {folder} if exists else names - {folder}
                self.below(_FOLDERS)._write_index(tuple(updated))

    def _recently_written(self) -> set[str]:
        """Return the files that this scheduler has recently written to this subfolder."""
        return {file for prefix, file in tuple(self._recent) if prefix == self._prefix}

    def _forget_recent(self, *files: str) -> None:
        """Remove `files` from the recently written ones, so that they are not indexed again."""
        with self._index_lock:
            for prefix, file in tuple(self._recent):
                if prefix == self._prefix and file in files:
                    self._recent.remove((prefix, file))

    def _exists(self, file: str) -> bool:
        with contextlib.suppress(NotThere), self.read(file, seconds=SHORT_LIMITS.total):
            return True
        return False

    def remove_unlisted(self, file: str) -> None:
        """Delete `file` without updating the index."""
        url = self._url(file)
        action = f"deleting {file}"
        with_retries(
            partial(
                call, "DELETE", url, action, headers=self._headers, ok_statuses=_DELETED_STATUSES
            )
        )

    def _add_to_index(self, file: str) -> None:
        """Add `file` to the index, along with recent files that a concurrent update has dropped."""
        with self._index_lock:
            names = set(self.files())
            if self._prefix and not names:
                # This is the subfolder's first file, so register the subfolder too.
                self._root._update_folder_index(self._prefix.removesuffix("."), exists=True)
            # A recent file that the index lacks was either deleted, or must be listed again.
            dropped = self._recently_written() - names - {file}
            deleted = {name for name in dropped if not self._exists(name)}
            self._forget_recent(*deleted)
            if missing := {file, *(dropped - deleted)} - names:
                self._write_index((*names, *missing))

    def _write_index(self, names: tuple[str, ...]) -> None:
        content = json.dumps({"files": sorted(names)}, indent=0).encode()
        for index in (INDEX, INDEX_COPY):
            self.put_unlisted(index, content)

    def put_unlisted(self, file: str, content: bytes) -> None:
        """Write `file` without updating the index."""
        url = self._url(file)
        action = f"writing {file}"
        put = partial(call, "PUT", url, action, headers=self._headers, body=content)
        with_retries(put, write_limits(len(content)))

    def _url(self, file: str) -> str:
        return f"{self._base}/{quote(self._prefix + file)}"


class _CopiedFolder(HttpTarget):
    """A real folder at the server, which is only read and emptied."""

    def __init__(self, base: str, root: HttpTarget) -> None:
        super().__init__(base, authorization="", upload_authorization="")
        self._headers = root._headers
        self._names: Callable[[], tuple[str, ...]] = self._served_names

    def files(self) -> tuple[str, ...]:
        return self._names()

    def folders(self) -> tuple[str, ...]:
        return tuple(name for name in self._names() if name.endswith(LOG_SUFFIX))

    def below(self, folder: str) -> HttpTarget:
        return _CopiedFolder(self._url(validated_subfolder(folder)), self)

    def delete_folder(self, folder: str) -> None:
        child = self.below(folder)
        delete_each(child.files(), child.remove_unlisted)


def _authorization_header(authorization: str) -> Mapping[str, str]:
    return {"Authorization": authorization} if authorization else {}

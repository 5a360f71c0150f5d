"""http:// and https:// — any server that takes PUT, gives back by GET and removes by DELETE.

HTTP cannot list a folder, so a small file, `index.json`, says which names there are.  A snapshot's
name is put into it before the snapshot is sent.  It is written twice, as without it all backups
would be lost to us.

A subfolder is a prefix of file names, `FOLDER.FILE`, so the server needs to create no folders.  It
has its own index, `FOLDER.index.json`.  When two schedulers update that at once, one of them may
drop the other's newest names.  So each adds the names that it wrote recently again.  The subfolders
themselves are listed in `folders.index.json`.
"""

from __future__ import annotations

import contextlib
import copy
import json
import threading
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager
from functools import partial
from urllib.parse import quote

from etcdmesos.adapters.backups.target import (
    ANY_SIZE,
    SHORT,
    NotThere,
    TargetFailed,
    delete_each,
    subfolder,
)
from etcdmesos.adapters.backups.targets.calls import (
    CONTENT,
    answered,
    call,
    download,
    retried,
    writing,
)
from etcdmesos.adapters.http.client import Limits, Response
from etcdmesos.protocol.orders import Means, UploadTarget

INDEX = "index.json"
COPY = "index.json.copy"
_GONE = (200, 202, 204, 404, 410)
_REMEMBERED = 256
_FOLDERS = "folders"
_FOLDERS_LOCK = threading.Lock()
"""After a backup, one thread creates a subfolder while another deletes the oldest."""


class HttpTarget:
    """A Target."""

    def __init__(self, base: str, *, authorization: str, upload_authorization: str) -> None:
        """`base` is the folder's URL.  The two are Authorization headers, "" for none: of the
        scheduler's own calls, and of what executors send."""
        self._base = base
        self._headers = _header(authorization)
        self._upload_headers = _header(upload_authorization)
        self._prefix = ""
        """Of the names in this subfolder."""
        self._top = self
        self._recent = deque[tuple[str, str]](maxlen=_REMEMBERED)
        """Prefix and name of the files last written to subfolders.  Shared with subfolders."""
        self._index_lock = threading.RLock()
        """One thread adds a backup while another deletes one."""

    def prepare_upload(self, file: str, *, size: int, seconds: float) -> UploadTarget:
        self._index_with(file)
        return UploadTarget(
            means=Means.PUT,
            parts=(self._url(file),),
            part_bytes=ANY_SIZE,
            headers=self._upload_headers,
        )

    def finish(self, file: str, upload: UploadTarget, etags: tuple[str, ...]) -> None:
        """A PUT that was answered is finished."""

    def abandon(self, file: str, upload: UploadTarget) -> None:
        """It stays in the index, and is deleted once more with the old ones: an executor that can't
        be reached may still send it."""
        self.remove_unlisted(file)

    def files(self) -> tuple[str, ...]:
        damaged = False
        for index in (INDEX, COPY):
            get = partial(call, "GET", self._url(index), "reading its index", headers=self._headers)
            with contextlib.suppress(NotThere):
                content = retried(get)
                with contextlib.suppress(ValueError, KeyError, TypeError):
                    return tuple(str(name) for name in json.loads(content)["files"])
                damaged = True
        if damaged:
            # Not the same as none: what it names must not be forgotten.
            raise TargetFailed(f"reading its index: {self._prefix}{INDEX} cannot be parsed")
        return ()

    def folders(self) -> tuple[str, ...]:
        """The result lacks the subfolders that earlier versions created."""
        return self.below(_FOLDERS).files()

    def read(self, file: str, *, seconds: float) -> AbstractContextManager[Iterator[bytes]]:
        url, what = self._url(file), f"reading {file}"

        def get(more: Mapping[str, str], limits: Limits) -> AbstractContextManager[Response]:
            headers = {**self._headers, **more}
            return answered("GET", url, what, limits, headers=headers, welcome=CONTENT)

        return download(get, what, seconds)

    def write(self, file: str, content: bytes) -> None:
        self.put_unlisted(file, content)
        if self._prefix:
            self._recent.append((self._prefix, file))
        self._index_with(file)

    def delete(self, file: str) -> None:
        self.remove_unlisted(file)
        self._forget(file)
        with self._index_lock:
            names = self.files()
            if file in names:
                self._write_index(tuple(name for name in names if name != file))

    def below(self, folder: str) -> HttpTarget:
        below = copy.copy(self)
        below._prefix = f"{self._prefix}{subfolder(folder)}."
        return below

    def delete_folder(self, folder: str) -> None:
        """The index goes last, so that another attempt finds what is left."""
        below = self.below(folder)
        delete_each(sorted({*below.files(), *below._written()}), below.remove_unlisted)
        below._forget(*below._written())
        for index in (COPY, INDEX):
            below.remove_unlisted(index)
        self._list_folder(folder, exists=False)

    def _list_folder(self, folder: str, *, exists: bool) -> None:
        with _FOLDERS_LOCK:
            names = set(self.folders())
            if (folder in names) != exists:
                self.below(_FOLDERS)._write_index(tuple(names ^ {folder}))

    def _written(self) -> set[str]:
        return {file for prefix, file in tuple(self._recent) if prefix == self._prefix}

    def _forget(self, *files: str) -> None:
        with self._index_lock:
            for entry in tuple(self._recent):
                if entry[0] == self._prefix and entry[1] in files:
                    self._recent.remove(entry)

    def _exists(self, file: str) -> bool:
        with contextlib.suppress(NotThere), self.read(file, seconds=SHORT.total):
            return True
        return False

    def remove_unlisted(self, file: str) -> None:
        url, what = self._url(file), f"deleting {file}"
        retried(partial(call, "DELETE", url, what, headers=self._headers, welcome=_GONE))

    def _index_with(self, file: str) -> None:
        with self._index_lock:
            names = set(self.files())
            if self._prefix and not names:
                self._top._list_folder(self._prefix.removesuffix("."), exists=True)
            dropped = self._written() - names - {file}
            deleted = {name for name in dropped if not self._exists(name)}
            self._forget(*deleted)
            if missing := {file, *(dropped - deleted)} - names:
                self._write_index((*names, *missing))

    def _write_index(self, names: tuple[str, ...]) -> None:
        content = json.dumps({"files": sorted(names)}, indent=0).encode()
        for index in (INDEX, COPY):
            self.put_unlisted(index, content)

    def put_unlisted(self, file: str, content: bytes) -> None:
        url, what = self._url(file), f"writing {file}"
        put = partial(call, "PUT", url, what, headers=self._headers, body=content)
        retried(put, writing(len(content)))

    def _url(self, file: str) -> str:
        return f"{self._base}/{quote(self._prefix + file)}"


def _header(authorization: str) -> Mapping[str, str]:
    return {"Authorization": authorization} if authorization else {}

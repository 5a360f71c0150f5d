"""/files of an agent: browse, read and download sandboxes, by real and by virtual path."""

import base64
import grp
import os
import pwd
import stat
from collections.abc import Callable, Iterable
from pathlib import Path

from starlette.requests import Request
from starlette.responses import FileResponse, Response

from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.local_mesos.model.tasks import Executor
from etcdmesos.local_mesos.server import Endpoints, json_response, not_found, text_response

_PAGE_BYTES = 16 * 4096


class Files:
    """The attached sandboxes of one agent."""

    def __init__(self, executors: Callable[[], Iterable[Executor]]) -> None:
        """`executors` returns the executors whose sandboxes the agent's /files routes serve."""
        self._executors = executors

    def install(self, endpoints: Endpoints) -> None:
        """Register the agent's /files routes on `endpoints`."""
        endpoints.add("/files/browse", self._browse)
        endpoints.add("/files/read", self._read)
        endpoints.add("/files/download", self._download)
        endpoints.add("/files/debug", self._debug)

    def sandboxes_by_path(self) -> dict[str, str]:
        """Map each virtual or real path that clients may request to its sandbox."""
        table = {}
        for executor in self._executors():
            real = executor.sandbox
            runs = os.path.dirname(real)
            virtual = f"/frameworks/{executor.framework_id}/executors/{executor.executor_id}"
            table[f"{virtual}/runs/latest"] = real
            table[real] = real
            table[f"{runs}/latest"] = real
        return table

    def resolve(self, path: str) -> Path:
        """Return the real path for a request.  Raises Refused unless it is in a sandbox."""
        longest_first = sorted(self.sandboxes_by_path().items(), key=lambda pair: -len(pair[0]))
        for virtual, real in longest_first:
            if path == virtual or path.startswith(virtual + "/"):
                sandbox = Path(real).resolve()
                normalized = Path(os.path.normpath(real + path[len(virtual) :]))
                target = normalized.resolve()
                if target != sandbox and sandbox not in target.parents:
                    raise Refused(400, f"'{path}' is inaccessible.\n")
                if not target.exists():
                    raise Refused(404)
                return target
        raise Refused(404)

    def listing(self, path: str) -> list[Json]:
        """List a directory.  The entries' paths start with the requested `path`."""
        target = self.resolve(path)
        if not target.is_dir():
            return []
        return [
            _file_info(f"{path.rstrip('/')}/{entry.name}", entry)
            for entry in sorted(target.iterdir())
        ]

    def read_range(self, path: str, offset: int, length: int) -> tuple[int, bytes]:
        """Return a file's size, and up to `length` bytes from `offset` (none if that is -1)."""
        target = self.resolve(path)
        if target.is_dir():
            raise Refused(400, "Cannot read a directory.\n")
        size = target.stat().st_size
        if offset == -1:
            return size, b""
        with open(target, "rb") as file:
            file.seek(offset)
            return size, file.read(min(length, _PAGE_BYTES))

    async def _browse(self, request: Request) -> Response:
        try:
            return json_response(request, self.listing(_path_parameter(request)))
        except Refused as error:
            return _error_response(error)

    async def _read(self, request: Request) -> Response:
        """Serve /files/read.  An offset of -1 asks for the file's size, and no data."""
        try:
            path = _path_parameter(request)
            offset = _int_parameter(request, "offset", -1)
            length = _int_parameter(request, "length", -1)
            if offset < -1:
                raise Refused(400, f"Negative offset provided: {offset}.\n")
            if length < -1:
                raise Refused(400, f"Negative length provided: {length}.\n")
            max_bytes = _PAGE_BYTES if length == -1 else length
            size, data = self.read_range(path, offset, max_bytes)
        except Refused as error:
            return _error_response(error)
        text = data.decode("utf-8", "surrogateescape")
        return json_response(request, {"data": text, "offset": size if offset == -1 else offset})

    async def _download(self, request: Request) -> Response:
        try:
            target = self.resolve(_path_parameter(request))
        except Refused as error:
            return not_found() if error.status == 404 else _error_response(error)
        if target.is_dir():
            return text_response(400, "Cannot download a directory.\n")
        headers = {"content-disposition": f"attachment; filename={target.name}"}
        response = FileResponse(target, headers=headers)
        response.headers["content-type"] = "text/plain"
        return response

    async def _debug(self, request: Request) -> Response:
        """Serve /files/debug, which maps each path that clients may request to its sandbox."""
        return json_response(request, dict(sorted(self.sandboxes_by_path().items())))

    def operator_list(self, call: Json) -> Json:
        """Handle the operator API's LIST_FILES call."""
        path = str(call.get("list_files", {}).get("path", ""))
        infos = []
        for item in self.listing(path):
            status = os.stat(self.resolve(item["path"]))
            infos.append(
                {
                    "path": item["path"],
                    "nlink": item["nlink"],
                    "size": item["size"],
                    "mtime": {"nanoseconds": int(item["mtime"]) * 10**9},
                    "mode": status.st_mode,
                    "uid": item["uid"],
                    "gid": item["gid"],
                }
            )
        return {"file_infos": infos}

    def operator_read(self, call: Json) -> Json:
        """Handle the operator API's READ_FILE call."""
        body: Json = call.get("read_file", {})
        length = int(body.get("length", _PAGE_BYTES))
        size, data = self.read_range(str(body.get("path", "")), int(body.get("offset", 0)), length)
        return {"size": size, "data": base64.b64encode(data).decode()}


def _error_response(error: Refused) -> Response:
    response = text_response(error.status, error.text)
    response.headers["content-type"] = "text/plain; charset=utf-8"
    return response


def _path_parameter(request: Request) -> str:
    path = request.query_params.get("path")
    if not path:
        raise Refused(400, "Expecting 'path=value' in query.\n")
    return path


def _int_parameter(request: Request, name: str, default: int) -> int:
    text = request.query_params.get(name)
    if text is None:
        return default
    try:
        return int(text)
    except ValueError as error:
        reason = f"Failed to convert '{text}' to number."
        raise Refused(400, f"Failed to parse {name}: {reason}\n") from error


def _file_info(path: str, entry: Path) -> Json:
    status = entry.lstat()
    return {
        "gid": _group_name(status.st_gid),
        "mode": stat.filemode(status.st_mode),
        "mtime": float(int(status.st_mtime)),
        "nlink": status.st_nlink,
        "path": path,
        "size": status.st_size,
        "uid": _user_name(status.st_uid),
    }


def _user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


def _group_name(gid: int) -> str:
    try:
        return grp.getgrgid(gid).gr_name
    except KeyError:
        return str(gid)

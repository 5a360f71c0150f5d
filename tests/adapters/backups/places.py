"""Sets up each kind of backup target with a real server or folder, for tests of all kinds."""

import hashlib
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import cache
from pathlib import Path

from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets import s3
from etcdmesos.adapters.backups.targets.target_url import Access, TargetUrl, opener
from etcdmesos.adapters.http.client import Limits, request
from etcdmesos.protocol.orders import Means, UploadTarget
from tests.adapters.backups.peers import (
    TOKEN,
    UPLOAD_TOKEN,
    USER,
    Handler,
    WebHdfsHandler,
    file_server,
)
from tests.support import real_swift
from tests.support.real_swift import BUCKET, KEY, SECRET, SwiftServer

CLUSTER = "demo"
LIMITS = Limits(idle=60.0, total=60.0)


def access(url: str, *secrets: str, endpoint: str = "") -> Access:
    return Access(url=TargetUrl.parse(url), secrets=secrets, s3_endpoint=endpoint)


@contextmanager
def http_place(folder: Path) -> Iterator[Access]:
    with file_server(folder, Handler) as server:
        yield access(f"{server.url}/my%20files/me@here", TOKEN, UPLOAD_TOKEN)


@contextmanager
def hdfs_place(folder: Path) -> Iterator[Access]:
    with file_server(folder, WebHdfsHandler) as server:
        yield access(f"hdfs://{USER}@{server.url.removeprefix('http://')}/etcd")


@contextmanager
def file_place(folder: Path) -> Iterator[Access]:
    yield access(f"file://{folder}/backups")


@contextmanager
def s3_place(_folder: Path) -> Iterator[Access]:
    """Yield a new folder in the shared bucket, because a server takes seconds to start."""
    endpoint = swift_with_bucket().endpoint
    yield access(f"s3://{BUCKET}/{uuid.uuid4().hex}", f"{KEY}:{SECRET}", endpoint=endpoint)


@cache
def swift_with_bucket() -> SwiftServer:
    """Return the shared Swift server, after creating the bucket as an operator would."""
    server = real_swift.shared()
    account = s3.resolve_account(server.endpoint, "us-east-1", KEY, SECRET)
    s3.S3Target(account, BUCKET, "")._call("PUT", None, "creating the bucket", {})
    return server


PLACES: dict[str, Callable[[Path], AbstractContextManager[Access]]] = {
    "http": http_place,
    "hdfs": hdfs_place,
    "file": file_place,
    "s3": s3_place,
}


def target_of(place: Access) -> Target:
    return opener(place, CLUSTER)()


def read_file(target: Target, file: str) -> bytes:
    with target.read(file, seconds=60.0) as blocks:
        return b"".join(blocks)


def snapshot_like(size: int) -> bytes:
    """Return `size` bytes that end in the SHA-256 of the rest, as an etcd snapshot does."""
    data = (b"0123456789abcdef" * (size // 16 + 1))[: size - 32]
    return data + hashlib.sha256(data).digest()


def send(upload_target: UploadTarget, content: bytes) -> tuple[str, ...]:
    """Upload `content` as an executor does, and return the ETags of the parts."""
    if upload_target.means is Means.FILE:
        Path(upload_target.parts[0]).write_bytes(content)
        return ()
    tags = []
    for url in upload_target.parts:
        part, content = content[: upload_target.part_bytes], content[upload_target.part_bytes :]
        with request(
            "PUT", url, headers=upload_target.headers, body=part, limits=LIMITS
        ) as response:
            assert response.status in (200, 201), response.body(10_000)
            tags.append(response.headers.get("etag", ""))
        if not content:
            break
    return tuple(tags)

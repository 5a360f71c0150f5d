"""HDFS in production setups: several NameNodes, HttpFS, expiring tokens and large folders.

The servers are stand-ins that follow Hadoop's source and documentation.
"""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import ClassVar

import pytest
from attrs import define, field

from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.adapters.backups.targets.target_url import opener
from etcdmesos.adapters.backups.upload import send
from etcdmesos.config.target import TargetConfig, target_access
from tests.adapters.backups.peers import USER, FileServer, Handler, WebHdfsHandler, file_server
from tests.adapters.backups.places import CLUSTER, LIMITS, access, snapshot_like, target_of
from tests.support.free_ports import free_port

SNAPSHOT = snapshot_like(300_000)


@define
class NameNodeState:
    """The state that the NameNodes of a test share."""

    standby: set[int] = field(factory=set)
    """The ports of the standby NameNodes."""
    tokens: set[str] = field(factory=set)
    """The valid delegation tokens.  If empty, no token is required."""
    renewed: list[str] = field(factory=list)


class NameNode(WebHdfsHandler):
    """A NameNode that can be a standby or require delegation tokens."""

    state: ClassVar[NameNodeState]

    def authorize(self, *tokens: str) -> bool:
        if self.is_data:
            return True
        if self.server.server_address[1] in self.state.standby:
            self.respond_with_exception(403, "StandbyException")
        elif self.query["op"] == ["RENEWDELEGATIONTOKEN"]:
            self.state.renewed.extend(self.query["token"])
            self.respond(200, b'{"long": 1320962673997}')
        elif self.state.tokens and self.query.get("delegation", [""])[0] not in self.state.tokens:
            self.respond_with_exception(
                401, "SecurityException", "…SecretManager$InvalidToken: token is expired"
            )
        else:
            return True
        return False


class HttpFs(WebHdfsHandler):
    """Imitates HttpFS, which is its own DataNode and does not rename onto an existing file."""

    def handle_get(self) -> None:
        if self.query["op"] == ["OPEN"]:
            Handler.handle_get(self)
        else:
            super().handle_get()

    def handle_put(self) -> None:
        if self.query["op"] == ["RENAME"]:
            if renamed := not self.destination().exists():
                self.file().replace(self.destination())
            self.respond(200, json.dumps({"boolean": renamed}).encode())
        elif self.query["op"] == ["MKDIRS"]:
            super().handle_put()
        elif self.query.get("data") != ["true"]:
            self.respond(307, Location=f"{self.server.url}{self.path}&data=true")
        elif self.headers["Content-Type"] != "application/octet-stream":
            self.respond(400)
        else:
            Handler.handle_put(self)


@pytest.fixture
def namenodes(tmp_path: Path) -> Iterator[list[FileServer]]:
    """Yield two NameNodes of one file system."""
    NameNode.state = NameNodeState()
    with ExitStack() as stack:
        yield [stack.enter_context(file_server(tmp_path / "hdfs", NameNode)) for _ in range(2)]


def hdfs_url(*servers: FileServer) -> str:
    hosts = ", ".join(server.url.removeprefix("http://") for server in servers)
    return f"hdfs://{USER}@{hosts}/etcd"


def assert_round_trip(target: Target, file: str) -> None:
    """Assert that a snapshot can be uploaded, listed, read and deleted."""
    upload = target.prepare_upload(file, size=len(SNAPSHOT), seconds=60.0)
    target.finish(file, upload, send(iter([SNAPSHOT]), len(SNAPSHOT), upload, LIMITS))
    assert file in target.files()
    with target.read(file, seconds=60.0) as blocks:
        assert b"".join(blocks) == SNAPSHOT
    target.write("x.json", b"{}")
    for name in (file, "x.json"):
        target.delete(name)
    assert target.files() == ()


@pytest.mark.usefixtures("quick_retries")
def test_the_hdfs_client_finds_the_active_namenode_after_each_failover(
    namenodes: list[FileServer],
) -> None:
    """If no NameNode is active, the error has the response of each one."""
    first, second = (server.server_address[1] for server in namenodes)
    target = target_of(access(hdfs_url(*namenodes)))
    for standby in ({first}, {second}, {first}):
        NameNode.state.standby = standby
        assert_round_trip(target, "x.db")
    NameNode.state.standby = standbys = {first, second}
    with pytest.raises(TargetFailed, match="listing the folder") as caught:
        target.files()
    assert all(f"127.0.0.1:{port}: StandbyException" in str(caught.value) for port in standbys)


def test_an_unreachable_namenode_is_skipped(namenodes: list[FileServer]) -> None:
    url = hdfs_url(namenodes[0]).replace("@", f"@127.0.0.1:{free_port()},")
    assert_round_trip(target_of(access(url)), "x.db")


def test_an_httpfs_server_can_be_used_as_backup_storage(tmp_path: Path) -> None:
    with file_server(tmp_path / "hdfs", HttpFs) as server:
        assert_round_trip(target_of(access(hdfs_url(server))), "x.db")


def test_an_expired_hdfs_token_is_replaced_from_the_credentials_file_without_a_restart(
    namenodes: list[FileServer], tmp_path: Path
) -> None:
    """The NameNodes accept only `state.tokens`, and record each renewal in `state.renewed`."""
    file = tmp_path / "token"
    file.write_text("first")
    NameNode.state.tokens = {"first"}
    place = target_access(
        TargetConfig(backup_url=hdfs_url(*namenodes), backup_credentials_file=str(file))
    )
    assert place is not None
    target = opener(place, CLUSTER)()
    assert_round_trip(target, "x.db")
    NameNode.state.tokens = {"second"}
    with pytest.raises(
        TargetFailed, match="is expired; put a new token into -backup-credentials-f"
    ):
        target.files()
    file.write_text("")  # the file is being rewritten
    with pytest.raises(TargetFailed, match="is expired"):
        target.files()
    file.write_text("second\n")
    assert_round_trip(target, "x.db")
    assert NameNode.state.renewed == ["first", "second"]


@pytest.mark.parametrize("count", [4_000, 20_000])
def test_a_folder_with_thousands_of_files_is_listed_completely(tmp_path: Path, count: int) -> None:
    """The response is streamed, so its length is not limited."""

    class LargeFolder(WebHdfsHandler):
        def list_status(self) -> None:
            statuses = [file_status(f"{n}.db") for n in range(count)]
            self.respond(200, json.dumps({"FileStatuses": {"FileStatus": statuses}}).encode())

    with file_server(tmp_path / "hdfs", LargeFolder) as server:
        files = target_of(access(hdfs_url(server))).files()
    assert files == tuple(f"{n}.db" for n in range(count))


def file_status(name: str) -> dict[str, object]:
    """Return a FileStatus with all the fields that a NameNode sends."""
    return {
        "accessTime": 1320171722771,
        "blockSize": 33554432,
        "childrenNum": 0,
        "fileId": 16390,
        "group": "supergroup",
        "length": 24930,
        "modificationTime": 1320171722771,
        "owner": "webuser",
        "pathSuffix": name,
        "permission": "644",
        "replication": 1,
        "storagePolicy": 0,
        "type": "FILE",
    }


def test_an_html_response_is_reported_as_invalid_webhdfs(tmp_path: Path) -> None:

    class HtmlServer(WebHdfsHandler):
        def handle_get(self) -> None:
            self.respond(200, b"<html>")

    with (
        file_server(tmp_path / "hdfs", HtmlServer) as server,
        pytest.raises(TargetFailed, match="listing the folder: not a valid WebHDFS response"),
    ):
        target_of(access(hdfs_url(server))).files()

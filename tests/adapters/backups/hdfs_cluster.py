"""A stand-in for HDFS with three DataNodes, file modes and safe mode.

Its redirects, modes and errors follow Hadoop 2.7.3, which tests/apps/test_real_hdfs.py runs.
"""

from contextlib import ExitStack, contextmanager
from pathlib import PurePosixPath
from urllib.parse import unquote, urlsplit

from etcdmesos.adapters.backups.targets.calls import CONNECTIONS
from tests.adapters.backups.peers import USER, WebHdfsHandler, file_server
from tests.adapters.backups.places import access

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")


class Node(WebHdfsHandler):
    """Handles the requests to the NameNode or to a DataNode."""

    def authorize(self, *tokens):
        hdfs = self.server.hdfs
        if error := hdfs.errors.get("DataNode" if self.is_data else self.query["op"][0]):
            self.close_connection = True
            self.respond_with_exception(403, *error)
            return False
        return super().authorize(*tokens)

    def redirect(self):
        """Redirect the client to a DataNode, normally the first that it has not excluded."""
        hdfs = self.server.hdfs
        excluded = self.query.get("excludedatanodes", [""])[0].split(",")
        host = next((host for host in HOSTS if host not in excluded), None)
        if self.query["op"] == ["CREATE"]:
            host = next(hdfs.random_choices, host or HOSTS[0])
        if host is None:
            self.respond_with_exception(403, "IOException", "No active nodes contain this block")
        else:
            hdfs.redirects.append(host)
            port = hdfs.datanodes[host].server_address[1]
            super().redirect(f"http://{hdfs.names.get(host, host)}:{port}")

    def handle_put(self):
        """Handle a PUT, and record the modes of the files and folders that it creates."""
        modes = self.server.hdfs.modes
        path = unquote(urlsplit(self.path).path).removeprefix("/webhdfs/v1").removeprefix("/data")
        [mode] = self.query.get("permission", ["755"])
        if self.query["op"] == ["RENAME"]:
            modes[self.query["destination"][0]] = modes.pop(path)
        elif self.is_data or self.query["op"] == ["MKDIRS"]:
            for folder in reversed(PurePosixPath(path).parents):
                modes.setdefault(str(folder), modes[str(folder.parent)] if self.is_data else mode)
            modes.setdefault(path, mode)
        super().handle_put()


class HdfsCluster:
    def __init__(self, namenode, datanodes):
        self.access = access(f"hdfs://{USER}@{namenode.url.removeprefix('http://')}/etcd")
        self.datanodes = datanodes
        self.names = {HOSTS[0]: "localhost"}
        """Redirects use these names, but exclusions match only IP addresses."""
        self.modes = {"/": "755", "/etcd": "755"}
        self.errors = {}
        """The exception and message of a 403, by the NameNode's operation or for "DataNode"."""
        self.redirects = []
        self.random_choices = iter(())
        """The hosts that get the next new files regardless of exclusions, as happens to a client
        without a local DataNode."""
        for server in (namenode, *datanodes.values()):
            server.hdfs = self

    def stop(self, host):
        """Stop the DataNode on `host`.  The NameNode keeps redirecting to it."""
        CONNECTIONS.close()
        self.datanodes[host].shutdown()
        self.datanodes[host].server_close()


@contextmanager
def hdfs_cluster(folder):
    with ExitStack() as stack:
        nodes = {host: stack.enter_context(file_server(folder, Node, host=host)) for host in HOSTS}
        yield HdfsCluster(stack.enter_context(file_server(folder, Node)), nodes)

"""Runs real ZooKeeper servers for tests, on free loopback ports, and kills them by process ID.

`make zookeeper` puts the server in `.cache/zookeeper/`.  A `Line` is a TCP proxy between one client
and the servers, which can freeze or cut off just that client.  The package uses nothing here.
"""

import atexit
import contextlib
import random
import selectors
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import kazoo.protocol.connection
import kazoo.retry

from tests.support.fetching import server_folder
from tests.support.free_ports import free_port
from tests.support.waiting import until

# kazoo's threads draw from `random` while they wait, and hypothesis blames that on the test that it
# is running.  So they get their own generator.
kazoo.protocol.connection.random = kazoo.retry.random = random.Random()


def program() -> list[str]:
    """Return the command that runs a server, without the path of its configuration."""
    folder = server_folder("zookeeper")
    return [
        *(str(folder / "java"), "-Xmx96m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"),
        *("-Dorg.slf4j.simpleLogger.defaultLogLevel=info", "-cp", f"{folder / 'lib'}/*"),
        "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    ]


class ZooKeeperServer:
    """One server: its folder, its client port, and the process while it runs."""

    def __init__(self, number: int, folder: Path) -> None:
        self.number = number
        self.folder = folder / f"server{number}"
        self.port = free_port()
        self.quorum_ports = (free_port(), free_port())
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    def configure(self, ensemble: list[ZooKeeperServer], *, tick_ms: int) -> None:
        """Write the configuration.  `ensemble` lists all servers, including this one."""
        (self.folder / "data").mkdir(parents=True)
        (self.folder / "data" / "myid").write_text(str(self.number))
        lines = [
            f"dataDir={self.folder / 'data'}",
            f"clientPort={self.port}",
            "clientPortAddress=127.0.0.1",
            "admin.enableServer=false",
            "4lw.commands.whitelist=*",
            "maxClientCnxns=0",
            f"tickTime={tick_ms}",
        ]
        if len(ensemble) > 1:
            lines += ["initLimit=20", "syncLimit=10", "quorumListenOnAllIPs=false"]
            for server in ensemble:
                peer, election = server.quorum_ports
                lines.append(f"server.{server.number}=127.0.0.1:{peer}:{election}")
        (self.folder / "zoo.cfg").write_text("\n".join(lines) + "\n")

    def start(self) -> None:
        """Start the process; returns before it serves."""
        # setpriv asks the kernel to kill the server if the test's process dies without clean-up.
        command = ["setpriv", "--pdeathsig", "KILL", *program(), str(self.folder / "zoo.cfg")]
        with open(self.folder / "log", "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self) -> None:
        """Kill the process if there is one, and keep its data."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def pause(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGCONT)

    def four_letter_command(self, command: str) -> str:
        """Send a four-letter command, and return the response, or "" on an error.

        The timeout is one second, for polling: a server that is starting may never answer.
        """
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=1.0) as connection:
                connection.sendall(command.encode())
                return b"".join(iter(lambda: connection.recv(65536), b"")).decode()
        except OSError:
            return ""

    @property
    def mode(self) -> str:
        """Return "standalone", "leader" or "follower", or "" if the server is not serving."""
        for line in self.four_letter_command("srvr").splitlines():
            if line.startswith("Mode: "):
                return line.removeprefix("Mode: ")
        return ""

    def serves(self) -> bool:
        return self.mode != ""

    def log(self) -> str:
        """Return the server's log, which is empty before the first start."""
        path = self.folder / "log"
        return path.read_text(errors="replace") if path.exists() else ""


class ZooKeeperServers:
    """One server, or an ensemble of three."""

    def __init__(self, size: int, folder: Path, *, tick_ms: int = 500) -> None:
        """Configure the servers.  Session timeouts can be 2 to 20 times `tick_ms`."""
        self.folder = folder
        self.servers = [ZooKeeperServer(number, folder) for number in range(1, size + 1)]
        for server in self.servers:
            server.configure(self.servers, tick_ms=tick_ms)

    def start(self) -> None:
        """Start all servers, and wait until they serve."""
        for server in self.servers:
            server.start()
        self.wait()

    def wait(self) -> None:
        """Wait until every started server serves."""
        for server in self.servers:
            if server.process is not None:
                until(server.serves, f"{server.folder} serves: {server.log()[-500:]}")

    @property
    def addresses(self) -> list[tuple[str, int]]:
        return [("127.0.0.1", server.port) for server in self.servers]

    def url(self, path: str) -> str:
        return f"zk://{','.join(server.address for server in self.servers)}{path}"

    def leader(self) -> ZooKeeperServer:
        leading = ("leader", "standalone")
        return until(
            lambda: [server for server in self.servers if server.mode in leading], "a leader"
        )[0]

    def close(self) -> None:
        """Kill all servers, and delete their data."""
        for server in self.servers:
            server.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


@contextmanager
def zookeeper(size: int, folder: Path, *, tick_ms: int = 500) -> Iterator[ZooKeeperServers]:
    """Run `size` servers during the block.  Then kill them, and delete `folder`."""
    servers = ZooKeeperServers(size, folder, tick_ms=tick_ms)
    try:
        servers.start()
        yield servers
    finally:
        for server in servers.servers:
            # Shown only for a test that fails.
            print(f"server {server.number} last log lines:", server.log()[-2000:], sep="\n")
        servers.close()


@cache
def shared_servers(size: int) -> ZooKeeperServers:
    """Return servers that tests share.  Each test must use its own path, and not disrupt them."""
    servers = ZooKeeperServers(size, Path(tempfile.mkdtemp(prefix="etcd-mesos-zookeeper-")))
    atexit.register(servers.close)
    servers.start()
    return servers


class Line:
    """A TCP proxy for one client, with a port for each server.

    `freeze` holds back data in both directions, and `freeze_answers` only data from the servers,
    until `thaw`.  `cut` closes the connections, and rejects new ones until `mend`.
    """

    def __init__(self, addresses: list[tuple[str, int]]) -> None:
        self._lock = threading.Lock()
        self._selector = selectors.DefaultSelector()
        self._wakeup_writer, self._wakeup_reader = socket.socketpair()
        self._selector.register(self._wakeup_reader, selectors.EVENT_READ)
        self._targets: dict[socket.socket, tuple[str, int]] = {}
        self._peer: dict[socket.socket, socket.socket] = {}
        self._clients: set[socket.socket] = set()
        self._to_servers = self._to_client = True
        self._is_cut = self._closed = False
        for address in addresses:
            listener = socket.create_server(("127.0.0.1", 0))
            self._targets[listener] = address
            self._selector.register(listener, selectors.EVENT_READ)
        self._thread = threading.Thread(target=self._run, name="line", daemon=True)
        self._thread.start()

    @property
    def ports(self) -> list[int]:
        """Return the proxy's port on 127.0.0.1 for each server."""
        return [listener.getsockname()[1] for listener in self._targets]

    def url(self, path: str) -> str:
        return f"zk://{','.join(f'127.0.0.1:{port}' for port in self.ports)}{path}"

    def freeze(self) -> None:
        self._set_forwarding(to_servers=False, to_client=False)

    def freeze_answers(self) -> None:
        self._set_forwarding(to_servers=True, to_client=False)

    def thaw(self) -> None:
        self._set_forwarding(to_servers=True, to_client=True)

    def cut(self) -> None:
        with self._lock:
            self._is_cut = True
            for connection in list(self._peer):
                self._drop(connection)
        self._wakeup_writer.send(b"\0")

    def mend(self) -> None:
        with self._lock:
            self._is_cut = False

    def close(self) -> None:
        self._closed = True
        self.cut()
        self._thread.join()
        for listener in self._targets:
            listener.close()
        self._wakeup_writer.close()
        self._wakeup_reader.close()
        self._selector.close()

    def _set_forwarding(self, *, to_servers: bool, to_client: bool) -> None:
        with self._lock:
            self._to_servers, self._to_client = to_servers, to_client
            for connection in self._peer:
                passes = to_servers if connection in self._clients else to_client
                watched = connection in self._selector.get_map()
                if passes and not watched:
                    self._selector.register(connection, selectors.EVENT_READ)
                elif watched and not passes:
                    self._selector.unregister(connection)
        self._wakeup_writer.send(b"\0")

    def _run(self) -> None:
        while not self._closed:
            for key, _ in self._selector.select():
                source = key.fileobj
                assert isinstance(source, socket.socket)
                with self._lock:
                    if source is self._wakeup_reader:
                        source.recv(1024)
                    elif source in self._targets:
                        self._accept(source)
                    elif source in self._peer and source in self._selector.get_map():
                        self._forward(source)

    def _accept(self, listener: socket.socket) -> None:
        client, _ = listener.accept()
        if self._is_cut:
            client.close()
            return
        try:
            server = socket.create_connection(self._targets[listener], timeout=1.0)
        except OSError:
            client.close()
            return
        self._peer[client], self._peer[server] = server, client
        self._clients.add(client)
        if self._to_servers:
            self._selector.register(client, selectors.EVENT_READ)
        if self._to_client:
            self._selector.register(server, selectors.EVENT_READ)

    def _forward(self, source: socket.socket) -> None:
        try:
            data = source.recv(65536)
            if data:
                self._peer[source].sendall(data)
                return
        except OSError:
            pass
        self._drop(source)

    def _drop(self, connection: socket.socket) -> None:
        peer = self._peer.pop(connection, None)
        if peer is None:
            return
        self._peer.pop(peer, None)
        for side in (connection, peer):
            self._clients.discard(side)
            with contextlib.suppress(KeyError):
                self._selector.unregister(side)
            side.close()


@contextmanager
def line(servers: ZooKeeperServers) -> Iterator[Line]:
    proxy = Line(servers.addresses)
    try:
        yield proxy
    finally:
        proxy.close()

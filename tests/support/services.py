"""Runs a daemon as systemd runs a service with Type=notify."""

import re
import select
import signal
import socket
import uuid

from tests.end_to_end.stand import Daemon
from tests.support.waiting import LIMIT


class Service(Daemon):
    """A program with its own notification socket."""

    def __init__(self, program, *arguments, address="", listener=None, listen_pid="$$"):
        """`listener` is passed like the socket of a socket unit, for the process `listen_pid`."""
        address = address or f"@{uuid.uuid4()}"
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(re.sub("^@", "\0", address))
        self.socket.settimeout(LIMIT)
        prefix = ("env", "--default-signal=HUP", f"NOTIFY_SOCKET={address}")
        if listener:
            script = f'LISTEN_PID={listen_pid} LISTEN_FDS=1 exec "$@" 3<&0 </dev/null'
            prefix += ("sh", "-c", script, "sh")
        super().__init__(program, *arguments, prefix=prefix, stdin=listener)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.end(signal.SIGKILL)
        self.socket.close()

    def has_notified(self):
        return bool(select.select([self.socket], [], [], 0)[0])

    def wait_until_ready(self):
        assert self.socket.recv(100) == b"READY=1"

    def reload(self):
        self.process.send_signal(signal.SIGHUP)
        return self.wait_for_part("etcdmesos.cli.reload")

"""Serves a fixed model through the admin interface, and captures what etcd-mesos-ctl prints."""

import fcntl
import os
import pty
import struct
import subprocess
import sys
import termios
from contextlib import closing, contextmanager

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.cli import ctl
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from tests.cluster.setups import model_and_time_after

HEALTHY = "given healthy"
ONE_DEAD = """\
given healthy
etcd etcd-1 etcd-3
failed etcd-2 message="gone"
tick 3"""


@contextmanager
def serve_admin_after(story, events=None):
    """Play `story`, and yield the address of an admin interface for the resulting cluster."""
    with serve_admin_for_models([model_and_time_after(story)], events) as address:
        yield address


@contextmanager
def serve_admin_for_models(models, events=None):
    """Yield the address of an admin interface that serves the last (model, time) in `models`."""
    if events is None:
        events = EventLog()
        events.add(HistoryEntry(kind=HistoryKind.MEMBER, text="etcd-2 ended", warning=True), 0.0)
    app = admin_app(
        lambda: models[-1], Operator(lambda _: None), {}, events, ("healthy", "degraded")
    )
    server = HttpServer(app, "127.0.0.1", 0)
    server.start()
    with closing(server):
        yield f"127.0.0.1:{server.port}"


def ctl_output(capsys, story, *arguments):
    """Run etcd-mesos-ctl against the cluster that `story` leads to, and return its output."""
    with serve_admin_after(story) as address:
        ctl.run([f"-admin={address}", *arguments], {})
    return capsys.readouterr().out


def ctl_terminal_output(*arguments, columns=80, **environment):
    """Run etcd-mesos-ctl on a pseudo-terminal, and return its output."""
    master_fd, slave_fd = pty.openpty()
    fcntl.ioctl(slave_fd, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
    program = [sys.executable, "-c", "from etcdmesos.cli.ctl import main; main()", *arguments]
    variables = {"PATH": os.environ["PATH"], "TERM": "xterm", **environment}
    with subprocess.Popen(program, stdin=slave_fd, stdout=slave_fd, env=variables) as process:
        os.close(slave_fd)
        written = b""
        while True:
            try:
                written += os.read(master_fd, 65536)
            except OSError:  # the program has closed the terminal
                break
        assert process.wait() == 0
    os.close(master_fd)
    return written.decode().replace("\r\n", "\n")
